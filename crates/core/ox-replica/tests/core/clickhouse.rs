//! Tests for ClickHouse's extensions: detection, limits, quotas, watches and auditing. The simulator
//! checks the semantics of the operations, and the `leader_changes` suite their encodings.

use std::sync::Arc;

use ox_jute::{Decoder, FrameSplitter, Jute, end_frame, start_frame};
use ox_proto::clickhouse::{
    ExtendedRead, ExtendedWrite, ListDetails, ListFilter, ReadOp, RecursiveRequest, WriteOp,
};
use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    Acl, Create, CreateMode, ErrorCode, Id, MultiHeader, MultiOp, OpCode, ReadRequest, ReplyHeader,
    RequestHeader, SessionId, SetDataRequest, WatcherEvent, WatcherType, Xid,
};
use ox_replica::{
    AuditedOperation, AuthDecision, ClickHouseExtensions, ConnectionState, CoreInput, CoreOutput,
    CoreSettings, CurrentTime, DatabaseAccess, EstimateSource, LargeRead, LargeReadProgress,
    PacketLimits, ProtocolError, ReadContext, ReadStopReason, Splice,
};
use ox_session::{ClientId, LocalSessions};

use crate::ensemble::TestEnsemble;
use crate::server::*;

mod large_reads;

const CLIENT: ClientId = ClientId(1);
const MAX_BYTES: usize = 1 << 20;

/// An opcode and a request body.
type Packet = (i32, Vec<u8>);

/// An error code and a response body.
type Reply = (ErrorCode, Vec<u8>);

fn enabled_settings() -> CoreSettings {
    CoreSettings {
        clickhouse: Some(ClickHouseExtensions::new(MAX_BYTES, Some("eu-1".into()))),
        ..test_settings()
    }
}

fn open_connection(settings: &CoreSettings) -> ConnectionState {
    let limits = PacketLimits {
        packet: MAX_BYTES,
        record: MAX_BYTES,
    };
    let ids: Arc<[Id]> = [Id::new("ip", "127.0.0.1")].into();
    let mut connection = ConnectionState::new(limits, false, ids);
    if let Some(extensions) = &settings.clickhouse {
        connection.enable_clickhouse_extensions(extensions.clone());
    }
    connection
}

fn encode_packets(packets: &[Packet]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (xid, (code, body)) in (1..).map(Xid).zip(packets) {
        let start = start_frame(&mut bytes);
        RequestHeader { xid, r#type: *code }.encode(&mut bytes);
        bytes.extend(body);
        end_frame(&mut bytes, start);
    }
    bytes
}

fn try_feed(connection: &mut ConnectionState, bytes: &[u8]) -> Result<(), ProtocolError> {
    let no_auth = &mut |_, _, _: &_| Ok(AuthDecision::Refused);
    let decoded = connection.decode_received_bytes(bytes, 0, &test_settings().auth, no_auth);
    decoded.map(drop)
}

fn feed(connection: &mut ConnectionState, packets: &[Packet]) {
    try_feed(connection, &encode_packets(packets)).expect("the packets are valid");
}

/// A standalone server with one connection, which exchanges encoded packets.
struct Harness {
    server: TestServer,
    settings: CoreSettings,
    connection: ConnectionState,
    max_response_size: usize,
    /// The paths of the watch events received so far.
    events: Vec<String>,
}

impl Harness {
    fn new(settings: CoreSettings) -> Self {
        let mut server = TestServer::with_settings(settings.clone());
        server.connect(CLIENT.0);
        Self::with_server(server, settings)
    }

    fn with_server(server: TestServer, settings: CoreSettings) -> Self {
        Self {
            server,
            connection: open_connection(&settings),
            settings,
            max_response_size: usize::MAX,
            events: Vec::new(),
        }
    }

    fn call(&mut self, packet: Packet) -> Reply {
        self.call_all(&[packet]).pop().expect("there is a response")
    }

    /// Sends pipelined requests, and returns the responses.
    fn call_all(&mut self, packets: &[Packet]) -> Vec<Reply> {
        feed(&mut self.connection, packets);
        self.respond(packets.len())
    }

    /// Returns the responses to `count` received requests.
    fn respond(&mut self, count: usize) -> Vec<Reply> {
        let mut out = Vec::new();
        for _ in 0..count {
            self.serve_reads(&mut out);
            self.commit_writes(&mut out);
        }
        let (mut frames, mut replies) = (FrameSplitter::new(&out, usize::MAX), Vec::new());
        while let Some(frame) = frames.next_frame().expect("the frames are complete") {
            let mut input = Decoder::new(frame);
            let header = ReplyHeader::decode(&mut input).expect("a header");
            let error = ErrorCode::from_code(header.err).expect("a known error");
            match header.xid {
                Xid::NOTIFICATION => {
                    let event = WatcherEvent::decode(&mut input).expect("an event");
                    self.events.push(event.path);
                }
                _ => replies.push((error, input.remaining().to_vec())),
            }
        }
        replies
    }

    fn serve_reads(&mut self, out: &mut Vec<u8>) {
        let Some(reads) = self.connection.next_read_batch(0) else {
            return;
        };
        let reader = ReadContext {
            client: CLIENT,
            session: self.server.session_id(CLIENT.0),
            auth: &self.settings.auth,
            max_response_size: self.max_response_size,
        };
        let database = if reads.change_watches {
            DatabaseAccess::Exclusive(&mut self.server.database)
        } else {
            DatabaseAccess::Shared(&self.server.database)
        };
        let mut splices = Vec::new();
        let reason = (self.connection).serve_reads(
            reads,
            database,
            reader,
            (out, &mut splices),
            &mut |_, _, _| true,
        );
        Splice::insert_all(&splices, out);
        if reason == ReadStopReason::LargeRead {
            let (progress, _) = self.serve_large_read(out, |_, _| {});
            if progress == LargeReadProgress::Complete {
                self.connection.pop_request();
            }
        }
    }

    /// Serves the next request in steps, and calls `between` with the number of each step but the
    /// last. Returns the result and the number of steps.
    fn serve_large_read(
        &mut self,
        out: &mut Vec<u8>,
        mut between: impl FnMut(&mut TestServer, usize),
    ) -> (LargeReadProgress, usize) {
        let reader = ReadContext {
            client: CLIENT,
            session: self.server.session_id(CLIENT.0),
            auth: &self.settings.auth,
            max_response_size: self.max_response_size,
        };
        let request = self.connection.next_request().expect("a read");
        let read = LargeRead::begin(&self.server.database, reader, request, out);
        let (mut read, mut steps) = (read.expect("a large read"), 0);
        loop {
            let access = if read.needs_exclusive_access() {
                DatabaseAccess::Exclusive(&mut self.server.database)
            } else {
                DatabaseAccess::Shared(&self.server.database)
            };
            steps += 1;
            match read.step(access, reader, request, out) {
                LargeReadProgress::More => between(&mut self.server, steps),
                progress => return (progress, steps),
            }
        }
    }

    fn commit_writes(&mut self, out: &mut Vec<u8>) {
        let TestServer { core, database, .. } = &mut self.server;
        let mut input = Some(CoreInput::Requests {
            client: CLIENT,
            requests: self.connection.take_requests_for_core(
                0,
                usize::MAX,
                Some(EstimateSource {
                    database,
                    session: SessionId::NONE,
                }),
            ),
        });
        let now = CurrentTime {
            monotonic_ms: MonotonicMs(0),
            wall_ms: WallMs(1),
        };
        while let Some(next) = input.take() {
            core.handle_input(now, next, database);
            while let Some(output) = core.poll_output() {
                match output {
                    CoreOutput::Append(batch) => {
                        input = batch.iter().last().map(|it| CoreInput::Flushed(it.0));
                    }
                    CoreOutput::Send { frames, .. } => out.extend(frames),
                    CoreOutput::SendShared { frame, splice, .. } => {
                        let mut frame = frame.to_vec();
                        Splice::insert_all(&[splice], &mut frame);
                        out.extend(frame);
                    }
                    _ => {}
                }
            }
        }
    }

    #[track_caller]
    fn create_all(&mut self, creates: impl IntoIterator<Item = Create>) {
        let creates: Vec<_> = creates.into_iter().collect();
        for chunk in creates.chunks(2000) {
            let ops = chunk.iter().cloned().map(WriteOp::CreateIfNotExists);
            let reply = self.call(multi(ops.collect()));
            assert_eq!(first_error(&reply), ErrorCode::Ok);
        }
    }

    fn exists(&self, path: &str) -> bool {
        self.server.database.tree.get_node(path).is_some()
    }

    fn has_watch(&self, path: &str) -> bool {
        (self.server.database.watches).contains(CLIENT, path, WatcherType::Any)
    }
}

fn write_packet(write: &ExtendedWrite) -> Packet {
    let mut body = Vec::new();
    write.encode(&mut body);
    (write.code(), body)
}

fn read_packet(read: &ExtendedRead) -> Packet {
    let mut body = Vec::new();
    read.encode(&mut body);
    (read.code(), body)
}

fn write(op: WriteOp) -> Packet {
    write_packet(&ExtendedWrite::Single(op))
}

fn multi(ops: Vec<WriteOp>) -> Packet {
    write_packet(&ExtendedWrite::Multi(ops))
}

fn read(op: ReadOp) -> Packet {
    read_packet(&ExtendedRead::Single(op))
}

fn multi_read(ops: Vec<ReadOp>) -> Packet {
    read_packet(&ExtendedRead::Multi(ops))
}

fn request(path: &str, watch: bool) -> ReadRequest {
    let path = path.into();
    ReadRequest { path, watch }
}

fn get(path: &str) -> ReadOp {
    ReadOp::GetData(request(path, false))
}

fn create(path: &str) -> WriteOp {
    WriteOp::CreateIfNotExists(persistent_create(path))
}

fn unlimited(path: &str) -> RecursiveRequest {
    let (path, limit) = (path.into(), -1);
    RecursiveRequest { path, limit }
}

fn remove(path: &str) -> WriteOp {
    WriteOp::RemoveRecursive(unlimited(path))
}

/// Returns the first error among the results of a failed multi.
fn first_error((error, body): &Reply) -> ErrorCode {
    let (mut input, mut error) = (Decoder::new(body), error.code());
    while error == 0
        && let Ok(MultiHeader {
            r#type: -1,
            done: false,
            ..
        }) = MultiHeader::decode(&mut input)
    {
        error = input.read_int().expect("an error code");
    }
    ErrorCode::from_code(error).expect("a known error")
}

fn data_of((error, body): &Reply) -> Result<&[u8], ErrorCode> {
    match error {
        ErrorCode::Ok => Ok((Decoder::new(body).read_slice().expect("data")).unwrap_or_default()),
        _ => Err(*error),
    }
}

#[test]
fn keeper_znodes_are_virtual_and_cannot_be_created() {
    let mut h = Harness::new(enabled_settings());
    for (path, expected) in [
        ("/keeper/feature_flags", Ok(&b"\xff\xf2"[..])),
        ("/keeper/api_version", Ok(b"2")),
        ("/keeper/max_request_size", Ok(b"16777216")),
        ("/keeper/availability_zone", Ok(b"eu-1")),
        ("/keeper/other", Err(ErrorCode::NoNode)),
        ("/keepers", Err(ErrorCode::NoNode)),
    ] {
        assert_eq!(data_of(&h.call(read(get(path)))), expected, "{path}");
    }
    let mut list = |path| {
        let (_, body) = h.call(read(ReadOp::GetChildren(request(path, false))));
        ox_jute::decode::<Vec<String>>(&body).expect("names")
    };
    assert_eq!((list("/").len(), list("/keeper").len()), (1, 4));
    let ordinary = WriteOp::Standard(MultiOp::Create(persistent_create("/keeper")));
    assert_eq!(h.call(write(ordinary)).0, ErrorCode::BadArguments);
    assert_eq!(h.call(write(create("/keepers"))).0, ErrorCode::Ok);
}

/// Returns the opcode with which a multiRead reports a missing znode.
fn failed_read_opcode(h: &mut Harness) -> i32 {
    let (_, body) = h.call(multi_read(vec![get("/missing")]));
    Decoder::new(&body).read_int().expect("an opcode")
}

#[test]
fn multi_read_has_clickhouse_format_only_after_feature_detection() {
    let flags = read(get("/keeper/feature_flags"));
    let ping = (OpCode::Ping.code(), Vec::new());
    for (requests, opcode) in [
        (vec![], OpCode::Error),
        (vec![read(get("/")), flags.clone()], OpCode::Error),
        (vec![ping, flags], OpCode::GetData),
        (vec![read(get("/keeper/api_version"))], OpCode::GetData),
    ] {
        let mut h = Harness::new(enabled_settings());
        h.call_all(&requests);
        assert_eq!(failed_read_opcode(&mut h), opcode.code(), "{requests:?}");
    }
}

#[test]
fn nothing_changes_while_the_extensions_are_disabled() {
    let mut h = Harness::new(test_settings());
    let flags = h.call(read(get("/keeper/feature_flags")));
    assert_eq!(flags.0, ErrorCode::NoNode);
    assert_eq!(failed_read_opcode(&mut h), OpCode::Error.code());
    assert_eq!(
        h.call(multi(vec![create("/a")])).0,
        ErrorCode::MarshallingError
    );
    assert_eq!(h.call(write(create("/a"))).0, ErrorCode::Unimplemented);
}

#[test]
fn existing_keeper_znode_disables_the_extensions_until_it_is_deleted() {
    let mut before = TestServer::new();
    let session = before.connect(1);
    let creates = ["/keeper", "/keeper/api_version"].map(create_request);
    before.send_and_flush(1, &creates);
    let tree = before.replay_log().tree;
    let mut server = TestServer::with_tree(tree, enabled_settings(), &[(session, 4000)]);
    server.reattach_session(CLIENT.0, session);
    let mut h = Harness::with_server(server, enabled_settings());

    let flags = read(get("/keeper/feature_flags"));
    assert_eq!(h.call(flags.clone()).0, ErrorCode::NoNode);
    let real = h.call(read(get("/keeper/api_version")));
    assert_eq!(data_of(&real), Ok(&b"0"[..]));
    assert_eq!(failed_read_opcode(&mut h), OpCode::Error.code());
    assert_eq!(h.call(write(remove("/keeper"))).0, ErrorCode::Unimplemented);

    h.server.connect(2);
    let deletes = ["/keeper/api_version", "/keeper"].map(delete_request);
    h.server.send_and_flush(2, &deletes);
    assert_eq!(h.call(flags).0, ErrorCode::Ok);
}

#[test]
fn malformed_requests_fail_without_closing_the_connection() {
    let mut h = Harness::new(enabled_settings());
    let mut bad_filter = read(ReadOp::FilteredList(request("/", false), ListFilter::All));
    *bad_filter.1.last_mut().expect("the filter") = 3;
    let truncated = (500..=507).map(|code| (code, vec![0, 0, 0, 1, b'/']));
    for packet in truncated.chain([bad_filter]) {
        assert_eq!(h.call(packet).0, ErrorCode::MarshallingError);
    }
    for path in ["/", "/zookeeper", "/zookeeper/quota", "/a/", "a"] {
        assert_eq!(h.call(write(remove(path))).0, ErrorCode::BadArguments);
    }
}

#[test]
fn recursive_removal_deletes_uncommitted_znodes_and_fires_watches() {
    let mut h = Harness::new(enabled_settings());
    h.create_all(["/a", "/a/old", "/a/gone"].map(persistent_create));
    let watches = ["/a", "/a/old", "/a/old/new"].map(|it| ReadOp::Exists(request(it, true)));
    h.connection.mark_as_clickhouse();
    h.call(multi_read(watches.into()));
    // Another client's writes are proposed, but not committed.
    h.server.connect(2);
    let pending = [create_request("/a/old/new"), delete_request("/a/gone")];
    h.server.send(2, &pending);
    let replies = h.call_all(&[write(remove("/a"))]);
    assert_eq!(replies.last(), Some(&(ErrorCode::Ok, Vec::new())));
    assert_eq!(h.events, ["/a/old/new", "/a/old", "/a"]);
    assert!(!h.exists("/a"));
}

#[test]
fn recursive_removals_of_one_request_share_a_limit() {
    let mut h = Harness::new(enabled_settings());
    let children = (1..10_000).map(|index| format!("/a/{index}"));
    let paths = ["/a".into(), "/b".into()].into_iter().chain(children);
    h.create_all(paths.map(|path| persistent_create(&path)));
    let both = h.call(multi(vec![remove("/a"), remove("/b")]));
    assert_eq!(first_error(&both), ErrorCode::NotEmpty);
    assert!(h.exists("/a/1") && h.exists("/b"));
    assert_eq!(h.call(write(remove("/a"))).0, ErrorCode::Ok);
    assert!(!h.exists("/a"));
}

#[test]
fn recursive_removal_that_exceeds_a_record_reports_not_empty() {
    let mut h = Harness::new(CoreSettings {
        max_record: 4096,
        ..enabled_settings()
    });
    h.create_all([persistent_create("/a")]);
    let child = |index| format!("/a/{index:0>1000}");
    for index in 0..4 {
        h.create_all([persistent_create(&child(index))]);
    }
    assert_eq!(h.call(write(remove("/a"))).0, ErrorCode::NotEmpty);
    h.call(write(WriteOp::TryRemove(delete_op(&child(0)))));
    assert_eq!(h.call(write(remove("/a"))).0, ErrorCode::Ok);
}

#[test]
fn connection_submits_one_recursive_removal_at_a_time() {
    let mut connection = open_connection(&enabled_settings());
    let packets = [remove("/a"), create("/a"), remove("/a")].map(write);
    feed(&mut connection, &packets);
    let mut take = |in_flight| connection.take_requests_for_core(in_flight, 0, None).len();
    assert_eq!([take(0), take(2), take(1), take(0)], [2, 0, 0, 1]);
}

#[test]
fn oversized_read_fails_as_a_whole_and_sets_no_watch() {
    let mut h = Harness::new(enabled_settings());
    let children = (0..1000).map(|index| persistent_create(&format!("/a/{index}")));
    h.create_all([persistent_create("/a")].into_iter().chain(children));
    h.create_all([Create {
        data: Some(vec![0; 1_000_000].into()),
        ..persistent_create("/large")
    }]);
    let names = ReadOp::FilteredList(request("/a", true), ListFilter::All);
    let details = ListDetails {
        stats: false,
        data: true,
    };
    let data = ReadOp::ListWithDetails(request("/", true), ListFilter::All, details);
    let descendants = ReadOp::ListRecursive(unlimited("/a"));
    for ops in [
        vec![data; 68],
        vec![names.clone(); 503],
        [vec![names; 501], vec![descendants]].concat(),
    ] {
        let reply = h.call(multi_read(ops));
        assert_eq!(reply, (ErrorCode::BadArguments, Vec::new()));
    }
    assert!(!h.has_watch("/") && !h.has_watch("/a"));
}

/// Returns a multiRead whose request has about `bytes` bytes.
fn long_multi_read(bytes: usize) -> Packet {
    multi_read(vec![get(&format!("/{:0>985}", 0)); bytes / 1000])
}

fn long_write() -> Packet {
    multi(vec![WriteOp::Standard(MultiOp::Create(Create {
        data: Some(vec![0; MAX_BYTES].into()),
        ..persistent_create("/large")
    }))])
}

#[test]
fn oversized_requests_are_served_or_refused_in_order() {
    let extensions = ClickHouseExtensions::with_read_limit(MAX_BYTES, 8 * MAX_BYTES, None);
    let packets = [
        read(get("/keeper/feature_flags")),
        write(create("/a")),
        long_write(),
        long_multi_read(2 * MAX_BYTES),
        long_multi_read(2 * MAX_BYTES + 1000),
        (OpCode::MultiRead.code(), vec![0; MAX_BYTES]),
        read(get("/a")),
    ];
    let bytes = encode_packets(&packets);
    // The last size splits the header of the oversized write.
    let header_split = encode_packets(&packets[..2]).len() + 6;
    for chunk_bytes in [bytes.len(), 64 << 10, header_split] {
        let mut h = Harness::new(CoreSettings {
            clickhouse: Some(extensions.clone()),
            ..test_settings()
        });
        for chunk in bytes.chunks(chunk_bytes) {
            try_feed(&mut h.connection, chunk).expect("the connection stays open");
        }
        let replies = h.respond(packets.len());
        let errors: Vec<_> = replies.iter().map(|reply| reply.0).collect();
        let (ok, refused) = (ErrorCode::Ok, ErrorCode::BadArguments);
        let malformed = ErrorCode::MarshallingError;
        assert_eq!(errors, [ok, ok, refused, ok, refused, malformed, ok]);
        assert_eq!(replies[3].1.len(), (2 * MAX_BYTES / 1000 + 1) * 9);
        assert!(!h.exists("/large"));
    }
}

#[test]
fn only_an_accepted_multi_read_is_buffered() {
    for (packet, is_buffered) in [(long_write(), false), (long_multi_read(2 << 20), true)] {
        let mut connection = open_connection(&enabled_settings());
        connection.mark_as_clickhouse();
        let bytes = encode_packets(&[packet]);
        try_feed(&mut connection, &bytes[..100_000]).expect("the connection stays open");
        assert_eq!(!connection.partial_packet().is_empty(), is_buffered);
        assert_eq!(connection.large_read_bytes() > bytes.len(), is_buffered);
    }
}

#[test]
fn oversized_request_of_another_client_closes_the_connection() {
    for packet in [long_write(), long_multi_read(2 << 20)] {
        let mut connection = open_connection(&enabled_settings());
        let result = try_feed(&mut connection, &encode_packets(&[read(get("/")), packet]));
        assert!(matches!(result, Err(ProtocolError::RequestLength(..))));
    }
}

#[test]
fn response_limit_follows_the_key() {
    for (limit, expected) in [
        (3_000_000, ErrorCode::BadArguments),
        (3_100_000, ErrorCode::Ok),
    ] {
        let mut h = Harness::new(CoreSettings {
            clickhouse: Some(ClickHouseExtensions::with_read_limit(
                MAX_BYTES, limit, None,
            )),
            ..test_settings()
        });
        h.connection.mark_as_clickhouse();
        h.create_all([Create {
            data: Some(vec![0; 1_000_000].into()),
            ..persistent_create("/large")
        }]);
        // Without memory, the response waits, and is neither refused nor sent incomplete.
        h.max_response_size = 64 << 10;
        assert_eq!(h.call_all(&[multi_read(vec![get("/large"); 4])]), []);
        h.max_response_size = usize::MAX;
        assert_eq!(h.respond(1)[0].0, expected);
    }
}

#[test]
fn multi_read_sets_all_of_its_watches_or_none() {
    let mut h = Harness::new(enabled_settings());
    h.connection.mark_as_clickhouse();
    h.server.database.limits.watches_per_session = Some(2);
    let watch = |paths: &[&str]| {
        let ops = paths.iter().map(|it| ReadOp::Exists(request(it, true)));
        multi_read(ops.collect())
    };
    assert_eq!(h.call(watch(&["/a"])).0, ErrorCode::Ok);
    let reply = h.call(watch(&["/a", "/b", "/c"]));
    assert_eq!(reply, (ErrorCode::BadArguments, Vec::new()));
    assert!(h.has_watch("/a") && !h.has_watch("/b"));

    // A response that has to wait for memory is built again later.
    h.max_response_size = 10;
    assert_eq!(h.call_all(&[watch(&["/b"])]), []);
    assert!(!h.has_watch("/b"));
}

#[test]
fn quotas_and_limits_apply_to_optional_creates() {
    let mut h = Harness::new(enabled_settings());
    let quota = |name, data: &'static str| Create {
        data: Some(data.into()),
        ..persistent_create(&format!("/zookeeper/quota/q/zookeeper_{name}"))
    };
    h.create_all(["/q", "/zookeeper/quota/q"].map(persistent_create));
    h.create_all([
        quota("limits", "count=-1,bytes=-1=;countHardLimit=3"),
        quota("stats", "count=1,bytes=0"),
    ]);
    h.create_all(["/q/a", "/q/a/b"].map(persistent_create));
    assert_eq!(h.call(write(create("/q/c"))).0, ErrorCode::QuotaExceeded);
    assert_eq!(h.call(write(create("/q/a"))).0, ErrorCode::Ok);
    let replace = |paths: &[&str]| {
        let creates = paths.iter().map(|path| create(path));
        multi([remove("/q/a")].into_iter().chain(creates).collect())
    };
    let reply = h.call(replace(&["/q/c", "/q/d", "/q/e"]));
    assert_eq!(first_error(&reply), ErrorCode::QuotaExceeded);
    let reply = h.call(replace(&["/q/c", "/q/d"]));
    assert_eq!(first_error(&reply), ErrorCode::Ok);

    h.server.database.limits.memory_bytes = Some(1);
    assert_eq!(h.call(write(create("/new"))).0, ErrorCode::BadArguments);
    assert_eq!(h.call(write(create("/q"))).0, ErrorCode::Ok);
    assert_eq!(h.call(write(remove("/q"))).0, ErrorCode::Ok);
}

#[test]
fn each_changed_znode_is_audited() {
    use AuditedOperation::{Create, Delete};
    let mut h = Harness::new(CoreSettings {
        audit: true,
        ..enabled_settings()
    });
    h.create_all(["/a", "/a/b", "/kept"].map(persistent_create));
    h.server.core.take_audit_entries();
    let ephemeral = WriteOp::CreateIfNotExists(build_create("/e", 1, &[Acl::world(Acl::READ)]));
    h.call(multi(vec![create("/kept"), remove("/a"), ephemeral]));
    assert_eq!(h.call(write(remove("/e"))).0, ErrorCode::NoAuth);
    let entries = h.server.core.take_audit_entries();
    let entries = entries.iter();
    let entries = entries.map(|it| (it.operation, it.path.as_deref(), it.kind, it.succeeded));
    let expected = [
        (Delete, Some("/a/b"), None, true),
        (Delete, Some("/a"), None, true),
        (Create, Some("/e"), Some(CreateMode::Ephemeral), true),
        (Delete, Some("/e"), None, false),
    ];
    assert_eq!(entries.collect::<Vec<_>>(), expected);
}

/// Sends a write through a follower of a new ensemble, and returns the ensemble and the session.
fn send_through_follower(settings: CoreSettings, packet: Packet) -> (TestEnsemble, SessionId) {
    let mut connection = open_connection(&settings);
    feed(&mut connection, &[packet]);
    let mut requests = connection.take_requests_for_core(0, 0, None);
    // The transcript does not decode the body of a response to this opcode.
    requests[0].op = OpCode::Delete;
    let mut e = TestEnsemble::with_settings(3, 0, settings);
    let (session, client) = (e.connect(1, CLIENT.0), CLIENT);
    e.with_member_and_deliver(1, |s| {
        s.handle_input(CoreInput::Requests { client, requests })
    });
    (e, session)
}

#[test]
fn optional_ephemeral_create_upgrades_a_local_session() {
    let settings = CoreSettings {
        local_sessions: LocalSessions::Upgrading,
        ..enabled_settings()
    };
    let ephemeral = WriteOp::CreateIfNotExists(build_create("/e", 1, &[Acl::world(Acl::ALL)]));
    let (mut e, session) = send_through_follower(settings, write(ephemeral));
    e.assert_transcript(&["1/1: 1 @1/2 ok"]);
    assert_eq!(
        e.member(3).database.tree.session_ephemeral_count(session),
        1
    );
}

#[test]
fn client_cannot_forge_a_forwarded_extended_write() {
    let mut e = TestEnsemble::with_settings(3, 0, enabled_settings());
    e.connect(1, CLIENT.0);
    let (version, body) = write(create("/a"));
    let envelope = ox_proto::WriteOperation::SetData(SetDataRequest {
        path: String::new(),
        data: Some(body.into()),
        version,
    });
    e.with_member_and_deliver(1, |s| s.send(1, &[ox_proto::Request::Write(envelope)]));
    e.assert_transcript(&["1/1: 1 @1/2 !BadArguments"]);
}
