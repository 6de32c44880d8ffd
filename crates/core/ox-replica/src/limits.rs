//! Enforces the memory limit and the per-session limits.
//!
//! Invariant: a rejected write becomes an error transaction, so learners apply the leader's decision
//! whatever their own limits are. Every limit fails with `BadArguments`, which all clients know.
//! Clients that predate `QuotaExceeded` lose their session when they receive it.

use ox_proto::{Acl, ErrorCode, SessionId};
use ox_session::{ClientId, WatchKind};
use ox_state::{Database, Limit, ResourceLimits};
use ox_tree::{DataTree, acl_memory_bytes};

/// The size up to which an ACL can be set until the tree exceeds the memory limit by a tenth, so that
/// an operator can lock out a runaway client.
const MAX_EXEMPT_ACL_BYTES: usize = 2048;

/// The total size of the path, data and ACL up to which a znode can be a lock.
const MAX_EXEMPT_LOCK_BYTES: usize = 4096;

/// The limit or quota that rejected a write.
#[derive(Debug)]
pub(crate) enum WriteRejection {
    Limit(Limit),
    /// A hard quota rejected a write to this path.
    Quota(String),
}

impl WriteRejection {
    pub(crate) fn error_code(&self) -> ErrorCode {
        match self {
            Self::Limit(_) => ErrorCode::BadArguments,
            Self::Quota(_) => ErrorCode::QuotaExceeded,
        }
    }

    /// Adds the rejection to the statistics of `database`.
    #[cold]
    pub(crate) fn record(self, database: &mut Database, session: SessionId) {
        match (self, &mut database.traffic) {
            (Self::Limit(limit), _) => database.rejections.record(limit, session),
            (Self::Quota(path), Some(traffic)) => traffic.record_quota_error(&path),
            (Self::Quota(_), None) => {}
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
