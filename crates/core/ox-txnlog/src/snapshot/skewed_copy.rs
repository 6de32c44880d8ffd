//! Finds the consistent part of a copy whose `dataLogDir` was copied before its `dataDir`.
//!
//! A fuzzy snapshot that was written in between needs records that the copy lacks. Without it, the
//! directories are what a simultaneous copy would have been: an older snapshot, and the logs after it.
//!
//! Invariant: this applies only if both sync markers show that they were copied from a running server.
//! A server's own directories, or block-level snapshots of them, look the same as a server that has lost
//! acknowledged writes. It never applies to a member, whose vote could roll back the rest of its ensemble.

use std::path::Path;

use ox_proto::Zxid;

use super::{SnapshotFile, fuzzy, list_snapshot_files, verify_snapshot};
use crate::error::{IoContext, IoFailure};
use crate::format::parse_log_name;
use crate::sync_marker::SyncMarker;
use crate::{DataDirs, EpochFiles, LogCursor, LogSpan};

/// Returns the snapshots that are newer than the logs of a copy, newest first, if the copy is
/// consistent without them. Call this before replaying the logs, which rewrites the sync markers.
pub fn snapshots_ahead_of_copied_logs(dirs: &DataDirs) -> Result<Vec<SnapshotFile>, IoFailure> {
    if !dirs.are_separate()
        || copied_marker_log(dirs, &dirs.snap)?.is_none()
        || EpochFiles::open(dirs).highest_stored_epoch()? > 0
    {
        return Ok(Vec::new());
    }
    let (Some(named), Some(logs)) = (
        copied_marker_log(dirs, &dirs.log)?,
        LogSpan::from_dirs(dirs)?,
    ) else {
        return Ok(Vec::new());
    };
    let end = match LogCursor::open(dirs, Zxid(i64::MAX), fuzzy::NO_LIMIT)? {
        Some(mut cursor) if named <= logs.newest => cursor.next_record()?.map(|(zxid, _)| zxid),
        _ => None,
    };
    let Some(end) = end else {
        return Ok(Vec::new());
    };
    let mut ahead = list_snapshot_files(dirs)?;
    let older = ahead.split_off(ahead.partition_point(|file| end < file.zxid));
    let Some(base) = older.first().filter(|_| !ahead.is_empty()) else {
        return Ok(Vec::new());
    };
    // No record precedes the first snapshot.
    let is_first =
        base.zxid.counter() == 0 && base.zxid < logs.oldest && logs.starts_at_first_txn();
    let start = if is_first { logs.oldest } else { base.zxid };
    if fuzzy::logs_cover_range(dirs, start, end)? && verify_snapshot(dirs.disk(), base).is_ok() {
        Ok(ahead)
    } else {
        Ok(Vec::new())
    }
}

/// Returns the log that the marker in `dir` names, if the marker was copied while that log was open.
fn copied_marker_log(dirs: &DataDirs, dir: &Path) -> Result<Option<Zxid>, IoFailure> {
    let read = || match SyncMarker::read(dirs.disk(), dir)? {
        Some(_) => Ok(None),
        None => SyncMarker::read_log_name(dirs.disk(), dir),
    };
    let name = read().io_context("read the sync marker in", dir)?;
    Ok(name.and_then(|name| parse_log_name(name.as_ref())))
}
