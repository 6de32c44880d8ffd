//! Runs a blocking, periodic check on a thread of its own.
//!
//! Each check wakes one thread once. A timer task with `spawn_blocking` takes four context switches,
//! which would be most of an idle server's CPU time.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;

/// How long a shutdown waits for a running check, which may be blocked on a stalled disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping this also stops the thread, but does not wait for it.
pub(crate) struct MonitorThread {
    wake: SyncSender<()>,
    /// Closed after the last check.
    finished: oneshot::Receiver<()>,
}

impl MonitorThread {
    /// Calls `check` at once, and again after each pause that it returns. The thread keeps `subject`
    /// alive only during a check.
    pub(crate) fn spawn<T: Send + Sync + 'static>(
        name: &str,
        subject: &Arc<T>,
        mut check: impl FnMut(&T) -> Duration + Send + 'static,
    ) -> io::Result<Self> {
        let (wake, wakeups) = sync_channel(1);
        let (running, finished) = oneshot::channel();
        let subject = Arc::downgrade(subject);
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                let _running = running;
                loop {
                    let Some(pause) = subject.upgrade().map(|subject| check(&subject)) else {
                        return;
                    };
                    if wakeups.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                        return;
                    }
                }
            })?;
        Ok(Self { wake, finished })
    }

    /// Ends the current pause, or skips the next one.
    pub(crate) fn wake(&self) {
        // If the channel is full, a wake-up is pending already.
        let _ = self.wake.try_send(());
    }

    /// Stops the thread, and waits for its last check for at most [`STOP_TIMEOUT`].
    pub(crate) async fn stop(self) {
        drop(self.wake);
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.finished).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use super::*;

    const TIME_LIMIT: Duration = Duration::from_secs(30);

    fn spawn(subject: &Arc<()>, pause: Duration) -> (MonitorThread, Receiver<()>) {
        let (checked, checks) = channel();
        let check = move |(): &()| {
            let _ = checked.send(());
            pause
        };
        (
            MonitorThread::spawn("test", subject, check).unwrap(),
            checks,
        )
    }

    #[test]
    fn check_repeats_after_its_pause() {
        let subject = Arc::new(());
        let (_monitor, checks) = spawn(&subject, Duration::from_millis(1));
        (0..3).for_each(|_| checks.recv_timeout(TIME_LIMIT).unwrap());
    }

    #[tokio::test]
    async fn stopping_waits_for_a_blocked_check_until_its_timeout() {
        let (subject, (_unblock, blocked)) = (Arc::new(()), channel::<()>());
        let check = move |(): &()| {
            let _ = blocked.recv();
            TIME_LIMIT
        };
        let monitor = MonitorThread::spawn("test", &subject, check).unwrap();
        let started = std::time::Instant::now();
        tokio::time::timeout(TIME_LIMIT, monitor.stop())
            .await
            .unwrap();
        assert!(STOP_TIMEOUT <= started.elapsed());
    }

    #[test]
    fn waking_and_dropping_end_a_long_pause() {
        let subject = Arc::new(());
        let (monitor, checks) = spawn(&subject, 100 * TIME_LIMIT);
        checks.recv_timeout(TIME_LIMIT).unwrap();
        monitor.wake();
        checks.recv_timeout(TIME_LIMIT).unwrap();
        drop(monitor);
        let end = checks.recv_timeout(TIME_LIMIT);
        assert_eq!(end, Err(RecvTimeoutError::Disconnected));
    }
}
