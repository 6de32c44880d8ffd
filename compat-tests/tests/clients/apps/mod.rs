//! Runs applications that store their state in ZooKeeper against three Oxkeeper servers and three
//! Apache ZooKeeper servers, with the same steps and faults.
//!
//! Each scenario takes minutes, and is skipped unless `OX_APPS` is its name or `yes`. `make
//! compat-apps` sets it.

mod app_startup;
mod application_table;
mod driver;
mod elector;
mod faults;
mod kraft;
mod namespace_setup;
mod processes;
mod repairs;
mod rolling_migration;
mod run;
mod secured_apps;
mod servers;
mod steps;

use compat_tests::suite::{self, SkipReason, TestCase};

use crate::clients::apps::application_table::{SCENARIOS, Scenario};
use crate::clients::apps::run::ScenarioRun;

pub(crate) fn tests() -> Vec<TestCase> {
    let Ok(expected) = std::env::var("OX_APPS") else {
        let skip = || Err(SkipReason("slow test: run make compat-apps".into()));
        return Vec::from_iter(SCENARIOS.iter().map(|row| TestCase::new(row.name, skip)));
    };
    let is_wanted = |row: &&Scenario| expected == "yes" || expected == row.name;
    let rows: Vec<&Scenario> = SCENARIOS.iter().filter(is_wanted).collect();
    let names: Vec<&str> = SCENARIOS.iter().map(|row| row.name).collect();
    assert!(
        !rows.is_empty(),
        "unknown APP={expected}; expected one of {}",
        names.join(", ")
    );
    let cases = rows.iter().flat_map(|&row| {
        row.initial_server_kinds().into_iter().map(move |kind| {
            let name = format!("{}_on_{kind}", row.name);
            TestCase::new(name, move || ScenarioRun::run_scenario(row, kind))
        })
    });
    suite::with_setup(namespace_setup::reexec_in_namespaces, cases.collect())
}
