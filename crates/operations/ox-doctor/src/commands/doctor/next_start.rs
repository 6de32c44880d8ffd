//! Reports what would keep a server from starting again.

use std::path::Path;

use ox_command::target::CheckTarget;
use ox_config::{Config, ConfigWarning, Launch, SettingOrigin, SystemProperty};
use ox_toolkit::oxkeeper_process::OxkeeperProcess;

use crate::preflight::{
    Caller, EXIT_CONFIG, Obstacle, Verdict, check_as_caller, check_dirs_as_owner, check_next_start,
};
use crate::report::DiagnosticReport;
use crate::{Finding, Id, Severity, check};

/// Checks the next start of a target. The configuration of a running server is replaced with the one
/// that its own options and working directory give, which the other checks then use.
pub(super) fn check(target: &mut CheckTarget, flags: Vec<SystemProperty>) -> Verdict {
    let (path, is_local, warnings) = match &*target {
        CheckTarget::Config(path, config) => {
            (path, check::is_for_this_host(config), &config.warnings)
        }
        CheckTarget::InvalidConfig(path, errors) => (path, false, &errors.warnings),
        CheckTarget::Directory(dirs) => {
            let mut verdict = Verdict::default();
            match check_dirs_as_owner(dirs) {
                Ok(obstacles) => verdict.obstacles = obstacles,
                Err(why) => verdict.unchecked.push(why),
            }
            return verdict;
        }
        CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => return Verdict::default(),
    };
    let is_in_use =
        || OxkeeperProcess::find_started_with(path).is_some() || OxkeeperProcess::is_hidden(path);
    if !path.is_file() || !(is_local || is_in_use()) {
        return Verdict::default();
    }
    let mut launch = Launch::direct(flags, vec![path.to_string_lossy().into_owned()]);
    // The server's launcher may run the environment files that cannot be parsed.
    launch.env_files.is_for_server = false;
    let next = check_next_start(launch, false, Caller::Doctor);
    let mut verdict = next.verdict;
    let Some(working_dir) = next.working_dir else {
        match (&mut *target, next.config) {
            (CheckTarget::Config(..), Err(errors)) => {
                verdict
                    .obstacles
                    .extend(Obstacle::from_config_errors(&errors));
            }
            (CheckTarget::InvalidConfig(_, known), Err(errors)) => {
                known
                    .problems
                    .retain(|problem| errors.problems.contains(problem));
            }
            _ => {}
        }
        return verdict;
    };
    // The server has logged the warnings about its launcher's options.
    let is_shown = |warning: &ConfigWarning| {
        !matches!(
            warning.origin,
            SettingOrigin::Arguments | SettingOrigin::Variable(_)
        ) || warnings.contains(warning)
    };
    *target = match next.config {
        Ok(mut config) => {
            config.warnings.retain(is_shown);
            resolve_dirs(&mut config, &working_dir);
            CheckTarget::Config(path.clone(), Box::new(config))
        }
        Err(mut errors) => {
            errors.warnings.retain(is_shown);
            CheckTarget::InvalidConfig(path.clone(), errors)
        }
    };
    verdict
}

fn resolve_dirs(config: &mut Config, working_dir: &Path) {
    for dir in [&mut config.data_dir, &mut config.data_log_dir] {
        if dir.is_relative() {
            *dir = working_dir.join(&*dir).components().collect();
        }
    }
}

/// Adds the obstacles to the findings of the other offline checks. Returns the files alarm, which the
/// status usually reports too.
pub(super) fn report(
    target: &CheckTarget,
    verdict: Verdict,
    report: &mut DiagnosticReport,
) -> Option<Finding> {
    let path = match target {
        CheckTarget::Config(path, _) | CheckTarget::InvalidConfig(path, _) => path,
        CheckTarget::Directory(dirs) => &dirs.data_dir,
        CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => return None,
    };
    for Obstacle { finding, exit_code } in verdict.obstacles {
        // The checks of the data report most faults of a directory, with their own advice.
        let mut findings = report.findings.iter();
        let has_problem = findings.any(|found| found.severity == Severity::Problem);
        let is_files_alarm = finding.id == Id::Log5 && verdict.lost_file.is_some();
        if !is_files_alarm && (exit_code == EXIT_CONFIG || finding.id == Id::Dir2 || !has_problem) {
            report.findings.push(finding.with_path(path));
        }
    }
    let silence = verdict
        .silence
        .map(|why| format!("the running server did not answer: {why}"));
    for why in verdict.unchecked.into_iter().chain(silence) {
        // A running server checks its own files, and has the restart alarm.
        let is_covered = verdict.is_running
            || !matches!(target, CheckTarget::Config(_, config) if check_as_caller(config).is_some());
        let list = if is_covered {
            &mut report.notes
        } else {
            &mut report.unchecked
        };
        list.push(format!("{}: {why}", path.display()));
    }
    let (fault, steps) = verdict.lost_file.zip(verdict.rescue)?;
    Some(Finding::new_running_without_files(&fault, &steps).with_path(path))
}

/// Puts each files alarm first that no status has shown, as after a change of the client port.
pub(super) fn add_missed_alarms(alarms: Vec<Finding>, report: &mut DiagnosticReport) {
    for alarm in alarms {
        let mut findings = report.findings.iter();
        if !findings.any(|found| found.id == alarm.id && found.cause == alarm.cause) {
            report.findings.insert(0, alarm);
        }
    }
}
