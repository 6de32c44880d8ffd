//! Tests the client against a scripted server: request encoding and order, and the errors reported
//! when a connection fails.

#![expect(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

mod session;
#[cfg(feature = "tls")]
mod tls;

use std::time::Duration;

use ox_client::{
    Client, ConnectOptions, Creation, Error, Events, Pipeline, Servers, Session, Transport,
};
use ox_jute::{Decoder, Jute, end_frame, start_frame};
use ox_platform::PortReservation;
use ox_proto::{
    ConnectRequest, ConnectResponse, ErrorCode, EventType, OpCode, ReadRequest, ReplyHeader,
    RequestHeader, SessionId, Stat, StatResponse, WatcherEvent, Xid, Zxid,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const TEST_TIMEOUT: Duration = Duration::from_secs(9);

/// The server side of a connection.
struct MockServer<S = TcpStream>(S);

impl<S: Transport> MockServer<S> {
    async fn read_frame(&mut self) -> Vec<u8> {
        let length = self.0.read_u32().await.unwrap();
        let mut frame = vec![0; usize::try_from(length).unwrap()];
        self.0.read_exact(&mut frame).await.unwrap();
        frame
    }

    async fn read_request(&mut self) -> (RequestHeader, Vec<u8>) {
        let frame = self.read_frame().await;
        let mut decoder = Decoder::new(&frame);
        let header = RequestHeader::decode(&mut decoder).unwrap();
        (header, decoder.remaining().to_vec())
    }

    /// Sends the frames in one write.
    async fn send(&mut self, frames: &[Vec<u8>]) {
        let mut out = Vec::new();
        for frame in frames {
            let start = start_frame(&mut out);
            out.extend_from_slice(frame);
            end_frame(&mut out, start);
        }
        self.0.write_all(&out).await.unwrap();
    }

    /// Completes the session handshake. A timeout of 0 reports that the session has expired.
    async fn complete_handshake(stream: S, timeout_ms: i32) -> (Self, ConnectRequest) {
        Self::complete_handshake_with_read_only_flag(stream, timeout_ms, false).await
    }

    async fn complete_handshake_with_read_only_flag(
        stream: S,
        timeout_ms: i32,
        read_only: bool,
    ) -> (Self, ConnectRequest) {
        let mut peer = Self(stream);
        let request = ox_jute::decode(&peer.read_frame().await).unwrap();
        let response = ConnectResponse {
            protocol_version: 0,
            timeout_ms,
            session_id: SessionId(5),
            password: [6; 16],
            read_only: Some(read_only),
        };
        peer.send(&[encode_record(&response)]).await;
        (peer, request)
    }
}

impl MockServer {
    async fn accept_session(listener: &TcpListener, timeout_ms: i32) -> (Self, ConnectRequest) {
        Self::complete_handshake(listener.accept().await.unwrap().0, timeout_ms).await
    }
}

fn encode_record(record: &impl Jute) -> Vec<u8> {
    let mut out = Vec::new();
    record.encode(&mut out);
    out
}

fn encode_reply(xid: i32, zxid: i64, err: i32, record: &impl Jute) -> Vec<u8> {
    let mut out = encode_record(&ReplyHeader {
        xid: Xid(xid),
        zxid: Zxid(zxid),
        err,
    });
    if err == 0 {
        record.encode(&mut out);
    }
    out
}

fn stat_response(version: i32) -> StatResponse {
    StatResponse {
        stat: Stat {
            version,
            ..Stat::default()
        },
    }
}

async fn bind_local_listener() -> (TcpListener, Servers) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let Ok(servers) = listener.local_addr().unwrap().to_string().parse();
    (listener, servers)
}

/// Like [`bind_local_listener`], but no other socket gets the port after the listener has closed.
async fn bind_reserved_listener() -> (PortReservation, TcpListener, Servers) {
    let reservation = ox_platform::current().reserve_port(([127, 0, 0, 1], 0).into());
    let reservation = reservation.unwrap();
    let listener = TcpListener::bind(reservation.address).await.unwrap();
    let Ok(servers) = reservation.address.to_string().parse();
    (reservation, listener, servers)
}

async fn connect_to_mock_server() -> (Client, Events, MockServer) {
    let (listener, servers) = bind_local_listener().await;
    let options = ConnectOptions::default();
    let (client, (peer, _)) = tokio::join!(
        Client::connect(&servers, &options),
        MockServer::accept_session(&listener, 30_000)
    );
    let (client, events) = client.unwrap();
    (client, events, peer)
}

#[tokio::test]
async fn response_larger_than_64_mib_is_accepted() {
    let (client, _events, mut peer) = connect_to_mock_server().await;
    let response = ox_proto::GetDataResponse {
        data: Some(vec![7; 65 << 20].into()),
        stat: Stat::default(),
    };
    let frames = [
        encode_reply(1, 7, 0, &response),
        encode_reply(2, 7, 0, &stat_response(3)),
    ];
    let server = async {
        peer.read_request().await;
        peer.read_request().await;
        peer.send(&frames).await;
    };
    let (large, small, ()) =
        tokio::join!(client.data("/a", false), client.exists("/b", false), server);
    assert_eq!(large.unwrap().data.unwrap().len(), 65 << 20);
    assert_eq!(small.unwrap().unwrap().version, 3);
}

#[tokio::test]
async fn pipelined_requests_receive_matching_responses() {
    let (client, _events, mut peer) = connect_to_mock_server().await;
    let server = async {
        let mut xids = Vec::new();
        for _ in 0..3 {
            xids.push(peer.read_request().await.0.xid.0);
        }
        assert_eq!(xids, [1, 2, 3]);
        let frames = [
            encode_reply(1, 7, 0, &stat_response(1)),
            encode_reply(2, 8, -103, &stat_response(0)),
            encode_reply(3, 9, 0, &stat_response(3)),
        ];
        peer.send(&frames).await;
    };
    let (a, b, c, ()) = tokio::join!(
        client.set_data("/a", None, -1),
        client.set_data("/b", None, -1),
        client.set_data("/c", None, -1),
        server
    );
    assert_eq!(a.unwrap().version, 1);
    assert!(matches!(b, Err(Error::Server(ErrorCode::BadVersion))));
    assert_eq!(c.unwrap().version, 3);
    assert_eq!(client.session().last_zxid, Zxid(9));
}

#[tokio::test]
async fn event_is_delivered_before_later_response() {
    let (client, mut events, mut peer) = connect_to_mock_server().await;
    let server = async {
        peer.read_request().await;
        let event = WatcherEvent {
            r#type: 3,
            state: 3,
            path: "/a".into(),
        };
        let frames = [
            encode_reply(-1, 7, 0, &event),
            encode_reply(1, 7, 0, &stat_response(1)),
        ];
        peer.send(&frames).await;
    };
    let (set, ()) = tokio::join!(client.set_data("/a", None, -1), server);
    set.unwrap();
    let event = tokio::select! {
        biased;
        event = events.next() => event.unwrap(),
        () = std::future::ready(()) => panic!("the event should already be queued"),
    };
    assert_eq!(
        (event.kind, event.path.as_str(), event.zxid),
        (EventType::NodeDataChanged, "/a", Zxid(7))
    );
}

#[tokio::test]
async fn pending_requests_fail_on_connection_loss() {
    let (client, mut events, mut peer) = connect_to_mock_server().await;
    let server = async {
        peer.read_request().await;
        drop(peer);
    };
    let (response, ()) = tokio::join!(client.data("/a", false), server);
    assert!(matches!(response, Err(Error::ConnectionLoss)));
    assert_eq!(events.next().await, None);
    let later = client.data("/a", false).await;
    assert!(matches!(later, Err(Error::ConnectionLoss)));
}

#[tokio::test]
async fn out_of_order_response_closes_the_connection() {
    let (client, _events, mut peer) = connect_to_mock_server().await;
    let server = async {
        peer.read_request().await;
        peer.send(&[encode_reply(2, 1, 0, &stat_response(1))]).await;
    };
    let (response, ()) = tokio::join!(client.set_data("/a", None, -1), server);
    assert!(matches!(response, Err(Error::ConnectionLoss)));
}

#[tokio::test]
async fn reconnect_sends_session_and_last_zxid() {
    let (listener, servers) = bind_local_listener().await;
    let options = ConnectOptions::default();
    let (client, (mut peer, first)) = tokio::join!(
        Client::connect(&servers, &options),
        MockServer::accept_session(&listener, 30_000)
    );
    let (client, _events) = client.unwrap();
    assert_eq!(first.session_id, SessionId::NONE);
    let server = async {
        peer.read_request().await;
        peer.send(&[encode_reply(1, 0x77, 0, &stat_response(1))])
            .await;
    };
    let (set, ()) = tokio::join!(client.set_data("/a", None, -1), server);
    set.unwrap();
    let (again, (_peer, second)) = tokio::join!(
        client.reconnect(),
        MockServer::accept_session(&listener, 30_000)
    );
    again.unwrap();
    assert_eq!(second.session_id, SessionId(5));
    assert_eq!(second.password.as_deref(), Some(&[6; 16][..]));
    assert_eq!(second.last_zxid_seen, Zxid(0x77));
}

#[tokio::test]
async fn expired_session_and_unreachable_server_are_distinct_errors() {
    let (_reservation, listener, servers) = bind_reserved_listener().await;
    let session = Session {
        id: SessionId(5),
        password: [6; 16],
        timeout: TEST_TIMEOUT,
        read_only: false,
        last_zxid: Zxid(0),
    };
    let options = ConnectOptions {
        session: Some(session),
        ..ConnectOptions::default()
    };
    let (client, _peer) = tokio::join!(
        Client::connect(&servers, &options),
        MockServer::accept_session(&listener, 0)
    );
    assert!(matches!(client, Err(Error::SessionExpired)));
    drop(listener);
    let client = Client::connect(&servers, &options).await;
    assert!(matches!(client, Err(Error::Connect(_))));
}

#[tokio::test]
async fn unreachable_host_is_skipped() {
    let (_reservation, gone, dead) = bind_reserved_listener().await;
    let (listener, live) = bind_local_listener().await;
    drop(gone);
    let servers = Servers {
        hosts: [dead.hosts, live.hosts].concat(),
        chroot: String::new(),
    };
    let options = ConnectOptions::default();
    let (client, _peer) = tokio::join!(
        Client::connect(&servers, &options),
        MockServer::accept_session(&listener, 30_000)
    );
    client.unwrap();
}

#[tokio::test]
async fn chroot_is_applied_to_requests_and_responses() {
    let (listener, mut servers) = bind_local_listener().await;
    servers.chroot = "/x".into();
    let options = ConnectOptions::default();
    let (client, (mut peer, _)) = tokio::join!(
        Client::connect(&servers, &options),
        MockServer::accept_session(&listener, 30_000)
    );
    let (client, _events) = client.unwrap();
    let server = async {
        let (header, body) = peer.read_request().await;
        assert_eq!(header.r#type, OpCode::Create2.code());
        assert_eq!(Decoder::new(&body).read_string().unwrap(), "/x/a");
        let response = ox_proto::Create2Response {
            path: "/x/a".into(),
            stat: Stat::default(),
        };
        peer.send(&[encode_reply(1, 1, 0, &response)]).await;
    };
    let (created, ()) = tokio::join!(client.create(Creation::new("/a", "")), server);
    assert_eq!(created.unwrap().0, "/a");
}

#[tokio::test(start_paused = true)]
async fn idle_client_pings_and_times_out_without_response() {
    let (_client, mut events, mut peer) = connect_to_mock_server().await;
    let (header, _) = peer.read_request().await;
    assert_eq!((header.xid, header.r#type), (Xid::PING, 11));
    // The server never responds to the ping.
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn pipeline_limits_outstanding_requests() {
    let (listener, servers) = bind_local_listener().await;
    let options = ConnectOptions::default();
    let (pipeline, (mut peer, _)) = tokio::join!(
        Pipeline::connect(&servers, &options),
        MockServer::accept_session(&listener, 30_000)
    );
    let mut pipeline = pipeline.unwrap();
    let mut left = 5;
    let mut errors = Vec::new();
    let client = pipeline.run(
        2,
        |xid, out| {
            if left == 0 {
                return false;
            }
            left -= 1;
            let mut frame = Vec::new();
            let start = start_frame(&mut frame);
            RequestHeader {
                xid,
                r#type: OpCode::GetData.code(),
            }
            .encode(&mut frame);
            ReadRequest::default().encode(&mut frame);
            end_frame(&mut frame, start);
            out.extend_from_slice(&frame);
            true
        },
        |err, _| errors.push(err),
    );
    let server = async {
        for turn in [[1, 2].as_slice(), &[3, 4], &[5]] {
            for &xid in turn {
                assert_eq!(peer.read_request().await.0.xid.0, xid);
            }
            // The client must wait for a response before sending more.
            let mut byte = [0];
            assert!(peer.0.try_read(&mut byte).is_err());
            let frames: Vec<_> = turn
                .iter()
                .map(|&xid| {
                    encode_reply(xid, 1, if xid == 4 { -101 } else { 0 }, &stat_response(0))
                })
                .collect();
            peer.send(&frames).await;
        }
    };
    let (ran, ()) = tokio::join!(client, server);
    ran.unwrap();
    assert_eq!(errors, [0, 0, 0, -101, 0]);
}
