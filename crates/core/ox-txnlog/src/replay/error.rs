//! Replay errors and warnings.
//!
//! Every message names the file and the offset, so that the operator can act on it.

use std::fmt;
use std::path::PathBuf;

use ox_jute::DecodeError;
use ox_proto::Zxid;

use crate::CallerError;
use crate::error::IoFailure;
use crate::reader::EntryDefect;

/// A harmless artifact of a crash that was found during replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayWarning {
    /// The newest log ends in a torn write. The affected records were never acknowledged and are
    /// ignored.
    TornTail {
        path: PathBuf,
        /// The offset after the log's last valid record.
        offset: u64,
        /// The reason why the data after the last valid record could not be read.
        damage: EntryDefect,
        /// The zxid of the last valid record that follows the torn write, if any. Such records are
        /// also ignored.
        after: Option<Zxid>,
    },
    /// An empty log was deleted.
    EmptyLog(PathBuf),
}

impl fmt::Display for ReplayWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TornTail {
                path,
                offset,
                damage,
                after,
            } => {
                write!(
                    f,
                    "{}: torn at offset {offset}, {damage}; earlier records are intact",
                    path.display()
                )?;
                match after {
                    Some(zxid) => write!(
                        f,
                        ", and later records up to zxid {zxid} are discarded: they were \
                         being written during a power failure or while the file was copied"
                    ),
                    None => Ok(()),
                }
            }
            Self::EmptyLog(path) => write!(f, "{}: deleted empty log", path.display()),
        }
    }
}

/// An error replaying the logs.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    /// The file has the wrong magic number, or is shorter than a header and is not the newest log.
    #[error("{}: not a transaction log: {}", path.display(), describe_header(*found))]
    NotALog {
        path: PathBuf,
        /// The magic number of the file; `None` if it is shorter than a header.
        found: Option<i32>,
    },
    /// A previously valid part of the log is corrupt.
    #[error(
        "{}: corrupt at offset {offset}, {damage}; {evidence}{}",
        path.display(),
        evidence.truncation_hint(*damage)
    )]
    Corrupt {
        path: PathBuf,
        /// The offset of the corrupt record.
        offset: u64,
        damage: EntryDefect,
        /// The reason why the invalid record must be corruption and not a torn write.
        evidence: CorruptionEvidence,
    },
    /// A complete record cannot be decoded.
    #[error(
        "{}: cannot decode the record at offset {offset}, zxid {zxid}: {source}",
        path.display()
    )]
    Record {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        source: DecodeError,
    },
    #[error(
        "{}: records are missing before offset {offset}: zxid {zxid} comes after {last}{}",
        path.display(), describe_previous_log(before)
    )]
    Gap {
        path: PathBuf,
        /// The offset of the record after the gap.
        offset: u64,
        zxid: Zxid,
        /// The zxid of the record before the gap, or of the snapshot.
        last: Zxid,
        /// The log that precedes the gap: its path, the offset after its last record, and what was
        /// found at that offset.
        before: Option<(PathBuf, u64, EntryDefect)>,
    },
    /// A record is out of order, or differs from another record with the same zxid.
    #[error("{}: records are out of order: zxid {zxid} at offset {offset} comes after {last}", path.display())]
    Order {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        /// The zxid of the preceding record.
        last: Zxid,
    },
    /// The first record's zxid is lower than the one in the file name, so the start of the file was
    /// overwritten with another log's data.
    #[error("{}: corrupt log: its first zxid, {zxid}, is lower than the zxid in its file name", path.display())]
    FirstZxidTooLow { path: PathBuf, zxid: Zxid },
    /// The callback rejected the record.
    #[error(
        "{}: cannot apply the record at offset {offset}, zxid {zxid}: {source}",
        path.display()
    )]
    Apply {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        source: CallerError,
    },
}

fn describe_header(magic: Option<i32>) -> String {
    match magic {
        Some(magic) => format!("its magic number is {magic:#x}"),
        None => "it is shorter than a header and is not the newest log".to_owned(),
    }
}

fn describe_previous_log(previous_log: &Option<(PathBuf, u64, EntryDefect)>) -> String {
    match previous_log {
        Some((path, offset, damage)) => {
            format!(" ({} ends at offset {offset}, {damage})", path.display())
        }
        None => String::new(),
    }
}

/// The evidence that an invalid log record was caused by corruption and not by a torn write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorruptionEvidence {
    /// The invalid record may already have been fsynced, because no `oxkeeper.synced` file shows
    /// otherwise. This kind of damage can also affect synced records, so it is treated as
    /// corruption.
    Unexplained,
    /// The `oxkeeper.synced` file shows that the log had been fsynced up to this offset, which is
    /// past the invalid record.
    Synced(u64),
    /// A valid record follows the invalid record in the same log, so the cause is not a torn final
    /// write.
    ValidRecordFollows { offset: u64, zxid: Zxid },
}

impl CorruptionEvidence {
    /// Returns the remedy for a log that is shorter than its sync marker, if `damage` fits that.
    fn truncation_hint(self, damage: EntryDefect) -> &'static str {
        match self {
            Self::Synced(_) if damage != EntryDefect::Checksum => {
                " (delete that file if the log was truncated deliberately or copied during shutdown)"
            }
            _ => "",
        }
    }
}

impl fmt::Display for CorruptionEvidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unexplained => write!(f, "acknowledged records may be lost"),
            Self::Synced(offset) => write!(
                f,
                "oxkeeper.synced shows that the log was synced up to offset {offset}"
            ),
            Self::ValidRecordFollows { offset, zxid } => {
                write!(f, "a valid record follows at offset {offset}, zxid {zxid}")
            }
        }
    }
}
