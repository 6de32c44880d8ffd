//! Enforces the memory limit and the per-session limits.
//!
//! Invariant: a rejected write becomes an error transaction, so learners apply the leader's decision
//! whatever their own limits are. Every limit fails with `BadArguments`, which all clients know.
//! Clients that predate `QuotaExceeded` lose their session when they receive it.

use ox_proto::{Acl, ErrorCode, SessionId, path};
use ox_session::{ClientId, WatchKind};
use ox_state::{Database, Limit, ResourceLimits};
use ox_tree::{DataTree, QuotaBreach, acl_memory_bytes};

/// The size up to which an ACL can be set until the tree exceeds the memory limit by a tenth, so that
/// an operator can lock out a runaway client.
const MAX_EXEMPT_ACL_BYTES: usize = 2048;

/// The total size of the path, data and ACL up to which a znode can be a lock.
const MAX_EXEMPT_LOCK_BYTES: usize = 4096;

/// The number of znodes in `/zookeeper/quota` up to which quotas can be set at the memory limit.
const MAX_EXEMPT_QUOTA_ZNODES: usize = 4096;

/// The total size of the path and data up to which such a znode is exempt.
const MAX_EXEMPT_QUOTA_BYTES: usize = 1024;

/// The limit or quota that a write has exceeded. All but a soft quota reject the write.
#[derive(Debug)]
pub(crate) enum LimitBreach {
    Limit(Limit),
    Quota(Box<QuotaBreach>),
}

impl LimitBreach {
    /// Adds the breach to the statistics of `database`.
    #[cold]
    pub(crate) fn record(self, database: &mut Database, session: SessionId) {
        match self {
            Self::Limit(limit) => database.rejections.record(limit, session),
            Self::Quota(breach) => {
                if breach.is_hard
                    && let Some(traffic) = &mut database.traffic
                {
                    traffic.record_quota_error(&breach.path);
                }
                database.quota_breaches.record(*breach);
            }
        }
    }
}

/// Returns whether replacing the ACL `old` with `new` is subject to the memory limit.
pub(crate) fn is_acl_growth(
    limits: &ResourceLimits,
    tree: &DataTree,
    old: &[Acl],
    new: &[Acl],
) -> bool {
    let has_margin = |limit: usize| tree.memory_bytes() < limit.saturating_add(limit / 10);
    let exempt_bytes = if limits.memory_bytes.is_none_or(has_margin) {
        MAX_EXEMPT_ACL_BYTES
    } else {
        0
    };
    acl_memory_bytes(new) > acl_memory_bytes(old).max(exempt_bytes)
}

/// Returns whether an ephemeral or container znode is exempt from the memory limit.
pub(crate) fn is_exempt_lock(
    limits: &ResourceLimits,
    tree: &DataTree,
    (path, data, acl): (&str, &[u8], &[Acl]),
) -> bool {
    tree.memory_bytes() < limits.lock_memory_bytes
        && path.len() + data.len() + acl_memory_bytes(acl) <= MAX_EXEMPT_LOCK_BYTES
}

/// Returns whether a write to `path` is exempt from the memory limit, because it can be part of setting
/// a quota. All such writes together take a few megabytes.
pub(crate) fn is_exempt_quota_write(tree: &DataTree, path: &str, data_len: usize) -> bool {
    let below = path.strip_prefix(path::QUOTA_PATH);
    below.is_some_and(|below| below.starts_with('/'))
        && path.len() + data_len <= MAX_EXEMPT_QUOTA_BYTES
        && tree
            .subtree_size_at(path::QUOTA_PATH)
            .is_some_and(|size| size.znodes < MAX_EXEMPT_QUOTA_ZNODES)
}

/// Adds a watch, unless the session has reached its limit.
#[inline]
pub(crate) fn try_add_watch(
    database: &mut Database,
    (client, session): (ClientId, SessionId),
    path: &str,
    kind: WatchKind,
) -> Result<(), ErrorCode> {
    if let Some(limit) = database.limits.watches_per_session
        && database.watches.would_exceed(limit, client, path, kind)
    {
        database.rejections.record(Limit::Watches, session);
        return Err(ErrorCode::BadArguments);
    }
    database.watches.add_watch(client, path, kind);
    Ok(())
}
