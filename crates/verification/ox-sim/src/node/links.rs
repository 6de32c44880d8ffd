//! A server's quorum port connections. Mirrors `LearnerTransport` of ox-zab-net, with the same decoder,
//! send queue, timeouts and retries.

use std::any::Any;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use ox_proto::{PacketType, QuorumPacket, ServerId, Zxid};
use ox_replica::{CoreInput, Database, SyncSnapshotEncoder};
use ox_store::{
    LogPosition, LogRangeReader, ReceivedSnapshotLoader, SnapshotReason, StoreSettings, search_log,
    search_time_limit,
};
use ox_txnlog::DataDirs;
use ox_zab::{LinkId, LogSearchResult, is_urgent_packet};
use ox_zab_net::parts::{
    Chunk, DecodeOutcome, InboundDecoder, IncomingSnapshot, LinkQueue, LinkWrite, QueueSizes,
    packet_memory,
};
use ox_zab_net::{BoxError, SnapshotSink};

use super::votes::node_index_for_server;
use crate::clock::SimClock;
use crate::env::SimEnv;
use crate::net::{ConnId, ConnectionInitiator, DialResult, PortKind};
use crate::paths::CodePath;
use crate::queue::{ProcessEvent, ProcessId};

/// Maximum length of the first packet of a connection.
const MAX_HANDSHAKE_LEN: usize = 256;

/// Number of znodes serialized per snapshot chunk.
const ZNODES_PER_CHUNK: usize = 200;

/// How long a slow disk takes to read one record of the log.
const SLOW_RECORD_READ: Duration = Duration::from_millis(20);

/// The size of one read from a link whose owner has limited its room.
const READ_BYTES: usize = 256;

/// The maximum number of attempts to connect to a leader.
const MAX_CONNECT_ATTEMPTS: u32 = 5;
const CONNECT_DEADLINE_US: i64 = 1_000_000;
const INITIAL_BACKOFF_US: i64 = 10_000;
const MAX_BACKOFF_US: i64 = 100_000;

/// The queue sizes of a run with low limits.
const LOW_QUEUE_SIZES: QueueSizes = QueueSizes {
    batch_bytes: 400,
    backlog_bytes: 100,
    fragment_bytes: 100,
    socket_bytes: 100,
};

enum OutboundSource {
    State(SyncSnapshotEncoder),
    Log(Box<LogRangeReader>),
}

struct PeerLink {
    conn: Option<(ConnId, usize)>,
    /// The bytes in the socket.
    unread: Vec<u8>,
    /// How much more the owner has room for, if it has set a limit.
    room: Option<usize>,
    inbound: InboundDecoder,
    out: LinkQueue<OutboundSource>,
    /// The write in progress, which the next [`ProcessEvent::Pull`] continues.
    writing: Option<LinkWrite<OutboundSource>>,
    /// When a slow link has transmitted the chunks so far.
    transmitted_at: i64,
    /// The read timeout in milliseconds, measured on this machine's clock.
    read_timeout_ms: i64,
    /// The last time that data was received, or that a chunk of a snapshot or log was sent.
    last_activity: i64,
    /// The connection attempt in progress.
    dialing: Option<ConnectAttempt>,
    /// Where the search of the log has found the learner's last zxid.
    log_start: Option<LogPosition>,
}

impl PeerLink {
    /// Sends a chunk, and returns when a socket with a limited buffer has accepted all of it.
    fn write(&mut self, env: &mut SimEnv, (conn, side): (ConnId, usize), chunk: &mut Chunk) -> i64 {
        let length = i64::try_from(chunk.bytes.len()).expect("small");
        if 0 < length {
            env.send(conn, side, std::mem::take(&mut chunk.bytes));
        }
        let recipient = env
            .net
            .connection(conn)
            .map(|conn| conn.sides[1 - side].machine);
        match recipient.and_then(|machine| env.net.bandwidths.get(&machine)) {
            Some(bandwidth) if chunk.limits_socket => {
                let duration = |bytes| bytes * 1_000_000 / bandwidth;
                self.transmitted_at = self.transmitted_at.max(env.now) + duration(length);
                self.transmitted_at - duration(i64::from(queue_sizes(env).socket_bytes))
            }
            _ => env.now,
        }
    }
}

fn queue_sizes(env: &SimEnv) -> QueueSizes {
    if env.setup.low_limits {
        LOW_QUEUE_SIZES
    } else {
        QueueSizes::DEFAULT
    }
}

struct ConnectAttempt {
    server: ServerId,
    port: PortKind,
    attempts: u32,
    begun: i64,
    pause: i64,
}

/// Receives a snapshot from the leader.
struct SnapshotReceiver(ReceivedSnapshotLoader);

impl SnapshotSink for SnapshotReceiver {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        Ok(self.0.feed(window)?)
    }
}

pub(crate) struct QuorumLinks {
    id: ProcessId,
    clock: SimClock,
    settings: StoreSettings,
    dirs: DataDirs,
    init_ms: i64,
    links: BTreeMap<LinkId, PeerLink>,
    by_conn: BTreeMap<ConnId, LinkId>,
    handshakes: BTreeMap<ConnId, (PortKind, Vec<u8>)>,
    next: u64,
    /// Whether this server is a follower that acts as an observer master.
    pub(crate) serves_observers: bool,
}

impl QuorumLinks {
    pub(crate) fn new(
        id: ProcessId,
        clock: SimClock,
        settings: StoreSettings,
        dirs: DataDirs,
        init_ms: i64,
    ) -> Self {
        Self {
            id,
            clock,
            settings,
            dirs,
            init_ms,
            links: BTreeMap::new(),
            by_conn: BTreeMap::new(),
            handshakes: BTreeMap::new(),
            next: 0,
            serves_observers: false,
        }
    }

    pub(crate) fn owns_connection(&self, conn: ConnId) -> bool {
        self.by_conn.contains_key(&conn) || self.handshakes.contains_key(&conn)
    }

    fn add_link(
        &mut self,
        env: &mut SimEnv,
        inbound: InboundDecoder,
        dialing: Option<ConnectAttempt>,
    ) -> LinkId {
        self.next += 1;
        let link = LinkId(self.next);
        let it = PeerLink {
            conn: None,
            unread: Vec::new(),
            room: None,
            inbound,
            out: LinkQueue::new(queue_sizes(env)),
            writing: None,
            transmitted_at: env.now,
            read_timeout_ms: self.init_ms,
            last_activity: env.now,
            dialing,
            log_start: None,
        };
        self.links.insert(link, it);
        link
    }

    /// Starts connecting to a leader or an observer master.
    pub(crate) fn start_connecting(&mut self, env: &mut SimEnv, server: ServerId, port: PortKind) {
        let sink = SnapshotReceiver(ReceivedSnapshotLoader::new(&self.settings));
        let inbound = InboundDecoder::from_leader(self.settings.max_record, Box::new(sink));
        let dialing = ConnectAttempt {
            server,
            port,
            attempts: 0,
            begun: env.now,
            pause: INITIAL_BACKOFF_US,
        };
        let link = self.add_link(env, inbound, Some(dialing));
        self.retry_connecting(env, link);
    }

    /// Retries a connection attempt.
    pub(crate) fn retry_connecting(&mut self, env: &mut SimEnv, link: LinkId) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        if let Some(dialing) = &mut it.dialing {
            dialing.attempts += 1;
            let dialer = ConnectionInitiator::Link(self.id, link);
            let deadline = dialing.begun + self.clock.to_virtual_micros(self.init_ms);
            env.start_connection_attempt(
                dialer,
                self.id.node_index,
                node_index_for_server(dialing.server),
                dialing.port,
                deadline,
            );
        }
    }

    /// Handles the result of a connection attempt.
    pub(crate) fn on_dial_result(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        result: DialResult,
        inputs: &mut Vec<CoreInput>,
    ) {
        let Some(it) = self.links.get_mut(&link) else {
            if let DialResult::Connected(conn) = result {
                env.close(conn, 0);
            }
            return;
        };
        let Some(dialing) = &mut it.dialing else {
            return;
        };
        let server = dialing.server;
        if let DialResult::Connected(conn) = result {
            it.dialing = None;
            it.conn = Some((conn, 0));
            it.last_activity = env.now;
            self.by_conn.insert(conn, link);
            self.schedule_read_timeout(env, link);
            inputs.push(CoreInput::Peer(ox_zab::PeerInput::Dialed {
                server,
                link: Some(link),
            }));
            return;
        }
        let next = env.now + dialing.pause;
        let is_enough =
            MAX_CONNECT_ATTEMPTS <= dialing.attempts && dialing.begun + CONNECT_DEADLINE_US < next;
        let deadline = dialing.begun + self.clock.to_virtual_micros(self.init_ms);
        if is_enough || deadline <= next {
            self.links.remove(&link);
            inputs.push(CoreInput::Peer(ox_zab::PeerInput::Dialed {
                server,
                link: None,
            }));
            return;
        }
        dialing.pause = (2 * dialing.pause).min(MAX_BACKOFF_US);
        self.id
            .schedule(&mut env.queue, next, ProcessEvent::Redial(link));
    }

    pub(crate) fn on_accept(&mut self, conn: ConnId, port: PortKind) {
        self.handshakes.insert(conn, (port, Vec::new()));
    }

    /// Schedules the read timeout check of a quorum connection.
    fn schedule_read_timeout(&self, env: &mut SimEnv, link: LinkId) {
        if let Some(it) = self.links.get(&link) {
            let at = it.last_activity + self.clock.to_virtual_micros(it.read_timeout_ms);
            self.id
                .schedule(&mut env.queue, at, ProcessEvent::ReadTimeout(link));
        }
    }

    /// Closes a quorum connection if its read timeout has expired.
    pub(crate) fn check_read_timeout(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        inputs: &mut Vec<CoreInput>,
    ) {
        let Some(it) = self.links.get(&link) else {
            return;
        };
        let due = it.last_activity + self.clock.to_virtual_micros(it.read_timeout_ms);
        if env.now < due {
            self.schedule_read_timeout(env, link)
        } else {
            let (server, timeout_ms) = (self.id.node_index, it.read_timeout_ms);
            env.trace.record_line(env.now, || {
                format!("server {server}: read timed out after {timeout_ms} ms")
            });
            inputs.push(CoreInput::Peer(ox_zab::PeerInput::TimedOut { link }));
            self.close_and_notify(env, link, inputs)
        }
    }

    pub(crate) fn set_read_timeout(&mut self, env: &mut SimEnv, link: LinkId, timeout_ms: i64) {
        if let Some(it) = self.links.get_mut(&link) {
            it.read_timeout_ms = timeout_ms;
            it.last_activity = env.now;
            if it.conn.is_some() {
                self.schedule_read_timeout(env, link);
            }
        }
    }

    /// Closes a quorum connection and notifies the core.
    fn close_and_notify(&mut self, env: &mut SimEnv, link: LinkId, inputs: &mut Vec<CoreInput>) {
        if self.close(env, link) {
            inputs.push(CoreInput::Peer(ox_zab::PeerInput::Closed { link }));
        }
    }

    /// Closes a quorum connection on behalf of the core. Queued data may or may not be
    /// delivered.
    pub(crate) fn close(&mut self, env: &mut SimEnv, link: LinkId) -> bool {
        if env.net.random.chance_percent(50) {
            self.flush_link(env, link);
        }
        let Some(it) = self.links.remove(&link) else {
            return false;
        };
        if let Some((conn, side)) = it.conn {
            self.by_conn.remove(&conn);
            env.close(conn, side);
        }
        true
    }

    /// Cleans up after a quorum connection has been closed.
    pub(crate) fn on_connection_closed(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        inputs: &mut Vec<CoreInput>,
    ) {
        if self.handshakes.remove(&conn).is_some() {
            return env.close(conn, 1);
        }
        if let Some(&link) = self.by_conn.get(&conn) {
            self.close_and_notify(env, link, inputs);
        }
    }

    /// Handles bytes received on a quorum port connection.
    pub(crate) fn on_receive(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        bytes: &[u8],
        inputs: &mut Vec<CoreInput>,
    ) {
        if let Some((port, read)) = self.handshakes.get_mut(&conn) {
            read.extend_from_slice(bytes);
            let port = *port;
            return self.on_handshake_bytes(env, conn, port, inputs);
        }
        let Some(&link) = self.by_conn.get(&conn) else {
            return;
        };
        if let Some(it) = self.links.get_mut(&link) {
            it.last_activity = env.now;
            it.unread.extend_from_slice(bytes);
        }
        self.read_socket(env, link, inputs);
    }

    pub(crate) fn set_receive_room(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        bytes: usize,
        inputs: &mut Vec<CoreInput>,
    ) {
        if let Some(state) = self.links.get_mut(&link) {
            state.room = Some(bytes);
            self.read_socket(env, link, inputs);
        }
    }

    pub(crate) fn has_unread_bytes(&self) -> bool {
        self.links.values().any(|state| !state.unread.is_empty())
    }

    fn read_socket(&mut self, env: &mut SimEnv, link: LinkId, inputs: &mut Vec<CoreInput>) {
        while let Some(state) = self.links.get_mut(&link)
            && !state.unread.is_empty()
        {
            let count = match state.room {
                None => state.unread.len(),
                Some(0) => return env.count_path(self.id.node_index, CodePath::UnreadLink),
                Some(_) => state.unread.len().min(READ_BYTES),
            };
            state
                .inbound
                .buffer_mut()
                .extend(state.unread.drain(..count));
            self.decode_inbound(env, link, inputs);
        }
    }

    fn on_handshake_bytes(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        port: PortKind,
        inputs: &mut Vec<CoreInput>,
    ) {
        let read = &self.handshakes[&conn].1;
        let first = &read[..read.len().min(MAX_HANDSHAKE_LEN)];
        let packet =
            QuorumPacket::parse(first, MAX_HANDSHAKE_LEN).map(|it| it.map(|(it, _)| it.r#type));
        match packet {
            Ok(Some(PacketType::FollowerInfo | PacketType::ObserverInfo)) => {}
            Ok(None) if read.len() < MAX_HANDSHAKE_LEN => return,
            Ok(_) | Err(_) => {
                self.handshakes.remove(&conn);
                return env.close(conn, 1);
            }
        }
        let (_, read) = self
            .handshakes
            .remove(&conn)
            .expect("the handshake is pending");
        let inbound = InboundDecoder::from_learner(self.settings.max_record, read);
        let link = self.add_link(env, inbound, None);
        if let Some(it) = self.links.get_mut(&link) {
            it.conn = Some((conn, 1));
        }
        self.by_conn.insert(conn, link);
        self.schedule_read_timeout(env, link);
        inputs.push(CoreInput::Peer(match port {
            PortKind::Observers => ox_zab::PeerInput::AcceptedObserver { link },
            PortKind::Quorum | PortKind::Client | PortKind::Election => {
                ox_zab::PeerInput::Accepted { link }
            }
        }));
        self.decode_inbound(env, link, inputs);
    }

    fn decode_inbound(&mut self, env: &mut SimEnv, link: LinkId, inputs: &mut Vec<CoreInput>) {
        loop {
            let Some(it) = self.links.get_mut(&link) else {
                return;
            };
            match it.inbound.decode_next() {
                Ok(DecodeOutcome::More) => return,
                Ok(DecodeOutcome::Packets(packets)) => {
                    it.room = it
                        .room
                        .map(|room| room.saturating_sub(packet_memory(&packets)));
                    for packet in packets {
                        env.trace
                            .record_packet(env.now, self.id.node_index, link, &packet);
                        inputs.push(CoreInput::Peer(ox_zab::PeerInput::Received {
                            link,
                            packet,
                        }));
                    }
                }
                Ok(DecodeOutcome::Snapshot(IncomingSnapshot { zxid, sink })) => {
                    if let Some(conn) = it.conn.and_then(|(conn, _)| env.net.connection(conn)) {
                        env.invariants
                            .on_snapshot_transfer(self.id.node_index, conn.sides[1].machine);
                    }
                    let sink: Box<dyn Any> = sink;
                    let sink = sink
                        .downcast::<SnapshotReceiver>()
                        .expect("all sinks are of this type");
                    env.invariants
                        .on_snapshot_received(self.id.node_index, zxid);
                    match sink.0.into_state(zxid) {
                        Ok(state) => inputs.push(CoreInput::State { link, state }),
                        Err(error) => return self.on_invalid_data(env, link, &error, inputs),
                    }
                }
                Err(error) => return self.on_invalid_data(env, link, &error, inputs),
            }
        }
    }

    fn on_invalid_data(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        error: &dyn std::error::Error,
        inputs: &mut Vec<CoreInput>,
    ) {
        let message = format!(
            "server {} received invalid data: {error}",
            self.id.node_index
        );
        // A received snapshot is written to disk as it arrives.
        if super::is_injected_error(&ox_txnlog::error_chain(error)) {
            env.invariants.report_if_strict(message);
        } else {
            env.invariants.report_violation(message);
        }
        self.close_and_notify(env, link, inputs);
    }

    pub(crate) fn send(&mut self, link: LinkId, packet: &QuorumPacket) {
        if let Some(link) = self.links.get_mut(&link) {
            link.out.push_packet(packet, is_urgent_packet(packet));
        }
    }

    pub(crate) fn set_overtaking(&mut self, link: LinkId, max_lead_ms: Option<i64>) {
        if let Some(link) = self.links.get_mut(&link) {
            link.out.set_overtaking(max_lead_ms);
        }
    }

    /// Searches the log for a learner, and schedules the result.
    pub(crate) fn search_log(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        [zxid, end_zxid]: [Zxid; 2],
        snapshot_bytes: u64,
        is_disk_slow: bool,
    ) {
        let time_limit = search_time_limit(Duration::from_millis(self.init_ms.unsigned_abs()));
        let elapsed = Cell::new(Duration::ZERO);
        let is_cancelled = || {
            if is_disk_slow {
                elapsed.set(time_limit.min(elapsed.get() + SLOW_RECORD_READ));
            }
            elapsed.get() == time_limit
        };
        let found = search_log(
            &self.dirs,
            &self.settings,
            zxid,
            end_zxid,
            snapshot_bytes,
            &is_cancelled,
        );
        if matches!(found, Err(SnapshotReason::TimedOut)) {
            env.count_fault("log search timed out");
            let line = || format!("server {}: log search timed out", self.id.node_index);
            env.trace.record_line(env.now, line);
        }
        if let Some(state) = self.links.get_mut(&link) {
            state.log_start = found.as_ref().ok().map(|found| found.start);
        }
        let result = found.map_or(LogSearchResult::Unusable, |found| found.result);
        let elapsed_us = i64::try_from(elapsed.get().as_micros()).expect("short");
        let at = env.now + elapsed_us + env.net.sample_latency();
        self.id
            .schedule(&mut env.queue, at, ProcessEvent::Found(link, result));
    }

    pub(crate) fn send_log(&mut self, link: LinkId, after_zxid: Zxid, end_zxid: Zxid) {
        if let Some(state) = self.links.get_mut(&link) {
            let start = state.log_start.expect("the search has succeeded");
            let limit = self.settings.max_record;
            let reader = LogRangeReader::new(&self.dirs, limit, start, after_zxid, end_zxid);
            state.out.push_source(OutboundSource::Log(Box::new(reader)));
        }
    }

    pub(crate) fn send_snapshot(
        &mut self,
        link: LinkId,
        header: &[u8],
        image: SyncSnapshotEncoder,
    ) {
        if let Some(link) = self.links.get_mut(&link) {
            link.out
                .push_with(header.len(), |out| out.extend_from_slice(header));
            if image.has_more_chunks() {
                link.out.push_source(OutboundSource::State(image));
            }
        }
    }

    /// Sends the data queued on all quorum connections.
    pub(crate) fn flush(&mut self, env: &mut SimEnv) {
        let links: Vec<LinkId> = self.links.keys().copied().collect();
        for link in links {
            self.flush_link(env, link);
        }
    }

    fn flush_link(&mut self, env: &mut SimEnv, link: LinkId) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let Some(endpoint) = it.conn else {
            return;
        };
        let now = self.clock.read_at(env.now).monotonic_ms;
        while it.writing.is_none()
            && let Some(mut write) = it.out.poll_write(|| now)
        {
            let at = match &mut write {
                LinkWrite::Chunk(chunk) => it.write(env, endpoint, chunk),
                LinkWrite::Source(_) => env.now + env.net.sample_latency(),
            };
            if at <= env.now
                && let LinkWrite::Chunk(chunk) = write
            {
                it.out.on_written(chunk, || now);
                continue;
            }
            it.writing = Some(write);
            self.id
                .schedule(&mut env.queue, at, ProcessEvent::Pull(link));
        }
    }

    /// Completes a blocked write, or reads and sends the next chunk of a snapshot or log.
    pub(crate) fn send_next_chunk(
        &mut self,
        env: &mut SimEnv,
        link: LinkId,
        database: &Database,
        inputs: &mut Vec<CoreInput>,
    ) {
        let Some(it) = self.links.get_mut(&link) else {
            return;
        };
        let mut source = match it.writing.take() {
            Some(LinkWrite::Source(source)) => source,
            Some(LinkWrite::Chunk(chunk)) => {
                it.out
                    .on_written(chunk, || self.clock.read_at(env.now).monotonic_ms);
                return self.flush_link(env, link);
            }
            None => return,
        };
        let mut out = Vec::new();
        let goes_on = match &mut source {
            OutboundSource::State(image) => {
                if image.append_chunk(database, ZNODES_PER_CHUNK, &mut out) {
                    Ok(image.has_more_chunks())
                } else {
                    Err(())
                }
            }
            OutboundSource::Log(segments) => segments.read_next_chunk(&mut out).map_err(|error| {
                let line = || format!("server {} cannot read its log: {error}", self.id.node_index);
                env.trace.record_line(env.now, line);
            }),
        };
        it.last_activity = env.now;
        if let Some((conn, side)) = it.conn
            && !out.is_empty()
        {
            env.send(conn, side, out);
        }
        match goes_on {
            Ok(true) => {
                it.writing = Some(LinkWrite::Source(source));
                inputs.push(CoreInput::Peer(ox_zab::PeerInput::Sending { link }));
                let at = env.now + env.net.sample_latency();
                self.id
                    .schedule(&mut env.queue, at, ProcessEvent::Pull(link));
            }
            Ok(false) => self.flush_link(env, link),
            Err(()) => {
                // As in the server, nothing that is queued behind a failed source is sent.
                it.writing = Some(LinkWrite::Source(source));
                self.close_and_notify(env, link, inputs);
            }
        }
    }

    /// Returns whether this server is the learner on the given connection, or `None` if the
    /// connection is unknown or not yet established.
    pub(crate) fn is_learner_side(&self, link: LinkId) -> Option<bool> {
        let it = self.links.get(&link)?;
        it.conn.map(|(_, side)| side == 0)
    }
}
