//! Runs one schedule against one kind of ensemble.

use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::thread::{self, sleep};
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, HostNamespace, ServerId, wait_for};
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::faults::tracer::require_strace;
use compat_tests::hosts::PrivateHostsFile;
use compat_tests::lab::Lab;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;
use rustix::process::Signal;

use super::client::{EndOfRun, ObservedClient, PATH, Progress};
use super::outcome::Outcome;
use super::schedule::{Fault, Load, Schedule, Target, Topology};

/// The session timeouts of each member's idle clients, in seconds.
const IDLE_TIMEOUTS: [u64; 6] = [4, 6, 10, 18, 30, 40];
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the load runs before the fault, and after all members serve again.
const WARM_UP: Duration = Duration::from_secs(3);
const COOL_DOWN: Duration = Duration::from_secs(8);

/// How long links are bad, or DNS is down.
const OUTAGE_DURATION: Duration = Duration::from_secs(15);

const OBSERVER: ServerId = 4;

/// Runs one schedule repeatedly on the same hosts.
pub(super) struct Runner {
    schedule: Schedule,
    lab: Lab,
}

impl Runner {
    pub(super) fn create(schedule: Schedule) -> Result<Self, SkipReason> {
        require_strace()?;
        let lab = Lab::create(4, Routing::Hosts, schedule.seed)?;
        Ok(Self { schedule, lab })
    }

    /// Runs the schedule on a new ensemble. The clients' random delays differ with `repeat`.
    pub(super) fn run(&self, repeat: u64, kind: ServerKind) -> Result<Outcome, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let hosts = self.lab.hosts();
        let names = PrivateHostsFile::create(home.path(), "")?;
        self.add_names(&names);
        let mut ensemble = self.configure(kind, home.path(), &hosts, &names);
        for sid in ensemble.server_ids().into_iter().rev() {
            ensemble.start(sid)?;
        }
        ensemble.wait_until_all_serving();
        let leader = ensemble.wait_for_leader();
        Client::connect(ensemble.client_address(leader)).create(PATH, b"", 0);
        let (transfers, bytes) = (count_snapshot_transfers(&ensemble), ensemble.disk_usage());

        let (members, progress) = (ensemble.client_addresses(), Progress::default());
        let mut clients = Vec::new();
        for &first_member in &members {
            let idle = IDLE_TIMEOUTS.map(|seconds| (Duration::from_secs(seconds), Load::Idle));
            for (timeout, load) in idle.into_iter().chain([
                (BUSY_TIMEOUT, self.schedule.load),
                (BUSY_TIMEOUT, Load::Reads),
            ]) {
                clients.push(ObservedClient {
                    members: &members,
                    first_member,
                    timeout,
                    load,
                    seed: repeat << 48 | self.schedule.seed << 8 | clients.len() as u64,
                    progress: &progress,
                });
            }
        }
        let mut outcome = Outcome::default();
        thread::scope(|scope| {
            let end = EndOfRun(&progress);
            let threads: Vec<_> = clients
                .iter()
                .map(|it| (it.timeout, scope.spawn(|| it.run())))
                .collect();
            wait_for("all sessions", || {
                (progress.started.load(Ordering::Relaxed) == clients.len()).then_some(())
            });
            sleep(WARM_UP);
            self.inject(&mut ensemble, &names);
            ensemble.wait_until_all_serving();
            sleep(COOL_DOWN);
            drop(end);
            for (timeout, thread) in threads {
                let observed = thread.join().expect("the client does not panic");
                outcome.clients.push((timeout, observed));
            }
        });
        let peaks = ensemble
            .active_members()
            .into_iter()
            .map(|sid| peak_mib(&ensemble, sid));
        outcome.peak_mib = peaks.max().unwrap_or_default();
        outcome.snapshot_transfers = count_snapshot_transfers(&ensemble) - transfers;
        outcome.disk_growth_mib = ensemble.disk_usage().saturating_sub(bytes) >> 20;
        if kind == ServerKind::Oxkeeper {
            assert_no_write_is_lost(&ensemble, &progress);
        }
        Ok(outcome)
    }

    /// Configures the members with the timing of `zoo_sample.cfg`.
    fn configure(
        &self,
        kind: ServerKind,
        home: &Path,
        hosts: &[HostNamespace],
        names: &PrivateHostsFile,
    ) -> Ensemble {
        let Schedule {
            topology,
            sync_delay,
            ..
        } = self.schedule;
        let third = match topology {
            Topology::Mixed => ServerKind::reference(),
            _ => kind,
        };
        let mut builder = EnsembleBuilder::with_voters(&[kind, kind, third])
            .with_namespaces(hosts.to_vec())
            .with_sample_timing()
            .with_property("sun.net.inetaddr.ttl", "1");
        if matches!(topology, Topology::Observer | Topology::ObserverMaster) {
            builder = builder.with_observers(&[kind]);
        }
        if topology == Topology::ObserverMaster {
            builder = builder.with_config("observerMasterPort", "2191");
        }
        let mut ensemble = builder.write_configs(home);
        let delay = format!(
            "inject=fsync,fdatasync,msync:delay_enter={}",
            sync_delay.as_micros()
        );
        let strace = [
            "strace",
            "-D",
            "-f",
            "--seccomp-bpf",
            "-o",
            "/dev/null",
            "-e",
            "trace=fsync,fdatasync,msync",
            "-e",
            &delay,
        ];
        for (sid, host) in ensemble.server_ids().into_iter().zip(hosts) {
            let resolver = names.wrapper_command();
            let mut wrapper: Vec<_> = host
                .enter
                .iter()
                .chain(&resolver)
                .map(String::as_str)
                .collect();
            wrapper.extend(strace.iter().filter(|_| !sync_delay.is_zero()));
            ensemble.update_setup(sid, |setup| setup.with_wrapper(&wrapper));
            let name = format!("member{sid}.test");
            let line = ensemble
                .server_line(sid)
                .replacen(&host.host.to_string(), &name, 1);
            for member in ensemble.server_ids() {
                ensemble.set_config_value(member, &format!("server.{sid}"), &line);
            }
        }
        ensemble
    }

    fn add_names(&self, names: &PrivateHostsFile) {
        for (sid, host) in (1..).zip(self.lab.hosts()) {
            names.add_entry(&format!("{} member{sid}.test", host.host));
        }
    }

    fn inject(&self, ensemble: &mut Ensemble, names: &PrivateHostsFile) {
        let members_of = |target| match target {
            Target::Leader => vec![ensemble.wait_for_leader()],
            Target::Follower if self.schedule.topology == Topology::ObserverMaster => {
                vec![observer_master(ensemble)]
            }
            Target::Follower => vec![ensemble.learner_ids()[0]],
            Target::Observer => vec![OBSERVER],
            Target::All => ensemble.server_ids(),
        };
        let degrade = |target, conditions, duration| {
            self.lab
                .router
                .set_conditions(&members_of(target), conditions);
            sleep(duration);
            self.lab.router.set_conditions(&[], conditions);
        };
        match self.schedule.fault {
            Fault::Blip(target, duration) => degrade(target, LinkConditions::OUTAGE, duration),
            Fault::BadLinks(target, conditions) => degrade(target, conditions, OUTAGE_DURATION),
            Fault::Pause(target, duration) => {
                let members = members_of(target);
                let signal = |signal| {
                    members
                        .iter()
                        .for_each(|&sid| ensemble.server(sid).send_signal(signal))
                };
                signal(Signal::STOP);
                sleep(duration);
                signal(Signal::CONT);
            }
            Fault::Kill(target) => ensemble.kill(members_of(target)[0]),
            Fault::KillWithoutDns => {
                names.clear();
                // The JVM's address cache expires.
                sleep(WARM_UP);
                ensemble.kill(members_of(Target::Leader)[0]);
                sleep(OUTAGE_DURATION);
                self.add_names(names);
            }
        }
    }
}

/// Checks a guarantee, so neither the noise margin nor a second run applies.
fn assert_no_write_is_lost(ensemble: &Ensemble, progress: &Progress) {
    for sid in ensemble.active_members() {
        let mut client = Client::connect(ensemble.client_address(sid));
        client.sync(PATH);
        let (_, stat) = client.get(PATH).expect("the znode exists");
        let lost = progress.writes.find_lost(stat.version);
        assert_eq!(lost, None, "server {sid} lacks an acknowledged write");
    }
}

/// Returns the follower that the observer has chosen at random, so that every run hits the same role.
fn observer_master(ensemble: &Ensemble) -> ServerId {
    wait_for("the observer master", || {
        ensemble.metric(OBSERVER, "observer_master_id")
    })
}

fn count_snapshot_transfers(ensemble: &Ensemble) -> usize {
    let count = |sid| {
        let log = fs::read(ensemble.home_dir(sid).join("server.log")).expect("read the log");
        String::from_utf8_lossy(&log)
            .matches("Getting a snapshot from leader")
            .count()
    };
    ensemble.server_ids().into_iter().map(count).sum()
}

fn peak_mib(ensemble: &Ensemble, sid: ServerId) -> u64 {
    ensemble.server(sid).peak_rss_bytes() >> 20
}
