//! Tests which ConnectRequests are accepted and which are rejected.

use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, Connection, JuteReader, JuteWriter, ReceiveResult, WAIT_TIMEOUT, connect_request,
    create_request_body, encode_request, new_session_request, op,
};

use super::{assert_closes_silently, default_settings, start_server};

pub(crate) fn invalid_handshake_closes_the_connection_silently() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let complete = new_session_request(10_000);
    // The payload: 28 bytes, the password's length, the password, readOnly.
    for cut in 0..complete.len() - 4 - 1 {
        let bytes = JuteWriter::new()
            .write_raw(&complete[4..4 + cut])
            .into_frame();
        assert_closes_silently(&format!("handshake of {cut} bytes"), &server, &bytes);
    }
    let zxid_ahead = connect_request(0, &[0; 16], 10_000, 1 << 40);
    assert_closes_silently("client with a future zxid", &server, &zxid_ahead);
    for length in [-2, 17, 1 << 20, i32::MAX] {
        let bytes = JuteWriter::new()
            .write_int(0)
            .write_long(0)
            .write_int(10_000)
            .write_long(0)
            .write_int(length)
            .write_raw(&[0; 16]);
        assert_closes_silently(
            &format!("password length {length}"),
            &server,
            &bytes.into_frame(),
        );
    }
    // These are accepted: an old client, extra bytes, any password without a session.
    let fine = [
        JuteWriter::new().write_raw(&complete[4..complete.len() - 1]),
        JuteWriter::new()
            .write_raw(&complete[4..])
            .write_raw(b"more"),
        JuteWriter::new()
            .write_int(77)
            .write_long(0)
            .write_int(10_000)
            .write_long(0)
            .write_buffer(None)
            .write_bool(false),
        JuteWriter::new()
            .write_int(0)
            .write_long(0)
            .write_int(10_000)
            .write_long(0)
            .write_buffer(Some(b""))
            .write_bool(true),
        JuteWriter::new()
            .write_int(0)
            .write_long(0)
            .write_int(10_000)
            .write_long(0)
            .write_buffer(Some(&[7; 100]))
            .write_bool(false),
    ];
    for (index, fields) in fine.into_iter().enumerate() {
        let mut connection = Connection::open(server.address()).expect("connect to the server");
        connection.send(&fields.into_frame());
        let ReceiveResult::Frame(frame) = connection.receive_frame(WAIT_TIMEOUT) else {
            panic!("handshake {index} got no response");
        };
        let (length, read_only) = if index == 0 {
            (36, None)
        } else {
            (37, Some(0))
        };
        assert_eq!(frame.len(), length, "handshake {index}");
        assert_eq!(frame.get(36).copied(), read_only, "handshake {index}");
        let mut record = JuteReader(&frame);
        assert_eq!(
            (record.read_int(), record.read_int()),
            (0, 10_000),
            "handshake {index}"
        );
    }
    Ok(())
}

pub(crate) fn timeouts_are_clamped() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    for (asked, granted) in [
        (-5, 4000),
        (0, 4000),
        (1, 4000),
        (3999, 4000),
        (4000, 4000),
        (4001, 4001),
        (40_000, 40_000),
        (40_001, 40_000),
        (i32::MAX, 40_000),
    ] {
        let client = Client::open_session(server.address(), asked).expect("complete the handshake");
        assert_eq!(client.timeout_ms, granted, "asked for {asked}");
        let again = Client::resume_session(server.address(), client.session, 12_345)
            .expect("complete the handshake");
        assert_eq!(again.timeout_ms, 12_345, "renegotiated");
    }
    Ok(())
}

pub(crate) fn requests_pipelined_after_the_handshake_are_served() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut bytes = new_session_request(10_000);
    bytes.extend(encode_request(
        1,
        op::CREATE,
        &create_request_body("/early", b"", 0),
    ));
    bytes.extend(encode_request(
        2,
        op::EXISTS,
        &JuteWriter::new().write_string("/early").write_bool(false),
    ));
    let mut connection = Connection::open(server.address()).expect("connect to the server");
    connection.send(&bytes);
    assert!(
        matches!(connection.receive_frame(WAIT_TIMEOUT), ReceiveResult::Frame(frame) if frame.len() == 37)
    );
    for xid in [1, 2] {
        let ReceiveResult::Frame(frame) = connection.receive_frame(WAIT_TIMEOUT) else {
            panic!("request {xid} got no response");
        };
        let mut record = JuteReader(&frame);
        assert_eq!(
            (record.read_int(), record.read_long() > 0, record.read_int()),
            (xid, true, 0)
        );
    }
    Ok(())
}

pub(crate) fn invalid_session_is_rejected_and_disconnected() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let refused = |what: &str, session: i64, password: &[u8]| {
        let mut connection = Connection::open(server.address()).expect("connect to the server");
        connection.send(&connect_request(session, password, 10_000, 0));
        let ReceiveResult::Frame(frame) = connection.receive_frame(WAIT_TIMEOUT) else {
            panic!("{what}: no response");
        };
        let nothing = JuteWriter::new()
            .write_int(0)
            .write_int(0)
            .write_long(0)
            .write_buffer(Some(&[0; 16]))
            .write_bool(false);
        assert_eq!(frame, nothing.0, "{what}");
        assert_eq!(
            connection.receive_frame(WAIT_TIMEOUT),
            ReceiveResult::Closed,
            "{what}"
        );
    };
    let mut client = Client::connect(server.address());
    client.create("/mine", b"", 1);
    let session = client.session;
    let good = compat_tests::wire::session_password(session);
    refused("wrong password", session, &[7; 16]);
    assert_eq!(
        client.connection().receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed,
        "the old connection must be closed anyway"
    );
    refused("short password", session, &good[..15]);
    refused("no password", session, b"");
    let unknown = session + 1_000_000;
    refused(
        "unknown session",
        unknown,
        &compat_tests::wire::session_password(unknown),
    );
    refused(
        "negative session",
        -5,
        &compat_tests::wire::session_password(-5),
    );
    let client =
        Client::resume_session(server.address(), session, 10_000).expect("complete the handshake");
    assert_eq!(client.session, session, "the session itself is untouched");
    client.close();
    refused("closed session", session, &good);
    Ok(())
}
