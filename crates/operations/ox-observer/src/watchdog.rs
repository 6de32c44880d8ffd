//! Kills this process if it is frozen while the leader cannot drop it.
//!
//! TCP timeouts do not help, because the kernel keeps responding for a stopped process.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use crate::limits::MAX_STALL;

const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// A kill timer that its own thread renews, so that slow work does not trigger it. Dropping it
/// cancels the timer.
pub(crate) struct FreezeWatchdog {
    _cancel: mpsc::Sender<()>,
}

impl FreezeWatchdog {
    /// Starts the watchdog. It has no effect on a system without kill timers.
    pub(crate) fn start() -> io::Result<Self> {
        let (cancel, cancelled) = mpsc::channel();
        let (starting, started) = mpsc::channel::<()>();
        std::thread::Builder::new().spawn(move || {
            let start_timer = || ox_platform::current().start_kill_timer(MAX_STALL);
            let mut timer = start_timer();
            drop(starting);
            while timer.is_ok()
                && cancelled.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout)
            {
                timer = start_timer();
            }
        })?;
        // This returns when the sender is dropped.
        let _ = started.recv();
        Ok(Self { _cancel: cancel })
    }
}
