//! Determines the recovery state in which a server would start, using the server's own startup
//! code.

use ox_command::layout::is_locked;
use ox_proto::{DataDirMetadata, DataState, FenceReason};
use ox_store::{
    DataDirInspection, FORMER_MEMBER_ADVICE, StartError, describe_data_state,
    describe_former_member, describe_lost_snapshots, has_lost_snapshots, last_replicated_zxid,
    recover_command, standalone_metadata,
};
use ox_txnlog::{DataDirs, IoFailure};
use ox_zab::recovery::{DataDirObservations, classify_data_dir};

use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::repair::advise_incomplete_member;
use crate::report::DiagnosticReport;
use crate::startup_errors;

/// Reads the metadata and marker files in a data directory. If they would prevent a server from
/// starting, reports a finding and returns `None`.
pub(super) fn read_metadata_and_markers(
    dirs: &DataDirs,
    report: &mut DiagnosticReport,
) -> Result<Option<DataDirInspection>, IoFailure> {
    let survey = match DataDirInspection::inspect(dirs) {
        // A running server may have just rolled its log, so retry once.
        Ok(survey) if survey.missing.is_some() => DataDirInspection::inspect(dirs),
        survey => survey,
    };
    match survey {
        Ok(survey) => Ok(Some(survey)),
        Err(StartError::Dirs(ox_txnlog::DirError::Io(failure))) => Err(failure),
        Err(error) => {
            let found =
                Finding::new_problem(startup_errors::start_fault_id(&error), error.to_string());
            report
                .findings
                .push(found.with_path(&dirs.log).into_fatal());
            Ok(None)
        }
    }
}

/// Returns the metadata with which a server would start, and reports a finding if its recovery
/// state would prevent it from serving or leading.
///
/// `is_loadable` is false if the snapshots and logs cannot be loaded, which the caller has already
/// reported. `is_standalone` is false if the server's configuration is unknown.
pub(super) fn check_recovery_state(
    dirs: &DataDirs,
    inspection: &DataDirInspection,
    facts: &DataDirObservations,
    is_loadable: bool,
    is_standalone: bool,
    report: &mut DiagnosticReport,
) -> DataDirMetadata {
    let metadata = classify_data_dir(facts);
    let state = metadata.state;
    let is_foreign = inspection.detect_foreign_logs().is_some();
    let missing = inspection.missing.as_ref();
    let missing = missing.filter(|_| is_foreign || !facts.snapshot_covers_log());
    if has_lost_snapshots(dirs, &metadata) {
        let found = Finding::new_problem(Id::Log4, describe_lost_snapshots(dirs));
        report.findings.push(found.with_path(&dirs.snap));
    }
    let member = match state {
        DataState::Fenced(_) => "A member is fenced",
        DataState::Recovering(_) => "A member cannot be elected until a leader has synchronized it",
        _ if is_foreign => "A member quarantines these logs",
        DataState::Unverified => "A healthy member with other data does not vote for it",
        _ => return metadata,
    };
    let mut causes = Vec::from_iter(inspection.stored.corruption.clone());
    causes.extend(missing.map(|log| {
        format!(
            "{log}, so writes starting at zxid {} may be missing",
            log.first
        )
    }));
    if causes.is_empty() || state == DataState::Fenced(FenceReason::Diverged) {
        causes.push(format!(
            "{}: {}",
            dirs.snap.display(),
            describe_data_state(state)
        ));
    }
    let mut what = causes.join("; ");
    if is_loadable && !is_standalone {
        what += &format!(". {member}");
    }
    if is_foreign || !state.is_complete() {
        what += ". A standalone server refuses to start";
    }
    let has_logs = ox_txnlog::LogSpan::from_dirs(dirs).is_ok_and(|logs| logs.is_some());
    if missing.is_some() && !has_logs && dirs.snap == dirs.log {
        what += ". If this server has a separate dataLogDir, make sure that zoo.cfg sets it, and \
                 check that zoo.cfg before you change any data";
    } else if missing.is_some() {
        what += ". First check that the log volume is mounted and that dataLogDir is correct";
    }
    let recover = recover_command(dirs);
    if is_standalone && is_locked(&dirs.snap) {
        what += ". The server is running: save its tree before you stop it";
    } else if is_standalone {
        what += &format!(". To continue with this data, stop the server and run: {recover}");
    } else {
        what += &format!(". {}", advise_incomplete_member(dirs));
    }
    let found = Finding::new_problem(startup_errors::state_fault_id(state), what);
    report.findings.push(match missing {
        Some(log) => found.with_path(&log.path).with_zxid(log.first),
        None => found.with_path(&dirs.snap),
    });
    metadata
}

/// Adds a note if a standalone server would start with the data of an ensemble member. It is no
/// finding, because the check of a stopped server must not keep it from starting.
pub(super) fn note_former_member(
    dirs: &DataDirs,
    facts: &DataDirObservations,
    report: &mut DiagnosticReport,
) {
    let metadata = standalone_metadata(classify_data_dir(facts), facts, facts.tip);
    let mut causes = report.findings.iter().map(|found| found.cause);
    if !report.has_former_member
        && !causes.any(|cause| cause == Some(Cause::FormerMember))
        && let Some(zxid) = last_replicated_zxid(dirs, &metadata)
    {
        let what = describe_former_member(zxid);
        report
            .notes
            .push(format!("{}: {what}. {FORMER_MEMBER_ADVICE}", Id::Cfg1));
    }
}

#[cfg(test)]
mod tests;
