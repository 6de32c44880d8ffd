//! Tests for audit entries (operations.md 9.2). The `audit` suite compares complete logs with
//! Apache ZooKeeper's.

use ox_proto::SessionId;
use ox_replica::{AuditEntry, AuditedOperation, CoreInput, CoreSettings};
use ox_session::ClientId;

use crate::server::*;

fn audit_entries(server: &mut TestServer) -> Vec<(SessionId, AuditedOperation, String, bool)> {
    let tell = |audited: AuditEntry| {
        let path = audited.path.unwrap_or_default();
        (audited.session, audited.operation, path, audited.succeeded)
    };
    server
        .core
        .take_audit_entries()
        .into_iter()
        .map(tell)
        .collect()
}

#[test]
fn durable_write_is_audited_even_after_disconnect() {
    let mut server = TestServer::with_settings(CoreSettings {
        audit: true,
        ..test_settings()
    });
    let session = server.connect(1);
    server.send(1, &[create_request("/a"), create_request("/a")]);
    server.handle_input(CoreInput::Disconnected {
        client: ClientId(1),
    });
    assert_eq!(audit_entries(&mut server), []);
    server.flush();
    let create = |succeeded| {
        (
            session,
            AuditedOperation::Create,
            "/a".to_owned(),
            succeeded,
        )
    };
    assert_eq!(audit_entries(&mut server), [create(true), create(false)]);
}

#[test]
fn nothing_is_recorded_if_auditing_is_disabled() {
    let mut server = TestServer::new();
    server.connect(1);
    server.send(1, &[create_request("/a")]);
    server.flush();
    assert_eq!(audit_entries(&mut server), []);
}
