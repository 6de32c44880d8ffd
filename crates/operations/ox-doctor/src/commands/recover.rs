//! `oxkeeper recover`: declares the data of a stopped server authoritative.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use jiff::Timestamp;
use ox_command::output::{self, ignore_broken_pipe, write_json_line};
use ox_command::server_config::{resolve_data_target, resolve_server};
use ox_command::target::CheckTarget;
use serde_json::json;

use crate::commands::doctor::EXIT_UNCONFIRMED;
use crate::recover::{self, ServerKind};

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

const KEPT_SESSIONS_WARNING: &str = "Warning: the sessions in this data remain valid. If any writes \
    are lost, restart all clients, or a lock can have two holders.\n\
    Stop them before the servers start, because a running application can delete its own files.\n";

#[derive(clap::Args)]
pub struct RecoverArgs {
    /// The dataDir or zoo.cfg of the server whose data to keep
    #[arg(value_name = "DATADIR|ZOO.CFG")]
    target: String,
    /// The dataLogDir, if the target is a dataDir and zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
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
        let warning = format!("{warning}{KEPT_SESSIONS_WARNING}");
        let settings =
            recover::recovery_store_settings(rand::random(), Timestamp::now().as_millisecond());
        if !arguments.yes {
            let preview =
                recover::preview_recovery(&place, kind, &settings).map_err(|it| it.to_string())?;
            let preview = format!("{preview}{warning}");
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
        let applied = recover::apply_recovery(&place, kind, &settings, &mut |shown| {
            plan += &shown.to_string();
            if !arguments.json {
                // A closed standard output must not interrupt the recovery.
                let _ = write!(out, "{shown}").and_then(|()| out.flush());
            }
        });
        let cluster = applied.map_err(|refusal| refusal.to_string())?;
        if arguments.json {
            let result = json!({"applied": true, "plan": plan + warning.as_str(), "clusterId": cluster.to_string()});
            write_json_line(out, &result)?;
            return Ok(ExitCode::SUCCESS);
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
