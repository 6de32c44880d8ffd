//! Tests that no operation has a quadratic cost.
//!
//! Each scenario runs at a usual size and at ten times that size, on a standalone server under
//! callgrind. An operation fails if its instruction count grows more than 15 times. Unlike timings,
//! the counts are reproducible on a busy machine.

mod callgrind;
mod run;
mod sessions;
mod watches;
mod znodes;

use std::io;
use std::time::Duration;

use compat_tests::server::{ServerKind, ServerSetup, budget_binary};
use compat_tests::suite::{SkipReason, TestCase, allow_connections, print_line};

use callgrind::ProfiledServer;
use run::{LONG_TIMEOUT, Run, TICK};

const SIZE_FACTOR: usize = 10;
const MAX_COST_FACTOR: f64 = 15.0;
/// The largest number of clients, each with its previous and its new connection.
const MAX_CONNECTIONS: usize = 5000;

type Scenario = fn(&mut Run<'_>) -> io::Result<()>;

/// Declares a scenario that is named after its function.
macro_rules! scenario {
    ($module:ident::$name:ident, $size:literal) => {
        (stringify!($name), $size, $module::$name)
    };
}

/// The scenarios in which sessions expire, with their usual sizes. At ten times that size, a
/// quadratic term must outweigh the linear cost of the requests.
const SESSION_SCENARIOS: [(&str, usize, Scenario); 4] = [
    scenario!(sessions::sessions, 200),
    scenario!(sessions::sessions_with_ephemerals, 100),
    scenario!(sessions::large_sessions, 12),
    scenario!(sessions::sessions_under_quotas, 250),
];

/// The other scenarios. They run without ticks, whose cost depends on the elapsed time.
const OTHER_SCENARIOS: [(&str, usize, Scenario); 8] = [
    scenario!(watches::shared_watches, 200),
    scenario!(watches::distinct_watches, 50),
    scenario!(watches::watches_of_one_client, 400),
    scenario!(znodes::ephemerals, 400),
    scenario!(znodes::one_large_session, 5000),
    scenario!(znodes::acls, 300),
    scenario!(znodes::quotas, 100),
    scenario!(znodes::multis, 400),
];

pub(crate) fn tests() -> Vec<TestCase> {
    let with_tick = |tick| {
        move |(name, size, scenario)| {
            TestCase::new(name, move || compare(name, size, scenario, tick))
        }
    };
    let sessions = SESSION_SCENARIOS.map(with_tick(TICK));
    let others = OTHER_SCENARIOS.map(with_tick(LONG_TIMEOUT));
    sessions.into_iter().chain(others).collect()
}

fn compare(name: &str, size: usize, scenario: Scenario, tick: Duration) -> Result<(), SkipReason> {
    allow_connections(MAX_CONNECTIONS)?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let long_timeout = LONG_TIMEOUT.as_millis().to_string();
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_binary(&budget_binary()?)
        .with_config("tickTime", &tick.as_millis().to_string())
        .with_config("minSessionTimeout", "1000")
        .with_config("maxSessionTimeout", &long_timeout)
        .with_config("forceSync", "no")
        .with_config("enforceQuota", "true")
        // A snapshot would add its cost to an arbitrary operation.
        .with_config("snapCount", "100000000")
        .with_property("zookeeper.nio.sessionlessCnxnTimeout", &long_timeout);
    let server = ProfiledServer::start(setup)?;
    let [usual, large] = [size, size * SIZE_FACTOR].map(|size| {
        let mut run = Run::new(&server, name, size).expect("connect to the server");
        scenario(&mut run).unwrap_or_else(|error| panic!("at size {size}: {error}"));
        run.costs
    });
    // A failing test would print the server's log, which does not explain a cost.
    drop(server);

    let mut failures = Vec::new();
    let title = format!("Instructions of {name}");
    let large_size = size * SIZE_FACTOR;
    print_line(format!("{title:<44}{size:>13}{large_size:>13}  Ratio"));
    for (usual, large) in usual.iter().zip(&large) {
        let ratio = large.instructions as f64 / usual.instructions as f64;
        print_line(format!(
            "  {:<42}{:>13}{:>13}{ratio:>7.1}",
            usual.operation, usual.instructions, large.instructions
        ));
        if ratio > MAX_COST_FACTOR {
            let (operation, profile) = (&large.operation, large.profile.display());
            failures.push(format!("{operation}: see `callgrind_annotate {profile}`"));
        }
    }
    assert!(
        failures.is_empty(),
        "the cost grew more than {MAX_COST_FACTOR} times:\n{}",
        failures.join("\n")
    );
    Ok(())
}
