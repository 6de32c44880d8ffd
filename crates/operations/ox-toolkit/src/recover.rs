//! Copies the intact prefix of a corrupt log into a new log.
//!
//! Invariant: the new log holds unmodified records in order and without gaps, so every server
//! accepts it. A record with a corrupt length or end marker is kept if its payload matches the
//! checksum. The copy stops at the first record that is lost or may have changed, because later
//! records depend on it.

use std::fmt;
use std::path::Path;

use ox_command::file_type::{FileKind, PathError};
use ox_command::text::format_count;
use ox_proto::{TxnRecord, Zxid};
use ox_txnlog::{IoFailure, push_entry};

use crate::logs::{
    CorruptRegion, CorruptionKind, LogFilesCursor, LogItem, is_gap, push_log_header,
};
use crate::new_file::AtomicFileWriter;

/// The result of recovering a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRecoveryOutcome {
    /// The number of records in the new log.
    pub records: u64,
    /// The number of records whose length or end marker was repaired.
    pub repaired: u64,
    pub last: Option<Zxid>,
    /// The position at which copying stopped, or `None` if the entire log was copied.
    pub stopped: Option<ReplayStopPosition>,
}

/// The position in a corrupt log at which a server's replay would stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplayStopPosition {
    pub offset: u64,
    pub why: String,
    /// The number of valid records after this position. They are not copied to the new log.
    pub left: u64,
}

/// Copies the recoverable records of the log `source` to the new file `destination`.
pub(crate) fn recover_log(
    source: &Path,
    destination: &Path,
) -> Result<LogRecoveryOutcome, PathError> {
    if FileKind::detect(source)? == FileKind::Directory {
        return Err(PathError::Kind {
            path: source.to_path_buf(),
            found: FileKind::Directory,
            wanted: "a transaction log",
        });
    }
    let mut logs = LogFilesCursor::open(source)?;
    let mut copy = LogCopier {
        file: AtomicFileWriter::create(destination)?,
        entry: Vec::new(),
        recovered: LogRecoveryOutcome::default(),
    };
    copy.write_header()?;
    while let Some(found) = logs.next_item()? {
        match found {
            LogItem::Record { offset, record } => {
                copy.copy_record(offset, record.header.zxid, logs.last_payload())?;
            }
            LogItem::Corrupt(region)
            | LogItem::End {
                torn: Some(region), ..
            } => copy.copy_corrupt_record(&region)?,
            LogItem::End { torn: None, .. } | LogItem::NotALog(_) => {}
        }
    }
    copy.file.finish()?;
    Ok(copy.recovered)
}

struct LogCopier {
    file: AtomicFileWriter,
    entry: Vec<u8>,
    recovered: LogRecoveryOutcome,
}

impl LogCopier {
    fn write_header(&mut self) -> Result<(), IoFailure> {
        // Write a fresh header: the old one may claim that the log was truncated after its last
        // record.
        push_log_header(&mut self.entry);
        self.file.write(&self.entry)
    }

    fn copy_record(&mut self, offset: u64, zxid: Zxid, payload: &[u8]) -> Result<(), IoFailure> {
        if let Some(stop) = &mut self.recovered.stopped {
            stop.left += 1;
            return Ok(());
        }
        if let Some(last) = self
            .recovered
            .last
            .filter(|_| is_gap(self.recovered.last, zxid))
        {
            self.stop(
                offset,
                format!("{zxid} follows {last}, so records are missing"),
            );
            return self.copy_record(offset, zxid, payload);
        }
        self.entry.clear();
        push_entry(payload, &mut self.entry);
        self.file.write(&self.entry)?;
        self.recovered.records += 1;
        self.recovered.last = Some(zxid);
        Ok(())
    }

    fn copy_corrupt_record(&mut self, region: &CorruptRegion) -> Result<(), IoFailure> {
        let offset = region.offset;
        match (region.decode_record(), &region.payload) {
            (Some(TxnRecord { header, .. }), Some(payload)) if region.payload_intact => {
                let before = self.recovered.records;
                self.copy_record(offset, header.zxid, payload)?;
                self.recovered.repaired += self.recovered.records - before;
            }
            // The new log has a fresh header.
            _ if region.why == CorruptionKind::Header => {}
            _ if self.recovered.stopped.is_none() => self.stop(offset, region.why.to_string()),
            _ => {}
        }
        Ok(())
    }

    fn stop(&mut self, offset: u64, reason: String) {
        self.recovered.stopped = Some(ReplayStopPosition {
            offset,
            why: reason,
            left: 0,
        });
    }
}

impl fmt::Display for LogRecoveryOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Copied {}", format_count(self.records, "record"))?;
        if let Some(last) = self.last {
            write!(f, ", up to zxid {last}")?;
        }
        if self.repaired > 0 {
            write!(
                f,
                "; {} of them had a corrupt length or end marker but a valid checksum",
                self.repaired
            )?;
        }
        if let Some(ReplayStopPosition { offset, why, left }) = &self.stopped {
            write!(
                f,
                "\nThe copy stopped at offset {offset} of the original log: {why}. Keep the \
                 original: the copy lacks {} after that offset",
                format_count(*left, "valid record")
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
