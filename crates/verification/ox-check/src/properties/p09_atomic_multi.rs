//! P9: a multi is observed atomically. Once a session has seen a multi's zxid, every read reflects
//! all of its operations.
//!
//! Source: "atomicity" in the programmer's guide.

use std::collections::BTreeMap;

use super::p05_monotonic::MAX_VIOLATIONS;
use super::p10_ephemerals::for_each_stat;
use crate::context::CheckContext;
use crate::history::OpId;
use crate::property::ConsistencyProperty;
use crate::reads;
use crate::report::CheckReport;
use crate::txn::TxnChange;

pub(crate) fn check_multi_atomicity(context: &CheckContext<'_>, report: &mut CheckReport) {
    let is_multi = |zxid| {
        let index = context.find_txn_index(zxid);
        index.is_some_and(|index| matches!(context.txns[index].change, TxnChange::Multi(_)))
    };
    let mut seen: BTreeMap<i64, (i64, OpId)> = BTreeMap::new();
    for (id, read) in &context.replies {
        if read.request.is_write() || read.zxid <= 0 {
            continue;
        }
        let shown = seen.entry(read.session).or_insert((0, *id));
        for_each_stat(&read.outcome, &mut |stat| {
            let zxids = [stat.czxid, stat.mzxid, stat.pzxid].into_iter();
            let last = zxids.filter(|zxid| is_multi(*zxid)).max();
            *shown = (*shown).max((last.unwrap_or(0), *id));
        });
        let (multi, earlier) = *shown;
        let enough = MAX_VIOLATIONS < report.violation_count(ConsistencyProperty::AtomicMulti);
        if multi == 0 || enough || !reads::depends_on_tree(&read.request) {
            continue;
        }
        report.count_decided(ConsistencyProperty::AtomicMulti);
        let first = context.txn_count_up_to(multi);
        let last = context.txn_count_up_to(read.zxid);
        let last = if context.options.exact_reads {
            last
        } else {
            (last + 1).min(context.txns.len())
        };
        let complete = (first..=last)
            .rev()
            .any(|count| reads::check_read_result(context, read, count).is_ok());
        if !complete {
            let text = format!(
                "{:?}: the result does not reflect all of the multi {multi:#x}",
                read.request
            );
            report.add_violation(ConsistencyProperty::AtomicMulti, &[earlier, *id], text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::ConnectionId;
    use crate::request::Request;
    use crate::testing::{HistoryBuilder, create_request, get_data_request, set_data_request};

    fn build_valid_history() -> (HistoryBuilder, ConnectionId) {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(
            a,
            Request::Multi(vec![create_request("/x"), create_request("/y")]),
        );
        builder.read(b, get_data_request("/y"));
        builder.write(
            a,
            Request::Multi(vec![
                set_data_request("/x", "1"),
                set_data_request("/y", "1"),
            ]),
        );
        builder.read(b, get_data_request("/x"));
        builder.read(b, get_data_request("/y"));
        (builder, b)
    }

    #[test]
    fn fully_visible_multi_passes() {
        build_valid_history().0.assert_valid();
    }

    #[test]
    fn partially_visible_multi_is_detected() {
        for exact in [true, false] {
            let (mut builder, _) = build_valid_history();
            builder.options.exact_reads = exact;
            // The last read returns the second znode's old data.
            let before = builder.history.operations[1].outcome.clone();
            builder.history.operations[4].outcome = before;
            builder.assert_violates(ConsistencyProperty::AtomicMulti);
        }
    }

    #[test]
    fn state_before_multi_is_not_a_violation() {
        let (mut builder, b) = build_valid_history();
        builder.options.exact_reads = false;
        let before = builder.history.operations[1].outcome.clone();
        builder.history.operations.truncate(3);
        let read = builder.read(b, get_data_request("/y"));
        builder.operation_mut(read).outcome = before;
        builder.assert_valid();
    }
}
