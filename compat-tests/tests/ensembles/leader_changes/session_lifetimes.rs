//! Tests that a session lives as long as its client is active, and no longer.

use std::io::ErrorKind;
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::faults::tracer::require_strace;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL, PING_XID, add_watch_body, op, read_body};

use super::cluster::{Cluster, SHORT_TICK};
use super::hung_disk::hang_disk;
use super::session::Session;

fn watch_recursively(session: &mut Session, path: &str) {
    session.call(op::ADD_WATCH, &add_watch_body(path, 1));
}

/// One lock holder pings but reads no events, and another reads its events but does not ping.
pub(crate) fn pings_count_behind_events_and_a_silent_watcher_stays_connected()
-> Result<(), SkipReason> {
    let cluster = Cluster::start(&SHORT_TICK)?;
    let (leader, [follower, _]) = cluster.roles();
    let mut rival = Session::open(&cluster, leader);
    rival.create("/ticks", 0);
    let long_path = rival.create(&format!("/{}", "x".repeat(200_000)), 0);
    let mut behind = Session::with_timeout(&cluster, follower, 5000);
    behind.create("/behind", EPHEMERAL);
    watch_recursively(&mut behind, &long_path);
    // These events exceed the socket buffers and the output limit.
    for _ in 0..35 {
        rival.set(&long_path);
        behind.client.send_ping();
    }

    let mut silent = Session::with_timeout(&cluster, follower, 6000);
    silent.create("/silent", EPHEMERAL);
    watch_recursively(&mut silent, "/ticks");
    let mut was_closed_early = false;
    wait_for("the silent session to expire", || {
        behind.client.send_ping();
        rival.set("/ticks");
        let reply = silent
            .client
            .receive_reply_with_timeout(Duration::from_millis(50));
        let is_closed = reply.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset);
        // A write is ordered after an expiry that has only been proposed.
        rival.set("/");
        let is_locked = rival.sync_and_stat("/silent").is_some();
        was_closed_early |= is_closed && is_locked;
        (!is_locked).then_some(())
    });
    let is_kept = rival.sync_and_stat("/behind").is_some();
    assert!(
        is_kept && !was_closed_early,
        "kept: {is_kept}, closed before the expiry: {was_closed_early}"
    );
    assert_eq!(
        behind.client.receive_reply().expect("a response").xid,
        PING_XID
    );
    Ok(())
}

pub(crate) fn silent_session_expires_on_a_flapping_follower() -> Result<(), SkipReason> {
    let cluster = Cluster::start(&SHORT_TICK)?;
    let (leader, [follower, _]) = cluster.roles();
    let mut rival = Session::open(&cluster, leader);
    let mut holder = Session::with_timeout(&cluster, follower, 4000);
    holder.create("/lock", EPHEMERAL);
    wait_for("the lock to be released", || {
        cluster.relay(follower, leader).disconnect();
        // The follower rejoins while this waits for the holder's connection to close.
        let reply = holder
            .client
            .receive_reply_with_timeout(Duration::from_secs(1));
        reply.expect_err("no request was sent");
        rival.sync_and_stat("/lock").is_none().then_some(())
    });
    holder.assert_counted_as_kept();
    Ok(())
}

/// One follower is dead and the other cannot sync, so no move can commit.
pub(crate) fn moving_session_gets_only_pings_answered_while_a_disk_hangs() -> Result<(), SkipReason>
{
    require_strace()?;
    let mut cluster = Cluster::start(&[])?;
    let (leader, [dead, hung]) = cluster.roles();
    let moves = [leader, hung].map(|to| (Session::open(&cluster, dead).client, to));
    let (tracer, last_zxid) = hang_disk(&cluster, hung);
    cluster.ensemble.kill(dead);
    let clients = moves.map(|(old, to)| {
        let address = cluster.ensemble.client_address(to);
        let resumed = Client::resume_session(address, old.session, old.timeout_ms);
        let mut client = resumed.expect("the handshake does not wait for the disk");
        client.send(op::EXISTS, &read_body("/", false));
        for _ in 0..3 {
            client.send_ping();
            let reply = client.receive_reply().expect("a response");
            assert_eq!((reply.xid, reply.zxid, reply.error), (PING_XID, 0, 0));
        }
        client
    });
    drop(tracer);
    for mut client in clients {
        let reply = client.receive_reply().expect("a response");
        assert!(last_zxid < reply.zxid, "the read precedes the move");
    }
    Ok(())
}
