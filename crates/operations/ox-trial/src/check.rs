//! `oxkeeper trial check`: predicts whether Oxkeeper can replace a server.
//!
//! Invariants: the server's files are neither written nor locked. The verdict is "ready" only if
//! the server's own startup code has accepted the settings and the data.

mod canary;
mod data;
mod exporter;
mod host;
mod java_home;
mod jvm;
mod listeners;
mod logs;
mod open_files;
mod properties;
mod quorum_tls;
mod report;
mod restart;
mod source;
mod trees;

use std::any::Any;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::file_type::reject_data_file;
use ox_command::memory_budget::run_within_memory_budget;
use ox_command::output::{self, ignore_broken_pipe};
use ox_command::progress::ProgressIndicator;
use ox_config::{Config, ConfigWarning, Launch, SettingOrigin, SystemProperty, WarningKind};
use ox_doctor::{Id, Severity, preflight};
use ox_exporter::Agent;
use ox_platform::JavaProcess;
use ox_platform::java::{OPTION_VARIABLES, is_option_file};
use ox_toolkit::apache_process::{find_apache_process, is_running_with, was_started_with};
use ox_toolkit::oxkeeper_process::{OxkeeperProcess, is_draft_config};
use ox_txnlog::CallerError;

use canary::Canary;
use jvm::RunningJvm;

pub(super) use report::{Finding, Report, SETTINGS_ADVICE};
pub(super) use source::list_changes;
pub(super) use trees::{TreeAgreement, compare_members};

/// The remedy for a setting whose removal would start the server empty or standalone.
const DATA_SETTING_REMEDY: &str = "keep the server on its current data, ID and members: changing or \
    removing this setting can start it empty or outside its ensemble. See 'Configuration mistakes' in \
    docs/operating/operator-mistakes.md";

#[derive(clap::Args)]
pub struct CheckArgs {
    /// The server's configuration file
    #[arg(value_name = "ZOO.CFG")]
    config: PathBuf,
    /// Set a Java system property, as you would for `oxkeeper serve`
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// Check for a start through the java stand-in, which gets the options of the running JVM
    #[arg(long)]
    stand_in: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: CheckArgs) -> ExitCode {
    output::run(|out| {
        let json = arguments.json;
        let progress = ProgressIndicator::show("checking");
        let report = run_within_memory_budget(move || check(&arguments))?;
        drop(progress);
        ignore_broken_pipe(report.print(json, out))?;
        Ok(ExitCode::from(if report.is_ready() { 0 } else { 3 }))
    })
}

fn check(arguments: &CheckArgs) -> Result<Report, CallerError> {
    let parse = |text: &String| SystemProperty::parse(text, SettingOrigin::Arguments);
    let flags = arguments.properties.iter().map(parse).collect();
    let path = std::path::absolute(&arguments.config)?;
    let (mut report, config) = check_member(&path, flags, arguments.stand_in)?;
    if report.is_running
        && let Some(config) = &config
    {
        let has_same_settings =
            arguments.properties.is_empty() && !is_draft_config(&path, &config.data_dir);
        restart::check(&path, config, has_same_settings, &mut report);
    }
    if let Some(TreeAgreement::Different(finding) | TreeAgreement::Unknown(finding)) =
        config.and_then(|config| compare_members(&config, report.is_serving))
    {
        report.add_warning(finding.what, finding.remedy);
    }
    Ok(report)
}

/// Checks one server, and also returns its configuration if that is valid. This process adopts the
/// working directory of the running server.
pub(super) fn check_member(
    path: &Path,
    flags: Vec<SystemProperty>,
    stand_in: bool,
) -> Result<(Report, Option<Config>), CallerError> {
    let path = std::path::absolute(path)?;
    let name = path.to_string_lossy().into_owned();
    let found = path.metadata();
    if !found.map_err(|error| format!("{name}: {error}"))?.is_file() {
        return Err(format!("{name} is not a file; pass the server's zoo.cfg").into());
    }
    reject_data_file(&path)?;
    let process = find_apache_process(&path);
    let canary = process
        .is_none()
        .then(|| OxkeeperProcess::find(&path))
        .flatten();
    let canary = canary.map(|process| Canary { process });
    let jvm_dir = process.as_ref().map(|jvm| jvm.resolve(".".as_ref()));
    if let Some(dir) = jvm_dir.or_else(|| Some(canary.as_ref()?.process.working_dir())) {
        // Relative paths in the settings start at the server's working directory.
        std::env::set_current_dir(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    }
    let mut report = Report::default();
    let jvm = RunningJvm::inspect(process.as_ref(), &mut report);
    let overrides_providers = flags.iter().any(jvm::is_provider);
    if stand_in {
        report.java_home = process.as_ref().and_then(java_home::find);
    } else {
        report_inherited_variables(&mut report);
    }
    let mut launch = if let Some(canary) = &canary {
        canary.to_launch(flags, name, stand_in, &mut report)
    } else if stand_in {
        jvm.to_stand_in(flags, name, &mut report)
    } else {
        Launch::direct(flags, vec![name])
    };
    let agent = Agent::find(&launch.options);
    jvm.check_monitoring(&launch, agent.as_ref(), &mut report);
    let has_same_providers = match (&process, &canary) {
        (Some(process), _) => {
            is_running_with(process, &path) && jvm.has_same_auth_providers(&launch.sources.flags)
        }
        (None, Some(canary)) => !overrides_providers && canary.is_running_with(&path, &launch),
        (None, None) => false,
    };
    if let Some(process) = process.as_ref().filter(|_| !stand_in) {
        properties::check(process, jvm.properties(), &path, &mut launch, &mut report);
        launch.env_files.unresolved.clear();
    }
    // The server never opens a draft, so its user needs no access to it.
    let is_draft = match (&process, &canary) {
        (Some(process), _) => !was_started_with(process, &path),
        (None, Some(canary)) => !canary.process.was_started_with(&path),
        (None, None) => false,
    };
    if is_draft {
        launch.preload_config_file();
    }
    report.pid = process.as_ref().map(|process| process.pid);
    report.files = [path]
        .into_iter()
        .chain(launch.env_files.applied.clone())
        .collect();
    for problem in &launch.env_files.unresolved {
        let remedy = "run this check while the server is running, so that its flags can be read";
        report.add_unknown_setting(problem, remedy);
    }
    let pid = report.pid.or_else(|| canary.as_ref()?.process.pid());
    let _identity = pid.and_then(|pid| adopt_server_user(pid, &mut report));
    match launch.load() {
        Ok(config) => {
            let is_checked_below = |warning: &ConfigWarning| {
                warning.kind == WarningKind::RelativePath
                    || quorum_tls::is_own_certificate_rejected(&config, warning)
            };
            let warnings = config.warnings.iter();
            add_config_warnings(
                warnings.filter(|warning| !is_checked_below(warning)),
                &mut report,
            );
            check_relative_dirs(
                &config,
                pid.is_some(),
                process.is_some() && !stand_in,
                &mut report,
            )?;
            check_certificates(&config, &mut report);
            let server = source::check(&config, process.as_ref(), canary.is_some(), &mut report);
            report.is_running = server.is_some();
            if !report.runs_oxkeeper {
                jvm.check_heap_limit(&config, &launch, &mut report);
            }
            host::check_ports(&config, server.as_ref(), &mut report);
            check_permissions(&launch, &config, pid.is_some(), is_draft, &mut report);
            quorum_tls::check(&config, server.is_some(), &mut report)?;
            compare_outputs(&config, process.as_ref(), &jvm, agent.as_ref(), &mut report);
            let progress = server.and_then(|server| server.progress);
            data::check(&config, progress, has_same_providers, &mut report)?;
            report.is_serving = progress.is_some();
            Ok((report, Some(config)))
        }
        Err(errors) => {
            add_config_warnings(errors.warnings.iter(), &mut report);
            for problem in &errors.problems {
                let remedy = if problem.is_about_auth_provider() {
                    "Oxkeeper cannot load Java plugins; move the clients and ACLs to a built-in scheme"
                } else if pid.is_some() && problem.is_permission_denied() {
                    "make the file readable for the server's user, as whom this check reads it"
                } else if problem.affects_data_or_membership() {
                    DATA_SETTING_REMEDY
                } else {
                    "correct or remove the setting, and run this check again"
                };
                report.add_setting_blocker(problem, remedy);
            }
            Ok((report, None))
        }
    }
}

/// Runs the rest of the preflight. `is_server_user` says whether this thread has adopted the user of a
/// running server.
fn check_permissions(
    launch: &Launch,
    config: &Config,
    is_server_user: bool,
    is_draft: bool,
    report: &mut Report,
) {
    const REMEDY: &str = "give the server's user access, and run this check as that user or root";
    let mut planned = config.clone();
    // The check of the logs can suggest another directory.
    planned.audit = None;
    // A start writes `zoo.cfg.bak`, but not next to a draft.
    if is_draft && let Some(ensemble) = &mut planned.ensemble {
        ensemble.reconfig = None;
    }
    match preflight::check_as_caller(&planned).map(|obstacle| obstacle.finding) {
        // The check of the data reports this.
        Some(finding) if finding.id == Id::Dir1 => {}
        Some(finding) => report.add_blocker(finding.what, REMEDY),
        None if is_server_user => {}
        None => {
            for obstacle in preflight::check_as_server(launch, config).unwrap_or_default() {
                report.add_warning(obstacle.finding.what, REMEDY);
            }
        }
    }
}

/// Makes this thread access files as the server does, until the result is dropped.
fn adopt_server_user(pid: u32, report: &mut Report) -> Option<Box<dyn Any>> {
    let adopted = ox_platform::current().access_files_as(pid);
    if let Err(error) = &adopted {
        report.add_warning(
            format!("file permissions were not checked as the server's user: {error}"),
            "run this check as that user",
        );
    }
    adopted.ok()
}

/// Compares the JVM's metrics, logs and ports with those that Oxkeeper would have.
fn compare_outputs(
    config: &Config,
    process: Option<&JavaProcess>,
    jvm: &RunningJvm,
    agent: Option<&Agent>,
    report: &mut Report,
) {
    let addresses =
        process.and_then(|process| ox_platform::current().listening_addresses(process.pid));
    if let Some(agent) = agent {
        exporter::check(
            config,
            agent,
            addresses.as_deref().unwrap_or_default(),
            report,
        );
    }
    logs::check(config, process, jvm.options(), report);
    if let Some(addresses) = &addresses {
        listeners::check(config, addresses.clone(), jvm.options(), agent, report);
    } else if !report.runs_oxkeeper {
        report.add_warning(
            "no running JVM can be inspected, so it is unknown which of its ports and log files would stop",
            "run this check on the server's host, as its user or root, while it is running",
        );
    }
}

fn add_config_warnings<'a>(warnings: impl Iterator<Item = &'a ConfigWarning>, report: &mut Report) {
    for warning in warnings.filter(|warning| !jvm::is_jvm_warning(warning)) {
        if report.pid.is_some() && warning.kind == WarningKind::FileAppender {
            // The JVM's open files show which log that is.
            continue;
        }
        if warning.kind == WarningKind::MustMatch {
            report.add_warning(
                warning,
                "keep the setting, and compare it with the other members and the clients",
            );
        } else {
            let remedy = if warning.affects_data_or_membership() {
                DATA_SETTING_REMEDY
            } else {
                "correct or remove the setting, unless this is intended"
            };
            report.add_setting_warning(
                &warning.origin,
                &warning.key,
                Finding::new(warning, remedy),
            );
        }
    }
}

/// Reports the variables with system properties that this process has, and a service may lack.
fn report_inherited_variables(report: &mut Report) {
    for name in OPTION_VARIABLES
        .into_iter()
        .chain(["SERVER_JVMFLAGS", "JVMFLAGS"])
    {
        let value = std::env::var(name).unwrap_or_default();
        let mut words = value.split_whitespace();
        if words.any(|word| word.contains("-D") || is_option_file(word)) {
            report.add_warning(
                format!("this check uses the properties in its own variable {name}"),
                "give the server the same variable, or move its properties to java.env",
            );
        }
    }
}

/// Reports directories that depend on the working directory, which another launcher may change. Their
/// absolute paths are known only if this process `is_in_server_dir`.
fn check_relative_dirs(
    config: &Config,
    is_in_server_dir: bool,
    changes_launcher: bool,
    report: &mut Report,
) -> std::io::Result<()> {
    let mut relative = Vec::new();
    for (key, dir) in [
        ("dataDir", &config.data_dir),
        ("dataLogDir", &config.data_log_dir),
    ] {
        if dir.is_relative() && config.redacted.file_value(key).is_some() {
            relative.push(key);
            if is_in_server_dir {
                report.suggest_setting(key, std::path::absolute(dir)?.display());
            }
        }
    }
    let subject = match relative[..] {
        [] => return Ok(()),
        [key] => format!("{key} is a relative path"),
        _ => "dataDir and dataLogDir are relative paths".to_owned(),
    };
    let what = format!(
        "{subject}, so a server or a command such as 'oxkeeper backup' does not find the data from \
         another working directory"
    );
    let remedy = if is_in_server_dir {
        "use the absolute path in the suggested settings"
    } else {
        "run this check while the server is running, so that it can suggest the absolute path"
    };
    if changes_launcher {
        report.add_blocker(what, remedy);
    } else {
        report.add_warning(what, remedy);
    }
    Ok(())
}

fn check_certificates(config: &Config, report: &mut Report) {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    for finding in ox_doctor::check::check_certificates(config, now_ms) {
        let path = finding.path.unwrap_or_default();
        let what = format!("{}: {}", path.display(), finding.what);
        match finding.severity {
            Severity::Problem => report.add_blocker(what, "replace the certificate"),
            Severity::Warning => report.add_warning(what, "replace the certificate"),
        }
    }
}
