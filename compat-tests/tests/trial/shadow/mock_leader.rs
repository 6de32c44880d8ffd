//! A leader that never times out, like Apache ZooKeeper during a snapshot transfer.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, wait_for};
use compat_tests::ports::ReservedPort;
use compat_tests::wire::{JuteWriter, op};

use super::super::write_file;

pub(super) const PING: i32 = 5;
const INFORM: i32 = 8;
pub(super) const NEW_LEADER: i32 = 10;
pub(super) const UP_TO_DATE: i32 = 12;
pub(super) const DIFF: i32 = 13;
pub(super) const SNAP: i32 = 15;
const LEADER_INFO: i32 = 17;

pub(super) struct MockLeader {
    listener: TcpListener,
    _election: ReservedPort,
}

impl MockLeader {
    /// Opens a quorum port, and writes a `zoo.cfg` for it into `dir`.
    pub(super) fn listen(dir: &Path) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
        listener
            .set_nonblocking(true)
            .expect("configure the socket");
        let (port, election) = (
            listener.local_addr().expect("get the address").port(),
            ReservedPort::reserve(),
        );
        fs::create_dir(dir.join("data")).expect("create the directory");
        write_file(dir.join("data/myid"), "1\n");
        write_file(
            dir.join("zoo.cfg"),
            &format!(
                "dataDir=data\ninitLimit=5\nsyncLimit=2\nstandaloneEnabled=false\nserver.1=127.0.0.1:{port}:{}\n",
                election.number()
            ),
        );
        Self {
            listener,
            _election: election,
        }
    }

    pub(super) fn accept(&self) -> TcpStream {
        let (stream, _) = wait_for("a connection", || self.listener.accept().ok());
        stream
            .set_read_timeout(Some(ENSEMBLE_TIMEOUT))
            .expect("configure the socket");
        stream
    }
}

/// Completes the handshake, and sends DIFF or SNAP.
pub(super) fn start_synchronization(learner: &mut TcpStream, first_packet: i32) {
    for reply in [LEADER_INFO, first_packet] {
        skip_packet(learner);
        send_packet(learner, reply);
    }
}

/// Returns a quorum packet with a zxid in epoch 1.
pub(super) fn encode_packet(packet_type: i32) -> Vec<u8> {
    let packet = JuteWriter::new().write_int(packet_type).write_long(1 << 32);
    packet.write_buffer(None).write_int(-1).into_frame()[4..].to_vec()
}

pub(super) fn send_packet(learner: &mut TcpStream, packet_type: i32) {
    learner
        .write_all(&encode_packet(packet_type))
        .expect("send the packet");
}

/// Sends a committed createSession transaction.
pub(super) fn send_transaction(learner: &mut TcpStream, zxid: i64) {
    let header = JuteWriter::new()
        .write_long(zxid)
        .write_int(0)
        .write_long(zxid)
        .write_long(0);
    let record = header.write_int(op::CREATE_SESSION).write_int(30_000);
    let packet = JuteWriter::new().write_int(INFORM).write_long(zxid);
    let packet = packet.write_buffer(Some(&record.0)).write_int(-1);
    learner.write_all(&packet.0).expect("send the packet");
}

/// Reads a quorum packet without authentication data.
pub(super) fn skip_packet(learner: &mut TcpStream) {
    let mut header = [[0; 4]; 4];
    learner
        .read_exact(header.as_flattened_mut())
        .expect("read the header");
    let length = usize::try_from(i32::from_be_bytes(header[3])).unwrap_or(0);
    learner
        .read_exact(&mut vec![0; length + 4])
        .expect("read the data");
}
