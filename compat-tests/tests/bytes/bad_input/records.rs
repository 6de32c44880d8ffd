//! Tests truncated records, and records with oversized length fields.

use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, JuteWriter, encode_request, op, set_acl_body, set_data_body};

use super::{build_single_op_multi_body, default_settings, start_server};

/// Returns a sample of every record type, with its opcode.
fn sample_records() -> Vec<(&'static str, i32, JuteWriter)> {
    let one = |list: usize, lists: usize| {
        (0..lists).fold(JuteWriter::new().write_long(0), |fields, index| {
            fields.write_strings(if index == list { &["/watched"] } else { &[] })
        })
    };
    let read = || {
        JuteWriter::new()
            .write_string("/some/node")
            .write_bool(true)
    };
    let acl = [(31, "digest", "user:hash"), (30, "world", "anyone")];
    let made = || {
        JuteWriter::new()
            .write_string("/some/node")
            .write_buffer(Some(b"data"))
            .write_acl(&acl)
            .write_int(0)
    };
    vec![
        ("create", op::CREATE, made()),
        ("create2", op::CREATE2, made()),
        ("createContainer", op::CREATE_CONTAINER, made()),
        ("createTTL", op::CREATE_TTL, made().write_long(1000)),
        (
            "delete",
            op::DELETE,
            JuteWriter::new().write_string("/some/node").write_int(3),
        ),
        ("exists", op::EXISTS, read()),
        ("getData", op::GET_DATA, read()),
        ("setData", op::SET_DATA, set_data_body("/some", b"data", 3)),
        (
            "getACL",
            op::GET_ACL,
            JuteWriter::new().write_string("/some/node"),
        ),
        ("setACL", op::SET_ACL, set_acl_body("/some/node", &acl, 3)),
        ("getChildren", op::GET_CHILDREN, read()),
        ("getChildren2", op::GET_CHILDREN2, read()),
        (
            "sync",
            op::SYNC,
            JuteWriter::new().write_string("/some/node"),
        ),
        (
            "checkWatches",
            op::CHECK_WATCHES,
            JuteWriter::new().write_string("/some/node").write_int(3),
        ),
        (
            "removeWatches",
            op::REMOVE_WATCHES,
            JuteWriter::new().write_string("/some/node").write_int(3),
        ),
        (
            "multi",
            op::MULTI,
            build_single_op_multi_body(op::CREATE, &made()),
        ),
        (
            "multiRead",
            op::MULTI_READ,
            build_single_op_multi_body(op::GET_DATA, &read()),
        ),
        (
            "getEphemerals",
            op::GET_EPHEMERALS,
            JuteWriter::new().write_string("/some/node"),
        ),
        (
            "getAllChildrenNumber",
            op::GET_ALL_CHILDREN_NUMBER,
            JuteWriter::new().write_string("/some"),
        ),
        (
            "addWatch",
            op::ADD_WATCH,
            JuteWriter::new().write_string("/some/node").write_int(0),
        ),
        ("setWatches, data", op::SET_WATCHES, one(0, 3)),
        ("setWatches, exist", op::SET_WATCHES, one(1, 3)),
        ("setWatches, child", op::SET_WATCHES, one(2, 3)),
        ("setWatches2, data", op::SET_WATCHES2, one(0, 5)),
        ("setWatches2, exist", op::SET_WATCHES2, one(1, 5)),
        ("setWatches2, child", op::SET_WATCHES2, one(2, 5)),
        ("setWatches2, persistent", op::SET_WATCHES2, one(3, 5)),
        ("setWatches2, recursive", op::SET_WATCHES2, one(4, 5)),
    ]
}

pub(crate) fn records_truncated_at_every_byte() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut client = Client::connect(server.address());
    let mut cuts = 0;
    for (what, opcode, complete) in sample_records() {
        // The record is too short: the response is an error, and the connection remains.
        for cut in 0..complete.0.len() {
            let xid = client.send(opcode, &JuteWriter::new().write_raw(&complete.0[..cut]));
            let reply = client
                .receive_reply()
                .unwrap_or_else(|error| panic!("{what} at {cut}: {error}"));
            assert_eq!(
                (reply.xid, reply.error),
                (xid, -5),
                "{what} truncated at {cut}"
            );
            cuts += 1;
        }
        // The frame is truncated, so the server keeps waiting for the rest.
        let frame = encode_request(1, opcode, &complete);
        for cut in 0..frame.len() {
            let mut client = Client::connect(server.address());
            client.connection().send(&frame[..cut]);
            cuts += 1;
        }
        client.call_expecting_success(
            op::EXISTS,
            &JuteWriter::new().write_string("/").write_bool(false),
        );
    }
    print_line(format!("   {cuts} cuts"));
    Ok(())
}

/// Checks that huge length fields do not cause large allocations. Replaces every length and count
/// in every record, one at a time, with 2^31-1 and similar values.
pub(crate) fn huge_lengths_and_counts_are_rejected() -> Result<(), SkipReason> {
    let (_home, server) = start_server(default_settings)?;
    let mut client = Client::connect(server.address());
    let before = server.anonymous_rss_bytes();
    let mut sent = 0;
    for (what, opcode, complete) in sample_records() {
        for at in length_field_offsets(&complete) {
            for value in [i32::MAX, i32::MAX - 1, 0x0100_0000, 0x7fff_0000] {
                let mut bytes = complete.0.clone();
                bytes[at..at + 4].copy_from_slice(&value.to_be_bytes());
                // Many at once, so that buffers of the claimed size would be noticed.
                for _ in 0..20 {
                    client.send(opcode, &JuteWriter::new().write_raw(&bytes));
                }
                for _ in 0..20 {
                    let reply = client
                        .receive_reply()
                        .unwrap_or_else(|error| panic!("{what}: {error}"));
                    assert_eq!(reply.error, -5, "{what}, {value:#x} at {at}");
                    sent += 1;
                }
            }
        }
    }
    print_line(format!("   {sent} requests"));
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        let grown = server.anonymous_rss_bytes().saturating_sub(before);
        assert!(grown <= 64 << 20, "memory grew by {grown} bytes");
    }
    Ok(())
}

/// Returns the byte offsets of the length and element count fields in an encoded record.
fn length_field_offsets(record: &JuteWriter) -> Vec<usize> {
    let bytes = &record.0;
    (0..bytes.len().saturating_sub(3))
        .filter(|&at| {
            let value = i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
            let follows = usize::try_from(value).is_ok_and(|length| {
                // Either a string with one of the test's prefixes, or the count of a list of them.
                length > 0
                    && at + 4 + length <= bytes.len()
                    && matches!(
                        bytes[at + 4..].first(),
                        Some(b'/' | b'd' | b'u' | b'w' | b'a')
                    )
            });
            let list = (1..=2).contains(&value)
                && bytes
                    .get(at + 4..at + 8)
                    .is_some_and(|next| next[..3] == [0, 0, 0]);
            follows || list
        })
        .collect()
}
