//! Finds the users of sessions, including those that have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_server::events::EventKind;

use super::ClusterService;
use super::member::MemberRequest;

/// The users of each session, as `scheme:name`. The list is empty if the client did not authenticate.
type UsersBySession = BTreeMap<i64, Vec<String>>;

impl ClusterService {
    /// Asks all members for the users of `sessions`. A session that none of them remembers is omitted.
    pub(crate) async fn collect_session_users(
        self: &Arc<Self>,
        sessions: BTreeSet<i64>,
    ) -> UsersBySession {
        let request = MemberRequest::SessionUsers { sessions };
        let results = self.ask_all::<UsersBySession>(request).await.into_iter();
        merge(results.flat_map(|(_, users)| users.unwrap_or_default()))
    }

    pub(super) fn own_session_users(&self, sessions: &BTreeSet<i64>) -> UsersBySession {
        let events = self.context.events.select(|event| {
            let has_all_users = match event.kind {
                // A refused client has not proved that the session is its own.
                EventKind::Refused { .. } => false,
                EventKind::Disconnected(_) | EventKind::SessionClosed => event.client.is_some(),
                // Any other event may precede the authentication, or come from another member's client.
                _ => !event.users.is_empty(),
            };
            has_all_users && event.session.is_some_and(|id| sessions.contains(&id.0))
        });
        let recorded = events
            .into_iter()
            .map(|event| (event.session, event.users.into_vec()));
        let open = self.context.clients.table.open_connections();
        let open = open
            .iter()
            .map(|client| (client.session_id(), client.users()));
        let known = recorded
            .chain(open)
            .filter_map(|(session, users)| Some((session?.0, users)));
        merge(known.filter(|(session, _)| sessions.contains(session)))
    }
}

/// Keeps the last users of each session, preferring those of an authenticated connection.
fn merge(connections: impl Iterator<Item = (i64, Vec<String>)>) -> UsersBySession {
    let mut merged = UsersBySession::new();
    for (session, users) in connections {
        let known = merged.entry(session).or_default();
        if !users.is_empty() {
            *known = users;
        }
    }
    merged
}
