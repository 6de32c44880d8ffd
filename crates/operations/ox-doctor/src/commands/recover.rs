//! `oxkeeper recover`: declares the data of a stopped server authoritative.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use jiff::Timestamp;
use ox_command::output::{self, ignore_broken_pipe, write_json_line};
use ox_command::server_config::{resolve_data_target, resolve_server};
use ox_command::target::CheckTarget;
use ox_command::text::format_count;
use serde_json::json;

use crate::commands::doctor::EXIT_UNCONFIRMED;
use crate::recover::{self, RecoveryOutcome, ServerKind};

const NEXT_STEPS: &str = "\
Next steps:
  1. Make sure that all other members are stopped.
  2. Start this server.
  3. On each other member, run 'oxkeeper repair-from-peers zoo.cfg', and then start it.
A standalone server needs only step 2.";

/// This is not an error, because an operator may promote the member after the recovery.
const UNELECTABLE_WARNING: &str = "Warning: this member is an observer or has zero weight, so it \
    cannot lead. Before you start the voters, move their version-2 directories to a backup \
    location, and replace them with copies of this member's.\n";

const STOP_APPLICATIONS_WARNING: &str = "Warning: if any writes are lost, stop the applications \
    before the servers start, because they can delete their own files.\n";

const ENDS_SESSIONS: &str = "Ends: all sessions, which deletes their ephemeral znodes.\n";

#[derive(clap::Args)]
pub struct RecoverArgs {
    /// The dataDir or zoo.cfg of the server whose data to keep
    #[arg(value_name = "DATADIR|ZOO.CFG")]
    target: String,
    /// The dataLogDir, if the target is a dataDir and zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// End all sessions and delete their ephemeral znodes, so that no client keeps an outdated lock or
    /// watch. Set it to false only if no write is lost
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    end_sessions: bool,
    /// Apply the changes
    #[arg(long)]
    yes: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &RecoverArgs) -> ExitCode {
    output::run(|out| {
        let (place, config) = resolve_server(&arguments.target, arguments.data_log_dir.as_deref())?;
        let kind = match config {
            Some(config) if config.ensemble.is_some() => ServerKind::Member,
            Some(_) => ServerKind::Standalone,
            None => ServerKind::infer(&place),
        };
        let (servers, next_steps) = match kind {
            ServerKind::Standalone => ("the server", "Next step: start the server."),
            ServerKind::Member => ("all members", NEXT_STEPS),
        };
        let warning = if is_unelectable(&arguments.target) {
            UNELECTABLE_WARNING
        } else {
            ""
        };
        let warning = format!("{warning}{STOP_APPLICATIONS_WARNING}");
        let settings =
            recover::recovery_store_settings(rand::random(), Timestamp::now().as_millisecond());
        if !arguments.yes {
            let preview =
                recover::preview_recovery(&place, kind, &settings).map_err(|it| it.to_string())?;
            let sessions = if arguments.end_sessions {
                ENDS_SESSIONS
            } else {
                ""
            };
            let preview = format!("{preview}{sessions}{warning}");
            ignore_broken_pipe(if arguments.json {
                write_json_line(out, &json!({"applied": false, "plan": preview}))
            } else {
                writeln!(
                    out,
                    "{preview}Nothing was changed. To proceed, stop {servers} and add --yes."
                )
            })?;
            return Ok(ExitCode::from(EXIT_UNCONFIRMED));
        }
        let mut plan = String::new();
        let applied = recover::apply_recovery(
            &place,
            kind,
            &settings,
            arguments.end_sessions,
            &mut |shown| {
                plan += &shown.to_string();
                if !arguments.json {
                    // A closed standard output must not interrupt the recovery.
                    let _ = write!(out, "{shown}").and_then(|()| out.flush());
                }
            },
        );
        let RecoveryOutcome {
            cluster,
            ended_sessions,
        } = applied.map_err(|refusal| refusal.to_string())?;
        if arguments.json {
            let mut result = json!({"applied": true, "plan": plan + warning.as_str(), "clusterId": cluster.to_string()});
            if let Some(count) = ended_sessions {
                result["endedSessions"] = count.into();
            }
            write_json_line(out, &result)?;
            return Ok(ExitCode::SUCCESS);
        }
        if let Some(count) = ended_sessions {
            writeln!(out, "Ended {}.", format_count(count, "session"))?;
        }
        writeln!(
            out,
            "The data in {place} is now authoritative, with the new cluster ID {cluster}.\n\
             {warning}{next_steps}"
        )?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns whether `target` is the `zoo.cfg` of a member that cannot become the leader.
fn is_unelectable(target: &str) -> bool {
    let Ok(CheckTarget::Config(_, config)) = resolve_data_target(target, None) else {
        return false;
    };
    config.ensemble.is_some_and(|ensemble| {
        !ensemble.members.is_voter(ensemble.id) || ensemble.members.voting_weight(ensemble.id) <= 0
    })
}
