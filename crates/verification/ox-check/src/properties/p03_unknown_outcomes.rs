//! P3: a write appears in the log at most once, whether or not it was answered, and the log
//! contains no unrequested transaction. The log therefore determines the outcome of an unanswered
//! write, and reads are checked against it.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::{CheckContext, operations_with_ids};
use crate::coverage::Exemption;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::txn::TxnChange;

/// The cxid of the error transaction with which a leader records that a session has moved.
const SESSION_MOVE_CXID: i32 = i32::MIN;

pub(crate) fn check_unknown_outcomes(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut violation =
        |ids: &[_], text| report.add_violation(ConsistencyProperty::UnknownOutcomes, ids, text);
    let mut recorded = BTreeMap::new();
    for (id, write) in
        operations_with_ids(context.history).filter(|(_, write)| write.request.is_write())
    {
        if let Some(first) = recorded.insert((write.session, write.xid), id) {
            violation(&[first, id], format!("two writes have xid {}", write.xid));
        }
    }
    let connections = context.history.connections.iter();
    let sessions: BTreeSet<i64> = connections.map(|connection| connection.session).collect();
    let mut unrecorded = 0;
    let mut logged = BTreeMap::new();
    for txn in &context.txns {
        let by_server = match &txn.change {
            TxnChange::CreateSession { .. } => true,
            // A session expiry, which has no request.
            TxnChange::CloseSession { .. } => context.find_write_for_txn(txn).is_none(),
            TxnChange::Error(_) if txn.cxid == SESSION_MOVE_CXID => true,
            _ => txn.session == 0,
        };
        if by_server {
            continue;
        }
        let write = context.find_write_for_txn(txn).map(|(id, _)| id);
        let key = (txn.session, txn.cxid);
        if let Some(before) = logged.insert(key, txn.zxid) {
            let text = format!("write is logged twice, at {before:#x} and {:#x}", txn.zxid);
            violation(write.as_slice(), text);
        }
        if !context.options.complete && !sessions.contains(&txn.session) {
            unrecorded += 1;
        } else if write.is_none() {
            violation(&[], format!("no request matches {txn:?}"));
        }
    }
    report
        .coverage
        .add_decided(ConsistencyProperty::UnknownOutcomes, recorded.len());
    report
        .coverage
        .add_exempted(Exemption::UnrecordedSession, unrecorded);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::RequestOutcome;
    use crate::testing::{HistoryBuilder, create_request, set_data_request};

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/x"));
        let lost = builder.write(a, set_data_request("/x", "1"));
        builder.remove_response(lost);
        builder
    }

    #[test]
    fn unanswered_write_may_be_committed() {
        build_valid_history().assert_valid();
    }

    #[test]
    fn unanswered_write_may_be_lost() {
        let mut builder = build_valid_history();
        builder.history.txns.pop();
        builder.assert_valid();
    }

    #[test]
    fn write_logged_twice_is_detected() {
        let mut builder = build_valid_history();
        let mut again = builder.history.txns[2].clone();
        again.zxid += 1;
        builder.history.record_txn(again);
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
    }

    #[test]
    fn unrequested_transaction_is_detected() {
        let mut builder = build_valid_history();
        builder.history.txns[2].cxid = 77;
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
        builder.options.complete = false;
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
        builder.history.txns[2].session = 2;
        builder.assert_exempted(Exemption::UnrecordedSession, 1);
        builder.options.complete = true;
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
    }

    #[test]
    fn only_an_error_transaction_may_record_a_session_move() {
        let mut builder = build_valid_history();
        builder.history.txns[2].cxid = SESSION_MOVE_CXID;
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
        builder.history.txns[2].change = TxnChange::Error(-118);
        builder.assert_valid();
    }

    #[test]
    fn duplicate_xid_is_detected() {
        let mut builder = build_valid_history();
        let xid = builder.history.operations[0].xid;
        builder.history.operations[1].xid = xid;
        builder.history.operations[1].outcome = RequestOutcome::Unknown;
        builder.assert_violates(ConsistencyProperty::UnknownOutcomes);
    }
}
