//! Preserves snapshots and transaction logs that are about to be replaced.
//!
//! An entry is the directory `version-2/oxkeeper.quarantine/<number>-<reason>` in `dataDir` and, if
//! it is separate, in `dataLogDir`. It has the layout of a data directory, so the offline tools can
//! read it. Neither Oxkeeper nor Apache ZooKeeper loads data from it.
//!
//! Invariants: a file is durable in its entry before the original is removed. Only
//! [`QuarantineReason::Superseded`] entries are ever deleted; see `superseded.rs`.

mod superseded;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ox_proto::Zxid;

use crate::dirs::{VERSION_DIR_NAME, create_dir_durably};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext, IoFailure};
use crate::format::{
    LOG_DBID, LOG_MAGIC, encode_file_header, list_log_files, log_name, parse_snapshot_name,
    push_entry,
};
use crate::meta;
use crate::reader::LogReader;
use crate::scan::find_data_end;
use crate::step::FileOperation;
use crate::sync_marker;
use crate::{DataDirs, SnapshotFile};

pub(crate) use superseded::delete_contained_entries;
pub use superseded::{delete_expired_entries, preserve_contained_files, retain_superseded_entries};

/// The name of the directory that holds quarantined files.
pub const QUARANTINE_DIR_NAME: &str = "oxkeeper.quarantine";

/// The buffer size for copying, in bytes.
const CHUNK_BYTES: usize = 1 << 20;

/// The reason for quarantining files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuarantineReason {
    /// `--repair-from-peers` replaced the snapshots and logs.
    Repair,
    /// The files were received during a repair that was then interrupted.
    Partial,
    /// The logs cannot be replayed on top of the snapshots.
    Logs,
    /// The files were replaced by a leader's snapshot that may lack some of their transactions.
    Snap,
    /// The records were removed by a log truncation.
    Trunc,
    /// The data was truncated from the end of a log because it looked like a torn write.
    Torn,
    /// A restore replaced the snapshots and logs.
    Restore,
    /// `oxkeeper doctor repair` replaced the files.
    Doctor,
    /// A standalone server was stopped during a files alarm, and saved the tree in its memory.
    Memory,
    /// The files were replaced by a leader's snapshot that includes all of their transactions, or
    /// the records hold no client's write.
    Superseded,
}

impl QuarantineReason {
    const REASON_NAMES: [(Self, &str); 10] = [
        (Self::Repair, "repair"),
        (Self::Partial, "partial"),
        (Self::Logs, "logs"),
        (Self::Snap, "snap"),
        (Self::Trunc, "trunc"),
        (Self::Torn, "torn"),
        (Self::Restore, "restore"),
        (Self::Doctor, "doctor"),
        (Self::Memory, "memory"),
        (Self::Superseded, "superseded"),
    ];
}

/// A set of files that were quarantined together.
#[derive(Clone, Debug)]
pub struct QuarantineEntry {
    pub number: u64,
    pub reason: QuarantineReason,
    /// The directories that hold this entry's quarantined snapshots and logs.
    pub dirs: DataDirs,
    origin: DataDirs,
}

/// Lists the subdirectories of the quarantine directory, oldest first. Each holds a set of files
/// that were quarantined together.
pub fn list_entries(dirs: &DataDirs) -> Result<Vec<QuarantineEntry>, IoFailure> {
    let mut found = Vec::new();
    for dir in dirs.distinct_dirs() {
        for name in list_file_names(dirs.disk(), &dir.join(QUARANTINE_DIR_NAME))? {
            let parsed = name.split_once('-').and_then(|(number, reason)| {
                let (reason, _) = QuarantineReason::REASON_NAMES
                    .into_iter()
                    .find(|it| it.1 == reason)?;
                Some(QuarantineEntry::with_number(
                    dirs,
                    number.parse().ok()?,
                    reason,
                ))
            });
            found.extend(parsed);
        }
    }
    found.sort_by_key(|entry| (entry.number, entry.path()));
    found.dedup_by_key(|entry| entry.path());
    Ok(found)
}

/// Copies the log records after `zxid` into a new quarantine entry, along with the snapshots that
/// may include them. No entry is created if there is nothing to copy. The entry is
/// [`QuarantineReason::Superseded`] if it has only session records and errors.
pub fn preserve_records_after(
    dirs: &DataDirs,
    zxid: Zxid,
    reason: QuarantineReason,
) -> Result<(), IoFailure> {
    let disk = dirs.disk();
    let mut found = list_log_files(disk, &dirs.log).io_context("list", &dirs.log)?;
    let first = found.partition_point(|&(_, first)| first <= zxid);
    let mut is_used = false;
    let newest = found.last().map(|&(_, first)| first);
    let logs = found.split_off(first.saturating_sub(1));
    let reason = if superseded::may_have_writes_after(dirs, &logs, zxid)? {
        reason
    } else {
        QuarantineReason::Superseded
    };
    let entry = QuarantineEntry::with_next_number(dirs, reason)?;
    for (path, first) in logs {
        // The newest log is copied, because it may still have its preallocated size.
        if first > zxid && Some(first) != newest {
            entry.create_directories()?;
            link_or_copy(disk, &path, &entry.dirs.log.join(log_name(first)))?;
            is_used = true;
        } else {
            is_used |= entry.copy_records(path, zxid)?;
        }
    }
    for name in list_file_names(disk, &dirs.snap)? {
        // Include the first snapshot so that a fully truncated history can be loaded from its
        // entry.
        let is_needed = |(at, _)| at > zxid || is_used && zxid == Zxid::ZERO;
        if parse_snapshot_name(name.as_ref()).is_some_and(is_needed) {
            entry.create_directories()?;
            link_or_copy(disk, &dirs.snap.join(&name), &entry.dirs.snap.join(&name))?;
            is_used = true;
        }
    }
    if is_used {
        entry.sync_dirs_and_log_warning(&format!("the history after zxid {zxid}"))
    } else {
        Ok(())
    }
}

/// Hard-links or copies all logs and snapshots into a new quarantine entry, leaving the originals
/// in place.
pub fn preserve_all_files(dirs: &DataDirs, reason: QuarantineReason) -> Result<(), IoFailure> {
    let entry = QuarantineEntry::with_next_number(dirs, reason)?;
    fill_entry(&entry, |from, to| link_or_copy(dirs.disk(), from, to))
}

/// Calls `preserve` with the path of each log and snapshot, and its path in `entry`.
fn fill_entry(
    entry: &QuarantineEntry,
    preserve: impl Fn(&Path, &Path) -> Result<(), IoFailure>,
) -> Result<(), IoFailure> {
    entry.create_directories()?;
    for (from, to) in entry.directory_pairs() {
        for name in list_file_names(entry.dirs.disk(), from)?
            .into_iter()
            .filter(|name| is_log_or_snapshot_name(name))
        {
            preserve(&from.join(&name), &to.join(&name))?;
        }
    }
    entry.sync_dirs_and_log_warning("the replaced history")
}

/// Copies the data of `log` from `offset` on into a log file in a new quarantine entry. This is
/// called before the log is truncated at `offset`.
pub(crate) fn preserve_log_tail(dirs: &DataDirs, log: &Path, offset: u64) -> Result<(), IoFailure> {
    let disk = dirs.disk();
    // Release the preallocated space first, so that the copy fits on a full disk.
    let file = disk.open(log, OpenMode::Read).io_context("open", log)?;
    let length = find_data_end(&*file, offset).io_context("read", log)?;
    let path = log.to_path_buf();
    FileOperation::Truncate { path, length }.execute_durably(disk)?;

    let entry = QuarantineEntry::with_next_number(dirs, QuarantineReason::Torn)?;
    let copy = entry.dirs.log.join(log.file_name().unwrap_or_default());
    let copied = entry
        .create_directories()
        .and_then(|()| copy_log_tail(disk, log, offset, &copy).io_context("quarantine", log));
    if copied.is_err() {
        // The original is still complete, and a partial copy would occupy a full disk.
        let _ = entry.delete();
        return copied;
    }
    entry.sync_dirs_and_log_warning("the torn end of the log")
}

impl QuarantineEntry {
    fn with_number(dirs: &DataDirs, number: u64, reason: QuarantineReason) -> Self {
        let name = QuarantineReason::REASON_NAMES
            .into_iter()
            .find(|it| it.0 == reason);
        let name = format!("{number}-{}", name.expect("every reason is listed").1);
        let inside = |dir: &Path| {
            dir.join(QUARANTINE_DIR_NAME)
                .join(&name)
                .join(VERSION_DIR_NAME)
        };
        let mut own = dirs.clone();
        own.snap = inside(&dirs.snap);
        own.log = if dirs.are_separate() {
            inside(&dirs.log)
        } else {
            own.snap.clone()
        };
        Self {
            number,
            reason,
            dirs: own,
            origin: dirs.clone(),
        }
    }

    /// Returns a handle to a new quarantine subdirectory with the next unused sequence number. No
    /// directories are created.
    pub fn with_next_number(dirs: &DataDirs, reason: QuarantineReason) -> Result<Self, IoFailure> {
        let last = list_entries(dirs)?.last().map_or(0, |entry| entry.number);
        Ok(Self::with_number(dirs, last.saturating_add(1), reason))
    }

    /// Returns the path of this quarantine entry, which can be passed to the offline tools as
    /// `DATADIR`.
    pub fn path(&self) -> PathBuf {
        self.dirs.snap.with_file_name("").components().collect()
    }

    /// Durably creates the directories that will hold the quarantined files.
    pub fn create_directories(&self) -> Result<(), IoFailure> {
        for (origin, dir) in self.directory_pairs() {
            create_dir_durably(self.dirs.disk(), dir)?;
            // After a start as root, the service user must still be able to add and delete entries.
            self.dirs.disk().inherit_permissions(origin, dir);
        }
        Ok(())
    }

    /// Hard-links or copies the snapshots, logs and metadata into this quarantine entry, calls
    /// `commit`, and then removes the originals. This order guarantees that the entry is complete
    /// once `commit` has taken effect.
    pub fn transfer_history(
        &self,
        commit: impl FnOnce() -> Result<(), IoFailure>,
    ) -> Result<(), IoFailure> {
        let disk = self.dirs.disk();
        self.create_directories()?;
        for (from, to) in self.directory_pairs() {
            let is_kept =
                |name: &String| is_history_file_name(name) || name == meta::METADATA_FILE_NAME;
            for name in list_file_names(disk, from)?.into_iter().filter(is_kept) {
                link_or_copy(disk, &from.join(&name), &to.join(&name))?;
            }
        }
        self.sync_dirs_and_log_warning("the history")?;
        commit()?;
        for (dir, _) in self.directory_pairs() {
            for name in list_file_names(disk, dir)?
                .into_iter()
                .filter(|name| is_history_file_name(name))
            {
                let file = dir.join(name);
                disk.remove(&file).io_context("delete", &file)?;
            }
            disk.sync_dir(dir).io_context("sync", dir)?;
        }
        Ok(())
    }

    /// Moves any remaining snapshots, logs and metadata into this quarantine subdirectory. The
    /// subdirectory is created only if a log or snapshot exists.
    pub fn move_history(&self) -> Result<(), IoFailure> {
        let disk = self.dirs.disk();
        for (from, to) in self.directory_pairs() {
            let mut names = list_file_names(disk, from)?;
            names.retain(|name| is_history_file_name(name));
            let (data, others): (Vec<_>, _) = names
                .into_iter()
                .partition(|name| is_log_or_snapshot_name(name));
            self.move_files(from, to, data)?;
            for file in others.iter().map(|name| from.join(name)) {
                disk.remove(&file).io_context("delete", &file)?;
            }
            disk.sync_dir(from).io_context("sync", from)?;
        }
        if disk.is_dir(&self.dirs.snap) {
            self.sync_dirs_and_log_warning("the files of an interrupted repair")
        } else {
            Ok(())
        }
    }

    /// Moves the logs into this quarantine entry. The `foreign_log` file, which shows that the logs
    /// belong to another server, is moved last.
    pub fn move_logs(&self, foreign_log: &Path) -> Result<(), IoFailure> {
        let mut logs = list_file_names(self.dirs.disk(), &self.origin.log)?;
        logs.retain(|name| name.starts_with("log.") || name == sync_marker::SYNC_MARKER_FILE_NAME);
        logs.sort_by_key(|name| {
            (
                foreign_log.ends_with(name),
                name == sync_marker::SYNC_MARKER_FILE_NAME,
            )
        });
        self.move_files(&self.origin.log, &self.dirs.log, logs)?;
        self.sync_dirs_and_log_warning("the logs")
    }

    /// Moves a file from the snapshot directory into this quarantine subdirectory, if the file
    /// exists.
    pub fn move_file(&self, name: &str) -> Result<(), IoFailure> {
        let names = list_file_names(self.dirs.disk(), &self.origin.snap)?.into_iter();
        self.move_files(
            &self.origin.snap,
            &self.dirs.snap,
            names.filter(|it| it == name),
        )
    }

    /// Moves one snapshot into this quarantine entry.
    pub fn move_snapshot(&self, file: &SnapshotFile) -> Result<(), IoFailure> {
        self.create_directories()?;
        self.move_file(&file.path.file_name().unwrap_or_default().to_string_lossy())?;
        self.sync_dirs_and_log_warning(&format!("the snapshot at zxid {}", file.zxid))
    }

    fn delete(&self) -> Result<(), IoFailure> {
        let disk = self.dirs.disk();
        for (_, dir) in self.directory_pairs() {
            for name in list_file_names(disk, dir)? {
                let file = dir.join(name);
                disk.remove(&file).io_context("delete", &file)?;
            }
            for dir in dir.ancestors().take(2).filter(|dir| disk.is_dir(dir)) {
                disk.remove_dir(dir).io_context("delete", dir)?;
            }
        }
        Ok(())
    }

    fn move_files(
        &self,
        from: &Path,
        to: &Path,
        names: impl IntoIterator<Item = String>,
    ) -> Result<(), IoFailure> {
        let disk = self.dirs.disk();
        for name in names {
            self.create_directories()?;
            let file = from.join(&name);
            disk.rename(&file, &to.join(name))
                .io_context("rename", &file)?;
            disk.sync_dir(to).io_context("sync", to)?;
            disk.sync_dir(from).io_context("sync", from)?;
        }
        Ok(())
    }

    /// Copies the records after `zxid` from one log into this quarantine entry. Returns whether any
    /// record was copied.
    fn copy_records(&self, log: PathBuf, zxid: Zxid) -> Result<bool, IoFailure> {
        let (disk, limit) = (self.dirs.disk(), ox_jute::Decoder::DEFAULT_MAX_LENGTH);
        let Ok(mut reader) = LogReader::open(disk, log, limit)? else {
            return Ok(false);
        };
        let mut record = reader.next()?;
        while record.as_ref().is_ok_and(|&it| it <= zxid) {
            record = reader.next()?;
        }
        let Ok(first) = record else {
            return Ok(false);
        };
        self.create_directories()?;
        let path = self.dirs.log.join(log_name(first));
        let file = disk
            .open(&path, OpenMode::Replace)
            .io_context("create", &path)?;
        let (mut bytes, mut offset) = (encode_file_header(LOG_MAGIC, LOG_DBID), 0);
        while record.is_ok() {
            push_entry(&reader.payload, &mut bytes);
            record = reader.next()?;
            if record.is_err() || bytes.len() >= CHUNK_BYTES {
                file.write_at([&bytes, &[]], offset)
                    .io_context("write", &path)?;
                offset += bytes.len() as u64;
                bytes.clear();
            }
        }
        file.sync_all().io_context("sync", &path)?;
        Ok(true)
    }

    /// Returns each of the server's data directories, paired with the corresponding directory in
    /// this quarantine entry.
    fn directory_pairs(&self) -> impl Iterator<Item = (&Path, &Path)> {
        self.origin
            .distinct_dirs()
            .zip([&*self.dirs.snap, &*self.dirs.log])
    }

    fn sync_dirs_and_log_warning(&self, description: &str) -> Result<(), IoFailure> {
        for (_, dir) in self.directory_pairs() {
            self.dirs.disk().sync_dir(dir).io_context("sync", dir)?;
        }
        if self.reason != QuarantineReason::Superseded {
            tracing::warn!("quarantined {description} in {}", self.path().display());
        }
        Ok(())
    }
}

fn is_log_or_snapshot_name(name: &str) -> bool {
    name.starts_with("log.") || name.starts_with("snapshot.")
}

/// Returns whether a file with this name must be quarantined together with the snapshots and logs.
/// The accepted epoch file is excluded, because the server must keep rejecting leaders of older
/// epochs.
fn is_history_file_name(name: &str) -> bool {
    is_log_or_snapshot_name(name)
        || [
            "currentEpoch",
            "currentEpoch.tmp",
            sync_marker::SYNC_MARKER_FILE_NAME,
        ]
        .contains(&name)
}

/// Returns the file name prefix of the most recent legacy quarantine files in `dir`, if there are
/// any. These files were created by Oxkeeper 0.1.
pub fn find_legacy_prefix(disk: &dyn Disk, dir: &Path) -> Result<Option<String>, IoFailure> {
    const LEGACY_QUARANTINE_PREFIX: &str = "oxkeeper.damaged.";
    let number = |name: &String| {
        let (number, rest) = name
            .strip_prefix(LEGACY_QUARANTINE_PREFIX)?
            .split_once('.')?;
        number
            .parse::<u64>()
            .ok()
            .filter(|_| is_log_or_snapshot_name(rest))
    };
    let newest = list_file_names(disk, dir)?.iter().filter_map(number).max();
    Ok(newest.map(|number| format!("{LEGACY_QUARANTINE_PREFIX}{number}.")))
}

/// Returns the file names in a directory, or an empty list if the directory does not exist.
fn list_file_names(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, IoFailure> {
    if !disk.is_dir(dir) {
        return Ok(Vec::new());
    }
    let names = disk.list(dir).io_context("list", dir)?.into_iter();
    Ok(names.filter_map(|name| name.into_string().ok()).collect())
}

fn link_or_copy(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), IoFailure> {
    match disk.hard_link(from, to) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => copy_file(disk, from, to),
        linked => linked,
    }
    .io_context("quarantine", from)
}

fn copy_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let source = disk.open(from, OpenMode::Read)?;
    let target = disk.create_with_permissions_of(to, from)?;
    let length = copy_sparse(&*source, 0, &*target, 0)?;
    target.set_length(length)?;
    target.sync_all()
}

fn copy_log_tail(disk: &dyn Disk, from: &Path, offset: u64, to: &Path) -> io::Result<()> {
    let source = disk.open(from, OpenMode::Read)?;
    let target = disk.create_with_permissions_of(to, from)?;
    let header = encode_file_header(LOG_MAGIC, LOG_DBID);
    target.write_at([&header, &[]], 0)?;
    copy_sparse(&*source, offset, &*target, header.len() as u64)?;
    target.sync_all()
}

/// Copies `source` from the offset `from` to its end into `target` at the offset `to`, and returns
/// the number of bytes read. Chunks of zeros, such as preallocated space, are not written.
fn copy_sparse(
    source: &dyn DiskFile,
    from: u64,
    target: &dyn DiskFile,
    to: u64,
) -> io::Result<u64> {
    let (mut buffer, mut copied) = (vec![0; CHUNK_BYTES], 0);
    loop {
        let count = source.read_at(&mut buffer, from + copied)?;
        if count == 0 {
            return Ok(copied);
        }
        if buffer[..count].iter().any(|&byte| byte != 0) {
            target.write_at([&buffer[..count], &[]], to + copied)?;
        }
        copied += count as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestDir, build_payload, encode_log};
    use crate::{ReplayOptions, replay_logs};

    /// Creates a test directory with records 1 to 9 in three logs, and snapshots at zxids 0 and 8.
    pub(super) fn create_test_history() -> TestDir {
        let test_dir = TestDir::new();
        test_dir.write_snapshot(0, 0);
        test_dir.write_snapshot(8, 8);
        for zxids in [1..=4, 5..=6, 7..=9] {
            let payloads: Vec<_> = zxids.clone().map(|zxid| build_payload(zxid, 150)).collect();
            test_dir.write_log_file(*zxids.start(), &encode_log(&payloads).0);
        }
        test_dir
    }

    fn list_data_files(dirs: &DataDirs) -> Vec<String> {
        let all = dirs
            .distinct_dirs()
            .flat_map(|dir| list_file_names(dirs.disk(), dir).unwrap());
        let mut all: Vec<_> = all.filter(|name| is_log_or_snapshot_name(name)).collect();
        all.sort();
        all
    }

    #[test]
    fn only_truncated_records_are_quarantined() {
        let test_dir = create_test_history();
        preserve_records_after(&test_dir.dirs, Zxid(9), QuarantineReason::Trunc).unwrap();
        assert!(list_entries(&test_dir.dirs).unwrap().is_empty());
        preserve_records_after(&test_dir.dirs, Zxid(5), QuarantineReason::Trunc).unwrap();
        let kept = list_entries(&test_dir.dirs).unwrap().remove(0).dirs;
        assert_eq!(list_data_files(&kept), ["log.6", "log.7", "snapshot.8"]);
        let mut payloads = Vec::new();
        replay_logs(
            &kept,
            Zxid(5),
            &ReplayOptions::default(),
            &mut |bytes, _, _| {
                payloads.push(bytes.to_vec());
                Ok(())
            },
        )
        .unwrap();
        assert_eq!(
            payloads,
            Vec::from_iter((6..=9).map(|zxid| build_payload(zxid, 150)))
        );
    }

    #[test]
    fn truncation_to_zero_quarantines_the_entire_history() {
        let test_dir = create_test_history();
        preserve_records_after(&test_dir.dirs, Zxid::ZERO, QuarantineReason::Trunc).unwrap();
        let kept = list_entries(&test_dir.dirs).unwrap().remove(0).dirs;
        assert_eq!(list_data_files(&kept), list_data_files(&test_dir.dirs));
    }
}
