//! The files that a restart needs, and their comparison with the directories.
//!
//! Invariant: modification times are not used, because writes through a mapping may not update them.

use std::cmp::Ordering;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ox_proto::Zxid;

use super::fault::{FaultKind, FileFault};
use crate::disk::{Disk, DiskFile, FileReader, OpenMode, read_file};
use crate::error::{IoContext, IoFailure};
use crate::format::{
    ENTRY_OVERHEAD, LENGTH_OFFSET, LOG_MAGIC, PREFIX_LENGTH, SnapshotCompression, list_log_files,
    read_i32_at, snapshot_name,
};
use crate::meta::{METADATA_FILE_NAME, is_corrupt_metadata};
use crate::{DataDirs, EpochFiles, EpochKind, SnapshotFile, list_snapshot_files};

/// The most bytes of a log that are in memory during a check.
const READ_BUFFER_BYTES: u64 = 64 << 10;

type SharedFile = Arc<Mutex<Box<dyn DiskFile>>>;

#[derive(Clone, Debug, Default)]
pub(super) struct NeededFiles {
    snapshot: Option<NeededSnapshot>,
    /// The logs that a replay from the snapshot opens, oldest first.
    pub(super) logs: Vec<NeededLog>,
    /// The epoch files, each with a lower bound on its value.
    pub(super) epochs: Vec<(EpochKind, u32)>,
    pub(super) my_id: Option<PathBuf>,
    /// `oxkeeper.meta`, unless it was corrupt at the start. It may be missing.
    metadata: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(super) struct NeededSnapshot {
    pub(super) file: SnapshotFile,
    pub(super) length: u64,
}

#[derive(Clone, Debug)]
pub(super) struct NeededLog {
    path: PathBuf,
    first: Zxid,
    /// An upper bound on the zxids in the log.
    last: Zxid,
    /// The end of the records while the log is open, and then the length of the file.
    length: u64,
    state: LogState,
    /// The record that was last at the previous check, and the one that is last now. Writes continue
    /// after a truncation, so only the first of them may reveal it. A closed log is read once.
    records: Option<[LoggedRecord; 2]>,
    is_damaged: bool,
}

#[derive(Clone, Debug)]
enum LogState {
    Open(Option<SharedFile>),
    Closed,
}

/// The position and checksum of a record in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoggedRecord {
    pub(crate) zxid: Zxid,
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) checksum: u32,
}

impl NeededFiles {
    pub(super) fn scan(
        dirs: &DataDirs,
        snapshot: Zxid,
        last: Zxid,
        my_id: Option<PathBuf>,
    ) -> Self {
        let exists = |path: &Path| dirs.disk.length(path).is_ok();
        let mut files = Self::default();
        if my_id.is_some() {
            let kinds = [EpochKind::Accepted, EpochKind::Current].into_iter();
            let stored = kinds.filter(|kind| exists(&dirs.snap.join(kind.file_name())));
            files.epochs = stored.map(|kind| (kind, 0)).collect();
        }
        files.my_id = my_id;
        let metadata = dirs.snap.join(METADATA_FILE_NAME);
        files.metadata = (!is_corrupt_metadata(&*dirs.disk, &metadata)).then_some(metadata);
        if let Err(error) = files.scan_history(dirs, snapshot, last) {
            tracing::warn!("the files alarm covers only the files that are written next: {error}");
        }
        files
    }

    fn scan_history(&mut self, dirs: &DataDirs, up_to: Zxid, last: Zxid) -> Result<(), IoFailure> {
        let length = |path: &Path| dirs.disk.length(path).io_context("read", path);
        let mut snapshots = list_snapshot_files(dirs)?.into_iter();
        if let Some(file) = snapshots.find(|file| file.zxid <= up_to) {
            let length = length(&file.path)?;
            self.snapshot = Some(NeededSnapshot { file, length });
        }
        let logs = list_log_files(&*dirs.disk, &dirs.log).io_context("list", &dirs.log)?;
        let earlier = logs.partition_point(|&(_, first)| first <= self.snapshot_zxid());
        for (index, (path, first)) in logs.iter().enumerate().skip(earlier.saturating_sub(1)) {
            self.logs.push(NeededLog {
                path: path.clone(),
                first: *first,
                last: logs
                    .get(index + 1)
                    .map_or(last, |(_, next)| Zxid(next.0 - 1)),
                length: length(path)?,
                state: LogState::Closed,
                records: None,
                is_damaged: false,
            });
        }
        Ok(())
    }

    fn snapshot_zxid(&self) -> Zxid {
        let snapshot = self.snapshot.as_ref();
        snapshot.map_or(Zxid::ZERO, |snapshot| snapshot.file.zxid)
    }

    pub(super) fn add_snapshot(&mut self, snapshot: NeededSnapshot) {
        if snapshot.file.zxid >= self.snapshot_zxid() {
            self.snapshot = Some(snapshot);
            self.forget_unneeded_logs();
        }
    }

    pub(super) fn add_log(&mut self, log: NeededLog) {
        // A log without records is replaced.
        self.logs.retain(|known| known.first != log.first);
        self.logs.push(log);
        self.forget_unneeded_logs();
    }

    fn forget_unneeded_logs(&mut self) {
        let snapshot = self.snapshot_zxid();
        let earlier = self.logs.partition_point(|log| log.first <= snapshot);
        self.logs.drain(..earlier.saturating_sub(1));
    }

    /// Keeps what [`Self::find_fault`] has learned about the logs in `checked`, an earlier copy.
    pub(super) fn adopt_results(&mut self, checked: &Self) {
        for log in &mut self.logs {
            let index = checked
                .logs
                .binary_search_by_key(&log.first, |log| log.first);
            let Ok(checked) = index.map(|index| &checked.logs[index]) else {
                continue;
            };
            // The log has replaced an empty one of the same name.
            if matches!(
                (&checked.state, &log.state),
                (LogState::Closed, LogState::Open(_))
            ) {
                continue;
            }
            log.is_damaged |= checked.is_damaged;
            let records = checked.records.zip(log.records);
            log.records = records.map(|([verified, _], [_, last])| [verified, last]);
        }
    }

    /// Checks every file, and returns the first fault.
    pub(super) fn find_fault(&mut self, dirs: &DataDirs) -> Option<FileFault> {
        let disk = &*dirs.disk;
        let mut faults = Vec::new();
        if let Some(snapshot) = &self.snapshot
            && let Err(kind) = snapshot.check(disk)
        {
            faults.push(kind.at(&snapshot.file.path));
        }
        let (snapshot, count) = (self.snapshot_zxid(), self.logs.len());
        for (index, log) in self.logs.iter_mut().enumerate() {
            match log.check(disk) {
                Ok(()) => {}
                // The sync marker names the newest log, so a restart needs even a redundant one.
                Err(FaultKind::Missing) if log.last <= snapshot && index + 1 < count => {
                    faults.extend(check_preceding_log(dirs, snapshot).err());
                }
                Err(kind) => faults.push(kind.at(&log.path)),
            }
        }
        if self.logs.is_empty() && !disk.is_dir(&dirs.log) {
            faults.push(FaultKind::Missing.at(&dirs.log));
        }
        for &(kind, epoch) in &self.epochs {
            let path = dirs.snap.join(kind.file_name());
            let checked = check_epoch_file(dirs, &path, kind, epoch);
            faults.extend(checked.err().map(|fault| fault.at(&path)));
        }
        if let Some(path) = &self.my_id
            && let Err(error) = disk.length(path)
        {
            faults.push(FaultKind::from(error).at(path));
        }
        if let Some(path) = &self.metadata
            && is_corrupt_metadata(disk, path)
        {
            faults.push(FaultKind::Damaged.at(path));
        }
        faults
            .into_iter()
            .min_by_key(|fault| fault.kind == FaultKind::Unknown)
    }
}

impl NeededSnapshot {
    fn check(&self, disk: &dyn Disk) -> Result<(), FaultKind> {
        // A restart also loads a snapshot that a cron job has compressed.
        let is_compressed = || {
            let name = snapshot_name(self.file.zxid, SnapshotCompression::Gz);
            let length = disk.length(&self.file.path.with_file_name(name));
            length.is_ok_and(|length| length > 0)
        };
        match disk.length(&self.file.path).map_err(FaultKind::from) {
            Err(FaultKind::Missing) if is_compressed() => Ok(()),
            length => compare_length(length?, self.length),
        }
    }
}

impl NeededLog {
    pub(super) fn open(
        path: &Path,
        first: Zxid,
        record: LoggedRecord,
        handle: Option<Box<dyn DiskFile>>,
    ) -> Self {
        Self {
            path: path.to_path_buf(),
            first,
            last: record.zxid,
            length: record.end,
            state: LogState::Open(handle.map(|file| Arc::new(Mutex::new(file)))),
            records: Some([record; 2]),
            is_damaged: false,
        }
    }

    pub(super) fn append(&mut self, record: LoggedRecord) {
        (self.last, self.length) = (record.zxid, record.end);
        if let Some([_, last]) = &mut self.records {
            *last = record;
        }
    }

    /// Marks the log as closed, and returns its handle.
    pub(super) fn close(&mut self) -> Option<SharedFile> {
        match std::mem::replace(&mut self.state, LogState::Closed) {
            LogState::Open(handle) => handle,
            LogState::Closed => None,
        }
    }

    fn check(&mut self, disk: &dyn Disk) -> Result<(), FaultKind> {
        let checked = self.compare_with_file(disk);
        self.is_damaged |= checked == Err(FaultKind::Damaged);
        match checked {
            Ok(()) | Err(FaultKind::Unknown) if self.is_damaged => Err(FaultKind::Damaged),
            checked => checked,
        }
    }

    fn compare_with_file(&mut self, disk: &dyn Disk) -> Result<(), FaultKind> {
        if let LogState::Closed = self.state {
            compare_length(disk.length(&self.path)?, self.length)?;
        }
        let Some([previous, last]) = self.records else {
            return Ok(());
        };
        let file = disk.open(&self.path, OpenMode::Read)?;
        if let LogState::Open(Some(handle)) = &self.state {
            // Both are read now, because overlayfs and NFS do not keep the numbers constant.
            let own = handle.lock().expect("the lock is not poisoned").inode();
            if file.inode()? != own? {
                return Err(FaultKind::Replaced);
            }
        }
        if file.length()? < self.length {
            return Err(FaultKind::Damaged);
        }
        let mut reader = FileReader::new(file);
        let is_intact = last.reads_back(&mut reader)?
            && (previous == last
                || previous.reads_back(&mut reader)?
                    && is_free_of_holes(&mut reader, previous.end, last.end)?);
        if !is_intact {
            return Err(FaultKind::Damaged);
        }
        self.records = matches!(self.state, LogState::Open(_)).then_some([last; 2]);
        Ok(())
    }
}

impl LoggedRecord {
    fn reads_back(self, reader: &mut FileReader) -> io::Result<bool> {
        let mut remaining = self.end - self.start - ENTRY_OVERHEAD as u64;
        let capacity = usize::try_from(remaining.min(READ_BUFFER_BYTES)).expect("at most 64 KiB");
        let mut buffer = Vec::with_capacity(capacity);
        let mut checksum = simd_adler32::Adler32::new();
        reader.seek(SeekFrom::Start(self.start + PREFIX_LENGTH as u64))?;
        while remaining > 0 {
            buffer.clear();
            let mut chunk = reader.take(remaining.min(READ_BUFFER_BYTES));
            if chunk.read_to_end(&mut buffer)? == 0 {
                return Ok(false);
            }
            checksum.write(&buffer);
            remaining -= buffer.len() as u64;
        }
        Ok(checksum.finish() == self.checksum)
    }
}

/// Follows the length fields of the first records from the offset `start` on. An old copy that has
/// overwritten the log leaves zeros where it ends, which may be after the previous check's record.
fn is_free_of_holes(reader: &mut FileReader, start: u64, end: u64) -> io::Result<bool> {
    let limit = (end - start).min(READ_BUFFER_BYTES);
    let mut bytes = Vec::with_capacity(usize::try_from(limit).expect("at most 64 KiB"));
    reader.seek(SeekFrom::Start(start))?;
    reader.take(limit).read_to_end(&mut bytes)?;
    let mut rest = bytes.as_slice();
    while rest.len() >= PREFIX_LENGTH {
        let Ok(length @ 1..) = usize::try_from(read_i32_at(rest, LENGTH_OFFSET)) else {
            return Ok(false);
        };
        rest = rest.get(length + ENTRY_OVERHEAD..).unwrap_or_default();
    }
    Ok(true)
}

fn compare_length(found: u64, written: u64) -> Result<(), FaultKind> {
    match found.cmp(&written) {
        Ordering::Less => Err(FaultKind::Damaged),
        Ordering::Equal => Ok(()),
        Ordering::Greater => Err(FaultKind::Replaced),
    }
}

/// Checks the log that a replay opens first if the one that ends at the snapshot has been deleted.
/// None of its records is needed, but a replay rejects it if it has no header.
fn check_preceding_log(dirs: &DataDirs, snapshot: Zxid) -> Result<(), FileFault> {
    let logs = list_log_files(&*dirs.disk, &dirs.log);
    let logs = logs.map_err(|error| FaultKind::from(error).at(&dirs.log))?;
    let Some((path, _)) = logs.iter().rfind(|(_, first)| *first <= snapshot) else {
        return Ok(());
    };
    let magic = LOG_MAGIC.to_be_bytes();
    match read_file(&*dirs.disk, path, magic.len() as u64).map_err(FaultKind::from) {
        Ok(found) if found != magic => Err(FaultKind::Damaged.at(path)),
        Ok(_) | Err(FaultKind::Missing) => Ok(()),
        Err(kind) => Err(kind.at(path)),
    }
}

fn check_epoch_file(
    dirs: &DataDirs,
    path: &Path,
    kind: EpochKind,
    stored: u32,
) -> Result<(), FaultKind> {
    dirs.disk.length(path)?;
    let found = EpochFiles::open(dirs).read_unvalidated(kind);
    if found.map_err(|failure| failure.source)? < stored {
        return Err(FaultKind::Replaced);
    }
    Ok(())
}
