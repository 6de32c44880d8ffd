//! The server's metrics: lock-free instruments, process statistics, and their text formats.
//!
//! The server records into [`Metrics`], and fills in a [`ServerReport`] on
//! request. [`monitor`] formats them for `mntr`, and [`prometheus`] for scrapers.
//! `docs/reference/metrics.md` is generated from this crate.

mod connection;
pub mod data_state;
mod exposition;
pub mod extensions;
mod histogram;
pub mod hot_paths;
mod instruments;
pub mod java_text;
mod leader_changes;
pub mod monitor;
pub mod namespaces;
pub mod operations;
pub mod peers;
pub mod process;
pub mod prometheus;
#[cfg(test)]
mod reference_page;
mod registry;
mod report;
pub mod resources;
pub mod stages;
pub mod subtrees;

pub use connection::{CompletedRequest, ConnectionStats};
pub use histogram::{Histogram, RecentHistogram};
pub use instruments::{BufferSizeStats, Counter, Gauge, Summary};
pub use registry::Metrics;
pub use report::{LeaderReport, PeerReport, REPORTED_VERSION, ServerReport};
