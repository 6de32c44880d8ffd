//! Lets large writes fill a long link and slow syncs, once the quorum has proved fast enough.
//!
//! The fixed [`AdmissionLimits`] protect `syncLimit` on slow links and disks, but allow only so many bytes per
//! commit. Invariant: more is admitted only if it takes a short time at a recently measured rate, so slow
//! links and disks keep the fixed limits (decision 0040).

use ox_proto::time::MonotonicMs;

use super::limits::AdmissionLimits;

/// The number of horizons for which a measurement holds. The next one takes at most one at the same rate.
const VALID_HORIZONS: i64 = 2;

/// The number of bytes of writes that may wait for the quorum or for this member's disk.
#[derive(Debug)]
pub(super) struct WriteWindow {
    max_bytes: usize,
    horizon_ms: i64,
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
    pub(super) fn new(limits: &AdmissionLimits) -> Self {
        Self {
            max_bytes: limits.max_window_bytes,
            horizon_ms: limits.horizon_ms,
            measured: None,
            measurement: None,
        }
    }

    /// Returns the current size, which is 0 without a recent measurement.
    pub(super) fn size(&self, now: MonotonicMs) -> usize {
        match self.measured {
            Some((bytes, expiry)) if now < expiry => bytes,
            _ => 0,
        }
    }

    /// Records the bytes in flight after a turn of the core, and whether they have reached its limit.
    #[inline]
    pub(super) fn on_turn(&mut self, now: MonotonicMs, outstanding_bytes: usize, is_full: bool) {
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
    pub(super) fn on_role_change(&mut self) {
        self.measured = None;
        self.measurement = None;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MB: usize = 1_000_000;

    /// Returns a window that has seen 4 MB commit between 0 and `commit_ms`.
    fn after_commit(commit_ms: i64) -> WriteWindow {
        let limits = AdmissionLimits::new(1000, 64 * 32_000_000, Some(Duration::from_secs(10)));
        let mut window = WriteWindow::new(&limits);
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
        assert_eq!(window.size(MonotonicMs(2099)), 32 * MB);
        assert_eq!(window.size(MonotonicMs(2100)), 0);
        window.on_turn(MonotonicMs(200), 4 * MB, true);
        window.on_role_change();
        window.on_turn(MonotonicMs(201), 0, false);
        assert_eq!(window.size(MonotonicMs(201)), 0);
    }
}
