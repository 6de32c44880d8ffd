//! Readers share one copy of a large value or child list, and nothing else.

use std::sync::Arc;

use ox_proto::OpCode::{GetChildren, GetChildren2, GetData};
use ox_proto::{Acl, ErrorCode, MultiOp, OpCode, Request, SetAclRequest, WriteOperation, Zxid};
use ox_replica::{
    AuthDecision, AuthSettings, ConnectionState, DatabaseAccess, ListingProgress, ListingResponse,
    ReadContext, ReadStopReason, Splice,
};
use ox_session::{ClientId, WatchKind};

use crate::large_operations::{connection_with_read, encode_read, read_context};
use crate::server::*;

const READER: ClientId = ClientId(2);
const OPS: [OpCode; 3] = [GetData, GetChildren, GetChildren2];

/// The room for a response while the memory for clients is exhausted.
const SMALL_BYTES: usize = 100;

/// Returns a server on which the data and the child names of `/a` exceed [`SMALL_BYTES`].
fn server_with(fill: char) -> TestServer {
    let mut server = TestServer::new();
    server.database.steps.shared_bytes = 50;
    server.connect(1);
    let setup = [
        create_request("/a"),
        set_data_request("/a", &long(fill)),
        create_request(&child(fill)),
        create_request("/a/other"),
    ];
    server.send_and_flush(1, &setup);
    server
}

fn long(fill: char) -> String {
    fill.to_string().repeat(2 * SMALL_BYTES)
}

fn child(fill: char) -> String {
    format!("/a/{}", long(fill))
}

struct Served {
    reason: ReadStopReason,
    /// The complete responses.
    bytes: Vec<u8>,
    /// Keeps the copies alive.
    splices: Vec<Splice>,
}

fn serve(server: &mut TestServer, connection: &mut ConnectionState, limit: usize) -> Served {
    let (auth, mut bytes, mut splices) = (AuthSettings::default(), Vec::new(), Vec::new());
    let reader = ReadContext {
        max_response_size: limit,
        ..read_context(READER, &auth)
    };
    let reads = connection.next_read_batch(0).expect("a read");
    let (access, out) = (
        DatabaseAccess::Exclusive(&mut server.database),
        (&mut bytes, &mut splices),
    );
    let reason = connection.serve_reads(reads, access, reader, out, &mut |_, _, _| true);
    Splice::insert_all(&splices, &mut bytes);
    Served {
        reason,
        bytes,
        splices,
    }
}

/// Returns the response that the core would build, which shares nothing.
fn unshared(server: &TestServer, op: OpCode, path: &str) -> Vec<u8> {
    let (connection, auth) = (
        connection_with_read(op, path, false),
        AuthSettings::default(),
    );
    let (request, mut out) = (connection.next_request().expect("a read"), Vec::new());
    read_context(READER, &auth).write_response(&server.database, request, &mut out);
    out
}

#[track_caller]
fn read_and_compare(server: &mut TestServer, op: OpCode, path: &str) -> Served {
    let served = serve(
        server,
        &mut connection_with_read(op, path, false),
        usize::MAX,
    );
    assert_eq!(served.bytes, unshared(server, op, path), "{op:?}");
    served
}

fn read_all(server: &mut TestServer) -> [Served; 3] {
    OPS.map(|op| read_and_compare(server, op, "/a"))
}

fn is_same_copy(one: &[Splice], other: &[Splice]) -> bool {
    Arc::ptr_eq(&one[0].copy, &other[0].copy)
}

fn watch_count(server: &TestServer) -> usize {
    server.database.watches.client_watch_count(READER)
}

#[test]
fn readers_share_a_copy_but_get_the_current_stat_and_zxid() {
    let mut server = server_with('x');
    let before = read_all(&mut server);
    assert!(is_same_copy(&before[1].splices, &before[2].splices));
    server.send_and_flush(1, &[set_data_request("/a", &long('y'))]);
    let between = read_all(&mut server);
    assert!(is_same_copy(&before[2].splices, &between[2].splices));
    server.send_and_flush(1, &[create_request("/a/new")]);
    assert!(is_same_copy(
        &between[0].splices,
        &read_all(&mut server)[0].splices
    ));
}

#[test]
fn small_responses_and_the_servers_own_znodes_are_not_shared() {
    let mut server = server_with('x');
    // The names of the root's descendants are long, but those of its children are not.
    for op in OPS {
        assert!(read_and_compare(&mut server, op, "/").splices.is_empty());
    }
    server.database.steps.shared_bytes = 1;
    assert!(
        read_and_compare(&mut server, GetChildren, "/zookeeper")
            .splices
            .is_empty()
    );
}

#[test]
fn copy_is_not_served_after_a_change() {
    let mut server = server_with('x');
    let set = |fill| MultiOp::SetData(set_data_op("/a", &long(fill), -1));
    let create = |path: &str| MultiOp::Create(persistent_create(path));
    let delete = |path: &str| MultiOp::Delete(delete_op(path));
    // Each change keeps the sizes. The last two also end with equal version numbers.
    let recreate = |old, new| {
        let deletions = [delete(&child(old)), delete("/a/other"), delete("/a")];
        let creations = [
            create("/a"),
            set(new),
            create(&child(new)),
            create("/a/other"),
        ];
        [&deletions[..], &creations[..]].concat()
    };
    let mut held = vec![read_all(&mut server)];
    for ops in [
        vec![set('a')],
        vec![set('b'), set('c')],
        vec![delete(&child('x')), create(&child('d'))],
        recreate('d', 'e'),
        recreate('e', 'f'),
    ] {
        server.send_and_flush(1, &[multi_request(&ops)]);
        held.push(read_all(&mut server));
        assert_ne!(
            held[held.len() - 2][2].bytes[20..],
            held[held.len() - 1][2].bytes[20..]
        );
    }
}

#[test]
fn copy_is_not_served_from_a_replaced_tree() {
    let mut server = server_with('x');
    let _held = read_all(&mut server);
    // A received or restored snapshot can have other contents at the same zxids.
    server.database.replace_state(server_with('y').replay_log());
    read_all(&mut server);
}

#[test]
fn listing_is_not_stale_if_a_change_leaves_the_stat_alone() {
    let mut server = server_with('x');
    let header = |zxid, op| ox_proto::TxnHeader {
        client_id: ox_proto::SessionId(1),
        cxid: 0,
        zxid: Zxid(zxid),
        time: 0,
        op,
    };
    let create = |fill, parent_cversion| {
        ox_proto::Txn::Create(ox_proto::CreateTxn {
            path: child(fill),
            data: None,
            acl: vec![Acl::world(Acl::ALL)],
            ephemeral: false,
            parent_cversion,
        })
    };
    // The sequence counter is exhausted, and the pzxid is ahead of the tree.
    let tree = &mut server.database.tree;
    tree.apply_txn(
        &header(1000, OpCode::Create),
        &create('y', i32::MAX),
        &mut |_| {},
    );
    tree.set_last_zxid(Zxid(100));
    let _held = read_all(&mut server);
    let tree = &mut server.database.tree;
    let delete = ox_proto::Txn::Delete(ox_proto::DeleteTxn { path: child('y') });
    tree.apply_txn(&header(101, OpCode::Delete), &delete, &mut |_| {});
    tree.apply_txn(
        &header(102, OpCode::Create),
        &create('z', i32::MIN),
        &mut |_| {},
    );
    read_all(&mut server);

    server.database.tree.set_last_zxid(Zxid(2000));
    let _held = read_all(&mut server);
    let tree = &mut server.database.tree;
    tree.apply_txn(
        &header(2001, OpCode::Create),
        &create('w', i32::MIN),
        &mut |_| {},
    );
    read_all(&mut server);
}

#[test]
fn existing_copy_bypasses_neither_the_acl_nor_the_watch_limit() {
    let mut server = server_with('x');
    let _held = read_all(&mut server);
    let assert_refused = |server: &mut TestServer, error: ErrorCode| {
        for op in OPS {
            let served = serve(
                server,
                &mut connection_with_read(op, "/a", true),
                usize::MAX,
            );
            assert_eq!(served.bytes[..4], 16_i32.to_be_bytes());
            assert_eq!(served.bytes[16..], error.code().to_be_bytes());
        }
    };
    server.database.limits.watches_per_session = Some(1);
    (server.database.watches).add_watch(READER, "/", WatchKind::Data);
    assert_refused(&mut server, ErrorCode::BadArguments);

    server.database.limits.watches_per_session = None;
    let set_acl = SetAclRequest {
        path: "/a".into(),
        acl: Some(vec![Acl::world(Acl::WRITE).into()]),
        version: -1,
    };
    server.send_and_flush(1, &[Request::Write(WriteOperation::SetAcl(set_acl))]);
    assert_refused(&mut server, ErrorCode::NoAuth);
    assert_eq!(watch_count(&server), 1);
}

#[test]
fn only_a_new_copy_needs_room() {
    for op in OPS {
        let mut server = server_with('x');
        let mut connection = connection_with_read(op, "/a", true);
        let deferred = serve(&mut server, &mut connection, SMALL_BYTES);
        assert_eq!(
            (deferred.reason, deferred.bytes.len()),
            (ReadStopReason::TooLong, 0)
        );
        assert_eq!(watch_count(&server), 0);

        let first = read_and_compare(&mut server, op, "/a");
        assert_eq!(
            serve(&mut server, &mut connection, SMALL_BYTES).bytes,
            first.bytes
        );
        assert_eq!(watch_count(&server), 1);
    }
}

fn pipeline(reads: &[(OpCode, &str)]) -> ConnectionState {
    let mut connection = connection_with_read(reads[0].0, reads[0].1, false);
    let (auth, refuse) = (AuthSettings::default(), &mut |_, _, _: &_| {
        Ok(AuthDecision::Refused)
    });
    for &(op, path) in &reads[1..] {
        let packet = encode_read(op, path, false);
        (connection.decode_received_bytes(&packet, 0, &auth, refuse)).expect("a valid packet");
    }
    connection
}

#[test]
fn shared_bytes_count_towards_the_output_limit() {
    let mut server = server_with('x');
    server.send_and_flush(1, &[set_data_request("/a", &"x".repeat(200_000))]);
    let mut connection = pipeline(&[(GetData, "/a"); 10]);
    let served = serve(&mut server, &mut connection, usize::MAX);
    assert!(served.bytes == unshared(&server, GetData, "/a").repeat(3));
}

#[test]
fn read_in_steps_follows_a_shared_response_at_once() {
    let mut server = server_with('x');
    server.database.steps.listing_children = 1;
    let mut connection = pipeline(&[(GetData, "/a"), (GetChildren, "/a")]);
    let served = serve(&mut server, &mut connection, usize::MAX);
    assert_eq!(served.reason, ReadStopReason::LargeListing);
    assert_eq!(served.bytes, unshared(&server, GetData, "/a"));
}

fn begin_listing(server: &mut TestServer) -> (ListingResponse, Vec<u8>) {
    let (auth, mut out) = (AuthSettings::default(), Vec::new());
    let mut connection = connection_with_read(GetChildren2, "/a", false);
    let listing =
        connection.begin_listing(&mut server.database, read_context(READER, &auth), &mut out);
    (listing.expect("a large listing"), out)
}

/// Returns the number of remaining steps, and the complete response.
fn finish_listing(
    server: &TestServer,
    (mut listing, mut bytes): (ListingResponse, Vec<u8>),
) -> (usize, Served) {
    let mut steps = 1;
    while listing.step(&server.database, &mut bytes) == ListingProgress::More {
        steps += 1;
    }
    let (reason, splices) = (ReadStopReason::Done, Vec::from_iter(listing.splice));
    Splice::insert_all(&splices, &mut bytes);
    (
        steps,
        Served {
            reason,
            bytes,
            splices,
        },
    )
}

#[test]
fn listing_in_steps_is_shared_only_while_it_is_current() {
    let mut server = server_with('x');
    (
        server.database.steps.listing_children,
        server.database.steps.read_bytes,
    ) = (1, 1);
    let expected = unshared(&server, GetChildren2, "/a");
    let [abandoned, first, second] = [(); 3].map(|()| begin_listing(&mut server));
    server.send_and_flush(
        1,
        &[delete_request(&child('x')), create_request(&child('y'))],
    );
    // Nobody waits for the first reader, but a reader of the same version takes a completed copy.
    let (first, second) = (
        finish_listing(&server, first),
        finish_listing(&server, second),
    );
    assert_eq!((first.0, second.0), (2, 1));
    assert_eq!((&first.1.bytes, &second.1.bytes), (&expected, &expected));
    drop(abandoned);

    let mut connection = connection_with_read(GetChildren2, "/a", false);
    let reason = serve(&mut server, &mut connection, usize::MAX).reason;
    assert_eq!(reason, ReadStopReason::LargeListing);
    let current = begin_listing(&mut server);
    let (_, current) = finish_listing(&server, current);
    let joined = read_and_compare(&mut server, GetChildren2, "/a");
    assert!(is_same_copy(&current.splices, &joined.splices));
}
