//! Implements the `ox_txnlog` disk traits for the simulated disk.

use std::any::Any;
use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_txnlog::{Disk, DiskFile, OpenMode, Window};
use parking_lot::Mutex;

use super::content::DataFiles;
use super::corruption::CorruptionKind;
use super::image::{DirOp, DiskFault, DiskImage};
use super::skipped_syncs::SkippedSyncs;
use super::{SECTOR_SIZE, SparseBuffer};
use crate::random::SeededRng;

/// Page size. Memory mappings are synced in whole pages.
const PAGE_SIZE: usize = 4096;

/// An in-memory disk. Clones share the same contents and belong to the same process.
#[derive(Clone)]
pub(crate) struct SimDisk {
    image: Arc<Mutex<DiskImage>>,
    generation: u64,
}

impl SimDisk {
    pub(crate) fn new() -> Self {
        Self {
            image: Arc::default(),
            generation: 0,
        }
    }

    /// Transfers the disk to a new simulated process, invalidating the previous process's handles.
    pub(crate) fn attach_to_new_process(&mut self) {
        let mut image = self.image.lock();
        image.generation += 1;
        image.locked.clear();
        self.generation = image.generation;
    }

    pub(crate) fn inject_fault(&self, fault: DiskFault, random: &mut SeededRng) {
        let mut image = self.image.lock();
        match fault {
            DiskFault::WriteBack => image.write_back(random),
            other => image.inject_fault(other),
        }
    }

    pub(crate) fn clear_faults(&self) {
        self.image.lock().clear_faults();
    }

    /// Clears the disk-full fault.
    pub(crate) fn clear_disk_full_fault(&self) {
        self.image.lock().is_full = false;
    }

    /// Returns whether a simulated power failure occurred during a disk operation.
    pub(crate) fn has_lost_power(&self) -> bool {
        self.image.lock().has_lost_power()
    }

    pub(crate) fn simulate_power_loss(&self, random: &mut SeededRng) {
        self.image.lock().simulate_power_loss(random);
    }

    /// Corrupts a file whose name has the given prefix. Returns a description of the corruption, or
    /// `None` if no file matches.
    pub(crate) fn inject_corruption(
        &self,
        random: &mut SeededRng,
        kind: CorruptionKind,
        prefix: &str,
    ) -> Option<String> {
        self.image.lock().inject_corruption(random, kind, prefix)
    }

    /// Makes the disk report the selected syncs as successful without performing them.
    pub(crate) fn start_skipping_syncs(&self, skipped_syncs: SkippedSyncs) {
        self.image.lock().start_skipping_syncs(skipped_syncs);
    }

    pub(crate) fn skips_syncs(&self) -> bool {
        self.image.lock().skipped_syncs.is_some()
    }

    /// Performs all previously skipped syncs, and resumes normal sync behavior.
    pub(crate) fn perform_skipped_syncs(&self) {
        self.image.lock().perform_skipped_syncs();
    }

    /// Deletes the matching files, as an operator would.
    pub(crate) fn delete_files(&self, should_delete: impl Fn(&Path) -> bool) {
        self.image.lock().delete_files(should_delete);
    }

    /// Calls `action` while the file at `path` is deleted.
    pub(crate) fn without_file<T>(&self, path: &Path, action: impl FnOnce() -> T) -> T {
        let entry = self.image.lock().names.remove_entry(path.as_os_str());
        let result = action();
        self.image.lock().names.extend(entry);
        result
    }

    /// Calls `action`, whose reads neither fail nor count towards an injected read error.
    pub(crate) fn without_read_errors<T>(&self, action: impl FnOnce() -> T) -> T {
        let pending = self.image.lock().reads_before_error.take();
        let result = action();
        self.image.lock().reads_before_error = pending;
        result
    }

    /// Returns a copy of all data files.
    pub(crate) fn copy_data_files(&self) -> DataFiles {
        let mut content = DataFiles::new();
        self.for_each_data_file(|path, bytes| {
            drop(content.insert(path.to_path_buf(), bytes.clone()))
        });
        content
    }

    /// Returns another disk with a copy of the data files.
    pub(crate) fn duplicate_disk(&self) -> Self {
        let copy = Self::new();
        copy.replace_data_files(self.copy_data_files());
        copy
    }

    /// Calls `visit` with the path and the content of each data file.
    pub(crate) fn for_each_data_file(&self, mut visit: impl FnMut(&Path, &SparseBuffer)) {
        for (path, bytes) in self.image.lock().data_files() {
            visit(path, bytes);
        }
    }

    /// Replaces all data files.
    pub(crate) fn replace_data_files(&self, content: DataFiles) {
        self.image.lock().replace_data_files(content);
    }

    /// Creates or replaces a durable file.
    pub(crate) fn write_durable_file(&self, path: &Path, bytes: SparseBuffer) {
        self.image.lock().write_durable_file(path, bytes);
    }

    /// Returns how often each kind of fault has occurred.
    pub(crate) fn fault_counts(&self) -> Vec<(&'static str, u64)> {
        let image = self.image.lock();
        image
            .fault_counts
            .iter()
            .map(|(what, count)| (*what, *count))
            .collect()
    }

    fn open_inode(&self, inode: u64) -> SimFile {
        SimFile {
            disk: self.clone(),
            inode,
        }
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimDisk")
    }
}

/// A file lock that is released on drop.
struct LockGuard {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let mut image = self.disk.image.lock();
        if image.generation == self.disk.generation {
            image.locked.remove(&self.path);
        }
    }
}

impl Disk for SimDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let image = self.image.lock();
        image.check_access(self.generation)?;
        if !image.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let prefix = format!("{}/", dir.display());
        let below = image.names.range(OsString::from(&prefix)..);
        let below = below.map_while(|(path, _)| path.to_str()?.strip_prefix(&prefix));
        let files = below.filter(|name| !name.contains('/')).map(OsString::from);
        let dirs = image.dirs.iter().filter(|it| it.parent() == Some(dir));
        let dirs = dirs.filter_map(|it| it.file_name().map(OsString::from));
        Ok(files.chain(dirs).collect())
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.image.lock().dirs.contains(path)
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        let mut image = self.image.lock();
        image.begin_modification_requiring_space(self.generation)?;
        image.dirs.extend(dir.ancestors().map(Path::to_path_buf));
        Ok(())
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut image = self.image.lock();
        image.check_access(self.generation)?;
        if how != OpenMode::Read {
            image.check_writable(path)?;
        }
        let inode = match (image.lookup_inode(path), how) {
            (Ok(inode), OpenMode::Replace) => {
                image.begin_modification(self.generation)?;
                image.inode_mut(inode).set_length(0);
                inode
            }
            (Ok(inode), OpenMode::Read | OpenMode::Write | OpenMode::WriteOrCreate) => inode,
            (Err(error), OpenMode::Read | OpenMode::Write) => return Err(error),
            (Err(_), OpenMode::WriteOrCreate | OpenMode::Replace) => {
                image.begin_modification_requiring_space(self.generation)?;
                image.create_inode(path)
            }
        };
        Ok(Box::new(self.open_inode(inode)))
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        let mut image = self.image.lock();
        image.check_access(self.generation)?;
        let inode = image.lookup_inode(path)?;
        Ok(image.inode_mut(inode).cache.len() as u64)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut image = self.image.lock();
        image.begin_modification(self.generation)?;
        let inode = image.lookup_inode(from)?;
        image.names.remove(from.as_os_str());
        image.names.insert(to.into(), inode);
        image.pending.push(DirOp::Move {
            from: from.to_path_buf(),
            to: to.to_path_buf(),
            inode,
        });
        Ok(())
    }

    fn hard_link(&self, path: &Path, second: &Path) -> io::Result<()> {
        let mut image = self.image.lock();
        let inode = image.lookup_inode(path)?;
        if image.lookup_inode(second).is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        image.begin_modification_requiring_space(self.generation)?;
        let path = second.to_path_buf();
        image.names.insert(second.into(), inode);
        image.pending.push(DirOp::Link { path, inode });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut image = self.image.lock();
        image.lookup_inode(path)?;
        image.begin_modification(self.generation)?;
        image.names.remove(path.as_os_str());
        image.pending.push(DirOp::Unlink {
            path: path.to_path_buf(),
        });
        Ok(())
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        if !self.list(dir)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let mut image = self.image.lock();
        image.begin_modification(self.generation)?;
        image.dirs.remove(dir);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut image = self.image.lock();
        image.begin_modification(self.generation)?;
        image.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        let mut image = self.image.lock();
        image.check_access(self.generation)?;
        if !image.locked.insert(path.to_path_buf()) {
            return Ok(None);
        }
        let held = LockGuard {
            disk: self.clone(),
            path: path.to_path_buf(),
        };
        Ok(Some(Box::new(held)))
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: u64,
}

impl DiskFile for SimFile {
    fn length(&self) -> io::Result<u64> {
        let mut image = self.disk.image.lock();
        image.check_access(self.disk.generation)?;
        Ok(image.inode_mut(self.inode).cache.len() as u64)
    }

    fn file_id(&self) -> io::Result<u64> {
        Ok(self.inode)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut image = self.disk.image.lock();
        image.check_read_allowed(self.disk.generation)?;
        Ok(image
            .inode_mut(self.inode)
            .cache
            .read(offset_to_index(offset), buffer))
    }

    fn write_at(&self, parts: [&[u8]; 2], offset: u64) -> io::Result<()> {
        let mut image = self.disk.image.lock();
        image.begin_modification_requiring_space(self.disk.generation)?;
        let file = image.inode_mut(self.inode);
        file.write(offset_to_index(offset), parts[0]);
        file.write(offset_to_index(offset) + parts[0].len(), parts[1]);
        Ok(())
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<bool> {
        let mut image = self.disk.image.lock();
        image.begin_modification_requiring_space(self.disk.generation)?;
        let file = image.inode_mut(self.inode);
        let end = offset_to_index(offset + length);
        if file.cache.len() < end {
            file.cache.set_len(end);
        }
        Ok(true)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let mut image = self.disk.image.lock();
        image.begin_modification(self.disk.generation)?;
        image
            .inode_mut(self.inode)
            .set_length(offset_to_index(length));
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut image = self.disk.image.lock();
        image.begin_modification(self.disk.generation)?;
        image.sync(self.inode, None)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn map(&self, start: u64, end: u64) -> io::Result<Box<dyn Window>> {
        self.disk.image.lock().check_access(self.disk.generation)?;
        Ok(Box::new(SimFileWindow {
            disk: self.disk.clone(),
            inode: self.inode,
            start,
            end,
        }))
    }
}

struct SimFileWindow {
    disk: SimDisk,
    inode: u64,
    start: u64,
    end: u64,
}

impl Window for SimFileWindow {
    fn covers(&self, from: u64, to: u64) -> bool {
        self.start <= from && to <= self.end
    }

    fn store(&mut self, offset: u64, batch: &[u8]) {
        let mut image = self.disk.image.lock();
        // Ignore writes from a terminated process.
        if image.begin_modification(self.disk.generation).is_ok() {
            image
                .inode_mut(self.inode)
                .write(offset_to_index(offset), batch);
        }
    }

    fn sync(&self, from: u64, to: u64) -> io::Result<()> {
        let mut image = self.disk.image.lock();
        image.begin_modification(self.disk.generation)?;
        let first = offset_to_index(from) / PAGE_SIZE * PAGE_SIZE / SECTOR_SIZE;
        let after = offset_to_index(to).div_ceil(PAGE_SIZE) * PAGE_SIZE / SECTOR_SIZE;
        image.sync(self.inode, Some((first, after)))
    }
}

fn offset_to_index(offset: u64) -> usize {
    usize::try_from(offset).expect("64 bits")
}
