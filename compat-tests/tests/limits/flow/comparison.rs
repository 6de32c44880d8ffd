//! Compares clients that mix reads and writes on one session with Apache ZooKeeper, when a commit
//! takes milliseconds. Both servers are warmed up, and then measured in alternating rounds.

use std::time::Duration;

use compat_tests::faults::router::Routing;
use compat_tests::lab::{Deployment, Lab, Topology};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};

use super::driver::{Driver, Workload};

const MEMBER_ROUND_TRIP: Duration = Duration::from_millis(3);
const STANDALONE_SYNC: Duration = Duration::from_millis(5);
const WARM_UP: Duration = Duration::from_secs(6);
const ROUND: Duration = Duration::from_secs(2);
const ROUNDS: usize = 3;

const MAX_LATENCY_RATIO: f64 = 1.2;
const MIN_RATE_RATIO: f64 = 0.9;

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = Vec::new();
    for (client, workload) in [
        ("pulsar", Workload::Pulsar),
        ("curator", Workload::Curator),
        ("clickhouse_16", Workload::ClickHouse(16)),
        ("clickhouse_160", Workload::ClickHouse(160)),
    ] {
        for (setting, topology) in [
            ("with_distant_members", Topology::Ensemble),
            ("with_slow_syncs", Topology::Standalone),
        ] {
            let name = format!("{client}_{setting}");
            tests.push(TestCase::new(name, move || compare(workload, topology)));
        }
    }
    tests
}

/// One kind of server with its own driver.
struct Contender {
    kind: ServerKind,
    driver: Driver,
    deployment: Deployment,
    results: Vec<f64>,
}

impl Contender {
    fn start(
        lab: &mut Lab,
        kind: ServerKind,
        workload: Workload,
        topology: Topology,
    ) -> Result<Self, SkipReason> {
        let command = workload.command()?;
        let deployment = lab.deploy(kind, topology)?;
        let driver = Driver::start(command, &deployment.server().connect_string());
        let mut contender = Self {
            kind,
            driver,
            deployment,
            results: Vec::new(),
        };
        contender.run(WARM_UP);
        contender.deployment.sync.set_duration(match topology {
            Topology::Standalone => STANDALONE_SYNC,
            Topology::Ensemble => Duration::ZERO,
        });
        Ok(contender)
    }

    fn run(&mut self, duration: Duration) -> f64 {
        self.driver.run(duration, &self.kind.to_string())[0]
    }

    /// Prints the results, and returns their median.
    fn report(&mut self, unit: &str) -> f64 {
        self.results.sort_by(f64::total_cmp);
        let median = self.results[self.results.len() / 2];
        let conditions = self.deployment.measure_conditions();
        print_line(format!(
            "   {}: {median:.1} {unit} of {:.1?}; {conditions}",
            self.kind, self.results
        ));
        median
    }
}

fn compare(workload: Workload, topology: Topology) -> Result<(), SkipReason> {
    let mut lab = Lab::with_round_trip(
        2 * topology.hosts(),
        Routing::HostsAndClients,
        MEMBER_ROUND_TRIP,
    )?;
    let mut apache = Contender::start(&mut lab, ServerKind::reference(), workload, topology)?;
    let mut oxkeeper = Contender::start(&mut lab, ServerKind::Oxkeeper, workload, topology)?;
    for _ in 0..ROUNDS {
        for contender in [&mut apache, &mut oxkeeper] {
            let result = contender.run(ROUND);
            contender.results.push(result);
        }
    }
    let ratio = oxkeeper.report(workload.unit()) / apache.report(workload.unit());
    print_line(format!("   ratio: {ratio:.2}"));
    let is_accepted = if workload == Workload::Pulsar {
        ratio <= MAX_LATENCY_RATIO
    } else {
        ratio >= MIN_RATE_RATIO
    };
    assert!(is_accepted, "the ratio to Apache is {ratio:.2}");
    Ok(())
}
