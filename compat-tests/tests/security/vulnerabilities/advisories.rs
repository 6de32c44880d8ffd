//! The vulnerabilities that Apache ZooKeeper fixed in 3.9.6 and 3.9.7, where a standalone server can
//! show them.

use std::fs;

use compat_tests::ensemble::wait_for;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{
    ALL_PERMISSIONS, AUTH_XID, BAD_ARGUMENTS, Client, JuteWriter, NO_AUTH, OPEN_ACL,
    READ_PERMISSION, SET_WATCHES_XID, UNIMPLEMENTED, auth_body, create_request_body,
    encode_request, op, path_body, set_acl_body, set_data_body,
};

use super::{CREATOR_ONLY_ACL, connect_as_owner, start};

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        cve_2026_59739_restored_watches_require_read_permission,
        cve_2026_79993_client_cannot_send_delete_container,
        cve_2026_84439_audit_fields_cannot_be_forged,
        cve_2026_84501_ensemble_name_cannot_forge_a_log_line,
        cve_2026_100235_revocation_applies_to_the_next_write,
        cve_2026_100300_malformed_quota_is_rejected,
        cve_2026_115448_deep_tree_survives_a_snapshot,
    ]
}

fn cve_2026_59739_restored_watches_require_read_permission() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let mut owner = connect_as_owner(&server);
    owner.create_with_acl("/closed", b"", CREATOR_ONLY_ACL);
    owner.create_with_acl("/open", b"", OPEN_ACL);
    // The first three lists have the data, exists and child watches.
    for (opcode, list_count) in [(op::SET_WATCHES, 3), (op::SET_WATCHES2, 5)] {
        for filled in 0..3 {
            let body = (0..list_count).fold(JuteWriter::new().write_long(0), |body, list| {
                body.write_strings(if list == filled {
                    &["/closed", "/open"]
                } else {
                    &[]
                })
            });
            let mut watcher = Client::connect(server.address());
            assert_eq!(
                watcher.call_with_xid(SET_WATCHES_XID, opcode, &body).error,
                0
            );
            assert_eq!(watcher.receive_event().path, "/open", "list {filled}");
        }
    }
    Ok(())
}

fn cve_2026_79993_client_cannot_send_delete_container() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let mut owner = connect_as_owner(&server);
    owner.create_with_acl("/closed", b"", CREATOR_ONLY_ACL);
    owner.create_with_acl("/closed/empty", b"", CREATOR_ONLY_ACL);
    let body = path_body("/closed/empty");
    let reply = Client::connect(server.address()).call(op::DELETE_CONTAINER, &body);
    assert_eq!(owner.get_children("/closed"), ["empty"]);
    assert_eq!(reply.error, UNIMPLEMENTED);
    Ok(())
}

fn cve_2026_84439_audit_fields_cannot_be_forged() -> Result<(), SkipReason> {
    let (home, server) = start(|setup| {
        let file = setup.home_dir().join("audit.log").display().to_string();
        setup
            .with_config("audit.enable", "true")
            .with_config("auditLogFile", &file)
    })?;
    let mut client = Client::connect(server.address());
    client.authenticate("eve\tresult=failure:secret");
    let id = "bob\toperation=delete\tznode=/forged:hash";
    client.set_acl("/", &[(ALL_PERMISSIONS, "digest", id)]);
    let line = wait_for("the audit event", || {
        let log = fs::read_to_string(home.path().join("audit.log")).ok()?;
        let mut lines = log.split_inclusive('\n');
        let line = lines.find(|line| line.contains("setAcl") && line.ends_with('\n'));
        line.map(str::to_owned)
    });
    let fields = line.split('\t').skip(1);
    let keys = Vec::from_iter(fields.filter_map(|field| field.split('=').next()));
    assert_eq!(
        keys,
        ["user", "ip", "operation", "znode", "acl", "result"],
        "{line}"
    );
    Ok(())
}

fn cve_2026_84501_ensemble_name_cannot_forge_a_log_line() -> Result<(), SkipReason> {
    let provider = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    let (_home, server) = start(|setup| {
        setup
            .with_config("authProvider.1", provider)
            .with_config("ensembleAuthName", "ours")
    })?;
    let mut client = Client::connect(server.address());
    let request = encode_request(AUTH_XID, op::AUTH, &auth_body("ensemble", "theirs\nFORGED"));
    client.connection().send(&request);
    server.wait_for_log("FORGED");
    let log = server.read_log();
    assert!(!log.contains("\nFORGED"), "{log}");
    Ok(())
}

fn cve_2026_100235_revocation_applies_to_the_next_write() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let mut client = Client::connect(server.address());
    client.create_with_acl("/a", b"", OPEN_ACL);
    let read_only = [(READ_PERMISSION, "world", "anyone")];
    let requests = [
        encode_request(10, op::SET_ACL, &set_acl_body("/a", &read_only, -1)),
        encode_request(11, op::SET_DATA, &set_data_body("/a", b"new", -1)),
        encode_request(12, op::CREATE, &create_request_body("/a/b", b"", 0)),
        encode_request(13, op::SET_ACL, &set_acl_body("/a", OPEN_ACL, -1)),
    ];
    // Sent together, the writes are validated before the revocation is durable.
    client.connection().send(&requests.concat());
    let errors = requests.map(|_| client.receive_reply().expect("receive a reply").error);
    assert_eq!(errors, [0, NO_AUTH, NO_AUTH, NO_AUTH]);
    Ok(())
}

fn cve_2026_100300_malformed_quota_is_rejected() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let mut client = Client::connect(server.address());
    client.create("/a", b"", 0);
    client.create("/zookeeper/quota/a", b"", 0);
    for name in ["zookeeper_limits", "zookeeper_stats"] {
        let (path, valid) = (format!("/zookeeper/quota/a/{name}"), b"count=5,bytes=5");
        let reply = client.call(op::CREATE, &create_request_body(&path, b"count=x", 0));
        assert_eq!(reply.error, BAD_ARGUMENTS, "{path}");
        client.create(&path, valid, 0);
        let reply = client.call(op::SET_DATA, &set_data_body(&path, b"count=x", -1));
        assert_eq!(reply.error, BAD_ARGUMENTS, "{path}");
        let misplaced = create_request_body(&format!("/zookeeper/quota/{name}"), valid, 0);
        assert_eq!(
            client.call(op::CREATE, &misplaced).error,
            BAD_ARGUMENTS,
            "{name}"
        );
    }
    client.create("/a/b", b"", 0);
    Ok(())
}

fn cve_2026_115448_deep_tree_survives_a_snapshot() -> Result<(), SkipReason> {
    const DEPTH: usize = 10_000;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("forceSync", "no");
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    for depth in 1..=DEPTH {
        client.create(&"/a".repeat(depth), b"", 0);
    }
    server.kill();
    // The first start replays the log and writes a snapshot, which the second loads.
    setup.start_and_snapshot()?.kill();
    let server = setup.start()?;
    assert!(
        Client::connect(server.address())
            .get(&"/a".repeat(DEPTH))
            .is_some()
    );
    Ok(())
}
