//! Point-in-time restore: rebuilds the state at an earlier transaction, either as a new data
//! directory or as changes to a subtree of a running ensemble.
//!
//! Invariant: a state is returned only if it is exactly what the servers had, as far as their files
//! can prove; otherwise the error names what is missing. The source directory is never written to.

mod desired;
mod identity;
mod plan;
mod point_in_time;
mod sequence;
mod sessions;
mod state;
mod subtree;
mod target;
#[cfg(test)]
pub(crate) mod testing;
mod undo;

pub use desired::DesiredZnode;
pub(crate) use identity::{build_metadata_files, highest_epoch};
pub use plan::{
    AclUpdate, ChangeBatch, CurrentZnode, RestorePlan, ZnodeChange, compare_paths_depth_first,
    iter_desired_znodes,
};
pub use point_in_time::{ResolveError, RestorePoint, parse_restore_point};
pub use sequence::SequenceCounterUpdate;
pub use sessions::{EndedSessions, end_sessions};
pub use state::{DigestMismatch, IncomingSnapshot, RebuiltState, RestoreError, can_replay_from};
pub use subtree::{NoSuchZnode, retain_only_subtree};
pub use target::{RestoreTarget, TargetError};
pub use undo::{
    Increments, KeepReason, Landmark, LiveZnode, UndoGoal, UndoGoals, UndoPlan, UndoSelection,
    UpdateRequest, ZnodeUpdate, ZxidRange,
};
