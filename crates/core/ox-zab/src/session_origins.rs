//! Tracks whether a session is connected to an observer master or to one of its observers.
//!
//! The leader sees them all as one learner, so it cannot refuse a write from a connection that the
//! session has left. An observer that has held such a write across a leader change would otherwise
//! overwrite later ones. Invariant: every entry belongs to an open session or a pending revalidation.

use std::collections::BTreeMap;

use ox_proto::{OpCode, SessionId};

use crate::event::LinkId;
use crate::signal::{is_probe_session, leading_session};

/// The offset of the type in an encoded transaction header.
const TXN_TYPE_OFFSET: usize = 28;

/// The connection of the observer that sent a forwarded request, or `None` for a local client.
pub(crate) type RequestOrigin = Option<LinkId>;

/// The origin of each session's last revalidation. All data arguments start with a session ID.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct SessionOrigins(BTreeMap<SessionId, RequestOrigin>);

impl SessionOrigins {
    pub(crate) fn on_revalidation(&mut self, data: &[u8], origin: RequestOrigin) {
        if let Some(session) = leading_session(data).filter(|it| !is_probe_session(*it)) {
            self.0.insert(session, origin);
        }
    }

    /// Returns whether the session of a request has reconnected elsewhere than at `origin`.
    pub(crate) fn has_moved(&self, data: &[u8], origin: RequestOrigin) -> bool {
        let current = leading_session(data).and_then(|session| self.0.get(&session));
        current.is_some_and(|current| *current != origin)
    }

    pub(crate) fn on_commit(&mut self, txn: &[u8]) {
        let kind = txn.get(TXN_TYPE_OFFSET..).and_then(<[u8]>::first_chunk);
        if kind == Some(&OpCode::CloseSession.code().to_be_bytes()) {
            self.remove(txn);
        }
    }

    pub(crate) fn remove(&mut self, data: &[u8]) {
        if let Some(session) = leading_session(data) {
            self.0.remove(&session);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use ox_jute::Jute as _;
    use ox_proto::time::WallMs;
    use ox_proto::{TxnHeader, Zxid};

    use super::*;
    use crate::signal::no_op_txn;

    #[test]
    fn session_is_tracked_until_it_closes() {
        let header = no_op_txn(SessionId(7), Zxid(1), WallMs(0)).header;
        let encode = |op: OpCode| {
            let mut bytes = Vec::new();
            TxnHeader { op, ..header }.encode(&mut bytes);
            bytes
        };
        let (write, observer) = (encode(OpCode::SetData), Some(LinkId(1)));
        let mut origins = SessionOrigins::default();
        assert!(!origins.has_moved(&write, observer));
        origins.on_revalidation(&write, None);
        origins.on_commit(&write);
        assert!(origins.has_moved(&write, observer));
        assert!(!origins.has_moved(&write, None));
        origins.on_commit(&encode(OpCode::CloseSession));
        assert!(origins.is_empty());
    }
}
