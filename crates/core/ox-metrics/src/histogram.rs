//! Histograms with percentiles since startup and over the last ten minutes.
//!
//! The sliding window adds no cost to recording: it is computed on read, as the difference between
//! the current counts and a checkpoint saved by an earlier read. Source: operations.md 5.1.

use std::array;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::instruments::Summary;

/// The length of the sliding window over which recent percentiles are computed.
const SLIDING_WINDOW_DURATION: Duration = Duration::from_secs(600);

/// The minimum interval between two saved copies of the bucket counts. These copies are used to
/// compute the distribution within the sliding window.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(120);

/// A histogram that extends a [`Summary`] with percentiles. Percentiles are exact for values below
/// 64 and accurate to 3% for larger values.
#[derive(Debug)]
pub struct Histogram {
    summary: Summary,
    /// The bucket values per unit of the recorded values: 1, or 1000 to keep thousandths.
    scale: u64,
    buckets: [AtomicU64; Self::BUCKET_COUNT],
    /// Copies of the bucket counts, oldest first, from which the distribution within the sliding
    /// window is computed. A copy is saved only when the histogram is read.
    checkpoints: Mutex<VecDeque<BucketCheckpoint>>,
}

/// The bucket counts at a point in time.
#[derive(Debug)]
struct BucketCheckpoint {
    at: Instant,
    counts: Vec<u64>,
}

/// The bucket counts for the last ten minutes. They cover a longer period if the histogram was not
/// read during that time.
#[derive(Clone, Debug)]
pub struct RecentHistogram {
    counts: Vec<u64>,
    scale: u64,
    /// The largest value ever recorded.
    max: f64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self {
            summary: Summary::default(),
            scale: 1,
            buckets: array::from_fn(|_| AtomicU64::new(0)),
            checkpoints: Mutex::default(),
        }
    }
}

impl Histogram {
    /// The number of buckets: one for each value below 64, then 32 per power of two, up to 2^32.
    const BUCKET_COUNT: usize = 64 + 26 * 32;

    /// Creates a histogram of milliseconds whose percentiles keep their microseconds.
    pub(crate) fn fractional() -> Self {
        Self {
            scale: 1000,
            ..Self::default()
        }
    }

    /// Records a duration of `micros` microseconds `times` times, in a histogram of milliseconds.
    #[inline]
    pub fn record_fractional_ms(&self, micros: u64, times: u64) {
        self.summary.record_thousandths(micros, times);
        let value = if self.scale == 1 {
            micros / 1000
        } else {
            micros
        };
        self.buckets[Self::bucket_index(value)].fetch_add(times, Relaxed);
    }

    /// Records a duration in a histogram of milliseconds.
    pub fn record_duration(&self, duration: Duration) {
        self.record_fractional_ms(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX), 1);
    }

    /// Records the same value `times` times.
    #[inline]
    pub fn record_many(&self, value: u64, times: u64) {
        self.summary.record_many(value, times);
        let value = value.saturating_mul(self.scale);
        self.buckets[Self::bucket_index(value)].fetch_add(times, Relaxed);
    }

    /// Records a value.
    #[inline]
    pub fn record(&self, value: u64) {
        self.record_many(value, 1);
    }

    /// Records a duration in microseconds.
    pub fn record_micros(&self, duration: Duration) {
        self.record(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX));
    }

    /// Returns the count, sum, minimum and maximum.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Returns the quantile `per_mille / 1000` of all values, or 0 if there are none.
    pub fn percentile(&self, per_mille: u64) -> u64 {
        let value = compute_percentile(&self.bucket_counts(), per_mille).unwrap_or(0);
        (value / self.scale).min(self.summary.max())
    }

    /// Returns the distribution over the last ten minutes.
    pub(crate) fn recent_distribution(&self) -> RecentHistogram {
        self.recent_distribution_at(Instant::now())
    }

    fn recent_distribution_at(&self, now: Instant) -> RecentHistogram {
        let counts = self.bucket_counts();
        let mut checkpoints = self.checkpoints.lock();
        let is_old = |then: &BucketCheckpoint| then.at + SLIDING_WINDOW_DURATION <= now;
        while checkpoints.get(1).is_some_and(is_old) {
            checkpoints.pop_front();
        }
        let recent = match checkpoints.front().filter(|then| is_old(then)) {
            Some(then) => {
                let pairs = counts.iter().zip(&then.counts);
                pairs.map(|(now, then)| now.saturating_sub(*then)).collect()
            }
            None => counts.clone(),
        };
        if checkpoints
            .back()
            .is_none_or(|then| then.at + CHECKPOINT_INTERVAL <= now)
        {
            checkpoints.push_back(BucketCheckpoint { at: now, counts });
        }
        RecentHistogram {
            counts: recent,
            scale: self.scale,
            max: self.summary.exact_max(),
        }
    }

    fn bucket_counts(&self) -> Vec<u64> {
        let counts = self.buckets.iter().map(|bucket| bucket.load(Relaxed));
        counts.collect()
    }

    #[inline]
    fn bucket_index(value: u64) -> usize {
        let value = u32::try_from(value).unwrap_or(u32::MAX);
        if value < 64 {
            return value as usize;
        }
        let shift = value.ilog2() - 5;
        (shift * 32 + (value >> shift)) as usize
    }

    /// Returns the largest value in a bucket.
    fn upper_bound(bucket: usize) -> u64 {
        let bucket = bucket as u64;
        if bucket < 64 {
            return bucket;
        }
        let shift = bucket / 32 - 1;
        (((bucket - shift * 32) + 1) << shift) - 1
    }

    pub(crate) fn reset(&self) {
        let mut checkpoints = self.checkpoints.lock();
        checkpoints.clear();
        self.summary.reset();
        for bucket in &self.buckets {
            bucket.store(0, Relaxed);
        }
    }
}

impl RecentHistogram {
    /// Returns the quantile `per_mille / 1000`, or `None` if the window is empty.
    pub fn percentile(&self, per_mille: u64) -> Option<u64> {
        compute_percentile(&self.counts, per_mille).map(|value| value / self.scale)
    }

    /// Like [`Self::percentile`], but not rounded down.
    pub(crate) fn exact_percentile(&self, per_mille: u64) -> Option<f64> {
        let value = compute_percentile(&self.counts, per_mille)?;
        Some((value as f64 / self.scale as f64).min(self.max))
    }
}

fn compute_percentile(counts: &[u64], per_mille: u64) -> Option<u64> {
    let rank = (counts.iter().sum::<u64>() * per_mille)
        .div_ceil(1000)
        .max(1);
    let mut so_far = 0;
    let reaches = |count| {
        so_far += count;
        rank <= so_far
    };
    let bucket = counts.iter().position(reaches)?;
    Some(Histogram::upper_bound(bucket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_upper_bound_is_close_to_the_value() {
        let around = |n: u64| [n - 1, n, n + 1];
        let values = (0..200)
            .chain((1..33).flat_map(|bit| around(1 << bit)))
            .chain([70_000, 12_345]);
        for value in values.filter(|&value| value <= u32::MAX.into()) {
            let bucket = Histogram::bucket_index(value);
            let end = Histogram::upper_bound(bucket);
            assert!(value <= end && end <= value + value / 32, "{value} {end}");
            assert_eq!(Histogram::bucket_index(end), bucket, "{value}");
            assert_eq!(
                Histogram::bucket_index(end + 1),
                (bucket + 1).min(Histogram::BUCKET_COUNT - 1)
            );
        }
        assert_eq!(
            Histogram::bucket_index(u64::MAX),
            Histogram::BUCKET_COUNT - 1
        );
    }

    #[test]
    fn percentiles_match_recorded_values() {
        let histogram = Histogram::default();
        assert_eq!(histogram.percentile(500), 0);
        for value in 1..=60 {
            histogram.record_many(value, 10);
        }
        let percentiles = [1, 500, 950, 999, 1000].map(|rank| histogram.percentile(rank));
        assert_eq!(percentiles, [1, 30, 57, 60, 60]);
        histogram.record_many(1_000, 1);
        assert_eq!(histogram.percentile(1000), 1_000);
    }

    #[test]
    fn recent_percentiles_exclude_values_outside_the_window() {
        let histogram = Histogram::default();
        let start = Instant::now();
        let median = |minutes: u64| {
            let now = start + Duration::from_secs(minutes * 60);
            histogram.recent_distribution_at(now).percentile(500)
        };
        assert_eq!(median(0), None);
        histogram.record_many(5, 100);
        for minutes in 1..=10 {
            assert_eq!(median(minutes), Some(5), "{minutes}");
        }
        histogram.record_many(9, 1);
        assert_eq!(median(11), Some(5));
        for minutes in 12..=19 {
            assert_eq!(median(minutes), Some(9), "{minutes}");
        }
        assert_eq!(median(22), None);
        assert_eq!(
            histogram.percentile(500),
            5,
            "the all-time median is unaffected"
        );
        assert!(histogram.checkpoints.lock().len() <= 7);
        histogram.reset();
        histogram.record_many(3, 1);
        assert_eq!(median(23), Some(3), "no checkpoint is subtracted");
    }
}
