//! `oxkeeper serve --check-config`: runs the preflight, and prints its result.

use std::io::{self, Write};
use std::process::ExitCode;

use ox_command::membership::describe_missing_client_ports;
use ox_command::text::{escape_for_display, format_count};
use ox_config::{Config, Launch};
use ox_doctor::preflight::{Caller, NextStart, check_next_start};
use ox_exporter::Agent;

/// Set by `zkServer.sh restart`, whose own user runs the next server.
const AS_CALLER_VARIABLE: &str = "OXKEEPER_CHECK_AS_CALLER";

#[derive(Default)]
struct Messages {
    warnings: Vec<String>,
    /// Each error with its exit code.
    errors: Vec<(String, u8)>,
}

pub(super) fn run(launch: Launch, exporter: Option<&Agent>, repair_from_peers: bool) -> ExitCode {
    let caller = match std::env::var_os(AS_CALLER_VARIABLE) {
        Some(_) => Caller::RestartScript,
        None => Caller::CheckConfig,
    };
    let next = check_next_start(launch, repair_from_peers, caller);
    let mut messages = Messages::default();
    messages.add_config(&next, repair_from_peers);
    messages.add_verdict(&next);
    let exporter = exporter.and_then(|agent| check_exporter(agent, next.config.as_ref().ok()));
    messages.warnings.extend(exporter);
    match messages.print(&next, caller, &mut io::stdout()) {
        Ok(()) => ExitCode::from(messages.errors.first().map_or(0, |(_, code)| *code)),
        Err(_) => ExitCode::FAILURE,
    }
}

impl Messages {
    fn add_config(&mut self, next: &NextStart, repair_from_peers: bool) {
        let loaded = next.config.as_ref();
        let warnings = loaded.map_or_else(|errors| &errors.warnings, |config| &config.warnings);
        self.warnings
            .extend(warnings.iter().map(ToString::to_string));
        match loaded {
            Ok(config) => {
                if repair_from_peers && let Some(problem) = next.launch.env_files.unresolved.first()
                {
                    self.errors.push((problem.to_string(), problem.exit_code));
                }
                if let Some(ensemble) = &config.ensemble
                    && ensemble.reconfig.is_some()
                {
                    let warning = describe_missing_client_ports(&ensemble.members);
                    self.warnings.extend(warning);
                }
            }
            Err(errors) => {
                let problems = errors.problems.iter();
                self.errors
                    .extend(problems.map(|problem| (problem.to_string(), 2)));
            }
        }
    }

    fn add_verdict(&mut self, next: &NextStart) {
        let verdict = &next.verdict;
        let escape = |text: &String| escape_for_display(text).to_string();
        if let Some(reason) = verdict.silence.as_ref().map(escape) {
            self.warnings.push(format!(
                "the running server did not answer, so only its files were checked: {reason}"
            ));
        }
        self.warnings.extend(verdict.unchecked.iter().map(escape));
        for obstacle in &verdict.obstacles {
            let text = escape(&obstacle.finding.what);
            if obstacle.is_error() {
                self.errors.push((text, obstacle.exit_code));
            } else {
                self.warnings.push(text);
            }
        }
    }

    fn print(&self, next: &NextStart, caller: Caller, out: &mut impl Write) -> io::Result<()> {
        let verdict = &next.verdict;
        // The script reads these lines.
        if caller == Caller::RestartScript {
            if let Some(pid) = verdict.pid {
                writeln!(out, "server process: {pid}")?;
            }
            if verdict.rescue.is_some() {
                writeln!(out, "data at risk")?;
            }
        }
        for file in &next.launch.env_files.applied {
            writeln!(out, "using the JVM flags in {}", file.display())?;
        }
        if let Some(user) = verdict.assumed_user {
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
            if let Some(steps) = &verdict.rescue {
                writeln!(out, "To keep every acknowledged write:\n{steps}")?;
            }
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
