//! Detects a missing newest log, or logs that belong to another server.
//!
//! If a log is deleted or its volume is not mounted, the history looks valid but ends too early.
//! The sync markers name the newest log that was written. There is one in the log directory, and
//! another in the snapshot directory if that is separate.
//!
//! If another server's log volume is mounted by mistake, its records appear to continue the
//! snapshots. That volume has its own marker, so the two markers disagree, and the log named in the
//! snapshot directory is absent or starts with a different record.
//!
//! Invariants: a log that is named but not found is missing, unless this server has a later log. No
//! snapshot can substitute for it, because the log keeps growing during and after a snapshot. Any
//! operation that replaces the history (SNAP, TRUNC) also replaces the markers. As long as both
//! markers agree, all logs belong to this server: Apache ZooKeeper may have created later logs and
//! purged the named one, or reused its name.

use std::fmt;
use std::path::{Path, PathBuf};

use ox_jute::Decoder;
use ox_proto::Zxid;

use crate::DataDirs;
use crate::disk::Disk;
use crate::error::{IoContext, IoFailure};
use crate::format::{list_log_files, parse_log_name};
use crate::reader::LogReader;
use crate::step::FileOperation;
use crate::sync_marker::{SYNC_MARKER_FILE_NAME, SyncMarker};

/// A transaction log file that this server wrote but that no longer exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingLog {
    pub path: PathBuf,
    /// The zxid of the missing log's first record.
    pub first: Zxid,
    /// The paths of the `oxkeeper.synced` files that refer to the missing log. Once they are
    /// deleted, the log is no longer reported as missing.
    pub markers: Vec<PathBuf>,
    pub instead: LogReplacementKind,
}

/// What the log directory contains instead of the missing log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogReplacementKind {
    /// The directory contains no logs, or only this server's earlier logs.
    Nothing,
    /// The directory contains another server's log with the same file name as the missing log.
    ForeignLogWithSameName,
    /// The directory contains another server's logs. None of them has the same file name as the
    /// missing log.
    ForeignLogs,
}

impl fmt::Display for MissingLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        match self.instead {
            LogReplacementKind::Nothing => write!(f, "the newest log {path} is missing"),
            LogReplacementKind::ForeignLogWithSameName => {
                write!(f, "the log {path} was not written by this server")
            }
            LogReplacementKind::ForeignLogs => write!(
                f,
                "the newest log {path} is missing, and the logs in its directory were not \
                 written by this server"
            ),
        }
    }
}

/// Checks whether the newest transaction log is missing, and returns its description if so.
///
/// # Errors
/// Returns an error if a directory cannot be read.
pub fn detect_missing_log(dirs: &DataDirs) -> Result<Option<MissingLog>, IoFailure> {
    let logs = list_log_files(&*dirs.disk, &dirs.log).io_context("list", &dirs.log)?;
    if let Some(replaced) = detect_replaced_log(dirs, &logs)? {
        return Ok(Some(replaced));
    }
    let newest = logs.last().map(|&(_, zxid)| zxid);
    let mut missing: Option<MissingLog> = None;
    for dir in dirs.distinct_dirs() {
        // In a copy, the logs may be older than the marker. A copy without any logs is incomplete.
        let name = match newest {
            Some(_) => read_marker_and_first_zxid(dirs, dir)?.map(|(recorded, _)| recorded.log),
            None => SyncMarker::read_log_name(&*dirs.disk, dir)
                .io_context("read the sync marker in", dir)?,
        };
        let name = name.unwrap_or_default();
        let Some(first) = parse_log_name(name.as_ref()) else {
            continue;
        };
        if newest < Some(first) {
            let mut notes = missing
                .take()
                .map_or_else(Vec::new, |missing| missing.markers);
            notes.push(dir.join(SYNC_MARKER_FILE_NAME));
            missing = Some(MissingLog {
                path: dirs.log.join(name),
                first,
                markers: notes,
                instead: LogReplacementKind::Nothing,
            });
        }
    }
    Ok(missing)
}

/// Deletes the `oxkeeper.synced` files that refer to a missing log, so that the log is no longer
/// reported as missing. Call this once the loss has been accepted or recorded elsewhere.
///
/// # Errors
/// Returns an error if a directory cannot be read or modified.
pub fn forget_missing_log(dirs: &DataDirs) -> Result<(), IoFailure> {
    match detect_missing_log(dirs)? {
        Some(_) => FileOperation::sync_marker_update_steps(dirs, None)
            .try_for_each(|step| step.execute_durably(&*dirs.disk)),
        None => Ok(()),
    }
}

/// Checks whether another server's logs have replaced this server's, and if so returns a
/// description of the newest missing log.
fn detect_replaced_log(
    dirs: &DataDirs,
    logs: &[(PathBuf, Zxid)],
) -> Result<Option<MissingLog>, IoFailure> {
    if logs.is_empty() || !dirs.are_separate() {
        return Ok(None);
    }
    let Some((own, first)) = read_marker_and_first_zxid(dirs, &dirs.snap)? else {
        return Ok(None);
    };
    let there = read_marker_and_first_zxid(dirs, &dirs.log)?;
    if there
        .as_ref()
        .is_some_and(|(there, _)| there.has_same_log_as(&own))
    {
        return Ok(None);
    }
    let path = dirs.log.join(&own.log);
    let instead = if logs.iter().any(|&(_, zxid)| zxid == first) {
        match read_first_record_checksum(&*dirs.disk, &path)? {
            Some(checksum) if checksum != i64::from(own.first_checksum) => {
                LogReplacementKind::ForeignLogWithSameName
            }
            _ => return Ok(None),
        }
    } else if there.is_none() {
        // Without a marker in the log directory, Apache ZooKeeper may have written these logs here.
        return Ok(None);
    } else {
        LogReplacementKind::ForeignLogs
    };
    Ok(Some(MissingLog {
        path,
        first,
        markers: vec![dirs.snap.join(SYNC_MARKER_FILE_NAME)],
        instead,
    }))
}

/// Reads the `oxkeeper.synced` file in `dir`, which records how much of a log was fsynced. Returns
/// its content and the first zxid of that log.
fn read_marker_and_first_zxid(
    dirs: &DataDirs,
    dir: &Path,
) -> Result<Option<(SyncMarker, Zxid)>, IoFailure> {
    let recorded = SyncMarker::read(&*dirs.disk, dir);
    let recorded = recorded.io_context("read the sync marker in", dir)?;
    Ok(recorded.and_then(|recorded| {
        let first = parse_log_name(recorded.log.as_ref())?;
        Some((recorded, first))
    }))
}

/// Returns the checksum of a log's first record. Returns `None` if that record is invalid, because
/// corruption does not imply that the log belongs to another server.
fn read_first_record_checksum(disk: &dyn Disk, path: &Path) -> Result<Option<i64>, IoFailure> {
    let longest = Decoder::DEFAULT_MAX_LENGTH;
    let Ok(mut reader) = LogReader::open(disk, path.to_path_buf(), longest)? else {
        return Ok(None);
    };
    let first = reader.next()?;
    Ok(reader.first_checksum.filter(|_| first.is_ok()))
}

/// The starting zxids of the oldest and newest logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSpan {
    pub oldest: Zxid,
    pub newest: Zxid,
}

impl LogSpan {
    /// Returns the starting zxids of the oldest and newest logs, or `None` if there are no logs.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be listed.
    pub fn from_dirs(dirs: &DataDirs) -> Result<Option<Self>, IoFailure> {
        let logs = list_log_files(&*dirs.disk, &dirs.log).io_context("list", &dirs.log)?;
        let (oldest, newest) = (logs.first(), logs.last());
        Ok(oldest
            .zip(newest)
            .map(|(&(_, oldest), &(_, newest))| Self { oldest, newest }))
    }

    /// Returns whether the logs start at the very first transaction, and thus need no snapshot.
    pub fn starts_at_first_txn(&self) -> bool {
        // A standalone server starts in epoch 0, and an ensemble's first leader in epoch 1.
        [Zxid::new(0, 1), Zxid::new(1, 1)].contains(&self.oldest)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::testing::{build_payload, encode_log};
    use crate::{LogConfig, ReplayOptions, TxnLog, replay_logs};

    /// Creates data directories with `log_count` single-record logs, starting at zxid 1.
    fn dirs_with_logs(root: &Path, snapshot_dir_name: &str, log_count: i64) -> DataDirs {
        let dirs = DataDirs::open(&root.join(snapshot_dir_name), &root.join("logs"), true).unwrap();
        for zxid in 1..=log_count {
            let mut log = TxnLog::create(&dirs, LogConfig::default());
            log.append_record(Zxid(zxid), &build_payload(zxid, 150))
                .unwrap();
            log.close().unwrap();
        }
        dirs
    }

    #[test]
    fn only_the_newest_log_is_reported_missing() {
        for snapshots in ["logs", "snapshots"] {
            let root = tempfile::tempdir().unwrap();
            let dirs = dirs_with_logs(root.path(), snapshots, 3);
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
            fs::remove_file(dirs.log.join("log.1")).unwrap();
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
            fs::remove_file(dirs.log.join("log.3")).unwrap();
            let missing = detect_missing_log(&dirs).unwrap().unwrap();
            assert_eq!(
                (missing.first, missing.path),
                (Zxid(3), dirs.log.join("log.3"))
            );
            // Without the markers, the loss is not detected.
            for note in missing.markers {
                fs::remove_file(note).unwrap();
            }
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
        }
    }

    #[test]
    fn lost_log_directory_is_detected() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs_with_logs(root.path(), "snapshots", 2);
        fs::write(dirs.snap.join("snapshot.1"), "").unwrap();
        fs::remove_dir_all(&dirs.log).unwrap();
        fs::create_dir(&dirs.log).unwrap();
        assert_eq!(detect_missing_log(&dirs).unwrap().unwrap().first, Zxid(2));
    }

    #[test]
    fn copied_snapshot_directory_reports_missing_logs_only_if_there_are_none() {
        let root = tempfile::tempdir().unwrap();
        let original = dirs_with_logs(root.path(), "snapshots", 2);
        let copy = dirs_with_logs(&root.path().join("copy"), "snapshots", 0);
        fs::copy(
            original.snap.join(SYNC_MARKER_FILE_NAME),
            copy.snap.join(SYNC_MARKER_FILE_NAME),
        )
        .unwrap();
        // A copy made within one tick of the file system clock has the same salt as the original.
        let mut note = fs::read(copy.snap.join(SYNC_MARKER_FILE_NAME)).unwrap();
        note.splice(note.len() - 9.., *b"5ea15ea1\n");
        fs::write(copy.snap.join(SYNC_MARKER_FILE_NAME), note).unwrap();
        let missing = detect_missing_log(&copy)
            .unwrap()
            .expect("no log was copied");
        assert_eq!(
            (missing.first, missing.markers),
            (Zxid(2), vec![copy.snap.join(SYNC_MARKER_FILE_NAME)])
        );
        fs::copy(original.log.join("log.1"), copy.log.join("log.1")).unwrap();
        assert_eq!(detect_missing_log(&copy).unwrap(), None);
    }

    /// Simulates mounting another server's log volume in place of this server's.
    fn dirs_with_foreign_logs(
        own_zxids: &[i64],
        foreign_zxids: &[i64],
    ) -> (tempfile::TempDir, DataDirs) {
        let root = tempfile::tempdir().unwrap();
        let dirs = |of: &str| {
            let data = root.path().join(of);
            DataDirs::open(&data, &data.join("logs"), true).unwrap()
        };
        let (ours, theirs) = (dirs("ours"), dirs("theirs"));
        for (dirs, logs, length) in [(&ours, own_zxids, 150), (&theirs, foreign_zxids, 151)] {
            for &zxid in logs {
                let mut log = TxnLog::create(dirs, LogConfig::default());
                log.append_record(Zxid(zxid), &build_payload(zxid, length))
                    .unwrap();
                log.close().unwrap();
            }
        }
        fs::remove_dir_all(&ours.log).unwrap();
        fs::rename(&theirs.log, &ours.log).unwrap();
        (root, ours)
    }

    #[test]
    fn logs_of_another_server_are_detected() {
        for (own, other, instead) in [
            (
                &[1][..],
                &[1][..],
                LogReplacementKind::ForeignLogWithSameName,
            ),
            (&[1], &[1, 2], LogReplacementKind::ForeignLogWithSameName),
            (
                &[1, 5],
                &[1, 5, 9],
                LogReplacementKind::ForeignLogWithSameName,
            ),
            (&[1, 5], &[1, 9], LogReplacementKind::ForeignLogs),
            (&[1, 5], &[1, 3], LogReplacementKind::ForeignLogs),
        ] {
            let (_root, dirs) = dirs_with_foreign_logs(own, other);
            let missing = detect_missing_log(&dirs)
                .unwrap()
                .expect("the logs are missing");
            let last = *own.last().unwrap();
            assert_eq!((missing.first, missing.instead), (Zxid(last), instead));
            assert!(missing.to_string().contains(&format!("log.{last}")));
            // The operator accepts the logs that are present.
            for note in missing.markers {
                fs::remove_file(note).unwrap();
            }
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
        }
    }

    #[test]
    fn logs_of_another_apache_server_are_detected_without_a_marker() {
        let (_root, dirs) = dirs_with_foreign_logs(&[1], &[1, 2]);
        fs::remove_file(dirs.log.join(SYNC_MARKER_FILE_NAME)).unwrap();
        let missing = detect_missing_log(&dirs).unwrap().unwrap();
        assert_eq!(missing.instead, LogReplacementKind::ForeignLogWithSameName);
    }

    #[test]
    fn corrupt_log_is_not_reported_as_foreign() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs_with_logs(root.path(), "snapshots", 1);
        fs::remove_file(dirs.log.join(SYNC_MARKER_FILE_NAME)).unwrap();
        let path = dirs.log.join("log.1");
        let bytes = fs::read(&path).unwrap();
        for at in [20, 60] {
            let mut bytes = bytes.clone();
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
        }
    }

    /// Running Apache ZooKeeper on the same directories must not cause a log to be reported as
    /// missing, although Apache creates and purges logs without updating the `oxkeeper.synced`
    /// files.
    #[test]
    fn logs_purged_by_apache_are_not_reported_missing() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs_with_logs(root.path(), "snapshots", 2);
        let path = |zxid: i64| dirs.log.join(format!("log.{zxid}"));
        for zxid in 3..=6 {
            let (bytes, _) = encode_log(&[build_payload(zxid, 150)]);
            fs::write(path(zxid), bytes).unwrap();
            fs::remove_file(path(zxid - 1)).unwrap();
            assert_eq!(detect_missing_log(&dirs).unwrap(), None);
            if zxid % 2 == 1 {
                // Oxkeeper starts and writes nothing.
                let after = Zxid(zxid - 1);
                replay_logs(&dirs, after, &ReplayOptions::default(), &mut |_, _, _| {
                    Ok(())
                })
                .unwrap();
                assert_eq!(detect_missing_log(&dirs).unwrap(), None);
            }
        }
    }

    #[test]
    fn only_logs_starting_at_the_first_transaction_need_no_snapshot() {
        let (server, ensemble) = (1, 1 << 32 | 1);
        for (oldest, is_whole) in [(server, true), (ensemble, true), (2, false)] {
            let root = tempfile::tempdir().unwrap();
            let dirs = dirs_with_logs(root.path(), "snapshots", 0);
            assert_eq!(LogSpan::from_dirs(&dirs).unwrap(), None);
            let newest = ensemble + 9;
            for zxid in [oldest, newest] {
                fs::write(dirs.log.join(crate::log_name(Zxid(zxid))), "").unwrap();
            }
            let span = LogSpan::from_dirs(&dirs).unwrap().unwrap();
            assert_eq!((span.oldest, span.newest), (Zxid(oldest), Zxid(newest)));
            assert_eq!(span.starts_at_first_txn(), is_whole);
        }
    }

    #[test]
    fn snapshot_does_not_substitute_for_a_missing_log() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs_with_logs(root.path(), "logs", 2);
        fs::remove_file(dirs.log.join("log.2")).unwrap();
        fs::write(dirs.snap.join("snapshot.2"), "").unwrap();
        assert_eq!(detect_missing_log(&dirs).unwrap().unwrap().first, Zxid(2));
    }

    #[test]
    fn installing_a_leader_snapshot_clears_the_missing_log() {
        let root = tempfile::tempdir().unwrap();
        let dirs = dirs_with_logs(root.path(), "snapshots", 2);
        fs::remove_file(dirs.log.join("log.2")).unwrap();
        for step in FileOperation::sync_marker_update_steps(&dirs, None) {
            step.execute_durably(&*dirs.disk).unwrap();
        }
        assert_eq!(detect_missing_log(&dirs).unwrap(), None);
    }
}
