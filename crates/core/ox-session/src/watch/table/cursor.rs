//! Lists the data watches in steps, between which they may change.
//!
//! Invariant: a watch that exists throughout is returned exactly once, because its path keeps its ID
//! while a cursor exists.

use std::ops::Range;
use std::sync::Arc;
use std::vec;

use super::PathId;
use crate::watch::{ClientId, WatchManager};

/// A position in the data watch table. The table does not shrink until this is dropped.
#[derive(Debug)]
pub struct WatchCursor {
    remaining: RemainingPaths,
    _pin: Arc<()>,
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
            _pin: Arc::clone(&self.data.cursors),
        }
    }

    /// Returns a cursor over the paths of a client's data watches, or `None` if it has none.
    pub fn client_data_watch_cursor(&self, client: ClientId) -> Option<WatchCursor> {
        let entries = self.data.clients.get(client.as_index())?.as_ref()?;
        let ids: Vec<_> = entries.iter().map(|entry| entry.path()).collect();
        (!ids.is_empty()).then(|| WatchCursor {
            remaining: RemainingPaths::OfClient(client, ids.into_iter()),
            _pin: Arc::clone(&self.data.cursors),
        })
    }

    /// Returns the cursor's next path that is still watched, with all of its clients.
    pub fn next_data_watch(&self, cursor: &mut WatchCursor) -> Option<(&str, &[ClientId])> {
        let table = &self.data;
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
            while let Some((path, clients)) = watches.next_data_watch(&mut cursor) {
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
