//! The state of a simulated disk, including its scheduled faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::skipped_syncs::SkippedSyncs;
use super::{SECTOR_SIZE, SparseBuffer};

/// Maps paths to inode numbers. The keys are strings because they are much faster to compare than
/// `Path` values.
pub(super) type InodesByPath = BTreeMap<OsString, u64>;

/// The contents of a file, independent of its path.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    /// The file content in the page cache, which is what reads return.
    pub(super) cache: SparseBuffer,
    /// The file content on stable storage, which survives a power failure.
    pub(super) durable: SparseBuffer,
    /// The sectors in which the cached content may differ from the durable content.
    pub(super) dirty: BTreeSet<usize>,
}

/// A directory operation that is not durable until the directory is synced.
#[derive(Clone, Debug)]
pub(super) enum DirOp {
    Link {
        path: PathBuf,
        inode: u64,
    },
    Move {
        from: PathBuf,
        to: PathBuf,
        inode: u64,
    },
    Unlink {
        path: PathBuf,
    },
}

/// An injectable disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskFault {
    /// The next sync fails, and the dirty pages are marked clean without being written.
    SyncError,
    /// The disk is full until the fault is cleared.
    Full,
    /// Power is lost after the given number of additional disk modifications.
    CutAt(u32),
    /// Some unsynced data is written back.
    WriteBack,
    /// One read fails after the given number of successful reads.
    ReadError(u32),
    /// The configuration files become read-only.
    ConfigReadOnly,
}

/// The files, directories and fault state of a disk.
#[derive(Debug, Default)]
pub(super) struct DiskImage {
    pub(super) inodes: BTreeMap<u64, Inode>,
    pub(super) names: InodesByPath,
    pub(super) durable_names: InodesByPath,
    pub(super) pending: Vec<DirOp>,
    pub(super) dirs: BTreeSet<PathBuf>,
    /// The generation number of the process that currently uses the disk. Handles from earlier
    /// generations are invalid.
    pub(super) generation: u64,
    pub(super) locked: BTreeSet<PathBuf>,
    /// Number of modifications so far.
    pub(super) changes: u64,
    /// Number of occurrences of each kind of fault.
    pub(super) fault_counts: BTreeMap<&'static str, u64>,
    next_inode: u64,
    fails_next_sync: bool,
    pub(super) reads_before_error: Option<u32>,
    pub(super) skipped_syncs: Option<SkippedSyncs>,
    pub(super) is_full: bool,
    is_config_read_only: bool,
    cut_at: Option<u64>,
    /// Whether power is lost. All operations fail until the machine restarts.
    has_lost_power: bool,
}

impl DiskImage {
    pub(super) fn inject_fault(&mut self, fault: DiskFault) {
        match fault {
            DiskFault::SyncError => {
                // A later power failure would lose data that is considered synced.
                (self.fails_next_sync, self.cut_at) = (true, None);
            }
            DiskFault::Full => self.is_full = true,
            DiskFault::CutAt(count) => self.cut_at = Some(self.changes + u64::from(count)),
            DiskFault::ReadError(count) => self.reads_before_error = Some(count),
            DiskFault::ConfigReadOnly => self.is_config_read_only = true,
            DiskFault::WriteBack => {}
        }
    }

    /// Cancels all scheduled faults.
    pub(super) fn clear_faults(&mut self) {
        (self.fails_next_sync, self.is_full, self.cut_at) = (false, false, None);
        (self.reads_before_error, self.is_config_read_only) = (None, false);
        self.perform_skipped_syncs();
    }

    /// Cancels a power failure that is scheduled to occur during a disk operation.
    pub(super) fn cancel_scheduled_power_loss(&mut self) {
        self.cut_at = None;
    }

    pub(super) fn has_lost_power(&self) -> bool {
        self.has_lost_power
    }

    pub(super) fn restore_power(&mut self) {
        self.has_lost_power = false;
        self.cut_at = None;
    }

    pub(super) fn count_fault(&mut self, fault_name: &'static str) {
        *self.fault_counts.entry(fault_name).or_default() += 1;
    }

    /// Returns an error if power has been lost or if `generation` belongs to a previous process.
    pub(super) fn check_access(&self, generation: u64) -> io::Result<()> {
        if self.has_lost_power || generation != self.generation {
            Err(io::Error::other("simulated power loss"))
        } else {
            Ok(())
        }
    }

    /// Checks that a read may proceed. Fails if power has been lost, if `generation` belongs to a
    /// previous process, or if an injected read error is due.
    pub(super) fn check_read_allowed(&mut self, generation: u64) -> io::Result<()> {
        self.check_access(generation)?;
        let remaining = self.reads_before_error;
        self.reads_before_error = remaining.and_then(|count| count.checked_sub(1));
        if remaining == Some(0) {
            self.count_fault("failed read");
            Err(io::Error::from_raw_os_error(5))
        } else {
            Ok(())
        }
    }

    /// Counts a disk modification. If a power failure is scheduled for this modification, the
    /// modification is still applied, but later ones fail.
    pub(super) fn begin_modification(&mut self, generation: u64) -> io::Result<()> {
        self.check_access(generation)?;
        self.changes += 1;
        if self.cut_at == Some(self.changes) {
            self.has_lost_power = true;
            self.count_fault("power loss during a disk operation");
        }
        Ok(())
    }

    /// Counts a disk modification that needs free space. Behaves like [`Self::begin_modification`], but
    /// also fails if the disk is full.
    pub(super) fn begin_modification_requiring_space(&mut self, generation: u64) -> io::Result<()> {
        self.begin_modification(generation)?;
        if self.is_full {
            self.count_fault("disk full");
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }

    /// Checks whether a file may be written.
    pub(super) fn check_writable(&mut self, path: &Path) -> io::Result<()> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if self.is_config_read_only && name.starts_with("zoo.cfg") {
            self.count_fault("read-only configuration");
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        } else {
            Ok(())
        }
    }

    pub(super) fn lookup_inode(&self, path: &Path) -> io::Result<u64> {
        let inode = self.names.get(path.as_os_str()).copied();
        inode.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn create_inode(&mut self, path: &Path) -> u64 {
        self.next_inode += 1;
        let inode = self.next_inode;
        self.inodes.insert(inode, Inode::default());
        self.names.insert(path.into(), inode);
        self.pending.push(DirOp::Link {
            path: path.to_path_buf(),
            inode,
        });
        inode
    }

    pub(super) fn inode_mut(&mut self, inode: u64) -> &mut Inode {
        self.inodes.get_mut(&inode).expect("open files are kept")
    }

    /// Syncs the given range of sectors, or the whole file if `sectors` is `None`.
    pub(super) fn sync(&mut self, inode: u64, sectors: Option<(usize, usize)>) -> io::Result<()> {
        let fails = std::mem::take(&mut self.fails_next_sync);
        let has_lost_power = self.has_lost_power;
        let is_sync_skipped = self.skips_sync_of(inode);
        let file = self.inode_mut(inode);
        let (from, to) = sectors.unwrap_or((0, usize::MAX));
        let target_server: Vec<usize> = file.dirty.range(from..to).copied().collect();
        if fails {
            // As on real systems, the pages are marked clean while the cache has the new data and
            // the disk the old. If syncs are being skipped, the sectors stay dirty, because an
            // earlier sync would have written some of them.
            if !is_sync_skipped {
                for sector in target_server {
                    file.dirty.remove(&sector);
                }
            }
            self.count_fault("failed sync");
            return Err(io::Error::from_raw_os_error(5));
        }
        if has_lost_power {
            return Err(io::Error::other("simulated power loss"));
        }
        if is_sync_skipped {
            self.count_fault("skipped sync");
            return Ok(());
        }
        for sector in target_server {
            file.persist_sector(sector);
        }
        let length = file.cache.len();
        file.durable.set_len(length);
        Ok(())
    }

    /// Makes the current entries of the directory durable.
    pub(super) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        if std::mem::take(&mut self.fails_next_sync) {
            self.count_fault("failed sync");
            return Err(io::Error::from_raw_os_error(5));
        }
        if self.has_lost_power {
            return Err(io::Error::other("simulated power loss"));
        }
        if self.skipped_syncs == Some(SkippedSyncs::All) {
            self.count_fault("skipped sync");
            return Ok(());
        }
        for op in std::mem::take(&mut self.pending) {
            if op.affects_directory(dir) {
                op.apply_to(&mut self.durable_names)
            } else {
                self.pending.push(op)
            }
        }
        Ok(())
    }
}

impl Inode {
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        self.cache.write(offset, bytes);
        self.dirty
            .extend(offset / SECTOR_SIZE..=(end - 1) / SECTOR_SIZE);
    }

    pub(super) fn set_length(&mut self, length: usize) {
        if length < self.cache.len() {
            // Until the next sync, a crash may restore the truncated bytes.
            let sectors = length / SECTOR_SIZE..self.cache.len().div_ceil(SECTOR_SIZE);
            self.dirty.extend(sectors);
        }
        self.cache.set_len(length);
    }

    /// Makes one sector durable.
    pub(super) fn persist_sector(&mut self, sector: usize) {
        self.dirty.remove(&sector);
        let start = sector * SECTOR_SIZE;
        let mut bytes = [0; SECTOR_SIZE];
        let count = self.cache.read(start, &mut bytes);
        if count > 0 && self.durable.len() < start + count {
            self.durable.set_len(start + count);
        }
        // As on real systems, the truncated range is zeroed and stays zeroed if the file grows
        // again.
        self.durable.write_within_len(start, &bytes);
    }
}

impl DirOp {
    fn affects_directory(&self, dir: &Path) -> bool {
        let is_in = |path: &PathBuf| path.parent() == Some(dir);
        match self {
            Self::Link { path, .. } | Self::Unlink { path } => is_in(path),
            Self::Move { from, to, .. } => is_in(from) || is_in(to),
        }
    }

    pub(super) fn apply_to(self, names: &mut InodesByPath) {
        match self {
            Self::Link { path, inode } => {
                names.insert(path.into(), inode);
            }
            Self::Move { from, to, inode } => {
                names.remove(from.as_os_str());
                names.insert(to.into(), inode);
            }
            Self::Unlink { path } => {
                names.remove(path.as_os_str());
            }
        }
    }
}
