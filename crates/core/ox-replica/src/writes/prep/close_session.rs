//! Prepares a closeSession transaction, in time proportional to the session's ephemeral znodes.
//!
//! Invariant: the transaction deletes all of them, whatever it lists, because each tree tracks its
//! own ephemerals. The list matters only for replay onto a snapshot that Apache ZooKeeper or an
//! earlier release wrote during the close. Source: storage.md 4.2.

use std::collections::BTreeSet;

use ox_proto::{CloseSessionTxn, Txn, path};
use ox_tree::{OwnerKind, owner_kind};

use super::{PrepareContext, TxnPreparer};
use crate::writes::quota::UsageDelta;

/// An upper bound on the size of a closeSession record, excluding its paths.
const OVERHEAD_BYTES: usize = 64;

impl TxnPreparer {
    /// Prepares a closeSession transaction, which deletes the session's ephemeral znodes, including
    /// those whose creation is still pending.
    pub(crate) fn prepare_close_session(&mut self, cx: &PrepareContext<'_>) -> Txn {
        let mut paths = self.pending.ephemeral_paths(cx.tree, cx.session);
        // With `emulate353TTLNodes`, the ephemerals of a negative session ID are TTL nodes.
        if matches!(owner_kind(cx.session.0, &self.options), OwnerKind::Ttl(_)) {
            paths.clear();
        }
        for siblings in paths.chunk_by(|a, b| path::parent_path(a) == path::parent_path(b)) {
            self.record_sibling_deletions(cx, siblings);
        }
        let max_bytes = self.max_close_record.saturating_sub(OVERHEAD_BYTES);
        Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: self.close_session_lists.then(|| fit_list(paths, max_bytes)),
        })
    }

    fn record_sibling_deletions(&mut self, cx: &PrepareContext<'_>, siblings: &[String]) {
        let parent_path = path::parent_path(&siblings[0]);
        let parent = self.existing_node(cx, parent_path);
        let mut parent = parent.expect("a znode has a parent");
        let count = siblings.len();
        self.pending
            .record_deleted_children(cx.tree, cx.zxid, parent_path, &mut parent, count);
        for path in siblings {
            let mut node = self.existing_node(cx, path).expect("an owned znode exists");
            let growth = UsageDelta::from_data_lengths(Some(node.length), None);
            self.pending.record_delete(cx.zxid, path, &mut node);
            self.record_usage(cx, path, None, growth);
        }
    }
}

/// Returns all `paths` if they fit in `max_bytes`. Otherwise returns the first under each parent,
/// for as many parents as fit, because one path is enough to update the parent's `pzxid`.
fn fit_list(paths: Vec<String>, max_bytes: usize) -> Vec<String> {
    let encoded_size = |path: &String| 4 + path.len();
    if paths.iter().map(encoded_size).sum::<usize>() <= max_bytes {
        return paths;
    }
    let (mut parents, mut bytes) = (BTreeSet::new(), 0);
    let first_children = paths
        .iter()
        .filter(|path| parents.insert(path::parent_path(path)));
    let fitting = first_children.take_while(|path| {
        bytes += encoded_size(path);
        bytes <= max_bytes
    });
    fitting.cloned().collect()
}
