//! Real server processes as an operator sees them, and a record of what they have acknowledged.
//!
//! Data is written in batches, each named by a letter.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::advice::{Advice, find_command};
use compat_tests::ensemble::{ClientPorts, ENSEMBLE_TIMEOUT, Ensemble, EnsembleBuilder, ServerId};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{
    Client, JuteReader, JuteWriter, Reply, create_request_body, op, path_body,
};
use rustix::process::Signal;

use super::files::{DataDirs, ZNODE_PATH_PREFIX, ZnodePaths};

/// The server IDs of the initial voting members.
pub(crate) const VOTER_IDS: [ServerId; 3] = [1, 2, 3];

/// The command that a member must suggest in its log when it refuses to serve.
pub(crate) const RECOVER_COMMAND: &str = "oxkeeper recover ";

/// The initial polling interval. The interval grows with the wait, so that polling does not slow
/// down a busy machine further.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to keep waiting for a member to start serving after it has logged that it refuses to
/// serve.
pub(crate) const REFUSAL_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The znode paths that each started member serves, by server ID. The value is `None` for a member
/// that is not serving.
pub(crate) type ServedZnodes = BTreeMap<ServerId, Option<ZnodePaths>>;

pub(crate) struct RunbookCluster {
    pub(crate) kind: ServerKind,
    pub(crate) ensemble: Ensemble,
    /// The paths of all znodes whose creation was acknowledged.
    pub(crate) acknowledged: ZnodePaths,
}

impl Drop for RunbookCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_line(format!(
                "   files and logs are in {}",
                self.ensemble.keep_files().display()
            ));
        }
    }
}

impl RunbookCluster {
    /// Configures `size` members without starting them. The first three are the voters.
    pub(crate) fn new(kind: ServerKind, size: usize, has_log_dir: bool) -> Self {
        let mut ensemble = EnsembleBuilder::with_voters(&vec![kind; size])
            .with_initial_voters(VOTER_IDS.len())
            .client_ports(ClientPorts::InClientPortKey)
            .with_config("preAllocSize", "16")
            .build();
        if has_log_dir {
            ensemble.use_separate_log_dirs();
        }
        Self {
            kind,
            ensemble,
            acknowledged: ZnodePaths::new(),
        }
    }

    pub(crate) fn data_dirs(&self, sid: ServerId) -> DataDirs {
        let setup = self.ensemble.member_setup(sid);
        let logs = setup.config_value("dataLogDir");
        DataDirs {
            data: setup.snapshot_dir(),
            logs: logs.map_or_else(
                || setup.snapshot_dir(),
                |dir| Path::new(dir).join("version-2"),
            ),
        }
    }

    /// Copies a member's directories to a backup with this name.
    pub(crate) fn back_up_member(&self, sid: ServerId, name: &str) -> DataDirs {
        let source = self.data_dirs(sid);
        let data = self.ensemble.scratch_path(&format!("{name}-{sid}/data"));
        let logs = if source.data == source.logs {
            data.clone()
        } else {
            data.with_file_name("logs")
        };
        let backup = DataDirs { data, logs };
        backup.replace_with(&source);
        backup
    }

    /// Replaces a member's `server.N` lines with those of `voters`. If `voters` is empty, the
    /// member runs standalone.
    pub(crate) fn set_voters(&mut self, sid: ServerId, voters: &[ServerId]) {
        for other in self.ensemble.server_ids() {
            let key = format!("server.{other}");
            let line = self.ensemble.server_line(other).to_owned();
            self.ensemble.update_setup(sid, |setup| {
                if voters.contains(&other) {
                    setup.with_config(&key, &line)
                } else {
                    setup.without_config(&key)
                }
            });
        }
    }

    /// Starts members together, and waits until each has loaded its data or exited.
    pub(crate) fn start(&mut self, sids: &[ServerId]) -> Result<(), SkipReason> {
        self.start_with_options(sids, &[])
    }

    pub(crate) fn start_with_options(
        &mut self,
        sids: &[ServerId],
        options: &[&str],
    ) -> Result<(), SkipReason> {
        for &sid in sids {
            self.ensemble.start_with_options(sid, options)?;
        }
        for &sid in sids {
            let is_up = self.poll(2 * ENSEMBLE_TIMEOUT, |it| {
                !it.ensemble.is_running(sid) || it.has_loaded_data(sid)
            });
            assert!(is_up, "server {sid} has not loaded its data");
        }
        Ok(())
    }

    fn has_loaded_data(&self, sid: ServerId) -> bool {
        match self.ensemble.server_kind(sid) {
            ServerKind::Oxkeeper => !self.ensemble.send_four_letter_word(sid, "ruok").is_empty(),
            // Apache opens the client port of a standalone server before it loads the data.
            ServerKind::Apache(_) => {
                self.ensemble.read_log(sid).contains("LOOKING") || self.is_serving(sid)
            }
        }
    }

    /// Starts the given members together, and waits until all started members are serving.
    #[track_caller]
    pub(crate) fn start_serving(&mut self, sids: &[ServerId]) -> Result<(), SkipReason> {
        self.start(sids)?;
        self.wait_until_serving();
        Ok(())
    }

    /// Stops the given members with SIGTERM, if they are running.
    pub(crate) fn stop(&mut self, sids: &[ServerId]) {
        let started = self.started_members(sids);
        for &sid in &started {
            if self.ensemble.is_running(sid) {
                self.ensemble.server(sid).send_signal(Signal::TERM);
            }
        }
        for sid in started {
            self.ensemble.wait_for_exit(sid);
        }
    }

    /// Kills the given members with SIGKILL, if they are running.
    pub(crate) fn kill(&mut self, sids: &[ServerId]) {
        for sid in self.started_members(sids) {
            self.ensemble.kill(sid);
        }
    }

    fn started_members(&self, sids: &[ServerId]) -> Vec<ServerId> {
        let mut started = self.ensemble.active_members();
        started.retain(|sid| sids.contains(sid));
        started
    }

    /// Restarts the given members, and waits until all started members are serving.
    #[track_caller]
    pub(crate) fn restart(&mut self, sids: &[ServerId]) -> Result<(), SkipReason> {
        self.stop(sids);
        self.start_serving(sids)
    }

    fn srvr_value(&self, sid: ServerId, key: &str) -> Option<String> {
        let text = self.ensemble.send_four_letter_word(sid, "srvr");
        let value = text.lines().find_map(|line| line.strip_prefix(key))?;
        Some(value.to_owned())
    }

    pub(crate) fn is_serving(&self, sid: ServerId) -> bool {
        self.srvr_value(sid, "Mode: ").is_some()
    }

    /// Returns the members that are serving. Followers are excluded while there is no leader.
    pub(crate) fn serving_members(&self) -> Vec<ServerId> {
        let started = self.ensemble.active_members().into_iter();
        let modes = started.filter_map(|sid| Some((sid, self.srvr_value(sid, "Mode: ")?)));
        let modes: Vec<_> = modes.collect();
        let count = |expected: &str| modes.iter().filter(|(_, mode)| mode == expected).count();
        let has_quorum = count("leader") == 1 && count("follower") > 0;
        let serving = modes.iter();
        let serving = serving.filter(|(_, mode)| has_quorum || mode == "standalone");
        serving.map(|(sid, _)| *sid).collect()
    }

    /// Waits until all started members are serving.
    #[track_caller]
    pub(crate) fn wait_until_serving(&mut self) {
        let started = self.ensemble.active_members();
        let mut serving = Vec::new();
        self.poll(ENSEMBLE_TIMEOUT, |cluster| {
            serving = cluster.serving_members();
            serving == started || started.iter().any(|&sid| !cluster.ensemble.is_running(sid))
        });
        assert_eq!(serving, started, "the members that serve");
    }

    /// Polls the cluster until `is_done` returns true or the timeout elapses. Returns `false` on
    /// timeout.
    pub(crate) fn poll(
        &mut self,
        timeout: Duration,
        mut is_done: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let start_time = Instant::now();
        while !is_done(self) {
            if timeout <= start_time.elapsed() {
                return false;
            }
            std::thread::sleep(
                (start_time.elapsed() / 6).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL),
            );
        }
        true
    }

    /// Creates a batch of 20 znodes, identified by the letter `batch`. Panics if a write fails.
    #[track_caller]
    pub(crate) fn write(&mut self, batch: char) {
        self.wait_until_serving();
        let sid = self.ensemble.active_members()[0];
        self.try_write(sid, batch, 20).expect("write a batch");
    }

    /// Sends the create requests for a batch of znodes to the given member, and waits until all
    /// serving members of its ensemble have applied them.
    pub(crate) fn try_write(&mut self, sid: ServerId, batch: char, count: usize) -> io::Result<()> {
        let mut client = self.connect(sid)?;
        let mut path = String::new();
        for number in 0..count {
            path = format!("{ZNODE_PATH_PREFIX}{batch}{number}.");
            try_call(&mut client, op::CREATE, &create_request_body(&path, b"", 0))?;
            self.acknowledged.insert(path.clone());
        }
        let zxid = try_call(&mut client, op::CLOSE_SESSION, &JuteWriter::new())?.zxid;
        if self.srvr_value(sid, "Mode: ").as_deref() == Some("standalone") {
            return Ok(());
        }
        let is_replicated = self.poll(ENSEMBLE_TIMEOUT, |cluster| {
            cluster.serving_members().into_iter().all(|sid| {
                cluster.ensemble.last_zxid(sid) >= Some(zxid)
                    && cluster.data_dirs(sid).loadable_znodes().contains(&path)
            })
        });
        assert!(is_replicated, "{path} is not on every serving member");
        Ok(())
    }

    fn connect(&self, sid: ServerId) -> io::Result<Client> {
        Client::resume_session(self.ensemble.client_address(sid), 0, 120_000)
    }

    /// Returns the paths of the successfully created test znodes that exist on the given member.
    /// The session used for reading performs no writes.
    pub(crate) fn read(&self, sid: ServerId) -> io::Result<ZnodePaths> {
        let mut client = self.connect(sid)?;
        let root = path_body("/");
        try_call(&mut client, op::SYNC, &root)?;
        let reply = try_call(&mut client, op::GET_CHILDREN, &root.write_bool(false))?;
        client.close();
        let names = JuteReader(&reply.body).read_strings().into_iter();
        let paths = names.map(|name| format!("/{name}"));
        Ok(paths
            .filter(|path| self.acknowledged.contains(path))
            .collect())
    }

    pub(crate) fn served_znodes(&self) -> ServedZnodes {
        let read = |sid| {
            (
                sid,
                self.is_serving(sid).then(|| self.read(sid).ok()).flatten(),
            )
        };
        self.ensemble
            .active_members()
            .into_iter()
            .map(read)
            .collect()
    }

    /// Summarizes the data that the members serve as one space-separated field per member, such as
    /// `ab ab -`. Each letter identifies a batch of writes, and is upper case if the batch is
    /// incomplete. `0` means that the member serves no batches, and `-` means that it is not
    /// serving.
    pub(crate) fn describe_served_data(&self, served: &ServedZnodes) -> String {
        let members = served.values().map(|znodes| match znodes {
            Some(znodes) => self.batch_letters(znodes),
            None => "-".to_owned(),
        });
        members.collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn batch_letters(&self, znodes: &ZnodePaths) -> String {
        let batch = |path: &String| char::from(path.as_bytes()[ZNODE_PATH_PREFIX.len()]);
        let mut letters: Vec<char> = znodes.iter().map(batch).collect();
        letters.dedup();
        for missing in self.acknowledged.difference(znodes).map(batch) {
            let incomplete = letters.iter_mut().filter(|letter| **letter == missing);
            incomplete.for_each(char::make_ascii_uppercase);
        }
        if letters.is_empty() {
            "0".to_owned()
        } else {
            letters.into_iter().collect()
        }
    }

    /// Returns the paths of the successfully created test znodes that appear in any member's
    /// transaction logs or snapshots.
    pub(crate) fn stored_znodes(&self) -> ZnodePaths {
        // A second pass finds what moved to a directory that the first had already read.
        let sids = self.ensemble.server_ids().repeat(2).into_iter();
        let found = sids.flat_map(|sid| self.data_dirs(sid).all_znodes());
        found
            .filter(|path| self.acknowledged.contains(path))
            .collect()
    }

    /// Returns whether a started member has logged the `oxkeeper recover` command, which it
    /// suggests when it refuses to serve.
    pub(crate) fn has_logged_recover_command(&self, sid: ServerId) -> bool {
        self.ensemble.read_log(sid).contains(RECOVER_COMMAND)
    }

    /// Returns the reason why a started member is not serving.
    pub(crate) fn refusal_reason(&self, sid: ServerId) -> String {
        let reason = self.ensemble.metric(sid, "data_state_reason");
        reason.unwrap_or_else(|| "no response".to_owned())
    }

    /// Runs the standard recovery procedure: stops all members, runs `oxkeeper recover` on member
    /// `source_member`, starts it, and starts the others after `oxkeeper repair-from-peers`.
    /// The commands come from that member's log or from the doctor, and from their own output.
    #[track_caller]
    pub(crate) fn recover_from_member(
        &mut self,
        source_member: ServerId,
        members: &[ServerId],
    ) -> Result<(), SkipReason> {
        self.stop(members);
        let mut others = members.to_vec();
        others.retain(|&sid| sid != source_member);
        let home = self.ensemble.home_dir(source_member);
        let log = fs::read_to_string(home.join("server.log")).expect("read the log");
        let advice = Advice::new(&log, home);
        let output = if let Some(command) = find_command(&log, "oxkeeper recover /") {
            advice.execute(command, &[0])
        } else {
            let explanation = advice.execute("oxkeeper doctor explain QUORUM-1", &[0]);
            explanation.run_and_confirm(RECOVER_COMMAND)
        };
        self.start(&[source_member])?;
        for &sid in &others {
            Advice::new(output.text(), self.ensemble.home_dir(sid))
                .run("oxkeeper repair-from-peers");
        }
        self.start(&others)?;
        self.wait_until_serving();
        Ok(())
    }
}

fn try_call(client: &mut Client, opcode: i32, body: &JuteWriter) -> io::Result<Reply> {
    client.send(opcode, body);
    let reply = client.receive_reply()?;
    match reply.error {
        0 => Ok(reply),
        error => Err(io::Error::other(format!("opcode {opcode}: error {error}"))),
    }
}
