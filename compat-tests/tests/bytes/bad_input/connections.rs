//! Tests frame length limits, connection limits and idle connections.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, Connection, JuteWriter, ReceiveResult, WAIT_TIMEOUT, create_request_body,
    encode_request, new_session_request, op,
};

use super::{
    assert_closes_silently, assert_session_closes_silently, default_settings, start_server,
};

/// The default `jute.maxbuffer`.
const MAX_FRAME_BYTES: usize = 0xf_ffff;

pub(crate) fn invalid_frame_length_closes_the_connection() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let over = i32::try_from(MAX_FRAME_BYTES + 1).expect("the value is in range");
    for length in [-1, -5, i32::MIN, over, i32::MAX, 0] {
        let bytes = JuteWriter::new().write_int(length).0;
        assert_closes_silently(&format!("length {length} first"), &server, &bytes);
        assert_session_closes_silently(&format!("length {length} later"), &server, &bytes);
    }
    for payload in 1..8 {
        let bytes = JuteWriter::new().write_raw(&vec![0; payload]).into_frame();
        assert_session_closes_silently(&format!("payload of {payload} bytes"), &server, &bytes);
    }
    // Four-letter words are recognized only before the handshake.
    for word in ["ruok", "srvr", "mntr", "stat"] {
        assert_session_closes_silently(word, &server, word.as_bytes());
    }

    let mut client = Client::connect(server.address());
    let overhead =
        encode_request(1, op::CREATE, &create_request_body("/longest", b"", 0)).len() - 4;
    let longest = vec![b'x'; MAX_FRAME_BYTES - overhead];
    assert_eq!(
        client.create("/longest", &longest, 0),
        "/longest",
        "a frame of the full length"
    );
    let (data, _) = client.get("/longest").expect("the znode exists");
    assert_eq!(data.map(|data| data.len()), Some(longest.len()));
    Ok(())
}

pub(crate) fn connections_over_the_limit_are_closed() -> Result<(), SkipReason> {
    let (_home, server) = start_server(|setup| setup.with_config("maxClientCnxns", "3"))?;
    // The startup probe's connection may still be counted.
    let mut clients = Vec::new();
    let mut over = None;
    for _ in 0..4 {
        // The server may reset the connection before `connect` returns.
        let Ok(mut connection) = Connection::open(server.address()) else {
            over = Some(ReceiveResult::Closed);
            continue;
        };
        connection.send(&new_session_request(10_000));
        match connection.receive_frame(WAIT_TIMEOUT) {
            ReceiveResult::Frame(_) => clients.push(connection),
            end => over = Some(end),
        }
    }
    assert_eq!(
        (clients.len(), over),
        (3, Some(ReceiveResult::Closed)),
        "the fourth connection from one address must be closed"
    );
    let elsewhere = std::net::Ipv4Addr::new(127, 0, 0, 2);
    let stream = compat_tests::wire::connect_from(elsewhere, server.address());
    let mut other = Connection::from_stream(stream.expect("another address"));
    other.send(&new_session_request(10_000));
    assert!(
        matches!(other.receive_frame(WAIT_TIMEOUT), ReceiveResult::Frame(_)),
        "another address"
    );
    clients.pop();
    let started = std::time::Instant::now();
    loop {
        // The server may reset a connection over the limit before `connect` returns.
        if let Ok(mut connection) = Connection::open(server.address()) {
            connection.send(&new_session_request(10_000));
            if let ReceiveResult::Frame(_) = connection.receive_frame(WAIT_TIMEOUT) {
                break;
            }
        }
        assert!(
            started.elapsed() < WAIT_TIMEOUT,
            "a closed connection did not free its slot"
        );
    }
    drop(server);

    let (_home, server) = start_server(|setup| setup.with_config("maxCnxns", "2"))?;
    // One after the other, because Apache counts a connection only some time after accepting it.
    let mut served = Vec::new();
    for _ in 0..4 {
        let Ok(mut connection) = Connection::open(server.address()) else {
            continue;
        };
        connection.send(&new_session_request(10_000));
        if let ReceiveResult::Frame(_) = connection.receive_frame(WAIT_TIMEOUT) {
            served.push(connection);
        }
    }
    assert_eq!(served.len(), 2, "two of four connections must be accepted");
    Ok(())
}

/// Checks that a connection closed by the server no longer counts as open, even if the client keeps
/// its side open.
pub(crate) fn half_closed_connections_are_not_counted() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut held = Vec::new();
    for _ in 0..5 {
        let mut stream = TcpStream::connect(server.address()).expect("connect to the server");
        stream
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("set the socket timeout");
        stream.write_all(b"stat").expect("write to the stream");
        let mut text = String::new();
        stream
            .read_to_string(&mut text)
            .expect("read from the stream");
        let connections = text.lines().filter(|line| line.starts_with(" /"));
        assert_eq!(
            connections.count(),
            1,
            "stat must list only its own connection: {text}"
        );
        held.push(stream);
    }
    Ok(())
}

pub(crate) fn connection_without_handshake_times_out() -> Result<(), SkipReason> {
    let (_home, server) =
        start_server(|setup| setup.with_property("zookeeper.nio.sessionlessCnxnTimeout", "1000"))?;
    let started = std::time::Instant::now();
    let handshake = new_session_request(10_000);
    // One client sends nothing, and another sends an incomplete handshake.
    let mut silent = Connection::open(server.address()).expect("connect to the server");
    let mut slow = Connection::open(server.address()).expect("connect to the server");
    slow.send(&handshake[..20]);
    let mut client = Client::connect(server.address());
    for connection in [&mut silent, &mut slow] {
        assert_eq!(
            connection.receive_frame(Duration::from_secs(10)),
            ReceiveResult::Closed
        );
    }
    assert!(
        started.elapsed() >= Duration::from_millis(900),
        "too soon: {:?}",
        started.elapsed()
    );
    client.call_expecting_success(
        op::EXISTS,
        &JuteWriter::new().write_string("/").write_bool(false),
    );
    Ok(())
}
