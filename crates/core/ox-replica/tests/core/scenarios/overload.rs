//! The memory limit and the per-session limits.

use ox_proto::{
    Acl, AddWatchRequest, Id, MultiOp, Request, SetAclRequest, WatchChange, WriteOperation,
};
use ox_replica::{Limit, MemoryCeiling};

use crate::server::*;

const REJECTED: &str = "!BadArguments";

/// Sends `requests` as one batch, and returns whether a limit has rejected each one.
fn rejections(server: &mut TestServer, client: u32, requests: &[Request]) -> Vec<bool> {
    server.take_transcript();
    server.send(client, requests);
    server.flush();
    let (transcript, prefix) = (server.take_transcript(), format!("{client}: "));
    let replies = transcript
        .iter()
        .filter_map(|line| line.strip_prefix(&prefix));
    let replies = replies.filter(|line| !line.starts_with("Node"));
    replies.map(|line| line.contains(REJECTED)).collect()
}

/// Returns a request that sets an ACL with this many entries on `/a`.
fn set_acl_request(entries: u8) -> Request {
    let entry = |n| Acl {
        perms: Acl::ALL,
        id: Id::new("ip", format!("10.0.0.{n}")),
    };
    let acl: Vec<_> = (1..entries)
        .map(entry)
        .chain([Acl::world(Acl::ALL)])
        .collect();
    Request::Write(WriteOperation::SetAcl(SetAclRequest {
        path: "/a".to_owned(),
        acl: build_create("/a", 0, &acl).acl,
        version: -1,
    }))
}

#[test]
fn memory_limit_rejects_only_growth_until_data_is_deleted() {
    let mut server = TestServer::new();
    server.connect(1);
    let large = "x".repeat(5000);
    let setup = [
        create_request("/a"),
        create_request("/b"),
        set_data_request("/a", "12"),
        set_data_request("/b", &large),
    ];
    assert_eq!(rejections(&mut server, 1, &setup), [false; 4]);
    server.database.limits.memory_bytes = Some(server.database.tree.memory_bytes());

    let growing = [
        create_request("/c"),
        create_ephemeral_request("/e"),
        set_data_request("/a", "123"),
        set_acl_request(100),
        multi_request(&[
            MultiOp::Delete(delete_op("/a")),
            MultiOp::Create(persistent_create("/c")),
        ]),
    ];
    assert_eq!(rejections(&mut server, 1, &growing), [true; 5]);
    assert_eq!(server.database.rejections.count(Limit::Memory), 5);

    server.connect(2);
    let others = [
        get_data_request("/a", true),
        set_data_request("/a", "34"),
        set_acl_request(3),
        delete_request("/b"),
    ];
    assert_eq!(rejections(&mut server, 2, &others), [false; 4]);
    assert_eq!(rejections(&mut server, 1, &growing[..3]), [false; 3]);
}

#[test]
fn locks_work_above_the_memory_limit_until_their_reserve_is_used() {
    let mut server = TestServer::new();
    server.connect(1);
    let used = server.database.tree.memory_bytes();
    server.database.limits.memory_bytes = Some(used);
    server.database.limits.lock_memory_bytes = used + 1;
    let others = [
        create_request("/persistent"),
        create_ephemeral_request(&format!("/{}", "x".repeat(5000))),
    ];
    assert_eq!(rejections(&mut server, 1, &others), [true; 2]);
    for (path, is_rejected) in [("/first", false), ("/second", true)] {
        let lock = [create_ephemeral_request(path)];
        assert_eq!(rejections(&mut server, 1, &lock), [is_rejected]);
    }
}

#[test]
fn memory_ceiling_rejects_growth_but_has_a_reserve_for_locks() {
    for configured in [None, Some(usize::MAX / 2)] {
        let mut server = TestServer::new();
        server.connect(1);
        assert_eq!(rejections(&mut server, 1, &[create_request("/a")]), [false]);
        server.database.limits.memory_bytes = configured;
        let used = server.database.tree.memory_bytes();
        server.database.memory_ceiling = Some(MemoryCeiling::new(used, 1));
        server.connect(2);
        for (request, is_rejected) in [
            (create_request("/b"), true),
            (create_ephemeral_request("/first"), false),
            (create_ephemeral_request("/second"), true),
            (delete_request("/a"), false),
        ] {
            assert_eq!(rejections(&mut server, 2, &[request]), [is_rejected]);
        }
    }
}

#[test]
fn memory_ceiling_does_not_relax_the_memory_limit() {
    let mut server = TestServer::new();
    server.connect(1);
    server.database.limits.memory_bytes = Some(1);
    server.database.memory_ceiling = Some(MemoryCeiling::new(1 << 30, 1 << 20));
    let requests = [create_request("/a"), create_ephemeral_request("/lock")];
    assert_eq!(rejections(&mut server, 1, &requests), [true; 2]);
}

#[test]
fn acl_cannot_grow_far_above_the_memory_limit() {
    let mut server = TestServer::new();
    server.connect(1);
    let setup = [create_request("/a"), set_acl_request(3)];
    assert_eq!(rejections(&mut server, 1, &setup), [false; 2]);
    server.database.limits.memory_bytes = Some(server.database.tree.memory_bytes() / 2);
    let requests = [set_acl_request(4), set_acl_request(2)];
    assert_eq!(rejections(&mut server, 1, &requests), [true, false]);
}

#[test]
fn ephemeral_limit_counts_uncommitted_creates_and_deletes() {
    let mut server = TestServer::new();
    server.database.limits.ephemerals_per_session = Some(2);
    server.connect(1);
    let second = server.connect(2);
    let creates = ["/a", "/b", "/c"].map(create_ephemeral_request);
    assert_eq!(rejections(&mut server, 1, &creates), [false, false, true]);
    let requests = [
        create_request("/persistent"),
        delete_request("/a"),
        create_ephemeral_request("/c"),
        create_ephemeral_request("/d"),
    ];
    assert_eq!(
        rejections(&mut server, 1, &requests),
        [false, false, false, true]
    );
    let creates = ["/x", "/y", "/z"].map(create_ephemeral_request);
    assert_eq!(rejections(&mut server, 2, &creates), [false, false, true]);
    assert_eq!(
        server.database.rejections.last_session(Limit::Ephemerals),
        second
    );
}

#[test]
fn watch_limit_rejects_only_new_watches() {
    let mut server = TestServer::new();
    server.database.limits.watches_per_session = Some(2);
    server.connect(1);
    server.connect(2);
    let recursive = Request::Watch(WatchChange::Add(AddWatchRequest {
        path: Some("/r".to_owned()),
        mode: 1,
    }));
    let requests = [
        exists_request("/a", true),
        get_children_request("/zookeeper", true),
        exists_request("/a", true),
        get_data_request("/zookeeper", false),
        get_data_request("/zookeeper", true),
        recursive,
    ];
    let expected = [false, false, false, false, true, true];
    assert_eq!(rejections(&mut server, 1, &requests), expected);
    assert_eq!(server.database.watches.watch_count(), 2);

    let firing = [exists_request("/b", true), create_request("/a")];
    assert_eq!(rejections(&mut server, 2, &firing), [false; 2]);
    assert_eq!(rejections(&mut server, 1, &requests[4..]), [false, true]);
}
