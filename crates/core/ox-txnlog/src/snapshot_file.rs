//! Lists snapshot files by name, without reading them.

use std::ffi::OsStr;
use std::path::PathBuf;

use ox_proto::Zxid;

use crate::DataDirs;
use crate::error::{IoContext, IoFailure};
use crate::format::{SnapshotCompression, list_matching_files, parse_snapshot_name};

/// A snapshot file and the properties encoded in its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    pub path: PathBuf,
    /// The zxid of the last transaction that was applied when the snapshot started. A fuzzy
    /// snapshot may also include some effects of later transactions.
    pub zxid: Zxid,
    pub compression: SnapshotCompression,
}

/// Lists all files that are named like snapshots, newest first.
pub fn list_snapshot_files(dirs: &DataDirs) -> Result<Vec<SnapshotFile>, IoFailure> {
    list_matching_snapshots(dirs, parse_snapshot_name)
}

pub(crate) fn list_matching_snapshots(
    dirs: &DataDirs,
    parse: impl Fn(&OsStr) -> Option<(Zxid, SnapshotCompression)>,
) -> Result<Vec<SnapshotFile>, IoFailure> {
    let dir = &dirs.snap;
    let found = list_matching_files(&*dirs.disk, dir, parse).io_context("list", dir)?;
    let mut files: Vec<_> = found
        .into_iter()
        .map(|(path, (zxid, compression))| SnapshotFile {
            path,
            zxid,
            compression,
        })
        .collect();
    files.sort_by(|a, b| (b.zxid, &a.path).cmp(&(a.zxid, &b.path)));
    Ok(files)
}
