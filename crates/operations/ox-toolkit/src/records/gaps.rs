//! Detects the losses that consecutive zxids cannot reveal: before the first record, after the last
//! one, and at a change of epoch. The evidence is in file names, snapshots and sync markers.

use std::path::PathBuf;

use ox_proto::Zxid;
use ox_txnlog::SnapshotFile;

use super::{LogContinuity, RecordCursor};
use crate::directory::{DataDirListing, DirectoryError};
use crate::logs::lacks_epoch_start;
use crate::snapshot::{self, SnapshotItem};
use crate::sync_markers::DurableLogPositions;

impl RecordCursor<'_> {
    /// Describes the transactions that are missing after the last record, once it has been read.
    /// An interrupted write is not a loss, because it was never acknowledged. `durable` must have
    /// been read before the logs.
    pub fn describe_missing_tail(
        self,
        durable: &DurableLogPositions,
    ) -> Result<Option<String>, DirectoryError> {
        let last = self.last;
        let why = if let Some(why) = durable.describe_missing_data(self.directory, &self.ends) {
            why
        } else if let Some(why) = self.corruption {
            why
        } else if let Some(zxid) = self.find_snapshot_between(last, Zxid(i64::MAX)) {
            format!("the logs end before the snapshot at {zxid}")
        } else {
            return Ok(None);
        };
        // A running server may have been in the middle of a write, or of a log roll.
        let dirs = self.directory.version_dirs.iter().map(PathBuf::as_path);
        let current = DataDirListing::open_all(dirs)?;
        let next = RecordCursor::starting_after(&current, last).next_entry()?;
        if next.is_some_and(|entry| entry.before == LogContinuity::Contiguous) {
            return Ok(None);
        }
        let after = last.map_or_else(String::new, |last| format!(" after {last}"));
        Ok(Some(format!("the records{after} are missing ({why})")))
    }

    /// Describes the transactions that are missing before `next`, although it may follow `last`.
    pub(super) fn describe_hidden_gap(&self, last: Option<Zxid>, next: Zxid) -> Option<String> {
        let Some(last) = last else {
            let (_, first) = self.directory.logs.first()?;
            // An empty log may remain from a crash in an earlier epoch.
            let is_missing = *first < next && next.counter() > 1;
            return is_missing.then(|| {
                format!("the logs start at {first}, but the records before {next} are unreadable")
            });
        };
        let is_missing = lacks_epoch_start(last, next)
            || next.epoch() > last.epoch()
                && self.find_snapshot_between(Some(last), next).is_some();
        is_missing.then(|| format!("the records between {last} and {next} are missing"))
    }

    /// Returns the zxid of a snapshot that proves a transaction between `last` and `next`. A member
    /// that catches up by snapshot does not log the transactions in it.
    fn find_snapshot_between(&self, last: Option<Zxid>, next: Zxid) -> Option<Zxid> {
        let snapshots = &self.directory.snapshots;
        let earlier = &snapshots[snapshots.partition_point(|file| file.zxid >= next)..];
        let between = &earlier[..earlier.partition_point(|file| Some(file.zxid) > last)];
        // The start of an epoch is not a transaction, so such a name proves nothing.
        let named = between.iter().find(|file| file.zxid.counter() > 0);
        let found = named.or_else(|| {
            let (newest, last) = between.first().zip(last)?;
            has_change_after(newest, last).then_some(newest)
        });
        found.map(|file| file.zxid)
    }
}

/// Returns whether a snapshot is intact, and has a change between `last` and its own zxid.
fn has_change_after(file: &SnapshotFile, last: Zxid) -> bool {
    let mut found = false;
    let read = snapshot::read(file, &mut |item| {
        if let SnapshotItem::Znode(znode) = item {
            let zxids = [znode.stat.czxid, znode.stat.mzxid, znode.stat.pzxid].map(Zxid);
            found |= zxids
                .iter()
                .any(|&zxid| last < zxid && zxid < file.zxid && zxid.counter() > 0);
        }
        Ok(())
    });
    found && read.is_ok()
}
