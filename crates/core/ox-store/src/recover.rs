//! `oxkeeper recover`: declares the data of a stopped server authoritative.
//!
//! Invariants: nothing is deleted, and an interrupted run can be repeated.

use std::path::PathBuf;

use ox_proto::{
    ClusterId, DataDirMetadata, DataLineage, DataState, LastZxidAndDigest, RecoveryCommand, Zxid,
};
use ox_state::DatabaseState;
use ox_txnlog::quarantine::{self, QuarantineEntry, QuarantineReason};
use ox_txnlog::{
    DataDirs, EpochFiles, EpochKind, MissingLog, forget_missing_log, meta, shell_quote,
};
use ox_zab::recovery::classify_data_dir;

use crate::fallback_configs::quarantine_corrupt_files;
use crate::image::write_snapshot;
use crate::load::load_database;
use crate::settings::{MemberSettings, StoreSettings};
use crate::start::{DataDirInspection, history_tip, new_cluster_id, resume_repair};
use crate::start_error::StartError;

/// Describes the data that `oxkeeper recover` would keep.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The metadata of the data directory before the recovery is applied, as the server would
    /// determine it at startup.
    pub before: DataDirMetadata,
    /// The last zxid and tree digest of the data that the recovery keeps.
    pub tip: LastZxidAndDigest,
    pub znodes: usize,
    /// The last zxid that a fuzzy snapshot partly includes, if the logs end before it.
    pub unlogged_end: Option<Zxid>,
    /// The missing transaction log, if any. Applying the recovery accepts the loss of the
    /// transactions in that log.
    pub missing: Option<MissingLog>,
    /// The last zxid at the time of the most recent clean shutdown, if it is known.
    pub stopped_at: Option<Zxid>,
    /// The quarantine directory that the snapshots and logs were moved to. It is set only if an
    /// attempt to replace them with data from other members was interrupted.
    pub quarantined: Option<PathBuf>,
    state: DatabaseState,
    survey: DataDirInspection,
}

impl RecoveryPlan {
    /// Returns the directories from which [`plan`](Self::plan) loads the snapshots and logs.
    ///
    /// # Errors
    /// Returns an error if the metadata or the quarantine directory cannot be read.
    pub fn locate_source_dirs(dirs: &DataDirs) -> Result<DataDirs, StartError> {
        locate_data_to_recover(dirs, &DataDirInspection::inspect(dirs)?)
            .map(|(_, _, source)| source)
    }

    /// Loads the snapshots and logs to determine which data a recovery would keep. No files are
    /// modified if the directories use a dry-run disk.
    ///
    /// # Errors
    /// Returns an error if the data cannot be loaded.
    pub fn plan(dirs: &DataDirs, settings: &StoreSettings) -> Result<Self, StartError> {
        let survey = DataDirInspection::inspect(dirs)?;
        let (entry, held, source) = locate_data_to_recover(dirs, &survey)?;
        // With these settings, logs without a snapshot are accepted only from the first transaction.
        let settings = StoreSettings {
            trust_empty: true,
            member: Some(MemberSettings::default()),
            ..settings.clone()
        };
        let found = load_database(&source, &settings)?;
        let tip = history_tip(&found.state);
        if tip.zxid == Zxid::ZERO {
            check_legacy_quarantine(dirs)?;
        }
        let facts = held.build_observations(tip, false);
        Ok(Self {
            before: classify_data_dir(&survey.build_observations_from_database(&found)),
            tip,
            znodes: found.state.tree.node_count(),
            unlogged_end: found
                .unlogged_end
                .filter(|&end| tip.zxid < end && end.counter() != 0),
            stopped_at: facts.last_acked_zxid(),
            missing: held.missing.filter(|_| !facts.snapshot_covers_log()),
            quarantined: entry.map(|entry| entry.path()),
            state: found.state,
            survey,
        })
    }

    /// Marks the recovered data as the authoritative copy for the ensemble, and returns its new
    /// cluster ID. The directories must be locked.
    ///
    /// # Errors
    /// Returns an error if an epoch file cannot be read, or a file cannot be written.
    pub fn apply(self, dirs: &DataDirs, settings: &StoreSettings) -> Result<ClusterId, StartError> {
        quarantine::retain_superseded_entries(dirs)?;
        if self.survey.is_repairing() && self.quarantined.is_some() {
            resume_repair(dirs, self.survey.stored.record.metadata)?;
        } else if let Some(missing) = self.survey.detect_foreign_logs() {
            QuarantineEntry::with_next_number(dirs, QuarantineReason::Logs)?
                .move_logs(&missing.path)?;
        }
        quarantine_corrupt_files(
            dirs,
            &QuarantineEntry::with_next_number(dirs, QuarantineReason::Doctor)?,
        )?;
        // The next start replays nothing, so mismatching digests in the log no longer matter.
        write_snapshot(dirs, settings, self.state)?;
        let files = EpochFiles::open(dirs);
        let current = files
            .read_unvalidated(EpochKind::Current)?
            .max(self.tip.zxid.epoch());
        files.store_epoch(
            EpochKind::Accepted,
            files.highest_stored_epoch()?.max(current),
        )?;
        files.store_epoch(EpochKind::Current, current)?;
        let cluster = new_cluster_id(settings);
        let lineage = DataLineage {
            cluster,
            // Members accept only a timestamp that is later than their own last recovery.
            restored_at: settings
                .now_ms
                .max(self.before.lineage.restored_at.saturating_add(1)),
            ..DataLineage::default()
        };
        let state = DataState::Authoritative(RecoveryCommand::Recover);
        let metadata = DataDirMetadata {
            lineage,
            state,
            ..DataDirMetadata::default()
        };
        meta::write(dirs, metadata, None)?;
        forget_missing_log(dirs)?;
        Ok(cluster)
    }
}

/// Locates the snapshots and logs to recover, excluding logs that belong to another server. If a
/// repair from peers was interrupted, the files are in a quarantine subdirectory.
///
/// Returns that subdirectory (if any), the [`DataDirInspection`] result, and the directories to
/// load the files from.
fn locate_data_to_recover(
    dirs: &DataDirs,
    survey: &DataDirInspection,
) -> Result<(Option<QuarantineEntry>, DataDirInspection, DataDirs), StartError> {
    let mut entries = quarantine::list_entries(dirs)?.into_iter();
    let entry =
        entries.rfind(|entry| entry.reason == QuarantineReason::Repair && survey.is_repairing());
    let mut source = entry.as_ref().map_or(dirs, |entry| &entry.dirs).clone();
    // With a separate `dataLogDir`, one half of the entry may be on a volume that was lost.
    if !dirs.disk().is_dir(&source.log) {
        source.log.clone_from(&source.snap);
    } else if !dirs.disk().is_dir(&source.snap) {
        source.snap.clone_from(&source.log);
    }
    let held = DataDirInspection::inspect(&source)?;
    if held.detect_foreign_logs().is_some() {
        source.log.clone_from(&source.snap);
    }
    Ok((entry, held, source))
}

/// Returns an error if Oxkeeper 0.1 has quarantined the snapshots
/// and logs by renaming them with a prefix. The recovery would not find those files and would
/// produce an empty tree.
fn check_legacy_quarantine(dirs: &DataDirs) -> Result<(), StartError> {
    let mut commands = Vec::new();
    for dir in dirs.distinct_dirs() {
        if let Some(prefix) = quarantine::find_legacy_prefix(dirs.disk(), dir)? {
            let dir = shell_quote(dir);
            commands.push(format!(
                "(cd {dir} && for f in {prefix}*; do mv \"$f\" \"${{f#{prefix}}}\"; done)"
            ));
        }
    }
    if commands.is_empty() {
        Ok(())
    } else {
        Err(StartError::LegacyQuarantine(commands.join("; ")))
    }
}
