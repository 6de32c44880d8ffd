//! The znode tree: lookups, transactions, ACLs, quotas, digests and snapshot serialization.
//!
//! Invariant: [`DataTree::apply_txn`] is deterministic, so all servers that apply the same transactions
//! have the same tree. This crate has no clocks, files, sessions or watches; it reports every
//! [`ZnodeChange`] to its caller.

pub mod acl;
mod acl_table;
mod allocation;
mod apache_digest;
mod apply;
mod blob;
mod change;
pub mod digest;
pub mod image;
mod index;
mod invariants;
mod owner;
mod owner_index;
mod prefetch;
mod quota;
mod quota_paths;
mod sequence;
mod slab;
mod tree;
mod znode;

pub use acl_table::acl_memory_bytes;
pub use allocation::Allocation;
pub use change::{ChangeKind, TxnOutcome, ZnodeChange};
pub use owner::{
    CONTAINER_OWNER, MAX_TTL_MS, OwnerKind, TreeOptions, ephemeral_owner_for_ttl, owner_kind,
};
pub use owner_index::TtlNodeCounters;
pub use prefetch::PrefetchRange;
pub use quota::{
    QuotaBreach, QuotaNode, QuotaState, QuotaValue, StatsTrack, SubtreeQuota, accepts_quota_data,
};
pub use sequence::{SEQUENCE_WARNING_THRESHOLD, next_cversion};
pub use tree::ContentVersion;
pub use tree::{
    ChildListing, Compaction, DataTree, NodeHandle, NodeRef, PathHash, PreparedChange, SubtreeSize,
    TreeFingerprint,
};

#[cfg(test)]
mod tests;
