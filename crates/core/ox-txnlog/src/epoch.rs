//! The `acceptedEpoch` and `currentEpoch` files of an ensemble member.
//!
//! Each is in the snapshot directory and contains one decimal number without a newline. A server
//! whose current epoch is c has the complete initial history of c. A learner therefore writes the
//! new epoch to `currentEpoch.tmp` before the first record of a later epoch becomes durable,
//! and to `currentEpoch` after the last. A crash in between can leave data from an epoch above the
//! current one. [`EpochFiles::load`] then adopts the epoch of the data, because an epoch's records
//! always follow its initial history. Apache ZooKeeper adopts the announced epoch even if none of
//! its data has arrived, so a server with a partial history could win an election.
//!
//! Invariants: all three files are replaced atomically, and an epoch is durable when the call that
//! stores it returns. Source: quorum.md 3.7 and 8.2, storage.md 8.6; `QuorumPeer.loadDataBase`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_proto::Zxid;

use crate::DataDirs;
use crate::disk::{Disk, OpenMode, read_file};
use crate::error::{IoContext, IoFailure};

/// The file name prefix of temporary epoch files. Apache ZooKeeper ignores files with this prefix.
pub(crate) const TEMPORARY_PREFIX: &str = "tmp.epoch.";

/// An empty file that ZooKeeper 3.4 keeps from before it stores a leader's snapshot until it has stored
/// the current epoch.
const UPDATE_MARKER_FILE: &str = "updatingEpoch";

/// The maximum number of bytes read from an epoch file or quoted in an error.
const MAX_CONTENT_LENGTH: u64 = 40;

/// The value stored in an epoch file by a server that has no data and therefore no epoch.
const NO_EPOCH: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochKind {
    /// The newest epoch that this server has accepted. The server rejects leaders of older epochs.
    Accepted,
    /// The newest epoch for which this server has completed its synchronization with the leader.
    Current,
}

impl EpochKind {
    pub(crate) fn file_name(self) -> &'static str {
        match self {
            Self::Accepted => "acceptedEpoch",
            Self::Current => "currentEpoch",
        }
    }

    /// Returns the name of the temporary file that Apache ZooKeeper uses when it writes this epoch.
    /// For the current epoch, this file also records that synchronization with that epoch's leader
    /// has started.
    fn staging_file_name(self) -> &'static str {
        match self {
            Self::Accepted => "acceptedEpoch.tmp",
            Self::Current => "currentEpoch.tmp",
        }
    }
}

/// The accepted and current epochs. `None` (-1 on disk) sorts below every epoch and means that the
/// server has no data and is not allowed to start with an empty tree. Such a server cannot vote
/// until it has been synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredEpochs {
    /// The newest epoch that this server has accepted; see [`EpochKind::Accepted`].
    pub accepted: Option<u32>,
    /// The newest epoch in which this server has synchronized with the leader; see
    /// [`EpochKind::Current`]. It is never greater than `accepted`.
    pub current: Option<u32>,
}

/// An error loading the epoch files.
#[derive(Debug, thiserror::Error)]
pub enum EpochError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    /// A file does not contain a valid epoch.
    #[error("Found {content:?} in {}, which is not a valid epoch", path.display())]
    InvalidEpoch {
        path: PathBuf,
        /// The beginning of the file's content.
        content: String,
    },
    /// The last zxid on disk belongs to a later epoch than the stored current epoch.
    #[error(
        "The current epoch, {current}, is older than the last zxid, {last_zxid}, and there \
         is no {} for that zxid's epoch ({})", EpochKind::Current.staging_file_name(), dir.display()
    )]
    OlderThanData {
        /// The current epoch, or -1 if there is none.
        current: i64,
        /// The zxid of the last record or snapshot.
        last_zxid: Zxid,
        dir: PathBuf,
    },
    /// The current epoch is later than the accepted one.
    #[error(
        "The accepted epoch, {accepted} is less than the current epoch, {current} ({})",
        dir.display()
    )]
    AcceptedBelowCurrent {
        /// The accepted epoch, or -1 if there is none.
        accepted: i64,
        /// The current epoch.
        current: i64,
        dir: PathBuf,
    },
}

#[derive(Clone, Debug)]
pub struct EpochFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl EpochFiles {
    /// Returns a handle to the epoch files in the snapshot directory. Performs no I/O.
    pub fn open(dirs: &DataDirs) -> Self {
        Self {
            disk: Arc::clone(&dirs.disk),
            dir: dirs.snap.clone(),
        }
    }

    /// Reads both epochs at startup. `last_zxid` is the last durable zxid, or -1 if there is no
    /// data and the server is not allowed to start with an empty tree. Unless `last_zxid` is -1, a
    /// stored epoch of -1 is ignored. A missing epoch file is created with the epoch of
    /// `last_zxid`.
    pub fn load(&self, last_zxid: Zxid) -> Result<StoredEpochs, EpochError> {
        let of_data = match last_zxid {
            Zxid(NO_EPOCH) => NO_EPOCH,
            zxid => zxid.epoch().into(),
        };
        let counts = |&epoch: &i64| epoch != NO_EPOCH || last_zxid != Zxid::ZERO;
        let stored_current = self.read(EpochKind::Current.file_name())?.filter(counts);
        let stored_accepted = self.read(EpochKind::Accepted.file_name())?.filter(counts);

        let mut current = stored_current.unwrap_or(of_data);
        let mut update_marker = None;
        if of_data > current {
            let announced = self.read(EpochKind::Current.staging_file_name())?;
            if announced < Some(of_data) {
                let marker = self.dir.join(UPDATE_MARKER_FILE);
                if self.disk.length(&marker).is_err() {
                    return Err(EpochError::OlderThanData {
                        current,
                        last_zxid,
                        dir: self.dir.clone(),
                    });
                }
                update_marker = Some(marker);
            }
            current = of_data;
        }
        let accepted = stored_accepted.unwrap_or(of_data);
        if accepted < current {
            return Err(EpochError::AcceptedBelowCurrent {
                accepted,
                current,
                dir: self.dir.clone(),
            });
        }
        if stored_accepted != Some(accepted) {
            self.replace_epoch_file(EpochKind::Accepted, accepted)?;
        }
        if stored_current != Some(current) {
            self.replace_epoch_file(EpochKind::Current, current)?;
        } else if current != 0 || last_zxid <= Zxid::ZERO {
            // No data of the announced epoch was received, so discard the announcement. In epoch 0
            // it is kept, because only it distinguishes a leader's records from local writes.
            self.remove_pending_epoch_file()?;
        }
        if let Some(marker) = update_marker {
            self.disk.remove(&marker).io_context("delete", &marker)?;
        }
        Ok(StoredEpochs {
            accepted: u32::try_from(accepted).ok(),
            current: u32::try_from(current).ok(),
        })
    }

    /// Returns a stored epoch without comparing it with the data; 0 if the file is absent or corrupt.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, because a later read may succeed.
    pub fn read_unvalidated(&self, name: EpochKind) -> Result<u32, IoFailure> {
        self.read_or_zero(name.file_name())
    }

    /// Returns whether a synchronization with a leader has started but not finished.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn has_pending_current_epoch(&self) -> Result<bool, IoFailure> {
        Ok(self.read_or_zero(EpochKind::Current.staging_file_name())? > 0)
    }

    fn read_or_zero(&self, name: &str) -> Result<u32, IoFailure> {
        match self.read(name) {
            Ok(Some(epoch)) => Ok(epoch.try_into().unwrap_or(0)),
            Err(EpochError::Io(failure)) => Err(failure),
            _ => Ok(0),
        }
    }

    /// Returns the higher of the accepted and the current epoch. Both are read with
    /// [`read_unvalidated`](Self::read_unvalidated).
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub fn highest_stored_epoch(&self) -> Result<u32, IoFailure> {
        let accepted = self.read_unvalidated(EpochKind::Accepted)?;
        Ok(accepted.max(self.read_unvalidated(EpochKind::Current)?))
    }

    /// Durably stores an epoch. The current epoch must not be stored until all data received during
    /// synchronization with its leader is durable.
    pub fn store_epoch(&self, name: EpochKind, epoch: u32) -> Result<(), IoFailure> {
        self.replace_epoch_file(name, epoch.into())
    }

    /// Records that synchronization with the leader of `epoch` has started. Data from that epoch
    /// may then reach the disk before [`EpochFiles::store_epoch`] makes it the current epoch.
    pub fn record_pending_current_epoch(&self, epoch: u32) -> Result<(), IoFailure> {
        self.write_staging_file(EpochKind::Current, epoch.into())?;
        self.disk.sync_dir(&self.dir).io_context("sync", &self.dir)
    }

    fn replace_epoch_file(&self, name: EpochKind, epoch: i64) -> Result<(), IoFailure> {
        self.write_staging_file(name, epoch)?;
        let prepared = self.dir.join(name.staging_file_name());
        self.disk
            .rename(&prepared, &self.dir.join(name.file_name()))
            .io_context("rename", &prepared)?;
        self.disk.sync_dir(&self.dir).io_context("sync", &self.dir)
    }

    /// Writes the epoch to the temporary file that is later renamed to the epoch file. The
    /// temporary file is itself replaced atomically, because the epoch that it previously recorded
    /// may still be needed after a crash.
    fn write_staging_file(&self, name: EpochKind, epoch: i64) -> Result<(), IoFailure> {
        let temporary = self
            .dir
            .join(format!("{TEMPORARY_PREFIX}{}", name.file_name()));
        let write = || -> io::Result<()> {
            let file = self.disk.open(&temporary, OpenMode::Replace)?;
            file.write_at([epoch.to_string().as_bytes(), &[]], 0)?;
            file.sync_all()
        };
        write().io_context("write", &temporary)?;
        self.disk
            .rename(&temporary, &self.dir.join(name.staging_file_name()))
            .io_context("rename", &temporary)
    }

    fn remove_pending_epoch_file(&self) -> Result<(), IoFailure> {
        let path = self.dir.join(EpochKind::Current.staging_file_name());
        match self.disk.remove(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.io_context("delete", &path),
        }
    }

    /// Reads an epoch file. Returns `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<i64>, EpochError> {
        let path = self.dir.join(name);
        let content = match read_file(&*self.disk, &path, MAX_CONTENT_LENGTH) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.io_context("read", &path)?,
        };
        match parse(&content) {
            Some(epoch) => Ok(Some(epoch)),
            None => Err(invalid_epoch_error(&path, &content)),
        }
    }
}

/// Parses the first line of an epoch file and ignores the rest, as Apache ZooKeeper does. Apache
/// stores epochs as longs, but a valid epoch always fits in the upper 32 bits of a zxid.
fn parse(content: &[u8]) -> Option<i64> {
    let line = content.split(|byte| matches!(byte, b'\n' | b'\r')).next()?;
    let epoch: i64 = str::from_utf8(line).ok()?.parse().ok()?;
    (NO_EPOCH..=u32::MAX.into())
        .contains(&epoch)
        .then_some(epoch)
}

fn invalid_epoch_error(path: &Path, content: &[u8]) -> EpochError {
    EpochError::InvalidEpoch {
        path: path.to_path_buf(),
        content: String::from_utf8_lossy(content).into_owned(),
    }
}

#[cfg(test)]
mod tests;
