//! Checks the watch tables against client-protocol.md 7.2 to 7.6, and against a reference model of
//! Apache ZooKeeper's two maps.

use std::collections::{BTreeMap, BTreeSet};

use ox_proto::{
    EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted},
    path,
};
use proptest::prelude::*;

use super::{WatchTrigger::*, *};

type DeliveredEvent = (ClientId, EventType, String, AclSource);

fn build_watches(initial_watches: &[(u32, &str, WatchKind)]) -> WatchManager {
    let mut watches = WatchManager::new(7);
    for &(client, path, kind) in initial_watches {
        watches.add_watch(ClientId(client), path, kind);
    }
    watches
}

fn fire_and_collect_events(
    watches: &mut WatchManager,
    trigger: WatchTrigger,
    path: &str,
) -> Vec<DeliveredEvent> {
    let mut events = Vec::new();
    watches.fire_watches(trigger, path, &mut |client, event, path, acl| {
        events.push((client, event, path.to_owned(), acl));
    });
    events
}

/// Registers the watches, fires the triggers in order, and asserts that the delivered events equal
/// `expected`.
#[track_caller]
fn assert_fired_events(
    initial_watches: &[(u32, &str, WatchKind)],
    triggers: &[(WatchTrigger, &str)],
    expected: &[(u32, EventType, &str)],
) {
    let mut watches = build_watches(initial_watches);
    let fired = triggers
        .iter()
        .flat_map(|&(trigger, path)| fire_and_collect_events(&mut watches, trigger, path));
    let events: Vec<_> = fired
        .map(|(client, event, path, _)| (client.0, event, path))
        .collect();
    let expected: Vec<_> = expected
        .iter()
        .map(|&(c, e, p)| (c, e, p.to_owned()))
        .collect();
    assert_eq!(events, expected);
}

use WatchKind::{Child, Data, Persistent, PersistentRecursive as Recursive};

#[test]
fn each_client_of_a_path_is_listed_once() {
    let set = [
        (1, "/a", Data),
        (1, "/a", Child),
        (2, "/a", Child),
        (3, "/", Data),
    ];
    let watches = build_watches(&set);
    let of_path = |path| {
        watches
            .clients_watching(path)
            .map(|client| client.0)
            .collect::<Vec<_>>()
    };
    assert_eq!(of_path("/a"), [1, 2]);
    assert!(of_path("/b").is_empty());
}

#[test]
fn create_fires_node_watches_before_parent_watches() {
    assert_fired_events(
        &[(1, "/", Child), (1, "/a", Data)],
        &[(Created, "/a")],
        &[(1, NodeCreated, "/a"), (1, NodeChildrenChanged, "/")],
    );
}

#[test]
fn delete_fires_data_then_child_then_parent_watches() {
    assert_fired_events(
        &[
            (1, "/a/b", Child),
            (2, "/a/b", Data),
            (1, "/a", Child),
            (2, "/a", Child),
        ],
        &[(Deleted, "/a/b")],
        &[
            (2, NodeDeleted, "/a/b"),
            (1, NodeDeleted, "/a/b"),
            (1, NodeChildrenChanged, "/a"),
            (2, NodeChildrenChanged, "/a"),
        ],
    );
}

#[test]
fn delete_notifies_once_and_consumes_both_watches() {
    assert_fired_events(
        &[(1, "/a", Data), (1, "/a", Child)],
        &[(Deleted, "/a"), (Deleted, "/a"), (Created, "/a/b")],
        &[(1, NodeDeleted, "/a")],
    );
}

#[test]
fn set_data_fires_only_data_watches() {
    assert_fired_events(
        &[
            (1, "/a", Child),
            (2, "/a", Data),
            (3, "/", Data),
            (4, "/", Child),
            (5, "/a/b", Data),
        ],
        &[(DataChanged, "/a")],
        &[(2, NodeDataChanged, "/a")],
    );
}

#[test]
fn set_data_on_the_root_fires_its_watch() {
    assert_fired_events(
        &[(1, "/", Data), (2, "/", Recursive)],
        &[(DataChanged, "/")],
        &[(2, NodeDataChanged, "/"), (1, NodeDataChanged, "/")],
    );
}

#[test]
fn standard_watch_fires_once_until_set_again() {
    assert_fired_events(
        &[(1, "/a", Data), (1, "/", Child), (1, "/a", Data)],
        &[
            (Created, "/a"),
            (Deleted, "/a"),
            (Created, "/a"),
            (DataChanged, "/a"),
        ],
        &[(1, NodeCreated, "/a"), (1, NodeChildrenChanged, "/")],
    );
}

#[test]
fn multi_operations_fire_in_order() {
    assert_fired_events(
        &[
            (1, "/m1", Data),
            (1, "/", Child),
            (1, "/m2", Data),
            (1, "/a", Data),
        ],
        &[(Created, "/m1"), (Created, "/m2"), (DataChanged, "/a")],
        &[
            (1, NodeCreated, "/m1"),
            (1, NodeChildrenChanged, "/"),
            (1, NodeCreated, "/m2"),
            (1, NodeDataChanged, "/a"),
        ],
    );
}

#[test]
fn session_close_fires_parent_watch_on_first_ephemeral_delete() {
    assert_fired_events(
        &[
            (1, "/e1", Data),
            (1, "/e2", Data),
            (1, "/e3", Data),
            (1, "/", Child),
        ],
        &[(Deleted, "/e1"), (Deleted, "/e2"), (Deleted, "/e3")],
        &[
            (1, NodeDeleted, "/e1"),
            (1, NodeChildrenChanged, "/"),
            (1, NodeDeleted, "/e2"),
            (1, NodeDeleted, "/e3"),
        ],
    );
}

#[test]
fn persistent_watch_gets_all_events_and_survives_deletion() {
    assert_fired_events(
        &[(1, "/a", Persistent)],
        &[
            (Created, "/a"),
            (DataChanged, "/a"),
            (DataChanged, "/a"),
            (Created, "/a/b"),
            (DataChanged, "/a/b"),
            (Deleted, "/a/b"),
            (Deleted, "/a"),
            (Created, "/a"),
        ],
        &[
            (1, NodeCreated, "/a"),
            (1, NodeDataChanged, "/a"),
            (1, NodeDataChanged, "/a"),
            (1, NodeChildrenChanged, "/a"),
            (1, NodeChildrenChanged, "/a"),
            (1, NodeDeleted, "/a"),
            (1, NodeCreated, "/a"),
        ],
    );
}

#[test]
fn recursive_watch_covers_descendants_without_child_events() {
    assert_fired_events(
        &[(1, "/a", Recursive)],
        &[
            (Created, "/a"),
            (Created, "/a/b"),
            (Created, "/a/b/c"),
            (DataChanged, "/a/b/c"),
            (Deleted, "/a/b/c"),
            (Created, "/ab"),
            (DataChanged, "/"),
        ],
        &[
            (1, NodeCreated, "/a"),
            (1, NodeCreated, "/a/b"),
            (1, NodeCreated, "/a/b/c"),
            (1, NodeDataChanged, "/a/b/c"),
            (1, NodeDeleted, "/a/b/c"),
        ],
    );
}

#[test]
fn overlapping_watches_notify_a_client_once() {
    assert_fired_events(
        &[
            (1, "/", Recursive),
            (1, "/a", Recursive),
            (1, "/a/b", Recursive),
            (1, "/a/b", Persistent),
            (1, "/a/b", Data),
            (2, "/", Recursive),
        ],
        &[(DataChanged, "/a/b"), (Deleted, "/a/b")],
        &[
            (1, NodeDataChanged, "/a/b"),
            (2, NodeDataChanged, "/a/b"),
            (1, NodeDeleted, "/a/b"),
            (2, NodeDeleted, "/a/b"),
        ],
    );
}

#[test]
fn delete_seen_by_a_recursive_watch_is_not_repeated_for_the_child_watch() {
    assert_fired_events(
        &[(1, "/", Recursive), (1, "/a", Child)],
        &[(Deleted, "/a"), (Created, "/a/b")],
        &[(1, NodeDeleted, "/a"), (1, NodeCreated, "/a/b")],
    );
}

#[test]
fn firing_a_standard_watch_keeps_other_modes() {
    for (kind, which) in [
        (Persistent, WatcherType::Persistent),
        (Recursive, WatcherType::PersistentRecursive),
    ] {
        let mut watches = build_watches(&[(1, "/a", kind), (1, "/a", Data)]);
        fire_and_collect_events(&mut watches, DataChanged, "/a");
        assert!(
            !watches.contains(ClientId(1), "/a", WatcherType::Data),
            "{kind:?}"
        );
        assert!(watches.contains(ClientId(1), "/a", which), "{kind:?}");
        assert_eq!(
            fire_and_collect_events(&mut watches, DataChanged, "/a").len(),
            1,
            "{kind:?}"
        );
    }
}

#[test]
fn child_events_use_the_parent_acl() {
    let mut watches = build_watches(&[
        (1, "/a", Persistent),
        (2, "/a", Child),
        (1, "/", Persistent),
    ]);
    let mut acls = |trigger| -> Vec<(EventType, AclSource)> {
        fire_and_collect_events(&mut watches, trigger, "/a")
            .into_iter()
            .map(|(_, event, _, acl)| (event, acl))
            .collect()
    };
    let children = (NodeChildrenChanged, AclSource::Parent);
    assert_eq!(acls(Created), [(NodeCreated, AclSource::Node), children]);
    assert_eq!(acls(DataChanged), [(NodeDataChanged, AclSource::Node)]);
    let deleted = (NodeDeleted, AclSource::Node);
    assert_eq!(acls(Deleted), [deleted, deleted, children]);
}

/// Checks which watches each watcher type matches. Also checks which watch modes remain after
/// removing that type from a path that is watched in every mode.
#[test]
fn each_watcher_type_finds_and_removes_its_own_modes() {
    use WatcherType as Type;
    let client = ClientId(3);
    let kinds = [Data, Child, Persistent, Recursive];
    let types = [
        (Type::Data, &kinds[..1]),
        (Type::Children, &kinds[1..2]),
        (Type::Persistent, &kinds[2..3]),
        (Type::PersistentRecursive, &kinds[3..]),
        (Type::Any, &kinds[..]),
    ];
    for (which, found_by) in types {
        for kind in kinds {
            let mut one = build_watches(&[(3, "/a", kind)]);
            let found = found_by.contains(&kind);
            assert_eq!(
                one.contains(client, "/a", which),
                found,
                "{which:?} {kind:?}"
            );
            assert_eq!(one.remove(client, "/a", which), found, "{which:?} {kind:?}");
            assert_eq!(one.is_empty(), found, "{which:?} {kind:?}");
        }
        let mut all = build_watches(&kinds.map(|kind| (3, "/a", kind)));
        assert!(all.remove(client, "/a", which));
        assert!(!all.remove(client, "/a", which));
        for (other, _) in types {
            let left = which != Type::Any && other != which;
            assert_eq!(
                all.contains(client, "/a", other),
                left,
                "{which:?} {other:?}"
            );
        }
    }
}

#[test]
fn only_the_exact_path_and_client_match() {
    let mut watches = build_watches(&[(1, "/a", Recursive), (2, "/b", Data)]);
    for (client, path) in [
        (1, "/"),
        (1, "/a/b"),
        (1, "/b"),
        (2, "/a"),
        (9, "/a"),
        (1, ""),
    ] {
        assert!(
            !watches.contains(ClientId(client), path, WatcherType::Any),
            "{client} {path}"
        );
        assert!(
            !watches.remove(ClientId(client), path, WatcherType::Any),
            "{client} {path}"
        );
    }
}

#[test]
fn removing_a_client_clears_its_watches_and_frees_its_slot() {
    let mut watches =
        build_watches(&[(1, "/a", Recursive), (1, "/", Child), (1, "/a", Persistent)]);
    watches.remove_client(ClientId(1));
    watches.remove_client(ClientId(8));
    assert!(watches.is_empty());
    assert_eq!(watches.data_watches_by_client().count(), 0);
    assert_eq!(fire_and_collect_events(&mut watches, Created, "/a"), []);
    watches.add_watch(ClientId(1), "/a", Data);
    assert_eq!(
        fire_and_collect_events(&mut watches, Deleted, "/a").len(),
        1
    );
}

#[test]
fn child_watches_are_in_the_total_count_but_not_in_reports() {
    let mut watches = build_watches(&[
        (1, "/a", Persistent),
        (1, "/a", Data),
        (2, "/a", Recursive),
        (2, "/b", Data),
        (3, "/b", Child),
        (4, "/c", Data),
    ]);
    fire_and_collect_events(&mut watches, DataChanged, "/c");
    assert_eq!(watches.watch_count(), 5);
    // The watch of client 4 has fired, and client 3 has none in the data table.
    assert_eq!(
        watches.data_watch_counts(),
        WatchCounts {
            clients: 2,
            paths: 2,
            watches: 3
        }
    );
    let by_path: BTreeMap<_, BTreeSet<_>> = watches
        .data_watches_by_path()
        .map(|(path, clients)| (path, clients.iter().map(|c| c.0).collect()))
        .collect();
    assert_eq!(
        by_path,
        BTreeMap::from([("/a", BTreeSet::from([1, 2])), ("/b", BTreeSet::from([2]))])
    );
    let by_client: BTreeMap<_, BTreeSet<_>> = watches
        .data_watches_by_client()
        .map(|(client, paths)| (client.0, paths.collect()))
        .collect();
    let expected = [
        (1, BTreeSet::from(["/a"])),
        (2, BTreeSet::from(["/a", "/b"])),
    ];
    assert_eq!(by_client, BTreeMap::from(expected));
}

/// The addWatch request accepts any string, including strings that are not valid znode paths.
#[test]
fn any_string_can_be_watched() {
    let mut watches = build_watches(&[(1, "", Recursive), (1, "a//", Persistent)]);
    assert_eq!(fire_and_collect_events(&mut watches, Created, "/a"), []);
    assert!(watches.remove(ClientId(1), "", WatcherType::Any));
    assert!(watches.remove(ClientId(1), "a//", WatcherType::Any));
    assert!(watches.is_empty());
}

/// A reference model of Apache ZooKeeper's two watch maps.
#[derive(Default)]
struct WatchModel {
    data: BTreeMap<(String, u32), BTreeSet<ModelWatchMode>>,
    child: BTreeMap<(String, u32), BTreeSet<ModelWatchMode>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ModelWatchMode {
    Standard,
    Persistent,
    Recursive,
}

impl WatchModel {
    fn add_watch(&mut self, client: u32, path: &str, kind: WatchKind) {
        let key = (path.to_owned(), client);
        let (data, child) = match kind {
            Data => (Some(ModelWatchMode::Standard), None),
            Child => (None, Some(ModelWatchMode::Standard)),
            Persistent => (
                Some(ModelWatchMode::Persistent),
                Some(ModelWatchMode::Persistent),
            ),
            Recursive => (Some(ModelWatchMode::Recursive), None),
        };
        for (table, mode) in [(&mut self.data, data), (&mut self.child, child)] {
            if let Some(mode) = mode {
                table.entry(key.clone()).or_default().insert(mode);
            }
        }
    }

    fn remove(&mut self, client: u32, path: &str, watcher_type: WatcherType) -> bool {
        let key = (path.to_owned(), client);
        let mut removed = false;
        for (is_data, table) in [(true, &mut self.data), (false, &mut self.child)] {
            let Some(modes) = table.get_mut(&key) else {
                continue;
            };
            let before = modes.len();
            modes.retain(|mode| match watcher_type {
                WatcherType::Children => is_data || *mode != ModelWatchMode::Standard,
                WatcherType::Data => !is_data || *mode != ModelWatchMode::Standard,
                WatcherType::Any => false,
                WatcherType::Persistent => *mode != ModelWatchMode::Persistent,
                WatcherType::PersistentRecursive => *mode != ModelWatchMode::Recursive,
            });
            removed |= modes.len() < before;
            table.retain(|_, modes| !modes.is_empty());
        }
        removed
    }

    fn remove_client(&mut self, removed_client: u32) {
        self.data.retain(|(_, client), _| *client != removed_client);
        self.child
            .retain(|(_, client), _| *client != removed_client);
    }

    /// Fires the matching watches in the model, and returns the set of clients notified of each
    /// event, in order.
    fn fire_watches(
        &mut self,
        trigger: WatchTrigger,
        path: &str,
    ) -> Vec<(EventType, String, BTreeSet<u32>)> {
        let parent = path::parent_path(path);
        let none = BTreeSet::new();
        let mut steps = Vec::new();
        let mut step = |table: &mut _, event, path: &str, skip: &BTreeSet<u32>| {
            let mut clients = Self::trigger_table_watches(table, path);
            clients.retain(|client| !skip.contains(client));
            steps.push((event, path.to_owned(), clients.clone()));
            clients
        };
        match trigger {
            DataChanged => {
                step(&mut self.data, NodeDataChanged, path, &none);
            }
            Created => {
                step(&mut self.data, NodeCreated, path, &none);
                step(&mut self.child, NodeChildrenChanged, parent, &none);
            }
            Deleted => {
                let notified = step(&mut self.data, NodeDeleted, path, &none);
                step(&mut self.child, NodeDeleted, path, &notified);
                step(&mut self.child, NodeChildrenChanged, parent, &none);
            }
        }
        steps
    }

    fn trigger_table_watches(
        table: &mut BTreeMap<(String, u32), BTreeSet<ModelWatchMode>>,
        path: &str,
    ) -> BTreeSet<u32> {
        let mut clients = BTreeSet::new();
        for ((watched, client), modes) in &mut *table {
            let above = watched == "/" || path.starts_with(&format!("{watched}/"));
            if watched == path || above && modes.contains(&ModelWatchMode::Recursive) {
                clients.insert(*client);
            }
            if watched == path {
                modes.remove(&ModelWatchMode::Standard);
            }
        }
        table.retain(|_, modes| !modes.is_empty());
        clients
    }
}

#[derive(Clone, Debug)]
enum WatchOperation {
    Add(u32, &'static str, WatchKind),
    Remove(u32, &'static str, WatcherType),
    RemoveClient(u32),
    Fire(WatchTrigger, &'static str),
}

fn arbitrary_operation() -> impl Strategy<Value = WatchOperation> {
    let path = prop::sample::select(vec!["/", "/a", "/a/b", "/a/b/c", "/ab", "/b"]);
    let kind = prop::sample::select(vec![Data, Child, Persistent, Recursive]);
    let which = prop::sample::select(
        (1..=5)
            .filter_map(WatcherType::from_code)
            .collect::<Vec<_>>(),
    );
    let trigger = prop::sample::select(vec![Created, Deleted, DataChanged]);
    prop_oneof![
        8 => (0..6_u32, path.clone(), kind).prop_map(|(c, p, k)| WatchOperation::Add(c, p, k)),
        3 => (0..6_u32, path.clone(), which).prop_map(|(c, p, w)| WatchOperation::Remove(c, p, w)),
        1 => (0..6_u32).prop_map(WatchOperation::RemoveClient),
        5 => (trigger, path).prop_map(|(t, p)| WatchOperation::Fire(t, p)),
    ]
}

/// Fires a trigger and asserts that the watch table delivers the same events as the model. The
/// order of clients within each event is ignored.
fn assert_fired_events_match_model(
    watches: &mut WatchManager,
    model: &mut WatchModel,
    trigger: WatchTrigger,
    path: &str,
) {
    let mut events = fire_and_collect_events(watches, trigger, path).into_iter();
    for (event, path, clients) in model.fire_watches(trigger, path) {
        let acl = if event == NodeChildrenChanged {
            AclSource::Parent
        } else {
            AclSource::Node
        };
        let mut notified = BTreeSet::new();
        for (client, was, at, asked) in events.by_ref().take(clients.len()) {
            assert_eq!((was, &at, asked), (event, &path, acl));
            notified.insert(client.0);
        }
        assert_eq!(notified, clients, "{event:?} {path}");
    }
    assert_eq!(events.next(), None);
}

fn assert_contents_match_model(watches: &WatchManager, model: &WatchModel) {
    watches.assert_invariants();
    assert_eq!(watches.watch_count(), model.data.len() + model.child.len());
    let mut by_path = BTreeSet::new();
    for (path, clients) in watches.data_watches_by_path() {
        by_path.extend(clients.iter().map(|client| (path.to_owned(), client.0)));
    }
    let mut by_client = BTreeSet::new();
    let mut clients = BTreeSet::new();
    for (client, paths) in watches.data_watches_by_client() {
        clients.insert(client.0);
        by_client.extend(paths.map(|path| (path.to_owned(), client.0)));
    }
    let expected: BTreeSet<_> = model.data.keys().cloned().collect();
    let watching: BTreeSet<_> = expected.iter().map(|(_, client)| *client).collect();
    assert_eq!(
        (&by_path, &by_client, &clients),
        (&expected, &expected, &watching)
    );
    let paths = expected
        .iter()
        .map(|(path, _)| path)
        .collect::<BTreeSet<_>>()
        .len();
    let counts = WatchCounts {
        clients: watching.len(),
        paths,
        watches: expected.len(),
    };
    assert_eq!(watches.data_watch_counts(), counts);
}

proptest! {
    #[test]
    fn tables_match_the_reference_model(steps in prop::collection::vec(arbitrary_operation(), 1..80)) {
        let mut watches = WatchManager::new(1);
        let mut model = WatchModel::default();
        for step in steps {
            match step {
                WatchOperation::Add(client, path, kind) => {
                    watches.add_watch(ClientId(client), path, kind);
                    model.add_watch(client, path, kind);
                }
                WatchOperation::Remove(client, path, which) => {
                    let removed = model.remove(client, path, which);
                    prop_assert_eq!(watches.contains(ClientId(client), path, which), removed);
                    prop_assert_eq!(watches.remove(ClientId(client), path, which), removed);
                }
                WatchOperation::RemoveClient(client) => {
                    watches.remove_client(ClientId(client));
                    model.remove_client(client);
                }
                WatchOperation::Fire(trigger, path) => assert_fired_events_match_model(&mut watches, &mut model, trigger, path),
            }
            assert_contents_match_model(&watches, &model);
        }
    }
}

#[test]
fn watches_that_fire_are_counted_by_event() {
    let mut watches = build_watches(&[
        (1, "/a", Data),
        (2, "/a", Data),
        (3, "/a", Child),
        (1, "/", Persistent),
    ]);
    fire_and_collect_events(&mut watches, DataChanged, "/a");
    fire_and_collect_events(&mut watches, DataChanged, "/a");
    fire_and_collect_events(&mut watches, Created, "/b");
    fire_and_collect_events(&mut watches, Deleted, "/a");
    let fired = |changes, watches, each| FiredWatchStats {
        changes,
        watches,
        least: each,
        most: each,
    };
    let expected = FiredWatchStatsByEvent {
        created: FiredWatchStats::default(),
        deleted: fired(1, 1, 1),
        data_changed: fired(1, 2, 2),
        children_changed: fired(2, 2, 1),
    };
    assert_eq!(watches.take_fired_watch_stats(), expected);
    assert_eq!(
        watches.take_fired_watch_stats(),
        FiredWatchStatsByEvent::default()
    );
}

#[test]
fn partial_removal_keeps_the_tables_consistent_and_other_clients_intact() {
    let (mut watches, closed, other) = (WatchManager::new(1), ClientId(1), ClientId(2));
    let kinds = [Persistent, WatchKind::PersistentRecursive];
    for (n, kind) in (0..10).zip(kinds.into_iter().cycle()) {
        watches.add_watch(closed, &format!("/{n}"), kind);
        watches.add_watch(other, &format!("/{n}"), Data);
    }
    for remaining in [7, 2, 0] {
        watches.remove_some(closed, 4);
        watches.assert_invariants();
        assert_eq!(watches.client_watch_count(closed), remaining);
    }
    assert_eq!(watches.watch_count(), 10);
}
