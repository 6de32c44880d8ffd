//! Lists the watches of one table in steps, between which they may change.
//!
//! Invariant: a watch that exists throughout is returned exactly once, because its path keeps its ID
//! while a cursor exists.

use std::ops::Range;
use std::sync::Arc;
use std::vec;

use super::{PathId, WatchTable};
use crate::watch::{ClientId, WatchManager};

/// A position in the data or child watch table. The table does not shrink until this is dropped.
#[derive(Debug)]
pub struct WatchCursor {
    remaining: RemainingPaths,
    is_in_child_table: bool,
    _pin: Arc<()>,
}

impl WatchCursor {
    /// Returns whether this cursor lists child watches instead of data watches.
    pub fn is_in_child_table(&self) -> bool {
        self.is_in_child_table
    }
}

#[derive(Debug)]
enum RemainingPaths {
    All(Range<usize>),
    OfClient(ClientId, vec::IntoIter<PathId>),
}

impl WatchManager {
    /// Returns a cursor over all paths with data watches.
    pub fn data_watch_cursor(&self) -> WatchCursor {
        WatchCursor {
            remaining: RemainingPaths::All(0..self.data.paths.len()),
            is_in_child_table: false,
            _pin: Arc::clone(&self.data.cursors),
        }
    }

    /// Returns a cursor over the paths of a client's data watches, or `None` if it has none.
    pub fn client_data_watch_cursor(&self, client: ClientId) -> Option<WatchCursor> {
        self.client_watch_cursor(client, false)
    }

    /// Like [`Self::client_data_watch_cursor`], for the child watch table.
    pub fn client_child_watch_cursor(&self, client: ClientId) -> Option<WatchCursor> {
        self.client_watch_cursor(client, true)
    }

    fn select_table(&self, is_child_table: bool) -> &WatchTable {
        if is_child_table {
            &self.child
        } else {
            &self.data
        }
    }

    fn client_watch_cursor(
        &self,
        client: ClientId,
        is_in_child_table: bool,
    ) -> Option<WatchCursor> {
        let table = self.select_table(is_in_child_table);
        let entries = table.clients.get(client.as_index())?.as_ref()?;
        let ids: Vec<_> = entries.iter().map(|entry| entry.path()).collect();
        (!ids.is_empty()).then(|| WatchCursor {
            remaining: RemainingPaths::OfClient(client, ids.into_iter()),
            is_in_child_table,
            _pin: Arc::clone(&table.cursors),
        })
    }

    /// Returns the cursor's next path that is still watched, with all of its clients.
    pub fn next_watch(&self, cursor: &mut WatchCursor) -> Option<(&str, &[ClientId])> {
        let table = self.select_table(cursor.is_in_child_table);
        let index = match &mut cursor.remaining {
            RemainingPaths::All(indexes) => indexes.find(|&index| {
                let watched = table.paths.get(index);
                watched.is_some_and(|watched| !watched.clients.is_empty())
            })?,
            RemainingPaths::OfClient(client, ids) => ids
                .find(|&id| table.find_entry(*client, id).is_some())?
                .as_index(),
        };
        let watched = &table.paths[index];
        Some((&watched.path, &watched.clients))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::WatchKind;

    const STAYING: ClientId = ClientId(0);
    const LEAVING: ClientId = ClientId(1);

    #[test]
    fn lasting_watches_appear_once_although_most_others_are_removed() {
        for is_by_client in [false, true] {
            let mut watches = WatchManager::new(1);
            let mut expected = Vec::new();
            for n in 0..20_000 {
                let path = format!("/{n:05}");
                let client = if n % 10 == 0 { STAYING } else { LEAVING };
                watches.add_watch(client, &path, WatchKind::Data);
                expected.extend((client == STAYING).then_some(path));
            }
            let mut cursor = if is_by_client {
                watches.client_data_watch_cursor(STAYING).unwrap()
            } else {
                watches.data_watch_cursor()
            };
            let mut listed = Vec::new();
            while let Some((path, clients)) = watches.next_watch(&mut cursor) {
                listed.extend((clients == [STAYING]).then(|| path.to_owned()));
                if listed.len() == 100 {
                    watches.remove_client(LEAVING);
                }
            }
            listed.sort();
            assert_eq!(listed, expected);

            drop(cursor);
            watches.remove_client(STAYING);
            assert!(!watches.data.is_sparse());
            watches.assert_invariants();
        }
    }
}
