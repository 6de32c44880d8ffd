//! Reads the entries of one log file, up to the first invalid one.
//!
//! The caller interprets the result, because the same bytes can be a normal tail in one file and
//! corruption in another. Source: storage.md 5.2.

use std::fmt;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::PathBuf;

use ox_proto::{FileHeader, Zxid};

use crate::disk::{Disk, DiskFile, FileReader, OpenMode};
use crate::error::{IoContext, IoFailure};
use crate::format::{
    END_OF_RECORD, HEADER_LENGTH, LENGTH_OFFSET, LOG_DBID, LOG_MAGIC, PREFIX_LENGTH,
    compute_checksum, parse_payload_zxid, read_i32_at, read_i64_at,
};
use crate::scan::{find_nonzero, has_unwritten_region};

/// The reason why no valid entry could be read at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryDefect {
    /// The end of the file was reached. This is not an error.
    End,
    /// The offset holds zeros instead of an entry. This is unused preallocated space unless other
    /// data follows.
    Zeros,
    /// An entry that extends past the end of the file.
    Truncated,
    /// The entry has a checksum, but its length field is zero.
    NoLength,
    /// An entry with an invalid end-of-record byte.
    EndByte(u8),
    /// The entry is complete, but too short to hold a transaction.
    Short,
    /// The entry's length field is negative or exceeds the limit.
    Length(i32),
    /// An entry whose payload does not match its checksum.
    Checksum,
}

impl EntryDefect {
    /// Returns whether Apache ZooKeeper fails to start when it finds this kind of invalid entry,
    /// instead of treating the entry as the end of the log.
    pub(crate) fn is_fatal_in_apache(self) -> bool {
        match self {
            Self::Length(_) | Self::Checksum => true,
            Self::End
            | Self::Zeros
            | Self::Truncated
            | Self::NoLength
            | Self::EndByte(_)
            | Self::Short => false,
        }
    }
}

impl fmt::Display for EntryDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::End => write!(f, "the end of the file"),
            Self::Zeros => write!(f, "zeros"),
            Self::Truncated => write!(f, "a record truncated by the end of the file"),
            Self::NoLength => write!(f, "a record without a length"),
            Self::EndByte(byte) => write!(f, "a record that ends in {byte:#04x}, not 0x42"),
            Self::Short => write!(f, "a record that is too short for its transaction"),
            Self::Length(length) => write!(f, "a record with the unreasonable length {length}"),
            Self::Checksum => write!(f, "a record whose checksum does not match"),
        }
    }
}

/// A sequential reader for one log file.
pub(crate) struct LogReader {
    pub(crate) path: PathBuf,
    /// True if Oxkeeper, not Apache ZooKeeper, wrote the log.
    pub(crate) is_from_oxkeeper: bool,
    pub(crate) header: FileHeader,
    input: BufReader<FileReader>,
    /// The length of the file.
    length: u64,
    /// The offset of the next entry.
    pub(crate) offset: u64,
    /// The checksum field of the first entry; `None` if the file is too short.
    pub(crate) first_checksum: Option<i64>,
    /// The maximum payload length in bytes.
    max_record: usize,
    /// The payload of the most recently read entry.
    pub(crate) payload: Vec<u8>,
}

impl LogReader {
    /// Opens a log file. If the file is not a log, the inner error holds the magic number that was
    /// found, or `None` if the file is too short to have one.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: PathBuf,
        max_record_len: usize,
    ) -> Result<Result<Self, Option<i32>>, IoFailure> {
        Ok(
            match Self::open_without_magic_check(disk, path, max_record_len)? {
                Some((reader, LOG_MAGIC)) => Ok(reader),
                other => Err(other.map(|(_, magic)| magic)),
            },
        )
    }

    /// Opens a file without validating its magic number, and returns the reader along with that
    /// number. Returns `None` if the file is too short to be a log.
    pub(crate) fn open_without_magic_check(
        disk: &dyn Disk,
        path: PathBuf,
        max_record_len: usize,
    ) -> Result<Option<(Self, i32)>, IoFailure> {
        let open = || -> io::Result<(BufReader<FileReader>, u64, Vec<u8>)> {
            let file = disk.open(&path, OpenMode::Read)?;
            let length = file.length()?;
            let mut input = BufReader::with_capacity(256 << 10, FileReader::new(file));
            let mut start = Vec::new();
            (&mut input)
                .take((HEADER_LENGTH + LENGTH_OFFSET) as u64)
                .read_to_end(&mut start)?;
            input.seek(SeekFrom::Start(HEADER_LENGTH as u64))?;
            // A running server may have written the header after the length was read.
            Ok((input, length.max(start.len() as u64), start))
        };
        let (input, length, start) = open().io_context("read", &path)?;
        if start.len() < HEADER_LENGTH {
            return Ok(None);
        }
        let whole = start.len() == HEADER_LENGTH + LENGTH_OFFSET;
        let header = FileHeader {
            magic: read_i32_at(&start, 0),
            version: read_i32_at(&start, 4),
            dbid: read_i64_at(&start, HEADER_LENGTH - 8),
        };
        let magic = header.magic;
        let reader = Self {
            path,
            is_from_oxkeeper: header.dbid == LOG_DBID,
            header,
            input,
            length,
            offset: HEADER_LENGTH as u64,
            first_checksum: whole.then(|| read_i64_at(&start, HEADER_LENGTH)),
            max_record: max_record_len,
            payload: Vec::new(),
        };
        Ok(Some((reader, magic)))
    }

    /// Reads the next entry into `payload`. Returns its zxid, or the reason why there is no valid
    /// entry.
    pub(crate) fn next(&mut self) -> Result<Result<Zxid, EntryDefect>, IoFailure> {
        let left = self.length - self.offset;
        if left < PREFIX_LENGTH as u64 {
            return Ok(Err(match left {
                0 => EntryDefect::End,
                _ => EntryDefect::Truncated,
            }));
        }
        let mut prefix = [0; PREFIX_LENGTH];
        if !self.try_read_exact(&mut prefix)? {
            return Ok(Err(EntryDefect::Truncated));
        }
        let (stored, length) = (read_i64_at(&prefix, 0), read_i32_at(&prefix, LENGTH_OFFSET));
        let length = match usize::try_from(length) {
            Ok(0) if stored == 0 => return Ok(Err(EntryDefect::Zeros)),
            Ok(0) => return Ok(Err(EntryDefect::NoLength)),
            Ok(length) if length <= self.max_record => length,
            _ => return Ok(Err(EntryDefect::Length(length))),
        };
        if left < (PREFIX_LENGTH + length + 1) as u64 {
            return Ok(Err(EntryDefect::Truncated));
        }
        self.payload.resize(length, 0);
        let mut payload = std::mem::take(&mut self.payload);
        let mut end = [0];
        let whole = self.try_read_exact(&mut payload);
        self.payload = payload;
        if !whole? || !self.try_read_exact(&mut end)? {
            return Ok(Err(EntryDefect::Truncated));
        }
        if end != [END_OF_RECORD] {
            return Ok(Err(EntryDefect::EndByte(end[0])));
        }
        if stored != i64::from(compute_checksum(&self.payload)) {
            return Ok(Err(EntryDefect::Checksum));
        }
        let Some(zxid) = parse_payload_zxid(&self.payload) else {
            return Ok(Err(EntryDefect::Short));
        };
        self.offset += (PREFIX_LENGTH + length + 1) as u64;
        Ok(Ok(zxid))
    }

    /// Reads exactly enough data to fill `bytes`. Returns false on an early EOF, which is possible
    /// because the file may have been truncated after its length was read.
    fn try_read_exact(&mut self, bytes: &mut [u8]) -> Result<bool, IoFailure> {
        match self.input.read_exact(bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            read => read.map(|()| true).io_context("read", &self.path),
        }
    }

    /// Seeks to the start of an entry and refreshes the file length.
    pub(crate) fn seek_to(&mut self, offset: u64) -> Result<(), IoFailure> {
        let mut go = || -> io::Result<u64> {
            self.input.seek(SeekFrom::Start(offset))?;
            self.input.get_ref().file.length()
        };
        // The file may now be shorter than the current offset.
        self.length = go().io_context("read", &self.path)?.max(offset);
        self.offset = offset;
        Ok(())
    }

    /// Reads the entry at `offset` again, and returns whether it still has `defect`. If so, the
    /// position is unchanged. Otherwise the entry was being written, and the position is `offset`.
    ///
    /// Call this after searching for later records: they prove corruption only if the entry is still
    /// invalid once they exist.
    pub(crate) fn confirm_defect(
        &mut self,
        offset: u64,
        defect: EntryDefect,
    ) -> Result<bool, IoFailure> {
        // A short record has a valid checksum, so it was written completely.
        if defect == EntryDefect::Short {
            return Ok(true);
        }
        let position = self.offset;
        self.seek_to(offset)?;
        let is_confirmed = self.next()? == Err(defect);
        self.seek_to(if is_confirmed { position } else { offset })?;
        Ok(is_confirmed)
    }

    /// Returns the underlying file, for positional reads.
    pub(crate) fn file(&self) -> &dyn DiskFile {
        &*self.input.get_ref().file
    }

    /// Returns the number of bytes left in the file.
    pub(crate) fn remaining_bytes(&self) -> u64 {
        self.length - self.offset
    }

    /// Returns whether the rest of the file contains only unused preallocated space.
    pub(crate) fn is_at_end(&self) -> Result<bool, IoFailure> {
        let nonzero = find_nonzero(self.file(), self.offset);
        Ok(nonzero.io_context("read", &self.path)?.is_none())
    }

    /// Returns whether the current entry's defect may be an unwritten region: a sector that was lost
    /// in a power failure, or part of a file that was copied while it was being written.
    pub(crate) fn may_be_partially_written(&self, defect: EntryDefect) -> Result<bool, IoFailure> {
        let length = match defect {
            EntryDefect::EndByte(_) | EntryDefect::Checksum => {
                PREFIX_LENGTH + self.payload.len() + 1
            }
            EntryDefect::NoLength => PREFIX_LENGTH,
            EntryDefect::Zeros => return Ok(true),
            EntryDefect::End
            | EntryDefect::Truncated
            | EntryDefect::Short
            | EntryDefect::Length(_) => {
                return Ok(false);
            }
        };
        let end = self.offset + length as u64;
        has_unwritten_region(self.file(), self.offset, end).io_context("read", &self.path)
    }

    /// Rewrites the entries after `start_offset` with the same bytes, so that the next
    /// [`sync`](Self::sync) flushes them.
    ///
    /// This is required for entries that are not known to be synced. After a failed fsync, the
    /// kernel marks the unwritten pages as clean, so later syncs skip them and a power failure
    /// loses them. Another user's log is only synced, because replacing it would lose the writes of a
    /// server that still has it open.
    pub(crate) fn rewrite_entries_from(
        &self,
        disk: &dyn Disk,
        start_offset: u64,
    ) -> Result<(), IoFailure> {
        let write = || -> io::Result<()> {
            let source = &self.input.get_ref().file;
            let target = match disk.open(&self.path, OpenMode::Write) {
                Err(error) if crate::real_disk::is_denied(&error) => return Ok(()),
                opened => opened?,
            };
            let mut chunk = vec![0; 64 << 10];
            let mut at = start_offset;
            while at < self.offset {
                let left = usize::try_from(self.offset - at).unwrap_or(usize::MAX);
                let wanted = left.min(chunk.len());
                let count = source.read_at(&mut chunk[..wanted], at)?;
                if count == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                target.write_at([&chunk[..count], &[]], at)?;
                at += count as u64;
            }
            Ok(())
        };
        if start_offset < self.offset {
            write().io_context("write", &self.path)
        } else {
            Ok(())
        }
    }

    /// Syncs the entries that were read, because a killed process may have left them only in the
    /// page cache.
    pub(crate) fn sync(&self) -> Result<(), IoFailure> {
        self.file().sync_data().io_context("sync", &self.path)
    }
}
