//! Moves a command that connects to a leader out of PID 1.
//!
//! Linux discards a SIGKILL that PID 1 sends to itself, so the freeze watchdog cannot work there.

use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitCode};

use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};

/// If this is PID 1, runs the same command line in a child process and returns its exit code. Call
/// it before any input or output.
///
/// Also returns `None` if no child can be started. The command then reports that it has no watchdog.
pub fn supervise_if_init() -> Option<ExitCode> {
    if !getpid().is_init() {
        return None;
    }
    let runtime = crate::session::background_runtime().ok()?;
    let _context = runtime.enter();
    let Ok(status) = spawn_with_forwarded_signals().ok()?.wait() else {
        return Some(ExitCode::FAILURE);
    };
    if status.signal() == Some(Signal::KILL.as_raw()) {
        let _ = writeln!(
            io::stderr(),
            "the command was killed; it may have been frozen while connected to the leader, or \
             have run out of memory"
        );
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    let code = code.and_then(|code| u8::try_from(code).ok());
    Some(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

fn spawn_with_forwarded_signals() -> io::Result<Child> {
    let mut forwarded = Vec::new();
    for kind in [Signal::INT, Signal::TERM, Signal::TSTP] {
        forwarded.push((kind, signal(SignalKind::from_raw(kind.as_raw()))?));
    }
    let child = Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .spawn()?;
    let pid = Pid::from_child(&child);
    for (kind, mut received) in forwarded {
        tokio::spawn(async move {
            while received.recv().await.is_some() {
                // The child may have exited.
                let _ = kill_process(pid, kind);
            }
        });
    }
    Ok(child)
}
