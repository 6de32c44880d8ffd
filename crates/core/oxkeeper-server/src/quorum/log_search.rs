//! Runs the search of the on-disk log for one learner in the background.
//!
//! Invariants: the result arrives within the time limit, even if a read hangs. The search reads no
//! further record after that, or after its [`LogSearch`] is dropped.

use std::time::Duration;

use ox_proto::Zxid;
use ox_store::{LogMatch, LogPosition, SnapshotReason};
use ox_zab::LinkId;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::PeerEvent;

/// The search for a learner's last zxid. Its link owns it.
pub(super) enum LogSearch {
    Running { _cancel: DropGuard },
    Found(LogPosition),
}

impl LogSearch {
    /// Runs `search` on a blocking thread, and sends its result to `events`. `search` must return
    /// once its argument returns true.
    pub(super) fn start(
        link: LinkId,
        zxid: Zxid,
        time_limit: Duration,
        events: mpsc::Sender<PeerEvent>,
        search: impl FnOnce(&dyn Fn() -> bool) -> Result<LogMatch, SnapshotReason> + Send + 'static,
    ) -> Self {
        let link_closed = CancellationToken::new();
        let guard = link_closed.clone().drop_guard();
        tokio::spawn(async move {
            let stop = link_closed.child_token();
            let is_cancelled = {
                let stop = stop.clone();
                move || stop.is_cancelled()
            };
            let reader = tokio::task::spawn_blocking(move || search(&is_cancelled));
            let result = match tokio::time::timeout(time_limit, reader).await {
                Ok(Ok(result)) => result,
                // The search has panicked, or the runtime is shutting down.
                Ok(Err(_)) => return,
                Err(_) => Err(SnapshotReason::TimedOut),
            };
            stop.cancel();
            if link_closed.is_cancelled() {
                return;
            }
            let found = result
                .inspect_err(|reason| log_snapshot_reason(zxid, reason, time_limit))
                .ok();
            // The receiver is dropped at shutdown.
            let _ = events.send(PeerEvent::Found { link, found }).await;
        });
        Self::Running { _cancel: guard }
    }
}

fn log_snapshot_reason(zxid: Zxid, reason: &SnapshotReason, time_limit: Duration) {
    let message = format!("the learner at zxid {zxid} needs a snapshot: {reason}");
    match reason {
        SnapshotReason::TimedOut => tracing::warn!("{message} after {} ms", time_limit.as_millis()),
        SnapshotReason::Io(_) => tracing::warn!("{message}"),
        SnapshotReason::Disabled
        | SnapshotReason::Missing
        | SnapshotReason::SizeFactor
        | SnapshotReason::LearnerMemory { .. } => tracing::info!("{message}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::sync::oneshot;

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(20);

    /// Starts a search that finds nothing. The last receiver learns whether it was cancelled.
    fn start_endless_search(
        time_limit: Duration,
    ) -> (
        LogSearch,
        mpsc::Receiver<PeerEvent>,
        oneshot::Receiver<bool>,
    ) {
        let (events, results) = mpsc::channel(1);
        let (ended, was_cancelled) = oneshot::channel();
        let search = LogSearch::start(LinkId(1), Zxid(1), time_limit, events, |is_cancelled| {
            let started = Instant::now();
            while !is_cancelled() && started.elapsed() < TEST_TIMEOUT {
                std::thread::yield_now();
            }
            ended.send(is_cancelled()).unwrap();
            Err(SnapshotReason::TimedOut)
        });
        (search, results, was_cancelled)
    }

    #[tokio::test]
    async fn search_stops_at_its_time_limit() {
        let (_search, mut results, was_cancelled) = start_endless_search(Duration::from_millis(10));
        let result = results.recv().await;
        assert!(matches!(result, Some(PeerEvent::Found { found: None, .. })));
        assert_eq!(was_cancelled.await, Ok(true));
    }

    #[tokio::test]
    async fn dropped_search_stops_without_a_result() {
        let (search, mut results, was_cancelled) = start_endless_search(2 * TEST_TIMEOUT);
        drop(search);
        assert_eq!(was_cancelled.await, Ok(true));
        assert!(results.recv().await.is_none());
    }
}
