//! P13: a client receives a watch event before any response whose zxid is at or after the change.
//!
//! Source: "Watches" in the programmer's guide; client-protocol.md 7.8.

use crate::context::CheckContext;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::watches;

pub(crate) fn check_watch_order(context: &CheckContext<'_>, report: &mut CheckReport) {
    watches::report_violations(context, ConsistencyProperty::WatchOrder, report);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::EventKind;
    use crate::testing::{
        HistoryBuilder, create_request, exists_request, get_children_request, get_data_request,
        set_data_request, with_watch,
    };

    #[test]
    fn event_precedes_response_reflecting_the_change() {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.read(b, with_watch(exists_request("/x")));
        builder.read(b, with_watch(get_children_request("/")));
        builder.write(a, create_request("/x"));
        builder.record_watch_event(b, EventKind::Created, "/x");
        builder.record_watch_event(b, EventKind::ChildrenChanged, "/");
        builder.read(b, with_watch(get_data_request("/x")));
        builder.write(b, set_data_request("/x", "1"));
        builder.assert_violates(ConsistencyProperty::WatchOrder);
    }

    /// Builds a history in which one client watches `/x` and another sets its data. `event_first`
    /// selects whether the watch event arrives before or after the next response.
    fn build_watch_history(event_first: bool) -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        builder.read(b, with_watch(get_data_request("/x")));
        builder.write(a, set_data_request("/x", "1"));
        let read = builder.send(b, get_data_request("/x"));
        if event_first {
            builder.record_watch_event(b, EventKind::DataChanged, "/x");
        }
        builder.respond_to_read(read);
        if !event_first {
            builder.record_watch_event(b, EventKind::DataChanged, "/x");
        }
        builder
    }

    #[test]
    fn event_after_response_is_detected() {
        build_watch_history(true).assert_valid();
        build_watch_history(false).assert_violates(ConsistencyProperty::WatchOrder);
        let report = build_watch_history(false).run_checks();
        assert_eq!(
            report.violation_count(ConsistencyProperty::WatchOnce),
            0,
            "{report}"
        );
    }

    #[test]
    fn event_after_response_to_own_write_is_detected() {
        for event_first in [true, false] {
            let mut builder = HistoryBuilder::new();
            let a = builder.connect(1);
            builder.read(a, with_watch(exists_request("/x")));
            let write = builder.send(a, create_request("/x"));
            builder.commit_write(write);
            if event_first {
                builder.record_watch_event(a, EventKind::Created, "/x");
            }
            builder.respond_to_write(write);
            if event_first {
                builder.assert_valid();
            } else {
                builder.record_watch_event(a, EventKind::Created, "/x");
                builder.assert_violates(ConsistencyProperty::WatchOrder);
            }
        }
    }

    #[test]
    fn stale_response_needs_no_preceding_event() {
        let mut builder = build_watch_history(false);
        let read = builder.history.operations.len() - 1;
        let read = &mut builder.history.operations[read];
        read.zxid -= 1;
        let report = builder.run_checks();
        assert_eq!(
            report.violation_count(ConsistencyProperty::WatchOrder),
            0,
            "{report}"
        );
    }
}
