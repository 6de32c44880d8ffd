use bytes::Bytes;
use ox_proto::{
    CheckVersionTxn, CloseSessionTxn, CreateContainerTxn, CreateSessionTxn, CreateTtlTxn,
    CreateTxn, DeleteTxn, ErrorTxn, MultiTxn, SetAclTxn, SetDataTxn,
};

use super::*;
use crate::{TreeOptions, TtlNodeCounters};

const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: true,
    emulate_353_ttl: false,
    digest: true,
};

fn new_tree() -> DataTree {
    DataTree::new(1, TREE_OPTIONS)
}

fn build_txn_header(zxid: i64) -> TxnHeader {
    let time = 1_000 + zxid;
    let client_id = SessionId(7);
    TxnHeader {
        client_id,
        cxid: 0,
        zxid: Zxid(zxid),
        time,
        op: ox_proto::OpCode::Create,
    }
}

fn apply_txn(tree: &mut DataTree, zxid: i64, txn: Txn) -> TxnOutcome {
    tree.apply_txn(&build_txn_header(zxid), &txn, &mut |_| {})
}

/// Applies a transaction and returns the reported changes as text.
fn apply_and_collect_changes(tree: &mut DataTree, zxid: i64, txn: Txn) -> Vec<String> {
    let mut reported = Vec::new();
    tree.apply_txn(&build_txn_header(zxid), &txn, &mut |change| {
        let perms = (change.acl[0].perms, change.parent_acl[0].perms);
        reported.push(format!("{:?} {} {perms:?}", change.kind, change.path));
    });
    reported
}

fn build_create_body(path: &str, perms: i32, ephemeral: bool) -> CreateTxn {
    CreateTxn {
        path: path.into(),
        data: Some(Bytes::from_static(b"data")),
        acl: vec![Acl::world(perms)],
        ephemeral,
        parent_cversion: -1,
    }
}

fn build_create_txn(path: &str) -> Txn {
    Txn::Create(build_create_body(path, 31, false))
}

fn build_ephemeral_create_txn(path: &str) -> Txn {
    Txn::Create(build_create_body(path, 31, true))
}

fn build_delete_txn(path: &str) -> Txn {
    Txn::Delete(DeleteTxn { path: path.into() })
}

fn build_set_data_txn(path: &str, data: &'static [u8], version: i32) -> Txn {
    let data = Some(Bytes::from_static(data));
    Txn::SetData(SetDataTxn {
        path: path.into(),
        data,
        version,
    })
}

fn build_error_txn(err: i32) -> Txn {
    Txn::Error(ErrorTxn { err })
}

fn build_close_session_txn(paths: Option<&[&str]>) -> Txn {
    let paths_to_delete = paths.map(|paths| paths.iter().map(|p| (*p).into()).collect());
    Txn::CloseSession(CloseSessionTxn { paths_to_delete })
}

#[track_caller]
fn get_persisted_stat(tree: &DataTree, path: &str) -> StatPersisted {
    tree.get_node(path)
        .expect("the znode exists")
        .stat_persisted()
}

#[test]
fn new_tree_has_the_system_znodes() {
    let tree = new_tree();
    let seen = |path: &str| {
        let node = tree.get_node(path).unwrap();
        let stat = node.stat();
        (
            node.data(),
            node.acl()[0].perms,
            stat.cversion,
            stat.aversion,
            stat.num_children,
        )
    };
    let empty = Some(&b""[..]);
    assert_eq!(seen("/"), (empty, 31, -1, 0, 1));
    assert_eq!(seen(""), seen("/"));
    assert_eq!(seen("/zookeeper"), (empty, 31, -2, 0, 2));
    assert_eq!(seen("/zookeeper/quota"), (empty, 31, 0, 0, 0));
    assert_eq!(seen("/zookeeper/config"), (empty, 1, 0, -1, 0));
    assert_eq!((tree.node_count(), tree.approximate_data_size()), (4, 44));
    assert_eq!(
        (tree.descendant_count("/"), tree.descendant_count("")),
        (Some(3), Some(4))
    );
    assert!(
        ["zookeeper", "/zookeeper/", "//zookeeper", "/zoo", "x/y"]
            .iter()
            .all(|path| tree.get_node(path).is_none())
    );
}

#[test]
fn new_tree_has_the_digest_that_all_ensembles_share() {
    assert_eq!(
        new_tree().digest(),
        ox_proto::LastZxidAndDigest::NEW_TREE_DIGEST
    );
}

#[test]
fn digest_matches_known_value() {
    // storage.md 9.3, from the log of d-torn-base.
    let at = |zxid| TxnHeader {
        time: 1_795_341_857_838,
        ..build_txn_header(zxid)
    };
    let mut tree = new_tree();
    let mut steps = Vec::new();
    let session = Txn::CreateSession(CreateSessionTxn { timeout_ms: 60_000 });
    let data = Some(Bytes::from_static(b"root of torn"));
    let top = CreateTxn {
        path: "/t".into(),
        data,
        parent_cversion: 1,
        ..build_create_body("", 31, false)
    };
    for (zxid, txn) in [(1, session), (2, Txn::Create(top))] {
        tree.apply_txn(&at(zxid), &txn, &mut |_| {});
        steps.push(tree.digest());
    }
    assert_eq!(steps, [0x51c6_d660, 0xb2e9_739f]);
    let mut off = DataTree::new(
        1,
        TreeOptions {
            digest: false,
            ..TREE_OPTIONS
        },
    );
    apply_txn(&mut off, 1, build_create_txn("/a"));
    assert_eq!(off.digest(), 0);
}

// Apache ZooKeeper's `DataTree.createNode` copies the stat before it updates the usage.
#[test]
fn creating_a_quota_stats_node_returns_the_stat_before_the_usage_update() {
    let mut tree = new_tree();
    let quota = "/zookeeper/quota/q";
    for (zxid, path) in (1..).zip(["/q", quota, "/zookeeper/quota/q/zookeeper_limits"]) {
        apply_txn(&mut tree, zxid, build_create_txn(path));
    }
    let stats = "/zookeeper/quota/q/zookeeper_stats";
    let stat = apply_txn(&mut tree, 4, build_create_txn(stats))
        .stat
        .unwrap();
    let counted = tree.get_node(stats).unwrap().stat();
    assert_eq!(stat.data_length, 4);
    assert_ne!(counted.data_length, 4);
}

#[test]
fn create_sets_its_stat_and_updates_the_parent() {
    let mut tree = new_tree();
    let outcome = apply_txn(&mut tree, 5, build_create_txn("/a"));
    let stat = outcome.stat.unwrap();
    assert_eq!(
        (stat.czxid, stat.mzxid, stat.pzxid, stat.ctime),
        (5, 5, 5, 1_005)
    );
    assert_eq!(
        (stat.data_length, stat.num_children, stat.ephemeral_owner),
        (4, 0, 0)
    );
    let root = get_persisted_stat(&tree, "/");
    assert_eq!((root.cversion, root.pzxid, root.mzxid), (1, 5, 0));
    apply_txn(&mut tree, 6, build_delete_txn("/a"));
    let root = tree.get_node("/").unwrap();
    assert_eq!(
        (root.stat_persisted().cversion, root.stat_persisted().pzxid),
        (1, 6)
    );
    assert_eq!(root.stat().cversion, 1);
}

#[test]
fn parent_cversion_never_decreases() {
    let mut tree = new_tree();
    let numbered = |path, n| {
        Txn::Create(CreateTxn {
            parent_cversion: n,
            ..build_create_body(path, 31, false)
        })
    };
    apply_txn(&mut tree, 5, numbered("/a", 9));
    apply_txn(&mut tree, 6, numbered("/b", 4));
    let root = get_persisted_stat(&tree, "/");
    assert_eq!((root.cversion, root.pzxid), (9, 5));
}

#[test]
fn only_ephemerals_expose_their_owner() {
    let mut tree = new_tree();
    let (acl, parent_cversion) = (vec![Acl::world(31)], -1);
    let container = CreateContainerTxn {
        path: "/c".into(),
        data: None,
        acl: acl.clone(),
        parent_cversion,
    };
    let ttl = |ttl| CreateTtlTxn {
        path: "/t".into(),
        data: None,
        acl: acl.clone(),
        parent_cversion,
        ttl,
    };
    apply_txn(&mut tree, 1, Txn::CreateContainer(container));
    assert_eq!(
        apply_txn(&mut tree, 2, Txn::CreateTtl(ttl(-1))).error,
        ErrorCode::BadArguments
    );
    apply_txn(&mut tree, 3, Txn::CreateTtl(ttl(500)));
    apply_txn(&mut tree, 4, build_ephemeral_create_txn("/e"));
    let owners = ["/c", "/t", "/e"].map(|path| {
        let node = tree.get_node(path).unwrap();
        (
            node.stat_persisted().ephemeral_owner,
            node.stat().ephemeral_owner,
        )
    });
    assert_eq!(
        owners,
        [
            (i64::MIN, 0),
            (0xff00_0000_0000_01f4_u64.cast_signed(), 0),
            (7, 7)
        ]
    );
    assert_eq!(
        tree.container_nodes(0)
            .map(|(_, node)| node.path())
            .chain(tree.ttl_nodes(0).map(|(_, node)| node.path()))
            .collect::<Vec<_>>(),
        ["/c", "/t"]
    );
    assert_eq!(
        tree.ephemeral_paths(SessionId(7)).collect::<Vec<_>>(),
        ["/e"]
    );
    assert_eq!(
        tree.sessions_with_ephemerals().collect::<Vec<_>>(),
        [SessionId(7)]
    );
    assert_eq!(tree.ephemeral_count(), 1);
}

#[test]
fn ttl_node_creations_and_deletions_are_counted() {
    let mut tree = new_tree();
    let ttl = |path: &str| {
        Txn::CreateTtl(CreateTtlTxn {
            path: path.into(),
            acl: vec![Acl::world(31)],
            ttl: 500,
            ..CreateTtlTxn::default()
        })
    };
    let txns = [
        ttl("/a"),
        ttl("/b"),
        ttl("/b"),
        build_create_txn("/c"),
        build_ephemeral_create_txn("/e"),
        build_delete_txn("/c"),
        build_delete_txn("/b"),
        build_delete_txn("/b"),
    ];
    for (zxid, txn) in (1..).zip(txns) {
        apply_txn(&mut tree, zxid, txn);
    }
    let counted = TtlNodeCounters {
        created: 2,
        deleted: 1,
    };
    assert_eq!(tree.take_ttl_node_counters(), counted);
    assert_eq!(tree.take_ttl_node_counters(), TtlNodeCounters::default());
}

#[test]
fn session_of_server_255_owns_ephemerals_with_extended_types() {
    let mut tree = new_tree();
    // The TTL marker with an unknown feature.
    let client_id = SessionId(-256);
    let header = TxnHeader {
        client_id,
        ..build_txn_header(1)
    };
    let outcome = tree.apply_txn(&header, &build_ephemeral_create_txn("/e"), &mut |_| {});
    assert_eq!(outcome.error, ErrorCode::Ok);
    assert_eq!(tree.ephemeral_paths(client_id).collect::<Vec<_>>(), ["/e"]);
}

#[test]
fn ttl_node_looks_ephemeral_without_extended_types() {
    let mut tree = DataTree::new(1, TreeOptions::default());
    assert_eq!(tree.find_unrecognized_ttl_node(|_| false), None);
    let ttl = CreateTtlTxn {
        path: "/t".into(),
        ttl: 500,
        ..CreateTtlTxn::default()
    };
    apply_txn(&mut tree, 3, Txn::CreateTtl(ttl));
    assert_eq!(
        tree.find_unrecognized_ttl_node(|_| false),
        Some("/t".into())
    );
    assert_eq!(tree.find_unrecognized_ttl_node(|_| true), None);
    assert_eq!(tree.ephemeral_count(), 1);
}

#[test]
fn changes_are_reported_in_watch_order() {
    let mut tree = new_tree();
    assert_eq!(
        apply_and_collect_changes(&mut tree, 1, build_create_txn("/a")),
        ["Created /a (31, 31)"]
    );
    let reader = Txn::Create2(build_create_body("/a/r", 1, false));
    assert_eq!(
        apply_and_collect_changes(&mut tree, 2, reader),
        ["Created /a/r (1, 31)"]
    );
    assert_eq!(
        apply_and_collect_changes(&mut tree, 3, build_set_data_txn("/a/r", b"x", 1)),
        ["DataChanged /a/r (1, 31)"]
    );
    assert_eq!(
        apply_and_collect_changes(&mut tree, 4, build_set_data_txn("/", b"x", 1)),
        ["DataChanged / (31, 31)"]
    );
    let acl = vec![Acl::world(3)];
    let set_acl = Txn::SetAcl(SetAclTxn {
        path: "/a".into(),
        acl,
        version: 1,
    });
    assert!(apply_and_collect_changes(&mut tree, 5, set_acl).is_empty());
    assert_eq!(
        apply_and_collect_changes(&mut tree, 6, build_delete_txn("/a/r")),
        ["Deleted /a/r (1, 3)"]
    );
    assert!(apply_and_collect_changes(&mut tree, 7, build_delete_txn("/a/r")).is_empty());
    for (zxid, path) in [(8, "/e1"), (9, "/a/e2"), (10, "/e3")] {
        apply_txn(&mut tree, zxid, build_ephemeral_create_txn(path));
    }
    // The znodes listed in the transaction are deleted first.
    let reported = apply_and_collect_changes(
        &mut tree,
        11,
        build_close_session_txn(Some(&["/e3", "/gone"])),
    );
    assert_eq!(
        reported,
        [
            "Deleted /e3 (31, 31)",
            "Deleted /a/e2 (31, 3)",
            "Deleted /e1 (31, 31)"
        ]
    );
}

#[test]
fn set_data_and_set_acl_update_only_their_stat_fields() {
    let mut tree = new_tree();
    apply_txn(&mut tree, 1, build_create_txn("/a"));
    let stat = apply_txn(&mut tree, 2, build_set_data_txn("/a", b"longer", 1))
        .stat
        .unwrap();
    assert_eq!(
        (stat.version, stat.mzxid, stat.mtime, stat.data_length),
        (1, 2, 1_002, 6)
    );
    let acl = vec![Acl::world(3)];
    let set_acl = Txn::SetAcl(SetAclTxn {
        path: "/a".into(),
        acl: acl.clone(),
        version: 4,
    });
    let changed = apply_txn(&mut tree, 3, set_acl).stat.unwrap();
    assert_eq!(
        changed,
        Stat {
            aversion: 4,
            ..stat
        }
    );
    assert_eq!(**tree.get_node("/a").unwrap().acl(), acl);
    assert_eq!(
        apply_txn(&mut tree, 4, build_set_data_txn("/b", b"", 1)).error,
        ErrorCode::NoNode
    );
}

#[test]
fn replayed_create_sets_the_acl_and_only_plain_create_updates_the_parent() {
    let mut tree = new_tree();
    apply_txn(&mut tree, 1, build_create_txn("/a"));
    let before = get_persisted_stat(&tree, "/a");
    assert_eq!(
        apply_txn(&mut tree, 2, Txn::Create2(build_create_body("/a", 3, true))).error,
        ErrorCode::NodeExists
    );
    assert_eq!(get_persisted_stat(&tree, "/").cversion, 1);
    assert_eq!(tree.get_node("/a").unwrap().acl()[0].perms, 3);
    assert_eq!(
        apply_txn(&mut tree, 3, Txn::Create(build_create_body("/a", 5, true))).error,
        ErrorCode::NodeExists
    );
    let root = get_persisted_stat(&tree, "/");
    assert_eq!((root.cversion, root.pzxid), (2, 3));
    assert_eq!(tree.get_node("/a").unwrap().acl()[0].perms, 5);
    assert_eq!(
        (get_persisted_stat(&tree, "/a"), tree.ephemeral_count()),
        (before, 0)
    );
    // The same applies within a multi.
    apply_txn(
        &mut tree,
        4,
        Txn::Multi(MultiTxn {
            txns: vec![build_create_txn("/a")],
        }),
    );
    assert_eq!(get_persisted_stat(&tree, "/").cversion, 3);
}

#[test]
fn deleting_a_missing_znode_still_updates_the_parent_pzxid() {
    let mut tree = new_tree();
    apply_txn(&mut tree, 5, build_create_txn("/a"));
    assert_eq!(
        apply_txn(&mut tree, 9, build_delete_txn("/a/x")).error,
        ErrorCode::NoNode
    );
    assert_eq!(get_persisted_stat(&tree, "/a").pzxid, 9);
    apply_txn(&mut tree, 8, build_delete_txn("/a/x"));
    assert_eq!(get_persisted_stat(&tree, "/a").pzxid, 9);
    assert_eq!(
        apply_txn(&mut tree, 10, build_delete_txn("/x/y")).error,
        ErrorCode::NoNode
    );
    assert_eq!(
        apply_txn(&mut tree, 11, build_delete_txn("/")).error,
        ErrorCode::NoNode
    );
    assert_eq!(tree.last_zxid(), Zxid(11));
}

#[test]
fn replayed_delete_removes_newer_children() {
    let mut tree = new_tree();
    for (zxid, path) in [(4, "/a"), (5, "/a/b"), (6, "/a/b/c")] {
        apply_txn(&mut tree, zxid, build_create_txn(path));
    }
    apply_txn(&mut tree, 7, build_ephemeral_create_txn("/a/e"));
    let before = tree.digest();
    assert_eq!(
        apply_and_collect_changes(&mut tree, 3, build_delete_txn("/a")),
        ["Deleted /a (31, 31)"]
    );
    assert_eq!((tree.node_count(), tree.ephemeral_count()), (4, 0));
    assert!(tree.get_node("/a/b/c").is_none());
    assert_ne!(tree.digest(), before);
}

#[test]
fn multi_with_an_error_applies_nothing() {
    let mut tree = new_tree();
    let digest = tree.digest();
    let txns = vec![
        build_create_txn("/a"),
        build_error_txn(-103),
        build_error_txn(-2),
        build_create_txn("/b"),
    ];
    let outcome = apply_txn(&mut tree, 3, Txn::Multi(MultiTxn { txns }));
    let codes: Vec<i32> = outcome.subs.iter().map(|sub| sub.error.code()).collect();
    assert_eq!(
        (codes, outcome.error),
        (vec![0, -103, -2, -2], ErrorCode::BadVersion)
    );
    assert_eq!(
        (tree.node_count(), tree.digest(), tree.last_zxid()),
        (4, digest, Zxid(3))
    );
}

#[test]
fn failed_multi_from_an_apache_diff_keeps_its_result_codes() {
    let path_length = 2;
    let txns = [path_length, -110, -2].map(build_error_txn).into();
    let outcome = apply_txn(&mut new_tree(), 3, Txn::Multi(MultiTxn { txns }));
    let codes: Vec<i32> = outcome.subs.iter().map(|sub| sub.error.code()).collect();
    assert_eq!(
        (codes, outcome.error),
        (vec![0, -110, -2], ErrorCode::NodeExists)
    );
}

#[test]
fn multi_operations_see_each_other() {
    let mut tree = new_tree();
    let check = Txn::Check(CheckVersionTxn {
        path: "/a".into(),
        version: 1,
    });
    let txns = vec![
        build_create_txn("/a"),
        build_create_txn("/a/b"),
        build_set_data_txn("/a", b"xy", 1),
        check,
        build_delete_txn("/a/b"),
    ];
    let outcome = apply_txn(&mut tree, 3, Txn::Multi(MultiTxn { txns }));
    assert_eq!(outcome.error, ErrorCode::Ok);
    let stats: Vec<Option<i32>> = outcome
        .subs
        .iter()
        .map(|sub| sub.stat.as_ref().map(|stat| stat.num_children))
        .collect();
    assert_eq!(stats, [Some(0), Some(0), Some(1), None, None]);
    assert_eq!(tree.get_node("/a").unwrap().data(), Some(&b"xy"[..]));
}

#[test]
fn close_session_deletes_listed_and_owned_znodes() {
    let mut tree = new_tree();
    for (zxid, txn) in [
        (1, build_ephemeral_create_txn("/e")),
        (2, build_ephemeral_create_txn("/f")),
        (3, build_create_txn("/listed")),
    ] {
        apply_txn(&mut tree, zxid, txn);
    }
    apply_txn(
        &mut tree,
        4,
        build_close_session_txn(Some(&["/listed", "/gone/too"])),
    );
    assert_eq!((tree.node_count(), tree.ephemeral_count()), (4, 0));
    apply_txn(&mut tree, 5, build_ephemeral_create_txn("/e"));
    assert_eq!(
        apply_txn(&mut tree, 6, build_close_session_txn(None)).error,
        ErrorCode::Ok
    );
    assert!(tree.get_node("/e").is_none());
}

#[test]
fn errors_only_advance_the_last_zxid() {
    let mut tree = new_tree();
    assert_eq!(
        apply_txn(&mut tree, 8, build_error_txn(-111)).error,
        ErrorCode::NotEmpty
    );
    assert_eq!(
        apply_txn(&mut tree, 3, build_error_txn(-99)).error,
        ErrorCode::SystemError
    );
    assert_eq!((tree.last_zxid(), tree.node_count()), (Zxid(8), 4));
    for path in ["a", "", "/", "//a", "/x/y"] {
        assert_ne!(
            apply_txn(&mut tree, 9, build_create_txn(path)).error,
            ErrorCode::Ok,
            "{path}"
        );
    }
    assert_eq!(tree.node_count(), 4);
}

#[test]
fn freed_slots_are_reused() {
    let mut tree = new_tree();
    let names = |n: i64| format!("/n{n}");
    for n in 1..2_000 {
        apply_txn(&mut tree, n, build_create_txn(&names(n)));
    }
    for n in (1..2_000).filter(|n| n % 3 != 0) {
        apply_txn(&mut tree, 2_000 + n, build_delete_txn(&names(n)));
    }
    for n in (1..2_000).filter(|n| n % 3 == 1) {
        apply_txn(&mut tree, 4_000 + n, build_create_txn(&names(n)));
    }
    let expected = |n: i64| n % 3 != 2;
    for n in 1..2_000 {
        assert_eq!(tree.get_node(&names(n)).is_some(), expected(n), "{n}");
    }
    let children = tree.get_node("/").unwrap().child_names().count();
    assert_eq!(children, (1..2_000).filter(|n| expected(*n)).count() + 1);
}

#[test]
fn config_is_set_without_a_transaction() {
    let mut tree = new_tree();
    let (digest, last) = (tree.digest(), tree.last_zxid());
    tree.set_config("server.1=a:1:2:participant\nversion=0", Zxid(0), 77);
    let node = tree.get_node("/zookeeper/config").unwrap();
    assert_eq!(
        node.data(),
        Some(&b"server.1=a:1:2:participant\nversion=0"[..])
    );
    let stat = node.stat();
    assert_eq!(
        (stat.czxid, stat.mzxid, stat.ctime, stat.mtime),
        (0, 0, 0, 77)
    );
    assert_eq!((stat.version, stat.aversion, stat.pzxid), (-1, -1, 0));
    assert_eq!((tree.digest(), tree.last_zxid()), (digest, last));
}
