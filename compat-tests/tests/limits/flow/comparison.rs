//! Compares clients that mix reads and writes on one session with Apache ZooKeeper, when a commit
//! takes milliseconds. Both servers are warmed up, and then measured in alternating rounds.
//!
//! A driver takes a connect string. For each input line, it runs for that many milliseconds, and
//! prints `RESULT VALUE`. It exits if a request fails or its session has an event.

use std::process::Command;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use compat_tests::programs::{
    ClientProgram, command_with_timeout, driver_source_path, java_command,
};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::{cache, jvm};

use super::lab::{Deployment, Lab, Topology};

const MEMBER_ROUND_TRIP: Duration = Duration::from_millis(3);
const STANDALONE_SYNC: Duration = Duration::from_millis(5);
const WARM_UP: Duration = Duration::from_secs(6);
const ROUND: Duration = Duration::from_secs(2);
const ROUNDS: usize = 3;
const DRIVER_TIMEOUT: Duration = Duration::from_secs(300);

const MAX_LATENCY_RATIO: f64 = 1.2;
const MIN_RATE_RATIO: f64 = 0.9;

#[derive(Clone, Copy)]
enum Workload {
    /// Pulsar's metadata store does 400 puts and 400 gets per second.
    Pulsar,
    /// 32 threads of one Curator client each acquire and release their own lock.
    Curator,
    /// The ClickHouse mix of ox-bench, with this many requests in flight.
    ClickHouse(usize),
}

impl Workload {
    fn unit(self) -> &'static str {
        match self {
            Self::Pulsar => "ms per put",
            Self::Curator => "locks/s",
            Self::ClickHouse(_) => "requests/s",
        }
    }

    fn accepts(self, ratio: f64) -> bool {
        match self {
            Self::Pulsar => ratio <= MAX_LATENCY_RATIO,
            Self::Curator | Self::ClickHouse(_) => ratio >= MIN_RATE_RATIO,
        }
    }

    fn driver(self) -> Result<Command, SkipReason> {
        match self {
            Self::Pulsar => java_driver("pulsar-metadata-3.0.7", "PulsarPuts"),
            Self::Curator => java_driver("curator-5.9.0", "DistinctLocks"),
            Self::ClickHouse(in_flight) => {
                let bench = std::env::var_os("OX_BENCH_BIN")
                    .ok_or_else(|| SkipReason("run make compat-flow".into()))?;
                let mut command = command_with_timeout(DRIVER_TIMEOUT, bench);
                command.args(["clickhouse-driver", &in_flight.to_string()]);
                Ok(command)
            }
        }
    }
}

fn java_driver(library: &str, class: &str) -> Result<Command, SkipReason> {
    let jars = cache::client_jars(library)?;
    let source = driver_source_path(&format!("flow/{class}.java"));
    let options = ["--release", "17", "-proc:none", "-cp", &jars];
    let classes = jvm::compile_once(&options, &[source])?;
    let class_path = format!("{jars}:{}", classes.display());
    Ok(java_command(DRIVER_TIMEOUT, &class_path, class))
}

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
    driver: ClientProgram,
    output: Receiver<String>,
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
        let mut command = workload.driver()?;
        let deployment = lab.deploy(kind, topology)?;
        command.arg(deployment.server().connect_string());
        let (driver, output) = ClientProgram::start(&mut command);
        let mut contender = Self {
            kind,
            driver,
            output,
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
        self.driver.send_line(&duration.as_millis().to_string());
        let mut log = Vec::new();
        for line in &self.output {
            match line.strip_prefix("RESULT ") {
                Some(value) => return value.parse().expect("parse the result"),
                None => log.push(line),
            }
        }
        panic!("the driver of {} failed:\n{}", self.kind, log.join("\n"));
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
    let mut lab = Lab::create(2 * topology.hosts(), MEMBER_ROUND_TRIP)?;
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
    assert!(workload.accepts(ratio), "the ratio to Apache is {ratio:.2}");
    Ok(())
}
