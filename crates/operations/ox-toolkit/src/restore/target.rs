//! Writes a state as a new data directory that Oxkeeper or Apache ZooKeeper can start from.
//!
//! Invariant: existing data is never replaced, no server is using the directory, and `version-2`
//! appears only when it is complete and durable.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use ox_proto::Zxid;
use ox_txnlog::{
    CallerError, DataDirs, DirError, Disk, IoContext, IoFailure, RESTORE_MARKER_FILE, RealDisk,
    SnapshotCompression, SnapshotError, SnapshotFile, SnapshotWriter, meta, set_mode_if_supported,
    shell_quote,
};

use super::{RebuiltState, build_metadata_files, highest_epoch};
use crate::directory::DataDirListing;
use crate::directory_in_use::running_server_pid;
use crate::logs::VERSION_DIR_NAME;
use crate::new_file::AtomicFileWriter;

/// The file names that may already exist in the target directory. These are the auxiliary files of
/// a `dataDir` and the entries of a newly created volume. A trailing `*` matches any suffix.
const ALLOWED_EXISTING_FILE_NAMES: [&str; 12] = [
    VERSION_DIR_NAME,
    STAGING_DIR,
    "before*",
    "doctor-backup-*",
    "initialize",
    "lost+found",
    "myid",
    "oxkeeper-backup.*",
    "oxkeeper.addresses",
    "oxkeeper.members",
    "oxkeeper.token",
    "zookeeper_server.pid",
];

/// The name of the staging directory. Files left behind by an interrupted restore are deleted by
/// the next restore.
const STAGING_DIR: &str = "oxkeeper-restoring";

/// A validated, empty restore destination.
#[derive(Debug)]
pub struct RestoreTarget {
    dir: PathBuf,
    /// The highest epoch found in the backup or data directory that is being restored.
    epoch: u32,
}

/// The reason a restore cannot write to a directory.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error("{} is not empty, and existing files are never overwritten; choose a new directory", .0.display())]
    NotEmpty(PathBuf),
    #[error(
        "{dir} already contains data, which is never overwritten. Stop the server \
         and move the data away: mv {} {}", shell_quote(&dir.join(VERSION_DIR_NAME)), shell_quote(&dir.join(suggested_name)), dir = dir.display()
    )]
    HasData {
        dir: PathBuf,
        /// An unused name to suggest to the operator for renaming the existing data.
        suggested_name: String,
    },
    #[error(
        "a server (process {process}) is using {}; stop it first, because it would \
         overwrite the restored data with its old state", dir.display()
    )]
    InUse { dir: PathBuf, process: u32 },
    #[error(
        "{} is inside the source directory {}; choose a directory outside it", target.display(), source_dir.display()
    )]
    WithinSource {
        target: PathBuf,
        source_dir: PathBuf,
    },
    #[error(
        "{} is named version-2, which is created inside the destination; use its parent, {}", dir.display(), parent.display()
    )]
    IsVersionDir { dir: PathBuf, parent: PathBuf },
    #[error("the new snapshot cannot be loaded, and was discarded: {0}")]
    Unloadable(CallerError),
    #[error(transparent)]
    Io(#[from] IoFailure),
    #[error(transparent)]
    Dirs(#[from] DirError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

impl RestoreTarget {
    /// Validates `dir` as the destination for a restore from `source`. The directory need not
    /// exist.
    pub fn validate_dir(dir: &Path, source: &DataDirListing) -> Result<Self, TargetError> {
        if let Some(source_dir) = source.enclosing_data_dir(dir).io_context("find", dir)? {
            return Err(TargetError::WithinSource {
                target: dir.to_path_buf(),
                source_dir,
            });
        }
        Ok(Self {
            epoch: highest_epoch(source),
            ..Self::validate_empty_dir(dir)?
        })
    }

    /// Validates `dir` as the destination for data that is not read from local files.
    pub fn validate_empty_dir(dir: &Path) -> Result<Self, TargetError> {
        let resolved = fs::canonicalize(dir).or_else(|_| std::path::absolute(dir));
        if let Ok(dir) = resolved
            && dir.ends_with(VERSION_DIR_NAME)
            && let Some(parent) = dir.parent().map(Path::to_path_buf)
        {
            return Err(TargetError::IsVersionDir { dir, parent });
        }
        if let Some(process) = running_server_pid(dir)? {
            let dir = dir.to_path_buf();
            return Err(TargetError::InUse { dir, process });
        }
        if !contains_only(dir, &ALLOWED_EXISTING_FILE_NAMES).io_context("list", dir)? {
            return Err(TargetError::NotEmpty(dir.to_path_buf()));
        }
        let data = dir.join(VERSION_DIR_NAME);
        if !contains_only(&data, &[]).io_context("list", &data)? {
            let names = (1..).map(|number: u32| match number {
                1 => "before".to_owned(),
                number => format!("before{number}"),
            });
            let mut free = names.filter(|name| !dir.join(name).exists());
            return Err(TargetError::HasData {
                dir: dir.to_path_buf(),
                suggested_name: free.next().unwrap_or_default(),
            });
        }
        Ok(Self {
            dir: dir.to_path_buf(),
            epoch: 0,
        })
    }

    /// Writes the rebuilt state to the target directory atomically and returns the new snapshot
    /// file.
    pub fn write(&self, state: &RebuiltState) -> Result<SnapshotFile, TargetError> {
        self.write_image(
            state.tree.last_zxid(),
            state.tree.digest(),
            |_| Ok(()),
            |file| Ok(state.serialize_snapshot(&mut |bytes| file.write(bytes))?),
        )
    }

    /// Like [`Self::write`], for the tree image that `serialize` writes and `verify` accepts.
    pub(crate) fn write_image(
        &self,
        zxid: Zxid,
        digest: i64,
        verify: impl FnOnce(&SnapshotFile) -> Result<(), CallerError>,
        serialize: impl FnOnce(&mut SnapshotWriter) -> Result<(), TargetError>,
    ) -> Result<SnapshotFile, TargetError> {
        let staging = self.dir.join(STAGING_DIR);
        match fs::remove_dir_all(&staging) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(error).io_context("delete", &staging)?;
            }
            _ => {}
        }
        create_private_dir(&self.dir).io_context("create", &self.dir)?;
        create_private_dir(&staging).io_context("create", &staging)?;
        let dirs = DataDirs::open(&staging, &staging, true)?;
        let mut file = SnapshotWriter::create(&dirs, zxid, SnapshotCompression::None)?;
        serialize(&mut file)?;
        let snapshot = file.finish(zxid, digest, zxid)?;
        if let Err(error) = verify(&snapshot) {
            fs::remove_dir_all(&staging).io_context("delete", &staging)?;
            return Err(TargetError::Unloadable(error));
        }
        let write = |name: &str, text: &str| {
            let mut file = AtomicFileWriter::create(&dirs.snap.join(name))?;
            file.write(text.as_bytes())?;
            file.finish()
        };
        for (name, text) in build_metadata_files(zxid, digest, self.epoch) {
            write(name, &text)?;
        }
        // The restore time distinguishes a cluster formed from this restore from a member that was
        // not restored.
        let mut record = meta::read(&dirs)?.record;
        record.metadata.lineage.restored_at = jiff::Timestamp::now().as_millisecond();
        meta::write_record(&dirs, &record, record.metadata.state)?;
        write(RESTORE_MARKER_FILE, &format!("{zxid}\n"))?;
        make_private(&dirs.snap).io_context("set the permissions of", &dirs.snap)?;
        chown_to_directory_owner(&dirs.snap, &self.dir)
            .io_context("change the owner of", &dirs.snap)?;
        let data = self.dir.join(VERSION_DIR_NAME);
        // An empty `version-2` may already exist.
        fs::rename(&dirs.snap, &data).io_context("create", &data)?;
        RealDisk.sync_dir(&self.dir).io_context("sync", &self.dir)?;
        fs::remove_dir_all(&staging).io_context("delete", &staging)?;
        let name = snapshot.path.file_name().unwrap_or_default();
        Ok(SnapshotFile {
            path: data.join(name),
            ..snapshot
        })
    }
}

/// Returns whether a directory is missing or contains only entries that match `names`.
fn contains_only(dir: &Path, names: &[&str]) -> io::Result<bool> {
    let mut listed = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        listed => listed?,
    };
    listed.try_fold(true, |so_far, entry| {
        let name = entry?.file_name();
        let is_known = |known: &&str| match known.strip_suffix('*') {
            Some(begin) => name.to_string_lossy().starts_with(begin),
            None => name == **known,
        };
        Ok(so_far && names.iter().any(is_known))
    })
}

/// Creates a directory with owner-only permissions if it does not exist. Missing parent directories
/// are created with the default permissions.
fn create_private_dir(dir: &Path) -> io::Result<()> {
    dir.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
}

/// Makes a directory and its files accessible only to their owner, because anyone who can read a
/// snapshot can bypass all ACLs. Backups are protected in the same way.
fn make_private(dir: &Path) -> io::Result<()> {
    for file in fs::read_dir(dir)? {
        set_mode_if_supported(&fs::File::open(file?.path())?, 0o600)?;
    }
    set_mode_if_supported(&fs::File::open(dir)?, 0o700)
}

/// Changes the owner of the restored files to the owner of the data directory when running as root.
fn chown_to_directory_owner(restored_dir: &Path, dir: &Path) -> io::Result<()> {
    let owner = fs::metadata(dir)?;
    // Root owns many shared volumes. It can read any file, and cannot be given one.
    if [0, fs::metadata(restored_dir)?.uid()].contains(&owner.uid()) {
        return Ok(());
    }
    for file in fs::read_dir(restored_dir)? {
        chown(file?.path(), Some(owner.uid()), Some(owner.gid()))?;
    }
    chown(restored_dir, Some(owner.uid()), Some(owner.gid()))
}
