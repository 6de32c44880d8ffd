//! Measures rows on several servers in interleaved rounds, and checks for regressions.

use rand::seq::SliceRandom as _;
use rustix::process::{Resource, getrlimit};

use crate::contender::Contender;
use crate::report::{BenchmarkReport, format_ratio, print_line};
use crate::results::{self, RowResults, ServerResults};
use crate::sample::Metric;
use crate::workload::Row;
use crate::{BenchmarkPlan, Error, readers};

/// The ratio of operations per CPU second below which Oxkeeper counts as slower in a round.
const SLOWER_RATIO: f64 = 0.97;
/// The number of additional rounds that must confirm a regression, with at most one exception.
const CONFIRMATION_ROUNDS: usize = 10;
/// The file descriptors that the load generator needs besides those of its connections.
const RESERVED_DESCRIPTORS: usize = 200;

/// The maximum number of rounds of a row that is not published.
const UNPUBLISHED_ROUNDS: usize = 3;

/// Measures and prints `rows`, and compares the first contender with the others.
pub(crate) fn run(
    title: &str,
    rows: &[Row],
    contenders: &mut [Contender],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<Vec<RowResults>, Error> {
    results::print_values_header(title, rows[0]);
    let (mut measured, mut notes) = (Vec::new(), Vec::new());
    let same_pool = |a: &Row, b: &Row| a.concurrency.connections == b.concurrency.connections;
    for rows in rows.chunk_by(same_pool) {
        measured.extend(measure_rows(rows, contenders, plan, &mut notes)?);
    }
    results::print_ratios(title, &measured);
    notes.iter().for_each(print_line);
    for results in &measured {
        readers::check_budgets(results, report);
        check_for_regression(results, contenders, plan, report)?;
    }
    Ok(measured)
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
) -> Result<Vec<RowResults>, Error> {
    let count = contenders.len();
    let is_used = |contender: &&Contender| rows.iter().any(|&row| contender.supports(row));
    let batch_size = if has_descriptors_for(rows[0], contenders.iter().filter(is_used).count()) {
        count
    } else {
        1
    };
    let servers = contenders.iter().map(|contender| ServerResults {
        name: contender.spec.name.clone(),
        implementation: contender.spec.implementation,
        samples: Vec::new(),
    });
    let mut measured = Vec::from_iter(rows.iter().map(|&row| RowResults {
        row,
        servers: servers.clone().collect(),
    }));
    for first in (0..count).step_by(batch_size) {
        let batch = first..first + batch_size;
        for results in &mut measured {
            let row = results.row;
            let supported = batch.clone().filter(|&i| contenders[i].supports(row));
            let mut supported: Vec<_> = supported.collect();
            for &index in &supported {
                if !contenders[index].warm_up(plan, row)? {
                    let (server, row) = (&contenders[index].spec.name, row.name());
                    notes.push(format!("note: {row}: {server} was still warming up"));
                }
            }
            let rounds = if row.is_published {
                plan.rounds
            } else {
                plan.rounds.min(UNPUBLISHED_ROUNDS)
            };
            for _ in 0..rounds {
                for &index in &supported {
                    let sample = contenders[index].measure(plan, row)?;
                    results.servers[index].samples.push(sample);
                }
                // The disk can still be busy from the previous server's round.
                supported.shuffle(&mut rand::rng());
            }
            if batch.end == count {
                results.print_values();
            }
        }
        contenders[batch]
            .iter_mut()
            .try_for_each(Contender::close_clients)?;
    }
    Ok(measured)
}

/// Checks that Oxkeeper uses no more CPU for a row than each baseline build and Apache ZooKeeper's
/// default configuration.
fn check_for_regression(
    results: &RowResults,
    contenders: &mut [Contender],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let (row, servers) = (results.row, &results.servers);
    let (ours, others) = contenders.split_first_mut().expect("Oxkeeper is measured");
    if others.is_empty() {
        // There is nothing to compare with, and a failed request would have ended the benchmark.
        report.record_check(true, &row.name(), "no request failed");
    }
    for (other, theirs) in others.iter_mut().zip(&servers[1..]) {
        if other.spec.tuning.is_some() {
            continue;
        }
        let ratio = Metric::PerCpuSecond
            .ratio(&servers[0].samples, &theirs.samples)
            .median;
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
