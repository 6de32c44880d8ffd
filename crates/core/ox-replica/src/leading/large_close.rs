//! Proposes the closeSession of a session with many ephemeral znodes after preparing it in steps.
//!
//! Invariant: a close is deferred only to the end of the current input or peer output, and the core
//! handles no other until it is proposed. Only transactions of other sessions can overtake it,
//! because the leader drops the rest of a client's batch after a closeSession.

use ox_proto::{SessionId, Zxid};

use super::{LeaderRole, TxnRequest};
use crate::event_context::{EventContext, ProposalOrigin};
use crate::partial_close::LARGE_SESSION_EPHEMERALS;
use crate::prep::ClosePreparation;

/// A closeSession that has not been proposed yet.
#[derive(Debug)]
pub(super) struct DeferredClose {
    session: SessionId,
    cxid: i32,
    origin: Option<ProposalOrigin>,
    preparation: Option<ClosePreparation>,
}

impl LeaderRole {
    /// Defers a closeSession if the session has many ephemerals. Returns whether it has done so.
    pub(super) fn defer_large_close(
        &mut self,
        context: &EventContext<'_>,
        request: &TxnRequest<'_>,
    ) -> bool {
        let tree = &context.database.tree;
        let is_large = LARGE_SESSION_EPHEMERALS < tree.session_ephemeral_count(request.session);
        if is_large {
            self.deferred_closes.push_back(DeferredClose {
                session: request.session,
                cxid: request.cxid,
                origin: request.origin,
                preparation: None,
            });
        }
        is_large
    }

    #[inline]
    pub(crate) fn has_deferred_close(&self) -> bool {
        !self.deferred_closes.is_empty()
    }

    /// Performs one step of preparing the oldest deferred close, and proposes it after the last.
    pub(crate) fn continue_deferred_close(&mut self, context: &mut EventContext<'_>) {
        let (Some(mut close), Some(zxid)) = (
            self.deferred_closes.pop_front(),
            Self::allocate_zxid(context),
        ) else {
            return;
        };
        let request = TxnRequest {
            cxid: close.cxid,
            origin: close.origin,
            ..TxnRequest::server_initiated(close.session)
        };
        let cx = &request.prepare_context(context, zxid);
        let preparation =
            (close.preparation).get_or_insert_with(|| self.prep.begin_large_close(cx));
        match self.prep.continue_large_close(cx, preparation) {
            Some(txn) => {
                let header = request.build_txn_header(context, zxid, &txn);
                self.log_and_propose(context, header, txn, request.origin);
            }
            None => self.deferred_closes.push_front(close),
        }
    }

    /// Drops some change records of the committed closeSession `zxid`. Returns whether more may
    /// remain.
    pub(crate) fn release_close_records(&mut self, zxid: Zxid) -> bool {
        self.prep.release_close_records(zxid)
    }
}
