//! P10: an ephemeral node exists from its creation until its session ends. Closing a session
//! deletes all of its ephemeral nodes in one transaction, and no write of that session succeeds
//! afterwards.
//!
//! Source: client-protocol.md 11.3.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::CheckContext;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{RequestOutcome, Response, Stat};
use crate::txn::{NodeKind, Txn, TxnChange};

pub(crate) fn check_ephemerals(context: &CheckContext<'_>, report: &mut CheckReport) {
    for (index, txn) in context.txns.iter().enumerate() {
        if !txn.change.is_failed() && creates_ephemeral(&txn.change) {
            report.count_decided(ConsistencyProperty::Ephemerals);
        }
        check_session_is_open(context, index, txn, report);
        check_close_session_txn(context, index, txn, report);
    }
    check_reads_after_close(context, report);
}

/// Checks that a transaction does not belong to a closed session, and that it creates ephemeral
/// nodes only for a session that exists.
fn check_session_is_open(
    context: &CheckContext<'_>,
    index: usize,
    txn: &Txn,
    report: &mut CheckReport,
) {
    let lifetime = context.model.session_lifetime(txn.session);
    let session = txn.session;
    let mut violation = |text: String| {
        let write = context.find_write_for_txn(txn).map(|(id, _)| id);
        let text = format!("{:#x} of {session:#x}: {text}", txn.zxid);
        report.add_violation(ConsistencyProperty::Ephemerals, write.as_slice(), text);
    };
    let done = !txn.change.is_failed() && !matches!(txn.change, TxnChange::CloseSession { .. });
    if done && lifetime.until.is_some_and(|until| until <= index) {
        violation("the session is already closed".to_owned());
    }
    let exists = lifetime.from.is_some_and(|from| from <= index);
    if !txn.change.is_failed() && creates_ephemeral(&txn.change) && !exists {
        violation("ephemeral node belongs to a session that was never created".to_owned());
    }
}

fn creates_ephemeral(change: &TxnChange) -> bool {
    match change {
        TxnChange::Create { kind, .. } => *kind == NodeKind::Ephemeral,
        TxnChange::Multi(parts) => parts.iter().any(creates_ephemeral),
        _ => false,
    }
}

/// Checks that a closeSession transaction lists exactly the session's ephemeral nodes.
fn check_close_session_txn(
    context: &CheckContext<'_>,
    index: usize,
    txn: &Txn,
    report: &mut CheckReport,
) {
    let TxnChange::CloseSession { paths: Some(paths) } = &txn.change else {
        return;
    };
    let listed: BTreeSet<&str> = paths.iter().map(|path| &**path).collect();
    let owned = context.model.ephemerals_at(txn.session, index);
    let (zxid, session) = (txn.zxid, txn.session);
    for path in owned.difference(&listed) {
        let text = format!("{zxid:#x} closes {session:#x} but does not delete {path}");
        report.add_violation(ConsistencyProperty::Ephemerals, &[], text);
    }
    for path in listed.difference(&owned) {
        let text = format!("{zxid:#x} closes {session:#x}, which does not own {path}");
        report.add_violation(ConsistencyProperty::Ephemerals, &[], text);
    }
}

/// Checks that a read does not return an ephemeral znode once the client or its server is known to
/// have seen the owning session close.
fn check_reads_after_close(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut seen: BTreeMap<i64, i64> = BTreeMap::new();
    for (id, operation) in &context.replies {
        let seen = seen.entry(operation.session).or_default();
        let known = if context.options.exact_reads {
            operation.zxid
        } else {
            *seen
        };
        *seen = operation.zxid.max(*seen);
        if operation.request.is_write() {
            continue;
        }
        for_each_stat(&operation.outcome, &mut |stat| {
            let owner = stat.ephemeral_owner;
            let Some(until) = context
                .model
                .session_lifetime(owner)
                .until
                .filter(|_| owner != 0)
            else {
                return;
            };
            let closed = context.txns[until - 1].zxid;
            if closed <= known {
                let text = format!(
                    "an ephemeral node of {owner:#x}, closed at {closed:#x}, is visible at \
                     {known:#x}"
                );
                report.add_violation(ConsistencyProperty::Ephemerals, &[*id], text);
            }
        });
    }
}

/// Calls `visit` for every stat in a response.
pub(crate) fn for_each_stat(outcome: &RequestOutcome, visit: &mut dyn FnMut(&Stat)) {
    match outcome {
        RequestOutcome::Ok(
            Response::Created(_, stat)
            | Response::Stat(stat)
            | Response::Data(_, stat)
            | Response::Children(_, Some(stat))
            | Response::List(_, stat, _)
            | Response::Acl(_, stat),
        ) => visit(stat),
        RequestOutcome::Ok(Response::Multi(parts)) => {
            for part in parts {
                for_each_stat(part, visit);
            }
        }
        RequestOutcome::Ok(_) | RequestOutcome::Error(_) | RequestOutcome::Unknown => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{CreateMode, Request};
    use crate::testing::{
        HistoryBuilder, create_request, create_request_with_mode, exists_request, set_data_request,
    };

    /// The index of the transaction that closes session 1.
    const CLOSE_TXN_INDEX: usize = 4;

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request_with_mode("/e", CreateMode::Ephemeral));
        builder.write(a, create_request_with_mode("/f", CreateMode::Ephemeral));
        builder.read(b, exists_request("/e"));
        builder.write(a, Request::CloseSession);
        builder.read(b, exists_request("/e"));
        builder
    }

    #[track_caller]
    fn assert_violation_after(corrupt: impl FnOnce(&mut HistoryBuilder)) {
        let mut builder = build_valid_history();
        corrupt(&mut builder);
        builder.assert_violates(ConsistencyProperty::Ephemerals);
    }

    #[test]
    fn ephemerals_are_deleted_with_their_session() {
        let builder = build_valid_history();
        assert!(matches!(
            builder.history.txns[CLOSE_TXN_INDEX].change,
            TxnChange::CloseSession { .. }
        ));
        builder.assert_valid();
    }

    #[test]
    fn surviving_ephemeral_is_detected() {
        assert_violation_after(|builder| {
            let shown = builder.history.operations[2].outcome.clone();
            builder.history.operations[4].outcome = shown;
        });
    }

    #[test]
    fn close_that_misses_an_ephemeral_is_detected() {
        assert_violation_after(|builder| {
            let paths = Some(vec!["/e".into()]);
            builder.history.txns[CLOSE_TXN_INDEX].change = TxnChange::CloseSession { paths };
        });
    }

    #[test]
    fn close_that_deletes_foreign_ephemeral_is_detected() {
        assert_violation_after(|builder| {
            let paths = ["/e", "/f", "/zookeeper"].map(Into::into).to_vec();
            let paths = Some(paths);
            builder.history.txns[CLOSE_TXN_INDEX].change = TxnChange::CloseSession { paths };
        });
    }

    #[test]
    fn write_after_session_close_is_detected() {
        assert_violation_after(|builder| {
            let a = builder.connect(1);
            builder.write(a, create_request("/late"));
        });
        // A rejected write is not a violation.
        let mut builder = build_valid_history();
        let a = builder.connect(1);
        builder.write(a, set_data_request("/none", "1"));
        builder.assert_valid();
    }

    #[test]
    fn ephemeral_of_unknown_session_is_detected() {
        assert_violation_after(|builder| {
            builder.history.txns.remove(0);
        });
    }
}
