//! Decides whether a learner can catch up from the on-disk log to the leader's in-memory history.
//!
//! Source: `ZKDatabase.getProposalsFromTxnLog`; quorum.md 6.4.

use std::time::Duration;

use ox_proto::Zxid;
use ox_txnlog::{DataDirs, IoFailure, LogCursor, LogPosition};
use ox_zab::LogSearchResult;

use crate::learner_memory::learner_bytes;
use crate::settings::StoreSettings;

/// A learner closes its client connections if its leader is silent for 4 s during the
/// synchronization (`MAX_STEP_MS` in ox-replica). This leaves a second for a remote link.
const MAX_SEARCH_TIME: Duration = Duration::from_secs(3);

/// Where the log continues a learner's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogMatch {
    pub result: LogSearchResult,
    /// The position of the last record whose zxid is at most the learner's.
    pub start: LogPosition,
}

/// Why a learner gets a snapshot instead of records from the log.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotReason {
    #[error("snapshotSizeFactor is negative")]
    Disabled,
    #[error("the transaction log does not contain all missed transactions")]
    Missing,
    #[error("the missed transactions are larger than snapshotSizeFactor times the tree")]
    SizeFactor,
    #[error(
        "the missed transactions would take more than {} MiB of the learner's memory",
        limit_bytes >> 20
    )]
    LearnerMemory { limit_bytes: usize },
    #[error("the search of the transaction log timed out")]
    TimedOut,
    #[error("cannot read the transaction log: {0}")]
    Io(#[from] IoFailure),
}

/// Returns how long a search may take. The learner's `init_limit` must also cover the snapshot that
/// follows a timeout.
pub fn search_time_limit(init_limit: Duration) -> Duration {
    MAX_SEARCH_TIME.min(init_limit / 4)
}

/// Searches the log for `zxid` and all later records up to `end_zxid`, where the in-memory history
/// starts. `snapshot_bytes` is the size of a snapshot of the current tree.
///
/// # Errors
/// Returns why the learner needs a snapshot. That is [`SnapshotReason::TimedOut`] once
/// `is_cancelled`, which is called for each record, returns true.
pub fn search_log(
    dirs: &DataDirs,
    settings: &StoreSettings,
    zxid: Zxid,
    end_zxid: Zxid,
    snapshot_bytes: u64,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<LogMatch, SnapshotReason> {
    let member = settings.member.ok_or(SnapshotReason::Disabled)?;
    let factor = member
        .snapshot_size_factor
        .ok_or(SnapshotReason::Disabled)?;
    let cursor = LogCursor::open_for_learner(dirs, zxid, settings.max_record, is_cancelled)?;
    let Some(mut cursor) = cursor else {
        return Err(if is_cancelled() {
            SnapshotReason::TimedOut
        } else {
            SnapshotReason::Missing
        });
    };
    let start = cursor.position();
    let (before, _) = cursor.next_record()?.ok_or(SnapshotReason::Missing)?;
    let mut budget = DiffBudget::new(snapshot_bytes, factor, member.max_diff_memory);
    let mut first = None;
    let mut last = before;
    // The in-memory history is part of the same DIFF, so the search continues to the end of the log.
    while let Some((next, payload)) = cursor.next_record()? {
        if is_cancelled() {
            return Err(SnapshotReason::TimedOut);
        }
        if let Some(budget) = &mut budget {
            budget.charge(payload, last < end_zxid)?;
        }
        first.get_or_insert(next);
        last = next;
    }
    let result = match first {
        Some(_) if last < end_zxid => return Err(SnapshotReason::Missing),
        Some(_) if before == zxid => LogSearchResult::Found,
        Some(after) => LogSearchResult::Between { before, after },
        None => return Err(SnapshotReason::Missing),
    };
    Ok(LogMatch { result, start })
}

/// What remains of the limits on a DIFF.
struct DiffBudget {
    disk_bytes: usize,
    learner_bytes: usize,
    max_learner_bytes: usize,
}

impl DiffBudget {
    /// Returns `None` for a factor of 0, which allows any amount of log, as in Apache ZooKeeper.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "sizes are compared approximately, and the factor is not negative"
    )]
    fn new(snapshot_bytes: u64, size_factor: f64, max_learner_bytes: usize) -> Option<Self> {
        (size_factor != 0.0).then_some(Self {
            disk_bytes: (snapshot_bytes as f64 * size_factor) as usize,
            learner_bytes: max_learner_bytes,
            max_learner_bytes,
        })
    }

    fn charge(&mut self, payload: &[u8], is_sent_from_disk: bool) -> Result<(), SnapshotReason> {
        if is_sent_from_disk {
            let left = self.disk_bytes.checked_sub(payload.len());
            self.disk_bytes = left.ok_or(SnapshotReason::SizeFactor)?;
        }
        let limit_bytes = self.max_learner_bytes;
        let left = self
            .learner_bytes
            .checked_sub(learner_bytes(payload, limit_bytes));
        self.learner_bytes = left.ok_or(SnapshotReason::LearnerMemory { limit_bytes })?;
        Ok(())
    }
}
