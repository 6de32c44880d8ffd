//! P7: a read after a sync sees every write acknowledged before the sync was sent. Unless
//! `quorum_sync` is set, a sync during a leader change is exempt, because an Apache
//! ZooKeeper leader does not contact a quorum.
//!
//! Source: client-protocol.md 11.6.

use std::collections::BTreeMap;

use crate::context::{CheckContext, operations_with_ids};
use crate::coverage::Exemption;
use crate::history::{OpId, Operation};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome};

pub(crate) fn check_reads_after_sync(context: &CheckContext<'_>, report: &mut CheckReport) {
    let acknowledged = acknowledged_zxids(context);
    // Per connection, the last sync that has not been followed by a read yet.
    let mut synced = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        let done = matches!(operation.outcome, RequestOutcome::Ok(_));
        if matches!(operation.request, Request::Sync { .. }) && done {
            if context.is_unconfirmed_sync(operation) {
                report.count_exempted(Exemption::UnconfirmedSync);
                continue;
            }
            let before = acknowledged.partition_point(|(stamp, _)| *stamp < operation.sent);
            let Some((_, zxid)) = before.checked_sub(1).map(|last| acknowledged[last]) else {
                continue;
            };
            check_freshness(report, &[id], operation, zxid);
            synced.insert(operation.connection, (id, zxid));
        } else if !operation.request.is_write() && 0 < operation.zxid {
            let Some((sync_id, zxid)) = synced.remove(&operation.connection) else {
                continue;
            };
            report.count_decided(ConsistencyProperty::Sync);
            check_freshness(report, &[sync_id, id], operation, zxid);
        }
    }
}

/// Returns a pair for each successful write: the stamp of its response, and the highest zxid
/// acknowledged until then.
fn acknowledged_zxids(context: &CheckContext<'_>) -> Vec<(u32, i64)> {
    let mut all: Vec<(u32, i64)> = context
        .replies
        .iter()
        .filter(|(_, reply)| {
            reply.request.is_write() && matches!(reply.outcome, RequestOutcome::Ok(_))
        })
        .filter_map(|(_, reply)| Some((reply.returned?.1, reply.zxid)))
        .collect();
    let mut highest = 0;
    for (_, zxid) in &mut all {
        highest = highest.max(*zxid);
        *zxid = highest;
    }
    all
}

fn check_freshness(report: &mut CheckReport, ids: &[OpId], response_op: &Operation, zxid: i64) {
    if zxid <= response_op.zxid {
        return;
    }
    let text = format!(
        "read after sync is at {:#x}, but {zxid:#x} was acknowledged before the sync",
        response_op.zxid
    );
    report.add_violation(ConsistencyProperty::Sync, ids, text);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request};

    fn build_valid_history() -> (HistoryBuilder, [OpId; 2]) {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        let path = "/x".into();
        let sync = builder.read(b, Request::Sync { path });
        let read = builder.read(b, get_data_request("/x"));
        (builder, [sync, read])
    }

    #[test]
    fn sync_reflects_acknowledged_writes() {
        build_valid_history().0.assert_valid();
    }

    #[test]
    fn stale_sync_is_detected() {
        let (mut builder, [sync, _]) = build_valid_history();
        builder.operation_mut(sync).zxid -= 1;
        builder.assert_violates(ConsistencyProperty::Sync);
    }

    #[test]
    fn stale_read_after_sync_is_detected() {
        let (mut builder, [_, read]) = build_valid_history();
        builder.operation_mut(read).zxid -= 1;
        builder.assert_violates(ConsistencyProperty::Sync);
    }

    #[test]
    fn stale_sync_is_allowed_during_leader_change() {
        let (mut builder, ids) = build_valid_history();
        for id in ids {
            builder.operation_mut(id).zxid -= 1;
        }
        let read = builder.operation_mut(ids[1]);
        read.outcome = RequestOutcome::Error(-101);
        let at = read.invoked;
        builder.history.record_leader_change(at - 1, at);
        builder.assert_exempted(Exemption::UnconfirmedSync, 1);
        assert_eq!(
            builder
                .run_checks()
                .coverage
                .decided(ConsistencyProperty::Sync),
            0
        );
        builder.options.quorum_sync = true;
        builder.assert_violates(ConsistencyProperty::Linearizable);
        builder.assert_violates(ConsistencyProperty::Sync);
        builder.options.quorum_sync = false;
        builder.history.unstable = vec![(at + 5, at + 6)];
        builder.assert_violates(ConsistencyProperty::Sync);
    }

    #[test]
    fn write_acknowledged_after_sync_may_be_missing() {
        let (mut builder, [sync, read]) = build_valid_history();
        let invoked = builder.operation_mut(sync).invoked;
        builder.history.operations[0].returned = Some((invoked, 90));
        builder.operation_mut(sync).zxid -= 1;
        builder.operation_mut(read).zxid -= 1;
        builder.operation_mut(read).outcome = RequestOutcome::Error(-101);
        builder.assert_valid();
    }
}
