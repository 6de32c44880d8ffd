//! Tests for quotas, oversized records, and requests that crash Apache ZooKeeper.

use ox_proto::{PathRequest, ReadOperation, Request, WriteOperation};
use ox_replica::CoreSettings;

use super::assert_scenario_transcript;
use crate::server::*;

/// Returns a request that creates a znode with the given data.
fn create_with_data(path: &str, data: &str) -> Request {
    let mut create = persistent_create(path);
    create.data = Some(data.to_owned().into());
    Request::Write(WriteOperation::Create(create))
}

#[test]
fn hard_quotas_reject_writes_and_count_committed_usage() {
    let limits = "count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=3";
    assert_scenario_transcript(
        |s| {
            let quota = "/zookeeper/quota/q";
            let [limits_node, stats_node] =
                ["limits", "stats"].map(|n| format!("{quota}/zookeeper_{n}"));
            s.send_and_flush(
                1,
                &[
                    create_request("/q"),
                    create_request(quota),
                    create_with_data(&limits_node, ""),
                    set_data_request(&limits_node, limits),
                ],
            );
            s.send_and_flush(
                1,
                &[create_with_data(&stats_node, ""), create_request("/q/a")],
            );
            s.send(1, &[create_request("/q/b")]);
            s.flush();
            s.send(
                1,
                &[
                    create_request("/q/c"),
                    set_data_request("/q/a", "12345"),
                    Request::Write(WriteOperation::SetData(set_data_op("/q/a", "12345", 9))),
                ],
            );
            s.send(1, &[get_data_request(&stats_node, false)]);
            s.flush();
            s.assert_client_transcript(
                1,
                &[
                    "7 @9 /q/b",
                    "8 @10 !QuotaExceeded",
                    "9 @11 !QuotaExceeded",
                    "10 @12 !QuotaExceeded",
                    "11 @12 count=3,bytes=3",
                ],
            );
        },
        &[],
    );
}

#[test]
fn requests_that_crash_apache_are_harmless() {
    assert_scenario_transcript(
        |s| {
            let usage = "count=1,bytes=1";
            s.send(
                1,
                &[create_with_data("/zookeeper/quota/zookeeper_limits", usage)],
            );
            s.send(
                1,
                &[
                    create_request("/zookeeper/zookeeper_limits"),
                    delete_request("/zookeeper/zookeeper_limits"),
                ],
            );
            s.flush();
            s.assert_client_transcript(
                1,
                &[
                    "1 @3 !BadArguments",
                    "2 @4 /zookeeper/zookeeper_limits",
                    "3 @5 ok",
                ],
            );
            let [quota, limits, stats] = ["", "/zookeeper_limits", "/zookeeper_stats"]
                .map(|n| format!("/zookeeper/quota/q{n}"));
            s.send_and_flush(
                1,
                &[
                    create_request("/q"),
                    create_request(&quota),
                    create_with_data(&limits, "count=9,bytes=9"),
                    create_with_data(&stats, usage),
                ],
            );
            let spoiled = ["junk", "=1", "count=x"].map(|text| set_data_request(&stats, text));
            s.send(1, &spoiled);
            s.send(
                1,
                &[set_data_request(&limits, "count"), delete_request(&limits)],
            );
            s.send(1, &[create_with_data(&limits, "count=")]);
            s.flush();
            s.assert_client_transcript(
                1,
                &[
                    "8 @10 !BadArguments",
                    "9 @11 !BadArguments",
                    "10 @12 !BadArguments",
                    "11 @13 !BadArguments",
                    "12 @14 ok",
                    "13 @15 !BadArguments",
                ],
            );
            let Request::Write(WriteOperation::Create(mut create)) = create_ttl_request("/t", 1)
            else {
                unreachable!()
            };
            (create.flags, create.ttl) = (0, -1);
            s.send(
                1,
                &[
                    Request::Write(WriteOperation::Create(create)),
                    get_data_request(&stats, false),
                ],
            );
            s.flush();
            s.assert_client_transcript(1, &["14 @16 !BadArguments", "15 @16 count=1,bytes=1"]);
        },
        &[],
    );
}

#[test]
fn oversized_record_is_not_logged() {
    let mut server = TestServer::with_settings(CoreSettings {
        max_record: 300,
        ..test_settings()
    });
    server.connect(1);
    server.send(
        1,
        &[
            create_sequential_request("/n"),
            create_request(&format!("/{}", "x".repeat(300))),
            create_sequential_request("/n"),
        ],
    );
    server.flush();
    server.assert_transcript(&[
        "log 2",
        "log 3",
        "log 4",
        "1: 1 @2 /n0000000000",
        "1: 2 @3 !MarshallingError",
        "1: 3 @4 /n0000000001",
    ]);
    // The list of a session's ephemerals can be omitted.
    let paths: Vec<_> = (0..10)
        .map(|n| create_ephemeral_request(&format!("/{n}{}", "x".repeat(40))))
        .collect();
    server.send_and_flush(1, &paths);
    server.connect(2);
    server.send(1, &[CLOSE_SESSION_REQUEST]);
    server.flush();
    server.send(2, &[get_children_request("/", false)]);
    server.assert_transcript(&[
        "log 16",
        "1: 14 @16 ok",
        "1: close",
        "2: 15 @16 n0000000000,n0000000001,zookeeper",
    ]);
    assert!(server.log.iter().all(|(_, payload)| payload.len() <= 300));
}

#[test]
fn empty_path_counts_one_more_descendant_than_the_root() {
    let number = |path: &str| {
        Request::Read(ReadOperation::GetAllChildrenNumber(PathRequest {
            path: path.into(),
        }))
    };
    assert_scenario_transcript(
        |s| s.send(1, &[number("/"), number(""), number("/zookeeper")]),
        &["1: 1 @2 3", "1: 2 @2 4", "1: 3 @2 2"],
    );
}
