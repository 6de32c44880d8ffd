//! What a response that shares a copy waits for, and how it is counted.

use ox_proto::time::MonotonicMs;
use ox_proto::{OpCode, ReplyHeader, Xid};
use ox_replica::{AccountKind, Charge};

use super::fixture::{
    LONG_TIMEOUT_MS, TestConnection, TestServer, XID, connect_request, read_root,
};

const DATA_BYTES: usize = 200_000;

/// The length of a getData response: the header, the data with its length, and the stat.
const RESPONSE_BYTES: usize = 16 + 4 + DATA_BYTES + 68;

/// Asserts that the output account holds one copy of the data, and little else.
#[track_caller]
fn assert_one_copy(server: &TestServer) {
    let used = server.context.clients.memory.usage().output;
    assert!((DATA_BYTES..DATA_BYTES + 2000).contains(&used), "{used}");
}

fn fill_output(server: &TestServer) -> Charge {
    Charge::new(&server.context.clients.memory, AccountKind::Output, 1 << 31)
}

async fn start_server() -> TestServer {
    let server = TestServer::start_with(|builder| {
        (builder.set_option("tickTime", LONG_TIMEOUT_MS / 2))
            .set_option("clickhouse.extensions", true)
    })
    .await;
    let (client, data) = (server.client().await, vec![7; DATA_BYTES]);
    client.set_data("/", Some(data.into()), -1).await.unwrap();
    client.close().await.unwrap();
    server
}

/// Sends the two requests of [`reads`], receives the first response, and runs the connection until the
/// second is served. The lease withholds that response until [`confirm`].
async fn serve_and_withhold(server: &TestServer, connection: &mut TestConnection, requests: &[u8]) {
    let turns = server.context.clients.transfer_turns.take_all_turns();
    connection.send(requests).await;
    connection.read_frame().await.unwrap();
    (connection.handle).on_confirmed(MonotonicMs((-LONG_TIMEOUT_MS / 2).into()));
    drop(turns);
    let (database, id) = (&server.context.storage.database, connection.handle.id);
    let has_watch = || database.read().watches.client_watch_count(id) == 1;
    connection.task.run_until(has_watch).await;
}

/// Returns a small read, and a large one that sets a watch.
fn reads() -> [Vec<u8>; 2] {
    [
        read_root(OpCode::Exists, false),
        read_root(OpCode::GetData, true),
    ]
}

/// Returns a connection that holds the copy of the root's data.
async fn open_holder(server: &TestServer) -> TestConnection {
    let mut holder = server.open_session().await;
    serve_and_withhold(server, &mut holder, &reads().concat()).await;
    holder
}

fn confirm(server: &TestServer, connection: &TestConnection) {
    (connection.handle).on_confirmed(server.context.clock.monotonic_ms());
}

/// Opens a session with 64-bit xids, whose output passes through a buffer, as with TLS.
async fn open_encoded_session(server: &TestServer) -> TestConnection {
    let mut request = connect_request(LONG_TIMEOUT_MS, None);
    request.splice(4..8, [0, 0, 0, 11, 0]);
    let mut connection = server.connect(&request).await;
    connection.read_frame().await.unwrap();
    connection
}

fn encoded_reads() -> [Vec<u8>; 2] {
    reads().map(|mut request| {
        request[3] += 4;
        request.splice(4..4, [0; 4]);
        request
    })
}

#[tokio::test]
async fn copy_is_counted_once_but_metrics_count_each_response() {
    let server = start_server().await;
    let metrics = &server.context.metrics;
    let mut holders = [server.open_session().await, server.open_session().await];
    let before = metrics.response_bytes.value();
    for holder in &mut holders {
        serve_and_withhold(&server, holder, &reads().concat()).await;
    }
    assert_eq!(
        metrics.response_bytes.value() - before,
        2 * (16 + 68 + RESPONSE_BYTES as u64)
    );
    for holder in &mut holders {
        assert_one_copy(&server);
        confirm(&server, holder);
        assert_eq!(holder.read_frame().await.unwrap().len(), RESPONSE_BYTES);
    }
    assert_eq!(server.context.clients.memory.usage().output, 0);
}

#[tokio::test]
async fn shared_response_precedes_the_event_of_its_watch() {
    let server = start_server().await;
    let (mut connection, writer) = (server.open_session().await, server.client().await);
    serve_and_withhold(&server, &mut connection, &reads().concat()).await;
    writer.set_data("/", None, -1).await.unwrap();
    confirm(&server, &connection);
    assert_eq!(
        connection.read_frame().await.unwrap()[20..][..DATA_BYTES],
        [7; DATA_BYTES]
    );
    assert_eq!(
        connection.receive::<ReplyHeader>().await.xid,
        Xid::NOTIFICATION
    );
}

#[tokio::test]
async fn reader_waits_at_the_ceiling_until_there_is_room() {
    let server = start_server().await;
    let mut reader = server.open_session().await;
    let full = fill_output(&server);
    reader.send(&reads().concat()).await;
    reader.read_frame().await.unwrap();
    let handle = &reader.handle;
    reader.task.run_until(|| handle.is_read_paused()).await;
    assert_eq!(server.context.clients.memory.usage().output, 1 << 31);
    drop(full);
    assert_eq!(reader.read_frame().await.unwrap().len(), RESPONSE_BYTES);
}

#[tokio::test]
async fn reader_joins_a_copy_without_room_also_through_an_encoded_stream() {
    let server = start_server().await;
    let mut holder = open_holder(&server).await;
    let mut plain = server.open_session().await;
    let mut encoded = open_encoded_session(&server).await;
    let full = fill_output(&server);
    plain.send(&reads()[1]).await;
    assert_eq!(plain.read_frame().await.unwrap().len(), RESPONSE_BYTES);
    encoded.send(&encoded_reads()[1]).await;
    assert_eq!(
        encoded.read_frame().await.unwrap().len(),
        4 + RESPONSE_BYTES
    );
    drop(full);
    assert_one_copy(&server);

    // A response that has begun needs no room either.
    let _full = fill_output(&server);
    confirm(&server, &holder);
    assert_eq!(holder.read_frame().await.unwrap().len(), RESPONSE_BYTES);
}

#[tokio::test]
async fn only_large_responses_wait_behind_a_herd() {
    let server = start_server().await;
    let (mut large, mut small) = (server.open_session().await, server.open_session().await);
    let herd = server.context.clients.transfer_turns.take_all_turns();
    large.send(&reads().concat()).await;
    assert_eq!(large.receive::<ReplyHeader>().await.xid, XID);
    // This backlog needs several turns of the other kind.
    small
        .send(&read_root(OpCode::Exists, false).repeat(2000))
        .await;
    for _ in 0..2000 {
        small.receive::<ReplyHeader>().await;
        large.task.step().await;
    }
    let database = &server.context.storage.database;
    assert_eq!(
        database.read().watches.client_watch_count(large.handle.id),
        0
    );
    drop(herd);
    assert_eq!(large.read_frame().await.unwrap().len(), RESPONSE_BYTES);
}
