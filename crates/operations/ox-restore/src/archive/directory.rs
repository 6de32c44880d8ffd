//! Backs up a data directory, possibly while a server is using it.
//!
//! Files can grow, appear and be purged while they are read, so a failure is retried until the same
//! error occurs twice. Invariant: a backup contains every transaction that was on disk when it
//! started, with no gaps.

use std::path::PathBuf;

use ox_proto::{LastZxidAndDigest, Zxid};
use ox_toolkit::directory::{DataDirListing, DirectoryError};
use ox_toolkit::records::{LogContinuity, RecordCursor};
use ox_toolkit::state::{DigestMismatch, RebuiltState, RestoreError};
use ox_toolkit::sync_markers::DurableLogPositions;
use ox_txnlog::{IoContext, IoFailure};

use super::destination::BackupDestination;
use super::manifest::BackupManifest;
use super::writer::BackupArchiveWriter;
use crate::identity::highest_epoch;

/// The maximum number of backup attempts. Retries stop earlier if the same error occurs twice in a
/// row.
const MAX_ATTEMPTS: usize = 5;

/// The data directories of the server to back up.
#[derive(Clone, Debug)]
pub struct BackupSource {
    pub data_dir: PathBuf,
    pub data_log_dir: Option<PathBuf>,
}

/// The result of a successful backup.
#[derive(Clone, Debug)]
pub struct BackupOutcome {
    pub manifest: BackupManifest,
    /// The reason a full backup was taken when an incremental one was requested.
    pub instead: Option<String>,
    /// Warnings about anomalies found in the source data.
    pub warnings: Vec<String>,
}

/// What a backup does if its source yields a state, but with warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnWarnings {
    WriteBackup,
    /// Fails with [`BackupError::Suspect`].
    Fail,
}

/// An error that prevented a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    RestoreError(#[from] RestoreError),
    #[error("{} is inside the source directory {}; write the backup elsewhere", file.display(), dir.display())]
    Within { file: PathBuf, dir: PathBuf },
    #[error(
        "the previous backup ends at zxid {0}, but the source has a different transaction \
         at that zxid; the backup is from another ensemble or predates a restore"
    )]
    DifferentHistory(Zxid),
    #[error(
        "the previous backup ends at {before}, but the source ends at {last}: the source is \
         lagging, has been restored, or belongs to a different ensemble"
    )]
    Behind { before: Zxid, last: Zxid },
    /// The transactions that follow the previous backup are no longer in the logs, so only a full
    /// backup is possible.
    #[error("{0}")]
    Gap(String),
    /// The files can be read, but their state may be outdated or wrong.
    #[error("{why}")]
    Suspect {
        why: String,
        /// Their digest mismatch, if any, with the state that they yield despite it.
        mismatch: Option<(DigestMismatch, LastZxidAndDigest)>,
    },
}

impl BackupError {
    /// Describes what is wrong with the source's files. Returns `None` if the error has another cause,
    /// such as the destination or the previous backup.
    pub(crate) fn describe_damage(&self) -> Option<String> {
        match self {
            Self::RestoreError(
                RestoreError::Missing { why, .. } | RestoreError::MissingTail { why },
            ) => Some(why.clone()),
            Self::Directory(_) | Self::RestoreError(_) | Self::Gap(_) | Self::Suspect { .. } => {
                Some(self.to_string())
            }
            Self::Io(_) | Self::Within { .. } | Self::DifferentHistory(_) | Self::Behind { .. } => {
                None
            }
        }
    }
}

impl BackupSource {
    /// Writes a backup. If `base_manifest` is given, the backup is incremental, provided that
    /// the logs still contain all transactions after that backup. `now_ms` is in milliseconds since
    /// the Unix epoch.
    pub(crate) fn write_backup(
        &self,
        destination: BackupDestination<'_>,
        base_manifest: Option<&BackupManifest>,
        now_ms: i64,
        on_warnings: OnWarnings,
    ) -> Result<BackupOutcome, BackupError> {
        let mut instead = None;
        if let Some(before) = base_manifest {
            match retry_until_error_repeats(|| {
                self.write_incremental_backup(destination, before, now_ms)
            }) {
                Ok(manifest) => {
                    return Ok(BackupOutcome {
                        manifest,
                        instead: None,
                        warnings: Vec::new(),
                    });
                }
                Err(BackupError::Gap(why)) => instead = Some(why),
                Err(error) => return Err(error),
            }
        }
        // Validate the destination before the expensive work starts.
        self.open(destination)?;
        let backup = BackupArchiveWriter::create(destination, now_ms)?;
        let (past, epoch) = retry_until_error_repeats(|| {
            let directory = self.open(destination)?;
            let past = RebuiltState::load_latest(&directory)?;
            Ok::<_, BackupError>((past, highest_epoch(&directory)))
        })?;
        let last = past.tree.last_zxid();
        if let Some(before) = base_manifest.map(BackupManifest::last_zxid)
            && last < before
        {
            return Err(BackupError::Behind { before, last });
        }
        if on_warnings == OnWarnings::Fail && !past.warnings.is_empty() {
            let tip = LastZxidAndDigest {
                zxid: last,
                digest: past.tree.digest(),
            };
            return Err(BackupError::Suspect {
                why: past.warnings.join("; "),
                mismatch: past.verify_digests().err().map(|mismatch| (mismatch, tip)),
            });
        }
        Ok(BackupOutcome {
            manifest: backup.write_full_backup(&past, self.name(), epoch)?,
            instead,
            warnings: past.warnings,
        })
    }

    fn name(&self) -> String {
        self.data_dir.display().to_string()
    }

    fn open(&self, destination: BackupDestination<'_>) -> Result<DataDirListing, BackupError> {
        let directory = DataDirListing::open(&self.data_dir, self.data_log_dir.as_deref())?;
        if let BackupDestination::File(file) = destination
            && let Some(dir) = directory
                .enclosing_data_dir(file)
                .io_context("find", file)?
        {
            let file = file.to_path_buf();
            return Err(BackupError::Within { file, dir });
        }
        // Snapshots without logs may be stale, unless the user named the log directory explicitly.
        if self.data_log_dir.is_none() {
            directory.require_latest_state()?;
        }
        Ok(directory)
    }

    fn write_incremental_backup(
        &self,
        destination: BackupDestination<'_>,
        base_manifest: &BackupManifest,
        now_ms: i64,
    ) -> Result<BackupManifest, BackupError> {
        let directory = self.open(destination)?;
        let recorded = DurableLogPositions::read(&directory).map_err(RestoreError::Io)?;
        let known = base_manifest.last_zxid();
        // An epoch starts at counter 0, which belongs to no transaction.
        let has_record = known.counter() > 0;
        let after = Zxid(known.0 - i64::from(has_record));
        let mut records = RecordCursor::starting_after(&directory, Some(after));
        let mut log = BackupArchiveWriter::create(destination, now_ms)?
            .start_incremental_backup(base_manifest, self.name());
        let mut is_known = !has_record;
        while let Some(entry) = records.next_entry().map_err(RestoreError::Io)? {
            let header = &entry.record.header;
            if !is_known && header.zxid != known {
                break;
            }
            if let LogContinuity::Missing(why) | LogContinuity::PossiblyMissing(why) = entry.before
            {
                return Err(BackupError::Gap(why));
            }
            if header.zxid == known {
                if !base_manifest.matches_last_txn(&entry.record) {
                    return Err(BackupError::DifferentHistory(known));
                }
                is_known = true;
                continue;
            }
            log.push(&entry.record)?;
        }
        if !is_known {
            return Err(BackupError::Gap(format!(
                "transaction {known} is no longer in the logs"
            )));
        }
        if let Some(why) = recorded.describe_missing_data(&directory, records.newest_log_ends()) {
            return Err(RestoreError::MissingTail { why }.into());
        }
        if let Some(why) = records.describe_missing_tail(&recorded)? {
            return Err(BackupError::Gap(why));
        }
        Ok(log.finish()?)
    }
}

/// Retries an operation until it succeeds or fails twice in a row with the same error.
fn retry_until_error_repeats<T, E: ToString>(
    mut inspect: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let mut said = String::new();
    for _ in 1..MAX_ATTEMPTS {
        match inspect() {
            Err(error) if error.to_string() != said => said = error.to_string(),
            looked => return looked,
        }
    }
    inspect()
}
