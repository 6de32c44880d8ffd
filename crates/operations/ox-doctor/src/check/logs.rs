//! Checks whether a server can replay the transaction logs, and what would be lost.

use ox_proto::Zxid;
use ox_txnlog::{
    DataDirs, EntryDefect, IoContext, IoFailure, RealDisk, ReplayError, ReplayWarning,
};

use super::records::TxnRecordChecker;
use super::snapshots::ReplayBase;
use crate::finding::Finding;
use crate::history::{LogFileSummary, LogHistory};
use crate::id::Id;
use crate::repair::is_followed_by_records;
use crate::report::DiagnosticReport;
use crate::startup_errors;
use ox_toolkit::directory_in_use;

/// Checks the transaction logs and returns a summary of their usable records, or `None` if a server
/// would fail before reading them.
pub(super) fn check_transaction_logs(
    dirs: &DataDirs,
    base: &ReplayBase,
    report: &mut DiagnosticReport,
) -> Result<Option<LogHistory>, IoFailure> {
    let logs = ox_txnlog::list_log_files(&RealDisk, &dirs.log).io_context("list", &dirs.log)?;
    let after = base.zxid();
    let is_written = directory_in_use::may_have_active_writer(&dirs.log);
    let mut records = TxnRecordChecker::new(base);
    let mut history = LogHistory::read(&logs, after, &mut |logs, record| {
        records.check_record(logs, record)
    })?;
    records.report_findings(&dirs.snap, report);
    if !base.is_usable {
        return Ok(None);
    }
    match history.replay_logs(dirs, &logs, after) {
        Ok(replayed) => {
            let warnings = replayed.warnings.iter();
            let warnings = warnings.filter(|warning| {
                !is_written
                    || is_followed_by_records(warning) && is_still_torn(dirs, after, warning)
            });
            report
                .findings
                .extend(warnings.map(|warning| replay_warning_finding(warning, &history)));
            // A server skips the logs that the snapshot covers entirely.
            let read = logs.partition_point(|&(_, zxid)| zxid <= after);
            let covered = &history.logs[..read.saturating_sub(1)];
            report_corrupt_old_logs(covered, after, report);
        }
        Err(ReplayError::Io(failure)) => return Err(failure),
        // The last record is being written.
        Err(ReplayError::Corrupt { path, offset, .. })
            if is_written
                && history.is_intact_newest_log(&path)
                && !is_synced_data_corrupt(dirs, after, offset) => {}
        Err(error) => report
            .findings
            .push(replay_error_finding(&error, &history, after)),
    }
    Ok(Some(history))
}

/// Returns whether a second read of the logs also fails at offset `error_offset`, within data that was
/// already synced to disk. This indicates real corruption, because a write in progress cannot cause
/// it.
fn is_synced_data_corrupt(dirs: &DataDirs, after_zxid: Zxid, error_offset: u64) -> bool {
    matches!(
        replay_again(dirs, after_zxid),
        Err(ReplayError::Corrupt { offset, evidence: ox_txnlog::CorruptionEvidence::Synced(_), .. }) if offset == error_offset
    )
}

/// Returns whether a second read finds the log torn at the same place. A running server may have been
/// writing a batch there.
fn is_still_torn(dirs: &DataDirs, after_zxid: Zxid, warning: &ReplayWarning) -> bool {
    if let ReplayWarning::TornTail {
        path,
        offset,
        damage,
        ..
    } = warning
        && directory_in_use::is_batch_in_progress(path, *offset, *damage)
    {
        return false;
    }
    let place = |warning: &ReplayWarning| match warning {
        ReplayWarning::TornTail { path, offset, .. } => Some((path.clone(), *offset)),
        ReplayWarning::EmptyLog(_) => None,
    };
    match replay_again(dirs, after_zxid) {
        Ok(warnings) => warnings.iter().any(|again| place(again) == place(warning)),
        Err(ReplayError::Corrupt { path, offset, .. }) => place(warning) == Some((path, offset)),
        Err(_) => true,
    }
}

fn replay_again(dirs: &DataDirs, after_zxid: Zxid) -> Result<Vec<ReplayWarning>, ReplayError> {
    let options = ox_txnlog::ReplayOptions {
        max_record: ox_proto::TxnRecord::MAX_LEN,
        ..Default::default()
    };
    let replayed = ox_txnlog::replay_logs(dirs, after_zxid, &options, &mut |_, _, _| Ok(()))?;
    Ok(replayed.warnings)
}

/// Converts a log replay warning to a finding. These warnings are normal after a crash. Oxkeeper
/// repairs the log at startup, but Apache ZooKeeper does not always do so.
fn replay_warning_finding(warning: &ReplayWarning, history: &LogHistory) -> Finding {
    match warning {
        ReplayWarning::TornTail {
            path,
            offset,
            damage,
            after,
        } => {
            let what = warning.to_string();
            let found = match damage {
                _ if after.is_some() => Finding::new_problem(
                    Id::Log2,
                    format!("{what}. The server skips the following: {}", history.lost),
                ),
                EntryDefect::Length(_) | EntryDefect::Checksum => Finding::new_problem(
                    Id::Log1,
                    format!("{what}. Apache ZooKeeper cannot start from this log"),
                ),
                _ => Finding::new_warning(Id::Log1, what),
            };
            found
                .with_path(path)
                .with_offset(*offset)
                .with_last_healthy_time(history.last_time)
        }
        ReplayWarning::EmptyLog(path) => {
            let length = path.metadata().map_or(0, |found| found.len());
            let path_shown = path.display();
            let found = match length {
                0 => Finding::new_warning(Id::Log3, format!("{path_shown} is empty")),
                length => Finding::new_problem(
                    Id::Log3,
                    format!(
                        "{path_shown} has {length} bytes but no records. Apache ZooKeeper \
                         cannot start from this log"
                    ),
                ),
            };
            found
                .with_path(path)
                .with_last_healthy_time(history.last_time)
        }
    }
}

/// Describes a replay error that prevents startup, and the resulting data loss.
fn replay_error_finding(error: &ReplayError, history: &LogHistory, after_zxid: Zxid) -> Finding {
    let (path, offset, zxid) = match error {
        ReplayError::Io(failure) => (&failure.path, None, None),
        ReplayError::NotALog { path, .. } => (path, None, None),
        ReplayError::Corrupt { path, offset, .. } => (path, Some(*offset), None),
        ReplayError::FirstZxidTooLow { path, zxid } => (path, None, Some(*zxid)),
        ReplayError::Record {
            path, offset, zxid, ..
        }
        | ReplayError::Gap {
            path, offset, zxid, ..
        }
        | ReplayError::Order {
            path, offset, zxid, ..
        }
        | ReplayError::Apply {
            path, offset, zxid, ..
        } => (path, Some(*offset), Some(*zxid)),
    };
    let cost = match (history.lost.is_empty(), history.may_have_epoch_gap) {
        (false, _) => format!(
            "The data is intact up to {}. The following would be lost: {}",
            history.last, history.lost
        ),
        (true, true) => format!("The last transactions before {} may be lost", history.last),
        (true, false) if history.last == after_zxid => {
            format!("The snapshot at {after_zxid} contains all readable transactions")
        }
        (true, false) => format!(
            "All transactions up to {} can still be recovered from the snapshot and the logs",
            history.last
        ),
    };
    let what = format!("{error}. {cost}");
    let mut found = Finding::new_problem(startup_errors::replay_fault_id(error), what)
        .with_path(path)
        .into_fatal();
    found.offset = offset;
    found.zxid = zxid;
    let corrupt = history.logs.iter().find(|log| log.path == *path);
    let corruption = corrupt.and_then(|log| log.corruptions.first());
    found
        .with_last_healthy_time(corruption.map_or(history.last_time, |corruption| corruption.since))
}

/// Reports corruption in logs older than the snapshot, which only `oxkeeper history` and `oxkeeper
/// restore` read.
fn report_corrupt_old_logs(
    logs: &[LogFileSummary],
    after_zxid: Zxid,
    report: &mut DiagnosticReport,
) {
    for log in logs {
        for corruption in log
            .corruptions
            .iter()
            .filter(|corruption| !corruption.is_tail)
        {
            let what = format!(
                "{} at offset {}: {}. The snapshot at {after_zxid} covers this log, but oxkeeper \
                 history and restore need it",
                log.path.display(),
                corruption.offset,
                corruption.reason
            );
            let found = Finding::new_warning(Id::Log2, what).with_path(&log.path);
            report.findings.push(
                found
                    .with_offset(corruption.offset)
                    .with_last_healthy_time(corruption.since),
            );
        }
    }
}
