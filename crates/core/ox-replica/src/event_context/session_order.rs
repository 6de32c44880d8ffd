//! Orders the requests of a session across its connections.
//!
//! Invariant: a connection is paused while an earlier connection of its session has requests in
//! flight here, and until the transaction that the leader has named is applied. The handshake does not
//! wait, so a client can keep its session during a disk stall.
//! Source: `CommitProcessor.java`, which queues requests by session; client-protocol.md 3.4.

use ox_proto::{SessionId, Zxid};
use ox_session::ClientId;

use crate::event_context::{EventContext, PendingConnect};
use crate::output::PauseReason;

impl EventContext<'_> {
    /// Completes the handshake of a reconnecting client with the leader's verdict on its session. A
    /// rejection waits for `awaits`, because an uncommitted expiry may be lost.
    pub(crate) fn complete_reconnection(
        &mut self,
        pending: PendingConnect,
        is_valid: bool,
        awaits: Option<Zxid>,
    ) {
        let client = pending.client;
        self.clients.end_reconnection(pending.session, client);
        let state = self.clients.get(client);
        state.connecting = false;
        if state.is_closed {
            return self.release_client_if_closed_and_idle(client);
        }
        let awaits = awaits.filter(|zxid| self.database.tree.last_zxid() < *zxid);
        if let Some(zxid) = awaits {
            state.awaited_txn = Some(zxid);
            self.clients.moves.insert((zxid, client));
        }
        if is_valid {
            self.establish_session(pending, None);
        } else if awaits.is_some() {
            self.clients.begin_reconnection(pending.session, client);
        } else {
            self.reject_expired_session(pending);
        }
    }

    /// Handles a logged move. If the session's connection waits for it, the move was to this server.
    pub(crate) fn on_move_applied(&mut self, session: SessionId) {
        let state = self.clients.find_by_session(session);
        if state.is_some_and(|state| state.awaited_txn.is_none()) {
            self.on_session_moved(session);
        }
    }

    /// Resumes or rejects the connections that have waited for the transactions up to `applied`.
    #[cold]
    pub(crate) fn complete_applied_moves(&mut self, applied: Zxid) {
        while let Some(&(zxid, client)) = self.clients.moves.first()
            && zxid <= applied
        {
            self.clients.moves.pop_first();
            let state = self.clients.get(client);
            state.awaited_txn = None;
            if let Some(session) = state.active_session() {
                self.update_pause(client, session);
            } else if let Some(request) = &state.request {
                let pending = PendingConnect {
                    client,
                    session: request.session_id,
                    read_only: request.read_only.map(|_| false),
                };
                self.complete_reconnection(pending, false, None);
            }
        }
    }

    pub(super) fn pause_reason(
        &mut self,
        client: ClientId,
        session: SessionId,
    ) -> Option<PauseReason> {
        if self.clients.get(client).awaited_txn.is_some() {
            return Some(PauseReason::Move);
        }
        let is_draining = self.clients.draining.has_session(session);
        is_draining.then_some(PauseReason::Predecessor)
    }

    fn update_pause(&mut self, client: ClientId, session: SessionId) {
        let reason = self.pause_reason(client, session);
        self.effects.push_pause(client, reason);
    }

    /// Detaches a connection from `session`, whose next connection must wait for its requests.
    pub(crate) fn leave_session(&mut self, client: ClientId, session: SessionId) {
        self.clients.detach_session_from_client(session, client);
        let state = self.clients.get(client);
        if !state.queue.is_empty() {
            state.draining_session = Some(session);
            self.clients.draining.0.insert((session, client));
        }
    }

    /// Resumes the successor of `client` if their session has no earlier requests left.
    pub(crate) fn resume_successor(&mut self, client: ClientId) {
        let state = self.clients.get(client);
        let Some(session) = state.draining_session.take_if(|_| state.queue.is_empty()) else {
            return;
        };
        self.clients.draining.0.remove(&(session, client));
        if !self.clients.draining.has_session(session)
            && let Some(successor) = self.clients.connection_of(session)
        {
            self.update_pause(successor, session);
        }
    }

    /// Discards the requests of all draining connections, because their leader is gone. A successor
    /// is either closed or held until the outcome of those requests is applied.
    pub(crate) fn discard_draining_requests(&mut self) {
        while let Some(&(_, client)) = self.clients.draining.0.first() {
            self.clients.get(client).queue.clear();
            self.resume_successor(client);
        }
    }
}
