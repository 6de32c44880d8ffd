//! The server state machine: consumes requests, and produces transactions, responses and watch
//! events.
//!
//! Invariants: a write gets its response only after its transaction commits, which requires it to
//! be durable on a quorum; transactions are applied in zxid order; each client's
//! responses are in request order; a server without a leader serves no clients, except in read-only
//! mode. Source: `ZooKeeperServer.java`, `QuorumPeer.java`, `FinalRequestProcessor.java`;
//! client-protocol.md 2 and 11, quorum.md 10.

use std::collections::{BTreeMap, VecDeque};

use ox_proto::SessionId;
use ox_proto::time::{MonotonicMs, earlier};
use ox_state::Database;
use ox_tree::TreeFingerprint;
use ox_zab::{Peer, TransferError, TransferTarget};

use crate::event_context::{EventContext, PendingTxn};
use crate::input::{CoreCounters, CoreInput, CurrentTime};
use crate::output::events::CoreEvent;
use crate::output::reads::OutputRoom;
use crate::output::{CoreOutput, OutputQueue};
use crate::roles::hold::ConnectionHold;
use crate::roles::leaderless::LeaderlessRole;
use crate::roles::server_role::ServerRole;
use crate::sessions::clients::{ClientTable, compute_first_session_id};
use crate::sessions::lease::QuorumLease;
use crate::sessions::local::LocalSessionTracker;
use crate::settings::CoreSettings;
use crate::workload::Workload;
use crate::writes::audit::AuditEntry;
use crate::writes::digest_check::DigestCheck;

/// The sessions that this server tracks, keyed by expiry time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrackedSessions {
    /// Global sessions, or `None` if this server is not the leader.
    pub global: Option<BTreeMap<MonotonicMs, Vec<SessionId>>>,
    /// Local sessions, or `None` if they are disabled or the server is not serving.
    pub local: Option<BTreeMap<MonotonicMs, Vec<SessionId>>>,
}

/// The core of a server, and the only writer of [`Database`]. This state machine does no I/O,
/// never blocks, and receives the time as an input. A driver owns it and connects it to the clients, the
/// disk and the network.
///
/// # Driver loop
///
/// ```
/// use ox_proto::time::MonotonicMs;
/// use ox_replica::{Core, Database, CoreInput, CurrentTime, CoreOutput};
///
/// fn process(core: &mut Core, database: &mut Database, now: CurrentTime, inputs: Vec<CoreInput>) -> Option<MonotonicMs> {
///     // The caller holds the database lock exclusively.
///     for input in inputs {
///         core.handle_input(now, input, database);
///     }
///     while let Some(output) = core.poll_output() {
///         match output {
///             CoreOutput::Append(batch) => { /* append to the log and sync */ }
///             CoreOutput::Disk(request) => { /* perform after earlier appends */ }
///             CoreOutput::Send { client, frames, .. } => { /* queue for the client */ }
///             CoreOutput::Network(output) => { /* send to the other members */ }
///             _ => { /* and so on */ }
///         }
///     }
///     // The lock can now be released. Return the next deadline.
///     core.poll_timeout()
/// }
/// ```
///
/// - **`handle_input`** processes one event. All of its effects are queued on return, so a driver may
///   handle several events before polling.
/// - **`poll_output`** must be called until it returns `None` before the database is unlocked, so
///   that a watch event is queued before its client can read the change.
/// - **`poll_timeout`** can change with every event. [`CoreInput::Timeout`] may be late or spurious.
///
/// # Driver requirements
///
/// - Outputs must be performed in order per client, per quorum connection and for the disk. Outputs
///   for different destinations may be reordered.
/// - No output needs to wait for an earlier one to complete. Outputs that depend on durability are
///   withheld until [`CoreInput::Flushed`] or the matching [`DiskCompletion`](ox_zab::DiskCompletion) arrives.
/// - [`CoreInput::Flushed`] must cover only durable records, and must eventually follow every
///   [`CoreOutput::Append`].
/// - A [`ClientId`](ox_session::ClientId) must not be reused before [`CoreOutput::Release`]. That
///   follows [`CoreInput::Disconnected`], which must be sent for every connection.
/// - Monotonic time must not decrease, or be earlier than [`MonotonicMs::START`].
///
/// [`Peer`] documents the requirements for [`CoreOutput::Disk`] and [`CoreOutput::Network`].
#[derive(Debug)]
pub struct Core {
    server_role: ServerRole,
    settings: CoreSettings,
    peer: Peer,
    clients: ClientTable,
    /// Local sessions, or `None` if they are disabled or the server is not serving.
    local: Option<LocalSessionTracker>,
    /// Logged transactions that are not applied yet, oldest first.
    pending: VecDeque<PendingTxn>,
    digest_check: DigestCheck,
    /// The fingerprint of the tree that was freed for the snapshot that is being received.
    discarded_tree: Option<TreeFingerprint>,
    lease: QuorumLease,
    effects: OutputQueue,
    counters: CoreCounters,
    workload: Workload,
    hash_seed: u64,
    /// The number of events since the last invariant check, in builds with debug assertions.
    unchecked_events: usize,
}

impl Core {
    /// Creates the core for a `database` loaded from disk. `peer` is the Zab consensus
    /// state machine. A standalone server ([`Peer::new_standalone`]) starts serving immediately,
    /// and an ensemble member starts serving once it has a leader.
    pub fn new(
        settings: CoreSettings,
        peer: Peer,
        database: &mut Database,
        hash_seed: u64,
        now: CurrentTime,
    ) -> Self {
        let first = compute_first_session_id(&settings, database, now);
        let mut core = Self {
            server_role: ServerRole::Idle(LeaderlessRole::default()),
            settings,
            peer,
            clients: ClientTable::new(first, hash_seed),
            local: None,
            pending: VecDeque::new(),
            digest_check: DigestCheck::default(),
            discarded_tree: None,
            lease: QuorumLease::default(),
            effects: OutputQueue::default(),
            counters: CoreCounters::default(),
            workload: Workload::new(database.steps.core_units),
            hash_seed,
            unchecked_events: 0,
        };
        core.peer.on_applied(database.tree.digest());
        core.peer.start(now.monotonic_ms);
        core.with_event_context(now, database, ServerRole::drain_peer_outputs);
        core.complete_input(now, database);
        core
    }

    /// Handles one input event, and queues the resulting outputs for [`Self::poll_output`].
    pub fn handle_input(&mut self, now: CurrentTime, input: CoreInput, database: &mut Database) {
        self.begin_input(now, input, database);
        self.complete_input(now, database);
    }

    fn complete_input(&mut self, now: CurrentTime, database: &mut Database) {
        while self.is_input_incomplete() {
            self.continue_input(now, database);
        }
    }

    /// Returns whether [`Self::begin_input`] has left an event incomplete.
    #[inline]
    pub fn is_input_incomplete(&self) -> bool {
        self.workload.is_step_complete()
    }

    /// Like [`Self::handle_input`], but stops between two transactions after a few thousand znode
    /// changes or watches. While [`Self::is_input_incomplete`], the driver must call
    /// [`Self::continue_input`] and pass no other event. Between the calls it may call
    /// [`Self::send_heartbeats`], poll the outputs and unlock the database.
    pub fn begin_input(&mut self, now: CurrentTime, input: CoreInput, database: &mut Database) {
        assert!(!self.is_input_incomplete(), "the last event is complete");
        self.with_event_context(now, database, |server_role, context| {
            server_role.handle_input(context, input);
            server_role.drain_peer_outputs(context);
        });
    }

    /// Performs the next step of an event that [`Self::begin_input`] has left incomplete.
    pub fn continue_input(&mut self, now: CurrentTime, database: &mut Database) {
        self.workload.begin_step();
        self.with_event_context(now, database, ServerRole::drain_peer_outputs);
    }

    /// Sends heartbeats during a long turn, which began at `busy_since_ms`. They must prove progress,
    /// so the driver may call this only after a step.
    pub fn send_heartbeats(
        &mut self,
        now: CurrentTime,
        busy_since_ms: MonotonicMs,
        database: &mut Database,
    ) {
        self.with_event_context(now, database, |server_role, context| {
            server_role.send_heartbeats(context, busy_since_ms);
        });
    }

    /// Returns the work since the last call. The last event must be complete.
    pub fn take_workload(&mut self) -> Workload {
        debug_assert!(!self.is_input_incomplete());
        self.workload.take()
    }

    /// Starts transferring leadership; see [`Peer::transfer_leadership`].
    ///
    /// # Errors
    /// Fails if this server is not the leader, or if no suitable follower is connected.
    pub fn transfer_leadership(
        &mut self,
        now: CurrentTime,
        target: TransferTarget,
        database: &mut Database,
    ) -> Result<(), TransferError> {
        self.peer.transfer_leadership(now.monotonic_ms, target)?;
        self.with_event_context(now, database, ServerRole::drain_peer_outputs);
        self.complete_input(now, database);
        Ok(())
    }

    /// Announces that the driver will pass only disk results until [`CoreInput::Restored`].
    ///
    /// A leader answers no reads or pings meanwhile, and renews no leases. The driver must keep calling
    /// [`Self::enforce_leases`].
    pub fn announce_restore(&mut self, now: CurrentTime, database: &mut Database) {
        if !self.peer.is_standalone() {
            database.begin_restore();
        }
        self.peer.announce_restore(now.monotonic_ms);
        self.with_event_context(now, database, ServerRole::drain_peer_outputs);
    }

    /// Closes the connections whose leases have run out. The driver must call this whenever it
    /// withholds [`CoreInput::Timeout`]: during a restore or a [`LargeRead`](crate::LargeRead), and
    /// between the steps of an incomplete event.
    pub fn enforce_leases(&mut self, now: CurrentTime, database: &mut Database) {
        self.with_event_context(now, database, |_, context| {
            context.close_overdue_connections()
        });
    }

    /// Returns when [`Self::enforce_leases`] is next due.
    pub fn poll_lease_timeout(&self) -> Option<MonotonicMs> {
        self.lease.next_check()
    }

    fn with_event_context(
        &mut self,
        now: CurrentTime,
        database: &mut Database,
        action: impl FnOnce(&mut ServerRole, &mut EventContext<'_>),
    ) {
        self.peer.set_wall_time(now.wall_ms);
        let mut context = EventContext {
            now,
            settings: &self.settings,
            database,
            peer: &mut self.peer,
            clients: &mut self.clients,
            local: &mut self.local,
            pending: &mut self.pending,
            digest_check: &mut self.digest_check,
            discarded_tree: &mut self.discarded_tree,
            lease: &mut self.lease,
            effects: &mut self.effects,
            counters: &mut self.counters,
            workload: &mut self.workload,
            hash_seed: self.hash_seed,
        };
        action(&mut self.server_role, &mut context);
        if cfg!(debug_assertions) {
            // A check visits every connection and proposal, so it is less frequent under load.
            self.unchecked_events += 1;
            if context.clients.connection_count() + context.pending.len()
                < 32 * self.unchecked_events
            {
                self.unchecked_events = 0;
                self.server_role.assert_invariants(&context);
            }
        }
    }

    /// Returns the next action that the caller must perform, such as sending a response or
    /// appending to the log. The action may be performed immediately.
    #[inline]
    pub fn poll_output(&mut self) -> Option<CoreOutput<'_>> {
        self.effects.poll()
    }

    /// Takes the audit entries produced since the last call, in order. They are recorded only if
    /// [`CoreSettings::audit`] is set.
    pub fn take_audit_entries(&mut self) -> Vec<AuditEntry> {
        std::mem::take(&mut self.effects.audited)
    }

    /// Takes the events for operators, if there are any. Polling the last output discards them.
    #[inline]
    pub fn take_events(&mut self) -> Option<Vec<CoreEvent>> {
        let events = &mut self.effects.reported;
        (!events.is_empty()).then(|| std::mem::take(events))
    }

    /// Limits the responses to reads from now on. Without room, a connection whose reads have grown
    /// beyond their estimates is closed.
    #[inline]
    pub fn set_output_room(&mut self, room: OutputRoom) {
        self.effects.room = room;
    }

    /// Sets the minimum and maximum timeout of future connect requests, in milliseconds.
    pub fn set_session_timeout_bounds(&mut self, (min, max): (i32, i32)) {
        self.settings.min_session_timeout_ms = min;
        self.settings.max_session_timeout_ms = max;
    }

    /// See [`Peer::set_available_memory`].
    #[inline]
    pub fn set_available_memory(&mut self, bytes: u64) {
        self.peer.set_available_memory(bytes);
    }

    /// Returns the metric counters accumulated since the last call, and resets them.
    pub fn take_counters(&mut self) -> CoreCounters {
        std::mem::take(&mut self.counters)
    }

    /// Returns when [`CoreInput::Timeout`] is next due.
    pub fn poll_timeout(&self) -> Option<MonotonicMs> {
        let local = self
            .local
            .as_ref()
            .filter(|_| !self.server_role.is_holding());
        let local = local.and_then(LocalSessionTracker::poll_timeout);
        let server_role = self.server_role.poll_timeout(&self.settings);
        let lease = earlier(self.lease.poll_timeout(), self.lease.relay_due_at());
        let quorum = earlier(lease, self.peer.poll_timeout());
        earlier(earlier(server_role, local), quorum)
    }

    /// Returns the number of requests in flight: proposals and syncs awaiting a quorum on a leader,
    /// or forwarded requests on a learner.
    pub fn outstanding_request_count(&self) -> usize {
        match &self.server_role {
            ServerRole::Idle(_) | ServerRole::ReadOnly(_) => 0,
            ServerRole::Leader(_) => self.peer.outstanding_count() + self.peer.barrier_count(),
            ServerRole::Learner(learning) => learning.in_flight_request_count(),
        }
    }

    /// Returns the total size of the requests in flight.
    pub fn outstanding_bytes(&self) -> usize {
        match &self.server_role {
            ServerRole::Idle(idle) => idle.hold.as_ref().map_or(0, ConnectionHold::deferred_bytes),
            ServerRole::ReadOnly(_) => 0,
            ServerRole::Leader(leading) => leading.proposed_bytes(),
            ServerRole::Learner(learning) => learning.bytes_in_flight(),
        }
    }

    pub(crate) fn is_leading(&self) -> bool {
        matches!(self.server_role, ServerRole::Leader(_))
    }

    /// Returns the number of connections that wait for the leader to revalidate their sessions.
    pub fn reconnection_count(&self) -> usize {
        self.clients.reconnection_count()
    }

    /// Returns the number of local sessions.
    pub fn local_session_count(&self) -> usize {
        self.local.as_ref().map_or(0, LocalSessionTracker::len)
    }

    /// Returns the number of sync requests and revalidations that are waiting for a quorum.
    pub fn pending_sync_count(&self) -> usize {
        self.peer.barrier_count()
    }

    /// Returns the Zab consensus state machine.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the sessions that this server tracks.
    pub fn tracked_sessions(&self) -> TrackedSessions {
        TrackedSessions {
            global: self.server_role.tracked_sessions(),
            local: self
                .local
                .as_ref()
                .map(LocalSessionTracker::sessions_by_expiry),
        }
    }
}
