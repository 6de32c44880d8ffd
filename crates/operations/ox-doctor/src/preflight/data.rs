//! Decides whether the next start keeps every acknowledged write.
//!
//! Invariant: a running server whose files are lost or left behind is refused, unless it is a member
//! that can get the data from its peers. No zxids are compared, because the server keeps writing.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use ox_admin::cluster::{ClusterStatus, MemberStatus};
use ox_cluster::lost_files::{describe_rescue, own_member};
use ox_command::memory_budget::run_within_memory_budget;
use ox_config::{Config, read_my_id};
use ox_proto::{DataState, ServerId};
use ox_server::health::Problem;
use ox_server::preflight::{
    DataDirectory, LoadedData, RunningState, is_repair_requested, load_data, may_have_lost_files,
};
use ox_server::service::RestartObstacle;
use ox_store::describe_data_state;
use ox_txnlog::parse_snapshot_name;
use ox_zab::contains_quorum;

use super::obstacle::{EXIT_DATA, Obstacle};
use super::running_server::{Answer, RunningServer};
use super::verdict::{Caller, Verdict};
use crate::id::Id;
use crate::startup_errors::state_fault_id;

/// The steps if the server cannot be asked for its status.
pub(super) const GENERAL_RESCUE: &str = "1. Do not stop or restart the server: its memory may hold the \
    only copy of the tree.\n2. Save the tree with `oxkeeper backup zoo.cfg FILE`, and follow the steps in \
    `oxkeeper doctor explain LOG-5`.";

const MOVE_STEPS: &str = "1. Do not restart the server: a copy of its directories lacks every write since it \
    was made. If the change is a mistake, restore the setting.\n2. To move the data, first stop the \
    server's process.\n3. Only then copy the old directories again, replacing the earlier copy.\n4. Start \
    the server.";

/// Compares the next start with the running server. `next` is `None` if the configuration is invalid,
/// in which case only its `data_dir` is known.
pub(super) fn check_running(
    server: &RunningServer,
    next: Option<&Config>,
    data_dir: Option<&Path>,
    caller: Caller,
    verdict: &mut Verdict,
) {
    let state = next.map(|next| server.state(next));
    let changes = match (state.as_ref().zip(next), &server.answer) {
        (Some((state, next)), _) => state.compare(next),
        (None, Answer::Report(report)) if report.changes.is_empty() => {
            Vec::from_iter(data_dir.and_then(|dir| report.state.data_dir.compare("dataDir", dir)))
        }
        (None, Answer::Report(report)) => report.changes.clone(),
        (None, Answer::Alarms(_) | Answer::Silent(_)) => Vec::new(),
    };
    let (moves, others): (Vec<_>, Vec<_>) = changes
        .iter()
        .partition(|change| matches!(change, RestartObstacle::OtherDirectory { .. }));
    let is_standalone = state.is_some_and(|state| state.id.is_none());
    let lost_file = server.files_alarm().or_else(|| {
        // Without a report, the alarm can be late or unknown.
        let needs_snapshot = match &server.answer {
            Answer::Report(_) => false,
            Answer::Alarms(own) => is_standalone || (own.voter && own.is_serving()),
            Answer::Silent(_) => is_standalone,
        };
        needs_snapshot.then(|| find_lost_snapshots(server))?
    });
    let mut risks = Vec::from_iter(moves.into_iter().map(Obstacle::from));
    let keeps_identity = others.is_empty();
    verdict
        .obstacles
        .extend(others.into_iter().map(Obstacle::from));
    if let Some(fault) = &lost_file {
        let what = format!("files alarm: {fault}, so a restart can lose acknowledged writes");
        risks.insert(0, Obstacle::new(Id::Log5, what, EXIT_DATA));
    }
    if risks.is_empty() {
        return;
    }
    let mut status = server.fetch_status();
    let member = next.filter(|next| keeps_identity && !is_standalone && next.ensemble.is_some());
    let can_recover = member.is_some_and(|next| {
        is_repair_requested(next)
            || (status.as_ref().is_some_and(has_healthy_peers)
                && (caller == Caller::Doctor || can_rejoin(next, verdict)))
    });
    if can_recover {
        for mut risk in risks {
            risk.finding.what += ". The member would get the data from its peers";
            verdict.obstacles.push(risk.into_warning());
        }
        // The doctor reports a files alarm in any case.
        if caller != Caller::Doctor {
            return;
        }
    } else {
        verdict.obstacles.splice(..0, risks);
    }
    let steps = match &lost_file {
        Some(fault) => {
            if let Some(own) = status.as_mut().and_then(own_member)
                && own.lost_file().is_none()
            {
                own.problems.push(Problem::LostFile {
                    fault: fault.clone(),
                });
            }
            let steps = status.as_ref().and_then(describe_rescue);
            steps.unwrap_or_else(|| GENERAL_RESCUE.to_owned())
        }
        None => MOVE_STEPS.to_owned(),
    };
    verdict.lost_file = lost_file;
    verdict.rescue = Some(steps);
}

/// Refuses to replace a standalone Apache ZooKeeper that writes its log to another directory.
pub(super) fn check_apache(log_dir: &Path, next: &Config, verdict: &mut Verdict) {
    let mut state = RunningState::assumed_from(next);
    state.data_log_dir = DataDirectory::of_version_dir(log_dir);
    for change in state.compare(next) {
        verdict.obstacles.push(Obstacle::from(&change));
        verdict.rescue = Some(MOVE_STEPS.to_owned());
    }
}

/// Describes a data directory without snapshots.
fn find_lost_snapshots(server: &RunningServer) -> Option<String> {
    let dir = server.process.as_ref()?.locked_dirs().next()?;
    let is_lost = match dir.read_dir() {
        Ok(entries) => {
            let mut names = entries.flatten().map(|entry| entry.file_name());
            names.all(|name| parse_snapshot_name(&name).is_none())
        }
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    is_lost.then(|| format!("{} has no snapshot", dir.display()))
}

/// Returns whether the other members form a quorum that has the data on its disks.
fn has_healthy_peers(status: &ClusterStatus) -> bool {
    let is_healthy_peer = |member: &&MemberStatus| {
        member.id != status.reported_by
            && member.survives_election()
            && member.lost_file().is_none()
            && member.digest_agrees != Some(false)
    };
    let peers = status.members.iter().filter(is_healthy_peer);
    let peers = BTreeSet::from_iter(peers.filter_map(|member| member.id.map(ServerId)));
    let config = status.parsed_config();
    config.is_some_and(|config| contains_quorum(&config, &peers))
}

/// Returns whether a member would start with its remaining files, and accept a leader's data.
fn can_rejoin(next: &Config, verdict: &mut Verdict) -> bool {
    let obstacle = match load(next, verdict) {
        Some(Err(obstacle)) => obstacle,
        Some(Ok(LoadedData {
            state: state @ DataState::Fenced(_),
            ..
        })) => {
            let what = format!("the member would be fenced: {}", describe_data_state(state));
            Obstacle::new(state_fault_id(state), what, EXIT_DATA)
        }
        Some(Ok(_)) | None => return true,
    };
    verdict.obstacles.push(obstacle);
    false
}

/// Returns why the stored data would prevent a start. It is loaded only if files seem to be lost, or if
/// `is_thorough`.
pub(super) fn check_stored(
    next: &Config,
    is_thorough: bool,
    verdict: &mut Verdict,
) -> Option<Obstacle> {
    if is_repair_requested(next) {
        return None;
    }
    match may_have_lost_files(next) {
        Ok(is_suspect) if is_suspect || is_thorough => load(next, verdict)?.err(),
        Ok(_) => None,
        Err(error) => Some(error.into()),
    }
}

/// Returns why a standalone start would not continue a server that has not said what it is.
pub(super) fn check_standalone_start(next: &Config, verdict: &mut Verdict) -> Option<Obstacle> {
    match load(next, verdict)? {
        Ok(loaded) if loaded.is_former_member => {
            let id = read_my_id(&next.data_dir)?.0;
            Some(Obstacle::from(&RestartObstacle::Standalone { id }))
        }
        loaded => loaded.err(),
    }
}

/// Loads the data as a start would. Returns `None` if this host cannot spare the memory.
fn load(next: &Config, verdict: &mut Verdict) -> Option<Result<LoadedData, Obstacle>> {
    let next = next.clone();
    match run_within_memory_budget(move || Ok(load_data(&next))) {
        Ok(loaded) => Some(loaded.map_err(Obstacle::from)),
        Err(error) => {
            let text = format!("the data was not checked: {error}");
            verdict.unchecked.push(text);
            None
        }
    }
}
