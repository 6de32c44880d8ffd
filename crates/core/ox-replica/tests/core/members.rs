//! Tests for what clients of an ensemble observe, and in which order.
//!
//! Expected lines have the format of the standalone scenarios, prefixed with the server ID. Server
//! 3 leads unless it is partitioned. Source: client-protocol.md 2.6, 3.4 and 11, quorum.md 10.

use ox_proto::time::MonotonicMs;
use ox_proto::{
    ErrorCode, MultiOp, OpCode, Request, SessionId, Txn, TxnRecord, WriteOperation, Zxid,
};
use ox_replica::{
    AdmissionLimits, CoreSettings, Intake, RequestPayload, ServerMode, WriteAdmission,
};
use ox_session::derive_session_password;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

/// Starts an ensemble of three voters and an observer, each with one client. Transactions 1 to 4
/// create the client sessions.
fn start_ensemble() -> TestEnsemble {
    connect_clients(TestEnsemble::new(3, 1))
}

fn connect_clients(mut ensemble: TestEnsemble) -> TestEnsemble {
    for sid in 1..=4 {
        ensemble.connect(sid, 1);
    }
    ensemble
}

fn client_session_id(ensemble: &TestEnsemble, sid: MemberId) -> SessionId {
    ensemble.member(sid).sessions[1]
}

/// Returns the last transaction in a member's log.
fn last_txn(ensemble: &TestEnsemble, sid: MemberId) -> Txn {
    let (_, payload) = ensemble.member(sid).log.last().expect("a record");
    TxnRecord::decode(payload, 1 << 20)
        .expect("a valid record")
        .txn
}

#[test]
fn write_is_answered_by_its_server_and_visible_everywhere() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(1, |s| {
        s.send(1, &[create_request("/a"), get_data_request("/a", false)])
    });
    e.assert_transcript(&["1/1: 1 @1/5 /a", "1/1: 2 @1/5 0"]);
    for sid in 2..=4 {
        e.with_member_and_deliver(sid, |s| s.send(1, &[get_data_request("/a", false)]));
        e.assert_transcript(&[&format!("{sid}/1: 1 @1/5 0")]);
    }
}

#[test]
fn leader_error_is_returned_through_the_learner() {
    let mut e = start_ensemble();
    let failing = [
        delete_request("/none"),
        multi_request(&[
            MultiOp::Create(persistent_create("/b")),
            MultiOp::Delete(delete_op("/none")),
        ]),
        create_request("/a"),
    ];
    e.with_member_and_deliver(4, |s| s.send(1, &failing));
    e.assert_transcript(&[
        "4/1: 1 @1/5 !NoNode",
        "4/1: 2 @1/6 !Ok !NoNode",
        "4/1: 3 @1/7 /a",
    ]);
}

#[test]
fn identities_are_forwarded_to_the_leader() {
    let mut e = start_ensemble();
    e.connect(1, 9);
    let read_only = build_create("/a", 0, &[ox_proto::Acl::world(1)]);
    e.with_member_and_deliver(1, |s| {
        s.send(
            1,
            &[
                Request::Write(WriteOperation::Create(read_only)),
                set_data_request("/a", "1"),
            ],
        )
    });
    e.with_member_and_deliver(1, |s| s.send(9, &[set_data_request("/a", "1")]));
    e.assert_transcript(&["1/1: 1 @1/6 /a", "1/1: 2 @1/7 !NoAuth", "1/9: 3 @1/8 ok"]);
}

#[test]
fn learner_read_waits_only_for_its_own_sessions_writes() {
    let mut e = start_ensemble();
    e.connect(1, 2);
    e.pause_inbound(3);
    let mixed = [
        create_request("/a"),
        get_data_request("/a", false),
        set_data_request("/a", "1"),
        get_data_request("/a", false),
    ];
    e.with_member_and_deliver(1, |s| s.send(1, &mixed));
    e.with_member_and_deliver(1, |s| s.send(2, &[get_data_request("/a", false)]));
    e.assert_transcript(&["1/2: 5 @1/5 !NoNode"]);
    e.resume_inbound(3);
    e.assert_transcript(&[
        "1/1: 1 @1/6 /a",
        "1/1: 2 @1/6 0",
        "1/1: 3 @1/7 ok",
        "1/1: 4 @1/7 1",
    ]);
}

#[test]
fn response_waits_for_a_quorum_but_not_for_the_local_disk() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.with_member_and_deliver(3, |s| s.send(1, &[get_data_request("/a", false)]));
    e.assert_transcript(&["3/1: 1 @1/4 !NoNode"]);
    e.set_disk_sync_enabled(2, true);
    e.assert_transcript(&["1/1: 1 @1/5 /a"]);
    // The same holds for the leader's disk.
    e.set_disk_sync_enabled(3, false);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/b")]));
    e.assert_transcript(&[]);
    e.set_disk_sync_enabled(1, true);
    e.assert_transcript(&["3/1: 2 @1/6 /b"]);
}

#[test]
fn outstanding_bytes_are_counted_on_learner_and_leader() {
    let mut e = start_ensemble();
    let outstanding = |e: &TestEnsemble| [1, 3].map(|sid| e.member(sid).core.outstanding_bytes());
    assert_eq!(outstanding(&e), [0, 0]);
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    let long = "x".repeat(1000);
    e.with_member_and_deliver(1, |s| {
        s.send(
            1,
            &[
                create_request("/a"),
                set_data_request("/a", &long),
                set_data_request("/a", &long),
            ],
        )
    });
    let [sent, proposed] = outstanding(&e);
    assert!((2000..2500).contains(&sent), "{sent}");
    assert!((2000..2500).contains(&proposed), "{proposed}");
    e.set_disk_sync_enabled(2, true);
    assert_eq!(outstanding(&e)[1], 0);
    e.set_disk_sync_enabled(1, true);
    assert_eq!(outstanding(&e), [0, 0]);
}

#[test]
fn learner_stops_taking_requests_before_the_leader_does() {
    let mut e = start_ensemble();
    let admission = WriteAdmission::new(Intake::new(AdmissionLimits::new(1000, 1 << 30, None)));
    let has_room = |e: &TestEnsemble| {
        [1, 3].map(|sid| admission.accepts_writes(&e.member(sid).core, || MonotonicMs(0)))
    };
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    let megabyte = "x".repeat(1_000_000);
    for (megabytes, expected) in [(4, [true, true]), (1, [false, true]), (12, [false, false])] {
        for _ in 0..megabytes {
            e.with_member_and_deliver(1, |s| s.send(1, &[set_data_request("/", &megabyte)]));
        }
        assert_eq!(has_room(&e), expected);
    }
    e.set_disk_sync_enabled(1, true);
    e.set_disk_sync_enabled(2, true);
    assert_eq!(has_room(&e), [true, true]);
}

#[test]
fn undecodable_write_fails_in_order_without_forwarding() {
    let mut e = start_ensemble();
    e.pause_inbound(3);
    let undecodable = || RequestPayload::Undecodable(ErrorCode::MarshallingError);
    let works = vec![
        undecodable(),
        RequestPayload::Request(create_request("/a")),
        undecodable(),
        RequestPayload::Request(create_request("/b")),
    ];
    e.with_member_and_deliver(1, |s| s.send_payloads(1, works));
    e.assert_transcript(&["1/1: 1 @1/4 !MarshallingError"]);
    e.resume_inbound(3);
    e.assert_transcript(&[
        "1/1: 2 @1/5 /a",
        "1/1: 3 @1/5 !MarshallingError",
        "1/1: 4 @1/6 /b",
    ]);
    assert_eq!(e.member(3).log.len(), 6);
}

#[test]
fn sync_makes_earlier_commits_visible() {
    let mut e = start_ensemble();
    for learner in [1, 4] {
        let path = format!("/{learner}");
        e.pause_inbound(learner);
        e.with_member_and_deliver(3, |s| s.send(1, &[create_request(&path)]));
        e.with_member_and_deliver(learner, |s| s.send(1, &[get_data_request(&path, false)]));
        e.with_member_and_deliver(learner, |s| {
            s.send(1, &[sync_request(), get_data_request(&path, false)])
        });
        let (before, zxid) = (4 + learner / 3, 5 + learner / 3);
        let xid = 1 + learner / 3;
        e.assert_transcript(&[
            &format!("3/1: {xid} @1/{zxid} {path}"),
            &format!("{learner}/1: 1 @1/{before} !NoNode"),
        ]);
        e.resume_inbound(learner);
        e.assert_transcript(&[
            &format!("{learner}/1: 2 @1/{zxid} ok"),
            &format!("{learner}/1: 3 @1/{zxid} 0"),
        ]);
    }
}

#[test]
fn sync_waits_for_outstanding_proposals() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(2, false);
    e.set_disk_sync_enabled(3, false);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a")]));
    e.with_member_and_deliver(1, |s| {
        s.send(1, &[sync_request(), get_data_request("/a", false)])
    });
    e.assert_transcript(&[]);
    assert_eq!(e.member(3).core.pending_sync_count(), 1);
    e.set_disk_sync_enabled(3, true);
    e.assert_transcript(&["3/1: 1 @1/5 /a", "1/1: 1 @1/5 ok", "1/1: 2 @1/5 0"]);
}

/// Covers the case where the writes before and after the sync commit in the same batch.
#[test]
fn sync_is_answered_in_order_between_writes() {
    for learner in [1, 4] {
        let mut e = start_ensemble();
        e.set_disk_sync_enabled(2, false);
        e.set_disk_sync_enabled(3, false);
        let requests = [
            create_request("/a"),
            sync_request(),
            get_data_request("/a", false),
            create_request("/b"),
        ];
        e.with_member_and_deliver(learner, |s| s.send(1, &requests));
        e.assert_transcript(&[]);
        e.set_disk_sync_enabled(2, true);
        e.with_member_and_deliver(3, |s| s.flush());
        let lines = ["1 @1/5 /a", "2 @1/5 ok", "3 @1/5 0", "4 @1/6 /b"];
        let lines = lines.map(|line| format!("{learner}/1: {line}"));
        e.assert_transcript(&lines.each_ref().map(String::as_str));
    }
}

#[test]
fn sync_is_answered_in_order_between_batched_commits() {
    let mut e = start_ensemble();
    e.set_disk_sync_enabled(2, false);
    e.set_disk_sync_enabled(3, false);
    e.with_member_and_deliver(1, |s| {
        s.send(
            1,
            &[
                create_request("/a"),
                sync_request(),
                create_request("/b"),
                sync_request(),
            ],
        )
    });
    e.assert_transcript(&[]);
    // Writes that the leader flushes together commit together.
    e.set_disk_sync_enabled(3, true);
    e.assert_transcript(&[
        "1/1: 1 @1/5 /a",
        "1/1: 2 @1/5 ok",
        "1/1: 3 @1/6 /b",
        "1/1: 4 @1/6 ok",
    ]);
}

#[test]
fn sync_on_the_leader_waits_for_a_quorum() {
    let mut e = start_ensemble();
    e.pause_inbound(1);
    e.pause_inbound(2);
    e.with_member_and_deliver(3, |s| {
        s.send(1, &[sync_request(), create_request("/a"), sync_request()])
    });
    e.assert_transcript(&[]);
    e.resume_inbound(1);
    e.assert_transcript(&["3/1: 1 @1/4 ok", "3/1: 2 @1/5 /a", "3/1: 3 @1/5 ok"]);
}

#[test]
fn watches_fire_before_the_change_is_readable_on_each_member() {
    let mut e = start_ensemble();
    for sid in [1, 3, 4] {
        e.with_member_and_deliver(sid, |s| s.send(1, &[exists_request("/a", true)]));
    }
    e.assert_transcript(&[
        "1/1: 1 @1/4 !NoNode",
        "3/1: 1 @1/4 !NoNode",
        "4/1: 1 @1/4 !NoNode",
    ]);
    e.pause_inbound(4);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.with_member_and_deliver(4, |s| {
        s.send(1, &[sync_request(), get_data_request("/a", false)])
    });
    e.assert_transcript(&[
        "3/1: NodeCreated /a @1/5",
        "1/1: NodeCreated /a @1/5",
        "1/1: 2 @1/5 /a",
    ]);
    e.resume_inbound(4);
    e.assert_transcript(&[
        "4/1: NodeCreated /a @1/5",
        "4/1: 2 @1/5 ok",
        "4/1: 3 @1/5 0",
    ]);
}

#[test]
fn session_moves_to_another_member_after_revalidation() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.assert_transcript(&["1/1: release"]);
    e.pause_inbound(3);
    for client in [2, 3] {
        e.with_member_and_deliver(2, |s| s.reattach_session(client, mine));
    }
    let strange = SessionId(77);
    e.with_member_and_deliver(2, |s| s.reattach_session(4, strange));
    e.with_member_and_deliver(2, |s| s.request_session(5, mine, &[7; 16]));
    // A wrong password is rejected without asking the leader.
    e.assert_transcript(&["2/5: refused", "2/5: close"]);
    e.resume_inbound(3);
    e.assert_transcript(&[
        "2/2: session",
        "2/2: close",
        "2/3: session",
        "2/4: refused",
        "2/4: close",
    ]);
    e.with_member_and_deliver(3, |s| s.reattach_session(6, mine));
    e.assert_transcript(&["3/6: session"]);
}

#[test]
fn connection_closed_during_revalidation_is_released_afterwards() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    e.pause_inbound(3);
    e.with_member_and_deliver(2, |s| s.reattach_session(2, mine));
    e.with_member_and_deliver(2, |s| s.request_session(3, SessionId::NONE, &[]));
    e.with_member_and_deliver(2, |s| s.disconnect_client(2));
    e.with_member_and_deliver(2, |s| s.disconnect_client(3));
    e.assert_transcript(&[]);
    e.resume_inbound(3);
    e.assert_transcript(&["2/2: release", "2/3: release"]);
}

#[test]
fn old_connection_of_a_moved_session_is_closed_without_a_response() {
    for (old, new) in [(1, 2), (3, 1), (2, 3), (4, 1)] {
        let mut e = start_ensemble();
        let mine = client_session_id(&e, old);
        e.with_member_and_deliver(new, |s| s.reattach_session(2, mine));
        e.assert_transcript(&[&format!("{new}/2: session")]);
        // Reads do not reveal that the session has moved.
        e.with_member_and_deliver(old, |s| s.send(1, &[get_data_request("/a", false)]));
        e.assert_transcript(&[&format!("{old}/1: 1 @1/4 !NoNode")]);
        e.with_member_and_deliver(old, |s| {
            s.send(
                1,
                &[create_request("/late"), get_data_request("/late", false)],
            )
        });
        e.assert_transcript(&[&format!("{old}/1: close")]);
        e.with_member_and_deliver(new, |s| s.send(2, &[create_request("/new")]));
        e.assert_transcript(&[&format!("{new}/2: 1 @1/6 /new")]);
        assert_eq!(
            e.member(1).database.tree.get_node("/late").map(|_| ()),
            None
        );
    }
}

#[test]
fn write_with_the_same_cxid_on_another_server_is_not_matched() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    e.pause_inbound(1);
    e.with_member_and_deliver(2, |s| s.reattach_session(2, mine));
    e.with_member_and_deliver(2, |s| s.send(2, &[create_request("/new")]));
    e.assert_transcript(&["2/2: session", "2/2: 1 @1/5 /new"]);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/old")]));
    e.resume_inbound(1);
    e.assert_transcript(&["1/1: close"]);
}

/// Verifies that create flags are validated before the session is checked, and that all other
/// checks come after it. The session is checked once for each operation in a multi, so an empty
/// multi succeeds without a session check.
#[test]
fn only_create_flags_are_validated_before_the_session() {
    let wrong = || ox_proto::Create {
        op: OpCode::CreateTtl,
        ttl: 1 << 50,
        ..build_create("/ttl", 5, &[])
    };
    for (old, new) in [(1, 2), (3, 1), (4, 1)] {
        let mut e = start_ensemble();
        let mine = client_session_id(&e, old);
        e.with_member_and_deliver(new, |s| s.reattach_session(2, mine));
        e.assert_transcript(&[&format!("{new}/2: session")]);
        let sent = [
            Request::Write(WriteOperation::Create(wrong())),
            multi_request(&[]),
            multi_request(&[
                MultiOp::Create(wrong()),
                MultiOp::Delete(delete_op("/none")),
            ]),
        ];
        e.with_member_and_deliver(old, |s| s.send(1, &sent));
        e.assert_transcript(&[
            &format!("{old}/1: 1 @1/5 !BadArguments"),
            &format!("{old}/1: 2 @1/6 "),
            &format!("{old}/1: 3 @1/7 !BadArguments !RuntimeInconsistency"),
        ]);
        // The path is invalid, but it is never checked.
        e.with_member_and_deliver(old, |s| s.send(1, &[delete_request("none")]));
        e.assert_transcript(&[&format!("{old}/1: close")]);
    }
}

#[test]
fn old_connection_can_close_a_moved_session() {
    for (old, new) in [(1, 2), (3, 1), (1, 3)] {
        let mut e = start_ensemble();
        let mine = client_session_id(&e, old);
        e.with_member_and_deliver(new, |s| s.reattach_session(2, mine));
        e.with_member_and_deliver(old, |s| s.send(1, &[CLOSE_SESSION_REQUEST]));
        let mut transcript = e.take_transcript();
        transcript.sort();
        let mut expected = vec![
            format!("{new}/2: session"),
            format!("{old}/1: 1 @1/5 ok"),
            format!("{old}/1: close"),
            format!("{new}/2: close"),
        ];
        expected.sort();
        assert_eq!(transcript, expected);
        assert!(!e.member(4).database.sessions.contains_key(&mine));
    }
}

#[test]
fn closing_a_session_deletes_its_ephemerals_everywhere() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
    for sid in [2, 4] {
        e.with_member_and_deliver(sid, |s| s.send(1, &[exists_request("/e", true)]));
    }
    e.assert_transcript(&["1/1: 1 @1/5 /e", "2/1: 1 @1/5 ok", "4/1: 1 @1/5 ok"]);
    e.with_member_and_deliver(1, |s| s.send(1, &[CLOSE_SESSION_REQUEST]));
    let mut transcript = e.take_transcript();
    transcript.sort();
    assert_eq!(
        transcript,
        [
            "1/1: 2 @1/6 ok",
            "1/1: close",
            "2/1: NodeDeleted /e @1/6",
            "4/1: NodeDeleted /e @1/6",
        ]
    );
}

#[test]
fn leader_expires_inactive_sessions_of_learners() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
    e.assert_transcript(&["1/1: 1 @1/5 /e"]);
    // The other sessions stay active, through reads with and without the core.
    for _ in 0..4 {
        e.advance_time(2000);
        e.with_member_and_deliver(2, |s| s.touch_session(1));
        e.with_member_and_deliver(3, |s| s.touch_session(1));
        e.with_member_and_deliver(4, |s| s.send(1, &[PING_REQUEST]));
    }
    let transcript = e.take_transcript();
    let pings = transcript.iter().filter(|line| line.starts_with("4/1: "));
    assert_eq!(pings.count(), 4);
    let ends: Vec<_> = transcript
        .iter()
        .filter(|line| line.ends_with("close"))
        .collect();
    assert_eq!(ends, ["1/1: close"]);
    for sid in 1..=4 {
        assert!(e.member(sid).database.tree.get_node("/e").is_none());
        assert_eq!(e.member(sid).database.sessions.len(), 3);
    }
}

#[test]
fn session_touch_is_reported_once() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    // Only the first ping response reports it.
    e.advance_time(3900);
    assert!(e.member(3).database.sessions.contains_key(&mine));
    e.advance_time(3000);
    assert!(!e.member(3).database.sessions.contains_key(&mine));
}

#[test]
fn new_leader_resets_all_session_timeouts() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    e.advance_time(3000);
    e.set_reachable(3, false);
    e.advance_time(1500);
    assert_eq!(
        e.modes()[..2],
        [Some(ServerMode::Follower), Some(ServerMode::Leader)]
    );
    e.advance_time(3000);
    assert!(e.member(2).database.sessions.contains_key(&mine));
    e.take_transcript();
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.with_member_and_deliver(1, |s| s.reattach_session(1, mine));
    e.assert_transcript(&["1/1: release", "1/1: session"]);
}

#[test]
fn losing_the_leader_closes_and_releases_all_connections() {
    let mut e = start_ensemble();
    e.with_member_and_deliver(1, |s| s.send(1, &[exists_request("/a", true)]));
    // Some pending requests will never complete.
    e.pause_inbound(3);
    e.connect_without_waiting(1, 2);
    let mine = client_session_id(&e, 2);
    e.with_member_and_deliver(1, |s| s.reattach_session(3, mine));
    e.with_member_and_deliver(1, |s| {
        s.send(
            1,
            &[
                create_request("/a"),
                get_data_request("/a", false),
                sync_request(),
            ],
        )
    });
    e.with_member_and_deliver(2, |s| s.send(1, &[create_request("/b")]));
    e.with_member_and_deliver(2, |s| s.disconnect_client(1));
    e.assert_transcript(&["1/1: 1 @1/4 !NoNode"]);
    e.pause_inbound(1);
    e.pause_inbound(2);
    e.set_reachable(3, false);
    e.deliver_only_disconnects(1);
    let mut transcript = e.take_transcript();
    transcript.sort();
    // A client without a session waits for the next leader.
    assert_eq!(transcript, ["1/1: close", "4/1: close"]);
    assert_eq!(e.member(1).mode, None);
    assert_eq!(e.member(1).database.watches.watch_count(), 0);
    // Requests that were in transit are dropped.
    e.with_member(1, |s| s.send(1, &[get_data_request("/zookeeper", true)]));
    e.with_member(1, |s| s.request_session(4, SessionId::NONE, &[]));
    e.assert_transcript(&[]);
    for client in 1..=4 {
        e.with_member(1, |s| s.disconnect_client(client));
    }
    e.assert_transcript(&[
        "1/1: release",
        "1/2: release",
        "1/3: release",
        "1/4: release",
    ]);
    // The other client had already disconnected; only its write kept its ID in use.
    e.deliver_only_disconnects(2);
    e.assert_transcript(&["2/1: release"]);
    assert!(e.member(2).has_released_all_connections());
}

#[test]
fn requests_from_the_previous_role_are_dropped() {
    let mut e = start_ensemble();
    e.set_reachable(3, false);
    e.advance_time(1500);
    assert_eq!(
        e.modes()[..2],
        [Some(ServerMode::Follower), Some(ServerMode::Leader)]
    );
    e.take_transcript();
    let before = e.member(2).log.len();
    for sid in [1, 2] {
        e.with_member_and_deliver(sid, |s| {
            s.send(
                1,
                &[
                    create_request("/late"),
                    get_data_request("/zookeeper", true),
                ],
            )
        });
    }
    e.assert_transcript(&[]);
    assert_eq!(e.member(2).log.len(), before);
    assert_eq!(e.member(1).database.watches.watch_count(), 0);
}

#[test]
fn client_with_a_newer_zxid_is_disconnected() {
    let mut e = start_ensemble();
    for sid in [1, 3] {
        for (seen, transcript) in [(5, "close"), (4, "session")] {
            let request = ox_proto::ConnectRequest {
                last_zxid_seen: Zxid::new(1, seen),
                ..connect_request(
                    client_session_id(&e, sid),
                    &derive_session_password(client_session_id(&e, sid)),
                )
            };
            e.with_member_and_deliver(sid, |s| s.send_connect(seen, request));
            let transcript = format!("{sid}/{seen}: {transcript}");
            let all = e.take_transcript();
            assert!(all.contains(&transcript), "{all:?}");
        }
    }
}

#[test]
fn idle_learner_accepts_a_client_that_has_seen_the_epoch_start() {
    for sid in [1, 4] {
        let mut e = TestEnsemble::new(3, 1);
        for (client, seen, transcript) in [(1, 1, "close"), (2, 0, "session")] {
            let request = ox_proto::ConnectRequest {
                last_zxid_seen: Zxid::new(1, seen),
                ..connect_request(SessionId::NONE, &[])
            };
            e.with_member_and_deliver(sid, |s| s.send_connect(client, request));
            e.assert_transcript(&[&format!("{sid}/{client}: {transcript}")]);
        }
    }
}

#[test]
fn leader_rejects_clients_if_leader_serves_is_off() {
    let settings = CoreSettings {
        leader_serves: false,
        ..test_settings()
    };
    let mut e = TestEnsemble::with_settings(3, 0, settings);
    e.with_member_and_deliver(3, |s| s.request_session(1, SessionId::NONE, &[]));
    e.assert_transcript(&["3/1: close"]);
    e.connect(1, 1);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    e.assert_transcript(&["1/1: 1 @1/2 /a"]);
}

#[test]
fn close_session_path_list_can_be_disabled() {
    for lists in [true, false] {
        let settings = CoreSettings {
            close_session_lists: lists,
            ..test_settings()
        };
        let mut e = TestEnsemble::with_settings(3, 0, settings);
        e.connect(1, 1);
        e.with_member_and_deliver(1, |s| {
            s.send(1, &[create_ephemeral_request("/e"), CLOSE_SESSION_REQUEST])
        });
        let Txn::CloseSession(txn) = last_txn(&e, 2) else {
            panic!("expected a closeSession transaction: {:?}", last_txn(&e, 2));
        };
        assert_eq!(txn.paths_to_delete.is_some(), lists);
        for sid in 1..=3 {
            assert!(e.member(sid).database.tree.get_node("/e").is_none());
        }
    }
}

/// Checks that a version check that is forwarded outside a multi always fails and is never logged
/// as a check transaction. A learner that runs an old ZooKeeper version may forward such a request.
#[test]
fn forwarded_version_check_outside_a_multi_fails() {
    let mut e = start_ensemble();
    let mine = client_session_id(&e, 1);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_request("/a")]));
    for (path, version, error) in [
        ("/none", 0, ErrorCode::NoNode),
        ("/a", 7, ErrorCode::BadVersion),
        ("/a", 0, ErrorCode::Unimplemented),
    ] {
        e.forward_check(1, mine, path, version);
        let Txn::Error(txn) = last_txn(&e, 3) else {
            panic!("{path}: {:?}", last_txn(&e, 3));
        };
        assert_eq!(txn.err, error.code(), "{path} {version}");
    }
}

#[test]
fn learner_ignores_requests_after_close_session() {
    let mut e = start_ensemble();
    let all = [
        get_data_request("/", false),
        CLOSE_SESSION_REQUEST,
        exists_request("/", true),
        create_request("/a"),
        sync_request(),
        CLOSE_SESSION_REQUEST,
    ];
    e.pause_inbound(3);
    e.with_member_and_deliver(1, |s| s.send(1, &all));
    e.resume_inbound(3);
    e.with_member_and_deliver(1, |s| s.send(1, &[exists_request("/", true)]));
    e.assert_transcript(&["1/1: 1 @1/4 ", "1/1: 2 @1/5 ok", "1/1: close"]);
    assert_eq!(e.member(1).database.watches.watch_count(), 0);
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.assert_transcript(&["1/1: release"]);
}

#[test]
fn digests_are_not_recorded_until_a_fuzzy_snap_is_complete() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.set_reachable(1, false);
    let mut made = 0..;
    let mut make = |e: &mut TestEnsemble, count| {
        for number in made.by_ref().take(count) {
            e.with_member_and_deliver(3, |s| s.send(1, &[create_request(&format!("/{number}"))]));
        }
    };
    // Exceed the in-memory history, so that the returning learner needs a SNAP.
    make(&mut e, 600);
    e.set_reachable(1, true);
    while e.member(3).pending_snapshot.is_none() {
        e.advance_time(100);
    }
    // Two of these get an entry in the digest log.
    make(&mut e, 256);
    e.send_pending_snapshot(3);
    e.advance_time(1000);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
    let noted =
        |e: &TestEnsemble, sid| -> Vec<_> { e.member(sid).database.digests.iter().collect() };
    assert_eq!(noted(&e, 1), []);
    make(&mut e, 128);
    e.advance_time(1000);
    assert_eq!(noted(&e, 1)[..], noted(&e, 3)[noted(&e, 3).len() - 1..]);
}
