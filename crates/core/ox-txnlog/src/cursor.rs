//! Reads the logs to synchronize a lagging learner.
//!
//! A log may be appended to while it is read. The cursor does not validate log tails, and the
//! caller must know which records are committed. Invariant: records are returned once, in order,
//! and never past a possible gap. Zxids cannot reveal a gap at an epoch boundary, so the preceding
//! log must end cleanly; Apache ZooKeeper does not check this. Source: storage.md 11.2, quorum.md
//! 6.4; `FileTxnLog.FileTxnIterator`.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ox_proto::Zxid;

use crate::DataDirs;
use crate::disk::Disk;
use crate::error::{IoContext, IoFailure};
use crate::format::list_log_files;
use crate::meta::read_terms;
use crate::reader::LogReader;
use crate::snapshot_file::list_snapshot_files;

/// The location of a record, from which a cursor can be reopened without searching the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The zxid in the name of the log file.
    log: Zxid,
    offset: u64,
}

/// A cursor that reads records sequentially across transaction log files.
pub struct LogCursor {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    max_record: usize,
    /// The reader for the current log file. The `log` field holds the zxid in that file's name.
    reader: LogReader,
    log: Zxid,
    /// True if a later log file exists, which means that the current file can no longer grow.
    finished: bool,
    last: Option<Zxid>,
    /// True if the reader has reached the end of the records in the current file. More records may
    /// have been appended since then.
    at_end: bool,
    /// True if the previous log file ended with invalid data instead of unused preallocated space,
    /// or has been purged. It is cleared when the next record is read.
    torn: bool,
    /// True if the cursor has stopped permanently because records are missing.
    ended: bool,
    /// Whether Oxkeeper wrote the last record that was returned.
    is_last_from_oxkeeper: bool,
    /// Transactions that are known to exist, if each epoch boundary must be proven continuous.
    known_zxids: Option<Vec<Zxid>>,
}

impl LogCursor {
    /// Opens a cursor at the last record whose zxid is at most `start_zxid`, so that the first record
    /// read shows whether `start_zxid` is in the log. Returns `None` if there is no such record. A
    /// payload longer than `max_record_len` bytes is treated as corrupt.
    pub fn open(
        dirs: &DataDirs,
        start_zxid: Zxid,
        max_record_len: usize,
    ) -> Result<Option<Self>, IoFailure> {
        Self::search(dirs, start_zxid, max_record_len, &|| false)
    }

    /// Like [`Self::open`], but the cursor also stops at an epoch boundary that may hide a gap.
    /// Calls `is_cancelled` before it reads each record, and returns `None` once that is true. It also
    /// returns `None` while the files alarm is raised.
    ///
    /// Apache ZooKeeper keeps its logs when it receives a snapshot, so any boundary next to one of its
    /// records may. Oxkeeper does not, but a snapshot or a term can show that a log was removed.
    pub fn open_for_learner(
        dirs: &DataDirs,
        start_zxid: Zxid,
        max_record_len: usize,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Option<Self>, IoFailure> {
        // The files that would reveal a gap may be lost too.
        if dirs.inventory().alarm().is_some() {
            return Ok(None);
        }
        let cursor = Self::search(dirs, start_zxid, max_record_len, is_cancelled)?;
        cursor.map(|cursor| cursor.for_learner(dirs)).transpose()
    }

    /// Like [`Self::open_for_learner`], but starts at the [position](Self::position) of an earlier
    /// cursor. Returns `None` if that log has been purged.
    pub fn reopen_for_learner(
        dirs: &DataDirs,
        position: LogPosition,
        max_record_len: usize,
    ) -> Result<Option<Self>, IoFailure> {
        let logs = list_log_files(&*dirs.disk, &dirs.log).io_context("list", &dirs.log)?;
        let Some((path, _)) = logs.into_iter().find(|&(_, log)| log == position.log) else {
            return Ok(None);
        };
        let Some(reader) = open_log(&*dirs.disk, path, max_record_len)? else {
            return Ok(None);
        };
        let cursor = Self::at(dirs, reader, position, max_record_len)?;
        cursor.for_learner(dirs).map(Some)
    }

    fn search(
        dirs: &DataDirs,
        start_zxid: Zxid,
        max_record_len: usize,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Option<Self>, IoFailure> {
        let mut logs = list_log_files(&*dirs.disk, &dirs.log).io_context("list", &dirs.log)?;
        logs.retain(|&(_, zxid)| zxid <= start_zxid);
        for (path, log) in logs.into_iter().rev().take_while(|_| !is_cancelled()) {
            let Some(mut reader) = open_log(&*dirs.disk, path, max_record_len)? else {
                continue;
            };
            if let Some(offset) = find_record_offset(&mut reader, start_zxid, is_cancelled)? {
                let position = LogPosition { log, offset };
                return Self::at(dirs, reader, position, max_record_len).map(Some);
            }
        }
        Ok(None)
    }

    fn at(
        dirs: &DataDirs,
        mut reader: LogReader,
        position: LogPosition,
        max_record_len: usize,
    ) -> Result<Self, IoFailure> {
        reader.seek_to(position.offset)?;
        Ok(Self {
            disk: Arc::clone(&dirs.disk),
            dir: dirs.log.clone(),
            max_record: max_record_len,
            reader,
            log: position.log,
            finished: false,
            last: None,
            at_end: false,
            torn: false,
            ended: false,
            is_last_from_oxkeeper: false,
            known_zxids: None,
        })
    }

    fn for_learner(mut self, dirs: &DataDirs) -> Result<Self, IoFailure> {
        let snapshots = list_snapshot_files(dirs)?.into_iter().map(|file| file.zxid);
        let known = snapshots.chain(read_terms(dirs).into_iter().map(|[_, last]| last));
        self.known_zxids = Some(known.filter(|zxid| zxid.counter() > 0).collect());
        Ok(self)
    }

    /// Returns the position of the next record.
    pub fn position(&self) -> LogPosition {
        LogPosition {
            log: self.log,
            offset: self.reader.offset,
        }
    }

    /// Returns the next record's zxid and raw payload. Returns `None` at the current end of the
    /// log, in which case reading can resume later. Also returns `None` if records are missing, in
    /// which case reading cannot resume.
    pub fn next_record(&mut self) -> Result<Option<(Zxid, &[u8])>, IoFailure> {
        if self.at_end {
            self.reader.seek_to(self.reader.offset)?;
            self.at_end = false;
        }
        while !self.ended {
            match self.reader.next()? {
                // Apache ZooKeeper 3.9 logs an undecodable request under the previous zxid.
                Ok(zxid) if self.last == Some(zxid) => {}
                Ok(zxid) if self.is_contiguous_zxid(zxid) => {
                    self.last = Some(zxid);
                    self.is_last_from_oxkeeper = self.reader.is_from_oxkeeper;
                    self.torn = false;
                    return Ok(Some((zxid, &self.reader.payload)));
                }
                Ok(_) => self.ended = true,
                Err(_) if self.advance_log()? => {}
                Err(_) => break,
            }
        }
        Ok(None)
    }

    /// Returns whether Oxkeeper, not Apache ZooKeeper, wrote the current log.
    pub(crate) fn is_from_oxkeeper(&self) -> bool {
        self.reader.is_from_oxkeeper
    }

    fn is_contiguous_zxid(&self, zxid: Zxid) -> bool {
        self.last.is_none_or(|last| {
            zxid.follows(last) && (zxid.epoch() == last.epoch() || self.is_epoch_start(last, zxid))
        })
    }

    fn is_epoch_start(&self, last: Zxid, next: Zxid) -> bool {
        let is_proven = |known: &[Zxid]| {
            self.is_last_from_oxkeeper
                && self.reader.is_from_oxkeeper
                && !known.iter().any(|&zxid| last < zxid && zxid < next)
        };
        next.counter() <= 1 && !self.torn && self.known_zxids.as_deref().is_none_or(is_proven)
    }

    /// Advances to the next log. Returns false if there is none.
    fn advance_log(&mut self) -> Result<bool, IoFailure> {
        let Some((path, log)) = self.later_logs()?.into_iter().next() else {
            self.at_end = true;
            return Ok(false);
        };
        if !self.finished {
            // Records may have been appended since the reader reached the end.
            self.finished = true;
            self.reader.seek_to(self.reader.offset)?;
            return Ok(true);
        }
        self.torn |= !self.reader.is_at_end()?;
        // A purge deletes the oldest log first. If this one is gone, its successor may be too.
        self.torn |= self.disk.length(&self.reader.path).is_err();
        match open_log(&*self.disk, path, self.max_record)? {
            Some(reader) => self.reader = reader,
            None => self.torn = true,
        }
        self.log = log;
        self.finished = false;
        Ok(true)
    }

    /// Returns the logs after the current one, oldest first.
    fn later_logs(&self) -> Result<Vec<(PathBuf, Zxid)>, IoFailure> {
        let mut logs = list_log_files(&*self.disk, &self.dir).io_context("list", &self.dir)?;
        logs.retain(|&(_, zxid)| self.log < zxid);
        Ok(logs)
    }
}

/// Opens a log. Returns `None` if the file is not a log or has been purged.
fn open_log(
    disk: &dyn Disk,
    path: PathBuf,
    max_record_len: usize,
) -> Result<Option<LogReader>, IoFailure> {
    match LogReader::open(disk, path, max_record_len) {
        Ok(opened) => Ok(opened.ok()),
        Err(failure) if failure.source.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Returns the file offset of the last record whose zxid is at most `start_zxid`. If that zxid is
/// repeated, returns the offset of its first occurrence.
fn find_record_offset(
    reader: &mut LogReader,
    start_zxid: Zxid,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Option<u64>, IoFailure> {
    let mut found: Option<(Zxid, u64)> = None;
    while !is_cancelled() {
        let offset = reader.offset;
        match reader.next()? {
            Ok(zxid) if zxid <= start_zxid => {
                if found.is_none_or(|(last, _)| last < zxid) {
                    found = Some((zxid, offset));
                }
            }
            Ok(_) | Err(_) => return Ok(found.map(|(_, offset)| offset)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests;
