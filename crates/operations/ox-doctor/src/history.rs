//! Determines which logged transactions after a snapshot are recoverable, even if a server would
//! reject the logs.
//!
//! Invariant: a record is usable if its checksum is valid and there is no gap between it and the
//! snapshot. Everything after the first unusable record counts as lost. Corruption in records that
//! the snapshot covers loses nothing. Memory: one record, unless the tree is needed to rule out a
//! gap between two epochs.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

use ox_command::file_type::{FileKind, PathError};
use ox_proto::{TxnRecord, Zxid};
use ox_store::{LoadError, StoreSettings};
use ox_toolkit::logs::{CorruptRegion, CorruptionKind, LogFilesCursor, LogItem, is_gap};
use ox_toolkit::time::format_local_time;
use ox_tree::TreeOptions;
use ox_txnlog::{DataDirs, IoFailure, ReplayError, ReplayOptions, ReplaySummary, replay_logs};

/// A summary of the transaction logs in a directory.
#[derive(Debug, Default)]
pub(crate) struct LogHistory {
    /// The log files, oldest first.
    pub(crate) logs: Vec<LogFileSummary>,
    /// The zxid of the last usable transaction, or the snapshot's zxid if there is no such
    /// transaction.
    pub(crate) last: Zxid,
    /// The timestamp of the last usable transaction.
    pub(crate) last_time: Option<i64>,
    /// The timestamp of the oldest logged transaction.
    pub(crate) first_time: Option<i64>,
    /// The transactions that cannot be replayed because they follow the first gap or corrupt
    /// record.
    pub(crate) lost: LostTransactions,
    /// Whether transactions may be missing at the end of an epoch. This is the case if a log ends
    /// in a partially written record and is followed by a new epoch.
    pub(crate) may_have_epoch_gap: bool,
    /// Whether the logs must be replayed into a data tree to check for missing records between two
    /// epochs. This is needed if the first tree digest of an epoch differs from the last digest of
    /// the previous epoch.
    needs_tree: bool,
}

/// A summary of one log file.
#[derive(Debug)]
pub(crate) struct LogFileSummary {
    pub(crate) path: PathBuf,
    /// The corrupt regions, if any.
    pub(crate) corruptions: Vec<LogCorruption>,
    /// The last contiguous range of usable records, if any.
    pub(crate) run: Option<ZxidRange>,
    /// Whether records after the last usable range are lost.
    pub(crate) is_truncated: bool,
}

/// A corrupt region of a log file.
#[derive(Clone, Debug)]
pub(crate) struct LogCorruption {
    pub(crate) offset: u64,
    pub(crate) reason: String,
    /// Whether the region is a partially written record at the end of the file (a torn write).
    pub(crate) is_tail: bool,
    /// The timestamp of the preceding record.
    pub(crate) since: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ZxidRange {
    pub(crate) first: Zxid,
    pub(crate) last: Zxid,
}

/// Transactions that cannot be replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostTransactions {
    /// The number of lost transactions whose records are still readable.
    pub(crate) count: u64,
    /// The zxid and timestamp of the first and last readable lost transaction.
    pub(crate) span: Option<[(Zxid, i64); 2]>,
    /// Whether additional transactions may be missing or unreadable.
    pub(crate) may_be_more: bool,
    /// The zxid range of the missing transactions, if it can be derived from the adjacent records.
    pub(crate) missing_range: Option<[Zxid; 2]>,
}

impl LostTransactions {
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0 && !self.may_be_more
    }

    fn describe_unreadable_transactions(&self) -> String {
        match self.missing_range {
            Some([first, last]) if first == last => {
                format!("transaction {first}, which is unreadable")
            }
            Some([first, last]) => format!("transactions {first} to {last}, which are unreadable"),
            None => "any missing or unreadable transactions".to_owned(),
        }
    }

    fn add_record(&mut self, record: &TxnRecord) {
        let found = (record.header.zxid, record.header.time);
        self.count += 1;
        self.span = Some([self.span.map_or(found, |[first, _]| first), found]);
    }
}

impl fmt::Display for LostTransactions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.span, self.may_be_more) {
            (None, false) => write!(f, "no transaction"),
            (None, true) => write!(f, "{}", self.describe_unreadable_transactions()),
            (Some([(first, from), (last, to)]), may_be_more) => {
                let (from, to) = (format_local_time(from), format_local_time(to));
                match self.count {
                    1 => write!(f, "transaction {first} ({from})")?,
                    count => write!(
                        f,
                        "{count} transactions, from {first} ({from}) to {last} ({to})"
                    )?,
                }
                if may_be_more {
                    write!(f, ", and {}", self.describe_unreadable_transactions())
                } else {
                    Ok(())
                }
            }
        }
    }
}

/// A callback that receives each record and the reader it came from.
pub(crate) type RecordVisitor<'a> = dyn FnMut(&LogFilesCursor, &TxnRecord) + 'a;

impl LogHistory {
    /// Scans the log files for transactions with a zxid greater than `after_zxid`. `logs` must be sorted
    /// by zxid.
    pub(crate) fn read(
        logs: &[(PathBuf, Zxid)],
        after_zxid: Zxid,
        on_record: &mut RecordVisitor<'_>,
    ) -> Result<Self, IoFailure> {
        Self::read_with_gap(logs, after_zxid, None, on_record)
    }

    /// Replays the scanned logs with the server's startup code. `dirs` must use a dry-run disk,
    /// which ignores writes. If the replay shows that records are missing, all later records are
    /// counted as lost.
    pub(crate) fn replay_logs(
        &mut self,
        dirs: &DataDirs,
        logs: &[(PathBuf, Zxid)],
        after_zxid: Zxid,
    ) -> Result<ReplaySummary, ReplayError> {
        let options = ReplayOptions {
            max_record: TxnRecord::MAX_LEN,
            ..ReplayOptions::default()
        };
        let replayed = replay_logs(dirs, after_zxid, &options, &mut |_, _, _| Ok(()));
        // The scan does not detect records that are missing at the start of an epoch.
        if let Err(ReplayError::Gap { zxid, .. }) = replayed
            && zxid <= self.last
        {
            *self = Self::read_with_gap(logs, after_zxid, Some(zxid), &mut |_, _| {})?;
        }
        let replayed = replayed?;
        let settings = StoreSettings {
            tree: TreeOptions {
                extended_types: true,
                emulate_353_ttl: false,
                digest: true,
            },
            max_record: TxnRecord::MAX_LEN,
            ..StoreSettings::standalone_defaults(RandomState::new().hash_one(0))
        };
        if self.needs_tree
            && let Err(LoadError::Replay(error)) = ox_store::load_database(dirs, &settings)
            && let ReplayError::Apply { zxid, .. } = error
        {
            *self = Self::read_with_gap(logs, after_zxid, Some(zxid), &mut |_, _| {})?;
            return Err(error);
        }
        Ok(replayed)
    }

    fn read_with_gap(
        logs: &[(PathBuf, Zxid)],
        after_zxid: Zxid,
        gap_before: Option<Zxid>,
        on_record: &mut RecordVisitor<'_>,
    ) -> Result<Self, IoFailure> {
        let mut history = Self {
            last: after_zxid,
            ..Self::default()
        };
        let mut scan = ScanState {
            after: after_zxid,
            gap_before,
            digest: None,
            is_new_epoch: false,
            pending_corruption: None,
            time: None,
        };
        for (path, _) in logs {
            history.read_log(path.clone(), &mut scan, on_record)?;
        }
        history.lost.may_be_more |= scan.pending_corruption.is_some();
        Ok(history)
    }

    /// Returns whether `path` is the newest log and is intact except for its tail.
    pub(crate) fn is_intact_newest_log(&self, path: &Path) -> bool {
        let newest = self.logs.last().filter(|log| log.path == path);
        newest.is_some_and(|log| log.corruptions.iter().all(|corruption| corruption.is_tail))
    }

    fn read_log(
        &mut self,
        path: PathBuf,
        scan: &mut ScanState,
        on_record: &mut RecordVisitor<'_>,
    ) -> Result<(), IoFailure> {
        let mut log = LogFileSummary {
            path: path.clone(),
            corruptions: Vec::new(),
            run: None,
            is_truncated: false,
        };
        let mut logs = match LogFilesCursor::open(&path) {
            Ok(logs) => logs,
            Err(PathError::Io(error)) => return Err(error),
            Err(error) => {
                scan.record_corruption(&mut log, 0, error.to_string(), false);
                self.logs.push(log);
                return Ok(());
            }
        };
        while let Some(found) = logs.next_item()? {
            match found {
                LogItem::Record { record, .. } => {
                    on_record(&logs, &record);
                    self.add_record(&mut log, scan, &record);
                }
                LogItem::Corrupt(corrupt) => {
                    self.record_corrupt_entry(&mut log, scan, &corrupt, false);
                }
                LogItem::End {
                    torn: Some(corrupt),
                    ..
                } => self.record_corrupt_entry(&mut log, scan, &corrupt, true),
                LogItem::End { torn: None, .. } => {}
                LogItem::NotALog(kind) => {
                    let is_incomplete_log =
                        matches!(kind, FileKind::Empty | FileKind::Zeros | FileKind::Log);
                    let reason = if is_incomplete_log {
                        "the file is empty".to_owned()
                    } else {
                        format!("the file is {kind}")
                    };
                    scan.record_corruption(&mut log, 0, reason, is_incomplete_log);
                }
            }
        }
        self.logs.push(log);
        Ok(())
    }

    /// Adds a corrupt log entry to the scan results. The entry's record is still usable if its
    /// checksum is valid.
    fn record_corrupt_entry(
        &mut self,
        log: &mut LogFileSummary,
        scan: &mut ScanState,
        corrupt: &CorruptRegion,
        is_tail: bool,
    ) {
        let pending_corruption = scan.pending_corruption.take();
        scan.record_corruption(log, corrupt.offset, corrupt.why.to_string(), is_tail);
        if corrupt.why == CorruptionKind::Header {
            scan.pending_corruption = pending_corruption;
            return;
        }
        if let Some(record) = corrupt.decode_record().filter(|_| corrupt.payload_intact) {
            scan.pending_corruption = pending_corruption;
            self.add_record(log, scan, &record);
        }
    }

    fn add_record(&mut self, log: &mut LogFileSummary, scan: &mut ScanState, record: &TxnRecord) {
        let zxid = record.header.zxid;
        let pending_corruption = scan.pending_corruption.take();
        if self.lost.count > 0 {
            self.lost.add_record(record);
            log.is_truncated = true;
            return;
        }
        if scan.after < zxid && zxid < self.last {
            // This is a duplicate, from a log that an interrupted repair copied.
            return;
        }
        scan.time = Some(record.header.time);
        self.first_time.get_or_insert(record.header.time);
        if zxid > scan.after {
            let begins_epoch = zxid.epoch() != self.last.epoch();
            self.may_have_epoch_gap |= begins_epoch && pending_corruption.is_some();
            scan.is_new_epoch |= begins_epoch;
            let is_missing = is_gap(Some(self.last), zxid) || scan.gap_before == Some(zxid);
            // Zxids do not show whether an epoch is complete. A torn tail is normal after a crash.
            let is_torn = pending_corruption
                .is_some_and(|pending_corruption| !pending_corruption.is_tail)
                && begins_epoch;
            if is_missing || is_torn {
                self.lost.may_be_more = true;
                let is_known = !begins_epoch && self.last < zxid;
                let missing_range = [Zxid(self.last.0 + 1), Zxid(zxid.0 - 1)];
                self.lost.missing_range = is_known.then_some(missing_range);
                self.lost.add_record(record);
                log.is_truncated = true;
                return;
            }
            self.last = zxid;
            self.last_time = Some(record.header.time);
        }
        if let Some(digest) = &record.digest {
            let is_unchanged = scan.digest.replace(digest.tree_digest) == Some(digest.tree_digest);
            self.needs_tree |= std::mem::take(&mut scan.is_new_epoch) && !is_unchanged;
        }
        let continued = log.run.filter(|run| !is_gap(Some(run.last), zxid));
        let first = continued.map_or(zxid, |run| run.first);
        log.run = Some(ZxidRange { first, last: zxid });
    }
}

/// The scan state that carries over between log files.
struct ScanState {
    /// The zxid of the snapshot on top of which the logs are replayed.
    after: Zxid,
    /// The zxid of the first record after a gap that only the replay detects.
    gap_before: Option<Zxid>,
    /// The most recent tree digest read from the logs.
    digest: Option<i64>,
    /// Whether a new epoch has begun since the most recent digest.
    is_new_epoch: bool,
    /// The corrupt region found since the last valid record, if any.
    pending_corruption: Option<LogCorruption>,
    /// The timestamp of the most recently scanned record.
    time: Option<i64>,
}

impl ScanState {
    fn record_corruption(
        &mut self,
        log: &mut LogFileSummary,
        offset: u64,
        reason: String,
        is_tail: bool,
    ) {
        let found = LogCorruption {
            offset,
            reason,
            is_tail,
            since: self.time,
        };
        log.corruptions.push(found.clone());
        self.pending_corruption = Some(found);
    }
}

#[cfg(test)]
pub(crate) mod tests;
