//! Tests for restoring a snapshot on a running server.

use ox_proto::{OpCode, Zxid};
use ox_replica::{CoreInput, ReadStopReason, ServerMode};
use ox_session::ClientId;

use crate::ensemble::TestEnsemble;
use crate::large_operations::read;
use crate::server::*;

/// Restores the server's state as of zxid `target_zxid`.
fn restore_to_zxid(server: &mut TestServer, target_zxid: Zxid) {
    let last = server.core.peer().last_proposed();
    let mut state = Box::new(server.truncate_log(target_zxid));
    state
        .tree
        .set_last_zxid(last.next().expect("the zxid counter is not exhausted"));
    let newest = target_zxid;
    server.handle_input(CoreInput::Restored { state, newest });
}

#[test]
fn restore_fires_watches_and_keeps_restored_sessions() {
    let mut s = TestServer::new();
    let session = s.connect(1);
    s.send_and_flush(1, &[create_request("/kept"), create_request("/same")]);
    s.send_and_flush(
        1,
        &[
            set_data_request("/kept", "1"),
            create_request("/later"),
            delete_request("/same"),
        ],
    );
    let watched = [
        get_children_request("/", true),
        get_data_request("/kept", true),
        exists_request("/later", true),
        exists_request("/same", true),
        exists_request("/none", true),
    ];
    s.send_and_flush(1, &watched);
    restore_to_zxid(&mut s, Zxid(3));
    s.assert_transcript(&[
        "1: NodeChildrenChanged / @7",
        "1: NodeDataChanged /kept @7",
        "1: NodeDeleted /later @7",
        "1: NodeCreated /same @7",
        "1: close",
    ]);
    assert_eq!(s.mode, Some(ServerMode::Standalone));
    s.disconnect_client(1);
    s.reattach_session(2, session);
    s.assert_transcript(&["1: release", "2: session"]);
    s.send(
        2,
        &[get_data_request("/kept", false), create_request("/later")],
    );
    s.flush();
    s.assert_transcript(&["2: 11 @7 0", "log 8", "2: 12 @8 /later"]);
}

#[test]
fn restore_on_the_leader_reaches_followers_after_reelection() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.with_member_and_deliver(3, |s| {
        s.send(1, &[create_request("/kept"), create_request("/later")])
    });
    // The test ensemble sends a SNAP to only one follower at a time.
    e.set_reachable(1, false);
    let to = Zxid::new(1, 2);
    e.with_member_and_deliver(3, |s| restore_to_zxid(s, to));
    e.advance_time(1000);
    e.send_pending_snapshot(3);
    e.advance_time(1000);
    assert_eq!(
        e.modes()[1..],
        [Some(ServerMode::Follower), Some(ServerMode::Leader)]
    );
    for sid in [2, 3] {
        let tree = &e.member(sid).database.tree;
        assert!(tree.get_node("/kept").is_some() && tree.get_node("/later").is_none());
        assert_eq!(tree.digest(), e.member(3).database.tree.digest());
    }
    assert_eq!(e.member(3).core.peer().last_proposed().epoch(), 2);
}

#[test]
fn leader_answers_no_pings_during_a_restore() {
    let ping = |s: &TestServer| read(&s.database, ClientId(1), OpCode::Ping, "/").map(drop);
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.with_member_and_deliver(3, TestServer::announce_restore);
    assert_eq!(ping(e.member(3)), Err(ReadStopReason::Blocked));
    e.with_member(3, |s| restore_to_zxid(s, Zxid::new(1, 1)));
    assert_eq!(ping(e.member(3)), Ok(()));

    // No other server can expire the sessions of a standalone server.
    let mut standalone = TestServer::new();
    standalone.announce_restore();
    assert_eq!(ping(&standalone), Ok(()));
}
