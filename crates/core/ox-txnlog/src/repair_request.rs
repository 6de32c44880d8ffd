//! `oxkeeper.repair-request`: makes a normal start behave like one with `--repair-from-peers`.
//!
//! The first line holds the creation time in Unix seconds and the file's own inode number. The
//! second identifies the file where a restart renumbers inodes, as gVisor does. Apache ZooKeeper
//! ignores the file.
//!
//! Invariant: an expired or copied request has no effect, because the member may by then hold the
//! only intact data.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::dirs::{VERSION_DIR_NAME, create_dir_durably};
use crate::{Disk, IoContext, IoFailure, RealDisk};

const FILE_NAME: &str = "oxkeeper.repair-request";
const MAX_FILE_BYTES: u64 = 256;
/// The length to which the first line is padded.
const FIRST_LINE_BYTES: usize = 64;
const LIFETIME: Duration = Duration::from_secs(3600);

/// The repair request file of one data directory.
#[derive(Clone, Debug)]
pub struct RepairRequest {
    data_dir: PathBuf,
}

/// The result of [`RepairRequest::status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairRequestStatus {
    Absent,
    Valid,
    /// The request must be ignored, for the given reason.
    Invalid(String),
}

impl RepairRequest {
    pub fn in_data_dir(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
        }
    }

    pub fn path(&self) -> PathBuf {
        self.dir().join(FILE_NAME)
    }

    fn dir(&self) -> PathBuf {
        self.data_dir.join(VERSION_DIR_NAME)
    }

    /// Creates or renews the request atomically. The server may be running.
    pub fn create(&self) -> Result<(), IoFailure> {
        let (dir, path) = (self.dir(), self.path());
        // Changing the owner succeeds only for root, and is only needed for root.
        if !dir.is_dir() {
            let owner = self
                .data_dir
                .metadata()
                .io_context("read", &self.data_dir)?;
            create_dir_durably(&RealDisk, &dir)?;
            let _ = lchown(&dir, Some(owner.uid()), Some(owner.gid()));
        }
        let write = || {
            let temporary = dir.join(format!("tmp.{FILE_NAME}"));
            remove_if_exists(&temporary)?;
            let mut file = File::create_new(&temporary)?;
            let (owner, own) = (dir.metadata()?, file.metadata()?);
            // The server must be able to read it, whatever this user's umask is.
            let _ = file.set_permissions(Permissions::from_mode(0o644));
            let _ = fchown(&file, Some(owner.uid()), Some(owner.gid()));
            let first = format!("{} {}", unix_seconds(), own.ino());
            let identity = self.stable_identity(&own).unwrap_or_default();
            writeln!(file, "{first:FIRST_LINE_BYTES$}\n{identity}")?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            RealDisk.sync_dir(&dir)
        };
        write().io_context("write", &path)
    }

    pub fn status(&self) -> RepairRequestStatus {
        match self.validate() {
            Ok(()) => RepairRequestStatus::Valid,
            Err(error) if error.kind() == ErrorKind::NotFound => RepairRequestStatus::Absent,
            Err(error) => RepairRequestStatus::Invalid(error.to_string()),
        }
    }

    fn validate(&self) -> io::Result<()> {
        let file = File::open(self.path())?;
        let own = file.metadata()?;
        let text = io::read_to_string(file.take(MAX_FILE_BYTES))?;
        let (first, identity) = text.split_once('\n').unwrap_or((&text, ""));
        let has_same_identity = self.stable_identity(&own).as_deref() == Some(identity.trim());
        let fields: Vec<_> = first.split_whitespace().map(str::parse::<u64>).collect();
        Err(io::Error::other(match fields[..] {
            [Ok(_), Ok(inode)] if inode != own.ino() && !has_same_identity => {
                "it was copied from another directory"
            }
            [Ok(created), Ok(_)] if created.abs_diff(unix_seconds()) > LIFETIME.as_secs() => {
                "it has expired"
            }
            [Ok(_), Ok(_)] => return Ok(()),
            _ => "it is malformed",
        }))
    }

    /// Returns the member's server ID and the file's birth time, which is 0 if the file system does
    /// not report it.
    fn stable_identity(&self, file: &Metadata) -> Option<String> {
        let myid = File::open(self.data_dir.join("myid")).ok()?;
        let myid = io::read_to_string(myid.take(MAX_FILE_BYTES)).ok()?;
        let id = myid
            .trim_start_matches('\u{feff}')
            .split_whitespace()
            .next()?;
        let born = file.created().unwrap_or(SystemTime::UNIX_EPOCH);
        let born = born.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(format!("{id} {}", born.as_nanos()))
    }

    /// Removes the request durably, and returns whether there was one.
    pub fn remove(&self) -> Result<bool, IoFailure> {
        let (dir, path) = (self.dir(), self.path());
        let existed = remove_if_exists(&path).io_context("delete", &path)?;
        if existed {
            RealDisk.sync_dir(&dir).io_context("sync", &dir)?;
        }
        Ok(existed)
    }
}

fn remove_if_exists(path: &Path) -> io::Result<bool> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}

fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_survives_renumbered_inodes_but_not_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let myid = dir.path().join("myid");
        fs::write(&myid, "1\r\n").unwrap();
        let request = RepairRequest::in_data_dir(dir.path());
        request.create().unwrap();
        let text = fs::read_to_string(request.path()).unwrap();
        let (released, identity) = text.split_at(FIRST_LINE_BYTES);
        let is_valid = |text: &str| {
            fs::write(request.path(), text).unwrap();
            request.status() == RepairRequestStatus::Valid
        };
        assert!(is_valid(released));
        let renumbered = format!("{} 0", unix_seconds());
        assert!(is_valid(&format!("{renumbered}{identity}")));
        assert!(!is_valid(&format!("1 0{identity}")), "expired");
        assert!(!is_valid(&renumbered), "no identity");
        assert!(!is_valid(&format!("{renumbered}\n1 1")), "another file");
        fs::write(&myid, "2").unwrap();
        assert!(
            !is_valid(&format!("{renumbered}{identity}")),
            "another member"
        );
    }
}
