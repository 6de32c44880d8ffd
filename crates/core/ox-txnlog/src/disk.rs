//! The file system abstraction.
//!
//! All access to the data directories goes through a [`Disk`], so this crate also runs on a
//! simulated disk with fault injection. Invariant: file content is durable only after the file is
//! synced, and a directory entry only after its directory is synced. Writes through a memory
//! mapping are immediately visible to readers.

use std::any::Any;
use std::ffi::OsString;
use std::fmt::Debug;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use crate::zero_fill::DirectFile;

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for writing.
    Write,
    /// Opens a file for writing, creating it if necessary.
    WriteOrCreate,
    /// Opens a file for reading and writing, creating or truncating it.
    Replace,
}

/// Whether other processes may hold a lock at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockMode {
    Shared,
    Exclusive,
}

/// An abstraction over file system operations.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Returns the names in a directory, in unspecified order.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Returns whether `path` is an existing directory.
    fn is_dir(&self, path: &Path) -> bool;

    /// Creates a directory and any missing parents.
    fn create_dirs(&self, dir: &Path) -> io::Result<()>;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>>;

    /// Creates or replaces a file with permissions that are no less restrictive than those of the
    /// existing file `template`. The owner and group are copied where permitted. On a file system
    /// without permissions, this is equivalent to [`OpenMode::Replace`].
    fn create_with_permissions_of(
        &self,
        path: &Path,
        template: &Path,
    ) -> io::Result<Box<dyn DiskFile>> {
        let _ = template;
        self.open(path, OpenMode::Replace)
    }

    /// Gives each directory from below `base` down to `dir` the owner and permissions of `base`,
    /// where permitted.
    fn inherit_permissions(&self, base: &Path, dir: &Path) {
        let _ = (base, dir);
    }

    fn length(&self, path: &Path) -> io::Result<u64>;

    /// Renames a file, replacing the destination if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates a hard link to `path` at `link_path`. Not all file systems support hard links.
    fn hard_link(&self, path: &Path, link_path: &Path) -> io::Result<()> {
        let _ = (path, link_path);
        Err(io::ErrorKind::Unsupported.into())
    }

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes an empty directory. This is a no-op on a disk that does not track directories.
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        let _ = dir;
        Ok(())
    }

    /// Makes file creations, renames and deletions in a directory durable. If the file system does
    /// not support this, it logs one warning and does nothing.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Acquires a file lock that is held until the returned value is dropped. Returns `None` if
    /// another process holds the lock. If the file system does not support locks, this method logs
    /// one warning and always succeeds.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>>;

    /// Like [`Self::lock`], for a directory. Succeeds without a lock if the file system cannot lock
    /// a directory.
    fn lock_dir(&self, dir: &Path, mode: LockMode) -> Option<Box<dyn Any + Send + Sync>> {
        let _ = (dir, mode);
        Some(Box::new(()))
    }

    /// Returns whether a running server may append to the logs while they are replayed. This is
    /// false for the server itself, which owns its directories.
    fn may_have_concurrent_writer(&self) -> bool {
        false
    }

    /// Opens a file for direct I/O, which is used to zero-fill preallocated log space in advance.
    /// Returns `None` if direct I/O is unsupported; the log also works without it.
    fn open_direct(&self, path: &Path) -> Option<DirectFile> {
        let _ = path;
        None
    }
}

/// An open file.
pub trait DiskFile: Debug + Send {
    fn length(&self) -> io::Result<u64>;

    /// Like [`Self::length`], but cheap enough for every write.
    fn seek_length(&self) -> io::Result<u64> {
        self.length()
    }

    /// Returns an ID that is stable for the file's lifetime. Where the file system allows it, a
    /// copy of the file has a different ID.
    fn file_id(&self) -> io::Result<u64>;

    /// Returns the device and inode numbers, which tell whether two open files are the same.
    fn inode(&self) -> io::Result<(u64, u64)> {
        Ok((0, self.file_id()?))
    }

    /// Reads at `offset`. Short reads are possible even before the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `parts` contiguously at `offset`.
    fn write_at(&self, parts: [&[u8]; 2], offset: u64) -> io::Result<()>;

    /// Allocates `offset..offset + length`; the new space reads as zeros. Returns false if the file
    /// system does not support preallocation. On error, part of the range may be allocated.
    fn allocate(&self, offset: u64, length: u64) -> io::Result<bool>;

    /// Returns the free space on the file's volume in bytes, if known.
    fn free_space(&self) -> Option<u64> {
        None
    }

    /// Truncates the file or extends it with zeros.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Syncs the file's content and size.
    fn sync_data(&self) -> io::Result<()>;

    /// Syncs the file's content and metadata, but not its directory entry.
    fn sync_all(&self) -> io::Result<()>;

    /// Memory-maps the allocated range `start..end`; `start` must be page-aligned. Fails with
    /// [`io::ErrorKind::Unsupported`] if a write to the mapping could run out of disk space even
    /// though the range is allocated.
    fn map(&self, start: u64, end: u64) -> io::Result<Box<dyn Window>>;
}

/// A memory-mapped range of a file.
pub trait Window: Send {
    /// Returns whether the whole range from `start_offset` to `end_offset` is mapped.
    fn covers(&self, start_offset: u64, end_offset: u64) -> bool;

    /// Writes a batch of complete log entries at offset `offset`, where the file must contain only
    /// zeros. The first entry's length field is written last, so readers do not see the batch until
    /// it is complete.
    ///
    /// # Panics
    /// Panics if the batch is shorter than an entry prefix or extends beyond the mapping.
    fn store(&mut self, offset: u64, batch: &[u8]);

    /// Syncs the mapped range from `start_offset` to `end_offset`, and the metadata needed to read
    /// it.
    fn sync(&self, start_offset: u64, end_offset: u64) -> io::Result<()>;
}

/// Adapts a [`DiskFile`] to [`Read`] and [`Seek`], starting at offset 0.
#[derive(Debug)]
pub struct FileReader {
    pub(crate) file: Box<dyn DiskFile>,
    at: u64,
}

impl FileReader {
    pub fn new(file: Box<dyn DiskFile>) -> Self {
        Self { file, at: 0 }
    }
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

impl Seek for FileReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let moved = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
            SeekFrom::End(by) => self.file.length()?.checked_add_signed(by),
        };
        self.at = moved.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

/// Reads a small file, up to `limit` bytes.
pub(crate) fn read_file(disk: &dyn Disk, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    let file = FileReader::new(disk.open(path, OpenMode::Read)?);
    file.take(limit).read_to_end(&mut content)?;
    Ok(content)
}
