//! Runs the same faults against Apache ZooKeeper and Oxkeeper with default settings, and fails where
//! Apache's clients fare better, unless `worse-than-apache.txt` lists the difference.
//!
//! Seeded schedules use imitated clients, and the situations in [`real`] use client libraries. Both
//! exist only under `make compat-degraded`, and print their results as table rows.

mod client;
mod known;
mod outcome;
mod real;
mod run;
mod schedule;
mod writes;

use compat_tests::faults::namespaces;
use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;

use outcome::Outcome;
use run::Runner;
use schedule::Schedule;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut comparisons = Vec::new();
    if std::env::var_os("OX_SITUATIONS").is_some() {
        comparisons.extend(real::comparisons());
    }
    let first = count_from_env("OX_FIRST_SCHEDULE", 1);
    comparisons.extend(
        (first..first + count_from_env("OX_SCHEDULES", 0)).map(|seed| {
            let name = format!("schedule_{seed:03}");
            TestCase::new(name.clone(), move || {
                compare(&name, Schedule::generate(seed as u64))
            })
        }),
    );
    let mut tests = suite::with_setup(namespaces::reexec_in_namespaces, comparisons);
    tests.extend(test_cases![
        outcome::comparison_fires_beyond_the_noise_margin,
        writes::only_a_lost_acknowledged_write_is_a_violation,
    ]);
    tests.extend(known::tests());
    tests.extend(real::checker_tests());
    tests
}

/// With `OX_SERVER`, only that server is measured, and nothing is compared.
fn compare(name: &str, schedule: Schedule) -> Result<(), SkipReason> {
    let runner = Runner::create(schedule)?;
    if std::env::var_os("OX_SERVER").is_some() {
        let kind = ServerKind::under_test();
        print_line(format!(
            "| {schedule} | {kind} | {} |",
            runner.run(0, kind)?
        ));
        return Ok(());
    }
    known::assert_no_new_difference(name, |repeat| {
        let run = |label: &str, kind| -> Result<Outcome, SkipReason> {
            let outcome = runner.run(repeat, kind)?;
            print_line(format!("| {schedule} | {label} | {outcome} |"));
            Ok(outcome)
        };
        let apache = run("Apache", ServerKind::reference())?;
        let oxkeeper = run("Oxkeeper", ServerKind::Oxkeeper)?;
        Ok(oxkeeper.differences(&apache, schedule.longest_interruption()))
    })
}
