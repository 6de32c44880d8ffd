//! Which reads a connection passes to the core behind a write, and what happens if they grow there.

use ox_proto::OpCode::{Exists, GetChildren, GetChildren2, GetData, Sync};
use ox_proto::{OpCode, SessionId};
use ox_replica::{AuthSettings, ConnectionState, EstimateSource, OutputRoom, PacketLimits};

use crate::large_operations::encode_read;
use crate::server::*;

const DATA_BYTES: usize = 10_000;

/// Returns a server on which `/a` has [`DATA_BYTES`] of data, and a child with a name of that size.
fn server() -> TestServer {
    let mut server = TestServer::new();
    server.connect(1);
    server.connect(2);
    let text = "x".repeat(DATA_BYTES);
    let setup = [
        create_request("/a"),
        set_data_request("/a", &text),
        create_request(&format!("/a/{text}")),
        create_request("/b"),
    ];
    server.send_and_flush(1, &setup);
    server
}

fn receive(connection: &mut ConnectionState, packets: &[u8]) {
    let auth = AuthSettings::default();
    connection
        .decode_received_bytes(packets, 0, &auth, &mut |_, _, _| unreachable!())
        .expect("valid packets");
}

/// Returns a connection that has received `count` pairs of a sync and a read.
fn pairs(op: OpCode, path: &str, count: usize) -> ConnectionState {
    let limits = PacketLimits {
        packet: 1 << 20,
        record: 1 << 20,
    };
    let mut connection = ConnectionState::new(limits, false, [].into());
    let pair = [encode_read(Sync, "/", false), encode_read(op, path, false)];
    receive(&mut connection, &pair.concat().repeat(count));
    connection
}

fn take(
    server: &TestServer,
    connection: &mut ConnectionState,
    in_flight: usize,
    window: usize,
) -> usize {
    let source = EstimateSource {
        database: &server.database,
        session: SessionId(1),
    };
    connection
        .take_requests_for_core(in_flight, window, Some(source))
        .len()
}

#[test]
fn small_reads_are_admitted_beside_a_large_znode() {
    let server = server();
    for op in [Exists, GetData, GetChildren, GetChildren2] {
        let mut connection = pairs(op, "/b", 50);
        assert_eq!(connection.needs_estimates(0), op != Exists);
        assert_eq!(take(&server, &mut connection, 0, 64 << 10), 100, "{op:?}");
    }
}

#[test]
fn large_reads_are_charged_until_they_are_answered() {
    let server = server();
    let window = 3 * DATA_BYTES + DATA_BYTES / 2;
    for op in [GetData, GetChildren] {
        let mut connection = pairs(op, "/a", 50);
        assert_eq!(take(&server, &mut connection, 0, window), 7, "{op:?}");
        assert_eq!(take(&server, &mut connection, 7, window), 0);
        assert!(connection.expected_bytes(7) > 3 * DATA_BYTES);
        assert_eq!(connection.expected_bytes(0), 0);
    }
}

#[test]
fn pipeline_that_never_drains_keeps_its_window() {
    let server = server();
    let mut connection = pairs(GetData, "/a", 1);
    let pair = [
        encode_read(Sync, "/", false),
        encode_read(GetData, "/a", false),
    ];
    assert_eq!(take(&server, &mut connection, 0, 5 * DATA_BYTES), 2);
    for _ in 0..100 {
        receive(&mut connection, &pair.concat());
        assert_eq!(take(&server, &mut connection, 2, 5 * DATA_BYTES), 2);
    }
}

#[test]
fn listing_is_charged_for_the_earlier_writes() {
    let server = server();
    let mut connection = pairs(GetChildren, "/b", 0);
    let long = encode_read(Sync, &"/".repeat(DATA_BYTES), false);
    receive(&mut connection, &long);
    receive(&mut connection, &encode_read(GetData, "/b", false));
    receive(&mut connection, &encode_read(GetChildren, "/b", false));
    assert_eq!(take(&server, &mut connection, 0, DATA_BYTES), 2);
}

#[test]
fn read_in_steps_or_without_a_tree_stays_in_the_connection() {
    let mut server = server();
    let taken = |server: &TestServer, op| take(server, &mut pairs(op, "/a", 2), 0, usize::MAX);
    server.database.steps.listing_children = 0;
    assert_eq!([GetChildren, GetData].map(|op| taken(&server, op)), [1, 4]);
    server.database.begin_leader_wait();
    assert_eq!([GetData, Exists].map(|op| taken(&server, op)), [1, 4]);
}

/// Lets client 2 read `/b` twice, behind a write of client 1 that has grown it. Returns the first 20
/// characters of each line of client 2's transcript.
fn read_grown_value(server: &mut TestServer) -> Vec<String> {
    server.send(1, &[set_data_request("/b", &"y".repeat(DATA_BYTES))]);
    let requests = [
        create_request("/c"),
        get_data_request("/b", false),
        create_request("/d"),
        get_data_request("/b", false),
    ];
    server.send(2, &requests);
    server.flush();
    assert!(server.database.tree.get_node("/d").is_some());
    let lines = server.take_transcript().into_iter();
    lines
        .filter(|line| line.starts_with("2: "))
        .map(|line| line.chars().take(20).collect())
        .collect()
}

#[test]
fn grown_read_is_served_in_full_from_a_shared_copy() {
    let mut server = server();
    server.database.steps.shared_bytes = DATA_BYTES;
    let lines = read_grown_value(&mut server);
    let is_shared = Vec::from_iter(lines.iter().map(|line| line.contains("shared")));
    assert_eq!(is_shared, [false, true, false, true], "{lines:?}");
}

#[test]
fn grown_read_without_room_closes_only_its_connection() {
    for (bytes, tolerated_growth, responses) in [
        (0, 0, 1),
        (0, DATA_BYTES, 3),
        (DATA_BYTES + 200, 0, 3),
        (3 * DATA_BYTES, 0, 4),
    ] {
        let mut server = server();
        server.core.set_output_room(OutputRoom {
            bytes,
            tolerated_growth,
        });
        let mut lines = read_grown_value(&mut server);
        let is_closed = lines.pop_if(|line| line.contains("close")).is_some();
        assert_eq!((lines.len(), is_closed), (responses, responses < 4));

        server.send(1, &[create_request("/e"), exists_request("/e", false)]);
        server.flush();
        let transcript = server.take_transcript();
        assert!(transcript.last().is_some_and(|line| line.ends_with("ok")));
    }
}
