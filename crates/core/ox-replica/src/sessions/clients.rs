//! The core's table of client connections and their sessions.
//!
//! Invariants: a session has at most one connection on this server; a connection stays in the table
//! until it has closed and has no requests in flight. Source: `ZooKeeperServer.java`;
//! client-protocol.md 2.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::time::MonotonicMs;
use ox_proto::{ConnectRequest, SessionId, Zxid};
use ox_session::{ClientId, first_session_id};
use ox_state::Database;

use crate::input::{CloseReason, CurrentTime};
use crate::sessions::client_queue::ClientQueue;
use crate::settings::CoreSettings;

/// The core's state for one client connection.
#[derive(Debug)]
pub(crate) struct ClientState {
    /// The connection's session, or `None` if no session has been established yet or the session no
    /// longer uses this connection.
    pub(crate) session: Option<SessionId>,
    /// The session that this connection has left, while its requests are still in flight.
    pub(crate) draining_session: Option<SessionId>,
    /// The negotiated session timeout in milliseconds.
    pub(crate) timeout_ms: i32,
    pub(crate) queue: ClientQueue,
    /// How far the responses have exceeded their estimates since there was last room for one.
    pub(crate) growth_without_room: usize,
    /// Whether the session is being created or revalidated.
    pub(crate) connecting: bool,
    /// The connection has closed, but still has writes in flight.
    pub(crate) is_closed: bool,
    /// The connect request, kept until the session is established.
    pub(crate) request: Option<ConnectRequest>,
    /// The time at which a pending connect request stops waiting for a leader to be elected, in
    /// milliseconds on the monotonic clock.
    pub(crate) waits_until: Option<MonotonicMs>,
    /// The latest activity. A leader does not update it.
    pub(crate) active_at: MonotonicMs,
    /// The transaction under which the connection is listed in [`ClientTable::moves`].
    pub(crate) awaited_txn: Option<Zxid>,
    /// Whether this connection has asked to upgrade its local session to a global one.
    pub(crate) was_upgraded: bool,
    /// Why the connection cannot be kept across a leader change, if it cannot.
    pub(crate) close_on_leader_change: Option<CloseReason>,
}

impl ClientState {
    /// Returns the session, unless the connection has closed.
    pub(crate) fn active_session(&self) -> Option<SessionId> {
        self.session.filter(|_| !self.is_closed)
    }
}

/// The table of client connections and their attached sessions.
#[derive(Debug)]
pub(crate) struct ClientTable {
    known: HashMap<ClientId, ClientState, FixedState>,
    /// The current connection of each session.
    attached: BTreeMap<SessionId, ClientId>,
    /// The connections that are waiting for the leader to revalidate a session.
    reconnecting: BTreeSet<(SessionId, ClientId)>,
    /// The reconnections that wait for their session's last transaction under the current leader.
    pub(crate) moves: BTreeSet<(Zxid, ClientId)>,
    pub(crate) draining: DrainingConnections,
    next_session: SessionId,
    /// The sessions whose expiry the current leader has announced, until it is applied.
    pub(crate) expiring: BTreeSet<SessionId>,
}

impl ClientTable {
    pub(crate) fn connection_count(&self) -> usize {
        self.known.len()
    }

    /// Creates an empty table.
    pub(crate) fn new(next_session: SessionId, hash_seed: u64) -> Self {
        Self {
            known: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            attached: BTreeMap::new(),
            reconnecting: BTreeSet::new(),
            moves: BTreeSet::new(),
            draining: DrainingConnections::default(),
            next_session,
            expiring: BTreeSet::new(),
        }
    }

    pub(crate) fn insert(&mut self, id: ClientId, client: ClientState) {
        self.known.insert(id, client);
    }

    /// Looks up a connection.
    pub(crate) fn find_client(&mut self, id: ClientId) -> Option<&mut ClientState> {
        self.known.get_mut(&id)
    }

    /// Returns the state of the connection `id`. Panics if the connection is not in the table.
    pub(crate) fn get(&mut self, id: ClientId) -> &mut ClientState {
        self.find_client(id)
            .expect("a connection stays in the table until it is released")
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (ClientId, &mut ClientState)> {
        self.known.iter_mut().map(|(&id, client)| (id, client))
    }

    /// Returns a session's current connection.
    pub(crate) fn find_by_session(&mut self, session: SessionId) -> Option<&mut ClientState> {
        self.known.get_mut(self.attached.get(&session)?)
    }

    /// Returns the ID of a session's current connection.
    pub(crate) fn connection_of(&self, session: SessionId) -> Option<ClientId> {
        self.attached.get(&session).copied()
    }

    /// Returns the connections that have a session.
    pub(crate) fn attached_clients(&self) -> Vec<ClientId> {
        self.attached.values().copied().collect()
    }

    /// Records that the connection `id` waits for the leader to revalidate `session`.
    pub(crate) fn begin_reconnection(&mut self, session: SessionId, id: ClientId) {
        self.get(id).connecting = true;
        self.reconnecting.insert((session, id));
    }

    pub(crate) fn end_reconnection(&mut self, session: SessionId, id: ClientId) {
        self.reconnecting.remove(&(session, id));
    }

    pub(crate) fn reconnection_count(&self) -> usize {
        self.reconnecting.len()
    }

    /// Forgets all pending revalidations, because their leader is gone. A move that has not committed
    /// may be lost, so its connection must close.
    pub(crate) fn cancel_reconnections(&mut self) {
        self.reconnecting.clear();
        for (_, id) in std::mem::take(&mut self.moves) {
            let client = self.get(id);
            client.awaited_txn = None;
            client.close_on_leader_change = Some(CloseReason::SessionChanged);
        }
    }

    /// Records that the connections waiting for `session` may have been replaced by a later one.
    pub(crate) fn on_reconnections_superseded(&mut self, session: SessionId) {
        let waiting = (session, ClientId(0))..=(session, ClientId(u32::MAX));
        for (_, id) in self.reconnecting.range(waiting) {
            if let Some(client) = self.known.get_mut(id) {
                client.close_on_leader_change = Some(CloseReason::SessionChanged);
            }
        }
    }

    /// Attaches a connection to a session.
    pub(crate) fn attach_session(&mut self, session: SessionId, id: ClientId) {
        self.attached.insert(session, id);
    }

    /// Detaches and returns a session's connection.
    pub(crate) fn detach_session(&mut self, session: SessionId) -> Option<ClientId> {
        self.attached.remove(&session)
    }

    /// Detaches the connection `id` from `session`, unless the session has already moved to another
    /// connection.
    pub(crate) fn detach_session_from_client(&mut self, session: SessionId, id: ClientId) {
        if self.attached.get(&session) == Some(&id) {
            self.attached.remove(&session);
        }
    }

    /// Removes a closed connection if it has no requests in flight. Returns whether it was removed.
    pub(crate) fn remove_if_closed_and_idle(&mut self, id: ClientId) -> bool {
        let client = self.get(id);
        let is_done = client.is_closed && !client.connecting && client.queue.is_empty();
        if is_done {
            if let Some(zxid) = client.awaited_txn {
                self.moves.remove(&(zxid, id));
            }
            self.known.remove(&id);
        }
        is_done
    }

    /// Allocates a session ID.
    pub(crate) fn allocate_session_id(&mut self) -> SessionId {
        let next = next_session_id(self.next_session);
        std::mem::replace(&mut self.next_session, next)
    }

    /// Advances the session ID allocator past the session IDs in `database`. This is needed because
    /// the data received from the leader may contain sessions that this server created but never
    /// wrote to its own log.
    pub(crate) fn skip_used_session_ids(
        &mut self,
        settings: &CoreSettings,
        database: &Database,
        now: CurrentTime,
    ) {
        let first = compute_first_session_id(settings, database, now);
        self.next_session = self.next_session.max(first);
    }

    /// Asserts that the connection and session tables are consistent.
    pub(crate) fn assert_invariants(&self) {
        for (session, id) in &self.attached {
            let client = self.known.get(id).expect("the connection is known");
            assert_eq!(
                client.active_session(),
                Some(*session),
                "{id:?} is attached to another session"
            );
        }
        for (id, client) in &self.known {
            client.queue.assert_invariants();
            assert_eq!(
                client.draining_session.is_some(),
                client.active_session().is_none() && !client.queue.is_empty(),
                "{id:?} drains if and only if it has requests but no session"
            );
            let is_in_flight = client.connecting || !client.queue.is_empty();
            assert!(
                !client.is_closed || is_in_flight,
                "{id:?} should have been released"
            );
            if let Some(session) = client.active_session() {
                assert_eq!(
                    self.attached.get(&session),
                    Some(id),
                    "one connection per session"
                );
            }
        }
    }

    /// Returns whether any session is attached to a connection.
    pub(crate) fn has_attached_sessions(&self) -> bool {
        !self.attached.is_empty()
    }
}

/// The number of session IDs to skip at startup if the clock has gone backwards. The IDs of closed
/// sessions are not stored, so to avoid reusing one, this value must exceed the number of IDs that
/// a server can allocate between two restarts.
const SESSION_IDS_TO_SKIP_ON_CLOCK_ROLLBACK: i64 = 1 << 32;

/// A bit mask for the hash of the last zxid and the clock, which is added to
/// [`SESSION_IDS_TO_SKIP_ON_CLOCK_ROLLBACK`]. The sum is the number of session IDs to skip after
/// the clock has gone backwards.
///
/// Session IDs are derived from the clock, so skipping IDs is like advancing the clock. The mask
/// keeps this advance below five hours.
const SESSION_ID_GAP_HASH_MASK: i64 = (1 << 40) - 1;

/// Returns the first session ID to allocate, which is normally derived from the clock.
///
/// If that ID does not exceed this server's newest stored session ID, allocation starts well above
/// the stored ID instead. The gap is a hash of the last zxid and the clock, because either alone
/// can repeat: a server starts at the same zxid again if it was restored from a backup or had not
/// logged its latest sessions. Without the hash, one gap could equal the sum of earlier gaps.
///
/// The result exceeds the ID of every stored session of this server. The IDs of closed sessions are
/// not stored, so reusing one is improbable but not impossible.
pub(crate) fn compute_first_session_id(
    settings: &CoreSettings,
    database: &Database,
    now: CurrentTime,
) -> SessionId {
    let start = first_session_id(settings.server, now.wall_ms);
    let same_server = |id: &SessionId| id.0 >> 56 == start.0 >> 56;
    let newest = database.sessions.keys().copied().filter(same_server).max();
    match newest {
        Some(newest) if start <= newest => {
            let hasher = foldhash::quality::FixedState::default();
            let last_zxid = database.tree.last_zxid();
            let hash = hasher.hash_one((last_zxid.0, now.wall_ms)).cast_signed();
            let skipped = SESSION_IDS_TO_SKIP_ON_CLOCK_ROLLBACK + (hash & SESSION_ID_GAP_HASH_MASK);
            next_session_id(SessionId(newest.0.wrapping_add(skipped)))
        }
        Some(_) | None => start,
    }
}

/// Returns the next session ID, skipping the `ephemeralOwner` value that is reserved for container
/// nodes.
fn next_session_id(session: SessionId) -> SessionId {
    match session.0.wrapping_add(1) {
        i64::MIN => SessionId(i64::MIN + 1),
        next => SessionId(next),
    }
}

/// The connections that have left their session with requests in flight.
#[derive(Debug, Default)]
pub(crate) struct DrainingConnections(pub(crate) BTreeSet<(SessionId, ClientId)>);

impl DrainingConnections {
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        let connections = (session, ClientId(0))..=(session, ClientId(u32::MAX));
        self.0.range(connections).next().is_some()
    }
}
