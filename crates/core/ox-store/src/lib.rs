//! A server's storage: startup, logging, snapshots and repair.
//!
//! Invariants: the effects of a call are durable when it returns, in the order given in the
//! durability section of `docs/ARCHITECTURE.md`; nothing may be written after an error. The caller
//! provides time, threads and the locks on the database and directories, so the simulator runs the
//! same code on a simulated disk. Interpreting transactions and scheduling work are left to other
//! crates.

mod advice;
mod applier;
mod config_origin;
mod digest_check;
mod fallback_configs;
mod image;
mod learner_memory;
mod load;
mod log_range;
mod recover;
mod search;
mod settings;
mod skewed_copy;
mod snapshot_receiver;
mod snapshot_restore;
mod snapshot_trigger;
mod standalone;
mod start;
mod start_error;
mod store;
mod stored_configs;

pub use advice::{LATER_EPOCH_ADVICE, describe_lost_snapshots, recover_command, repair_command};
pub use image::{IncrementalSnapshot, SnapshotProgress};
pub use load::{LoadError, LoadStats, LoadedDatabase, is_os_error, load_database};
pub use log_range::LogRangeReader;
pub use ox_txnlog::LogPosition;
pub use recover::RecoveryPlan;
pub use search::{LogMatch, SnapshotReason, search_log, search_time_limit};
pub use settings::{MemberSettings, StoreSettings};
pub use snapshot_receiver::ReceivedSnapshotLoader;
pub use snapshot_restore::{ReplacementError, ReplacementSnapshot};
pub use standalone::{
    FORMER_MEMBER_ADVICE, describe_former_member, last_replicated_zxid, standalone_metadata,
};
pub use start::{
    DataDirInspection, StartedStore, has_lost_snapshots, start_store, start_store_with_stats,
};
pub use start_error::{StartError, describe_data_state};
pub use store::{CompletedDiskRequest, DiskError, DiskStore, ReadDatabase};
pub use stored_configs::load_stored_configs;
