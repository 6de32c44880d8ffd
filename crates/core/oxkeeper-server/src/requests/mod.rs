//! Keeps what each client has recently asked and been told, for `oxkeeper cluster events`.
//!
//! Invariants: a record holds no znode data or credentials, and is never logged. It names paths
//! regardless of ACLs, so only the token or a superuser may read it.

mod closed;
mod record;
mod report;
#[cfg(test)]
mod tests;

pub(crate) use closed::is_worth_keeping;
pub use closed::{ClosedConnections, Ending, PROBE_PATH};
pub(crate) use record::{RequestRecord, TailEvents};
pub use report::{ConnectionReport, DenialReason, FailureReport, PathScope, RecentEntry, Traffic};
pub(crate) use report::{ConnectionSummary, WallClock};
