//! Tests for session creation, reconnection, expiry and cleanup.

use ox_proto::{SessionId, Zxid};
use ox_session::{ClientId, derive_session_password};
use ox_tree::DataTree;

use super::assert_scenario_transcript;
use crate::server::*;

#[test]
fn session_is_established_only_after_it_is_durable() {
    let mut server = TestServer::new();
    server.request_session(1, SessionId::NONE, &[]);
    server.assert_transcript(&["log 1"]);
    server.flush();
    server.assert_transcript(&["1: session"]);
}

#[test]
fn closing_a_session_deletes_committed_and_pending_ephemerals() {
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(
                2,
                &[
                    exists_request("/old", true),
                    exists_request("/new", true),
                    exists_request("/gone", true),
                ],
            );
            s.send_and_flush(1, &[create_ephemeral_request("/old")]);
            let end = [
                create_ephemeral_request("/new"),
                create_ephemeral_request("/gone"),
                set_data_request("/new", "1"),
                delete_request("/gone"),
                CLOSE_SESSION_REQUEST,
            ];
            s.send(1, &end);
            s.send(
                2,
                &[
                    get_children_request("/", false),
                    create_request("/new"),
                    exists_request("/old", true),
                ],
            );
            s.flush();
        },
        &[
            "log 4",
            "log 5",
            "log 6",
            "log 7",
            "log 8",
            "2: 10 @3 old,zookeeper",
            "log 9",
            "2: NodeCreated /new @4",
            "1: 5 @4 /new",
            "2: NodeCreated /gone @5",
            "1: 6 @5 /gone",
            "1: 7 @6 ok",
            "1: 8 @7 ok",
            "1: 9 @8 ok",
            "1: close",
            "2: 11 @9 /new",
            "2: 12 @9 !NoNode",
        ],
    );
}

#[test]
fn ephemeral_recreated_by_another_session_is_kept() {
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(1, &[create_ephemeral_request("/e")]);
            s.send(2, &[delete_request("/e"), create_ephemeral_request("/e")]);
            s.send(1, &[CLOSE_SESSION_REQUEST]);
            s.flush();
            s.assert_client_transcript(1, &["4 @6 ok", "close"]);
            s.send(2, &[get_data_request("/e", false)]);
        },
        &["2: 5 @6 0"],
    );
}

#[test]
fn idle_session_expires_and_active_session_does_not() {
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(1, &[create_ephemeral_request("/e")]);
            s.advance_time(3000);
            s.send(2, &[PING_REQUEST]);
            s.advance_time(3000);
            s.assert_transcript(&["2: -2 @3 ok", "log 4"]);
            assert_eq!(s.core.take_counters().expired_sessions, 1);
            s.send(1, &[create_request("/late"), PING_REQUEST]);
            s.reattach_session(3, s.sessions[1]);
            s.assert_transcript(&["1: close", "3: refused", "3: close"]);
            s.flush();
            s.send(2, &[get_children_request("/", false)]);
        },
        &["2: 5 @4 zookeeper"],
    );
    assert_scenario_transcript(
        |s| {
            s.advance_time(3000);
            s.send(2, &[PING_REQUEST]);
            s.advance_time(3000);
            s.flush();
        },
        &["2: -2 @2 ok", "log 3", "1: close"],
    );
}

#[test]
fn timeout_counts_from_the_last_read_even_if_reported_late() {
    assert_scenario_transcript(
        |s| {
            s.advance_time(3900);
            s.touch_session_in_past(1, 3800);
            s.touch_session_in_past(2, 900);
            s.advance_time(2100);
            s.flush();
            s.send(2, &[get_children_request("/", false)]);
        },
        &["log 3", "1: close", "2: 1 @3 zookeeper"],
    );
}

#[test]
fn loaded_sessions_get_their_full_timeout_and_orphans_are_deleted() {
    let mut server = TestServer::new();
    let kept = server.connect(1);
    server.connect(2);
    server.send_and_flush(1, &[create_ephemeral_request("/kept")]);
    server.send_and_flush(2, &[create_ephemeral_request("/lost")]);
    let tree = server.database.tree;
    let mut server = TestServer::with_tree(tree, test_settings(), &[(kept, 10_000)]);
    server.assert_transcript(&["log 5"]);
    server.flush();
    server.advance_time(10_000);
    server.assert_transcript(&[]);
    server.reattach_session(1, kept);
    server.send(1, &[get_children_request("/", false)]);
    server.assert_transcript(&["1: session", "1: 1 @5 kept,zookeeper"]);
    assert!(kept < server.connect(3));
}

#[test]
fn reconnect_closes_the_old_connection_regardless_of_password() {
    assert_scenario_transcript(
        |s| {
            s.request_session(3, s.sessions[1], &[7; 16]);
            s.assert_transcript(&["1: close", "3: refused", "3: close"]);
            s.reattach_session(4, s.sessions[1]);
            s.assert_transcript(&["4: session"]);
            s.reattach_session(5, s.sessions[1]);
            s.disconnect_client(4);
            s.send(5, &[PING_REQUEST]);
        },
        &["4: close", "5: session", "4: release", "5: -2 @2 ok"],
    );
}

#[test]
fn reconnect_during_session_creation_leaves_one_connection() {
    let mut server = TestServer::new();
    let next = SessionId(server.connect(1).0 + 1);
    server.request_session(2, SessionId::NONE, &[]);
    server.request_session(3, next, &derive_session_password(next));
    server.flush();
    server.assert_transcript(&["log 2", "3: session", "3: close", "2: session"]);
}

#[test]
fn client_with_a_newer_zxid_is_disconnected() {
    let mut server = TestServer::new();
    let request = ox_proto::ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid(1),
        timeout_ms: 0,
        session_id: SessionId::NONE,
        password: None,
        read_only: None,
    };
    server.handle_input(ox_replica::CoreInput::Connect {
        client: ClientId(1),
        ids: [].into(),
        request,
    });
    server.assert_transcript(&["1: close"]);
    server.disconnect_client(1);
    server.assert_transcript(&["1: release"]);
}

/// Verifies that session IDs are not reused after the clock moves backwards. The server is started
/// twice, and its highest open session ID is the same both times. This happens if the session that
/// was created after the first start has been closed.
#[test]
fn session_ids_are_not_reused_after_the_clock_goes_back() {
    let start = |last: u32, kept: SessionId| {
        let mut tree = DataTree::new(1, TREE_OPTIONS);
        tree.set_last_zxid(Zxid::new(4, last));
        let mut server = TestServer::with_tree(tree, test_settings(), &[(kept, 10_000)]);
        server.connect(1)
    };
    let earlier = TestServer::new().connect(1);
    let kept = SessionId(earlier.0 + (3_600_000 << 16));
    let (one, other) = (start(7, kept), start(8, kept));
    assert!(kept < one && kept < other, "{kept} {one} {other}");
    assert!(one.0.abs_diff(other.0) > 1 << 16, "{one} {other}");
    assert_eq!(one.0 >> 56, kept.0 >> 56, "same server ID");
}

#[test]
fn client_id_is_released_once_no_requests_are_in_flight() {
    assert_scenario_transcript(
        |s| {
            s.send(
                1,
                &[
                    create_request("/a"),
                    get_data_request("/b", true),
                    create_request("/b"),
                ],
            );
            s.disconnect_client(1);
            s.flush_log_up_to(Zxid(3));
            s.assert_transcript(&["log 3", "log 4", "1: 1 @3 /a"]);
            s.flush();
            s.connect(1);
            // The next client with this ID does not inherit watches that were set late.
            s.send(2, &[delete_request("/b"), create_request("/b")]);
            s.flush();
            s.assert_client_transcript(1, &[]);
        },
        &[],
    );
    assert_scenario_transcript(
        |s| {
            s.request_session(3, SessionId::NONE, &[]);
            s.disconnect_client(3);
            s.assert_transcript(&["log 3"]);
            s.flush();
        },
        &["3: release"],
    );
}
