//! P8: every zxid that a client observed is in the merged log and, with identical bytes, in the log
//! or snapshot of every running server. No log has a gap or a duplicate record.
//!
//! Source: "reliability" in the programmer's guide.

use crate::context::CheckContext;
use crate::history::{OpId, ServerLog};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::RequestOutcome;

pub(crate) fn check_durability(context: &CheckContext<'_>, report: &mut CheckReport) {
    let observations = context.replies.iter().filter(|(_, reply)| 0 < reply.zxid);
    report
        .coverage
        .add_decided(ConsistencyProperty::Durability, observations.count());
    check_merged_log(context, report);
    check_observed_txns_are_logged(context, report);
    let seen = highest_observed_zxid(context);
    for log in &context.history.logs {
        check_server_log(context, log, seen, report);
    }
}

/// Checks that the zxids in the merged transaction log of all servers are increasing and have no
/// gaps within an epoch.
fn check_merged_log(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut violation = |text| report.add_violation(ConsistencyProperty::Durability, &[], text);
    let mut before = 0;
    for txn in &context.history.txns {
        let zxid = txn.zxid;
        if zxid <= before {
            violation(format!("merged log: {zxid:#x} after {before:#x}"));
        }
        let next = if epoch_of_zxid(before) == epoch_of_zxid(zxid) {
            before + 1
        } else {
            (epoch_of_zxid(zxid) << 32) + 1
        };
        if zxid != next && before < zxid {
            violation(format!(
                "merged log: gap before {zxid:#x}, after {before:#x}"
            ));
        }
        before = zxid;
    }
}

/// Checks that every transaction that a client observed appears with the same zxid in the servers'
/// merged transaction logs.
fn check_observed_txns_are_logged(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut violation =
        |ids: &[OpId], text| report.add_violation(ConsistencyProperty::Durability, ids, text);
    for (id, operation) in &context.replies {
        let zxid = operation.zxid;
        // The first zxid of an epoch has no transaction.
        if 0 < zxid && zxid.trailing_zeros() < 32 && context.find_txn_index(zxid).is_none() {
            violation(
                &[*id],
                format!("{zxid:#x} was observed by a client but is lost"),
            );
            continue;
        }
        let acknowledged = matches!(operation.outcome, RequestOutcome::Ok(_));
        if !operation.request.is_write() || !acknowledged {
            continue;
        }
        let txn = context
            .find_txn_index(zxid)
            .map(|index| context.txns[index]);
        let own =
            txn.is_some_and(|txn| (txn.session, txn.cxid) == (operation.session, operation.xid));
        if !own {
            let text = format!("an acknowledged write is not in the log as {zxid:#x}: {txn:?}");
            violation(&[*id], text);
        }
    }
    for event in &context.history.events {
        if let Some(zxid) = event
            .zxid
            .filter(|zxid| context.find_txn_index(*zxid).is_none())
        {
            violation(
                &[],
                format!("{zxid:#x} triggered a watch event but is lost"),
            );
        }
    }
}

/// Returns the highest zxid that any client observed.
fn highest_observed_zxid(context: &CheckContext<'_>) -> i64 {
    let replies = context.replies.iter().map(|(_, operation)| operation.zxid);
    let events = context.history.events.iter().filter_map(|event| event.zxid);
    replies.chain(events).max().unwrap_or_default()
}

/// Checks that a server's log has every transaction that clients observed, with the same bytes as
/// on the other servers. The log may also end with uncommitted records.
fn check_server_log(
    context: &CheckContext<'_>,
    log: &ServerLog,
    observed_zxid: i64,
    report: &mut CheckReport,
) {
    let server = log.server;
    let mut violation = |text| {
        let text = format!("server {server}: {text}");
        report.add_violation(ConsistencyProperty::Durability, &[], text);
    };
    for pair in log.entries.windows(2) {
        if pair[1].0 <= pair[0].0 {
            violation(format!("{:#x} after {:#x}", pair[1].0, pair[0].0));
        }
    }
    let mut entries = log.entries.iter().peekable();
    let required = observed_zxid.max(log.applied);
    for txn in context.txns.iter().take_while(|txn| txn.zxid <= required) {
        while let Some((unknown, _)) = entries.next_if(|(zxid, _)| *zxid < txn.zxid) {
            violation(format!("{unknown:#x} is in no other log"));
        }
        match entries.next_if(|(zxid, _)| *zxid == txn.zxid) {
            Some((zxid, bytes)) => {
                if *bytes != txn.fingerprint && *bytes != 0 && txn.fingerprint != 0 {
                    violation(format!("{zxid:#x} has different contents"));
                }
            }
            None if txn.zxid <= log.covered => {}
            None => violation(format!("{:#x} is lost", txn.zxid)),
        }
    }
}

fn epoch_of_zxid(zxid: i64) -> i64 {
    zxid >> 32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request, set_data_request};

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/x"));
        builder.write(a, set_data_request("/x", "1"));
        builder.read(a, get_data_request("/x"));
        builder.record_logs(3);
        builder
    }

    #[track_caller]
    fn assert_violation_after(corrupt: impl FnOnce(&mut HistoryBuilder)) {
        let mut builder = build_valid_history();
        corrupt(&mut builder);
        builder.assert_violates(ConsistencyProperty::Durability);
    }

    #[test]
    fn fully_replicated_history_passes() {
        build_valid_history().assert_valid();
    }

    #[test]
    fn records_covered_by_snapshot_may_be_missing_from_log() {
        let mut builder = build_valid_history();
        let log = &mut builder.history.logs[1];
        let (first, _) = log.entries.remove(0);
        log.covered = first;
        builder.assert_valid();
    }

    #[test]
    fn log_may_have_uncommitted_tail() {
        let mut builder = build_valid_history();
        let (last, _) = builder.history.logs[1].entries[2];
        builder.history.logs[1].entries.push((last + 1, 7));
        builder.assert_valid();
    }

    #[test]
    fn loss_on_one_server_is_detected() {
        assert_violation_after(|builder| builder.history.logs[1].entries.truncate(2));
        assert_violation_after(|builder| {
            builder.history.logs[2].entries.remove(1);
        });
    }

    #[test]
    fn different_record_contents_are_detected() {
        assert_violation_after(|builder| builder.history.logs[1].entries[1].1 ^= 2);
    }

    #[test]
    fn duplicate_record_is_detected() {
        assert_violation_after(|builder| {
            let entry = builder.history.logs[0].entries[1];
            builder.history.logs[0].entries.insert(1, entry);
        });
    }

    #[test]
    fn loss_on_all_servers_is_detected() {
        assert_violation_after(|builder| {
            builder.history.txns.pop();
            for log in &mut builder.history.logs {
                log.entries.pop();
            }
        });
    }

    #[test]
    fn zxid_gap_is_detected() {
        assert_violation_after(|builder| {
            let read = builder.history.operations.len() - 1;
            builder.history.operations.truncate(read);
            builder.history.operations.pop();
            builder.history.txns[2].zxid += 1;
            builder.history.logs.clear();
        });
    }

    #[test]
    fn epoch_change_is_not_a_gap() {
        let mut builder = build_valid_history();
        builder.elect_new_leader();
        let b = builder.connect(2);
        builder.write(b, set_data_request("/x", "2"));
        builder.history.logs.clear();
        builder.assert_valid();
        builder.history.txns.remove(3);
        builder.assert_violates(ConsistencyProperty::Durability);
    }

    #[test]
    fn write_logged_with_wrong_zxid_is_detected() {
        assert_violation_after(|builder| builder.history.operations[1].zxid -= 1);
    }
}
