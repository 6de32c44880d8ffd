//! Runs the load generator against the floor server.

use std::io::Write as _;
use std::thread;
use std::time::Duration;

use ox_proto::PacketType;

use super::*;
use crate::connection::{Connection, RESPONSE_TIMEOUT, Session};
use crate::pool::{ConnectionPool, Endpoints};
use crate::template::RequestTemplate;
use crate::{load, sessions};

/// Starts a floor server with TLS, and returns a pool of connections to it.
fn connect(dir: &Path, connections: usize) -> ConnectionPool {
    let key_store = dir.join("server.pem");
    let client = tls::create_key_store(&key_store).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = Endpoints {
        addresses: vec![listener.local_addr().unwrap()],
        tls: Some(client),
    };
    let dirs = DataDirs::open(dir, dir, true).unwrap();
    thread::spawn(move || {
        let floor = Floor {
            mode: "standalone",
            log: TxnLog::create(&dirs, LogConfig::default()),
            tls: Some(tls::load_server_config(&key_store).unwrap()),
        };
        serve(IoBackend::Epoll, &listener, floor)
    });
    ConnectionPool::open(&endpoints, connections).unwrap()
}

#[test]
fn every_operation_is_counted_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut pool = connect(dir.path(), 3);
    let storm = sessions::run_reconnect_storm(&mut pool).unwrap();
    assert_eq!(storm.operations(), 3);
    // The responses to one batch span several TLS records.
    let get = RequestTemplate::read(OpCode::GetData, LARGE_ZNODES.path, 0);
    let mut left = 0..100;
    let result = load::run_closed_loop(&mut pool, 8, Duration::MAX, |_, out| {
        if left.next().is_some() {
            get.write(|| 0, out);
        }
    });
    assert_eq!(result.unwrap().operations(), 100);
    pool.close().unwrap();
}

#[test]
fn fixed_rate_latency_starts_at_the_intended_send_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut pool = connect(dir.path(), 2);
    let get = RequestTemplate::read(OpCode::GetData, "/", 0);
    let mut stall = Some(Duration::from_millis(300));
    let is_done = |due| {
        thread::sleep(stall.take().unwrap_or_default());
        Duration::from_millis(100) <= due
    };
    let result = load::run_fixed_rate(&mut pool, 100, is_done, |_, out| get.write(|| 0, out));
    let result = result.unwrap();
    assert_eq!(result.operations(), 10);
    // The last request was due at 90 ms, and none was sent before 300 ms.
    assert!(result.quantile(0.0) >= 200_000.0);
}

fn replica(dir: &Path, id: i32) -> Replica {
    let dir = dir.join(id.to_string());
    let dirs = DataDirs::open(&dir, &dir, true).unwrap();
    Replica::new(id, TxnLog::create(&dirs, LogConfig::default()))
}

/// Delivers the packets of member `from` to its peers, and returns their types.
fn deliver(members: &mut [Replica; 3], from: usize) -> Vec<PacketType> {
    let (packets, mut kinds) = (std::mem::take(&mut members[from].outbox), Vec::new());
    let is_leader = members[from].is_leader();
    for peer in members
        .iter_mut()
        .filter(|peer| peer.is_leader() != is_leader)
    {
        let delivered = link::drain_packets(&mut packets.clone(), |packet| {
            kinds.push(packet.kind);
            peer.on_packet(packet)
        });
        delivered.unwrap();
    }
    kinds
}

#[test]
fn write_through_a_follower_takes_seven_packets() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = [1, 2, 3].map(|id| replica(dir.path(), id));
    members[0].submit(b"write").unwrap();
    assert_eq!(deliver(&mut members, 0), [PacketType::Request]);
    members[2].sync().unwrap();
    assert_eq!(deliver(&mut members, 2), [PacketType::Proposal; 2]);
    for follower in 0..2 {
        assert_eq!(deliver(&mut members, follower), []);
        members[follower].sync().unwrap();
        assert_eq!(deliver(&mut members, follower), [PacketType::Ack]);
    }
    assert_eq!(members[0].committed, 0);
    assert_eq!(deliver(&mut members, 2), [PacketType::Commit; 2]);
    assert_eq!(members.map(|member| member.committed), [1, 0, 0]);
}

#[test]
fn leader_holds_the_reply_until_a_follower_acknowledges() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut follower = TcpStream::connect(address).unwrap();
    let (peer, leader) = (listener.accept().unwrap().0, replica(dir.path(), 3));
    thread::spawn(move || member::run_event_loop(&listener, leader, vec![peer]));
    // Opening a session is a write.
    let client = Connection::open(address, None, Session::NEW).unwrap();
    follower.peek(&mut [0]).unwrap();
    // This response follows everything that the leader does for the proposal.
    ox_launch::send_four_letter_word(address, "srvr", RESPONSE_TIMEOUT).unwrap();
    assert_eq!(rustix::io::ioctl_fionread(&client.stream), Ok(0));
    let mut ack = Vec::new();
    link::Packet::without_data(PacketType::Ack, Zxid(1)).write(&mut ack);
    follower.write_all(&ack).unwrap();
    client
        .stream
        .set_read_timeout(Some(RESPONSE_TIMEOUT))
        .unwrap();
    assert_eq!(client.stream.peek(&mut [0]).unwrap(), 1);
}
