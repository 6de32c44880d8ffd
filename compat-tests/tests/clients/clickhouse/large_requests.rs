//! Tests requests and responses that exceed `jute.maxbuffer`, with a minimal client.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::thread;
use std::time::Duration;

use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    BAD_ARGUMENTS, JuteWriter, create_request_body, multi_body, op, read_body, set_data_body,
};

use super::handshakes::ExtendedClient;
use super::{COMPRESSED, COMPRESSED_XID_64, EXTENSIONS_KEY, XID_64};

const MULTI_HEADER_BYTES: usize = 9;

fn start_server(home: &Path, max_read_bytes: usize) -> Result<Server, SkipReason> {
    server_setup(home, max_read_bytes).start()
}

fn server_setup(home: &Path, max_read_bytes: usize) -> ServerSetup {
    ServerSetup::new(ServerKind::Oxkeeper, home)
        .with_config(EXTENSIONS_KEY, "true")
        .with_config("clickhouse.maxReadBytes", &max_read_bytes.to_string())
        .with_config("maxSessionTimeout", "600000")
}

/// Returns the body of a multi or a multiRead whose operations all have the same opcode.
pub(crate) fn uniform_multi_body(opcode: i32, ops: impl Iterator<Item = JuteWriter>) -> JuteWriter {
    multi_body(ops.map(|body| (opcode, body)))
}

/// Returns a multiRead that reads `/large` `reads` times, and is padded to `megabytes`.
fn padded_multi_read(reads: usize, megabytes: usize) -> JuteWriter {
    let missing = format!("/{}", "x".repeat(10_000));
    let paths = [vec!["/large"; reads], vec![&missing; megabytes * 100]].concat();
    uniform_multi_body(
        op::GET_DATA,
        paths.iter().map(|path| read_body(path, false)),
    )
}

fn create_large_znode(client: &mut ExtendedClient) {
    client.send(
        1,
        op::CREATE,
        &create_request_body("/large", &vec![0; 1_000_000], 0),
    );
    client.receive(1);
}

/// Each request exceeds the memory limit for all clients, and so do the responses together.
pub(crate) fn large_reads_are_served_concurrently() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), 300_000_000)?;
    create_large_znode(&mut ExtendedClient::connect(&server, XID_64));
    let request = padded_multi_read(70, 70);
    thread::scope(|scope| {
        for protocol in [XID_64, COMPRESSED_XID_64] {
            let (mut client, request) = (ExtendedClient::connect(&server, protocol), &request);
            // One client waits while a debug build serves the other.
            let timeout = Some(Duration::from_secs(300));
            client
                .stream
                .set_read_timeout(timeout)
                .expect("set the timeout");
            scope.spawn(move || {
                client.send(1, op::MULTI_READ, request);
                let expected = 70 * (4 + 1_000_000 + 68) + (70 + 7000 + 1) * MULTI_HEADER_BYTES;
                assert_eq!(client.receive(1).len(), expected);
            });
        }
    });
    Ok(())
}

/// Each read visits one znode many times, while another client keeps changing it.
pub(crate) fn large_read_is_atomic_under_writes() -> Result<(), SkipReason> {
    const RESULT_BYTES: usize = MULTI_HEADER_BYTES + 68;
    /// The offset of `mzxid` in the result of an exists.
    const MZXID: usize = MULTI_HEADER_BYTES + 8;
    const OPS: usize = 30_000;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), 64 << 20)?;
    let mut writer = ExtendedClient::connect(&server, XID_64);
    let mut reader = ExtendedClient::connect(&server, XID_64);
    writer.send(1, op::CREATE, &create_request_body("/a", b"", 0));
    writer.receive(1);
    let set = set_data_body("/a", b"x", -1);
    let request = uniform_multi_body(op::EXISTS, (0..OPS).map(|_| read_body("/a", false)));
    thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let mut versions = BTreeSet::new();
            while versions.len() < 5 {
                reader.send(1, op::MULTI_READ, &request);
                let body = reader.receive(1);
                let first = &body[..RESULT_BYTES];
                let mut results = body.chunks(RESULT_BYTES).take(OPS);
                assert!(results.all(|result| result == first));
                versions.insert(first[MZXID..MZXID + 8].to_vec());
            }
        });
        while !reading.is_finished() {
            writer.send(2, op::SET_DATA, &set);
            writer.receive(2);
        }
    });
    Ok(())
}

pub(crate) fn refusals_name_the_key_and_keep_the_session() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), 8_000_000)?;
    let mut client = ExtendedClient::connect(&server, COMPRESSED);
    create_large_znode(&mut client);
    let write = create_request_body("/larger", &vec![0; 3_000_000], 0);
    for (opcode, body, message) in [
        (op::CREATE, write, "too large. Raise jute.maxbuffer"),
        (
            op::MULTI_READ,
            padded_multi_read(0, 2),
            "request is too large. Raise clickhouse.maxReadBytes",
        ),
        (
            op::MULTI_READ,
            uniform_multi_body(op::EXISTS, (0..80_000).map(|_| read_body("/q", true))),
            "too many operations. Raise clickhouse.maxReadBytes",
        ),
        (
            op::MULTI_READ,
            padded_multi_read(9, 0),
            "response is too large. Raise clickhouse.maxReadBytes",
        ),
    ] {
        client.send(2, opcode, &body);
        client.receive_with_error(2, BAD_ARGUMENTS);
        server.wait_for_log(message);
        client.send(3, op::MULTI_READ, &padded_multi_read(7, 1));
        client.receive(3);
    }
    for _ in 0..20 {
        client.send(4, op::MULTI_READ, &padded_multi_read(9, 0));
        client.receive_with_error(4, BAD_ARGUMENTS);
    }
    assert!(server.read_log().matches("response is too large").count() < 10);
    // The most watches that fit into `jute.maxbuffer`, and more operations without watches.
    for (count, watch) in [(69_000, true), (100_000, false)] {
        let request = uniform_multi_body(op::EXISTS, (0..count).map(|_| read_body("/", watch)));
        client.send(5, op::MULTI_READ, &request);
        client.receive(5);
    }
    Ok(())
}

pub(crate) fn stalled_large_read_blocks_no_other_client() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), 1 << 30)?;
    let header = JuteWriter::new().write_int(256 << 20).write_long(1);
    // This exceeds the socket buffers, so the server has admitted the request when the write returns.
    let start = header
        .write_int(op::MULTI_READ)
        .write_raw(&vec![0; 50 << 20]);
    let stall = || {
        let mut stalled = ExtendedClient::connect(&server, XID_64);
        stalled.stream.write_all(&start.0).expect("send");
        stalled
    };
    let first = stall();

    let mut client = ExtendedClient::connect(&server, COMPRESSED);
    create_large_znode(&mut client);
    client.send(2, op::GET_DATA, &read_body("/large", false));
    client.receive(2);
    client.send(3, op::MULTI_READ, &padded_multi_read(1, 2));
    client.receive(3);
    assert!(!server.read_log().contains("(output_limit)"));

    // Two reservations fill the account, and single bytes do not keep them.
    for mut stalled in [first, stall()] {
        thread::spawn(move || {
            while stalled.stream.write_all(&[0]).is_ok() {
                thread::sleep(Duration::from_millis(500));
            }
        });
    }
    client.send(4, op::MULTI_READ, &padded_multi_read(1, 2));
    client.receive(4);
    server.wait_for_log("a large request has stalled");
    Ok(())
}

/// Each response exceeds the memory limit for all other clients.
pub(crate) fn unread_large_reads_are_bounded_and_block_no_bystander() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    // With this memory, the account for large reads has its lowest limit.
    let cgroup = MockCgroup::new(2048)?;
    let server = cgroup
        .confine(server_setup(home.path(), 141_000_000))
        .start()?;
    let mut bystander = ExtendedClient::connect(&server, XID_64);
    create_large_znode(&mut bystander);
    let start_read = || {
        let mut reader = ExtendedClient::connect(&server, XID_64);
        let timeout = Some(Duration::from_secs(60));
        (reader.stream.set_read_timeout(timeout)).expect("set the timeout");
        reader.send(1, op::MULTI_READ, &padded_multi_read(140, 0));
        reader.stream.read_exact(&mut [0; 4]).expect("a response");
        reader
    };
    let mut readers = vec![start_read()];
    bystander.send(2, op::GET_DATA, &read_body("/large", false));
    bystander.receive(2);
    bystander.send(
        3,
        op::CREATE,
        &create_request_body("/b", &vec![0; 200_000], 0),
    );
    bystander.receive(3);
    bystander.send(4, op::MULTI_READ, &padded_multi_read(3, 0));
    bystander.receive(4);
    assert!(!server.read_log().contains("(output_limit)"));
    // The fourth response has no room until a reader is disconnected.
    readers.extend([start_read(), start_read(), start_read()]);
    server.wait_for_log("the client has stopped reading");
    drop(readers);
    Ok(())
}

/// The client receives a response for longer than its session timeout.
pub(crate) fn long_transfer_of_a_large_read_keeps_the_session() -> Result<(), SkipReason> {
    const READS: usize = 100;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config(EXTENSIONS_KEY, "true")
        .with_config("clickhouse.maxReadBytes", "200000000")
        .with_config("maxSessionTimeout", "6000")
        .start()?;
    let mut client = ExtendedClient::connect(&server, XID_64);
    create_large_znode(&mut client);
    client.send(2, op::MULTI_READ, &padded_multi_read(READS, 0));
    let mut result = vec![0; MULTI_HEADER_BYTES + 4 + 1_000_000 + 68];
    for _ in 0..READS {
        // This limits the rate, as a slow network does.
        thread::sleep(Duration::from_millis(100));
        client.stream.read_exact(&mut result).expect("a response");
    }
    let mut rest = [0; 24 + MULTI_HEADER_BYTES];
    client.stream.read_exact(&mut rest).expect("a response");
    client.send(3, op::GET_DATA, &read_body("/", false));
    client.receive(3);
    Ok(())
}
