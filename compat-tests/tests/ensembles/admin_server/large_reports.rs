//! Tests that `wchc`, `wchp` and `dump` are built while they are read, on both ports.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::http::loopback_address;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL, op, request};
use serde_json::Value;

/// With these, each session's paths exceed the socket buffers.
const PATH_COUNT: usize = 2000;
const PATH_BYTES: usize = 4000;

pub(super) fn paused_readers_block_nobody_and_get_each_lasting_entry_once() -> Result<(), SkipReason>
{
    let (_home, server, port) = super::start_standalone()?;
    let [_staying, mut leaving] =
        ["stays", "leaves"].map(|name| own_and_watch(server.address(), name));
    let mut readers = Vec::new();
    for word in ["wchc", "wchp", "dump"] {
        readers.push(start_reading(server.address(), word));
        let request = format!("GET /commands/{word} HTTP/1.0\r\n\r\n");
        readers.push(start_reading(loopback_address(port.number()), &request));
    }

    leaving
        .try_call(request::close_session())
        .expect("close the session");
    wait_for("the removal of the watches", || {
        let summary = server.four_letter_word("wchs").expect("query the server");
        summary
            .contains(&format!("watches:{PATH_COUNT}\n"))
            .then_some(())
    });
    for (request, mut stream) in readers {
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("read the report");
        let number = |rest: &str| rest[..4].parse::<usize>().expect("a number");
        let mut staying = Vec::from_iter(text.split("/stays-").skip(1).map(number));
        staying.sort_unstable();
        assert!(staying.into_iter().eq(0..PATH_COUNT), "{request}");
        let left = text.matches("/leaves-").count();
        assert!(left < PATH_COUNT, "{request} was built in advance");
        if let Some((_, body)) = text.split_once("\r\n\r\n") {
            let json: Value = serde_json::from_str(body).expect("valid JSON");
            assert_eq!(json["error"], Value::Null);
        }
    }
    Ok(())
}

pub(super) fn half_closed_connection_gets_the_whole_report() -> Result<(), SkipReason> {
    let (_home, server, port) = super::start_standalone()?;
    let _session = own_and_watch(server.address(), "stays");
    let request = "GET /commands/watches HTTP/1.0\r\n\r\n";
    let (_, mut stream) = start_reading(loopback_address(port.number()), request);
    stream.shutdown(Shutdown::Write).expect("close one side");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("read the report");
    assert_eq!(text.matches("/stays-").count(), PATH_COUNT);
    Ok(())
}

pub(super) fn slow_reader_gets_the_whole_report() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("nio.sessionlessCnxnTimeout", "4000")
        .with_admin_port(&port)
        .with_config("admin.idleTimeout", "4000")
        .start()?;
    let _session = own_and_watch(server.address(), "stays");
    let http = "GET /commands/wchp HTTP/1.0\r\n\r\n";
    let mut readers = [
        (server.address(), "wchp"),
        (loopback_address(port.number()), http),
    ]
    .map(|(address, request)| (start_reading(address, request), String::new()));
    // Each reader takes 200 kB per second, for longer than the timeouts.
    for _ in 0..50 {
        for ((_, stream), text) in &mut readers {
            let mut part = stream.take(20_000);
            part.read_to_string(text).expect("read the report");
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    for ((request, mut stream), mut text) in readers {
        stream.read_to_string(&mut text).expect("read the report");
        assert_eq!(text.matches("/stays-").count(), PATH_COUNT, "{request}");
    }
    Ok(())
}

/// Opens a session that has many ephemeral znodes, and watches them.
fn own_and_watch(address: SocketAddr, name: &str) -> Client {
    let mut session = Client::try_connect(address, Duration::from_secs(40)).expect("connect");
    let padding = "x".repeat(PATH_BYTES);
    let requests = (0..PATH_COUNT).flat_map(|n| {
        let path = format!("/{name}-{n:04}{padding}");
        [
            request::create(&path, EPHEMERAL),
            request::read(op::EXISTS, &path, true),
        ]
    });
    session.pipeline(requests).expect("create the znodes");
    session
}

/// Sends a request, and waits until its response has begun.
fn start_reading(address: SocketAddr, request: &str) -> (String, TcpStream) {
    let mut stream = TcpStream::connect(address).expect("connect");
    stream
        .set_read_timeout(Some(Duration::from_secs(30)))
        .expect("set the timeout");
    stream
        .write_all(request.as_bytes())
        .expect("send the request");
    stream.peek(&mut [0]).expect("receive the first byte");
    (request.to_owned(), stream)
}
