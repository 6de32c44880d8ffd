//! Limits on what clients may store, and counts of the requests that they have rejected.

use std::collections::BTreeMap;

use ox_proto::SessionId;
use ox_tree::{DataTree, QuotaBreach};

/// The number of quotas whose breaches are kept until they are logged.
const MAX_BREACHED_QUOTAS: usize = 16;

/// The limits that protect a server from overload. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResourceLimits {
    /// The [memory of the tree](DataTree::memory_bytes) at which a leader rejects writes that grow it.
    pub memory_bytes: Option<usize>,
    /// The memory of the tree up to which small ephemeral and container znodes are exempt from that
    /// limit, so that locks keep working.
    pub lock_memory_bytes: usize,
    /// The number of ephemeral znodes that a leader allows a session to own.
    pub ephemerals_per_session: Option<usize>,
    /// The number of watches that a session may have on this server.
    pub watches_per_session: Option<usize>,
    pub multi_read: MultiReadLimits,
    /// Whether a leader rejects writes that exceed a hard quota, and reports breaches (`enforceQuota`).
    pub enforces_quotas: bool,
}

/// The limits on ZooKeeper's form of multiRead, which can read one large znode thousands of times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MultiReadLimits {
    /// The number of operations, or `None` if unlimited.
    pub max_ops: Option<usize>,
    /// The size of the data and child names in a response. `None` selects [`Self::DEFAULT_BYTES`],
    /// which the last operation may exceed, so that a single listing of any size succeeds.
    pub max_bytes: Option<usize>,
}

impl MultiReadLimits {
    /// Apache ZooKeeper's default for `multiRead.maxResponseBytes`.
    pub const DEFAULT_BYTES: usize = 64 << 20;
}

impl ResourceLimits {
    /// Returns whether `tree` has reached the memory limit. Outstanding proposals are not counted, because
    /// backpressure bounds their size.
    #[inline]
    pub fn is_memory_exhausted(&self, tree: &DataTree) -> bool {
        self.memory_bytes
            .is_some_and(|limit| tree.memory_bytes() >= limit)
    }
}

/// The sizes up to which the tree can grow before the process runs out of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryCeiling {
    tree_bytes: usize,
    lock_bytes: usize,
}

impl MemoryCeiling {
    /// Creates a ceiling at `tree_bytes`, which locks may exceed by `lock_reserve`.
    pub fn new(tree_bytes: usize, lock_reserve: usize) -> Self {
        Self {
            tree_bytes,
            lock_bytes: tree_bytes.saturating_add(lock_reserve),
        }
    }

    /// Returns the [memory of the tree](DataTree::memory_bytes) at which growth is rejected.
    pub fn tree_bytes(self) -> usize {
        self.tree_bytes
    }

    /// Returns limits that reject whatever either `limits` or this ceiling rejects.
    #[inline]
    pub(crate) fn restrict(self, limits: ResourceLimits) -> ResourceLimits {
        let configured = limits.memory_bytes.unwrap_or(usize::MAX);
        ResourceLimits {
            memory_bytes: Some(configured.min(self.tree_bytes)),
            lock_memory_bytes: (limits.lock_memory_bytes.max(configured)).min(self.lock_bytes),
            ..limits
        }
    }
}

/// Identifies one of the [`ResourceLimits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Memory,
    Ephemerals,
    Watches,
}

impl Limit {
    pub const ALL: [Self; 3] = [Self::Memory, Self::Ephemerals, Self::Watches];

    /// Returns the name used in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Ephemerals => "ephemerals",
            Self::Watches => "watches",
        }
    }
}

/// The number of requests that each limit has rejected, and the session of the latest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitRejections([(u64, SessionId); Limit::ALL.len()]);

impl LimitRejections {
    pub fn record(&mut self, limit: Limit, session: SessionId) {
        self.0[limit as usize] = (self.count(limit) + 1, session);
    }

    pub fn count(&self, limit: Limit) -> u64 {
        self.0[limit as usize].0
    }

    pub fn last_session(&self, limit: Limit) -> SessionId {
        self.0[limit as usize].1
    }
}

/// The latest breach of each quota, with the number of writes that have exceeded it.
#[derive(Debug, Default)]
pub struct QuotaBreaches(BTreeMap<String, (QuotaBreach, u64)>);

impl QuotaBreaches {
    pub fn record(&mut self, breach: QuotaBreach) {
        if let Some(entry) = self.0.get_mut(&breach.path) {
            *entry = (breach, entry.1 + 1);
        } else if self.0.len() < MAX_BREACHED_QUOTAS {
            self.0.insert(breach.path.clone(), (breach, 1));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes all entries, and returns them in the order of their paths.
    pub fn take(&mut self) -> Vec<(QuotaBreach, u64)> {
        Vec::from_iter(std::mem::take(&mut self.0).into_values())
    }
}
