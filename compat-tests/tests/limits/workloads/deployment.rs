//! Starts the servers of one implementation, and applies the disk conditions and the fault of a plan.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder, HostNamespace, ServerId};
use compat_tests::faults::cgroup::MemoryCgroup;
use compat_tests::faults::require_root_and_commands;
use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::SkipReason;
use compat_tests::tls::TestCertificates;
use compat_tests::wire::{Client, PERSISTENT, Request, op, request};
use rustix::process::Signal;
use rustls::ClientConfig;

use super::plan::{FAULTY_MEMBER, Fault, Group, Member, Plan};
use super::requests::Subtree;
use super::run::run;
use super::transport::Transport;

/// Each host has its own network namespace, so no other server uses this port.
const SECURE_PORT: u16 = 2281;
const SETUP_TIMEOUT: Duration = Duration::from_secs(40);
/// The JIT compiles a method after 200 calls. The requests are pipelined, which makes them cheap.
const WARM_UP_CALLS: usize = 300;
/// How long the plan itself runs before it is measured.
const REHEARSAL: Duration = Duration::from_millis(700);
const MAX_REHEARSING_CLIENTS: usize = 20;
const MAX_REHEARSED_BURST: usize = 50;
/// The value size of the znodes that no client uses.
const FILLER_BYTES: usize = 100_000;

/// The servers of one implementation.
pub(super) struct Deployment {
    /// The leader, the followers and the observers, in that order.
    members: Vec<ServerId>,
    voters: usize,
    tls: Arc<ClientConfig>,
    client_buffer_bytes: Option<usize>,
    syncs: BTreeMap<ServerId, SlowSync>,
    _standalone: Option<Server>,
    ensemble: Ensemble,
    // These are dropped after the servers.
    cgroups: BTreeMap<ServerId, MemoryCgroup>,
}

impl Deployment {
    pub(super) fn start(
        plan: &Plan,
        kind: ServerKind,
        hosts: &[HostNamespace],
        dir: &Path,
        certificates: &TestCertificates,
    ) -> Result<Self, SkipReason> {
        // This is declared before the servers, so that it outlives them after a failure too.
        let mut cgroups = BTreeMap::new();
        let mut builder = EnsembleBuilder::with_voters(&vec![kind; plan.voters])
            .with_observers(&vec![kind; plan.observers])
            .with_sample_timing()
            .with_namespaces(hosts.to_vec())
            .client_ports(ClientPorts::InClientPortKey);
        if plan.fault.is_some() {
            // However slowly the machine writes, a stalled member stays connected for the whole run. All
            // clients of a crashed member fit into the listen backlog of the next.
            builder = builder
                .with_config("syncLimit", "30")
                .with_config("clientPortListenBacklog", "4096");
        }
        let mut ensemble = with_tls(builder, plan, certificates).write_configs(dir);
        let mut syncs = BTreeMap::new();
        for (sid, host) in ensemble.server_ids().into_iter().zip(hosts) {
            // Without a fault, the members share a control file, which collects all their measurements.
            let sync = SlowSync::new(if plan.fault.is_some() {
                ensemble.home_dir(sid)
            } else {
                dir
            })?;
            let mut setup = sync.preload(ensemble.member_setup(sid).clone());
            syncs.insert(sid, sync);
            if let Some(limit_mib) = memory_limit_mib(plan, kind) {
                require_root_and_commands(&["nsenter"])?;
                let cgroup = MemoryCgroup::new(limit_mib)?;
                setup = cgroup.confine(host.enter_with_cgroup(setup))?;
                cgroups.insert(sid, cgroup);
            }
            ensemble.update_setup(sid, |_| setup);
        }
        let mut standalone = None;
        let mut members = vec![1];
        if plan.voters == 1 {
            let setup = ensemble.member_setup(1).clone();
            standalone = Some(setup.without_config("server.1").start()?);
        } else {
            members = start_members(&mut ensemble)?;
        }
        Ok(Self {
            members,
            voters: plan.voters,
            tls: certificates.build_client_config(None),
            client_buffer_bytes: plan.client_buffer_bytes,
            syncs,
            _standalone: standalone,
            ensemble,
            cgroups,
        })
    }

    fn server_id(&self, member: Member) -> ServerId {
        let index = match member {
            Member::Leader => 0,
            Member::FirstFollower => 1,
            Member::SecondFollower => 2,
            Member::Observer => self.voters,
        };
        let sid = self.members.get(index);
        *sid.unwrap_or_else(|| panic!("the plan has no {member:?}"))
    }

    fn address(&self, member: Member) -> SocketAddr {
        self.ensemble.client_address(self.server_id(member))
    }

    fn sync(&self, member: Member) -> &SlowSync {
        &self.syncs[&self.server_id(member)]
    }

    fn set_sync_duration(&self, duration: Duration) {
        for sync in self.syncs.values() {
            sync.set_duration(duration);
        }
    }

    /// Slows the syncs down, and injects the plan's fault.
    pub(super) fn degrade(&self, plan: &Plan) {
        self.set_sync_duration(Duration::from_millis(plan.sync_ms));
        match plan.fault {
            None => {}
            Some(Fault::StalledDisk) => self.sync(FAULTY_MEMBER).hold(),
            Some(Fault::Crash { leader_sync_ms }) => {
                let duration = Duration::from_millis(leader_sync_ms);
                self.sync(Member::Leader).set_duration(duration);
                let server = self.ensemble.server(self.server_id(FAULTY_MEMBER));
                server.send_signal(Signal::KILL);
            }
        }
    }

    pub(super) fn restart_faulty_member(&mut self) -> Result<(), SkipReason> {
        let sid = self.server_id(FAULTY_MEMBER);
        self.ensemble.kill(sid);
        self.set_sync_duration(Duration::ZERO);
        self.members = start_members(&mut self.ensemble)?;
        Ok(())
    }

    pub(super) fn oom_killed_members(&self) -> Vec<ServerId> {
        let killed = self
            .cgroups
            .iter()
            .filter(|(_, cgroup)| cgroup.has_oom_kill());
        killed.map(|(&sid, _)| sid).collect()
    }

    /// Returns the median time of the syncs of the last run.
    pub(super) fn measure_sync(&self) -> Duration {
        let mut client = self.open_session(Member::Leader);
        // The plan may have no writes.
        client
            .try_call(request::close_session())
            .expect("close a session");
        self.sync(Member::Leader).median_duration()
    }

    /// Opens a connection to `member` for a client of `group`.
    pub(super) fn connect(&self, group: &Group, member: Member) -> io::Result<Transport> {
        let mut address = self.address(member);
        if group.tls {
            address.set_port(SECURE_PORT);
        }
        let tls = group.tls.then_some(&self.tls);
        Transport::connect(address, tls, self.client_buffer_bytes)
    }

    fn open_session(&self, member: Member) -> Client {
        Client::try_connect(self.address(member), SETUP_TIMEOUT).expect("open a session")
    }

    /// Creates the znodes of a run, with fast syncs. Creating a session takes a later transaction, so
    /// each client sees them.
    pub(super) fn create(&self, subtree: Subtree<'_>) {
        self.set_sync_duration(Duration::ZERO);
        let created = self
            .open_session(Member::Leader)
            .pipeline(subtree.creations());
        created.expect("create the znodes");
    }

    pub(super) fn warm_up(&self, plan: &Plan) {
        let path = "/warm-up";
        let requests = [
            request::set_data(path, b"value"),
            request::multi([request::set_data(path, b"value")]),
            request::read(op::GET_DATA, path, true),
            request::read(op::GET_CHILDREN, path, false),
        ];
        let mut leader = self.open_session(Member::Leader);
        let created = leader.try_call(request::create(path, PERSISTENT));
        created.expect("create a znode");
        let filler = vec![1; FILLER_BYTES];
        let fillers = (0..plan.tree_megabytes * 1_000_000 / FILLER_BYTES).map(|index| {
            request::create_with_data(&format!("/filler-{index}"), &filler, PERSISTENT)
        });
        leader.pipeline(fillers).expect("fill the tree");
        let mut members = Vec::new();
        for group in &plan.groups {
            if !members.contains(&group.member) {
                members.push(group.member);
            }
        }
        for member in members {
            let repeat = |request: &Request| vec![request.clone(); WARM_UP_CALLS];
            let all = requests.iter().flat_map(repeat);
            self.open_session(member).pipeline(all).expect("warm up");
        }
        let plan = &mut plan.clone();
        plan.fault = None;
        for group in &mut plan.groups {
            group.clients = group.clients.min(MAX_REHEARSING_CLIENTS);
            if group.burst {
                group.depth = group.depth.min(MAX_REHEARSED_BURST);
            }
        }
        let subtree = Subtree { plan, run: 0 };
        self.create(subtree);
        run(self, subtree, REHEARSAL, || ());
    }
}

/// Returns the limit of each member's cgroup. A JVM's memory is set by its options instead.
pub(super) fn memory_limit_mib(plan: &Plan, kind: ServerKind) -> Option<u64> {
    if kind == ServerKind::Oxkeeper {
        plan.memory_mib
    } else {
        None
    }
}

/// Starts the stopped members, and returns the leader, the followers and the observers, in that order.
fn start_members(ensemble: &mut Ensemble) -> Result<Vec<ServerId>, SkipReason> {
    ensemble.start_all()?;
    Ok([vec![ensemble.wait_for_leader()], ensemble.learner_ids()].concat())
}

fn with_tls(
    mut builder: EnsembleBuilder,
    plan: &Plan,
    certificates: &TestCertificates,
) -> EnsembleBuilder {
    let mut prefixes = Vec::new();
    if plan.groups.iter().any(|group| group.tls) {
        prefixes.push("ssl");
        let netty = "org.apache.zookeeper.server.NettyServerCnxnFactory";
        builder = builder
            .with_config("secureClientPort", &SECURE_PORT.to_string())
            .with_config("serverCnxnFactory", netty)
            .with_config("ssl.clientAuth", "none");
    }
    if plan.quorum_tls {
        prefixes.push("ssl.quorum");
        builder = builder
            .with_config("sslQuorum", "true")
            .with_config("ssl.quorum.hostnameVerification", "false");
    }
    for prefix in prefixes {
        for (store, file) in [
            ("keyStore", "server.pem"),
            ("trustStore", "trust-clients.pem"),
        ] {
            let key = format!("{prefix}.{store}.location");
            builder = builder.with_config(&key, &certificates.path(file));
        }
    }
    builder
}
