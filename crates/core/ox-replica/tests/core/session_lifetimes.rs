//! Tests what renews a session, and handshakes during a disk stall. Server 3 leads, and sessions have
//! a timeout of 4 s.

use ox_proto::{PacketType, QuorumPacket, SessionId};
use ox_replica::CoreSettings;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

fn start_ensemble() -> TestEnsemble {
    TestEnsemble::keeping_connections(3, 0, test_settings())
}

fn set_disks_enabled(e: &mut TestEnsemble, enabled: bool) {
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, enabled));
}

fn is_open(e: &TestEnsemble, session: SessionId) -> bool {
    e.member(3).database.sessions.contains_key(&session)
}

/// Breaks the connection between server 1 and the leader, and then lets a second pass.
fn flap(e: &mut TestEnsemble) {
    e.set_reachable(1, false);
    e.set_reachable(1, true);
    e.advance_time(1000);
}

#[test]
fn flapping_follower_renews_only_its_active_session() {
    for session_leases in [true, false] {
        let settings = CoreSettings {
            session_leases,
            ..test_settings()
        };
        let mut e = TestEnsemble::keeping_connections(3, 0, settings);
        let (silent, active) = (e.connect(1, 1), e.connect(1, 2));
        for _ in 0..8 {
            // Each ping is still unreported when the connection breaks.
            e.with_member(1, |s| s.touch_session(2));
            flap(&mut e);
        }
        e.assert_transcript(&["1/1: close"]);
        assert!(!is_open(&e, silent) && is_open(&e, active));
    }
}

#[test]
fn timeout_of_a_new_session_starts_with_its_connect_response() {
    let mut s = TestServer::new();
    s.request_session(1, SessionId::NONE, &[]);
    s.advance_time(10_000);
    s.flush();
    s.advance_time(3999);
    s.assert_transcript(&["log 1", "1: session"]);
    s.advance_time(1001);
    s.assert_transcript(&["log 2"]);
}

#[test]
fn older_learner_is_answered_after_the_last_write_and_gets_a_full_timeout() {
    let mut e = start_ensemble();
    let session = e.connect(3, 1);
    // The followers report the new session with its original timeout.
    e.advance_time(600);
    set_disks_enabled(&mut e, false);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a")]));
    let data = [&session.0.to_be_bytes()[..], &2000_i32.to_be_bytes()].concat();
    e.send_to_leader(
        1,
        QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data),
    );
    e.advance_time(3500);
    assert_eq!(e.member(3).core.pending_sync_count(), 1);
    set_disks_enabled(&mut e, true);
    e.advance_time(1999);
    assert!(is_open(&e, session));
    e.advance_time(1001);
    assert!(!is_open(&e, session));
}

/// Returns an ensemble whose disks stall while a session moves from the unreachable server 1.
fn begin_logged_move(to: MemberId) -> TestEnsemble {
    let mut e = start_ensemble();
    let session = e.connect(1, 1);
    e.set_reachable(1, false);
    set_disks_enabled(&mut e, false);
    e.with_member_and_deliver(to, |s| s.reattach_session(2, session));
    e.assert_transcript(&[&format!("{to}/2: only pings"), &format!("{to}/2: session")]);
    e
}

#[test]
fn requests_wait_until_the_move_has_committed() {
    for to in [2, 3] {
        let mut e = begin_logged_move(to);
        set_disks_enabled(&mut e, true);
        e.assert_transcript(&[&format!("{to}/2: resume")]);
    }
}

#[test]
fn only_a_committed_move_survives_a_leader_change() {
    for is_committed in [false, true] {
        let mut e = begin_logged_move(2);
        set_disks_enabled(&mut e, is_committed);
        e.set_reachable(3, false);
        e.assert_transcript(&[if is_committed {
            "2/2: resume"
        } else {
            "2/2: close"
        }]);
    }
}

#[test]
fn uncommitted_expiry_is_not_reported_and_delays_no_other_handshake() {
    let mut e = start_ensemble();
    let expiring = e.connect(1, 1);
    e.advance_time(3000);
    let other = e.connect(1, 2);
    set_disks_enabled(&mut e, false);
    e.advance_time(2500);
    e.with_member_and_deliver(2, |s| {
        s.reattach_session(3, expiring);
        s.reattach_session(4, other);
    });
    e.assert_transcript(&["2/4: session"]);
    set_disks_enabled(&mut e, true);
    assert!(e.take_transcript().contains(&"2/3: close".to_owned()));
}
