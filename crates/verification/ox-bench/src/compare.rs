//! Measures rows on several servers in interleaved rounds, and prints a table with the ratios.

use std::iter::once;

use rustix::process::{Resource, getrlimit};

use crate::contender::Contender;
use crate::report::{
    BenchmarkReport, NO_VALUE, format_number, format_ratio, print_line, print_table_header,
    print_table_row,
};
use crate::sample::{BenchmarkSample, Metric};
use crate::server::ServerImplementation;
use crate::workload::Row;
use crate::{BenchmarkPlan, Error, plot};

/// The ratio of operations per CPU second below which Oxkeeper counts as slower in a round.
const SLOWER_RATIO: f64 = 0.97;
/// The number of additional rounds that must confirm a regression, with at most one exception.
const CONFIRMATION_ROUNDS: usize = 10;
/// The file descriptors that the load generator needs besides those of its connections.
const RESERVED_DESCRIPTORS: usize = 200;

/// The samples of one row, in the order of the contenders. A list is empty if its contender does
/// not support the row.
type RowSamples = Vec<Vec<BenchmarkSample>>;

/// Measures `rows` and compares the first contender with the others. Returns the bars of a chart
/// against Apache ZooKeeper.
pub(crate) fn run(
    title: &str,
    rows: &[Row],
    contenders: &mut [Contender],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<Vec<plot::ChartBar>, Error> {
    let mut names: Vec<_> = contenders[1..].iter().map(|c| &c.spec.name[..]).collect();
    if has(contenders, ServerImplementation::Floor) {
        names.retain(|name| *name != "floor");
        names.push("floor");
    }
    print_table_header(title, "Workload", column_names(&names));
    let (mut measured, mut notes) = (Vec::new(), Vec::new());
    let same_pool = |a: &Row, b: &Row| a.concurrency.connections == b.concurrency.connections;
    for rows in rows.chunk_by(same_pool) {
        measured.extend(measure_rows(rows, contenders, plan, &mut notes)?);
    }
    notes.iter().for_each(print_line);
    let mut bars = Vec::new();
    for (&row, samples) in rows.iter().zip(&measured) {
        check_for_regression(row, samples, contenders, plan, report)?;
        bars.extend(chart_bar(row, samples, contenders));
    }
    Ok(bars)
}

/// Returns a column for each metric, followed by one for its ratio to each of the `others`.
fn column_names(others: &[&str]) -> Vec<String> {
    let columns = Metric::ALL.into_iter().flat_map(|metric| {
        let quantity = metric.name().trim_end_matches(", µs");
        let ratio = move |other| format!("{quantity}, ratio to {other}");
        once(metric.name().to_owned()).chain(others.iter().map(ratio))
    });
    columns.collect()
}

fn has(contenders: &[Contender], implementation: ServerImplementation) -> bool {
    let mut specs = contenders.iter().map(|contender| &contender.spec);
    specs.any(|spec| spec.implementation == implementation)
}

/// Returns whether the open file limit allows `pools` connection pools for `row`.
pub(crate) fn has_descriptors_for(row: Row, pools: usize) -> bool {
    let needed = row.concurrency.connections * pools + RESERVED_DESCRIPTORS;
    let limit = getrlimit(Resource::Nofile).current;
    limit.is_none_or(|limit| needed as u64 <= limit)
}

/// Measures and prints rows that use the same connections. If the connections to all contenders
/// cannot be open at once, the contenders are measured one after another.
fn measure_rows(
    rows: &[Row],
    contenders: &mut [Contender],
    plan: &BenchmarkPlan,
    notes: &mut Vec<String>,
) -> Result<Vec<RowSamples>, Error> {
    let count = contenders.len();
    let is_used = |contender: &&Contender| rows.iter().any(|&row| contender.supports(row));
    let batch_size = if has_descriptors_for(rows[0], contenders.iter().filter(is_used).count()) {
        count
    } else {
        1
    };
    let mut measured = vec![vec![Vec::new(); count]; rows.len()];
    for first in (0..count).step_by(batch_size) {
        let batch = first..first + batch_size;
        for (&row, samples) in rows.iter().zip(&mut measured) {
            let supported = batch.clone().filter(|&i| contenders[i].supports(row));
            let mut supported: Vec<_> = supported.collect();
            for &index in &supported {
                if !contenders[index].warm_up(plan, row)? {
                    let (server, row) = (&contenders[index].spec.name, row.name());
                    notes.push(format!("note: {row}: {server} was still warming up"));
                }
            }
            for _ in 0..plan.rounds {
                for &index in &supported {
                    samples[index].push(contenders[index].measure(plan, row)?);
                }
                // A server's background work can slow down the next one, so the order alternates.
                supported.reverse();
            }
            if batch.end == count {
                print_row(row, samples, contenders);
            }
        }
        contenders[batch]
            .iter_mut()
            .try_for_each(Contender::close_clients)?;
    }
    Ok(measured)
}

/// Returns the samples of the contender with this implementation that uses the least CPU.
fn best_samples<'a>(
    implementation: ServerImplementation,
    samples: &'a RowSamples,
    contenders: &[Contender],
) -> Option<&'a [BenchmarkSample]> {
    let rate = |samples| Metric::PerCpuSecond.median_value(samples);
    (contenders.iter().zip(samples))
        .filter(|(contender, _)| contender.spec.implementation == implementation)
        .map(|(_, samples)| &samples[..])
        .max_by(|a, b| rate(a).total_cmp(&rate(b)))
}

fn print_row(row: Row, samples: &RowSamples, contenders: &[Contender]) {
    let others: Vec<_> = (contenders.iter().zip(samples).skip(1))
        .filter(|(contender, _)| contender.spec.implementation != ServerImplementation::Floor)
        .map(|(_, samples)| &samples[..])
        .chain(best_samples(
            ServerImplementation::Floor,
            samples,
            contenders,
        ))
        .collect();
    let cells = |metric: Metric| {
        let value = format_number(metric.median_value(&samples[0]));
        let ratio = move |theirs: &&[BenchmarkSample]| {
            if theirs.is_empty() {
                NO_VALUE.to_owned()
            } else {
                format_ratio(metric.median_ratio(&samples[0], theirs))
            }
        };
        once(value).chain(others.iter().map(ratio))
    };
    print_table_row(&row.name(), Metric::ALL.into_iter().flat_map(cells));
}

fn chart_bar(row: Row, samples: &RowSamples, contenders: &[Contender]) -> Option<plot::ChartBar> {
    let apache = best_samples(ServerImplementation::Apache, samples, contenders)?;
    let ratio = |samples| Metric::PerCpuSecond.median_ratio(samples, apache);
    let floor = best_samples(ServerImplementation::Floor, samples, contenders);
    Some(plot::ChartBar {
        name: row.name(),
        ours: ratio(&samples[0]),
        floor: floor.filter(|samples| !samples.is_empty()).map(ratio),
    })
}

/// Checks that Oxkeeper uses no more CPU for `row` than each baseline build and Apache ZooKeeper.
fn check_for_regression(
    row: Row,
    samples: &RowSamples,
    contenders: &mut [Contender],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let (ours, others) = contenders.split_first_mut().expect("Oxkeeper is measured");
    if (others.iter()).all(|other| other.spec.implementation == ServerImplementation::Floor) {
        // There is nothing to compare with, and a failed request would have ended the benchmark.
        report.record_check(true, &row.name(), "no request failed");
    }
    for (other, theirs) in others.iter_mut().zip(&samples[1..]) {
        if other.spec.implementation == ServerImplementation::Floor {
            continue;
        }
        let ratio = Metric::PerCpuSecond.median_ratio(&samples[0], theirs);
        let rate = |contender: &mut Contender| -> Result<f64, Error> {
            let sample = contender.measure(plan, row)?;
            if !has_descriptors_for(row, 2) {
                contender.close_clients()?;
            }
            Ok(Metric::PerCpuSecond.value(&sample))
        };
        let has_regressed = is_regression(ratio, || Ok(rate(ours)? / rate(other)?))?;
        ours.close_clients()?;
        other.close_clients()?;
        let check = format!("{}: no more CPU than {}", row.name(), other.spec.name);
        let actual = format!(
            "{} times the operations per CPU second",
            format_ratio(ratio)
        );
        report.record_check(!has_regressed, &check, actual);
    }
    Ok(())
}

/// Decides whether a median ratio of operations per CPU second shows a regression. A few rounds are
/// often that far apart by chance, so new rounds from `measure_ratio` must confirm it (a sign test).
fn is_regression(
    median_ratio: f64,
    mut measure_ratio: impl FnMut() -> Result<f64, Error>,
) -> Result<bool, Error> {
    if median_ratio >= SLOWER_RATIO {
        return Ok(false);
    }
    let mut exceptions = 0;
    for _ in 0..CONFIRMATION_ROUNDS {
        exceptions += usize::from(measure_ratio()? >= SLOWER_RATIO);
        if exceptions > 1 {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ratio_has_its_own_column() {
        let names = column_names(&["baseline", "Apache 3.10.0"]);
        assert_eq!(names.len(), 3 * Metric::ALL.len());
        assert_eq!(
            names[6..9],
            [
                "p50, µs",
                "p50, ratio to baseline",
                "p50, ratio to Apache 3.10.0"
            ]
        );
    }

    #[test]
    fn regression_must_be_confirmed_by_nine_of_ten_rounds() {
        let decide = |median, rounds: &[f64]| {
            let mut rounds = rounds.iter().copied().chain(std::iter::repeat(0.9));
            is_regression(median, || Ok(rounds.next().unwrap())).unwrap()
        };
        assert!(decide(0.9, &[]));
        assert!(decide(0.9, &[0.9, 1.1]));
        assert!(!decide(0.9, &[1.0, 0.9, 0.9, 0.98]));
        assert!(!decide(0.98, &[]));
    }
}
