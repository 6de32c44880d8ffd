//! Read-only mode: a member without a leader serves clients that allow it.
//!
//! Invariant: only local sessions change in this mode, which ends with the election. Source:
//! `ReadOnlyZooKeeperServer.java`, `ReadOnlyRequestProcessor.java`; client-protocol.md 2.7 and
//! 11.7, quorum.md 12.1.

use ox_proto::{ErrorCode, SessionId};
use ox_session::ClientId;

use crate::event_context::{EventContext, PendingConnect};
use crate::output::events::Refusal;
use crate::protocol::request::ClientRequest;

/// The role of a server in read-only mode. It holds no state.
#[derive(Debug)]
pub(crate) struct ReadOnlyRole;

impl ReadOnlyRole {
    /// Handles a client request.
    pub(crate) fn handle_client_request(
        &self,
        context: &mut EventContext<'_>,
        client: ClientId,
        session: SessionId,
        request: ClientRequest,
    ) {
        let request = if request.work.needs_leader() {
            request.into_rejected(ErrorCode::NotReadOnly)
        } else {
            request
        };
        context.respond_in_order(client, session, request);
    }

    /// Rejects a new global session, since creating one is a write. Apache ZooKeeper sends a reply
    /// header instead of a connect response and leaves the connection open.
    pub(crate) fn open_session(
        &self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
    ) {
        context.refuse_connection(pending_connect.client, SessionId::NONE, Refusal::ReadOnly);
    }

    /// Handles a client that reconnects to a session that is not local. A read-only server cannot
    /// validate the session, because only a leader knows whether it exists.
    pub(crate) fn reattach_session(
        &self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
    ) {
        match context.local {
            Some(_) => context.reject_expired_session(pending_connect),
            // Apache ZooKeeper cannot distinguish an expired session from one it has not seen yet,
            // and allows reads.
            None => context.establish_session(pending_connect, None),
        }
    }
}
