//! Turns the samples of a comparison into tables of values and of ratios.

use std::iter::once;

use crate::plot::ChartBar;
use crate::report::{format_ratio, print_table_header, print_table_row};
use crate::sample::{BenchmarkSample, Metric, Ratio};
use crate::server::ServerImplementation::{self, Apache, Oxkeeper};
use crate::workload::Row;

/// The rounds of one row on one server. There are none if the server does not run the row.
pub(crate) struct ServerResults {
    pub(crate) name: String,
    pub(crate) implementation: ServerImplementation,
    pub(crate) samples: Vec<BenchmarkSample>,
}

/// The results of one row.
pub(crate) struct RowResults {
    pub(crate) row: Row,
    /// In the order of the contenders: the build under test is first, and Apache's default
    /// configuration precedes the tuned ones.
    pub(crate) servers: Vec<ServerResults>,
}

impl RowResults {
    pub(crate) fn print_values(&self) {
        for server in self
            .servers
            .iter()
            .filter(|server| !server.samples.is_empty())
        {
            let columns = Metric::columns(self.row).into_iter();
            let cells = columns.map(|metric| metric.format(metric.summary(&server.samples)));
            print_table_row(&self.row.name(), once(server.name.clone()).chain(cells));
        }
    }

    /// Returns the measured servers of `implementation`, without the build under test.
    fn others(&self, implementation: ServerImplementation) -> Vec<&ServerResults> {
        let others = self.servers[1..]
            .iter()
            .filter(|server| !server.samples.is_empty());
        others
            .filter(|server| server.implementation == implementation)
            .collect()
    }

    /// Returns the ratios to each baseline, and to Apache's default and best.
    fn ratios(&self) -> Vec<(&str, Vec<Ratio>)> {
        let apache = self.others(Apache);
        let single = self
            .others(Oxkeeper)
            .into_iter()
            .chain(apache.first().copied());
        let mut groups = Vec::from_iter(single.map(|server| (&server.name[..], vec![server])));
        if apache.len() > 1 {
            groups.push(("Apache's best", apache));
        }
        let ours = &self.servers[0].samples;
        let ratios = groups.into_iter().filter_map(|(name, group)| {
            let ratio = |metric: Metric| Some(metric.ratio(ours, best(metric, &group)?));
            let columns = Metric::ratio_columns(self.row).into_iter();
            Some((name, columns.map(ratio).collect::<Option<_>>()?))
        });
        ratios.collect()
    }

    /// Returns the bar of a published row, relative to the best measured configuration of Apache.
    pub(crate) fn chart_bar(&self) -> Option<ChartBar> {
        let metric = Metric::PerCpuSecond;
        let apache = best(metric, &self.others(Apache))?;
        self.row.is_published.then(|| ChartBar {
            name: self.row.name(),
            ours: metric.ratio(&self.servers[0].samples, apache).median,
        })
    }
}

/// Returns the samples with the best median. Choosing in each round would select for noise.
fn best<'a>(metric: Metric, servers: &[&'a ServerResults]) -> Option<&'a [BenchmarkSample]> {
    let sign = if metric.is_higher_better() { 1.0 } else { -1.0 };
    let score = |samples| sign * metric.summary(samples);
    let samples = servers.iter().map(|server| &server.samples[..]);
    samples.max_by(|a, b| score(a).total_cmp(&score(b)))
}

/// Prints the header for rows with the same columns as `row`.
pub(crate) fn print_values_header(title: &str, row: Row) {
    let columns = Metric::columns(row).into_iter().map(Metric::name);
    print_table_header(title, "Workload", once("Server").chain(columns));
}

pub(crate) fn print_ratios(title: &str, rows: &[RowResults]) {
    if rows.iter().all(|results| results.ratios().is_empty()) {
        return;
    }
    let columns = Metric::ratio_columns(rows[0].row)
        .into_iter()
        .flat_map(|metric| {
            let name = metric.name();
            [
                name.split_once(", ").map_or(name, |(name, _unit)| name),
                "Range",
            ]
        });
    let columns = once("Ratio to").chain(columns);
    print_table_header(&format!("{title}: ratios"), "Workload", columns);
    for results in rows {
        for (name, ratios) in results.ratios() {
            let cells = ratios.iter().flat_map(|ratio| {
                [
                    format_ratio(ratio.median),
                    ratio.range.map(format_ratio).join("-"),
                ]
            });
            print_table_row(&results.row.name(), once(name.to_owned()).chain(cells));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::load::LoadResult;
    use crate::usage::Usage;
    use crate::workload::Workload;

    /// Returns a round of one operation for each of `cpu_seconds`.
    fn server(
        implementation: ServerImplementation,
        cpu_seconds: &[u64],
        latency_us: u64,
    ) -> ServerResults {
        let mut result = LoadResult::start();
        result.record(Duration::from_micros(latency_us));
        let usages = cpu_seconds.iter().map(|&seconds| Usage {
            cpu_time: Duration::from_secs(seconds),
            context_switches: 1,
        });
        ServerResults {
            name: format!("{implementation:?}"),
            implementation,
            samples: usages
                .map(|usage| BenchmarkSample::new(&result, usage))
                .collect(),
        }
    }

    #[test]
    fn best_configuration_is_chosen_per_metric_and_compared_per_round() {
        let mut results = RowResults {
            row: Workload::Set.into(),
            servers: vec![
                server(Oxkeeper, &[1, 2, 4], 100),
                server(Apache, &[16, 16, 16], 400),
                server(Apache, &[4, 4, 4], 800),
                server(Apache, &[1, 8, 8], 200),
            ],
        };
        let summary = results.ratios().into_iter().map(|(name, ratios)| {
            let cpu = ratios[Metric::PerCpuSecond as usize];
            (
                name,
                cpu.median,
                cpu.range,
                ratios[Metric::P99 as usize].median,
            )
        });
        assert_eq!(
            Vec::from_iter(summary),
            [
                ("Apache", 8.0, [4.0, 16.0], 0.25),
                ("Apache's best", 2.0, [1.0, 4.0], 0.5)
            ]
        );
        // Without the tuned configurations, the default is not reported as the best.
        results.servers[2..]
            .iter_mut()
            .for_each(|server| server.samples.clear());
        assert_eq!(results.ratios().len(), 1);
    }
}
