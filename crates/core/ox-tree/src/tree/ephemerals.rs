//! Iterates over the ephemeral znodes of a session.

use ox_proto::SessionId;

use super::{DataTree, NodeRef};

impl DataTree {
    /// Iterates over a session's ephemeral znodes in unspecified order.
    pub fn ephemeral_nodes(&self, session: SessionId) -> impl Iterator<Item = NodeRef<'_>> {
        self.ephemeral_ids(session).map(|id| self.node_by_id(id))
    }

    pub(crate) fn ephemeral_ids(&self, session: SessionId) -> impl Iterator<Item = u32> {
        self.owned.ephemeral_ids(session, 0)
    }

    /// Passes up to `max_znodes` of a session's ephemeral znodes to `visit`, starting at the
    /// position `start`, which is initially 0. Returns the next position if more remain.
    pub fn visit_ephemerals<'a>(
        &'a self,
        session: SessionId,
        start: u32,
        max_znodes: usize,
        visit: impl FnMut(NodeRef<'a>),
    ) -> Option<u32> {
        let mut ids = self.owned.ephemeral_ids(session, start);
        let chunk = ids.by_ref().take(max_znodes);
        chunk.map(|id| self.node_by_id(id)).for_each(visit);
        ids.next()
    }
}
