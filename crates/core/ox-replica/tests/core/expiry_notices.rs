//! Tests for expiries that wait in a backlog while probes overtake it. Server 3 leads.

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

fn start_ensemble() -> TestEnsemble {
    TestEnsemble::start(3, 0, &test_settings(), |zab| {
        (zab.supports_overtaking, zab.sync_limit) = (true, 100);
    })
}

/// Delivers only urgent packets to the `backlogged` members, until the leader proposes an expiry.
fn run_until_expiry(e: &mut TestEnsemble, backlogged: &[MemberId]) {
    let last_proposed = |e: &TestEnsemble| e.member(3).core.peer().last_proposed();
    let before = last_proposed(e);
    for _ in 0..600 {
        let is_proposed = before < last_proposed(e);
        for &sid in backlogged {
            e.pause_inbound(sid);
            e.deliver_urgent_packets(sid);
        }
        if is_proposed {
            return;
        }
        e.advance_time(100);
    }
    panic!("no session expired");
}

#[test]
fn connection_closes_when_the_proposal_of_its_expiry_is_overtaken() {
    let mut e = start_ensemble();
    let session = e.connect(1, 1);
    run_until_expiry(&mut e, &[1, 2]);
    assert!(e.member(3).database.sessions.contains_key(&session));
    e.assert_transcript(&["1/1: close"]);
}

#[test]
fn connection_closes_when_only_the_commit_of_its_expiry_is_overtaken() {
    let mut e = start_ensemble();
    e.connect(1, 1);
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    run_until_expiry(&mut e, &[]);
    e.assert_transcript(&[]);
    e.pause_inbound(1);
    e.set_disk_sync_enabled(2, true);
    e.deliver_urgent_packets(1);
    e.assert_transcript(&["1/1: close"]);
}

#[test]
fn revalidation_that_an_uncommitted_expiry_overtakes_gets_no_response() {
    let mut e = start_ensemble();
    let session = e.connect(1, 1);
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.pause_inbound(1);
    e.with_member_and_deliver(1, |s| s.reattach_session(2, session));
    e.take_transcript();
    run_until_expiry(&mut e, &[1, 2]);
    e.resume_inbound(1);
    e.assert_transcript(&["1/2: close"]);
}

#[test]
fn session_whose_expiry_overtakes_its_creation_is_not_established() {
    let mut e = start_ensemble();
    e.pause_inbound(1);
    e.connect_without_waiting(1, 1);
    run_until_expiry(&mut e, &[1]);
    e.resume_inbound(1);
    e.assert_transcript(&["1/1: close"]);
}

#[test]
fn session_resumes_after_a_leader_change_discards_its_expiry() {
    let mut e = start_ensemble();
    let session = e.connect(1, 1);
    run_until_expiry(&mut e, &[1, 2]);
    for sid in [1, 2] {
        e.discard_inbound(sid);
        e.resume_inbound(sid);
    }
    e.set_reachable(3, false);
    e.advance_time(1000);
    e.take_transcript();
    e.with_member_and_deliver(1, |s| s.reattach_session(2, session));
    e.assert_transcript(&["1/2: session"]);
}
