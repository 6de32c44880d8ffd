//! A dry-run disk that hides what a running server appends to its logs. Startup reads the end of a
//! log several times, and would mistake the new records for valid ones after a corrupt one.
//!
//! Invariant: every byte that a log had when it was first opened is visible, so corruption is too.

use std::any::Any;
use std::collections::btree_map::{BTreeMap, Entry};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use ox_doctor::DryRunDisk;
use ox_txnlog::{Disk, DiskFile, OpenMode, Window, parse_log_name};

const CHUNK_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct FrozenLogs(Mutex<BTreeMap<PathBuf, Extent>>);

#[derive(Clone, Copy, Debug)]
struct Extent {
    length: u64,
    /// The offset at which the preallocated zeros start.
    data_end: u64,
}

impl Extent {
    /// Searches backwards, so that everything before the result has been written.
    fn measure(file: &dyn DiskFile) -> io::Result<Self> {
        let (zeros, mut chunk) = (vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]);
        let (length, mut data_end) = (file.length()?, 0);
        for index in (0..length.div_ceil(CHUNK_BYTES as u64)).rev() {
            let (start, mut count) = (index * CHUNK_BYTES as u64, 0);
            while let more @ 1.. = file.read_at(&mut chunk[count..], start + count as u64)? {
                count += more;
            }
            if chunk[..count] != zeros[..count]
                && let Some(last) = chunk[..count].iter().rposition(|&byte| byte != 0)
            {
                data_end = start + last as u64 + 1;
                break;
            }
        }
        Ok(Self { length, data_end })
    }
}

impl Disk for FrozenLogs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let file = DryRunDisk.open(path, mode)?;
        if !matches!(mode, OpenMode::Read) || path.file_name().and_then(parse_log_name).is_none() {
            return Ok(file);
        }
        let mut extents = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let extent = match extents.entry(path.to_owned()) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => *entry.insert(Extent::measure(&*file)?),
        };
        Ok(Box::new(FrozenLog { file, extent }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        DryRunDisk.list(dir)
    }

    fn is_dir(&self, path: &Path) -> bool {
        DryRunDisk.is_dir(path)
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        DryRunDisk.create_dirs(dir)
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        DryRunDisk.length(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        DryRunDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        DryRunDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        DryRunDisk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        DryRunDisk.lock(path)
    }
}

#[derive(Debug)]
struct FrozenLog {
    file: Box<dyn DiskFile>,
    extent: Extent,
}

impl DiskFile for FrozenLog {
    fn length(&self) -> io::Result<u64> {
        Ok(self.extent.length)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let until = |end: u64| usize::try_from(end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let count = self.file.read_at(buffer, offset)?;
        let count = count.min(until(self.extent.length));
        buffer[count.min(until(self.extent.data_end))..count].fill(0);
        Ok(count)
    }

    fn file_id(&self) -> io::Result<u64> {
        self.file.file_id()
    }

    fn write_at(&self, parts: [&[u8]; 2], offset: u64) -> io::Result<()> {
        self.file.write_at(parts, offset)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<bool> {
        self.file.allocate(offset, length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn map(&self, start: u64, end: u64) -> io::Result<Box<dyn Window>> {
        self.file.map(start, end)
    }
}
