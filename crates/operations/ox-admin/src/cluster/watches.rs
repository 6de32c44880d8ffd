//! Lists the watches of one connection, in bounded time.

use std::collections::{BTreeSet, HashSet};

use ox_proto::WatcherType;
use ox_session::{ClientId, WatchManager};
use serde::{Deserialize, Serialize};

/// The maximum number of watches that are read under the database lock.
const MAX_EXAMINED_WATCHES: usize = 20_000;

/// The maximum total size of the listed paths.
const MAX_LISTED_BYTES: usize = 1 << 20;

/// The size of a path's length in a setWatches request.
pub(super) const PATH_PREFIX_BYTES: usize = 4;

/// The paths whose data or children a session watches.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct WatchedPaths {
    pub paths: BTreeSet<String>,
    /// The kinds of watch on each of `paths`.
    pub kinds: Vec<Vec<String>>,
    /// The number of watched paths, which may exceed the number listed.
    pub total: usize,
    /// The size of all watched paths, as a client sends them when it reconnects.
    pub bytes: usize,
    /// Whether `total` and `bytes` are extrapolated from a sample.
    pub is_estimate: bool,
}

impl WatchedPaths {
    /// Lists at most `limit` of a connection's watched paths.
    pub(super) fn collect(watches: &WatchManager, client: ClientId, limit: usize) -> Self {
        let data = watches.data_watches_by_client();
        let data = data.filter(|(id, _)| *id == client).flat_map(|own| own.1);
        let child = watches.child_watches_by_client();
        let child = child.filter(|(id, _)| *id == client).flat_map(|own| own.1);
        // A persistent watch is in both tables.
        let examined: HashSet<&str> = data.chain(child).take(MAX_EXAMINED_WATCHES).collect();
        let count = watches.client_watch_count(client);
        let scale = |value: usize| {
            value.saturating_mul(count.max(MAX_EXAMINED_WATCHES)) / MAX_EXAMINED_WATCHES
        };
        let bytes = examined.iter().map(|path| PATH_PREFIX_BYTES + path.len());
        let mut listed_bytes = 0;
        let listed = examined.iter().take(limit).take_while(|path| {
            listed_bytes += path.len();
            listed_bytes <= MAX_LISTED_BYTES
        });
        let paths: BTreeSet<_> = listed.map(|path| (*path).to_owned()).collect();
        Self {
            kinds: Vec::from_iter(paths.iter().map(|path| watch_kinds(watches, client, path))),
            paths,
            total: scale(examined.len()),
            bytes: scale(bytes.sum()),
            is_estimate: MAX_EXAMINED_WATCHES < count,
        }
    }
}

/// Names the kinds of watch that a client has on exactly this path.
pub(crate) fn watch_kinds(watches: &WatchManager, client: ClientId, path: &str) -> Vec<String> {
    name_kinds(watches, client, path, |_| true)
}

/// Like [`watch_kinds`], for the kinds that `is_wanted` accepts.
pub(super) fn name_kinds(
    watches: &WatchManager,
    client: ClientId,
    path: &str,
    is_wanted: impl Fn(WatcherType) -> bool,
) -> Vec<String> {
    let kinds = [
        (WatcherType::Data, "one-time data"),
        (WatcherType::Children, "one-time children"),
        (WatcherType::Persistent, "persistent"),
        (WatcherType::PersistentRecursive, "persistent recursive"),
    ];
    let set = (kinds.into_iter())
        .filter(|(kind, _)| is_wanted(*kind) && watches.contains(client, path, *kind));
    set.map(|(_, name)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use ox_session::WatchKind;

    use super::*;

    #[test]
    fn size_is_exact_for_few_watches_and_extrapolated_for_many() {
        let (mut watches, client) = (WatchManager::new(0), ClientId(1));
        watches.add_watch(ClientId(0), "/other", WatchKind::Data);
        watches.add_watch(client, "/000000", WatchKind::Persistent);
        let few = WatchedPaths::collect(&watches, client, 5);
        assert_eq!((few.total, few.bytes, few.is_estimate), (1, 11, false));
        assert_eq!(few.kinds, [["persistent"]]);
        for number in 1..49_999 {
            watches.add_watch(client, &format!("/{number:06}"), WatchKind::Data);
        }
        let many = WatchedPaths::collect(&watches, client, 5);
        assert_eq!((many.total, many.bytes), (50_000, 550_000));
        assert!(many.is_estimate && many.paths.len() == 5);
    }
}
