//! A test server: the core, the database, and an in-memory log that syncs on demand.
//!
//! Every output of the core is recorded as a line of text, so that tests can compare transcripts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{Decoder, FrameSplitter, Jute};
use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    Acl, ConnectRequest, ConnectResponse, Create, DeleteRequest, ErrorCode, EventType, Id,
    MultiHeader, MultiOp, OpCode, ReadOperation, ReadRequest, ReconfigRules, ReplyHeader, Request,
    ServerId, SessionId, SetDataRequest, Stat, SyncRequest, Txn, TxnRecord, WatcherEvent,
    WriteOperation, Xid, Zxid,
};
use ox_replica::{
    AuthSettings, ClientRequest, Core, CoreInput, CoreOutput, CoreSettings, CurrentTime, Database,
    DatabaseState, DigestLog, RequestPayload, ResponseInfo, ServerMode,
};
use ox_session::{ClientId, DigestAlgorithm, derive_session_password};
use ox_tree::{DataTree, TreeOptions};
use ox_zab::{
    DiskRequest, InitialMembership, LinkId, LogHistory, NetworkAction, Peer, ZabSettings,
};

pub(crate) const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: true,
    emulate_353_ttl: false,
    digest: true,
};

const HASH_SEED: u64 = 1;

pub(crate) fn test_settings() -> CoreSettings {
    CoreSettings {
        auth: AuthSettings {
            digest: Some(DigestAlgorithm::Sha1),
            ..AuthSettings::default()
        },
        ..CoreSettings::with_tick_ms(ServerId(1), 1000, TREE_OPTIONS)
    }
}

/// An in-memory test server with its transaction log and recorded output.
pub(crate) struct TestServer {
    pub(crate) core: Core,
    pub(crate) database: Database,
    /// All log records, whether synced or not.
    pub(crate) log: Vec<(Zxid, Vec<u8>)>,
    /// The session ID of each client, indexed by client ID.
    pub(crate) sessions: Vec<SessionId>,
    /// The time of each client's last confirmed activity, by client ID.
    pub(crate) confirmed: BTreeMap<u32, i64>,
    /// The current server mode.
    pub(crate) mode: Option<ServerMode>,
    /// Pending network and disk requests, in order.
    pub(crate) peer_requests: VecDeque<PeerRequest>,
    /// The connection to a learner that is waiting for a snapshot, and the zxid in the SNAP packet.
    /// The test decides when the snapshot is sent.
    pub(crate) pending_snapshot: Option<(LinkId, Zxid)>,
    /// The prefix that identifies this member in the recorded output lines.
    name: String,
    /// The client IDs in use.
    taken: BTreeSet<ClientId>,
    now: CurrentTime,
    transcript: Vec<String>,
    xid: i32,
}

/// A network or disk operation that an ensemble member has requested.
pub(crate) enum PeerRequest {
    Append(Zxid),
    Disk(DiskRequest),
    Network(NetworkAction),
}

impl TestServer {
    pub(crate) fn new() -> Self {
        Self::with_settings(test_settings())
    }

    pub(crate) fn with_settings(settings: CoreSettings) -> Self {
        Self::with_tree(DataTree::new(HASH_SEED, TREE_OPTIONS), settings, &[])
    }

    /// Starts a standalone server on an existing tree, with the given sessions and timeouts.
    pub(crate) fn with_tree(
        tree: DataTree,
        settings: CoreSettings,
        sessions: &[(SessionId, i32)],
    ) -> Self {
        let peer = Peer::new_standalone(zab_settings(&settings), tree.last_zxid());
        Self::from_parts(tree, settings, sessions, peer, String::new())
    }

    /// Creates a new ensemble member. Its output lines are prefixed with its server ID.
    pub(crate) fn new_member(
        settings: CoreSettings,
        membership: InitialMembership,
        configure: fn(&mut ZabSettings),
    ) -> Self {
        let history = LogHistory::new(Zxid::ZERO, 500);
        let name = format!("{}/", settings.server.0);
        let mut zab = zab_settings(&settings);
        configure(&mut zab);
        let peer = Peer::new_member(zab, membership, history);
        Self::from_parts(
            DataTree::new(HASH_SEED, TREE_OPTIONS),
            settings,
            &[],
            peer,
            name,
        )
    }

    fn from_parts(
        tree: DataTree,
        settings: CoreSettings,
        sessions: &[(SessionId, i32)],
        peer: Peer,
        name: String,
    ) -> Self {
        let sessions = sessions.iter().copied().collect();
        let state = DatabaseState {
            tree,
            sessions,
            digests: DigestLog::default(),
        };
        let mut database = Database::new(state, HASH_SEED);
        database.limits.enforces_quotas = true;
        let now = CurrentTime {
            monotonic_ms: MonotonicMs(0),
            wall_ms: WallMs(1_700_000_000_000),
        };
        let core = Core::new(settings, peer, &mut database, HASH_SEED, now);
        let mut server = Self {
            core,
            database,
            log: Vec::new(),
            sessions: vec![SessionId::NONE; 10],
            confirmed: BTreeMap::new(),
            mode: None,
            peer_requests: VecDeque::new(),
            pending_snapshot: None,
            name,
            taken: BTreeSet::new(),
            now,
            transcript: Vec::new(),
            xid: 0,
        };
        server.drain_outputs();
        server
    }

    pub(crate) fn handle_input(&mut self, input: CoreInput) {
        self.core.handle_input(self.now, input, &mut self.database);
        self.drain_outputs();
    }

    pub(crate) fn begin_input(&mut self, input: CoreInput) {
        self.core.begin_input(self.now, input, &mut self.database);
        self.drain_outputs();
    }

    /// Sends heartbeats, as a driver does during a long turn, and performs the next step.
    pub(crate) fn continue_input(&mut self, started_ms: i64) {
        self.core
            .send_heartbeats(self.now, MonotonicMs(started_ms), &mut self.database);
        self.core.continue_input(self.now, &mut self.database);
        self.drain_outputs();
    }

    pub(crate) fn transfer_leadership(
        &mut self,
        target: ox_zab::TransferTarget,
    ) -> Result<(), ox_zab::TransferError> {
        let outcome = (self.core).transfer_leadership(self.now, target, &mut self.database);
        self.drain_outputs();
        outcome
    }

    pub(crate) fn enforce_leases(&mut self) {
        self.core.enforce_leases(self.now, &mut self.database);
        self.drain_outputs();
    }

    pub(crate) fn announce_restore(&mut self) {
        self.core.announce_restore(self.now, &mut self.database);
        self.drain_outputs();
    }

    /// Sends a connect request. The session is established after [`flush`](Self::flush).
    pub(crate) fn request_session(&mut self, client: u32, session: SessionId, password: &[u8]) {
        self.send_connect(client, connect_request(session, password));
    }

    /// Sends the given connect request on behalf of a client.
    pub(crate) fn send_connect(&mut self, client: u32, request: ConnectRequest) {
        self.taken.insert(ClientId(client));
        self.handle_input(CoreInput::Connect {
            client: ClientId(client),
            ids: [Id::new("ip", "127.0.0.1")].into(),
            request,
        });
    }

    /// Returns whether the client ID is available.
    pub(crate) fn is_client_id_free(&self, client: u32) -> bool {
        !self.taken.contains(&ClientId(client))
    }

    /// Connects with a new session and discards the output.
    pub(crate) fn connect(&mut self, client: u32) -> SessionId {
        self.request_session(client, SessionId::NONE, &[0; 16]);
        self.flush();
        self.transcript.clear();
        self.sessions[client_index(client)]
    }

    /// Reconnects to an existing session.
    pub(crate) fn reattach_session(&mut self, client: u32, session: SessionId) {
        self.request_session(client, session, &derive_session_password(session));
    }

    /// Sends a batch of requests with consecutive xids.
    pub(crate) fn send(&mut self, client: u32, requests: &[Request]) {
        let works = requests.iter().cloned().map(RequestPayload::Request);
        let works = works.collect::<Vec<_>>();
        self.send_payloads(client, works);
    }

    pub(crate) fn send_payloads(&mut self, client: u32, payloads: Vec<RequestPayload>) {
        let ids: Arc<[Id]> = self.client_identities(client);
        let requests = payloads
            .into_iter()
            .map(|work| {
                self.xid += 1;
                ClientRequest {
                    xid: Xid(self.xid),
                    op: request_opcode(&work),
                    ids: Arc::clone(&ids),
                    received: 0,
                    size: 0,
                    expected_bytes: 0,
                    body: encode_request_body(&work),
                    work,
                }
            })
            .collect();
        self.handle_input(CoreInput::Requests {
            client: ClientId(client),
            requests,
        });
    }

    fn client_identities(&self, client: u32) -> Arc<[Id]> {
        match client {
            // Client 9 is the superuser.
            9 => [Id::new("super", "")].into(),
            _ => [Id::new("ip", "127.0.0.1")].into(),
        }
    }

    /// Sends requests, syncs the log and discards the output.
    pub(crate) fn send_and_flush(&mut self, client: u32, requests: &[Request]) {
        self.send(client, requests);
        self.flush();
        let failed = |line: &&String| line.contains('!') && !line.contains("!NoNode");
        assert_eq!(
            self.transcript.iter().find(failed),
            None,
            "{:?}",
            self.transcript
        );
        self.transcript.clear();
    }

    /// Records session activity from a read that bypassed the core.
    pub(crate) fn touch_session(&mut self, client: u32) {
        self.touch_session_in_past(client, 0);
    }

    /// Records session activity that occurred `age_ms` milliseconds ago.
    pub(crate) fn touch_session_in_past(&mut self, client: u32, age_ms: i64) {
        let session = self.sessions[client_index(client)];
        let at_ms = self.now.monotonic_ms - age_ms;
        self.handle_input(CoreInput::Touched { session, at_ms });
    }

    pub(crate) fn disconnect_client(&mut self, client: u32) {
        self.handle_input(CoreInput::Disconnected {
            client: ClientId(client),
        });
    }

    /// Notifies the core that all appended log records are durable.
    pub(crate) fn flush(&mut self) {
        if let Some((zxid, _)) = self.log.last() {
            self.flush_log_up_to(*zxid);
        }
    }

    pub(crate) fn flush_log_up_to(&mut self, zxid: Zxid) {
        self.handle_input(CoreInput::Flushed(zxid));
    }

    /// Advances the time, firing the core's timeouts as they become due.
    pub(crate) fn advance_time(&mut self, ms: i64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(due) = self.core.poll_timeout().filter(|due| *due <= end) {
            let by = due.max(self.now.monotonic_ms) - self.now.monotonic_ms;
            self.advance_clock(by);
            self.handle_input(CoreInput::Timeout { delivered: true });
        }
        self.advance_clock(end - self.now.monotonic_ms);
    }

    /// Returns the monotonic time in milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.now.monotonic_ms.0
    }

    /// Sets the last used xid, so that the next request uses `xid + 1`.
    pub(crate) fn set_last_xid(&mut self, xid: i32) {
        self.xid = xid;
    }

    /// Returns a client's most recent session.
    pub(crate) fn session_id(&self, client: u32) -> SessionId {
        self.sessions[client_index(client)]
    }

    /// Truncates the log to `target_zxid` and returns the resulting state.
    pub(crate) fn truncate_log(&mut self, target_zxid: Zxid) -> DatabaseState {
        self.log.retain(|(zxid, _)| *zxid <= target_zxid);
        self.replay_log()
    }

    /// Returns the state that results from replaying the log.
    pub(crate) fn replay_log(&self) -> DatabaseState {
        let mut state = DatabaseState {
            tree: DataTree::new(HASH_SEED, TREE_OPTIONS),
            sessions: BTreeMap::new(),
            digests: DigestLog::default(),
        };
        for (_, payload) in &self.log {
            let TxnRecord { header, txn, .. } =
                TxnRecord::decode(payload, 1 << 20).expect("a record");
            state.tree.apply_txn(&header, &txn, &mut |_| {});
            match txn {
                Txn::CreateSession(txn) => {
                    state.sessions.insert(header.client_id, txn.timeout_ms);
                }
                Txn::CloseSession(_) => {
                    state.sessions.remove(&header.client_id);
                }
                _ => {}
            }
        }
        state
    }

    /// Removes and returns the output lines that were recorded since the last call.
    pub(crate) fn take_transcript(&mut self) -> Vec<String> {
        std::mem::take(&mut self.transcript)
    }

    /// Returns whether the core has released all connections.
    pub(crate) fn has_released_all_connections(&self) -> bool {
        self.taken.is_empty()
    }

    pub(crate) fn advance_clock(&mut self, ms: i64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms.0 += ms;
    }

    /// Asserts that the output recorded since the last call consists of exactly these lines.
    #[track_caller]
    pub(crate) fn assert_transcript(&mut self, lines: &[&str]) {
        assert_eq!(std::mem::take(&mut self.transcript), lines);
    }

    /// Asserts that exactly these lines were recorded for one client. See [`Self::assert_transcript`].
    #[track_caller]
    pub(crate) fn assert_client_transcript(&mut self, client: u32, lines: &[&str]) {
        let prefix = format!("{client}: ");
        let transcript = std::mem::take(&mut self.transcript);
        let to_it: Vec<_> = transcript
            .iter()
            .filter_map(|line| line.strip_prefix(&prefix))
            .collect();
        assert_eq!(to_it, lines, "{transcript:?}");
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.core.poll_output() {
            match output {
                CoreOutput::Append(batch) => {
                    for (zxid, payload) in batch.iter() {
                        if self.name.is_empty() {
                            self.transcript.push(format!("log {}", format_zxid(zxid)));
                        }
                        self.log.push((zxid, payload.to_vec()));
                        self.peer_requests.push_back(PeerRequest::Append(zxid));
                    }
                }
                CoreOutput::SendShared {
                    client,
                    frame,
                    answer,
                    splice,
                } => {
                    let mut frame = frame.to_vec();
                    ox_replica::Splice::insert_all(&[splice], &mut frame);
                    let text = format_frame(&frame[4..], &[(answer, frame.len())]);
                    self.transcript
                        .push(format!("{}{}: shared {text}", self.name, client.0));
                }
                CoreOutput::Send {
                    client,
                    frames,
                    answers,
                } => {
                    let mut rest = frames;
                    let pieces = answers.chunks(1).map(|one| (one, one[0].1));
                    for (answers, length) in
                        pieces.chain(answers.is_empty().then_some((answers, frames.len())))
                    {
                        let mut frames = FrameSplitter::new(
                            rest.split_off(..length).expect("its bytes"),
                            usize::MAX,
                        );
                        while let Some(frame) = frames.next_frame().expect("complete frames") {
                            let name = &self.name;
                            self.transcript.push(format!(
                                "{name}{}: {}",
                                client.0,
                                format_frame(frame, answers)
                            ));
                        }
                    }
                }
                CoreOutput::Established {
                    client,
                    session,
                    frame,
                    ..
                } => {
                    let name = &self.name;
                    let kind = match frame.last() {
                        Some(1) => "session, read-only",
                        _ => "session",
                    };
                    self.transcript.push(format!("{name}{}: {kind}", client.0));
                    self.sessions[client_index(client.0)] = session;
                }
                CoreOutput::Pause { client, reason } => {
                    let action = match reason {
                        Some(ox_replica::PauseReason::Predecessor) => "pause",
                        Some(ox_replica::PauseReason::Move) => "only pings",
                        None => "resume",
                    };
                    self.transcript
                        .push(format!("{}{}: {action}", self.name, client.0));
                }
                CoreOutput::Confirmed { client, at_ms } => {
                    self.confirmed.insert(client.0, at_ms.0);
                }
                CoreOutput::Aborted { .. } => {}
                CoreOutput::Close { client } => {
                    self.transcript
                        .push(format!("{}{}: close", self.name, client.0));
                }
                CoreOutput::Release { client } => {
                    self.taken.remove(&client);
                    self.transcript
                        .push(format!("{}{}: release", self.name, client.0));
                }
                CoreOutput::State { link, .. } => {
                    self.pending_snapshot = Some((link, self.database.tree.last_zxid()));
                }
                CoreOutput::Mode { mode, .. } => self.mode = mode,
                CoreOutput::Disk(request) => {
                    self.peer_requests.push_back(PeerRequest::Disk(*request))
                }
                CoreOutput::Network(output) if self.name.is_empty() => {
                    panic!("a standalone server has no peers: {output:?}")
                }
                CoreOutput::Network(output) => {
                    self.peer_requests.push_back(PeerRequest::Network(output))
                }
            }
        }
    }
}

fn zab_settings(settings: &CoreSettings) -> ZabSettings {
    ZabSettings {
        reconfig: settings.reconfig_enabled.then_some(ReconfigRules {
            standalone_enabled: false,
            multi_address: false,
        }),
        max_record: settings.max_record,
        ..ZabSettings::with_tick_ms(settings.server, settings.tick_ms)
    }
}

/// Returns a connect request that does not allow read-only mode.
pub(crate) fn connect_request(session: SessionId, password: &[u8]) -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 4000,
        session_id: session,
        password: Some(Bytes::copy_from_slice(password)),
        read_only: Some(false),
    }
}

/// Returns the encoded body of a request if it may need to be forwarded to the leader.
pub(crate) fn encode_request_body(payload: &RequestPayload) -> Option<Bytes> {
    let mut body = Vec::new();
    match payload {
        RequestPayload::Request(Request::Write(WriteOperation::Create(create))) => {
            create.path.encode(&mut body);
            create.data.encode(&mut body);
            create.acl.encode(&mut body);
            create.flags.encode(&mut body);
            if create.op == OpCode::CreateTtl {
                create.ttl.encode(&mut body);
            }
        }
        RequestPayload::Request(Request::Write(WriteOperation::Delete(delete))) => {
            delete.encode(&mut body)
        }
        RequestPayload::Request(Request::Write(WriteOperation::SetData(set))) => {
            set.encode(&mut body)
        }
        RequestPayload::Request(Request::Write(WriteOperation::Multi(ops))) => {
            MultiOp::encode_all(ops, &mut body)
        }
        RequestPayload::Request(Request::Write(WriteOperation::Reconfig(request))) => {
            request.encode(&mut body)
        }
        RequestPayload::Request(Request::Sync(sync)) => sync.encode(&mut body),
        RequestPayload::Request(_)
        | RequestPayload::Undecodable(_)
        | RequestPayload::ClickHouseRead(_)
        | RequestPayload::Refused(_) => return None,
    }
    Some(body.into())
}

fn client_index(client: u32) -> usize {
    usize::try_from(client).expect("small")
}

fn request_opcode(payload: &RequestPayload) -> OpCode {
    match payload {
        RequestPayload::Request(Request::Write(WriteOperation::Create(create))) => create.op,
        RequestPayload::Request(Request::Read(ReadOperation::GetData(_))) => OpCode::GetData,
        RequestPayload::Request(Request::Read(ReadOperation::GetChildren(_))) => {
            OpCode::GetChildren
        }
        RequestPayload::Request(Request::Read(ReadOperation::GetAllChildrenNumber(_))) => {
            OpCode::GetAllChildrenNumber
        }
        RequestPayload::Request(Request::Write(WriteOperation::Multi(_))) => OpCode::Multi,
        RequestPayload::Request(Request::Write(WriteOperation::SetData(_))) => OpCode::SetData,
        RequestPayload::Request(Request::Write(WriteOperation::Delete(_))) => OpCode::Delete,
        RequestPayload::Request(Request::Sync(_)) => OpCode::Sync,
        RequestPayload::Request(Request::Write(WriteOperation::Reconfig(_))) => OpCode::Reconfig,
        RequestPayload::Request(Request::Write(WriteOperation::CloseSession)) => {
            OpCode::CloseSession
        }
        RequestPayload::Request(_)
        | RequestPayload::Undecodable(_)
        | RequestPayload::ClickHouseRead(_)
        | RequestPayload::Refused(_) => OpCode::Ping,
    }
}

/// Formats a zxid as its counter, prefixed with the epoch unless that is 0.
fn format_zxid(zxid: Zxid) -> String {
    match zxid.epoch() {
        0 => zxid.counter().to_string(),
        epoch => format!("{epoch}/{}", zxid.counter()),
    }
}

/// Formats a frame as text: a watch event, a response with its error, or a rejected session.
fn format_frame(frame: &[u8], responses: &[(ResponseInfo, usize)]) -> String {
    let mut input = Decoder::new(frame);
    if responses.is_empty() && frame.len() > 30 && frame[..4] == [0; 4] {
        let response = ConnectResponse::decode(&mut input).expect("a connect response");
        assert_eq!(response.session_id, SessionId::NONE);
        return "refused".into();
    }
    let header = ReplyHeader::decode(&mut input).expect("a header");
    let zxid = format_zxid(header.zxid);
    if header.xid == Xid::NOTIFICATION {
        let event = WatcherEvent::decode(&mut input).expect("an event");
        let kind = EventType::from_code(event.r#type).expect("a type");
        return match header.zxid.0 {
            -1 => format!("{kind:?} {} missed", event.path),
            _ => format!("{kind:?} {} @{zxid}", event.path),
        };
    }
    let [(responses, _)] = responses else {
        panic!("a response belongs to exactly one request")
    };
    let what = match (header.err, responses.op) {
        (0, OpCode::Create) => String::decode(&mut input).expect("a path"),
        (0, OpCode::GetData | OpCode::Reconfig) => {
            let data = input.read_buffer().expect("data").unwrap_or_default();
            String::from_utf8(data.to_vec()).expect("text")
        }
        (0, OpCode::GetChildren) => {
            let mut names: Vec<String> = Jute::decode(&mut input).expect("names");
            names.sort_unstable();
            names.join(",")
        }
        (0, OpCode::GetAllChildrenNumber) => input.read_int().expect("a number").to_string(),
        (0, OpCode::Multi) => format_multi_results(&mut input),
        (0, _) => "ok".into(),
        (error, _) => format_error(error),
    };
    format!("{} @{zxid} {what}", header.xid.0)
}

fn format_error(error: i32) -> String {
    format!("!{:?}", ErrorCode::from_code(error).expect("a known error"))
}

fn format_multi_results(input: &mut Decoder<'_>) -> String {
    let mut results = Vec::new();
    loop {
        let header = MultiHeader::decode(input).expect("a header");
        if header.done {
            return results.join(" ");
        }
        results.push(match OpCode::from_code(header.r#type) {
            Some(OpCode::Create) => String::decode(input).expect("a path"),
            Some(OpCode::SetData) => {
                Stat::decode(input).expect("a stat");
                "ok".into()
            }
            Some(OpCode::Error) => format_error(input.read_int().expect("an error")),
            _ => "ok".into(),
        });
    }
}

pub(crate) fn build_create(path: &str, flags: i32, acl: &[Acl]) -> Create {
    Create {
        op: OpCode::Create,
        path: path.into(),
        data: Some(Bytes::from_static(b"0")),
        acl: Some(acl.iter().cloned().map(Into::into).collect()),
        flags,
        ttl: -1,
    }
}

pub(crate) const CLOSE_SESSION_REQUEST: Request = Request::Write(WriteOperation::CloseSession);
pub(crate) const PING_REQUEST: Request = Request::Read(ReadOperation::Ping);

pub(crate) fn persistent_create(path: &str) -> Create {
    build_create(path, 0, &[Acl::world(Acl::ALL)])
}

pub(crate) fn create_request(path: &str) -> Request {
    Request::Write(WriteOperation::Create(persistent_create(path)))
}

pub(crate) fn create_ephemeral_request(path: &str) -> Request {
    Request::Write(WriteOperation::Create(build_create(
        path,
        1,
        &[Acl::world(Acl::ALL)],
    )))
}

pub(crate) fn create_sequential_request(path: &str) -> Request {
    Request::Write(WriteOperation::Create(build_create(
        path,
        2,
        &[Acl::world(Acl::ALL)],
    )))
}

pub(crate) fn create_container_request(path: &str) -> Request {
    let op = OpCode::CreateContainer;
    Request::Write(WriteOperation::Create(Create {
        op,
        ..build_create(path, 4, &[Acl::world(Acl::ALL)])
    }))
}

pub(crate) fn create_ttl_request(path: &str, ttl: i64) -> Request {
    let op = OpCode::CreateTtl;
    Request::Write(WriteOperation::Create(Create {
        op,
        ttl,
        ..build_create(path, 5, &[Acl::world(Acl::ALL)])
    }))
}

pub(crate) fn delete_op(path: &str) -> DeleteRequest {
    DeleteRequest {
        path: path.into(),
        version: -1,
    }
}

pub(crate) fn delete_request(path: &str) -> Request {
    Request::Write(WriteOperation::Delete(delete_op(path)))
}

pub(crate) fn set_data_op(path: &str, data: &str, version: i32) -> SetDataRequest {
    SetDataRequest {
        path: path.into(),
        data: Some(Bytes::copy_from_slice(data.as_bytes())),
        version,
    }
}

pub(crate) fn set_data_request(path: &str, data: &str) -> Request {
    Request::Write(WriteOperation::SetData(set_data_op(path, data, -1)))
}

fn build_read_request(path: &str, watch: bool) -> ReadRequest {
    ReadRequest {
        path: path.into(),
        watch,
    }
}

pub(crate) fn exists_request(path: &str, watch: bool) -> Request {
    Request::Read(ReadOperation::Exists(build_read_request(path, watch)))
}

pub(crate) fn get_data_request(path: &str, watch: bool) -> Request {
    Request::Read(ReadOperation::GetData(build_read_request(path, watch)))
}

pub(crate) fn get_children_request(path: &str, watch: bool) -> Request {
    Request::Read(ReadOperation::GetChildren(build_read_request(path, watch)))
}

pub(crate) fn sync_request() -> Request {
    Request::Sync(SyncRequest {
        path: Some("/".into()),
    })
}

pub(crate) fn multi_request(ops: &[MultiOp]) -> Request {
    Request::Write(WriteOperation::Multi(ops.to_vec()))
}
