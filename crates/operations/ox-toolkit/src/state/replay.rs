//! Rebuilds the state one transaction at a time, so that a caller can inspect it in between.

use ox_proto::Zxid;
use ox_txnlog::{CallerError, SnapshotFile};

use super::image::stored_last_zxid;
use super::{RebuiltState, RestoreError};
use crate::directory::DataDirListing;
use crate::records::{LogContinuity, RecordCursor, RecordEntry};
use crate::snapshot::{self, SnapshotItem};
use crate::sync_markers::DurableLogPositions;

/// A replay of the logs that fails if any record is missing, or does not match its digest.
pub struct StepwiseReplay<'a> {
    pub state: RebuiltState,
    records: RecordCursor<'a>,
    durable: DurableLogPositions,
}

impl<'a> StepwiseReplay<'a> {
    /// Starts from a state that precedes the transaction `first`.
    pub fn before(directory: &'a DataDirListing, first: Zxid) -> Result<Self, CallerError> {
        directory.require_logs()?;
        // Read the sync markers first, so that the logs cannot legitimately be shorter.
        let durable = DurableLogPositions::read(directory)?;
        let state = RebuiltState::load_base_snapshot(directory, Zxid(first.0.saturating_sub(1)))?;
        Ok(Self {
            records: RecordCursor::starting_after(directory, Some(state.tree.last_zxid())),
            state,
            durable,
        })
    }

    /// Returns the next transaction, which must be passed to [`Self::apply`].
    pub fn next_entry(&mut self) -> Result<Option<RecordEntry>, CallerError> {
        Ok(self.records.next_entry()?)
    }

    pub fn apply(&mut self, entry: RecordEntry) -> Result<(), CallerError> {
        match self.state.apply_and_verify_entry(entry) {
            Err(RestoreError::Missing { why, .. }) => Err(suggest_other_source(why)),
            applied => Ok(applied?),
        }
    }

    /// Returns the state after the last transaction.
    pub fn finish(self) -> Result<RebuiltState, CallerError> {
        self.state.verify_digests().map_err(suggest_other_source)?;
        match self.records.describe_missing_tail(&self.durable)? {
            Some(why) => Err(suggest_other_source(why)),
            None => Ok(self.state),
        }
    }
}

/// Returns whether the files have a state before the transaction `first`, and every record since,
/// as an undo requires. It does not load the tree, and so does not compare the digests.
pub fn can_replay_from(directory: &DataDirListing, first: Zxid) -> Result<bool, CallerError> {
    let durable = DurableLogPositions::read(directory)?;
    let mut snapshots = directory.snapshots.iter();
    let base = match snapshots.find(|file| is_snapshot_before(file, first)) {
        Some(file) => file.zxid,
        None if directory.starts_at_first_txn() => Zxid::ZERO,
        None => return Ok(false),
    };
    let mut records = RecordCursor::starting_after(directory, Some(base));
    while let Some(entry) = records.next_entry()? {
        if matches!(entry.before, LogContinuity::Missing(_)) {
            return Ok(false);
        }
    }
    Ok(records.describe_missing_tail(&durable)?.is_none())
}

/// Returns whether a fuzzy snapshot is readable, and has no change from `zxid` onwards.
fn is_snapshot_before(file: &SnapshotFile, zxid: Zxid) -> bool {
    if file.zxid >= zxid {
        return false;
    }
    let mut last_in_stats = 0;
    let tail = snapshot::read(file, &mut |item| {
        if let SnapshotItem::Znode(znode) = item {
            last_in_stats = last_in_stats.max(znode.stat.mzxid).max(znode.stat.pzxid);
        }
        Ok(())
    });
    tail.is_ok_and(|tail| stored_last_zxid(&tail).unwrap_or(Zxid(last_in_stats)) < zxid)
}

fn suggest_other_source(why: impl std::fmt::Display) -> CallerError {
    format!("{why}. Nothing was changed; use another member's data directory").into()
}
