//! Locates, creates and validates the data directories.
//!
//! Source: storage.md 2, operations.md 1.3.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::disk::Disk;
use crate::error::{IoContext, IoFailure};
use crate::format::list_matching_files;
use crate::inventory::InventoryState;
use crate::real_disk::RealDisk;

/// The name of the marker file that a restore writes next to its snapshot. The file contains the
/// last restored zxid. Logs that predate the restore must not be replayed.
pub const RESTORE_MARKER_FILE: &str = "oxkeeper.restored";

/// The subdirectory for the current on-disk format.
pub(crate) const VERSION_DIR_NAME: &str = "version-2";

/// The marker file that allows a server to start with an empty tree.
const INITIALIZE_FILE: &str = "initialize";

/// The snapshot and log directories: `version-2` within `dataDir` and `dataLogDir`.
#[derive(Clone, Debug)]
pub struct DataDirs {
    /// Holds the snapshots and epoch files.
    pub snap: PathBuf,
    /// Holds the transaction logs.
    pub log: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) inventory: Arc<Mutex<InventoryState>>,
}

/// An error opening or locking the data directories.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    /// A directory does not exist, and automatic creation is disabled.
    #[error(
        "missing data directory {}: zookeeper.datadir.autocreate is false, so it must be \
         created by hand", .0.display()
    )]
    Missing(PathBuf),
    /// The log directory contains snapshots.
    #[error(
        "Log directory has snapshot files. Check if dataLogDir and dataDir configuration is \
         correct. ({})", .0.display()
    )]
    SnapshotInLogDir(PathBuf),
    /// The snapshot directory contains logs.
    #[error(
        "Snapshot directory has log files. Check if dataLogDir and dataDir configuration is \
         correct. (found {stray}: if {log} has logs that were written later, keep those, and \
         move log.* from {snap} to a backup location. Otherwise move the contents of {log} \
         elsewhere, move log.* from {snap} into it, and restart)",
        stray = stray.display(), log = log.display(), snap = snap.display()
    )]
    LogInSnapshotDir {
        stray: PathBuf,
        snap: PathBuf,
        log: PathBuf,
    },
    /// The directory is locked by another server.
    #[error("another server is using {}", .0.display())]
    Locked(PathBuf),
    #[error(transparent)]
    Io(#[from] IoFailure),
}

impl DataDirs {
    /// Opens the data directories, creating them if `autocreate` is set. Checks that neither
    /// contains files that belong in the other.
    pub fn open(data_dir: &Path, data_log_dir: &Path, autocreate: bool) -> Result<Self, DirError> {
        Self::open_on_disk(Arc::new(RealDisk), data_dir, data_log_dir, autocreate)
    }

    /// Like [`Self::open`], but on the given disk.
    pub fn open_on_disk(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        data_log_dir: &Path,
        autocreate: bool,
    ) -> Result<Self, DirError> {
        let dirs = Self {
            snap: data_dir.join(VERSION_DIR_NAME),
            log: data_log_dir.join(VERSION_DIR_NAME),
            disk,
            inventory: Arc::default(),
        };
        for dir in dirs.distinct_dirs() {
            if !dirs.disk.is_dir(dir) {
                if !autocreate {
                    return Err(DirError::Missing(dir.to_path_buf()));
                }
                create_dir_durably(&*dirs.disk, dir)?;
            }
        }
        if dirs.are_separate() {
            let stray = |dir, prefix| {
                find_file_with_prefix(&*dirs.disk, dir, prefix).io_context("list", dir)
            };
            if let Some(path) = stray(&dirs.log, "snapshot.")? {
                return Err(DirError::SnapshotInLogDir(path));
            }
            if let Some(stray) = stray(&dirs.snap, "log.")? {
                let (snap, log) = (dirs.snap, dirs.log);
                return Err(DirError::LogInSnapshotDir { stray, snap, log });
            }
        }
        Ok(dirs)
    }

    /// Deletes the `initialize` marker and returns whether it existed. Apache ZooKeeper's
    /// documentation and scripts put it in `dataDir`, while its server looks in `dataLogDir`; both
    /// are accepted.
    pub fn take_initialize_marker(&self) -> Result<bool, DirError> {
        let mut found = false;
        for path in self.initialize_marker_paths() {
            match self.disk.remove(&path) {
                Ok(()) => found = true,
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                // A read-only volume reports this even for a missing file.
                Err(error)
                    if error.kind() == ErrorKind::ReadOnlyFilesystem
                        && self.disk.length(&path).is_err() => {}
                Err(error) => Err(error).io_context("delete", &path)?,
            }
        }
        Ok(found)
    }

    /// Returns whether the `initialize` marker exists.
    pub fn has_initialize_marker(&self) -> bool {
        let paths = self.initialize_marker_paths();
        paths.iter().any(|path| self.disk.length(path).is_ok())
    }

    fn initialize_marker_paths(&self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for dir in self.distinct_dirs() {
            paths.extend(dir.parent().map(|parent| parent.join(INITIALIZE_FILE)));
        }
        paths
    }

    /// Returns whether logs and snapshots are in separate directories.
    pub(crate) fn are_separate(&self) -> bool {
        match (self.snap.canonicalize(), self.log.canonicalize()) {
            (Ok(snap), Ok(log)) => snap != log,
            _ => self.snap != self.log,
        }
    }

    pub fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Iterates over the snapshot directory and, if it is separate, the log directory.
    pub fn distinct_dirs(&self) -> impl Iterator<Item = &Path> {
        let log = self.are_separate().then_some(self.log.as_path());
        [self.snap.as_path()].into_iter().chain(log)
    }
}

/// Durably creates a directory and any missing parents.
pub(crate) fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> Result<(), IoFailure> {
    let missing = dir.ancestors().take_while(|dir| !disk.is_dir(dir)).count();
    disk.create_dirs(dir).io_context("create", dir)?;
    for parent in dir.ancestors().skip(1).take(missing) {
        // A relative path of one element has an empty parent.
        let parent = if parent.as_os_str().is_empty() {
            Path::new(".")
        } else {
            parent
        };
        disk.sync_dir(parent).io_context("sync", parent)?;
    }
    Ok(())
}

/// Returns the path of a file in `dir` whose name starts with `prefix`, if there is one. Only the
/// prefix is compared, as in Apache ZooKeeper's check for misplaced files.
fn find_file_with_prefix(disk: &dyn Disk, dir: &Path, prefix: &str) -> io::Result<Option<PathBuf>> {
    let found = list_matching_files(disk, dir, |name| {
        has_any_prefix(name, &[prefix]).then_some(())
    })?;
    Ok(found.into_iter().map(|(path, ())| path).min())
}

pub(crate) fn has_any_prefix(name: &OsStr, prefixes: &[&str]) -> bool {
    let bytes = name.as_encoded_bytes();
    prefixes
        .iter()
        .any(|prefix| bytes.starts_with(prefix.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::tempdir;

    use super::*;
    use crate::lock::LOCK_FILE_NAME;

    #[test]
    fn missing_directories_are_created_only_with_autocreate() {
        let root = tempdir().unwrap();
        let (data, logs) = (root.path().join("a/data"), root.path().join("logs"));
        let refused = DataDirs::open(&data, &logs, false).unwrap_err();
        assert!(matches!(refused, DirError::Missing(dir) if dir == data.join("version-2")));
        let dirs = DataDirs::open(&data, &logs, true).unwrap();
        assert!(dirs.snap.is_dir() && dirs.log.is_dir());
        let found = DataDirs::open(&data, &logs, false).unwrap();
        assert_eq!((found.snap, found.log), (dirs.snap, dirs.log));
    }

    #[test]
    fn files_in_the_wrong_directory_are_rejected() {
        let root = tempdir().unwrap();
        let open = || DataDirs::open(&root.path().join("d"), &root.path().join("l"), true);
        let dirs = open().unwrap();
        let stray = dirs.log.join("snapshot.0");
        fs::write(&stray, "").unwrap();
        let text = open().unwrap_err().to_string();
        assert!(text.starts_with("Log directory has snapshot files. Check if dataLogDir"));
        fs::rename(stray, dirs.snap.join("snapshot.0")).unwrap();
        fs::write(dirs.snap.join("log.1"), "").unwrap();
        let text = open().unwrap_err().to_string();
        assert!(text.starts_with("Snapshot directory has log files. Check if dataLogDir"));
        let (snap, log) = (dirs.snap.display(), dirs.log.display());
        let hint = format!("move the contents of {log} elsewhere, move log.* from {snap} into it");
        assert!(text.contains(&hint), "{text}");
    }

    #[test]
    fn logs_and_snapshots_can_share_a_directory() {
        let root = tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        fs::write(dirs.snap.join("snapshot.0"), "").unwrap();
        fs::write(dirs.log.join("log.1"), "").unwrap();
        assert!(DataDirs::open(root.path(), &root.path().join("."), true).is_ok());
    }

    #[test]
    fn lock_excludes_a_second_server_until_released() {
        let root = tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        let lock = dirs.lock_and_clean_up().unwrap();
        let refused = dirs.lock_and_clean_up().unwrap_err();
        assert!(matches!(&refused, DirError::Locked(dir) if *dir == dirs.snap));
        drop(lock);
        assert!(dirs.lock_and_clean_up().is_ok());
    }

    #[test]
    fn lock_excludes_a_second_server_after_the_lock_file_is_deleted() {
        let root = tempdir().unwrap();
        let dirs = DataDirs::open(&root.path().join("d"), &root.path().join("l"), true).unwrap();
        let _lock = dirs.lock_and_clean_up().unwrap();
        for dir in dirs.distinct_dirs() {
            fs::remove_file(dir.join(LOCK_FILE_NAME)).unwrap();
        }
        let other = DataDirs::open(&root.path().join("e"), &root.path().join("l"), true).unwrap();
        for second in [dirs, other] {
            let refused = second.lock_and_clean_up().unwrap_err();
            assert!(matches!(refused, DirError::Locked(_)));
            assert!(RealDisk.list(&second.snap).unwrap().is_empty());
        }
    }

    #[test]
    fn lock_file_excludes_earlier_releases_and_is_respected() {
        let root = tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        let lock_file = || RealDisk.lock(&dirs.snap.join(LOCK_FILE_NAME)).unwrap();
        let earlier = lock_file().unwrap();
        assert!(matches!(dirs.lock_and_clean_up(), Err(DirError::Locked(_))));
        drop(earlier);
        let _lock = dirs.lock_and_clean_up().unwrap();
        assert!(lock_file().is_none());
    }

    #[test]
    fn lock_removes_only_temporary_files() {
        let root = tempdir().unwrap();
        let dirs = DataDirs::open(root.path(), root.path(), true).unwrap();
        for name in ["tmp.log.5", "tmp.snapshot.5.gz", "log.5", "snapshot.5.tmp"] {
            fs::write(dirs.snap.join(name), "").unwrap();
        }
        let _lock = dirs.lock_and_clean_up().unwrap();
        let left =
            list_matching_files(&RealDisk, &dirs.snap, |name| Some(name.to_owned())).unwrap();
        let mut left: Vec<_> = left.into_iter().map(|(_, name)| name).collect();
        left.sort();
        assert_eq!(left, ["log.5", LOCK_FILE_NAME, "snapshot.5.tmp"]);
    }

    #[test]
    fn initialize_marker_is_consumed_from_either_directory() {
        let root = tempdir().unwrap();
        let (data, logs) = (root.path().join("d"), root.path().join("l"));
        let dirs = DataDirs::open(&data, &logs, true).unwrap();
        assert!(!dirs.take_initialize_marker().unwrap());
        for dir in [data, logs] {
            fs::write(dir.join("initialize"), "").unwrap();
            assert!(dirs.take_initialize_marker().unwrap());
            assert!(!dirs.take_initialize_marker().unwrap());
        }
    }
}
