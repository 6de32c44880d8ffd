//! The measurements from one round.

use crate::load::LoadResult;
use crate::readers::Observation;
use crate::report::{format_number, format_ratio, median};
use crate::usage::Usage;
use crate::workload::Row;

/// The measurements for one server in one round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BenchmarkSample {
    pub(crate) operations: f64,
    values: [f64; Metric::ALL.len()],
}

impl BenchmarkSample {
    pub(crate) fn new(result: &LoadResult, usage: Usage) -> Self {
        let operations = result.operations() as f64;
        let values = Metric::ALL.map(|metric| match metric {
            Metric::PerCpuSecond => operations / usage.cpu_time.as_secs_f64(),
            Metric::Throughput => operations / result.elapsed.as_secs_f64(),
            Metric::P50 => result.quantile(0.5),
            Metric::P99 => result.quantile(0.99),
            Metric::P999 => result.quantile(0.999),
            Metric::ContextSwitches => usage.context_switches as f64 / operations,
            Metric::LastClient => result.elapsed.as_secs_f64(),
            Metric::SlowestRead
            | Metric::PeakMemory
            | Metric::MemoryGrowth
            | Metric::Disconnects => f64::NAN,
        });
        Self { operations, values }
    }

    pub(crate) fn with_observation(mut self, observation: Observation) -> Self {
        const MIB: f64 = 1024.0 * 1024.0;
        for (metric, value) in [
            (Metric::SlowestRead, observation.slowest_read_us / 1000.0),
            (Metric::PeakMemory, observation.peak_bytes as f64 / MIB),
            (Metric::MemoryGrowth, observation.growth_bytes as f64 / MIB),
            (Metric::Disconnects, observation.disconnects as f64),
        ] {
            self.values[metric as usize] = value;
        }
        self
    }
}

/// The ratios between two servers in the rounds of one row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ratio {
    pub(crate) median: f64,
    /// The lowest and the highest ratio.
    pub(crate) range: [f64; 2],
}

/// A metric, shown as a column of the results table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    PerCpuSecond,
    Throughput,
    P50,
    P99,
    P999,
    ContextSwitches,
    /// The time until the last client is served.
    LastClient,
    /// The highest latency of an unrelated client.
    SlowestRead,
    PeakMemory,
    MemoryGrowth,
    Disconnects,
}

impl Metric {
    const ALL: [Self; 11] = [
        Self::PerCpuSecond,
        Self::Throughput,
        Self::P50,
        Self::P99,
        Self::P999,
        Self::ContextSwitches,
        Self::LastClient,
        Self::SlowestRead,
        Self::PeakMemory,
        Self::MemoryGrowth,
        Self::Disconnects,
    ];

    /// Returns the columns of `row`.
    pub(crate) fn columns(row: Row) -> Vec<Self> {
        use Metric::*;
        let Some(scenario) = row.workload.scenario() else {
            return vec![PerCpuSecond, Throughput, P50, P99, P999, ContextSwitches];
        };
        let speed = if scenario.is_timed() {
            Throughput
        } else {
            LastClient
        };
        vec![
            PerCpuSecond,
            speed,
            P99,
            SlowestRead,
            PeakMemory,
            MemoryGrowth,
            Disconnects,
        ]
    }

    /// Returns the columns of `row` for which a ratio is meaningful.
    pub(crate) fn ratio_columns(row: Row) -> Vec<Self> {
        let mut columns = Self::columns(row);
        columns.retain(|metric| !metric.is_cumulative());
        columns
    }

    /// Returns whether a sample covers all rounds so far, and the warm-up.
    fn is_cumulative(self) -> bool {
        matches!(
            self,
            Self::PeakMemory | Self::MemoryGrowth | Self::Disconnects
        )
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::PerCpuSecond => "Per CPU second",
            Self::Throughput => "Per second",
            Self::P50 => "p50, µs",
            Self::P99 => "p99, µs",
            Self::P999 => "p99.9, µs",
            Self::ContextSwitches => "Switches per operation",
            Self::LastClient => "Last client served, s",
            Self::SlowestRead => "Slowest small read, ms",
            Self::PeakMemory => "Peak memory, MiB",
            Self::MemoryGrowth => "Growth, MiB",
            Self::Disconnects => "Disconnects",
        }
    }

    pub(crate) fn is_higher_better(self) -> bool {
        matches!(self, Self::PerCpuSecond | Self::Throughput)
    }

    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::ContextSwitches | Self::LastClient | Self::SlowestRead => format_ratio(value),
            _ => format_number(value),
        }
    }

    pub(crate) fn value(self, sample: &BenchmarkSample) -> f64 {
        sample.values[self as usize]
    }

    /// Returns the median of the rounds, or the final value of a cumulative metric.
    pub(crate) fn summary(self, samples: &[BenchmarkSample]) -> f64 {
        let values = samples.iter().map(|sample| self.value(sample));
        if self.is_cumulative() {
            values.fold(0.0, f64::max)
        } else {
            median(values.collect())
        }
    }

    /// Returns the per-round ratios between two servers' values of this metric.
    /// Comparing within each round cancels out changes in machine speed over time.
    pub(crate) fn ratio(self, ours: &[BenchmarkSample], theirs: &[BenchmarkSample]) -> Ratio {
        let ratio = |(ours, theirs)| self.value(ours) / self.value(theirs);
        let ratios = ours.iter().zip(theirs).map(ratio);
        Ratio {
            range: [f64::min, f64::max].map(|pick| ratios.clone().fold(f64::NAN, pick)),
            median: median(ratios.collect()),
        }
    }
}
