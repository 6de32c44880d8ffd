//! The recent latency of log syncs, computed from periodic samples of the cumulative totals.

use std::collections::VecDeque;
use std::time::Duration;

use ox_metrics::Metrics;
use parking_lot::Mutex;

/// The number of samples kept, which cover about a minute.
const MAX_SAMPLES: usize = 13;

/// The number and total duration of all log syncs so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct FsyncTotals {
    count: u64,
    micros: u64,
}

impl FsyncTotals {
    pub(crate) fn read(metrics: &Metrics) -> Self {
        let syncs = metrics.log_sync.summary();
        Self {
            count: syncs.count(),
            micros: syncs.sum(),
        }
    }
}

/// The latest samples, newest first.
pub(crate) struct FsyncSampler(Mutex<VecDeque<FsyncTotals>>);

impl Default for FsyncSampler {
    fn default() -> Self {
        Self(Mutex::new([FsyncTotals::default()].into()))
    }
}

impl FsyncSampler {
    pub(crate) fn record(&self, totals: FsyncTotals) {
        let mut samples = self.0.lock();
        // The statistics have been reset.
        if samples.iter().any(|sample| sample.count > totals.count) {
            *samples = [FsyncTotals::default()].into();
        }
        samples.push_front(totals);
        samples.truncate(MAX_SAMPLES);
    }

    /// Returns the mean latency since the latest sample that was followed by a sync, or `None` if
    /// there was no sync in the last minute. A longer window would hide a disk that has just
    /// become slow.
    pub(crate) fn recent_latency(&self, now: FsyncTotals) -> Option<Duration> {
        let samples = self.0.lock();
        let start = samples.iter().find(|sample| sample.count < now.count)?;
        let micros = now.micros.saturating_sub(start.micros);
        Some(Duration::from_micros(micros / (now.count - start.count)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_fast_syncs_do_not_hide_a_slow_one() {
        let totals = |count, micros| FsyncTotals { count, micros };
        let sampler = FsyncSampler::default();
        sampler.record(totals(10_000, 1_000_000));
        let now = totals(10_002, 3_000_000);
        for _ in 0..MAX_SAMPLES {
            assert_eq!(sampler.recent_latency(now), Some(Duration::from_secs(1)));
            sampler.record(now);
        }
        assert_eq!(sampler.recent_latency(now), None);
        let after_reset = totals(1, 7);
        sampler.record(after_reset);
        let latency = sampler.recent_latency(after_reset);
        assert_eq!(latency, Some(Duration::from_micros(7)));
    }
}
