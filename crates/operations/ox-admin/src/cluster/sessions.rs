//! Lists and closes sessions, whichever member their clients are connected to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_proto::SessionId;
use ox_toolkit::client_ids::{matches_client_address, parse_client_address, parse_session_id};
use serde::{Deserialize, Serialize};

use super::member::MemberRequest;
use super::watch_page::{WatchQuery, WatchResponse};
use super::watches::WatchedPaths;
use super::{ClusterService, KilledSession, MemberError, describe_missing};
use crate::caller::Caller;
use crate::paging::{Cursor, PageBuilder, PagePosition};

/// The maximum number of connections that a member reports.
const MAX_CONNECTIONS: usize = 50_000;

/// The maximum number of session IDs in a request. Above it, all connections are requested.
const MAX_REQUESTED_SESSIONS: usize = 1000;

/// A session and its client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionSummary {
    pub id: String,
    /// The client's address, unless it is disconnected or its member did not respond.
    pub address: Option<String>,
    /// The member that the client is connected to.
    pub member: Option<i64>,
    /// When the client connected, in Unix milliseconds.
    pub since: Option<i64>,
    pub timeout_ms: i32,
    pub ephemerals: usize,
    /// The users that the client has authenticated as, each as `scheme:name`.
    pub users: Vec<String>,
    /// The session's share of `zk_watch_count`, if its member reports that.
    pub watch_count: Option<usize>,
    /// When the client's certificate expires, in Unix milliseconds.
    pub certificate_expires_at_ms: Option<i64>,
}

/// A list of sessions, ordered by ID.
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionList {
    pub sessions: Vec<SessionSummary>,
    pub total: usize,
    /// The number of sessions that match the filter.
    pub matching: usize,
    /// The members whose clients are missing from the result, and why.
    pub missing: Vec<String>,
}

/// One page of a session's watches, or the reasons why they are unknown.
pub(crate) type SessionWatches = Result<(WatchedPaths, PagePosition), Vec<String>>;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Connection {
    session: i64,
    pub(super) member: Option<i64>,
    pub(super) address: String,
    since: i64,
    timeout_ms: i32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    users: Vec<String>,
    watch_count: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_expires_at_ms: Option<i64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct MemberConnections {
    connections: Vec<Connection>,
    total: usize,
}

/// The client connections of the ensemble.
#[derive(Default)]
pub(super) struct Connections {
    pub(super) by_session: BTreeMap<SessionId, Connection>,
    pub(super) missing: Vec<String>,
}

impl ClusterService {
    /// Lists one page of the sessions whose ID, address or user contains `filter`.
    /// A complete ID or address matches in any of its forms.
    pub(crate) async fn list_sessions(
        self: &Arc<Self>,
        filter: &str,
        cursor: &Cursor<SessionId>,
        limit: usize,
    ) -> (SessionList, PagePosition) {
        let Connections {
            by_session,
            missing,
        } = self.find_connections(None).await;
        let mut timeouts: BTreeMap<SessionId, i32> = {
            let database = self.context.storage.database.read();
            database
                .sessions
                .iter()
                .map(|(&id, &ms)| (id, ms))
                .collect()
        };
        for (&id, connection) in &by_session {
            timeouts.entry(id).or_insert(connection.timeout_ms);
        }
        let (wanted_id, wanted_address) = (parse_session_id(filter), parse_client_address(filter));
        let is_match = |connection: &Connection| {
            let addresses = wanted_address
                .ok()
                .zip(parse_client_address(&connection.address).ok());
            connection.address.contains(filter)
                || addresses
                    .is_some_and(|(wanted, address)| matches_client_address(wanted, address))
                || connection.users.iter().any(|user| user.contains(filter))
        };
        let mut page = PageBuilder::with_max_len(cursor, limit);
        for (id, &timeout_ms) in &timeouts {
            if wanted_id == Ok(*id)
                || id.to_string().contains(filter)
                || by_session.get(id).is_some_and(is_match)
            {
                page.offer(id, || timeout_ms);
            }
        }
        let (listed, position) = page.finish();
        let summarize = |(id, timeout_ms)| self.summarize(id, timeout_ms, by_session.get(&id));
        let list = SessionList {
            sessions: listed.into_iter().map(summarize).collect(),
            total: timeouts.len(),
            matching: position.total,
            missing,
        };
        (list, position)
    }

    /// Returns a session and one page of the watches whose paths `caller` may discover, or `None` if
    /// the session does not exist.
    pub(crate) async fn describe_session(
        self: &Arc<Self>,
        id: SessionId,
        caller: &Caller,
        cursor: Cursor<String>,
    ) -> Option<(SessionSummary, SessionWatches)> {
        let connections = self.find_connections(Some(&[id])).await;
        let connection = connections.by_session.get(&id);
        let timeout_ms = self.global_session_timeout(id);
        let timeout_ms = timeout_ms.or(connection.map(|it| it.timeout_ms))?;
        let watches = match connection {
            Some(connection) => {
                let query = WatchQuery::new(&self.context, caller, id, cursor);
                self.ask_for_watches(connection.member, query).await
            }
            // Watches end with their connection.
            None if connections.missing.is_empty() => Ok(Default::default()),
            None => Err(connections.missing),
        };
        Some((self.summarize(id, timeout_ms, connection), watches))
    }

    async fn ask_for_watches(&self, member: Option<i64>, query: WatchQuery) -> SessionWatches {
        let reason = match self.ask(member, &MemberRequest::Watches(query)).await {
            Ok(WatchResponse {
                watched,
                position: Some(position),
            }) => return Ok((watched, position)),
            Ok(_) => "runs an earlier release; open its own console".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(vec![describe_missing(member, reason)])
    }

    pub(super) async fn kill_session(
        self: &Arc<Self>,
        id: SessionId,
    ) -> Result<KilledSession, String> {
        let connections = self.find_connections(Some(&[id])).await;
        let connection = connections.by_session.get(&id);
        // Any member that serves clients can close a global session, but only its creator can close
        // a local one. The creator's ID is in the first byte of the session ID.
        let mut members = self.member_ids();
        let first = match connection {
            Some(connection) => Some(connection.member),
            None if self.global_session_timeout(id).is_some() => None,
            None => {
                let is_creator = |member: i64| member & 0xff == (id.0 >> 56) & 0xff;
                members
                    .iter()
                    .copied()
                    .find(|it| it.is_some_and(is_creator))
            }
        };
        members.sort_by_key(|member| Some(*member) != first);
        let mut failures = Vec::new();
        for member in members {
            let request = MemberRequest::CloseSession { session: id.0 };
            match self.ask(member, &request).await {
                Ok(true) => {
                    return Ok(KilledSession {
                        session: id.to_string(),
                        address: connection.map(|it| it.address.clone()),
                    });
                }
                Ok(false) => {
                    failures.insert(0, format!("session {id} does not exist"));
                    return Err(failures.join("; "));
                }
                Err(error) => failures.push(describe_missing(member, error)),
            }
        }
        Err(format!(
            "cannot close session {id}: {}",
            failures.join("; ")
        ))
    }

    /// Asks all members for the connections of the given sessions, or of all sessions.
    pub(super) async fn find_connections(
        self: &Arc<Self>,
        sessions: Option<&[SessionId]>,
    ) -> Connections {
        let sessions = sessions.filter(|ids| ids.len() <= MAX_REQUESTED_SESSIONS);
        let sessions = sessions.map(|ids| ids.iter().map(|id| id.0).collect());
        let results: Vec<(_, Result<MemberConnections, MemberError>)> =
            self.ask_all(MemberRequest::Connections { sessions }).await;
        let (mut all, mut missing) = (Vec::new(), Vec::new());
        for (member, result) in results {
            match result {
                Ok(MemberConnections { connections, total }) => {
                    if connections.len() < total {
                        let reason = format!("reported {} of {total} clients", connections.len());
                        missing.push(describe_missing(member, reason));
                    }
                    all.extend(connections);
                }
                Err(error) => missing.push(describe_missing(member, error)),
            }
        }
        // A session that has just moved may still have its old connection.
        all.sort_by_key(|connection| connection.since);
        let by_session = all.into_iter().map(|it| (SessionId(it.session), it));
        Connections {
            by_session: by_session.collect(),
            missing,
        }
    }

    pub(super) fn own_connections(&self, sessions: Option<Vec<i64>>) -> MemberConnections {
        let wanted = sessions.map(BTreeSet::from_iter);
        let clients = self.context.clients.table.open_connections();
        let watch_counts: Vec<_> = {
            let watches = &self.context.storage.database.read().watches;
            let ids = clients.iter().map(|client| client.id);
            ids.map(|id| watches.client_watch_count(id)).collect()
        };
        let mut matching = clients
            .iter()
            .zip(watch_counts)
            .filter_map(|(client, watches)| {
                let session = client.session_id()?.0;
                let is_wanted = wanted.as_ref().is_none_or(|ids| ids.contains(&session));
                is_wanted.then(|| Connection {
                    session,
                    member: self.own_id(),
                    address: client.address.to_string(),
                    since: client.established_ms,
                    timeout_ms: client.timeout_ms(),
                    users: client.users(),
                    watch_count: Some(watches),
                    certificate_expires_at_ms: client.certificate_expires_at_ms(),
                })
            });
        let connections: Vec<_> = matching.by_ref().take(MAX_CONNECTIONS).collect();
        MemberConnections {
            total: connections.len() + matching.count(),
            connections,
        }
    }

    pub(super) fn global_session_timeout(&self, id: SessionId) -> Option<i32> {
        let database = self.context.storage.database.read();
        database.sessions.get(&id).copied()
    }

    fn summarize(
        &self,
        id: SessionId,
        timeout_ms: i32,
        connection: Option<&Connection>,
    ) -> SessionSummary {
        let database = self.context.storage.database.read();
        SessionSummary {
            id: id.to_string(),
            address: connection.map(|it| it.address.clone()),
            member: connection.and_then(|it| it.member),
            since: connection.map(|it| it.since),
            timeout_ms,
            ephemerals: database.tree.session_ephemeral_count(id),
            users: connection.map(|it| it.users.clone()).unwrap_or_default(),
            watch_count: connection.and_then(|connection| connection.watch_count),
            certificate_expires_at_ms: connection
                .and_then(|connection| connection.certificate_expires_at_ms),
        }
    }
}
