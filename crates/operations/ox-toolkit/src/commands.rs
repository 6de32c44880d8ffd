//! The arguments and the output of the commands that work on single logs and snapshots.

pub mod java_toolkit;
pub mod log;
pub mod purge;
pub mod snapshot;
