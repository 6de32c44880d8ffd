//! Tests for dynamic reconfiguration: client responses and the resulting roles.
//!
//! Expected lines have the format of the standalone scenarios, prefixed with the server ID. Server
//! 3 leads initially. Source: quorum.md 11.

use ox_proto::{ReconfigRequest, Request, ServerId, WriteOperation, Zxid};
use ox_replica::{CoreSettings, ServerMode};
use ox_zab::DiskRequest;

use crate::ensemble::{DiskTask, TestEnsemble, member_line};
use crate::server::*;

/// Starts an ensemble of three voters and an observer, each with one client. ACL checks are
/// disabled.
pub(crate) fn start_ensemble() -> TestEnsemble {
    let mut settings = CoreSettings {
        reconfig_enabled: true,
        ..test_settings()
    };
    settings.auth.skip_acl = true;
    let mut e = TestEnsemble::with_settings(3, 1, settings);
    for sid in 1..=4 {
        e.connect(sid, 1);
    }
    e
}

pub(crate) fn reconfig_request(joining: &str, leaving: &str) -> Request {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    Request::Write(WriteOperation::Reconfig(ReconfigRequest {
        joining_servers: some(joining),
        leaving_servers: some(leaving),
        new_members: None,
        current_config_id: -1,
    }))
}

pub(crate) fn format_server_line(sid: i64, role: &str) -> String {
    format!("server.{sid}={}:{role};h{sid}:3", member_line(sid))
}

fn voter_ids(ensemble: &TestEnsemble, sid: usize) -> Vec<i64> {
    let config = ensemble.member(sid).core.peer().config();
    config.voters().map(|ServerId(id)| id).collect()
}

#[test]
fn first_leader_assigns_the_configuration_version() {
    let e = start_ensemble();
    for sid in 1..=4 {
        let config = e.member(sid).core.peer().config();
        assert_eq!(config.version, Zxid::new(1, 0).0);
    }
}

#[test]
fn observer_can_be_promoted_and_voter_demoted() {
    let mut e = start_ensemble();
    // Demote first: the quorum cannot rely on the observer, which has no vote yet.
    let observer = format_server_line(1, "observer");
    e.with_member_and_deliver(2, |s| s.send(1, &[reconfig_request(&observer, "")]));
    let transcript = e.take_transcript();
    let answered = |line: &String| line.starts_with("2/1: 1 @1/5 server.");
    assert!(transcript.iter().any(answered), "{transcript:?}");
    e.advance_time(1000);
    for sid in 1..=4 {
        assert_eq!(voter_ids(&e, sid), [2, 3], "server {sid}");
    }
    assert_eq!(
        e.modes(),
        [
            ServerMode::Observer,
            ServerMode::Follower,
            ServerMode::Leader,
            ServerMode::Observer
        ]
        .map(Some)
    );
    // Four voters need three connected followers, and an observer does not count.
    let both = format!(
        "{},{}",
        format_server_line(1, "participant"),
        format_server_line(4, "participant")
    );
    e.with_member_and_deliver(2, |s| s.send(1, &[reconfig_request(&both, "")]));
    let transcript = e.take_transcript();
    assert_eq!(transcript, ["2/1: 2 @1/6 !NewConfigNoQuorum"]);
    for sid in [1, 4] {
        let participant = format_server_line(sid, "participant");
        e.with_member_and_deliver(2, |s| s.send(1, &[reconfig_request(&participant, "")]));
        e.advance_time(1000);
    }
    assert_eq!(
        e.modes(),
        [
            ServerMode::Follower,
            ServerMode::Follower,
            ServerMode::Leader,
            ServerMode::Follower
        ]
        .map(Some)
    );
    assert_eq!(voter_ids(&e, 4), [1, 2, 3, 4]);
}

#[test]
fn removed_leader_hands_over_without_an_election() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(1, |s| {
        s.send(1, &[create_request("/a"), reconfig_request("", "3")])
    });
    let transcript = e.take_transcript();
    assert!(
        transcript[0].starts_with("1/1: 1 @1/5 /a"),
        "{transcript:?}"
    );
    e.advance_time(100);
    let modes = e.modes();
    assert_eq!(modes[2], Some(ServerMode::Follower), "it has no vote");
    assert!(modes[..2].contains(&Some(ServerMode::Leader)), "{modes:?}");
    for sid in 1..=3 {
        assert_eq!(voter_ids(&e, sid), [1, 2], "server {sid}");
        assert_eq!(e.member(sid).core.peer().epochs().current, Some(2));
    }
    // The old leader is no longer part of the quorum.
    e.set_reachable(3, false);
    let leader = 1 + modes
        .iter()
        .position(|mode| *mode == Some(ServerMode::Leader))
        .unwrap();
    e.take_transcript();
    e.connect(leader, 2);
    e.with_member_and_deliver(leader, |s| s.send(2, &[create_request("/b")]));
    assert!(e.take_transcript()[0].ends_with("/b"));
    let other = 3 - leader;
    e.set_reachable(other, false);
    e.set_reachable(3, true);
    e.advance_time(20_000);
    assert!(
        !e.modes().contains(&Some(ServerMode::Leader)),
        "{:?}",
        e.modes()
    );
}

#[test]
fn configuration_is_stored_before_its_transaction_is_logged() {
    let mut e = start_ensemble();
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, false));
    let requests = [
        create_request("/a"),
        reconfig_request("", "4"),
        create_request("/b"),
    ];
    e.with_member_and_deliver(3, |s| s.send(1, &requests));
    for sid in 1..=3 {
        let tasks = e.queued_disk_tasks(sid);
        let [
            DiskTask::Append(before),
            DiskTask::Request(DiskRequest::StorePendingConfig(config)),
            ..,
            DiskTask::Append(after),
        ] = tasks[..]
        else {
            panic!("server {sid}: {tasks:?}");
        };
        let expected = [config.version - 1, config.version + 1];
        assert_eq!([before.0, after.0], expected, "server {sid}");
    }
}

#[test]
fn pending_reconfiguration_needs_both_quorums() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    // Only the leader and the observer receive it, which is not a quorum of the old voters.
    let both = format!(
        "{},{}",
        format_server_line(4, "participant"),
        format_server_line(1, "observer")
    );
    e.with_member_and_deliver(3, |s| s.send(1, &[reconfig_request(&both, "")]));
    e.advance_time(100);
    assert!(
        e.take_transcript()
            .iter()
            .all(|line| !line.starts_with("3/1: 1"))
    );
    e.with_member_and_deliver(3, |s| {
        s.send(1, &[reconfig_request("", "2"), create_request("/x")])
    });
    e.set_disk_sync_enabled(2, true);
    let transcript = e.take_transcript();
    let of_leader: Vec<_> = transcript
        .iter()
        .filter(|it| it.starts_with("3/1: "))
        .collect();
    assert!(
        of_leader[0].starts_with("3/1: 1 @1/5 server."),
        "{transcript:?}"
    );
    assert!(
        of_leader[1].ends_with("!ReconfigInProgress"),
        "{transcript:?}"
    );
    assert!(of_leader[2].ends_with("/x"), "{transcript:?}");
}

#[test]
fn rejected_reconfigurations_stay_in_order_and_change_nothing() {
    let mut e = start_ensemble();
    let requests = [
        reconfig_request("server.9=x", ""),
        reconfig_request(&format_server_line(7, "participant"), "1,2"),
        reconfig_request("", "x"),
        create_request("/a"),
    ];
    e.with_member_and_deliver(1, |s| s.send(1, &requests));
    e.assert_transcript(&[
        "1/1: 1 @1/5 !BadArguments",
        "1/1: 2 @1/6 !NewConfigNoQuorum",
        "1/1: 3 @1/7 !MarshallingError",
        "1/1: 4 @1/8 /a",
    ]);
    assert_eq!(voter_ids(&e, 3), [1, 2, 3]);
}

#[test]
fn version_is_checked_before_syntax() {
    let mut e = start_ensemble();
    let of_version = |version: i64, leaving: &str| match reconfig_request("", leaving) {
        Request::Write(WriteOperation::Reconfig(request)) => {
            Request::Write(WriteOperation::Reconfig(ReconfigRequest {
                current_config_id: version,
                ..request
            }))
        }
        other => other,
    };
    let active = Zxid::new(1, 0).0;
    let requests = [of_version(7, "x"), of_version(active, "x")];
    e.with_member_and_deliver(1, |s| s.send(1, &requests));
    e.assert_transcript(&["1/1: 1 @1/5 !BadVersion", "1/1: 2 @1/6 !MarshallingError"]);
}

#[test]
fn disabled_reconfiguration_is_checked_first() {
    let mut e = TestEnsemble::with_settings(3, 0, test_settings());
    e.connect(1, 1);
    e.with_member_and_deliver(1, |s| s.send(1, &[reconfig_request("server.4", "x")]));
    e.assert_transcript(&["1/1: 1 @1/2 !ReconfigDisabled"]);
}

#[test]
fn acl_is_checked_last() {
    let settings = CoreSettings {
        reconfig_enabled: true,
        ..test_settings()
    };
    let mut e = TestEnsemble::with_settings(3, 0, settings);
    e.connect(1, 1);
    let requests = [reconfig_request("", "one"), reconfig_request("", "1")];
    e.with_member_and_deliver(1, |s| s.send(1, &requests));
    e.assert_transcript(&["1/1: 1 @1/2 !MarshallingError", "1/1: 2 @1/3 !NoAuth"]);
}
