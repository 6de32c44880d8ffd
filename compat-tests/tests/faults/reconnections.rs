//! Tests that a session that reconnects during a disk stall stays alive, and sees its earlier write.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::faults::tracer::require_strace;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, JuteReader, create_request_body, op, read_body};

use crate::faults::slow::{LOG_THREAD, stall_disk};

const SESSION_TIMEOUT_MS: i32 = 2_000;

/// Longer than the session timeout and a tick.
const STALL: Duration = Duration::from_secs(3);

pub(crate) fn session_order_standalone() -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path());
    let setup = setup
        .with_config("tickTime", "500")
        .with_config("maxSessionTimeout", "60000");
    let server = setup.start()?;
    assert_session_order(&server, LOG_THREAD, home.path());
    Ok(())
}

/// The server takes no further requests, but an idle session can still be resumed.
pub(crate) fn session_is_resumed_at_the_outstanding_limit() -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path());
    let server = setup.with_config("globalOutstandingLimit", "1").start()?;
    let [idle, mut writer] = [(); 2].map(|()| Client::connect(server.address()));
    let _stall = stall_disk(&server, LOG_THREAD, home.path());
    for (count, path) in [(1, "/first"), (2, "/second")] {
        writer.send(op::CREATE, &create_request_body(path, b"", 0));
        wait_for("an outstanding write", || {
            let status = server.four_letter_word("srvr").ok();
            status.filter(|it| it.contains(&format!("Outstanding: {count}\n")))
        });
    }
    let resumed = Client::resume_session(server.address(), idle.session, 10_000);
    assert_eq!(resumed.expect("a handshake").timeout_ms, 10_000);
    Ok(())
}

pub(crate) fn session_order_local_session() -> Result<(), SkipReason> {
    let builder = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 2]);
    reconnect_to_follower(&builder.with_config("localSessionsEnabled", "true"))
}

pub(crate) fn session_order_apache_leader() -> Result<(), SkipReason> {
    let kinds = [ServerKind::under_test(), ServerKind::reference()];
    reconnect_to_follower(&EnsembleBuilder::with_voters(&kinds))
}

/// With two voters, nothing commits while the follower's disk is stalled.
fn reconnect_to_follower(builder: &EnsembleBuilder) -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = builder.write_configs(home.path());
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 2);
    let log_thread = match ensemble.server_kind(1) {
        ServerKind::Oxkeeper => LOG_THREAD,
        ServerKind::Apache(_) => "SyncThread:1",
    };
    assert_session_order(ensemble.server(1), log_thread, home.path());
    Ok(())
}

fn assert_session_order(server: &Server, log_thread: &str, home: &Path) {
    let mut first = Client::connect(server.address());
    first.create("/lock", b"", 0);
    let stall = stall_disk(server, log_thread, home);
    // A server may discard a request that it has not accepted when the session moves. A request is
    // counted just before it is accepted, so only the second count proves that the first one was.
    for (count, path) in [(1, "/lock/contender"), (2, "/other")] {
        first.send(op::CREATE, &create_request_body(path, b"", 0));
        wait_for("an outstanding write", || {
            let status = server.four_letter_word("srvr").ok();
            status.filter(|it| it.contains(&format!("Outstanding: {count}\n")))
        });
    }

    let second = Client::resume_session(server.address(), first.session, SESSION_TIMEOUT_MS);
    let mut second = second.expect("the handshake does not wait for the disk");
    assert_eq!(second.timeout_ms, SESSION_TIMEOUT_MS);
    second.continue_xids_from(first.next_xid());
    second.send(op::GET_CHILDREN, &read_body("/lock", false));
    // The pings arrive behind a request that exceeds the connection's buffer.
    second.send(op::CREATE, &create_request_body("/large", &[1; 100_000], 0));
    let started = Instant::now();
    while started.elapsed() < STALL {
        let reply = second.receive_reply_with_timeout(Duration::from_millis(100));
        let error = reply.expect_err("the read has overtaken the write");
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        second.send_ping();
    }
    drop(stall);
    let listing = second.receive_reply().expect("the listing");
    assert_eq!(JuteReader(&listing.body).read_strings(), ["contender"]);
    let third = Client::resume_session(server.address(), first.session, SESSION_TIMEOUT_MS);
    assert_ne!(
        third.expect("a handshake").timeout_ms,
        0,
        "the session has expired"
    );
}
