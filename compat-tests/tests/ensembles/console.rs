//! Tests the web console: its pages, their behaviour in a browser, and access control.

mod browser;
mod cluster_commands;
mod disclosure;
mod history;
mod members;
mod paging;

use std::fs;
use std::io::Write as _;
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::cluster_command::{connect, plan};
use compat_tests::ensemble::wait_for;
use compat_tests::http::{self, HttpResponse, loopback_address, send_raw_request, send_request};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, EPHEMERAL, op, set_acl_body, version_body};

/// The digest of `super:secret`.
const SUPER_DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        browser::pages_pass_type_check_and_lint,
        browser::console_works_in_a_browser,
        browser::edits_change_only_what_the_user_changed,
        browser::pages_are_current_or_marked,
        browser::history_is_faithful,
        browser::long_lists_can_be_continued,
        browser::editors_prevent_lockouts_and_lost_drafts,
        browser::console_works_behind_a_proxy_and_with_a_certificate,
        members::observer_reports_on_the_other_members,
        members::facts_of_an_apache_member_are_unknown,
        members::facts_beyond_a_partition_are_unknown,
        paging::pages_hold_exactly_what_the_caller_may_see,
        browser::every_page_says_that_its_member_is_not_serving,
        console_enforces_acls,
        history_of_deleted_znodes_needs_a_known_acl,
        history::descendants_need_ancestors_that_could_be_listed,
        history::password_hashes_are_masked,
        history::large_deleted_subtree_is_shown_without_descendants,
        history::user_of_another_members_console_is_named,
        abandoned_request_is_cancelled,
        slow_and_oversized_bodies_are_refused,
        cross_origin_requests_are_rejected,
        console_is_read_only_by_default,
        recursive_delete_keeps_to_its_preview,
        disclosure::status_follows_the_acl_and_the_whitelists,
        disclosure::denial_by_a_member_without_a_leader_is_reported,
        disclosure::wiped_member_hides_the_membership,
        disclosure::only_superusers_see_sessions,
    ];
    let commands = test_cases![
        cluster_commands::users_are_listed_without_secrets,
        cluster_commands::status_replaces_wildcard_hosts,
        cluster_commands::status_follows_member_failures,
        cluster_commands::client_certificate_expiry_is_reported,
        cluster_commands::stuck_lock_is_found_and_released,
        cluster_commands::flooding_local_session_is_found_and_closed,
        cluster_commands::leadership_is_transferred_through_any_member,
        cluster_commands::commands_require_the_token_or_a_superuser,
        cluster_commands::malformed_control_requests_are_rejected,
        cluster_commands::status_reports_alarms_and_a_slow_sync,
        cluster_commands::commands_work_with_only_a_tls_port,
        cluster_commands::denial_records_are_short_and_counted,
        cluster_commands::status_names_members_with_unknown_client_ports,
        cluster_commands::timeout_suggests_the_client_port,
        cluster_commands::kill_session_needs_only_one_free_connection,
        cluster_commands::commands_work_in_a_mixed_ensemble
    ];
    tests.extend(suite::with_prefix("cluster::", commands));
    tests
}

fn start(access: &str) -> Result<(tempfile::TempDir, Server, ReservedPort), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("admin.console", access)
        .with_config("admin.consolePublicDetails", "true")
        .with_config("DigestAuthenticationProvider.superDigest", SUPER_DIGEST)
        .with_config("maxSessionTimeout", "600000")
        .start()?;
    Ok((home, server, port))
}

/// Connects a client authenticated as `user`, given as `name:password`.
fn connect_as(server: &Server, user: &str) -> Client {
    let mut client = connect(server.address());
    client.authenticate(user);
    client
}

/// Creates `path` with an open ACL, then restricts it to its creator.
#[track_caller]
fn create_private_znode(client: &mut Client, path: &str, data: &[u8]) {
    client.create(path, data, 0);
    assert_eq!(
        client
            .call(op::SET_ACL, &set_acl_body(path, &[(31, "auth", "")], -1))
            .error,
        0,
        "{path}"
    );
}

const HOST_HEADER: &str = "Host: 127.0.0.1\r\n";
const AUTHENTICATED_HEADERS: &str = "Host: 127.0.0.1\r\nAuthorization: digest ann:secret\r\n";

fn get(port: &ReservedPort, headers: &str, endpoint: &str) -> HttpResponse {
    send_request(
        port.number(),
        "GET",
        &format!("/console/api/{endpoint}"),
        headers,
        "",
    )
}

#[track_caller]
fn get_json(port: &ReservedPort, headers: &str, endpoint: &str) -> serde_json::Value {
    let response = get(port, headers, endpoint);
    assert_eq!(response.status, 200, "{endpoint}: {}", response.body);
    serde_json::from_str(&response.body).expect("valid JSON")
}

fn post_change(port: &ReservedPort, headers: &str, body: &str) -> HttpResponse {
    let headers = format!("{headers}Content-Type: application/json\r\n");
    send_request(port.number(), "POST", "/console/api/change", &headers, body)
}

fn console_enforces_acls() -> Result<(), SkipReason> {
    let (_home, server, port) = start("write")?;
    let mut ann = connect_as(&server, "ann:secret");
    create_private_znode(&mut ann, "/ann", b"hidden");
    ann.create("/ann/needle", b"", 0);

    for what in ["znode?path=/ann", "children?path=/ann"] {
        assert_eq!(get(&port, HOST_HEADER, what).status, 403, "{what}");
        assert_eq!(
            get(&port, AUTHENTICATED_HEADERS, what).status,
            200,
            "{what}"
        );
    }
    let found = |headers| get(&port, headers, "search?text=NEEDLE").parse_json()["paths"].clone();
    assert_eq!(found(HOST_HEADER), serde_json::json!([]));
    assert_eq!(
        found(AUTHENTICATED_HEADERS),
        serde_json::json!(["/ann/needle"])
    );
    // It was created with an open ACL, but the current one applies to its history too.
    assert_eq!(get(&port, HOST_HEADER, "history?path=/ann").status, 403);
    assert!(
        get(&port, AUTHENTICATED_HEADERS, "history?path=/ann")
            .body
            .contains("ACL set")
    );
    let listed = |headers| {
        get(&port, headers, "children?path=/&part=ann").parse_json()["children"][0].clone()
    };
    let size = |child: serde_json::Value| [child["length"].as_u64(), child["children"].as_u64()];
    assert_eq!(size(listed(AUTHENTICATED_HEADERS)), [Some(6), Some(1)]);
    assert_eq!(size(listed(HOST_HEADER)), [Some(0), Some(0)]);

    let set = r#"{"what": "set", "path": "/ann", "data": "bmV3", "version": 0}"#;
    assert_eq!(post_change(&port, HOST_HEADER, set).status, 403);
    assert_eq!(post_change(&port, AUTHENTICATED_HEADERS, set).status, 200);
    assert_eq!(
        post_change(&port, AUTHENTICATED_HEADERS, set).status,
        409,
        "the version is stale"
    );
    let data = get(&port, AUTHENTICATED_HEADERS, "znode?path=/ann").parse_json()["data"].clone();
    assert_eq!(data, "bmV3");
    let unknown = "Host: 127.0.0.1\r\nAuthorization: basic YTpi\r\n";
    assert_eq!(get(&port, unknown, "overview").status, 401);
    for (what, status) in [
        ("znode?path=/none", 404),
        ("znode?path=none", 404),
        ("znode", 400),
        ("session?id=0x1", 404),
        ("session?id=1", 404),
        ("session?id=one", 400),
        ("nothing", 404),
    ] {
        assert_eq!(
            get(&port, AUTHENTICATED_HEADERS, what).status,
            status,
            "{what}"
        );
    }
    // The session used for a write is closed after the response.
    wait_for("the console's sessions to close", || {
        (get(&port, AUTHENTICATED_HEADERS, "sessions").parse_json()["total"] == 1).then_some(())
    });
    server.terminate();
    Ok(())
}

fn recursive_delete_keeps_to_its_preview() -> Result<(), SkipReason> {
    let (_home, server, port) = start("write")?;
    let mut ann = connect_as(&server, "ann:secret");
    ann.create("/tree", b"12345", 0);
    create_private_znode(&mut ann, "/tree/private", b"");
    ann.create("/tree/private/hidden", b"", EPHEMERAL);
    let preview = |headers| get(&port, headers, "subtree?path=/tree").parse_json();
    let counts = |headers| {
        let preview = preview(headers);
        ["znodes", "bytes", "ephemerals", "unreadable"].map(|name| preview[name].clone())
    };
    assert_eq!(counts(HOST_HEADER), [2, 5, 0, 1]);
    assert_eq!(counts(AUTHENTICATED_HEADERS), [3, 5, 1, 0]);
    assert_eq!(get(&port, HOST_HEADER, "subtree?path=/").status, 400);
    let delete = |headers, zxid: &serde_json::Value| {
        let body = serde_json::json!({"what": "deleteall", "path": "/tree", "zxid": zxid});
        post_change(&port, headers, &body.to_string()).body
    };
    let zxid = preview(HOST_HEADER)["zxid"].clone();
    let refused = delete(HOST_HEADER, &zxid);
    assert!(
        refused.contains("has children: /tree/private\""),
        "{refused}"
    );
    ann.create("/tree/new", b"", 0);
    let refused = delete(AUTHENTICATED_HEADERS, &zxid);
    assert!(
        refused.contains("after the preview: /tree/new"),
        "{refused}"
    );
    let done = delete(AUTHENTICATED_HEADERS, &preview(HOST_HEADER)["zxid"]);
    assert!(done.contains(r#""deleted":4,"is_complete":true"#), "{done}");
    assert!(ann.get("/tree").is_none());
    server.terminate();
    Ok(())
}

fn history_of_deleted_znodes_needs_a_known_acl() -> Result<(), SkipReason> {
    let (home, server, port) = start("read")?;
    let mut ann = connect_as(&server, "ann:secret");
    create_private_znode(&mut ann, "/private", b"");
    create_private_znode(&mut ann, "/purged", b"");
    // The next start begins a new log, which does not have the ACL of /purged.
    server.terminate();
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("admin.rateLimiterIntervalInMS", "0")
        .with_config("admin.snapshot.enabled", "true");
    let server = setup.start()?;
    let mut ann = connect_as(&server, "ann:secret");
    ann.create("/public", b"", 0);
    ann.create("/private/child", b"", 0);
    for path in ["/purged", "/public", "/private/child"] {
        ann.set_data(path, b"new");
        ann.call_expecting_success(op::DELETE, &version_body(path, -1));
    }
    let total = |headers, path| {
        get(&port, headers, &format!("history?path={path}")).parse_json()["page"]["total"].clone()
    };
    assert_eq!(
        [
            total(HOST_HEADER, "/public"),
            total(AUTHENTICATED_HEADERS, "/public")
        ],
        [3, 3]
    );
    assert_eq!(
        [
            total(HOST_HEADER, "/private/child"),
            total(AUTHENTICATED_HEADERS, "/private/child")
        ],
        [0, 3]
    );
    assert_eq!(
        [
            total(HOST_HEADER, "/purged"),
            total(AUTHENTICATED_HEADERS, "/purged")
        ],
        [0, 4]
    );

    // Purge as a server would: keep the newest snapshot and the log that spans it.
    let snapshot = send_request(
        port.number(),
        "GET",
        "/commands/snapshot?streaming=false",
        AUTHENTICATED_HEADERS,
        "",
    );
    assert_eq!(snapshot.status, 200);
    let files = fs::read_dir(setup.snapshot_dir()).expect("list the directory");
    let files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    for prefix in ["snapshot.", "log."] {
        let zxid = |file: &Path| {
            let name = file.file_name()?.to_str()?;
            i64::from_str_radix(name.strip_prefix(prefix)?, 16).ok()
        };
        let newest = files.iter().filter_map(|file| zxid(file)).max();
        for file in files
            .iter()
            .filter(|file| zxid(file).is_some() && zxid(file) < newest)
        {
            fs::remove_file(file).expect("remove the file");
        }
    }
    assert_eq!(
        [
            total(HOST_HEADER, "/purged"),
            total(AUTHENTICATED_HEADERS, "/purged")
        ],
        [0, 0]
    );
    assert_eq!(total(HOST_HEADER, "/public"), 3);
    server.terminate();
    Ok(())
}

fn slow_and_oversized_bodies_are_refused() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("admin.console", "write")
        .with_config("admin.idleTimeout", "1000")
        .with_config("admin.restore.enabled", "true")
        .start()?;
    for (target, length, status) in [
        ("POST /console/api/change", 100, 408),
        ("POST /console/api/change", 1 << 30, 413),
        ("POST /commands/shed_connections", 1 << 30, 413),
        ("POST /commands/restore", 1_u64 << 60, 507),
        ("GET /commands/ruok", 1 << 30, 200),
    ] {
        let started = Instant::now();
        // This returns only when the server has closed the connection.
        let response = send_raw_request(
            port.number(),
            &format!(
                "{target} HTTP/1.1\r\n{AUTHENTICATED_HEADERS}Content-Type: application/json\r\n\
                 Content-Length: {length}\r\n\r\n{{"
            ),
        );
        assert_eq!(response.status, status, "{target}, {length} bytes");
        suite::check_latency(target, started.elapsed(), Duration::from_secs(9));
    }
    server.terminate();
    Ok(())
}

fn abandoned_request_is_cancelled() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 3]);
    let (mut ensemble, ports) = cluster_commands::start_ensemble(&plan, home.path())?;
    // The overview waits for this member.
    ensemble.pause(3);
    for (query, status) in [("cancel_on_close=true", 400), ("", 200)] {
        let mut stream = TcpStream::connect(loopback_address(ports[0].number())).expect("connect");
        let request = format!("GET /console/api/overview?{query} HTTP/1.1\r\n{HOST_HEADER}\r\n");
        stream
            .write_all(request.as_bytes())
            .expect("send the request");
        stream
            .shutdown(Shutdown::Write)
            .expect("close one direction");
        assert_eq!(http::read(&mut stream).status, status, "{query}");
    }
    ensemble.resume(3);
    Ok(())
}

fn cross_origin_requests_are_rejected() -> Result<(), SkipReason> {
    let (_home, server, port) = start("write")?;
    let set = r#"{"what": "create", "path": "/a", "data": "", "kind": "persistent", "acl": []}"#;
    for headers in [
        "Host: evil.example\r\n",
        "Host: 127.0.0.1\r\nOrigin: http://evil.example\r\n",
        "Host: 127.0.0.1\r\nSec-Fetch-Site: cross-site\r\n",
        "Host: 127.0.0.1\r\nSec-Fetch-Site: same-site\r\n",
    ] {
        assert_eq!(get(&port, headers, "znode?path=/").status, 403, "{headers}");
        assert_eq!(post_change(&port, headers, set).status, 403, "{headers}");
    }
    let form = format!("{HOST_HEADER}Content-Type: text/plain\r\n");
    let sent = send_request(port.number(), "POST", "/console/api/change", &form, set);
    assert_eq!(sent.status, 415);
    let page = send_request(port.number(), "GET", "/console/", HOST_HEADER, "");
    assert!(
        page.head.contains("script-src 'self';") && page.head.contains("frame-ancestors 'none'"),
        "{}",
        page.head
    );
    assert!(!page.head.contains("access-control"), "{}", page.head);
    server.terminate();
    Ok(())
}

fn console_is_read_only_by_default() -> Result<(), SkipReason> {
    let (_home, server, port) = start("read")?;
    let history = get(&port, HOST_HEADER, "history?path=/");
    assert_eq!(history.status, 200, "without a log: {}", history.body);
    let delete = r#"{"what": "delete", "path": "/zookeeper/quota", "version": -1}"#;
    let refused = post_change(&port, HOST_HEADER, delete);
    assert_eq!(refused.status, 403);
    assert!(
        refused.body.contains("admin.console=write"),
        "{}",
        refused.body
    );
    server.terminate();
    let (_home, server, port) = start("off")?;
    assert_eq!(
        send_request(port.number(), "GET", "/console/", HOST_HEADER, "").status,
        404
    );
    assert_eq!(get(&port, HOST_HEADER, "znode?path=/").status, 404);
    server.terminate();
    Ok(())
}
