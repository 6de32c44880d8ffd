//! Measures how long a condition has lasted, on a server that may itself be paused.

use ox_proto::time::MonotonicMs;

/// The longest time between two checks. A longer gap is the server's delay, not the client's.
pub(crate) const MAX_CHECK_INTERVAL_MS: i64 = 1000;

/// The time for which consecutive checks have found a condition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StallTimer {
    /// The last check, if it found the condition.
    checked_at: Option<MonotonicMs>,
    elapsed_ms: i64,
}

impl StallTimer {
    /// Records a check, and returns how long the condition has lasted.
    pub(crate) fn observe(&mut self, now: MonotonicMs, is_stalled: bool) -> i64 {
        if !is_stalled {
            *self = Self::default();
        } else if let Some(checked_at) = self.checked_at.replace(now) {
            self.elapsed_ms += (now - checked_at).min(MAX_CHECK_INTERVAL_MS);
        }
        self.elapsed_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_pause_does_not_count_and_progress_resets() {
        let mut timer = StallTimer::default();
        let checks = [(0, true), (400, true), (60_000, true), (60_400, false)];
        let elapsed = checks.map(|(ms, is_stalled)| timer.observe(MonotonicMs(ms), is_stalled));
        assert_eq!(elapsed, [0, 400, 1400, 0]);
    }
}
