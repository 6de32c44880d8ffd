//! P1: each acknowledged write has a unique zxid, and zxid order is consistent with real time: a
//! write acknowledged before another was sent has the lower zxid.
//!
//! Source: the guarantee of linearizable writes in the programmer's guide.

use crate::context::{CheckContext, operations_with_ids};
use crate::history::{OpId, Operation};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::RequestOutcome;

pub(crate) fn check_write_order(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut writes: Vec<(OpId, &Operation)> = operations_with_ids(context.history)
        .filter(|(_, operation)| operation.request.is_write() && 0 < operation.zxid)
        .filter(|(_, operation)| matches!(operation.outcome, RequestOutcome::Ok(_)))
        .collect();
    writes.sort_by_key(|(_, write)| write.zxid);
    report
        .coverage
        .add_decided(ConsistencyProperty::WriteOrder, writes.len());
    let mut violation =
        |ids: [OpId; 2], text| report.add_violation(ConsistencyProperty::WriteOrder, &ids, text);
    // The most recently sent of the writes with lower zxids.
    let mut last_sent: Option<(OpId, &Operation)> = None;
    for pair in writes.windows(2) {
        if pair[0].1.zxid == pair[1].1.zxid {
            let text = format!("two writes with zxid {:#x}", pair[0].1.zxid);
            violation([pair[0].0, pair[1].0], text);
        }
    }
    for (id, write) in writes {
        let returned = write.returned.map_or(i64::MAX, |(at, _)| at);
        if let Some((later, sent)) = last_sent.filter(|(_, sent)| returned < sent.invoked) {
            let text = format!(
                "write {:#x} was acknowledged before write {:#x} was sent",
                write.zxid, sent.zxid
            );
            violation([id, later], text);
        }
        if last_sent.is_none_or(|(_, sent)| sent.invoked < write.invoked) {
            last_sent = Some((id, write));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::property::ConsistencyProperty;
    use crate::testing::{HistoryBuilder, create_request, set_data_request};

    #[test]
    fn zxids_agree_with_real_time() {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        builder.write(b, set_data_request("/x", "1"));
        builder.assert_valid();
    }

    #[test]
    fn duplicate_zxid_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let first = builder.write(a, create_request("/x"));
        let second = builder.write(a, set_data_request("/x", "1"));
        let zxid = builder.operation_mut(first).zxid;
        builder.operation_mut(second).zxid = zxid;
        builder.assert_violates(ConsistencyProperty::WriteOrder);
    }

    #[test]
    fn later_write_with_lower_zxid_is_detected() {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        let first = builder.write(a, create_request("/x"));
        let second = builder.write(b, create_request("/y"));
        let zxids = [first, second].map(|id| builder.operation_mut(id).zxid);
        builder.operation_mut(first).zxid = zxids[1];
        builder.operation_mut(second).zxid = zxids[0];
        builder.assert_violates(ConsistencyProperty::WriteOrder);
        // Concurrent writes may be ordered either way.
        builder.operation_mut(second).invoked = builder.operation_mut(first).invoked;
        let report = builder.run_checks();
        assert_eq!(
            report.violation_count(ConsistencyProperty::WriteOrder),
            0,
            "{report}"
        );
    }
}
