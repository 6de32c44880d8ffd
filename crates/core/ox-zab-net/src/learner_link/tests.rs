mod accepting;
mod dialing;
#[cfg(target_os = "linux")]
mod overtaking;
mod timing;

use std::io;
use std::time::Duration;

use ox_jute::Jute;
use ox_net::AddressFamilies;
use ox_proto::{Endpoint, LearnerInfo, PacketType, QuorumPacket, ServerId, Zxid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::*;

/// The timeout for every wait in these tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

const MAX_PACKET_LENGTH: usize = 100_000;

fn test_link_settings() -> LinkSettings {
    LinkSettings {
        families: AddressFamilies::Both,
        read_timeout: TEST_TIMEOUT,
        max_length: MAX_PACKET_LENGTH,
        max_queued_bytes: 256 << 20,
        connect_budget: 100 * TEST_TIMEOUT,
        connect_pause: Duration::from_millis(1),
        sasl: None,
        tls: None,
    }
}

async fn with_test_timeout<T>(future: impl Future<Output = T>) -> T {
    timeout(TEST_TIMEOUT, future).await.expect("timed out")
}

fn create_transport(
    settings: LinkSettings,
) -> (LearnerTransport<LinkEvent>, mpsc::Receiver<LinkEvent>) {
    let (events, received) = mpsc::channel(1);
    (LearnerTransport::new(settings, events), received)
}

fn loopback_endpoint(port: u16) -> Endpoint {
    Endpoint::new("127.0.0.1", port)
}

/// Starts a leader's transport that accepts learners, and returns it with its event receiver and
/// port.
async fn start_leader_transport(
    settings: LinkSettings,
) -> (LearnerTransport<LinkEvent>, mpsc::Receiver<LinkEvent>, u16) {
    let listener = LearnerListener::bind(&[loopback_endpoint(0)], AddressFamilies::Both, 1)
        .await
        .unwrap();
    let port = listener.local_addresses()[0].port();
    let (mesh, events) = create_transport(settings);
    mesh.accept_learners(listener);
    (mesh, events, port)
}

fn follower_info() -> QuorumPacket {
    let info = LearnerInfo {
        server: ServerId(3),
        protocol_version: LearnerInfo::PROTOCOL_VERSION,
        config_version: 0,
    };
    QuorumPacket::with_data(PacketType::FollowerInfo, Zxid::ZERO, info.to_bytes())
}

fn encode_packet(packet: &QuorumPacket) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.encode(&mut bytes);
    bytes
}

/// Connects a fake learner, and returns its TCP stream and the leader's end of the connection.
async fn connect_fake_learner(
    port: u16,
    events: &mut mpsc::Receiver<LinkEvent>,
) -> (TcpStream, QuorumLink) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream
        .write_all(&encode_packet(&follower_info()))
        .await
        .unwrap();
    let link = expect_accepted_event(events, stream.local_addr().unwrap()).await;
    assert_eq!(
        receive_packets(events, link.id(), 1).await,
        [follower_info()]
    );
    (stream, link)
}

async fn next_link_event(events: &mut mpsc::Receiver<LinkEvent>) -> LinkEvent {
    with_test_timeout(events.recv()).await.expect("an event")
}

async fn expect_accepted_event(
    events: &mut mpsc::Receiver<LinkEvent>,
    address: std::net::SocketAddr,
) -> QuorumLink {
    match next_link_event(events).await {
        LinkEvent::Accepted { link, from, port } => {
            assert_eq!((from, port), (address, LearnerPortKind::Quorum));
            link
        }
        other => panic!("{other:?}"),
    }
}

/// Receives packets until at least `min_count` have arrived, and returns them.
async fn receive_packets(
    events: &mut mpsc::Receiver<LinkEvent>,
    link_id: LinkId,
    min_count: usize,
) -> Vec<QuorumPacket> {
    let mut all = Vec::new();
    while all.len() < min_count {
        match next_link_event(events).await {
            LinkEvent::Packets { link, packets } => {
                assert_eq!(link, link_id);
                assert!(!packets.is_empty());
                all.extend(packets);
            }
            LinkEvent::Receiving { .. } | LinkEvent::Sending { .. } => {}
            other => panic!("{other:?}"),
        }
    }
    all
}

async fn expect_close_event(
    events: &mut mpsc::Receiver<LinkEvent>,
    link_id: LinkId,
) -> CloseReason {
    match next_link_event(events).await {
        LinkEvent::Closed { link, reason } => {
            assert_eq!(link, link_id);
            reason
        }
        other => panic!("{other:?}"),
    }
}

async fn read_exactly(stream: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    with_test_timeout(stream.read_exact(&mut bytes))
        .await
        .unwrap();
    bytes
}

/// Discards incoming data until the peer closes the connection.
async fn expect_closed(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    match with_test_timeout(stream.read_to_end(&mut rest)).await {
        Ok(_) => {}
        Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
    }
}

/// A test data source that yields the given chunks in reverse order, and optionally fails
/// afterwards.
struct ChunkSource {
    left: Vec<Vec<u8>>,
    failing: bool,
}

impl Source for ChunkSource {
    fn read_next_chunk(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        match self.left.pop() {
            Some(chunk) => {
                out.extend_from_slice(&chunk);
                Ok(true)
            }
            None if self.failing => Err(io::Error::other("no more")),
            None => Ok(false),
        }
    }
}
