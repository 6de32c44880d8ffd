//! An ensemble on its own network, and the injection of each situation's fault.

use std::net::SocketAddr;
use std::thread::{self, sleep};
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::faults::require_root_and_commands;
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::Lab;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, PERSISTENT, Request, request};
use rustix::process::Signal;

use super::situation::{Role, Situation};
use crate::faults::degraded::client::PATH;

/// The subtree whose changes the watchers receive.
pub(super) const EVENTS: &str = "/events";

const BURST_WRITERS: usize = 10;

pub(super) struct Cluster {
    ensemble: Ensemble,
    /// The running members, indexed by [`Role`].
    members: Vec<ServerId>,
    lab: Lab,
}

impl Cluster {
    /// Starts three members with the timing of `zoo_sample.cfg`.
    pub(super) fn start(kind: ServerKind, voters: u8) -> Result<Self, SkipReason> {
        require_root_and_commands(&["cc", "ss"])?;
        let mut lab = Lab::create(voters, Routing::Hosts, 0)?;
        let plan = EnsembleBuilder::with_voters(&vec![kind; voters.into()]).with_sample_timing();
        let mut ensemble = lab.build(plan);
        for sid in [3, 2, 1] {
            let sync = SlowSync::new(ensemble.home_dir(sid))?;
            ensemble.update_setup(sid, |setup| {
                sync.preload(setup.without_config("maxSessionTimeout"))
            });
            ensemble.start(sid)?;
        }
        ensemble.wait_until_all_serving();
        let members = [vec![ensemble.wait_for_leader()], ensemble.learner_ids()].concat();
        Ok(Self {
            ensemble,
            members,
            lab,
        })
    }

    pub(super) fn member(&self, role: Role) -> ServerId {
        self.members[role as usize]
    }

    pub(super) fn address(&self, role: Role) -> SocketAddr {
        self.ensemble.client_address(self.member(role))
    }

    pub(super) fn running_addresses(&self) -> Vec<SocketAddr> {
        let members = self.ensemble.active_members().into_iter();
        members
            .map(|sid| self.ensemble.client_address(sid))
            .collect()
    }

    /// Returns when the fault is over, and the surviving members serve.
    pub(super) fn inject(&mut self, situation: Situation) {
        use Role::{Follower, Leader, OtherFollower};
        let (secs, millis) = (Duration::from_secs, Duration::from_millis);
        assert_eq!(
            self.ensemble.wait_for_leader(),
            self.member(Leader),
            "the leader changed before the fault"
        );
        match situation {
            Situation::Healthy => {}
            Situation::Burst {
                megabytes,
                megabits,
                slow,
                through,
            } => {
                let megabits = Some(megabits);
                self.set_links(
                    slow,
                    LinkConditions {
                        megabits,
                        ..LinkConditions::default()
                    },
                );
                let writers = through.iter().copied().cycle().take(BURST_WRITERS);
                let request = request::set_data(PATH, &vec![7; 1_000_000]);
                self.write(writers, &vec![request; megabytes / BURST_WRITERS]);
            }
            Situation::DiskStall(roles, seconds) => {
                self.with_slow_syncs(roles, secs(seconds), |_| sleep(secs(seconds)));
            }
            Situation::StarvedLeader => {
                for _ in 0..30 {
                    self.pause(Leader, millis(480));
                    sleep(millis(20));
                }
            }
            Situation::LeaderPause(seconds) => self.pause(Leader, secs(seconds)),
            Situation::LeaderPauseWithSlowSyncs(seconds) => {
                self.with_slow_syncs(&[Leader, Follower, OtherFollower], millis(500), |cluster| {
                    sleep(secs(2));
                    cluster.pause(Leader, secs(seconds));
                    sleep(secs(10));
                });
            }
            Situation::FollowerPauseInBareQuorum(seconds) => self.pause(Follower, secs(seconds)),
            Situation::Cut(role, seconds) => {
                self.set_links(role, LinkConditions::OUTAGE);
                sleep(secs(seconds));
                self.set_links(role, LinkConditions::default());
            }
            Situation::LeaderHostDies => {
                self.ensemble.pause(self.member(Leader));
                self.set_links(Leader, LinkConditions::OUTAGE);
                self.run_on_host(Leader, "ip address flush dev eth0");
                self.ensemble.kill(self.member(Leader));
            }
            Situation::CrashDuringDiskStall(seconds) => {
                self.with_slow_syncs(&[OtherFollower], secs(seconds), |cluster| {
                    cluster.ensemble.kill(cluster.member(Follower));
                    sleep(secs(seconds));
                });
            }
            Situation::EventBacklog => {
                // Each watcher gets 10 MB of events.
                let path = format!("{EVENTS}/{}", "x".repeat(4000));
                let batch = |_| request::multi((0..100).map(|_| request::set_data(&path, b"")));
                let create = request::create(&path, PERSISTENT);
                let requests = [create].into_iter().chain((0..25).map(batch));
                self.write([Leader], &Vec::from_iter(requests));
                sleep(secs(15));
            }
            Situation::DeadClientsOnFlappingLink => self.flap_follower_link(),
        }
        self.ensemble.wait_until_all_serving();
    }

    /// Resets the follower's connection to the leader every 5 s, which is less than any session timeout.
    fn flap_follower_link(&self) {
        let (_, port) = self.ensemble.peer_ports(self.member(Role::Leader));
        let command = format!("ss --kill --tcp --numeric --no-header dport = :{port}");
        let mut closed = String::new();
        for _ in 0..5 {
            sleep(Duration::from_secs(5));
            closed += &self.run_on_host(Role::Follower, &command);
        }
        assert!(
            !closed.is_empty(),
            "ss closed nothing: it needs CONFIG_INET_DIAG_DESTROY"
        );
    }

    fn set_links(&self, role: Role, conditions: LinkConditions) {
        self.lab
            .router
            .set_conditions(&[self.member(role)], conditions);
    }

    fn pause(&self, role: Role, duration: Duration) {
        let server = self.ensemble.server(self.member(role));
        server.send_signal(Signal::STOP);
        sleep(duration);
        server.send_signal(Signal::CONT);
    }

    fn with_slow_syncs(&mut self, roles: &[Role], delay: Duration, action: impl FnOnce(&mut Self)) {
        let homes = roles
            .iter()
            .map(|&role| self.ensemble.home_dir(self.member(role)));
        let syncs = homes.map(|home| SlowSync::new(home).expect("the library has been built"));
        let syncs = Vec::from_iter(syncs);
        for sync in &syncs {
            sync.set_duration(delay);
        }
        action(self);
        for sync in &syncs {
            assert!(
                sync.has_affected_a_sync(),
                "no sync was delayed: the server must be linked dynamically"
            );
            sync.release();
        }
    }

    /// Opens a session on each member in `writers`, and then sends all requests on each at once.
    fn write(&self, writers: impl IntoIterator<Item = Role>, requests: &[Request]) {
        let kind = self.ensemble.server_kind(self.member(Role::Leader));
        let connect = |role| Client::try_connect(self.address(role), Duration::from_secs(40));
        let clients = Vec::from_iter(writers.into_iter().map(connect));
        thread::scope(|scope| {
            for client in clients {
                let mut client = client.expect("open a session");
                scope.spawn(move || {
                    if let Err(error) = client.pipeline(requests.to_vec()) {
                        // A shorter burst must not make Oxkeeper's result look better.
                        assert_ne!(kind, ServerKind::Oxkeeper, "the burst failed: {error}");
                        print_line(format!("   Apache: the burst failed: {error}"));
                    }
                });
            }
        });
    }

    fn run_on_host(&self, role: Role, command: &str) -> String {
        let host = &self.lab.hosts()[self.member(role) - 1];
        assert_succeeds(host.command().args(command.split(' ')))
    }
}
