//! Finds data that Apache ZooKeeper would misread, because it ignores the `oxkeeper.*` files and does
//! not repair what Oxkeeper's startup does.

use ox_proto::{DataState, RecoveryCommand, Zxid};
use ox_store::{
    DataDirInspection, MemberSettings, StartError, StartedStore, StoreSettings,
    describe_data_state, recover_command, repair_command, start_store,
};
use ox_txnlog::{
    DataDirs, EpochFiles, EpochKind, IoContext, LogSpan, RepairRequest, RepairRequestStatus,
    ReplayOptions, ReplayWarning, error_chain, list_snapshots, meta, replay_logs,
};

use super::Obstacle;
use super::layout::Layout;
use crate::recover::recovery_store_settings;

const RESTART: &str = "start Oxkeeper, wait until it serves, and stop it";

/// Checks the data, and returns it as a server would load it.
pub(super) fn check(layout: &Layout, dirs: &DataDirs) -> Result<StartedStore, Obstacle> {
    check_unfinished_work(layout, dirs)?;
    let unloadable = |error: StartError| {
        Obstacle::new(
            error_chain(&error),
            "run 'oxkeeper doctor check' on this zoo.cfg",
        )
    };
    let inspection = DataDirInspection::inspect(dirs).map_err(unloadable)?;
    if let Some(missing) = inspection.detect_foreign_logs() {
        return Err(Obstacle::new(
            missing,
            "see 'oxkeeper doctor explain LOG-5'",
        ));
    }
    // ZooKeeper 3.4 writes no initial snapshot, and Oxkeeper may never have started on its data.
    let is_untouched = !dirs.snap.join(meta::METADATA_FILE_NAME).exists();
    let has_all_logs = LogSpan::from_dirs(dirs)?.is_some_and(|logs| logs.starts_at_first_txn());
    let settings = StoreSettings {
        member: layout.is_member.then(MemberSettings::default),
        trust_empty: is_untouched && has_all_logs,
        ..recovery_store_settings(rand::random(), 0)
    };
    let store = start_store(dirs, &settings).map_err(unloadable)?;
    if layout.is_member {
        check_member_state(dirs, &store)?;
    }
    let has_joined = store.epochs.is_some_and(|it| it.current > Some(0));
    if store.state.tree.last_zxid() <= Zxid::ZERO && !(has_joined && store.snapshot.is_some()) {
        return Err(layout.no_data_in(&dirs.snap));
    }
    layout.check_myid()?;
    check_newest_snapshot(dirs, &store)?;
    check_log_tail(dirs, &store, settings.max_record)?;
    Ok(store)
}

fn check_unfinished_work(layout: &Layout, dirs: &DataDirs) -> Result<(), Obstacle> {
    let names = dirs
        .disk()
        .list(&dirs.snap)
        .io_context("list", &dirs.snap)?;
    for name in names.iter().filter_map(|name| name.to_str()) {
        let path = dirs.snap.join(name);
        let path = path.display();
        if name.starts_with("oxkeeper.received.") {
            let reason = format!("a snapshot from the leader is not installed yet ({path})");
            return Err(Obstacle::new(reason, RESTART));
        }
        if ["oxkeeper.config", "oxkeeper.config.next"].contains(&name) {
            return Err(Obstacle::new(
                format!("a reconfiguration could not be written next to zoo.cfg ({path})"),
                format!("make the directory of zoo.cfg writable; then {RESTART}"),
            ));
        }
    }
    if RepairRequest::in_data_dir(&layout.data_dir).status() == RepairRequestStatus::Valid {
        return Err(Obstacle::new(
            "a repair from peers was requested, and has not finished",
            format!("{RESTART}; or run: {} --cancel", repair_command(dirs)),
        ));
    }
    Ok(())
}

fn check_member_state(dirs: &DataDirs, store: &StartedStore) -> Result<(), Obstacle> {
    let state = store.data.metadata.state;
    let remedy = match state {
        DataState::Healthy | DataState::Authoritative(RecoveryCommand::Restore) => None,
        DataState::Authoritative(RecoveryCommand::Recover) => Some(RESTART.to_owned()),
        DataState::Unverified | DataState::Recovering(_) | DataState::Forked => Some(format!(
            "{RESTART}. If it does not join the ensemble, its log names the next step"
        )),
        DataState::Fenced(_) => Some(format!(
            "run '{}'; then {RESTART}. If no member has intact data, run '{}' instead",
            repair_command(dirs),
            recover_command(dirs)
        )),
    };
    if let Some(remedy) = remedy {
        let ((label, _), text) = (state.state_and_reason_labels(), describe_data_state(state));
        let reason = format!(
            "this member's data state is {label}, which Apache ZooKeeper would ignore in an \
             election: {text}"
        );
        return Err(Obstacle::new(reason, remedy));
    }
    let stored = EpochFiles::open(dirs).read_unvalidated(EpochKind::Current)?;
    let last = store.state.tree.last_zxid();
    if dirs.snap.join("currentEpoch").exists() && stored < last.epoch() {
        let reason = format!(
            "a synchronization with the leader was interrupted: currentEpoch is {stored}, but the \
             last zxid is {last}"
        );
        return Err(Obstacle::new(reason, RESTART));
    }
    Ok(())
}

/// Checks that Oxkeeper did not skip the snapshot that Apache would try first.
fn check_newest_snapshot(dirs: &DataDirs, store: &StartedStore) -> Result<(), Obstacle> {
    let snapshots = list_snapshots(dirs).unwrap_or_default();
    match snapshots.first() {
        Some(newest) if store.snapshot < Some(newest.zxid) => Err(Obstacle::new(
            format!("{} is corrupt or ahead of the logs", newest.path.display()),
            "move it out of the data directory; an older snapshot and the logs have all the data",
        )),
        _ => Ok(()),
    }
}

/// Checks for what a crash can leave at the end of the logs. Apache does not start with an empty log or
/// a wrong checksum, and would make any other torn write look like corruption to Oxkeeper.
fn check_log_tail(
    dirs: &DataDirs,
    store: &StartedStore,
    max_record: usize,
) -> Result<(), Obstacle> {
    let options = ReplayOptions {
        max_record,
        ..ReplayOptions::default()
    };
    let after = store.snapshot.unwrap_or(Zxid::ZERO);
    let replayed = replay_logs(dirs, after, &options, &mut |_, _, _| Ok(()))
        .map_err(|error| Obstacle::new(error_chain(&error), RESTART))?;
    for warning in &replayed.warnings {
        let reason = match warning {
            ReplayWarning::EmptyLog(path) => format!("{} is empty", path.display()),
            ReplayWarning::TornTail { path, offset, .. } => {
                let mut spans = replayed.spans.iter();
                if spans.any(|span| span.path == *path && !span.is_from_oxkeeper) {
                    continue;
                }
                format!("{} ends in a torn write at offset {offset}", path.display())
            }
        };
        return Err(Obstacle::new(reason, RESTART));
    }
    Ok(())
}
