//! Records when the disk or the writes become slow, and when they have recovered.
//!
//! Invariant: a latency causes at most two events per [`RECOVERY_TIME`], however it fluctuates.

use std::time::{Duration, Instant};

use ox_metrics::Histogram;
use ox_metrics::stages::WriteStage;
use tracing::Level;

use crate::context::ServerContext;
use crate::events::{Event, EventKind, slow_disk_threshold};

const SLOW_WRITE: Duration = Duration::from_millis(250);

/// The number of consecutive slow samples that begin an episode. A single stall causes fewer.
const SLOW_SAMPLES: u32 = 3;

/// The time without a slow sample that ends an episode.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// Samples the metrics, which adds no work to a request.
#[derive(Default)]
pub(crate) struct SlownessMonitor {
    syncs: IntervalMean,
    writes: IntervalMean,
    stages: [IntervalMean; WriteStage::ALL.len()],
    slow_disk: EpisodeDetector,
    slow_writes: EpisodeDetector,
}

impl SlownessMonitor {
    /// Must be called about once a second.
    pub(crate) fn sample(&mut self, context: &ServerContext) {
        let now = Instant::now();
        let events = [
            self.sample_disk(context, now),
            self.sample_writes(context, now),
        ];
        for event in events.into_iter().flatten() {
            context.events.emit(Level::INFO, event);
        }
    }

    fn sample_disk(&mut self, context: &ServerContext, now: Instant) -> Option<Event> {
        let threshold = slow_disk_threshold(&context.config);
        let mean = self.syncs.advance(&context.metrics.log_sync);
        // A sync that hangs has not recorded its latency yet.
        let running = context
            .storage
            .sync_started
            .lock()
            .map(|start| start.elapsed());
        let overdue = running.filter(|age| threshold < *age);
        let latency = mean.map(Duration::from_micros).max(overdue)?;
        Some(match self.slow_disk.on_sample(latency, threshold, now)? {
            Transition::Began => Event::new(
                EventKind::SlowDisk,
                format!("slow disk: fsync takes {} ms", latency.as_millis()),
            ),
            Transition::Ended(episode) => Event::new(
                EventKind::SlowDiskEnded,
                format!("slow disk {}", episode.describe_end("fsync", now)),
            ),
        })
    }

    fn sample_writes(&mut self, context: &ServerContext, now: Instant) -> Option<Event> {
        let metrics = &context.metrics;
        let stages = WriteStage::ALL.into_iter().zip(&mut self.stages);
        let slowest = stages
            .filter_map(|(stage, mean)| {
                let micros = mean.advance(metrics.stages.histogram_for(stage))?;
                Some((stage, Duration::from_micros(micros)))
            })
            // The write latency ends before the response is sent.
            .filter(|(stage, _)| *stage != WriteStage::Answered)
            .max_by_key(|(_, time)| *time);
        let latency = Duration::from_millis(self.writes.advance(&metrics.updatelatency)?);
        Some(
            match self.slow_writes.on_sample(latency, SLOW_WRITE, now)? {
                Transition::Began => Event::new(
                    EventKind::SlowWrites,
                    describe_slow_writes(latency, slowest),
                ),
                Transition::Ended(episode) => Event::new(
                    EventKind::SlowWritesEnded,
                    format!("slow writes {}", episode.describe_end("writes", now)),
                ),
            },
        )
    }
}

fn describe_slow_writes(latency: Duration, slowest: Option<(WriteStage, Duration)>) -> String {
    let text = format!("slow writes: they take {} ms", latency.as_millis());
    // Stages are measured for only some writes, which need not be the slow ones.
    let Some((stage, time)) = slowest.filter(|(_, time)| latency / 5 <= *time) else {
        return text;
    };
    let awaited = match stage {
        WriteStage::Queued => "earlier requests",
        WriteStage::Proposed => "the leader's proposal",
        WriteStage::Synced => "this server's disk",
        WriteStage::Committed => "a quorum",
        WriteStage::Applied | WriteStage::Answered => "the response",
    };
    format!(
        "{text}; the slowest stage is '{}' ({} ms, waiting for {awaited})",
        stage.name(),
        time.as_millis()
    )
}

/// The totals of a histogram at the previous sample.
#[derive(Default)]
struct IntervalMean {
    count: u64,
    sum: u64,
}

impl IntervalMean {
    /// Returns the mean since the previous call, or `None` if there are no new values or `srst` has
    /// reset them.
    fn advance(&mut self, histogram: &Histogram) -> Option<u64> {
        let summary = histogram.summary();
        let current = Self {
            count: summary.count(),
            sum: summary.sum(),
        };
        let previous = std::mem::replace(self, current);
        let count = self.count.checked_sub(previous.count)?;
        self.sum.checked_sub(previous.sum)?.checked_div(count)
    }
}

#[derive(Debug, PartialEq)]
enum Transition {
    Began,
    Ended(Episode),
}

/// The slow samples since the latency was last normal.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Episode {
    first: Instant,
    last: Instant,
    samples: u32,
    peak: Duration,
}

impl Episode {
    fn has_begun(&self) -> bool {
        SLOW_SAMPLES <= self.samples
    }

    fn describe_end(&self, subject: &str, now: Instant) -> String {
        format!(
            "ended {} s ago, after {} s in which {subject} took up to {} ms",
            (now - self.last).as_secs(),
            (self.last - self.first).as_secs() + 1,
            self.peak.as_millis()
        )
    }
}

#[derive(Default)]
struct EpisodeDetector(Option<Episode>);

impl EpisodeDetector {
    fn on_sample(
        &mut self,
        latency: Duration,
        threshold: Duration,
        now: Instant,
    ) -> Option<Transition> {
        let is_old = |episode: &Episode| episode.last + RECOVERY_TIME <= now;
        if latency <= threshold {
            let ended = self
                .0
                .take_if(|episode| !episode.has_begun() || is_old(episode));
            return ended.filter(Episode::has_begun).map(Transition::Ended);
        }
        self.0
            .take_if(|episode| !episode.has_begun() && is_old(episode));
        let episode = self.0.get_or_insert(Episode {
            first: now,
            last: now,
            samples: 0,
            peak: latency,
        });
        episode.last = now;
        episode.samples = episode.samples.saturating_add(1);
        episode.peak = episode.peak.max(latency);
        (episode.samples == SLOW_SAMPLES).then_some(Transition::Began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the events for latencies in milliseconds, which are sampled every `step` seconds.
    fn detect(step: u64, latencies: &[u64]) -> Vec<String> {
        let mut detector = EpisodeDetector::default();
        let start = Instant::now();
        let on_sample = |(index, latency): (u64, &u64)| {
            let now = start + Duration::from_secs(index * step);
            let [latency, threshold] = [*latency, 100].map(Duration::from_millis);
            Some(match detector.on_sample(latency, threshold, now)? {
                Transition::Began => format!("began at {index}"),
                Transition::Ended(episode) => episode.describe_end("fsync", now),
            })
        };
        (0..).zip(latencies).filter_map(on_sample).collect()
    }

    #[test]
    fn episode_has_one_beginning_and_one_end() {
        let latencies = [&[1, 900][..], &[300; 39], &[1; 200]].concat();
        assert_eq!(
            detect(1, &latencies),
            [
                "began at 3",
                "ended 60 s ago, after 40 s in which fsync took up to 900 ms"
            ]
        );
    }

    #[test]
    fn latency_near_the_threshold_is_one_episode() {
        assert_eq!(
            detect(1, &[101, 101, 101, 99, 99].repeat(1000)),
            ["began at 2"]
        );
    }

    #[test]
    fn isolated_stalls_are_no_episode() {
        assert_eq!(detect(1, &[5000, 5000, 1].repeat(100)), [""; 0]);
        assert_eq!(detect(3600, &[5000; 10]), [""; 0]);
    }

    #[test]
    fn idle_interval_and_reset_have_no_mean() {
        let histogram = Histogram::default();
        let mut mean = IntervalMean::default();
        histogram.record_many(1, 1000);
        assert_eq!(mean.advance(&histogram), Some(1));
        assert_eq!(mean.advance(&histogram), None);
        histogram.record(700);
        assert_eq!(mean.advance(&histogram), Some(700));
        assert_eq!(mean.advance(&Histogram::default()), None);
    }

    #[test]
    fn stage_is_named_only_if_it_explains_the_latency() {
        let describe = |stage_ms| {
            let slowest = (WriteStage::Committed, Duration::from_millis(stage_ms));
            describe_slow_writes(Duration::from_millis(620), Some(slowest))
        };
        assert!(describe(600).ends_with("'committed' (600 ms, waiting for a quorum)"));
        assert_eq!(describe(2), "slow writes: they take 620 ms");
    }
}
