//! Starts a server: loads its history and determines its recovery state.
//!
//! Invariant: the state is durable before the server votes or serves. Source: `QuorumPeer.loadDataBase`,
//! `FileTxnSnapLog.restore`; storage.md 8.

use ox_proto::time::WallMs;
use ox_proto::{
    ClusterId, DataDirMetadata, DataLineage, DataLossKind, DataState, FenceReason,
    LastZxidAndDigest, Txn, Zxid,
};
use ox_state::DatabaseState;
use ox_txnlog::meta::{self, MetadataRecord, StoredMetadata};
use ox_txnlog::quarantine::{self, QuarantineEntry, QuarantineReason};
use ox_txnlog::{
    DataDirs, EpochError, EpochFiles, EpochKind, IoContext as _, IoFailure, LogReplacementKind,
    LogSpan, MissingLog, StoredEpochs, detect_missing_log, error_chain, forget_missing_log,
    list_log_files, list_snapshot_files, log_name, replay_logs, truncate_history,
};
use ox_zab::recovery::{
    DataDirObservations, RecoveryEvent, TermEnd, classify_data_dir, min_recovery_epoch,
    next_metadata,
};
use ox_zab::{LogHistory, StartupState};

use crate::advice;
use crate::fallback_configs::{list_corrupt_files, quarantine_corrupt_files};
use crate::image::write_snapshot;
use crate::load::{LoadStats, LoadedDatabase, load_database};
use crate::settings::{MemberSettings, StoreSettings};
use crate::skewed_copy::load_consistent_database;
use crate::standalone::{FORMER_MEMBER_ADVICE, last_replicated_zxid, standalone_metadata};
use crate::start_error::StartError;

/// The sentinel value that is used as the last zxid of a server that has no data and is not allowed
/// to start with an empty tree.
const NO_DATABASE_ZXID: Zxid = Zxid(-1);

#[derive(Debug)]
pub struct StartedStore {
    pub state: DatabaseState,
    /// The most recent transaction log entries, kept in memory to synchronize learners.
    pub history: LogHistory,
    /// The stored epochs, or `None` on a standalone server.
    pub epochs: Option<StoredEpochs>,
    /// The zxid of the newest snapshot, or `None` if there is no snapshot.
    pub snapshot: Option<Zxid>,
    /// The state of the data at startup, which indicates whether it needs recovery.
    pub data: StartupState,
    /// True if an initial snapshot must be written before any record is logged. This is the case if
    /// there is no snapshot yet and the server is allowed to start with its current state.
    pub wants_snapshot: bool,
}

/// The state of a data directory, as far as it can be determined without loading the snapshots and
/// logs.
#[derive(Clone, Debug)]
pub struct DataDirInspection {
    pub stored: StoredMetadata,
    pub missing: Option<MissingLog>,
    current_epoch: u32,
    has_pending_epoch: bool,
}

impl DataDirInspection {
    /// Reads the metadata file, the epoch files and `oxkeeper.synced`, which records how much of
    /// the log was fsynced. No files are modified.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if there are logs from before a restore.
    pub fn inspect(dirs: &DataDirs) -> Result<Self, StartError> {
        let mut stored = meta::read(dirs)?;
        // Without its configuration a member could vote in a quorum that has been replaced.
        if let Some(name) = list_corrupt_files(dirs)?.first()
            && stored.record.metadata.state != DataState::Recovering(DataLossKind::All)
        {
            let path = dirs.snap.join(name);
            stored.corruption = Some(format!("{} is not a valid configuration", path.display()));
            stored.record.metadata.state = DataState::Fenced(FenceReason::CorruptMetadata);
        }
        if let Some(restored) = stored.restored {
            // Apache ZooKeeper ignores the restore marker, and may have created logs since.
            let is_later = |first: Zxid| {
                restored < first && (Some(first) == restored.next() || first.counter() == 1)
            };
            let found = list_log_files(dirs.disk(), &dirs.log).io_context("list", &dirs.log)?;
            if !found.iter().all(|&(_, first)| is_later(first)) {
                return Err(StartError::LogsPredateRestore(dirs.log.clone()));
            }
        }
        let epochs = EpochFiles::open(dirs);
        // An unreadable file must stop a recovery before it changes anything.
        epochs.read_unvalidated(EpochKind::Accepted)?;
        Ok(Self {
            stored,
            missing: detect_missing_log(dirs)?,
            current_epoch: epochs.read_unvalidated(EpochKind::Current)?,
            has_pending_epoch: epochs.has_pending_current_epoch()?,
        })
    }

    /// Builds the input for [`classify_data_dir()`] from the stored metadata and the result of
    /// loading the snapshots and logs.
    pub fn build_observations(
        &self,
        tip: LastZxidAndDigest,
        digest_mismatch: bool,
    ) -> DataDirObservations {
        let record = self.stored.record;
        DataDirObservations {
            stored: record.metadata,
            stored_epoch: record.epoch,
            stopped_at: record.stopped_at,
            current_epoch: self.current_epoch,
            has_pending_epoch: self.has_pending_epoch,
            missing_log: self.missing.as_ref().map(|log| log.first),
            tip,
            digest_mismatch,
        }
    }

    /// Returns whether a repair from the other members has started but not finished.
    pub fn is_repairing(&self) -> bool {
        let facts = self.build_observations(LastZxidAndDigest::default(), false);
        facts.stored.state == DataState::Recovering(DataLossKind::All) && !facts.is_stale()
    }

    /// Returns a description of this server's missing transaction log if the log directory holds
    /// another server's logs instead. Returns `None` otherwise.
    pub fn detect_foreign_logs(&self) -> Option<&MissingLog> {
        let missing = self.missing.as_ref();
        missing.filter(|log| log.instead != LogReplacementKind::Nothing)
    }

    pub(crate) fn build_observations_from_database(
        &self,
        loaded: &LoadedDatabase,
    ) -> DataDirObservations {
        self.build_observations(history_tip(&loaded.state), loaded.digest_mismatch.is_some())
            .with_snapshot_end(loaded.unlogged_end)
    }
}

/// Loads the database from the data directories. The caller must hold the directory lock.
pub fn start_store(dirs: &DataDirs, settings: &StoreSettings) -> Result<StartedStore, StartError> {
    start_store_with_stats(dirs, settings).map(|(started, _)| started)
}

/// Like [`start_store`], and also returns the work that loading took.
pub fn start_store_with_stats(
    dirs: &DataDirs,
    settings: &StoreSettings,
) -> Result<(StartedStore, LoadStats), StartError> {
    let started = load_or_repair(dirs, settings)?;
    if let Err(error) = meta::prepare_shutdown_record(dirs) {
        tracing::warn!("the next clean shutdown will not be recorded: {error}");
    }
    Ok(started)
}

fn load_or_repair(
    dirs: &DataDirs,
    settings: &StoreSettings,
) -> Result<(StartedStore, LoadStats), StartError> {
    let survey = DataDirInspection::inspect(dirs)?;
    if let Some(corruption) = &survey.stored.corruption {
        tracing::error!("corrupt metadata: {corruption} (oxkeeper doctor explain ID-1)");
    }
    if list_snapshot_files(dirs)?.is_empty() {
        quarantine::retain_superseded_entries(dirs)?;
    }
    let started = match settings.member {
        None => start_standalone(dirs, settings, &survey),
        Some(_) if survey.is_repairing() => return start_in_repair_mode(dirs, settings, &survey),
        Some(member) => start_member(dirs, settings, member, survey.clone()),
    };
    match (started, settings.member) {
        (Err(error), Some(member)) if error.is_corruption() && member.repairs => {
            tracing::error!(
                "{}; repairing this server's data from the other members",
                error_chain(&error)
            );
            start_in_repair_mode(dirs, settings, &survey)
        }
        (Err(error), _) if error.is_corruption() => {
            advice::log_unusable_data(dirs, settings, &error);
            Err(error)
        }
        (started, _) => started,
    }
}

fn start_standalone(
    dirs: &DataDirs,
    settings: &StoreSettings,
    survey: &DataDirInspection,
) -> Result<(StartedStore, LoadStats), StartError> {
    let refusal = |state| match &survey.missing {
        Some(missing) => StartError::LogMissing(missing.clone()),
        None => StartError::Incomplete(state),
    };
    if survey.is_repairing() || survey.detect_foreign_logs().is_some() {
        return Err(refusal(DataState::Recovering(DataLossKind::All)));
    }
    let mut found = match load_consistent_database(dirs, settings) {
        Err(_) if survey.missing.is_some() => {
            Err(refusal(DataState::Recovering(DataLossKind::Log)))?
        }
        found => found?,
    };
    let facts = survey.build_observations_from_database(&found);
    found.stats.stopped_beyond_data = find_stop_beyond_data(&facts);
    let metadata = assign_new_cluster_id_if_restored(classify_data_dir(&facts), survey, settings);
    if !metadata.state.is_complete() {
        return Err(refusal(metadata.state));
    }
    if let DataState::Authoritative(_) = metadata.state {
        found = advance_standalone_epoch(dirs, settings, found)?;
    }
    let metadata = standalone_metadata(metadata, &facts, history_tip(&found.state));
    if let Some(zxid) = last_replicated_zxid(dirs, &metadata) {
        tracing::warn!(
            "starting standalone with the data of an ensemble member: writes after zxid {zxid} are not \
             replicated. {FORMER_MEMBER_ADVICE} (oxkeeper doctor explain CFG-1)"
        );
    }
    if found.snapshot.is_none() && facts.tip.zxid == Zxid::ZERO {
        tracing::info!(
            "no data found in {}: starting with an empty tree",
            dirs.snap.display()
        );
    }
    persist_startup_state(dirs, &facts, metadata)?;
    dirs.take_initialize_marker()?;
    let data = build_startup_state(dirs, settings, metadata, None);
    Ok(StartedStore::from_loaded(found, None, true, data))
}

fn start_member(
    dirs: &DataDirs,
    settings: &StoreSettings,
    member: MemberSettings,
    mut survey: DataDirInspection,
) -> Result<(StartedStore, LoadStats), StartError> {
    if let Some(missing) = survey.detect_foreign_logs() {
        if member.repairs {
            return Err(StartError::LogMissing(missing.clone()));
        }
        tracing::error!(
            "{missing}: moving the existing transaction logs into quarantine without replaying \
         them (oxkeeper doctor explain LOG-5)"
        );
        QuarantineEntry::with_next_number(dirs, QuarantineReason::Logs)?
            .move_logs(&missing.path)?;
    }
    let mut found = match load_database(dirs, settings).map_err(StartError::from) {
        Err(error) if settings.trust_empty && error.is_missing_snapshot() => {
            quarantine_logs_without_snapshot(dirs, &mut survey)?;
            load_database(dirs, settings)?
        }
        found => found?,
    };
    let loaded = survey.build_observations_from_database(&found);
    let classified = classify_data_dir(&loaded);
    if let (DataState::Forked, Some(fork)) = (classified.state, classified.lineage.fork)
        && truncate_session_only_txns(dirs, settings, fork.since, fork.tip.zxid)?
    {
        found = load_database(dirs, settings)?;
    }
    found.stats.stopped_beyond_data = find_stop_beyond_data(&loaded);
    let facts = survey.build_observations_from_database(&found);
    let metadata = assign_new_cluster_id_if_restored(classify_data_dir(&facts), &survey, settings);
    if member.repairs && metadata.state == DataState::Recovering(DataLossKind::Log) {
        return Err(StartError::Incomplete(metadata.state));
    }
    let is_initialized = dirs.take_initialize_marker()?;
    let is_new = found.snapshot.is_none() && facts.tip.zxid == Zxid::ZERO;
    let is_new = is_new && metadata.state == DataState::Healthy && !is_initialized;
    let may_begin = !is_new || member.may_start_empty && !implies_snapshot(&metadata);
    let epochs = if may_begin {
        EpochFiles::open(dirs).load(facts.tip.zxid)?
    } else {
        load_epochs_for_empty_server(dirs)?
    };
    if !may_begin && member.may_start_empty {
        tracing::error!(
            "{} (oxkeeper doctor explain LOG-4)",
            advice::describe_lost_snapshots(dirs)
        );
    } else if !may_begin {
        tracing::warn!(
            "no data found and zookeeper.db.autocreate is false: this server has no vote \
             until it has been synchronized; to bootstrap a new ensemble, create a file \
             named \"initialize\" in each data directory"
        );
    } else if is_new {
        tracing::warn!(
            "no data found: starting as a new member with an empty tree. If a majority of the \
             voters has lost its data, it may form a new ensemble; set db.autocreate=false in \
             zoo.cfg to prevent that"
        );
    }
    persist_startup_state(dirs, &facts, metadata)?;
    let data = StartupState {
        is_initialized,
        ..build_startup_state(dirs, settings, metadata, facts.last_acked_zxid())
    };
    advice::log_unhealthy_data_state(&data, survey.missing.as_ref());
    Ok(StartedStore::from_loaded(
        found,
        Some(epochs),
        may_begin,
        data,
    ))
}

/// Returns the zxid of the last clean shutdown if the data ends earlier, and nothing else explains or
/// reports that.
fn find_stop_beyond_data(facts: &DataDirObservations) -> Option<Zxid> {
    let is_unexplained = classify_data_dir(facts).state.is_complete() && !facts.is_stale();
    facts
        .stopped_at
        .filter(|&zxid| is_unexplained && zxid > facts.tip.zxid)
}

/// Returns whether a member with this metadata must have a snapshot, because it has joined an
/// ensemble.
///
/// A member that starts empty writes a snapshot before it joins. No missing log reveals the loss of
/// the snapshots if nothing was logged after the leader's snapshot.
fn implies_snapshot(metadata: &DataDirMetadata) -> bool {
    metadata.state == DataState::Healthy && metadata.lineage != DataLineage::default()
}

/// Returns whether a member would start without a vote because it has lost all its snapshots and
/// has no log.
pub fn has_lost_snapshots(dirs: &DataDirs, metadata: &DataDirMetadata) -> bool {
    implies_snapshot(metadata)
        && list_snapshot_files(dirs).is_ok_and(|found| found.is_empty())
        && LogSpan::from_dirs(dirs).is_ok_and(|logs| logs.is_none())
        && !dirs.has_initialize_marker()
}

/// Writes the recovery state that was determined at startup to the metadata file.
fn persist_startup_state(
    dirs: &DataDirs,
    facts: &DataDirObservations,
    metadata: DataDirMetadata,
) -> Result<(), IoFailure> {
    let epoch = EpochFiles::open(dirs).highest_stored_epoch()?;
    let mut record = MetadataRecord {
        metadata,
        epoch,
        stopped_at: facts.stopped_at,
    };
    if metadata.state.is_complete() {
        record.stopped_at = None;
        forget_missing_log(dirs)?;
    } else if facts.stored.state.is_complete() || facts.is_stale() {
        // The state is derived from the missing log, and clears if that log is restored.
        (record.metadata, record.epoch) = (facts.stored, facts.stored_epoch);
    }
    meta::write_record(dirs, &record)
}

/// Assigns a new cluster ID to restored data, so that it can be distinguished from the data of
/// members that were not restored.
fn assign_new_cluster_id_if_restored(
    mut metadata: DataDirMetadata,
    survey: &DataDirInspection,
    settings: &StoreSettings,
) -> DataDirMetadata {
    if survey.stored.restored.is_some() && matches!(metadata.state, DataState::Authoritative(_)) {
        metadata.lineage.cluster = new_cluster_id(settings);
        if metadata.lineage.restored_at == 0 {
            metadata.lineage.restored_at = settings.now_ms;
        }
    }
    metadata
}

pub(crate) fn new_cluster_id(settings: &StoreSettings) -> ClusterId {
    let mixed = settings.hash_seed ^ settings.now_ms.cast_unsigned();
    ClusterId::new(mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15).max(1))
}

/// Advances a standalone server's epoch, so that its new zxids are higher than any zxid that its
/// clients may have seen.
fn advance_standalone_epoch(
    dirs: &DataDirs,
    settings: &StoreSettings,
    mut loaded: LoadedDatabase,
) -> Result<LoadedDatabase, StartError> {
    let files = EpochFiles::open(dirs);
    let highest = files
        .highest_stored_epoch()?
        .max(loaded.state.tree.last_zxid().epoch());
    let epoch = min_recovery_epoch(WallMs(settings.now_ms)).max(highest.saturating_add(1));
    if i32::try_from(epoch).is_err() {
        return Ok(loaded);
    }
    let stored = meta::read(dirs)?.record;
    meta::write_record(dirs, &MetadataRecord { epoch, ..stored })?;
    files.store_epoch(EpochKind::Accepted, epoch)?;
    files.store_epoch(EpochKind::Current, epoch)?;
    let zxid = Zxid::new(epoch, 0);
    loaded.state.tree.set_last_zxid(zxid);
    loaded.state = write_snapshot(dirs, settings, loaded.state)?;
    loaded.snapshot = Some(zxid);
    Ok(loaded)
}

/// Truncates the transactions after `standalone_start_zxid`, which the server logged while it ran
/// standalone. Does nothing if any of them changed a znode. Returns whether the log was truncated.
fn truncate_session_only_txns(
    dirs: &DataDirs,
    settings: &StoreSettings,
    standalone_start_zxid: Zxid,
    last_zxid: Zxid,
) -> Result<bool, IoFailure> {
    let options = settings.replay_options();
    let replayed = replay_logs(
        dirs,
        standalone_start_zxid,
        &options,
        &mut |_, record, _| match record.txn {
            Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Error(_) => Ok(()),
            _ => Err("a write".into()),
        },
    );
    let count = last_zxid.0.abs_diff(standalone_start_zxid.0);
    if !replayed.is_ok_and(|replayed| replayed.records == count) {
        return Ok(false);
    }
    quarantine::preserve_records_after(dirs, standalone_start_zxid, QuarantineReason::Trunc)?;
    match truncate_history(dirs, standalone_start_zxid, &options) {
        Err(ox_txnlog::TruncateError::Io(failure)) => Err(failure),
        truncated => Ok(truncated.is_ok()),
    }
}

/// Quarantines logs that cannot be replayed, because there is no snapshot and they do not start at
/// the first transaction.
fn quarantine_logs_without_snapshot(
    dirs: &DataDirs,
    survey: &mut DataDirInspection,
) -> Result<(), IoFailure> {
    let Some(LogSpan { oldest, newest }) = LogSpan::from_dirs(dirs)? else {
        return Ok(());
    };
    tracing::error!(
        "there is no snapshot in {}, and the transaction logs begin with zxid {oldest}, so \
         they cannot be replayed; moving them into quarantine (oxkeeper doctor explain \
         LOG-4)",
        dirs.snap.display()
    );
    let mut facts = survey.build_observations(LastZxidAndDigest::default(), false);
    facts.missing_log = Some(newest);
    meta::write(dirs, classify_data_dir(&facts), facts.last_acked_zxid())?;
    survey.stored = meta::read(dirs)?;
    QuarantineEntry::with_next_number(dirs, QuarantineReason::Logs)?
        .move_logs(&dirs.log.join(log_name(newest)))
}

/// Quarantines the snapshots and logs, and starts the member with an empty database so that it is
/// repaired from the other members. The member cannot vote in this state.
fn start_in_repair_mode(
    dirs: &DataDirs,
    settings: &StoreSettings,
    survey: &DataDirInspection,
) -> Result<(StartedStore, LoadStats), StartError> {
    let metadata = next_metadata(survey.stored.record.metadata, RecoveryEvent::Quarantined);
    let entry = if survey.is_repairing() {
        resume_repair(dirs, metadata)?
    } else {
        begin_repair(dirs, metadata, false)?
    };
    let found = load_database(dirs, settings)?;
    let epochs = match load_epochs_for_empty_server(dirs) {
        // A server without a vote need not honor an accepted epoch that it cannot read.
        Err(EpochError::InvalidEpoch { .. }) => {
            entry.move_file("acceptedEpoch")?;
            load_epochs_for_empty_server(dirs)?
        }
        epochs => epochs?,
    };
    let data = build_startup_state(dirs, settings, metadata, None);
    advice::log_unhealthy_data_state(&data, None);
    Ok(StartedStore::from_loaded(found, Some(epochs), false, data))
}

/// Stores `metadata`, which marks the repair as started, and moves the snapshots and logs into a
/// new quarantine directory.
pub(crate) fn begin_repair(
    dirs: &DataDirs,
    metadata: DataDirMetadata,
    has_foreign_logs: bool,
) -> Result<QuarantineEntry, IoFailure> {
    quarantine::retain_superseded_entries(dirs)?;
    // A second entry would hide the first from `oxkeeper recover`.
    let is_repeated = meta::read(dirs)?.record.metadata.state == metadata.state;
    let reason = if is_repeated {
        QuarantineReason::Partial
    } else {
        QuarantineReason::Repair
    };
    let entry = QuarantineEntry::with_next_number(dirs, reason)?;
    entry.transfer_history(|| {
        // Do this before recording the repair, because a resumed repair cannot tell that the data
        // is foreign.
        if has_foreign_logs {
            entry.move_file("acceptedEpoch")?;
        }
        meta::write(dirs, metadata, None)
    })?;
    quarantine_corrupt_files(dirs, &entry)?;
    Ok(entry)
}

/// Quarantines the files left by an interrupted repair: the remaining old data, or partially
/// received new data.
pub(crate) fn resume_repair(
    dirs: &DataDirs,
    metadata: DataDirMetadata,
) -> Result<QuarantineEntry, IoFailure> {
    let entry = QuarantineEntry::with_next_number(dirs, QuarantineReason::Partial)?;
    meta::write(dirs, metadata, None)?;
    quarantine_corrupt_files(dirs, &entry)?;
    entry.move_history()?;
    Ok(entry)
}

/// Loads the epochs for a server that has no data. Such a server has no current epoch, even if one
/// is stored on disk.
fn load_epochs_for_empty_server(dirs: &DataDirs) -> Result<StoredEpochs, EpochError> {
    let found = EpochFiles::open(dirs).load(NO_DATABASE_ZXID)?;
    Ok(StoredEpochs {
        current: None,
        ..found
    })
}

pub(crate) fn history_tip(state: &DatabaseState) -> LastZxidAndDigest {
    LastZxidAndDigest {
        zxid: state.tree.last_zxid(),
        digest: state.tree.digest(),
    }
}

fn build_startup_state(
    dirs: &DataDirs,
    settings: &StoreSettings,
    metadata: DataDirMetadata,
    last_acked_zxid: Option<Zxid>,
) -> StartupState {
    let terms = meta::read_terms(dirs).into_iter();
    StartupState {
        metadata,
        term_history: terms.map(|[term, last]| TermEnd { term, last }).collect(),
        acked_up_to: last_acked_zxid,
        is_initialized: false,
        repairs: settings.member.is_some_and(|member| member.repairs),
        now_ms: WallMs(settings.now_ms),
        advice: advice::general_recovery_advice(dirs, settings).into(),
    }
}

impl StartedStore {
    fn from_loaded(
        found: LoadedDatabase,
        epochs: Option<StoredEpochs>,
        may_begin: bool,
        data: StartupState,
    ) -> (Self, LoadStats) {
        let started = Self {
            state: found.state,
            history: found.history,
            epochs,
            snapshot: found.snapshot,
            data,
            wants_snapshot: found.snapshot.is_none() && may_begin,
        };
        (started, found.stats)
    }
}
