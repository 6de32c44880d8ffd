//! The recent CPU throttling, computed from periodic samples of the cgroup's cumulative total.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use ox_metrics::process::CpuThrottling;
use parking_lot::Mutex;

/// How far back throttling is reported.
const WINDOW: Duration = Duration::from_secs(60);

/// The throttled time within the window that is reported. Less is normal in a container.
const MIN_THROTTLED: Duration = Duration::from_secs(1);

/// The samples within the window, oldest first.
#[derive(Default)]
pub(crate) struct CpuSampler(Mutex<VecDeque<(Instant, CpuThrottling)>>);

impl CpuSampler {
    /// Adds a sample, which is `None` if there is no CPU quota.
    pub(crate) fn record(&self, now: Instant, sample: Option<CpuThrottling>) {
        let mut samples = self.0.lock();
        samples.retain(|(at, _)| sample.is_some() && now - *at <= WINDOW);
        samples.extend(sample.map(|sample| (now, sample)));
    }

    /// Describes the recent throttling, if it is substantial.
    pub(crate) fn describe_throttling(&self) -> Option<String> {
        let samples = self.0.lock();
        let ((start, first), (end, last)) = samples.front().zip(samples.back())?;
        let throttled = last.throttled.saturating_sub(first.throttled);
        (throttled >= MIN_THROTTLED).then(|| {
            format!(
                "had {:.1} s of CPU throttling in the last {} s; its CPU limit is {} ms per {} ms",
                throttled.as_secs_f64(),
                (*end - *start).as_secs(),
                last.quota.as_millis(),
                last.period.as_millis()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_and_substantial_throttling_is_described() {
        let (sampler, start) = (CpuSampler::default(), Instant::now());
        let record = |seconds, throttled_ms| {
            let sample = CpuThrottling {
                throttled: Duration::from_millis(throttled_ms),
                quota: Duration::from_millis(50),
                period: Duration::from_millis(100),
            };
            sampler.record(start + Duration::from_secs(seconds), Some(sample));
            sampler.describe_throttling()
        };
        assert_eq!(record(0, 90_000), None);
        assert_eq!(record(20, 90_999), None);
        let expected =
            "had 2.5 s of CPU throttling in the last 40 s; its CPU limit is 50 ms per 100 ms";
        assert_eq!(record(40, 92_500).as_deref(), Some(expected));
        assert_eq!(record(95, 92_600), None);
        assert!(record(100, 99_000).is_some());
        sampler.record(start + Duration::from_secs(105), None);
        assert_eq!(sampler.describe_throttling(), None);
    }
}
