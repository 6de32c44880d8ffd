//! The access matrix, and the published vulnerabilities of Apache ZooKeeper that need only a
//! standalone server. The others are in the suites of their features; `docs/SECURITY.md` lists all.

mod access;
mod advisories;

use std::fs;
use std::net::TcpStream;

use compat_tests::ensemble::wait_for;
use compat_tests::http;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{
    ALL_PERMISSIONS, AclEntry, Client, JuteReader, JuteWriter, NO_AUTH, OPEN_ACL, READ_PERMISSION,
    RECURSIVE_WATCH, add_watch_body, op, path_body, version_body,
};
use tempfile::TempDir;

/// An ACL that grants all permissions to the caller's identities only.
const CREATOR_ONLY_ACL: &[AclEntry<'_>] = &[(ALL_PERMISSIONS, "auth", "")];

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        access::access_matrix_leaks_no_secret,
        access::access_exceptions_are_in_the_threat_model,
        access::uri_identities::uri_identities_and_subjects_never_match,
        access::uri_identities::released_members_delay_uri_identities,
        access::uri_identities::apache_members_delay_uri_identities,
        cve_2025_58457_snapshot_and_restore_need_every_permission,
        cve_2024_51504_forwarded_header_is_ignored,
        cve_2024_23944_watches_require_read_permission,
        cve_2019_0201_acl_hashes_require_admin_permission,
        cve_2017_5637_watch_commands_are_disabled_by_default,
        cve_2016_5017_shell_accepts_a_long_command,
    ];
    tests.extend(advisories::tests());
    tests
}

fn start(change: impl FnOnce(ServerSetup) -> ServerSetup) -> Result<(TempDir, Server), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = change(ServerSetup::new(ServerKind::Oxkeeper, home.path())).start()?;
    Ok((home, server))
}

fn start_with_admin_server(port: &ReservedPort) -> Result<(TempDir, Server), SkipReason> {
    let started = start(|setup| {
        setup
            .with_config("admin.enableServer", "true")
            .with_config("admin.snapshot.enabled", "true")
            .with_config("admin.restore.enabled", "true")
            .with_config("admin.serverAddress", "127.0.0.1")
            .with_config("admin.serverPort", &port.number().to_string())
            .with_config("admin.rateLimiterIntervalInMS", "0")
    })?;
    wait_for("the AdminServer", || {
        TcpStream::connect(http::loopback_address(port.number())).ok()
    });
    Ok(started)
}

fn connect_as_owner(server: &Server) -> Client {
    let mut client = Client::connect(server.address());
    client.authenticate("owner:secret");
    client
}

const SNAPSHOT_REQUEST: (&str, &str) = ("GET", "/commands/snapshot?streaming=false");
const RESTORE_REQUEST: (&str, &str) = ("POST", "/commands/restore");

/// Sends an HTTP request that authenticates by IP address, and returns the response status code.
fn fetch_http_status(port: &ReservedPort, (method, path): (&str, &str), headers: &str) -> u16 {
    let headers = format!("Authorization: ip\r\n{headers}");
    http::send_request(port.number(), method, path, &headers, "").status
}

fn cve_2025_58457_snapshot_and_restore_need_every_permission() -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let (_home, server) = start_with_admin_server(&port)?;
    let mut owner = connect_as_owner(&server);
    for permissions in 1..ALL_PERMISSIONS {
        owner.set_acl(
            "/",
            &[CREATOR_ONLY_ACL[0], (permissions, "ip", "127.0.0.1")],
        );
        for command in [SNAPSHOT_REQUEST, RESTORE_REQUEST] {
            assert_eq!(
                fetch_http_status(&port, command, ""),
                403,
                "{command:?} with {permissions}"
            );
        }
    }
    owner.set_acl("/", &[(ALL_PERMISSIONS, "ip", "127.0.0.1")]);
    assert_eq!(fetch_http_status(&port, SNAPSHOT_REQUEST, ""), 200);
    Ok(())
}

fn cve_2024_51504_forwarded_header_is_ignored() -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let (_home, server) = start_with_admin_server(&port)?;
    let mut owner = connect_as_owner(&server);
    for (allowed, expected) in [("127.0.0.9", 403), ("127.0.0.1", 200)] {
        owner.set_acl(
            "/",
            &[CREATOR_ONLY_ACL[0], (ALL_PERMISSIONS, "ip", allowed)],
        );
        for header in [
            "X-Forwarded-For: 127.0.0.9\r\n",
            "x-forwarded-for: 127.0.0.9, 127.0.0.1\r\n",
            "X-Real-IP: 127.0.0.9\r\n",
            "Forwarded: for=127.0.0.9\r\n",
        ] {
            assert_eq!(
                fetch_http_status(&port, SNAPSHOT_REQUEST, header),
                expected,
                "{header}"
            );
        }
    }
    Ok(())
}

fn cve_2024_23944_watches_require_read_permission() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let mut owner = connect_as_owner(&server);
    owner.create_with_acl("/closed-later", b"", OPEN_ACL);
    let mut watchers = [(); 2].map(|()| Client::connect(server.address()));
    watchers[0].call_expecting_success(op::ADD_WATCH, &add_watch_body("/", RECURSIVE_WATCH));
    let no_others = (0..4).fold(JuteWriter::new().write_long(0), |fields, _| {
        fields.write_strings(&[])
    });
    watchers[1].call_expecting_success(op::SET_WATCHES2, &no_others.write_strings(&["/"]));
    owner.set_acl("/closed-later", CREATOR_ONLY_ACL);
    owner.create_with_acl("/closed", b"", CREATOR_ONLY_ACL);
    for path in ["/closed", "/closed-later"] {
        owner.set_data(path, b"new");
        owner.call_expecting_success(op::DELETE, &version_body(path, -1));
    }
    owner.create_with_acl("/open", b"", OPEN_ACL);
    for mut watcher in watchers {
        assert_eq!(watcher.receive_event().path, "/open");
    }
    Ok(())
}

fn cve_2019_0201_acl_hashes_require_admin_permission() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let (mut owner, mut other) = (connect_as_owner(&server), Client::connect(server.address()));
    owner.create_with_acl("/closed", b"", CREATOR_ONLY_ACL);
    owner.create_with_acl(
        "/readable",
        b"",
        &[CREATOR_ONLY_ACL[0], (READ_PERMISSION, "world", "anyone")],
    );
    let closed = other.call(op::GET_ACL, &path_body("/closed"));
    assert_eq!((closed.error, closed.body.len()), (NO_AUTH, 0));
    let shown = |client: &mut Client| {
        let reply = client.call_expecting_success(op::GET_ACL, &path_body("/readable"));
        JuteReader(&reply.body).read_acl().remove(0).2
    };
    assert_eq!(shown(&mut other), "owner:x");
    assert!(shown(&mut owner).ends_with('='));
    Ok(())
}

fn cve_2017_5637_watch_commands_are_disabled_by_default() -> Result<(), SkipReason> {
    // Remove the whitelist that every test server has by default.
    let without = r#"sed -i /^4lw/d zoo.cfg && exec "$@""#;
    let (home, server) = start(|setup| setup.with_wrapper(&["sh", "-c", without, "sh"]))?;
    let config = fs::read_to_string(home.path().join("zoo.cfg")).expect("read the file");
    assert!(!config.contains("whitelist"), "{config}");
    for word in ["wchp", "wchc"] {
        let response = server
            .four_letter_word(word)
            .expect("send the four-letter word");
        assert!(response.contains("not in the whitelist"), "{response}");
    }
    Ok(())
}

fn cve_2016_5017_shell_accepts_a_long_command() -> Result<(), SkipReason> {
    let (_home, server) = start(|setup| setup)?;
    let (path, data) = (format!("/{}", "p".repeat(5000)), "d".repeat(100_000));
    let mut shell = oxkeeper_command(&[
        "shell",
        "-server",
        &server.connect_string(),
        "create",
        &path,
        &data,
    ]);
    assert!(shell.capture().status.success());
    let stored = Client::connect(server.address())
        .get(&path)
        .expect("it was made")
        .0;
    assert!(stored == Some(data.into_bytes()));
    Ok(())
}
