//! Offline checks of data directories, configurations and server logs.
//!
//! Invariant: nothing is modified or locked. Each file is streamed once for the checks and once by
//! the server's startup code. Memory: a few MiB regardless of data size, unless digests are
//! requested or the tree is needed to rule out a gap between two epochs or to explain a divergence
//! or unrelated histories.

mod advice;
mod compare;
mod config;
mod config_diff;
mod digests;
mod directory;
mod epochs;
mod first_start;
mod host;
mod logs;
mod my_id;
mod purge_estimate;
mod quarantine;
mod records;
mod snapshots;
mod space;
mod stale_pzxid;
mod state;
mod summary;
mod tree;
mod unrelated;
mod votes;

use std::path::Path;

use ox_command::layout::VERSION_DIR_NAME;
use ox_command::target::{CheckTarget, ServerDirs};

use crate::finding::Finding;
use crate::report::DiagnosticReport;
use crate::server_log;

pub use config::{check_certificates, is_for_this_host};
pub(crate) use config_diff::list_differing_entries;

/// Runs the offline checks on every target that is not a running server. If `with_digests` is set,
/// also verifies the tree digests, which loads the tree into memory. `now_ms` is Unix time in
/// milliseconds. `report` holds the results of any online checks, on which the advice depends.
pub fn check_files(
    targets: &[CheckTarget],
    with_digests: bool,
    now_ms: i64,
    mut report: DiagnosticReport,
) -> DiagnosticReport {
    let mut summary = Vec::new();
    let configs = targets.iter().filter_map(|target| match target {
        CheckTarget::Config(path, _) | CheckTarget::InvalidConfig(path, _) => Some(path.as_path()),
        CheckTarget::Directory(_) | CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => None,
    });
    let configs: Vec<_> = configs.collect();
    config_diff::compare_config_files(&configs, &mut report);
    report.has_ensemble |= targets.iter().any(belongs_to_ensemble);
    // With several configurations, the directories may be on other hosts.
    let is_elsewhere = |path: &Path| configs.len() > 1 && !path.exists();
    for target in targets {
        let place = match target {
            CheckTarget::Directory(place) => place.clone(),
            CheckTarget::Config(_, config) if is_elsewhere(&config.data_dir) => continue,
            CheckTarget::Config(path, config) => {
                config::check_config(path, config, now_ms, &mut report);
                ServerDirs::from_config(config)
            }
            CheckTarget::InvalidConfig(path, errors) => {
                config::report_invalid_config(path, errors, configs.len() > 1, &mut report);
                continue;
            }
            CheckTarget::ServerLog(path) => {
                if let Err(error) = server_log::check_server_log(path, &mut report) {
                    let text = format!("cannot read {}: {error}", path.display());
                    report.unchecked.push(text);
                }
                continue;
            }
            // `ensemble::check` handles these.
            CheckTarget::Servers(_) => continue,
        };
        if compare::report_repeated_directory(&summary, &place, &mut report) {
            continue;
        }
        let first_finding = report.findings.len();
        let config = match target {
            CheckTarget::Config(_, config) => Some(&**config),
            _ => None,
        };
        summary.push(directory::check_data_directory(
            place,
            config,
            targets,
            with_digests,
            &mut report,
        ));
        if let Some(config) = config {
            let limit = config.limits.jute_max_buffer;
            let is_resolved =
                |it: &mut Finding| it.required_max_buffer.is_some_and(|it| it <= limit);
            report
                .findings
                .extract_if(first_finding.., is_resolved)
                .for_each(drop);
        }
    }
    let configs = targets.iter().filter_map(|target| match target {
        CheckTarget::Config(_, config) => Some(&config.ensemble.as_ref()?.members),
        _ => None,
    });
    let config = configs.max_by_key(|config| config.voters().count());
    compare::compare_directories(&summary, config, &mut report);
    report
}

/// Returns whether the files of a target show that it is a member. Logs and running servers show that
/// when they are checked.
fn belongs_to_ensemble(target: &CheckTarget) -> bool {
    match target {
        CheckTarget::Config(_, config) => config.ensemble.is_some(),
        CheckTarget::InvalidConfig(path, _) => config_diff::lists_members(path),
        CheckTarget::Directory(dirs) => dirs
            .data_dir
            .join(VERSION_DIR_NAME)
            .join("currentEpoch")
            .exists(),
        CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => false,
    }
}

#[cfg(test)]
pub(crate) fn check_offline_targets(
    targets: &[CheckTarget],
    with_digests: bool,
    now_ms: i64,
) -> DiagnosticReport {
    check_files(targets, with_digests, now_ms, DiagnosticReport::default())
}
