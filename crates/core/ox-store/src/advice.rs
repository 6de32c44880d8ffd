//! Operator guidance for recovery states, including the commands that resolve them.

use std::path::Path;

use ox_proto::{DataState, FenceReason};
use ox_txnlog::{
    DataDirs, LogSpan, MissingLog, ReplayError, error_chain, read_durable_log_position, shell_quote,
};
use ox_zab::StartupState;

use crate::load::LoadError;
use crate::settings::StoreSettings;
use crate::start_error::{StartError, describe_data_state};

/// The instructions for a member without a snapshot whose logs start at the beginning of a later
/// epoch. Earlier epochs may have had transactions, so the logs cannot be replayed.
pub const LATER_EPOCH_ADVICE: &str = "snapshot.trust.empty would quarantine these logs, because \
    they begin after the first epoch, as in a ZooKeeper 3.4 ensemble that had several elections \
    before its first write. If the other members have a leader, run \
    'oxkeeper repair-from-peers zoo.cfg' and start this member. Otherwise run \
    'oxkeeper backup zoo.cfg FILE' while 3.4 is running, and restore that backup on every member";

/// Returns the `oxkeeper recover` command line that an operator should run for these data
/// directories.
pub fn recover_command(dirs: &DataDirs) -> String {
    let (data, logs) = (quote_parent(&dirs.snap), quote_parent(&dirs.log));
    // Without the flag, missing logs would be indistinguishable from an omitted `dataLogDir`.
    let has_logs = LogSpan::from_dirs(dirs).is_ok_and(|logs| logs.is_some());
    let has_snapshots = ox_txnlog::list_snapshots(dirs).is_ok_and(|found| !found.is_empty());
    if data == logs && has_logs && has_snapshots {
        format!("oxkeeper recover {data} --yes")
    } else {
        format!("oxkeeper recover {data} --data-log-dir {logs} --yes")
    }
}

/// Returns the command line that requests a repair of these data directories at the next start.
pub fn repair_command(dirs: &DataDirs) -> String {
    format!("oxkeeper repair-from-peers {}", quote_parent(&dirs.snap))
}

fn quote_parent(dir: &Path) -> String {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    shell_quote(dir.parent().unwrap_or(&dir))
}

/// Describes a member that has joined an ensemble but has neither a snapshot nor a log.
pub fn describe_lost_snapshots(dirs: &DataDirs) -> String {
    format!(
        "{}: no snapshot found, although this server has been in an ensemble. It has no vote in \
         elections until a leader has synchronized it. If no leader is elected with all members \
         running, stop them and run 'oxkeeper recover zoo.cfg' on each to compare their last zxids. \
         Repeat it with --yes on the member with the highest zxid, run \
         'oxkeeper repair-from-peers zoo.cfg' on the others, and start that member first. \
         If no member has data, create a file named \
         \"initialize\" in each data directory to start an empty ensemble",
        dirs.snap.display()
    )
}

/// Returns general recovery instructions for the operator, which apply regardless of the state of
/// the data.
pub(crate) fn general_recovery_advice(dirs: &DataDirs, settings: &StoreSettings) -> String {
    let recover = recover_command(dirs);
    if settings.member.is_none() {
        return format!(
            "Only if the files cannot be put back, continue with the remaining data. Preview the \
             loss without --yes, and then run: {recover}"
        );
    }
    let repair = repair_command(dirs);
    format!(
        "If the other members have the right data, run: {repair} ; then restart this member. To \
         keep this member's data instead, stop all members, run: {recover} ; then run \
         'oxkeeper repair-from-peers zoo.cfg' on the others, and start this member first"
    )
}

/// Logs why corrupt or missing data prevents the start, and then what to do.
pub(crate) fn log_unusable_data(dirs: &DataDirs, settings: &StoreSettings, error: &StartError) {
    tracing::error!(
        "this server cannot start from its data directory: {} (oxkeeper doctor explain {}). {}",
        error_chain(error),
        corruption_fault_id(error),
        recovery_advice_for_error(dirs, settings, error)
    );
}

/// Returns the fault ID of an error for which [`StartError::is_corruption`] holds. It must match
/// the ID in the exit message, which ox-doctor assigns.
fn corruption_fault_id(error: &StartError) -> &'static str {
    match error {
        StartError::Load(LoadError::Replay(error)) => match error {
            ReplayError::NotALog {
                found: None | Some(0),
                ..
            } => "LOG-3",
            ReplayError::Gap { .. } | ReplayError::Apply { .. } => "LOG-5",
            _ => "LOG-2",
        },
        StartError::Load(_) => "LOG-4",
        StartError::Epochs(_) => "EPOCH-1",
        StartError::Incomplete(DataState::Fenced(reason)) => fence_fault_id(*reason),
        _ => "LOG-5",
    }
}

fn fence_fault_id(reason: FenceReason) -> &'static str {
    match reason {
        FenceReason::Diverged => "DIV-1",
        FenceReason::CorruptMetadata => "ID-1",
        FenceReason::IncompleteFork => "LOG-5",
    }
}

/// Returns the recovery instructions for a startup error.
fn recovery_advice_for_error(
    dirs: &DataDirs,
    settings: &StoreSettings,
    error: &StartError,
) -> String {
    let is_from_apache = matches!(read_durable_log_position(dirs.disk(), &dirs.log), Ok(None));
    match LogSpan::from_dirs(dirs) {
        Ok(Some(logs)) if error.is_missing_snapshot() && logs.starts_at_first_txn() && is_from_apache => {
            "The logs begin with the first transaction, as in a ZooKeeper 3.4 directory that has no \
             snapshot yet: start once with snapshot.trust.empty=true"
                .to_owned()
        }
        Ok(Some(logs)) if error.is_missing_snapshot() && settings.member.is_none() => {
            if logs.starts_at_first_txn() {
                format!(
                    "The logs begin with the first transaction: if no snapshot can be \
                     restored, start once with snapshot.trust.empty=true, or run: {}",
                    recover_command(dirs)
                )
            } else {
                format!(
                    "The logs begin with zxid {}, and earlier writes are only in the \
                     snapshots: restore the snapshots or a backup",
                    logs.oldest
                )
            }
        }
        Ok(Some(logs)) if error.is_missing_snapshot() && logs.oldest.counter() == 1 && is_from_apache => {
            LATER_EPOCH_ADVICE.to_owned()
        }
        // A new container has another empty log volume, which lacks the directory.
        Ok(None) if matches!(error, StartError::LogMissing(_)) && dirs.log != dirs.snap => format!(
            "If the log volume is lost, so are the writes after the newest snapshot. On a new \
             volume, first run: mkdir -p {} ; then make that volume persistent. {}",
            shell_quote(&dirs.log),
            general_recovery_advice(dirs, settings)
        ),
        _ => general_recovery_advice(dirs, settings),
    }
}

/// Logs the recovery state of an ensemble member's data directory at startup. Nothing is logged if
/// the data is healthy.
pub(crate) fn log_unhealthy_data_state(
    startup_state: &StartupState,
    missing_log: Option<&MissingLog>,
) {
    let (state, advice) = (startup_state.metadata.state, &startup_state.advice);
    let what = describe_data_state(state);
    match (state, missing_log) {
        (DataState::Healthy, _) => {}
        (DataState::Recovering(_), Some(missing_log)) => tracing::error!(
            "{missing_log}. Writes starting at zxid {} may be missing. This member cannot \
             be elected until a leader has synchronized it. Check that the volume is mounted \
             and that dataLogDir is correct. Take the following steps only if no leader is \
             elected. {advice} (oxkeeper doctor explain LOG-5)",
            missing_log.first
        ),
        (DataState::Recovering(_), None) => tracing::error!(
            "{what}: this member cannot be elected until a leader has synchronized it. Take the \
             following steps only if no leader is elected. {advice} (oxkeeper doctor explain LOG-5)"
        ),
        (DataState::Fenced(fence), _) => {
            let id = fence_fault_id(fence);
            tracing::error!(
                "{what}: this member is fenced. {advice} (oxkeeper doctor explain {id})"
            );
        }
        (DataState::Unverified | DataState::Forked | DataState::Authoritative(_), _) => {
            tracing::warn!(state = state.state_and_reason_labels().0, "{what}");
        }
    }
}
