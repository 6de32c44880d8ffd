//! Performs the same maintenance on an Oxkeeper and an Apache ensemble at once, and compares its cost.

use std::fs;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use compat_tests::advice::Advice;
use compat_tests::cache;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, HostNamespace, ServerId, wait_for};
use compat_tests::faults::network::VirtualNetwork;
use compat_tests::programs::run_oxkeeper;
use compat_tests::prometheus::PrometheusProcess;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use super::load::{LoadOutcome, SteadyLoad, fill_tree};
use super::usage::{received_bytes, written_bytes};

/// How long a restarted member is down. It misses more writes than the leader keeps in memory.
const DOWNTIME: Duration = Duration::from_secs(3);

/// The bytes that three members reserve for their current logs. Apache's logs are sparse files.
const PREALLOCATED: u64 = 3 * (64 << 20);

#[derive(Clone, Copy)]
enum Task {
    RestartFollowersFirst,
    /// The order of a Kubernetes `StatefulSet`, which can change the leader several times.
    RestartByDescendingId,
    RestartLeader,
    ReplaceFollower,
    Backup(&'static str),
    Purge,
}

const TASKS: [Task; 8] = [
    Task::Backup("first.tar"),
    Task::RestartFollowersFirst,
    Task::RestartLeader,
    Task::Purge,
    Task::ReplaceFollower,
    Task::RestartByDescendingId,
    Task::Backup("second.tar"),
    Task::Purge,
];

pub(super) fn routine_maintenance_beside_apache() -> Result<(), SkipReason> {
    let duration = super::requested_duration()?;
    let network = VirtualNetwork::create(6)?;
    let hosts = network.host_namespaces();
    let plan = |kind, first: usize| {
        EnsembleBuilder::with_voters(&[kind; 3]).with_namespaces(hosts[first..first + 3].to_vec())
    };
    let mut apache = Site::start(plan(ServerKind::reference(), 3))?;
    let mut oxkeeper = Site::start(plan(ServerKind::Oxkeeper, 0).with_config(
        "metricsProvider.className",
        "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    ))?;
    let prometheus = start_prometheus(&oxkeeper.ensemble)?;

    let loads = [&oxkeeper, &apache]
        .map(|site| SteadyLoad::start(&site.ensemble.client_addresses(), 200, 200));
    let results = thread::scope(|scope| {
        [&mut oxkeeper, &mut apache]
            .map(|site| scope.spawn(move || site.maintain(duration)))
            .map(|thread| thread.join().expect("the maintenance succeeds"))
    });
    results.into_iter().collect::<Result<(), _>>()?;
    let [ours, theirs] = loads.map(SteadyLoad::finish);
    let worse = compare(oxkeeper.final_cost(), apache.final_cost(), &ours, &theirs);
    let alerts = "max_over_time(ALERTS{alertstate=\"firing\"}[1d]) or ALERTS";
    let alerts = prometheus.query(alerts).expect("query Prometheus");
    assert!(alerts.is_empty(), "{alerts:#?}");
    assert!(worse.is_empty(), "worse than Apache: {worse:?}");
    assert_doctor_finds_no_fault(&oxkeeper.ensemble, &hosts[..3]);
    assert_timeline_has_no_fault(&oxkeeper.ensemble, &hosts[0]);
    Ok(())
}

fn assert_timeline_has_no_fault(ensemble: &Ensemble, host: &HostNamespace) {
    let shell = Advice::new("", ensemble.home_dir(1)).with_wrapper(&host.enter);
    let report = shell.execute("oxkeeper cluster events zoo.cfg", &[0]);
    let timeline = report.text();
    assert!(timeline.contains("ELECTED LEADER"), "{timeline}");
    for fault in [" lags: ", "data is ", "server failed", "no recorded end"] {
        assert!(!timeline.contains(fault), "{timeline}");
    }
}

/// Runs the doctor on each member's host. It may only warn about the sample configuration and the host.
fn assert_doctor_finds_no_fault(ensemble: &Ensemble, hosts: &[HostNamespace]) {
    for (sid, host) in ensemble.server_ids().into_iter().zip(hosts) {
        let shell = Advice::new("", ensemble.home_dir(sid)).with_wrapper(&host.enter);
        let report = shell.execute("oxkeeper doctor check zoo.cfg --json", &[0, 4]);
        for line in report.text().lines() {
            print_line(format!("Doctor on member {sid}: {line}"));
            let is_note = line.starts_with("note: ") && !line.contains("skipped");
            let is_expected = ["PURGE-1", "DISK-1", "ENV-1", "FD-1"]
                .iter()
                .any(|id| line.starts_with(&format!(r#"{{"id":"{id}","severity":"warning""#)));
            assert!(is_note || is_expected, "{line}");
        }
    }
}

fn start_prometheus(ensemble: &Ensemble) -> Result<PrometheusProcess, SkipReason> {
    let addresses = ensemble.client_addresses().into_iter();
    let targets: Vec<_> = addresses
        .map(|member| format!("{}:7000", member.ip()))
        .collect();
    let config = format!(
        "  - {{job_name: zookeeper, static_configs: [{{targets: {targets:?}}}]}}\nrule_files: ['{}']\n",
        cache::repository_root()
            .join("docs/monitoring/alerts.yml")
            .display()
    );
    let program = cache::prometheus_bin_dir()?.join("prometheus");
    let prometheus = PrometheusProcess::start(&program, &ensemble.scratch_path(""), &config);
    wait_for("a scrape of each member", || {
        prometheus
            .query("uptime")
            .filter(|series| series.len() == 3)
    });
    Ok(prometheus)
}

/// Prints the results, and returns the resources of which Oxkeeper used over a quarter more. Times are
/// only reported.
fn compare(
    ours: &Cost,
    theirs: &Cost,
    our_load: &LoadOutcome,
    their_load: &LoadOutcome,
) -> Vec<&'static str> {
    let rows = [
        ("Received, MB", ours.received, theirs.received, 0),
        ("Written, MB", ours.written, theirs.written, 0),
        (
            "Peak disk space, MB",
            ours.peak_disk,
            theirs.peak_disk,
            PREALLOCATED,
        ),
        ("Final disk space, MB", ours.disk, theirs.disk, PREALLOCATED),
        (
            "Peak memory of a member, MB",
            ours.peak_memory,
            theirs.peak_memory,
            0,
        ),
    ];
    print_line("| Measure | Oxkeeper | Apache |");
    let mut worse = Vec::new();
    for (name, ours, theirs, allowance) in rows {
        print_line(format!(
            "| {name} | {} | {} |",
            ours / 1_000_000,
            theirs / 1_000_000
        ));
        worse.extend((ours > theirs + theirs / 4 + allowance).then_some(name));
    }
    print_line(format!(
        "| Writes | {} | {} |\n| Disconnects | {} | {} |\n| Longest stall | {:.2?} | {:.2?} |",
        our_load.writes,
        their_load.writes,
        our_load.disconnects,
        their_load.disconnects,
        our_load.longest_stall,
        their_load.longest_stall
    ));
    worse
}

/// Bytes, summed over the members except for memory.
#[derive(Default)]
struct Cost {
    received: u64,
    written: u64,
    disk: u64,
    peak_disk: u64,
    peak_memory: u64,
}

struct Site {
    ensemble: Ensemble,
    cost: Cost,
}

impl Site {
    fn start(plan: EnsembleBuilder) -> Result<Self, SkipReason> {
        let mut ensemble = super::build_with_defaults(plan);
        ensemble.start_all()?;
        fill_tree(ensemble.client_address(ensemble.wait_for_leader()), 20);
        Ok(Self {
            ensemble,
            cost: Cost::default(),
        })
    }

    /// Spreads the tasks evenly over `duration`.
    fn maintain(&mut self, duration: Duration) -> Result<(), SkipReason> {
        let interval = duration / u32::try_from(TASKS.len() + 1).expect("few tasks");
        let mut due = Instant::now();
        for task in TASKS {
            due += interval;
            sleep(due.saturating_duration_since(Instant::now()));
            self.measure_disk();
            self.perform(task)?;
        }
        sleep(interval);
        Ok(())
    }

    fn final_cost(&mut self) -> &Cost {
        self.ensemble.wait_for_same_zxid();
        self.measure_disk();
        for sid in self.ensemble.server_ids() {
            self.measure_process(sid);
            self.cost.received += received_bytes(self.ensemble.server(sid));
        }
        &self.cost
    }

    fn perform(&mut self, task: Task) -> Result<(), SkipReason> {
        let (leader, followers) = (self.ensemble.wait_for_leader(), self.ensemble.learner_ids());
        match task {
            Task::RestartFollowersFirst => self.restart(&[followers[0], followers[1], leader])?,
            Task::RestartByDescendingId => self.restart(&[3, 2, 1])?,
            Task::RestartLeader => self.restart(&[leader])?,
            Task::ReplaceFollower => {
                self.stop(followers[0]);
                fs::remove_dir_all(self.ensemble.data_dir(followers[0])).expect("remove the data");
                self.ensemble.start_all()?;
            }
            Task::Backup(name) => {
                let file = self.ensemble.scratch_path(name).display().to_string();
                run(&[
                    "backup",
                    &self.ensemble.client_address(1).to_string(),
                    &file,
                ]);
                run(&["backup", "verify", &file]);
            }
            Task::Purge => {
                for sid in self.ensemble.server_ids() {
                    let config = self.ensemble.home_dir(sid).join("zoo.cfg");
                    run(&["purge", &config.to_string_lossy(), "-n", "3"]);
                }
            }
        }
        Ok(())
    }

    fn restart(&mut self, members: &[ServerId]) -> Result<(), SkipReason> {
        members.iter().try_for_each(|&sid| {
            self.stop(sid);
            self.ensemble.start_all()
        })
    }

    fn stop(&mut self, sid: ServerId) {
        self.measure_process(sid);
        self.ensemble.stop(sid);
        sleep(DOWNTIME);
    }

    /// Adds the counters that end with a member's process.
    fn measure_process(&mut self, sid: ServerId) {
        let server = self.ensemble.server(sid);
        self.cost.written += written_bytes(server);
        self.cost.peak_memory = self.cost.peak_memory.max(server.peak_rss_bytes());
    }

    fn measure_disk(&mut self) {
        self.cost.disk = self.ensemble.disk_usage();
        self.cost.peak_disk = self.cost.peak_disk.max(self.cost.disk);
    }
}

#[track_caller]
fn run(args: &[&str]) {
    let output = run_oxkeeper(args);
    assert!(output.status.success(), "{args:?}: {output:?}");
}
