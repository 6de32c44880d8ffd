//! `oxkeeper serve`: loads and validates the configuration, and runs the server.
//!
//! Invariant: the exit codes and final messages match Apache ZooKeeper's (operations.md 1.2).

mod check_config;
pub(crate) mod jvm_properties;
mod log_format;
mod log_output;
mod logging;
mod predecessor;
mod process;
mod reload;
mod systemd;
mod thread_dump;

use std::collections::BTreeSet;
use std::process::ExitCode;

use ox_admin::HttpServices;
use ox_config::{
    Config, ConfigErrors, EnvFiles, HostLookups, Launch, LoggingSettings, SettingOrigin,
    SystemProperty,
};
use ox_doctor::Id;
use ox_doctor::startup_errors::{self, fault_id};
use ox_exporter::Agent;
use ox_server::ServeError;
use ox_server::service::Service;
use ox_toolkit::apache_process::find_apache_server;

use process::Process;
use reload::ConfigReloader;

#[derive(clap::Args)]
pub(crate) struct ServeArgs {
    /// Set a Java system property, such as -Djute.maxbuffer=4194304
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// Validate the configuration and exit with 0 if it is valid, 2 if not, or 3 if the server cannot
    /// use its data or would lose writes
    #[arg(long)]
    check_config: bool,
    /// Quarantine corrupt data instead of refusing to start, and resynchronize from the ensemble.
    /// The server does not vote until it has caught up
    #[arg(long)]
    repair_from_peers: bool,
    /// A zoo.cfg file, or `port dataDir [tickTime] [maxClientCnxns]` (default: port 2181 and
    /// ./data)
    #[arg(value_name = "CONFIG")]
    arguments: Vec<String>,
}

impl ServeArgs {
    fn to_launch(&self) -> Launch {
        let parse = |text: &String| SystemProperty::parse(text, SettingOrigin::Arguments);
        Launch::direct(
            self.properties.iter().map(parse).collect(),
            self.arguments.clone(),
        )
    }

    fn run(&self, launch: &Launch, exporter: Option<&Agent>, service: impl Service) -> ExitCode {
        if self.check_config {
            check_config::run(launch.clone(), exporter, self.repair_from_peers)
        } else {
            run_server(launch, self.repair_from_peers, service, None)
        }
    }
}

pub(crate) fn run(arguments: &ServeArgs) -> ExitCode {
    let mut launch = arguments.to_launch();
    let exporter = take_exporter(&mut launch);
    let service = HttpServices::with_exporter(exporter.clone());
    arguments.run(&launch, exporter.as_ref(), service)
}

pub(crate) fn run_with_service(arguments: &ServeArgs, service: impl Service) -> ExitCode {
    arguments.run(&arguments.to_launch(), None, service)
}

/// Runs the server in place of a JVM, and logs `warning` at startup.
pub(crate) fn run_as_java(mut launch: Launch, warning: Option<String>) -> ExitCode {
    let service = HttpServices::with_exporter(take_exporter(&mut launch));
    run_server(&launch, false, service, warning)
}

/// Removes the JMX exporter from the options, because the others are reported as having no effect.
fn take_exporter(launch: &mut Launch) -> Option<Agent> {
    let agent = Agent::find(&launch.options)?;
    launch.options.retain(|option| option.text != agent.option);
    Some(agent)
}

/// Runs the server until shutdown.
fn run_server(
    launch: &Launch,
    repair_from_peers: bool,
    service: impl Service,
    warning: Option<String>,
) -> ExitCode {
    let (sources, env_files) = (&launch.sources, &launch.env_files);
    // This comes first, because SIGHUP terminates the process until then.
    let process = Process::new();
    let log_filter = logging::init_logging(&LoggingSettings::load(sources));
    for file in &env_files.applied {
        tracing::info!("using the JVM flags in {}", file.display());
    }
    if let Some(warning) = warning {
        tracing::warn!("{warning}");
    }
    let (mut loaded, mut files) = launch.load_with_stamps(HostLookups::Enabled);
    if let Some(class) = launch.main_class() {
        tracing::info!("Oxkeeper was started through the java stand-in, in place of {class}");
        // The previous server may have stored a reconfiguration before it exited.
        if loaded.as_ref().is_ok_and(predecessor::wait_for_exit) {
            (loaded, files) = launch.load_with_stamps(HostLookups::Enabled);
        }
    }
    let code = match loaded {
        Ok(mut config) => {
            logging::log_warnings(&config.warnings);
            config.repair_from_peers = repair_from_peers;
            if let Err((code, text)) = check_preconditions(&config, env_files) {
                logging::report_startup_errors(&[text]);
                return log_exit_code(code);
            }
            if let [path] = &sources.arguments[..] {
                config.path = std::path::absolute(path).ok();
            }
            let reloader = ConfigReloader::new(launch, &config, log_filter);
            match process.and_then(|process| process.run(config, files, reloader, service)) {
                Ok(()) => 0,
                Err(error) => report_serve_error(&error),
            }
        }
        Err(errors) => report_config_errors(&errors, sources.arguments.len()),
    };
    log_exit_code(code)
}

/// Checks that it is safe to start, without writing anything. An error has the exit code and the
/// message.
fn check_preconditions(config: &Config, env_files: &EnvFiles) -> Result<(), (u8, String)> {
    if config.repair_from_peers && config.ensemble.is_none() {
        let text = "--repair-from-peers requires an ensemble: a standalone server has no peers";
        return Err((2, text.to_owned()));
    }
    if let Some(problem) = env_files.unresolved.first()
        && config.repair_from_peers
    {
        let text = format!(
            "{problem}. The repaired member could lack security settings, so nothing was changed. \
             Run 'oxkeeper repair-from-peers zoo.cfg', and start the member as usual{}",
            format_fault_id_suffix(Id::Cfg2)
        );
        return Err((2, text));
    }
    for dir in BTreeSet::from([&config.data_dir, &config.data_log_dir]) {
        if let Some(pid) = find_apache_server(dir) {
            let text = format!(
                "Unable to access datadir, exiting abnormally: another server is using {} (Apache \
                 ZooKeeper, process {pid}); stop it first{}",
                dir.display(),
                format_fault_id_suffix(Id::Dir3)
            );
            return Err((3, text));
        }
    }
    Ok(())
}

fn report_config_errors(errors: &ConfigErrors, argument_count: usize) -> u8 {
    logging::log_warnings(&errors.warnings);
    let code = errors.exit_code();
    let summary = match code {
        2 if argument_count > 1 => "Invalid arguments",
        2 => "Invalid config",
        _ => "Unexpected exception",
    };
    let fault_suffix = match argument_count {
        0 | 1 => format_fault_id_suffix(startup_errors::config_fault_id(errors)),
        // Only the command line is invalid.
        _ => String::new(),
    };
    let mut lines: Vec<_> = errors.problems.iter().map(ToString::to_string).collect();
    lines.push(format!("{summary}, exiting abnormally{fault_suffix}"));
    logging::report_startup_errors(&lines);
    if argument_count > 1 {
        eprintln!("Usage: oxkeeper serve configfile | port datadir [ticktime] [maxcnxns]");
    }
    code
}

/// Reports why the server could not start or continue. Returns the exit code.
fn report_serve_error(error: &ServeError) -> u8 {
    let mut text = match error {
        ServeError::Dirs(_) | ServeError::Backup { .. } | ServeError::AdminServer { .. } => {
            error.format_with_causes()
        }
        ServeError::Load(_)
        | ServeError::Snapshot(_)
        | ServeError::Ports(_)
        | ServeError::Bind { .. }
        | ServeError::Metrics { .. }
        | ServeError::AuditLog { .. }
        | ServeError::Tls(_)
        | ServeError::Start(_) => {
            format!(
                "Unexpected exception, exiting abnormally: {}",
                error.format_with_causes()
            )
        }
    };
    text.push_str(&format_fault_id_suffix(fault_id(error)));
    logging::report_startup_errors(&[text]);
    error.exit_code()
}

/// Returns the suffix that is appended to an error message to reference a fault ID.
fn format_fault_id_suffix(id: Id) -> String {
    format!(" [{id}; see 'oxkeeper doctor explain {id}']")
}

/// Logs the shutdown messages and converts `code` to an exit code.
fn log_exit_code(code: u8) -> ExitCode {
    if code == 0 {
        tracing::info!("Exiting normally");
        tracing::info!("Exiting JVM with code 0");
    } else {
        tracing::error!("Exiting JVM with code {code}");
    }
    logging::flush();
    ExitCode::from(code)
}
