//! `oxkeeper repair-from-peers`: requests a repair at a member's next normal start.
//!
//! It takes no lock, so that it can run in the container of a fenced member.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::access::format_config_errors;
use ox_command::output::{self, write_json_line};
use ox_command::target::CheckTarget;
use ox_command::text::escape_message;
use ox_txnlog::RepairRequest;
use serde_json::json;

#[derive(clap::Args)]
pub struct RepairFromPeersArgs {
    /// The dataDir or zoo.cfg of the member to repair
    #[arg(value_name = "DATADIR|ZOO.CFG")]
    target: String,
    /// Withdraw the request. This does not affect a server that has already started with it
    #[arg(long)]
    cancel: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &RepairFromPeersArgs) -> ExitCode {
    output::run(|out| {
        let data_dir = resolve_data_dir(&arguments.target)?;
        let (request, shown) = (RepairRequest::in_data_dir(&data_dir), data_dir.display());
        let (result, text) = if !arguments.cancel {
            request.create()?;
            let text = format!(
                "Requested a repair of {shown}. Start or restart the member as usual within one \
                 hour.\nIf its data is corrupt or conflicts with the leader's, it is quarantined \
                 and replaced."
            );
            ("requested", text)
        } else if request.remove()? {
            let text = format!(
                "Cancelled the repair request for {shown}. If the member has already started with \
                 it, the repair continues."
            );
            ("cancelled", text)
        } else {
            ("absent", format!("There is no repair request for {shown}."))
        };
        if arguments.json {
            write_json_line(
                out,
                &json!({"dataDir": shown.to_string(), "result": result}),
            )?
        } else {
            writeln!(out, "{}", escape_message(&text))?
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn resolve_data_dir(target: &str) -> Result<PathBuf, String> {
    let path = Path::new(target);
    path.metadata()
        .map_err(|error| format!("{target}: {error}"))?;
    let has_myid = |dir: &Path| {
        let myid = dir.join("myid");
        let found = if dir.is_dir() {
            myid.try_exists()
        } else {
            Ok(false)
        };
        found.map_err(|error| format!("{}: {error}", myid.display()))
    };
    // A member that lost its data has no `version-2`.
    if has_myid(path)? {
        return Ok(path.to_owned());
    }
    match ox_command::server_config::resolve_data_target(target, None)? {
        CheckTarget::Directory(dirs) if has_myid(&dirs.data_dir)? => Ok(dirs.data_dir),
        CheckTarget::Directory(dirs) => Err(format!(
            "{dirs} has no myid file; pass the dataDir or zoo.cfg of an ensemble member"
        )),
        CheckTarget::Config(_, config) if config.ensemble.is_some() => Ok(config.data_dir),
        CheckTarget::Config(..) => Err(format!(
            "{target}: a standalone server has no peers; see 'oxkeeper recover --help'"
        )),
        CheckTarget::InvalidConfig(_, errors) => Err(format_config_errors(&errors)),
        CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => {
            Err(format!("{target} is not a data directory or a zoo.cfg"))
        }
    }
}
