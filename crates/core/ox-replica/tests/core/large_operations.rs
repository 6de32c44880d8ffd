//! Large listings, which are performed in steps of bounded size, and large session closes.

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::{
    Acl, Create, MultiOp, OpCode, ReadRequest, Request, RequestHeader, WatcherType, WriteOperation,
    Xid,
};
use ox_replica::{
    AuthDecision, AuthSettings, ConnectionState, CoreSettings, Database, DatabaseAccess,
    ListingProgress, PacketLimits, ReadContext, ReadStopReason, Splice,
};
use ox_session::{ClientId, WatchKind};
use ox_tree::image::{SnapshotTreeLoader, SnapshotTreeWriter};

use crate::ensemble::TestEnsemble;
use crate::server::*;

const EPHEMERALS: usize = 1100;
const CHILDREN: usize = 16_500;
const READER: ClientId = ClientId(2);

/// Returns a multi that creates `count` children of `parent`.
fn create_children(parent: &str, count: usize, flags: i32) -> Request {
    let create = |n| build_create(&format!("{parent}/{n:05}"), flags, &[Acl::world(Acl::ALL)]);
    Request::Write(WriteOperation::Multi(
        (0..count).map(create).map(MultiOp::Create).collect(),
    ))
}

/// Returns the requests that create many ephemerals under `/a`, and two under `/b`.
fn ephemeral_setup() -> [Request; 6] {
    [
        create_request("/a"),
        create_request("/b"),
        create_request("/a/persistent"),
        create_request("/other"),
        create_children("/a", EPHEMERALS, 1),
        create_children("/b", 2, 1),
    ]
}

pub(crate) fn encode_read(op: OpCode, path: &str, watch: bool) -> Vec<u8> {
    let mut packet = Vec::new();
    let start = start_frame(&mut packet);
    let (xid, r#type) = (Xid(1), op.code());
    RequestHeader { xid, r#type }.encode(&mut packet);
    let path = path.to_owned();
    ReadRequest { path, watch }.encode(&mut packet);
    end_frame(&mut packet, start);
    packet
}

/// Returns a connection that has received one read request.
pub(crate) fn connection_with_read(op: OpCode, path: &str, watch: bool) -> ConnectionState {
    let packet = encode_read(op, path, watch);
    let limits = PacketLimits {
        packet: 1024,
        record: 1024,
    };
    let mut connection = ConnectionState::new(limits, false, [].into());
    let auth = AuthSettings::default();
    let refuse = &mut |_, _, _: &_| Ok(AuthDecision::Refused);
    (connection.decode_received_bytes(&packet, 0, &auth, refuse)).expect("a valid packet");
    connection
}

pub(crate) fn read_context(client: ClientId, auth: &AuthSettings) -> ReadContext<'_> {
    ReadContext {
        client,
        session: ox_proto::SessionId(1),
        auth,
        max_response_size: usize::MAX,
    }
}

/// Returns the response to a read, or the reason why the connection does not serve it.
pub(crate) fn read(
    database: &Database,
    client: ClientId,
    op: OpCode,
    path: &str,
) -> Result<Vec<u8>, ReadStopReason> {
    let mut connection = connection_with_read(op, path, false);
    let reads = connection.next_read_batch(0).expect("a read");
    let (auth, mut out) = (AuthSettings::default(), Vec::new());
    let (access, reader) = (
        DatabaseAccess::Shared(database),
        read_context(client, &auth),
    );
    let mut splices = Vec::new();
    let reason = connection.serve_reads(
        reads,
        access,
        reader,
        (&mut out, &mut splices),
        &mut |_, _, _| true,
    );
    Splice::insert_all(&splices, &mut out);
    match reason {
        ReadStopReason::Done => Ok(out),
        reason => Err(reason),
    }
}

/// Returns a server on which clients 1 and 3 each own one ephemeral under each child of `/a`.
fn server_with_scattered_ephemerals(has_quota: bool) -> TestServer {
    let mut server = TestServer::new();
    server.connect(1);
    server.connect(2);
    server.connect(3);
    let parents = [create_request("/a"), create_children("/a", EPHEMERALS, 0)];
    server.send_and_flush(2, &parents);
    for client in [1, 3] {
        let create = |n| build_create(&format!("/a/{n:05}/{client}"), 1, &[Acl::world(Acl::ALL)]);
        let ops: Vec<_> = (0..EPHEMERALS).map(create).map(MultiOp::Create).collect();
        server.send_and_flush(client, &[multi_request(&ops)]);
    }
    if has_quota {
        server.send_and_flush(2, &set_quota("/a", 1 + EPHEMERALS));
    }
    server
}

/// Asserts that each logged digest is that of the tree after the transaction.
fn assert_logged_digests(server: &TestServer) {
    let mut tree = ox_tree::DataTree::new(1, TREE_OPTIONS);
    for (zxid, payload) in &server.log {
        let record = ox_proto::TxnRecord::decode(payload, 1 << 20).expect("a record");
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
        let logged = record.digest.map_or(tree.digest(), |it| it.tree_digest);
        assert_eq!(logged, tree.digest(), "{zxid}");
    }
    assert_eq!(tree.digest(), server.database.tree.digest());
}

#[test]
fn pending_expiry_of_large_sessions_is_visible_to_later_writes() {
    for has_quota in [false, true] {
        let mut server = server_with_scattered_ephemerals(has_quota);
        server.advance_clock(3000);
        server.touch_session(2);
        // These are pending while the closes are prepared.
        let earlier = [
            set_data_request("/a/00001", "x"),
            delete_request("/a/00002/1"),
        ];
        server.send(2, &earlier);
        server.advance_time(2500);
        let later = [
            delete_request("/a/00003/1"),
            delete_request("/a/00003"),
            set_data_request("/a/01099/3", "gone"),
            create_request("/a/fits"),
            create_request("/a/exceeds"),
            create_request("/a/00003/1"),
        ];
        server.send(2, &later);
        server.flush();
        let transcript = server.take_transcript();
        let errors = transcript.iter().filter_map(|line| line.split_once('!'));
        let errors: Vec<_> = errors.map(|(_, error)| error).collect();
        let quota = has_quota.then_some("QuotaExceeded");
        let expected = [Some("NoNode"), Some("NoNode"), quota, Some("NoNode")];
        assert_eq!(errors, Vec::from_iter(expected.into_iter().flatten()));
        assert_eq!(server.database.tree.ephemeral_count(), 0);
        assert_logged_digests(&server);
    }
}

#[test]
fn large_close_follows_the_earlier_requests_of_its_batch() {
    let mut server = server_with_scattered_ephemerals(false);
    let last = server.log.len();
    let requests = [
        create_ephemeral_request("/before"),
        CLOSE_SESSION_REQUEST,
        create_request("/after"),
    ];
    server.send(1, &requests);
    server.flush();
    assert_eq!(server.log.len(), last + 2);
    assert_eq!(server.database.tree.ephemeral_count(), EPHEMERALS);
    assert_logged_digests(&server);
}

#[test]
fn many_orphaned_ephemerals_are_deleted_at_startup() {
    let tree = server_with_scattered_ephemerals(false).database.tree;
    let mut server = TestServer::with_tree(tree, test_settings(), &[]);
    server.flush();
    assert_eq!(server.database.tree.ephemeral_count(), 0);
}

#[test]
fn large_close_is_applied_by_learners() {
    let mut ensemble = TestEnsemble::new(3, 1);
    ensemble.connect(1, 1);
    ensemble.with_member_and_deliver(1, |server| server.send(1, &ephemeral_setup()));
    ensemble.take_transcript();
    ensemble.with_member_and_deliver(1, |server| server.send(1, &[CLOSE_SESSION_REQUEST]));
    ensemble.assert_transcript(&["1/1: 7 @1/8 ok", "1/1: close"]);
    let digest = ensemble.member(3).replay_log().tree.digest();
    for member in 1..=4 {
        let tree = &ensemble.member(member).database.tree;
        assert_eq!((tree.ephemeral_count(), tree.digest()), (0, digest));
    }
}

fn create_with_data(path: &str, data: &str) -> Request {
    Request::Write(WriteOperation::Create(Create {
        data: Some(data.to_owned().into()),
        ..persistent_create(path)
    }))
}

/// Returns the requests that limit the subtree at `path` to `count` znodes.
fn set_quota(path: &str, count: usize) -> [Request; 3] {
    let parent = format!("/zookeeper/quota{path}");
    let limits = format!("count=-1,bytes=-1=;countHardLimit={count}");
    [
        create_request(&parent),
        create_with_data(&format!("{parent}/zookeeper_limits"), &limits),
        create_with_data(&format!("{parent}/zookeeper_stats"), ""),
    ]
}

#[test]
fn close_lists_every_path_that_fits_and_otherwise_one_per_parent() {
    let count_listed = |max_close_record| {
        let mut server = TestServer::with_settings(CoreSettings {
            max_close_record,
            ..test_settings()
        });
        server.connect(1);
        server.connect(2);
        server.send_and_flush(1, &[create_request("/a"), create_request("/b")]);
        server.send_and_flush(1, &[create_children("/b", 2, 1)]);
        for group in 0..EPHEMERALS / 100 {
            let parent = format!("/a/{group:02}");
            server.send_and_flush(
                1,
                &[create_request(&parent), create_children(&parent, 100, 1)],
            );
        }
        server.send_and_flush(2, &set_quota("/other", 1));
        server.send(1, &[create_ephemeral_request("/b/pending")]);
        let earlier = [
            set_data_request("/a/00/00001", "changed"),
            delete_request("/a/00/00002"),
            delete_request("/a/00/00003"),
            create_request("/a/00/00003"),
        ];
        server.send(2, &earlier);
        server.send(1, &[CLOSE_SESSION_REQUEST]);
        let later = [
            set_data_request("/a/00/00001", "gone"),
            set_data_request("/a/00/00003", "kept"),
            delete_request("/a/00/00004"),
            create_request("/a/00/00005"),
            delete_request("/a/00"),
            delete_request("/a/01"),
            delete_request("/b"),
        ];
        server.send(2, &later);
        server.flush();
        assert_eq!(server.database.tree.ephemeral_count(), 0);
        assert_logged_digests(&server);
        let listed =
            server.log.iter().find_map(|(_, payload)| {
                match ox_proto::TxnRecord::decode(payload, 1 << 20)
                    .expect("a record")
                    .txn
                {
                    ox_proto::Txn::CloseSession(txn) => Some((txn.paths_to_delete?, payload.len())),
                    _ => None,
                }
            });
        let (paths, bytes) = listed.expect("a list");
        assert!(bytes <= max_close_record);
        paths.len()
    };
    // The list takes 15 bytes per ephemeral below `/a`.
    assert_eq!([16_572, 16_571, 100].map(count_listed), [1101, 12, 2]);
}

#[test]
fn quota_set_during_a_close_excludes_its_ephemerals() {
    let mut server = TestServer::new();
    server.connect(1);
    server.connect(2);
    server.send_and_flush(1, &ephemeral_setup());
    server.send(1, &[CLOSE_SESSION_REQUEST]);
    server.send(2, &set_quota("/a", 3));
    server.send(
        2,
        &[create_request("/a/fits"), create_request("/a/exceeds")],
    );
    server.flush();
    let transcript = server.take_transcript();
    assert_eq!(
        transcript[transcript.len() - 2..],
        ["2: 11 @13 /a/fits", "2: 12 @14 !QuotaExceeded"]
    );
}

#[test]
fn new_quota_counts_the_pending_changes_of_its_own_subtree() {
    let mut server = TestServer::new();
    server.connect(1);
    server.send(1, &[create_request("/b")]);
    server.send(1, &set_quota("/b", 1));
    // These records are rolled back after the new quota has counted them.
    let [parent, limits, stats] = set_quota("/a", 3);
    let as_op = |request: &Request| match request {
        Request::Write(WriteOperation::Create(create)) => MultiOp::Create(create.clone()),
        _ => panic!("not a create"),
    };
    let failing = [&parent, &stats, &parent].map(as_op);
    server.send(1, &[multi_request(&failing)]);
    let existing = ["/a", "/a/x", "/a-", "/a0", "/a0/x"].map(create_request);
    server.send(1, &existing);
    server.send(1, &[parent, limits, stats]);
    server.send(
        1,
        &[create_request("/a/fits"), create_request("/a/exceeds")],
    );
    server.flush();
    let transcript = server.take_transcript();
    let last = &transcript[transcript.len() - 2..];
    assert!(
        last[0].ends_with("/a/fits") && last[1].ends_with("!QuotaExceeded"),
        "{last:?}"
    );
}

fn server_with_many_children() -> TestServer {
    let mut server = TestServer::new();
    server.connect(1);
    server.send_and_flush(
        1,
        &[create_request("/a"), create_children("/a", CHILDREN, 0)],
    );
    server
}

#[test]
fn large_listing_equals_the_response_at_its_start() {
    let (mut server, auth) = (server_with_many_children(), AuthSettings::default());
    let reader = read_context(READER, &auth);
    let mut deleted = (0..CHILDREN).rev().step_by(1000);
    for op in [OpCode::GetChildren, OpCode::GetChildren2] {
        assert_eq!(
            read(&server.database, READER, op, "/a"),
            Err(ReadStopReason::LargeListing)
        );
        let mut connection = connection_with_read(op, "/a", true);
        let (mut expected, mut out) = (vec![7], vec![7]);
        let request = connection.queued_requests_after(0).next().expect("a read");
        let other = read_context(ClientId(4), &auth);
        other.respond_and_watch(&mut server.database, request, &mut expected);

        let listing = connection.begin_listing(&mut server.database, reader, &mut out);
        let mut listing = listing.expect("a large listing");
        assert!(!connection.has_queued_requests());
        assert!(
            server
                .database
                .watches
                .contains(READER, "/a", WatcherType::Children)
        );
        let (mut steps, capacity) = (1, listing.allocated_bytes());
        while listing.step(&server.database, &mut out) == ListingProgress::More {
            steps += 1;
            assert_eq!(listing.allocated_bytes(), capacity);
            let path = format!("/a/{:05}", deleted.next().expect("a child"));
            server.send_and_flush(
                1,
                &[delete_request(&path), create_sequential_request("/a/n")],
            );
        }
        Splice::insert_all(listing.splice.as_slice(), &mut out);
        assert!(out == expected);
        assert!(capacity < out.len(), "data is not reserved");
        assert_eq!(steps, 3);
    }
}

#[test]
fn large_listing_respects_acls_limits_and_database_replacement() {
    let (mut server, auth) = (server_with_many_children(), AuthSettings::default());
    let begin = |database: &mut Database, watch, out: &mut Vec<u8>| {
        let mut connection = connection_with_read(OpCode::GetChildren, "/a", watch);
        connection.begin_listing(database, read_context(READER, &auth), out)
    };
    let error_of = |frame: &[u8]| frame.last_chunk().map(|code| i32::from_be_bytes(*code));

    server.database.limits.watches_per_session = Some(1);
    server
        .database
        .watches
        .add_watch(READER, "/", WatchKind::Data);
    let mut out = Vec::new();
    let mut rejected = begin(&mut server.database, true, &mut out).expect("a listing");
    assert_eq!(
        rejected.step(&server.database, &mut out),
        ListingProgress::Complete
    );
    assert_eq!((out.len(), error_of(&out)), (20, Some(-8)));

    let mut listing = begin(&mut server.database, false, &mut out).expect("a listing");
    let set_acl = ox_proto::SetAclRequest {
        path: "/a".into(),
        acl: Some(vec![Acl::world(Acl::WRITE).into()]),
        version: -1,
    };
    server.send_and_flush(1, &[Request::Write(WriteOperation::SetAcl(set_acl))]);
    assert!(begin(&mut server.database, false, &mut out).is_none());
    let denied = read(&server.database, READER, OpCode::GetChildren, "/a");
    assert_eq!(denied.map(|frame| error_of(&frame)), Ok(Some(-102)));

    server
        .database
        .replace_state(TestServer::new().replay_log());
    assert_eq!(
        listing.step(&server.database, &mut out),
        ListingProgress::Replaced
    );
}

#[test]
fn close_during_a_snapshot_replays_without_a_complete_list() {
    // The list has one path, is empty, or is absent.
    for (max_close_record, close_session_lists) in [(8000, true), (0, true), (8000, false)] {
        let mut server = TestServer::with_settings(CoreSettings {
            max_close_record,
            close_session_lists,
            ..test_settings()
        });
        server.connect(1);
        server.send_and_flush(1, &[create_request("/a")]);
        for group in 0..EPHEMERALS / 100 {
            let create =
                |n| build_create(&format!("/a/{group}-{n:04}"), 1, &[Acl::world(Acl::ALL)]);
            let ops: Vec<_> = (0..100).map(create).map(MultiOp::Create).collect();
            server.send_and_flush(1, &[multi_request(&ops)]);
        }
        // The first chunk holds the root and `/a`.
        let mut image = Vec::new();
        let mut writer =
            SnapshotTreeWriter::begin(&server.database.tree, [].into_iter(), &mut image);
        writer.write_chunk(&server.database.tree, 2, &mut image);
        server.send_and_flush(1, &[CLOSE_SESSION_REQUEST]);
        writer.write_chunk(&server.database.tree, usize::MAX, &mut image);

        let mut loader = SnapshotTreeLoader::new(1, TREE_OPTIONS);
        loader.feed(&image).expect("a valid snapshot");
        let (mut tree, _) = loader.finish().expect("a complete snapshot");
        assert_ne!(tree.digest(), server.database.tree.digest());
        let (_, payload) = server.log.last().expect("a record");
        let record = ox_proto::TxnRecord::decode(payload, 8000).expect("a record");
        tree.apply_txn(&record.header, &record.txn, &mut |_| {});
        assert_eq!(tree.digest(), server.database.tree.digest());
    }
}
