//! Tests that a member without a quorum disconnects its clients before their sessions can expire,
//! whatever it or their connections are waiting for, and that a quorum of followers keeps its clients.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::cache::require_command;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::faults::tracer::require_strace;
use compat_tests::http::run_curl;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, ReceiveResult, op, read_body, set_data_body};

use crate::faults::flood::{FLOOD_PATH, WriteFlood};
use crate::faults::slow::{LOG_THREAD, stall_disk};

const SESSION_TIMEOUT_MS: u16 = 9_000;
const LARGE_DATA_BYTES: usize = 900_000;

/// Configures members that keep their roles for longer than a session lasts.
fn configure_ensemble(home: &Path) -> Ensemble {
    EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config("syncLimit", "120")
        .with_config("globalOutstandingLimit", "10")
        .write_configs(home)
}

fn connect(address: SocketAddr) -> Client {
    Client::open_session(address, SESSION_TIMEOUT_MS.into()).expect("a handshake")
}

fn earliest_expiry() -> Instant {
    Instant::now() + Duration::from_millis(SESSION_TIMEOUT_MS.into())
}

fn is_closed_by(client: &mut Client, deadline: Instant) -> bool {
    let left = deadline.saturating_duration_since(Instant::now());
    let received = client
        .connection()
        .receive_frame(left.max(Duration::from_millis(1)));
    matches!(received, ReceiveResult::Closed)
}

pub(crate) fn leases_with_a_paused_leader() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("syncLimit", "120")
        .write_configs(home.path());
    ensemble.start_all()?;
    let (leader, followers) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    let mut clients = [0, 1].map(|index| connect(ensemble.client_address(followers[index])));
    clients[0].create("/lock", b"", 1);
    clients[1].create("/other", b"", 1);
    ensemble.pause(leader);
    let expiry = earliest_expiry();
    wait_for("a session timeout to pass", || {
        assert!(
            clients
                .iter_mut()
                .all(|client| client.get("/lock").is_some())
        );
        (expiry <= Instant::now()).then_some(())
    });
    ensemble.resume(leader);
    clients[0].create("/resumed", b"", 1);
    assert!(clients[0].get("/other").is_some());
    Ok(())
}

pub(crate) fn leases_with_full_queues() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = configure_ensemble(home.path());
    ensemble.start_all()?;
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let address = ensemble.client_address(follower);
    Client::connect(address).create("/large", &vec![0; LARGE_DATA_BYTES], 0);
    let flood = WriteFlood::start(&[address]);
    // The large writes together exceed the limit on bytes in flight.
    let mut clients = [
        ("idle", 0),
        ("small write", 1),
        ("large write", LARGE_DATA_BYTES),
        ("large write", LARGE_DATA_BYTES),
        ("large write", LARGE_DATA_BYTES),
    ]
    .map(|(name, length)| (name, length, connect(address)));
    let mut slow_reader = connect(address);
    let expiry = earliest_expiry();
    ensemble.pause(leader);
    for _ in 0..20 {
        slow_reader.send(op::GET_DATA, &read_body("/large", false));
    }
    flood.wait_until_saturated();
    for (_, length, client) in &mut clients[1..] {
        client.send(
            op::SET_DATA,
            &set_data_body(FLOOD_PATH, &vec![0; *length], -1),
        );
    }

    let mut open = Vec::new();
    for (name, _, client) in &mut clients {
        if !is_closed_by(client, expiry) {
            open.push(*name);
        }
    }
    let is_reset = wait_for("a reset or the expiry", || {
        let error = slow_reader.connection().stream().take_error();
        let is_reset = error.expect("query the socket").is_some();
        (is_reset || expiry <= Instant::now()).then_some(is_reset)
    });
    open.extend((!is_reset).then_some("unread output"));
    ensemble.kill(follower);
    assert!(open.is_empty(), "still connected at the expiry: {open:?}");
    Ok(())
}

pub(crate) fn leases_during_a_restore() -> Result<(), SkipReason> {
    require_strace()?;
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = configure_ensemble(home.path());
    let port = ReservedPort::reserve();
    for key in [
        "admin.enableServer",
        "admin.snapshot.enabled",
        "admin.restore.enabled",
    ] {
        ensemble.set_config_value(2, key, "true");
    }
    ensemble.set_config_value(2, "admin.serverPort", &port.number().to_string());
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 2);
    Client::connect(ensemble.client_address(2)).close();
    ensemble.wait_for_cluster_id();
    let file = home.path().join("snapshot").display().to_string();
    let run_command = |command: &str, option: &str, value: &str| {
        let url = format!("http://127.0.0.1:{}/commands/{command}", port.number());
        let kind = "Content-Type: application/octet-stream";
        run_curl(&["-H", "Authorization: ip", "-H", kind, option, value, &url]).map(|it| it.status)
    };
    assert_eq!(
        wait_for("a snapshot", || run_command("snapshot", "--output", &file)),
        200
    );
    let mut client = connect(ensemble.client_address(2));
    let expiry = earliest_expiry();
    std::thread::scope(|scope| {
        let stall = stall_disk(ensemble.server(2), LOG_THREAD, home.path());
        let restore = scope.spawn(|| run_command("restore", "--data-binary", &format!("@{file}")));
        assert!(
            is_closed_by(&mut client, expiry),
            "still connected at the expiry"
        );
        assert!(!restore.is_finished(), "the restore is not stalled");
        drop(stall);
        assert_eq!(
            restore.join().expect("the thread does not panic"),
            Some(200)
        );
    });
    Ok(())
}
