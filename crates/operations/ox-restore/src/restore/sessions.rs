//! Ends the sessions of a restored state.
//!
//! Invariant: the result depends only on the state, so members that are restored separately agree.

use ox_proto::{CloseSessionTxn, OpCode, Txn, TxnHeader, Zxid};
use ox_toolkit::state::RebuiltState;

/// How far the zxid advances when the sessions end.
///
/// Apache ZooKeeper assumes that equal zxids mean equal trees, and no digest covers the sessions. The
/// result therefore needs a zxid that neither the restore point nor a discarded write has, so that a
/// member with either of those synchronizes by snapshot. A constant keeps backups in their order.
const ZXID_STEP: i64 = 1 << 30;

/// The numbers of sessions and ephemeral znodes that [`end_sessions`] has removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndedSessions {
    pub sessions: usize,
    pub ephemerals: usize,
}

/// Closes all sessions, deletes their ephemeral znodes, and advances the zxid.
pub(crate) fn end_sessions(state: &mut RebuiltState) -> EndedSessions {
    let tree = &mut state.tree;
    let zxid = Zxid(tree.last_zxid().0.saturating_add(ZXID_STEP));
    let znodes = tree.node_count();
    // The tree's own list of owners would include those of TTL nodes.
    let sessions = std::mem::take(&mut state.sessions);
    let close = Txn::CloseSession(CloseSessionTxn {
        paths_to_delete: None,
    });
    for &client_id in sessions.keys() {
        let header = TxnHeader {
            client_id,
            cxid: 0,
            zxid,
            time: 0,
            op: OpCode::CloseSession,
        };
        tree.apply_txn(&header, &close, &mut |_| {});
    }
    tree.set_last_zxid(zxid);
    EndedSessions {
        sessions: sessions.len(),
        ephemerals: znodes - tree.node_count(),
    }
}
