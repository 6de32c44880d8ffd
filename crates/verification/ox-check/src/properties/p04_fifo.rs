//! P4: responses on a connection arrive in request order, with none skipped. A session's writes
//! have zxids in the order they were sent, and no write commits after an earlier one on the same
//! connection was lost. With `quorum_sync`, no write commits after a later sync of its session has
//! completed, even on another connection. With `exact_reads`, none commits after a read on a later
//! connection of its session to the same server or, with both options, to any server.
//!
//! Source: client-protocol.md 3.4.

use std::collections::{BTreeMap, BTreeSet};

use crate::context::{CheckContext, ReceivedMessage, operations_with_ids};
use crate::coverage::Exemption;
use crate::history::OpId;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome, error};
use crate::txn::TxnChange;

pub(crate) fn check_fifo_order(context: &CheckContext<'_>, report: &mut CheckReport) {
    report
        .coverage
        .add_decided(ConsistencyProperty::Fifo, context.replies.len());
    check_response_order(context, report);
    check_skipped_responses(context, report);
    check_write_order(context, report);
}

fn check_response_order(context: &CheckContext<'_>, report: &mut CheckReport) {
    for stream in &context.streams {
        let mut last: Option<(OpId, u32)> = None;
        for item in stream {
            let ReceivedMessage::Reply(id, operation) = item else {
                continue;
            };
            if let Some((before, _)) = last.filter(|(_, sent)| operation.sent < *sent) {
                let text = "response arrived after the response to a later request".to_owned();
                report.add_violation(ConsistencyProperty::Fifo, &[*id, before], text);
            }
            last = Some((*id, operation.sent));
        }
    }
}

fn check_skipped_responses(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut unanswered = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        match (operation.returned, unanswered.get(&operation.connection)) {
            (None, None) => {
                unanswered.insert(operation.connection, id);
            }
            (Some(_), Some(first)) => {
                let text = "a later request was answered, but an earlier one was not".to_owned();
                report.add_violation(ConsistencyProperty::Fifo, &[*first, id], text);
            }
            (None, Some(_)) | (Some(_), None) => {}
        }
    }
}

fn is_session_error(change: &TxnChange) -> bool {
    match change {
        TxnChange::Error(code) => error::is_session_error(*code),
        TxnChange::Multi(parts) => parts.iter().any(is_session_error),
        _ => false,
    }
}

/// Returns whether `write` may commit late, because its session left it behind on moving to another
/// server.
fn may_be_stale(context: &CheckContext<'_>, write: OpId) -> bool {
    let write = &context.history.operations[write.index()];
    let connections = &context.history.connections[write.connection.index()..];
    context.options.stale_writes_after_move
        && write.returned.is_none()
        && connections
            .iter()
            .any(|later| later.session == write.session && later.server != connections[0].server)
}

/// Reports that `write` committed after `later`, a subsequent request of its session.
fn report_late_write(
    context: &CheckContext<'_>,
    [write, later]: [OpId; 2],
    text: String,
    report: &mut CheckReport,
) {
    let connection = |id: OpId| context.history.operations[id.index()].connection;
    if connection(write) != connection(later) && may_be_stale(context, write) {
        report.count_exempted(Exemption::StaleWriteAfterMove);
    } else {
        report.add_violation(ConsistencyProperty::Fifo, &[write, later], text);
    }
}

fn check_write_order(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut positions: Vec<Option<(i64, bool)>> = vec![None; context.history.operations.len()];
    let mut refused = BTreeSet::new();
    for txn in &context.txns {
        // A delayed write may follow newer ones if it is rejected because its session has moved or
        // expired.
        if is_session_error(&txn.change) {
            refused.extend(context.find_write_for_txn(txn).map(|(id, _)| id));
            continue;
        }
        // An undecodable request is rejected before its session is checked.
        let is_undecodable = txn.change == TxnChange::Error(error::MARSHALLING_ERROR);
        if let Some((id, _)) = context.find_write_for_txn(txn) {
            positions[id.index()].get_or_insert((txn.zxid, is_undecodable));
        }
    }
    if context.options.quorum_sync {
        check_writes_before_syncs(context, &positions, report);
    }
    if context.options.exact_reads {
        check_writes_before_reconnections(context, &positions, report);
    }
    let mut last: BTreeMap<i64, (i64, OpId)> = BTreeMap::new();
    let mut missing = BTreeMap::new();
    for (id, write) in
        operations_with_ids(context.history).filter(|(_, write)| write.request.is_write())
    {
        // A client whose session has moved to another connection may still close it at any time.
        if write.request == Request::CloseSession && write.returned.is_none() {
            if positions[id.index()].is_some() {
                report.count_exempted(Exemption::AbandonedRequest);
            }
            continue;
        }
        let Some((zxid, is_undecodable)) = positions[id.index()] else {
            // A learner rejects an undecodable request without a transaction.
            if write.returned.is_none() && write.request != Request::OtherWrite {
                let first = missing.entry(write.connection).or_insert(id);
                // A refused write must not hide a lost one.
                if refused.contains(first) {
                    *first = id;
                }
            }
            continue;
        };
        if let Some(first) = missing.get(&write.connection).filter(|_| !is_undecodable) {
            if refused.contains(first) && may_be_stale(context, id) {
                report.count_exempted(Exemption::StaleWriteAfterMove);
            } else {
                let text = format!("{zxid:#x} was committed although an earlier write was lost");
                report.add_violation(ConsistencyProperty::Fifo, &[*first, id], text);
            }
        }
        // An abandoned request of that kind may arrive after the session has moved.
        if is_undecodable && write.returned.is_none() {
            report.count_exempted(Exemption::AbandonedRequest);
            continue;
        }
        let (before, earlier) = last.get(&write.session).copied().unwrap_or((0, id));
        if zxid < before {
            let text = format!("{zxid:#x} was sent after {before:#x}");
            report_late_write(context, [earlier, id], text, report);
        }
        last.insert(write.session, (zxid, id));
    }
}

/// Checks that a sync reflects each earlier write of its session that is in the log. A client that
/// has lost a connection relies on this to find out whether a write happened.
fn check_writes_before_syncs(
    context: &CheckContext<'_>,
    positions: &[Option<(i64, bool)>],
    report: &mut CheckReport,
) {
    let mut newest: BTreeMap<i64, (i64, OpId)> = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        match (&operation.request, positions[id.index()]) {
            (Request::CloseSession, _) => {}
            (_, Some((zxid, false))) => _ = newest.insert(operation.session, (zxid, id)),
            (Request::Sync { .. }, _) if matches!(operation.outcome, RequestOutcome::Ok(_)) => {
                let late = newest
                    .get(&operation.session)
                    .filter(|it| operation.zxid < it.0);
                if let Some(&(zxid, write)) = late {
                    let text = format!("{zxid:#x} was committed after a later sync completed");
                    report_late_write(context, [write, id], text, report);
                }
            }
            _ => {}
        }
    }
}

/// Checks that a read reflects the unanswered writes that its session sent before
/// it reconnected, if they are in the log. Lock recipes rely on this without a sync.
fn check_writes_before_reconnections(
    context: &CheckContext<'_>,
    positions: &[Option<(i64, bool)>],
    report: &mut CheckReport,
) {
    let mut unanswered = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        let connection = &context.history.connections[operation.connection.index()];
        let server = (!context.options.quorum_sync).then_some(connection.server);
        let key = (operation.session, server);
        if operation.request.is_write() {
            if let (Some((zxid, false)), None) = (positions[id.index()], operation.returned)
                && operation.request != Request::CloseSession
            {
                unanswered.insert(key, (zxid, id, operation.sent));
            }
        } else if let Some(&(zxid, write, sent)) = unanswered.get(&key)
            && sent < connection.stamp
            && (1..zxid).contains(&operation.zxid)
        {
            let text = format!("{zxid:#x} was committed after a read on the next connection");
            report_late_write(context, [write, id], text, report);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request, set_data_request};

    #[test]
    fn pipelined_requests_are_answered_in_order() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let first = builder.send(a, create_request("/x"));
        let second = builder.send(a, get_data_request("/x"));
        builder.commit_write(first);
        builder.respond_to_write(first);
        builder.respond_to_read(second);
        let lost = builder.send(a, set_data_request("/x", "1"));
        builder.send(a, get_data_request("/x"));
        builder.commit_write(lost);
        builder.assert_valid();
    }

    #[test]
    fn out_of_order_response_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let first = builder.send(a, get_data_request("/"));
        let second = builder.send(a, get_data_request("/"));
        builder.respond_to_read(second);
        builder.respond_to_read(first);
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn skipped_response_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.send(a, get_data_request("/"));
        builder.read(a, get_data_request("/"));
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn reordered_writes_are_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let [first, second] =
            [create_request("/x"), create_request("/y")].map(|request| builder.send(a, request));
        builder.commit_write(second);
        builder.commit_write(first);
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn write_after_lost_write_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let [_lost, second] =
            [create_request("/x"), create_request("/y")].map(|request| builder.send(a, request));
        builder.commit_write(second);
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn only_an_undecodable_request_may_lack_a_transaction() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.send(a, Request::OtherWrite);
        let [first, _lost, third] =
            ["/x", "/y", "/z"].map(|path| builder.send(a, create_request(path)));
        builder.commit_write(first);
        builder.assert_valid();
        builder.commit_write(third);
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn undecodable_request_may_follow_session_moved_error() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.send(a, create_request("/x"));
        let lost = builder.xid;
        builder.send(a, Request::OtherWrite);
        builder.commit_txn(1, lost, TxnChange::Error(error::SESSION_MOVED));
        builder.commit_txn(1, lost + 1, TxnChange::Error(error::MARSHALLING_ERROR));
        builder.assert_valid();
    }

    #[test]
    fn only_an_undecodable_request_may_follow_writes_of_the_next_connection() {
        for is_undecodable in [true, false] {
            let mut builder = HistoryBuilder::new();
            let a = builder.connect(1);
            let request = if is_undecodable {
                Request::OtherWrite
            } else {
                create_request("/x")
            };
            let (delayed, xid) = (builder.send(a, request), builder.xid);
            let at = builder.advance_clock(1);
            builder.history.record_disconnection(a, at);
            let b = builder.connect(1);
            builder.write(b, create_request("/y"));
            if is_undecodable {
                builder.commit_txn(1, xid, TxnChange::Error(error::MARSHALLING_ERROR));
                builder.assert_valid();
            } else {
                builder.commit_write(delayed);
                builder.assert_violates(ConsistencyProperty::Fifo);
            }
        }
    }

    #[test]
    fn read_must_follow_a_write_of_the_previous_connection() {
        for overtakes in [true, false] {
            let mut builder = HistoryBuilder::new();
            let a = builder.connect(1);
            let write = builder.send(a, create_request("/x"));
            let at = builder.advance_clock(1);
            builder.history.record_disconnection(a, at);
            let b = builder.connect(1);
            if overtakes {
                builder.read(b, get_data_request("/x"));
                builder.commit_write(write);
                builder.assert_violates(ConsistencyProperty::Fifo);
            } else {
                builder.commit_write(write);
                builder.read(b, get_data_request("/x"));
                builder.assert_valid();
            }
        }
    }

    #[test]
    fn lost_write_does_not_block_writes_on_another_connection() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.send(a, create_request("/x"));
        let at = builder.advance_clock(1);
        builder.history.record_disconnection(a, at);
        let b = builder.connect(1);
        builder.write(b, create_request("/y"));
        builder.assert_valid();
    }

    /// Builds a history in which a session leaves two writes on server 1, and sends `next` to `server`.
    fn build_history_with_move(server: u64, next: Request) -> (HistoryBuilder, [OpId; 2]) {
        let mut builder = HistoryBuilder::new();
        builder.options.quorum_sync = true;
        builder.options.stale_writes_after_move = true;
        let a = builder.connect(1);
        let writes = ["/x", "/y"].map(|path| builder.send(a, create_request(path)));
        let b = builder.connect(1);
        builder.history.connections[b.index()].server = server;
        if next.is_write() {
            builder.write(b, next);
        } else {
            builder.read(b, next);
        }
        (builder, writes)
    }

    #[test]
    fn stale_write_is_exempt_only_after_a_move_and_with_the_option() {
        let sync = Request::Sync { path: "/".into() };
        for (next, uses) in [
            (create_request("/z"), 1),
            (get_data_request("/x"), 1),
            (sync, 2),
        ] {
            let (mut moved, [write, _]) = build_history_with_move(2, next.clone());
            moved.commit_write(write);
            moved.assert_exempted(Exemption::StaleWriteAfterMove, uses);
            moved.options.stale_writes_after_move = false;
            moved.assert_violates(ConsistencyProperty::Fifo);
            let (mut stayed, [write, _]) = build_history_with_move(1, next);
            stayed.commit_write(write);
            stayed.assert_violates(ConsistencyProperty::Fifo);
        }
    }

    #[test]
    fn stale_writes_may_not_be_lost_or_reordered() {
        let (mut builder, [first, second]) = build_history_with_move(2, create_request("/z"));
        builder.commit_write(second);
        builder.assert_violates(ConsistencyProperty::Fifo);
        builder.commit_write(first);
        builder.assert_violates(ConsistencyProperty::Fifo);
    }

    #[test]
    fn stale_write_may_follow_a_refused_one() {
        let (mut builder, [first, second]) = build_history_with_move(2, create_request("/z"));
        let xid = builder.operation_mut(first).xid;
        builder.commit_txn(1, xid, TxnChange::Error(error::SESSION_MOVED));
        builder.commit_write(second);
        builder.assert_exempted(Exemption::StaleWriteAfterMove, 2);
    }
}
