//! One round of a staged fault: three members with the sample timing, and real clients.

use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use compat_tests::cluster_command::{cluster, column, config_path, connect, plan};
use compat_tests::ensemble::{Ensemble, HostNamespace, ServerId, wait_for};
use compat_tests::programs::{
    ClientProgram, assert_succeeds, driver_source_path, java_command, kazoo_command,
};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::{cache, jvm};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// The three members, and a host for clients.
pub(super) const HOSTS_PER_ROUND: usize = 4;
pub(super) const CLIENT_HOST: usize = 4;

const SESSION_TIMEOUT_MS: &str = "12000";
const RUN_TIMEOUT: Duration = Duration::from_secs(900);

/// Held while processes start, so that concurrent rounds do not starve each other.
static STARTING: Mutex<()> = Mutex::new(());

pub(super) struct Round {
    pub(super) ensemble: Ensemble,
    pub(super) leader: ServerId,
    /// The member that is asked. It is never the target of a fault.
    pub(super) follower: ServerId,
    hosts: Vec<HostNamespace>,
}

/// A client process with one session.
pub(super) struct Holder {
    pub(super) library: &'static str,
    pub(super) session: String,
    pub(super) program: ClientProgram,
    pid: Pid,
}

impl Holder {
    pub(super) fn send_signal(&self, signal: Signal) {
        kill_process(self.pid, signal).expect("signal the client");
    }
}

impl Round {
    pub(super) fn start(hosts: &[HostNamespace]) -> Result<Self, SkipReason> {
        let _turn = STARTING.lock();
        let plan = plan(&[ServerKind::Oxkeeper; 3]).with_sample_timing();
        let ensemble = plan.with_namespaces(hosts[..3].to_vec()).start()?;
        let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
        connect(ensemble.client_address(leader)).create("/data", b"", 0);
        ensemble.wait_for_same_zxid();
        Ok(Self {
            ensemble,
            leader,
            follower,
            hosts: hosts.to_vec(),
        })
    }

    /// Starts the Java client and kazoo on a host, numbered from 1.
    pub(super) fn start_holders(
        &self,
        host: usize,
        servers: &str,
    ) -> Result<[Holder; 2], SkipReason> {
        let _turn = STARTING.lock();
        let (jars, source) = (
            cache::reference_class_path()?,
            driver_source_path("java/src/HoldSession.java"),
        );
        let classes = jvm::compile_once(&["--release", "11", "-cp", &jars], &[source])?;
        let java = java_command(
            RUN_TIMEOUT,
            &format!("{jars}:{}", classes.display()),
            "HoldSession",
        );
        let kazoo = kazoo_command(RUN_TIMEOUT, "hold_session.py")?;
        Ok([("Java", java), ("kazoo", kazoo)].map(|(library, inner)| {
            let mut command = self.command_on(host);
            command.arg(inner.get_program()).args(inner.get_args());
            let (program, lines) =
                ClientProgram::start(command.args([servers, SESSION_TIMEOUT_MS]));
            let line = lines
                .iter()
                .find(|line| line.starts_with("@ "))
                .expect("the client connects");
            let (pid, session) = line[2..].split_once(' ').expect("two fields");
            let pid = pid
                .parse()
                .ok()
                .and_then(Pid::from_raw)
                .expect("a process ID");
            Holder {
                library,
                session: session.to_owned(),
                program,
                pid,
            }
        }))
    }

    /// Drops all packets between a host and the other members.
    pub(super) fn isolate(&self, host: usize) {
        for member in (1..=3).filter(|member| *member != host) {
            for (from, to) in [(host, member), (member, host)] {
                let rules = format!(
                    "add table ip cut; add chain ip cut in {{ type filter hook input priority 0; }}; \
                     add rule ip cut in ip saddr {} drop",
                    self.hosts[from - 1].host
                );
                assert_succeeds(self.command_on(to).args(["nft", &rules]));
            }
        }
    }

    pub(super) fn reconnect_members(&self) {
        for member in 1..=3 {
            assert_succeeds(self.command_on(member).args(["nft", "delete table ip cut"]));
        }
    }

    fn command_on(&self, host: usize) -> Command {
        self.hosts[host - 1].command()
    }

    /// Runs a cluster command through the follower.
    pub(super) fn ask(&self, command: &str, arguments: &[&str]) -> Value {
        let config = config_path(self.ensemble.home_dir(self.follower));
        cluster(&[&[command, &config, "--json"], arguments].concat()).json()
    }

    /// Waits until a session's timeline has an event of each of these kinds.
    pub(super) fn wait_for_events(&self, holder: &Holder, kinds: &[&str]) -> Value {
        wait_for(&format!("{kinds:?} of {}", holder.session), || {
            let timeline = self.ask("events", &["--session", &holder.session]);
            let found = column(&timeline["events"], "kind");
            let found = found.as_array()?;
            kinds
                .iter()
                .all(|kind| found.iter().any(|found| found == kind))
                .then_some(timeline)
        })
    }

    /// Waits for a line in any running member's log, which costs less than polling with a command.
    pub(super) fn wait_for_log(&self, text: &str) {
        let members = self.ensemble.active_members();
        wait_for(text, || {
            members
                .iter()
                .find(|sid| self.ensemble.read_log(**sid).contains(text))
        });
    }
}
