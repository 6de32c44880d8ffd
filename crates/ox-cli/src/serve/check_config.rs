//! `oxkeeper serve --check-config`: runs the preflight, and prints its result.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt as _;
use std::process::ExitCode;

use ox_command::membership::describe_missing_client_ports;
use ox_command::text::{escape_for_display, format_count};
use ox_config::{Config, Launch};
use ox_doctor::Severity;
use ox_doctor::preflight::{Obstacle, check_as_caller, check_as_server, find_server_pid};
use ox_exporter::Agent;
use ox_server::preflight::check_for_lost_files;

/// Set by `zkServer.sh restart`, whose own user runs the next server.
const AS_CALLER_VARIABLE: &str = "OXKEEPER_CHECK_AS_CALLER";

#[derive(Default)]
struct Verdict {
    /// The user as whom root has checked the files, if no running server shows its user.
    assumed_user: Option<u32>,
    warnings: Vec<String>,
    /// Each error with its exit code.
    errors: Vec<(String, u8)>,
}

pub(super) fn run(launch: &Launch, exporter: Option<&Agent>, repair_from_peers: bool) -> ExitCode {
    let mut verdict = Verdict::default();
    let mut loaded = launch.load();
    if let Ok(config) = &mut loaded {
        config.repair_from_peers = repair_from_peers;
    }
    let warnings = loaded
        .as_ref()
        .map_or_else(|errors| &errors.warnings, |config| &config.warnings);
    verdict
        .warnings
        .extend(warnings.iter().map(ToString::to_string));
    match &loaded {
        Ok(config) => {
            if repair_from_peers && let Some(problem) = launch.env_files.unresolved.first() {
                verdict
                    .errors
                    .push((problem.to_string(), problem.exit_code));
            }
            verdict.check_files(launch, config);
            if let Some(ensemble) = &config.ensemble
                && ensemble.reconfig.is_some()
            {
                let warning = describe_missing_client_ports(&ensemble.members);
                verdict.warnings.extend(warning);
            }
        }
        Err(errors) => {
            let problems = errors.problems.iter();
            verdict
                .errors
                .extend(problems.map(|problem| (problem.to_string(), 2)));
        }
    }
    let exporter = exporter.and_then(|agent| check_exporter(agent, loaded.as_ref().ok()));
    verdict.warnings.extend(exporter);
    match verdict.print(launch, &mut io::stdout()) {
        Ok(()) => ExitCode::from(verdict.errors.first().map_or(0, |(_, code)| *code)),
        Err(_) => ExitCode::FAILURE,
    }
}

impl Verdict {
    fn check_files(&mut self, launch: &Launch, config: &Config) {
        let is_root = ox_platform::current().file_user() == 0;
        let lost_files = || check_for_lost_files(config).err().map(Obstacle::from);
        if let Some(obstacle) = check_as_caller(config).or_else(lost_files) {
            self.add(obstacle);
        } else if is_root && std::env::var_os(AS_CALLER_VARIABLE).is_none() {
            if find_server_pid(launch).is_none() {
                self.assumed_user = Some(config.data_dir.metadata().map_or(0, |dir| dir.uid()));
            }
            match check_as_server(launch, config) {
                Ok(obstacles) => obstacles.into_iter().for_each(|found| self.add(found)),
                Err(unchecked) => self.warnings.push(unchecked),
            }
        }
    }

    fn add(&mut self, Obstacle { finding, exit_code }: Obstacle) {
        let text = escape_for_display(&finding.what).to_string();
        match finding.severity {
            Severity::Problem => self.errors.push((text, exit_code)),
            Severity::Warning => self.warnings.push(text),
        }
    }

    fn print(&self, launch: &Launch, out: &mut impl Write) -> io::Result<()> {
        for file in &launch.env_files.applied {
            writeln!(out, "using the JVM flags in {}", file.display())?;
        }
        if let Some(user) = self.assumed_user {
            writeln!(
                out,
                "found no server running with this configuration; assuming that it runs as user {user}. Otherwise, run this check as its user"
            )?;
        }
        for warning in &self.warnings {
            writeln!(out, "warning: {warning}")?;
        }
        for (error, _) in &self.errors {
            writeln!(out, "error: {error}")?;
        }
        let summary = if self.errors.is_empty() {
            "the server would start"
        } else {
            "refused"
        };
        let errors = format_count(self.errors.len(), "error");
        let warnings = format_count(self.warnings.len(), "warning");
        writeln!(out, "{summary}: {errors}, {warnings}")
    }
}

/// Returns why the server would not serve the JMX exporter's metrics.
fn check_exporter(agent: &Agent, config: Option<&Config>) -> Option<String> {
    let port = agent.listen.port;
    if config.is_some_and(|config| agent.is_replaced_in(config)) {
        return Some(format!(
            "the JMX exporter's rules would not be applied, because metricsProvider uses its port {port}"
        ));
    }
    let reason = agent.load_rules().err()?;
    Some(format!(
        "the JMX exporter's port {port} would stay closed: {}",
        escape_for_display(&reason)
    ))
}
