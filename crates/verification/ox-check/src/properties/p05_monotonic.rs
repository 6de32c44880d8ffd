//! P5: a session's reads are monotonic, even across servers. A read returns the state at its
//! response's zxid or, without [`CheckOptions::exact_reads`](crate::CheckOptions::exact_reads), some state no
//! older than what the session has seen.
//!
//! Source: "single system image" in the programmer's guide.

use std::collections::BTreeMap;

use crate::context::{CheckContext, ReceivedMessage};
use crate::coverage::Exemption;
use crate::history::{OpId, Operation};
use crate::property::ConsistencyProperty;
use crate::reads;
use crate::report::CheckReport;

/// The violation count above which the remaining reads are no longer compared with the reference
/// model.
pub(super) const MAX_VIOLATIONS: usize = 200;

pub(crate) fn check_monotonic_reads(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut seen: BTreeMap<i64, (i64, OpId)> = BTreeMap::new();
    for (id, operation) in &context.replies {
        let (before, earlier) = seen.get(&operation.session).copied().unwrap_or((0, *id));
        let zxid = operation.zxid;
        if zxid <= 0 {
            continue;
        }
        if zxid < before {
            let text = format!("response at {zxid:#x} follows a response at {before:#x}");
            report.add_violation(ConsistencyProperty::Monotonic, &[earlier, *id], text);
        } else {
            seen.insert(operation.session, (zxid, *id));
        }
        check_no_uncommitted_read(context, *id, operation, report);
        // Searching for a matching state is slow, so stop once there are enough violations.
        let enough = MAX_VIOLATIONS < report.violation_count(ConsistencyProperty::Monotonic);
        if reads::depends_on_tree(&operation.request)
            && !enough
            && let Err(text) = check_read_matches_allowed_state(context, operation, before, report)
        {
            let text = format!("{:?} at {zxid:#x}: {text}", operation.request);
            report.add_violation(ConsistencyProperty::Monotonic, &[*id], text);
        }
    }
    check_responses_after_watch_events(context, report);
}

/// Checks that no read observes the effects of a transaction before that transaction is committed.
fn check_no_uncommitted_read(
    context: &CheckContext<'_>,
    id: OpId,
    operation: &Operation,
    report: &mut CheckReport,
) {
    let index = context.find_txn_index(operation.zxid);
    let at = index.and_then(|index| context.txns[index].at);
    if let (Some(at), Some((returned, _))) = (at, operation.returned)
        && returned < at
    {
        let text = format!("{:#x} was observed before it was committed", operation.zxid);
        report.add_violation(ConsistencyProperty::Monotonic, &[id], text);
    }
}

fn check_read_matches_allowed_state(
    context: &CheckContext<'_>,
    operation: &Operation,
    min_zxid: i64,
    report: &mut CheckReport,
) -> Result<(), String> {
    for (request, outcome) in operation.request.parts_with_outcomes(&operation.outcome) {
        match reads::find_exemption(request, outcome) {
            Some(exemption) => report.count_exempted(exemption),
            None => report.count_decided(ConsistencyProperty::Monotonic),
        }
    }
    let at_reply = context.txn_count_up_to(operation.zxid);
    let exact = reads::check_read_result(context, operation, at_reply);
    if context.options.exact_reads || exact.is_ok() {
        return exact;
    }
    let first = context.txn_count_up_to(min_zxid).min(at_reply);
    let last = (at_reply + 1).min(context.txns.len());
    let mut window = (first..=last).rev();
    if window.any(|count| reads::check_read_result(context, operation, count).is_ok()) {
        report.count_exempted(Exemption::InexactRead);
        Ok(())
    } else {
        exact
    }
}

/// Checks that a response does not reflect an older state than a watch event that preceded it.
fn check_responses_after_watch_events(context: &CheckContext<'_>, report: &mut CheckReport) {
    for stream in &context.streams {
        let mut seen = 0;
        for item in stream {
            match item {
                ReceivedMessage::Event(event) => seen = seen.max(event.zxid.unwrap_or(0)),
                ReceivedMessage::Reply(id, operation)
                    if 0 < operation.zxid && operation.zxid < seen =>
                {
                    let zxid = operation.zxid;
                    let text = format!("response at {zxid:#x} follows a watch event at {seen:#x}");
                    report.add_violation(ConsistencyProperty::Monotonic, &[*id], text);
                }
                ReceivedMessage::Reply(..) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::history::EventKind;
    use crate::request::{Request, RequestOutcome, Response, Stat, error};
    use crate::testing::{
        HistoryBuilder, create_request, delete_request, exists_request, get_children_request,
        get_data_request, set_data_request,
    };

    /// Builds a history with every kind of read. The last operation is a read.
    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        builder.read(b, get_data_request("/x"));
        builder.write(a, create_request("/x/y"));
        builder.read(b, get_children_request("/x"));
        builder.write(a, set_data_request("/x", "1"));
        builder.read(b, exists_request("/x"));
        builder.write(a, delete_request("/x/y"));
        builder.read(b, get_data_request("/x/y"));
        builder.read(
            b,
            Request::MultiRead(vec![get_data_request("/x"), get_children_request("/x")]),
        );
        builder.read(b, get_data_request("/x"));
        builder
    }

    #[track_caller]
    fn assert_violation_after(corrupt: impl FnOnce(&mut HistoryBuilder)) {
        let mut builder = build_valid_history();
        corrupt(&mut builder);
        builder.assert_violates(ConsistencyProperty::Monotonic);
    }

    #[test]
    fn reads_return_state_at_their_zxid() {
        build_valid_history().assert_valid();
    }

    #[test]
    fn non_monotonic_read_is_detected() {
        assert_violation_after(|builder| builder.history.operations[9].zxid = 4);
    }

    #[test]
    fn non_monotonic_read_on_another_server_is_detected() {
        assert_violation_after(|builder| {
            let b = builder.history.operations[9].connection;
            let at = builder.advance_clock(1);
            builder.history.record_disconnection(b, at);
            let c = builder.connect(2);
            let read = builder.read(c, get_data_request("/x"));
            // The response of a server that has not applied the last delete.
            builder.operation_mut(read).zxid -= 1;
        });
    }

    #[test]
    fn wrong_state_is_detected() {
        assert_violation_after(|builder| {
            builder.history.operations[9].outcome = RequestOutcome::Error(-101)
        });
        assert_violation_after(|builder| {
            let stat = Stat::default();
            builder.history.operations[9].outcome = RequestOutcome::Ok(Response::Data(None, stat));
        });
        let children = |names: &[&str]| {
            let names = names.iter().map(|name| Arc::from(*name)).collect();
            RequestOutcome::Ok(Response::Children(names, None))
        };
        assert_violation_after(|builder| builder.history.operations[3].outcome = children(&[]));
        assert_violation_after(|builder| builder.history.operations[3].outcome = children(&["z"]));
        assert_violation_after(|builder| {
            builder.history.operations[3].outcome = children(&["y", "y"])
        });
        assert_violation_after(|builder| {
            builder.history.operations[7].outcome = RequestOutcome::Error(-102)
        });
    }

    #[test]
    fn stale_read_is_allowed_only_within_window() {
        let mut builder = build_valid_history();
        let stale = builder.history.operations[1].outcome.clone();
        builder.history.operations[9].outcome = stale;
        builder.options.exact_reads = false;
        // The session has already seen the end of the log.
        builder.assert_violates(ConsistencyProperty::Monotonic);
        builder.history.operations.truncate(9);
        let c = builder.connect(3);
        let read = builder.read(c, get_data_request("/x"));
        let stale = builder.history.operations[1].outcome.clone();
        builder.operation_mut(read).outcome = stale;
        builder.assert_exempted(Exemption::InexactRead, 1);
        builder.options.exact_reads = true;
        builder.assert_violates(ConsistencyProperty::Monotonic);
    }

    #[test]
    fn uncommitted_read_is_detected() {
        assert_violation_after(|builder| {
            let last = builder.history.txns.len() - 1;
            builder.history.txns[last].at = Some(1_000_000);
        });
    }

    #[test]
    fn response_older_than_preceding_event_is_detected() {
        assert_violation_after(|builder| {
            let b = builder.history.operations[9].connection;
            builder.record_watch_event(b, EventKind::Deleted, "/x/y");
            let read = builder.read(b, get_data_request("/x"));
            builder.operation_mut(read).zxid -= 1;
        });
    }

    #[test]
    fn only_session_errors_and_server_znodes_are_exempt() {
        let answer = |path, outcome| {
            let mut builder = HistoryBuilder::new();
            let a = builder.connect(1);
            let read = builder.read(a, get_data_request(path));
            builder.operation_mut(read).outcome = outcome;
            builder
        };
        let data = RequestOutcome::Ok(Response::Data(None, Stat::default()));
        answer("/zookeeper/config", data.clone()).assert_exempted(Exemption::ServerZnode, 1);
        answer("/", RequestOutcome::Error(error::SESSION_MOVED))
            .assert_exempted(Exemption::SessionError, 1);
        for outcome in [
            data,
            RequestOutcome::Ok(Response::Done),
            RequestOutcome::Error(error::BAD_ARGUMENTS),
        ] {
            answer("/zookeeper/quota", outcome).assert_violates(ConsistencyProperty::Monotonic);
        }
    }
}
