//! A view of the tree with all outstanding proposals applied.
//!
//! Invariant: a znode that a proposal changes has a record here until that proposal commits, and
//! its newest record takes precedence. All other znodes are read from the committed tree. Source:
//! `ChangeRecord` and `ZooKeeperServer.outstandingChanges`; client-protocol.md 4.3, storage.md 9.

mod records;
mod sorted_paths;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::{Acl, ErrorCode, SessionId, StatPersisted, Zxid};
use ox_tree::digest::{aversion_delta, child_change_delta};
use ox_tree::{DataTree, NodeHandle, PathHash, PreparedChange};

use records::{ChangeKind, ChangeRecord, ChangeRecords};
use sorted_paths::SortedPaths;

/// The state that a znode will have once all outstanding proposals are applied.
#[derive(Clone, Debug)]
pub(crate) struct PendingNode {
    pub(crate) stat: StatPersisted,
    pub(crate) children: usize,
    /// The sequence number for the next sequential child. It equals `stat.cversion` until that
    /// counter reaches its maximum.
    ///
    /// After that, this value wraps around while creates are pending, but the counter stored in the
    /// tree does not. Apache ZooKeeper behaves the same way.
    pub(crate) sequence: i32,
    /// The ACL, or `None` for the open ACL (`world:anyone:cdrwa`).
    pub(crate) acl: Option<Arc<[Acl]>>,
    /// The data length in bytes.
    pub(crate) length: usize,
    /// The znode's digest after the last recorded change.
    digest: u32,
    hash: PathHash,
    /// The znode in the committed tree, unless a pending change has created it.
    handle: Option<NodeHandle>,
}

impl PendingNode {
    /// Creates a pending znode without data, whose path has this `hash`.
    #[inline]
    pub(crate) fn new(stat: StatPersisted, acl: Option<Arc<[Acl]>>, hash: PathHash) -> Self {
        Self {
            sequence: stat.cversion,
            stat,
            children: 0,
            acl,
            length: 0,
            digest: 0,
            hash,
            handle: None,
        }
    }

    pub(crate) fn handle(&self) -> Option<NodeHandle> {
        self.handle
    }
}

/// A view of the data tree that includes the changes that have been proposed but not yet applied.
#[derive(Debug)]
pub(crate) struct PendingView {
    records: ChangeRecords,
    /// The pending creates and deletes of ephemeral znodes, by session. No entry is empty.
    ephemeral_index: HashMap<SessionId, EphemeralChanges, FixedState>,
    sorted_paths: SortedPaths,
    /// The tree digest after all pending changes.
    digest: i64,
    undo: RollbackPoint,
}

#[derive(Debug, Default)]
struct EphemeralChanges {
    /// The numbers of the records that create znodes, oldest first. Some of these znodes may have
    /// been deleted since.
    created: VecDeque<usize>,
    /// The number of records that delete znodes.
    deleted: usize,
}

/// The state to restore if the proposal that is being prepared is rolled back.
#[derive(Debug, Default)]
struct RollbackPoint {
    digest: i64,
    next_number: usize,
}

impl PendingView {
    /// Creates a view of `tree` without pending changes.
    pub(crate) fn new(tree: &DataTree, hash_seed: u64) -> Self {
        Self {
            records: ChangeRecords::new(),
            ephemeral_index: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            sorted_paths: SortedPaths::default(),
            digest: tree.digest(),
            undo: RollbackPoint::default(),
        }
    }

    /// Returns the tree digest after all pending changes.
    pub(crate) fn tree_digest(&self) -> i64 {
        self.digest
    }

    /// Returns a znode's state after all pending changes.
    #[inline]
    pub(crate) fn lookup_node(
        &self,
        tree: &DataTree,
        path: &str,
    ) -> Result<PendingNode, ErrorCode> {
        let hash = tree.path_hash(path);
        if let Some(record) = self.records.find_newest(path, hash) {
            return record.surviving_node().cloned().ok_or(ErrorCode::NoNode);
        }
        let node = tree
            .get_node_with_hash(path, hash)
            .ok_or(ErrorCode::NoNode)?;
        Ok(PendingNode {
            children: node.child_count(),
            length: node.data().map_or(0, <[u8]>::len),
            digest: node.digest(),
            handle: Some(node.handle()),
            ..PendingNode::new(node.stat_persisted(), node.restricted_acl().cloned(), hash)
        })
    }

    /// Returns whether the znode exists after all pending changes.
    pub(crate) fn contains(&self, tree: &DataTree, path: &str) -> bool {
        self.contains_with_hash(tree, path, tree.path_hash(path))
    }

    #[inline]
    pub(crate) fn contains_with_hash(&self, tree: &DataTree, path: &str, hash: PathHash) -> bool {
        match self.records.find_newest(path, hash) {
            Some(record) => record.surviving_node().is_some(),
            None => tree.get_node_with_hash(path, hash).is_some(),
        }
    }

    /// Iterates over the paths of the changed znodes, in the order of their latest changes.
    pub(crate) fn changed_paths(&self) -> impl Iterator<Item = &str> {
        self.records.newest().map(|(path, _)| path)
    }

    /// Returns the path of each changed znode at or below `root`, with its data length after all
    /// pending changes. The length is `None` if the znode will not exist.
    pub(crate) fn pending_data_lengths<'a>(
        &'a mut self,
        tree: &'a DataTree,
        root: &'a str,
    ) -> impl Iterator<Item = (&'a str, Option<usize>)> {
        let records = &self.records;
        let paths = self.sorted_paths.subtree(records, root);
        paths.filter_map(|path| {
            let record = records.find_newest(path, tree.path_hash(path))?;
            Some((path, record.surviving_node().map(|node| node.length)))
        })
    }

    /// Records that proposal `zxid` creates a znode below the one with the handle `parent`.
    #[inline]
    pub(crate) fn record_create(
        &mut self,
        tree: &DataTree,
        zxid: Zxid,
        (path, data): (&str, Option<&[u8]>),
        node: &mut PendingNode,
        parent: Option<NodeHandle>,
    ) {
        let owner = SessionId(node.stat.ephemeral_owner);
        if owner != SessionId::NONE {
            let changes = self.ephemeral_index.entry(owner).or_default();
            changes.created.push_back(self.records.next_number());
        }
        node.length = data.map_or(0, <[u8]>::len);
        let digest = tree.digest_of(path, data, &node.stat);
        self.push_record(zxid, path, ChangeKind::Created, node, digest, parent);
    }

    /// Records that proposal `zxid` sets a znode's data. `node` already has the new stat.
    #[inline]
    pub(crate) fn record_set_data(
        &mut self,
        tree: &DataTree,
        zxid: Zxid,
        (path, data): (&str, Option<&[u8]>),
        node: &mut PendingNode,
    ) {
        node.length = data.map_or(0, <[u8]>::len);
        let (digest, handle) = (tree.digest_of(path, data, &node.stat), node.handle);
        self.push_record(zxid, path, ChangeKind::Updated, node, digest, handle);
    }

    /// Records that proposal `zxid` sets a znode's `aversion`. `node` already has the new ACL.
    pub(crate) fn record_set_acl(
        &mut self,
        tree: &DataTree,
        zxid: Zxid,
        path: &str,
        node: &mut PendingNode,
        aversion: i32,
    ) {
        let before = std::mem::replace(&mut node.stat.aversion, aversion);
        let digest = if tree.is_in_digest(path) {
            node.digest ^ aversion_delta(before, aversion)
        } else {
            0
        };
        let handle = node.handle;
        self.push_record(zxid, path, ChangeKind::Updated, node, digest, handle);
    }

    /// Records that proposal `zxid` sets the `cversion` and `pzxid` of a znode. `parent` already has
    /// the new child count.
    #[inline]
    pub(crate) fn record_child_change(
        &mut self,
        tree: &DataTree,
        zxid: Zxid,
        path: &str,
        parent: &mut PendingNode,
        after: (i32, i64),
    ) {
        let before = (parent.stat.cversion, parent.stat.pzxid);
        (parent.stat.cversion, parent.stat.pzxid) = after;
        let digest = if tree.is_in_digest(path) {
            parent.digest ^ child_change_delta(before, after)
        } else {
            0
        };
        self.push_record(zxid, path, ChangeKind::ChildChanged, parent, digest, None);
    }

    /// Records that proposal `zxid` deletes `count` children of a znode.
    #[inline]
    pub(crate) fn record_deleted_children(
        &mut self,
        tree: &DataTree,
        zxid: Zxid,
        path: &str,
        parent: &mut PendingNode,
        count: usize,
    ) {
        parent.children -= count;
        // A restored tree can hold zxids from the future, and a delete never lowers `pzxid`.
        let after = (parent.stat.cversion, parent.stat.pzxid.max(zxid.0));
        self.record_child_change(tree, zxid, path, parent, after);
    }

    /// Records that proposal `zxid` deletes a znode.
    #[inline]
    pub(crate) fn record_delete(&mut self, zxid: Zxid, path: &str, node: &mut PendingNode) {
        let (owner, handle) = (SessionId(node.stat.ephemeral_owner), node.handle);
        if owner != SessionId::NONE {
            self.ephemeral_index.entry(owner).or_default().deleted += 1;
        }
        self.push_record(zxid, path, ChangeKind::Deleted, node, 0, handle);
    }

    /// Records a change that gives `node` the new `digest`. Unless the znode is new, `node` must
    /// come from [`lookup_node`](Self::lookup_node), with no other change to it in between.
    #[inline]
    fn push_record(
        &mut self,
        zxid: Zxid,
        path: &str,
        kind: ChangeKind,
        node: &mut PendingNode,
        digest: u32,
        handle: Option<NodeHandle>,
    ) {
        let before = std::mem::replace(&mut node.digest, digest);
        self.digest = (self.digest.wrapping_sub(before.into())).wrapping_add(digest.into());
        let prepared = PreparedChange {
            handle,
            hash: node.hash,
            digest,
        };
        self.records.push(zxid, path, kind, node, prepared);
    }

    fn find_newest_record(&self, tree: &DataTree, path: &str) -> Option<&ChangeRecord> {
        self.records.find_newest(path, tree.path_hash(path))
    }

    /// Starts a proposal, which [`roll_back`](Self::roll_back) can undo.
    #[inline]
    pub(crate) fn begin_proposal(&mut self) {
        self.undo = RollbackPoint {
            digest: self.digest,
            next_number: self.records.next_number(),
        };
    }

    /// Returns the number of change records since [`begin_proposal`](Self::begin_proposal).
    #[inline]
    pub(crate) fn proposal_record_count(&self) -> usize {
        self.records.next_number() - self.undo.next_number
    }

    /// Discards the changes since [`begin_proposal`](Self::begin_proposal). No transaction may be applied in between.
    pub(crate) fn roll_back(&mut self) {
        self.digest = self.undo.digest;
        self.sorted_paths.roll_back(self.undo.next_number);
        while self.records.next_number() != self.undo.next_number {
            if let Some(change) = indexed_change(&self.records.pop_newest()) {
                self.unindex_ephemeral(change, VecDeque::pop_back);
            }
        }
    }

    fn unindex_ephemeral(
        &mut self,
        (session, kind): (SessionId, ChangeKind),
        pop: fn(&mut VecDeque<usize>) -> Option<usize>,
    ) {
        if let Some(changes) = self.ephemeral_index.get_mut(&session) {
            if kind == ChangeKind::Created {
                pop(&mut changes.created);
            } else {
                changes.deleted -= 1;
            }
            if changes.created.is_empty() && changes.deleted == 0 {
                self.ephemeral_index.remove(&session);
            }
        }
    }

    /// Iterates over the operations of the oldest outstanding proposal, if it is `zxid`.
    #[inline]
    pub(crate) fn prepared_changes(&self, zxid: Zxid) -> impl Iterator<Item = &PreparedChange> {
        let records = self.records.pending();
        let records = records.take_while(move |record| record.zxid == zxid);
        let operations = records.filter(|record| record.kind != ChangeKind::ChildChanged);
        operations.map(|record| &record.prepared)
    }

    /// Iterates over the first few znodes that the proposals up to `zxid` change.
    pub(crate) fn next_handles(&self, zxid: Zxid) -> impl Iterator<Item = NodeHandle> + Clone {
        const MAX_RECORDS: usize = 256;
        let records = self.records.pending().take(MAX_RECORDS);
        let records = records.take_while(move |record| record.zxid <= zxid);
        records.filter_map(|record| record.prepared.handle)
    }

    /// Returns the number of change records, which [`Self::changed_paths`] all visits.
    pub(crate) fn record_count(&self) -> usize {
        self.records.pending_count()
    }

    /// Drops the change records of proposal `zxid` after it has been applied to the tree.
    #[inline]
    pub(crate) fn on_applied(&mut self, zxid: Zxid) {
        let mut count = 0;
        while let Some(record) = self.records.nth_pending(count)
            && record.zxid <= zxid
        {
            if let Some(change) = indexed_change(record) {
                self.unindex_ephemeral(change, VecDeque::pop_front);
            }
            count += 1;
        }
        self.records.drop_oldest(count);
        self.sorted_paths.clear_if_stale(&self.records);
    }

    /// Asserts that the change records are in order and that the index points to the newest record
    /// of each znode.
    pub(crate) fn assert_invariants(&self) {
        let records = || self.records.pending();
        assert!(
            records().is_sorted_by_key(|record| record.zxid),
            "proposals are in order"
        );
        let newest = BTreeMap::from_iter(records().map(|it| (self.records.path(it), it)));
        for (path, newest) in newest {
            let found = self.records.find_newest(path, newest.prepared.hash);
            assert!(
                found.is_some_and(|found| std::ptr::eq(found, newest)),
                "the index must point to the newest record of {path}"
            );
        }
        let changes = self.ephemeral_index.values();
        let indexed: usize = changes.map(|own| own.created.len() + own.deleted).sum();
        assert_eq!(indexed, records().filter_map(indexed_change).count());
    }

    /// Returns whether `session` will own at least `count` ephemeral znodes after all pending
    /// changes.
    pub(crate) fn owns_at_least(&self, tree: &DataTree, session: SessionId, count: usize) -> bool {
        let changes = self.ephemeral_index.get(&session);
        let (created, deleted) = changes.map_or((0, 0), |own| (own.created.len(), own.deleted));
        count.saturating_add(deleted) <= tree.session_ephemeral_count(session) + created
    }

    /// Returns the sorted paths of the ephemeral znodes that `session` will own after all pending
    /// changes.
    pub(crate) fn ephemeral_paths(&self, tree: &DataTree, session: SessionId) -> Vec<String> {
        let ephemeral_index = self.ephemeral_index.get(&session);
        let created = ephemeral_index.into_iter().flat_map(|own| &own.created);
        let created = created.map(|number| self.records.path(self.records.get(*number)));
        let mut paths: Vec<_> = tree
            .ephemeral_nodes(session)
            .map(|node| node.path())
            .chain(created.map(str::to_owned))
            .filter(|path| {
                let newest = self.find_newest_record(tree, path);
                newest.is_none_or(|record| is_owned_by(record, session))
            })
            .collect();
        paths.sort_unstable();
        paths.dedup();
        paths
    }
}

/// Returns whether the znode exists after the change, and belongs to `session`.
fn is_owned_by(record: &ChangeRecord, session: SessionId) -> bool {
    record.kind != ChangeKind::Deleted && record.owner() == Some(session)
}

/// Returns the session and the kind of a record that creates or deletes an ephemeral znode.
#[inline]
fn indexed_change(record: &ChangeRecord) -> Option<(SessionId, ChangeKind)> {
    let session = record.owner()?;
    matches!(record.kind, ChangeKind::Created | ChangeKind::Deleted)
        .then_some((session, record.kind))
}
