//! A server of the small ensemble, with its process and disk.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use ox_proto::{QuorumPacket, Zxid};
use ox_replica::{
    Core, CoreInput, CoreOutput, CurrentTime, Database, ProcessorSettings, ServerMode,
};
use ox_session::ClientId;
use ox_store::{
    CompletedDiskRequest, DiskStore, IncrementalSnapshot, LogRangeReader, MemberSettings,
    SnapshotProgress, StoreSettings, search_log, start_store,
};
use ox_tree::TreeOptions;
use ox_txnlog::{DataDirs, DirLock, LogConfig, replay_logs};
use ox_zab::{
    DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, NetworkAction, Peer,
    PersistedEpochs, ZabSettings,
};

use super::client::ServerMessage;
use super::links::LinkMessage;
use super::{NodeIndex, SimEvent, SmallEnsembleSim, TICK_MS, server_id_for_node};
use crate::disk::SimDisk;
use crate::random::SeededRng;

/// The encoded transactions that a leader's snapshot includes, keyed by zxid.
pub(super) type SnapshotRecords = BTreeMap<Zxid, Vec<u8>>;

/// A task for the disk.
pub(super) enum DiskTask {
    Append(Zxid, Vec<u8>),
    Request(DiskRequest),
}

pub(super) struct ServerProcess {
    pub(super) core: Core,
    pub(super) database: Database,
    store: DiskStore,
    dirs: DataDirs,
    _lock: DirLock,
    pub(super) settings: StoreSettings,
    queue: VecDeque<DiskTask>,
    is_busy: bool,
    pub(super) mode: Option<ServerMode>,
    /// The records logged after the zxid `base`, whether or not they are durable.
    pub(super) log: BTreeMap<Zxid, Vec<u8>>,
    pub(super) base: Zxid,
    /// The zxid of the last transaction that clients may have seen.
    pub(super) visible: Zxid,
    image: Option<IncrementalSnapshot>,
    /// Once the snapshot is serialized, the zxid that the log must reach before it is published.
    image_end: Option<Zxid>,
    timer: (i64, u64),
    /// Maps each connection on this server to the simulated client that opened it.
    pub(super) connections: BTreeMap<u32, (usize, u64)>,
}

pub(super) struct SimServer {
    pub(super) disk: SimDisk,
    pub(super) incarnation: u64,
    pub(super) process: Option<ServerProcess>,
    /// Records reported as durable.
    pub(super) durable: BTreeMap<Zxid, Vec<u8>>,
    /// The zxid of the last snapshot installed from a leader.
    pub(super) installed: Zxid,
    pub(super) accepted: u32,
    pub(super) entered: Option<u32>,
    truncating: Option<Zxid>,
    is_installing: bool,
    /// The zxid of the last snapshot received from a leader, and the records that it covers.
    received: (Zxid, SnapshotRecords),
    /// The offset of this server's monotonic clock from the virtual time, in milliseconds.
    skew: i64,
    snap_count: u32,
    keep: usize,
    has_injected_fault: bool,
    /// The time until which disk operations are slowed down.
    pub(super) slow_until: i64,
}

impl SimServer {
    pub(super) fn new(random: &mut SeededRng) -> Self {
        Self {
            disk: SimDisk::new(),
            incarnation: 0,
            process: None,
            durable: BTreeMap::new(),
            installed: Zxid::ZERO,
            accepted: 0,
            entered: None,
            truncating: None,
            is_installing: false,
            received: (Zxid::ZERO, SnapshotRecords::new()),
            skew: random.next_in_range(0, 100_000),
            snap_count: *random.choose(&[6, 20, 60]),
            keep: *random.choose(&[1, 5, 500]),
            has_injected_fault: false,
            slow_until: 0,
        }
    }

    /// Returns the records after `from_zxid` and up to `to_zxid`, including those covered by the base
    /// snapshot.
    pub(super) fn records_between(
        &self,
        from_zxid: Zxid,
        to_zxid: Zxid,
    ) -> BTreeMap<Zxid, Vec<u8>> {
        let range = (Bound::Excluded(from_zxid), Bound::Included(to_zxid));
        let process = self.process.as_ref();
        let base = process.map_or(Zxid(i64::MAX), |process| process.base);
        let older = self.durable.range(range);
        let older = older.filter(|(zxid, _)| **zxid <= base);
        let newer = process.into_iter().flat_map(|p| p.log.range(range));
        older
            .chain(newer)
            .map(|(zxid, payload)| (*zxid, payload.clone()))
            .collect()
    }
}

/// An owned copy of an output of the request processor.
enum OwnedOutput {
    Append(Zxid, Vec<u8>),
    SendToClient(ClientId, ServerMessage),
    Establish(ClientId, i64, Vec<u8>),
    Release(ClientId),
    Disk(DiskRequest),
    Network(NetworkAction),
    State(LinkId, Vec<u8>, Zxid),
    Mode(Option<ServerMode>, u32),
}

const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: false,
    emulate_353_ttl: false,
    digest: true,
};

impl SmallEnsembleSim {
    fn read_server_clock(&self, node_index: NodeIndex) -> CurrentTime {
        CurrentTime {
            monotonic_ms: self.now + self.servers[node_index].skew,
            wall_ms: 1_700_000_000_000 + self.now,
        }
    }

    pub(super) fn start(&mut self, node_index: NodeIndex) {
        if self.servers[node_index].process.is_some() {
            return;
        }
        match self.try_start(node_index) {
            Ok(()) => self.resend_votes(node_index),
            Err(_)
                if self.servers[node_index].has_injected_fault
                    || self.servers[node_index].disk.has_lost_power() =>
            {
                let power = self.random.chance_percent(50);
                self.crash_server(node_index, power);
            }
            Err(text) => self
                .record_check_result(Err(format!("server {node_index} failed to start: {text}"))),
        }
    }

    fn store_settings(&self, node_index: NodeIndex) -> StoreSettings {
        let server = &self.servers[node_index];
        StoreSettings {
            log: LogConfig {
                preallocate: 4096,
                ..LogConfig::default()
            },
            tree: TREE_OPTIONS,
            member: Some(MemberSettings {
                commit_log_count: server.keep,
                ..MemberSettings::default()
            }),
            snapshot_every_txns: server.snap_count,
            ..StoreSettings::standalone_defaults(self.seed)
        }
    }

    fn try_start(&mut self, node_index: NodeIndex) -> Result<(), String> {
        let text = |error: &dyn std::error::Error| ox_txnlog::error_chain(error);
        let settings = self.store_settings(node_index);
        let disk = Arc::new(self.servers[node_index].disk.clone());
        let dir = Path::new("/data");
        let dirs = DataDirs::open_on_disk(disk, dir, dir, true).map_err(|e| text(&e))?;
        let lock = dirs.lock_and_clean_up().map_err(|e| text(&e))?;
        let started = start_store(&dirs, &settings).map_err(|e| text(&e))?;
        let base = started.snapshot.unwrap_or(Zxid::ZERO);
        let mut log = BTreeMap::new();
        replay_logs(
            &dirs,
            base,
            &ox_txnlog::ReplayOptions::default(),
            &mut |payload, record, _| {
                log.insert(record.header.zxid, payload.to_vec());
                Ok(())
            },
        )
        .map_err(|e| text(&e))?;
        let epochs = started.epochs.expect("ensemble members have epochs");
        let found = started.state.tree.last_zxid();
        self.trace_line(|| format!("server {node_index} starts with {found}, {epochs:?}"));
        self.check_recovered_state(node_index, found, base, &log, epochs.accepted.unwrap_or(0))?;
        let database = Database::new(started.state, 1);
        if started.wants_snapshot {
            let mut image = IncrementalSnapshot::begin(&dirs, settings.compression, &database);
            image.serialize_next_chunk(&database, usize::MAX);
            image.finish().map_err(|e| text(&e))?;
        }
        let server = &self.servers[node_index];
        if server.is_installing && base == server.received.0 {
            // The snapshot was installed, but the process crashed before reporting it.
            self.on_snapshot_installed(node_index, base);
        }
        let server = &mut self.servers[node_index];
        server.durable.retain(|zxid, _| *zxid <= base);
        server
            .durable
            .extend(log.iter().map(|(zxid, payload)| (*zxid, payload.clone())));
        (server.accepted, server.entered) = (epochs.accepted.unwrap_or(0), epochs.current);
        (server.truncating, server.is_installing) = (None, false);
        let store = DiskStore::new(&dirs, settings.clone(), self.random.next());
        let mut database = database;
        let membership = InitialMembership {
            proposed: None,
            role: self.config.members[&server_id_for_node(node_index)].role,
            config: Arc::clone(&self.config),
            epochs: PersistedEpochs {
                accepted: epochs.accepted.unwrap_or(0),
                current: epochs.current,
            },
            timing: ElectionTiming {
                min_notification_interval_ms: 20,
                max_notification_interval_ms: 320,
                finalize_wait_ms: 20,
            },
        };
        let zab = ZabSettings::with_tick_ms(server_id_for_node(node_index), TICK_MS);
        let mut peer = Peer::new_member(zab, membership, started.history);
        peer.set_startup_state(started.data);
        let now = self.read_server_clock(node_index);
        let core = Core::new(
            processor_settings(self.seed, node_index),
            peer,
            &mut database,
            self.seed,
            now,
        );
        self.servers[node_index].process = Some(ServerProcess {
            core,
            database,
            store,
            dirs,
            _lock: lock,
            settings,
            queue: VecDeque::new(),
            is_busy: false,
            mode: None,
            log,
            base,
            visible: Zxid::ZERO,
            image: None,
            image_end: None,
            timer: (i64::MAX, 0),
            connections: BTreeMap::new(),
        });
        self.drain_outputs(node_index);
        Ok(())
    }

    /// Checks that a restarted server has recovered all durable data (invariants L1 and L12).
    fn check_recovered_state(
        &self,
        node_index: NodeIndex,
        recovered_zxid: Zxid,
        base: Zxid,
        log: &BTreeMap<Zxid, Vec<u8>>,
        accepted_epoch: u32,
    ) -> Result<(), String> {
        let server = &self.servers[node_index];
        if server.is_installing {
            return Ok(());
        }
        let cut = server.truncating.unwrap_or(Zxid(i64::MAX));
        for (zxid, payload) in &server.durable {
            let there = *zxid <= base || log.get(zxid) == Some(payload);
            if *zxid <= cut && !there {
                return Err(format!(
                    "L12: recovered up to {recovered_zxid}, but {zxid} was durable"
                ));
            }
        }
        match server.accepted <= accepted_epoch {
            true => Ok(()),
            false => Err(format!(
                "L1: recovered accepted epoch {accepted_epoch}, but had stored {}",
                server.accepted
            )),
        }
    }

    /// Kills the process, with or without a power failure.
    pub(super) fn crash_server(&mut self, node_index: NodeIndex, is_power_failure: bool) {
        self.trace_line(|| {
            format!(
                "server {node_index} crashed ({})",
                if is_power_failure {
                    "power loss"
                } else {
                    "killed"
                }
            )
        });
        let server = &mut self.servers[node_index];
        server.incarnation += 1;
        server.disk.attach_to_new_process();
        let process = server.process.take();
        if is_power_failure || server.disk.has_lost_power() {
            server.disk.simulate_power_loss(&mut self.random);
        }
        server.disk.clear_faults();
        server.has_injected_fault = false;
        for (client, conn) in process
            .into_iter()
            .flat_map(|process| process.connections.into_values())
        {
            self.send_to_client(client, conn, ServerMessage::Closed);
        }
        self.reset_links_of(node_index);
        for other in 0..self.servers.len() {
            self.votes.remove(&(node_index, other));
            let incarnation = self.servers[other].incarnation;
            let delay = self.sample_latency();
            let silenced = ox_zab::PeerInput::PeerDisconnected {
                server: server_id_for_node(node_index),
            };
            self.schedule_peer_input(delay, other, incarnation, silenced);
        }
        let delay = self.random.next_in_range(20, 800);
        self.schedule_event(delay, SimEvent::Start(node_index));
    }

    pub(super) fn inject_disk_fault(
        &mut self,
        node_index: NodeIndex,
        fault: crate::disk::DiskFault,
    ) {
        let server = &mut self.servers[node_index];
        server.has_injected_fault = true;
        server.disk.inject_fault(fault, &mut self.random);
    }

    fn on_disk_error(&mut self, node_index: NodeIndex, error: &dyn std::error::Error) {
        let server = &self.servers[node_index];
        if !server.has_injected_fault && !server.disk.has_lost_power() {
            let text = ox_txnlog::error_chain(error);
            self.record_check_result(Err(format!(
                "the disk of server {node_index} failed without an injected fault: {text}"
            )));
        }
        let power = self.random.chance_percent(50);
        self.crash_server(node_index, power);
    }

    pub(super) fn deliver_input(
        &mut self,
        node_index: NodeIndex,
        incarnation: u64,
        input: CoreInput,
    ) {
        let now = self.read_server_clock(node_index);
        let server = &mut self.servers[node_index];
        if server.incarnation != incarnation {
            return;
        }
        if let Some(process) = &mut server.process {
            process.core.handle_input(now, input, &mut process.database);
            self.drain_outputs(node_index);
        }
    }

    pub(super) fn on_timer(&mut self, node_index: NodeIndex, incarnation: u64, generation: u64) {
        let server = &self.servers[node_index];
        let is_due = server
            .process
            .as_ref()
            .is_some_and(|process| process.timer.1 == generation);
        if server.incarnation == incarnation && is_due {
            self.deliver_input(
                node_index,
                incarnation,
                CoreInput::Timeout { delivered: true },
            );
        }
    }

    fn drain_outputs(&mut self, node_index: NodeIndex) {
        let Some(process) = &mut self.servers[node_index].process else {
            return;
        };
        let ServerProcess { core, database, .. } = process;
        let mut outs = Vec::new();
        while let Some(output) = core.poll_output() {
            let out = match output {
                CoreOutput::Append(batch) => {
                    outs.extend(
                        batch
                            .iter()
                            .map(|(zxid, payload)| OwnedOutput::Append(zxid, payload.to_vec())),
                    );
                    continue;
                }
                CoreOutput::Send { client, frames, .. } => {
                    OwnedOutput::SendToClient(client, ServerMessage::Frames(frames.to_vec()))
                }
                CoreOutput::Established {
                    client,
                    session,
                    frame,
                    ..
                } => OwnedOutput::Establish(client, session.0, frame.to_vec()),
                CoreOutput::Close { client } => {
                    OwnedOutput::SendToClient(client, ServerMessage::Closed)
                }
                // All sessions are global, so their revalidation has waited for earlier writes.
                CoreOutput::Pause { .. } => continue,
                // Only the full simulation withholds output.
                CoreOutput::Confirmed { .. } | CoreOutput::Aborted { .. } => continue,
                CoreOutput::Release { client } => OwnedOutput::Release(client),
                CoreOutput::Disk(request) => OwnedOutput::Disk(*request),
                CoreOutput::Network(output) => OwnedOutput::Network(output),
                CoreOutput::State {
                    link,
                    mut begin,
                    mut image,
                } => {
                    while image.has_more_chunks() && image.append_chunk(database, 100, &mut begin) {
                    }
                    OwnedOutput::State(link, begin, database.tree.last_zxid())
                }
                CoreOutput::Mode { mode, epoch } => OwnedOutput::Mode(mode, epoch),
            };
            outs.push(out);
        }
        for out in outs {
            self.execute_output(node_index, out);
        }
        self.record_applied_txns(node_index);
        let Some(process) = &mut self.servers[node_index].process else {
            return;
        };
        let (at, state) = (process.core.poll_timeout(), process.core.peer().state());
        let turn = process.timer.1 + 1;
        let is_new = process.timer.0 != at || at <= self.now;
        if is_new {
            process.timer = (at, turn);
        }
        let check = self.rules.check_state_change(node_index, state);
        self.record_check_result(check);
        if is_new && at != i64::MAX {
            let (delay, incarnation) = (
                at - self.read_server_clock(node_index).monotonic_ms,
                self.servers[node_index].incarnation,
            );
            self.schedule_event(delay, SimEvent::Timer(node_index, incarnation, turn));
        }
    }

    fn execute_output(&mut self, node_index: NodeIndex, out: OwnedOutput) {
        let Some(process) = &mut self.servers[node_index].process else {
            return;
        };
        match out {
            OwnedOutput::Append(zxid, payload) => {
                process.log.insert(zxid, payload.clone());
                process.queue.push_back(DiskTask::Append(zxid, payload));
                self.schedule_next_disk_task(node_index);
            }
            OwnedOutput::SendToClient(client, told) => {
                let Some(&(client, conn)) = process.connections.get(&client.0) else {
                    return;
                };
                if matches!(told, ServerMessage::Closed) {
                    self.stop_accepting_requests(client, conn);
                }
                self.send_to_client(client, conn, told);
            }
            OwnedOutput::Establish(client, session, frame) => {
                let Some(&(client, conn)) = process.connections.get(&client.0) else {
                    return;
                };
                self.record_session_grant(node_index, client, conn, session);
                self.send_to_client(client, conn, ServerMessage::Established(frame));
            }
            OwnedOutput::Release(client) => {
                process.connections.remove(&client.0);
            }
            OwnedOutput::State(link, bytes, last) => {
                let records = self.servers[node_index].records_between(Zxid::ZERO, last);
                self.send(node_index, link, LinkMessage::State(bytes, records));
            }
            OwnedOutput::Mode(mode, epoch) => {
                process.mode = mode;
                self.trace_line(|| {
                    format!("server {node_index} has mode {mode:?} in epoch {epoch}")
                });
                if mode == Some(ServerMode::Leader) {
                    let check = self.rules.check_unique_leader(node_index, epoch);
                    self.record_check_result(check);
                }
            }
            OwnedOutput::Disk(request) => {
                process.queue.push_back(DiskTask::Request(request));
                self.schedule_next_disk_task(node_index);
            }
            OwnedOutput::Network(output) => self.execute_network_output(node_index, output),
        }
    }

    fn execute_network_output(&mut self, node_index: NodeIndex, output: NetworkAction) {
        match output {
            NetworkAction::Notify { to, notification } => {
                self.send_vote(node_index, to, *notification)
            }
            NetworkAction::Dial { server } => self.connect_servers(node_index, server, false),
            NetworkAction::DialMaster { server } => self.connect_servers(node_index, server, true),
            NetworkAction::Send { link, packet } => {
                self.send(node_index, link, LinkMessage::Packet(packet))
            }
            NetworkAction::SendLog { link, after, to } => {
                self.send_log(node_index, link, after, to)
            }
            NetworkAction::ReadTimeout { link, after_ms } => {
                self.set_read_timeout(node_index, link, after_ms)
            }
            NetworkAction::Close { link } => self.close(node_index, link),
            NetworkAction::Search { link, zxid, to } => {
                let (delay, incarnation) =
                    (self.sample_latency(), self.servers[node_index].incarnation);
                if let Some(process) = &self.servers[node_index].process {
                    let found = search_log(&process.dirs, &process.settings, zxid, to);
                    let found = ox_zab::PeerInput::LogSearched { link, found };
                    self.schedule_peer_input(delay, node_index, incarnation, found);
                }
            }
            NetworkAction::DialPeers | NetworkAction::Members { .. } => {}
        }
    }

    /// Sends a range of the log. Like a real server, closes the connection if it cannot be read.
    fn send_log(&mut self, node_index: NodeIndex, link: LinkId, after_zxid: Zxid, end_zxid: Zxid) {
        let Some(process) = &self.servers[node_index].process else {
            return;
        };
        let max_record = process.settings.max_record;
        let mut reader = LogRangeReader::new(&process.dirs, max_record, after_zxid, end_zxid);
        let mut has_more = true;
        while has_more {
            let mut chunk = Vec::new();
            has_more = match reader.read_next_chunk(&mut chunk) {
                Ok(has_more) => has_more,
                Err(error) => {
                    self.trace_line(|| format!("server {node_index} cannot read its log: {error}"));
                    return self.reset_link(link.0);
                }
            };
            let mut rest = &chunk[..];
            while let Some((packet, length)) =
                QuorumPacket::parse(rest, usize::MAX).expect("the reader encodes valid packets")
            {
                rest = &rest[length..];
                self.send(node_index, link, LinkMessage::Packet(packet));
            }
        }
    }

    /// Records that a leader's snapshot has replaced the data on disk.
    fn on_snapshot_installed(&mut self, node_index: NodeIndex, last_zxid: Zxid) {
        let server = &mut self.servers[node_index];
        let (sent, records) = std::mem::take(&mut server.received);
        (server.installed, server.durable) = (last_zxid, records);
        let text = || {
            format!("server {node_index} installed a snapshot at {last_zxid}, but was sent {sent}")
        };
        self.record_check_result((sent == last_zxid).then_some(()).ok_or_else(text));
    }

    /// Records that a leader's snapshot at `zxid` has replaced the in-memory database.
    pub(super) fn on_database_replaced(
        &mut self,
        node_index: NodeIndex,
        zxid: Zxid,
        records: SnapshotRecords,
    ) {
        self.servers[node_index].received = (zxid, records);
        if let Some(process) = &mut self.servers[node_index].process {
            process.image = None;
        }
    }

    fn schedule_next_disk_task(&mut self, node_index: NodeIndex) {
        let delay = match self.now < self.servers[node_index].slow_until {
            true => self.random.next_in_range(50, 400),
            false => self.random.next_in_range(0, self.disk_delay),
        };
        let server = &mut self.servers[node_index];
        let incarnation = server.incarnation;
        if let Some(process) = &mut server.process
            && !process.is_busy
            && !process.queue.is_empty()
        {
            process.is_busy = true;
            self.schedule_event(delay, SimEvent::Disk(node_index, incarnation));
        }
    }

    /// Performs the next disk task.
    pub(super) fn perform_disk_task(&mut self, node_index: NodeIndex, incarnation: u64) {
        let server = &mut self.servers[node_index];
        if server.incarnation != incarnation {
            return;
        }
        let Some(process) = &mut server.process else {
            return;
        };
        process.is_busy = false;
        let mut batch = Vec::new();
        while let Some(DiskTask::Append(..)) = process.queue.front() {
            if let Some(DiskTask::Append(zxid, payload)) = process.queue.pop_front() {
                batch.push((zxid, payload));
            }
        }
        let written = if let Some((last, _)) = batch.last() {
            let last = *last;
            self.write_log_batch(node_index, batch)
                .map(|()| CoreInput::Flushed(last))
        } else {
            match self.servers[node_index]
                .process
                .as_mut()
                .and_then(|p| p.queue.pop_front())
            {
                Some(DiskTask::Request(request)) => self.execute_disk_request(node_index, request),
                _ => return,
            }
        };
        if let Ok(CoreInput::Peer(ox_zab::PeerInput::Done(DiskCompletion::EpochAccepted(_)))) =
            &written
        {
            self.on_accepted_epoch(node_index);
        }
        match written {
            Ok(input) => self.deliver_input(node_index, incarnation, input),
            Err(error) => return self.on_disk_error(node_index, &*error),
        }
        self.schedule_next_disk_task(node_index);
    }

    fn write_log_batch(
        &mut self,
        node_index: NodeIndex,
        batch: Vec<(Zxid, Vec<u8>)>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let server = &mut self.servers[node_index];
        let process = server.process.as_mut().expect("the server is running");
        for (zxid, payload) in &batch {
            process.store.append_record(*zxid, payload)?;
        }
        process.store.sync()?;
        let records = batch.len();
        server.durable.extend(batch);
        if process.store.roll_log_if_snapshot_due(records)?
            && process.mode.is_some()
            && process.image.is_none()
        {
            let (dirs, compression) = (&process.dirs, process.settings.compression);
            process.image_end = None;
            process.image = Some(IncrementalSnapshot::begin(
                dirs,
                compression,
                &process.database,
            ));
            let (delay, incarnation) = (self.random.next_in_range(0, 20), server.incarnation);
            self.schedule_event(delay, SimEvent::Chunk(node_index, incarnation));
        }
        Ok(())
    }

    fn execute_disk_request(
        &mut self,
        node_index: NodeIndex,
        request: DiskRequest,
    ) -> Result<CoreInput, Box<dyn std::error::Error>> {
        let server = &mut self.servers[node_index];
        let process = server.process.as_mut().expect("the server is running");
        if DiskStore::needs_exclusive_access(&request) {
            process.image = None;
        }
        match request {
            DiskRequest::Truncate { to, .. } => server.truncating = Some(to),
            DiskRequest::Install(_) => server.is_installing = true,
            _ => {}
        }
        let done = process.store.execute_request(request, &&process.database)?;
        let kind = match &done {
            CompletedDiskRequest::Done(done) | CompletedDiskRequest::Reloaded(done, _) => *done,
        };
        self.trace.record_line(self.now * 1000, || {
            format!("server {node_index} disk: {kind:?}")
        });
        match kind {
            DiskCompletion::EpochAccepted(epoch) => {
                let before = std::mem::replace(&mut server.accepted, epoch);
                if epoch < before {
                    let text = format!(
                        "L1: server {node_index} accepted epoch {epoch} after epoch {before}"
                    );
                    self.violation.get_or_insert(text);
                }
            }
            DiskCompletion::CurrentEpochStored(epoch) => server.entered = Some(epoch),
            DiskCompletion::Truncated { last } => {
                process.log.retain(|zxid, _| *zxid <= last);
                server.durable.retain(|zxid, _| *zxid <= last);
            }
            DiskCompletion::Installed { last } => {
                process.log.clear();
                process.base = last;
                self.on_snapshot_installed(node_index, last);
            }
            _ => {}
        }
        let server = &mut self.servers[node_index];
        (server.truncating, server.is_installing) = (None, false);
        Ok(match done {
            CompletedDiskRequest::Done(done) => CoreInput::Peer(ox_zab::PeerInput::Done(done)),
            CompletedDiskRequest::Reloaded(done, state) => CoreInput::Reloaded { done, state },
        })
    }

    /// Writes the next chunk of the snapshot in progress.
    pub(super) fn write_snapshot_chunk(&mut self, node_index: NodeIndex, incarnation: u64) {
        let znodes = self.random.next_below(5) + 1;
        let server = &mut self.servers[node_index];
        if server.incarnation != incarnation {
            return;
        }
        let Some(process) = &mut server.process else {
            return;
        };
        let Some(mut image) = process.image.take() else {
            return;
        };
        let progress = match process.image_end {
            Some(_) => SnapshotProgress::Complete,
            None => image.serialize_next_chunk(&process.database, znodes),
        };
        let history = process.core.peer().history();
        let written = match progress {
            SnapshotProgress::More => image
                .write_buffered_chunk()
                .map(|()| process.image = Some(image)),
            SnapshotProgress::Complete => {
                let end = *process.image_end.get_or_insert(history.committed_zxid());
                if end <= history.flushed_zxid() {
                    image.finish().map(drop)
                } else {
                    process.image = Some(image);
                    Ok(())
                }
            }
            SnapshotProgress::Replaced => Ok(()),
        };
        if let Err(error) = written {
            return self.on_disk_error(node_index, &error);
        }
        let delay = self.random.next_in_range(0, 20);
        self.schedule_event(delay, SimEvent::Chunk(node_index, incarnation));
    }
}

fn processor_settings(seed: u64, node_index: NodeIndex) -> ProcessorSettings {
    ProcessorSettings {
        min_session_timeout_ms: 200,
        max_session_timeout_ms: 5000,
        enforce_quota: true,
        clickhouse: super::clickhouse::extensions_of(seed, node_index),
        ..ProcessorSettings::with_tick_ms(server_id_for_node(node_index), TICK_MS, TREE_OPTIONS)
    }
}
