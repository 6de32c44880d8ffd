//! A simulated client that pipelines requests, moves its session between servers, sets watches and
//! records its history.

pub(crate) mod codec;
mod requests;
mod socket;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ox_check::{
    ConnectionId, EventKind, History, OpId, Request, RequestOutcome, SetWatches, error,
};
use ox_jute::{Decoder, FrameSplitter, Jute, decode, end_frame, start_frame};
use ox_proto::{
    ConnectRequest, ConnectResponse, EventType, ReplyHeader, SessionId, WatcherEvent, Xid, Zxid,
};

use self::socket::ClientSocket;
use crate::env::SimEnv;
use crate::net::{ConnId, ConnectionInitiator, DialResult, PortKind, TcpSegment};
use crate::node::MAX_FRAME_BYTES;
use crate::paths::CodePath;
use crate::plan::ClientOp;
use crate::queue::SimEvent;
use crate::random::SeededRng;

/// Maximum number of operations queued for a connection. The oldest are dropped first.
const MAX_QUEUED_OPERATIONS: usize = 12;

#[derive(Debug, PartialEq, Eq)]
enum ClientState {
    /// Waiting to reconnect.
    Idle,
    Dialing,
    /// Waiting for the connect response.
    Handshaking(ConnId),
    Connected(ConnId, ConnectionId),
}

struct InFlightRequest {
    xid: i32,
    request: Request,
    id: OpId,
    sent_at: i64,
}

#[derive(Default)]
struct RegisteredWatches {
    data: BTreeSet<Arc<str>>,
    exist: BTreeSet<Arc<str>>,
    child: BTreeSet<Arc<str>>,
    persistent: BTreeSet<Arc<str>>,
    recursive: BTreeSet<Arc<str>>,
}

pub(crate) struct SimClient {
    index: usize,
    machine: usize,
    servers: usize,
    timeout_ms: i32,
    random: SeededRng,
    state: ClientState,
    server: usize,
    /// The server for the next connection attempt, instead of a random one.
    next_server: Option<usize>,
    session: SessionId,
    password: Bytes,
    granted_ms: i64,
    last_zxid: Zxid,
    /// The zxid in the latest response on this connection.
    response_zxid: Zxid,
    xid: i32,
    sent: VecDeque<InFlightRequest>,
    waiting: VecDeque<Request>,
    /// How many of the first `waiting` requests create a small run's initial znodes. They are not
    /// dropped when the queue is full.
    setup_requests: usize,
    socket: ClientSocket,
    /// Whether a fault keeps the client from reading.
    is_stalled: bool,
    /// The part of a frame that has been read.
    arrived: Vec<u8>,
    watches: RegisteredWatches,
    last_activity: i64,
    /// The time until which the client neither pings nor reconnects.
    idle_until: i64,
    turn: u64,
    /// If set, the client connects only to this server.
    pub(crate) only: Option<usize>,
    /// Whether the client is excluded from the history used for consistency checks. If so, the
    /// checker accepts transactions from its sessions that have no recorded request.
    pub(crate) is_unrecorded: bool,
    /// The paths of the znodes that this client has successfully created. Tracked only for clients
    /// that are excluded from the history.
    pub(crate) created: Vec<String>,
    /// Number of successful responses.
    pub(crate) acknowledged: u64,
    pub(crate) writes: u64,
    pub(crate) expired: u64,
}

impl SimClient {
    pub(crate) fn new(index: usize, servers: usize, timeout_ms: i32, random: SeededRng) -> Self {
        Self {
            index,
            machine: servers + index,
            servers,
            timeout_ms,
            random,
            state: ClientState::Idle,
            server: 0,
            next_server: None,
            session: SessionId::NONE,
            password: Bytes::from_static(&[0; 16]),
            granted_ms: i64::from(timeout_ms),
            last_zxid: Zxid::ZERO,
            response_zxid: Zxid::ZERO,
            xid: 0,
            sent: VecDeque::new(),
            waiting: VecDeque::new(),
            setup_requests: 0,
            socket: ClientSocket::default(),
            is_stalled: false,
            arrived: Vec::new(),
            watches: RegisteredWatches::default(),
            last_activity: 0,
            idle_until: 0,
            turn: 0,
            only: None,
            is_unrecorded: false,
            created: Vec::new(),
            acknowledged: 0,
            writes: 0,
            expired: 0,
        }
    }

    /// Returns the server that the client last connected to.
    pub(crate) fn server(&self) -> usize {
        self.server
    }

    /// Returns whether the client has no outstanding requests.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.sent.is_empty() && self.waiting.is_empty()
    }

    fn schedule_timer(&mut self, env: &mut SimEnv, micros: i64) {
        self.turn += 1;
        let (client, turn) = (self.index, self.turn);
        env.queue
            .push(env.now + micros, SimEvent::Client { client, turn });
    }

    /// Handles the expiry of the client's timer.
    pub(crate) fn on_timer(&mut self, env: &mut SimEnv, history: &mut History, generation: u64) {
        if generation != self.turn {
            return;
        }
        if env.now < self.idle_until {
            self.last_activity = self.idle_until;
            return self.schedule_timer(env, self.idle_until - env.now);
        }
        match self.state {
            ClientState::Idle => self.start_connecting(env),
            ClientState::Dialing | ClientState::Handshaking(_) => {
                self.drop_connection(env, history)
            }
            ClientState::Connected(..) if self.has_no_timeout(env) => {
                self.schedule_timer(env, self.granted_ms * 1000 / 3);
            }
            ClientState::Connected(conn, _) => {
                if self.granted_ms * 1000 * 2 / 3 < env.now - self.last_activity {
                    if (self.sent.front()).is_some_and(|it| env.stable_from <= it.sent_at) {
                        let failure =
                            format!("liveness: client {} received no response", self.index);
                        env.invariants.record_failure(failure);
                    }
                    return self.drop_connection(env, history);
                }
                self.socket
                    .write(env, conn, codec::encode(Xid::PING.0, &Request::Ping));
                self.schedule_timer(env, self.granted_ms * 1000 / 3);
            }
        }
    }

    fn has_no_timeout(&self, env: &SimEnv) -> bool {
        let is_recent =
            |sent: &InFlightRequest| env.now - sent.sent_at < self.granted_ms * 1000 / 3;
        env.setup.untimed_clients.contains(&self.index) && self.sent.back().is_some_and(is_recent)
    }

    fn start_connecting(&mut self, env: &mut SimEnv) {
        self.server = self
            .only
            .or(self.next_server.take())
            .unwrap_or_else(|| self.random.next_below(self.servers));
        self.state = ClientState::Dialing;
        let read_timeout = i64::from(self.timeout_ms) * 1000 / 2;
        self.schedule_timer(env, read_timeout + 1);
        let dialer = ConnectionInitiator::Client {
            client: self.index,
            turn: self.turn,
        };
        let deadline = env.now + read_timeout;
        env.start_connection_attempt(
            dialer,
            self.machine,
            self.server,
            PortKind::Client,
            deadline,
        );
    }

    pub(crate) fn on_dial_result(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        generation: u64,
        result: DialResult,
    ) {
        if generation != self.turn || self.state != ClientState::Dialing {
            if let DialResult::Connected(conn) = result {
                env.close(conn, 0);
            }
            return;
        }
        let DialResult::Connected(conn) = result else {
            return self.drop_connection(env, history);
        };
        self.state = ClientState::Handshaking(conn);
        self.arrived.clear();
        self.response_zxid = Zxid::ZERO;
        self.socket = ClientSocket::default();
        let mut out = Vec::new();
        let start = start_frame(&mut out);
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: self.timeout_ms,
            session_id: self.session,
            password: Some(self.password.clone()),
            read_only: Some(false),
        }
        .encode(&mut out);
        end_frame(&mut out, start);
        env.send(conn, 0, out);
        self.schedule_timer(env, self.granted_ms * 1000 * 2 / 3);
    }

    /// Closes the connection and schedules a connection attempt to another server.
    pub(crate) fn drop_connection(&mut self, env: &mut SimEnv, history: &mut History) {
        match self.state {
            ClientState::Connected(conn, connection) => {
                env.close(conn, 0);
                history.record_disconnection(connection, env.now);
                if let Some(sent) = self.sent.front() {
                    env.trace.record_line(env.now, || {
                        format!(
                            "client {} lost the response to {:?}",
                            self.index, sent.request
                        )
                    });
                }
                self.sent.clear();
            }
            ClientState::Handshaking(conn) => env.close(conn, 0),
            ClientState::Idle | ClientState::Dialing => {}
        }
        self.state = ClientState::Idle;
        let (least, most) = env.setup.preset.constants().reconnect_delay;
        let pause = self.random.next_in_range(least, most);
        self.schedule_timer(env, pause);
    }

    pub(crate) fn on_receive(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        conn: ConnId,
        segment: TcpSegment,
    ) {
        if self.connection() != Some(conn) {
            return;
        }
        match segment {
            TcpSegment::Bytes(bytes) => {
                self.socket.on_bytes(bytes);
                self.poll_socket(env, history);
            }
            TcpSegment::End => {
                self.read(env, history, conn);
                if self.connection() == Some(conn) {
                    self.drop_connection(env, history);
                }
            }
            TcpSegment::Reset => self.drop_connection(env, history),
        }
    }

    fn connection(&self) -> Option<ConnId> {
        match self.state {
            ClientState::Handshaking(conn) | ClientState::Connected(conn, _) => Some(conn),
            ClientState::Idle | ClientState::Dialing => None,
        }
    }

    /// Stops or resumes reading.
    pub(crate) fn set_stalled(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        is_stalled: bool,
    ) {
        self.is_stalled = is_stalled;
        self.poll_socket(env, history);
    }

    /// Sends and reads as much as the socket and the client's habits allow.
    pub(crate) fn poll_socket(&mut self, env: &mut SimEnv, history: &mut History) {
        let Some(conn) = self.connection() else {
            return;
        };
        let is_blocking = env.setup.blocking_clients.contains(&self.index);
        if self.socket.flush(env, conn) && is_blocking {
            // Its read timeout begins when it has finished sending.
            self.last_activity = env.now;
        }
        if self.is_stalled {
            self.socket.leave_unread(env, conn);
        } else if !is_blocking || !self.socket.has_unsent_bytes() {
            self.read(env, history, conn);
        } else if self.socket.leave_unread(env, conn) {
            env.count_path(self.server, CodePath::BlockedSender);
        }
    }

    fn read(&mut self, env: &mut SimEnv, history: &mut History, conn: ConnId) {
        let bytes = self.socket.read(env, conn);
        if bytes.is_empty() {
            return;
        }
        self.last_activity = env.now;
        self.arrived.extend_from_slice(&bytes);
        let all = std::mem::take(&mut self.arrived);
        let mut frames = FrameSplitter::new(&all, 2 * MAX_FRAME_BYTES);
        loop {
            match frames.next_frame() {
                Ok(Some(frame)) => {
                    self.on_frame(env, history, frame);
                    let is_closed =
                        !matches!(self.state, ClientState::Connected(its, _) if its == conn);
                    if is_closed {
                        return;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    env.invariants
                        .record_failure(format!("a client received an invalid frame: {error}"));
                    return;
                }
            }
        }
        self.arrived = frames.remaining().to_vec();
        self.send_queued_operations(env, history);
    }

    fn on_frame(&mut self, env: &mut SimEnv, history: &mut History, frame: &[u8]) {
        match self.state {
            ClientState::Handshaking(conn) => {
                let Ok(response) = decode::<ConnectResponse>(frame) else {
                    env.invariants
                        .record_failure("failed to decode a connect response".to_owned());
                    return;
                };
                self.on_connect_response(env, history, conn, &response);
            }
            ClientState::Connected(_, connection) => {
                if let Err(error) = self.on_reply(env, history, connection, frame) {
                    env.invariants
                        .record_failure(format!("client {}: {error}", self.index));
                }
            }
            ClientState::Idle | ClientState::Dialing => {}
        }
    }

    fn on_connect_response(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        conn: ConnId,
        response: &ConnectResponse,
    ) {
        if response.timeout_ms <= 0 {
            env.trace.record_line(env.now, || {
                format!("client {}: session expired", self.index)
            });
            self.expired += 1;
            self.forget_session(env);
            return self.drop_connection(env, history);
        }
        self.session = response.session_id;
        if self.is_unrecorded {
            env.operators.insert(self.session);
        }
        self.password = Bytes::copy_from_slice(&response.password);
        self.granted_ms = i64::from(response.timeout_ms);
        let server = u64::try_from(self.server).expect("the server index fits in u64");
        let connection =
            history.record_connection(self.session.0, server, self.granted_ms * 1000, env.now);
        env.trace.record_line(env.now, || {
            let (index, session) = (self.index, self.session);
            format!(
                "client {index} established session {session} on server {}",
                self.server
            )
        });
        self.state = ClientState::Connected(conn, connection);
        self.schedule_timer(env, self.granted_ms * 1000 / 3);
        self.set_watches(env, history);
    }

    fn forget_session(&mut self, env: &SimEnv) {
        self.session = SessionId::NONE;
        self.password = Bytes::from_static(&[0; 16]);
        // Unless data can be lost, the next session must not see an older state either.
        if env.setup.preset.is_full() {
            self.last_zxid = Zxid::ZERO;
        }
        self.watches = RegisteredWatches::default();
    }

    fn set_watches(&mut self, env: &mut SimEnv, history: &mut History) {
        let it = &self.watches;
        let lists = [
            &it.data,
            &it.exist,
            &it.child,
            &it.persistent,
            &it.recursive,
        ];
        if lists.iter().all(|paths| paths.is_empty()) {
            return;
        }
        let [data, exist, child, persistent, recursive] =
            lists.map(|paths| paths.iter().cloned().collect());
        let watches = SetWatches {
            relative_zxid: self.last_zxid.0,
            data,
            exist,
            child,
            persistent,
            recursive,
        };
        self.send_request(env, history, -8, Request::SetWatches(Box::new(watches)));
    }

    fn on_reply(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        connection: ConnectionId,
        frame: &[u8],
    ) -> Result<(), String> {
        let mut input = Decoder::new(frame);
        let text = |error: ox_jute::DecodeError| error.to_string();
        let header = ReplyHeader::decode(&mut input).map_err(text)?;
        if header.zxid.0 > 0 {
            self.last_zxid = header.zxid;
        }
        match header.xid {
            Xid::PING => return Ok(()),
            Xid::NOTIFICATION => {
                let event = WatcherEvent::decode(&mut input).map_err(text)?;
                self.on_watch_event(env, history, connection, header.zxid, event);
                return Ok(());
            }
            _ => {}
        }
        let Some(sent) = self.sent.pop_front_if(|sent| sent.xid == header.xid.0) else {
            let expected = self.sent.front().map(|sent| sent.xid);
            return Err(format!(
                "received a response with xid {}, expected {expected:?}",
                header.xid.0
            ));
        };
        self.check_response_order(&sent.request, &header)?;
        let outcome = match header.err {
            0 => {
                RequestOutcome::Ok(codec::decode_response(&sent.request, &mut input).map_err(text)?)
            }
            error => RequestOutcome::Error(error),
        };
        if header.err == 0 {
            if self.is_unrecorded
                && let Request::Create { path, .. } = &sent.request
            {
                self.created.push(path.to_string());
            }
            self.acknowledged += 1;
            self.writes += u64::from(sent.request.is_write());
        }
        if matches!(sent.request, Request::Sync { .. })
            && let Some(next) = self.sent.front()
        {
            env.trace.record_line(env.now, || {
                let kind = if next.request.is_write() {
                    "write"
                } else {
                    "read"
                };
                format!(
                    "client {}: sync returns with a {kind} in flight",
                    self.index
                )
            });
        }
        for (request, outcome) in sent.request.parts_with_outcomes(&outcome) {
            self.track_watch(request, outcome);
        }
        env.trace.record_line(env.now, || {
            let (index, xid, zxid) = (self.index, sent.xid, header.zxid);
            format!("client {index} received response {xid} at {zxid}: {outcome:?}")
        });
        history.record_response(sent.id, env.now, header.zxid.0, outcome);
        if sent.request == Request::CloseSession && header.err == 0 {
            self.forget_session(env);
            self.drop_connection(env, history);
        }
        Ok(())
    }

    /// Checks that no earlier response has reflected this write (C10).
    fn check_response_order(
        &mut self,
        request: &Request,
        header: &ReplyHeader,
    ) -> Result<(), String> {
        let earlier = std::mem::replace(&mut self.response_zxid, header.zxid);
        let changes_znode = matches!(
            request,
            Request::Create { .. } | Request::SetData { .. } | Request::Delete { .. }
        );
        if changes_znode && header.err == 0 && earlier >= header.zxid {
            return Err(format!(
                "C10: a request was served at {earlier}, after the later write {}",
                header.zxid
            ));
        }
        Ok(())
    }

    fn track_watch(&mut self, request: &Request, outcome: &RequestOutcome) {
        let watches = &mut self.watches;
        let paths = match (request, outcome) {
            (Request::Exists { watch: true, .. }, RequestOutcome::Error(error::NO_NODE)) => {
                &mut watches.exist
            }
            (_, RequestOutcome::Error(_) | RequestOutcome::Unknown) => return,
            (Request::GetData { watch: true, .. } | Request::Exists { watch: true, .. }, _) => {
                &mut watches.data
            }
            (
                Request::GetChildren { watch: true, .. }
                | Request::FilteredList { watch: true, .. },
                _,
            ) => &mut watches.child,
            (Request::AddWatch { recursive, .. }, _) if *recursive => &mut watches.recursive,
            (Request::AddWatch { .. }, _) => &mut watches.persistent,
            _ => return,
        };
        paths.extend(request.path().cloned());
    }

    fn on_watch_event(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        connection: ConnectionId,
        zxid: Zxid,
        event: WatcherEvent,
    ) {
        let (watches, path) = (&mut self.watches, event.path.as_str());
        let kind = match EventType::from_code(event.r#type) {
            Some(EventType::NodeCreated) => EventKind::Created,
            Some(EventType::NodeDataChanged) => EventKind::DataChanged,
            Some(EventType::NodeChildrenChanged) => EventKind::ChildrenChanged,
            Some(EventType::NodeDeleted) => EventKind::Deleted,
            Some(EventType::None) | None => return,
        };
        if kind != EventKind::ChildrenChanged {
            watches.data.remove(path);
            watches.exist.remove(path);
        }
        if matches!(kind, EventKind::ChildrenChanged | EventKind::Deleted) {
            watches.child.remove(path);
        }
        let zxid = (zxid.0 > 0).then_some(zxid.0);
        env.trace.record_line(env.now, || {
            format!(
                "client {} received event {kind:?} for {path} at {zxid:x?}",
                self.index
            )
        });
        history.record_watch_event(connection, kind, event.path, zxid, env.now);
    }

    /// Sends an operation, or queues it.
    pub(crate) fn submit_operation(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        op: ClientOp,
    ) {
        match op {
            ClientOp::Reconnect => return self.drop_connection(env, history),
            ClientOp::MoveTo { server } => {
                self.next_server = Some(server);
                return self.drop_connection(env, history);
            }
            ClientOp::Idle { micros } => {
                self.idle_until = env.now + micros;
                return;
            }
            op => self.waiting.push_back(requests::to_request(op)),
        }
        self.setup_requests += usize::from(env.now == 0 && !env.setup.preset.is_full());
        if MAX_QUEUED_OPERATIONS < self.waiting.len() {
            self.waiting.remove(self.setup_requests);
        }
        self.send_queued_operations(env, history);
    }

    /// Simulates a client exit, which discards the session and the last seen zxid.
    pub(crate) fn simulate_exit(&mut self, env: &mut SimEnv, history: &mut History) {
        self.drop_connection(env, history);
        self.forget_session(env);
        self.stop();
        self.turn += 1;
    }

    /// Connects now, unless the client is connected or connecting.
    pub(crate) fn connect_if_idle(&mut self, env: &mut SimEnv) {
        if self.state == ClientState::Idle {
            self.schedule_timer(env, 0);
        }
    }

    /// Drops unsent operations.
    pub(crate) fn stop(&mut self) {
        self.waiting.clear();
        self.setup_requests = 0;
    }

    fn send_queued_operations(&mut self, env: &mut SimEnv, history: &mut History) {
        let ClientState::Connected(conn, _) = self.state else {
            return;
        };
        let preset = env.setup.preset;
        // In a small run, the client also sends requests behind a closeSession.
        let is_last =
            |sent: &InFlightRequest| preset.is_full() && sent.request == Request::CloseSession;
        while self.sent.len() < preset.constants().max_in_flight
            && !self.sent.iter().any(is_last)
            && let Some(request) = self.waiting.pop_front()
        {
            self.setup_requests = self.setup_requests.saturating_sub(1);
            if request == Request::Ping {
                self.socket
                    .write(env, conn, codec::encode(Xid::PING.0, &request));
            } else if self.is_supported(env, &request) {
                self.xid += 1;
                self.send_request(env, history, self.xid, request);
            }
        }
    }

    /// Returns whether the client's server handles `request` as the consistency checker expects.
    fn is_supported(&self, env: &SimEnv, request: &Request) -> bool {
        let has_extensions = env.setup.server(self.server).clickhouse;
        match request {
            Request::OtherWrite => env.invariants.is_leading(self.server),
            Request::FilteredList { .. }
            | Request::ListRecursive { .. }
            | Request::MultiRead(_) => has_extensions,
            _ => has_extensions || !request.is_extended_write(),
        }
    }

    fn send_request(
        &mut self,
        env: &mut SimEnv,
        history: &mut History,
        xid: i32,
        request: Request,
    ) {
        let ClientState::Connected(conn, connection) = self.state else {
            return;
        };
        env.trace.record_line(env.now, || {
            format!("client {} sent request {xid}: {request:?}", self.index)
        });
        self.socket.write(env, conn, codec::encode(xid, &request));
        self.sent.push_back(InFlightRequest {
            xid,
            id: history.record_request(connection, xid, request.clone(), env.now),
            request,
            sent_at: env.now,
        });
    }
}
