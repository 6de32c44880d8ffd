//! Starts and stops the members of a site with `zkServer.sh`.
//!
//! Invariant: each run of the script has its own process group, whose orphans this process adopts. A
//! server is therefore known without its pid file, and only children of this process get signals.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::cache::repository_root;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::programs::command_with_timeout;
use ox_launch::WAIT_TIMEOUT;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process_group, set_child_subreaper, waitpgid,
};

use super::site::{Site, USER};
use super::wait::poll;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

const REPORTED_LOG_LINES: usize = 8;

/// The user who runs a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Root,
    ServerUser,
}

impl Caller {
    /// Returns a command with the environment of a login, which has none of the server's options.
    pub(super) fn command(self, site: &Site, program: PathBuf) -> Command {
        let mut command = command_with_timeout(COMMAND_TIMEOUT, program);
        command.env_clear().env("PATH", "/usr/bin:/bin");
        command.current_dir(site.root()).stdin(Stdio::null());
        match self {
            Self::Root => command.env("USER", "root"),
            Self::ServerUser => command.env("USER", "zookeeper").uid(USER).gid(USER),
        };
        command
    }
}

/// The server that a run of the script has left behind, if any. It is killed when this is dropped.
pub(super) struct Daemon(Pid);

impl Daemon {
    pub(super) fn is_running(&self) -> bool {
        loop {
            match waitpgid(self.0, WaitOptions::NOHANG) {
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    /// Sends a signal unless the server has exited, and waits for its exit.
    #[track_caller]
    pub(super) fn stop(&self, signal: Signal) {
        self.send_signal(signal);
        let exit = poll(WAIT_TIMEOUT, || (!self.is_running()).then_some(()));
        exit.expect("the server exits");
    }

    fn send_signal(&self, signal: Signal) {
        if self.is_running() {
            // This fails if the server has just exited.
            let _ = kill_process_group(self.0, signal);
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.send_signal(Signal::KILL);
        while let Ok(Some(_)) = waitpgid(self.0, WaitOptions::empty()) {}
    }
}

/// Copies the scripts in `OX_SCRIPTS`, or else those of the repository, next to the site's binary.
pub(super) fn install_scripts(site: &Site) {
    set_child_subreaper(Some(getpid())).expect("adopt orphans");
    let dir = std::env::var_os("OX_SCRIPTS");
    let dir = dir.map_or_else(|| repository_root().join("bin"), PathBuf::from);
    for entry in fs::read_dir(dir).expect("list the scripts") {
        let entry = entry.expect("list the scripts");
        if entry
            .path()
            .extension()
            .is_some_and(|ending| ending == "sh")
        {
            fs::copy(entry.path(), site.root().join(entry.file_name())).expect("copy the script");
        }
    }
}

/// Runs `zkServer.sh` for a member, with the variables that a service's unit would set.
pub(super) fn run_script(
    site: &Site,
    id: usize,
    caller: Caller,
    verb: &str,
) -> (CommandOutput, Daemon) {
    let home = site.home(id);
    let mut command = caller.command(site, site.root().join("zkServer.sh"));
    command.arg("--config").arg(home.join("conf")).arg(verb);
    command.env("ZOO_LOG_DIR", home.join("logs"));
    command.env("SERVER_JVMFLAGS", site.member(id).options.join(" "));
    if site.layout.has_own_pid_file {
        command.env("ZOOPIDFILE", home.join("run/zookeeper_server.pid"));
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.process_group(0).spawn().expect("run the script");
    let daemon = Daemon(Pid::from_child(&child));
    (child.capture(), daemon)
}

/// Returns the last warnings and errors in the `.out` file that a member has last written.
pub(super) fn read_server_errors(site: &Site, id: usize) -> String {
    let entries = fs::read_dir(site.home(id).join("logs")).into_iter();
    let paths = entries.flatten().flatten().map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|ending| ending == "out"));
    let newest = paths.max_by_key(|path| path.metadata().and_then(|file| file.modified()).ok());
    let output = newest.and_then(|path| fs::read_to_string(path).ok());
    let output = output.unwrap_or_default();
    let errors = Vec::from_iter(output.lines().filter(|line| !line.contains(" - INFO ")));
    errors[errors.len().saturating_sub(REPORTED_LOG_LINES)..].join("\n")
}
