//! Controls the driver program, which exercises an application through its native client.
//! `Driver.java` defines the commands.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use compat_tests::programs::ClientProgram;
use rustix::process::Signal;

use super::processes::ProcessManager;

/// The maximum time to wait for an application to respond or to reach an expected state.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(150);

/// The interval for polling an application.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) struct ApplicationDriver {
    program: ClientProgram,
    lines: Receiver<String>,
}

impl ApplicationDriver {
    pub(crate) fn start(processes: &mut ProcessManager, class: &str) -> Self {
        let line = "-Dservers={{servers}} -Dsession={{session}} Driver ".to_owned() + class;
        let (program, lines) = ClientProgram::start(&mut processes.java_command("driver", &line));
        Self { program, lines }
    }

    /// Sends a command and returns the response, or the application's error. Panics if the
    /// application violates an invariant.
    #[track_caller]
    pub(crate) fn send_command(
        &mut self,
        processes: &mut ProcessManager,
        args: &str,
    ) -> Result<String, String> {
        self.program.send_line(args);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            processes.restart_exited_process();
            match self.lines.recv_timeout(POLL_INTERVAL) {
                Ok(line) => match line.split_once(' ') {
                    Some(("ok", response)) => return Ok(response.to_owned()),
                    Some(("refused", reason)) => return Err(reason.to_owned()),
                    _ => panic!("{args}: {line}"),
                },
                Err(RecvTimeoutError::Timeout) if Instant::now() < deadline => {}
                Err(error) => panic!("no response to {args}: {error}"),
            }
        }
    }
}

impl Drop for ApplicationDriver {
    fn drop(&mut self) {
        self.program.send_signal(Signal::KILL);
    }
}
