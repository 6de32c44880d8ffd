//! The measurements from one round.

use crate::load::LoadResult;
use crate::report::{format_number, format_ratio, median};
use crate::usage::Usage;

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
        });
        Self { operations, values }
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
}

impl Metric {
    pub(crate) const ALL: [Self; 6] = [
        Self::PerCpuSecond,
        Self::Throughput,
        Self::P50,
        Self::P99,
        Self::P999,
        Self::ContextSwitches,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::PerCpuSecond => "Per CPU second",
            Self::Throughput => "Per second",
            Self::P50 => "p50, µs",
            Self::P99 => "p99, µs",
            Self::P999 => "p99.9, µs",
            Self::ContextSwitches => "Switches per operation",
        }
    }

    pub(crate) fn is_higher_better(self) -> bool {
        matches!(self, Self::PerCpuSecond | Self::Throughput)
    }

    pub(crate) fn format(self, value: f64) -> String {
        match self {
            Self::ContextSwitches => format_ratio(value),
            _ => format_number(value),
        }
    }

    pub(crate) fn value(self, sample: &BenchmarkSample) -> f64 {
        sample.values[self as usize]
    }

    pub(crate) fn median_value(self, samples: &[BenchmarkSample]) -> f64 {
        median(samples.iter().map(|sample| self.value(sample)).collect())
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
