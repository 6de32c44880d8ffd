//! Tests auth and SASL packets, and the IDs that an ACL may contain.

use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, JuteWriter, ReceiveResult, WAIT_TIMEOUT, encode_request, op};

use super::{assert_session_closes_silently, default_settings, start_server};

pub(crate) fn auth_packets() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let auth = |scheme: Option<&str>, data: Option<&[u8]>| {
        JuteWriter::new()
            .write_int(0)
            .write_buffer(scheme.map(str::as_bytes))
            .write_buffer(data)
    };
    for (scheme, data) in [
        (Some("world"), Some(&b"anyone"[..])),
        (Some("auth"), Some(b"")),
        (Some("super"), Some(b"super:secret")),
        (Some("sasl"), Some(b"x")),
        (Some("x509"), Some(b"x")),
        (Some("nosuch"), Some(b"x")),
        (Some(""), Some(b"x")),
        (None, Some(b"x")),
        (Some("digest"), None),
    ] {
        let mut client = Client::connect(server.address());
        let what = format!("auth {scheme:?} {data:?}");
        let xid = client.send(op::AUTH, &auth(scheme, data));
        let reply = client
            .receive_reply()
            .unwrap_or_else(|error| panic!("{what}: {error}"));
        assert_eq!(
            (reply.xid, reply.zxid, reply.error),
            (xid, 0, -115),
            "{what}"
        );
        assert_eq!(
            client.connection().receive_frame(WAIT_TIMEOUT),
            ReceiveResult::Closed,
            "{what}"
        );
    }
    let mut client = Client::connect(server.address());
    for (scheme, data) in [
        ("digest", Some(&b"user:pass"[..])),
        ("digest", Some(b"no colon")),
        ("digest", Some(b"")),
        ("digest", Some(b"\xff\xfe:\x00")),
        ("ip", Some(b"ignored")),
        ("ip", None),
    ] {
        let reply = client.call(op::AUTH, &auth(Some(scheme), data));
        assert_eq!((reply.zxid, reply.error), (0, 0), "auth {scheme} {data:?}");
    }
    // A truncated auth or SASL packet closes the connection without a response, and so does a SASL
    // packet with a null token.
    for (opcode, complete) in [
        (op::AUTH, auth(Some("digest"), Some(b"user:pass"))),
        (op::SASL, JuteWriter::new().write_buffer(Some(b"token"))),
    ] {
        for cut in 0..complete.0.len() {
            let bytes = encode_request(1, opcode, &JuteWriter::new().write_raw(&complete.0[..cut]));
            assert_session_closes_silently(
                &format!("{opcode} truncated at {cut}"),
                &server,
                &bytes,
            );
        }
    }
    let null_token = encode_request(1, op::SASL, &JuteWriter::new().write_buffer(None));
    assert_session_closes_silently("sasl with a null token", &server, &null_token);
    let mut client = Client::connect(server.address());
    let reply = client.call(op::SASL, &JuteWriter::new().write_buffer(Some(b"token")));
    assert_eq!(
        (reply.zxid, reply.error, &reply.body[..]),
        (0, 0, &[0xff; 4][..]),
        "SASL is not configured"
    );
    Ok(())
}

pub(crate) fn ids_in_acls() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut client = Client::connect(server.address());
    let mut check = |scheme: &str, id: &str, valid: bool| {
        let acl = [(31, scheme, id), (31, "world", "anyone")];
        let fields = JuteWriter::new()
            .write_string("/acl-")
            .write_buffer(Some(b""))
            .write_acl(&acl)
            .write_int(2);
        let expected = if valid { 0 } else { -114 };
        assert_eq!(
            client.call(op::CREATE, &fields).error,
            expected,
            "{scheme}:{id}"
        );
    };
    for (scheme, valid, invalid) in [
        ("world", &["anyone"][..], &["", "someone", "Anyone"][..]),
        ("super", &[], &["", "admin"]),
        ("auth", &[], &["", "anything"]),
        (
            "digest",
            &["u:h", ":h", "u:h:"],
            &["", "u", "u:", ":", "a:b:c"],
        ),
        (
            "ip",
            &[
                "1.2.3.4",
                "1.2.3.4/0",
                "1.2.3.4/32",
                "+1.02.3.4",
                "255.255.255.255",
                "::1",
                "fe80::1/64",
                "0:0:0:0:0:0:0:1",
                "2001:db8::/128",
            ],
            &[
                "",
                "1.2.3",
                "127.1",
                "1.2.3.256",
                "1.2.3.4/",
                "1.2.3.4/33",
                "1.2.3.4/-1",
                "::ffff:1.2.3.4",
                "localhost",
                "::1/129",
                "1.2.3.4.5",
            ],
        ),
        ("sasl", &[], &["user@REALM"]),
        ("x509", &[], &["CN=user"]),
        ("nosuch", &[], &["x"]),
    ] {
        valid.iter().for_each(|id| check(scheme, id, true));
        invalid.iter().for_each(|id| check(scheme, id, false));
    }
    let null = |fields: JuteWriter| {
        JuteWriter::new()
            .write_string("/null-")
            .write_buffer(Some(b""))
            .write_raw(&fields.0)
            .write_int(2)
    };
    for (what, acl, error) in [
        ("null list", JuteWriter::new().write_int(-1), -114),
        ("empty list", JuteWriter::new().write_int(0), -114),
        ("negative count", JuteWriter::new().write_int(-5), -114),
        (
            "null scheme",
            JuteWriter::new()
                .write_int(1)
                .write_int(31)
                .write_int(-1)
                .write_string("anyone"),
            -114,
        ),
        (
            "null id of world",
            JuteWriter::new()
                .write_int(1)
                .write_int(31)
                .write_string("world")
                .write_int(-1),
            -5,
        ),
    ] {
        assert_eq!(client.call(op::CREATE, &null(acl)).error, error, "{what}");
    }
    Ok(())
}
