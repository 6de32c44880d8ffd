//! Quotas, checked against the usage that the tree will have once all proposals are applied.
//!
//! Invariant: a quota that a proposal changes has an entry here until that proposal is applied, and
//! the entry equals what the tree will hold then. The result of a write therefore does not depend
//! on how many earlier writes are still uncommitted. ZooKeeper checks only the committed usage
//! (ZOOKEEPER-3301); client-protocol.md 10.

use std::collections::{BTreeMap, VecDeque};

use ox_proto::{ErrorCode, Zxid, path};
use ox_tree::{DataTree, QuotaBreach, QuotaNode, QuotaState, QuotaValue, StatsTrack};

use crate::writes::pending::PendingView;

/// The quota changes made by unapplied proposals, keyed by the path that each quota applies to.
#[derive(Debug, Default)]
pub(crate) struct PendingQuotas {
    entries: BTreeMap<Box<str>, PendingQuotaEntry>,
    /// The quotas that each proposal changes, oldest first. Some were rolled back.
    changes: VecDeque<(Zxid, Box<str>)>,
    /// The previous values of the entries that the current proposal has changed, kept for rollback.
    undo: BTreeMap<Box<str>, Option<PendingQuotaEntry>>,
    /// The operations of the current multi that exceed a quota only because of earlier operations
    /// in the same multi.
    overdrafts: Vec<DeferredQuotaBreach>,
    /// The index of the current operation in its multi.
    operation: usize,
}

#[derive(Clone, Copy, Debug)]
struct PendingQuotaEntry {
    state: QuotaState,
    /// The zxid of the last proposal that changes this quota.
    zxid: Zxid,
}

#[derive(Debug)]
struct DeferredQuotaBreach {
    operation: usize,
    governed: Box<str>,
    growth: UsageDelta,
}

/// The change in quota usage caused by a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UsageDelta {
    count: i64,
    bytes: i64,
}

impl UsageDelta {
    /// Computes the usage change from a znode's data length before and after a write. A length of
    /// `None` means that the znode does not exist.
    pub(crate) fn from_data_lengths(old_len: Option<usize>, new_len: Option<usize>) -> Self {
        let bytes = |length: Option<usize>| i64::try_from(length.unwrap_or(0)).unwrap_or(i64::MAX);
        Self {
            count: i64::from(new_len.is_some()) - i64::from(old_len.is_some()),
            bytes: bytes(new_len) - bytes(old_len),
        }
    }

    fn add_to_usage(self, usage: &mut StatsTrack) {
        usage.count = usage.count.wrapping_add(self.count);
        usage.bytes = usage.bytes.wrapping_add(self.bytes);
    }
}

/// A change to a single znode that has already been recorded as pending.
#[derive(Clone, Copy)]
pub(crate) struct ZnodeChange<'a> {
    pub(crate) zxid: Zxid,
    pub(crate) path: &'a str,
    /// The new data; `None` for null data and for a deletion.
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) growth: UsageDelta,
}

impl PendingQuotas {
    /// Starts a proposal, whose changes can be undone with [`roll_back`](Self::roll_back).
    #[inline]
    pub(crate) fn begin_proposal(&mut self) {
        // Clearing an empty map is not free, and this runs for every write.
        if !self.undo.is_empty() {
            self.undo.clear();
            self.overdrafts.clear();
        }
    }

    /// Sets the index of the multi operation that is being prepared.
    pub(crate) fn begin_operation(&mut self, index: usize) {
        self.operation = index;
    }

    /// Discards the changes of the current proposal.
    pub(crate) fn roll_back(&mut self) {
        self.overdrafts.clear();
        while let Some((governed, replaced)) = self.undo.pop_first() {
            match replaced {
                Some(entry) => self.entries.insert(governed, entry),
                None => self.entries.remove(&governed),
            };
        }
    }

    /// Drops the entries whose last change has been applied to the tree.
    #[inline]
    pub(crate) fn on_applied(&mut self, zxid: Zxid) {
        while let Some((_, governed)) = self.changes.pop_front_if(|(at, _)| *at <= zxid) {
            if self
                .entries
                .get(&governed)
                .is_some_and(|entry| entry.zxid <= zxid)
            {
                self.entries.remove(&governed);
            }
        }
    }

    /// Returns the quota limit that a write would exceed.
    ///
    /// In a multi, a write sometimes exceeds a hard limit only because of earlier operations. Later
    /// operations may still free the space, so that case is decided by
    /// [`first_deferred_breach`](Self::first_deferred_breach).
    ///
    /// # Errors
    /// Returns `MarshallingError` if the limits cannot be parsed.
    pub(crate) fn check_limits(
        &mut self,
        tree: &DataTree,
        path: &str,
        growth: UsageDelta,
    ) -> Result<Option<QuotaBreach>, ErrorCode> {
        let UsageDelta { count, bytes } = growth;
        if self.entries.is_empty() {
            return tree.quota_breach(path, bytes, count);
        }
        let Some((governed, state)) = self.find_applicable_quota(tree, path) else {
            return Ok(None);
        };
        let breach = state.find_breach(governed, bytes, count)?;
        if breach.as_ref().is_some_and(|breach| breach.is_hard)
            && let Some(replaced) = self.undo.get(governed)
        {
            let before = replaced.map_or_else(|| tree.quota_state(governed), |entry| entry.state);
            let alone = before.find_breach(governed, bytes, count)?;
            if !alone.is_some_and(|breach| breach.is_hard) {
                self.overdrafts.push(DeferredQuotaBreach {
                    operation: self.operation,
                    governed: governed.into(),
                    growth,
                });
                return Ok(None);
            }
        }
        Ok(breach)
    }

    /// Returns the index of the first operation in a multi that exceeded a hard limit, and the breach.
    /// It considers only limits that are still exceeded after the whole multi.
    pub(crate) fn first_deferred_breach(&self, tree: &DataTree) -> Option<(usize, QuotaBreach)> {
        self.overdrafts.iter().find_map(|overdraft| {
            let UsageDelta { count, bytes } = overdraft.growth;
            let mut state = self.quota_state(tree, &overdraft.governed);
            // Repeat the check as if this operation had been the last one.
            if let QuotaValue::Valid(usage) = &mut state.usage {
                let (count, bytes) = (-count, -bytes);
                UsageDelta { count, bytes }.add_to_usage(usage);
            }
            // A multi cannot write unparsable limits.
            let breach = state
                .find_breach(&overdraft.governed, bytes, count)
                .ok()??;
            breach.is_hard.then_some((overdraft.operation, breach))
        })
    }

    /// Updates the pending quotas for a znode change. The calculation is the same one that the data
    /// tree performs when it applies the change. It also runs while quotas are not enforced, because a
    /// reload can change that between two proposals.
    #[expect(
        clippy::inline_always,
        reason = "a call costs more than the check, on every write"
    )]
    #[inline(always)]
    pub(crate) fn record_change(
        &mut self,
        tree: &DataTree,
        pending: &mut PendingView,
        change: ZnodeChange<'_>,
    ) {
        let has_quotas = tree.has_quotas() || !self.entries.is_empty();
        if has_quotas || change.path.starts_with(path::QUOTA_PATH) {
            self.update_quotas(tree, pending, change);
        }
    }

    #[cold]
    fn update_quotas(
        &mut self,
        tree: &DataTree,
        pending: &mut PendingView,
        change: ZnodeChange<'_>,
    ) {
        self.on_quota_znode_changed(tree, pending, change);
        self.update_usage(tree, pending, change);
    }

    /// Updates the pending quotas after a change to a `zookeeper_limits` or `zookeeper_stats`
    /// znode.
    fn on_quota_znode_changed(
        &mut self,
        tree: &DataTree,
        pending: &mut PendingView,
        change: ZnodeChange<'_>,
    ) {
        let Some((governed, node)) = QuotaNode::parse_path(change.path) else {
            return;
        };
        let mut state = self.quota_state(tree, governed);
        let written = QuotaValue::parse(change.data);
        match (node, change.growth.count) {
            (QuotaNode::Limits, ..0) => state.limits = QuotaValue::Missing,
            (QuotaNode::Limits, 0) if state.limits == QuotaValue::Missing => {}
            (QuotaNode::Limits, _) => state.limits = written,
            (QuotaNode::Stats, ..0) => state.usage = QuotaValue::Missing,
            (QuotaNode::Stats, 0) => state.usage = written,
            (QuotaNode::Stats, _) => state.usage = compute_subtree_usage(tree, pending, governed),
        }
        self.set_quota_state(governed, state, change.zxid);
    }

    fn update_usage(
        &mut self,
        tree: &DataTree,
        pending: &mut PendingView,
        change: ZnodeChange<'_>,
    ) {
        let Some((governed, mut state)) = self.find_applicable_quota(tree, change.path) else {
            return;
        };
        match &mut state.usage {
            QuotaValue::Missing => return,
            QuotaValue::Invalid => state.usage = compute_subtree_usage(tree, pending, governed),
            QuotaValue::Valid(usage) => change.growth.add_to_usage(usage),
        }
        self.set_quota_state(governed, state, change.zxid);
    }

    /// Returns the quota that applies to `path` after all pending changes: the one on `path` itself
    /// or on its nearest ancestor with limits.
    fn find_applicable_quota<'a>(
        &self,
        tree: &DataTree,
        path: &'a str,
    ) -> Option<(&'a str, QuotaState)> {
        if self.entries.is_empty() && !tree.has_quotas() {
            return None;
        }
        let mut prefix = path;
        while !prefix.is_empty() {
            if self.entries.contains_key(prefix) || tree.has_quota(prefix) {
                let state = self.quota_state(tree, prefix);
                if state.limits != QuotaValue::Missing {
                    return Some((prefix, state));
                }
            }
            prefix = path::split_parent_and_name(prefix)?.0;
        }
        None
    }

    fn quota_state(&self, tree: &DataTree, quota_root: &str) -> QuotaState {
        let entry = self.entries.get(quota_root);
        entry.map_or_else(|| tree.quota_state(quota_root), |entry| entry.state)
    }

    fn set_quota_state(&mut self, quota_root: &str, state: QuotaState, zxid: Zxid) {
        let replaced = self
            .entries
            .insert(quota_root.into(), PendingQuotaEntry { state, zxid });
        if !self.undo.contains_key(quota_root) {
            self.undo.insert(quota_root.into(), replaced);
            self.changes.push_back((zxid, quota_root.into()));
        }
    }
}

/// Computes the quota usage that a subtree will have once all outstanding proposals are applied.
fn compute_subtree_usage(
    tree: &DataTree,
    pending: &mut PendingView,
    quota_root: &str,
) -> QuotaValue {
    let mut usage = tree.compute_subtree_usage(quota_root);
    for (path, length) in pending.pending_data_lengths(tree, quota_root) {
        let node = tree.get_node(path);
        let committed = node.map(|node| node.data().map_or(0, <[u8]>::len));
        UsageDelta::from_data_lengths(committed, length).add_to_usage(&mut usage);
    }
    QuotaValue::Valid(usage)
}
