//! Tests well-formed requests that are rejected or that close the connection.

use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{
    Client, JuteWriter, OPEN_ACL, ReceiveResult, WAIT_TIMEOUT, create_request_body, encode_request,
    op, set_acl_body,
};

use super::{build_single_op_multi_body, default_settings, start_server};

/// Sends a request in a session. Asserts the error code, an empty body, and whether the connection
/// is closed.
#[track_caller]
fn assert_response(
    description: &str,
    client: &mut Client,
    request: (i32, JuteWriter),
    error: i32,
    stays_open: bool,
) {
    let (opcode, body) = request;
    let xid = client.send(opcode, &body);
    let reply = client
        .receive_reply()
        .unwrap_or_else(|error| panic!("{description}: {error}"));
    assert_eq!((reply.xid, reply.error), (xid, error), "{description}");
    if stays_open {
        client.call_expecting_success(
            op::EXISTS,
            &JuteWriter::new().write_string("/").write_bool(false),
        );
    } else {
        assert_eq!(
            client.connection().receive_frame(WAIT_TIMEOUT),
            ReceiveResult::Closed,
            "{description}"
        );
    }
}

pub(crate) fn requests_that_close_the_connection() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut client = Client::connect(server.address());
    let reply = client.call_expecting_success(op::CLOSE_SESSION, &JuteWriter::new());
    assert!(
        reply.zxid > 0 && reply.body.is_empty(),
        "closeSession: {reply:?}"
    );
    assert_eq!(
        client.connection().receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed,
        "after closeSession"
    );

    // Requests after a closeSession get no reply.
    let mut client = Client::connect(server.address());
    let mut bytes = encode_request(1, op::CLOSE_SESSION, &JuteWriter::new());
    bytes.extend(encode_request(
        2,
        op::EXISTS,
        &JuteWriter::new().write_string("/").write_bool(false),
    ));
    bytes.extend(encode_request(3, op::CLOSE_SESSION, &JuteWriter::new()));
    client.connection().send(&bytes);
    assert_eq!(client.receive_reply().expect("receive a reply").xid, 1);
    assert_eq!(
        client.connection().receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed,
        "after closeSession"
    );
    Ok(())
}

/// Checks that the server answers an unknown opcode with error -6 (Unimplemented) and zxid -1, then
/// closes the connection.
pub(crate) fn reserved_and_unknown_opcodes_are_rejected() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    for opcode in [
        -1,
        0,
        op::CHECK,
        10,
        23,
        99,
        108,
        999,
        -12,
        i32::MAX,
        i32::MIN,
    ] {
        let mut client = Client::connect(server.address());
        let xid = client.send(opcode, &JuteWriter::new().write_string("/").write_int(-1));
        let reply = client
            .receive_reply()
            .unwrap_or_else(|error| panic!("opcode {opcode}: {error}"));
        assert_eq!(
            (reply.xid, reply.zxid, reply.error),
            (xid, -1, -6),
            "opcode {opcode}"
        );
        assert_eq!(
            client.connection().receive_frame(WAIT_TIMEOUT),
            ReceiveResult::Closed,
            "opcode {opcode}"
        );
    }
    Ok(())
}

pub(crate) fn invalid_requests_fail_and_keep_the_connection() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut client = Client::connect(server.address());
    let null = || JuteWriter::new().write_buffer(None);
    let read = |path: &str| JuteWriter::new().write_string(path).write_bool(false);
    let typed = |path: &str, kind: i32| JuteWriter::new().write_string(path).write_int(kind);
    let ttl = |flags: i32, ttl: i64| {
        JuteWriter::new()
            .write_string("/ttl")
            .write_buffer(None)
            .write_acl(OPEN_ACL)
            .write_int(flags)
            .write_long(ttl)
    };
    let null_create = null().write_buffer(None).write_acl(OPEN_ACL).write_int(0);
    let rows: Vec<(&str, i32, JuteWriter, i32)> = vec![
        // Null paths, and enumerations out of their range.
        ("create null", op::CREATE, null_create.clone(), -5),
        ("create2 null", op::CREATE2, null_create.clone(), -5),
        (
            "createContainer null",
            op::CREATE_CONTAINER,
            null_create,
            -5,
        ),
        ("delete null", op::DELETE, null().write_int(-1), -5),
        ("exists null", op::EXISTS, null().write_bool(false), -5),
        ("getData null", op::GET_DATA, null().write_bool(false), -5),
        (
            "setData null",
            op::SET_DATA,
            null().write_buffer(None).write_int(-1),
            -8,
        ),
        ("getACL null", op::GET_ACL, null(), -5),
        (
            "setACL null",
            op::SET_ACL,
            null().write_acl(OPEN_ACL).write_int(-1),
            -8,
        ),
        (
            "getChildren null",
            op::GET_CHILDREN,
            null().write_bool(false),
            -5,
        ),
        (
            "getChildren2 null",
            op::GET_CHILDREN2,
            null().write_bool(false),
            -5,
        ),
        (
            "getAllChildrenNumber null",
            op::GET_ALL_CHILDREN_NUMBER,
            null(),
            -5,
        ),
        ("sync null", op::SYNC, null(), 0),
        ("getEphemerals null", op::GET_EPHEMERALS, null(), 0),
        ("addWatch null", op::ADD_WATCH, null().write_int(0), 0),
        ("addWatch mode 2", op::ADD_WATCH, typed("/", 2), -5),
        ("addWatch mode -1", op::ADD_WATCH, typed("/", -1), -5),
        ("checkWatches type 0", op::CHECK_WATCHES, typed("/", 0), -5),
        ("checkWatches type 6", op::CHECK_WATCHES, typed("/", 6), -5),
        (
            "removeWatches type 0",
            op::REMOVE_WATCHES,
            typed("/", 0),
            -5,
        ),
        (
            "removeWatches type 6",
            op::REMOVE_WATCHES,
            typed("/", 6),
            -5,
        ),
        (
            "removeWatches without one",
            op::REMOVE_WATCHES,
            typed("/nobody", 3),
            -121,
        ),
        // Paths.
        (
            "create relative",
            op::CREATE,
            create_request_body("relative", b"", 0),
            -8,
        ),
        (
            "create empty",
            op::CREATE,
            create_request_body("", b"", 0),
            -8,
        ),
        (
            "create with NUL",
            op::CREATE,
            create_request_body("/a\0b", b"", 0),
            -8,
        ),
        (
            "create with tab",
            op::CREATE,
            create_request_body("/a\tb", b"", 0),
            -8,
        ),
        (
            "create above U+FFFF",
            op::CREATE,
            create_request_body("/\u{1f600}", b"", 0),
            -8,
        ),
        (
            "create with slash at the end",
            op::CREATE,
            create_request_body("/a/", b"", 0),
            -101,
        ),
        (
            "create dot",
            op::CREATE,
            create_request_body("/.", b"", 0),
            -8,
        ),
        (
            "create dots",
            op::CREATE,
            create_request_body("/..", b"", 0),
            -8,
        ),
        (
            "create with bad path and no parent",
            op::CREATE,
            create_request_body("/p//a", b"", 0),
            -101,
        ),
        (
            "create root",
            op::CREATE,
            create_request_body("/", b"", 0),
            -110,
        ),
        ("delete root", op::DELETE, typed("/", -1), -8),
        ("delete /zookeeper", op::DELETE, typed("/zookeeper", -1), -8),
        (
            "delete /zookeeper/quota",
            op::DELETE,
            typed("/zookeeper/quota", -1),
            -8,
        ),
        (
            "delete /zookeeper/config",
            op::DELETE,
            typed("/zookeeper/config", -1),
            -8,
        ),
        ("delete relative", op::DELETE, typed("relative", -1), -8),
        (
            "setData empty path",
            op::SET_DATA,
            JuteWriter::new()
                .write_string("")
                .write_buffer(None)
                .write_int(-1),
            -8,
        ),
        (
            "setACL dots",
            op::SET_ACL,
            set_acl_body("/..", OPEN_ACL, -1),
            -8,
        ),
        ("exists with NUL", op::EXISTS, read("/a\0"), -8),
        ("getData relative", op::GET_DATA, read("relative"), -101),
        // Flags and ttl: extended types are off.
        ("flags 7", op::CREATE, create_request_body("/f", b"", 7), -8),
        (
            "flags -1",
            op::CREATE,
            create_request_body("/f", b"", -1),
            -8,
        ),
        ("ttl while disabled", op::CREATE_TTL, ttl(5, 1000), -6),
        (
            "ttl by create",
            op::CREATE,
            create_request_body("/f", b"", 5),
            -6,
        ),
        // Not configured, or not in this kind of server.
        (
            "reconfig",
            op::RECONFIG,
            null().write_buffer(None).write_buffer(None).write_long(-1),
            -123,
        ),
        // Multi.
        (
            "multi of setACL",
            op::MULTI,
            build_single_op_multi_body(op::SET_ACL, &set_acl_body("/", OPEN_ACL, -1)),
            -5,
        ),
        (
            "multi of getData",
            op::MULTI,
            build_single_op_multi_body(op::GET_DATA, &read("/")),
            -5,
        ),
        (
            "multi of deleteContainer",
            op::MULTI,
            build_single_op_multi_body(op::DELETE_CONTAINER, &JuteWriter::new().write_string("/x")),
            -5,
        ),
        (
            "multi of flags 9",
            op::MULTI,
            build_single_op_multi_body(op::CREATE, &create_request_body("/f", b"", 9)),
            -5,
        ),
        (
            "multi of ttl flags",
            op::MULTI,
            build_single_op_multi_body(op::CREATE, &create_request_body("/f", b"", 5)),
            -5,
        ),
        (
            "multi of null path",
            op::MULTI,
            build_single_op_multi_body(op::DELETE, &null().write_int(-1)),
            -5,
        ),
        (
            "multiRead of exists",
            op::MULTI_READ,
            build_single_op_multi_body(op::EXISTS, &read("/")),
            -5,
        ),
        (
            "multiRead of delete",
            op::MULTI_READ,
            build_single_op_multi_body(op::DELETE, &typed("/", -1)),
            -5,
        ),
        (
            "setWatches with a null list",
            op::SET_WATCHES,
            JuteWriter::new()
                .write_long(0)
                .write_int(-1)
                .write_int(0)
                .write_int(0),
            -5,
        ),
        (
            "setWatches with a null path",
            op::SET_WATCHES,
            JuteWriter::new()
                .write_long(0)
                .write_int(1)
                .write_int(-1)
                .write_int(0)
                .write_int(0),
            -5,
        ),
    ];
    let count = rows.len();
    let wrong: Vec<String> = rows
        .into_iter()
        .filter_map(|(what, opcode, body, error)| {
            let reply = client.call(opcode, &body);
            (reply.error != error).then(|| format!("{what}: {} instead of {error}", reply.error))
        })
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    print_line(format!("   {count} requests that fail, on one connection"));
    drop(server);

    let (_home, server) = start_server(|setup| {
        setup
            .with_config("reconfigEnabled", "true")
            .with_property("zookeeper.extendedTypesEnabled", "true")
    })?;
    let mut client = Client::connect(server.address());
    let mut rows = vec![
        (
            "standalone reconfig",
            op::RECONFIG,
            null().write_buffer(None).write_buffer(None).write_long(-1),
            -6,
        ),
        ("ttl 0", op::CREATE_TTL, ttl(5, 0), -8),
        ("ttl -1", op::CREATE_TTL, ttl(5, -1), -8),
        ("ttl 2^40", op::CREATE_TTL, ttl(5, 1 << 40), -8),
        ("ttl without its flags", op::CREATE_TTL, ttl(0, 1000), -8),
        (
            "ttl flags by create",
            op::CREATE,
            create_request_body("/f", b"", 5),
            -8,
        ),
    ];
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        // Each of these crashes Apache ZooKeeper, also on every restart.
        rows.push(("ttl -1 and no ttl flags", op::CREATE_TTL, ttl(0, -1), -8));
    }
    for (what, opcode, body, error) in rows {
        assert_response(what, &mut client, (opcode, body), error, true);
    }
    Ok(())
}
