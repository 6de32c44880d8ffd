//! Which output a closing connection still sends.

use std::io::ErrorKind;
use std::net::Ipv4Addr;

use ox_client::Creation;
use ox_proto::time::MonotonicMs;
use ox_proto::{ConnectResponse, OpCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

use super::fixture::{
    LONG_TIMEOUT_MS, TestServer, XID, close_session, connect_request, read_root, wait_until,
    write_root,
};
use crate::events::EventKind;

#[tokio::test]
async fn withheld_output_is_dropped_only_if_the_connection_is_aborted() {
    let server = TestServer::start().await;
    for (is_aborted, expected) in [(false, vec![XID]), (true, vec![])] {
        let mut connection = server.open_session().await;
        connection.send(&read_root(OpCode::Exists, false)).await;
        let handle = &connection.handle;
        handle.on_confirmed(MonotonicMs((-LONG_TIMEOUT_MS / 2).into()));
        connection
            .task
            .run_until(|| 0 < handle.queued_bytes())
            .await;
        if is_aborted {
            handle.mark_aborted();
        }
        handle.close();
        assert_eq!(connection.remaining_xids().await, expected);
    }
}

#[tokio::test]
async fn shutdown_answers_a_write_in_flight() {
    let server = TestServer::start().await;
    let mut connection = server.open_session().await;
    let pause = server.pause_core().await;
    connection.send(&write_root()).await;
    let in_flight = || connection.handle.outstanding_requests();
    connection.task.run_until(|| in_flight() == 1).await;

    connection.shutdown = None;
    connection.task.step().await;
    drop(pause);
    // The task does not run meanwhile, so a slow disk cannot make it give up.
    wait_until(|| in_flight() == 0).await;
    assert_eq!(connection.remaining_xids().await, [XID]);
}

#[tokio::test]
async fn client_that_leaves_after_close_session_is_not_reported_as_lost() {
    for (request, expected) in [(close_session(), 0), (write_root(), 1)] {
        let server = TestServer::start().await;
        let mut connection = server.open_session().await;
        let _pause = server.pause_core().await;
        connection.send(&request).await;
        connection.socket.shutdown().await.unwrap();
        connection.task.run_to_end().await;
        let events = &server.context.events;
        let losses = events.select(|event| matches!(event.kind, EventKind::Disconnected(_)));
        assert_eq!(losses.len(), expected);
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "listens on a reserved port")]
async fn leased_client_that_does_not_read_is_reset() {
    let ports = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
    let [quorum, election] = ports.each_ref().map(|socket| {
        socket.set_reuseaddr(true).unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        socket.local_addr().unwrap()
    });
    let server = TestServer::start_with(|builder| {
        let builder = builder.set_option("standaloneEnabled", false);
        builder.server_id(1).add_member(1, quorum, election.port())
    })
    .await;
    let mut connection = server.connect(&connect_request(24_000, None)).await;
    connection.receive::<ConnectResponse>().await;
    // This is more than the client's receive buffer holds.
    let (handle, backlog) = (&connection.handle, vec![0; 16 << 20]);
    handle.write_to_send_queue(&server.context.clients.memory, |out, _| {
        out.extend_from_slice(&backlog)
    });
    handle.close();
    connection.task.run_to_end().await;
    let end = connection.socket.read_to_end(&mut Vec::new()).await;
    assert_eq!(end.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn cancelled_listing_sends_earlier_responses_but_no_later_event() {
    let server = TestServer::start().await;
    let (mut connection, writer) = (server.open_session().await, server.client().await);
    let earlier = read_root(OpCode::Exists, false);
    server.begin_listing(&mut connection, &earlier).await;
    writer.create(Creation::new("/child", "")).await.unwrap();
    wait_until(|| 0 < connection.handle.queued_bytes()).await;
    connection.handle.close();
    assert_eq!(connection.remaining_xids().await, [XID]);
}
