//! Lock-free counters, gauges and summaries.
//!
//! Each value is a separate atomic, so related values may be slightly inconsistent when read under
//! load.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// A monotonically increasing counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Increments the counter by `n`.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    /// Returns the current count.
    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn reset(&self) {
        self.0.store(0, Relaxed);
    }
}

/// A value that can increase and decrease. It is reported as -1 while it is unknown.
#[derive(Debug)]
pub struct Gauge(AtomicI64);

impl Default for Gauge {
    fn default() -> Self {
        Self(AtomicI64::new(-1))
    }
}

impl Gauge {
    /// Replaces the value, which saturates at `i64::MAX`. `None` means unknown.
    pub fn set(&self, value: Option<u64>) {
        let value = value.map_or(-1, |value| i64::try_from(value).unwrap_or(i64::MAX));
        self.0.store(value, Relaxed);
    }

    /// Returns the current value, or -1 if it is unknown.
    pub fn value(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

/// The count, sum, minimum and maximum of recorded values.
///
/// Values are stored in thousandths, so that durations in milliseconds keep their microseconds.
#[derive(Debug)]
pub struct Summary {
    count: AtomicU64,
    sum: AtomicU64,
    /// The smallest recorded value, or `u64::MAX` if no value has been recorded.
    min: AtomicU64,
    max: AtomicU64,
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            count: AtomicU64::new(0),
            sum: AtomicU64::new(0),
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
        }
    }
}

impl Summary {
    /// Records a value.
    #[inline]
    pub fn record(&self, value: u64) {
        self.record_many(value, 1);
    }

    /// Records the same value `times` times.
    #[inline]
    pub fn record_many(&self, value: u64, times: u64) {
        self.record_thousandths(value.saturating_mul(1000), times);
    }

    /// Records `value / 1000`, `times` times.
    #[inline]
    pub(crate) fn record_thousandths(&self, value: u64, times: u64) {
        if times == 0 {
            return;
        }
        self.count.fetch_add(times, Relaxed);
        self.sum.fetch_add(value.saturating_mul(times), Relaxed);
        self.record_extremes(value, value);
    }

    /// The extremes rarely change, so loading them first avoids contention for their cache line.
    #[inline]
    fn record_extremes(&self, min: u64, max: u64) {
        if min < self.min.load(Relaxed) {
            self.min.fetch_min(min, Relaxed);
        }
        if max > self.max.load(Relaxed) {
            self.max.fetch_max(max, Relaxed);
        }
    }

    /// Records a batch of values from its count, sum, minimum and maximum.
    #[inline]
    pub fn record_batch(&self, count: u64, sum: u64, min: u64, max: u64) {
        if count == 0 {
            return;
        }
        self.count.fetch_add(count, Relaxed);
        self.sum.fetch_add(sum.saturating_mul(1000), Relaxed);
        self.record_extremes(min.saturating_mul(1000), max.saturating_mul(1000));
    }

    /// Returns the number of recorded values.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Returns the sum of the recorded values, rounded down.
    pub fn sum(&self) -> u64 {
        self.sum.load(Relaxed) / 1000
    }

    /// Returns the sum of the recorded values.
    pub fn exact_sum(&self) -> f64 {
        self.sum.load(Relaxed) as f64 / 1000.0
    }

    #[inline]
    pub(crate) fn max_thousandths(&self) -> u64 {
        self.max.load(Relaxed)
    }

    pub(crate) fn exact_max(&self) -> f64 {
        self.max.load(Relaxed) as f64 / 1000.0
    }

    /// Returns the mean, formatted as in Apache ZooKeeper.
    pub fn average_text(&self) -> String {
        crate::java_text::format_average(self.sum.load(Relaxed), self.count().saturating_mul(1000))
    }

    /// Returns the minimum rounded down, or 0 if no value was recorded.
    pub fn min(&self) -> u64 {
        match self.min.load(Relaxed) {
            u64::MAX => 0,
            min => min / 1000,
        }
    }

    /// Returns the maximum rounded up, or 0 if no value was recorded.
    pub fn max(&self) -> u64 {
        self.max.load(Relaxed).div_ceil(1000)
    }

    pub(crate) fn reset(&self) {
        self.count.store(0, Relaxed);
        self.sum.store(0, Relaxed);
        self.min.store(u64::MAX, Relaxed);
        self.max.store(0, Relaxed);
    }
}

/// The last, minimum and maximum buffer size. Each is -1 until a size is recorded.
#[derive(Debug)]
pub struct BufferSizeStats {
    last: AtomicI64,
    /// The smallest recorded size, or `i64::MAX` if no size has been recorded.
    min: AtomicI64,
    max: AtomicI64,
}

impl Default for BufferSizeStats {
    fn default() -> Self {
        Self {
            last: AtomicI64::new(-1),
            min: AtomicI64::new(i64::MAX),
            max: AtomicI64::new(-1),
        }
    }
}

impl BufferSizeStats {
    /// Records a size in bytes. Writes only the values that change, because all threads share them.
    #[inline]
    pub fn record(&self, size: usize) {
        let size = i64::try_from(size).unwrap_or(i64::MAX);
        if size != self.last.load(Relaxed) {
            self.last.store(size, Relaxed);
        }
        if size < self.min.load(Relaxed) {
            self.min.fetch_min(size, Relaxed);
        }
        if size > self.max.load(Relaxed) {
            self.max.fetch_max(size, Relaxed);
        }
    }

    /// Returns the most recent size.
    pub fn last(&self) -> i64 {
        self.last.load(Relaxed)
    }

    /// Returns the minimum size.
    pub fn min(&self) -> i64 {
        match self.min.load(Relaxed) {
            i64::MAX => -1,
            min => min,
        }
    }

    /// Returns the maximum size.
    pub fn max(&self) -> i64 {
        self.max.load(Relaxed)
    }

    /// Discards all recorded sizes.
    pub fn reset(&self) {
        self.last.store(-1, Relaxed);
        self.min.store(i64::MAX, Relaxed);
        self.max.store(-1, Relaxed);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn summary_values(summary: &Summary) -> [u64; 4] {
        [summary.count(), summary.sum(), summary.min(), summary.max()]
    }

    #[test]
    fn summary_tracks_count_sum_min_and_max() {
        let summary = Summary::default();
        assert_eq!(summary_values(&summary), [0, 0, 0, 0]);
        summary.record(7);
        summary.record_many(2, 3);
        summary.record_many(90, 0);
        assert_eq!(summary_values(&summary), [4, 13, 2, 7]);
    }

    #[test]
    fn sizes_are_minus_one_until_first_recorded() {
        let sizes = BufferSizeStats::default();
        let all = || [sizes.last(), sizes.min(), sizes.max()];
        assert_eq!(all(), [-1; 3]);
        for size in [50, 16, 91] {
            sizes.record(size);
        }
        assert_eq!(all(), [91, 16, 91]);
    }
}
