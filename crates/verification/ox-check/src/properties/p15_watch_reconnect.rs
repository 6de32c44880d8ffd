//! P15: a client that restores its watches immediately gets exactly one event for each watch that
//! missed a change since the given zxid. The other watches remain set.
//!
//! Source: client-protocol.md 7.6.

use crate::context::CheckContext;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::watches;

pub(crate) fn check_watches_after_reconnect(context: &CheckContext<'_>, report: &mut CheckReport) {
    watches::report_violations(context, ConsistencyProperty::WatchReconnect, report);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::history::{ConnectionId, EventKind};
    use crate::request::{AclEntry, CreateMode, Request, SetWatches};
    use crate::testing::{HistoryBuilder, create_request, delete_request, set_data_request};

    const MISSED_EVENTS: [(EventKind, &str); 5] = [
        (EventKind::DataChanged, "/set"),
        (EventKind::Deleted, "/gone"),
        (EventKind::Created, "/new"),
        (EventKind::Deleted, "/gone"),
        (EventKind::ChildrenChanged, "/"),
    ];

    /// Builds a history in which a client restores its watches on a new connection and receives the
    /// events in `missed`.
    fn build_reconnect_history(
        missed: &[(EventKind, &str)],
    ) -> (HistoryBuilder, [ConnectionId; 2]) {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        for path in ["/set", "/gone", "/same"] {
            builder.write(a, create_request(path));
        }
        let relative_zxid = builder
            .history
            .txns
            .len()
            .try_into()
            .expect("the count fits i64");
        let at = builder.advance_clock(1);
        builder.history.record_disconnection(b, at);
        builder.write(a, set_data_request("/set", "1"));
        builder.write(a, delete_request("/gone"));
        builder.write(a, create_request("/new"));
        let b = builder.connect(2);
        let paths = |paths: &[&str]| paths.iter().map(|path| Arc::from(*path)).collect();
        let sets = SetWatches {
            relative_zxid,
            data: paths(&["/same", "/set", "/gone"]),
            exist: paths(&["/new", "/none"]),
            child: paths(&["/gone", "/same", "/"]),
            persistent: Vec::new(),
            recursive: paths(&["/same"]),
        };
        let request = builder.send(b, Request::SetWatches(Box::new(sets)));
        for (kind, path) in missed {
            let at = builder.advance_clock(1);
            builder
                .history
                .record_watch_event(b, *kind, *path, None, at);
        }
        builder.respond_to_read(request);
        (builder, [a, b])
    }

    #[test]
    fn missed_changes_fire_once() {
        let (mut builder, [a, b]) = build_reconnect_history(&MISSED_EVENTS);
        // Watches that missed nothing remain set; the others are consumed.
        builder.write(a, set_data_request("/set", "2"));
        builder.write(a, create_request("/none"));
        builder.record_watch_event(b, EventKind::Created, "/none");
        builder.write(a, create_request("/same/child"));
        builder.record_watch_event(b, EventKind::Created, "/same/child");
        builder.record_watch_event(b, EventKind::ChildrenChanged, "/same");
        builder.assert_valid();
    }

    #[test]
    fn missing_catch_up_event_is_detected() {
        for missing in 0..MISSED_EVENTS.len() {
            let mut missed = MISSED_EVENTS.to_vec();
            missed.remove(missing);
            build_reconnect_history(&missed)
                .0
                .assert_violates(ConsistencyProperty::WatchReconnect);
        }
    }

    #[test]
    fn duplicate_or_wrong_catch_up_event_is_detected() {
        let again = [&MISSED_EVENTS[..], &MISSED_EVENTS[4..]].concat();
        build_reconnect_history(&again)
            .0
            .assert_violates(ConsistencyProperty::WatchReconnect);
        let mut violation = MISSED_EVENTS;
        violation[0].0 = EventKind::Deleted;
        build_reconnect_history(&violation)
            .0
            .assert_violates(ConsistencyProperty::WatchReconnect);
    }

    #[test]
    fn unreadable_znode_consumes_watch_without_event() {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.history.record_authentication(a, "digest", "a:hash");
        builder.write(
            a,
            Request::Create {
                path: "/own".into(),
                data: None,
                acl: [AclEntry::new(31, "digest", "a:hash")].into(),
                mode: CreateMode::Persistent,
            },
        );
        let sets = SetWatches {
            relative_zxid: 0,
            data: Vec::new(),
            exist: vec!["/own".into()],
            child: Vec::new(),
            persistent: Vec::new(),
            recursive: Vec::new(),
        };
        let request = builder.send(b, Request::SetWatches(Box::new(sets)));
        builder.respond_to_read(request);
        builder.write(a, set_data_request("/own", "1"));
        builder.read(b, crate::testing::exists_request("/"));
        builder.assert_valid();
    }

    #[test]
    fn spurious_event_is_detected() {
        let (mut builder, [_, b]) = build_reconnect_history(&MISSED_EVENTS);
        let at = builder.advance_clock(1);
        builder
            .history
            .record_watch_event(b, EventKind::Created, "/new", None, at);
        builder.read(b, crate::testing::get_data_request("/new"));
        builder.assert_violates(ConsistencyProperty::WatchReconnect);
    }
}
