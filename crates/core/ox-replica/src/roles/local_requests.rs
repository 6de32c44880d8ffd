//! Upgrades, closes and expires local sessions.

use ox_proto::{Create, CreateMode, ErrorCode, MultiOp, OpCode, SessionId, WriteOperation};
use ox_session::{ClientId, LocalSessions};

use crate::event_context::EventContext;
use crate::output::events::{CoreEvent, DetachReason};
use crate::protocol::request::{ClientRequest, ClosingRejection, RequestPayload, RequestRejection};

/// The result of checking whether a write requires its local session to be upgraded to a global
/// session.
pub(crate) enum SessionUpgrade {
    /// The write can proceed without upgrading the session.
    NotNeeded,
    /// The session must be upgraded to a global session before the write. Contains the session
    /// timeout in milliseconds.
    First(i32),
    /// The write needs a global session, but upgrading is disabled.
    Refused,
}

impl SessionUpgrade {
    /// Determines whether `write` requires upgrading the local session to a global one and, if so,
    /// removes the session from the local session tracker.
    #[inline]
    pub(crate) fn begin_if_needed(
        context: &mut EventContext<'_>,
        session: SessionId,
        write: &WriteOperation,
    ) -> Self {
        if !context.is_local_session(session) || !creates_ephemerals(write) {
            return Self::NotNeeded;
        }
        Self::begin(context, session)
    }

    #[cold]
    fn begin(context: &mut EventContext<'_>, session: SessionId) -> Self {
        let taken = match context.settings.local_sessions {
            LocalSessions::Off | LocalSessions::On => None,
            LocalSessions::Upgrading => context
                .local
                .as_mut()
                .and_then(|local| local.remove_session(session)),
        };
        match taken {
            Some(timeout_ms) => {
                tracing::info!(session = %session, "Upgrading session");
                if let Some(client) = context.clients.connection_of(session) {
                    context.clients.get(client).was_upgraded = true;
                    context.lease.on_upgraded(context.now.monotonic_ms, client);
                    context.perform_lease_outputs();
                }
                Self::First(timeout_ms)
            }
            None => Self::Refused,
        }
    }
}

/// Closes a local session. This sends a response but creates no transaction.
pub(crate) fn close_local_session(
    context: &mut EventContext<'_>,
    client: ClientId,
    session: SessionId,
    request: ClientRequest,
) {
    if let Some(local) = context.local {
        local.remove_session(session);
    }
    context.effects.report(CoreEvent::SessionClosed {
        session,
        client: Some(client),
    });
    let done = RequestRejection {
        error: ErrorCode::Ok,
        zxid: None,
        close: Some(ClosingRejection::SessionClosed),
    };
    let request = ClientRequest {
        work: RequestPayload::Refused(done),
        ..request
    };
    context.respond_in_order(client, session, request);
}

/// Expires the local sessions that have timed out.
pub(crate) fn expire_local_sessions(context: &mut EventContext<'_>) {
    let Some(local) = context.local else {
        return;
    };
    for session in local.remove_expired_sessions(context.now.monotonic_ms) {
        context.counters.expired_sessions += 1;
        tracing::info!("Expiring local session {session}");
        context.effects.report(CoreEvent::SessionExpired {
            session,
            timeout_ms: None,
        });
        if let Some(client) = context.clients.detach_session(session) {
            context.detach_connection(client, DetachReason::Expired);
        }
    }
}

fn creates_ephemerals(write: &WriteOperation) -> bool {
    match write {
        WriteOperation::Create(create) => is_ephemeral(create),
        WriteOperation::Multi(ops) => ops
            .iter()
            .any(|op| matches!(op, MultiOp::Create(create) if is_ephemeral(create))),
        WriteOperation::Extended(write) => {
            (write.ops().iter()).any(|op| op.as_create().is_some_and(is_ephemeral))
        }
        WriteOperation::Delete(_)
        | WriteOperation::SetData(_)
        | WriteOperation::SetAcl(_)
        | WriteOperation::Reconfig(_)
        | WriteOperation::CloseSession => false,
    }
}

/// Returns whether a create request creates an ephemeral znode. Container and TTL nodes do not
/// count, because they have no owning session.
fn is_ephemeral(create: &Create) -> bool {
    let belongs = matches!(create.op, OpCode::Create | OpCode::Create2);
    belongs && CreateMode::from_flags(create.flags).is_some_and(CreateMode::is_ephemeral)
}
