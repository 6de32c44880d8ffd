//! Truncates the history to a zxid, so that transactions the leader lacks never reappear.
//!
//! All files are validated first, so a history that cannot be truncated is left unchanged. The
//! directories are then modified in steps. A crash between any two steps leaves a prefix of the old
//! history that includes the target zxid:
//!
//! 1. Each affected log is truncated to its last valid record. Each will briefly be the newest log,
//!    where a torn tail from an earlier crash could look like corruption.
//! 2. The sync marker is set to the retained log and its new length.
//! 3. Snapshots that include anything after `to` are deleted. This precedes the logs, because a
//!    fuzzy snapshot needs the records that follow it. The history stays complete, since the logs were
//!    verified to continue an older snapshot.
//! 4. Logs that start after `to` are deleted, newest first; any other order would leave a gap.
//! 5. The last remaining log is truncated.
//!
//! Apache ZooKeeper keeps snapshots after `to`, and keeps the first record after `to` if `to`
//! itself has no record. Source: storage.md 11.1, quorum.md 8.2; `FileTxnLog.truncate`.

use std::path::PathBuf;

use ox_proto::Zxid;

use crate::disk::Disk;
use crate::error::IoFailure;
use crate::format::HEADER_LENGTH;
use crate::replay::{ScannedLog, scan_logs};
use crate::snapshot::{SnapshotFile, list_snapshot_files, read_tail, temporary_snapshots};
use crate::step::FileOperation;
use crate::{DataDirs, ReplayError, ReplayOptions};

/// The result of a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TruncationOutcome {
    /// The zxid of the last remaining record, or of the snapshot if no record follows it. This
    /// equals the truncation target, unless the target is the start of an epoch (counter 0) and has
    /// no record. In that case it is the last zxid before the target.
    pub last: Zxid,
}

/// An error that occurred while truncating the snapshots and transaction logs. Except for
/// [`TruncateError::Io`], nothing has been deleted beyond what a normal startup would delete.
#[derive(Debug, thiserror::Error)]
pub enum TruncateError {
    /// An I/O operation failed. The directories are in a state that a crash could also leave, and a
    /// restart recovers from it.
    #[error(transparent)]
    Io(#[from] IoFailure),
    /// Every snapshot is corrupt or includes transactions after `to`.
    #[error("cannot truncate to zxid {to}: {} has no earlier snapshot", dir.display())]
    NoSnapshot { to: Zxid, dir: PathBuf },
    /// The logs cannot be replayed on top of the snapshot that would remain after the truncation.
    #[error(
        "cannot truncate to zxid {to}: there is a gap between the snapshot {snapshot} and the \
     transaction logs"
    )]
    Replay {
        to: Zxid,
        snapshot: Zxid,
        source: ReplayError,
    },
    /// The log has no record with the target zxid `to`.
    #[error(
        "cannot truncate to zxid {to}: the log has no record with that zxid. The truncated \
         log would end at {last}"
    )]
    NotReached {
        to: Zxid,
        /// The last zxid before `to` that exists.
        last: Zxid,
    },
}

/// Durably removes all records and snapshots after `to`. `to` must be the zxid of a record or
/// snapshot, or have counter 0, which denotes the end of the preceding epochs.
///
/// The caller must have exclusive access to the directories: no log may be open, and no snapshot or
/// purge may be in progress.
pub fn truncate_history(
    dirs: &DataDirs,
    to: Zxid,
    options: &ReplayOptions,
) -> Result<TruncationOutcome, TruncateError> {
    let plan = plan_truncation(dirs, to, options)?;
    tracing::info!(%to, last = %plan.last, "truncating the transaction log");
    for step in &plan.steps {
        step.execute_durably(&*dirs.disk)?;
    }
    Ok(TruncationOutcome { last: plan.last })
}

struct TruncationPlan {
    steps: Vec<FileOperation>,
    /// The last zxid after the truncation.
    last: Zxid,
}

fn plan_truncation(
    dirs: &DataDirs,
    target_zxid: Zxid,
    options: &ReplayOptions,
) -> Result<TruncationPlan, TruncateError> {
    let (snapshot, above) = partition_snapshots_at_zxid(dirs, target_zxid)?;
    let mut last = snapshot;
    let mut first_above = None;
    let scan_logs = scan_logs(dirs, snapshot, options, &mut |place, _, record| {
        if record.header.zxid <= target_zxid {
            last = record.header.zxid;
        } else if first_above.is_none() {
            first_above = Some((place.path.to_path_buf(), place.offset));
        }
        Ok(())
    })
    .map_err(|source| TruncateError::Replay {
        to: target_zxid,
        snapshot,
        source,
    })?;
    if last != target_zxid && target_zxid.counter() != 0 {
        return Err(TruncateError::NotReached {
            to: target_zxid,
            last,
        });
    }
    let logs = split_logs_at_truncation_point(scan_logs.logs, first_above);

    let mut steps = Vec::new();
    for log in logs.kept.iter().chain(&logs.above) {
        steps.push(FileOperation::Truncate {
            path: log.path.clone(),
            length: log.end,
        });
    }
    let marker = logs
        .kept
        .as_ref()
        .and_then(|log| log.build_sync_marker(logs.length));
    steps.extend(FileOperation::sync_marker_update_steps(
        dirs,
        marker.as_ref(),
    ));
    steps.extend(above.into_iter().map(FileOperation::Delete));
    let newest_first = logs.above.into_iter().rev();
    steps.extend(newest_first.map(|log| FileOperation::Delete(log.path)));
    steps.extend(logs.kept.map(|log| FileOperation::Truncate {
        path: log.path,
        length: logs.length,
    }));
    Ok(TruncationPlan { steps, last })
}

/// Returns the zxid of the newest snapshot to keep, and the snapshots that include transactions
/// after `target_zxid`.
fn partition_snapshots_at_zxid(
    dirs: &DataDirs,
    target_zxid: Zxid,
) -> Result<(Zxid, Vec<PathBuf>), TruncateError> {
    let mut above: Vec<_> = temporary_snapshots(dirs)?
        .into_iter()
        .filter(|file| file.zxid > target_zxid)
        .map(|file| file.path)
        .collect();
    for file in list_snapshot_files(dirs)? {
        match read_snapshot_end_zxid(&*dirs.disk, &file, target_zxid) {
            Some(zxid) if zxid <= target_zxid => return Ok((file.zxid, above)),
            Some(_) => above.push(file.path),
            None => {}
        }
    }
    let dir = dirs.snap.clone();
    Err(TruncateError::NoSnapshot {
        to: target_zxid,
        dir,
    })
}

/// Returns the last zxid that a snapshot may include, or `None` if the snapshot is corrupt. The
/// file name holds the zxid at which the snapshot started, and its last section holds the zxid at
/// which it finished. Snapshots from older versions lack that section and are assumed to have
/// finished at the starting zxid.
fn read_snapshot_end_zxid(disk: &dyn Disk, file: &SnapshotFile, target_zxid: Zxid) -> Option<Zxid> {
    if file.zxid > target_zxid {
        return Some(file.zxid);
    }
    let tail = read_tail(disk, file)
        .inspect_err(|error| tracing::warn!(%error, "ignoring a corrupt snapshot"))
        .ok()?;
    let of_digest = tail.digest.map(|digest| digest.zxid);
    Some(file.zxid).max(of_digest).max(tail.last_zxid)
}

/// The logs affected by a truncation.
struct AffectedLogs {
    /// The newest log to keep, or `None` if all are deleted.
    kept: Option<ScannedLog>,
    /// The length of the retained log after the truncation.
    length: u64,
    /// The logs that are deleted, oldest first.
    above: Vec<ScannedLog>,
}

/// Splits the logs at the first record to remove.
fn split_logs_at_truncation_point(
    mut logs: Vec<ScannedLog>,
    first_removed: Option<(PathBuf, u64)>,
) -> AffectedLogs {
    let (mut kept, mut length) = (logs.len(), u64::MAX);
    if let Some((path, offset)) = first_removed {
        let place = logs.iter().position(|log| log.path == path);
        let place = place.expect("the record is in a log that was read");
        (kept, length) = if offset <= HEADER_LENGTH as u64 {
            (place, u64::MAX)
        } else {
            (place + 1, offset)
        };
    }
    let above = logs.split_off(kept);
    let kept = logs.pop();
    let end = kept.as_ref().map_or(0, |log| log.end);
    AffectedLogs {
        kept,
        length: length.min(end),
        above,
    }
}

#[cfg(test)]
mod tests;
