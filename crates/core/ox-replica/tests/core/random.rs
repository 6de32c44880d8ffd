//! Property test: for any client workload, replaying the log reproduces the tree, every prepared
//! digest matches, and the tree digest is the sum of its znode digests.

use ox_proto::{
    Acl, Create, MultiOp, OpCode, Request, SetAclRequest, StatPersisted, TxnRecord, WriteOperation,
    Zxid,
};
use ox_tree::DataTree;
use ox_tree::digest::node_digest;
use proptest::prelude::*;

use crate::digests::build_tree_with_znodes;
use crate::server::*;

#[derive(Clone, Debug)]
enum TestStep {
    Send(u32, Vec<Request>),
    /// Flushes the given number of pending log records to disk.
    Flush(usize),
    Wait(i64),
    Disconnect(u32),
    Connect(u32),
    Reattach(u32, u32),
}

fn any_path() -> impl Strategy<Value = String> {
    prop_oneof![9 => "(/[ab]){1,3}", 1 => "/zookeeper/[ab]"]
}

fn any_write() -> impl Strategy<Value = MultiOp> {
    let flags = prop_oneof![3 => Just(0), 2 => Just(1), 2 => Just(2), 1 => Just(3), 1 => Just(4)];
    let ops = prop_oneof![
        Just(OpCode::Create),
        Just(OpCode::Create2),
        Just(OpCode::CreateContainer)
    ];
    prop_oneof![
        4 => (any_path(), flags, ops).prop_map(|(path, flags, op)| {
            let mut create = build_create(&path, flags, &[Acl::world(Acl::ALL)]);
            create.op = if flags == 4 { OpCode::CreateContainer } else { op };
            MultiOp::Create(create)
        }),
        3 => any_path().prop_map(|path| MultiOp::Delete(delete_op(&path))),
        2 => (any_path(), "[a-c]{0,3}", -1..2).prop_map(|(path, data, version)| {
            MultiOp::SetData(set_data_op(&path, &data, version))
        }),
    ]
}

pub(crate) fn any_request() -> impl Strategy<Value = Request> {
    let single = any_write().prop_map(|op| match op {
        MultiOp::Create(create) => Request::Write(WriteOperation::Create(create)),
        MultiOp::Delete(request) => Request::Write(WriteOperation::Delete(request)),
        MultiOp::SetData(request) => Request::Write(WriteOperation::SetData(request)),
        other => Request::Write(WriteOperation::Multi(vec![other])),
    });
    prop_oneof![
        8 => single,
        3 => proptest::collection::vec(any_write(), 0..5).prop_map(|ops| multi_request(&ops)),
        1 => any_path().prop_map(|path| create_ttl_request(&path, 3000)),
        2 => any_path().prop_map(|path| exists_request(&path, true)),
        1 => Just(CLOSE_SESSION_REQUEST),
    ]
}

fn any_step() -> impl Strategy<Value = TestStep> {
    let client = || 1..4_u32;
    prop_oneof![
        8 => (client(), proptest::collection::vec(prop_oneof![5 => any_request(), 1 => any_rare_request()], 1..6))
            .prop_map(|(client, requests)| TestStep::Send(client, requests)),
        5 => (1..8_usize).prop_map(TestStep::Flush),
        2 => (0..70_000_i64).prop_map(TestStep::Wait),
        1 => client().prop_map(TestStep::Disconnect),
        3 => client().prop_map(TestStep::Connect),
        1 => (client(), client()).prop_map(|(client, of)| TestStep::Reattach(client, of)),
    ]
}

/// Runs the test steps with client IDs 1 to 3. As in the real server, a client ID is reused only
/// after the core has released it.
fn run_test_steps(tree: DataTree, steps: Vec<TestStep>) -> TestServer {
    let mut server = TestServer::with_tree(tree, test_settings(), &[]);
    let mut is_there = [false; 4];
    let mut flushed = 0;
    for step in steps {
        match step {
            TestStep::Send(client, requests) if is_there[client_index(client)] => {
                server.send(client, &requests)
            }
            TestStep::Disconnect(client) if is_there[client_index(client)] => {
                is_there[client_index(client)] = false;
                server.disconnect_client(client);
            }
            TestStep::Connect(client) if server.is_client_id_free(client) => {
                is_there[client_index(client)] = true;
                server.request_session(client, ox_proto::SessionId::NONE, &[]);
            }
            TestStep::Reattach(client, of) if server.is_client_id_free(client) => {
                is_there[client_index(client)] = true;
                server.reattach_session(client, server.sessions[client_index(of)]);
            }
            TestStep::Flush(count) => {
                flushed = (flushed + count).min(server.log.len());
                if let Some((zxid, _)) = flushed.checked_sub(1).map(|last| &server.log[last]) {
                    server.flush_log_up_to(*zxid);
                }
            }
            TestStep::Wait(ms) => server.advance_time(ms),
            TestStep::Send(..)
            | TestStep::Disconnect(_)
            | TestStep::Connect(_)
            | TestStep::Reattach(..) => {}
        }
    }
    server.flush();
    server
}

fn client_index(client: u32) -> usize {
    usize::try_from(client).expect("small")
}

fn sum_of_digests(tree: &DataTree, path: &str) -> i64 {
    let node = tree.get_node(path).expect("a listed child exists");
    let below = node
        .child_names()
        .map(|name| sum_of_digests(tree, &ox_proto::path::join_child(path, name)));
    let own = node_digest(path, node.data(), &node.stat_persisted());
    below.fold(own, i64::wrapping_add)
}

/// Generates a stat whose counters are about to overflow or reach -1. Its `pzxid` may be greater
/// than the last logged zxid, as happens after a restore.
fn any_near_overflow_stat() -> impl Strategy<Value = StatPersisted> {
    let counter = || prop_oneof![3 => i32::MAX - 3..=i32::MAX, 1 => -4..0, 1 => Just(0)];
    (
        counter(),
        counter(),
        counter(),
        prop_oneof![Just(0), 1..60_i64],
    )
        .prop_map(|(version, cversion, aversion, pzxid)| StatPersisted {
            version,
            cversion,
            aversion,
            pzxid,
            ..StatPersisted::default()
        })
}

/// Generates the initial znodes for a test: either none, or the root and its children with stat
/// counters that are about to overflow.
fn any_znodes() -> impl Strategy<Value = Vec<(&'static str, StatPersisted)>> {
    let worn = proptest::collection::vec(any_near_overflow_stat(), 3);
    let worn = worn.prop_map(|stats| ["", "/a", "/b"].into_iter().zip(stats).collect());
    prop_oneof![Just(Vec::new()), worn]
}

/// Generates less common requests: operations on the root znode, ACL changes and quota changes.
fn any_rare_request() -> impl Strategy<Value = Request> {
    let path = || prop_oneof![Just("/".to_owned()), any_path()];
    let set_acl = |path| {
        Request::Write(WriteOperation::SetAcl(SetAclRequest {
            path,
            acl: Some(vec![Acl::world(Acl::ALL).into()]),
            version: -1,
        }))
    };
    let quota = |path: &str, data: &'static str| {
        MultiOp::Create(Create {
            data: Some(data.into()),
            ..persistent_create(&format!("/zookeeper/quota/a{path}"))
        })
    };
    prop_oneof![
        path().prop_map(set_acl),
        path().prop_map(|path| set_data_request(&path, "x")),
        Just(multi_request(&[
            quota("", ""),
            quota("/zookeeper_limits", "count=3,bytes=-1"),
            quota("/zookeeper_stats", "count=0,bytes=0"),
        ])),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn log_replay_reproduces_the_tree_and_digests(
        znodes in any_znodes(),
        steps in proptest::collection::vec(any_step(), 1..40),
    ) {
        let server = run_test_steps(build_tree_with_znodes(&znodes), steps);
        let mut replayed = build_tree_with_znodes(&znodes);
        let mut before = Zxid::ZERO;
        for (zxid, payload) in &server.log {
            let record = TxnRecord::decode(payload, 1 << 20).expect("a record");
            let mut again = Vec::new();
            record.encode(&mut again);
            prop_assert_eq!(&again, payload);
            prop_assert!(record.header.zxid == *zxid && zxid.follows(before));
            before = *zxid;
            let outcome = replayed.apply_txn(&record.header, &record.txn, &mut |_| {});
            if let Some(digest) = &record.digest {
                prop_assert_eq!(digest.tree_digest, replayed.digest(), "{:?}: {:?}", record, outcome);
            }
        }
        let tree = &server.database.tree;
        prop_assert_eq!(tree.digest(), sum_of_digests(tree, "/"));
        prop_assert_eq!(tree.digest(), replayed.digest());
        prop_assert_eq!(tree.node_count(), replayed.node_count());
        let owners: Vec<_> = tree.sessions_with_ephemerals().collect();
        for owner in owners {
            prop_assert!(server.database.sessions.contains_key(&owner), "{} is gone", owner);
        }
    }
}
