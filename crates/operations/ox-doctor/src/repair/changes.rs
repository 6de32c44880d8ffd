//! Replaces and removes files, after quarantining them.
//!
//! Invariant: every old file is durably quarantined before the first change. A new file is owned by
//! the owner of its directory, even if root creates it.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use ox_command::file_type::PathError;
use ox_proto::{DataDirMetadata, TxnRecord, Zxid};
use ox_store::describe_data_state;
use ox_toolkit::logs::{CorruptRegion, LogFilesCursor, LogItem};
use ox_txnlog::quarantine::{QuarantineEntry, QuarantineReason, retain_superseded_entries};
use ox_txnlog::{
    DataDirs, Disk, DiskFile, IoContext, IoFailure, OpenMode, RealDisk, meta, push_entry,
};

use crate::history::ZxidRange;

/// The file changes that a repair makes. They are applied in the order in which the fields are
/// declared.
#[derive(Debug, Default)]
pub(super) struct FileChanges {
    /// The new recovery state, with the zxid of the last clean shutdown.
    pub(super) metadata: Option<(DataDirMetadata, Option<Zxid>)>,
    pub(super) writes: Vec<FileWrite>,
    /// The files to move to quarantine. A file that is also listed in `writes` is replaced rather
    /// than removed.
    pub(super) removals: BTreeSet<PathBuf>,
}

#[derive(Debug)]
pub(super) struct FileWrite {
    pub(super) path: PathBuf,
    pub(super) content: FileContent,
    /// A description of the file's contents, shown to the operator in the list of planned changes.
    pub(super) what: String,
}

#[derive(Debug)]
pub(super) enum FileContent {
    Bytes(Vec<u8>),
    /// A new log with a range of records copied from another log.
    Records {
        of: PathBuf,
        run: ZxidRange,
    },
}

impl fmt::Display for FileChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((metadata, _)) = self.metadata {
            writeln!(
                f,
                "record in {} that {}",
                meta::METADATA_FILE_NAME,
                describe_data_state(metadata.state)
            )?;
        }
        for write in &self.writes {
            writeln!(f, "write {}: {}", write.path.display(), write.what)?;
        }
        for path in self.removed_paths() {
            writeln!(f, "quarantine {}", path.display())?;
        }
        Ok(())
    }
}

impl FileChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.metadata.is_none() && self.writes.is_empty() && self.removals.is_empty()
    }

    fn removed_paths(&self) -> impl Iterator<Item = &PathBuf> {
        let is_written = |path: &&PathBuf| self.writes.iter().any(|write| write.path == **path);
        self.removals.iter().filter(move |path| !is_written(path))
    }

    /// Applies all changes and returns the quarantine directories that hold the original files.
    pub(super) fn apply_all(&self, dirs: &DataDirs) -> Result<Vec<String>, IoFailure> {
        let backups = self.quarantine_old_files(dirs)?;
        if let Some((metadata, stopped_at)) = self.metadata {
            meta::write(dirs, metadata, stopped_at)?;
        }
        for step in 0..self.step_count() {
            self.apply_step(step)?;
        }
        Ok(backups)
    }

    pub(super) fn step_count(&self) -> usize {
        self.writes.len() + self.removed_paths().count()
    }

    /// Quarantines every file that is about to be replaced or removed.
    fn quarantine_old_files(&self, dirs: &DataDirs) -> Result<Vec<String>, IoFailure> {
        let written = self.writes.iter().map(|write| &write.path);
        let old = BTreeSet::from_iter(written.chain(&self.removals).filter(|path| path.exists()));
        if old.is_empty() {
            return Ok(Vec::new());
        }
        retain_superseded_entries(dirs)?;
        let entry = QuarantineEntry::with_next_number(dirs, QuarantineReason::Doctor)?;
        entry.create_directories()?;
        for path in old {
            let dir = if path.parent() == Some(&dirs.snap) {
                &entry.dirs.snap
            } else {
                &entry.dirs.log
            };
            link_or_copy(path, &dir.join(path.file_name().unwrap_or_default()))?;
        }
        let synced = entry.dirs.distinct_dirs().map(|dir| {
            RealDisk.sync_dir(dir).io_context("sync", dir)?;
            Ok(dir.parent().unwrap_or(dir).display().to_string())
        });
        synced.collect()
    }

    /// Applies the change with the given index and syncs it to disk.
    pub(super) fn apply_step(&self, step: usize) -> Result<(), IoFailure> {
        if let Some(write) = self.writes.get(step) {
            return write.write_file();
        }
        let Some(path) = self.removed_paths().nth(step - self.writes.len()) else {
            return Ok(());
        };
        match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed.io_context("delete", path)?,
        }
        sync_parent(path)
    }
}

/// Preserves a file under another name, by hard link if possible. Linking is safe because files are
/// only replaced, never modified in place.
fn link_or_copy(path: &Path, destination: &Path) -> Result<(), IoFailure> {
    if fs::hard_link(path, destination).is_ok() {
        return Ok(());
    }
    fs::copy(path, destination).io_context("copy", path)?;
    copy_owner(destination, path);
    let file = RealDisk
        .open(destination, OpenMode::Write)
        .io_context("open", destination)?;
    file.sync_all().io_context("sync", destination)
}

/// Gives `path` the same owner as `reference_path`, if permitted.
pub(super) fn copy_owner(path: &Path, reference_path: &Path) {
    if let Ok(reference_path) = fs::metadata(reference_path) {
        // This succeeds only for root, and is only needed for root.
        let _ = chown(path, Some(reference_path.uid()), Some(reference_path.gid()));
    }
}

fn sync_parent(path: &Path) -> Result<(), IoFailure> {
    let directory = path.parent().unwrap_or(Path::new("."));
    RealDisk.sync_dir(directory).io_context("sync", directory)
}

impl FileWrite {
    fn write_file(&self) -> Result<(), IoFailure> {
        let directory = self.path.parent().unwrap_or(Path::new("."));
        // The server removes leftover files with this name at startup.
        let temporary = directory.join("tmp.log.doctor");
        let like = match &self.content {
            FileContent::Records { of, .. } => of.as_path(),
            FileContent::Bytes(_) => directory,
        };
        let file = if like.is_dir() {
            RealDisk.open(&temporary, OpenMode::Replace)
        } else {
            RealDisk.create_with_permissions_of(&temporary, like)
        };
        let mut new = FileWriter {
            file: file.io_context("create", &temporary)?,
            path: &temporary,
            buffer: Vec::new(),
            length: 0,
        };
        match &self.content {
            FileContent::Bytes(bytes) => {
                copy_owner(&temporary, directory);
                new.push(bytes)?;
            }
            FileContent::Records { of, run } => new.copy_records(of, *run)?,
        }
        new.flush_and_sync()?;
        fs::rename(&temporary, &self.path).io_context("create", &self.path)?;
        sync_parent(&self.path)
    }
}

/// A buffered writer for a new file.
struct FileWriter<'a> {
    file: Box<dyn DiskFile>,
    path: &'a Path,
    buffer: Vec<u8>,
    length: u64,
}

impl FileWriter<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<(), IoFailure> {
        const BUFFER_SIZE: usize = 256 << 10;
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_SIZE {
            self.flush()
        } else {
            Ok(())
        }
    }

    fn flush(&mut self) -> Result<(), IoFailure> {
        let written = self.file.write_at([&self.buffer, &[]], self.length);
        written.io_context("write", self.path)?;
        self.length += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn flush_and_sync(&mut self) -> Result<(), IoFailure> {
        self.flush()?;
        self.file.sync_all().io_context("sync", self.path)
    }

    /// Copies the log records in the given zxid range without re-encoding them.
    fn copy_records(&mut self, source_log: &Path, range: ZxidRange) -> Result<(), IoFailure> {
        /// The transaction log file header: the magic number "ZKLG", version 2 and database ID 0.
        const LOG_FILE_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
        self.push(LOG_FILE_HEADER)?;
        let mut logs = LogFilesCursor::open(source_log).map_err(|error| match error {
            PathError::Io(failure) => failure,
            error => IoFailure {
                operation: "read",
                path: source_log.to_path_buf(),
                source: io::Error::other(error.to_string()),
            },
        })?;
        let mut entry = Vec::new();
        let mut copied = None;
        let mut is_in = |zxid: Zxid| {
            let is_next = (range.first..=range.last).contains(&zxid) && copied < Some(zxid);
            copied = copied.max(is_next.then_some(zxid));
            is_next
        };
        while let Some(found) = logs.next_item()? {
            entry.clear();
            match &found {
                LogItem::Record { record, .. } if is_in(record.header.zxid) => {
                    push_entry(logs.last_payload(), &mut entry);
                }
                LogItem::Corrupt(corrupt)
                | LogItem::End {
                    torn: Some(corrupt),
                    ..
                } => {
                    if let Some((record, payload)) = salvage_record(corrupt)
                        && is_in(record.header.zxid)
                    {
                        push_entry(payload, &mut entry);
                    }
                }
                _ => {}
            }
            self.push(&entry)?;
        }
        Ok(())
    }
}

/// Returns the record in a corrupt entry if its checksum is valid.
fn salvage_record(corrupt: &CorruptRegion) -> Option<(TxnRecord, &[u8])> {
    let record = corrupt.decode_record().filter(|_| corrupt.payload_intact)?;
    Some((record, corrupt.payload.as_deref()?))
}
