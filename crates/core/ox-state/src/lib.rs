//! The in-memory database of a server, shared by request processing and storage.
//!
//! [`Database`] is what a running server serves. [`DatabaseState`] is the part of it that is loaded from
//! disk or received from a leader. This crate does no I/O.

mod copies;
mod database;
mod digest_log;
mod limits;
mod state;
mod steps;
mod traffic;

pub use copies::{SharedCopies, SharedCopy};
pub use database::Database;
pub use digest_log::DigestLog;
pub use limits::{
    Limit, LimitRejections, MemoryCeiling, MultiReadLimits, QuotaBreaches, ResourceLimits,
};
pub use state::DatabaseState;
pub use steps::StepLimits;
pub use traffic::{NamespaceCounts, NamespaceTraffic};
