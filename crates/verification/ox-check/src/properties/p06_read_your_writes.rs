//! P6: a read reflects the session's earlier acknowledged writes, and all earlier writes on the
//! same connection.

use std::collections::BTreeMap;

use crate::context::{CheckContext, operations_with_ids};
use crate::history::{OpId, Operation};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::RequestOutcome;

pub(crate) fn check_read_your_writes(context: &CheckContext<'_>, report: &mut CheckReport) {
    let acknowledged = |operation: &Operation| {
        operation.request.is_write() && matches!(operation.outcome, RequestOutcome::Ok(_))
    };
    let writes = context
        .replies
        .iter()
        .filter(|(_, reply)| acknowledged(reply));
    let mut writes = writes.peekable();
    // Track the last acknowledged write per session, and the last write per connection whether
    // acknowledged or not, because responses are ordered.
    let mut last_by_session: BTreeMap<i64, (i64, OpId)> = BTreeMap::new();
    let mut of_connection = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        let before = |reply: &Operation| {
            let stamp = reply.returned.map(|(_, stamp)| stamp);
            stamp.is_some_and(|stamp| stamp < operation.sent)
        };
        while let Some((id, write)) = writes.next_if(|(_, write)| before(write)) {
            let last = last_by_session.entry(write.session).or_insert((0, *id));
            *last = (*last).max((write.zxid, *id));
        }
        if acknowledged(operation) {
            let last = of_connection.entry(operation.connection).or_insert((0, id));
            *last = (*last).max((operation.zxid, id));
            continue;
        }
        if operation.request.is_write() || operation.zxid <= 0 {
            continue;
        }
        let own = last_by_session.get(&operation.session);
        let preceding = of_connection.get(&operation.connection);
        let Some((zxid, write)) = own.max(preceding) else {
            continue;
        };
        report.count_decided(ConsistencyProperty::ReadYourWrites);
        if operation.zxid < *zxid {
            let text = format!("read at {:#x} after writing {zxid:#x}", operation.zxid);
            report.add_violation(ConsistencyProperty::ReadYourWrites, &[*write, id], text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request, set_data_request};

    #[test]
    fn read_missing_own_write_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        let write = builder.write(a, create_request("/x"));
        let read = builder.read(a, get_data_request("/x"));
        builder.assert_valid();
        builder.operation_mut(read).zxid = 1;
        builder.assert_violates(ConsistencyProperty::ReadYourWrites);
        // The read was pipelined: sent after the write but before its response.
        builder.operation_mut(write).returned = Some((9, 90));
        builder.assert_violates(ConsistencyProperty::ReadYourWrites);
    }

    #[test]
    fn stale_read_after_reconnect_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/x"));
        let at = builder.advance_clock(1);
        builder.history.record_disconnection(a, at);
        let b = builder.connect(1);
        let read = builder.read(b, get_data_request("/x"));
        builder.assert_valid();
        builder.operation_mut(read).zxid = 1;
        builder.assert_violates(ConsistencyProperty::ReadYourWrites);
    }

    #[test]
    fn read_may_miss_writes_of_other_sessions() {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        let read = builder.read(b, get_data_request("/x"));
        builder.write(a, set_data_request("/x", "1"));
        builder.operation_mut(read).zxid = 2;
        builder.operation_mut(read).outcome = RequestOutcome::Error(-101);
        builder.assert_valid();
    }
}
