//! Tests the AdminServer against Apache's recorded responses, and with malformed HTTP.
//!
//! The HTTPS and snapshot tests also run the latest Apache ZooKeeper release.

mod fields;
mod https;
mod large_reports;
pub(crate) mod snapshots;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use compat_tests::ensemble::wait_for;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, create_request_body, op, set_acl_body};
use serde_json::Value;

use compat_tests::http::{get, loopback_address, read, send, send_raw_request};

/// The AdminServer's connection limit.
const MAX_CONNECTIONS: usize = 256;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        fields::member_responses_match_apache,
        fields::standalone_responses_match_apache,
        fields::read_only_responses_match_apache,
        fields::observer_counts_match_apache,
        https::https_and_port_unification_match_apache,
        https::x509_identity_needs_the_client_trust_store,
        https::certificates_are_renewed,
        large_reports::paused_readers_block_nobody_and_get_each_lasting_entry_once,
        large_reports::half_closed_connection_gets_the_whole_report,
        large_reports::slow_reader_gets_the_whole_report,
        snapshots::snapshots_are_interchangeable_with_apache,
        snapshots::snapshot_rejections_match_apache,
        snapshots::snapshot_and_restore_need_a_superuser_by_default,
        snapshots::restore_is_durable_and_visible_to_clients,
        snapshots::leader_restores_the_entire_ensemble,
        all_command_aliases_are_supported,
        shedding_connections_requires_all_permissions,
        invalid_requests_get_the_right_status,
        idle_connections_do_not_block_requests,
        port_conflict_is_reported,
        dashboard_metrics_are_exported,
    ]
}

fn start_standalone() -> Result<
    (
        tempfile::TempDir,
        compat_tests::server::Server,
        ReservedPort,
    ),
    SkipReason,
> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("ssl.keyStore.password", "hidden1")
        .start()?;
    Ok((home, server, port))
}

fn all_command_aliases_are_supported() -> Result<(), SkipReason> {
    let (_home, server, port) = start_standalone()?;
    let names = "conf config crst cons dirs dump env envi gtmk hash icfg isro lsnp mntr ruok srvr \
                 srst stat sysp voting_view wchs wchc wchp zabstate stat_reset stats";
    for name in names.split_whitespace() {
        let response = get(port.number(), name).parse_json();
        assert!(response["error"].is_null(), "{name}: {response:?}");
    }
    let file = get(port.number(), "icfg").parse_json()["initial_configuration"].clone();
    let file = file
        .as_str()
        .expect("a standalone server shows its config file");
    assert!(
        file.contains("ssl.keyStore.password=***") && !file.contains("hidden1"),
        "{file}"
    );
    assert_eq!(
        get(port.number(), "leader").parse_json()["error"],
        "server is not initialized"
    );
    let list = send(port.number(), "GET", "/commands");
    assert!(
        list.body
            .contains("<a href=\"/commands/server_stats\">server_stats</a>")
    );
    server.terminate();
    Ok(())
}

fn shedding_connections_requires_all_permissions() -> Result<(), SkipReason> {
    let (_home, server, port) = start_standalone()?;
    let post = |header: &str, body: &str| {
        let length = body.len();
        let head = "POST /commands/shed HTTP/1.1\r\nHost: x\r\nConnection: close\r\n";
        let request = format!("{head}{header}Content-Length: {length}\r\n\r\n{body}");
        send_raw_request(port.number(), &request)
    };
    let mut clients: Vec<_> = (0..4).map(|_| Client::connect(server.address())).collect();
    let ip = "Authorization: ip x\r\n";
    assert_eq!(post("", "{}").status, 401);
    assert_eq!(post("Authorization: nobody x\r\n", "{}").status, 401);
    for (body, error) in [
        ("", "Request body is required"),
        ("{}", "Missing required field: percentage"),
        (
            "{\"percentage\": 101}",
            "Percentage must be between 0 and 100",
        ),
    ] {
        let response = post(ip, body);
        assert_eq!(
            (response.status, &response.parse_json()["error"]),
            (400, &Value::from(error))
        );
    }
    assert_eq!(
        post(ip, "{\"percentage\": 50}").parse_json()["connections_shed"],
        2
    );
    wait_for("two clients are left", || {
        let connections = get(port.number(), "connections").parse_json();
        (connections["connections"].as_array()?.len() == 2).then_some(())
    });
    clients.clear();

    let mut owner = Client::connect(server.address());
    owner.authenticate("ann:secret");
    let acl = set_acl_body("/", &[(31, "auth", "")], -1);
    assert_eq!(owner.call(op::SET_ACL, &acl).error, 0);
    assert_eq!(post(ip, "{\"percentage\": 0}").status, 403);
    let ann = "Authorization: digest ann:secret\r\n";
    assert_eq!(post(ann, "{\"percentage\": 0}").status, 200);
    server.terminate();
    Ok(())
}

fn invalid_requests_get_the_right_status() -> Result<(), SkipReason> {
    let (_home, server, port) = start_standalone()?;
    let port = port.number();
    let page = send(port, "GET", "/");
    assert_eq!(page.status, 302);
    assert!(page.head.contains("location: console/"), "{}", page.head);
    assert_eq!(send(port, "GET", "/commandsx/ruok").status, 404);
    assert_eq!(send(port, "PUT", "/commands/ruok").status, 405);
    assert_eq!(send(port, "POST", "/commands/ruok").status, 405);
    assert_eq!(send(port, "GET", "/commands/shed_connections").status, 405);
    let options = send(port, "OPTIONS", "/commands/ruok");
    assert!(
        options.status == 200 && options.head.contains("allow: get"),
        "{}",
        options.head
    );
    let head = send(port, "HEAD", "/commands/ruok");
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    let unknown = get(port, "%3Cscript%3E").parse_json();
    assert_eq!(unknown["error"], "Unknown command: %3Cscript%3E");
    let long = format!("/commands/{}", "x".repeat(100_000));
    let mut stream = TcpStream::connect(loopback_address(port)).expect("connect to the server");
    // The server may close the connection before reading everything.
    let _ = stream.write_all(format!("GET {long} HTTP/1.1\r\n").as_bytes());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response);
    assert!(
        response.is_empty() || response.starts_with("HTTP/1.1 4"),
        "{response}"
    );
    server.terminate();
    Ok(())
}

/// Checks that connections that never finish a request do not block other HTTP requests or
/// ZooKeeper clients.
fn idle_connections_do_not_block_requests() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("admin.idleTimeout", "5000")
        .start()?;
    let begin = || {
        let mut stream =
            TcpStream::connect(loopback_address(port.number())).expect("connect to the server");
        let started = stream.write_all(b"GET /commands/ruok HTTP/1.1\r\n");
        started.expect("send a partial request");
        stream
    };
    let _open: Vec<_> = (0..MAX_CONNECTIONS).map(|_| begin()).collect();
    let refused = read(&mut begin());
    assert_eq!(refused.status, 503);
    let mut client = Client::connect(server.address());
    assert_eq!(
        client
            .call(op::CREATE, &create_request_body("/a", b"", 0))
            .error,
        0
    );
    wait_for("idle connections to be closed", || {
        (get(port.number(), "ruok").status == 200).then_some(())
    });
    server.terminate();
    Ok(())
}

fn port_conflict_is_reported() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let there = std::net::TcpListener::bind(loopback_address(0)).expect("bind the socket");
    let port = there
        .local_addr()
        .expect("get the local address")
        .port()
        .to_string();
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("admin.enableServer", "true")
        .with_config("admin.serverAddress", "127.0.0.1")
        .with_config("admin.serverPort", &port);
    let refused = setup.try_start()?.expect_err("its port is taken");
    assert_eq!(refused.code, Some(4));
    let printed = format!("Unable to start AdminServer, exiting abnormally: port {port}");
    assert!(refused.log.contains(&printed), "{}", refused.log);
    Ok(())
}

/// The metrics of a standalone server that are used by published dashboards and alert rules.
const DASHBOARD_METRICS: &str = "znode_count num_alive_connections approximate_data_size watch_count \
    election_time_count open_file_descriptor_count fsynctime_sum fsynctime_count snapshottime_sum \
    avg_latency uptime jvm_memory_bytes_used{area=\"heap\"} jvm_memory_bytes_max{area=\"heap\"} \
    jvm_threads_deadlocked jvm_gc_collection_seconds_sum{gc=\"none\"}";

fn dashboard_metrics_are_exported() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("metricsProvider.className", class)
        .with_config("metricsProvider.httpPort", &port.number().to_string())
        .start()?;
    let mut client = Client::connect(server.address());
    assert_eq!(
        client
            .call(op::CREATE, &create_request_body("/a", b"", 0))
            .error,
        0
    );
    let response = send(port.number(), "GET", "/metrics");
    assert!(
        response
            .head
            .contains("content-type: text/plain; version=0.0.4"),
        "{}",
        response.head
    );
    let samples = response.body.lines().filter(|line| !line.starts_with('#'));
    let samples: BTreeMap<_, _> = samples
        .map(|line| line.rsplit_once(' ').expect("a name and a value"))
        .collect();
    for name in DASHBOARD_METRICS.split_whitespace() {
        let value = samples
            .get(name)
            .and_then(|value| value.parse::<f64>().ok());
        assert!(value.is_some_and(|value| 0.0 <= value), "{name}: {value:?}");
    }
    assert_eq!(samples["znode_count"], "6.0");
    assert_eq!(samples["op_count_create"], "1.0");
    assert_eq!(send(port.number(), "GET", "/").status, 404);
    assert_eq!(send(port.number(), "POST", "/metrics").status, 405);
    server.terminate();
    Ok(())
}
