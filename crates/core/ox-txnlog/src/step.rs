//! Crash-safe changes to the data directories, as a sequence of durable steps.
//!
//! A multi-file change is planned as a list of steps, and each step is durable before the next
//! starts. Invariant: a crash leaves a prefix of the list applied. The planner must ensure that the
//! directories are valid between any two steps.

use std::io;
use std::path::{Path, PathBuf};

use crate::DataDirs;
use crate::disk::{Disk, OpenMode};
use crate::error::{IoContext, IoFailure};
use crate::foreign_file::replace_with_copy;
use crate::real_disk::is_denied;
use crate::sync_marker::SyncMarker;

#[derive(Debug)]
pub(crate) enum FileOperation {
    /// Truncates a file to `length`, unless it is already shorter.
    Truncate {
        path: PathBuf,
        length: u64,
    },
    Delete(PathBuf),
    /// Renames a file within its directory, replacing the destination if it exists.
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    /// Replaces or deletes a directory's `oxkeeper.synced` file, which records how much of the log
    /// is durable.
    WriteMarker {
        dir: PathBuf,
        marker: Option<SyncMarker>,
    },
}

impl FileOperation {
    /// Returns the file operations that replace the `oxkeeper.synced` file, which records how much
    /// of the log is durable, in every directory that has one.
    pub(crate) fn sync_marker_update_steps(
        dirs: &DataDirs,
        marker: Option<&SyncMarker>,
    ) -> impl Iterator<Item = Self> {
        dirs.distinct_dirs().map(move |dir| Self::WriteMarker {
            dir: dir.to_path_buf(),
            marker: marker.cloned(),
        })
    }

    /// Executes the file operation and makes its result durable.
    pub(crate) fn execute_durably(&self, disk: &dyn Disk) -> Result<(), IoFailure> {
        match self {
            Self::Truncate { path, length } => {
                truncate_file(disk, path, *length).io_context("truncate", path)
            }
            Self::Delete(path) => {
                tracing::info!(path = %path.display(), "deleting file");
                disk.remove(path).io_context("delete", path)?;
                sync_parent_dir(disk, path)
            }
            Self::Rename { from, to } => {
                disk.rename(from, to).io_context("rename", from)?;
                sync_parent_dir(disk, to)
            }
            Self::WriteMarker { dir, marker } => {
                SyncMarker::replace_or_delete(disk, dir, marker.as_ref())
                    .io_context("replace the sync marker in", dir)
            }
        }
    }
}

fn truncate_file(disk: &dyn Disk, path: &Path, length: u64) -> io::Result<()> {
    let file = match disk.open(path, OpenMode::Write) {
        Err(error) if is_denied(&error) => {
            if length < disk.length(path)? {
                replace_with_copy(disk, path, length)?;
            }
            return Ok(());
        }
        opened => opened?,
    };
    if length < file.length()? {
        file.set_length(length)?;
        file.sync_all()?;
    }
    Ok(())
}

fn sync_parent_dir(disk: &dyn Disk, path: &Path) -> Result<(), IoFailure> {
    let dir = path.parent().expect("the path has a parent directory");
    disk.sync_dir(dir).io_context("sync", dir)
}
