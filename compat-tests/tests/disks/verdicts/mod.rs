//! Searches for wrong verdicts about the next restart.
//!
//! Each seed changes the files of a running server, asks for the verdicts, and then restarts it. The start
//! consults none of the checks, so it is an independent judge of them.

mod alarm;
mod certificates;
mod changes;
mod history;
mod install;
mod launcher;
mod layout;
mod outcome;
mod plan;
mod rules;
mod search;
mod site;
mod tools;
mod wait;

use compat_tests::suite::{TestCase, count_from_env};

use search::run_seed;

pub(crate) fn tests() -> Vec<TestCase> {
    let first = count_from_env("OX_FIRST_VERDICT", 1);
    let seeds = first..first + count_from_env("OX_VERDICTS", 6);
    let seeds =
        seeds.map(|seed| TestCase::new(format!("seed_{seed:03}"), move || run_seed(seed as u64)));
    let rules = TestCase::new(
        "other_blockers_are_false_objections",
        rules::other_blockers_are_false_objections,
    );
    seeds.chain([rules]).chain(alarm::tests()).collect()
}
