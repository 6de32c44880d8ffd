//! Tests which forwarded requests confirm the leader by themselves, and which need a round.

use ox_proto::{ReconfigRequest, Request, WriteOperation};
use ox_replica::ServerMode;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::reconfig::{format_server_line, reconfig_request, start_ensemble};
use crate::server::*;

fn sync(server: &mut TestServer) {
    server.send(1, &[sync_request()]);
}

fn resume_session(server: &mut TestServer) {
    let session = server.sessions[1];
    server.disconnect_client(1);
    server.reattach_session(1, session);
}

/// Returns whether the leader needs another packet from a learner before it answers `request`.
fn needs_round(e: &mut TestEnsemble, sid: MemberId, request: fn(&mut TestServer)) -> bool {
    let modes = (1..).zip(e.modes());
    let learners = modes.filter(|(_, mode)| *mode != Some(ServerMode::Leader));
    let learners = Vec::from_iter(learners.map(|(sid, _)| sid));
    let is_answered = |e: &mut TestEnsemble| {
        let lines = e.take_transcript();
        lines
            .iter()
            .any(|line| line.ends_with(" ok") || line.ends_with(" session"))
    };
    e.take_transcript();
    for &learner in &learners {
        e.pause_inbound(learner);
    }
    e.with_member_and_deliver(sid, request);
    for &learner in &learners {
        e.set_uplink_stalled(learner, true);
        e.resume_inbound(learner);
    }
    let is_waiting = !is_answered(e);
    for &learner in &learners {
        e.set_uplink_stalled(learner, false);
    }
    assert_eq!(is_answered(e), is_waiting, "exactly one response");
    is_waiting
}

#[test]
fn of_three_voters_only_a_follower_needs_no_round() {
    let mut e = start_ensemble();
    for request in [sync, resume_session] {
        let rounds = [1, 2, 3, 4].map(|sid| needs_round(&mut e, sid, request));
        assert_eq!(rounds, [false, false, true, true]);
    }
}

#[test]
fn follower_of_five_voters_needs_a_round() {
    let mut e = TestEnsemble::new(5, 0);
    e.connect(1, 1);
    assert!(needs_round(&mut e, 1, sync));
    assert!(needs_round(&mut e, 1, resume_session));
}

#[test]
fn follower_with_too_little_weight_needs_a_round() {
    let mut e = start_ensemble();
    let mut lines = Vec::from_iter((1..=3).map(|sid| format_server_line(sid, "participant")));
    lines.push(format_server_line(4, "observer"));
    lines.push("group.1=1:2:3,weight.1=3,weight.2=1,weight.3=1".to_owned());
    let reconfig = Request::Write(WriteOperation::Reconfig(ReconfigRequest {
        joining_servers: None,
        leaving_servers: None,
        new_members: Some(lines.join(",")),
        current_config_id: -1,
    }));
    e.with_member_and_deliver(3, |s| s.send(1, &[reconfig]));
    assert_eq!(e.member(3).core.peer().config().weights.len(), 3);
    for request in [sync, resume_session] {
        let rounds = [1, 2].map(|sid| needs_round(&mut e, sid, request));
        assert_eq!(rounds, [false, true]);
    }
}

#[test]
fn follower_needs_a_round_unless_it_completes_the_proposed_quorum_too() {
    let mut e = start_ensemble();
    for sid in 1..=3 {
        e.set_disk_sync_enabled(sid, false);
    }
    e.with_member_and_deliver(3, |s| s.send(1, &[reconfig_request("", "2")]));
    let rounds = [1, 2].map(|sid| needs_round(&mut e, sid, resume_session));
    assert_eq!(rounds, [false, true]);
}
