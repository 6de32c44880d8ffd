//! The state of a server without a leader, and the connect requests that wait for one.
//!
//! Invariant: a connect request waits at most [`LEADER_WAIT_MS`]; by then it has been processed or its
//! connection is closed. Apache ZooKeeper closes it immediately; see decision 0028. Source for
//! read-only mode: `QuorumPeer.java`; quorum.md 12.1.

use std::collections::VecDeque;

use ox_proto::time::{MonotonicMs, earlier};
use ox_session::ClientId;

use crate::event_context::EventContext;
use crate::input::CloseReason;
use crate::output::events::Refusal;
use crate::roles::hold::ConnectionHold;
use crate::settings::CoreSettings;

/// The maximum time that a connect request waits for a leader, in milliseconds. An election among
/// connected servers finishes within this time, even with `finalizeWait` (200 ms). A longer wait
/// would delay the clients of a partitioned server in failing over to another server.
const LEADER_WAIT_MS: i64 = 500;

/// How long an election must last before read-only mode starts, in milliseconds. If `tickTime` is
/// longer than this delay, it is used instead.
const READ_ONLY_DELAY_MS: i64 = 2000;

/// The state of a server that has no leader and is not serving clients.
#[derive(Debug, Default)]
pub(crate) struct LeaderlessRole {
    /// The start of the current election.
    electing_since: Option<MonotonicMs>,
    /// The clients that are waiting for a leader, with their deadlines, in deadline order. Entries
    /// may be stale, and a reused client ID may appear twice.
    waiting: VecDeque<(MonotonicMs, ClientId)>,
    /// The connections with a session that are kept for the next leader, if any.
    pub(crate) hold: Option<ConnectionHold>,
}

impl LeaderlessRole {
    /// Queues a client's connect request until there is a leader.
    pub(crate) fn queue_connect_request(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
    ) {
        let until = context.now.monotonic_ms.saturating_add(LEADER_WAIT_MS);
        self.waiting.push_back((until, client));
        context.clients.get(client).waits_until = Some(until);
    }

    /// Returns the clients that are still waiting for a leader, so that the server can admit them
    /// in its new role.
    pub(crate) fn into_waiting_clients(self, context: &mut EventContext<'_>) -> Vec<ClientId> {
        let waiting = self.waiting.into_iter().map(|(_, client)| client);
        let still_waits = |client: &ClientId| {
            let state = context.clients.find_client(*client);
            state.is_some_and(|state| state.waits_until.take().is_some())
        };
        waiting.filter(still_waits).collect()
    }

    /// Closes the connections that have timed out while waiting for a leader.
    pub(crate) fn close_timed_out_connections(&mut self, context: &mut EventContext<'_>) {
        let now = context.now.monotonic_ms;
        while let Some((_, client)) = self.waiting.pop_front_if(|(until, _)| *until <= now) {
            if let Some(state) = context.clients.find_client(client)
                && state.waits_until.take_if(|until| *until <= now).is_some()
            {
                let session = state.request.as_ref().map(|request| request.session_id);
                context.refuse_connection(client, session.unwrap_or_default(), Refusal::NoLeader);
            }
        }
    }

    /// Closes the held connections, if there are any.
    pub(crate) fn abandon_hold(&mut self, context: &mut EventContext<'_>, reason: CloseReason) {
        if let Some(hold) = self.hold.take() {
            hold.abandon(context, reason);
        }
    }

    /// Closes the held connections if they have waited too long or buffered too much.
    pub(crate) fn enforce_hold_limits(&mut self, context: &mut EventContext<'_>) {
        if let Some(reason) = (self.hold.as_mut()).and_then(|hold| hold.check_limits(context)) {
            self.abandon_hold(context, reason);
        }
    }

    /// Records when the current election started.
    pub(crate) fn track_election(&mut self, context: &EventContext<'_>) {
        if context.peer.is_electing() && context.peer.may_serve_reads() {
            self.electing_since.get_or_insert(context.now.monotonic_ms);
        } else {
            self.electing_since = None;
        }
    }

    /// Returns the time at which read-only mode starts if there is still no leader.
    pub(crate) fn read_only_deadline(&self, settings: &CoreSettings) -> Option<MonotonicMs> {
        let since = self.electing_since.filter(|_| settings.read_only)?;
        Some(since.saturating_add(READ_ONLY_DELAY_MS.max(settings.tick_ms)))
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self, settings: &CoreSettings) -> Option<MonotonicMs> {
        let first = self.waiting.front().map(|(until, _)| *until);
        let hold = self.hold.as_ref().map(ConnectionHold::poll_timeout);
        earlier(earlier(first, hold), self.read_only_deadline(settings))
    }
}
