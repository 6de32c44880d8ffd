//! Tests for digest mismatches and exhausted sequence counters.

use ox_jute::Jute;
use ox_proto::{MultiOp, StatPersisted, Txn, TxnRecord};
use ox_replica::{Database, DatabaseState, DigestLog, ServerMode};
use ox_tree::image::SnapshotTreeLoader;
use ox_tree::{DataTree, SEQUENCE_WARNING_THRESHOLD, TreeOptions};

use crate::ensemble::TestEnsemble;
use crate::server::*;

/// Returns a tree that contains the built-in znodes and the given `znodes`. The root is identified
/// by the empty path.
pub(crate) fn build_tree_with_znodes(znodes: &[(&str, StatPersisted)]) -> DataTree {
    let built_in = ["", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];
    let built_in = built_in.map(|path| (path, StatPersisted::default()));
    // There are no sessions and no ACLs.
    let mut image = vec![0; 8];
    for (path, stat) in built_in.iter().chain(znodes) {
        (*path).to_owned().encode(&mut image);
        // Empty data, and the open ACL.
        0_i32.encode(&mut image);
        (-1_i64).encode(&mut image);
        stat.encode(&mut image);
    }
    "/".to_owned().encode(&mut image);
    let mut loader = SnapshotTreeLoader::new(1, TREE_OPTIONS);
    loader.feed(&image).expect("an image");
    loader.finish().expect("an image").0
}

fn server_with_sequence_counter(cversion: i32) -> TestServer {
    let stat = StatPersisted {
        cversion,
        ..StatPersisted::default()
    };
    let mut server = TestServer::with_tree(
        build_tree_with_znodes(&[("/q", stat)]),
        test_settings(),
        &[],
    );
    server.connect(1);
    server
}

fn take_mismatch_count(ensemble: &mut TestEnsemble, sid: usize) -> u64 {
    ensemble.with_member(sid, |s| s.core.take_counters().digest_mismatches)
}

#[test]
fn exhausted_sequence_counter_behaves_as_in_apache() {
    let mut s = server_with_sequence_counter(i32::MAX - 1);
    s.send_and_flush(
        1,
        &[
            create_sequential_request("/q/a"),
            create_sequential_request("/q/b"),
            create_sequential_request("/q/c"),
        ],
    );
    s.send_and_flush(1, &[create_sequential_request("/q/d")]);
    let created = s.log[1..].iter().map(|(_, payload)| {
        match TxnRecord::decode(payload, 1 << 20).expect("a record").txn {
            Txn::Create(txn) => format!("{} {}", txn.path, txn.parent_cversion),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(
        created.collect::<Vec<_>>(),
        [
            "/q/a2147483646 2147483647",
            "/q/b2147483647 -2147483648",
            "/q/c-2147483648 -2147483647",
            "/q/d2147483647 -2147483648",
        ]
    );
    assert_eq!(s.core.take_counters().digest_mismatches, 0);
}

#[test]
fn high_sequence_counter_is_listed_until_its_znode_is_deleted() {
    let mut s = server_with_sequence_counter(SEQUENCE_WARNING_THRESHOLD - 1);
    let listed = |s: &TestServer| s.database.tree.high_sequence_counters().collect::<Vec<_>>();
    assert_eq!(listed(&s), []);
    s.send_and_flush(1, &[create_request("/q/a")]);
    assert_eq!(listed(&s), [("/q".to_owned(), SEQUENCE_WARNING_THRESHOLD)]);
    let recreate = [
        MultiOp::Delete(delete_op("/q")),
        MultiOp::Create(persistent_create("/q")),
    ];
    s.send_and_flush(1, &[delete_request("/q/a"), multi_request(&recreate)]);
    assert_eq!(listed(&s), []);
}

#[test]
fn mismatch_under_an_oxkeeper_leader_stops_serving() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.with_member(1, |s| {
        s.database.tree = build_tree_with_znodes(&[("/x", StatPersisted::default())])
    });
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a")]));
    assert_eq!(take_mismatch_count(&mut e, 1), 1);
    assert_eq!(
        e.modes(),
        [None, Some(ServerMode::Follower), Some(ServerMode::Leader)]
    );
}

#[test]
fn tree_that_has_never_matched_the_leaders_is_replaced() {
    let mut e = TestEnsemble::new(3, 0);
    e.with_member(1, |s| {
        s.database.tree = build_tree_with_znodes(&[("/x", StatPersisted::default())])
    });
    e.connect(3, 1);
    e.advance_time(1000);
    e.send_pending_snapshot(3);
    e.advance_time(2000);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
    assert!(e.member(1).database.tree.get_node("/x").is_none());
}

#[test]
fn apache_digest_bugs_do_not_excuse_a_mismatch_under_an_oxkeeper_leader() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.advance_time(1000);
    e.with_member(1, |s| {
        s.database.tree = build_tree_with_znodes(&[("/x", StatPersisted::default())])
    });
    // Apache ZooKeeper may compute a wrong digest for a change to the root.
    e.with_member_and_deliver(3, |s| s.send(1, &[set_data_request("/", "x")]));
    assert_eq!(e.modes()[0], None);
}

#[test]
fn mismatch_under_an_apache_leader_is_only_counted() {
    let mut e = TestEnsemble::with_apache_leader();
    e.connect_without_waiting(3, 1);
    e.falsifies_digests = true;
    e.with_member_and_deliver(3, |s| {
        s.send(1, &[create_request("/a"), create_request("/b")])
    });
    assert_eq!(take_mismatch_count(&mut e, 1), 2);
    assert_eq!(e.modes()[..2], [Some(ServerMode::Follower); 2]);
}

/// Checks that a digest mismatch is ignored if it disappears during synchronization. This is
/// necessary because a restarted member cannot tell whether its tree came from a fuzzy snapshot.
#[test]
fn temporary_digest_mismatch_during_sync_is_ignored() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.set_reachable(1, false);
    e.with_member_and_deliver(3, |s| {
        s.send(1, &[create_request("/a"), create_request("/b")])
    });
    let last = e.member(1).database.tree.last_zxid();
    let mut fuzzy = e.member(3).replay_log().tree;
    fuzzy.set_last_zxid(last);
    e.with_member(1, |s| s.database.tree = fuzzy);
    e.set_reachable(1, true);
    e.advance_time(5000);
    assert_eq!(take_mismatch_count(&mut e, 1), 0);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
}

#[test]
fn member_with_digests_disabled_keeps_serving() {
    let mut e = TestEnsemble::new(3, 0);
    let options = TreeOptions {
        digest: false,
        ..TREE_OPTIONS
    };
    let state = DatabaseState {
        tree: DataTree::new(1, options),
        sessions: [].into(),
        digests: DigestLog::default(),
    };
    e.with_member(1, |s| s.database = Database::new(state, 1));
    e.connect(3, 1);
    e.with_member_and_deliver(3, |s| s.send(1, &[create_request("/a")]));
    assert_eq!(take_mismatch_count(&mut e, 1), 0);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
}

/// A standalone Apache ZooKeeper server can append wrong digests to an epoch that Oxkeeper has led.
#[test]
fn wrong_digest_in_a_diff_is_ignored_if_the_tree_equals_the_leaders() {
    let mut e = TestEnsemble::new(3, 0);
    e.connect(3, 1);
    e.advance_time(1000);
    e.set_reachable(1, false);
    e.with_member_and_deliver(3, |s| s.send(1, &[set_data_request("/", "x")]));
    e.falsifies_digests = true;
    e.set_reachable(1, true);
    e.advance_time(3000);
    assert_eq!(take_mismatch_count(&mut e, 1), 0);
    assert_eq!(e.modes()[0], Some(ServerMode::Follower));
}
