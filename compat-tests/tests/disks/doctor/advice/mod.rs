//! Causes each fault in an ensemble, and follows the advice that the doctor or the server prints.
//!
//! Invariant: every fault ID has a scenario. After each, the fault must have been reported, and all
//! members must serve every acknowledged write.

mod access;
mod clients;
mod consistency;
mod directories;
mod incident;
mod logs;
mod network;
mod settings;

use std::collections::BTreeSet;

use compat_tests::programs::expect_success;
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;

use incident::{Incident, Outcome};

/// A fault ID, the name of the remedy, and a function that causes and resolves the fault.
type Scenario = (&'static str, &'static str, fn(&mut Incident) -> Outcome);

fn scenarios() -> Vec<Scenario> {
    [
        logs::SCENARIOS,
        directories::SCENARIOS,
        consistency::SCENARIOS,
        network::SCENARIOS,
        settings::SCENARIOS,
        clients::SCENARIOS,
        access::SCENARIOS,
    ]
    .concat()
}

pub(super) fn tests() -> Vec<TestCase> {
    let tests = scenarios().into_iter().map(|(id, remedy, steps)| {
        let fault = id.to_lowercase().replace('-', "_");
        let name = format!("advice::{fault}_{remedy}");
        TestCase::new(name, move || {
            let mut incident = Incident::new(id);
            steps(&mut incident)?;
            incident.assert_resolved();
            Ok(())
        })
    });
    let coverage = suite::with_prefix("advice::", test_cases![every_fault_is_covered]);
    tests.chain(coverage).collect()
}

fn every_fault_is_covered() -> Result<(), SkipReason> {
    let list = expect_success(&["doctor", "explain"]);
    let faults = BTreeSet::from_iter(list.lines().filter_map(|line| line.split(' ').next()));
    let covered = BTreeSet::from_iter(scenarios().into_iter().map(|(id, ..)| id));
    let unmatched = Vec::from_iter(faults.symmetric_difference(&covered));
    assert!(unmatched.is_empty(), "untested or unknown: {unmatched:?}");
    Ok(())
}
