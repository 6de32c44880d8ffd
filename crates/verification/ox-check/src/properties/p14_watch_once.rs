//! P14: a one-shot watch reports only the first change, and a persistent watch reports each change
//! once, in zxid order. No client gets an event for a znode that it does not watch or may not read.
//! Every expected event arrives if the connection stays open.
//!
//! Source: client-protocol.md 7.2 to 7.5.

use crate::context::CheckContext;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::watches;

pub(crate) fn check_watches_fire_once(context: &CheckContext<'_>, report: &mut CheckReport) {
    watches::report_violations(context, ConsistencyProperty::WatchOnce, report);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{ConnectionId, EventKind};
    use crate::request::{AclEntry, CreateMode, Request, WatchKind};
    use crate::testing::{
        HistoryBuilder, create_request, create_request_with_mode, delete_request, exists_request,
        get_children_request, get_data_request, set_data_request, with_watch,
    };

    fn build_base_history() -> (HistoryBuilder, [ConnectionId; 2]) {
        let mut builder = HistoryBuilder::new();
        let both = [builder.connect(1), builder.connect(2)];
        builder.write(both[0], create_request("/x"));
        (builder, both)
    }

    #[test]
    fn one_shot_watch_fires_once() {
        let (mut builder, [a, b]) = build_base_history();
        builder.read(b, with_watch(get_data_request("/x")));
        builder.write(a, set_data_request("/x", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        builder.write(a, set_data_request("/x", "2"));
        builder.read(b, get_data_request("/x"));
        builder.assert_valid();
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn duplicate_event_is_detected() {
        let (mut builder, [a, b]) = build_base_history();
        builder.read(b, with_watch(get_data_request("/x")));
        builder.write(a, set_data_request("/x", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn missing_event_is_detected() {
        let (mut builder, [a, b]) = build_base_history();
        builder.read(b, with_watch(get_data_request("/x")));
        builder.write(a, set_data_request("/x", "1"));
        builder.assert_violates(ConsistencyProperty::WatchOnce);
        builder.options.settled = false;
        builder.assert_valid();
        builder.options.settled = true;
        let at = builder.advance_clock(1);
        builder.history.record_disconnection(b, at);
        builder.assert_valid();
    }

    #[test]
    fn wrong_event_is_detected() {
        for (kind, path) in [(EventKind::Deleted, "/x"), (EventKind::DataChanged, "/y")] {
            let (mut builder, [a, b]) = build_base_history();
            builder.read(b, with_watch(get_data_request("/x")));
            builder.write(a, set_data_request("/x", "1"));
            builder.record_watch_event(b, kind, path);
            builder.assert_violates(ConsistencyProperty::WatchOnce);
        }
    }

    #[test]
    fn delete_fires_once_for_data_and_child_watches() {
        let (mut builder, [a, b]) = build_base_history();
        builder.read(b, with_watch(exists_request("/x")));
        builder.read(b, with_watch(get_children_request("/x")));
        builder.write(a, delete_request("/x"));
        builder.record_watch_event(b, EventKind::Deleted, "/x");
        builder.assert_valid();
        builder.record_watch_event(b, EventKind::Deleted, "/x");
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn recursive_watch_fires_for_descendants() {
        let (mut builder, [a, b]) = build_base_history();
        let path = "/x".into();
        let recursive = true;
        builder.read(b, Request::AddWatch { path, recursive });
        builder.write(
            a,
            Request::Multi(vec![
                create_request("/x/y"),
                set_data_request("/x/y", "1"),
                delete_request("/x/y"),
            ]),
        );
        builder.record_watch_event(b, EventKind::Created, "/x/y");
        builder.record_watch_event(b, EventKind::DataChanged, "/x/y");
        builder.record_watch_event(b, EventKind::Deleted, "/x/y");
        builder.write(a, set_data_request("/x", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        let (path, kind) = ("/x".into(), WatchKind::Recursive);
        builder.read(b, Request::RemoveWatches { path, kind });
        builder.write(a, set_data_request("/x", "2"));
        builder.assert_valid();
        builder.history.events.swap(1, 2);
        let stamps = [1, 2].map(|index| builder.history.events[index].stamp);
        builder.history.events[1].stamp = stamps[1];
        builder.history.events[2].stamp = stamps[0];
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn persistent_watch_fires_for_child_changes() {
        let (mut builder, [a, b]) = build_base_history();
        let path = "/x".into();
        let recursive = false;
        builder.read(b, Request::AddWatch { path, recursive });
        for _ in 0..2 {
            builder.write(a, create_request("/x/y"));
            builder.record_watch_event(b, EventKind::ChildrenChanged, "/x");
            builder.write(a, delete_request("/x/y"));
            builder.record_watch_event(b, EventKind::ChildrenChanged, "/x");
        }
        builder.assert_valid();
        builder.history.events.remove(1);
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn session_close_events_may_arrive_in_any_order() {
        for order in [["/e", "/f"], ["/f", "/e"]] {
            let (mut builder, [a, b]) = build_base_history();
            for path in ["/e", "/f"] {
                builder.write(a, create_request_with_mode(path, CreateMode::Ephemeral));
                builder.read(b, with_watch(get_data_request(path)));
            }
            builder.write(a, Request::CloseSession);
            for path in order {
                builder.record_watch_event(b, EventKind::Deleted, path);
            }
            builder.assert_valid();
        }
    }

    #[test]
    fn unreadable_znode_fires_no_event() {
        let (mut builder, [a, b]) = build_base_history();
        builder.history.record_authentication(a, "digest", "a:hash");
        let recursive = true;
        let path = "/".into();
        builder.read(b, Request::AddWatch { path, recursive });
        builder.write(
            a,
            Request::Create {
                path: "/secret".into(),
                data: None,
                acl: [AclEntry::new(31, "digest", "a:hash")].into(),
                mode: CreateMode::Persistent,
            },
        );
        builder.assert_valid();
        builder.record_watch_event(b, EventKind::Created, "/secret");
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }

    #[test]
    fn event_may_precede_watch_response_if_exact_reads_is_disabled() {
        let (mut builder, [a, b]) = build_base_history();
        builder.options.exact_reads = false;
        builder.read(b, exists_request("/x"));
        let read = builder.send(b, with_watch(get_data_request("/x")));
        builder.write(a, set_data_request("/x", "1"));
        builder.record_watch_event(b, EventKind::DataChanged, "/x");
        builder.respond_to_read(read);
        builder.write(a, set_data_request("/x", "2"));
        builder.assert_valid();
        builder.options.exact_reads = true;
        builder.assert_violates(ConsistencyProperty::WatchOnce);
    }
}
