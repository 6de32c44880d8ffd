//! Lists the snapshots and transaction logs in a server's data directories.
//!
//! Invariant: nothing is written or locked, so the server may be running. Both directories are
//! searched for both kinds of file, so their order does not matter, nor whether the server once ran
//! without `dataLogDir`.

use std::cmp::Reverse;
use std::io;
use std::path::{Path, PathBuf};

use ox_command::file_type::{FileKind, PathError};
use ox_command::files::{ArchiveAwareFs, list_archive_members};
use ox_command::layout::VERSION_DIR_NAME;
use ox_proto::Zxid;
use ox_txnlog::{
    Disk, IoContext, IoFailure, RESTORE_MARKER_FILE, SnapshotFile, list_log_files,
    parse_snapshot_name,
};

/// A point-in-time listing of a server's snapshots and transaction logs.
#[derive(Clone, Debug)]
pub struct DataDirListing {
    /// The `version-2` directories of `dataDir` and `dataLogDir`, without duplicates.
    pub version_dirs: Vec<PathBuf>,
    /// The snapshots, newest first by the zxid in their names.
    pub snapshots: Vec<SnapshotFile>,
    /// The logs, oldest first, each with the zxid of its first record.
    pub logs: Vec<(PathBuf, Zxid)>,
}

/// The reason a path cannot be used as a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error(transparent)]
    Path(#[from] PathError),
    /// The directory contains no snapshots or logs.
    #[error(
        "no snapshots or transaction logs found in {}; check dataDir in zoo.cfg",
        .0.display()
    )]
    Nothing(PathBuf),
    /// The directory contains snapshots but no logs.
    #[error(
        "{} contains snapshots but no transaction logs; if zoo.cfg sets dataLogDir, pass it \
         with --data-log-dir, or pass zoo.cfg instead", .0.display()
    )]
    NoLogs(PathBuf),
    /// A full backup was specified without any incremental backups.
    #[error(
        "{} contains a snapshot but no transaction logs; also pass the incremental backups \
         that follow it", .0.display()
    )]
    SingleState(PathBuf),
    #[error("{} was restored from a backup and has no transaction logs yet", .0.display())]
    JustRestored(PathBuf),
}

impl From<IoFailure> for DirectoryError {
    fn from(error: IoFailure) -> Self {
        Self::Path(error.into())
    }
}

impl DataDirListing {
    /// Lists the files in `dataDir` and, if it is separate, `dataLogDir`. Either path may also name
    /// the `version-2` subdirectory.
    pub fn open(data_dir: &Path, data_log_dir: Option<&Path>) -> Result<Self, DirectoryError> {
        let dirs = [Some(data_dir), data_log_dir];
        Self::open_all(dirs.into_iter().flatten())
    }

    /// Lists the snapshots and logs in several directories or backups, which must all share the
    /// same transaction history.
    pub fn open_all<'a>(dirs: impl IntoIterator<Item = &'a Path>) -> Result<Self, DirectoryError> {
        let mut found = Self {
            version_dirs: Vec::new(),
            snapshots: Vec::new(),
            logs: Vec::new(),
        };
        let mut first = None;
        for dir in dirs {
            first.get_or_insert(dir);
            found.add_directory(dir)?;
        }
        if found.snapshots.is_empty() && found.logs.is_empty() {
            let first = first.unwrap_or(Path::new(""));
            return Err(DirectoryError::Nothing(first.to_path_buf()));
        }
        found.snapshots.sort_by_key(|file| -file.zxid.0);
        // If two incremental backups have the same base, the longer one includes the shorter.
        let length = |path: &Path| ArchiveAwareFs.length(path).unwrap_or_default();
        found
            .logs
            .sort_by_cached_key(|(path, zxid)| (*zxid, Reverse(length(path))));
        found.logs.dedup_by_key(|(_, zxid)| *zxid);
        Ok(found)
    }

    fn add_directory(&mut self, dir: &Path) -> Result<(), DirectoryError> {
        let kind = FileKind::detect(dir)?;
        if kind != FileKind::Directory {
            return Err(DirectoryError::Path(PathError::Kind {
                path: dir.to_path_buf(),
                found: kind,
                wanted: "a data directory",
            }));
        }
        if dir.is_file() {
            // Without this check, a corrupt backup would look like an empty directory.
            list_archive_members(dir).io_context("read", dir)?;
        }
        let version_dir = match dir.join(VERSION_DIR_NAME) {
            version if ArchiveAwareFs.is_dir(&version) => version,
            _ => dir.to_path_buf(),
        };
        let version_dir = ArchiveAwareFs
            .canonicalize(&version_dir)
            .io_context("find", &version_dir)?;
        if self.version_dirs.contains(&version_dir) {
            return Ok(());
        }
        self.logs.extend(
            list_log_files(&ArchiveAwareFs, &version_dir).io_context("list", &version_dir)?,
        );
        for name in ArchiveAwareFs
            .list(&version_dir)
            .io_context("list", &version_dir)?
        {
            if let Some((zxid, compression)) = parse_snapshot_name(&name) {
                self.snapshots.push(SnapshotFile {
                    path: version_dir.join(name),
                    zxid,
                    compression,
                });
            }
        }
        self.version_dirs.push(version_dir);
        Ok(())
    }

    /// Fails if there are no logs.
    pub fn require_logs(&self) -> Result<(), DirectoryError> {
        match (self.logs.as_slice(), self.version_dirs.first()) {
            ([], Some(version_dir)) if self.is_unused_since_restore() => {
                Err(DirectoryError::JustRestored(version_dir.clone()))
            }
            ([], Some(version_dir)) => match version_dir.parent().filter(|backup| backup.is_file())
            {
                Some(backup) => Err(DirectoryError::SingleState(backup.to_path_buf())),
                None => Err(DirectoryError::NoLogs(version_dir.clone())),
            },
            _ => Ok(()),
        }
    }

    /// Fails if there are snapshots but no transaction logs, because newer transactions may be
    /// stored in a separate log directory.
    pub fn require_latest_state(&self) -> Result<(), DirectoryError> {
        if self.is_unused_since_restore() {
            Ok(())
        } else {
            self.require_logs()
        }
    }

    /// Returns whether the directory was restored and no server has run on it since. In that case,
    /// the snapshot contains the complete state.
    ///
    /// The check uses the marker file that a restore writes. Oxkeeper deletes the marker at
    /// startup. Apache ZooKeeper leaves it in place, but writes newer files.
    pub fn is_unused_since_restore(&self) -> bool {
        let modified = |path: &Path| path.metadata().ok()?.modified().ok();
        self.version_dirs.iter().any(|version_dir| {
            let names = ArchiveAwareFs.list(version_dir).unwrap_or_default();
            let mut times = names.iter().map(|name| modified(&version_dir.join(name)));
            let mark = modified(&version_dir.join(RESTORE_MARKER_FILE));
            mark.is_some() && times.all(|time| time <= mark)
        })
    }

    /// Returns the data directory that contains `path`, if any. The path need not exist.
    pub fn enclosing_data_dir(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let absolute = std::path::absolute(path)?;
        let existing = absolute.ancestors().find_map(|dir| dir.canonicalize().ok());
        let mut found = self.version_dirs.iter().map(|version_dir| {
            // The parent of `version-2` also belongs to the server.
            if version_dir.ends_with(VERSION_DIR_NAME) {
                version_dir.parent().unwrap_or(version_dir)
            } else {
                version_dir
            }
        });
        let found = found.find(|version_dir| {
            existing
                .as_ref()
                .is_some_and(|dir| dir.starts_with(version_dir))
        });
        Ok(found.map(Path::to_path_buf))
    }

    /// Returns whether the logs start at the very first transaction, so that no snapshot is needed.
    /// A standalone server starts in epoch 0, and an ensemble in epoch 1.
    pub fn starts_at_first_txn(&self) -> bool {
        let first = self.logs.first().map(|&(_, zxid)| zxid);
        [Some(Zxid::new(0, 1)), Some(Zxid::new(1, 1))].contains(&first)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn directory_order_does_not_matter() {
        let root = tempfile::tempdir().unwrap();
        let (data, logs) = (root.path().join("data"), root.path().join("logs"));
        for (dir, names) in [
            (&data, ["snapshot.0", "snapshot.10", "log.11"]),
            (&logs, ["log.1", "log.5", "log.old"]),
        ] {
            fs::create_dir_all(dir.join("version-2")).unwrap();
            for name in names {
                fs::write(dir.join("version-2").join(name), "").unwrap();
            }
        }
        for (first, second) in [(&data, &logs), (&logs, &data)] {
            let found = DataDirListing::open(first, Some(second)).unwrap();
            let snapshots: Vec<i64> = found.snapshots.iter().map(|file| file.zxid.0).collect();
            let logs: Vec<i64> = found.logs.iter().map(|(_, zxid)| zxid.0).collect();
            assert_eq!((snapshots, logs), (vec![0x10, 0], vec![1, 5, 0x11]));
        }
        let inner = DataDirListing::open(&data.join("version-2"), Some(&data)).unwrap();
        assert_eq!(inner.version_dirs.len(), 1);
    }

    #[test]
    fn wrong_directory_error_includes_a_hint() {
        let root = tempfile::tempdir().unwrap();
        let error_for = |path: &Path| DataDirListing::open(path, None).unwrap_err().to_string();
        assert!(error_for(root.path()).contains("check dataDir in zoo.cfg"));
        let myid = root.path().join("myid");
        fs::write(&myid, "1").unwrap();
        assert!(error_for(&myid).contains("not a data directory"));
        fs::write(root.path().join("snapshot.0"), "").unwrap();
        let only = DataDirListing::open(root.path(), None).unwrap();
        let error_for = only.require_logs().unwrap_err().to_string();
        assert!(error_for.contains("--data-log-dir"), "{error_for}");
        assert!(only.require_latest_state().is_err());
    }

    #[test]
    fn restored_snapshot_is_complete_until_a_server_starts() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, second: u64| {
            let path = root.path().join(name);
            fs::write(&path, "0x5\n").unwrap();
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(second);
            fs::File::open(path).unwrap().set_modified(time).unwrap();
        };
        write("snapshot.5", 7);
        write(RESTORE_MARKER_FILE, 7);
        let restored = DataDirListing::open(root.path(), None).unwrap();
        assert!(restored.require_latest_state().is_ok());
        let error_for = restored.require_logs().unwrap_err().to_string();
        assert!(error_for.contains("was restored"), "{error_for}");
        // Apache ZooKeeper does not delete the marker.
        write("snapshot.5", 8);
        let error_for = restored.require_latest_state().unwrap_err().to_string();
        assert!(error_for.contains("--data-log-dir"), "{error_for}");
    }
}
