//! Measures five workloads on ensembles with 2 ms between the members and syncs of 2 ms, for
//! `make bench-network`. Apache runs with the JVM options and the three configurations of `make bench`.

use std::fs;
use std::time::Duration;

use compat_tests::faults::router::Routing;
use compat_tests::lab::{Deployment, Lab, Topology};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, allow_connections, count_from_env, print_line};
use compat_tests::test_cases;

use super::driver::{Driver, Workload};

const MEMBER_ROUND_TRIP: Duration = Duration::from_millis(2);
const SYNC: Duration = Duration::from_millis(2);
const ROUNDS: u32 = 3;
/// The warm-up of a new JVM, and that of each workload, in rounds.
const JVM_WARM_UP_ROUNDS: u32 = 10;
const WORKLOAD_WARM_UP_ROUNDS: u32 = 2;
const MANY_CLIENTS: usize = 1000;
const PULSAR_REQUESTS_PER_SECOND: f64 = 800.0;

const WORKLOADS: [(&str, Workload); 5] = [
    ("1,000 clients", Workload::Writers(MANY_CLIENTS)),
    ("ClickHouse mix", Workload::ClickHouse(160)),
    ("Curator's locks", Workload::Curator),
    ("Pulsar's metadata store", Workload::Pulsar),
    ("One writer", Workload::Writers(1)),
];

/// The JVM applies `_JAVA_OPTIONS` last, so these replace the tests' options for a fast startup.
pub(super) const JVM_OPTIONS: &str = "-XX:TieredStopAtLevel=4 -XX:-UseSerialGC -XX:+UseG1GC \
    -XX:MaxGCPauseMillis=50 -Xms1g -Xmx1g -Dcompat.log=OFF";
const INLINE_COMMITS: &str = "-Dzookeeper.commitProcessor.numWorkerThreads=0";
const APACHE_TUNINGS: [(&str, &[&str]); 3] = [
    ("Apache", &[]),
    (
        "Apache, Netty",
        &[
            INLINE_COMMITS,
            "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
        ],
    ),
    (
        "Apache, inline",
        &[INLINE_COMMITS, "-Dzookeeper.nio.numWorkerThreads=0"],
    ),
];

pub(super) fn tests() -> Vec<TestCase> {
    if std::env::var_os("OX_FIGURE_ROUND_MS").is_some() {
        test_cases![figures]
    } else {
        Vec::new()
    }
}

struct Contender {
    name: &'static str,
    deployment: Deployment,
}

impl Contender {
    /// Connects one session to a follower, or spreads many over all members.
    fn start_driver(&self, workload: Workload) -> Result<Driver, SkipReason> {
        let servers = if workload == Workload::Writers(MANY_CLIENTS) {
            self.deployment.all_servers()
        } else {
            vec![self.deployment.server()]
        };
        let addresses = Vec::from_iter(servers.iter().map(|server| server.connect_string()));
        Ok(Driver::start(workload.command()?, &addresses.join(",")))
    }

    /// Returns the user and system time of all members so far.
    fn cpu_seconds(&self) -> f64 {
        /// The position of `utime` after the command's name. `stime` follows it.
        const UTIME_FIELD: usize = 11;
        let mut ticks = 0.0;
        for server in self.deployment.all_servers() {
            let stat = fs::read_to_string(format!("/proc/{}/stat", server.pid()));
            let stat = stat.expect("the server is running");
            let (_, fields) = stat.rsplit_once(") ").expect("a command name");
            let times = fields.split(' ').skip(UTIME_FIELD).take(2);
            ticks += times.flat_map(str::parse::<f64>).sum::<f64>();
        }
        ticks / rustix::param::clock_ticks_per_second() as f64
    }
}

/// One server's rounds of one workload.
#[derive(Default)]
struct Rounds {
    results: Vec<Vec<f64>>,
    cpu_seconds: f64,
    operations: f64,
}

impl Rounds {
    fn median(&self, position: usize) -> f64 {
        let mut values = Vec::from_iter(self.results.iter().map(|result| result[position]));
        values.sort_by(f64::total_cmp);
        values[values.len() / 2]
    }

    fn cpu_micros_per_operation(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.operations
    }
}

fn figures() -> Result<(), SkipReason> {
    let round = Duration::from_millis(count_from_env("OX_FIGURE_ROUND_MS", 0) as u64);
    allow_connections(MANY_CLIENTS)?;
    let hosts = 4 * Topology::Ensemble.hosts();
    let mut lab = Lab::with_round_trip(hosts, Routing::Hosts, MEMBER_ROUND_TRIP)?;
    let with_backlog = |setup: ServerSetup| setup.with_config("clientPortListenBacklog", "4096");
    let mut contenders = vec![Contender {
        name: "Oxkeeper",
        deployment: lab.deploy_ensemble(ServerKind::Oxkeeper, with_backlog)?,
    }];
    for (name, flags) in APACHE_TUNINGS {
        let options = format!("{JVM_OPTIONS} {}", flags.join(" "));
        let tune = |setup| with_backlog(setup).with_env_var("_JAVA_OPTIONS", &options);
        let deployment = lab.deploy_ensemble(ServerKind::reference(), tune)?;
        let contender = Contender { name, deployment };
        let mut driver = contender.start_driver(Workload::Writers(MANY_CLIENTS))?;
        driver.run(round * JVM_WARM_UP_ROUNDS, name);
        contenders.push(contender);
    }
    for (name, workload) in WORKLOADS {
        let measured = measure(&contenders, workload, round)?;
        print_line(format!("{name}, in {}", workload.unit()));
        for (contender, rounds) in contenders.iter().zip(&measured) {
            print_rounds(contender, workload, rounds);
        }
        print_ratios(workload, &measured[0], &measured[1..]);
    }
    Ok(())
}

fn measure(
    contenders: &[Contender],
    workload: Workload,
    round: Duration,
) -> Result<Vec<Rounds>, SkipReason> {
    let mut drivers = Vec::new();
    for contender in contenders {
        contender.deployment.sync.set_duration(SYNC);
        let mut driver = contender.start_driver(workload)?;
        driver.run(round * WORKLOAD_WARM_UP_ROUNDS, contender.name);
        drivers.push((driver, Rounds::default()));
    }
    for _ in 0..ROUNDS {
        for (contender, (driver, rounds)) in contenders.iter().zip(&mut drivers) {
            let cpu_before = contender.cpu_seconds();
            let result = driver.run(round, contender.name);
            rounds.cpu_seconds += contender.cpu_seconds() - cpu_before;
            let rate = if workload == Workload::Pulsar {
                PULSAR_REQUESTS_PER_SECOND
            } else {
                result[0]
            };
            rounds.operations += rate * round.as_secs_f64();
            rounds.results.push(result);
        }
    }
    Ok(drivers.into_iter().map(|(_, rounds)| rounds).collect())
}

fn print_rounds(contender: &Contender, workload: Workload, rounds: &Rounds) {
    let conditions = contender.deployment.measure_conditions();
    let all = Vec::from_iter(rounds.results.iter().map(|result| result[0]));
    let mut line = format!(
        "   {}: {:.1} of {all:.1?}; {:.0} µs of CPU time per operation; {conditions}",
        contender.name,
        rounds.median(0),
        rounds.cpu_micros_per_operation()
    );
    if workload == Workload::Writers(1) {
        let limit = conditions.write_limit();
        line += &format!("; median {:.2}ms, limit {limit:.2?}", rounds.median(1));
    }
    print_line(line);
}

/// Apache's best configuration is chosen separately for the result and for the CPU time.
fn print_ratios(workload: Workload, oxkeeper: &Rounds, apache: &[Rounds]) {
    let better = if workload == Workload::Pulsar {
        f64::min
    } else {
        f64::max
    };
    let results = apache.iter().map(|rounds| rounds.median(0));
    let best = results.fold(f64::NAN, better);
    let cpu_times = apache.iter().map(Rounds::cpu_micros_per_operation);
    let least_cpu = cpu_times.fold(f64::NAN, f64::min);
    print_line(format!(
        "   Ratio to Apache's best: {:.2}; CPU time {:.2}",
        oxkeeper.median(0) / best,
        oxkeeper.cpu_micros_per_operation() / least_cpu
    ));
}
