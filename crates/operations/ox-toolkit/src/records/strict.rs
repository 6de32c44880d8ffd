//! Reads the logs for a command that must name every transaction that it may have missed.
//!
//! Consecutive zxids cannot reveal a loss before the first record, after the last one, or at a
//! change of epoch. File names, snapshots and sync markers can.

use std::path::PathBuf;

use ox_proto::Zxid;
use ox_txnlog::IoFailure;

use super::{LogContinuity, RecordCursor, RecordEntry};
use crate::directory::{DataDirListing, DirectoryError};
use crate::sync_markers::DurableLogPositions;

/// A [`RecordCursor`] that also checks the logs against the other files in the directory.
pub struct StrictCursor<'a> {
    directory: &'a DataDirListing,
    records: RecordCursor<'a>,
    durable: DurableLogPositions,
}

impl<'a> StrictCursor<'a> {
    /// Creates a cursor that starts after the zxid `after`, or at the oldest record.
    pub fn starting_after(
        directory: &'a DataDirListing,
        after: Option<Zxid>,
    ) -> Result<Self, IoFailure> {
        Ok(Self {
            directory,
            records: RecordCursor::starting_after(directory, after),
            durable: DurableLogPositions::read(directory)?,
        })
    }

    /// Returns the next record, or `None` after the last one.
    pub fn next_entry(&mut self) -> Result<Option<RecordEntry>, IoFailure> {
        let last = self.records.last;
        let Some(mut entry) = self.records.next_entry()? else {
            return Ok(None);
        };
        if !matches!(entry.before, LogContinuity::Missing(_))
            && let Some(why) = self.describe_gap(last, entry.record.header.zxid)
        {
            entry.before = LogContinuity::Missing(why);
        }
        Ok(Some(entry))
    }

    /// Describes the transactions that are missing after the last record, once it has been read.
    /// An interrupted write is not a loss, because it was never acknowledged.
    pub fn describe_missing_tail(self) -> Result<Option<String>, DirectoryError> {
        let (last, end) = (self.records.last, self.records.end.as_ref());
        let newest = self.last_snapshot_txn_before(Zxid(i64::MAX));
        let why = if let Some(why) = self.durable.describe_missing_data(self.directory, end) {
            why
        } else if let Some(why) = self.records.corruption {
            why
        } else if let Some(zxid) = newest.filter(|&zxid| Some(zxid) > last) {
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

    fn describe_gap(&self, last: Option<Zxid>, next: Zxid) -> Option<String> {
        let Some(last) = last else {
            let (_, first) = self.directory.logs.first()?;
            // An empty log may remain from a crash in an earlier epoch.
            let is_missing = *first < next && next.counter() > 1;
            return is_missing.then(|| {
                format!("the logs start at {first}, but the records before {next} are unreadable")
            });
        };
        let is_missing = next.epoch() > last.epoch()
            && (next.counter() > 1 || self.last_snapshot_txn_before(next) > Some(last));
        is_missing.then(|| format!("the records between {last} and {next} are missing"))
    }

    /// Returns the last transaction before `limit` that a snapshot is named after. The start of an
    /// epoch is not a transaction.
    fn last_snapshot_txn_before(&self, limit: Zxid) -> Option<Zxid> {
        let snapshots = &self.directory.snapshots;
        let earlier = &snapshots[snapshots.partition_point(|file| file.zxid >= limit)..];
        let mut zxids = earlier.iter().map(|file| file.zxid);
        zxids.find(|zxid| zxid.counter() > 0)
    }
}
