//! Attaches Linux `perf` to running servers. It slows them down, so timed rounds run without it.

use std::io::{self, Read as _, Write as _};
use std::process::{Child, Command, Stdio};

use crate::server::ServerProcess;

const SYSTEM_CALL_EVENT: &str = "raw_syscalls:sys_enter";

/// A running `perf`. It observes the servers until its command, `cat`, reaches the end of its input.
pub(crate) struct Perf(Child);

impl Perf {
    /// Runs `perf`, which has its subcommand and options, and waits until it has attached.
    pub(crate) fn attach(perf: &mut Command, servers: &[ServerProcess]) -> io::Result<Self> {
        let pids = Vec::from_iter(servers.iter().map(|server| server.pid().to_string()));
        let mut child = perf
            .args(["--pid", &pids.join(","), "--", "cat"])
            .env("LC_ALL", "C")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let input = child.stdin.as_mut().expect("stdin is piped");
        let output = child.stdout.as_mut().expect("stdout is piped");
        match input
            .write_all(b"\n")
            .and_then(|()| output.read_exact(&mut [0]))
        {
            Ok(()) => Ok(Self(child)),
            Err(error) => Self(child).detach().and(Err(error)),
        }
    }

    /// Stops `perf`, and returns its standard error.
    pub(crate) fn detach(self) -> io::Result<String> {
        let output = self.0.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            return Ok(text.into_owned());
        }
        let reason = Vec::from_iter(text.lines().take(2)).join(" ");
        Err(io::Error::other(format!("{reason} ({})", output.status)))
    }
}

/// Counts system calls with a tracepoint. strace would change how the threads wake each other.
pub(crate) struct SystemCallCounter(Perf);

impl SystemCallCounter {
    pub(crate) fn start(servers: &[ServerProcess]) -> io::Result<Self> {
        // perf mounts tracefs if necessary, and would leave it mounted.
        let mut perf = Command::new("unshare");
        perf.args(["--mount", "perf", "stat", "-x,", "-e", SYSTEM_CALL_EVENT]);
        Perf::attach(&mut perf, servers).map(Self)
    }

    pub(crate) fn finish(self) -> io::Result<u64> {
        let text = self.0.detach()?;
        let line = text.lines().find(|line| line.contains(SYSTEM_CALL_EVENT));
        line.and_then(|line| line.split(',').next()?.parse().ok())
            .ok_or_else(|| io::Error::other(format!("no count in the output of perf: {text}")))
    }
}
