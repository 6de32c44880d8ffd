//! What a client does before its session is established.

use ox_proto::{ConnectResponse, ReplyHeader};

use super::fixture::{LONG_TIMEOUT_MS, TestServer, XID, connect_request, write_root};

#[tokio::test]
async fn request_sent_with_the_connect_request_is_answered() {
    let server = TestServer::start().await;
    let packets = [connect_request(LONG_TIMEOUT_MS, None), write_root()];
    let mut connection = server.connect(&packets.concat()).await;
    connection.receive::<ConnectResponse>().await;
    assert_eq!(connection.handle.with_stats(|stats| stats.received), 2);
    let reply: ReplyHeader = connection.receive().await;
    assert_eq!((reply.xid, reply.err), (XID, 0));
}

#[tokio::test]
async fn abandoned_reconnection_does_not_take_the_session() {
    let server = TestServer::start().await;
    let request = |resumed| connect_request(LONG_TIMEOUT_MS, resumed);
    let mut owner = server.connect(&request(None)).await;
    let session: ConnectResponse = owner.receive().await;

    let pause = server.pause_core().await;
    let mut abandoned = server.connect(&request(Some(&session))).await;
    drop(abandoned.socket);
    abandoned.task.run_to_end().await;
    assert_eq!(server.context.metrics.connection_request_count.value(), 2);
    drop(pause);

    owner.send(&write_root()).await;
    assert_eq!(owner.receive::<ReplyHeader>().await.err, 0);
}
