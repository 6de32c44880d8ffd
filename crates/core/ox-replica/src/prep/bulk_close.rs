//! Prepares the closeSession transaction of a session with many ephemeral znodes.
//!
//! Invariant: the transaction, its digest and all later lookups are the same as if each deletion
//! were recorded separately. Committed znodes get no change record, so the cost is one per parent.

use std::collections::BTreeSet;

use ox_jute::Decoder;
use ox_proto::{CloseSessionTxn, Txn, path};
use ox_tree::EphemeralGroup;

use super::{PrepareContext, TxnPreparer};
use crate::partial_close::LARGE_SESSION_EPHEMERALS;

impl TxnPreparer {
    /// Returns whether [`Self::prepare_bulk_close`] applies. Enforced quotas need the change of each
    /// znode.
    pub(super) fn can_close_in_bulk(&self, cx: &PrepareContext<'_>) -> bool {
        LARGE_SESSION_EPHEMERALS < cx.tree.session_ephemeral_count(cx.session)
            && !self.pending.is_closed_in_bulk(cx.session)
            && !self.quotas.has_enforced_quotas(cx.tree)
    }

    pub(super) fn prepare_bulk_close(&mut self, cx: &PrepareContext<'_>) -> Txn {
        let changed = self.pending.pending_data_lengths().map(|(path, _)| path);
        let groups = cx.tree.ephemeral_groups(cx.session, changed);
        let paths_to_delete = (self.close_session_lists).then(|| self.list_ephemerals(cx, &groups));
        for path in self.pending.changed_ephemeral_paths(cx.session) {
            let parent = self.existing_node(cx, path::parent_path(&path));
            let mut node = self
                .existing_node(cx, &path)
                .expect("an owned znode exists");
            self.record_pending_delete(
                cx,
                &path,
                &mut node,
                &mut parent.expect("a znode has a parent"),
            );
        }
        for group in &groups {
            let path = group.parent.path();
            let mut parent = self.existing_node(cx, &path).expect("a znode has a parent");
            (self.pending).record_deleted_children(
                cx.tree,
                cx.zxid,
                &path,
                &mut parent,
                group.count,
            );
        }
        let digest = groups.iter().map(|group| group.digest).sum();
        self.pending.record_bulk_close(cx.zxid, cx.session, digest);
        Txn::CloseSession(CloseSessionTxn { paths_to_delete })
    }

    /// Returns the list for the transaction, without building all paths if they cannot fit.
    fn list_ephemerals(
        &self,
        cx: &PrepareContext<'_>,
        groups: &[EphemeralGroup<'_>],
    ) -> Vec<String> {
        // Pending changes can remove no more than their own paths from the list.
        let changed = self.pending.pending_data_lengths();
        let removable: usize = changed.map(|(path, _)| 4 + path.len()).sum();
        let (most, mut committed) = (self.max_path_list_bytes() + removable, 0);
        let may_fit = cx.tree.ephemeral_nodes(cx.session).all(|node| {
            committed += 4 + node.path_len();
            committed <= most
        });
        if may_fit {
            return self.fit_path_list(self.pending.ephemeral_paths(cx.tree, cx.session));
        }
        let mut paths = self.pending.changed_ephemeral_paths(cx.session);
        paths.extend(groups.iter().map(|group| group.sample.path()));
        paths.sort_unstable();
        self.one_path_per_parent(&paths)
    }

    /// Shortens the list of a closeSession if it does not fit in a record. The list need not be
    /// complete, because each tree tracks its own ephemerals.
    pub(super) fn fit_path_list(&self, paths: Vec<String>) -> Vec<String> {
        let bytes: usize = paths.iter().map(|path| 4 + path.len()).sum();
        match bytes <= self.max_path_list_bytes() {
            true => paths,
            false => self.one_path_per_parent(&paths),
        }
    }

    /// Returns the first path under each parent, for as many parents as fit in a record. Replay
    /// needs one to update the parent's `pzxid` if a fuzzy snapshot already lacks the ephemerals.
    fn one_path_per_parent(&self, paths: &[String]) -> Vec<String> {
        let (mut parents, mut bytes) = (BTreeSet::new(), 0);
        let firsts = paths
            .iter()
            .filter(|path| parents.insert(path::parent_path(path)));
        let fitting = firsts.take_while(|path| {
            bytes += 4 + path.len();
            bytes <= self.max_path_list_bytes()
        });
        fitting.cloned().collect()
    }

    /// An oversized list would stop an Apache ZooKeeper server, whose limit is unknown here.
    fn max_path_list_bytes(&self) -> usize {
        let most = self.max_record.min(Decoder::DEFAULT_MAX_LENGTH);
        most.saturating_sub(Self::CLOSE_SESSION_OVERHEAD_BYTES)
    }
}
