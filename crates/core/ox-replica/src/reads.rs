//! Serves reads from the committed tree, for both a connection and the core.
//!
//! `serve` handles the reads that complete at once. `listing` and `large_read` work in steps.
//! `sharing` lets responses refer to one copy of a large value or child list.

mod clickhouse;
pub(crate) mod context;
pub(crate) mod encoding;
pub(crate) mod estimate;
pub(crate) mod large_read;
pub(crate) mod listing;
mod multi_read;
pub(crate) mod serve;
pub(crate) mod sharing;
