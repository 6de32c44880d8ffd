//! Watch registration and triggering, with the semantics of ZooKeeper 3.9.
//!
//! Two tables, one for data and one for children, map paths to clients. A client may watch a path
//! in several modes at once: one-shot, persistent, and persistent recursive. Recursive watches are
//! only in the data table, so they never produce child events. Watches belong to a connection and
//! are removed when it closes.
//!
//! Invariant: a client gets at most one event per change and path, however many of its watches
//! match. A matching one-shot watch is consumed even if another watch delivers the event. Source:
//! `WatchManager`, `WatcherMode`, `DataTree`; client-protocol.md 7.2 to 7.6.

mod modes;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use ox_proto::{EventType, WatcherType, path};

use self::{modes::WatchModes, table::WatchTable};

pub use table::WatchCursor;

/// Identifies a client connection in the watch tables. IDs must be small and dense, because they
/// are used as array indexes. An ID can be reused after [`WatchManager::remove_client`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u32);

impl ClientId {
    fn as_index(self) -> usize {
        self.0 as usize
    }
}

/// The type of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchKind {
    /// A one-shot watch on a znode's data and existence, set by getData and exists.
    Data,
    /// A one-shot watch on a znode's children, set by getChildren.
    Child,
    /// A persistent watch on data and children, set by addWatch.
    Persistent,
    /// A persistent watch on the data of a znode and all its descendants, set by addWatch.
    PersistentRecursive,
}

/// The znode change that triggers watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchTrigger {
    Created,
    Deleted,
    DataChanged,
}

/// The znode whose ACL determines whether a client receives an event (client-protocol.md 7.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclSource {
    /// The znode that the transaction changed.
    Node,
    Parent,
}

/// Counts of the data watches, as `wchs` reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchCounts {
    /// The number of clients that have at least one watch.
    pub clients: usize,
    pub paths: usize,
    /// The number of watches, counted as distinct (client, path) pairs.
    pub watches: usize,
}

/// Statistics for the watches fired with one event type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FiredWatchStats {
    /// The number of znode changes that fired at least one watch.
    pub changes: u64,
    /// The total number of watches fired.
    pub watches: u64,
    /// The minimum number of watches fired by one change.
    pub least: u64,
    /// The maximum number of watches fired by one change.
    pub most: u64,
}

impl FiredWatchStats {
    fn record_fired_watches(&mut self, watches: u64) {
        if watches > 0 {
            self.least = match self.changes {
                0 => watches,
                _ => self.least.min(watches),
            };
            self.changes += 1;
            self.watches += watches;
            self.most = self.most.max(watches);
        }
    }
}

/// Statistics for fired watches, by event type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FiredWatchStatsByEvent {
    pub created: FiredWatchStats,
    pub deleted: FiredWatchStats,
    pub data_changed: FiredWatchStats,
    pub children_changed: FiredWatchStats,
}

#[derive(Debug)]
pub struct WatchManager {
    data: WatchTable,
    child: WatchTable,
    notified: NotifiedClientSet,
    fired: FiredWatchStatsByEvent,
}

impl WatchManager {
    /// Creates empty watch tables. The random `hash_seed` prevents clients from forcing hash
    /// collisions.
    pub fn new(hash_seed: u64) -> Self {
        Self {
            data: WatchTable::new(hash_seed),
            child: WatchTable::new(hash_seed),
            notified: NotifiedClientSet::default(),
            fired: FiredWatchStatsByEvent::default(),
        }
    }

    /// Returns the statistics for watches fired since the last call, and resets them.
    pub fn take_fired_watch_stats(&mut self) -> FiredWatchStatsByEvent {
        std::mem::take(&mut self.fired)
    }

    /// Registers a watch for a client. Registering the same watch again has no effect.
    pub fn add_watch(&mut self, client: ClientId, path: &str, kind: WatchKind) {
        match kind {
            WatchKind::Data => self.data.add_watch(client, path, WatchModes::STANDARD),
            WatchKind::Child => self.child.add_watch(client, path, WatchModes::STANDARD),
            WatchKind::Persistent => {
                self.data.add_watch(client, path, WatchModes::PERSISTENT);
                self.child.add_watch(client, path, WatchModes::PERSISTENT);
            }
            WatchKind::PersistentRecursive => {
                self.data.add_watch(client, path, WatchModes::RECURSIVE)
            }
        }
    }

    /// Returns whether adding a watch would raise the client's share of [`Self::watch_count`] above
    /// `limit`.
    pub fn would_exceed(
        &self,
        limit: usize,
        client: ClientId,
        path: &str,
        kind: WatchKind,
    ) -> bool {
        let is_new =
            |table: &WatchTable| usize::from(table.watch_modes(client, path) == WatchModes::NONE);
        let added = match kind {
            WatchKind::Data | WatchKind::PersistentRecursive => is_new(&self.data),
            WatchKind::Child => is_new(&self.child),
            WatchKind::Persistent => is_new(&self.data) + is_new(&self.child),
        };
        added > 0 && self.client_watch_count(client) + added > limit
    }

    /// Returns the client's share of [`Self::watch_count`].
    pub fn client_watch_count(&self, client: ClientId) -> usize {
        self.data.client_watch_count(client) + self.child.client_watch_count(client)
    }

    /// Removes the client's watches of this type on exactly this path. Returns false if there were
    /// none.
    pub fn remove(&mut self, client: ClientId, path: &str, watcher_type: WatcherType) -> bool {
        let (data, child) = match watcher_type {
            WatcherType::Children => (WatchModes::NONE, WatchModes::STANDARD),
            WatcherType::Data => (WatchModes::STANDARD, WatchModes::NONE),
            WatcherType::Any => (WatchModes::ALL, WatchModes::ALL),
            WatcherType::Persistent => (WatchModes::PERSISTENT, WatchModes::PERSISTENT),
            WatcherType::PersistentRecursive => (WatchModes::RECURSIVE, WatchModes::NONE),
        };
        let in_data = self.data.remove(client, path, data);
        let in_child = self.child.remove(client, path, child);
        in_data || in_child
    }

    /// Returns whether the client has a watch of this type on exactly this path.
    pub fn contains(&self, client: ClientId, path: &str, watcher_type: WatcherType) -> bool {
        let data = || self.data.watch_modes(client, path);
        let child = || self.child.watch_modes(client, path);
        match watcher_type {
            WatcherType::Children => child().contains(WatchModes::STANDARD),
            WatcherType::Data => data().contains(WatchModes::STANDARD),
            WatcherType::Any => data() != WatchModes::NONE || child() != WatchModes::NONE,
            WatcherType::Persistent => data().contains(WatchModes::PERSISTENT),
            WatcherType::PersistentRecursive => data().contains(WatchModes::RECURSIVE),
        }
    }

    /// Asserts that the path and client indexes are consistent.
    pub fn assert_invariants(&self) {
        self.data.assert_invariants();
        self.child.assert_invariants();
    }

    /// Removes all watches of a closed connection.
    pub fn remove_client(&mut self, client: ClientId) {
        self.data.remove_client(client);
        self.child.remove_client(client);
    }

    /// Removes up to `max_paths` of a closed connection's watches from each table, ahead of
    /// [`Self::remove_client`].
    pub fn remove_some(&mut self, client: ClientId, max_paths: usize) {
        self.data.remove_some(client, max_paths);
        self.child.remove_some(client, max_paths);
    }

    /// Calls `deliver` for every watch event that this change triggers, in the same order as Apache
    /// ZooKeeper. The callback receives the client, the event type, the path, and the znode whose
    /// ACL applies. One-shot watches are removed whether or not the event is delivered.
    pub fn fire_watches(
        &mut self,
        trigger: WatchTrigger,
        path: &str,
        deliver: &mut dyn FnMut(ClientId, EventType, &str, AclSource),
    ) {
        match trigger {
            WatchTrigger::DataChanged => {
                let fired = self.fire_data_watches(EventType::NodeDataChanged, path, deliver);
                self.fired.data_changed.record_fired_watches(fired);
            }
            WatchTrigger::Created => {
                let fired = self.fire_data_watches(EventType::NodeCreated, path, deliver);
                self.fired.created.record_fired_watches(fired);
                self.fire_parent_watches(path, deliver);
            }
            WatchTrigger::Deleted => {
                let fired = self.fire_data_watches(EventType::NodeDeleted, path, deliver);
                self.fired.deleted.record_fired_watches(fired);
                // This is the same change, so clients notified through a data watch are not
                // notified again.
                let mut fired = 0;
                self.child
                    .fire_watches(path, &mut self.notified, &mut |client| {
                        fired += 1;
                        deliver(client, EventType::NodeDeleted, path, AclSource::Node);
                    });
                self.fired.deleted.record_fired_watches(fired);
                self.fire_parent_watches(path, deliver);
            }
        }
    }

    /// Like [`Self::fire_watches`], but fires only the watches for a change to the children of
    /// `path`.
    pub fn fire_child_watches(
        &mut self,
        path: &str,
        deliver: &mut dyn FnMut(ClientId, EventType, &str, AclSource),
    ) {
        let mut fired = 0;
        self.notified.clear();
        self.child
            .fire_watches(path, &mut self.notified, &mut |client| {
                fired += 1;
                deliver(
                    client,
                    EventType::NodeChildrenChanged,
                    path,
                    AclSource::Node,
                );
            });
        self.fired.children_changed.record_fired_watches(fired);
    }

    /// Returns all watched paths, sorted.
    pub fn watched_paths(&self) -> BTreeSet<String> {
        let tables = [&self.data, &self.child].into_iter();
        let paths =
            tables.flat_map(|table| table.watches_by_path().map(|(path, _)| path.to_owned()));
        paths.collect()
    }

    /// Fires the data watches and returns the number of clients notified.
    fn fire_data_watches(
        &mut self,
        event: EventType,
        path: &str,
        deliver: &mut dyn FnMut(ClientId, EventType, &str, AclSource),
    ) -> u64 {
        let mut fired = 0;
        self.notified.clear();
        self.data
            .fire_watches(path, &mut self.notified, &mut |client| {
                fired += 1;
                deliver(client, event, path, AclSource::Node);
            });
        fired
    }

    fn fire_parent_watches(
        &mut self,
        path: &str,
        deliver: &mut dyn FnMut(ClientId, EventType, &str, AclSource),
    ) {
        let parent = path::parent_path(path);
        let mut fired = 0;
        self.notified.clear();
        self.child
            .fire_watches(parent, &mut self.notified, &mut |client| {
                fired += 1;
                deliver(
                    client,
                    EventType::NodeChildrenChanged,
                    parent,
                    AclSource::Parent,
                );
            });
        self.fired.children_changed.record_fired_watches(fired);
    }

    pub fn is_empty(&self) -> bool {
        self.watch_count() == 0
    }

    /// Returns the number of (client, path) pairs in the data and child watch tables. A persistent
    /// watch is in both tables, so it counts twice.
    pub fn watch_count(&self) -> usize {
        self.data.watch_count() + self.child.watch_count()
    }

    /// Returns the number of clients, paths and watches in the data watch table.
    pub fn data_watch_counts(&self) -> WatchCounts {
        WatchCounts {
            clients: self.data.watches_by_client().count(),
            paths: self.data.path_count(),
            watches: self.data.watch_count(),
        }
    }

    /// Iterates over the paths in the data watch table, each with the clients that watch it, in
    /// unspecified order.
    pub fn data_watches_by_path(&self) -> impl Iterator<Item = (&str, &[ClientId])> {
        self.data.watches_by_path()
    }

    /// Like [`Self::data_watches_by_path`], for the child watch table.
    pub fn child_watches_by_path(&self) -> impl Iterator<Item = (&str, &[ClientId])> {
        self.child.watches_by_path()
    }

    /// Like [`Self::data_watches_by_client`], for the child watch table.
    pub fn child_watches_by_client(
        &self,
    ) -> impl Iterator<Item = (ClientId, impl Iterator<Item = &str>)> {
        self.child.watches_by_client()
    }

    /// Returns the clients that watch the data or children of exactly this path.
    pub fn clients_watching(&self, path: &str) -> impl Iterator<Item = ClientId> + use<'_> {
        let data = self.data.clients_watching(path);
        let child = self.child.clients_watching(path);
        let listed: BTreeSet<_> = data.iter().collect();
        let only_child = child.iter().filter(move |client| !listed.contains(client));
        data.iter().chain(only_child).copied()
    }

    /// Iterates over the clients in the data watch table, each with the paths that it watches. A
    /// client whose watches have all fired or been removed is omitted.
    pub fn data_watches_by_client(
        &self,
    ) -> impl Iterator<Item = (ClientId, impl Iterator<Item = &str>)> {
        self.data.watches_by_client()
    }
}

/// The set of clients that have already been notified of the current znode change. It can be
/// cleared in constant time.
#[derive(Debug, Default)]
struct NotifiedClientSet {
    trigger: u64,
    /// For each client, the sequence number of the last change that it was notified of.
    last: Vec<u64>,
}

impl NotifiedClientSet {
    fn clear(&mut self) {
        self.trigger += 1;
    }

    /// Adds a client to the set. Returns false if it was already present.
    fn insert(&mut self, client: ClientId) -> bool {
        if self.last.len() <= client.as_index() {
            self.last.resize(client.as_index() + 1, 0);
        }
        std::mem::replace(&mut self.last[client.as_index()], self.trigger) != self.trigger
    }
}
