//! Streams the records of one transaction log, or of all logs in a directory.
//!
//! Invariant: every readable record is returned once, in file order, and every corrupt region is
//! reported. Detecting gaps, and deciding whether a server would accept the logs, is left to the
//! caller. Memory use is one record and the names of the logs.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ox_command::file_type::{FileKind, PathError};
use ox_command::files::ArchiveAwareFs;
use ox_command::layout::VERSION_DIR_NAME;
use ox_jute::{DecodeError, Jute};
use ox_proto::{FileHeader, TxnRecord, Zxid};
use ox_txnlog::{Disk, EntryDefect, IoContext, IoFailure, LogFile, list_log_files, parse_log_name};

use crate::directory_in_use::{is_append_in_progress, is_batch_in_progress};

/// A cursor over one or more transaction logs.
pub struct LogFilesCursor {
    /// The current or most recently read file.
    path: PathBuf,
    /// The open log, or `None` if the current file is not a transaction log.
    log: Option<LogFile>,
    /// The directory to search for later logs, or `None` when reading a single file.
    dir: Option<PathBuf>,
    /// The logs that followed the current one when the directory was last listed, newest first.
    later: Vec<PathBuf>,
    /// If the file header is corrupt, the offset of the first record after it. Cleared once the
    /// corruption has been reported.
    after_header: Option<u64>,
    /// Whether the end-of-file item has already been returned for the current file.
    at_end: bool,
}

/// Selects which log file in a directory is read first.
#[derive(Clone, Copy)]
enum StartPosition {
    Oldest,
    Newest,
}

/// An item read from the logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogItem {
    Record {
        /// The record's offset in the file.
        offset: u64,
        record: TxnRecord,
    },
    /// A corrupt region that is followed by more records in the same file.
    Corrupt(CorruptRegion),
    /// The end of a log file. The next read continues with the following file.
    End {
        /// The offset just past the last record.
        offset: u64,
        /// The partially written record at the end of the file, if any. Unused preallocated space
        /// is not treated as a partial record, and neither is one that a running server is writing.
        torn: Option<CorruptRegion>,
    },
    /// A file that is named like a transaction log but has a different file type.
    NotALog(FileKind),
}

/// A region of a log that is not a valid record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRegion {
    pub offset: u64,
    pub why: CorruptionKind,
    /// The payload of the corrupt record, if its boundaries could be determined.
    pub payload: Option<Vec<u8>>,
    /// Whether the payload matches its checksum.
    pub payload_intact: bool,
    /// The offset of the next valid record.
    pub next: Option<u64>,
}

impl CorruptRegion {
    /// Decodes the payload, if possible. The result may differ from what was written unless the
    /// payload matches its checksum.
    pub fn decode_record(&self) -> Option<TxnRecord> {
        TxnRecord::decode(self.payload.as_ref()?, TxnRecord::MAX_LEN).ok()
    }
}

/// The reason why a region of a transaction log is not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptionKind {
    /// The file header is corrupt. No records are lost.
    #[error("a corrupt header")]
    Header,
    #[error("{0}")]
    Damage(EntryDefect),
    /// The payload cannot be decoded even though its checksum is valid, so the record was already
    /// malformed when it was written.
    #[error("malformed transaction record: {0}")]
    Content(DecodeError),
}

impl LogFilesCursor {
    /// Opens a transaction log. If `path` is a `dataDir`, a `dataLogDir` or a `version-2`
    /// directory, opens the oldest log in it.
    pub fn open(path: &Path) -> Result<Self, PathError> {
        Self::open_at(path, StartPosition::Oldest)
    }

    /// Like [`Self::open`], but starts at the newest log in a directory.
    pub(crate) fn open_newest(path: &Path) -> Result<Self, PathError> {
        Self::open_at(path, StartPosition::Newest)
    }

    fn open_at(path: &Path, start_position: StartPosition) -> Result<Self, PathError> {
        match FileKind::detect(path)? {
            FileKind::Directory => Self::open_in_directory(path, start_position),
            FileKind::Log => Ok(Self::open_file(path.to_path_buf(), None)?),
            found => {
                let logs = if has_log_file_name(path) {
                    Some(Self::open_file(path.to_path_buf(), None)?)
                } else {
                    None
                };
                // A killed server can leave such files behind; treat them as empty logs.
                let is_begun = matches!(found, FileKind::Empty | FileKind::Zeros);
                let is_log = |logs: &Self| is_begun || logs.log.is_some();
                logs.filter(is_log).ok_or_else(|| PathError::Kind {
                    path: path.to_path_buf(),
                    found,
                    wanted: "a transaction log",
                })
            }
        }
    }

    fn open_in_directory(path: &Path, start_position: StartPosition) -> Result<Self, PathError> {
        let dir = match path.join(VERSION_DIR_NAME) {
            version if ArchiveAwareFs.is_dir(&version) => version,
            _ => path.to_path_buf(),
        };
        let mut found = list_log_files(&ArchiveAwareFs, &dir)
            .io_context("list", &dir)?
            .into_iter();
        let start_position = match start_position {
            StartPosition::Oldest => found.next(),
            StartPosition::Newest => found.next_back(),
        };
        match start_position {
            Some((log, _)) => Ok(Self::open_file(log, Some(dir))?),
            None => Err(PathError::NoFiles {
                path: dir,
                wanted: "log",
            }),
        }
    }

    fn open_file(path: PathBuf, dir: Option<PathBuf>) -> Result<Self, IoFailure> {
        let (log, after_header) = match LogFile::open(&ArchiveAwareFs, path.clone())? {
            Ok(log) => (Some(log), None),
            Err(_) => {
                let log = LogFile::open_without_header(&ArchiveAwareFs, path.clone())?;
                let offset = log.as_ref().map(LogFile::offset);
                // A running server may have written the header and the first records meanwhile.
                match LogFile::open(&ArchiveAwareFs, path.clone())? {
                    Ok(log) => (Some(log), None),
                    Err(_) => (log, offset),
                }
            }
        };
        Ok(Self {
            path,
            log,
            dir,
            later: Vec::new(),
            after_header,
            at_end: false,
        })
    }

    /// Returns the file that the last item came from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the raw payload of the last record.
    pub fn last_payload(&self) -> &[u8] {
        self.log.as_ref().map_or(&[], LogFile::payload)
    }

    /// Returns the next item, or `None` after the last file. Later calls pick up records and files
    /// that were written in the meantime.
    pub fn next_item(&mut self) -> Result<Option<LogItem>, IoFailure> {
        if let next @ Some(_) = self.after_header.take() {
            return Ok(Some(LogItem::Corrupt(CorruptRegion {
                offset: 0,
                why: CorruptionKind::Header,
                payload: None,
                payload_intact: false,
                next,
            })));
        }
        loop {
            // A newer log is created only after this one is complete, so check for it before
            // reading.
            let next_log = if self.at_end { self.next_log()? } else { None };
            let Some(log) = &mut self.log else {
                if !self.at_end {
                    let kind = FileKind::detect(&self.path)?;
                    // A running server creates a log before it writes the header.
                    self.log = LogFile::open(&ArchiveAwareFs, self.path.clone())?.ok();
                    if self.log.is_some() {
                        continue;
                    }
                    self.at_end = true;
                    return Ok(Some(LogItem::NotALog(kind)));
                }
                match next_log {
                    Some(path) => self.advance_to(path)?,
                    None => return Ok(None),
                }
                continue;
            };
            let offset = log.offset();
            match log.next_record()? {
                Ok(_) => return Ok(Some(decode_log_item(log, offset))),
                Err(damage) if !self.at_end => {
                    let Some(found) = read_corrupt_item(log, damage)? else {
                        continue;
                    };
                    self.at_end = matches!(found, LogItem::End { .. });
                    return Ok(Some(found));
                }
                Err(_) => match next_log {
                    Some(path) => self.advance_to(path)?,
                    None => return Ok(None),
                },
            }
        }
    }

    fn advance_to(&mut self, path: PathBuf) -> Result<(), IoFailure> {
        self.later.pop();
        *self = Self {
            later: std::mem::take(&mut self.later),
            ..Self::open_file(path, self.dir.take())?
        };
        Ok(())
    }

    /// Returns the log that follows the current one. The directory is listed again only after the
    /// last known log.
    fn next_log(&mut self) -> Result<Option<PathBuf>, IoFailure> {
        let Some(dir) = &self.dir else {
            return Ok(None);
        };
        let is_purged = |path: &mut PathBuf| {
            let length = ArchiveAwareFs.length(path);
            length.is_err_and(|error| error.kind() == ErrorKind::NotFound)
        };
        while self.later.pop_if(is_purged).is_some() {}
        if self.later.is_empty() {
            let present = self.path.file_name().and_then(parse_log_name);
            let found = list_log_files(&ArchiveAwareFs, dir).io_context("list", dir)?;
            let later = found.into_iter().filter(|&(_, zxid)| Some(zxid) > present);
            self.later = later.map(|(path, _)| path).rev().collect();
        }
        Ok(self.later.last().cloned())
    }
}

fn has_log_file_name(path: &Path) -> bool {
    path.file_name().and_then(parse_log_name).is_some()
}

fn decode_log_item(log: &LogFile, offset: u64) -> LogItem {
    match TxnRecord::decode(log.payload(), TxnRecord::MAX_LEN) {
        Ok(record) => LogItem::Record { offset, record },
        Err(error) => LogItem::Corrupt(CorruptRegion {
            offset,
            why: CorruptionKind::Content(error),
            payload: Some(log.payload().to_vec()),
            payload_intact: true,
            next: Some(log.offset()),
        }),
    }
}

/// Describes the invalid record at the current offset. Returns `None` if a running server has
/// changed it meanwhile, so that it must be read again.
fn read_corrupt_item(log: &mut LogFile, defect: EntryDefect) -> Result<Option<LogItem>, IoFailure> {
    let offset = log.offset();
    let is_unused = match defect {
        EntryDefect::End => true,
        EntryDefect::Zeros => log.is_at_end()?,
        _ => false,
    };
    if is_unused || is_batch_in_progress(log.path(), offset, defect) {
        return Ok(Some(LogItem::End { offset, torn: None }));
    }
    let stored = match defect {
        EntryDefect::Checksum | EntryDefect::EndByte(_) => Some(log.payload().to_vec()),
        _ => None,
    };
    let passed = log.skip_corrupt_region(defect)?;
    let is_in_progress = passed.next.is_none() && is_append_in_progress(log.path(), offset, defect);
    if !log.confirm_defect(offset, defect)? {
        return Ok(None);
    }
    let region = CorruptRegion {
        offset,
        why: CorruptionKind::Damage(defect),
        payload_intact: passed.salvaged.is_some(),
        payload: passed.salvaged.or(stored),
        next: passed.next,
    };
    Ok(Some(match region.next {
        Some(_) => LogItem::Corrupt(region),
        None => LogItem::End {
            offset,
            torn: (!is_in_progress).then_some(region),
        },
    }))
}

/// Formats a file and an offset for use in messages.
pub(crate) fn format_location(path: &Path, offset: u64) -> String {
    format!("{} at offset {offset}", path.display())
}

/// Returns whether records are missing between two consecutive log entries. In logs written by
/// Apache ZooKeeper 3.9, an error record may repeat the previous zxid.
pub fn is_gap(previous_zxid: Option<Zxid>, next_zxid: Zxid) -> bool {
    previous_zxid.is_some_and(|previous_zxid| {
        next_zxid != previous_zxid && !next_zxid.follows(previous_zxid)
    })
}

/// Returns whether `next` enters a new epoch after its first transaction, whose counter is 1. Unlike
/// [`is_gap`], this does not stop a server from loading a log that Apache ZooKeeper wrote.
pub fn lacks_epoch_start(previous: Zxid, next: Zxid) -> bool {
    next.epoch() > previous.epoch() && next.counter() > 1
}

/// Appends the header with which a transaction log starts.
pub fn push_log_header(out: &mut Vec<u8>) {
    let header = FileHeader {
        magic: i32::from_be_bytes(*b"ZKLG"),
        version: 2,
        dbid: 0,
    };
    header.encode(out);
}

#[cfg(test)]
mod tests;
