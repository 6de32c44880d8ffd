//! P2: a write has the requested effect on the tree left by all earlier transactions, and its
//! response (error, path, stat, multi results) agrees.
//!
//! Source: client-protocol.md 4.5, 5.3 and 6.

use crate::context::CheckContext;
use crate::coverage::Exemption;
use crate::history::Operation;
use crate::model::{TreeView, TxnHeader, parent_path};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{ExtendedWrite, Request, RequestOutcome, Response, Stat, error};
use crate::txn::{Txn, TxnChange};
use crate::writes::{self, ExpectedResult};

pub(crate) fn check_write_semantics(context: &CheckContext<'_>, report: &mut CheckReport) {
    let property = ConsistencyProperty::WriteSemantics;
    for (_, text) in &context.model.impossible {
        report.add_violation(property, &[], text.clone());
    }
    for (index, txn) in context.txns.iter().enumerate() {
        let Some((id, write)) = context.find_write_for_txn(txn) else {
            continue;
        };
        // A leader without ClickHouse's extensions rejects them, and the client must learn why.
        if write.request.is_extended_write() && txn.change == TxnChange::Error(error::BAD_ARGUMENTS)
        {
            report.count_exempted(Exemption::UnsupportedExtension);
            let outcome = &write.outcome;
            if !matches!(
                outcome,
                RequestOutcome::Error(error::UNIMPLEMENTED) | RequestOutcome::Unknown
            ) {
                let text = format!("an unsupported write has the response {outcome:?}");
                report.add_violation(property, &[id], text);
            }
            continue;
        }
        if let Some(exemption) = find_exemption(context, index, &write.request) {
            report.count_exempted(exemption);
        } else {
            report.count_decided(property);
            let mut view = TreeView::new(&context.model, index);
            let identities = context.identities_for(write);
            let header = TxnHeader::from(*txn);
            let expected = writes::predict_result(&mut view, header, &identities, &write.request);
            if let Err(text) = check_logged_change(&expected, &txn.change) {
                report.add_violation(property, &[id], format!("{:#x}: {text}", txn.zxid));
            }
        }
        if let Err(text) = check_response(write, txn, context.model.txn_stats(index)) {
            report.add_violation(property, &[id], format!("{:#x}: {text}", txn.zxid));
        }
    }
}

/// Returns an exemption if the transaction at `index` is an error that the model cannot predict.
fn find_exemption(
    context: &CheckContext<'_>,
    index: usize,
    request: &Request,
) -> Option<Exemption> {
    let code = match &context.txns[index].change {
        TxnChange::Error(code) => *code,
        TxnChange::Multi(parts) => first_failed_operation(parts)?.1,
        _ => return None,
    };
    if error::is_session_error(code) {
        return Some(Exemption::SessionError);
    }
    let has_quota = |path: &str| {
        let limits = format!("/zookeeper/quota{path}/zookeeper_limits");
        context.model.node_at(&limits, index).is_some()
    };
    let paths = request.parts().iter().filter_map(Request::path);
    let mut ancestors =
        paths.flat_map(|path| std::iter::successors(Some(&**path), |path| parent_path(path)));
    (code == error::QUOTA_EXCEEDED && ancestors.any(has_quota)).then_some(Exemption::QuotaError)
}

/// Checks that the logged transaction is the expected one.
fn check_logged_change(expected: &ExpectedResult, change: &TxnChange) -> Result<(), String> {
    let fits = match (expected, change) {
        (ExpectedResult::SessionClosed, found) => matches!(found, TxnChange::CloseSession { .. }),
        (ExpectedResult::Error(code), TxnChange::Error(found)) => code == found,
        (ExpectedResult::FailedPart(index, code), TxnChange::Multi(parts)) => {
            first_failed_operation(parts) == Some((*index, *code))
        }
        (ExpectedResult::Change(expected), found) => expected == found,
        (ExpectedResult::Error(_) | ExpectedResult::FailedPart(..), _) => false,
    };
    if fits {
        Ok(())
    } else {
        Err(format!("logged as {change:?}, expected {expected:?}"))
    }
}

/// Returns the index and error code of the first failed operation in a multi.
fn first_failed_operation(parts: &[TxnChange]) -> Option<(usize, i32)> {
    let mut parts = parts.iter().enumerate();
    parts.find_map(|(index, part)| match part {
        TxnChange::Error(code) if *code != 0 => Some((index, *code)),
        _ => None,
    })
}

/// Checks that the response matches the transaction.
fn check_response(write: &Operation, txn: &Txn, stats: &[Option<Stat>]) -> Result<(), String> {
    if matches!(write.outcome, RequestOutcome::Unknown) {
        return Ok(());
    }
    if 0 < write.zxid && write.zxid != txn.zxid {
        return Err(format!("response has zxid {:#x}", write.zxid));
    }
    match (&txn.change, &write.outcome) {
        (TxnChange::Multi(parts), outcome) if matches!(write.request, Request::Extended { .. }) => {
            if parts
                .last()
                .is_some_and(|own| outcome_matches(own, outcome, None))
            {
                Ok(())
            } else {
                Err(format!("{parts:?} has the response {outcome:?}"))
            }
        }
        (TxnChange::Multi(parts), RequestOutcome::Ok(Response::Multi(outcomes))) => {
            let (parts, stats) = &without_descendants(&write.request, parts, stats);
            if parts.len() != outcomes.len() {
                return Err(format!("response has {} results", outcomes.len()));
            }
            let failed = first_failed_operation(parts).map(|(index, _)| index);
            for (index, (part, outcome)) in parts.iter().zip(outcomes).enumerate() {
                let fits = match failed {
                    None => outcome_matches(part, outcome, stats[index]),
                    Some(failed) if index < failed => *outcome == RequestOutcome::Error(0),
                    Some(failed) if index == failed => outcome_matches(part, outcome, None),
                    Some(_) => *outcome == RequestOutcome::Error(error::RUNTIME_INCONSISTENCY),
                };
                if !fits {
                    return Err(format!(
                        "operation {index}, {part:?}, has the result {outcome:?}"
                    ));
                }
            }
            Ok(())
        }
        (change, outcome) if outcome_matches(change, outcome, stats.first().copied().flatten()) => {
            Ok(())
        }
        (change, outcome) => Err(format!("{change:?} has the response {outcome:?}")),
    }
}

/// Removes from the parts of a multi, and from their stats, the deletions that a recursive removal
/// adds for descendants.
fn without_descendants(
    request: &Request,
    parts: &[TxnChange],
    stats: &[Option<Stat>],
) -> (Vec<TxnChange>, Vec<Option<Stat>>) {
    let mut operations = request.parts().iter().peekable();
    let is_own = |(part, _): &(TxnChange, _)| {
        let is_descendant = matches!((part, operations.peek()), (
            TxnChange::Delete { path },
            Some(Request::Extended { path: root, write: ExtendedWrite::RemoveRecursive { .. } }),
        ) if path != root);
        if !is_descendant {
            operations.next();
        }
        !is_descendant
    };
    (parts.iter().cloned().zip(stats.iter().copied()))
        .filter(is_own)
        .unzip()
}

/// Returns whether the outcome that the client received is consistent with the committed change.
fn outcome_matches(change: &TxnChange, outcome: &RequestOutcome, stat: Option<Stat>) -> bool {
    match (change, outcome) {
        (TxnChange::Error(code), RequestOutcome::Error(found)) => code == found,
        (TxnChange::Error(_), _) | (_, RequestOutcome::Error(_)) => false,
        (_, RequestOutcome::Unknown)
        | (
            TxnChange::Delete { .. } | TxnChange::Check { .. } | TxnChange::CloseSession { .. },
            RequestOutcome::Ok(Response::Done),
        ) => true,
        (
            TxnChange::Create { path, .. } | TxnChange::Check { path },
            RequestOutcome::Ok(Response::Path(found)),
        ) => path == found,
        (TxnChange::Create { path, .. }, RequestOutcome::Ok(Response::Created(found, shown))) => {
            path == found && Some(*shown) == stat
        }
        (
            TxnChange::SetData { .. } | TxnChange::SetAcl { .. },
            RequestOutcome::Ok(Response::Stat(shown)),
        ) => Some(*shown) == stat,
        (_, RequestOutcome::Ok(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::CreateMode;
    use crate::testing::{
        HistoryBuilder, create_request, create_request_with_mode, delete_request, set_data_request,
    };

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/x"));
        builder.write(
            a,
            create_request_with_mode("/x/s", CreateMode::PersistentSequential),
        );
        builder.write(a, set_data_request("/x", "1"));
        builder.write(a, set_data_request("/none", "1"));
        builder.write(a, delete_request("/x"));
        builder.write(
            a,
            Request::Multi(vec![
                create_request("/y"),
                set_data_request("/y", "2"),
                delete_request("/y"),
            ]),
        );
        builder.write(
            a,
            Request::Multi(vec![
                create_request("/z"),
                create_request("/x"),
                delete_request("/z"),
            ]),
        );
        builder.write(a, create_request_with_mode("/e", CreateMode::Ephemeral));
        builder.write(a, create_request("/e/child"));
        builder
    }

    #[test]
    fn valid_history_passes() {
        build_valid_history().assert_valid();
    }

    /// Replaces the outcome of the operation at `index` and asserts that a violation is reported.
    #[track_caller]
    fn assert_outcome_is_violation(index: usize, outcome: RequestOutcome) {
        let mut builder = build_valid_history();
        assert_ne!(builder.history.operations[index].outcome, outcome);
        builder.history.operations[index].outcome = outcome;
        builder.assert_violates(ConsistencyProperty::WriteSemantics);
    }

    #[test]
    fn wrong_response_is_detected() {
        assert_outcome_is_violation(0, RequestOutcome::Error(error::NODE_EXISTS));
        assert_outcome_is_violation(0, RequestOutcome::Ok(Response::Path("/y".into())));
        assert_outcome_is_violation(
            1,
            RequestOutcome::Ok(Response::Path("/x/s0000000001".into())),
        );
        assert_outcome_is_violation(2, RequestOutcome::Ok(Response::Stat(Stat::default())));
        assert_outcome_is_violation(2, RequestOutcome::Ok(Response::Done));
        assert_outcome_is_violation(3, RequestOutcome::Ok(Response::Done));
        assert_outcome_is_violation(4, RequestOutcome::Error(error::NO_NODE));
        assert_outcome_is_violation(5, RequestOutcome::Ok(Response::Multi(Vec::new())));
        let parts = vec![RequestOutcome::Ok(Response::Done); 3];
        assert_outcome_is_violation(6, RequestOutcome::Ok(Response::Multi(parts)));
        assert_outcome_is_violation(8, RequestOutcome::Error(error::NO_NODE));
    }

    /// Replaces the transaction at `index` and asserts that a violation is reported.
    #[track_caller]
    fn assert_txn_is_violation(index: usize, change: TxnChange) {
        let mut builder = build_valid_history();
        // The first transaction creates the session.
        let txn = &mut builder.history.txns[index + 1];
        assert_ne!(txn.change, change);
        txn.change = change;
        builder.assert_violates(ConsistencyProperty::WriteSemantics);
    }

    #[test]
    fn wrong_transaction_is_detected() {
        assert_txn_is_violation(0, TxnChange::Error(error::NODE_EXISTS));
        let path = "/x".into();
        let data = Some(b"2".as_slice().into());
        assert_txn_is_violation(
            2,
            TxnChange::SetData {
                path,
                data,
                version: 1,
            },
        );
        let (path, data) = ("/x".into(), Some(b"1".as_slice().into()));
        assert_txn_is_violation(
            2,
            TxnChange::SetData {
                path,
                data,
                version: 2,
            },
        );
        assert_txn_is_violation(4, TxnChange::Delete { path: "/x".into() });
        assert_txn_is_violation(5, TxnChange::Multi(Vec::new()));
        assert_txn_is_violation(6, TxnChange::Multi(vec![TxnChange::Error(-110); 3]));
    }

    #[test]
    fn only_session_and_quota_errors_may_refuse_a_valid_write() {
        let refuse = |request, code| {
            let mut builder = HistoryBuilder::new();
            let a = builder.connect(1);
            for path in [
                "/q",
                "/zookeeper/quota/q",
                "/zookeeper/quota/q/zookeeper_limits",
            ] {
                builder.write(a, create_request(path));
            }
            let write = builder.send(a, request);
            builder.commit_txn(1, builder.xid, TxnChange::Error(code));
            builder.respond_to_write(write);
            builder
        };
        refuse(create_request("/x"), error::SESSION_MOVED)
            .assert_exempted(Exemption::SessionError, 1);
        refuse(create_request("/q/x"), error::QUOTA_EXCEEDED)
            .assert_exempted(Exemption::QuotaError, 1);
        for (request, code) in [
            (create_request("/x"), error::QUOTA_EXCEEDED),
            (create_request("/x"), error::MARSHALLING_ERROR),
            (Request::CloseSession, error::NO_NODE),
            (Request::OtherWrite, error::NO_NODE),
        ] {
            refuse(request, code).assert_violates(ConsistencyProperty::WriteSemantics);
        }
    }
}
