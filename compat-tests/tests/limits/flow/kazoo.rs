//! kazoo reads nothing while it sends a request, so it needs a server that keeps receiving while its
//! responses are unread. Loopback hides a deadlock, because its socket buffers start larger.

use std::time::Duration;

use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::{Lab, Topology};
use compat_tests::programs::kazoo_command;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};

const DRIVER_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = Vec::new();
    for millis in [1, 30] {
        for (patterns, topology) in [
            ("pipelines", Topology::Standalone),
            ("tree_cache", Topology::Ensemble),
        ] {
            let name = format!("kazoo_{patterns}_at_{millis}_ms");
            let round_trip = Duration::from_millis(millis);
            tests.push(TestCase::new(name, move || {
                run_patterns(patterns, topology, round_trip)
            }));
        }
    }
    tests
}

fn run_patterns(
    patterns: &str,
    topology: Topology,
    round_trip: Duration,
) -> Result<(), SkipReason> {
    let mut driver = kazoo_command(DRIVER_TIMEOUT, "../flow/large_pipelines.py")?;
    let mut lab = Lab::create(topology.hosts(), Routing::HostsAndClients, 0)?;
    let deployment = lab.deploy(ServerKind::under_test(), topology)?;
    lab.router
        .set_client_conditions(LinkConditions::with_round_trip(round_trip));
    driver.args([&deployment.server().connect_string(), patterns]);
    let status = driver.status().expect("run the driver");
    print_line(format!("   {}", deployment.measure_conditions()));
    assert!(status.success(), "kazoo did not complete every pattern");
    Ok(())
}
