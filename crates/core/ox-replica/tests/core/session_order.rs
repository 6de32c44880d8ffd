//! Tests that a connection is paused until its session's earlier requests have completed.

use ox_proto::Zxid;
use ox_replica::CoreSettings;
use ox_session::LocalSessions;

use crate::ensemble::TestEnsemble;
use crate::server::*;

#[test]
fn pause_outlasts_several_reconnections_and_ends_with_the_last_write() {
    let mut s = TestServer::new();
    let session = s.connect(1);
    s.send(1, &[create_request("/a"), create_request("/b")]);
    s.reattach_session(2, session);
    s.disconnect_client(1);
    s.assert_transcript(&["log 2", "log 3", "1: close", "2: pause", "2: session"]);
    s.reattach_session(3, session);
    s.flush_log_up_to(Zxid(2));
    s.assert_transcript(&["2: close", "3: pause", "3: session"]);
    s.flush();
    s.assert_transcript(&["3: resume", "1: release"]);
}

#[test]
fn write_of_a_disconnected_client_causes_a_pause() {
    let mut s = TestServer::new();
    let session = s.connect(1);
    s.send(1, &[create_request("/a")]);
    s.disconnect_client(1);
    s.reattach_session(2, session);
    s.flush();
    s.assert_client_transcript(2, &["pause", "session", "resume"]);
}

#[test]
fn writes_of_other_sessions_cause_no_pause() {
    let mut s = TestServer::new();
    let session = s.connect(1);
    s.connect(2);
    s.send(2, &[create_request("/a")]);
    s.disconnect_client(2);
    s.reattach_session(3, session);
    s.assert_transcript(&["log 3", "1: close", "3: session"]);
}

/// Returns an ensemble in which a local session waits for a write that the leader has not received.
fn pause_local_session() -> TestEnsemble {
    let settings = CoreSettings {
        local_sessions: LocalSessions::On,
        ..test_settings()
    };
    let mut e = TestEnsemble::keeping_connections(3, 0, settings);
    let session = e.connect(1, 1);
    e.pause_inbound(3);
    e.with_member_and_deliver(1, |s| {
        s.send(1, &[create_request("/a")]);
        s.reattach_session(2, session);
    });
    e.assert_transcript(&["1/1: close", "1/2: pause", "1/2: session"]);
    e
}

#[test]
fn local_session_waits_for_its_forwarded_write() {
    let mut e = pause_local_session();
    e.resume_inbound(3);
    e.assert_transcript(&["1/2: resume"]);
    assert!(e.member(1).database.tree.get_node("/a").is_some());
}

#[test]
fn pause_ends_if_the_write_is_lost_with_its_leader() {
    let mut e = pause_local_session();
    e.set_reachable(3, false);
    e.with_member_and_deliver(1, |s| s.send(2, &[create_request("/a")]));
    e.assert_transcript(&["1/2: resume", "1/2: 2 @2/1 /a"]);
}

/// A client's connect timeout can be shorter than one sync.
#[test]
fn global_session_is_resumed_while_the_disks_stall() {
    let mut e = TestEnsemble::keeping_connections(3, 0, test_settings());
    let (idle, writer) = (e.connect(1, 1), e.connect(3, 2));
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, false));
    e.with_member_and_deliver(3, |s| s.send(2, &[create_request("/a")]));
    // Only a session with a write in flight is paused.
    e.with_member_and_deliver(2, |s| s.reattach_session(3, writer));
    e.with_member_and_deliver(1, |s| s.reattach_session(4, idle));
    e.with_member_and_deliver(3, |s| s.reattach_session(5, idle));
    e.assert_transcript(&[
        "2/3: only pings",
        "2/3: session",
        "1/1: close",
        "1/4: session",
        "3/5: session",
    ]);
    (1..=3).for_each(|sid| e.set_disk_sync_enabled(sid, true));
    assert!(e.take_transcript().contains(&"2/3: resume".to_owned()));
    assert!(e.member(2).database.tree.get_node("/a").is_some());
}
