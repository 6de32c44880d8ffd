//! The recovery model: which data may be served, elected or replaced.
//!
//! Zab assumes that a member never forgets what it has acknowledged and never holds another
//! cluster's history. Disk faults and operator actions break both assumptions. One state machine,
//! in `machine`, makes a running member's decisions. Its rules that depend only on the stored state
//! are pure functions:
//!
//! - [`classify_data_dir()`] derives a server's state from its data directory at startup;
//! - [`check_admission()`] decides whether it may vote for or follow another server;
//! - [`VoterWait`] decides whether an election waits, because a voter has lost its data;
//! - [`inherited_cluster_id()`] decides whether a leader adopts its followers' cluster ID;
//! - [`next_metadata()`] changes its state when something happens.
//!
//! Invariant: no decision depends on timing or on a count of attempts. Where the data does not prove
//! that a step is safe, the server waits for the operator. The exception is data without a cluster
//! ID, whose differences are settled after a bounded wait. See `docs/operating/recovery.md`.

mod admit;
mod classify;
mod inherit;
mod machine;
mod transitions;
mod voter_wait;

use ox_proto::time::WallMs;

pub use crate::term_history::{TermEnd, TermHistory};
pub use admit::{
    AllowedSyncModes, PeerElectionStatus, RefusalReason, check_admission, min_candidate_rank,
};
pub(crate) use admit::{has_pending_recovery, is_disputed_tree};
pub use classify::{DataDirObservations, classify_data_dir};
pub use inherit::inherited_cluster_id;
pub(crate) use machine::{Admission, Leadership, MemberView, Recovery, RecoveryEffect, RoleView};
pub use machine::{DataStateReport, StartupState};
pub use transitions::{RecoveryEvent, next_metadata};
pub use voter_wait::VoterWait;

/// The upper bound on the time-based minimum epoch that [`min_recovery_epoch`] returns. It keeps half of
/// the epoch range available even if the clock is wrong.
const MAX_RECOVERY_EPOCH: u32 = 1 << 30;

/// Returns the minimum epoch in which restored or recovered data may be served, given the Unix time
/// `now_ms`.
///
/// A server rejects clients that have seen a later zxid than its own, and the zxids that a restore
/// discards are unknown. The epoch is therefore raised to the number of seconds since the start of
/// 2026, which a cluster cannot have reached unless it held more than one election per second.
pub fn min_recovery_epoch(now_ms: WallMs) -> u32 {
    const START_OF_2026_UNIX_SECS: i64 = 1_767_225_600;
    let seconds = (now_ms.0 / 1000 - START_OF_2026_UNIX_SECS).max(0);
    u32::try_from(seconds).map_or(MAX_RECOVERY_EPOCH, |epoch| epoch.min(MAX_RECOVERY_EPOCH))
}
