//! Generates a history that contains every transaction type many times.

use std::net::SocketAddr;

use compat_tests::wire::{
    AclEntry, CONTAINER, Client, JuteWriter, OPEN_ACL, PERSISTENT_WITH_TTL, create_body_with_acl,
    create_request_body, create_ttl_body, multi_body, op, request, set_acl_body, set_data_body,
    version_body,
};

/// The number of requests per session.
const REQUESTS_PER_SESSION: usize = 250;

/// Generates a write load of approximately the given number of transactions. Half of the client
/// sessions are closed, and the others stay open.
pub(crate) fn run(address: SocketAddr, transactions: usize) {
    for session in 0..transactions / REQUESTS_PER_SESSION {
        let mut client = Client::open_session(address, 600_000).expect("complete the handshake");
        let subtree = format!("/s{}", session % 5);
        // From the sixth session on, the znode exists and this fails.
        client.call(op::CREATE, &create_request_body(&subtree, b"parent", 0));
        for step in 0..REQUESTS_PER_SESSION {
            send_workload_request(&mut client, &format!("{subtree}/{session}"), step);
        }
        match session % 2 {
            0 => client.close(),
            _ => drop(client),
        }
    }
}

fn send_workload_request(client: &mut Client, prefix: &str, step: usize) {
    let path = format!("{prefix}-{}", step / 10);
    let data = step.to_string().into_bytes();
    let (opcode, fields) = match step % 10 {
        0 => (op::CREATE, create_request_body(&path, &data, 0)),
        1 => (op::SET_DATA, set_data_body(&path, &data, -1)),
        2 => (
            op::CREATE,
            create_request_body(&format!("{path}/e"), &data, 1),
        ),
        3 => {
            let list: &[AclEntry<'_>] = &[(1, "world", "anyone"), (31, "ip", "127.0.0.1")];
            (op::SET_ACL, set_acl_body(&path, list, -1))
        }
        4 => {
            let fields = create_body_with_acl(&format!("{path}/c"), None, OPEN_ACL, CONTAINER);
            (op::CREATE_CONTAINER, fields)
        }
        5 => {
            let fields = create_ttl_body(
                &format!("{path}/t"),
                Some(b""),
                PERSISTENT_WITH_TTL,
                90_000_000,
            );
            (op::CREATE_TTL, fields)
        }
        // The second multi fails, because the first has created the same znode.
        6 | 7 => (op::MULTI, mixed_multi_body(&path, &data)),
        8 => (op::DELETE, version_body(&format!("{path}/m"), -1)),
        _ => (
            op::CREATE,
            create_request_body(&format!("{prefix}-s-"), &data, 2),
        ),
    };
    client.call(opcode, &fields);
}

/// Returns a multi that creates two children of `path`, updates `path`, and deletes one child.
fn mixed_multi_body(path: &str, data: &[u8]) -> JuteWriter {
    let gone = format!("{path}/gone");
    multi_body([
        request::create_with_data(&format!("{path}/m"), data, 0),
        request::create_with_data(&gone, data, 0),
        request::set_data(path, data),
        request::check(path, -1),
        (op::DELETE, version_body(&gone, 0)),
    ])
}
