//! Tests for ACL checks on watch events, and for restoring watches.

use ox_proto::{Acl, Id, OpCode, Request, SetWatches2, WatchChange, WriteOperation};
use ox_replica::{AuthSettings, CoreSettings};
use ox_session::ClientId;

use super::assert_scenario_transcript;
use crate::server::*;

#[test]
fn event_denied_by_acl_consumes_its_watch() {
    let secret = Acl {
        perms: Acl::READ,
        id: Id::new("digest", "u:h"),
    };
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(
                2,
                &[exists_request("/s", true), exists_request("/open", true)],
            );
            let secret = build_create("/s", 0, &[secret, Acl::world(Acl::WRITE | Acl::DELETE)]);
            s.send(
                1,
                &[
                    Request::Write(WriteOperation::Create(secret)),
                    delete_request("/s"),
                    create_request("/s"),
                    create_request("/open"),
                ],
            );
            s.flush();
            s.assert_client_transcript(2, &["NodeCreated /open @6"]);
        },
        &[],
    );
}

#[test]
fn new_identities_apply_to_events_immediately() {
    let secret = Acl {
        perms: Acl::READ,
        id: Id::new("digest", "u:h"),
    };
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(2, &[exists_request("/s", true)]);
            s.send(
                1,
                &[Request::Write(WriteOperation::Create(build_create(
                    "/s",
                    0,
                    &[secret],
                )))],
            );
            s.database
                .set_client_identities(ClientId(2), [Id::new("digest", "u:h")].into());
            s.flush();
        },
        &["log 3", "2: NodeCreated /s @3", "1: 2 @3 /s"],
    );
}

#[test]
fn set_watches_fires_missed_events() {
    let sets = SetWatches2 {
        relative_zxid: 3,
        data_watches: ["/same", "/changed", "/gone"].map(Into::into).into(),
        exist_watches: ["/same", "/none"].map(Into::into).into(),
        child_watches: ["/same", "/changed", "/gone"].map(Into::into).into(),
        persistent_watches: vec!["/none".into()],
        persistent_recursive_watches: vec!["/changed".into()],
    };
    assert_scenario_transcript(
        |s| {
            s.send_and_flush(1, &[create_request("/same")]);
            s.send_and_flush(
                1,
                &[create_request("/changed"), create_request("/changed/x")],
            );
            s.send(2, &[Request::Watch(WatchChange::Set(sets))]);
            s.assert_transcript(&[
                "2: NodeDataChanged /changed missed",
                "2: NodeDeleted /gone missed",
                "2: NodeCreated /same missed",
                "2: NodeChildrenChanged /changed missed",
                "2: NodeDeleted /gone missed",
                "2: 4 @5 ok",
            ]);
            s.send(
                1,
                &[
                    set_data_request("/same", "1"),
                    create_request("/none"),
                    delete_request("/changed/x"),
                    create_request("/gone"),
                ],
            );
            s.flush();
            s.assert_client_transcript(
                2,
                &[
                    "NodeDataChanged /same @6",
                    "NodeCreated /none @7",
                    "NodeDeleted /changed/x @8",
                ],
            );
        },
        &[],
    );
}

#[test]
fn missed_events_require_read_permission() {
    let secret = Acl {
        perms: Acl::READ,
        id: Id::new("digest", "u:h"),
    };
    let paths = || ["/secret", "/open"].map(Into::into).into();
    let sets = SetWatches2 {
        relative_zxid: 1,
        data_watches: paths(),
        exist_watches: paths(),
        child_watches: Vec::new(),
        persistent_watches: Vec::new(),
        persistent_recursive_watches: Vec::new(),
    };
    assert_scenario_transcript(
        |s| {
            let secret = build_create("/secret", 0, &[secret, Acl::world(Acl::WRITE)]);
            s.send_and_flush(
                1,
                &[
                    Request::Write(WriteOperation::Create(secret)),
                    create_request("/open"),
                ],
            );
            s.send(2, &[Request::Watch(WatchChange::Set(sets))]);
            s.send(1, &[set_data_request("/secret", "1")]);
            s.flush();
            s.assert_client_transcript(
                2,
                &[
                    "NodeDataChanged /open missed",
                    "NodeCreated /open missed",
                    "3 @4 ok",
                ],
            );
        },
        &[],
    );
}

#[test]
fn skip_acl_allows_everything() {
    let mut server = TestServer::with_settings(CoreSettings {
        auth: AuthSettings {
            skip_acl: true,
            ..test_settings().auth
        },
        ..test_settings()
    });
    server.connect(1);
    let closed = Acl {
        perms: Acl::READ,
        id: Id::new("digest", "u:h"),
    };
    let mut secret = build_create("/s", 0, &[closed]);
    secret.op = OpCode::Create;
    server.send(
        1,
        &[
            exists_request("/s", true),
            Request::Write(WriteOperation::Create(secret)),
            delete_request("/s"),
        ],
    );
    server.flush();
    server.assert_client_transcript(
        1,
        &["1 @1 !NoNode", "NodeCreated /s @2", "2 @2 /s", "3 @3 ok"],
    );
}
