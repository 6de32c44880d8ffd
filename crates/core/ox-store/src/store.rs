//! Owns the transaction log and the epoch files of a running server.
//!
//! Invariant: the effects of a call are durable when it succeeds. No call may follow an error,
//! because only durable writes may be acknowledged, and a retried sync can succeed without the lost
//! data. Source: `SyncRequestProcessor.java`; storage.md 3.2 and 3.3, quorum.md 3.7 and 8.

use std::io;

use ox_proto::{DataDirMetadata, DataLossKind, DataState, EnsembleConfig, Zxid};
use ox_state::{Database, DatabaseState};
use ox_txnlog::meta::{self, MetadataRecord};
use ox_txnlog::quarantine::{self, QuarantineReason};
use ox_txnlog::{
    ConfigFiles, DataDirs, Disk, EpochFiles, EpochKind, IoFailure, LogError, SnapshotError,
    SyncInterval, SyncReport, TruncateError, TxnLog, detect_missing_log, forget_missing_log,
    truncate_history,
};
use ox_zab::{DiskCompletion, DiskRequest, QuarantinePolicy};

use crate::fallback_configs;
use crate::image::{IncrementalSnapshot, SnapshotProgress};
use crate::load::{LoadError, load_database};
use crate::settings::StoreSettings;
use crate::snapshot_restore::ReplacementSnapshot;
use crate::snapshot_trigger::SnapshotTrigger;
use crate::start::begin_repair;

/// The number of znodes read per lock acquisition while writing a snapshot.
const ZNODES_PER_CHUNK: usize = 200;

/// A completed disk request.
#[derive(Debug)]
pub enum CompletedDiskRequest {
    Done(DiskCompletion),
    /// The request completed, and the database was reloaded from disk.
    Reloaded(DiskCompletion, Box<DatabaseState>),
}

/// A fatal storage error.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The transaction log has failed and accepts no more records.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An epoch could not be stored.
    #[error("cannot write the epoch file: {0}")]
    Epoch(#[source] IoFailure),
    /// A configuration could not be written to either the configuration or the data directory.
    #[error("cannot write the ensemble configuration: {0}")]
    Config(#[source] IoFailure),
    #[error("cannot store the metadata: {0}")]
    Metadata(#[source] IoFailure),
    /// Snapshots or logs that were about to be replaced could not be quarantined, so they were left
    /// in place.
    #[error("cannot quarantine the snapshots and transaction logs: {0}")]
    Quarantine(#[source] IoFailure),
    /// The log could not be truncated, so it may still contain records that the leader asked to
    /// remove.
    #[error("cannot truncate the transaction log: {0}")]
    Truncate(#[from] TruncateError),
    /// The leader's snapshot could not be stored.
    #[error("cannot store the leader's snapshot: {0}")]
    Install(#[from] SnapshotError),
    /// The database could not be reloaded.
    #[error("cannot reload the database from disk: {0}")]
    Load(#[from] LoadError),
}

/// Provides read access to the database for the duration of a call.
pub trait ReadDatabase {
    /// Calls `action` with the database.
    fn with_database<T>(&self, action: impl FnOnce(&Database) -> T) -> T;
}

impl ReadDatabase for &Database {
    fn with_database<T>(&self, act: impl FnOnce(&Database) -> T) -> T {
        act(self)
    }
}

pub struct DiskStore {
    dirs: DataDirs,
    settings: StoreSettings,
    log: TxnLog,
    epochs: EpochFiles,
    trigger: SnapshotTrigger,
    /// The last zxid that was on disk before the current log was opened, if it is known.
    last: Option<Zxid>,
}

impl DiskStore {
    /// Creates a store that appends to the existing snapshots and logs. `seed` randomizes the
    /// snapshot schedule.
    pub fn new(dirs: &DataDirs, settings: StoreSettings, seed: u64) -> Self {
        Self {
            trigger: SnapshotTrigger::new(&settings, seed),
            log: TxnLog::create(dirs, settings.log.clone()),
            epochs: EpochFiles::open(dirs),
            dirs: dirs.clone(),
            settings,
            last: None,
        }
    }

    /// Sets the zxid of the last transaction on disk, so that a clean shutdown can record it even
    /// if no further transaction is logged.
    #[must_use]
    pub fn with_last_zxid(mut self, last_zxid: Zxid) -> Self {
        self.last = Some(last_zxid);
        self
    }

    /// Appends a record to the transaction log; see [`TxnLog::append_record`].
    pub fn append_record(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), DiskError> {
        Ok(self.log.append_record(zxid, payload)?)
    }

    /// Makes all appended records durable.
    pub fn sync(&mut self) -> Result<SyncReport, DiskError> {
        Ok(self.log.sync()?)
    }

    /// Adds `records` to the count since the last snapshot. If a snapshot is due, rolls the log and
    /// returns true.
    pub fn roll_log_if_snapshot_due(&mut self, records: usize) -> Result<bool, DiskError> {
        if !self
            .trigger
            .add_records_and_check_if_due(records, self.log.total_size())
        {
            return Ok(false);
        }
        self.roll_log_for_snapshot().map(|()| true)
    }

    /// Rolls the log, and starts to count towards the next snapshot.
    pub fn roll_log_for_snapshot(&mut self) -> Result<(), DiskError> {
        self.log.roll()?;
        self.log.reset_total_size();
        self.trigger.schedule_next_snapshot();
        Ok(())
    }

    /// Flushes the marker file that records how much of the log is durable. Call this when the
    /// server is idle.
    pub fn flush_sync_marker(&mut self) -> Result<(), DiskError> {
        Ok(self.log.flush_sync_marker()?)
    }

    /// Closes the log and records the clean shutdown.
    pub fn close(mut self) -> Result<(), DiskError> {
        self.close_log()?;
        if let Err(error) = self.record_shutdown() {
            tracing::warn!("cannot record the clean shutdown in oxkeeper.meta: {error}");
        }
        Ok(())
    }

    fn record_shutdown(&self) -> Result<(), IoFailure> {
        let metadata = meta::read(&self.dirs)?.record.metadata;
        if metadata.state.is_complete() && detect_missing_log(&self.dirs)?.is_none() {
            meta::record_shutdown(&self.dirs, metadata, self.last)
        } else {
            Ok(())
        }
    }

    /// Returns whether a disk request truncates, replaces or reloads the stored data, and therefore
    /// needs exclusive access to the data directories.
    pub fn needs_exclusive_access(request: &DiskRequest) -> bool {
        match request {
            DiskRequest::Truncate { .. }
            | DiskRequest::Install(_)
            | DiskRequest::Reload
            | DiskRequest::ResetEpoch
            | DiskRequest::Quarantine { .. } => true,
            DiskRequest::AcceptEpoch(_)
            | DiskRequest::AnnounceEpoch(_)
            | DiskRequest::StoreCurrentEpoch(_)
            | DiskRequest::StorePendingConfig(_)
            | DiskRequest::StoreActiveConfig(_)
            | DiskRequest::StoreTermHistory(_)
            | DiskRequest::StoreMetadata(_) => false,
        }
    }

    /// Returns a task that performs `request`, if that only records a leader's term or the joined
    /// voters. No acknowledgement depends on those, so records may be appended while the task runs.
    /// It must finish before any other request starts, except one that stores the term history.
    ///
    /// # Errors
    /// Fails if the stored metadata cannot be read.
    pub fn detach_term_update(
        &self,
        request: &DiskRequest,
    ) -> Result<Option<impl FnOnce() -> Result<CompletedDiskRequest, DiskError> + use<>>, DiskError>
    {
        let &DiskRequest::StoreMetadata(metadata) = request else {
            return Ok(None);
        };
        let mut stored = meta::read(&self.dirs).map_err(DiskError::Metadata)?.record;
        stored.metadata.lineage.terms = metadata.lineage.terms;
        stored.metadata.joined_voters = metadata.joined_voters;
        let is_term_update = stored.metadata == metadata
            && metadata.state == DataState::Healthy
            && stored.stopped_at.is_none();
        let dirs = self.dirs.clone();
        Ok(is_term_update.then_some(move || {
            meta::write(&dirs, metadata, None).map_err(DiskError::Metadata)?;
            Ok(CompletedDiskRequest::Done(DiskCompletion::MetadataStored))
        }))
    }

    /// Executes a disk request for an ensemble member. All previously appended records must already
    /// be synced.
    pub fn execute_request(
        &mut self,
        request: DiskRequest,
        database: &impl ReadDatabase,
    ) -> Result<CompletedDiskRequest, DiskError> {
        let _change =
            Self::needs_exclusive_access(&request).then(|| self.dirs.inventory().begin_change());
        let done = match request {
            DiskRequest::AcceptEpoch(epoch) => {
                self.record_epoch(epoch).map_err(DiskError::Metadata)?;
                self.store_epoch(EpochKind::Accepted, epoch)?;
                DiskCompletion::EpochAccepted(epoch)
            }
            DiskRequest::AnnounceEpoch(epoch) => {
                let announced = self.epochs.record_pending_current_epoch(epoch);
                announced.map_err(DiskError::Epoch)?;
                DiskCompletion::EpochAnnounced(epoch)
            }
            DiskRequest::StoreCurrentEpoch(epoch) => {
                self.store_epoch(EpochKind::Current, epoch)?;
                DiskCompletion::CurrentEpochStored(epoch)
            }
            DiskRequest::Truncate {
                to,
                reload,
                is_unacknowledged,
            } => {
                let Some(last) = self.truncate_history(to, is_unacknowledged)? else {
                    return Ok(CompletedDiskRequest::Done(DiskCompletion::NotTruncated));
                };
                self.last = Some(last);
                self.dirs.inventory().rescan(last, last);
                let done = DiskCompletion::Truncated { last };
                if reload {
                    return self.reload_database(done);
                }
                done
            }
            DiskRequest::Install(keep) => {
                self.close_log()?;
                self.quarantine_history(keep)
                    .map_err(DiskError::Quarantine)?;
                let last = self.install_snapshot(database)?;
                self.last = Some(last);
                DiskCompletion::Installed { last }
            }
            DiskRequest::StoreMetadata(metadata) => {
                self.store_metadata(metadata).map_err(DiskError::Metadata)?;
                DiskCompletion::MetadataStored
            }
            DiskRequest::StoreTermHistory(history) => {
                let terms = history.ends().iter().map(|end| [end.term, end.last]);
                if let Err(error) = meta::write_terms(&self.dirs, terms) {
                    let error = ox_txnlog::error_chain(&error);
                    tracing::warn!(
                        "cannot store the term history, so more data may be quarantined: {error}"
                    );
                }
                DiskCompletion::MetadataStored
            }
            DiskRequest::ResetEpoch => {
                self.store_epoch(EpochKind::Current, 0)?;
                // The in-memory tree still reports the start of the epoch that this server led.
                return self.reload_database(DiskCompletion::EpochReset);
            }
            DiskRequest::Quarantine {
                metadata,
                is_foreign,
            } => {
                self.close_log()?;
                begin_repair(&self.dirs, metadata, is_foreign).map_err(DiskError::Quarantine)?;
                return self.reload_database(DiskCompletion::Quarantined { is_foreign });
            }
            DiskRequest::Reload => {
                return self.reload_database(DiskCompletion::Reloaded { last: Zxid::ZERO });
            }
            DiskRequest::StorePendingConfig(config) => {
                self.store_config(
                    &config,
                    fallback_configs::PROPOSED_CONFIG_FILE,
                    ConfigFiles::store_pending_config,
                )?;
                DiskCompletion::ConfigStored
            }
            DiskRequest::StoreActiveConfig(config) => {
                self.store_config(
                    &config,
                    fallback_configs::ACTIVE_CONFIG_FILE,
                    ConfigFiles::store_committed_config,
                )?;
                DiskCompletion::ConfigStored
            }
        };
        Ok(CompletedDiskRequest::Done(done))
    }

    /// Replaces all snapshots and transaction logs with a restored snapshot at `zxid`. All earlier
    /// records must be synced, and the caller must have exclusive access to the directories.
    pub fn restore_snapshot(
        &mut self,
        replacement: ReplacementSnapshot,
        zxid: Zxid,
    ) -> Result<Box<DatabaseState>, DiskError> {
        let _change = self.dirs.inventory().begin_change();
        self.close_log()?;
        quarantine::preserve_all_files(&self.dirs, QuarantineReason::Restore)
            .map_err(DiskError::Quarantine)?;
        // The restored data keeps its zxids, but is not the history of their terms.
        let mut metadata = meta::read(&self.dirs)
            .map_err(DiskError::Metadata)?
            .record
            .metadata;
        if std::mem::take(&mut metadata.lineage.terms) != [Zxid::ZERO; 3] {
            self.store_metadata(metadata).map_err(DiskError::Metadata)?;
        }
        self.last = Some(zxid);
        let state = replacement.install(zxid)?;
        self.dirs.inventory().rescan(zxid, zxid);
        Ok(state)
    }

    fn store_epoch(&self, kind: EpochKind, epoch: u32) -> Result<(), DiskError> {
        let inventory = self.dirs.inventory();
        let _change = inventory.begin_change();
        let stored = self.epochs.store_epoch(kind, epoch);
        stored.map_err(DiskError::Epoch)?;
        inventory.on_epoch_stored(kind, epoch);
        Ok(())
    }

    fn store_metadata(&self, metadata: DataDirMetadata) -> Result<(), IoFailure> {
        if metadata.state != DataState::Recovering(DataLossKind::Log) {
            return meta::write(&self.dirs, metadata, None);
        }
        let stopped_at = meta::read(&self.dirs)?.record.stopped_at;
        let missing = detect_missing_log(&self.dirs)?.map(|log| log.first);
        meta::write(
            &self.dirs,
            metadata,
            stopped_at.filter(|&it| missing <= Some(it)),
        )?;
        forget_missing_log(&self.dirs)
    }

    /// Records the accepted `epoch` in the metadata file. If it were not recorded, the next startup
    /// would assume that another ZooKeeper implementation had advanced the epoch. The stored
    /// recovery state would then be treated as stale.
    fn record_epoch(&self, epoch: u32) -> Result<(), IoFailure> {
        let stored = meta::read(&self.dirs)?.record;
        match stored.metadata.state {
            DataState::Healthy => Ok(()),
            _ => meta::write_record(&self.dirs, &MetadataRecord { epoch, ..stored }),
        }
    }

    /// Quarantines the snapshots and logs that a leader's snapshot is about to replace.
    fn quarantine_history(&self, policy: QuarantinePolicy) -> Result<(), IoFailure> {
        match policy {
            QuarantinePolicy::Nothing => Ok(()),
            QuarantinePolicy::All => {
                quarantine::preserve_all_files(&self.dirs, QuarantineReason::Snap)
            }
            QuarantinePolicy::After(zxid) => {
                quarantine::preserve_records_after(&self.dirs, zxid, QuarantineReason::Snap)?;
                // The snapshot also replaces the earlier history.
                self.quarantine_history(QuarantinePolicy::Temporarily)
            }
            QuarantinePolicy::UntilPurge => quarantine::preserve_contained_files(&self.dirs),
            QuarantinePolicy::Temporarily => {
                quarantine::preserve_all_files(&self.dirs, QuarantineReason::Superseded)
            }
        }
    }

    /// Writes an ensemble configuration to disk. As in Apache ZooKeeper, the server keeps running
    /// if the configuration directory is not writable. In that case a fallback copy is written to
    /// the data directory, and the regular write is retried at the next startup or reconfiguration.
    fn store_config(
        &mut self,
        config: &EnsembleConfig,
        fallback_file_name: &str,
        write_config: fn(&ConfigFiles, &dyn Disk, &EnsembleConfig) -> io::Result<()>,
    ) -> Result<(), DiskError> {
        let Some(files) = &mut self.settings.config_files else {
            return Ok(());
        };
        let kept = match write_config(files, self.dirs.disk(), config) {
            Ok(()) => {
                if fallback_file_name == fallback_configs::ACTIVE_CONFIG_FILE {
                    files.active.clone_from(config);
                }
                fallback_configs::delete_fallback_config(&self.dirs, fallback_file_name)
            }
            Err(error) => {
                tracing::error!(
                    "cannot write the dynamic configuration file for {}: {error}; falling back to \
                     {fallback_file_name} in {}",
                    files.path.display(),
                    self.dirs.snap.display()
                );
                fallback_configs::write_fallback_config(
                    &self.dirs,
                    fallback_file_name,
                    config,
                    &files.active,
                )
            }
        };
        kept.map_err(DiskError::Config)
    }

    /// Truncates the transaction log and snapshots to the zxid `target_zxid`. Returns the new last
    /// zxid, or `None` if the data cannot be truncated to that zxid.
    fn truncate_history(
        &mut self,
        target_zxid: Zxid,
        is_unacknowledged: bool,
    ) -> Result<Option<Zxid>, DiskError> {
        self.close_log()?;
        if !is_unacknowledged {
            quarantine::preserve_records_after(&self.dirs, target_zxid, QuarantineReason::Trunc)
                .map_err(DiskError::Quarantine)?;
        }
        match truncate_history(&self.dirs, target_zxid, &self.settings.replay_options()) {
            Ok(truncated) => Ok(Some(truncated.last)),
            Err(error @ TruncateError::Io(_)) => Err(error.into()),
            Err(
                error @ (TruncateError::NoSnapshot { .. }
                | TruncateError::Replay { .. }
                | TruncateError::NotReached { .. }),
            ) => {
                tracing::warn!("{error}: requesting a snapshot from the leader instead");
                Ok(None)
            }
        }
    }

    /// Replaces all snapshots and logs with a snapshot of the tree. The tree must not change during
    /// the call.
    fn install_snapshot(&self, database: &impl ReadDatabase) -> Result<Zxid, DiskError> {
        let mut image = database.with_database(|database| {
            IncrementalSnapshot::begin(&self.dirs, self.settings.compression, database)
        });
        // The log is closed, so none of its syncs can be delayed.
        image.set_sync_interval(SyncInterval::Longest);
        loop {
            image.write_buffered_chunk()?;
            match database
                .with_database(|database| image.serialize_next_chunk(database, ZNODES_PER_CHUNK))
            {
                SnapshotProgress::More => {}
                SnapshotProgress::Complete => {
                    let zxid = image.install()?.zxid;
                    self.dirs.inventory().rescan(zxid, zxid);
                    return Ok(zxid);
                }
                SnapshotProgress::Replaced => {
                    unreachable!("the database cannot be replaced during a disk request")
                }
            }
        }
    }

    /// Reloads the database from disk.
    fn reload_database(
        &mut self,
        completion: DiskCompletion,
    ) -> Result<CompletedDiskRequest, DiskError> {
        self.close_log()?;
        let found = load_database(&self.dirs, &self.settings)?;
        let last = found.state.tree.last_zxid();
        self.last = Some(last);
        let snapshot = found.snapshot.unwrap_or(Zxid::ZERO);
        self.dirs.inventory().rescan(snapshot, last);
        let completion = match completion {
            DiskCompletion::Reloaded { .. } => DiskCompletion::Reloaded { last },
            completion => completion,
        };
        Ok(CompletedDiskRequest::Reloaded(
            completion,
            Box::new(found.state),
        ))
    }

    fn close_log(&mut self) -> Result<(), DiskError> {
        self.last = self.log.last_zxid().or(self.last);
        let fresh = TxnLog::create(&self.dirs, self.settings.log.clone());
        Ok(std::mem::replace(&mut self.log, fresh).close()?)
    }
}
