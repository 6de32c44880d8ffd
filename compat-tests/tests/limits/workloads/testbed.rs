//! Deploys a plan twice behind one packet router: on the server under test, and on Apache ZooKeeper.
//!
//! Both run at the same time, and keep their files in memory, so that other processes on the machine
//! affect them alike. Only members with a memory limit use the disk, because a tmpfs counts as memory.

use std::thread;
use std::time::Duration;

use compat_tests::ensemble::{HostNamespace, ServerId};
use compat_tests::faults::disk::Tmpfs;
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::Lab;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, allow_connections};
use compat_tests::tls::TestCertificates;
use tempfile::TempDir;

use super::deployment::{Deployment, memory_limit_mib};
use super::plan::{Link, Plan};
use super::requests::Subtree;
use super::run::{Measures, run};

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
        let disk = Tmpfs::mount(&dir.path().join("tmpfs"), "size=4g")?;
        let certificates = TestCertificates::generate()?;
        let kinds = [ServerKind::under_test(), ServerKind::reference()];
        let deployments = on_both_sides(|side| {
            let hosts = &hosts[side * members..][..members];
            let is_confined = memory_limit_mib(plan, kinds[side]).is_some();
            let volume = if is_confined { dir.path() } else { disk.path() };
            let dir = volume.join(side.to_string());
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
            let duration = Duration::from_millis(plan.duration_ms);
            run(deployment, subtree, duration, || deployment.degrade(plan))
        });
        let has_worked = results[1].iter().any(|group| group.operations > 0);
        assert!(has_worked, "Apache completed nothing: {:?}", results[1]);
        results
    }

    /// Ends the plan's fault, if it has one, before another run.
    pub(super) fn recover(&mut self) -> Result<(), SkipReason> {
        if self.plan.fault.is_some() {
            for deployment in &mut self.deployments {
                deployment.restart_faulty_member()?;
            }
        }
        Ok(())
    }

    /// Returns the members under test that the OOM killer has killed.
    pub(super) fn oom_killed_members(&self) -> Vec<ServerId> {
        self.deployments[0].oom_killed_members()
    }

    /// Describes the measured sync times of the last run.
    pub(super) fn measure_conditions(&self) -> String {
        let syncs = self.deployments.iter().map(Deployment::measure_sync);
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
