//! Runs the driver programs that use real clients: kazoo in `python/`, and the Java client in
//! `java/`.
//!
//! Each takes a connect string, prints a line before and after each step, and exits with 0 only if
//! all steps succeeded. A program that hangs is killed and fails.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::apache::ApacheVersion;
use crate::cache;
use crate::jvm;
use crate::output::{Capture as _, CommandOutput};
use crate::server::oxkeeper_binary;
use crate::suite::SkipReason;

/// Returns the path of a client program's source file in `drivers/`.
pub fn driver_source_path(relative_path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("drivers")
        .join(relative_path)
}

/// Returns a command that is terminated, or killed if necessary, after `time_limit`.
pub fn command_with_timeout(time_limit: Duration, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("timeout");
    command.args(["-k", "10", &time_limit.as_secs().to_string()]);
    command.arg(program);
    command
}

/// Returns a command that runs a Python script with kazoo. The caller adds the script's arguments.
pub fn kazoo_command(time_limit: Duration, script: &str) -> Result<Command, SkipReason> {
    let mut command = command_with_timeout(time_limit, cache::python_path()?);
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command.arg(driver_source_path("python").join(script));
    Ok(command)
}

/// The Java main class of a zkCli wrapper that prints watch events after the command output. It is
/// on the class path that [`compile_java`] returns.
pub const ZKCLI_CLASS: &str = "org.apache.zookeeper.ZkCli";

/// Compiles the Java test programs unless they are cached, and returns their class path.
pub fn compile_java() -> Result<String, SkipReason> {
    let sources = ["Steps", "ClientApi", "Leave", "Sasl", "Tls", "ZkCli"];
    let sources = sources.map(|name| driver_source_path("java/src").join(format!("{name}.java")));
    let jars = cache::reference_class_path()?;
    let classes = jvm::compile_once(&["--release", "11", "-cp", &jars], &sources)?;
    // The jars come first, so that the CDS archive applies.
    Ok(format!("{jars}:{}", classes.display()))
}

/// Compiles the given Java sources into the directory `work_dir`, targeting Java 11 and later.
/// Returns a class path with the compiled classes and `jars`.
pub fn compile_java_sources(
    work_dir: &Path,
    jars: &str,
    sources: &[PathBuf],
) -> Result<String, SkipReason> {
    cache::require_command("javac")?;
    let classes = work_dir.join("classes");
    let mut javac = jvm::javac_command();
    javac.args(["--release", "11", "-cp", jars, "-d"]);
    assert_succeeds(javac.arg(&classes).args(sources));
    Ok(format!("{}:{jars}", classes.display()))
}

/// Returns a command that builds a program with go-zookeeper/zk. The caller adds the paths of the
/// program and its source file.
pub fn go_build_command() -> Result<Command, SkipReason> {
    cache::require_command("go")?;
    let mut go = Command::new("go");
    go.current_dir(driver_source_path("go"));
    go.env("GOMODCACHE", cache::client_dir("go")?);
    go.env("GOPROXY", "off").env("GOFLAGS", "-buildvcs=false");
    go.args(["build", "-o"]);
    Ok(go)
}

/// Finds the architecture-specific directory of a C client library.
#[track_caller]
pub fn find_c_library_dir(root: &Path, library: &str) -> PathBuf {
    std::fs::read_dir(root.join("usr/lib"))
        .expect("list the directory")
        .map(|entry| entry.expect("readable").path())
        .find(|path| path.join(format!("lib{library}.so")).exists())
        .unwrap_or_else(|| panic!("lib{library}.so is in the package"))
}

/// Runs a command and returns its stdout. Panics if it fails.
#[track_caller]
pub fn assert_succeeds(command: &mut Command) -> String {
    let output = command.capture();
    assert!(output.status.success(), "{command:?}:\n{}", output.text());
    output.stdout
}

/// Returns a command that runs the binary under test with these arguments.
pub fn oxkeeper_command(args: &[&str]) -> Command {
    let mut command = Command::new(oxkeeper_binary());
    command.args(args);
    command
}

/// Runs the `oxkeeper` binary with these arguments, in the UTC time zone.
pub fn run_oxkeeper(args: &[&str]) -> CommandOutput {
    oxkeeper_command(args).env("TZ", "UTC").capture()
}

/// Runs an `oxkeeper` command that must succeed without a warning, and returns its stdout.
#[track_caller]
pub fn expect_success(args: &[&str]) -> String {
    let output = run_oxkeeper(args);
    assert!(output.status.success(), "{args:?}: {}", output.text());
    assert_eq!(output.stderr, "", "{args:?}");
    output.stdout
}

/// Runs an `oxkeeper` command that must succeed but may warn, and returns its stdout and stderr.
#[track_caller]
pub fn expect_success_with_stderr(args: &[&str]) -> (String, String) {
    let output = run_oxkeeper(args).expect_utf8();
    assert!(output.status.success(), "{args:?}: {}", output.text());
    (output.stdout, output.stderr)
}

/// Runs an `oxkeeper` command that must fail, and returns its stderr.
#[track_caller]
pub fn expect_failure(args: &[&str]) -> String {
    let output = run_oxkeeper(args);
    assert!(!output.status.success(), "{args:?} succeeds");
    output.stderr
}

/// Runs an `oxkeeper` command that must exit with `code` and print all `fragments`, and returns its
/// output.
#[track_caller]
pub fn expect_exit(args: &[&str], code: i32, fragments: &[&str]) -> String {
    run_oxkeeper(args).expect_exit(code, fragments)
}

/// Returns the display name of the Java client.
pub fn java_client_name() -> String {
    format!("Java client {}", ApacheVersion::reference())
}

/// Compiles a class in a directory of `drivers` against a client library, and returns a command that runs it.
pub fn java_driver(
    time_limit: Duration,
    library: &str,
    directory: &str,
    class: &str,
) -> Result<Command, SkipReason> {
    let jars = cache::client_jars(library)?;
    let source = driver_source_path(&format!("{directory}/{class}.java"));
    let options = ["--release", "17", "-proc:none", "-cp", &jars];
    let classes = jvm::compile_once(&options, &[source])?;
    let class_path = format!("{jars}:{}", classes.display());
    Ok(java_command(time_limit, &class_path, class))
}

/// Returns a command that runs a Java class. The caller adds the program's arguments.
pub fn java_command(time_limit: Duration, class_path: &str, class: &str) -> Command {
    java_command_with_runtime(Path::new("java"), time_limit, class_path, class)
}

/// Returns a command that runs a Java class with the given runtime instead of the `java` in `PATH`.
pub fn java_command_with_runtime(
    java: &Path,
    time_limit: Duration,
    class_path: &str,
    class: &str,
) -> Command {
    let mut command = command_with_timeout(time_limit, java);
    command.arg("-Xmx256m");
    if java == Path::new("java") {
        command.args(jvm::startup_options(class_path));
    } else {
        command.args(jvm::STARTUP_OPTIONS);
    }
    command.arg(format!(
        "-Dlogback.configurationFile={}",
        driver_source_path("java/logback.xml").display()
    ));
    command.args(["-Dcompat.log=ERROR", "-cp", class_path, class]);
    command
}

/// A client program that runs under the `timeout` command. The program is terminated when this
/// value is dropped.
#[derive(Debug)]
pub struct ClientProgram {
    child: Child,
    input: ChildStdin,
}

impl ClientProgram {
    /// Starts a program. Returns it with a channel that receives its output lines and closes when
    /// the program exits.
    pub fn start(command: &mut Command) -> (Self, Receiver<String>) {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let output = child.stdout.take().expect("the stream is piped");
        let input = child.stdin.take().expect("the stream is piped");
        let (sender, receiver) = channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        (Self { child, input }, receiver)
    }

    /// Writes a line to the program's stdin.
    pub fn send_line(&mut self, line: &str) {
        // This fails if the process has already exited.
        let _ = writeln!(self.input, "{line}");
    }

    /// Sends a signal to the program.
    pub fn send_signal(&self, signal: Signal) {
        // This fails if the process has already exited.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }

    /// Waits for the program to exit.
    pub fn wait(&mut self) -> ExitStatus {
        self.child.wait().expect("wait for the child process")
    }
}

impl Drop for ClientProgram {
    fn drop(&mut self) {
        // `timeout` forwards the signal. A paused program receives it when it resumes.
        self.send_signal(Signal::TERM);
        self.send_signal(Signal::CONT);
        let _ = self.child.wait();
    }
}

/// The compiled test driver for the C client with TLS and SASL.
pub struct SecureCClient {
    program: PathBuf,
    plugins: PathBuf,
}

impl SecureCClient {
    /// Compiles the test driver `c/secure.c` into the directory `work_dir`.
    pub fn compile(work_dir: &Path) -> Result<Self, SkipReason> {
        let client = cache::secure_c_client_dir()?;
        cache::require_command("cc")?;
        // The directory name depends on the architecture.
        let libraries = std::fs::read_dir(client.join("root/usr/lib"))
            .expect("list the directory")
            .map(|entry| entry.expect("readable").path())
            .find(|path| path.join("libsasl2.so").exists())
            .expect("libsasl2.so is in a package");
        let headers = client.join("root/usr/include");
        let machine = libraries.file_name().expect("the path has a file name");
        let program = work_dir.join("secure");
        let mut command = Command::new("cc");
        command.args(["-std=gnu23", "-Wall", "-Wextra", "-Werror", "-pthread"]);
        command.args(["-DTHREADED", "-DUSE_STATIC_LIB"]);
        command.args(["-DHAVE_OPENSSL_H", "-DHAVE_CYRUS_SASL_H"]);
        for dir in [&client.join("include"), &headers, &headers.join(machine)] {
            command.arg("-I").arg(dir);
        }
        command
            .arg(driver_source_path("c/secure.c"))
            .arg("-o")
            .arg(&program);
        for dir in [&client.join("lib"), &libraries] {
            command.arg("-L").arg(dir);
        }
        command.args(["-lzookeeper", "-lhashtable", "-lssl", "-lcrypto", "-lsasl2"]);
        command.args(["-lm", "-lrt"]);
        command.arg(format!("-Wl,-rpath,{}", libraries.display()));
        assert_succeeds(&mut command);
        let plugins = libraries.join("sasl2");
        Ok(Self { program, plugins })
    }

    /// Returns a command that runs the compiled driver. The caller adds the arguments.
    pub fn command(&self, time_limit: Duration) -> Command {
        let mut command = command_with_timeout(time_limit, &self.program);
        command.env("SASL_PATH", &self.plugins);
        command
    }
}
