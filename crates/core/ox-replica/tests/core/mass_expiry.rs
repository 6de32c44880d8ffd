//! A leader with much queued work keeps its followers, and one that makes no progress loses them.

use ox_proto::{Acl, MultiOp, Request, SessionId};
use ox_replica::{CoreInput, ServerMode};

use crate::ensemble::TestEnsemble;
use crate::server::*;

const LEADER: usize = 3;
const SYNC_LIMIT_MS: i64 = 5000;

fn create_ephemerals(client: u32, count: usize) -> Request {
    let create = |n| build_create(&format!("/{client}-{n}"), 1, &[Acl::world(Acl::ALL)]);
    multi_request(&Vec::from_iter((0..count).map(create).map(MultiOp::Create)))
}

/// Returns a server with more sessions than one batch closes.
fn server_with_idle_sessions() -> TestServer {
    let sessions = Vec::from_iter((1..=10_000).map(|id| (SessionId(id), 4000)));
    let tree = ox_tree::DataTree::new(1, TREE_OPTIONS);
    TestServer::with_tree(tree, test_settings(), &sessions)
}

#[test]
fn each_batch_of_expired_sessions_commits_before_the_next_is_prepared() {
    let mut server = server_with_idle_sessions();
    server.advance_time(20_000);
    assert_eq!(server.log.len(), 4096);
    for logged in [8192, 10_000] {
        server.flush();
        server.advance_time(0);
        assert_eq!(server.log.len(), logged);
    }
    server.flush();
    assert!(server.database.sessions.is_empty());
}

#[test]
fn session_that_waits_for_its_batch_can_be_resumed() {
    let mut server = server_with_idle_sessions();
    server.advance_time(5000);
    server.reattach_session(1, SessionId(10_000));
    for _ in 0..3 {
        server.flush();
        server.advance_time(0);
    }
    assert_eq!(
        Vec::from_iter(server.database.sessions.keys()),
        [&SessionId(10_000)]
    );
}

#[test]
fn sessions_do_not_expire_before_the_activity_during_a_long_turn_is_read() {
    let mut server = TestServer::new();
    let (active, _idle) = (server.connect(1), server.connect(2));
    server.advance_clock(10_000);
    server.continue_input(0);
    server.advance_time(0);
    server.touch_session(1);
    server.advance_time(1000);
    server.flush();
    assert_eq!(Vec::from_iter(server.database.sessions.keys()), [&active]);
}

/// Returns an ensemble whose leader commits eight large closes once its own log is synced.
fn ensemble_before_large_commit() -> TestEnsemble {
    let mut ensemble = TestEnsemble::new(3, 0);
    for client in 1..=8 {
        ensemble.connect(LEADER, client);
        let create = [create_ephemerals(client, 4100)];
        ensemble.with_member_and_deliver(LEADER, |server| server.send(client, &create));
        ensemble.take_transcript();
    }
    ensemble.set_disk_sync_enabled(LEADER, false);
    ensemble.set_disk_sync_enabled(2, false);
    for client in 1..=8 {
        let close = [CLOSE_SESSION_REQUEST];
        ensemble.with_member_and_deliver(LEADER, |server| server.send(client, &close));
    }
    ensemble
}

#[test]
fn leader_keeps_its_followers_during_a_turn_that_outlasts_the_sync_limit() {
    let mut ensemble = ensemble_before_large_commit();
    let (modes, started_ms) = (ensemble.modes(), ensemble.member(LEADER).now_ms());
    ensemble.freeze(LEADER);
    ensemble.with_member(LEADER, |server| {
        let flushed = CoreInput::Flushed(server.log.last().expect("a record").0);
        server.begin_input(flushed);
    });
    ensemble.set_disk_sync_enabled(2, true);
    while ensemble.member(LEADER).core.is_input_incomplete() {
        ensemble.advance_time(SYNC_LIMIT_MS / 4);
        ensemble.with_member(LEADER, |server| server.continue_input(started_ms));
    }
    assert!(SYNC_LIMIT_MS < ensemble.member(LEADER).now_ms() - started_ms);
    // The timer is handled before the responses that have arrived meanwhile.
    ensemble.with_member(LEADER, |server| {
        server.handle_input(CoreInput::Timeout { delivered: true });
    });
    ensemble.thaw(LEADER);
    ensemble.set_disk_sync_enabled(LEADER, true);
    ensemble.advance_time(2 * SYNC_LIMIT_MS);
    assert_eq!(ensemble.modes(), modes);
    for member in 1..=3 {
        let tree = &ensemble.member(member).database.tree;
        assert_eq!((tree.ephemeral_count(), tree.last_zxid().epoch()), (0, 1));
    }
}

#[test]
fn leader_that_is_stuck_in_a_turn_is_replaced_within_the_sync_limit_and_one_election() {
    const ELECTION_MS: i64 = 1000;
    let mut ensemble = ensemble_before_large_commit();
    let started_ms = ensemble.member(LEADER).now_ms();
    ensemble.freeze(LEADER);
    ensemble.with_member(LEADER, |server| {
        let flushed = CoreInput::Flushed(server.log.last().expect("a record").0);
        server.begin_input(flushed);
        server.continue_input(started_ms);
    });
    ensemble.set_disk_sync_enabled(2, true);
    ensemble.advance_time(SYNC_LIMIT_MS + ELECTION_MS);
    let new_modes = [Some(ServerMode::Follower), Some(ServerMode::Leader)];
    assert_eq!(ensemble.modes()[..2], new_modes);
    assert_eq!(ensemble.member(2).database.tree.ephemeral_count(), 0);
}

#[test]
fn busy_leader_still_steps_down_without_a_quorum() {
    let mut ensemble = TestEnsemble::new(3, 0);
    let started_ms = ensemble.member(LEADER).now_ms();
    ensemble.pause_inbound(1);
    ensemble.pause_inbound(2);
    ensemble.advance_time(1000);
    ensemble.with_member(LEADER, |server| server.continue_input(started_ms));
    ensemble.advance_time(SYNC_LIMIT_MS + 1000);
    assert_eq!(ensemble.modes()[LEADER - 1], None);
}

#[test]
fn leases_are_enforced_during_a_long_turn() {
    let mut ensemble = ensemble_before_large_commit();
    ensemble.with_member(LEADER, |server| {
        let flushed = CoreInput::Flushed(server.log.last().expect("a record").0);
        server.begin_input(flushed);
        server.take_transcript();
        server.advance_clock(server.core.poll_lease_timeout().unwrap().0 - server.now_ms() - 1);
        server.enforce_leases();
        server.assert_transcript(&[]);
        server.advance_clock(SYNC_LIMIT_MS);
        server.enforce_leases();
        assert!(server.take_transcript().contains(&"3/8: close".to_owned()));
        assert!(server.core.is_input_incomplete());
    });
}
