//! Three members in network namespaces, and a record of the znodes that they have acknowledged.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{
    ClientPorts, ENSEMBLE_TIMEOUT, Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for,
};
use compat_tests::faults::network::{FilterAction, FilterRule};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, create_request_body, new_session_request, op, set_data_body};
use compat_tests::{cache, jvm};

/// Longer than any test, so that an open session keeps its ephemerals.
pub(super) const LONG_SESSION_MS: i32 = 1_200_000;

/// The parents of all recorded znodes.
pub(super) const PARENTS: [&str; 2] = ["/data", "/sessions"];

/// How long to wait for a response from a server that is expected to answer.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Four-letter words cost a JVM enough to matter at the usual interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct AgedCluster {
    pub(super) ensemble: Ensemble,
    pub(super) version: ApacheVersion,
    /// The znodes that must exist.
    pub(super) acknowledged: BTreeSet<String>,
    /// Whether Apache has failed to recover from an event.
    is_stuck: bool,
    names: usize,
}

/// Creates that were sent, and whose responses have not been read.
pub(super) struct Burst {
    pub(super) client: Client,
    paths: Vec<Option<String>>,
}

impl AgedCluster {
    pub(super) fn start(
        version: ApacheVersion,
        snap_count: usize,
        has_reconfig: bool,
    ) -> Result<Self, SkipReason> {
        jvm::prepare_class_archive_for(&cache::server_jars(version)?);
        let mut plan = EnsembleBuilder::with_voters(&[ServerKind::Apache(version); 3])
            .with_config("tickTime", "200")
            .with_config("initLimit", "60")
            .with_config("syncLimit", "20")
            .with_config("maxSessionTimeout", &LONG_SESSION_MS.to_string())
            .with_config("snapCount", &snap_count.to_string())
            .with_config("preAllocSize", "256")
            .with_config("skipACL", "yes");
        if has_reconfig {
            plan = plan.with_config("reconfigEnabled", "true");
        }
        if version == ApacheVersion::V3_4_14 {
            plan = plan
                .client_ports(ClientPorts::InClientPortKey)
                .with_config("snapshot.trust.empty", "true");
        }
        let mut cluster = Self {
            ensemble: plan.build_on_network()?,
            version,
            acknowledged: BTreeSet::new(),
            is_stuck: false,
            names: 0,
        };
        let members = cluster.ensemble.server_ids();
        for &sid in &members {
            cluster.ensemble.start(sid)?;
        }
        cluster.wait_until_serving(&members, ENSEMBLE_TIMEOUT);
        // On a busy machine, JVMs that are still loading classes lose their first leader.
        wait_for("the first znodes", || {
            let mut client = cluster.connect(1, 2000)?;
            PARENTS.into_iter().try_for_each(|parent| {
                client.send(op::CREATE, &create_request_body(parent, b"", 0));
                client.receive_reply().ok().map(drop)
            })
        });
        cluster.write(1, snap_count);
        Ok(cluster)
    }

    /// Ends all faults, and restarts stopped members as a supervisor would. Returns whether all serve.
    pub(super) fn heal(&mut self) -> Result<bool, SkipReason> {
        if self.is_stuck {
            return Ok(false);
        }
        self.ensemble.network().clear_rules();
        for sid in self.configured_members() {
            if !self.ensemble.is_running(sid) {
                self.kill(sid);
                self.ensemble.start(sid)?;
            }
        }
        let members = self.configured_members();
        self.is_stuck = self.wait_until_serving(&members, ENSEMBLE_TIMEOUT / 2) != members;
        if self.is_stuck {
            print_line("   Apache ZooKeeper has not recovered");
        }
        Ok(!self.is_stuck)
    }

    /// Returns the servers that their own configuration lists. The others refuse to start.
    pub(super) fn configured_members(&self) -> Vec<ServerId> {
        let is_listed = |sid: &ServerId| {
            let config = fs::read_to_string(self.ensemble.home_dir(*sid).join("zoo.cfg"));
            let config = config.unwrap_or_default();
            let mut lines = config.lines();
            let dynamic = lines.find_map(|line| line.strip_prefix("dynamicConfigFile="));
            dynamic.is_none_or(|path| {
                let members = fs::read_to_string(path).unwrap_or_default();
                members.contains(&format!("server.{sid}="))
            })
        };
        let all = self.ensemble.server_ids().into_iter();
        all.filter(is_listed).collect()
    }

    pub(super) fn count_pending_configs(&self) -> usize {
        let homes = self.ensemble.server_ids().into_iter();
        let homes = homes.map(|sid| self.ensemble.home_dir(sid));
        homes
            .filter(|home| home.join("zoo.cfg.dynamic.next").exists())
            .count()
    }

    /// Kills a member unless it is already stopped.
    pub(super) fn kill(&mut self, sid: ServerId) {
        if self.ensemble.active_members().contains(&sid) {
            self.ensemble.kill(sid);
        }
    }

    /// Drops the packets that travel from the first member of each pair to the second.
    pub(super) fn cut(&self, links: impl Iterator<Item = (ServerId, ServerId)>) {
        let rule = |(from, to)| FilterRule {
            from,
            to,
            port: None,
            verdict: FilterAction::Dropped,
        };
        self.ensemble
            .network()
            .set_rules(&links.map(rule).collect::<Vec<_>>());
    }

    /// Waits until those of `members` that are running serve, one of them as the leader. Returns the
    /// members that serve at that point, or when the time is up.
    pub(super) fn wait_until_serving(
        &mut self,
        members: &[ServerId],
        time_limit: Duration,
    ) -> Vec<ServerId> {
        let started = Instant::now();
        loop {
            let mut running = members.to_vec();
            running.retain(|&sid| self.ensemble.is_running(sid));
            let roles = running.iter();
            let roles: Vec<_> = roles
                .filter_map(|&sid| Some((sid, self.ensemble.query_role(sid)?)))
                .collect();
            let leaders = roles.iter().filter(|it| it.1 == MemberRole::Leader);
            let is_settled = roles.len() == running.len() && leaders.count() == 1;
            if is_settled || running.is_empty() || time_limit <= started.elapsed() {
                return roles.into_iter().map(|(sid, _)| sid).collect();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub(super) fn connect(&self, sid: ServerId, timeout_ms: i32) -> Option<Client> {
        let request = new_session_request(timeout_ms);
        let address = self.ensemble.client_address(sid);
        let client = Client::connect_with_request(address, &request, RESPONSE_TIMEOUT);
        client.ok().filter(|client| client.timeout_ms > 0)
    }

    /// Returns a path that has not been used before.
    pub(super) fn new_path(&mut self, parent: &str) -> String {
        self.names += 1;
        format!("{parent}/{}", self.names)
    }

    /// Sends `count` writes without waiting for the responses.
    pub(super) fn send(&mut self, mut client: Client, count: usize) -> Burst {
        let paths = (0..count).map(|number| {
            if number % 4 == 3 {
                client.send(op::SET_DATA, &set_data_body("/data", b"changed", -1));
                return None;
            }
            let path = self.new_path("/data");
            client.send(op::CREATE, &create_request_body(&path, b"data", 0));
            Some(path)
        });
        let paths = paths.collect();
        Burst { client, paths }
    }

    /// Records up to `count` responses, and stops at the first that does not arrive in time. Returns the
    /// number of successes.
    pub(super) fn receive(&mut self, burst: &mut Burst, count: usize, limit: Duration) -> usize {
        let mut successes = 0;
        for _ in 0..count.min(burst.paths.len()) {
            let Ok(reply) = burst.client.receive_reply_with_timeout(limit) else {
                break;
            };
            let path = burst.paths.remove(0);
            if reply.error == 0 {
                successes += 1;
                self.acknowledged.extend(path);
            }
        }
        successes
    }

    /// Tries `count` writes through a member, and returns whether all have succeeded.
    pub(super) fn write(&mut self, sid: ServerId, count: usize) -> bool {
        let Some(client) = self.connect(sid, 30_000) else {
            return false;
        };
        let mut burst = self.send(client, count);
        let is_complete = self.receive(&mut burst, count, RESPONSE_TIMEOUT) == count;
        if is_complete {
            burst.client.close();
        }
        is_complete
    }
}
