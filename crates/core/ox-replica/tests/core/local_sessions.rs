//! Tests for local sessions and their upgrade, on leaders and learners.
//!
//! Source: client-protocol.md 11.5, quorum.md 10.4.

use ox_proto::{MultiOp, OpCode, Request, WriteOperation};
use ox_replica::CoreSettings;
use ox_session::LocalSessions;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::server::*;

/// Starts an ensemble in which server 3 is the leader and server 4 is an observer.
fn start_ensemble(local_sessions: LocalSessions) -> TestEnsemble {
    let settings = CoreSettings {
        local_sessions,
        ..test_settings()
    };
    TestEnsemble::with_settings(3, 1, settings)
}

/// Returns the number of records in the leader's log.
fn leader_log_len(ensemble: &TestEnsemble) -> usize {
    ensemble.member(3).log.len()
}

fn member_knows_session(ensemble: &TestEnsemble, sid: MemberId, session_owner: MemberId) -> bool {
    let session = ensemble.member(session_owner).sessions[1];
    ensemble
        .member(sid)
        .database
        .sessions
        .contains_key(&session)
}

#[test]
fn local_session_opens_and_closes_without_a_transaction() {
    let mut e = start_ensemble(LocalSessions::On);
    // Until the first commit, only the leader reports a zxid in the new epoch.
    for (sid, zxid) in [(1, "0"), (3, "1/0"), (4, "0")] {
        e.connect(sid, 1);
        assert_eq!(e.member(sid).core.local_session_count(), 1);
        e.with_member_and_deliver(sid, |s| {
            s.send(1, &[CLOSE_SESSION_REQUEST, get_data_request("/", false)])
        });
        // Requests after the close get no response.
        e.assert_transcript(&[
            &format!("{sid}/1: 1 @{zxid} ok"),
            &format!("{sid}/1: close"),
        ]);
        assert_eq!(e.member(sid).core.local_session_count(), 0);
        e.with_member_and_deliver(sid, |s| s.send(1, &[get_data_request("/", false)]));
        e.assert_transcript(&[]);
    }
    assert_eq!(leader_log_len(&e), 0);
}

#[test]
fn local_session_can_write_and_closes_after_its_writes() {
    let mut e = start_ensemble(LocalSessions::On);
    for sid in [1, 3, 4] {
        e.connect(sid, 1);
        let path = format!("/{sid}");
        let zxid = leader_log_len(&e) + 1;
        e.pause_inbound(2);
        e.set_disk_sync_enabled(3, false);
        e.with_member_and_deliver(sid, |s| {
            s.send(1, &[create_request(&path), CLOSE_SESSION_REQUEST])
        });
        e.assert_transcript(&[]);
        e.resume_inbound(2);
        e.set_disk_sync_enabled(3, true);
        e.assert_transcript(&[
            &format!("{sid}/1: 1 @1/{zxid} {path}"),
            &format!("{sid}/1: 2 @1/{zxid} ok"),
            &format!("{sid}/1: close"),
        ]);
    }
    assert_eq!(leader_log_len(&e), 3);
}

#[test]
fn local_session_can_reconnect_only_to_its_own_server() {
    let mut e = start_ensemble(LocalSessions::Upgrading);
    for (own, other) in [(1, 2), (3, 1), (1, 3)] {
        e.connect(own, 1);
        let session = e.member(own).sessions[1];
        e.with_member_and_deliver(other, |s| s.reattach_session(2, session));
        e.assert_transcript(&[&format!("{other}/2: refused"), &format!("{other}/2: close")]);
        e.with_member_and_deliver(own, |s| s.reattach_session(2, session));
        e.assert_transcript(&[&format!("{own}/1: close"), &format!("{own}/2: session")]);
        for (sid, client) in [(own, 1), (own, 2), (other, 2)] {
            e.with_member_and_deliver(sid, |s| s.disconnect_client(client));
        }
        e.take_transcript();
    }
}

#[test]
fn local_session_expires_on_its_own_server() {
    let mut e = start_ensemble(LocalSessions::On);
    for sid in [1, 3, 4] {
        e.connect(sid, 1);
        e.connect(sid, 2);
        for _ in 0..3 {
            e.advance_time(2000);
            e.with_member_and_deliver(sid, |s| s.touch_session(2));
        }
        e.assert_transcript(&[&format!("{sid}/1: close")]);
        assert_eq!(e.member(sid).core.local_session_count(), 1);
        e.advance_time(6000);
        e.assert_transcript(&[&format!("{sid}/2: close")]);
        e.with_member_and_deliver(sid, |s| s.disconnect_client(1));
        e.with_member_and_deliver(sid, |s| s.disconnect_client(2));
        e.take_transcript();
    }
    assert_eq!(leader_log_len(&e), 0);
}

#[test]
fn local_session_ends_on_role_change() {
    let mut e = start_ensemble(LocalSessions::On);
    e.connect(1, 1);
    let session = e.member(1).sessions[1];
    e.set_reachable(3, false);
    e.advance_time(1500);
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.take_transcript();
    e.with_member_and_deliver(1, |s| s.reattach_session(2, session));
    e.assert_transcript(&["1/2: refused", "1/2: close"]);
}

#[test]
fn local_session_cannot_create_ephemerals_without_upgrading() {
    let mut e = start_ensemble(LocalSessions::On);
    let ops = [
        MultiOp::Create(persistent_create("/m")),
        MultiOp::Create(build_create("/e", 3, &[ox_proto::Acl::world(31)])),
    ];
    for (sid, error) in [(1, "!SessionExpired"), (3, "!EphemeralOnLocalSession")] {
        e.connect(sid, 1);
        let first = leader_log_len(&e) + 1;
        e.with_member_and_deliver(sid, |s| {
            s.send(
                1,
                &[
                    create_ephemeral_request("/e"),
                    create_container_request("/c"),
                    delete_request("/c"),
                    multi_request(&ops),
                ],
            );
        });
        // The leader rejects the operations of a multi without knowing the real cause.
        e.assert_transcript(&[
            &format!("{sid}/1: 1 @1/{first} !EphemeralOnLocalSession"),
            &format!("{sid}/1: 2 @1/{} ok", first + 1),
            &format!("{sid}/1: 3 @1/{} ok", first + 2),
            &format!("{sid}/1: 4 @1/{} !Ok {error}", first + 3),
        ]);
    }
}

#[test]
fn first_ephemeral_upgrades_the_session() {
    let sequential = build_create("/q-", 3, &[ox_proto::Acl::world(31)]);
    let mut create2 = build_create("/e", 1, &[ox_proto::Acl::world(31)]);
    create2.op = OpCode::Create2;
    let ops = [
        MultiOp::Create(persistent_create("/m")),
        MultiOp::Create(sequential),
    ];
    for owner in [1, 3, 4] {
        for request in [
            create_ephemeral_request("/e"),
            Request::Write(WriteOperation::Create(create2.clone())),
            multi_request(&ops),
        ] {
            let mut e = start_ensemble(LocalSessions::Upgrading);
            e.connect(owner, 1);
            e.with_member_and_deliver(owner, |s| s.send(1, &[create_request("/a")]));
            assert!(!member_knows_session(&e, 2, owner));
            e.assert_transcript(&[&format!("{owner}/1: 1 @1/1 /a")]);
            let all = [
                request.clone(),
                get_data_request("/a", false),
                create_ephemeral_request("/f"),
            ];
            e.with_member_and_deliver(owner, |s| s.send(1, &all));
            let transcript = e.take_transcript();
            let answers: Vec<_> = transcript
                .iter()
                .map(|line| line.split(' ').nth(2))
                .collect();
            assert_eq!(
                answers,
                [Some("@1/3"), Some("@1/3"), Some("@1/4")],
                "{transcript:?}"
            );
            for sid in 1..=4 {
                assert!(member_knows_session(&e, sid, owner));
            }
            assert_eq!(e.member(owner).core.local_session_count(), 0);
            // The session can now move, and keeps its ephemerals.
            let (session, other) = (e.member(owner).sessions[1], 2);
            e.with_member_and_deliver(other, |s| s.reattach_session(2, session));
            e.with_member_and_deliver(other, |s| s.send(2, &[CLOSE_SESSION_REQUEST]));
            assert!(e.take_transcript().contains(&"2/2: 1 @1/5 ok".to_owned()));
            for path in ["/e", "/f", "/q-0000000000"] {
                assert!(
                    e.member(owner).database.tree.get_node(path).is_none(),
                    "{path}"
                );
            }
        }
    }
}

#[test]
fn session_does_not_expire_during_its_upgrade() {
    let mut e = start_ensemble(LocalSessions::Upgrading);
    e.connect(1, 1);
    e.set_disk_sync_enabled(1, false);
    e.set_disk_sync_enabled(2, false);
    e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
    e.with_member_and_deliver(1, |s| s.send(1, &[get_data_request("/e", false)]));
    for _ in 0..3 {
        e.advance_time(1500);
        e.with_member_and_deliver(1, |s| s.touch_session(1));
    }
    assert!(!member_knows_session(&e, 1, 1));
    e.assert_transcript(&[]);
    e.set_disk_sync_enabled(1, true);
    e.set_disk_sync_enabled(2, true);
    e.assert_transcript(&["1/1: 1 @1/2 /e", "1/1: 2 @1/2 0"]);
    for _ in 0..3 {
        e.advance_time(2000);
        e.with_member_and_deliver(1, |s| s.touch_session(1));
    }
    e.assert_transcript(&[]);
}

/// Covers the case where the leader already knows about the upgraded session, but the server that
/// the client reconnects to does not.
#[test]
fn session_that_moves_during_its_upgrade_is_served() {
    let mut e = start_ensemble(LocalSessions::Upgrading);
    e.connect(3, 1);
    e.pause_inbound(2);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_ephemeral_request("/e")]));
    let session = e.member(3).sessions[1];
    e.with_member_and_deliver(2, |s| s.reattach_session(2, session));
    assert!(!member_knows_session(&e, 2, 3));
    e.resume_inbound(2);
    e.assert_transcript(&["3/1: 1 @1/2 /e", "2/2: session"]);
    e.with_member_and_deliver(2, |s| {
        s.send(2, &[create_request("/a"), get_data_request("/e", false)])
    });
    e.assert_transcript(&["2/2: 1 @1/3 /a", "2/2: 2 @1/3 0"]);
}

#[test]
fn non_ephemeral_writes_do_not_upgrade_the_session() {
    let mut e = start_ensemble(LocalSessions::Upgrading);
    for sid in [1, 3] {
        e.connect(sid, 1);
        let before = leader_log_len(&e);
        let multi = multi_request(&[
            MultiOp::Create(persistent_create("/m")),
            MultiOp::Delete(delete_op("/m")),
        ]);
        // This creates a container regardless of its flags.
        let mut odd = build_create("/odd", 1, &[ox_proto::Acl::world(31)]);
        odd.op = OpCode::CreateContainer;
        let all = [
            create_container_request("/c"),
            delete_request("/c"),
            multi,
            Request::Write(WriteOperation::Create(odd)),
        ];
        e.with_member_and_deliver(sid, |s| s.send(1, &all));
        e.take_transcript();
        assert_eq!(leader_log_len(&e), before + 4);
        assert_eq!(e.member(sid).core.local_session_count(), 1);
    }
}

#[test]
fn leader_rejects_unknown_sessions_with_its_own_server_id() {
    let mut e = start_ensemble(LocalSessions::On);
    e.connect(3, 1);
    let session = e.member(3).sessions[1];
    e.with_member_and_deliver(3, |s| s.send(1, &[CLOSE_SESSION_REQUEST]));
    e.take_transcript();
    // The first ID belongs to the leader, so no other server can own it. The second may exist on
    // server 1.
    for (session, outcome) in [(session, false), (ox_proto::SessionId(1 << 56), true)] {
        let before = e.member(2).database.tree.node_count();
        e.forward_create(1, session, "/made");
        assert_eq!(
            e.member(2).database.tree.node_count() == before + 1,
            outcome
        );
    }
}
