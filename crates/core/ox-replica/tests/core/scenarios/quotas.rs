//! Hard quotas with uncommitted writes.

use ox_proto::{Create, MultiOp, Request, WriteOperation};
use proptest::prelude::*;

use crate::server::*;

const QUOTA_LIMITS_PATH: &str = "/zookeeper/quota/q/zookeeper_limits";
const QUOTA_STATS_PATH: &str = "/zookeeper/quota/q/zookeeper_stats";

fn build_create_with_data(path: &str, data: &str) -> Create {
    Create {
        data: Some(data.to_owned().into()),
        ..persistent_create(path)
    }
}

fn create_request_with_data(path: &str, data: &str) -> Request {
    Request::Write(WriteOperation::Create(build_create_with_data(path, data)))
}

fn empty_create_op(path: &str) -> MultiOp {
    MultiOp::Create(build_create_with_data(path, ""))
}

/// Returns the requests that set a quota on `/q` with a limit of three znodes (including `/q`
/// itself) and four bytes.
fn quota_setup_requests() -> [Request; 4] {
    [
        create_request_with_data("/q", ""),
        create_request("/zookeeper/quota/q"),
        create_request_with_data(
            QUOTA_LIMITS_PATH,
            "count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=3",
        ),
        create_request_with_data(QUOTA_STATS_PATH, ""),
    ]
}

/// Sends each batch of requests, syncing the log after each one, and returns the replies without
/// their xids and zxids.
fn collect_replies<'a>(batches: impl IntoIterator<Item = &'a [Request]>) -> Vec<String> {
    let mut server = TestServer::new();
    server.connect(1);
    for batch in batches {
        server.send(1, batch);
        server.flush();
    }
    let transcript = server.take_transcript();
    let replies = transcript
        .iter()
        .filter_map(|line| line.strip_prefix("1: "));
    replies
        .filter_map(|line| Some(line.splitn(3, ' ').nth(2)?.to_owned()))
        .collect()
}

/// Asserts that `requests` get the expected replies, both when the quota is already committed and
/// when it is only proposed.
#[track_caller]
fn assert_quota_replies(requests: &[Request], expected: &[&str]) {
    let quota = quota_setup_requests();
    assert_eq!(
        collect_replies([&quota, requests])[quota.len()..],
        *expected
    );
    let together = [&quota, requests].concat();
    assert_eq!(collect_replies([&*together])[quota.len()..], *expected);
}

#[test]
fn pipelined_writes_stop_at_the_limit() {
    assert_quota_replies(
        &[
            create_request_with_data("/q/a", "123"),
            create_request_with_data("/q/b", "45"),
            create_request_with_data("/q/b", "4"),
            create_request_with_data("/q/c", ""),
            set_data_request("/q/b", "45"),
            delete_request("/q/a"),
            create_request_with_data("/q/c", "123"),
        ],
        &[
            "/q/a",
            "!QuotaExceeded",
            "/q/b",
            "!QuotaExceeded",
            "!QuotaExceeded",
            "ok",
            "/q/c",
        ],
    );
}

#[test]
fn multi_over_the_limit_fails_and_uses_no_quota() {
    let ops = ["/q/a", "/q/b", "/q/c", "/q/d"].map(empty_create_op);
    assert_quota_replies(
        &[multi_request(&ops), multi_request(&ops[..2])],
        &["!Ok !Ok !QuotaExceeded !RuntimeInconsistency", "/q/a /q/b"],
    );
}

#[test]
fn multi_whose_result_fits_is_accepted() {
    let remove = |path| MultiOp::Delete(delete_op(path));
    assert_quota_replies(
        &[
            create_request_with_data("/q/a", ""),
            multi_request(&[
                empty_create_op("/q/b"),
                empty_create_op("/q/c"),
                remove("/q/a"),
            ]),
            multi_request(&[remove("/q/b"), empty_create_op("/q/d")]),
            create_request_with_data("/q/e", ""),
        ],
        &["/q/a", "/q/b /q/c ok", "ok /q/d", "!QuotaExceeded"],
    );
}

fn any_quota_operation() -> impl Strategy<Value = MultiOp> {
    let znode = prop::sample::select(&["/q/a", "/q/b", "/q/c", "/q/a/x", "/q/a/y", "/qq"][..]);
    let definition = prop::sample::select(
        &[
            QUOTA_LIMITS_PATH,
            QUOTA_STATS_PATH,
            "/zookeeper/quota/q/a/zookeeper_limits",
            "/zookeeper/quota/q/a/zookeeper_stats",
        ][..],
    );
    let numbers = (0..6, 0..6).prop_map(|(count, bytes)| {
        format!("count={count},bytes={bytes}=;byteHardLimit={bytes};countHardLimit={count}")
    });
    let target = prop_oneof![3 => (znode, "x{0,3}"), 1 => (definition, numbers)];
    (target, 0..4).prop_map(|((path, data), kind)| match kind {
        0 => MultiOp::Delete(delete_op(path)),
        1 => MultiOp::SetData(set_data_op(path, &data, -1)),
        _ => MultiOp::Create(build_create_with_data(path, &data)),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Verifies that pipelined requests get the same replies as requests that are sent one at a
    /// time. The sequential run is the reference, because it checks quotas against the committed
    /// tree.
    #[test]
    fn replies_do_not_depend_on_pipelining(
        multis in prop::collection::vec(prop::collection::vec(any_quota_operation(), 1..3), 40),
        batch in 2..40_usize,
    ) {
        let mut requests = quota_setup_requests().to_vec();
        requests.push(create_request("/zookeeper/quota/q/a"));
        requests.extend(multis.iter().map(|ops| multi_request(ops)));
        prop_assert_eq!(collect_replies(requests.chunks(batch)), collect_replies(requests.chunks(1)));
    }
}

#[test]
fn enforcement_counts_writes_that_were_proposed_before_it_began() {
    let mut server = TestServer::new();
    server.database.limits.enforces_quotas = false;
    server.connect(1);
    server.send(1, &quota_setup_requests());
    server.send(
        1,
        &["/q/a", "/q/b"].map(|path| create_request_with_data(path, "")),
    );
    server.database.limits.enforces_quotas = true;
    server.send(1, &[create_request_with_data("/q/c", "")]);
    server.flush();
    assert!(server.database.tree.get_node("/q/b").is_some());
    assert!(server.database.tree.get_node("/q/c").is_none());
    let (breach, writes) = server.database.quota_breaches.take().remove(0);
    assert_eq!((breach.current, breach.limit, writes), (4, 3, 1));
}

#[test]
fn quota_znodes_above_the_memory_limit_are_bounded() {
    let mut server = TestServer::new();
    server.connect(1);
    server.database.limits.memory_bytes = Some(1);
    let large = create_request_with_data("/zookeeper/quota/large", &"x".repeat(2000));
    server.send(1, &[large, create_request("/zookeeper/quotas")]);
    server.flush();
    assert_eq!(
        server
            .database
            .tree
            .compute_subtree_usage("/zookeeper")
            .count,
        3
    );
    for batch in 0..50 {
        let paths = (0..100).map(|number| format!("/zookeeper/quota/{batch}-{number}"));
        server.send(1, &Vec::from_iter(paths.map(|path| create_request(&path))));
        server.flush();
    }
    let count = server
        .database
        .tree
        .compute_subtree_usage("/zookeeper/quota")
        .count;
    assert!((4096..4200).contains(&count), "{count}");
}
