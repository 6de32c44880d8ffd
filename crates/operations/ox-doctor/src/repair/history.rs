//! Makes the logs replayable, by dropping corrupt records that the snapshot covers and truncating
//! at the first gap or corrupt record after it.
//!
//! Invariant: no usable transaction is dropped. If a member loses transactions, its metadata
//! records that, and it neither serves nor can be elected until it has synchronized with a leader.

use std::path::Path;

use ox_proto::{DataDirMetadata, DataLossKind, DataState, FenceReason, LastZxidAndDigest, Zxid};
use ox_store::{DataDirInspection, recover_command};
use ox_toolkit::snapshot::SnapshotItemParser;
use ox_txnlog::{
    CorruptionEvidence, DataDirs, IoContext, LoadOptions, LogReplacementKind, RealDisk,
    ReplayError, ReplayOptions, ReplayWarning, load_newest_snapshot, log_name,
};
use ox_zab::recovery::classify_data_dir;

use super::changes::{FileChanges, FileContent, FileWrite};
use super::plan::{RepairError, RepairPlan, convert_snapshot_error};
use crate::history::{LogFileSummary, LogHistory, LostTransactions, ZxidRange};
use crate::id::Id;

/// The name of the file that records how far the log has been synced to disk. Truncating the log
/// invalidates the recorded offset.
pub(crate) const SYNC_MARKER_FILE: &str = "oxkeeper.synced";

/// Plans a transaction log repair. If `truncate` is set, each log that contains an inconsistent
/// record is truncated just before the first such record.
pub(super) fn plan_log_repair(
    id: Id,
    dirs: &DataDirs,
    truncate: bool,
) -> Result<RepairPlan, RepairError> {
    let survey =
        DataDirInspection::inspect(dirs).map_err(|error| RepairError::Manual(error.to_string()))?;
    let missing = survey.missing.clone();
    if let Some(missing) = missing
        .as_ref()
        .filter(|log| log.instead != LogReplacementKind::Nothing)
    {
        return Err(RepairError::Manual(format!(
            "{missing}. Mount the right volume, or correct dataLogDir. Nothing was changed."
        )));
    }
    let loaded = load_newest_snapshot(dirs, LoadOptions::default(), || {
        SnapshotItemParser::new(|_: ox_toolkit::snapshot::SnapshotItem<'_>| Ok(()))
    });
    let (after, snapshot_end, unlogged_end) = loaded
        .map_err(convert_snapshot_error)?
        .map_or((Zxid::ZERO, None, None), |it| {
            (it.file.zxid, it.tail.last_zxid, it.unlogged_end)
        });
    let logs = ox_txnlog::list_log_files(&RealDisk, &dirs.log).io_context("list", &dirs.log)?;
    let mut history = LogHistory::read(&logs, after, &mut |_, _| {})?;
    let replayed = history.replay_logs(dirs, &logs, after);
    let mut changes = FileChanges::default();
    let mut lost = history.lost.clone();
    // The replay warnings to repair, or `None` to repair all corruption.
    let mut torn = None;
    let mut refused = None;
    match replayed {
        Err(ReplayError::Io(failure)) => return Err(failure.into()),
        Err(error) => {
            lost.may_be_more |= history.may_have_epoch_gap;
            refused = Some(error);
        }
        Ok(replayed) => {
            // A torn tail was never acknowledged, unless valid records follow it.
            if !replayed.warnings.iter().any(is_followed_by_records) {
                lost = LostTransactions::default();
            }
            torn = Some(replayed.warnings);
        }
    }
    let mut is_truncated = false;
    for log in &history.logs {
        let needs_repair = match &torn {
            // Older logs may have harmless torn tails from earlier crashes.
            Some(torn) => {
                torn.iter()
                    .any(|warning| is_warning_about_log(warning, &log.path))
                    || log.corruptions.iter().any(|it| !it.is_tail)
            }
            None => !log.corruptions.is_empty(),
        };
        if needs_repair || is_truncated || log.is_truncated {
            keep_usable_records(log, dirs, is_truncated, &mut changes);
        }
        is_truncated |= log.is_truncated;
    }
    let mut last = history.last;
    let facts = |zxid| {
        survey
            .build_observations(LastZxidAndDigest { zxid, digest: 0 }, false)
            .with_snapshot_end(unlogged_end)
    };
    let missing = missing.filter(|_| !facts(last).snapshot_covers_log());
    if let Some(missing) = &missing {
        lost.may_be_more = true;
        changes.removals.extend(missing.markers.iter().cloned());
    }
    let stored = survey.stored.record.metadata;
    let is_member = is_ensemble_member_dir(dirs, last, stored.state);
    let is_incomplete = !facts(last).is_stale()
        && matches!(
            stored.state,
            DataState::Recovering(DataLossKind::Log)
                | DataState::Fenced(FenceReason::IncompleteFork)
        );
    if is_incomplete && !is_member {
        // A standalone server has no peer that could send the rest.
        let state = DataState::Forked;
        changes.metadata = Some((DataDirMetadata { state, ..stored }, None));
    }
    let synced = dirs.distinct_dirs().map(|dir| dir.join(SYNC_MARKER_FILE));
    let synced: Vec<_> = synced.filter(|path| path.exists()).collect();
    if changes.is_empty() && missing.is_none() {
        let advise = || {
            if is_member {
                crate::repair::advise_incomplete_member(dirs)
            } else {
                format!(
                    "Restore a backup, or keep the usable records with: {}",
                    recover_command(dirs)
                )
            }
        };
        match refused {
            // The log was truncated at a record boundary, so only `oxkeeper.synced` reveals the
            // loss.
            Some(ReplayError::Corrupt {
                evidence: CorruptionEvidence::Synced(_),
                ..
            }) => lost.may_be_more = true,
            Some(_) if truncate => {
                last = truncate_at_error(dirs, &history, after, &mut changes);
                lost.may_be_more = true;
                let is_known = last < history.last;
                lost.missing_range = last
                    .next()
                    .filter(|_| is_known)
                    .map(|it| [it, history.last]);
            }
            Some(error) => {
                return Err(RepairError::Manual(format!(
                    "{error}. It is unknown which records are correct, so nothing was changed. {}",
                    advise()
                )));
            }
            None if !classify_data_dir(&facts(last)).state.is_complete() => {
                return Err(RepairError::Manual(format!(
                    "The logs are usable, but {}. Nothing was changed. {}",
                    ox_store::describe_data_state(classify_data_dir(&facts(last)).state),
                    advise()
                )));
            }
            None => return Err(RepairError::Healthy(id)),
        }
    }
    changes.removals.extend(synced);
    let mut notes = Vec::new();
    if !is_member && !truncate && Some(last) < snapshot_end {
        notes.push(format!(
            "The snapshot contains parts of later transactions. If the server then refuses to \
             start, run: {}",
            recover_command(dirs)
        ));
    }
    if !lost.is_empty() && is_member {
        let mut facts = facts(last);
        facts.missing_log = Some(missing.map_or(last.next().unwrap_or(last), |log| log.first));
        changes.metadata = Some((classify_data_dir(&facts), facts.last_acked_zxid()));
        notes.push(
            "This is an ensemble member. If the other members have a leader, prefer \
             'oxkeeper repair-from-peers zoo.cfg', which loses no data."
                .to_owned(),
        );
        notes.push(
            "Apache ZooKeeper would vote with the truncated history. Start it on this \
             directory only while the other members have a leader."
                .to_owned(),
        );
    }
    Ok(RepairPlan {
        changes,
        lost,
        last: Some(last),
        notes,
        purges: false,
    })
}

/// Returns whether a partially written record is followed by valid records, which a server would
/// skip during replay.
pub(crate) fn is_followed_by_records(warning: &ReplayWarning) -> bool {
    matches!(warning, ReplayWarning::TornTail { after: Some(_), .. })
}

/// Returns whether the data directory belongs to an ensemble member rather than a standalone
/// server.
fn is_ensemble_member_dir(dirs: &DataDirs, last_zxid: Zxid, state: DataState) -> bool {
    // A standalone server has epochs too, after a restore or `oxkeeper recover`.
    let is_standalone = state == DataState::Forked && !dirs.snap.with_file_name("myid").exists();
    !is_standalone && (last_zxid.epoch() > 0 || dirs.snap.join("currentEpoch").exists())
}

/// Plans to truncate the logs just before the record that failed to replay. Returns the last
/// remaining zxid.
fn truncate_at_error(
    dirs: &DataDirs,
    history: &LogHistory,
    after_zxid: Zxid,
    changes: &mut FileChanges,
) -> Zxid {
    let options = ReplayOptions {
        max_record: ox_proto::TxnRecord::MAX_LEN,
        ..ReplayOptions::default()
    };
    let mut last = after_zxid;
    let replayed = ox_txnlog::replay_logs(dirs, after_zxid, &options, &mut |_, record, _| {
        last = record.header.zxid;
        Ok(())
    });
    let Err(
        ReplayError::Record { path, .. }
        | ReplayError::Order { path, .. }
        | ReplayError::Gap { path, .. }
        | ReplayError::FirstZxidTooLow { path, .. }
        | ReplayError::Corrupt { path, .. }
        | ReplayError::NotALog { path, .. },
    ) = replayed
    else {
        return last;
    };
    let truncated = history.logs.iter().skip_while(|log| log.path != path);
    changes
        .removals
        .extend(truncated.map(|log| log.path.clone()));
    let first = path.file_name().and_then(ox_txnlog::parse_log_name);
    if let Some(first) = first.filter(|&first| first <= last && after_zxid < last) {
        changes.writes.push(FileWrite {
            what: format!("the records up to {last}"),
            content: FileContent::Records {
                of: path.clone(),
                run: ZxidRange { first, last },
            },
            path,
        });
    }
    last
}

fn is_warning_about_log(warning: &ReplayWarning, log: &Path) -> bool {
    match warning {
        ReplayWarning::TornTail { path, .. } | ReplayWarning::EmptyLog(path) => path == log,
    }
}

/// Plans to rewrite `log` so that it contains only its usable records. If `follows_truncated_log` is set, an
/// earlier log was truncated, so no record in this log is usable.
fn keep_usable_records(
    log: &LogFileSummary,
    dirs: &DataDirs,
    follows_truncated_log: bool,
    changes: &mut FileChanges,
) {
    changes.removals.insert(log.path.clone());
    if let Some(run) = log.run.filter(|_| !follows_truncated_log) {
        changes.writes.push(FileWrite {
            path: dirs.log.join(log_name(run.first)),
            what: format!(
                "the records from {} to {} of {}",
                run.first,
                run.last,
                log.path.display()
            ),
            content: FileContent::Records {
                of: log.path.clone(),
                run,
            },
        });
    }
}
