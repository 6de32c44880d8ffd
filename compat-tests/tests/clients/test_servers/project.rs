//! A user's project with a private `TMPDIR`, so that leftover files can be detected.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::cache;
use compat_tests::ensemble::wait_for;
use compat_tests::output::Capture as _;
use compat_tests::programs::{assert_succeeds, command_with_timeout};
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::SkipReason;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

pub(crate) const PACKAGE_VERSION: &str = env!("CARGO_PKG_VERSION");

const WAIT_TIMEOUT: Duration = Duration::from_secs(1800);

/// The name of the directory used as `TMPDIR`. It contains special characters in order to expose
/// quoting bugs.
const TMPDIR_NAME: &str = "tmp #1";

pub(crate) struct TestProject(TempDir);

impl TestProject {
    pub(crate) fn new() -> Self {
        let project = Self(tempfile::tempdir().expect("create a temporary directory"));
        for dir in [project.temp_dir(), project.binary_dir()] {
            fs::create_dir_all(dir).expect("create the directory");
        }
        let binary = oxkeeper_binary().canonicalize().expect("the binary exists");
        symlink(binary, project.binary_dir().join("oxkeeper")).expect("create the symlink");
        project
    }

    pub(crate) fn path(&self, relative_path: &str) -> PathBuf {
        self.0.path().join(relative_path)
    }

    pub(crate) fn temp_dir(&self) -> PathBuf {
        self.path(TMPDIR_NAME)
    }

    /// Returns a directory that contains only the binary under test.
    pub(crate) fn binary_dir(&self) -> PathBuf {
        self.path("binaries").join(std::env::consts::ARCH)
    }

    pub(crate) fn write(&self, relative_path: &str, text: &str) -> PathBuf {
        let path = self.path(relative_path);
        fs::create_dir_all(path.parent().expect("the path has a parent"))
            .expect("create the directory");
        fs::write(&path, text).expect("write the file");
        path
    }

    /// Returns a command that runs `package.sh`.
    pub(crate) fn package_command(&self) -> Command {
        let mut script = self.command(library_source_path("package.sh"));
        script.env(
            "OX_CACHE",
            std::path::absolute(cache::cache_dir()).expect("a path"),
        );
        script
    }

    /// Packages the library for a language as `make dist` does, and returns the path of the
    /// package.
    pub(crate) fn build_package(&self, language: &str) -> PathBuf {
        let mut script = self.package_command();
        assert_succeeds(script.args([language, PACKAGE_VERSION, "binaries", "dist"]));
        let [package] = list_dir(&self.path("dist"))
            .try_into()
            .expect("one package");
        package
    }

    pub(crate) fn build_and_unpack_package(&self, language: &str) {
        assert_succeeds(
            self.command("tar")
                .arg("xf")
                .arg(self.build_package(language)),
        );
    }

    /// Returns a command that runs in this project's environment, with a timeout.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.apply_environment(command_with_timeout(WAIT_TIMEOUT, program))
    }

    /// Returns a command without the `timeout` wrapper, so that the program can be killed directly.
    pub(crate) fn command_without_timeout(&self, program: impl AsRef<OsStr>) -> Command {
        self.apply_environment(Command::new(program))
    }

    fn apply_environment(&self, mut command: Command) -> Command {
        command.current_dir(&self.0).env("TMPDIR", self.temp_dir());
        // The libraries have to find the program as they do for users.
        command.env_remove("OXKEEPER_BIN");
        command.env_remove("OXKEEPER_REPORT");
        command
    }

    /// Returns the directories of the test servers.
    pub(crate) fn server_dirs(&self) -> Vec<PathBuf> {
        let mut dirs = list_dir(&self.temp_dir());
        dirs.retain(|path| path.to_string_lossy().contains("/oxkeeper-test-"));
        dirs
    }

    /// Returns the number of running Oxkeeper server processes and supervisor processes that belong
    /// to this test project.
    pub(crate) fn count_running_processes(&self) -> usize {
        let home = self.0.path().canonicalize().expect("it exists");
        let is_ours = |process: &&PathBuf| {
            fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd.starts_with(&home))
                && fs::read_to_string(process.join("cmdline"))
                    .is_ok_and(|args| args.contains("\0test-"))
        };
        list_dir(Path::new("/proc")).iter().filter(is_ours).count()
    }

    #[track_caller]
    pub(crate) fn assert_no_leftover_processes_or_dirs(&self) {
        assert_eq!(
            (self.count_running_processes(), self.server_dirs()),
            (0, Vec::new())
        );
    }

    /// Asserts that killing a test process leaves no processes or directories behind. The test
    /// process runs three servers and is killed once it prints `serving`. The check runs twice:
    /// once killing by PID and once by process group.
    pub(crate) fn assert_no_leftovers_after_kill(&self, victim: &mut Command) {
        victim
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        for kill in [kill_process, kill_process_group] {
            let mut test = victim.spawn().expect("spawn the process");
            let mut lines =
                BufReader::new(test.stdout.as_mut().expect("the stream is piped")).lines();
            assert!(lines.any(|line| line.expect("text") == "serving"));
            assert_eq!(
                (self.count_running_processes(), self.server_dirs().len()),
                (4, 1)
            );
            kill(Pid::from_child(&test), Signal::KILL).expect("signal the child process");
            wait_for("the servers to exit", || {
                (self.count_running_processes() == 0).then_some(())
            });
            self.assert_no_leftover_processes_or_dirs();
            test.wait().expect("wait for the child process");
        }
    }
}

fn list_dir(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("list the directory").flatten();
    entries.map(|entry| entry.path()).collect()
}

pub(crate) fn library_source_path(relative_path: &str) -> PathBuf {
    cache::repository_root()
        .join("crates/test-servers")
        .join(relative_path)
}

/// Returns the directory of the tools that `fetch.sh` downloaded for a language.
pub(crate) fn tools_dir(language: &str) -> Result<PathBuf, SkipReason> {
    cache::download_dir(&format!("test-servers/{language}"), "fetch.sh")
}

/// Returns the example code block for this language from `docs/getting-started/testing.md`.
pub(crate) fn read_docs_example(language: &str) -> String {
    let manual =
        fs::read_to_string(cache::repository_root().join("docs/getting-started/testing.md"))
            .expect("read the file");
    let (_, block) = manual
        .split_once(&format!("```{language}\n"))
        .expect("an example");
    block
        .split_once("```")
        .expect("the code block is closed")
        .0
        .to_owned()
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
pub(crate) fn run_and_capture_stdout(command: &mut Command) -> String {
    let output = command.stderr(Stdio::inherit()).capture();
    let text = output.stdout;
    assert!(output.status.success(), "{command:?}:\n{text}");
    text
}
