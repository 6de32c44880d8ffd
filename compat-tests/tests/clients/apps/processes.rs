//! Manages an application's JVMs, each with a name, a directory and a log.
//!
//! The files of `drivers/apps/<application>/conf` are copied to the process's directory, which is
//! on its class path. In those files and in arguments, `{{name}}` expands to the process name,
//! `{{home}}` to the run's directory, `{{port:x}}` to the port named x, `{{port}}` to the port
//! named after the process, and `{{port.web}}` to the one named `<name>.web`. [`ProcessManager::set_variable`]
//! adds more variables.
//!
//! Invariant: a process and its descendants are killed on drop.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use compat_tests::cache;
use compat_tests::ensemble::wait_for;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{assert_succeeds, driver_source_path};
use compat_tests::suite::SkipReason;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::application_table::Application;

struct JavaProcess {
    child: Child,
    line: String,
}

impl Drop for JavaProcess {
    fn drop(&mut self) {
        // This fails if the process has already exited.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}

pub(crate) struct ProcessManager {
    home: PathBuf,
    sources: PathBuf,
    class_path: String,
    values: BTreeMap<String, String>,
    ports: BTreeMap<String, ReservedPort>,
    running: BTreeMap<String, JavaProcess>,
    /// The command-line options for newly started JVMs.
    pub(crate) options: Vec<String>,
    /// The environment variables of new JVMs. Only `PATH` is inherited.
    pub(crate) environment: Vec<(&'static str, &'static str)>,
    /// Whether to restart a process that exits. If false, an unexpected exit fails the test.
    pub(crate) auto_restart: bool,
}

impl ProcessManager {
    pub(crate) fn new(application: &Application, home: &Path) -> Result<Self, SkipReason> {
        cache::require_command("javac")?;
        let fetched = cache::download_dir(&format!("apps/{}", application.dir), "fetch.sh apps")?;
        let jars = fs::read_to_string(fetched.join("class-path")).expect("read the file");
        let own = [home.join("classes"), driver_source_path("apps/common")];
        let paths = own
            .into_iter()
            .chain(jars.trim().split(':').map(|jar| fetched.join(jar)));
        let paths: Vec<String> = paths.map(|path| path.display().to_string()).collect();
        let mut processes = Self {
            home: home.to_owned(),
            sources: driver_source_path("apps").join(application.dir),
            class_path: paths.join(":"),
            values: BTreeMap::new(),
            ports: BTreeMap::new(),
            running: BTreeMap::new(),
            options: Vec::new(),
            environment: vec![
                ("AWS_EC2_METADATA_DISABLED", "true"),
                ("OTEL_SDK_DISABLED", "true"),
            ],
            auto_restart: false,
        };
        processes.set_variable("home", home.display());
        processes.set_variable("jars", fetched.join("jars").display());
        processes.set_variable("common", driver_source_path("apps/common").display());
        Ok(processes)
    }

    /// Compiles a source file and its dependencies.
    pub(crate) fn compile_java_source(&self, file: impl AsRef<Path>) {
        let mut javac = Command::new("javac");
        javac.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"]);
        javac.args(["-proc:none", "-cp", &self.class_path]);
        javac
            .arg("-sourcepath")
            .arg(driver_source_path("apps/common"));
        javac.arg("-d").arg(self.home.join("classes"));
        assert_succeeds(javac.arg(self.sources.join(file)));
    }

    pub(crate) fn set_variable(&mut self, key: &str, value: impl ToString) {
        self.values.insert(key.to_owned(), value.to_string());
    }

    pub(crate) fn get_variable(&self, key: &str) -> &str {
        self.values
            .get(key)
            .unwrap_or_else(|| panic!("undefined variable {key}"))
    }

    pub(crate) fn get_or_reserve_port(&mut self, name: &str) -> u16 {
        self.ports
            .entry(name.to_owned())
            .or_insert_with(ReservedPort::reserve)
            .number()
    }

    /// Resolves a path relative to this test run's directory.
    pub(crate) fn path(&self, relative_path: &str) -> PathBuf {
        self.home.join(relative_path)
    }

    fn expand_variables(&mut self, name: &str, mut text: &str) -> String {
        let mut filled = String::new();
        while let Some((before, rest)) = text.split_once("{{") {
            let (key, after) = rest.split_once("}}").expect("braces are closed");
            filled += before;
            filled += &if key == "name" {
                name.to_owned()
            } else if let Some(port) = key.strip_prefix("port:") {
                self.get_or_reserve_port(port).to_string()
            } else if let Some(ending) = key.strip_prefix("port") {
                self.get_or_reserve_port(&format!("{name}{ending}"))
                    .to_string()
            } else {
                self.get_variable(key).to_owned()
            };
            text = after;
        }
        filled + text
    }

    /// Creates the working directory and configuration files for the named process, and returns the
    /// directory.
    pub(crate) fn create_config(&mut self, name: &str) -> PathBuf {
        let dir = self.path(name);
        fs::create_dir_all(&dir).expect("create the directory");
        // Not every application has files.
        for entry in fs::read_dir(self.sources.join("conf"))
            .into_iter()
            .flatten()
        {
            let entry = entry.expect("access the directory");
            let text = fs::read_to_string(entry.path()).expect("read the file");
            fs::write(
                dir.join(entry.file_name()),
                self.expand_variables(name, &text),
            )
            .expect("write the file");
        }
        dir
    }

    /// Builds a `java` command from `command_line`: options, a class and its arguments. The ports allocated
    /// so far are passed as the system properties `port.<name>`.
    pub(crate) fn java_command(&mut self, name: &str, command_line: &str) -> Command {
        let dir = self.create_config(name);
        let mut command = Command::new("java");
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        for (variable, value) in self.environment.clone() {
            command.env(variable, self.expand_variables(name, value));
        }
        // This variable also passes the options to JVMs that the application starts.
        let options = fs::read_to_string(driver_source_path("apps/common/jvm.options"))
            .expect("read the file");
        let file = dir.join("jvm.options");
        fs::write(&file, self.expand_variables(name, &options)).expect("write the file");
        command.env("JDK_JAVA_OPTIONS", format!("\"@{}\"", file.display()));
        command.args(["-cp", &format!("{}:{}", dir.display(), self.class_path)]);
        command.args(
            self.ports
                .iter()
                .map(|(name, port)| format!("-Dport.{name}={}", port.number())),
        );
        for word in self
            .options
            .clone()
            .iter()
            .map(String::as_str)
            .chain(command_line.split_whitespace())
        {
            command.arg(self.expand_variables(name, word));
        }
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(name));
        let log = log.expect("access the file");
        command.stdout(log.try_clone().expect("clone the file handle"));
        command.stderr(log).stdin(Stdio::null()).current_dir(dir);
        command
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.log"))
    }

    pub(crate) fn read_log(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path(name)).expect("read the file")).into_owned()
    }

    pub(crate) fn start(&mut self, name: &str, command_line: &str) {
        let child = self
            .java_command(name, command_line)
            .process_group(0)
            .spawn();
        let process = JavaProcess {
            child: child.expect("run java"),
            line: command_line.to_owned(),
        };
        self.running.insert(name.to_owned(), process);
    }

    /// Starts `count` processes, named `<role>-1`, `<role>-2` and so on.
    pub(crate) fn start_instances(&mut self, count: usize, role: &str, command_line: &str) {
        for number in 1..=count {
            self.start(&format!("{role}-{number}"), command_line);
        }
    }

    /// Runs a Java tool to completion, and panics if it fails.
    #[track_caller]
    pub(crate) fn run_tool(&mut self, name: &str, command_line: &str) {
        self.start(name, command_line);
        let mut tool = self.take_process(name);
        let status = wait_for(command_line, || {
            tool.child.try_wait().expect("poll the child process")
        });
        assert!(status.success(), "{name}: {command_line}: {status}");
    }

    /// Kills a process with SIGKILL, and returns its command line.
    #[track_caller]
    pub(crate) fn kill(&mut self, name: &str) -> String {
        self.take_process(name).line.clone()
    }

    /// Stops a process with SIGTERM, and returns its command line.
    #[track_caller]
    pub(crate) fn stop(&mut self, name: &str) -> String {
        let mut process = self.take_process(name);
        kill_process(Pid::from_child(&process.child), Signal::TERM)
            .expect("signal the child process");
        wait_for(&format!("{name} to exit"), || {
            process.child.try_wait().expect("poll the child process")
        });
        process.line.clone()
    }

    #[track_caller]
    fn take_process(&mut self, name: &str) -> JavaProcess {
        self.running
            .remove(name)
            .unwrap_or_else(|| panic!("{name} does not run"))
    }

    /// Restarts a process that has exited, if `auto_restart` is set. Otherwise panics if a process
    /// has exited.
    #[track_caller]
    pub(crate) fn restart_exited_process(&mut self) {
        let exited = self.running.iter_mut().find_map(|(name, process)| {
            let status = process.child.try_wait().expect("poll the child process")?;
            Some((name.clone(), status))
        });
        if let Some((name, status)) = exited {
            assert!(self.auto_restart, "{name} exited unexpectedly: {status}");
            let line = self.kill(&name);
            self.start(&name, &line);
        }
    }
}
