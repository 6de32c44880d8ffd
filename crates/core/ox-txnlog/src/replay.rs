//! Replays the logs after a snapshot, and distinguishes torn writes from corruption.
//!
//! A crash or power failure can tear the last writes at any byte. A log must not end within its
//! synced region, however, or acknowledged records would be lost. Three things distinguish the two
//! cases: whether the next file continues where this one ends; the sync marker (see
//! [`crate::sync_marker`]); and, in files written by Apache ZooKeeper, whether valid records follow.
//! Source: storage.md 5; `docs/reference/differences.md` lists the differences from Apache.
//!
//! Invariant: the reported last zxid is durable, and every record up to it was delivered once, in
//! order and without gaps.

mod duplicates;
mod error;

use std::path::{Path, PathBuf};

use ox_jute::{DecodeError, Decoder};
use ox_proto::{OpCode, TxnRecord, Zxid};

use crate::disk::{Disk, OpenMode};
use crate::error::IoContext;
use crate::format::{HEADER_LENGTH, MAX_BATCH_BYTES, list_log_files, parse_log_name};
use crate::missing::detect_missing_log;
use crate::reader::{EntryDefect, LogReader};
use crate::scan::{find_last_record, find_nonzero};
use crate::step::FileOperation;
use crate::sync_marker::SyncMarker;
use crate::{CallerError, DataDirs};
use duplicates::DuplicateDetector;

pub use error::{CorruptionEvidence, ReplayError, ReplayWarning};

/// Options for [`replay_logs`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayOptions {
    /// The maximum length of a record, string or buffer, in bytes. It must be at least the highest
    /// limit that any server in the ensemble has ever used.
    pub max_record: usize,
    /// Whether to treat an invalid record as the end of the log in the same cases as Apache
    /// ZooKeeper, even if valid records follow it.
    pub stop_at_corruption: bool,
}

impl Default for ReplayOptions {
    fn default() -> Self {
        Self {
            max_record: Decoder::DEFAULT_MAX_LENGTH,
            stop_at_corruption: false,
        }
    }
}

/// A callback that receives each record's raw payload, its decoded form, and whether earlier
/// records may be missing.
pub type RecordCallback<'a> =
    dyn FnMut(&[u8], TxnRecord, LogContinuity) -> Result<(), CallerError> + 'a;

/// Whether records may be missing before the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogContinuity {
    /// No record is missing.
    Contiguous,
    /// Records may be missing before this one, which is the first of its epoch. The end of the
    /// preceding log, written by Oxkeeper, may have been overwritten with zeros. Only the tree
    /// digest can detect such a loss.
    PossibleGap,
}

/// The result of a replay.
#[derive(Debug)]
pub struct ReplaySummary {
    /// The zxid of the last record, or of the snapshot if no record follows it.
    pub last: Zxid,
    /// The number of records replayed.
    pub records: u64,
    /// Problems that did not prevent the replay.
    pub warnings: Vec<ReplayWarning>,
    /// The locations of the replayed records, in order.
    pub spans: Vec<ReplaySpan>,
}

/// The location of a run of consecutive records that belong to one epoch and one log file.
#[derive(Debug)]
pub struct ReplaySpan {
    pub first: Zxid,
    pub path: PathBuf,
    /// The offset of the first record.
    pub offset: u64,
    /// True if Oxkeeper, not Apache, wrote the log.
    pub is_from_oxkeeper: bool,
}

/// Replays every record after the snapshot at zxid `after_zxid`, in order, and syncs every file that was
/// read.
pub fn replay_logs(
    dirs: &DataDirs,
    after_zxid: Zxid,
    options: &ReplayOptions,
    on_record: &mut RecordCallback<'_>,
) -> Result<ReplaySummary, ReplayError> {
    let on_record: &mut PositionCallback<'_> =
        &mut |place, payload, record| on_record(payload, record, place.before);
    let scan_logs = scan_logs(dirs, after_zxid, options, on_record)?;
    update_sync_marker_files(dirs, &scan_logs.logs)?;
    Ok(scan_logs.replay)
}

/// Marks all replayed records as durable in the `oxkeeper.synced` files, which track how much of
/// the log was fsynced. A later loss of these records is then detected, even in a copy of the
/// directory.
///
/// The files may be out of date before this call. For example, if Apache ZooKeeper created the
/// newest log, the file in the snapshot directory does not refer to that log yet.
fn update_sync_marker_files(dirs: &DataDirs, logs: &[ScannedLog]) -> Result<(), ReplayError> {
    let dir = &dirs.log;
    let Some(newest) = logs.last().and_then(|log| log.build_sync_marker(log.end)) else {
        return Ok(());
    };
    // The markers are the only record of a missing log, and distinguish it from an older copy.
    if detect_missing_log(dirs)?.is_some() {
        return Ok(());
    }
    if dirs.are_separate() {
        let (disk, dir) = (&*dirs.disk, &dirs.snap);
        let named = SyncMarker::read(disk, dir).io_context("read the sync marker in", dir)?;
        if !named.is_some_and(|named| named.has_same_log_as(&newest)) {
            newest
                .write_to_snapshot_dir(disk, dir)
                .io_context("write the sync marker in", dir)?;
        }
    }
    let is_recorded = newest.is_stored_unsalted(&*dirs.disk, dir);
    if !is_recorded.io_context("read the sync marker in", dir)? {
        let (dir, marker) = (dir.clone(), Some(newest));
        FileOperation::WriteMarker { dir, marker }.execute_durably(&*dirs.disk)?;
    }
    Ok(())
}

/// The location of a record in the log files.
pub(crate) struct RecordPosition<'a> {
    pub(crate) path: &'a Path,
    pub(crate) offset: u64,
    pub(crate) before: LogContinuity,
}

/// A callback that receives each record and its position.
pub(crate) type PositionCallback<'a> =
    dyn FnMut(&RecordPosition<'_>, &[u8], TxnRecord) -> Result<(), CallerError> + 'a;

/// The result of a replay, with details of each log file.
pub(crate) struct ScanResult {
    pub(crate) replay: ReplaySummary,
    /// The logs, oldest first.
    pub(crate) logs: Vec<ScannedLog>,
}

pub(crate) struct ScannedLog {
    pub(crate) path: PathBuf,
    /// The offset after the log's last record.
    pub(crate) end: u64,
    /// The checksum of the log's first record; `None` if the file is too short for one.
    pub(crate) first_checksum: Option<u32>,
}

impl ScannedLog {
    /// Builds the content of an `oxkeeper.synced` file that marks the first `length` bytes of this
    /// log as durable. Returns `None` if those bytes contain no record.
    pub(crate) fn build_sync_marker(&self, length: u64) -> Option<SyncMarker> {
        let name = self.path.file_name()?.to_string_lossy();
        Some(SyncMarker {
            log: name.into_owned(),
            offset: length,
            first_checksum: self
                .first_checksum
                .filter(|_| length > HEADER_LENGTH as u64)?,
        })
    }
}

/// Like [`replay_logs`], but also reports the position of each record.
pub(crate) fn scan_logs(
    dirs: &DataDirs,
    after_zxid: Zxid,
    options: &ReplayOptions,
    on_record: &mut PositionCallback<'_>,
) -> Result<ScanResult, ReplayError> {
    let (disk, dir) = (&*dirs.disk, &*dirs.log);
    let mut run = LogReplayer {
        disk,
        options,
        marker: SyncMarker::read(disk, dir).io_context("read the sync marker in", dir)?,
        after: after_zxid,
        last: after_zxid,
        last_payload: Vec::new(),
        unexplained: Vec::new(),
        logs: Vec::new(),
        records: 0,
        warnings: Vec::new(),
        spans: Vec::new(),
    };
    let mut files = log_files_after(disk, dir, after_zxid).io_context("list", dir)?;
    while let Some(newest) = files.last() {
        if !run.remove_if_empty(newest)? {
            break;
        }
        files.pop();
        disk.sync_dir(dir).io_context("sync", dir)?;
    }
    let newest = files.len().saturating_sub(1);
    for (place, path) in files.into_iter().enumerate() {
        run.replay_log_file(path, place == newest, on_record)?;
    }
    let mut tails = Vec::new();
    for tail in std::mem::take(&mut run.unexplained) {
        tails.push((run.classify_tail(&tail)?, tail));
    }
    // Truncate only after validation, so that rejected logs are left unchanged.
    for (action, tail) in tails {
        // Corruption can look like a torn write, so the discarded data may have been acknowledged.
        if action.discards_data {
            match crate::quarantine::preserve_log_tail(dirs, &tail.path, tail.offset) {
                Err(error) if !action.must_truncate => {
                    tracing::warn!(%error, "cannot quarantine a torn log; leaving its records in place");
                    continue;
                }
                preserved => preserved?,
            }
        }
        if action.must_truncate || action.discards_data {
            let (path, length) = (tail.path, tail.offset);
            FileOperation::Truncate { path, length }.execute_durably(disk)?;
        }
    }
    disk.sync_dir(dir).io_context("sync", dir)?;
    Ok(ScanResult {
        replay: ReplaySummary {
            last: run.last,
            records: run.records,
            warnings: run.warnings,
            spans: run.spans,
        },
        logs: run.logs,
    })
}

/// Returns the logs that may contain records after the zxid `after_zxid`, oldest first. These are all
/// logs that start after that zxid, plus the newest log that starts at or before it.
fn log_files_after(disk: &dyn Disk, dir: &Path, after_zxid: Zxid) -> std::io::Result<Vec<PathBuf>> {
    let mut logs = list_log_files(disk, dir)?;
    let earlier = logs.partition_point(|&(_, zxid)| zxid <= after_zxid);
    logs.drain(..earlier.saturating_sub(1));
    Ok(logs.into_iter().map(|(path, _)| path).collect())
}

/// The data after the last valid record of a log. It is tracked until replay has checked whether
/// the next log continues without a gap.
struct LogTail {
    path: PathBuf,
    offset: u64,
    damage: EntryDefect,
    /// True if Oxkeeper, not Apache ZooKeeper, wrote the log.
    is_ours: bool,
    /// The offset up to which the log is known to be synced, or `None` if it is unknown.
    synced: Option<u64>,
    /// True if the invalid data may be the result of copying the file while it was being written.
    is_half_copied: bool,
}

/// How to handle the invalid data at the end of a log.
#[derive(Default)]
struct TailAction {
    /// Whether the data must be removed, because a server would reject it once a later log exists.
    must_truncate: bool,
    /// Whether the data must be quarantined, because truncation or a later purge would delete it.
    discards_data: bool,
}

struct LogReplayer<'a> {
    disk: &'a dyn Disk,
    options: &'a ReplayOptions,
    marker: Option<SyncMarker>,
    /// The zxid of the snapshot after which replay starts.
    after: Zxid,
    last: Zxid,
    /// The payload of the last replayed record.
    last_payload: Vec<u8>,
    /// The trailing data of earlier log files, kept until a later record shows that no records are
    /// missing there.
    unexplained: Vec<LogTail>,
    logs: Vec<ScannedLog>,
    records: u64,
    warnings: Vec<ReplayWarning>,
    spans: Vec<ReplaySpan>,
}

impl LogReplayer<'_> {
    /// Deletes the newest log if it is too short to contain a header. No acknowledged record is
    /// lost, because the header is synced with the first record.
    fn remove_if_empty(&mut self, path: &Path) -> Result<bool, ReplayError> {
        let file = self
            .disk
            .open(path, OpenMode::Read)
            .io_context("open", path)?;
        let length = file.length().io_context("read", path)?;
        if length >= HEADER_LENGTH as u64
            && find_nonzero(&*file, 0).io_context("read", path)?.is_some()
        {
            return Ok(false);
        }
        if let Some(marker) = self.sync_marker_for(path) {
            return Err(ReplayError::Corrupt {
                path: path.to_path_buf(),
                offset: 0,
                damage: EntryDefect::Zeros,
                evidence: CorruptionEvidence::Synced(marker.offset),
            });
        }
        self.disk.remove(path).io_context("delete", path)?;
        self.warnings
            .push(ReplayWarning::EmptyLog(path.to_path_buf()));
        Ok(true)
    }

    fn sync_marker_for(&self, path: &Path) -> Option<&SyncMarker> {
        let name = path.file_name()?;
        (self.marker.as_ref()).filter(|marker| *marker.log == *name)
    }

    /// Reads one log file to its end and replays its records.
    fn replay_log_file(
        &mut self,
        path: PathBuf,
        is_newest: bool,
        on_record: &mut PositionCallback<'_>,
    ) -> Result<(), ReplayError> {
        let opened = LogReader::open(self.disk, path.clone(), self.options.max_record)?;
        let mut reader = opened.map_err(|found| ReplayError::NotALog { path, found })?;
        let first = if self.options.stop_at_corruption {
            None
        } else {
            reader.path.file_name().and_then(parse_log_name)
        };
        let begin = reader.offset;
        let mut offset = begin;
        let mut damage = None;
        let mut duplicates = DuplicateDetector::new(self.logs.last().map(|log| log.path.clone()));
        while damage.is_none() {
            offset = reader.offset;
            damage = match reader.next()? {
                Ok(zxid) if offset == begin && first.is_some_and(|first| zxid < first) => {
                    let path = reader.path;
                    return Err(ReplayError::FirstZxidTooLow { path, zxid });
                }
                Ok(zxid) => {
                    self.process_record(&reader, offset, zxid, &mut duplicates, on_record)?
                }
                Err(damage) => Some(damage),
            };
        }
        let synced = self.synced_offset(&reader);
        if is_newest {
            reader.rewrite_entries_from(self.disk, synced.unwrap_or(0))?;
        }
        reader.sync()?;
        let stored = reader.first_checksum.map(u32::try_from);
        self.logs.push(ScannedLog {
            path: reader.path.clone(),
            end: offset,
            first_checksum: stored.and_then(Result::ok),
        });
        let damage = damage.unwrap_or(EntryDefect::End);
        let is_partial = is_newest && reader.may_be_partially_written(damage)?;
        let is_half_copied = is_partial && synced.is_none();
        // `classify_tail` rejects a defect in the synced region, and cites the marker.
        let may_be_torn = is_newest && Some(offset) < synced
            || is_partial && synced.is_some()
            || is_half_copied && reader.is_from_oxkeeper;
        if damage.is_fatal_in_apache() && !may_be_torn {
            if is_newest && self.was_being_written(&reader.path, offset, damage)? {
                return Ok(());
            }
            return Err(ReplayError::Corrupt {
                path: reader.path,
                offset,
                damage,
                evidence: CorruptionEvidence::Unexplained,
            });
        }
        self.unexplained.push(LogTail {
            is_ours: reader.is_from_oxkeeper,
            path: reader.path,
            offset,
            damage,
            synced,
            is_half_copied,
        });
        Ok(())
    }

    /// Returns whether a running server has changed an entry since it was read with `defect`. That
    /// entry was then the end of the log, rather than corruption.
    fn was_being_written(
        &self,
        path: &Path,
        offset: u64,
        defect: EntryDefect,
    ) -> Result<bool, ReplayError> {
        if !self.disk.may_have_concurrent_writer() {
            return Ok(false);
        }
        let opened = LogReader::open(self.disk, path.to_path_buf(), self.options.max_record)?;
        let Ok(mut reader) = opened else {
            return Ok(false);
        };
        Ok(!reader.confirm_defect(offset, defect)?)
    }

    /// Returns the offset up to which a log is known to be synced.
    fn synced_offset(&self, reader: &LogReader) -> Option<u64> {
        if self.options.stop_at_corruption {
            return None;
        }
        let marker = self.sync_marker_for(&reader.path)?;
        // A zero checksum is corruption. Any other mismatch indicates a different file with the
        // same name.
        let same = [0, i64::from(marker.first_checksum)].contains(&reader.first_checksum?);
        same.then_some(marker.offset)
    }

    /// Passes the record that was just read to the callback. If the record is invalid, returns the
    /// reason instead.
    fn process_record(
        &mut self,
        reader: &LogReader,
        offset: u64,
        zxid: Zxid,
        duplicates: &mut DuplicateDetector,
        on_record: &mut PositionCallback<'_>,
    ) -> Result<Option<EntryDefect>, ReplayError> {
        if zxid <= self.after {
            return Ok(None);
        }
        let path = || reader.path.clone();
        let record = match TxnRecord::decode(&reader.payload, self.options.max_record) {
            Ok(record) => record,
            Err(DecodeError::End) => return Ok(Some(EntryDefect::Short)),
            Err(source) => {
                return Err(ReplayError::Record {
                    path: path(),
                    offset,
                    zxid,
                    source,
                });
            }
        };
        let last = self.last;
        if zxid == last
            && (record.header.op == OpCode::Error || reader.payload == self.last_payload)
        {
            // Apache ZooKeeper 3.9 logs an undecodable request under the previous zxid.
            return Ok(None);
        }
        if zxid <= last {
            if duplicates.check_duplicate(self.disk, reader, offset, self.options.max_record)? {
                return Ok(None);
            }
            return Err(ReplayError::Order {
                path: path(),
                offset,
                zxid,
                last,
            });
        }
        let begins_epoch = zxid.epoch() != last.epoch();
        // Each epoch starts at counter 1. The digest cannot detect missing session records.
        let lacks_epoch_start = begins_epoch && reader.is_from_oxkeeper && zxid.counter() > 1;
        if !zxid.follows(last) || lacks_epoch_start {
            let before = self.unexplained.pop();
            return Err(ReplayError::Gap {
                path: path(),
                offset,
                zxid,
                last,
                before: before.map(|tail| (tail.path, tail.offset, tail.damage)),
            });
        }
        if begins_epoch && reader.is_from_oxkeeper {
            self.check_log_tails_at_epoch_boundary()?;
        }
        let is_doubtful = begins_epoch
            && !self.options.stop_at_corruption
            && self.unexplained.iter().any(|tail| tail.is_ours);
        let before = if is_doubtful {
            LogContinuity::PossibleGap
        } else {
            LogContinuity::Contiguous
        };
        // `unexplained` has an entry for each log that has ended since the previous record.
        if begins_epoch || self.spans.is_empty() || !self.unexplained.is_empty() {
            self.spans.push(ReplaySpan {
                first: zxid,
                path: path(),
                offset,
                is_from_oxkeeper: reader.is_from_oxkeeper,
            });
        }
        // This log continues the previous ones, so their tails were left by an earlier crash.
        self.unexplained.clear();
        let place = RecordPosition {
            path: &reader.path,
            offset,
            before,
        };
        on_record(&place, &reader.payload, record).map_err(|source| ReplayError::Apply {
            path: path(),
            offset,
            zxid,
            source,
        })?;
        self.last = zxid;
        self.last_payload.clear();
        self.last_payload.extend_from_slice(&reader.payload);
        self.records += 1;
        Ok(None)
    }

    /// Checks the data after the last valid record of each preceding log file. This is done at an
    /// epoch boundary, where missing records cannot be detected from zxids. Oxkeeper truncates a
    /// torn write before it creates the next log, so any data after a log's last record indicates
    /// later corruption.
    fn check_log_tails_at_epoch_boundary(&self) -> Result<(), ReplayError> {
        if self.options.stop_at_corruption {
            return Ok(());
        }
        for tail in self.unexplained.iter().filter(|tail| tail.is_ours) {
            let path = &tail.path;
            let file = self
                .disk
                .open(path, OpenMode::Read)
                .io_context("open", path)?;
            let nonzero = find_nonzero(&*file, tail.offset).io_context("read", path)?;
            if nonzero.is_some() {
                return Err(ReplayError::Corrupt {
                    path: path.clone(),
                    offset: tail.offset,
                    damage: tail.damage,
                    evidence: CorruptionEvidence::Unexplained,
                });
            }
        }
        Ok(())
    }

    /// Decides whether the invalid data at the end of the newest log can be a torn write, and
    /// returns how to handle it. All records before that data are durable.
    fn classify_tail(&mut self, tail: &LogTail) -> Result<TailAction, ReplayError> {
        let path = &tail.path;
        let refuse = |evidence| {
            Err(ReplayError::Corrupt {
                path: tail.path.clone(),
                offset: tail.offset,
                damage: tail.damage,
                evidence,
            })
        };
        if let Some(synced) = tail.synced.filter(|&synced| tail.offset < synced) {
            return refuse(CorruptionEvidence::Synced(synced));
        }
        let file = self
            .disk
            .open(path, OpenMode::Read)
            .io_context("open", path)?;
        let Some(nonzero) = find_nonzero(&*file, tail.offset).io_context("read", path)? else {
            // This is preallocated space left by a killed server. Apache ZooKeeper's files are not
            // truncated.
            return Ok(TailAction {
                must_truncate: tail.is_ours,
                discards_data: false,
            });
        };
        let mut after = None;
        if !self.options.stop_at_corruption {
            // A checksum may start with up to seven zero bytes. A short record is still a complete
            // entry.
            let start = (tail.offset + 1).max(nonzero.saturating_sub(7));
            let later = find_last_record(&*file, start, self.last, self.options.max_record);
            if let Some((offset, zxid)) = later.io_context("read", path)? {
                if self.was_being_written(path, tail.offset, tail.damage)? {
                    return Ok(TailAction::default());
                }
                let is_torn = match tail.synced {
                    // The length reaches beyond the end of the file, and over a valid record.
                    Some(_) if tail.damage == EntryDefect::Truncated => false,
                    Some(_) => offset - tail.offset <= MAX_BATCH_BYTES as u64,
                    // A lost page reads as zeros, as does a page copied before it was written.
                    // Valid records may follow either. A zeroed sector of acknowledged data looks
                    // the same, so what Apache ZooKeeper rejects is rejected here too.
                    None if tail.damage.is_fatal_in_apache() => false,
                    None => tail.is_half_copied || tail.damage == EntryDefect::Zeros,
                };
                if !is_torn {
                    return refuse(CorruptionEvidence::ValidRecordFollows { offset, zxid });
                }
                after = Some(zxid);
            }
        }
        self.warnings.push(ReplayWarning::TornTail {
            path: path.clone(),
            offset: tail.offset,
            damage: tail.damage,
            after,
        });
        let must_truncate = tail.damage.is_fatal_in_apache() || tail.is_ours;
        Ok(TailAction {
            must_truncate,
            discards_data: must_truncate || after.is_some(),
        })
    }
}

#[cfg(test)]
mod tests;
