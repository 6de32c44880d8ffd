//! Tests that the `probe_key_provider` and `probe_ensemble_provider` authentication providers behave as in Apache ZooKeeper.

use std::net::SocketAddr;

use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{
    AUTH_XID, Client, JuteReader, JuteWriter, auth_body, create_body_with_acl, encode_request, op,
    path_body,
};

const PROVIDER_PACKAGE: &str = "org.apache.zookeeper.server.auth.";

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "key" => assert_same_responses("/key", probe_key_provider),
        "ensemble" => assert_same_responses("ensembleAuthName", probe_ensemble_provider),
    ]
}

/// Runs the same requests against both servers, and compares the responses.
fn assert_same_responses(
    description: &str,
    probe: fn(SocketAddr) -> Vec<String>,
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut reported = Vec::new();
    for kind in [ServerKind::under_test(), ServerKind::reference()] {
        let server = ServerSetup::new(kind, &home.path().join(kind.to_string()))
            .with_config(
                "authProvider.1",
                &format!("{PROVIDER_PACKAGE}KeyAuthenticationProvider"),
            )
            .with_config(
                "authProvider.2",
                &format!("{PROVIDER_PACKAGE}EnsembleAuthenticationProvider"),
            )
            .with_config("ensembleAuthName", "alpha, beta")
            .start()?;
        reported.push(probe(server.address()));
        server.terminate();
    }
    for (ours, java) in reported[0].iter().zip(&reported[1]) {
        print_line(format!("   {description}: {ours}"));
        assert_eq!(ours, java);
    }
    assert_eq!(reported[0].len(), reported[1].len());
    Ok(())
}

/// Sends an auth packet on a new connection, and returns the identities that the client then has.
fn authenticate_and_list_identities(
    address: SocketAddr,
    scheme: &str,
    credentials: Option<&[u8]>,
) -> String {
    let mut client = Client::connect(address);
    let packet = JuteWriter::new()
        .write_int(0)
        .write_string(scheme)
        .write_buffer(credentials);
    let sent = format!("{scheme} {:?}", credentials.map(String::from_utf8_lossy));
    client
        .connection()
        .send(&encode_request(AUTH_XID, op::AUTH, &packet));
    match client.receive_reply() {
        Err(_) => format!("{sent}: closed without a response"),
        Ok(reply) if reply.error != 0 => format!("{sent}: {}", reply.error),
        Ok(_) => format!("{sent}: {}", who_am_i(&mut client)),
    }
}

fn who_am_i(client: &mut Client) -> String {
    let reply = client.call_expecting_success(op::WHO_AM_I, &JuteWriter::new());
    let mut record = JuteReader(&reply.body);
    let mut ids: Vec<_> = (0..record.read_int())
        .map(|_| format!("{}={}", record.read_string(), record.read_string()))
        .collect();
    ids.sort();
    ids.join(" ")
}

/// Creates a znode with this ACL, and returns the error or the ACL that the server has stored.
fn create_znode_with_acl(client: &mut Client, path: &str, scheme: &str, id: &str) -> String {
    let reply = client.call(
        op::CREATE,
        &create_body_with_acl(path, None, &[(31, scheme, id)], 0),
    );
    if reply.error != 0 {
        return format!("acl {scheme}:{id}: {}", reply.error);
    }
    let acl = client.call(op::GET_ACL, &path_body(path));
    match acl.error {
        0 => format!("acl {scheme}:{id}: {:?}", JuteReader(&acl.body).read_acl()),
        error => format!("acl {scheme}:{id}: created, getACL failed with {error}"),
    }
}

fn probe_key_provider(address: SocketAddr) -> Vec<String> {
    let mut printed = vec![authenticate_and_list_identities(
        address,
        "key",
        Some(b"anything"),
    )];
    let mut client = Client::connect(address);
    let packet = auth_body("key", "1");
    client.call_with_xid(AUTH_XID, op::AUTH, &packet);
    for (path, scheme, id) in [
        ("/a", "auth", ""),
        ("/b", "key", ""),
        ("/c", "key", "other"),
    ] {
        printed.push(create_znode_with_acl(&mut client, path, scheme, id));
    }
    client.create("/key", b"5", 0);
    for (key, credentials) in [
        (
            &b"5"[..],
            &[&b"10"[..], b"7", b"-5", b"+10", b" 10", b"abc", b"", b"0"][..],
        ),
        (b"0", &[b"7", b"x"]),
        (b"abc", &[b"1"]),
        (b"", &[b"1"]),
    ] {
        client.set_data("/key", key);
        for one in credentials {
            printed.push(authenticate_and_list_identities(address, "key", Some(one)));
        }
        printed.push(authenticate_and_list_identities(address, "key", None));
    }
    printed
}

fn probe_ensemble_provider(address: SocketAddr) -> Vec<String> {
    let names = [&b"alpha"[..], b"beta", b" beta", b"gamma", b""].map(Some);
    let names = names.into_iter().chain([None]);
    let mut printed: Vec<_> = names
        .map(|name| authenticate_and_list_identities(address, "ensemble", name))
        .collect();
    let mut client = Client::connect(address);
    let packet = auth_body("ensemble", "alpha");
    client.call_with_xid(AUTH_XID, op::AUTH, &packet);
    printed.push(create_znode_with_acl(&mut client, "/a", "auth", ""));
    printed.push(create_znode_with_acl(
        &mut client,
        "/b",
        "ensemble",
        "alpha",
    ));
    printed
}
