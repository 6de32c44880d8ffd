//! A simulated server process. Drives the production core in the same way as
//! `pipeline/core_task.rs` and `storage/log.rs` of oxkeeper-server.

use std::sync::Arc;

use ox_proto::{PeerState, ReconfigRequest, Zxid};
use ox_replica::{
    AuthSettings, ClickHouseExtensions, CloseReason, Core, CoreEvent, CoreInput, CoreOutput,
    CoreSettings, Database, EventCache, ServerMode, WriteAdmission,
};
use ox_session::DigestAlgorithm;
use ox_store::{
    CompletedDiskRequest, DiskStore, IncrementalSnapshot, SnapshotProgress, StoreSettings,
};
use ox_txnlog::{DataDirs, DirLock, purge_old_files};
use ox_zab::{DiskCompletion, DiskRequest, NetworkAction, PeerInput, TransferTarget};
use ox_zab_net::MemberConfigs;

use super::backlog_checks::BacklogLedger;
use super::connections::{ClientConnections, MAX_FRAME_BYTES};
use super::directory::FOREIGN_ENSEMBLE_ZNODE_ROOT;
use super::disk_queue::{DiskJob, DiskQueue};
use super::links::QuorumLinks;
use super::operator::{OPERATOR_CLIENT_ID, OperatorClient};
use super::turns::CoreTurns;
use super::votes::{ElectionConnections, server_id_for_node};
use crate::clock::SimClock;
use crate::env::SimEnv;
use crate::invariants::ClientVisibleState;
use crate::net::{ConnId, ConnectionInitiator, DialResult, PortKind, TcpSegment};
use crate::paths::CodePath;
use crate::queue::{NodeIndex, ProcessEvent, ProcessId};

/// Number of znodes serialized per snapshot chunk in a full-size run.
const ZNODES_PER_CHUNK: usize = 40;

pub(crate) struct ServerProcess {
    pub(super) id: ProcessId,
    pub(super) clock: SimClock,
    pub(super) core: Core,
    pub(super) database: Database,
    pub(super) store: DiskStore,
    pub(super) settings: StoreSettings,
    pub(super) dirs: DataDirs,
    pub(super) _lock: DirLock,
    pub(super) votes: ElectionConnections,
    pub(super) links: QuorumLinks,
    pub(crate) connections: ClientConnections,
    pub(super) admission: WriteAdmission,
    pub(super) backlog: BacklogLedger,
    pub(super) turns: CoreTurns,
    pub(super) operator: OperatorClient,
    pub(super) work: DiskQueue,
    pub(super) snapshot: Option<IncrementalSnapshot>,
    /// Once the snapshot is serialized, the zxid that the log must reach before it is published.
    pub(super) snapshot_end: Option<Zxid>,
    pub(super) mode: Option<ServerMode>,
    pub(super) epoch: u32,
    pub(super) timer: (i64, u64),
    /// The error that terminates the process, if any.
    pub(super) fatal_error: Option<String>,
    /// The time until which disk operations are slowed down.
    pub(crate) slow_until: i64,
}

pub(super) fn core_settings(env: &SimEnv, node_index: NodeIndex) -> CoreSettings {
    let tick = env.setup.tick_ms;
    let extensions = || ClickHouseExtensions::new(MAX_FRAME_BYTES, None);
    let tree = super::tree_options(&env.setup);
    CoreSettings {
        clickhouse: env.setup.server(node_index).clickhouse.then(extensions),
        max_session_timeout_ms: i32::try_from(40 * tick).expect("short"),
        reconfig_enabled: env.setup.reconfig,
        max_record: MAX_FRAME_BYTES,
        auth: AuthSettings {
            digest: Some(DigestAlgorithm::Sha1),
            ..AuthSettings::default()
        },
        ..CoreSettings::with_tick_ms(server_id_for_node(node_index), tick, tree)
    }
}

impl ServerProcess {
    pub(crate) fn mode(&self) -> Option<ServerMode> {
        self.mode
    }

    pub(super) fn shift_wall_clock(&mut self, ms: i64) {
        self.clock.wall_offset_ms += ms;
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(crate) fn core(&self) -> &Core {
        &self.core
    }

    pub(crate) fn database(&self) -> &Database {
        &self.database
    }

    pub(crate) fn dirs(&self) -> &DataDirs {
        &self.dirs
    }

    pub(crate) fn fatal_error(&self) -> Option<&str> {
        self.fatal_error.as_deref()
    }

    /// Submits an operator's reconfiguration request.
    pub(super) fn submit_reconfig(&mut self, env: &mut SimEnv, request: ReconfigRequest) {
        if let Some(input) = self.operator.open_connection(request) {
            env.count_fault("reconfiguration requested");
            self.process_inputs(env, vec![input]);
        }
    }

    /// Starts a leadership transfer, if this server is the leader and has a suitable follower.
    pub(crate) fn transfer_leadership(&mut self, env: &mut SimEnv, to: Option<NodeIndex>) {
        let target = to.map_or(TransferTarget::Any, |to| {
            TransferTarget::Server(server_id_for_node(to))
        });
        let now = self.clock.read_at(env.now);
        if (self
            .core
            .transfer_leadership(now, target, &mut self.database))
        .is_ok()
        {
            env.count_fault("leadership transfer");
            self.process_inputs(env, Vec::new());
        }
    }

    pub(crate) fn is_quiescent(&self) -> bool {
        self.work.jobs.is_empty() && !self.turns.is_busy()
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.core.peer().state() == PeerState::Leading
    }

    pub(crate) fn is_isolated_leader(&self, now: i64) -> bool {
        self.core
            .peer()
            .is_isolated_leader(self.clock.read_at(now).monotonic_ms)
    }

    /// Returns whether this server is a new leader whose next disk job stores its epoch.
    pub(crate) fn is_storing_new_epoch(&self) -> bool {
        let job = self.work.jobs.front();
        self.is_leading() && matches!(job, Some(DiskJob::Request(DiskRequest::AcceptEpoch(_))))
    }

    /// Queues inputs for the core, and runs the core and the connections until they must wait.
    pub(super) fn process_inputs(&mut self, env: &mut SimEnv, inputs: Vec<CoreInput>) {
        self.turns.waiting.extend(inputs);
        self.run_core(env);
        loop {
            let (mut answers, mut inputs) = (Vec::new(), Vec::new());
            // The core drops its events with its last output.
            let events = self.core.take_events();
            self.execute_outputs(env, &mut answers, &mut inputs);
            let too_large = events
                .into_iter()
                .flatten()
                .filter_map(|event| match event {
                    CoreEvent::ResponseTooLarge { client, bytes } => Some((client, bytes)),
                    _ => None,
                });
            self.connections.on_responses_too_large(
                env,
                &Vec::from_iter(too_large),
                self.mode.is_none(),
            );
            env.invariants
                .check_peer_state(self.id.node_index, self.core.peer().state());
            self.connections
                .poll_tasks(env, &mut self.database, self.turns.is_busy(), &mut inputs);
            self.turns.waiting.append(&mut inputs);
            self.turns
                .waiting
                .extend(answers.into_iter().map(CoreInput::Peer));
            if self.mode.is_some() {
                env.invariants
                    .check_visible_state(self.id.node_index, &self.visible_state(env.now));
            }
            self.limit_upstream_link(env);
            self.check_backlog(env);
            if !self.run_core(env) {
                break;
            }
        }
        self.collect_counters(env);
        self.links.flush(env);
        self.start_next_disk_job(env);
        let due = self.next_core_time().unwrap_or(i64::MAX).max(env.now);
        if due != self.timer.0 {
            self.timer = (due, self.timer.1 + 1);
            self.id
                .schedule(&mut env.queue, due, ProcessEvent::Timer(self.timer.1));
        }
    }

    /// Lets a learner read as much from its leader as its log has room for, once it has handled all input.
    fn limit_upstream_link(&mut self, env: &mut SimEnv) {
        if env.setup.member_memory.is_some()
            && !self.turns.is_busy()
            && self.turns.waiting.is_empty()
            && let Some((link, bytes)) = self.core.peer().receive_room()
        {
            self.links
                .set_receive_room(env, link, bytes, &mut self.turns.waiting);
        }
    }

    /// Returns whether the core has closed a connection since the last call.
    pub(super) fn collect_counters(&mut self, env: &mut SimEnv) -> bool {
        let counters = self.core.take_counters();
        for _ in 0..counters.kept_connections {
            env.count_fault("connection kept");
        }
        for (reason, count) in CloseReason::ALL
            .into_iter()
            .zip(counters.closed_connections)
        {
            (0..count).for_each(|_| env.count_fault(reason.label()));
        }
        counters.closed_connections.iter().any(|&count| 0 < count)
    }

    fn visible_state(&self, now: i64) -> ClientVisibleState<'_> {
        let (peer, tree) = (self.core.peer(), &self.database.tree);
        ClientVisibleState {
            now,
            last: tree.last_zxid(),
            digest: tree.digest(),
            is_foreign: tree.get_node(FOREIGN_ENSEMBLE_ZNODE_ROOT).is_some(),
            is_leader: peer.leader() == Some(server_id_for_node(self.id.node_index)),
            epoch: peer.epochs().current,
            config: peer.config(),
        }
    }

    fn execute_outputs(
        &mut self,
        env: &mut SimEnv,
        peer_inputs: &mut Vec<PeerInput>,
        inputs: &mut Vec<CoreInput>,
    ) {
        let node_index = self.id.node_index;
        let accounts = self.connections.accounts();
        let mut events = EventCache::new(&accounts);
        let mut appended = None;
        while let Some(output) = self.core.poll_output() {
            match output {
                CoreOutput::Append(batch) => {
                    appended = batch.last().map(|(zxid, _)| zxid);
                    for (zxid, payload) in batch.iter() {
                        env.invariants.on_append(node_index, zxid, payload);
                        self.work.queue_record(zxid, payload);
                    }
                }
                CoreOutput::Send {
                    client: OPERATOR_CLIENT_ID,
                    ..
                } => inputs.push(self.operator.disconnect_input()),
                CoreOutput::Established {
                    client: OPERATOR_CLIENT_ID,
                    session,
                    ..
                } => {
                    env.operators.insert(session);
                    inputs.extend(self.operator.on_session_established());
                }
                CoreOutput::Close {
                    client: OPERATOR_CLIENT_ID,
                } => inputs.push(self.operator.disconnect_input()),
                CoreOutput::Release {
                    client: OPERATOR_CLIENT_ID,
                } => self.operator.on_connection_released(),
                CoreOutput::Send {
                    client,
                    frames,
                    answers: [],
                } => self.connections.send_events(client, frames, &mut events),
                CoreOutput::Send {
                    client,
                    frames,
                    answers,
                } => self.connections.send(client, frames, answers.len()),
                CoreOutput::SendShared {
                    client,
                    frame,
                    splice,
                    ..
                } => {
                    self.connections.send_shared(env, client, frame, splice);
                }
                CoreOutput::Established {
                    client,
                    session,
                    timeout_ms,
                    frame,
                    ..
                } => {
                    let requested_at = (self.connections)
                        .on_session_established(env, client, session, timeout_ms, frame);
                    if let Some(at) = requested_at.filter(|_| self.is_leading()) {
                        env.invariants.on_session_activity(node_index, session, at);
                    }
                }
                CoreOutput::Pause { client, reason } => {
                    self.connections.set_pause_reason(client, reason)
                }
                CoreOutput::Confirmed { client, at_ms } => {
                    self.connections.on_confirmed(client, at_ms)
                }
                CoreOutput::Aborted { client } => self.connections.mark_aborted(client),
                CoreOutput::Close { client } => {
                    env.trace.record_line(env.now, || {
                        format!("server {node_index} closes a client connection")
                    });
                    self.connections.close(client);
                }
                CoreOutput::Release { client } => self.connections.release_client_id(client),
                CoreOutput::Mode { mode, epoch } => {
                    env.trace.record_line(env.now, || {
                        format!("server {node_index} has mode {mode:?} in epoch {epoch}")
                    });
                    self.links.serves_observers =
                        env.setup.masters && mode == Some(ServerMode::Follower);
                    if self.mode == Some(ServerMode::Leader) && mode != self.mode {
                        let last = self.database.tree.last_zxid();
                        env.invariants.on_step_down(env.now, self.epoch, last);
                    }
                    (self.mode, self.epoch) = (mode, epoch);
                    self.admission.on_role_change();
                    self.connections.wake_all();
                    env.invariants.on_mode_changed(node_index, mode, epoch);
                }
                CoreOutput::State { link, begin, image } => {
                    env.count_fault("snapshot sent");
                    self.links.send_snapshot(link, &begin, *image);
                }
                CoreOutput::Disk(request) => self.work.queue_request(*request),
                CoreOutput::Network(output) => {
                    match output {
                        NetworkAction::Notify { to, notification } => {
                            env.invariants.check_vote(node_index, to, &notification);
                            self.votes.send(env, to, &notification, peer_inputs);
                        }
                        NetworkAction::Relay { to, message } => {
                            self.votes.send_encoded(env, to, message);
                        }
                        NetworkAction::DialPeers => self.votes.connect_all(env),
                        NetworkAction::Members {
                            committed,
                            last_seen,
                        } => {
                            env.invariants.on_config_activated(node_index, &committed);
                            env.invariants
                                .record_proposed_config(node_index, Some(Arc::clone(&last_seen)));
                            env.trace.record_line(env.now, || {
                            let (now, then) = (committed.version, last_seen.version);
                            format!("server {node_index} uses configuration {now:x}, last seen {then:x}")
                        });
                            self.votes.set_members(MemberConfigs {
                                committed,
                                last_seen: Some(last_seen),
                            });
                        }
                        NetworkAction::Dial { server } => {
                            self.links.start_connecting(env, server, PortKind::Quorum)
                        }
                        NetworkAction::DialMaster { server } => {
                            self.links
                                .start_connecting(env, server, PortKind::Observers);
                        }
                        NetworkAction::Send { link, packet } => {
                            if self.links.is_learner_side(link) == Some(true) {
                                env.invariants.check_learner_packet(node_index, &packet);
                                let accepted = self.core.peer().epochs().accepted;
                                env.invariants
                                    .check_learner_epochs(node_index, &packet, accepted);
                            } else if self.mode == Some(ServerMode::Leader) {
                                env.invariants.on_leader_packet(&packet);
                            }
                            self.links.send(link, &packet);
                        }
                        NetworkAction::SendLog { link, after, to } => {
                            env.count_fault("log sent from disk");
                            self.links.send_log(link, after, to);
                        }
                        NetworkAction::ReadTimeout { link, after_ms } => {
                            self.links.set_read_timeout(env, link, after_ms);
                        }
                        NetworkAction::Overtaking { link, max_lead_ms } => {
                            self.links.set_overtaking(link, max_lead_ms);
                        }
                        NetworkAction::Close { link } => {
                            self.links.close(env, link);
                        }
                        NetworkAction::Search { link, zxid, to } => {
                            let size = self.database.tree.snapshot_bytes();
                            let is_slow = env.now < self.slow_until;
                            self.links.search_log(env, link, [zxid, to], size, is_slow);
                        }
                    }
                }
            }
        }
        self.admission
            .on_outputs(&self.core, appended, self.work.bytes_per_ms);
        self.admission
            .on_turn(&self.core, self.clock.read_at(env.now).monotonic_ms);
    }

    /// Starts the next disk job.
    fn start_next_disk_job(&mut self, env: &mut SimEnv) {
        if self.work.is_busy || self.work.jobs.is_empty() {
            return;
        }
        self.work.is_busy = true;
        let (least, most) = env.setup.disk;
        let mut takes = env.disk.next_in_range(least, most);
        if let Some(DiskJob::Restore(..)) = self.work.jobs.front() {
            takes += env.setup.restore_time.unwrap_or(0);
        }
        if env.now < self.slow_until {
            let (least, most) = env.setup.preset.constants().slow_disk_delay;
            takes += env.disk.next_in_range(least, most);
        }
        self.work.job_us = takes;
        self.id
            .schedule(&mut env.queue, env.now + takes, ProcessEvent::Disk);
    }

    /// Completes the oldest disk job.
    fn complete_disk_job(&mut self, env: &mut SimEnv) {
        self.work.is_busy = false;
        let Some(job) = self.work.jobs.pop_front() else {
            return;
        };
        let done = match job {
            DiskJob::Records(records) => {
                self.work.batches += 1;
                let bytes: usize = records.iter().map(|(_, payload)| payload.len()).sum();
                let job_ms = usize::try_from(self.work.job_us / 1000).expect("a duration");
                self.work.bytes_per_ms = bytes / job_ms.max(1);
                let at = env.now + self.clock.to_virtual_micros(1000);
                self.id
                    .schedule(&mut env.queue, at, ProcessEvent::Idle(self.work.batches));
                self.write_log_records(env, &records)
            }
            DiskJob::Request(request) => self.execute_disk_request(env, request),
            DiskJob::Restore(replacement, zxid) => {
                self.store_restored_snapshot(env, *replacement, zxid)
            }
        };
        match done {
            Ok(input) => {
                self.turns.disk_results.push(input);
                self.process_inputs(env, Vec::new());
            }
            Err(error) => self.fatal_error = Some(error),
        }
    }

    fn write_log_records(
        &mut self,
        env: &mut SimEnv,
        records: &[(Zxid, Vec<u8>)],
    ) -> Result<CoreInput, String> {
        for (zxid, payload) in records {
            self.store
                .append_record(*zxid, payload)
                .map_err(format_error_chain)?;
        }
        self.store.sync().map_err(format_error_chain)?;
        let last = records.last().expect("batches are not empty").0;
        env.invariants.on_flush(self.id.node_index, last);
        if self
            .store
            .roll_log_if_snapshot_due(records.len())
            .map_err(format_error_chain)?
            && self.snapshot.is_none()
            && self.core.peer().leader().is_some()
        {
            self.snapshot = Some(IncrementalSnapshot::begin(
                &self.dirs,
                self.settings.compression,
                &self.database,
            ));
            self.snapshot_end = None;
            env.count_fault("snapshot started");
            self.schedule_snapshot_chunk(env);
        }
        Ok(CoreInput::Flushed(last))
    }

    fn execute_disk_request(
        &mut self,
        env: &mut SimEnv,
        request: DiskRequest,
    ) -> Result<CoreInput, String> {
        if DiskStore::needs_exclusive_access(&request) {
            self.snapshot = None;
        }
        let synced = match request {
            DiskRequest::Truncate { to, .. } => {
                env.invariants.begin_truncation(self.id.node_index, to)
            }
            _ => Zxid::ZERO,
        };
        if let DiskRequest::StorePendingConfig(config) = &request {
            env.trace.record_line(env.now, || {
                format!(
                    "server {} stores a proposed configuration {:x}",
                    self.id.node_index, config.version
                )
            });
        }
        let done = self
            .store
            .execute_request(request, &&self.database)
            .map_err(format_error_chain)?;
        let did = match &done {
            CompletedDiskRequest::Done(did) | CompletedDiskRequest::Reloaded(did, _) => *did,
        };
        env.trace
            .record_line(env.now, || format!("{} disk: {did:?}", self.id.node_index));
        if did == DiskCompletion::NotTruncated {
            env.invariants.on_flush(self.id.node_index, synced);
        }
        env.invariants.on_disk_completion(self.id.node_index, did);
        Ok(match done {
            CompletedDiskRequest::Done(done) => CoreInput::Peer(PeerInput::Done(done)),
            CompletedDiskRequest::Reloaded(done, state) => CoreInput::Reloaded { done, state },
        })
    }

    /// Finishes the queued disk work and closes the store, as the log thread does at shutdown.
    pub(super) fn close(mut self, env: &mut SimEnv) -> Result<(), String> {
        while let Some(job) = self.work.jobs.pop_front() {
            match job {
                DiskJob::Records(records) => self.write_log_records(env, &records)?,
                DiskJob::Request(request) => self.execute_disk_request(env, request)?,
                DiskJob::Restore(replacement, zxid) => {
                    self.store_restored_snapshot(env, *replacement, zxid)?
                }
            };
        }
        self.store.close().map_err(format_error_chain)
    }

    fn on_idle_timer(&mut self, batches: u64) {
        if self.work.batches == batches
            && !self.work.is_busy
            && let Err(error) = self.store.flush_sync_marker()
        {
            self.fatal_error = Some(format_error_chain(error));
        }
    }

    fn schedule_snapshot_chunk(&self, env: &mut SimEnv) {
        let at = env.now + env.disk.next_in_range(1000, 20_000);
        self.id.schedule(&mut env.queue, at, ProcessEvent::Snapshot);
    }

    /// Writes the next chunk of the snapshot in progress.
    fn write_snapshot_chunk(&mut self, env: &mut SimEnv) {
        let Some(mut image) = self.snapshot.take() else {
            return;
        };
        let znodes = if env.setup.preset.is_full() {
            ZNODES_PER_CHUNK
        } else {
            1 + env.disk.next_below(5)
        };
        let progress = match self.snapshot_end {
            Some(_) => Ok(SnapshotProgress::Complete),
            None => (image.write_buffered_chunk())
                .map(|()| image.serialize_next_chunk(&self.database, znodes)),
        };
        let result = match progress {
            Ok(SnapshotProgress::Complete) if self.is_snapshot_logged() => image.finish().map(drop),
            Ok(SnapshotProgress::More | SnapshotProgress::Complete) => {
                self.snapshot = Some(image);
                return self.schedule_snapshot_chunk(env);
            }
            Ok(SnapshotProgress::Replaced) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            let text = format_error_chain(error);
            // Running out of space for a snapshot is not fatal.
            if !text.contains("no storage space") {
                self.fatal_error = Some(text);
            }
        }
    }

    /// Returns whether the log has every transaction that the serialized snapshot contains.
    fn is_snapshot_logged(&mut self) -> bool {
        let history = self.core.peer().history();
        *self.snapshot_end.get_or_insert(history.committed_zxid()) <= history.flushed_zxid()
    }

    pub(super) fn schedule_purge(&self, env: &mut SimEnv) {
        if 0 < env.setup.purge_every {
            let at = env.now + env.setup.purge_every;
            self.id.schedule(&mut env.queue, at, ProcessEvent::Purge);
        }
    }

    pub(super) fn on_event(&mut self, env: &mut SimEnv, event: ProcessEvent) {
        let mut inputs = Vec::new();
        match event {
            ProcessEvent::Timer(generation) if generation == self.timer.1 => {
                self.timer.0 = i64::MAX;
                self.turns.has_timer_fired = true;
                return self.process_inputs(env, inputs);
            }
            ProcessEvent::Connection(conn) => {
                self.connections.on_ready(conn);
                return self.process_inputs(env, inputs);
            }
            ProcessEvent::Linger(conn) if 0 < env.net.bytes_to_client(conn) => {
                env.count_path(self.id.node_index, CodePath::LingerReset);
                env.net.reset_client(env.now, conn, &mut env.queue);
            }
            ProcessEvent::Disk => self.complete_disk_job(env),
            ProcessEvent::Idle(batches) => self.on_idle_timer(batches),
            ProcessEvent::Snapshot => self.write_snapshot_chunk(env),
            ProcessEvent::Purge => {
                if self.snapshot.is_none() && self.work.jobs.is_empty() {
                    // A failed purge is not fatal.
                    let _ = purge_old_files(&self.dirs, 3);
                }
                self.schedule_purge(env);
            }
            ProcessEvent::Redial(link) => self.links.retry_connecting(env, link),
            ProcessEvent::Pull(link) => {
                (self.links).send_next_chunk(env, link, &self.database, &mut inputs);
            }
            ProcessEvent::ReadTimeout(link) => {
                self.links.check_read_timeout(env, link, &mut inputs);
            }
            ProcessEvent::HandshakeTimeout(conn) => {
                self.connections.on_handshake_timeout(env, conn)
            }
            ProcessEvent::Found(link, found) => {
                inputs.push(CoreInput::Peer(PeerInput::LogSearched { link, found }));
            }
            ProcessEvent::Timer(_) | ProcessEvent::Linger(_) => {}
        }
        if !inputs.is_empty() {
            self.process_inputs(env, inputs);
        }
    }

    pub(super) fn on_accept(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        port: PortKind,
        machine: usize,
    ) {
        match port {
            PortKind::Client => {
                self.connections.on_accept(conn, machine);
                let at = env.now + self.clock.to_virtual_micros(10_000);
                self.id
                    .schedule(&mut env.queue, at, ProcessEvent::HandshakeTimeout(conn));
            }
            PortKind::Election => self.votes.on_accept(conn),
            PortKind::Quorum | PortKind::Observers => self.links.on_accept(conn, port),
        }
    }

    /// Returns whether the process listens on a port.
    pub(crate) fn is_listening_on(&self, port: PortKind) -> bool {
        match port {
            PortKind::Client | PortKind::Quorum | PortKind::Election => true,
            PortKind::Observers => self.links.serves_observers,
        }
    }

    pub(super) fn on_dial_result(
        &mut self,
        env: &mut SimEnv,
        dialer: ConnectionInitiator,
        result: DialResult,
    ) {
        let mut inputs = Vec::new();
        match dialer {
            ConnectionInitiator::Election(_, server) => {
                let mut votes = Vec::new();
                self.votes.on_dial_result(env, server, result, &mut votes);
                inputs.extend(votes.into_iter().map(CoreInput::Peer));
            }
            ConnectionInitiator::Link(_, link) => {
                self.links.on_dial_result(env, link, result, &mut inputs)
            }
            ConnectionInitiator::Client { .. } => {}
        }
        self.process_inputs(env, inputs);
    }

    /// Handles a segment received on a connection.
    pub(super) fn on_receive(&mut self, env: &mut SimEnv, conn: ConnId, segment: TcpSegment) {
        let mut inputs = Vec::new();
        let mut votes = Vec::new();
        if self.connections.owns_connection(conn) {
            self.connections.on_segment(env, conn, segment);
            return self.process_inputs(env, inputs);
        }
        if self.votes.owns_connection(conn) {
            match segment {
                TcpSegment::Bytes(bytes) => self.votes.on_receive(env, conn, &bytes, &mut votes),
                TcpSegment::End | TcpSegment::Reset => {
                    self.votes.on_connection_closed(env, conn, true, &mut votes)
                }
            }
        } else if self.links.owns_connection(conn) {
            match segment {
                TcpSegment::Bytes(bytes) => self.links.on_receive(env, conn, &bytes, &mut inputs),
                TcpSegment::End | TcpSegment::Reset => {
                    self.links.on_connection_closed(env, conn, &mut inputs)
                }
            }
        }
        inputs.extend(votes.into_iter().map(CoreInput::Peer));
        if !inputs.is_empty() {
            self.process_inputs(env, inputs);
        }
    }
}

/// Formats an error with its causes.
pub(super) fn format_error_chain(error: impl std::error::Error) -> String {
    ox_txnlog::error_chain(&error)
}
