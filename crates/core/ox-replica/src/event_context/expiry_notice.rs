//! Sends and handles the notices that take an expiry past a link's backlog (decision 0034).
//!
//! Invariant: after a notice, no handshake of that session completes under the same leader.

use ox_proto::{SessionId, TxnHeader, Zxid};
use ox_zab::ExpiryNotice;

use crate::event_context::EventContext;
use crate::output::events::DetachReason;

impl EventContext<'_> {
    pub(crate) fn announce_expiry(&mut self, session: SessionId, zxid: Zxid, is_committed: bool) {
        let notice = ExpiryNotice {
            session,
            zxid,
            is_committed,
        };
        self.peer.announce_expiry(self.now.monotonic_ms, notice);
    }

    pub(crate) fn on_close_applied(&mut self, header: &TxnHeader) {
        self.clients.expiring.remove(&header.client_id);
        // A client's own close has the cxid of its request.
        if header.cxid == 0 {
            self.announce_expiry(header.client_id, header.zxid, true);
        }
    }

    /// Handles a notice, which may even precede the creation of its session.
    pub(crate) fn on_expiry_notice(&mut self, notice: ExpiryNotice) {
        let ExpiryNotice {
            session,
            zxid,
            is_committed,
        } = notice;
        if zxid <= self.database.tree.last_zxid() {
            return;
        }
        self.clients.expiring.insert(session);
        self.peer.announce_expiry(self.now.monotonic_ms, notice);
        // Without a backlog, the commit closes the connection, after its watch events.
        let has_overtaken = is_committed || self.peer.history().last_zxid() < zxid;
        if has_overtaken && let Some(client) = self.clients.detach_session(session) {
            tracing::info!(%session, "closing the connection of a session that the leader has expired");
            self.detach_connection(client, DetachReason::Expired);
        }
    }
}
