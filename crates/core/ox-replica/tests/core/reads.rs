//! Tests for reads that bypass the core.

use std::collections::BTreeMap;

use ox_proto::{OpCode, ReadOperation, ReadRequest, Request, SessionId, WatcherType, Xid};
use ox_replica::{
    AuthSettings, ClientRequest, Database, DatabaseState, DigestLog, ReadContext, RequestPayload,
};
use ox_session::ClientId;
use ox_tree::DataTree;

use crate::server::TREE_OPTIONS;

#[test]
fn oversized_response_sets_no_watch() {
    let mut database = Database::new(
        DatabaseState {
            tree: DataTree::new(1, TREE_OPTIONS),
            sessions: BTreeMap::new(),
            digests: DigestLog::default(),
        },
        1,
    );
    let request = ClientRequest {
        xid: Xid(1),
        op: OpCode::GetChildren,
        work: RequestPayload::Request(Request::Read(ReadOperation::GetChildren(ReadRequest {
            path: "/".into(),
            watch: true,
        }))),
        ids: [].into(),
        received: 0,
        size: 0,
        expected_bytes: 0,
        body: None,
    };
    let client = ClientId(3);
    let auth = AuthSettings::default();
    let mut send_connect = |longest| {
        let reader = ReadContext {
            client,
            session: SessionId(1),
            auth: &auth,
            max_response_size: longest,
        };
        let mut out = vec![0; 7];
        reader.respond_and_watch(&mut database, &request, &mut out);
        let watches = database
            .watches
            .contains(client, "/", WatcherType::Children);
        (out.len() - 7, watches)
    };
    let (length, watches) = send_connect(10);
    assert!(length > 10 && !watches);
    assert_eq!(send_connect(length - 1), (length, false));
    assert_eq!(send_connect(length), (length, true));
}
