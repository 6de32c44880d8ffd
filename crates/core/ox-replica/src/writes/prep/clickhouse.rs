//! Resolves ClickHouse's extended writes into ordinary multi transactions.
//!
//! Invariant: the recursive removals of one request take bounded time, and fit into a record that
//! Apache ZooKeeper reads with its default settings. `clickhouse/outcome.rs` describes the
//! transaction.

use ox_jute::Decoder;
use ox_proto::clickhouse::{CheckStatRequest, ExtendedWrite, RecursiveRequest, WriteOp};
use ox_proto::{
    Acl, CheckVersionRequest, CheckVersionTxn, Create, CreateMode, DeleteRequest, DeleteTxn,
    ErrorCode, MultiOp, Stat, Txn, path,
};

use super::{PrepareContext, TxnPreparer, check_deletable, check_path, check_version};
use crate::protocol::clickhouse::{forward, has_keeper_znode, is_descendant};
use crate::writes::pending::PendingNode;

/// The maximum number of znodes that the recursive removals of one request delete.
const MAX_REMOVED_ZNODES: usize = 10_000;

/// The maximum number of committed children and pending changes that they examine.
const MAX_EXAMINED_ENTRIES: usize = 1_000_000;

/// The size of a deletion in a multi transaction in bytes, excluding its path.
const DELETE_OVERHEAD_BYTES: usize = 12;

/// An allowance in bytes for the header of a transaction, and for each part in addition to its path
/// and data.
const PART_OVERHEAD_BYTES: usize = 64;

/// What the recursive removals of a request may still use.
struct RemovalBudget {
    znodes: usize,
    bytes: usize,
    entries: usize,
}

/// Subtracts `amount` from a budget. ClickHouse responds to `NotEmpty` by deleting the subtree in
/// smaller steps.
fn spend(budget: &mut usize, amount: usize) -> Result<(), ErrorCode> {
    *budget = budget.checked_sub(amount).ok_or(ErrorCode::NotEmpty)?;
    Ok(())
}

impl TxnPreparer {
    /// Prepares the multi transaction for an extended write.
    pub(super) fn prepare_extended_write(
        &mut self,
        cx: &PrepareContext<'_>,
        write: &ExtendedWrite,
    ) -> Result<Txn, ErrorCode> {
        if has_keeper_znode(cx.tree) {
            return Err(forward::UNSUPPORTED);
        }
        let ops = write.ops();
        let max_bytes = self.max_record.min(Decoder::DEFAULT_MAX_LENGTH);
        let own_bytes = PART_OVERHEAD_BYTES + ops.iter().map(estimate_size).sum::<usize>();
        let mut budget = RemovalBudget {
            znodes: MAX_REMOVED_ZNODES,
            bytes: max_bytes.saturating_sub(own_bytes),
            entries: MAX_EXAMINED_ENTRIES,
        };
        // For each operation, the deletions that precede its own part.
        let mut descendants = Vec::with_capacity(ops.len());
        let mut txn = self.prepare_operations(cx, ops.iter().cloned(), |prep, op| {
            let descendants = descendants.push_mut(Vec::new());
            match op {
                WriteOp::Standard(mut op) => prep.prepare_multi_op(cx, &mut op),
                WriteOp::CheckNotExists(request) => prep.prepare_absence_check(cx, request),
                WriteOp::CreateIfNotExists(create) => prep.prepare_optional_create(cx, create),
                WriteOp::CheckStat(request) => prep.prepare_stat_check(cx, *request),
                WriteOp::TryRemove(request) => prep.prepare_optional_delete(cx, request),
                WriteOp::RemoveRecursive(request) => {
                    *descendants = prep.prepare_recursive_removal(cx, &request, &mut budget)?;
                    Ok(descendants.pop().unwrap_or_else(|| no_change(request.path)))
                }
            }
        })?;
        if let Txn::Multi(multi) = &mut txn
            && !multi.txns.iter().any(|txn| matches!(txn, Txn::Error(_)))
        {
            let parts = descendants.into_iter().zip(std::mem::take(&mut multi.txns));
            let parts = parts.flat_map(|(before, own)| before.into_iter().chain([own]));
            multi.txns = parts.collect();
        }
        Ok(txn)
    }

    fn prepare_absence_check(
        &mut self,
        cx: &PrepareContext<'_>,
        mut request: CheckVersionRequest,
    ) -> Result<Txn, ErrorCode> {
        let path = request.path.clone();
        match self.prepare_version_check(cx, &mut request) {
            Ok(_) => Err(ErrorCode::NodeExists),
            Err(ErrorCode::NoNode | ErrorCode::BadVersion) => Ok(no_change(path)),
            Err(error) => Err(error),
        }
    }

    fn prepare_optional_create(
        &mut self,
        cx: &PrepareContext<'_>,
        create: Create,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        if CreateMode::from_flags(create.flags).is_some_and(CreateMode::is_sequential) {
            return Err(ErrorCode::BadArguments);
        }
        let path = create.path.clone();
        match self.prepare_multi_op(cx, &mut MultiOp::Create(create)) {
            Err(ErrorCode::NodeExists) => Ok(no_change(path)),
            other => other,
        }
    }

    fn prepare_optional_delete(
        &mut self,
        cx: &PrepareContext<'_>,
        mut request: DeleteRequest,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        check_path(&request.path)?;
        let path = request.path.clone();
        match self.prepare_delete(cx, &mut request) {
            Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => {
                Ok(no_change(path))
            }
            other => other,
        }
    }

    fn prepare_stat_check(
        &mut self,
        cx: &PrepareContext<'_>,
        request: CheckStatRequest,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        check_path(&request.path)?;
        let node = self.node_if_permitted(cx, &request.path, Acl::READ)?;
        check_version(request.version, node.stat.version)?;
        let mut fields = stat_fields(&request.stat)
            .into_iter()
            .zip(self.pending_stat(&node));
        if fields.all(|(expected, actual)| expected == -1 || expected == actual) {
            Ok(no_change(request.path))
        } else {
            Err(ErrorCode::BadVersion)
        }
    }

    /// Returns the [`stat_fields`] that a client would read after all pending changes.
    fn pending_stat(&self, node: &PendingNode) -> [i64; 11] {
        let stored = &node.stat;
        let num_children = i32::try_from(node.children).unwrap_or(i32::MAX);
        stat_fields(&Stat {
            czxid: stored.czxid,
            mzxid: stored.mzxid,
            ctime: stored.ctime,
            mtime: stored.mtime,
            version: stored.version,
            cversion: stored.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stored.aversion,
            ephemeral_owner: if self.is_ephemeral(stored) {
                stored.ephemeral_owner
            } else {
                0
            },
            data_length: i32::try_from(node.length).unwrap_or(i32::MAX),
            num_children,
            pzxid: stored.pzxid,
        })
    }

    /// Returns the deletions of a subtree, children first, or none if it does not exist.
    fn prepare_recursive_removal(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &RecursiveRequest,
        budget: &mut RemovalBudget,
    ) -> Result<Vec<Txn>, ErrorCode> {
        cx.writes?;
        let root = &request.path;
        check_path(root)?;
        check_deletable(root)?;
        let permitted = (self.node_if_permitted(cx, path::parent_path(root), Acl::DELETE))
            .and_then(|_| self.node_if_permitted(cx, root, Acl::DELETE));
        match permitted {
            Err(ErrorCode::NoNode) => return Ok(Vec::new()),
            other => other?,
        };
        let limit = request.max_znodes();
        let mut paths = self.collect_subtree(cx, root, limit.min(budget.znodes), budget)?;
        budget.znodes -= paths.len();
        // Each path sorts after its parent.
        paths.sort_unstable_by(|a, b| b.cmp(a));
        let deletions = paths.into_iter().map(|path| {
            let mut node = self.node_if_permitted(cx, &path, Acl::DELETE)?;
            let mut parent = self.existing_node(cx, path::parent_path(&path))?;
            self.record_pending_delete(cx, &path, &mut node, &mut parent);
            Ok(Txn::Delete(DeleteTxn { path }))
        });
        deletions.collect()
    }

    /// Returns the paths of `root` and its descendants after all pending changes, if there are at
    /// most `limit`.
    fn collect_subtree(
        &self,
        cx: &PrepareContext<'_>,
        root: &str,
        mut limit: usize,
        budget: &mut RemovalBudget,
    ) -> Result<Vec<String>, ErrorCode> {
        spend(&mut limit, 1)?;
        let mut paths = vec![root.to_owned()];
        // The numbers of znodes that the child counts announce, and that have been visited.
        let (mut expected, mut visited) = (1, 0);
        let mut has_searched_pending = false;
        loop {
            while let Some(path) = paths.get(visited).cloned() {
                visited += 1;
                let children = self.existing_node(cx, &path)?.children;
                spend(&mut limit, children)?;
                expected += children;
                let committed = cx.tree.get_node(&path).filter(|_| children > 0);
                for name in committed.iter().flat_map(|node| node.child_names()) {
                    let child = path::join_child(&path, name);
                    spend(&mut budget.entries, 1)?;
                    if self.pending.contains(cx.tree, &child) {
                        spend(&mut budget.bytes, DELETE_OVERHEAD_BYTES + child.len())?;
                        paths.push(child);
                    }
                }
            }
            if paths.len() == expected || has_searched_pending {
                return Ok(paths);
            }
            // The missing znodes are not committed yet. Pending changes are not indexed by parent.
            has_searched_pending = true;
            // A create or delete has two records.
            spend(&mut budget.entries, self.pending.record_count() / 2)?;
            for path in self.pending.changed_paths() {
                if is_descendant(path, root)
                    && cx.tree.get_node(path).is_none()
                    && self.pending.contains(cx.tree, path)
                {
                    spend(&mut budget.bytes, DELETE_OVERHEAD_BYTES + path.len())?;
                    paths.push(path.to_owned());
                }
            }
        }
    }
}

/// Returns the part of a transaction for an operation that succeeds without changing anything.
fn no_change(path: String) -> Txn {
    Txn::Check(CheckVersionTxn { path, version: -1 })
}

/// Estimates the size in bytes of an operation's own part of the transaction.
fn estimate_size(op: &WriteOp) -> usize {
    let data = match op {
        WriteOp::Standard(MultiOp::SetData(request)) => request.data.as_ref(),
        _ => op.as_create().and_then(|create| create.data.as_ref()),
    };
    PART_OVERHEAD_BYTES + op.path().len() + data.map_or(0, |data| data.len())
}

fn stat_fields(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid,
        stat.mzxid,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid,
    ]
}
