//! Tests for leases, leadership transfer and connections that survive a leader change.
//!
//! Server 3 leads at first. The rules are in `docs/internals/leader-changes.md`.

use ox_proto::{ConnectRequest, PeerState, ServerId, SessionId};
use ox_replica::{CloseReason, CoreSettings, ServerMode};
use ox_session::{LocalSessions, derive_session_password};
use ox_zab::{TransferError, TransferTarget};

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

const TIMEOUT_MS: i32 = 12_000;

/// Starts three voters and an observer. Transactions 1 and 2 create the sessions of the clients of
/// servers 1 and 2.
fn start_ensemble() -> TestEnsemble {
    let mut e = TestEnsemble::keeping_connections(3, 1, test_settings());
    connect(&mut e, 1, TIMEOUT_MS);
    connect(&mut e, 2, TIMEOUT_MS);
    e
}

fn connect(e: &mut TestEnsemble, sid: MemberId, timeout_ms: i32) -> SessionId {
    let request = ConnectRequest {
        timeout_ms,
        ..connect_request(SessionId::NONE, &[])
    };
    e.with_member_and_deliver(sid, |s| s.send_connect(1, request));
    e.assert_transcript(&[&format!("{sid}/1: session")]);
    e.member(sid).session_id(1)
}

/// Returns the reason for each connection that a member has closed since the last call.
fn close_reasons(e: &mut TestEnsemble, sid: MemberId) -> Vec<CloseReason> {
    let counts = e.with_member(sid, |s| s.core.take_counters().closed_connections);
    let reasons = CloseReason::ALL.into_iter().zip(counts);
    let repeat = |(reason, count)| (0..count).map(move |_| reason);
    reasons.flat_map(repeat).collect()
}

fn leader_of(e: &TestEnsemble, sid: MemberId) -> Option<i64> {
    e.member(sid).core.peer().leader().map(|leader| leader.0)
}

#[test]
fn lost_requests_are_resent_in_order_and_watches_survive() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(2, |s| s.send(1, &[exists_request("/a", true)]));
    e.take_transcript();
    e.pause_inbound(3);
    let requests = [
        create_request("/a"),
        get_data_request("/a", false),
        sync_request(),
        create_request("/b"),
    ];
    e.with_member_and_deliver(1, |s| s.send(1, &requests));
    e.set_reachable(3, false);
    e.assert_transcript(&[
        "2/1: NodeCreated /a @2/1",
        "1/1: 1 @2/1 /a",
        "1/1: 2 @2/1 0",
        "1/1: 3 @2/1 ok",
        "1/1: 4 @2/2 /b",
    ]);
}

#[test]
fn outcomes_in_the_old_epoch_are_answered_once() {
    let mut e = start_ensemble();
    // Server 2 logs the proposals. Server 1 never receives them from the old leader.
    e.set_disk_sync_enabled(3, false);
    e.pause_inbound(1);
    let requests = [
        sync_request(),
        exists_request("/a", false),
        create_request("/a"),
        create_request("/a"),
    ];
    e.with_member_and_deliver(1, |s| s.send(1, &requests));
    e.discard_inbound(1);
    e.set_reachable(3, false);
    e.resume_inbound(1);
    e.assert_transcript(&[
        "1/1: 1 @1/2 ok",
        "1/1: 2 @1/2 !NoNode",
        "1/1: 3 @1/3 /a",
        "1/1: 4 @1/4 !NodeExists",
    ]);
    assert_eq!(e.member(1).log.len(), 4);
}

#[test]
fn nothing_is_sent_until_the_next_leader_is_established() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(2, |s| s.send(1, &[exists_request("/a", true)]));
    e.take_transcript();
    e.set_disk_sync_enabled(3, false);
    e.pause_inbound(1);
    e.with_member_and_deliver(2, |s| s.send(1, &[create_request("/a")]));
    e.discard_inbound(1);
    e.set_reachable(3, false);
    // Server 2 is elected and applies its tail, but cannot store the new epoch.
    e.set_disk_sync_enabled(2, false);
    e.resume_inbound(1);
    assert!(e.member(2).database.tree.get_node("/a").is_some());
    assert!(e.member(2).database.is_awaiting_leader());
    e.with_member_and_deliver(2, |s| s.send(1, &[get_data_request("/a", false)]));
    e.assert_transcript(&[]);
    e.advance_time(4500);
    let mut closed = e.take_transcript();
    closed.sort();
    assert_eq!(closed, ["1/1: close", "2/1: close"]);
    assert_eq!(close_reasons(&mut e, 2), [CloseReason::Timeout]);
    assert!(!e.member(2).database.is_awaiting_leader());
    e.with_member_and_deliver(2, |s| s.disconnect_client(1));
    e.assert_transcript(&["2/1: release"]);
}

#[test]
fn lost_write_is_resent_after_rejoining_the_same_leader() {
    let mut e = start_ensemble();
    e.set_reachable(1, false);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.assert_transcript(&[]);
    e.set_reachable(1, true);
    e.advance_time(1000);
    e.assert_transcript(&["1/1: 1 @1/3 /a"]);
}

#[test]
fn pending_write_is_not_resent_after_rejoining_the_same_leader() {
    let mut e = start_ensemble();
    for sid in [2, 3] {
        e.set_disk_sync_enabled(sid, false);
    }
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.set_reachable(1, false);
    e.set_reachable(1, true);
    e.advance_time(1000);
    e.assert_transcript(&[]);
    for sid in [2, 3] {
        e.set_disk_sync_enabled(sid, true);
    }
    e.assert_transcript(&["1/1: 1 @1/3 /a"]);
    assert_eq!(e.member(3).log.len(), 3);
}

#[test]
fn connections_survive_an_election_with_slow_disks() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(2, false);
    e.set_reachable(3, false);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.advance_time(4000);
    e.assert_transcript(&[]);
    e.set_disk_sync_enabled(2, true);
    e.assert_transcript(&["1/1: 1 @2/1 /a"]);
}

#[test]
fn deposed_leader_truncates_its_tail_and_keeps_its_clients() {
    let mut e = start_ensemble();
    connect(&mut e, 3, TIMEOUT_MS);
    // The followers store the leader's term.
    e.advance_time(1000);
    for sid in [1, 2, 4] {
        e.pause_inbound(sid);
    }
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/tail")]));
    e.freeze(3);
    for sid in [1, 2, 4] {
        e.discard_inbound(sid);
        e.resume_inbound(sid);
    }
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.advance_time(2000);
    e.assert_transcript(&["1/1: 1 @2/1 /a"]);

    e.set_reachable(3, false);
    e.set_reachable(3, true);
    e.thaw(3);
    e.advance_time(4000);
    e.assert_transcript(&["3/1: 1 @2/2 /tail"]);
}

#[test]
fn partitioned_member_releases_its_clients_after_two_seconds() {
    let mut e = start_ensemble();
    e.set_reachable(1, false);
    e.advance_time(2000);
    e.assert_transcript(&["1/1: close"]);
    assert_eq!(close_reasons(&mut e, 1), [CloseReason::Timeout]);
}

#[test]
fn member_that_hears_nobody_releases_its_clients_soon_after_sync_limit() {
    let settings = CoreSettings {
        session_leases: false,
        ..test_settings()
    };
    let mut e = TestEnsemble::keeping_connections(3, 0, settings);
    connect(&mut e, 1, 40_000);
    let sync_limit = e.member(1).core.peer().settings().sync_timeout_ms();
    // The member's read timeout ends its role, and no vote is answered.
    e.pause_inbound(1);
    e.advance_time(sync_limit - 300);
    e.assert_transcript(&[]);
    e.set_reachable(1, false);
    e.deliver_only_disconnects(1);
    e.advance_time(1100);
    e.assert_transcript(&["1/1: close"]);
}

#[test]
fn isolated_leader_expires_only_the_sessions_that_were_really_idle() {
    let settings = CoreSettings {
        session_leases: false,
        ..test_settings()
    };
    let mut e = TestEnsemble::keeping_connections(3, 0, settings);
    let [active, _idle] = [1, 2].map(|sid| connect(&mut e, sid, 2000));
    e.pause_inbound(3);
    for second in 0..8 {
        e.with_member_and_deliver(1, |s| s.touch_session(1));
        e.advance_time(1000);
        if second == 3 {
            e.resume_inbound(3);
        }
    }
    let sessions = &e.member(3).database.sessions;
    assert_eq!(sessions.keys().collect::<Vec<_>>(), [&active]);
}

#[test]
fn leader_and_followers_store_the_epoch_concurrently() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(2, false);
    e.set_reachable(3, false);
    e.advance_time(300);
    let epochs = e.member(1).core.peer().epochs();
    assert_eq!(leader_of(&e, 1), Some(2));
    // The follower is not synchronized before the leader's own acceptance is durable.
    assert_eq!((epochs.accepted, epochs.current), (2, Some(1)));
    e.set_disk_sync_enabled(2, true);
    assert_eq!(e.member(1).core.peer().epochs().current, Some(2));
}

/// Starts three voters, and an observer that connects to a follower and has one client.
fn start_with_observer_master() -> (TestEnsemble, SessionId) {
    let mut e = TestEnsemble::start(3, 1, &test_settings(), |zab| {
        (zab.keeps_connections, zab.observers.master_limit) = (true, Some(1 << 20));
    });
    let session = connect(&mut e, 4, TIMEOUT_MS);
    e.pause_inbound(3);
    (e, session)
}

#[test]
fn observer_behind_a_master_keeps_its_clients() {
    let (mut e, _) = start_with_observer_master();
    e.with_member_and_deliver(4, |s| s.send(1, &[create_request("/a")]));
    e.set_reachable(3, false);
    e.advance_time(1500);
    e.assert_transcript(&["4/1: 1 @2/1 /a"]);
}

#[test]
fn observer_behind_a_master_learns_of_a_move_to_either_follower() {
    for follower in [1, 2] {
        let (mut e, session) = start_with_observer_master();
        e.resume_inbound(3);
        e.with_member_and_deliver(follower, |s| s.reattach_session(2, session));
        e.set_reachable(3, false);
        e.advance_time(1500);
        assert_eq!(close_reasons(&mut e, 4), [CloseReason::SessionChanged]);
    }
}

#[test]
fn write_from_an_observer_that_the_session_has_left_is_refused() {
    for follower in [1, 2] {
        let (mut e, session) = start_with_observer_master();
        e.resume_inbound(3);
        e.pause_inbound(4);
        e.with_member_and_deliver(follower, |s| s.reattach_session(2, session));
        e.with_member_and_deliver(4, |s| s.send(1, &[create_request("/a")]));
        e.take_transcript();
        e.with_member_and_deliver(follower, |s| {
            s.send(2, &[create_request("/b"), create_request("/a")]);
        });
        let created = |xid, zxid, path| format!("{follower}/2: {xid} @1/{zxid} {path}");
        e.assert_transcript(&[&created(1, 4, "/b"), &created(2, 5, "/a")]);
    }
}

#[test]
fn previous_leader_is_used_if_it_is_the_only_live_master() {
    let (mut e, _) = start_with_observer_master();
    e.resume_inbound(3);
    e.set_reachable(3, false);
    e.set_reachable(4, false);
    e.advance_time(300);
    e.set_reachable(3, true);
    e.advance_time(500);
    e.set_reachable(1, false);
    e.set_reachable(4, true);
    e.advance_time(900);
    assert_eq!(e.modes()[3], Some(ServerMode::Observer));
}

#[test]
fn observer_that_changes_its_master_within_an_epoch_resends_nothing() {
    let (mut e, _) = start_with_observer_master();
    // The master has forwarded this write, and the leader has yet to read it.
    e.with_member_and_deliver(4, |s| s.send(1, &[create_request("/a")]));
    e.set_reachable(4, false);
    e.set_reachable(4, true);
    e.resume_inbound(3);
    e.advance_time(1500);
    assert_eq!(close_reasons(&mut e, 4), [CloseReason::OtherEpoch]);
}

#[test]
fn ping_is_probed_although_an_earlier_probe_is_unanswered() {
    let mut e = TestEnsemble::new(3, 0);
    connect(&mut e, 1, TIMEOUT_MS);
    e.advance_time(2900);
    // The periodic probe at 3000 ms gets no answer before the ping.
    e.pause_inbound(1);
    e.advance_time(1100);
    e.with_member_and_deliver(1, |s| s.touch_session(1));
    let pinged_at = e.member(1).now_ms();
    e.advance_time(100);
    // Nothing that the member sends from now on is answered.
    e.pause_inbound(3);
    e.resume_inbound(1);
    assert_eq!(e.member(1).confirmed[&1], pinged_at);
}

#[test]
fn connections_survive_a_failed_first_election() {
    let mut e = start_ensemble();
    // Server 2 accepts epoch 2 as its leader, but loses its follower before that has accepted it.
    e.set_disk_sync_enabled(1, false);
    e.set_reachable(3, false);
    e.advance_time(300);
    assert_eq!(e.member(2).core.peer().epochs().accepted, 2);
    e.set_reachable(2, false);
    e.set_disk_sync_enabled(1, true);
    e.set_reachable(3, true);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.advance_time(1000);
    let transcript = e.take_transcript();
    assert!(
        transcript.contains(&"1/1: 1 @3/1 /a".into()),
        "{transcript:?}"
    );
}

#[test]
fn move_from_a_connected_member_is_not_logged_but_is_remembered() {
    let mut e = start_ensemble();
    let session = e.member(1).session_id(1);
    e.with_member_and_deliver(2, |s| s.reattach_session(2, session));
    e.assert_transcript(&["2/2: session"]);
    assert_eq!(e.member(3).log.len(), 2);
    e.set_reachable(3, false);
    e.assert_transcript(&["1/1: close"]);
    assert_eq!(close_reasons(&mut e, 1), [CloseReason::SessionChanged]);
}

#[test]
fn stale_write_of_a_moved_session_is_never_resent() {
    let mut e = start_ensemble();
    let session = e.member(1).session_id(1);
    // Server 1 holds the connection and its write, while the client moves to server 2.
    e.set_reachable(1, false);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/orphan")]));
    e.with_member_and_deliver(2, |s| s.reattach_session(2, session));
    e.assert_transcript(&["2/2: only pings", "2/2: session", "2/2: resume"]);
    assert_eq!(e.member(3).log.len(), 3, "the move is logged");
    e.set_reachable(3, false);
    e.set_reachable(1, true);
    e.advance_time(1000);
    e.assert_transcript(&["1/1: close"]);
    assert_eq!(close_reasons(&mut e, 1), [CloseReason::SessionChanged]);
    assert_eq!(e.modes()[1], Some(ServerMode::Leader));
    assert!(e.member(2).database.tree.get_node("/orphan").is_none());
}

#[test]
fn error_for_a_reused_cxid_does_not_answer_a_held_request() {
    let mut e = start_ensemble();
    let session = e.member(1).session_id(1);
    e.with_member_and_deliver(2, |s| s.reattach_session(2, session));
    e.take_transcript();
    // Both connections send xid 1. Only the stale one reaches the leader, which rejects it.
    e.set_reachable(2, false);
    e.with_member_and_deliver(2, |s| {
        s.send(2, &[create_request("/new"), create_request("/b")])
    });
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/stale")]));
    e.assert_transcript(&["1/1: close"]);
    e.set_reachable(3, false);
    e.set_reachable(2, true);
    e.advance_time(1000);
    e.assert_transcript(&["2/2: close"]);
    assert!(e.member(1).database.tree.get_node("/b").is_none());
}

#[test]
fn new_leader_learns_a_renegotiated_timeout() {
    // Server 2 becomes the leader.
    for sid in [1, 2] {
        let mut e = TestEnsemble::keeping_connections(3, 0, test_settings());
        let session = connect(&mut e, sid, 2000);
        e.advance_time(600);
        let request = ConnectRequest {
            timeout_ms: 20_000,
            ..connect_request(session, &derive_session_password(session))
        };
        e.with_member_and_deliver(sid, |s| s.send_connect(2, request));
        e.take_transcript();
        e.set_reachable(3, false);
        e.advance_time(6000);
        e.assert_transcript(&[]);
    }
}

#[test]
fn connection_that_lost_a_request_to_an_uncommitted_expiry_is_closed() {
    let mut e = TestEnsemble::keeping_connections(3, 0, test_settings());
    connect(&mut e, 3, 2000);
    // During the last step of a transfer, the session expires and its client wakes up.
    e.advance_time(2700);
    e.set_disk_sync_enabled(1, false);
    let target = TransferTarget::Server(ServerId(1));
    e.with_member_and_deliver(3, |s| s.transfer_leadership(target))
        .expect("server 1 is a follower");
    e.advance_time(250);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a")]));
    e.set_disk_sync_enabled(1, true);
    e.assert_transcript(&["3/1: close"]);
    assert_eq!(close_reasons(&mut e, 3), [CloseReason::SessionChanged]);
}

#[test]
fn local_session_survives_a_leader_change() {
    let settings = CoreSettings {
        local_sessions: LocalSessions::Upgrading,
        ..test_settings()
    };
    let mut e = TestEnsemble::keeping_connections(3, 0, settings);
    connect(&mut e, 2, TIMEOUT_MS);
    e.with_member_and_deliver(2, |s| s.send(1, &[create_request("/a")]));
    e.set_reachable(3, false);
    e.with_member_and_deliver(2, |s| s.send(1, &[create_ephemeral_request("/e")]));
    e.assert_transcript(&["2/1: 1 @1/1 /a", "2/1: 2 @2/2 /e"]);
}

#[test]
fn local_session_survives_the_loss_of_its_upgrade() {
    let settings = CoreSettings {
        local_sessions: LocalSessions::Upgrading,
        ..test_settings()
    };
    let mut e = TestEnsemble::keeping_connections(3, 0, settings);
    connect(&mut e, 1, TIMEOUT_MS);
    e.pause_inbound(3);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
    e.set_reachable(3, false);
    e.assert_transcript(&["1/1: 1 @2/2 /e"]);
}

#[test]
fn upgrade_of_an_idle_local_session_is_confirmed_at_once() {
    let settings = CoreSettings {
        local_sessions: LocalSessions::Upgrading,
        ..test_settings()
    };
    let mut e = TestEnsemble::with_settings(3, 0, settings);
    connect(&mut e, 1, TIMEOUT_MS);
    e.advance_time(4000);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
    e.advance_time(0);
    assert_eq!(e.member(1).confirmed[&1], e.member(1).now_ms());
}

#[test]
fn connections_close_if_the_leader_does_not_track_moves() {
    let mut e = TestEnsemble::new(3, 0);
    connect(&mut e, 1, TIMEOUT_MS);
    e.set_reachable(3, false);
    e.assert_transcript(&["1/1: close"]);
    assert_eq!(close_reasons(&mut e, 1), [CloseReason::Unsupported]);
}

#[test]
fn partitioned_member_closes_a_short_session_before_it_expires() {
    // A follower, an observer and the leader. `syncLimit` is 5 s.
    for (sid, unreachable) in [(1, &[1][..]), (4, &[4]), (3, &[1, 2])] {
        let mut e = TestEnsemble::new(3, 1);
        connect(&mut e, sid, 3000);
        unreachable.iter().for_each(|&it| e.pause_inbound(it));
        for _ in 0..3 {
            e.assert_transcript(&[]);
            e.with_member_and_deliver(sid, |s| s.touch_session(1));
            e.advance_time(700);
        }
        e.assert_transcript(&[&format!("{sid}/1: close")]);
        assert_eq!(close_reasons(&mut e, sid), [CloseReason::NoQuorum]);
    }
}

#[test]
fn ping_of_an_idle_client_is_confirmed_at_once() {
    for sid in [1, 3] {
        let mut e = TestEnsemble::new(3, 0);
        connect(&mut e, sid, TIMEOUT_MS);
        e.advance_time(4000);
        e.with_member_and_deliver(sid, |s| s.touch_session(1));
        e.advance_time(0);
        assert_eq!(e.member(sid).confirmed[&1], e.member(sid).now_ms());
    }
}

#[test]
fn stall_below_a_third_of_the_timeout_closes_nothing() {
    // The stall starts at every phase of the client's pings and of the periodic probes.
    for start in (0..40).map(|step| 40 + step) {
        let mut e = TestEnsemble::new(3, 0);
        connect(&mut e, 1, TIMEOUT_MS);
        for step in 1..160 {
            e.advance_time(100);
            if step == start {
                e.pause_inbound(1);
            } else if step == start + 38 {
                e.resume_inbound(1);
            }
            if step % 40 == 0 {
                e.with_member_and_deliver(1, |s| s.touch_session(1));
            }
        }
        e.assert_transcript(&[]);
    }
}

#[test]
fn without_leases_a_partitioned_member_keeps_its_clients_until_sync_limit() {
    let settings = CoreSettings {
        session_leases: false,
        ..test_settings()
    };
    let mut e = TestEnsemble::with_settings(3, 0, settings);
    connect(&mut e, 1, 3000);
    e.pause_inbound(1);
    e.advance_time(4000);
    e.assert_transcript(&[]);
    assert!(e.member(1).confirmed.is_empty());
}

#[test]
fn slow_disks_and_silent_clients_cause_no_disconnection() {
    let mut e = TestEnsemble::keeping_connections(3, 0, test_settings());
    connect(&mut e, 1, 3000);
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, false));
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    for silence_ms in [2800, 1000, 1000] {
        e.advance_time(silence_ms);
        e.with_member_and_deliver(1, |s| s.touch_session(1));
    }
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, true));
    e.assert_transcript(&["1/1: 1 @1/2 /a"]);
}

#[test]
fn leadership_moves_to_the_requested_follower_without_losing_requests() {
    let mut e = start_ensemble();
    connect(&mut e, 3, TIMEOUT_MS);
    // The leader drops the requests that arrive while server 1 logs the last transaction.
    e.set_disk_sync_enabled(1, false);
    let target = TransferTarget::Server(ServerId(1));
    e.with_member_and_deliver(3, |s| s.transfer_leadership(target))
        .expect("server 1 is a follower");
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a"), sync_request()]));
    e.assert_transcript(&[]);
    e.set_disk_sync_enabled(1, true);
    assert_eq!([1, 2, 3].map(|sid| leader_of(&e, sid)), [Some(1); 3]);
    e.assert_transcript(&["3/1: 1 @2/1 /a", "3/1: 2 @2/1 ok"]);
}

#[test]
fn transfer_to_an_unsuitable_or_frozen_server_changes_nothing() {
    let mut e = start_ensemble();
    let transfer = |e: &mut TestEnsemble, sid, to| {
        let target = TransferTarget::Server(ServerId(to));
        e.with_member_and_deliver(sid, |s| s.transfer_leadership(target))
    };
    assert_eq!(transfer(&mut e, 1, 2), Err(TransferError::NotLeader));
    for to in [4, 9] {
        let error = TransferError::UnsuitableTarget(ServerId(to));
        assert_eq!(transfer(&mut e, 3, to), Err(error));
    }
    e.pause_inbound(1);
    assert_eq!(transfer(&mut e, 3, 1), Ok(()));
    assert_eq!(transfer(&mut e, 3, 2), Err(TransferError::Busy));
    e.with_member_and_deliver(2, |s| s.send(1, &[create_request("/a")]));
    e.assert_transcript(&["2/1: 1 @1/3 /a"]);
    e.advance_time(1000);
    assert!(!e.member(3).core.peer().is_transferring());
    assert_eq!(leader_of(&e, 2), Some(3));
    // Without server 1, no quorum would remain after a shutdown.
    e.set_reachable(1, false);
    let target = TransferTarget::AnyBeforeShutdown;
    let outcome = e.with_member(3, |s| s.transfer_leadership(target));
    assert_eq!(outcome, Err(TransferError::NoSuccessor));
}

#[test]
fn frozen_leader_is_replaced_before_sync_limit() {
    let mut e = start_ensemble();
    e.freeze(3);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.advance_time(900);
    assert_eq!(leader_of(&e, 1), Some(3));
    e.advance_time(900);
    e.assert_transcript(&["1/1: 1 @2/1 /a"]);
    // The observer learns of the new leader from the voters.
    e.advance_time(600);
    assert_eq!(leader_of(&e, 4), Some(2));
}

#[test]
fn leader_whose_packets_arrive_slowly_is_not_suspected() {
    let mut e = start_ensemble();
    e.freeze(3);
    for _ in 0..10 {
        e.advance_time(300);
        [1, 2]
            .into_iter()
            .for_each(|sid| e.deliver_partial_packet(sid));
    }
    assert_eq!([1, 2].map(|sid| leader_of(&e, sid)), [Some(3); 2]);
}

#[test]
fn one_follower_that_hears_nothing_deposes_nobody() {
    let mut e = start_ensemble();
    e.pause_inbound(1);
    e.advance_time(4000);
    for sid in [1, 2] {
        assert_eq!(e.member(sid).core.peer().state(), PeerState::Following);
        assert_eq!(leader_of(&e, sid), Some(3));
    }
}
