//! Prepares the closeSession transaction of a session with many ephemeral znodes, in steps.
//!
//! Invariant: the transaction's effect, its digest and all later lookups are the same as if each
//! deletion were recorded separately. Unless a quota is enforced, only the parents of committed
//! znodes get change records. Nothing else may be prepared or applied between the steps.

use std::collections::{BTreeMap, BTreeSet};

use ox_jute::Decoder;
use ox_proto::{CloseSessionTxn, Txn, Zxid, path};

use super::{PrepareContext, TxnPreparer};

const ZNODES_PER_STEP: usize = 256;

/// The progress of preparing a closeSession.
#[derive(Debug, Default)]
pub(crate) struct ClosePreparation {
    /// Whether the deletions get no change records. Enforced quotas need each one, in order.
    is_bulk: bool,
    /// The position of the next committed znode to visit, or `None` if all have been visited.
    position: Option<u32>,
    /// The paths that have yet to be listed. Once the list cannot be complete, a bulk close adds
    /// only enough to cover each parent.
    paths: BTreeSet<String>,
    /// The size of the complete list.
    total_bytes: usize,
    /// The sum of the digests of the znodes without change records.
    digest: i64,
    list: PathList,
}

/// The list of a closeSession, which is built in sorted order. It need not be complete, because each
/// tree tracks its own ephemerals.
#[derive(Debug, Default)]
struct PathList {
    paths: Vec<String>,
    bytes: usize,
    /// The parents that a shortened list covers.
    parents: BTreeSet<String>,
}

impl PathList {
    /// Adds a path. If the complete list of `total_bytes` exceeds `max_bytes`, only the first path
    /// under each parent is kept, for as many parents as fit. Replay needs one to update the parent's
    /// `pzxid` if a fuzzy snapshot already lacks the ephemerals.
    fn push(&mut self, path: String, total_bytes: usize, max_bytes: usize) {
        if max_bytes < total_bytes {
            let parent = path::parent_path(&path);
            if max_bytes < self.bytes || self.parents.contains(parent) {
                return;
            }
            self.parents.insert(parent.to_owned());
        }
        self.bytes += encoded_size(&path);
        if self.bytes <= max_bytes {
            self.paths.push(path);
        } else {
            // The last step is the longest already, because it encodes the list.
            self.parents.clear();
        }
    }
}

fn encoded_size(path: &str) -> usize {
    4 + path.len()
}

impl TxnPreparer {
    /// Begins a closeSession with the ephemerals that have pending changes.
    pub(crate) fn begin_large_close(&mut self, cx: &PrepareContext<'_>) -> ClosePreparation {
        self.begin_txn();
        let is_repeated = self.pending.is_closed_in_bulk(cx.session);
        let mut close = ClosePreparation {
            is_bulk: !is_repeated && !self.quotas.has_enforced_quotas(cx.tree),
            position: (!is_repeated).then_some(0),
            ..ClosePreparation::default()
        };
        // Growing later would copy megabytes in one step. Each deletion needs up to two records.
        // The margin is for the writes that are prepared before the close commits.
        let count = cx.tree.session_ephemeral_count(cx.session) / 4 * 5;
        (self.pending).reserve_records(count * if close.is_bulk { 1 } else { 2 });
        for path in self.pending.changed_ephemeral_paths(cx.session) {
            if close.is_bulk {
                self.record_ephemeral_deletion(cx, &path);
            }
            close.total_bytes += encoded_size(&path);
            close.paths.insert(path);
        }
        close
    }

    /// Performs the next step of a closeSession. Returns the transaction after the last.
    pub(crate) fn continue_large_close(
        &mut self,
        cx: &PrepareContext<'_>,
        close: &mut ClosePreparation,
    ) -> Option<Txn> {
        if let Some(position) = close.position {
            self.visit_committed_ephemerals(cx, close, position);
            return None;
        }
        for path in std::iter::from_fn(|| close.paths.pop_first()).take(ZNODES_PER_STEP) {
            if !close.is_bulk {
                self.record_ephemeral_deletion(cx, &path);
            }
            (close.list).push(path, close.total_bytes, self.max_path_list_bytes());
        }
        if !close.paths.is_empty() {
            return None;
        }
        if close.is_bulk {
            (self.pending).record_bulk_close(cx.zxid, cx.session, close.digest);
        }
        let paths = std::mem::take(&mut close.list.paths);
        let paths_to_delete = self.close_session_lists.then_some(paths);
        Some(Txn::CloseSession(CloseSessionTxn { paths_to_delete }))
    }

    fn visit_committed_ephemerals(
        &mut self,
        cx: &PrepareContext<'_>,
        close: &mut ClosePreparation,
        position: u32,
    ) {
        let mut deleted_children = BTreeMap::<String, usize>::new();
        close.position =
            (cx.tree).visit_ephemerals(cx.session, position, ZNODES_PER_STEP, |node| {
                let path = node.path();
                if self.pending.has_record(cx.tree, &path) {
                    return;
                }
                close.total_bytes += encoded_size(&path);
                if close.is_bulk {
                    close.digest += i64::from(node.digest());
                    let parent = path::parent_path(&path);
                    if let Some(count) = deleted_children.get_mut(parent) {
                        *count += 1;
                        if self.max_path_list_bytes() < close.total_bytes {
                            return;
                        }
                    } else {
                        deleted_children.insert(parent.to_owned(), 1);
                    }
                }
                close.paths.insert(path);
            });
        for (path, count) in deleted_children {
            let mut parent = self.existing_node(cx, &path).expect("a znode has a parent");
            (self.pending).record_deleted_children(cx.tree, cx.zxid, &path, &mut parent, count);
        }
    }

    fn record_ephemeral_deletion(&mut self, cx: &PrepareContext<'_>, path: &str) {
        let parent = self.existing_node(cx, path::parent_path(path));
        let mut parent = parent.expect("a znode has a parent");
        let mut node = self.existing_node(cx, path).expect("an owned znode exists");
        self.record_pending_delete(cx, path, &mut node, &mut parent);
    }

    /// Drops some change records of the committed closeSession `zxid`, after which nothing may be
    /// prepared until it is applied. Returns whether more may remain.
    pub(crate) fn release_close_records(&mut self, zxid: Zxid) -> bool {
        let has_more = self.pending.drop_records(zxid, ZNODES_PER_STEP);
        if !has_more {
            self.pending.shrink_records();
        }
        has_more
    }

    /// Shortens the sorted list of a closeSession if it does not fit in a record.
    pub(super) fn fit_path_list(&self, paths: Vec<String>) -> Vec<String> {
        let total_bytes = paths.iter().map(|path| encoded_size(path)).sum();
        let mut list = PathList::default();
        for path in paths {
            list.push(path, total_bytes, self.max_path_list_bytes());
        }
        list.paths
    }

    /// An oversized list would stop an Apache ZooKeeper server, whose limit is unknown here.
    fn max_path_list_bytes(&self) -> usize {
        let most = self.max_record.min(Decoder::DEFAULT_MAX_LENGTH);
        most.saturating_sub(Self::CLOSE_SESSION_OVERHEAD_BYTES)
    }
}
