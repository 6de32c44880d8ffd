//! Deploys a plan twice behind one packet router: on the server under test, and on Apache ZooKeeper.
//!
//! Both run at the same time, and keep their files in memory, so that other processes on the machine
//! affect them alike.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder, HostNamespace};
use compat_tests::faults::disk::Tmpfs;
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::Lab;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::{SkipReason, allow_connections};
use compat_tests::tls::TestCertificates;
use compat_tests::wire::{Client, PERSISTENT, Request, op, request};
use rustls::ClientConfig;
use tempfile::TempDir;

use super::plan::{Group, Link, Member, Plan};
use super::requests::Subtree;
use super::run::{Measures, run};
use super::transport::Transport;

/// Each host has its own network namespace, so no other server uses this port.
const SECURE_PORT: u16 = 2281;
const SETUP_TIMEOUT: Duration = Duration::from_secs(40);
/// The JIT compiles a method after 200 calls. The requests are pipelined, which makes them cheap.
const WARM_UP_CALLS: usize = 300;
/// How long the plan itself runs before it is measured.
const REHEARSAL: Duration = Duration::from_millis(700);
const MAX_REHEARSING_CLIENTS: usize = 20;

pub(super) struct Testbed<'a> {
    plan: &'a Plan,
    /// The server under test, and Apache ZooKeeper.
    deployments: Vec<Deployment>,
    // These are dropped in order, after the servers.
    _certificates: TestCertificates,
    _disk: Tmpfs,
    _dir: TempDir,
    _lab: Lab,
}

impl<'a> Testbed<'a> {
    /// Starts both deployments, and warms them up.
    pub(super) fn start(plan: &'a Plan) -> Result<Self, SkipReason> {
        allow_connections(2 * plan.groups.iter().map(|group| group.clients).sum::<usize>())?;
        let members = plan.voters + plan.observers;
        let host_count = u8::try_from(2 * members).expect("few members");
        let lab = Lab::create(host_count, Routing::LowOverhead, 0)?;
        lab.router.set_all_conditions(conditions(plan.member_link));
        lab.router
            .set_client_conditions(conditions(plan.client_link));
        let hosts = lab.hosts();
        if let Some(bytes) = plan.server_buffer_bytes {
            for host in &hosts {
                fix_socket_buffers(host, bytes);
            }
        }
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let disk = Tmpfs::mount(dir.path(), "size=4g")?;
        let certificates = TestCertificates::generate()?;
        let kinds = [ServerKind::under_test(), ServerKind::reference()];
        let deployments = on_both_sides(|side| {
            let hosts = &hosts[side * members..][..members];
            let dir = disk.path().join(side.to_string());
            let deployment = Deployment::start(plan, kinds[side], hosts, &dir, &certificates)?;
            deployment.warm_up(plan);
            Ok(deployment)
        });
        Ok(Self {
            plan,
            deployments: deployments.into_iter().collect::<Result<_, _>>()?,
            _certificates: certificates,
            _disk: disk,
            _dir: dir,
            _lab: lab,
        })
    }

    /// Runs the plan, and returns the groups' results on the server under test and on Apache.
    pub(super) fn run(&self, number: usize) -> [Vec<Measures>; 2] {
        let plan = self.plan;
        let subtree = Subtree { plan, run: number };
        on_both_sides(|side| self.deployments[side].create(subtree));
        let results = on_both_sides(|side| {
            let deployment = &self.deployments[side];
            let slow_down = || {
                deployment
                    .sync
                    .set_duration(Duration::from_millis(plan.sync_ms))
            };
            let duration = Duration::from_millis(plan.duration_ms);
            run(deployment, subtree, duration, slow_down)
        });
        let has_worked = results[1].iter().any(|group| group.operations > 0);
        assert!(has_worked, "Apache completed nothing: {:?}", results[1]);
        results
    }

    /// Describes the measured sync times of the last run.
    pub(super) fn measure_conditions(&self) -> String {
        let syncs = self.deployments.iter().map(|deployment| {
            let mut client = deployment.open_session(Member::Leader);
            // The plan may have no writes.
            client
                .try_call(request::close_session())
                .expect("close a session");
            deployment.sync.median_duration()
        });
        format!("measured syncs: {:.1?}", Vec::from_iter(syncs))
    }
}

fn on_both_sides<T: Send>(action: impl Fn(usize) -> T + Sync) -> [T; 2] {
    thread::scope(|scope| {
        let second = scope.spawn(|| action(1));
        [action(0), second.join().expect("Apache's side succeeds")]
    })
}

fn conditions(link: Link) -> LinkConditions {
    LinkConditions {
        delay: Duration::from_millis(link.round_trip_ms) / 2,
        loss: 0.0,
        megabits: link.megabits,
    }
}

fn fix_socket_buffers(host: &HostNamespace, bytes: usize) {
    let script = format!(
        "cd /proc/sys/net/ipv4 && echo 4096 {bytes} {bytes} >tcp_wmem && echo 4096 {bytes} {bytes} >tcp_rmem"
    );
    assert_succeeds(host.command().args(["sh", "-c", &script]));
}

/// The servers of one implementation.
pub(super) struct Deployment {
    /// The client addresses of the leader, the followers and the observers, in that order.
    addresses: Vec<SocketAddr>,
    voters: usize,
    tls: Arc<ClientConfig>,
    client_buffer_bytes: Option<usize>,
    sync: SlowSync,
    _standalone: Option<Server>,
    _ensemble: Ensemble,
}

impl Deployment {
    fn start(
        plan: &Plan,
        kind: ServerKind,
        hosts: &[HostNamespace],
        dir: &Path,
        certificates: &TestCertificates,
    ) -> Result<Self, SkipReason> {
        let builder = EnsembleBuilder::with_voters(&vec![kind; plan.voters])
            .with_observers(&vec![kind; plan.observers])
            .with_sample_timing()
            .with_namespaces(hosts.to_vec())
            .client_ports(ClientPorts::InClientPortKey);
        let mut ensemble = with_tls(builder, plan, certificates).write_configs(dir);
        let sync = SlowSync::new(dir)?;
        for sid in ensemble.server_ids() {
            ensemble.update_setup(sid, |setup| sync.preload(setup));
        }
        let mut standalone = None;
        let mut members = vec![1];
        if plan.voters == 1 {
            let setup = ensemble.member_setup(1).clone();
            standalone = Some(setup.without_config("server.1").start()?);
        } else {
            ensemble.start_all()?;
            members = [vec![ensemble.wait_for_leader()], ensemble.learner_ids()].concat();
        }
        Ok(Self {
            addresses: Vec::from_iter(members.iter().map(|&sid| ensemble.client_address(sid))),
            voters: plan.voters,
            tls: certificates.build_client_config(None),
            client_buffer_bytes: plan.client_buffer_bytes,
            sync,
            _standalone: standalone,
            _ensemble: ensemble,
        })
    }

    fn address(&self, member: Member) -> SocketAddr {
        let index = match member {
            Member::Leader => 0,
            Member::FirstFollower => 1,
            Member::SecondFollower => 2,
            Member::Observer => self.voters,
        };
        let address = self.addresses.get(index);
        *address.unwrap_or_else(|| panic!("the plan has no {member:?}"))
    }

    /// Opens a connection for a client of `group`.
    pub(super) fn connect(&self, group: &Group) -> io::Result<Transport> {
        let mut address = self.address(group.member);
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
    fn create(&self, subtree: Subtree<'_>) {
        self.sync.set_duration(Duration::ZERO);
        let created = self
            .open_session(Member::Leader)
            .pipeline(subtree.creations());
        created.expect("create the znodes");
    }

    fn warm_up(&self, plan: &Plan) {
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
        for group in &mut plan.groups {
            group.clients = group.clients.min(MAX_REHEARSING_CLIENTS);
        }
        let subtree = Subtree { plan, run: 0 };
        self.create(subtree);
        run(self, subtree, REHEARSAL, || ());
    }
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
