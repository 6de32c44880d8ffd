//! The context for processing one event, and the client operations common to all roles.

mod expiry_notice;
mod lease;
mod reads;
mod session_order;

use std::collections::VecDeque;

use ox_jute::{Jute, end_frame, start_frame};
use ox_proto::time::MonotonicMs;
use ox_proto::{ConnectResponse, ErrorCode, SessionId, TxnRecord, Zxid};
use ox_session::{ClientId, derive_session_password};
use ox_state::Database;
use ox_tree::TreeFingerprint;
use ox_zab::Peer;

use crate::input::{CloseReason, CoreCounters, CurrentTime};
use crate::output::OutputQueue;
use crate::output::events::{CoreEvent, DetachReason, Refusal};
use crate::protocol::request::ClientRequest;
use crate::protocol::request::ResponseInfo;
use crate::sessions::clients::ClientTable;
use crate::sessions::lease::QuorumLease;
use crate::sessions::local::LocalSessionTracker;
use crate::settings::CoreSettings;
use crate::workload::Workload;
use crate::writes::digest_check::DigestCheck;

/// The context for handling one input event. It borrows all of the core's state except
/// the state of the current server role.
pub(crate) struct EventContext<'a> {
    pub(crate) now: CurrentTime,
    pub(crate) settings: &'a CoreSettings,
    pub(crate) database: &'a mut Database,
    /// The Zab consensus state machine.
    pub(crate) peer: &'a mut Peer,
    pub(crate) clients: &'a mut ClientTable,
    /// Local sessions, or `None` if they are disabled or the server is not serving.
    pub(crate) local: &'a mut Option<LocalSessionTracker>,
    /// Logged transactions that are not applied yet, oldest first.
    pub(crate) pending: &'a mut VecDeque<PendingTxn>,
    pub(crate) digest_check: &'a mut DigestCheck,
    pub(crate) discarded_tree: &'a mut Option<TreeFingerprint>,
    pub(crate) lease: &'a mut QuorumLease,
    pub(crate) effects: &'a mut OutputQueue,
    pub(crate) counters: &'a mut CoreCounters,
    pub(crate) workload: &'a mut Workload,
    pub(crate) hash_seed: u64,
}

/// A logged transaction that is not applied yet.
#[derive(Debug)]
pub(crate) struct PendingTxn {
    pub(crate) record: TxnRecord,
    /// The requester that receives the response when the transaction commits. It is set only on a
    /// leader, because a learner looks up the requester by session ID and cxid.
    pub(crate) origin: Option<ProposalOrigin>,
}

/// The requester that caused a proposal. It receives the result once the proposal commits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProposalOrigin {
    /// A connection that requested a new session.
    Connect(PendingConnect),
    Request {
        client: ClientId,
        answers: ResponseInfo,
        /// If the request fails, the error to send to the client instead of the transaction's
        /// error. Set when only this server knows the real cause.
        error: Option<ErrorCode>,
    },
    /// A proposal that upgrades a local session to a global session.
    Upgrade,
}

/// A connection whose session is not established yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingConnect {
    pub(crate) client: ClientId,
    /// The new or reattached session.
    pub(crate) session: SessionId,
    /// The read-only flag for the connect response, or `None` for old clients that do not support
    /// the flag.
    pub(crate) read_only: Option<bool>,
}

impl EventContext<'_> {
    /// Returns whether a session is local.
    pub(crate) fn is_local_session(&self, session: SessionId) -> bool {
        let local = self.local.as_ref();
        local.is_some_and(|local| local.contains(session))
    }

    /// Records activity on a local session. Returns false if the session is not local.
    pub(crate) fn touch_local_session(&mut self, session: SessionId, at_ms: MonotonicMs) -> bool {
        let local = self.local.as_mut();
        local.is_some_and(|local| local.touch_session(session, None, at_ms))
    }

    /// Attaches a connection to its session and sends the connect response. For a new session,
    /// `creation_zxid` is the last applied zxid.
    pub(crate) fn establish_session(
        &mut self,
        pending_connect: PendingConnect,
        creation_zxid: Option<Zxid>,
    ) {
        let PendingConnect {
            client,
            session,
            read_only,
        } = pending_connect;
        if self.clients.expiring.contains(&session) {
            // The client is not told that the session has expired, because that may never commit.
            self.clients.get(client).request = None;
            return self.refuse_connection(client, session, Refusal::Expired);
        }
        // Another connection may have guessed the ID while the session was being created.
        self.close_previous_connection(session);
        let state = self.clients.get(client);
        state.session = Some(session);
        state.request = None;
        let timeout_ms = state.timeout_ms;
        self.clients.attach_session(session, client);
        self.lease.on_established(client, timeout_ms);
        self.perform_lease_outputs();
        if let Some(reason) = self.pause_reason(client, session) {
            self.effects.push_pause(client, Some(reason));
        }
        let response = ConnectResponse {
            protocol_version: 0,
            timeout_ms,
            session_id: session,
            password: derive_session_password(session),
            read_only,
        };
        self.effects
            .push_connect_response(client, session, timeout_ms, creation_zxid, |out| {
                write_frame(out, &response)
            });
    }

    /// Responds to the sync request at the head of a client's queue, and to the reads behind it.
    pub(crate) fn complete_sync(&mut self, client: ClientId, request: &ClientRequest) {
        let state = self.clients.get(client);
        state.queue.pop_committed_write();
        if let Some(session) = state.active_session() {
            self.serve_request(client, session, request);
        }
        self.serve_queued_reads(client);
    }

    /// Records that a session has been resumed on another server. As in Apache ZooKeeper, its
    /// connection here stays open until it writes or the leader changes.
    fn on_session_moved(&mut self, session: SessionId) {
        if let Some(state) = self.clients.find_by_session(session) {
            state.close_on_leader_change = Some(CloseReason::SessionChanged);
        }
    }

    /// Like [`Self::on_session_moved`], for a notice that can overtake the leader's response to an
    /// earlier reconnection to this server.
    pub(crate) fn on_move_notice(&mut self, session: SessionId) {
        self.on_session_moved(session);
        self.clients.on_reconnections_superseded(session);
    }

    /// Responds that the client's session has expired, and closes the connection.
    pub(crate) fn reject_expired_session(&mut self, pending_connect: PendingConnect) {
        self.reject_session(pending_connect, Refusal::Expired);
    }

    /// Like [`Self::reject_expired_session`]. Only operators learn the `reason`.
    pub(crate) fn reject_session(&mut self, pending_connect: PendingConnect, reason: Refusal) {
        let response = ConnectResponse::session_rejected(pending_connect.read_only);
        self.effects
            .send(pending_connect.client, |out| write_frame(out, &response));
        self.refuse_connection(pending_connect.client, pending_connect.session, reason);
    }

    /// Closes a connection whose session has not been established.
    #[cold]
    pub(crate) fn refuse_connection(
        &mut self,
        client: ClientId,
        session: SessionId,
        reason: Refusal,
    ) {
        self.effects.report(CoreEvent::Refused {
            client,
            session,
            reason,
        });
        self.effects.close(client);
    }

    /// Like [`Self::close_connection`], and reports the reason.
    #[cold]
    pub(crate) fn detach_connection(&mut self, client: ClientId, reason: DetachReason) {
        self.effects.report(CoreEvent::Detached(client, reason));
        self.close_connection(client);
    }

    /// Closes a session's current connection, because the session is moving to a new connection.
    pub(crate) fn close_previous_connection(&mut self, session: SessionId) {
        if let Some(other) = self.clients.detach_session(session) {
            self.detach_connection(other, DetachReason::Moved);
        }
    }

    /// Closes a connection after its queued output has been sent. Its in-flight requests get no
    /// response.
    pub(crate) fn close_connection(&mut self, client: ClientId) {
        self.effects.close(client);
        if let Some(session) = self.clients.get(client).session.take() {
            self.leave_session(client, session);
        }
    }

    /// Closes a connection that cannot wait for a leader, and discards any output that was withheld
    /// from it.
    pub(crate) fn abort_connection(&mut self, client: ClientId, reason: CloseReason) {
        self.counters.closed_connections[reason as usize] += 1;
        self.effects.push_abort(client);
        self.effects.discard_held_output(client);
        self.database.watches.remove_client(client);
        self.detach_connection(client, DetachReason::Aborted(reason));
    }

    /// Handles a closed connection. Its session stays open.
    pub(crate) fn on_disconnected(&mut self, client: ClientId) {
        self.workload.watches += self.database.watches.client_watch_count(client);
        self.database.watches.remove_client(client);
        self.database.identities.remove(&client);
        let Some(state) = self.clients.find_client(client) else {
            self.lease.on_released(client);
            self.effects.push_release(client);
            return;
        };
        state.is_closed = true;
        if let Some(session) = state.session {
            self.leave_session(client, session);
        }
        self.release_client_if_closed_and_idle(client);
    }

    /// If a connection has no requests in flight, resumes its successor and, once it has closed,
    /// releases its ID for reuse.
    pub(crate) fn release_client_if_closed_and_idle(&mut self, client: ClientId) {
        self.resume_successor(client);
        if self.clients.remove_if_closed_and_idle(client) {
            self.lease.on_released(client);
            self.effects.push_release(client);
        }
    }
}

fn write_frame(out: &mut Vec<u8>, response: &ConnectResponse) {
    let start = start_frame(out);
    response.encode(out);
    end_frame(out, start);
}
