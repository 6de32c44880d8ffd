//! P19: no client learns the data, stat, name or ACL of a znode that it may not read. This is
//! checked against the ACLs in the log, and with canary bytes that appear only in protected znodes.
//!
//! Source: client-protocol.md 7.5, 9.4 and 9.5.

use crate::access::{ConnectionIdentities, PERM_ADMIN, PERM_READ};
use crate::context::CheckContext;
use crate::history::{EventKind, OpId, Operation, SecretMarker, WatchEvent};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome, Response};
use crate::watches;

pub(crate) fn check_acl_enforcement(context: &CheckContext<'_>, report: &mut CheckReport) {
    for (id, operation) in &context.replies {
        if !operation.request.is_write() && 0 < operation.zxid {
            check_read_permission(
                context,
                *id,
                operation,
                &operation.request,
                &operation.outcome,
                report,
            );
        }
        for secret in secrets_hidden_from(context, operation.session) {
            if response_contains(&operation.outcome, &secret.tag) {
                let text = format!("the response to {:?} leaks a secret", operation.request);
                report.add_violation(ConsistencyProperty::Acl, &[*id], text);
            }
        }
    }
    for event in &context.history.events {
        let connection = &context.history.connections[event.connection.index()];
        let stamp = event.stamp;
        if !may_receive_event(context, event, ConnectionIdentities { connection, stamp }) {
            let text = format!(
                "session {:#x} got an event for the unreadable znode {}",
                connection.session, event.path
            );
            report.add_violation(ConsistencyProperty::Acl, &[], text);
        }
        for secret in secrets_hidden_from(context, connection.session) {
            if contains(event.path.as_bytes(), &secret.tag) {
                let text = format!("an event leaks a secret to {:#x}", connection.session);
                report.add_violation(ConsistencyProperty::Acl, &[], text);
            }
        }
    }
}

fn check_read_permission(
    context: &CheckContext<'_>,
    id: OpId,
    operation: &Operation,
    request: &Request,
    outcome: &RequestOutcome,
    report: &mut CheckReport,
) {
    if let (Request::MultiRead(parts), RequestOutcome::Ok(Response::Multi(outcomes))) =
        (request, outcome)
    {
        for (part, outcome) in parts.iter().zip(outcomes) {
            check_read_permission(context, id, operation, part, outcome, report);
        }
        return;
    }
    let perms = match request {
        Request::GetAcl { .. } => PERM_READ | PERM_ADMIN,
        Request::GetData { .. }
        | Request::Exists { .. }
        | Request::GetChildren { .. }
        | Request::FilteredList { .. }
        | Request::ListRecursive { .. }
        | Request::GetAllChildrenNumber { .. } => PERM_READ,
        _ => return,
    };
    let Some(path) = request.path() else {
        return;
    };
    let identities = context.identities_for(operation);
    let last = context.txn_count_up_to(operation.zxid);
    // With inexact reads, the ACL of the next state may apply.
    let next = (last + usize::from(!context.options.exact_reads)).min(context.txns.len());
    let denied = |count| {
        let node = context.model.node_at(path, count);
        node.is_some_and(|node| !identities.is_allowed(&node.acl, perms))
    };
    let is_denied = denied(last) && denied(next);
    if is_denied {
        report.count_decided(ConsistencyProperty::Acl);
    }
    let RequestOutcome::Ok(answer) = outcome else {
        return;
    };
    if is_denied {
        let text = format!("unauthorized {request:?} returned {answer:?}");
        report.add_violation(ConsistencyProperty::Acl, &[id], text);
    }
    if let (Response::Acl(shown, _), Some(node)) = (answer, context.model.node_at(path, last)) {
        let hash =
            |entry: &&crate::AclEntry| &*entry.scheme == "digest" && !entry.id.ends_with(":x");
        let full = shown
            .iter()
            .find(hash)
            .filter(|entry| node.acl.contains(entry));
        if let Some(entry) = full.filter(|_| !identities.is_allowed(&node.acl, PERM_ADMIN)) {
            let text = format!("{request:?} leaks the hash of {entry:?}");
            report.add_violation(ConsistencyProperty::Acl, &[id], text);
        }
    }
}

fn may_receive_event(
    context: &CheckContext<'_>,
    event: &WatchEvent,
    identities: ConnectionIdentities<'_>,
) -> bool {
    let Some(index) = event.zxid.and_then(|zxid| context.find_txn_index(zxid)) else {
        return true;
    };
    // One transaction can create a znode, delete it and recreate it with a different ACL.
    let mut acls = watches::event_acls(context, index, event.kind, &event.path).peekable();
    if acls.peek().is_some() {
        return acls.any(|acl| identities.is_allowed(&acl, PERM_READ));
    }
    let count = match event.kind {
        EventKind::Deleted => index,
        EventKind::Created | EventKind::DataChanged | EventKind::ChildrenChanged => index + 1,
    };
    let node = context.model.node_at(&event.path, count);
    node.is_none_or(|node| identities.is_allowed(&node.acl, PERM_READ))
}

fn secrets_hidden_from<'a>(
    context: &CheckContext<'a>,
    session: i64,
) -> impl Iterator<Item = &'a SecretMarker> {
    let all = context.history.secrets.iter();
    all.filter(move |secret| !secret.readers.contains(&session))
}

/// Returns whether a response contains the byte sequence `tag`.
fn response_contains(outcome: &RequestOutcome, tag: &[u8]) -> bool {
    let RequestOutcome::Ok(answer) = outcome else {
        return false;
    };
    match answer {
        Response::Done | Response::Stat(_) | Response::Number(_) => false,
        Response::Path(path) | Response::Created(path, _) => contains(path.as_bytes(), tag),
        Response::Data(data, _) => contains(data.as_deref().unwrap_or_default(), tag),
        Response::Children(names, _) | Response::Paths(names) => {
            names.iter().any(|name| contains(name.as_bytes(), tag))
        }
        Response::List(names, _, details) => {
            names.iter().any(|name| contains(name.as_bytes(), tag))
                || (details.data.iter().flatten()).any(|data| contains(data, tag))
        }
        Response::Acl(acl, _) => acl.iter().any(|entry| contains(entry.id.as_bytes(), tag)),
        Response::Multi(parts) => parts.iter().any(|part| response_contains(part, tag)),
    }
}

fn contains(bytes: &[u8], tag: &[u8]) -> bool {
    !tag.is_empty() && bytes.windows(tag.len()).any(|window| window == tag)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::history::ConnectionId;
    use crate::request::{AclEntry, CreateMode, Stat};
    use crate::testing::{
        HistoryBuilder, create_request, delete_request, get_children_request, get_data_request,
        set_data_request,
    };

    fn owner_acl() -> Arc<[AclEntry]> {
        let all = AclEntry::new(31, "digest", "a:hash");
        [all, AclEntry::new(PERM_READ, "digest", "c:hash")].into()
    }

    /// Builds a history with three sessions. The first creates an ACL-protected znode, the second
    /// has no access to it, and the third has read-only access.
    fn build_acl_history() -> (HistoryBuilder, [ConnectionId; 3]) {
        let mut builder = HistoryBuilder::new();
        let [a, b, c] = [1, 2, 3].map(|session| builder.connect(session));
        builder.history.record_authentication(a, "digest", "a:hash");
        builder.history.record_authentication(c, "digest", "c:hash");
        builder.history.record_secret(*b"tag", vec![1, 3]);
        builder.write(
            a,
            Request::Create {
                path: "/own".into(),
                data: Some(b"the tag".as_slice().into()),
                acl: owner_acl(),
                mode: CreateMode::Persistent,
            },
        );
        builder.read(a, get_data_request("/own"));
        builder.read(c, get_data_request("/own"));
        (builder, [a, b, c])
    }

    #[test]
    fn denied_reads_pass() {
        let (mut builder, [_, b, c]) = build_acl_history();
        let read = builder.read(b, get_data_request("/own"));
        builder.operation_mut(read).outcome = RequestOutcome::Error(-102);
        let acl = builder.read(
            c,
            Request::GetAcl {
                path: "/own".into(),
            },
        );
        let masked = |entry: &AclEntry| {
            let user = &entry.id[..1];
            AclEntry::new(entry.perms, "digest", &format!("{user}:x"))
        };
        match &mut builder.operation_mut(acl).outcome {
            RequestOutcome::Ok(Response::Acl(acl, _)) => {
                *acl = owner_acl().iter().map(masked).collect()
            }
            outcome => panic!("{outcome:?}"),
        }
        let refused = builder.write(b, set_data_request("/own", "1"));
        assert_eq!(
            builder.operation_mut(refused).outcome,
            RequestOutcome::Error(-102)
        );
        builder.assert_valid();
    }

    #[test]
    fn unauthorized_read_is_detected() {
        let (mut builder, [_, b, _]) = build_acl_history();
        builder.history.secrets.clear();
        builder.read(b, get_data_request("/own"));
        builder.assert_violates(ConsistencyProperty::Acl);
    }

    #[test]
    fn password_hash_leaked_without_admin_permission_is_detected() {
        let (mut builder, [_, _, c]) = build_acl_history();
        builder.read(
            c,
            Request::GetAcl {
                path: "/own".into(),
            },
        );
        builder.assert_violates(ConsistencyProperty::Acl);
    }

    #[test]
    fn secret_in_any_response_is_detected() {
        let (mut builder, [a, b, _]) = build_acl_history();
        builder.write(a, create_request("/open"));
        let leaks = [
            Response::Data(Some(b"a tag!".as_slice().into()), Stat::default()),
            Response::Children(vec!["tag".into()], None),
            Response::Path("/tag".into()),
        ];
        for leak in leaks {
            let read = builder.read(b, get_children_request("/open"));
            builder.operation_mut(read).outcome = RequestOutcome::Ok(leak);
            builder.assert_violates(ConsistencyProperty::Acl);
            builder.respond_to_read(read);
            builder.assert_valid();
        }
    }

    #[test]
    fn event_for_unreadable_znode_is_detected() {
        let (mut builder, [a, b, _]) = build_acl_history();
        builder.history.secrets.clear();
        builder.write(a, set_data_request("/own", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/own");
        builder.assert_violates(ConsistencyProperty::Acl);
    }

    #[test]
    fn each_multi_operation_uses_the_acl_in_effect_when_it_is_applied() {
        let (mut builder, [a, b, _]) = build_acl_history();
        builder.history.secrets.clear();
        let path: Arc<str> = "/".into();
        let recursive = true;
        builder.read(b, Request::AddWatch { path, recursive });
        let mut hidden = create_request("/n");
        if let Request::Create { acl, .. } = &mut hidden {
            *acl = owner_acl();
        }
        builder.write(
            a,
            Request::Multi(vec![create_request("/n"), delete_request("/n"), hidden]),
        );
        builder.record_watch_event(b, EventKind::Created, "/n");
        builder.record_watch_event(b, EventKind::Deleted, "/n");
        builder.assert_valid();
        builder.write(a, set_data_request("/n", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/n");
        builder.assert_violates(ConsistencyProperty::Acl);
    }
}
