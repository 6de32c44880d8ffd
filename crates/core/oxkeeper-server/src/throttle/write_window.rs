//! Lets large writes fill a long link, once the quorum has shown that it is fast enough.
//!
//! The core's fixed limits ([`Core::has_room_for_requests`](ox_replica::Core::has_room_for_requests))
//! protect `syncLimit` on slow links and disks, but allow only so many bytes per commit. When they are
//! reached, the window times the writes in flight, and grows to what would commit in a tenth
//! of `syncLimit` at that rate. A slow quorum therefore keeps the fixed limits (decision 0040).

use std::time::Duration;

use ox_proto::time::MonotonicMs;

/// The window commits within `syncLimit` divided by this.
const HORIZON_DIVISOR: i64 = 10;

/// The share of the limit of a learner's queue that the window may reach, which is 8 to 32 MiB. That queue
/// holds the windows of all members.
const QUEUE_DIVISOR: usize = 8;

/// The number of bytes of writes that may wait for the quorum or for this member's disk.
#[derive(Debug)]
pub(crate) struct WriteWindow {
    max_bytes: usize,
    sync_limit_ms: i64,
    /// The last result, and when it expires.
    measured: Option<(usize, MonotonicMs)>,
    measurement: Option<Measurement>,
}

/// The writes that were in flight when the core's limit was reached.
#[derive(Debug)]
struct Measurement {
    started_ms: MonotonicMs,
    bytes: usize,
    /// The part that has yet to commit. Commits that new writes offset within a turn are missed, which
    /// lowers the result.
    remaining_bytes: usize,
    /// The bytes in flight after the last turn.
    outstanding_bytes: usize,
}

impl WriteWindow {
    pub(crate) fn new(learner_queue_limit: usize, sync_limit: Duration) -> Self {
        Self {
            max_bytes: learner_queue_limit / QUEUE_DIVISOR,
            sync_limit_ms: i32::try_from(sync_limit.as_millis())
                .unwrap_or(i32::MAX)
                .into(),
            measured: None,
            measurement: None,
        }
    }

    /// Returns the current size, which is 0 without a recent measurement.
    pub(crate) fn size(&self, now: MonotonicMs) -> usize {
        match self.measured {
            Some((bytes, expiry)) if now < expiry => bytes,
            _ => 0,
        }
    }

    /// Records the bytes in flight after a turn of the core, and whether they have reached its limit.
    #[inline]
    pub(crate) fn on_turn(&mut self, now: MonotonicMs, outstanding_bytes: usize, is_full: bool) {
        if let Some(measurement) = &mut self.measurement {
            let before = std::mem::replace(&mut measurement.outstanding_bytes, outstanding_bytes);
            let committed = before.saturating_sub(outstanding_bytes);
            measurement.remaining_bytes = measurement.remaining_bytes.saturating_sub(committed);
        }
        if let Some(done) = self.measurement.take_if(|next| next.remaining_bytes == 0) {
            let elapsed_ms = (now - done.started_ms).max(1);
            let bytes = done.bytes as i128 * i128::from(self.sync_limit_ms / HORIZON_DIVISOR);
            let bytes = usize::try_from(bytes / i128::from(elapsed_ms)).unwrap_or(usize::MAX);
            self.measured = Some((bytes.min(self.max_bytes), now + self.sync_limit_ms));
        }
        if is_full && self.measurement.is_none() {
            self.measurement = Some(Measurement {
                started_ms: now,
                bytes: outstanding_bytes,
                remaining_bytes: outstanding_bytes,
                outstanding_bytes,
            });
        }
    }

    /// Forgets the quorum's rate, because the writes in flight have been dropped or take another link.
    pub(crate) fn on_role_change(&mut self) {
        self.measured = None;
        self.measurement = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;

    /// Returns a window that has seen 4 MB commit between 0 and `commit_ms`.
    fn after_commit(commit_ms: i64) -> WriteWindow {
        let mut window = WriteWindow::new(256 * MB, Duration::from_secs(10));
        window.on_turn(MonotonicMs(0), 4 * MB, true);
        window.on_turn(MonotonicMs(1), MB, false);
        assert_eq!(window.size(MonotonicMs(1)), 0);
        window.on_turn(MonotonicMs(commit_ms), 0, false);
        window
    }

    #[test]
    fn window_holds_what_commits_in_a_tenth_of_the_sync_limit() {
        let sizes = [100, 500, 4000].map(|ms| after_commit(ms).size(MonotonicMs(ms)) / MB);
        assert_eq!(sizes, [32, 8, 1]);
    }

    #[test]
    fn window_shrinks_when_the_quorum_slows_down() {
        let mut window = after_commit(100);
        window.on_turn(MonotonicMs(200), 30 * MB, true);
        window.on_turn(MonotonicMs(6200), 0, false);
        assert_eq!(window.size(MonotonicMs(6200)), 5 * MB);
    }

    #[test]
    fn measurement_expires_and_ends_with_the_role() {
        let mut window = after_commit(100);
        assert_eq!(window.size(MonotonicMs(10_099)), 32 * MB);
        assert_eq!(window.size(MonotonicMs(10_100)), 0);
        window.on_turn(MonotonicMs(200), 4 * MB, true);
        window.on_role_change();
        window.on_turn(MonotonicMs(201), 0, false);
        assert_eq!(window.size(MonotonicMs(201)), 0);
    }
}
