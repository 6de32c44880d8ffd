//! Tests for multi and multiRead.

use ox_proto::{Acl, Id, MultiOp, RawAcl, ReadOperation, Request, WriteOperation};

use super::assert_scenario_transcript;
use crate::server::*;

#[test]
fn failed_multi_leaves_pending_changes_intact() {
    let number = |path: &str| MultiOp::Create(build_create(path, 2, &[Acl::world(31)]));
    let failing = [
        number("/q/n-"),
        MultiOp::SetData(set_data_op("/q", "2", -1)),
        MultiOp::Delete(delete_op("/none")),
        MultiOp::Delete(delete_op("/q/x")),
    ];
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(1, &[create_request("/q"), create_request("/q/x")]);
            s.send(
                1,
                &[
                    set_data_request("/q", "1"),
                    multi_request(&failing),
                    create_sequential_request("/q/n-"),
                ],
            );
            s.send(
                1,
                &[
                    Request::Write(WriteOperation::SetData(set_data_op("/q", "3", 1))),
                    get_data_request("/q/x", false),
                ],
            );
            s.flush();
        },
        &[
            "log 5",
            "log 6",
            "log 7",
            "log 8",
            "1: 3 @5 ok",
            "1: 4 @6 !Ok !Ok !NoNode !RuntimeInconsistency",
            "1: 5 @7 /q/n-0000000001",
            "1: 6 @8 ok",
            "1: 7 @8 0",
        ],
    );
}

#[test]
fn multi_that_throws_in_apache_fails_with_a_single_error() {
    let mut nobody = persistent_create("/m/x");
    nobody.acl = Some(vec![RawAcl {
        perms: 31,
        scheme: Some("digest".into()),
        id: None,
    }]);
    let ops = [
        MultiOp::Create(persistent_create("/m")),
        MultiOp::Create(nobody),
    ];
    assert_scenario_transcript(
        |s| {
            s.send(1, &[multi_request(&ops), create_request("/m")]);
            s.flush();
        },
        &["log 3", "log 4", "1: 1 @3 !MarshallingError", "1: 2 @4 /m"],
    );
}

#[test]
fn multi_operations_see_each_other_and_share_a_zxid() {
    let ops = [
        MultiOp::Create(persistent_create("/m")),
        MultiOp::Create(persistent_create("/m/x")),
        MultiOp::SetData(set_data_op("/m", "1", 0)),
        MultiOp::Delete(delete_op("/m/x")),
    ];
    assert_scenario_transcript(
        |s| {
            s.send(2, &[exists_request("/m", true)]);
            s.send(1, &[multi_request(&ops)]);
            s.flush();
        },
        &[
            "2: 1 @2 !NoNode",
            "log 3",
            "2: NodeCreated /m @3",
            "1: 2 @3 /m /m/x ok ok",
        ],
    );
}

#[test]
fn oversized_multi_read_is_rejected() {
    let read = MultiOp::GetData(ox_proto::ReadRequest {
        path: "/a".into(),
        watch: false,
    });
    let mut big = persistent_create("/a");
    big.data = Some(vec![b'x'; 900_000].into());
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(1, &[Request::Write(WriteOperation::Create(big))]);
            s.send(
                1,
                &[Request::Read(ReadOperation::MultiRead(vec![read; 80]))],
            );
        },
        &["1: 2 @3 !BadArguments"],
    );
}

#[test]
fn acl_id_in_a_multi_matches_its_encoded_form() {
    let acl = [Acl {
        perms: Acl::ALL,
        id: Id::new("digest", "\u{1f600}:h"),
    }];
    let mut server = TestServer::new();
    server.connect(1);
    let within = MultiOp::Create(build_create("/within", 0, &acl));
    server.send(
        1,
        &[
            Request::Write(WriteOperation::Create(build_create("/alone", 0, &acl))),
            multi_request(&[within]),
        ],
    );
    server.flush();
    let id = |path: &str| {
        let node = server
            .database
            .tree
            .get_node(path)
            .expect("the znode was created");
        node.acl()[0].id.id.to_string()
    };
    assert_eq!(id("/alone"), "\u{1f600}:h");
    assert_eq!(id("/within"), "\u{fffd}\u{fffd}:h");
}
