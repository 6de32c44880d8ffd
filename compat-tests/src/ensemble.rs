//! An ensemble on loopback whose voters and observers can each be Oxkeeper or Apache ZooKeeper.
//!
//! Server IDs start at 1, with observers after the voters. A member keeps its directory, ports and
//! configuration for the lifetime of the ensemble, so it can be stopped, killed, paused, and
//! restarted as another implementation on the same data.
//!
//! Invariant: every wait either succeeds or panics and prints the logs.

mod pinger;
mod plan;
mod state;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::str::FromStr;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

pub use ox_launch::{WAIT_TIMEOUT as ENSEMBLE_TIMEOUT, wait_for};
pub(crate) use pinger::Pinger;
pub use plan::{ClientPorts, EnsembleBuilder, HostNamespace};
pub use state::{ConvergedEnsembleState, MemberState};

use crate::faults::network::VirtualNetwork;
use crate::mntr::parse_mntr_metric;
use crate::output::Capture as _;
use crate::ports::MemberPorts;
use crate::programs::oxkeeper_command;
use crate::server::{Server, ServerKind, ServerSetup, StartupFailure};
use crate::suite::SkipReason;
use crate::tree::{self, ZnodeState};
use crate::wire::{Client, create_request_body, op, set_data_body};

/// A server ID.
pub type ServerId = usize;

/// The role that a serving member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are ZooKeeper's")]
pub enum MemberRole {
    Leader,
    Follower,
    Observer,
}

#[derive(Debug)]
pub struct Ensemble {
    members: Vec<EnsembleMember>,
    base_dir: PathBuf,
    /// Whether the test changes the files of running members.
    expects_files_alarm: bool,
    // These fields are last, so that they are removed after the servers have been killed.
    network: Option<VirtualNetwork>,
    temp_dir: Option<TempDir>,
}

#[derive(Debug)]
struct EnsembleMember {
    kind: ServerKind,
    /// The value of the member's `server.N` line.
    line: String,
    setup: ServerSetup,
    ports: MemberPorts,
    server: Option<Server>,
    paused: bool,
    runs: usize,
}

impl Ensemble {
    /// Returns a path beside the members' directories.
    pub fn scratch_path(&self, name: &str) -> PathBuf {
        self.base_dir.join(name)
    }

    /// Keeps the members' files and logs after the test, and returns their directory.
    pub fn keep_files(&mut self) -> &Path {
        if let Some(dir) = &mut self.temp_dir {
            dir.disable_cleanup(true);
        }
        &self.base_dir
    }

    /// Declares that the test changes the files of running members. Otherwise, a files alarm in any
    /// member's log fails the test when the ensemble is dropped.
    pub fn expect_files_alarm(&mut self) {
        self.expects_files_alarm = true;
    }

    /// Returns the first files alarm in the logs of all runs.
    fn find_files_alarm(&self) -> Option<String> {
        let homes = self.members.iter().map(|member| member.setup.home_dir());
        let files = homes.flat_map(fs::read_dir).flatten().flatten();
        let mut logs = files.map(|file| file.path()).filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with("server") && name.ends_with(".log") && path.is_file()
        });
        logs.find_map(|path| {
            let lines = BufReader::new(fs::File::open(path).ok()?).split(b'\n');
            let mut lines = lines.map_while(Result::ok).map(String::from_utf8);
            lines.find_map(|line| line.ok().filter(|line| line.contains(FILES_ALARM_MESSAGE)))
        })
    }

    /// Returns the network that [`EnsembleBuilder::build_on_network`] has created.
    #[track_caller]
    pub fn network(&self) -> &VirtualNetwork {
        self.network.as_ref().expect("the ensemble has a network")
    }

    /// Returns all server IDs.
    pub fn server_ids(&self) -> Vec<ServerId> {
        (1..=self.members.len()).collect()
    }

    /// Returns the members that are running and not paused.
    pub fn active_members(&self) -> Vec<ServerId> {
        let active =
            |sid: &ServerId| self.member(*sid).server.is_some() && !self.member(*sid).paused;
        self.server_ids().into_iter().filter(active).collect()
    }

    /// Returns the client address of a member, even if it is not running.
    pub fn client_address(&self, sid: ServerId) -> SocketAddr {
        self.member(sid).ports.client_address()
    }

    /// Returns the client addresses of all members, in the order of their IDs.
    pub fn client_addresses(&self) -> Vec<SocketAddr> {
        self.members
            .iter()
            .map(|member| member.ports.client_address())
            .collect()
    }

    /// Returns the connect string with all client addresses.
    pub fn connect_string(&self) -> String {
        let texts: Vec<String> = self
            .client_addresses()
            .iter()
            .map(ToString::to_string)
            .collect();
        texts.join(",")
    }

    /// Returns the value of a member's `server.N` line.
    pub fn server_line(&self, sid: ServerId) -> &str {
        &self.member(sid).line
    }

    /// Returns the directory that contains a member's configuration.
    pub fn home_dir(&self, sid: ServerId) -> &Path {
        self.member(sid).setup.home_dir()
    }

    /// Returns the configuration for a member's next start.
    pub fn member_setup(&self, sid: ServerId) -> &ServerSetup {
        &self.member(sid).setup
    }

    /// Returns whether a member has been started and its process has not exited.
    pub fn is_running(&mut self, sid: ServerId) -> bool {
        let server = self.member_mut(sid).server.as_mut();
        server.is_some_and(|server| server.is_running())
    }

    /// Returns the implementation that a member runs, or last ran.
    pub fn server_kind(&self, sid: ServerId) -> ServerKind {
        self.member(sid).kind
    }

    /// Returns whether the requests of both members reach the leader over the same connection. This
    /// is the case for a follower and the observers that use it as their observer master. The
    /// result is reliable only if the ensemble has a single follower.
    #[track_caller]
    pub fn share_leader_connection(&self, first: ServerId, second: ServerId) -> bool {
        let is_served_there = self
            .member(first)
            .setup
            .config_value("observerMasterPort")
            .is_some();
        let leader = self.wait_for_leader();
        is_served_there && first != second && first != leader && second != leader
    }

    /// Returns the directory that holds a member's snapshots. It also holds the transaction logs,
    /// unless `dataLogDir` is set.
    pub fn data_dir(&self, sid: ServerId) -> PathBuf {
        self.member(sid).setup.snapshot_dir()
    }

    /// Returns the bytes that the files in all members' [`Self::data_dir`] occupy.
    pub fn disk_usage(&self) -> u64 {
        fn measure(path: &Path) -> u64 {
            match fs::read_dir(path) {
                Ok(entries) => entries.flatten().map(|entry| measure(&entry.path())).sum(),
                Err(_) => path.metadata().map_or(0, |file| file.blocks() * 512),
            }
        }
        let members = self.server_ids().into_iter();
        members.map(|sid| measure(&self.data_dir(sid))).sum()
    }

    /// Returns a member's log output since its last start.
    #[track_caller]
    pub fn read_log(&self, sid: ServerId) -> String {
        self.running_server(sid).read_log()
    }

    /// Waits until a member has logged `text` since its last start, and returns that log.
    #[track_caller]
    pub fn wait_for_log(&self, sid: ServerId, text: &str) -> String {
        self.running_server(sid).wait_for_log(text)
    }

    /// Starts a member without waiting for it to begin serving.
    #[track_caller]
    pub fn start(&mut self, sid: ServerId) -> Result<(), SkipReason> {
        let member = self.member_mut(sid);
        assert!(member.server.is_none(), "server {sid} is already running");
        let log = member.setup.home_dir().join("server.log");
        if log.exists() {
            let kept = log.with_file_name(format!("server-{}.log", member.runs));
            fs::rename(&log, kept).expect("rename the file");
        }
        member.server = Some(member.setup.spawn()?);
        member.runs += 1;
        Ok(())
    }

    /// Changes a member's configuration for subsequent starts.
    pub fn update_setup(&mut self, sid: ServerId, change: impl FnOnce(ServerSetup) -> ServerSetup) {
        let member = self.member_mut(sid);
        member.setup = change(member.setup.clone());
    }

    /// Returns a member's election and quorum ports.
    pub fn peer_ports(&self, sid: ServerId) -> (u16, u16) {
        let ports = &self.member(sid).ports;
        (ports.election, ports.quorum)
    }

    /// Starts a member that must fail at startup, and returns its exit code and log.
    #[track_caller]
    pub fn start_expecting_failure(&mut self, sid: ServerId) -> Result<StartupFailure, SkipReason> {
        match self.member(sid).setup.try_start()? {
            Ok(server) => panic!("server {sid} started unexpectedly:\n{}", server.read_log()),
            Err(refused) => Ok(refused),
        }
    }

    /// Runs `oxkeeper repair-from-peers` on a member's `dataDir`.
    #[track_caller]
    pub fn request_repair(&self, sid: ServerId) {
        let mut command = std::process::Command::new(crate::server::oxkeeper_binary());
        command
            .arg("repair-from-peers")
            .args(self.member_setup(sid).config_value("dataDir"));
        command.capture().expect_success();
    }

    /// Starts a member with the given command-line options for `oxkeeper serve`.
    #[track_caller]
    pub fn start_with_options(
        &mut self,
        sid: ServerId,
        options: &[&str],
    ) -> Result<(), SkipReason> {
        let member = self.member_mut(sid);
        let plain = member.setup.clone();
        member.setup = plain.clone().with_options(options);
        let started = self.start(sid);
        self.member_mut(sid).setup = plain;
        started
    }

    /// Starts a member like [`Self::start`], but under the wrapper command `args`. Later starts do
    /// not use the wrapper.
    #[track_caller]
    pub fn start_with_wrapper(&mut self, sid: ServerId, args: &[&str]) -> Result<(), SkipReason> {
        let member = self.member_mut(sid);
        let plain = member.setup.clone();
        member.setup = plain.clone().with_wrapper(args);
        let started = self.start(sid);
        self.member_mut(sid).setup = plain;
        started
    }

    /// Starts a member with a different server implementation, keeping its existing data.
    #[track_caller]
    pub fn start_as(&mut self, sid: ServerId, kind: ServerKind) -> Result<(), SkipReason> {
        self.set_kind(sid, kind);
        self.start(sid)
    }

    /// Sets a member's implementation for subsequent starts.
    pub fn set_kind(&mut self, sid: ServerId, kind: ServerKind) {
        let member = self.member_mut(sid);
        member.kind = kind;
        member.setup = member.setup.clone().with_kind(kind);
    }

    /// Sets a key in a member's zoo.cfg. The change takes effect when the member is next started.
    pub fn set_config_value(&mut self, sid: ServerId, key: &str, value: &str) {
        let member = self.member_mut(sid);
        member.setup = member.setup.clone().with_config(key, value);
    }

    /// Sets a key in every member's zoo.cfg, for its next start.
    pub fn set_config_on_all(&mut self, key: &str, value: &str) {
        for sid in self.server_ids() {
            self.set_config_value(sid, key, value);
        }
    }

    /// Sets each member's `dataLogDir` to `logs` in its home directory.
    pub fn use_separate_log_dirs(&mut self) {
        for sid in self.server_ids() {
            let logs = self.home_dir(sid).join("logs");
            self.set_config_value(sid, "dataLogDir", &logs.to_string_lossy());
        }
    }

    /// Starts all stopped members, and waits until all are serving.
    #[track_caller]
    pub fn start_all(&mut self) -> Result<(), SkipReason> {
        for sid in self.server_ids() {
            if self.member(sid).server.is_none() {
                self.start(sid)?;
            }
        }
        self.wait_until_all_serving();
        Ok(())
    }

    /// Stops a member with SIGTERM, and asserts a clean shutdown.
    #[track_caller]
    pub fn stop(&mut self, sid: ServerId) {
        self.take_server(sid).terminate();
    }

    /// Stops all active members in the order of their IDs.
    #[track_caller]
    pub fn stop_all(&mut self) {
        for sid in self.active_members() {
            self.stop(sid);
        }
    }

    /// Returns the server process of a running member.
    #[track_caller]
    pub fn server(&self, sid: ServerId) -> &Server {
        self.running_server(sid)
    }

    /// Waits for a member to exit. Returns its status and log.
    #[track_caller]
    pub fn wait_for_exit(&mut self, sid: ServerId) -> (ExitStatus, String) {
        let (status, log) = self.wait_or_kill(sid, ENSEMBLE_TIMEOUT);
        let status = status.unwrap_or_else(|| panic!("server {sid} did not exit:\n{log}"));
        (status, log)
    }

    /// Waits for a member to exit, and kills it on timeout. Returns its exit status, or `None` if
    /// it had to be killed, and its log.
    #[track_caller]
    pub fn wait_or_kill(
        &mut self,
        sid: ServerId,
        time_limit: Duration,
    ) -> (Option<ExitStatus>, String) {
        self.take_server(sid).wait_for_exit(time_limit)
    }

    /// Sends SIGKILL to a member, even if it is paused.
    #[track_caller]
    pub fn kill(&mut self, sid: ServerId) {
        self.take_server(sid).kill();
    }

    /// Pauses a member with SIGSTOP. Its connections stay open.
    #[track_caller]
    pub fn pause(&mut self, sid: ServerId) {
        let server = self.running_server(sid);
        server.send_signal(Signal::STOP);
        // The thread list can miss threads that are starting or exiting, so it is read twice.
        wait_for("all threads stopped", || {
            (server.is_stopped() && server.is_stopped()).then_some(())
        });
        self.member_mut(sid).paused = true;
    }

    /// Resumes a member with SIGCONT.
    #[track_caller]
    pub fn resume(&mut self, sid: ServerId) {
        self.running_server(sid).send_signal(Signal::CONT);
        self.member_mut(sid).paused = false;
    }

    /// Returns a member's response to a four-letter word, or an empty string if there is none.
    #[track_caller]
    pub fn send_four_letter_word(&self, sid: ServerId, word: &str) -> String {
        let server = self.running_server(sid);
        if self.member(sid).paused {
            return String::new();
        }
        server.probe_four_letter_word(word).unwrap_or_default()
    }

    /// Returns a metric of a member, or `None` if it does not report it. `name` omits the prefix `zk_`.
    /// While the member is not serving, its data state and cluster ID come from the cluster status.
    #[track_caller]
    pub fn metric<T: FromStr>(&self, sid: ServerId, name: &str) -> Option<T> {
        let mntr = self.send_four_letter_word(sid, "mntr");
        parse_mntr_metric(&mntr, name).or_else(|| {
            let field = match name {
                _ if !mntr.contains("not currently serving") => return None,
                "data_state" => "state",
                "data_state_reason" => "reason",
                "cluster_id" => "cluster_id",
                _ => return None,
            };
            self.query_own_status(sid)?["data_state"][field]
                .as_str()?
                .parse()
                .ok()
        })
    }

    /// Returns a member's own entry in `cluster status --json`.
    fn query_own_status(&self, sid: ServerId) -> Option<serde_json::Value> {
        let address = self.client_address(sid).to_string();
        let output = oxkeeper_command(&["cluster", "status", &address, "--json", "--data-dir"])
            .arg(self.data_dir(sid).parent()?)
            .capture();
        let status: serde_json::Value = serde_json::from_str(&output.stdout).ok()?;
        let mut members = status["members"].as_array()?.iter();
        members.find(|member| member["id"] == sid).cloned()
    }

    /// Returns the role that a member reports, or `None` if it is not serving or is read-only.
    #[track_caller]
    pub fn query_role(&self, sid: ServerId) -> Option<MemberRole> {
        let text = self.send_four_letter_word(sid, "srvr");
        Some(match ox_launch::parse_mode(&text)? {
            "leader" => MemberRole::Leader,
            "follower" => MemberRole::Follower,
            "observer" => MemberRole::Observer,
            "read-only" => return None,
            other => panic!("server {sid} reports the unknown mode {other}"),
        })
    }

    /// Waits until a member is serving, and returns its role.
    #[track_caller]
    pub fn wait_until_serving(&mut self, sid: ServerId) -> MemberRole {
        wait_for(&format!("server {sid} to serve"), || {
            self.query_role(sid).or_else(|| {
                self.check_alive(sid);
                None
            })
        })
    }

    /// Waits until all active members are serving at the same time, under one leader. A joining
    /// member can trigger an election among the others.
    #[track_caller]
    pub fn wait_until_all_serving(&mut self) {
        let active = self.active_members();
        wait_for("all members to serve at the same time", || {
            for &sid in &active {
                self.wait_until_serving(sid);
            }
            self.is_serving_under_one_leader().then_some(())
        });
    }

    /// Returns whether all active members are serving and exactly one of them leads. A member keeps
    /// reporting its old role until it notices that the leader has exited or was replaced.
    #[track_caller]
    fn is_serving_under_one_leader(&self) -> bool {
        let active = self.active_members().into_iter();
        let roles: Vec<_> = active.map(|sid| self.query_role(sid)).collect();
        let leaders = roles.iter().filter(|it| **it == Some(MemberRole::Leader));
        !roles.contains(&None) && leaders.count() == 1
    }

    /// Waits until a leader is elected, and returns its server ID.
    #[track_caller]
    pub fn wait_for_leader(&self) -> ServerId {
        wait_for("a leader", || self.find_leader())
    }

    /// Returns an active member that reports itself as the leader.
    #[track_caller]
    pub fn find_leader(&self) -> Option<ServerId> {
        let mut active = self.active_members().into_iter();
        active.find(|sid| self.query_role(*sid) == Some(MemberRole::Leader))
    }

    /// Returns the IDs of all active members except the leader: followers first, then observers.
    #[track_caller]
    pub fn learner_ids(&self) -> Vec<ServerId> {
        let leader = self.wait_for_leader();
        let mut learners = self.active_members();
        learners.retain(|sid| *sid != leader);
        learners
    }

    /// Returns the last zxid that a member has processed, or `None` if it is not serving.
    #[track_caller]
    pub fn last_zxid(&self, sid: ServerId) -> Option<i64> {
        ox_launch::parse_zxid(&self.send_four_letter_word(sid, "srvr"))
    }

    /// Waits until every member has stored the cluster ID.
    #[track_caller]
    pub fn wait_for_cluster_id(&self) {
        for sid in self.server_ids() {
            wait_for_stored_cluster_id(&self.data_dir(sid));
        }
    }

    /// Waits until each running Oxkeeper member has recorded that all running members have joined.
    #[track_caller]
    pub fn wait_for_joined_voters(&self) {
        let running = self.active_members();
        let ids = Vec::from_iter(running.iter().map(ToString::to_string)).join(" ");
        let line = format!("\njoined_voters={ids}\n");
        for sid in running {
            let path = self.data_dir(sid).join("oxkeeper.meta");
            if self.server_kind(sid) == ServerKind::Oxkeeper {
                wait_for("the joined voters", || {
                    fs::read_to_string(&path)
                        .ok()
                        .filter(|text| text.contains(&line))
                });
            }
        }
    }

    /// Waits until all active members have the same last zxid. There must be no concurrent writes.
    #[track_caller]
    pub fn wait_for_same_zxid(&self) -> i64 {
        wait_for("the same zxid everywhere", || {
            let mut zxids = self
                .active_members()
                .into_iter()
                .map(|sid| self.last_zxid(sid));
            let first = zxids.next()??;
            zxids.all(|zxid| zxid == Some(first)).then_some(first)
        })
    }

    /// Asserts that all active members have the same paths, data, stats and ACLs, and the same
    /// digest at a recent zxid. Returns that state.
    #[track_caller]
    pub fn assert_members_consistent(&self) -> ConvergedEnsembleState {
        wait_for("all members to serve", || {
            self.is_serving_under_one_leader().then_some(())
        });
        let pinger = Pinger::start(self);
        self.write_until_digest_is_recorded();
        let zxid = self.wait_for_same_zxid();
        let mut digests: Option<(ServerId, i64)> = None;
        let mut trees: Option<(ServerId, BTreeMap<String, ZnodeState>)> = None;
        for sid in self.active_members() {
            let digest = self.digest_at_zxid(sid, zxid / DIGEST_INTERVAL * DIGEST_INTERVAL);
            let (first, expected) = digests.get_or_insert((sid, digest));
            assert_eq!(
                digest, *expected,
                "digests of server {sid} and {first} differ"
            );

            let mut client = Client::connect(self.client_address(sid));
            let mut tree = tree::read(&mut client);
            client.close();
            // Each server writes this znode locally at startup.
            if let Some(node) = tree.get_mut("/zookeeper/config") {
                node.stat.mtime = 0;
            }
            match &trees {
                None => trees = Some((sid, tree)),
                Some((first, expected)) => {
                    tree::assert_trees_equal(
                        &format!("server {sid} against {first}"),
                        &tree,
                        expected,
                    );
                }
            }
        }
        drop(pinger);
        for sid in self.active_members() {
            let mismatch = find_digest_mismatch(self.server_kind(sid), &self.read_log(sid));
            assert!(
                mismatch.is_none(),
                "server {sid}: {}",
                mismatch.unwrap_or_default()
            );
        }
        let members_state = self.active_members().into_iter().map(|sid| MemberState {
            sid,
            kind: self.server_kind(sid),
            data: self.data_dir(sid),
            digests: self.recent_digests(sid),
        });
        ConvergedEnsembleState {
            nodes: trees.expect("at least one member is active").1,
            applied: self.wait_for_same_zxid(),
            members_state: members_state.collect(),
        }
    }

    /// Sends writes until the zxid passes a multiple of `DIGEST_INTERVAL`, so that every server
    /// records its tree digest.
    fn write_until_digest_is_recorded(&self) {
        let mut client = Client::connect(self.client_address(self.wait_for_leader()));
        let path = "/pass-a-digest";
        let reply = client.call(op::CREATE, &create_request_body(path, b"", 0));
        assert!([0, -110].contains(&reply.error), "create {path}");
        let set = set_data_body(path, b"", -1);
        let mut zxid = reply.zxid;
        // Keep one more request in flight, because 3.8.0 may delay a response until the next
        // commit.
        client.send(op::SET_DATA, &set);
        while zxid % DIGEST_INTERVAL != 0 {
            client.send(op::SET_DATA, &set);
            let reply = client.receive_reply().expect("receive a reply");
            assert_eq!(reply.error, 0, "set {path}");
            zxid = reply.zxid;
        }
        client.close();
    }

    /// Returns the digest that a member has recorded for a zxid.
    #[track_caller]
    fn digest_at_zxid(&self, sid: ServerId, zxid: i64) -> i64 {
        let digests = self.recent_digests(sid);
        let digest = digests.get(&zxid);
        *digest.unwrap_or_else(|| panic!("server {sid}: no {zxid:#x} in {digests:x?}"))
    }

    /// Returns the digests that a member has recorded recently, by zxid, from its four-letter word
    /// `hash`.
    #[track_caller]
    pub fn recent_digests(&self, sid: ServerId) -> BTreeMap<i64, i64> {
        let text = self.running_server(sid).four_letter_word("hash");
        let text = text.expect("receive the hash response");
        let digest = |line: &str| {
            let (zxid, digest) = line.split_once(": ")?;
            let zxid = i64::from_str_radix(zxid.trim(), 16).ok()?;
            Some((zxid, digest.trim().parse().ok()?))
        };
        text.lines().filter_map(digest).collect()
    }

    /// Panics with the log if a member has exited unexpectedly.
    #[track_caller]
    fn check_alive(&mut self, sid: ServerId) {
        let server = self.member_mut(sid).server.as_mut();
        let server = server.unwrap_or_else(|| panic!("server {sid} does not run"));
        assert!(server.is_running(), "server {sid} exited unexpectedly");
    }

    fn take_server(&mut self, sid: ServerId) -> Server {
        let member = self.member_mut(sid);
        member.paused = false;
        let server = member.server.take();
        server.unwrap_or_else(|| panic!("server {sid} does not run"))
    }

    fn running_server(&self, sid: ServerId) -> &Server {
        let server = self.member(sid).server.as_ref();
        server.unwrap_or_else(|| panic!("server {sid} does not run"))
    }

    fn member(&self, sid: ServerId) -> &EnsembleMember {
        &self.members[sid - 1]
    }

    fn member_mut(&mut self, sid: ServerId) -> &mut EnsembleMember {
        &mut self.members[sid - 1]
    }
}

/// The number of zxids between the tree digests that a server records
/// (DataTree.DIGEST_LOG_INTERVAL).
pub const DIGEST_INTERVAL: i64 = 128;

/// Returns the log line of a digest mismatch. For Apache, only a mismatch that occurred while it
/// was serving counts, because it also logs one when it replays transactions that a fuzzy snapshot
/// already contains.
///
/// After a SNAP sync, Apache starts serving before it has applied all transactions that the
/// snapshot contains (quorum.md 4.3). In that case, only a comparison of the trees and digests is
/// conclusive.
fn find_digest_mismatch(kind: ServerKind, log: &str) -> Option<String> {
    let mut serving = kind == ServerKind::Oxkeeper;
    let mut is_fuzzy = false;
    for line in log.lines() {
        is_fuzzy |= line.contains("Getting a snapshot from leader");
        if let Some((_, state)) = line.split_once("Peer state changed: ") {
            is_fuzzy &= !state.starts_with("looking");
            serving = state.ends_with("broadcast") && !is_fuzzy;
        }
        if serving && line.contains(DIGEST_MISMATCH_MESSAGE) {
            return Some(line.to_owned());
        }
    }
    None
}

/// The message that both implementations log for a digest mismatch.
pub const DIGEST_MISMATCH_MESSAGE: &str = "Digests are not matching";

/// The message that Oxkeeper logs when a file that a restart needs is lost.
pub const FILES_ALARM_MESSAGE: &str = "files alarm raised";

impl Drop for Ensemble {
    /// Prints the logs of the stopped members if the test has failed. Running ones print their own.
    /// Otherwise, checks that no member has raised a false files alarm.
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in self.members.iter().filter(|it| it.server.is_none()) {
                ox_launch::print_log_tail(&member.setup.home_dir().join("server.log"));
            }
        } else if !self.expects_files_alarm
            && let Some(line) = self.find_files_alarm()
        {
            panic!("false alarm: {line}");
        }
    }
}

/// Waits until the metadata in a `version-2` directory has an assigned cluster ID.
#[track_caller]
pub fn wait_for_stored_cluster_id(dir: &Path) {
    wait_for("the cluster ID", || {
        let metadata = fs::read_to_string(dir.join("oxkeeper.meta")).ok()?;
        (!metadata.contains("\ncluster=0000000000000000 ")).then_some(())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apache_digest_mismatch_counts_only_while_serving() {
        let apache = ServerKind::reference();
        let loaded =
            "ERROR Digests are not matching. Value is Zxid. Value:7; stored 0x1, the tree has 0x2";
        assert!(find_digest_mismatch(ServerKind::Oxkeeper, loaded).is_some());
        let applied =
            "ERROR Digests are not matching. Value is Zxid. Expected 0x1, the tree has 0x2";
        assert!(find_digest_mismatch(ServerKind::Oxkeeper, applied).is_some());
        let java = "Digests are not matching. Value is Zxid. Value:7";
        assert_eq!(find_digest_mismatch(apache, java), None);
        let serving = format!("Peer state changed: leading - broadcast\n{java}");
        assert_eq!(
            find_digest_mismatch(apache, &serving).as_deref(),
            Some(java)
        );
        let state = "Getting a snapshot from leader";
        assert_eq!(
            find_digest_mismatch(apache, &format!("{state}\n{serving}")),
            None
        );
        let later = format!("{state}\nPeer state changed: looking\n{serving}");
        assert!(find_digest_mismatch(apache, &later).is_some());
        assert!(
            find_digest_mismatch(ServerKind::Oxkeeper, &format!("{state}\n{applied}")).is_some()
        );
    }
}
