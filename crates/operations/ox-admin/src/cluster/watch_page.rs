//! Lists one page of a session's watches, on the member that its client is connected to.
//!
//! Invariant: ACLs are applied before the page is selected, so that no cursor or position reveals
//! a hidden path.

use ox_proto::{Id, SessionId, WatcherType, path};
use ox_replica::Database;
use ox_server::service::ServerContext;
use ox_session::{ClientId, WatchCursor, WatchManager};
use serde::{Deserialize, Serialize};

use super::ClusterService;
use super::watches::{PATH_PREFIX_BYTES, WatchedPaths, watch_kinds};
use crate::caller::{Caller, may_discover_path};
use crate::paging::{Cursor, PageBuilder, PagePosition};

/// The number of watches scanned per acquisition of the database lock.
const SCAN_BATCH_SIZE: usize = 1024;

/// A request for one page of a session's watches.
#[derive(Clone, Serialize, Deserialize)]
pub struct WatchQuery {
    session: i64,
    #[serde(default)]
    cursor: Cursor<String>,
    /// The scheme and ID of each identity to which ACLs apply, or `None` to list all paths.
    viewer: Option<Vec<(String, String)>>,
}

impl WatchQuery {
    pub(super) fn new(
        context: &ServerContext,
        caller: &Caller,
        session: SessionId,
        cursor: Cursor<String>,
    ) -> Self {
        let ids = caller.ids().iter();
        let ids = ids.map(|id| (id.scheme.clone(), id.id.clone()));
        Self {
            session: session.0,
            cursor,
            viewer: (!caller.bypasses_acls(context)).then(|| ids.collect()),
        }
    }
}

/// The response to a [`WatchQuery`].
#[derive(Serialize, Deserialize)]
pub(super) struct WatchResponse {
    /// The paths on the page. The totals include the hidden paths.
    #[serde(flatten)]
    pub(super) watched: WatchedPaths,
    /// Missing if the member runs Oxkeeper 0.8, which ignores the cursor and the viewer.
    pub(super) position: Option<PagePosition>,
}

/// A pass over one client's watches.
struct Scan<'a> {
    context: &'a ServerContext,
    client: ClientId,
    viewer: Option<Vec<Id>>,
    watched: WatchedPaths,
    page: PageBuilder<'a, String>,
}

impl ClusterService {
    pub(super) async fn own_watches(&self, query: WatchQuery) -> WatchResponse {
        let context = &*self.context;
        let database = &context.storage.database;
        let mut clients = context.clients.table.open_connections().into_iter();
        let session = Some(SessionId(query.session));
        let Some(client) = clients.find(|client| client.session_id() == session) else {
            return WatchResponse {
                watched: WatchedPaths::default(),
                position: Some(PagePosition::default()),
            };
        };
        let to_id = |(scheme, id)| Id { scheme, id };
        let mut scan = Scan {
            context,
            client: client.id,
            viewer: query.viewer.map(|ids| ids.into_iter().map(to_id).collect()),
            watched: WatchedPaths::default(),
            page: PageBuilder::new(&query.cursor),
        };
        let cursors = {
            let watches = &database.read().watches;
            let data = watches.client_data_watch_cursor(client.id);
            [data, watches.client_child_watch_cursor(client.id)]
        };
        for mut cursor in cursors.into_iter().flatten() {
            while scan.scan_batch(&mut cursor) {
                tokio::task::yield_now().await;
            }
        }
        let (paths, position) = scan.page.finish();
        let mut watched = scan.watched;
        watched.paths = paths.into_iter().map(|(path, ())| path).collect();
        let watches = &database.read().watches;
        let kinds = |path: &String| watch_kinds(watches, client.id, path);
        watched.kinds = watched.paths.iter().map(kinds).collect();
        WatchResponse {
            watched,
            position: Some(position),
        }
    }
}

impl Scan<'_> {
    /// Returns whether the cursor may have more watches.
    fn scan_batch(&mut self, cursor: &mut WatchCursor) -> bool {
        let database = self.context.storage.database.read();
        for _ in 0..SCAN_BATCH_SIZE {
            let Some((path, _)) = database.watches.next_watch(cursor) else {
                return false;
            };
            // A path can be in both tables.
            if !cursor.is_in_child_table() || !has_data_watch(&database.watches, self.client, path)
            {
                self.add(&database, path);
            }
        }
        true
    }

    fn add(&mut self, database: &Database, path: &str) {
        self.watched.total += 1;
        self.watched.bytes += PATH_PREFIX_BYTES + path.len();
        let is_visible = self.viewer.as_ref().is_none_or(|ids| {
            may_discover_path(self.context, ids, &database.tree, path::ROOT_PATH, path)
        });
        if is_visible {
            self.page.offer(path, || ());
        }
    }
}

fn has_data_watch(watches: &WatchManager, client: ClientId, path: &str) -> bool {
    let kinds = [
        WatcherType::Data,
        WatcherType::Persistent,
        WatcherType::PersistentRecursive,
    ];
    kinds
        .into_iter()
        .any(|kind| watches.contains(client, path, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::MemberRequest;

    #[test]
    fn messages_are_compatible_with_release_0_8() {
        let request = serde_json::from_str(r#"{"request": "watches", "session": 7}"#).unwrap();
        let MemberRequest::Watches(query) = request else {
            panic!("another request");
        };
        assert_eq!((query.cursor, query.viewer), (Cursor::First, None));

        let old = serde_json::to_string(&WatchedPaths::default()).unwrap();
        let mut response: WatchResponse = serde_json::from_str(&old).unwrap();
        assert_eq!(response.position, None);
        response.position = Some(PagePosition::default());
        let new = serde_json::to_string(&response).unwrap();
        serde_json::from_str::<WatchedPaths>(&new).unwrap();
    }
}
