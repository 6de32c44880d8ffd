//! Tests for leases that followers renew while the leader is silent (decision 0033).
//!
//! Server 3 leads, and server 4 is an observer. A tick is 1 s, and `syncLimit` is 20 s.

use ox_proto::{
    ConnectRequest, PacketType, QuorumPacket, ReconfigRequest, Request, SessionId, WriteOperation,
};
use ox_replica::{CoreInput, CoreSettings, ServerMode};
use ox_session::derive_session_password;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

const TIMEOUT_MS: i32 = 6000;

/// Starts an ensemble with one client, on `sid`.
fn start_with_client(sid: MemberId) -> (TestEnsemble, SessionId) {
    let mut settings = CoreSettings {
        reconfig_enabled: true,
        ..test_settings()
    };
    settings.auth.skip_acl = true;
    let mut e = TestEnsemble::start(3, 1, &settings, |zab| {
        (zab.keeps_connections, zab.sync_limit) = (true, 20);
    });
    let request = ConnectRequest {
        timeout_ms: TIMEOUT_MS,
        ..connect_request(SessionId::NONE, &[])
    };
    e.with_member_and_deliver(sid, |s| s.send_connect(1, request));
    e.assert_transcript(&[&format!("{sid}/1: session")]);
    let session = e.member(sid).session_id(1);
    stay_active(&mut e, sid, 2);
    (e, session)
}

fn stay_active(e: &mut TestEnsemble, sid: MemberId, seconds: u32) {
    for _ in 0..seconds {
        e.with_member_and_deliver(sid, |s| s.touch_session(1));
        e.advance_time(1000);
    }
}

fn is_open(e: &TestEnsemble, session: SessionId) -> bool {
    e.member(3).database.sessions.contains_key(&session)
}

/// Asserts that the session of server 1's client expires, but only after a whole timeout since its
/// confirmed activity.
#[track_caller]
fn assert_expires_after_warning(e: &mut TestEnsemble, session: SessionId) {
    let earliest = e.member(1).confirmed[&1] + i64::from(TIMEOUT_MS);
    e.advance_time(earliest - e.member(1).now_ms());
    assert!(is_open(e, session), "the session expired early");
    e.advance_time(4000);
    assert!(!is_open(e, session), "the session did not expire");
}

/// Lets the followers confirm activity that the leader does not receive.
fn start_with_undelivered_reports() -> (TestEnsemble, SessionId) {
    let (mut e, session) = start_with_client(1);
    e.set_uplink_stalled(1, true);
    e.set_uplink_stalled(2, true);
    stay_active(&mut e, 1, 8);
    e.assert_transcript(&[]);
    (e, session)
}

#[test]
fn client_stays_connected_until_a_frozen_leader_is_replaced() {
    let (mut e, _) = start_with_client(1);
    e.freeze(3);
    stay_active(&mut e, 1, 30);
    assert_eq!(e.modes()[1], Some(ServerMode::Leader));
    e.assert_transcript(&[]);
}

#[test]
fn session_survives_a_leader_pause_longer_than_its_timeout() {
    for sid in [1, 4] {
        let (mut e, session) = start_with_client(sid);
        e.freeze(3);
        stay_active(&mut e, sid, 10);
        e.thaw(3);
        stay_active(&mut e, sid, 10);
        e.assert_transcript(&[]);
        assert!(is_open(&e, session));
    }
}

#[test]
fn client_is_disconnected_without_a_quorum_of_followers() {
    for sid in [1, 4] {
        let (mut e, _) = start_with_client(sid);
        e.freeze(3);
        e.pause_inbound(2);
        stay_active(&mut e, sid, 4);
        e.assert_transcript(&[&format!("{sid}/1: close")]);
    }
}

#[test]
fn peer_renews_the_session_of_a_follower_that_the_leader_does_not_hear() {
    let (mut e, session) = start_with_client(1);
    e.set_uplink_stalled(1, true);
    stay_active(&mut e, 1, 10);
    e.assert_transcript(&[]);
    assert_expires_after_warning(&mut e, session);
}

#[test]
fn expiry_waits_for_reports_that_were_lost_in_a_rejoin() {
    let (mut e, session) = start_with_undelivered_reports();
    e.reset_uplink(2);
    assert_expires_after_warning(&mut e, session);
}

#[test]
fn expiry_waits_for_lost_reports_across_a_reconfiguration() {
    let (mut e, session) = start_with_undelivered_reports();
    e.reset_uplink(2);
    e.advance_time(500);
    e.connect(3, 1);
    remove_servers(&mut e, "1,2");
    assert_eq!(e.member(3).core.peer().config().voters().count(), 1);
    assert_expires_after_warning(&mut e, session);
}

#[test]
fn expiry_waits_for_lost_reports_of_a_follower_that_is_still_rejoining() {
    let (mut e, session) = start_with_client(1);
    let request = ConnectRequest {
        timeout_ms: 3 * TIMEOUT_MS,
        ..connect_request(SessionId::NONE, &[])
    };
    e.with_member_and_deliver(3, |s| s.send_connect(1, request));
    e.set_uplink_stalled(1, true);
    e.set_uplink_stalled(2, true);
    stay_active(&mut e, 1, 8);
    e.set_disk_sync_enabled(2, false);
    e.reset_uplink(2);
    e.advance_time(500);
    remove_servers(&mut e, "1,2");
    // ZooKeeper 3.8.0 can acknowledge a proposal before NEWLEADER (ZOOKEEPER-4685).
    let zxid = e.member(3).core.peer().last_proposed();
    e.send_to_leader(2, QuorumPacket::without_data(PacketType::Ack, zxid));
    assert_eq!(e.modes()[1], None);
    assert_eq!(e.member(3).core.peer().config().voters().count(), 1);
    assert_expires_after_warning(&mut e, session);
}

#[test]
fn expiry_resumes_when_a_reconfiguration_completes_its_round() {
    let (mut e, session) = start_with_client(3);
    e.set_disk_sync_enabled(3, false);
    remove_servers(&mut e, "1,2");
    e.with_member_and_deliver(3, |s| s.disconnect_client(1));
    let tracked = e.member(3).core.tracked_sessions().global.unwrap();
    let deadline = tracked.keys().next().unwrap().0;
    e.advance_time(deadline - e.member(3).now_ms() - 1);
    // The followers have acknowledged the reconfiguration, but never echo the round.
    e.set_uplink_stalled(1, true);
    e.set_uplink_stalled(2, true);
    e.advance_time(2);
    assert!(is_open(&e, session));
    e.set_disk_sync_enabled(3, true);
    e.advance_time(1);
    assert!(!is_open(&e, session));
}

fn remove_servers(e: &mut TestEnsemble, servers: &str) {
    let request = Request::Write(WriteOperation::Reconfig(ReconfigRequest {
        joining_servers: None,
        leaving_servers: Some(servers.to_owned()),
        new_members: None,
        current_config_id: -1,
    }));
    e.with_member_and_deliver(3, |s| s.send(1, &[request]));
}

#[test]
fn nothing_is_relayed_during_a_reconfiguration() {
    let (mut e, _) = start_with_client(1);
    e.connect(3, 1);
    e.freeze(3);
    remove_servers(&mut e, "4");
    stay_active(&mut e, 1, 4);
    e.assert_transcript(&["1/1: close"]);
}

/// Freezes the leader, pauses `to`, and returns the first report that `from` asks it to relay.
fn intercept_report(e: &mut TestEnsemble, from: MemberId, to: MemberId) -> CoreInput {
    e.freeze(3);
    e.pause_inbound(to);
    e.with_member_and_deliver(from, |s| s.touch_session(1));
    let report = (0..20).find_map(|_| {
        e.advance_time(100);
        e.take_relay_message(to)
    });
    report.expect("a report within 2 s")
}

#[test]
fn acknowledgement_of_an_earlier_report_confirms_nothing() {
    // A pending reconfiguration keeps the later reports from being sent.
    for (later_seconds, is_reconfiguring) in [(0, false), (1, false), (1, true)] {
        let (mut e, _) = start_with_client(1);
        e.connect(3, 1);
        let report = intercept_report(&mut e, 1, 2);
        let confirmed = e.member(1).confirmed[&1];
        if is_reconfiguring {
            remove_servers(&mut e, "4");
        }
        stay_active(&mut e, 1, later_seconds);
        e.with_member_and_deliver(2, |s| s.handle_input(report));
        e.assert_transcript(&[]);
        assert_eq!(confirmed < e.member(1).confirmed[&1], later_seconds == 0);
    }
}

/// Returns whether server 1 acknowledges a report that server 2 sent before `change`.
fn is_acknowledged_after(change: fn(&mut TestEnsemble)) -> bool {
    let (mut e, _) = start_with_client(2);
    e.connect(3, 1);
    let report = intercept_report(&mut e, 2, 1);
    e.thaw(3);
    e.resume_inbound(1);
    change(&mut e);
    e.advance_time(1000);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
    e.pause_inbound(2);
    e.with_member_and_deliver(1, |s| s.handle_input(report));
    e.take_relay_message(2).is_some()
}

#[test]
fn report_from_another_epoch_or_configuration_is_not_acknowledged() {
    assert!(is_acknowledged_after(|_| {}));
    assert!(!is_acknowledged_after(|e| e.set_reachable(3, false)));
    assert!(!is_acknowledged_after(|e| remove_servers(e, "4")));
}

#[test]
fn session_with_a_raised_timeout_is_not_relayed() {
    let (mut e, session) = start_with_client(1);
    let request = ConnectRequest {
        timeout_ms: 2 * TIMEOUT_MS,
        ..connect_request(session, &derive_session_password(session))
    };
    e.with_member_and_deliver(2, |s| s.send_connect(1, request));
    e.freeze(3);
    stay_active(&mut e, 2, 5);
    assert!(e.take_transcript().contains(&"2/1: close".to_owned()));
}

#[test]
fn session_that_may_have_expired_is_not_renewed() {
    let (mut e, _) = start_with_client(1);
    let confirmed = e.member(1).confirmed[&1];
    e.advance_time(5000);
    e.assert_transcript(&[]);
    e.freeze(3);
    stay_active(&mut e, 1, 3);
    assert_eq!(e.member(1).confirmed[&1], confirmed);
    e.assert_transcript(&["1/1: close"]);
}

/// Returns the seconds until a silent session expires while server 2's connection is reset every second.
fn seconds_until_expiry_with_flapping_link(
    e: &mut TestEnsemble,
    session: SessionId,
) -> Option<u32> {
    e.advance_time(3000);
    (5..30).find(|_| {
        e.reset_uplink(2);
        e.advance_time(1000);
        !is_open(e, session)
    })
}

#[test]
fn flapping_link_delays_expiry_only_once_and_only_if_the_quorum_needs_it() {
    let (mut e, session) = start_with_client(3);
    assert_eq!(
        seconds_until_expiry_with_flapping_link(&mut e, session),
        Some(7)
    );
    let (mut e, session) = start_with_client(3);
    e.set_uplink_stalled(1, true);
    assert_eq!(
        seconds_until_expiry_with_flapping_link(&mut e, session),
        Some(11)
    );
}

#[test]
fn rejoined_follower_relays_only_after_its_probation() {
    for (seconds, transcript) in [(15, &["1/1: close"][..]), (25, &[])] {
        let (mut e, _) = start_with_client(1);
        e.reset_uplink(2);
        stay_active(&mut e, 1, seconds);
        e.freeze(3);
        stay_active(&mut e, 1, 8);
        e.assert_transcript(transcript);
    }
}
