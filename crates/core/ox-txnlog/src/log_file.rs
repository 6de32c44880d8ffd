//! Reads a single log file for inspection tools, including records after a corrupt region.
//!
//! The records are not necessarily valid history: servers use [`replay_logs()`](crate::replay_logs()), which
//! validates the logs. This module never writes, and the file may grow while it is read. Source:
//! storage.md 3 and 5.2.

use std::path::{Path, PathBuf};

use ox_proto::{FileHeader, TxnRecord, Zxid};

use crate::disk::Disk;
use crate::error::{IoContext, IoFailure};
use crate::format::{PREFIX_LENGTH, compute_checksum, parse_payload_zxid, read_i64_at};
use crate::reader::{EntryDefect, LogReader};
use crate::scan::{find_first_record, read_fully_at};

/// A reader for a single log file that can skip corrupt records.
pub struct LogFile {
    reader: LogReader,
    /// The highest zxid read so far. After a corrupt region, only higher zxids are accepted as
    /// records.
    last: Zxid,
    /// True if the last read found no valid record, so the file must be repositioned to
    /// `reader.offset` before the next read.
    needs_seek: bool,
}

/// The result of skipping a corrupt region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedRegion {
    /// The offset of the next valid record, or `None` if there is none in this file.
    pub next: Option<u64>,
    /// The corrupt record's payload if its checksum is valid, meaning that only the length field or
    /// the end-of-record byte is wrong.
    pub salvaged: Option<Vec<u8>>,
}

impl LogFile {
    /// Opens a log file without checking its name. If the file is not a transaction log, the inner
    /// error holds the magic number that was found, or `None` if the file is too short to have one.
    pub fn open(disk: &dyn Disk, path: PathBuf) -> Result<Result<Self, Option<i32>>, IoFailure> {
        let reader = LogReader::open(disk, path, TxnRecord::MAX_LEN)?;
        Ok(reader.map(|reader| Self {
            reader,
            last: Zxid(-1),
            needs_seek: false,
        }))
    }

    /// Opens a log with a corrupt header, positioned at or before its first record. Returns `None`
    /// if it has no records.
    pub fn open_without_header(disk: &dyn Disk, path: PathBuf) -> Result<Option<Self>, IoFailure> {
        let Some((mut reader, _)) =
            LogReader::open_without_magic_check(disk, path, TxnRecord::MAX_LEN)?
        else {
            return Ok(None);
        };
        let last = Zxid(-1);
        if reader.is_at_end()? {
            return Ok(None);
        }
        let first = find_first_record(reader.file(), 0, last, TxnRecord::MAX_LEN);
        let Some((first, _)) = first.io_context("read", &reader.path)? else {
            return Ok(None);
        };
        reader.seek_to(first.min(reader.offset))?;
        Ok(Some(Self {
            reader,
            last,
            needs_seek: false,
        }))
    }

    pub fn path(&self) -> &Path {
        &self.reader.path
    }

    pub fn header(&self) -> &FileHeader {
        &self.reader.header
    }

    /// Returns the offset at which the next record is expected.
    pub fn offset(&self) -> u64 {
        self.reader.offset
    }

    /// Returns the number of bytes left in the file, including unused space.
    pub fn remaining_bytes(&self) -> u64 {
        self.reader.remaining_bytes()
    }

    /// Reads the next record and returns its zxid, or the reason why there is no valid record. If
    /// there is none, the position is unchanged, so a later call sees any data written in the
    /// meantime.
    pub fn next_record(&mut self) -> Result<Result<Zxid, EntryDefect>, IoFailure> {
        if self.needs_seek {
            self.reader.seek_to(self.reader.offset)?;
        }
        let next = self.reader.next()?;
        self.needs_seek = next.is_err();
        if let Ok(zxid) = next {
            self.last = self.last.max(zxid);
        }
        Ok(next)
    }

    /// Returns the payload of the last record read. After [`EntryDefect::Checksum`], [`EntryDefect::EndByte`]
    /// or [`EntryDefect::Short`], this is the raw payload of the corrupt record.
    pub fn payload(&self) -> &[u8] {
        &self.reader.payload
    }

    /// Returns whether only zeros (unused space) remain.
    pub fn is_at_end(&self) -> Result<bool, IoFailure> {
        self.reader.is_at_end()
    }

    /// Skips the corrupt record that [`Self::next_record`] just reported. The record's length field
    /// is trusted if its end-of-record byte or its checksum is valid; otherwise this scans for the
    /// next valid record.
    pub fn skip_corrupt_region(&mut self, defect: EntryDefect) -> Result<SkippedRegion, IoFailure> {
        let own_end = self.offset() + (PREFIX_LENGTH + self.reader.payload.len() + 1) as u64;
        let (next, whole) = match defect {
            EntryDefect::Checksum | EntryDefect::Short => (Some(own_end), None),
            EntryDefect::EndByte(_) => match self.salvage_payload(own_end)? {
                Some(whole) => (Some(own_end), Some(whole)),
                None => self.find_next_valid_record()?,
            },
            EntryDefect::End
            | EntryDefect::Zeros
            | EntryDefect::Truncated
            | EntryDefect::NoLength
            | EntryDefect::Length(_) => self.find_next_valid_record()?,
        };
        if let Some(zxid) = whole.as_deref().and_then(parse_payload_zxid) {
            self.last = self.last.max(zxid);
        }
        if let Some(next) = next {
            self.reader.seek_to(next)?;
            self.needs_seek = false;
        }
        Ok(SkippedRegion {
            next,
            salvaged: whole,
        })
    }

    /// Returns whether the record that was just skipped at `offset` still has `defect`. If not, a
    /// running server was writing it, and [`Self::next_record`] reads it again.
    pub fn confirm_defect(&mut self, offset: u64, defect: EntryDefect) -> Result<bool, IoFailure> {
        self.reader.confirm_defect(offset, defect)
    }

    /// Returns the offset of the next valid record. Also returns the corrupt record's payload if
    /// that record ends exactly at this offset.
    fn find_next_valid_record(&self) -> Result<(Option<u64>, Option<Vec<u8>>), IoFailure> {
        let (file, start) = (self.reader.file(), self.offset() + 1);
        let found = find_first_record(file, start, self.last, TxnRecord::MAX_LEN);
        let Some((next, _)) = found.io_context("read", self.path())? else {
            return Ok((None, None));
        };
        Ok((Some(next), self.salvage_payload(next)?))
    }

    /// Returns the corrupt record's payload if the bytes up to `end` match its checksum.
    fn salvage_payload(&self, end: u64) -> Result<Option<Vec<u8>>, IoFailure> {
        let length = usize::try_from(end - self.reader.offset).unwrap_or(usize::MAX);
        let payload = PREFIX_LENGTH..length.saturating_sub(1);
        if payload.len() > TxnRecord::MAX_LEN {
            return Ok(None);
        }
        let mut entry = vec![0; length];
        let read = read_fully_at(self.reader.file(), &mut entry, self.reader.offset);
        if read.io_context("read", self.path())? < length {
            return Ok(None);
        }
        let payload = entry.get(payload).unwrap_or_default();
        let is_whole = parse_payload_zxid(payload).is_some_and(|zxid| zxid > self.last)
            && read_i64_at(&entry, 0) == i64::from(compute_checksum(payload));
        Ok(is_whole.then(|| payload.to_vec()))
    }
}

#[cfg(test)]
mod tests;
