//! Reads the logs of a data directory as one continuous history, starting after a given zxid.
//!
//! Invariant: each record is returned once, in order, with an indication of whether earlier records
//! may be missing. Zxid counters restart in each epoch, so a gap before the first record of an
//! epoch cannot be ruled out when the previous log has a corrupt end. Memory use is one record and
//! the most recent headers.

mod gaps;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use ox_command::file_type::{FileKind, PathError};
use ox_proto::{TxnHeader, TxnRecord, Zxid};
use ox_txnlog::{EntryDefect, IoFailure};

use crate::directory::DataDirListing;
use crate::logs::{
    CorruptRegion, CorruptionKind, LogFilesCursor, LogItem, format_location, is_gap,
};

/// The maximum number of recent transaction headers to keep. They are used to detect records that
/// an Apache ZooKeeper learner logged twice.
const MAX_RECENT_HEADERS: usize = 1 << 14;

/// A cursor over the transaction history.
pub struct RecordCursor<'a> {
    directory: &'a DataDirListing,
    /// The logs that have not been opened yet.
    files: &'a [(PathBuf, Zxid)],
    log: Option<LogFilesCursor>,
    /// The zxid of the last record returned, or the starting zxid if no record has been returned
    /// yet.
    last: Option<Zxid>,
    /// The zxid after which reading started.
    start: Option<Zxid>,
    /// Whether the starting zxid has been reached. Earlier records are skipped.
    started: bool,
    /// A description of the corruption found since the last valid record, if any.
    damage: Option<String>,
    /// Like `damage`, but only if an interrupted write cannot explain it.
    corruption: Option<String>,
    /// The offset just past the last record of the last log that was read to its end, and of each
    /// later file. A file that is empty, or is not a log, ends at offset 0.
    ends: Vec<(PathBuf, u64)>,
    /// The headers of the most recent records, in order.
    recent: VecDeque<TxnHeader>,
}

/// A transaction log record, together with an indication of whether records are missing before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordEntry {
    pub record: TxnRecord,
    pub before: LogContinuity,
}

/// Describes whether there is a gap in the transaction log before a record, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogContinuity {
    Contiguous,
    /// The last records of the previous epoch may be missing.
    PossiblyMissing(String),
    Missing(String),
}

impl<'a> RecordCursor<'a> {
    /// Creates a cursor that starts after the zxid `after`, or at the oldest record if `after` is
    /// `None`.
    pub fn starting_after(directory: &'a DataDirListing, after: Option<Zxid>) -> Self {
        let logs = &directory.logs;
        let earlier = logs.partition_point(|&(_, zxid)| after.is_some_and(|after| zxid <= after));
        Self {
            directory,
            files: &logs[earlier.saturating_sub(1)..],
            log: None,
            last: after,
            start: after,
            started: after.is_none(),
            damage: None,
            corruption: None,
            ends: Vec::new(),
            recent: VecDeque::new(),
        }
    }

    /// Returns the paths and end offsets of the newest logs, once the last record has been read.
    pub fn newest_log_ends(&self) -> &[(PathBuf, u64)] {
        &self.ends
    }

    /// Returns the next record, or `None` after the last one.
    pub fn next_entry(&mut self) -> Result<Option<RecordEntry>, IoFailure> {
        loop {
            let Some(log) = &mut self.log else {
                let Some(((path, _), rest)) = self.files.split_first() else {
                    return Ok(None);
                };
                self.files = rest;
                self.ends.push((path.clone(), 0));
                match LogFilesCursor::open(path) {
                    Ok(log) => self.log = Some(log),
                    Err(PathError::Io(error)) => return Err(error),
                    Err(error) => self.record_damage(error.to_string(), false),
                }
                continue;
            };
            let found = log.next_item()?;
            if let Some(LogItem::End { offset, .. }) = found {
                self.ends = vec![(log.path().to_path_buf(), offset)];
            }
            let region = match found {
                Some(LogItem::Record { record, .. }) => {
                    if let Some(entry) = self.accept_record(record) {
                        return Ok(Some(entry));
                    }
                    continue;
                }
                Some(LogItem::Corrupt(region)) => region,
                Some(LogItem::End {
                    torn: Some(region), ..
                }) => region,
                Some(LogItem::NotALog(kind)) => {
                    // The server was killed before it wrote anything to this log.
                    if !matches!(kind, FileKind::Empty | FileKind::Zeros) {
                        let why = format!("{} is {kind}", log.path().display());
                        self.record_damage(why, false);
                    }
                    self.log = None;
                    continue;
                }
                Some(LogItem::End { torn: None, .. }) | None => {
                    self.log = None;
                    continue;
                }
            };
            if let Some(entry) = self.salvage_corrupt_record(&region) {
                return Ok(Some(entry));
            }
        }
    }

    /// Recovers the record from a corrupt log region if its payload still matches the checksum.
    fn salvage_corrupt_record(&mut self, region: &CorruptRegion) -> Option<RecordEntry> {
        if let Some(record) = region.decode_record().filter(|_| region.payload_intact) {
            return self.accept_record(record);
        }
        if region.why == CorruptionKind::Header {
            return None;
        }
        let path = self
            .log
            .as_ref()
            .map_or(Path::new(""), LogFilesCursor::path);
        let why = format!("{}: {}", format_location(path, region.offset), region.why);
        let may_be_torn = matches!(
            region.why,
            CorruptionKind::Damage(
                EntryDefect::Truncated
                    | EntryDefect::EndByte(0)
                    | EntryDefect::NoLength
                    | EntryDefect::Zeros
            )
        );
        self.record_damage(why, may_be_torn);
        None
    }

    fn record_damage(&mut self, why: String, may_be_torn: bool) {
        if !may_be_torn {
            self.corruption = Some(why.clone());
        }
        self.damage = Some(why);
    }

    /// Returns whether this record was already returned or precedes the starting point.
    fn is_duplicate(&self, header: &TxnHeader) -> bool {
        if self.last < Some(header.zxid) {
            return false;
        }
        let found = self.recent.binary_search_by_key(&header.zxid, |it| it.zxid);
        self.start >= Some(header.zxid) || found.is_ok_and(|index| self.recent[index] == *header)
    }

    /// Converts a record to an entry and checks for a gap before it. Returns `None` for a duplicate
    /// record or one before the starting point.
    fn accept_record(&mut self, record: TxnRecord) -> Option<RecordEntry> {
        let zxid = record.header.zxid;
        self.corruption = None;
        let is_old = if self.started {
            self.last == Some(zxid) || self.is_duplicate(&record.header)
        } else {
            self.last >= Some(zxid)
        };
        if is_old {
            self.damage = None;
            return None;
        }
        self.started = true;
        if self.recent.len() == MAX_RECENT_HEADERS {
            self.recent.pop_front();
        }
        self.recent.push_back(record.header);
        let last = self.last.replace(zxid);
        let damage = self.damage.take();
        let before = match (last, damage, self.describe_hidden_gap(last, zxid)) {
            (Some(last), damage, _) if is_gap(Some(last), zxid) => {
                let why = damage.map_or_else(String::new, |damage| format!(" ({damage})"));
                LogContinuity::Missing(if last < zxid {
                    format!("the records between {last} and {zxid} are missing{why}")
                } else {
                    format!("zxid {zxid} is out of order after {last}{why}")
                })
            }
            (_, _, Some(why)) => LogContinuity::Missing(why),
            (Some(last), Some(damage), None) if last.epoch() != zxid.epoch() => {
                LogContinuity::PossiblyMissing(format!(
                    "records between {last} and {zxid} may be missing ({damage})"
                ))
            }
            _ => LogContinuity::Contiguous,
        };
        Some(RecordEntry { record, before })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::records::testing::{encode_log_file, make_delete_record};

    /// Reads the logs and returns their zxids as a string, with `?` marking a possible gap and `!`
    /// marking a definite gap.
    fn describe_records(dir: &Path, after: Option<i64>) -> String {
        let directory = DataDirListing::open(dir, None).unwrap();
        let mut records = RecordCursor::starting_after(&directory, after.map(Zxid));
        let mut found = Vec::new();
        while let Some(entry) = records.next_entry().unwrap() {
            let mark = match entry.before {
                LogContinuity::Contiguous => "",
                LogContinuity::PossiblyMissing(_) => "?",
                LogContinuity::Missing(_) => "!",
            };
            found.push(format!("{mark}{:x}", entry.record.header.zxid.0));
        }
        found.join(" ")
    }

    #[test]
    fn records_are_deduplicated_and_gaps_are_marked() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, zxids: &[i64]| {
            let records: Vec<_> = zxids
                .iter()
                .map(|zxid| make_delete_record(*zxid, "/a"))
                .collect();
            fs::write(root.path().join(name), encode_log_file(&records)).unwrap();
        };
        write("log.1", &[1, 2, 3, 3]);
        write("log.4", &[4, 5]);
        write("log.9", &[9]);
        fs::write(root.path().join("log.a"), "").unwrap();
        assert_eq!(describe_records(root.path(), None), "1 2 3 4 5 !9");
        assert_eq!(describe_records(root.path(), Some(2)), "3 4 5 !9");
        assert_eq!(describe_records(root.path(), Some(4)), "5 !9");
        assert_eq!(describe_records(root.path(), Some(7)), "!9");
        assert_eq!(describe_records(root.path(), Some(9)), "");
    }

    #[test]
    fn records_repeated_across_logs_are_deduplicated() {
        let root = tempfile::tempdir().unwrap();
        let mut records: Vec<_> = (1..=5).map(|zxid| make_delete_record(zxid, "/a")).collect();
        fs::write(root.path().join("log.1"), encode_log_file(&records[..4])).unwrap();
        fs::write(root.path().join("log.2"), encode_log_file(&records[1..])).unwrap();
        assert_eq!(describe_records(root.path(), None), "1 2 3 4 5");
        records[1].header.cxid += 1;
        fs::write(root.path().join("log.2"), encode_log_file(&records[1..])).unwrap();
        assert!(describe_records(root.path(), None).starts_with("1 2 3 4 !2"));
    }

    #[test]
    fn torn_log_before_new_epoch_is_a_possible_gap() {
        let root = tempfile::tempdir().unwrap();
        let mut torn = encode_log_file(&[make_delete_record(1, "/a"), make_delete_record(2, "/a")]);
        torn.truncate(torn.len() - 3);
        fs::write(root.path().join("log.1"), torn).unwrap();
        fs::write(
            root.path().join("log.2"),
            encode_log_file(&[make_delete_record(2, "/a")]),
        )
        .unwrap();
        assert_eq!(describe_records(root.path(), None), "1 2");
        fs::remove_file(root.path().join("log.2")).unwrap();
        let next = 0x1_0000_0001;
        fs::write(
            root.path().join("log.100000001"),
            encode_log_file(&[make_delete_record(next, "/a")]),
        )
        .unwrap();
        assert_eq!(describe_records(root.path(), None), "1 ?100000001");
    }
}
