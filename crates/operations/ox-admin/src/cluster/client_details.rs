//! Shows what a few sessions own and watch, and what they have recently asked and been told.
//!
//! The result names paths regardless of ACLs, so it is only for the token and for superusers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use ox_proto::SessionId;
use ox_server::events::EventKind;
use ox_server::requests::{ConnectionReport, Ending};
use ox_server::service::wall_ms;
use ox_toolkit::client_ids::parse_session_id;
use serde::{Deserialize, Serialize};

use super::member::MemberRequest;
use super::session_activity::{ClientDetails, ConnectionDetails, Ephemerals, SessionActivity};
use super::watches::WatchedPaths;
use super::{ClusterService, EventQuery, Timeline, describe_missing};

/// The number of sessions that are shown for a client's address.
const MAX_SESSIONS: usize = 3;

/// The number of further sessions that are shown because their clients closed them after a failure.
const MAX_CLOSED_SESSIONS: usize = 2;

/// A session's current connection, and the one before it.
const MAX_CONNECTIONS: usize = 2;

/// The maximum number of ephemeral znodes, and of watches, that are listed for a session.
const MAX_LISTED_PATHS: usize = 10;

/// A member's response to [`MemberRequest::Requests`].
#[derive(Serialize, Deserialize)]
pub(super) struct MemberClients {
    connections: Vec<ConnectionDetails>,
    /// All matching sessions, including those without an entry in `connections`.
    sessions: BTreeSet<i64>,
    dropped_until_ms: Option<i64>,
    /// The same for the sessions that their clients have closed.
    closed_dropped_until_ms: Option<i64>,
}

impl ClusterService {
    /// Returns the timeline, with the details of the session or the client that `query` names.
    pub(crate) async fn collect_events_with_details(
        self: &Arc<Self>,
        query: EventQuery,
    ) -> Timeline {
        if query.session.is_none() && query.client.is_none() {
            return self.collect_events(query).await;
        }
        let (mut timeline, results) = tokio::join!(
            self.collect_events(query),
            self.ask_all::<MemberClients>(MemberRequest::Requests(query))
        );
        let mut details = ClientDetails::default();
        let mut matching = BTreeSet::new();
        let mut by_session = BTreeMap::<_, Vec<_>>::new();
        for (member, result) in results {
            let mut own = match result {
                Ok(own) => own,
                Err(error) => {
                    let reason = error.describe_missing_requests();
                    details.missing.push(describe_missing(member, reason));
                    continue;
                }
            };
            let record = timeline.records.iter().find(|own| own.member == member);
            let offset_ms = record.map_or(0, |record| record.clock_offset_ms);
            let dropped_ms = [own.dropped_until_ms, own.closed_dropped_until_ms]
                .map(|until| until.map(|ms| ms.saturating_sub(offset_ms)));
            if has_dropped_record(&timeline, member, dropped_ms, &own.connections) {
                let reason = "the older records of closed connections have been dropped";
                details.missing.push(describe_missing(member, reason));
            }
            matching.append(&mut own.sessions);
            for mut connection in own.connections {
                connection.report.align_clock(offset_ms);
                let report = &connection.report;
                if report.closed_ms.is_none_or(|ms| query.since_ms <= Some(ms)) {
                    let session = parse_session_id(&report.session).unwrap_or_default();
                    by_session.entry(session).or_default().push(connection);
                }
            }
        }
        // A disconnected session without a record can still own znodes.
        if let (Some(session), None) = (query.session.map(SessionId), query.client)
            && self.global_session_timeout(session).is_some()
        {
            by_session.entry(session).or_default();
        }
        let mut sessions = Vec::from_iter(by_session);
        sessions.sort_by_key(|(_, connections)| Reverse(connections.iter().map(rank).max()));
        let (closed, mut sessions): (Vec<_>, Vec<_>) =
            sessions.into_iter().partition(|(_, connections)| {
                let mut reports = connections.iter().map(|connection| &connection.report);
                reports.any(|report| report.is_session_closed)
            });
        sessions.truncate(MAX_SESSIONS);
        sessions.extend(closed.into_iter().take(MAX_CLOSED_SESSIONS));
        details.other_sessions = matching.len().saturating_sub(sessions.len());
        let describe = |(session, connections)| self.describe_activity(session, connections);
        details.sessions = sessions.into_iter().map(describe).collect();
        timeline.clients = Some(details);
        timeline
    }

    fn describe_activity(
        &self,
        session: SessionId,
        mut connections: Vec<ConnectionDetails>,
    ) -> SessionActivity {
        connections.sort_by_key(|connection| connection.report.since_ms);
        connections.drain(..connections.len().saturating_sub(MAX_CONNECTIONS));
        SessionActivity {
            session: session.to_string(),
            ephemerals: self.list_ephemerals(session),
            connections,
            causes: [],
        }
    }

    fn list_ephemerals(&self, session: SessionId) -> Option<Ephemerals> {
        if !self.context.status.lock().has_leader() {
            return None;
        }
        let database = self.context.storage.database.read();
        database.sessions.get(&session)?;
        let listed = database.tree.ephemeral_nodes(session);
        let mut paths = Vec::from_iter(listed.take(MAX_LISTED_PATHS).map(|node| node.path()));
        paths.sort_unstable();
        let total = database.tree.session_ephemeral_count(session);
        Some(Ephemerals { paths, total })
    }

    pub(super) async fn own_clients(&self, query: &EventQuery) -> MemberClients {
        let context = &*self.context;
        let mut sessions = BTreeSet::new();
        let mut is_match = |session: SessionId, address: SocketAddr| {
            let is_match = query.matches_connection(session, address);
            if is_match {
                sessions.insert(session.0);
            }
            is_match
        };
        let mut open = context.clients.table.open_connections();
        open.retain(|client| (client.session_id()).is_some_and(|id| is_match(id, client.address)));
        open.sort_by_cached_key(|client| {
            let (unanswered, last_failure) = client.request_trouble();
            Reverse((0 < unanswered, last_failure, client.established_ms))
        });
        open.truncate(MAX_SESSIONS);
        let closed = &context.clients.closed;
        let mut connections = Vec::new();
        for (ending, limit) in [
            (Ending::Disconnected, MAX_SESSIONS),
            (Ending::SessionClosed, MAX_CLOSED_SESSIONS),
        ] {
            let mut reported = BTreeSet::new();
            let reports = closed.select(context.clock, ending, |id, address| {
                let is_open = || open.iter().any(|client| client.session_id() == Some(id));
                is_match(id, address)
                    && (reported.len() < limit || is_open())
                    && reported.insert(id)
            });
            connections.extend(reports.into_iter().map(|report| (report, None)));
        }
        for client in open {
            if let Some(report) = client.report_requests(context.clock) {
                let database = context.storage.database.read();
                let watches = WatchedPaths::collect(&database.watches, client.id, MAX_LISTED_PATHS);
                connections.push((report, Some(watches)));
            }
            tokio::task::yield_now().await;
        }
        let with_member = |(report, watches)| ConnectionDetails {
            member: self.own_id(),
            observation: observe_backlog(&report, wall_ms()),
            report,
            watches,
        };
        MemberClients {
            connections: connections.into_iter().map(with_member).collect(),
            sessions,
            dropped_until_ms: closed.dropped_until_ms(Ending::Disconnected),
            closed_dropped_until_ms: closed.dropped_until_ms(Ending::SessionClosed),
        }
    }
}

/// Puts open connections first, then those that are waiting, then the latest failures.
fn rank(connection: &ConnectionDetails) -> impl Ord + use<> {
    let report = &connection.report;
    (
        report.closed_ms.is_none(),
        0 < report.unanswered,
        report.failures.last().map(|failure| failure.last_ms),
        report.closed_ms.unwrap_or(report.since_ms),
    )
}

/// Returns whether the timeline shows the end of a connection to `member` that is too old for its queue,
/// and that no later record of the session replaces.
fn has_dropped_record(
    timeline: &Timeline,
    member: Option<i64>,
    dropped_until_ms: [Option<i64>; 2],
    connections: &[ConnectionDetails],
) -> bool {
    let closed = (connections.iter()).filter(|connection| connection.report.closed_ms.is_some());
    let kept = Vec::from_iter(closed.map(|closed| parse_session_id(&closed.report.session).ok()));
    timeline.events.iter().any(|entry| {
        let ending = match entry.event.kind {
            EventKind::Disconnected(_) => Ending::Disconnected,
            EventKind::SessionClosed if entry.event.client.is_some() => Ending::SessionClosed,
            _ => return false,
        };
        entry.member == member
            && Some(entry.event.time_ms) <= dropped_until_ms[ending as usize]
            && !kept.contains(&entry.event.session)
    })
}

/// Says what is waiting on the server's side.
fn observe_backlog(report: &ConnectionReport, now_ms: i64) -> String {
    let mut waiting = Vec::new();
    if 0 < report.unanswered {
        let oldest = report.oldest_unanswered.as_ref().map(|oldest| {
            let waited_ms = report.closed_ms.unwrap_or(now_ms) - oldest.time_ms;
            let path = oldest.path.as_deref().unwrap_or("without a path");
            format!("{} {path}, for {waited_ms} ms", oldest.operation)
        });
        waiting.push(format!(
            "unanswered requests: {} (the oldest: {})",
            report.unanswered,
            oldest.as_deref().unwrap_or("part of a pipelined batch")
        ));
    }
    if 0 < report.unsent_bytes {
        waiting.push(format!("unsent output: {} bytes", report.unsent_bytes));
    }
    if report.closed_ms.is_none() && report.is_read_paused {
        waiting.push("the server has paused reading from this client".to_owned());
    }
    let waiting = waiting.join("; ");
    match (report.closed_ms, waiting.is_empty()) {
        (None, true) => "nothing is waiting on the server's side: it has sent a response to every \
                         request that it received, and every watch event"
            .to_owned(),
        (None, false) => waiting,
        (Some(_), true) => "at the close, the server had sent a response to every request that \
                            it had accepted"
            .to_owned(),
        (Some(_), false) => format!("at the close, {waiting}"),
    }
}
