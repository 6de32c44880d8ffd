//! Lets large writes fill a long link and slow syncs, once the quorum or the disk has proved fast enough.
//!
//! The fixed limits of the core ([`Core::has_room_for_requests`](ox_replica::Core::has_room_for_requests))
//! and of the intake protect `syncLimit` on slow links and disks, but allow only so many bytes per commit
//! or sync. Invariant: more is admitted only if it takes a short time at a recently measured rate, so slow
//! links and disks keep the fixed limits (decision 0040).

use std::time::Duration;

use ox_proto::time::MonotonicMs;
use ox_txnlog::MAX_BATCH_BYTES;

use super::intake::MAX_IN_FLIGHT_BYTES;

/// The window commits within `syncLimit` divided by this, which is its horizon.
const HORIZON_DIVISOR: u32 = 10;

/// The number of horizons for which a measurement holds. The next one takes at most one at the same rate.
const VALID_HORIZONS: i64 = 2;

/// The window is at most the available memory divided by this, and an eighth of a learner's largest queue.
const MEMORY_DIVISOR: u64 = 64;
const MAX_WINDOW_BYTES: usize = 32 << 20;

/// The longest time that the log may need for the requests that it has been given. A small write waits
/// behind them.
const LOG_HORIZON: Duration = Duration::from_millis(250);

/// The log gets at most one batch to sync, and the next. That shrinks with the largest window.
const LOG_DIVISOR: usize = MAX_WINDOW_BYTES / (2 * MAX_BATCH_BYTES);

/// The number of bytes of writes that may wait for the quorum or for this member's disk.
#[derive(Debug)]
pub(crate) struct WriteWindow {
    max_bytes: usize,
    horizon_ms: i64,
    log_horizon_ms: usize,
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
    /// A standalone server has no `sync_limit`.
    pub(crate) fn new(available_memory: u64, sync_limit: Option<Duration>) -> Self {
        let share = usize::try_from(available_memory / MEMORY_DIVISOR).unwrap_or(usize::MAX);
        let horizon = sync_limit.map_or(LOG_HORIZON, |limit| limit / HORIZON_DIVISOR);
        Self {
            max_bytes: share.min(MAX_WINDOW_BYTES),
            horizon_ms: i32::try_from(horizon.as_millis())
                .unwrap_or(i32::MAX)
                .into(),
            log_horizon_ms: usize::try_from(horizon.min(LOG_HORIZON).as_millis()).expect("short"),
            measured: None,
            measurement: None,
        }
    }

    /// Returns the size of the writes in flight below which logged requests do not count against the intake,
    /// if the log syncs at this rate.
    #[inline]
    pub(crate) fn log_allowance(&self, bytes_per_ms: usize) -> usize {
        let bytes = bytes_per_ms.saturating_mul(self.log_horizon_ms);
        let bytes = bytes.min(self.max_bytes / LOG_DIVISOR);
        bytes.saturating_sub(MAX_IN_FLIGHT_BYTES)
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
            let bytes = done.bytes as i128 * i128::from(self.horizon_ms);
            let bytes = usize::try_from(bytes / i128::from(elapsed_ms)).unwrap_or(usize::MAX);
            let expiry = now + VALID_HORIZONS * self.horizon_ms;
            self.measured = Some((bytes.min(self.max_bytes), expiry));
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
        let mut window = WriteWindow::new(64 * 32_000_000, Some(Duration::from_secs(10)));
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
    fn log_allowance_needs_memory_and_a_disk_that_is_fast_for_the_sync_limit() {
        for (memory_mib, sync_limit_ms, megabytes_per_second, expected_mib) in [
            (16_384, None, 50, 6),
            (16_384, Some(10_000), 50, 6),
            (16_384, Some(10_000), 5, 0),
            (16_384, Some(400), 50, 0),
            (1024, None, 50, 2),
            (512, None, 50, 0),
        ] {
            let window =
                WriteWindow::new(memory_mib << 20, sync_limit_ms.map(Duration::from_millis));
            assert_eq!(
                window.log_allowance(megabytes_per_second * 1000),
                expected_mib << 20
            );
        }
    }

    #[test]
    fn measurement_expires_and_ends_with_the_role() {
        let mut window = after_commit(100);
        assert_eq!(window.size(MonotonicMs(2099)), 32 * MB);
        assert_eq!(window.size(MonotonicMs(2100)), 0);
        window.on_turn(MonotonicMs(200), 4 * MB, true);
        window.on_role_change();
        window.on_turn(MonotonicMs(201), 0, false);
        assert_eq!(window.size(MonotonicMs(201)), 0);
    }
}
