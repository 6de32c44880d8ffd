//! The state that a connection's task shares with the core, as `ConnectionFlow` sees it.

use std::task::Waker;

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_replica::{
    ConnectionDriver, ConnectionState, Eviction, Outbox, PauseReason, SessionLease, Splice,
};
use ox_session::ClientId;

use super::ledger::Ledger;
use super::socket::SimSocket;

/// The server's time and the socket's send queue while a task runs.
#[derive(Clone, Copy)]
pub(super) struct Conditions {
    pub(super) now_ms: MonotonicMs,
    pub(super) unacknowledged_bytes: usize,
}

pub(super) struct SharedState {
    pub(super) client: ClientId,
    pub(super) socket: SimSocket,
    pub(super) protocol: ConnectionState,
    pub(super) conditions: Conditions,
    pub(super) session: Option<SessionId>,
    pub(super) timeout_ms: i32,
    pub(super) in_core: usize,
    pub(super) outbox: Outbox,
    waker: Waker,
    pub(super) ledger: Ledger,
    pub(super) is_evicted: bool,
    /// The eviction that the connection's own task has decided, until its cause is checked.
    pub(super) unchecked_eviction: Option<Eviction>,
    /// The copies in the latest responses that had any. Other readers can join them.
    pub(super) splices: Vec<Splice>,
    pub(super) is_woken: bool,
    pub(super) is_closing: bool,
    /// Whether withheld output is dropped when the connection closes.
    pub(super) is_aborted: bool,
    pub(super) pause_reason: Option<PauseReason>,
    /// When the rate limit lets the received requests run.
    pub(super) due_ms: MonotonicMs,
    /// The latest renewal, and whether it has yet to be collected for the core.
    pub(super) active_ms: MonotonicMs,
    pub(super) is_renewed: bool,
    /// The latest renewal that a quorum has confirmed, if the session needs a lease.
    pub(super) confirmed_ms: Option<MonotonicMs>,
    /// When the connect request was received.
    pub(super) requested_at: Option<i64>,
    /// When the first bytes since the latest renewal arrived.
    pub(super) uncounted_since: Option<i64>,
}

impl SharedState {
    pub(super) fn new(
        client: ClientId,
        socket: SimSocket,
        protocol: ConnectionState,
        waker: Waker,
    ) -> Self {
        Self {
            client,
            socket,
            protocol,
            conditions: Conditions {
                now_ms: MonotonicMs::START,
                unacknowledged_bytes: 0,
            },
            session: None,
            timeout_ms: 0,
            in_core: 0,
            outbox: Outbox::default(),
            waker,
            ledger: Ledger::default(),
            is_evicted: false,
            unchecked_eviction: None,
            splices: Vec::new(),
            is_woken: false,
            is_closing: false,
            is_aborted: false,
            pause_reason: None,
            due_ms: MonotonicMs::START,
            active_ms: MonotonicMs::START,
            is_renewed: false,
            confirmed_ms: None,
            requested_at: None,
            uncounted_since: None,
        }
    }

    /// Drops the output, and makes the task reset the connection.
    pub(super) fn discard_and_reset(&mut self) {
        self.outbox = Outbox::default();
        self.is_evicted = true;
        self.is_closing = true;
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.outbox.unsent_bytes()
    }
}

impl ConnectionDriver for SharedState {
    fn protocol(&mut self) -> &mut ConnectionState {
        &mut self.protocol
    }

    fn is_closing(&self) -> bool {
        self.is_closing
    }

    fn pause_reason(&self) -> Option<PauseReason> {
        self.pause_reason
    }

    fn now(&self) -> MonotonicMs {
        self.conditions.now_ms
    }

    fn session_timeout_ms(&self) -> i32 {
        self.timeout_ms
    }

    fn lease(&self) -> Option<SessionLease> {
        Some(SessionLease {
            confirmed_ms: self.confirmed_ms?,
            timeout_ms: self.timeout_ms,
        })
    }

    fn unread_bytes(&self) -> usize {
        self.socket.unread_bytes()
    }

    fn is_rate_limited(&self) -> bool {
        self.conditions.now_ms < self.due_ms
    }

    fn withholds_output(&self) -> bool {
        self.lease()
            .is_some_and(|lease| lease.withholds_output(self.active_ms, || self.conditions.now_ms))
    }

    fn requests_in_flight(&self) -> usize {
        self.in_core
    }

    fn with_outbox<T>(&mut self, f: impl FnOnce(&mut Outbox) -> T) -> T {
        f(&mut self.outbox)
    }

    fn waker(&self) -> Waker {
        self.waker.clone()
    }

    fn unacknowledged_bytes(&self) -> Option<usize> {
        Some(self.conditions.unacknowledged_bytes)
    }

    fn is_writing(&self) -> bool {
        self.socket.is_writing
    }

    /// Simulated clients do not compress their requests.
    fn encoded_block_bytes(&self) -> Option<usize> {
        None
    }

    fn evict(&mut self, eviction: Eviction) {
        self.unchecked_eviction = Some(eviction);
        self.discard_and_reset();
    }

    fn renew_session(&mut self) {
        self.active_ms = self.conditions.now_ms;
        self.is_renewed = true;
        self.uncounted_since = None;
    }

    fn begin_closing(&mut self) {
        self.is_closing = true;
    }

    fn disconnect_silent_client(&mut self) {
        (self.is_aborted, self.is_closing) = (true, true);
    }
}
