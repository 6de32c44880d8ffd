//! A log file that is open for writing.
//!
//! Invariants: if the file system supports preallocation, data is written only to allocated space,
//! so a full disk causes an error between batches and never a torn record. Only allocated space is
//! mapped, because writing elsewhere would raise SIGBUS. The last batch is followed by zeros up to
//! the end of the file. A file is named `log.<zxid>` only once its header and first records are
//! durable. Source: storage.md 3.1 and 13.1 to 13.3; decision 0004.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_proto::Zxid;

use crate::disk::{Disk, DiskFile, OpenMode, Window};
use crate::error::{IoContext, IoFailure};
use crate::format::{HEADER_LENGTH, LOG_DBID, LOG_MAGIC, encode_file_header, log_name};
use crate::reader::LogReader;
use crate::zero_fill::{DirectFile, LOOKAHEAD_BYTES, ZERO_FILL_STEP_BYTES, ZeroFiller};

const PAGE_BYTES: u64 = ZERO_PAGE.len() as u64;

const ZERO_PAGE: [u8; 4096] = [0; 4096];

/// The maximum number of pages that a batch may span and still be written through the memory
/// mapping. A regular write is cheaper for larger batches, because each sync write-protects every
/// dirty page again. In a benchmark with another thread running, 512 records took 555 us through
/// the mapping and 210 us with a regular write.
const MAX_MAPPED_BATCH_PAGES: u64 = 1;

/// The divisor that limits each preallocation to a fraction of the volume's free space, to leave
/// room for snapshots and the next log file.
const PREALLOCATION_FREE_SPACE_DIVISOR: u64 = 16;

/// The file name prefix of temporary log files. Apache ZooKeeper ignores files with this prefix.
pub(crate) const TEMPORARY_PREFIX: &str = "tmp.log.";

#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentOptions {
    /// The number of bytes preallocated at a time, which is reduced when disk space is low. If this
    /// is 0, the file grows only as needed.
    pub(crate) chunk: u64,
    /// Whether to fsync. If false, the operating system decides when records reach the disk.
    pub(crate) sync: bool,
    /// Whether small batches are written through a memory mapping.
    pub(crate) mapped: bool,
}

pub(crate) struct LogSegment {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    options: SegmentOptions,
    /// The offset after the last record.
    written: u64,
    /// The offset up to which the records are durable.
    synced: u64,
    /// The length of the file.
    allocated: u64,
    /// The size of the last preallocation.
    chunk: u64,
    /// Whether the file system supports preallocation. If not, space is allocated as batches are
    /// written.
    allocates: bool,
    /// True if the last attempt to preallocate space in advance failed. The file is then extended
    /// only when it is full.
    growth_failed: bool,
    window: Option<Box<dyn Window>>,
    zeros: Option<ZeroFiller>,
}

impl LogSegment {
    /// Creates the log file that starts at zxid `first_zxid` and writes its first batch. If
    /// `options.sync` is set, the file, its directory entry and the batch are durable on return. An
    /// existing file with that name is replaced only if it has no records, which means that it was
    /// left behind by a crash.
    pub(crate) fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        first_zxid: Zxid,
        batch: &[u8],
        options: SegmentOptions,
    ) -> Result<Self, IoFailure> {
        let path = dir.join(log_name(first_zxid));
        ensure_no_records(&**disk, &path).io_context("create a log in place of", &path)?;
        let temporary = dir.join(format!("{TEMPORARY_PREFIX}{:x}", first_zxid.0));
        let file = disk.open(&temporary, OpenMode::Replace);
        let file = file.io_context("create", &temporary)?;
        let mut segment = Self {
            path: temporary,
            file,
            options,
            written: 0,
            synced: 0,
            allocated: 0,
            chunk: options.chunk,
            allocates: true,
            growth_failed: false,
            window: None,
            zeros: None,
        };
        segment.reserve_space((HEADER_LENGTH + batch.len()) as u64)?;
        let direct = segment.zero_fill_first_block(&**disk)?;
        segment.write(&encode_file_header(LOG_MAGIC, LOG_DBID))?;
        segment.write(batch)?;
        segment.sync()?;
        disk.rename(&segment.path, &path)
            .io_context("rename", &segment.path)?;
        segment.path = path;
        if options.sync {
            disk.sync_dir(dir).io_context("sync", dir)?;
        }
        segment.zeros =
            direct.and_then(|direct| ZeroFiller::start(direct, segment.written, segment.allocated));
        Ok(segment)
    }

    /// Synchronously fills the start of the file with zeros, before any record is written. This
    /// must be done first, because later zero-filling skips the blocks that contain records.
    fn zero_fill_first_block(&self, disk: &dyn Disk) -> Result<Option<DirectFile>, IoFailure> {
        if !self.allocates || self.allocated < 2 * ZERO_FILL_STEP_BYTES || !self.options.sync {
            return Ok(None);
        }
        let Some(direct) = disk.open_direct(&self.path) else {
            return Ok(None);
        };
        let refused = |error: &io::Error| tracing::debug!(%error, "cannot zero-fill the preallocated log space; syncs may be slower");
        if direct.write_zeros(0).inspect_err(refused).is_err() {
            return Ok(None);
        }
        direct
            .sync_zeros()
            .io_context("sync zeros in", &self.path)?;
        Ok(Some(direct))
    }

    /// Appends a batch of encoded records to the file.
    pub(crate) fn write(&mut self, batch: &[u8]) -> Result<(), IoFailure> {
        let end = self.written + batch.len() as u64;
        self.reserve_space(end)?;
        if let Some(zeros) = &self.zeros {
            zeros
                .reserve_for_records(end)
                .io_context("sync zeros in", &self.path)?;
        }
        if self.is_suitable_for_mapping(self.written, end) && self.map_window(end) {
            let window = self.window.as_mut().expect("the window was mapped above");
            window.store(self.written, batch);
        } else {
            self.write_to_page_end(batch)
                .io_context("write", &self.path)?;
        }
        self.written = end;
        Ok(())
    }

    /// Writes a batch padded with zeros to the end of its last page, which avoids reading that page
    /// if it is not cached.
    fn write_to_page_end(&self, batch: &[u8]) -> io::Result<()> {
        let end = self.written + batch.len() as u64;
        let page_end = end.next_multiple_of(PAGE_BYTES).min(self.allocated);
        let zeros = usize::try_from(page_end - end).expect("less than a page");
        self.file
            .write_at([batch, &ZERO_PAGE[..zeros]], self.written)
    }

    /// Returns whether a range is cheaper to write and sync through the mapping.
    fn is_suitable_for_mapping(&self, start_offset: u64, end_offset: u64) -> bool {
        // A page is begun by a regular write, which caches it. A page fault would read it from disk.
        !start_offset.is_multiple_of(PAGE_BYTES)
            && end_offset.div_ceil(PAGE_BYTES) - start_offset / PAGE_BYTES <= MAX_MAPPED_BATCH_PAGES
    }

    /// Memory-maps the range `written..end` if it is not mapped yet. Returns false if it cannot be
    /// mapped.
    fn map_window(&mut self, end: u64) -> bool {
        // Another program may have truncated the file, and a store beyond its end raises SIGBUS.
        if self.options.mapped && !self.file.seek_length().is_ok_and(|length| length >= end) {
            self.window = None;
            self.options.mapped = false;
        }
        let covered = |window: &dyn Window| window.covers(self.written, end);
        if self.options.mapped && !self.window.as_deref().is_some_and(covered) {
            let start = self.written - self.written % PAGE_BYTES;
            self.window = self
                .file
                .map(start, self.allocated)
                .inspect_err(|error| tracing::debug!(path = %self.path.display(), %error, "cannot memory-map the log"))
                .ok();
            // Do not retry after a failure, since regular writes also work.
            self.options.mapped = self.window.is_some();
        }
        self.options.mapped
    }

    pub(crate) fn sync(&mut self) -> Result<(), IoFailure> {
        if self.options.sync && self.synced < self.written {
            match &self.window {
                Some(window)
                    if self.is_suitable_for_mapping(self.synced, self.written)
                        && window.covers(self.synced, self.written) =>
                {
                    window.sync(self.synced, self.written)
                }
                _ => self.file.sync_data(),
            }
            .io_context("sync", &self.path)?;
            if let Some(zeros) = &self.zeros {
                zeros
                    .on_synced(self.written - self.synced)
                    .io_context("sync zeros in", &self.path)?;
            }
        }
        self.synced = self.written;
        Ok(())
    }

    /// Ensures that space up to offset `end` is allocated, and preallocates more if little remains.
    fn reserve_space(&mut self, end: u64) -> Result<(), IoFailure> {
        if end > self.allocated {
            self.allocate_up_to(end)
                .io_context("allocate space in", &self.path)?;
        } else if self.allocated - end < LOOKAHEAD_BYTES.min(self.chunk / 4) && !self.growth_failed
        {
            // There is still enough room; growing early only gives the zero-fill thread time to
            // work.
            self.chunk = self.preallocation_size();
            let grown = self.preallocate_to(self.allocated + self.chunk);
            self.growth_failed = !grown.unwrap_or(false);
        }
        Ok(())
    }

    /// Allocates space up to offset `end`, and preallocates beyond it as far as the free disk space
    /// allows.
    fn allocate_up_to(&mut self, end: u64) -> io::Result<()> {
        self.chunk = self.preallocation_size();
        loop {
            let wanted = match self.chunk {
                0 => end,
                chunk => end.next_multiple_of(chunk),
            };
            match self.preallocate_to(wanted) {
                Ok(true) => return Ok(()),
                Ok(false) => break,
                // A quota may apply that the volume's free space does not reflect.
                Err(error) if is_out_of_space(&error) && self.chunk > PAGE_BYTES => {
                    let less = self.chunk / 4;
                    self.chunk = (less - less % PAGE_BYTES).max(PAGE_BYTES);
                }
                Err(error) => return Err(error),
            }
        }
        // Fall back to regular writes that allocate as they go.
        self.options.mapped = false;
        self.chunk = self.options.chunk.min(PAGE_BYTES);
        self.allocated = end.next_multiple_of(self.chunk.max(1));
        Ok(())
    }

    /// Returns the number of bytes to preallocate, limited by the free disk space.
    fn preallocation_size(&self) -> u64 {
        let most = self.options.chunk;
        let spare = match self.file.free_space() {
            Some(free) => free / PREALLOCATION_FREE_SPACE_DIVISOR,
            None => most,
        };
        (spare - spare % PAGE_BYTES).clamp(PAGE_BYTES.min(most), most)
    }

    /// Allocates space up to `allocated_len`. Returns false if the file system does not support
    /// preallocation.
    fn preallocate_to(&mut self, allocated_len: u64) -> io::Result<bool> {
        let grown = if self.allocates {
            (self.file).allocate(self.allocated, allocated_len - self.allocated)
        } else {
            Ok(false)
        };
        if grown.as_ref().is_err_and(is_out_of_space) {
            // Part of the range may have been allocated despite the error.
            self.file.set_length(self.allocated)?;
        }
        self.allocates = grown?;
        if self.allocates {
            self.allocated = allocated_len;
            self.growth_failed = false;
            if let Some(zeros) = &self.zeros {
                zeros.set_allocated_length(allocated_len);
            }
        }
        Ok(self.allocates)
    }

    /// Stops writing to this file and frees its unused preallocated space. Its records may still
    /// need to be synced.
    pub(crate) fn finish_writing(&mut self) -> Result<(), IoFailure> {
        if let Some(zeros) = self.zeros.take() {
            zeros.stop().io_context("sync zeros in", &self.path)?;
        }
        self.window = None;
        self.options.mapped = false;
        self.file
            .set_length(self.written)
            .io_context("truncate the unused space of", &self.path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the offset after the last record.
    pub(crate) fn end_offset(&self) -> u64 {
        self.written
    }

    /// Returns whether all records are synced.
    pub(crate) fn is_synced(&self) -> bool {
        self.synced == self.written
    }

    /// Returns the file size, including unused space.
    pub(crate) fn file_size(&self) -> u64 {
        self.allocated
    }

    #[cfg(test)]
    pub(crate) fn wait_until_zeroed(&self) {
        if let Some(zeros) = &self.zeros {
            zeros.wait_until_idle();
        }
    }
}

/// Returns whether the error means that space ran out, so a smaller allocation may succeed.
fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}

/// Returns an error if the file holds a record.
fn ensure_no_records(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match LogReader::open(disk, path.to_path_buf(), usize::MAX) {
        Ok(Ok(mut reader)) => match reader.next().map_err(|failure| failure.source)? {
            Ok(zxid) => Err(io::Error::other(format!(
                "it already contains record {zxid}"
            ))),
            Err(_) => Ok(()),
        },
        Ok(Err(_)) => Ok(()),
        Err(failure) if failure.source.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(failure) => Err(failure.source),
    }
}
