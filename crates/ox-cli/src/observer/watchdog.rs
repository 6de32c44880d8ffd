//! Kills this process if it is frozen while the leader sends it a snapshot.
//!
//! An Apache ZooKeeper leader writes the snapshot without a timeout, and meanwhile queues every
//! transaction on its heap. `initLimit` and `syncLimit` apply only afterwards. TCP timeouts do not
//! help, because the kernel keeps responding for a stopped process. Source: `LearnerHandler.java`.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const MAX_FREEZE: Duration = Duration::from_secs(30);
const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// A kill timer that its own thread renews, so that slow work does not trigger it. Dropping it
/// cancels the timer.
pub(super) struct FreezeWatchdog {
    _cancel: mpsc::Sender<()>,
}

impl FreezeWatchdog {
    /// Starts the watchdog. It has no effect on a system without kill timers.
    pub(super) fn start() -> io::Result<Self> {
        let (cancel, cancelled) = mpsc::channel();
        let (starting, started) = mpsc::channel::<()>();
        std::thread::Builder::new().spawn(move || {
            let start_timer = || ox_platform::current().start_kill_timer(MAX_FREEZE);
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
