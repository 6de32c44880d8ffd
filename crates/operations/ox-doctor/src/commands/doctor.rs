//! `oxkeeper doctor`: diagnoses, explains and repairs faults.

mod lost_files;
mod member_problems;
mod network;
mod next_start;
mod online;

use std::io::{IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use jiff::Timestamp;
use ox_command::access::ClientOptions;
use ox_command::output::{self, ignore_broken_pipe, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::server_config::{resolve_server_dirs, server_properties};
use ox_command::target::{CheckTarget, ServerDirs};
use ox_txnlog::CallerError;

use crate::commands::status;
use crate::explanation::FaultExplanation;
use crate::repair::{DirectoryLock, RepairError, RepairPlan};
use crate::report::DiagnosticReport;
use crate::{Id, check};

#[derive(clap::Args)]
pub struct DoctorArgs {
    #[command(subcommand)]
    command: DoctorCommand,
}

#[derive(clap::Subcommand)]
enum DoctorCommand {
    /// Check data directories, configurations, running servers and server logs for faults
    ///
    /// Changes nothing. For an address or a zoo.cfg, also asks the other members. Prints the findings
    /// on standard output, and the skipped checks on standard error. Exits with 0 if there are no
    /// findings, 1 if a target cannot be checked, 3 if there are problems, and 4 if there are only
    /// warnings.
    Check {
        /// What to check (default: OXKEEPER_TARGET, or zoo.cfg in the directory ZOO_CONF_DIR)
        #[arg(value_name = "DATADIR|ZOO.CFG|HOST:PORT|SERVER.LOG")]
        targets: Vec<String>,
        /// The dataLogDir, if the target is a dataDir and zoo.cfg sets one
        #[arg(long, value_name = "DIR")]
        data_log_dir: Option<PathBuf>,
        /// Also replay the logs and verify the tree against their digests. Needs as much memory as
        /// a server
        #[arg(long)]
        digests: bool,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Explain a fault and how to fix it, or list all fault IDs
    Explain {
        /// The fault ID, such as LOG-2
        id: Option<Id>,
        /// Print one JSON object per fault, with its full explanation
        #[arg(long)]
        json: bool,
    },
    /// Repair the data directory of a stopped server
    ///
    /// Prints the plan, and applies it only with --yes. Replaced files are quarantined. Exits with
    /// 0 if the fault is repaired or absent, 3 if confirmation is needed, and 1 if the fault cannot
    /// be repaired automatically.
    Repair {
        /// The fault ID, such as LOG-2
        id: Id,
        /// The server's dataDir or zoo.cfg
        #[arg(value_name = "DATADIR|ZOO.CFG")]
        target: String,
        /// The dataLogDir, if the target is a dataDir and zoo.cfg sets one
        #[arg(long, value_name = "DIR")]
        data_log_dir: Option<PathBuf>,
        /// Apply the repair
        #[arg(long)]
        yes: bool,
        /// Apply the repair even if it discards the transactions listed in the plan
        #[arg(long, requires = "yes")]
        give_up: bool,
        /// Print the result as one JSON object
        #[arg(long)]
        json: bool,
    },
}

/// Returns a warning if the server on a `dataDir` was started through a broken `java` stand-in.
pub type StandInCheck = fn(&Path) -> Option<String>;

pub fn run(arguments: &DoctorArgs, stand_in: StandInCheck) -> ExitCode {
    output::run(|out| match &arguments.command {
        DoctorCommand::Check {
            targets,
            data_log_dir,
            digests,
            json,
            client,
        } => {
            let mut unknown = Vec::new();
            let mut found = Vec::new();
            let default = status::default_server();
            let words = match &targets[..] {
                [] => std::slice::from_ref(&default),
                words => words,
            };
            for word in words {
                let flags = server_properties(client);
                match CheckTarget::from_argument_with_flags(word, data_log_dir.as_deref(), flags) {
                    Ok(target) => found.push(target),
                    Err(why) => unknown.push(why),
                }
            }
            let check_next_start = |target| next_start::check(target, server_properties(client));
            let verdicts = Vec::from_iter(found.iter_mut().map(check_next_start));
            let now = Timestamp::now().as_millisecond();
            let (report, mut statuses) = online::check_servers(&found, client, now)?;
            let progress = ProgressIndicator::show("checking");
            let mut report = check::check_files(&found, *digests, now, report);
            let mut files_alarms = Vec::new();
            for (target, verdict) in found.iter().zip(verdicts) {
                files_alarms.extend(next_start::report(target, verdict, &mut report));
            }
            drop(progress);
            report.findings.extend(
                found
                    .iter()
                    .filter_map(|target| check_stand_in(target, stand_in)),
            );
            lost_files::add_damage(&found, &mut statuses, &mut report);
            member_problems::report(&statuses, now, &mut report);
            next_start::add_missed_alarms(files_alarms, &mut report);
            report.unchecked.splice(..0, unknown);
            if *json {
                let observations = report.observations.drain(..);
                report
                    .notes
                    .extend(observations.map(crate::Finding::into_note));
            }
            print_report(&report, *json, out)?;
            Ok(ExitCode::from(report.exit_code()))
        }
        DoctorCommand::Explain { id, json: true } => {
            for id in id.as_ref().map_or(Id::ALL, std::slice::from_ref) {
                write_json_line(out, &explanation_to_json(*id))?;
            }
            Ok(ExitCode::SUCCESS)
        }
        DoctorCommand::Explain { id: Some(id), .. } => {
            write!(out, "{}", FaultExplanation::for_fault(*id))?;
            Ok(ExitCode::SUCCESS)
        }
        DoctorCommand::Explain { id: None, .. } => {
            for id in Id::ALL {
                writeln!(out, "{id:<10}{}", FaultExplanation::for_fault(*id).title)?;
            }
            Ok(ExitCode::SUCCESS)
        }
        DoctorCommand::Repair {
            id,
            target,
            data_log_dir,
            yes,
            give_up,
            json,
        } => {
            let place = resolve_server_dirs(target, data_log_dir.as_deref())?;
            let consent = (*yes, *give_up);
            if !json {
                return Ok(run_repair(*id, &place, consent, out)?.exit_code());
            }
            let outcome = run_repair(*id, &place, consent, &mut std::io::sink())?;
            ignore_broken_pipe(write_json_line(out, &outcome.to_json(*id)))?;
            Ok(outcome.exit_code())
        }
    })
}

fn check_stand_in(target: &CheckTarget, check: StandInCheck) -> Option<crate::Finding> {
    let data_dir = match target {
        CheckTarget::Config(_, config) => &config.data_dir,
        CheckTarget::Directory(dirs) => &dirs.data_dir,
        _ => return None,
    };
    let what = check(data_dir)?;
    Some(crate::Finding::new_warning(Id::Cfg2, what))
}

fn explanation_to_json(id: Id) -> serde_json::Value {
    let fault = FaultExplanation::for_fault(id);
    serde_json::json!({
        "id": id.name(),
        "title": fault.title,
        "symptoms": fault.symptoms,
        "cause": fault.cause,
        "impact": fault.impact,
        "resolution": fault.resolution,
    })
}

/// The exit code used when changes were not applied because they require confirmation.
pub(crate) const EXIT_UNCONFIRMED: u8 = 3;

/// The result of `doctor repair`.
#[derive(Default)]
struct RepairOutcome {
    /// The plan, unless the fault is absent.
    plan: Option<String>,
    discards: Option<String>,
    /// The directories with the original files, if the plan was applied.
    quarantined: Option<Vec<String>>,
}

impl RepairOutcome {
    fn exit_code(&self) -> ExitCode {
        if self.plan.is_some() && self.quarantined.is_none() {
            ExitCode::from(EXIT_UNCONFIRMED)
        } else {
            ExitCode::SUCCESS
        }
    }

    fn to_json(&self, id: Id) -> serde_json::Value {
        serde_json::json!({
            "id": id.to_string(),
            "applied": self.quarantined.is_some(),
            "plan": self.plan,
            "discards": self.discards,
            "quarantined": self.quarantined,
        })
    }
}

fn run_repair(
    id: Id,
    server_dirs: &ServerDirs,
    (confirmed, allow_data_loss): (bool, bool),
    out: &mut impl Write,
) -> Result<RepairOutcome, CallerError> {
    // Lock before planning, so that the plan is still valid when it is applied.
    let reserved = if confirmed {
        Some(DirectoryLock::acquire(server_dirs).map_err(|refusal| refusal.to_string())?)
    } else {
        None
    };
    let progress = ProgressIndicator::show("checking");
    let planned = RepairPlan::new(id, server_dirs);
    drop(progress);
    let plan = match planned {
        Ok(plan) => plan,
        Err(refusal @ RepairError::Healthy(_)) => {
            writeln!(out, "{refusal}")?;
            return Ok(RepairOutcome::default());
        }
        Err(refusal) => return Err(refusal.to_string().into()),
    };
    ignore_broken_pipe(write!(out, "{plan}"))?;
    let loses = plan.describe_data_loss();
    if let Some(lost) = &loses {
        ignore_broken_pipe(writeln!(out, "This repair discards {lost}."))?;
    }
    let mut outcome = RepairOutcome {
        plan: Some(plan.to_string()),
        discards: loses.as_ref().map(ToString::to_string),
        quarantined: None,
    };
    match reserved {
        Some(reserved) if loses.is_none() || allow_data_loss => {
            ignore_broken_pipe(out.flush())?;
            let kept = plan.apply_repair(server_dirs, &reserved);
            let kept = kept.map_err(|refusal| {
                format!("{refusal}. No data was lost; run the same command again to resume")
            })?;
            match &kept[..] {
                [] => writeln!(out, "Done.")?,
                kept => writeln!(
                    out,
                    "Done. The original files are in {}.",
                    kept.join(" and ")
                )?,
            }
            outcome.quarantined = Some(kept);
        }
        _ => {
            let words = match loses {
                Some(_) => "add --yes --give-up",
                None => "add --yes",
            };
            writeln!(out, "Nothing was changed. To apply the repair, {words}.")?;
        }
    }
    Ok(outcome)
}

fn print_report(
    report: &DiagnosticReport,
    json: bool,
    out: &mut output::BufferedStdout,
) -> std::io::Result<()> {
    let printed = if json {
        report.print_json(out)
    } else {
        report.print_text(out)
    };
    ignore_broken_pipe(printed.and_then(|()| out.flush()))?;
    let is_clean = report.exit_code() == 0 && report.observations.is_empty();
    if is_clean && !json && std::io::stdout().is_terminal() {
        ignore_broken_pipe(writeln!(out, "No faults were found.").and_then(|()| out.flush()))?;
    }
    for why in &report.unchecked {
        eprintln!("{}", ox_command::text::escape_for_display(why));
    }
    for note in &report.notes {
        eprintln!("note: {}", ox_command::text::escape_for_display(note));
    }
    Ok(())
}
