//! The transactions to undo.

use ox_proto::{SessionId, TxnHeader};
use ox_toolkit::filter::ZxidRange;

/// Selects the changes that some sessions made to a subtree.
#[derive(Clone, Debug)]
pub(crate) struct UndoSelection {
    pub ranges: Vec<ZxidRange>,
    /// The sessions whose changes are selected, in ascending order; all clients if it is empty.
    pub sessions: Vec<SessionId>,
    pub subtree: String,
}

impl UndoSelection {
    /// Returns whether the transaction is selected. The server's own deletions never are.
    pub(super) fn contains(&self, header: &TxnHeader) -> bool {
        let session = header.client_id;
        session != SessionId::NONE
            && self.ranges.iter().any(|range| range.contains(header.zxid))
            && (self.sessions.is_empty() || self.sessions.binary_search(&session).is_ok())
    }
}
