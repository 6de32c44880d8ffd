//! Activity that bypasses the core postpones a session's expiry.

use ox_proto::time::MonotonicMs;
use ox_proto::{OpCode, ReplyHeader};

use super::fixture::{TestConnection, TestServer, connect_request, read_root};

async fn start_server() -> TestServer {
    TestServer::start_with(|builder| builder.set_option("tickTime", 10)).await
}

/// Lets another session expire, which takes more than a tick and makes the core collect all activity.
/// Then returns when the session of `connection` will expire.
async fn expiry_time(server: &TestServer, connection: &TestConnection) -> MonotonicMs {
    let mut other = server.connect(&connect_request(20, None)).await;
    while other.read_frame().await.is_ok() {}
    let session = connection.handle.session_id().unwrap();
    let mut buckets = server.tracked_sessions().await.global.unwrap().into_iter();
    buckets.find(|(_, ids)| ids.contains(&session)).unwrap().0
}

#[tokio::test]
async fn read_renews_the_session_but_an_idle_connection_does_not() {
    let server = start_server().await;
    let mut connection = server.open_session().await;
    let before = expiry_time(&server, &connection).await;
    connection.task.step().await;
    assert_eq!(expiry_time(&server, &connection).await, before);

    connection.send(&read_root(OpCode::Exists, false)).await;
    connection.receive::<ReplyHeader>().await;
    assert!(before < expiry_time(&server, &connection).await);
}

#[tokio::test]
async fn step_of_a_listing_renews_the_session() {
    let server = start_server().await;
    let mut connection = server.open_session().await;
    server.begin_listing(&mut connection, &[]).await;
    let before = expiry_time(&server, &connection).await;
    connection.task.step().await;
    assert!(before < expiry_time(&server, &connection).await);
}
