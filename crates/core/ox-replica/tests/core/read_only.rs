//! Tests for read-only mode.
//!
//! Source: client-protocol.md 2.7 and 11.7, quorum.md 12.1.

use ox_proto::{ConnectRequest, ErrorCode, SessionId, Zxid};
use ox_replica::{CoreSettings, RequestPayload, ServerMode};
use ox_session::{LocalSessions, derive_session_password};

use crate::ensemble::TestEnsemble;
use crate::server::*;

fn read_only_settings(local_sessions: LocalSessions) -> CoreSettings {
    CoreSettings {
        read_only: true,
        local_sessions,
        ..test_settings()
    }
}

/// Returns an ensemble in which server 1 has been partitioned long enough to become read-only.
fn start_read_only_ensemble(local_sessions: LocalSessions) -> TestEnsemble {
    let mut e = TestEnsemble::with_isolated_member(read_only_settings(local_sessions));
    e.advance_time(2000);
    assert_eq!(e.modes()[0], Some(ServerMode::ReadOnly));
    e
}

/// Returns a connect request that allows read-only mode.
fn read_only_connect_request(session: SessionId) -> ConnectRequest {
    ConnectRequest {
        read_only: Some(true),
        ..connect_request(session, &derive_session_password(session))
    }
}

#[test]
fn read_only_mode_starts_after_two_seconds_or_one_tick() {
    for (tick_ms, timeouts) in [(500, 2000), (3000, 3000)] {
        let settings = CoreSettings {
            tick_ms,
            ..read_only_settings(LocalSessions::On)
        };
        let mut e = TestEnsemble::with_isolated_member(settings);
        e.advance_time(timeouts - 1);
        e.with_member_and_deliver(1, |s| {
            s.send_connect(1, read_only_connect_request(SessionId::NONE))
        });
        e.with_member_and_deliver(1, |s| {
            s.send_connect(2, connect_request(SessionId::NONE, &[]))
        });
        e.assert_transcript(&[]);
        assert_eq!(e.modes()[0], None);
        e.advance_time(1);
        assert_eq!(e.modes()[0], Some(ServerMode::ReadOnly));
        e.assert_transcript(&["1/1: session, read-only", "1/2: close"]);
        e.with_member_and_deliver(1, |s| {
            s.send_connect(3, read_only_connect_request(SessionId::NONE))
        });
        e.assert_transcript(&["1/3: session, read-only"]);
    }
    let mut e = TestEnsemble::with_isolated_member(test_settings());
    e.advance_time(10_000);
    assert_eq!(e.modes()[0], None);
}

#[test]
fn read_write_client_is_disconnected() {
    let mut e = start_read_only_ensemble(LocalSessions::On);
    for (client, asks) in [(1, None), (2, Some(false))] {
        let request = ConnectRequest {
            read_only: asks,
            ..read_only_connect_request(SessionId::NONE)
        };
        e.with_member_and_deliver(1, |s| s.send_connect(client, request));
        e.assert_transcript(&[&format!("1/{client}: close")]);
    }
    let ahead = ConnectRequest {
        last_zxid_seen: Zxid(1),
        ..read_only_connect_request(SessionId::NONE)
    };
    e.with_member_and_deliver(1, |s| s.send_connect(3, ahead));
    e.assert_transcript(&["1/3: close"]);
}

#[test]
fn new_session_requires_local_sessions() {
    let mut e = start_read_only_ensemble(LocalSessions::Off);
    e.with_member_and_deliver(1, |s| {
        s.send_connect(1, read_only_connect_request(SessionId::NONE))
    });
    e.assert_transcript(&["1/1: close"]);
}

#[test]
fn reads_succeed_and_writes_fail_in_order() {
    let mut e = start_read_only_ensemble(LocalSessions::Upgrading);
    e.with_member_and_deliver(1, |s| {
        s.send_connect(1, read_only_connect_request(SessionId::NONE))
    });
    e.assert_transcript(&["1/1: session, read-only"]);
    let works = [
        RequestPayload::Request(exists_request("/", true)),
        RequestPayload::Request(create_request("/a")),
        RequestPayload::Request(get_data_request("/none", false)),
        RequestPayload::Request(create_ephemeral_request("/e")),
        RequestPayload::Undecodable(ErrorCode::MarshallingError),
        RequestPayload::Request(multi_request(&[])),
        RequestPayload::Request(sync_request()),
        RequestPayload::Request(PING_REQUEST),
        RequestPayload::Request(CLOSE_SESSION_REQUEST),
        RequestPayload::Request(PING_REQUEST),
    ];
    e.with_member_and_deliver(1, |s| s.send_payloads(1, works.to_vec()));
    e.assert_transcript(&[
        "1/1: 1 @0 ok",
        "1/1: 2 @0 !NotReadOnly",
        "1/1: 3 @0 !NoNode",
        "1/1: 4 @0 !NotReadOnly",
        "1/1: 5 @0 !NotReadOnly",
        "1/1: 6 @0 !NotReadOnly",
        "1/1: 7 @0 !NotReadOnly",
        "1/1: -2 @0 ok",
        "1/1: 9 @0 ok",
        "1/1: close",
    ]);
    assert!(e.member(1).log.is_empty());
}

#[test]
fn local_sessions_can_reconnect_and_expire() {
    let mut e = start_read_only_ensemble(LocalSessions::On);
    e.with_member_and_deliver(1, |s| {
        s.send_connect(1, read_only_connect_request(SessionId::NONE))
    });
    let session = e.member(1).sessions[1];
    e.with_member_and_deliver(1, |s| s.send_connect(2, read_only_connect_request(session)));
    e.assert_transcript(&[
        "1/1: session, read-only",
        "1/1: close",
        "1/2: session, read-only",
    ]);
    let wrong = ConnectRequest {
        password: None,
        ..read_only_connect_request(session)
    };
    e.with_member_and_deliver(1, |s| s.send_connect(3, wrong));
    e.assert_transcript(&["1/2: close", "1/3: refused", "1/3: close"]);
    e.with_member_and_deliver(1, |s| s.send_connect(4, read_only_connect_request(session)));
    e.assert_transcript(&["1/4: session, read-only"]);
    e.advance_time(6000);
    e.assert_transcript(&["1/4: close"]);
    e.with_member_and_deliver(1, |s| s.send_connect(5, read_only_connect_request(session)));
    e.assert_transcript(&["1/5: refused", "1/5: close"]);
}

#[test]
fn reconnect_to_a_global_session_needs_a_leader() {
    for local_sessions in [LocalSessions::Off, LocalSessions::Upgrading] {
        let mut e = TestEnsemble::with_settings(3, 0, read_only_settings(local_sessions));
        e.connect(1, 1);
        e.with_member_and_deliver(1, |s| s.send(1, &[create_ephemeral_request("/e")]));
        let session = e.member(1).sessions[1];
        assert!(e.member(1).database.sessions.contains_key(&session));
        e.set_reachable(1, false);
        e.with_member_and_deliver(1, |s| s.disconnect_client(1));
        e.advance_time(2000);
        assert_eq!(e.modes()[0], Some(ServerMode::ReadOnly));
        e.take_transcript();
        e.with_member_and_deliver(1, |s| s.send_connect(2, read_only_connect_request(session)));
        e.assert_transcript(&["1/2: close"]);
        // An unknown session can be rejected only if local sessions are enabled.
        let unknown = SessionId(77);
        e.with_member_and_deliver(1, |s| s.send_connect(3, read_only_connect_request(unknown)));
        match local_sessions {
            LocalSessions::Off => {
                e.assert_transcript(&["1/3: session, read-only"]);
                e.with_member_and_deliver(1, |s| {
                    s.send(3, &[get_data_request("/e", false), CLOSE_SESSION_REQUEST])
                });
                e.assert_transcript(&["1/3: 2 @1/2 0", "1/3: 3 @1/2 !NotReadOnly"]);
            }
            LocalSessions::On | LocalSessions::Upgrading => {
                e.assert_transcript(&["1/3: refused", "1/3: close"]);
            }
        }
    }
}

#[test]
fn read_only_mode_ends_with_the_election() {
    let mut e = start_read_only_ensemble(LocalSessions::On);
    e.with_member_and_deliver(1, |s| {
        s.send_connect(1, read_only_connect_request(SessionId::NONE))
    });
    e.with_member_and_deliver(1, |s| {
        s.send(
            1,
            &[exists_request("/a", true), get_data_request("/", true)],
        )
    });
    let session = e.member(1).sessions[1];
    e.take_transcript();
    e.set_reachable(2, true);
    e.advance_time(3000);
    assert_eq!(
        e.modes()[..2],
        [Some(ServerMode::Follower), Some(ServerMode::Leader)]
    );
    e.assert_transcript(&["1/1: close"]);
    assert_eq!(e.member(1).database.watches.watch_count(), 0);
    e.with_member_and_deliver(1, |s| s.send(1, &[get_data_request("/", false)]));
    e.with_member_and_deliver(1, |s| s.disconnect_client(1));
    e.assert_transcript(&["1/1: release"]);
    e.with_member_and_deliver(1, |s| s.reattach_session(2, session));
    e.assert_transcript(&["1/2: refused", "1/2: close"]);
}

#[test]
fn config_znode_is_readable_without_a_leader() {
    let e = start_read_only_ensemble(LocalSessions::On);
    let node = e
        .member(1)
        .database
        .tree
        .get_node("/zookeeper/config")
        .expect("the znode exists");
    let text = String::from_utf8(node.data().unwrap_or_default().to_vec()).expect("text");
    assert!(text.ends_with("\nversion=0"), "{text}");
    assert_eq!(text.lines().count(), 4);
}
