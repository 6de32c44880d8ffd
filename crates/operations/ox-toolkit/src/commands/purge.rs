//! `oxkeeper purge`, which replaces `PurgeTxnLog` in `zkCleanup.sh`.

use std::io::{IsTerminal as _, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::SystemTime;

use ox_command::output::write_json_line;
use ox_txnlog::quarantine::delete_expired_entries;
use ox_txnlog::{CallerError, DataDirs, DirError, MIN_RETAINED_SNAPSHOTS};
use serde_json::json;

use crate::data_files::DataFiles;

#[derive(clap::Args)]
pub struct PurgeArgs {
    /// The server's zoo.cfg, its dataLogDir, or its dataDir if there is no separate dataLogDir
    #[arg(value_name = "ZOO.CFG|LOG_DIR")]
    log_dir: PathBuf,
    /// The dataDir (default: LOG_DIR)
    snap_dir: Option<PathBuf>,
    /// The number of snapshots to keep, at least 3
    #[arg(short = 'n', value_name = "COUNT", value_parser = parse_retain_count)]
    count: usize,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

fn parse_retain_count(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|&count| count >= MIN_RETAINED_SNAPSHOTS)
        .ok_or_else(|| format!("count should be greater than or equal to {MIN_RETAINED_SNAPSHOTS}"))
}

pub fn run(arguments: &PurgeArgs) -> ExitCode {
    match purge_old_files(arguments) {
        Ok(deleted) => {
            let mut out = std::io::stdout();
            for path in deleted {
                let written = if arguments.json {
                    write_json_line(&mut out, &json!({ "deleted": path.to_string_lossy() }))
                } else {
                    writeln!(out, "Removing file: {}", path.display())
                };
                if written.is_err() {
                    return ExitCode::FAILURE;
                }
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn purge_old_files(arguments: &PurgeArgs) -> Result<Vec<PathBuf>, CallerError> {
    let files = DataFiles::resolve(&arguments.log_dir, None)?;
    let snap_dir = arguments.snap_dir.as_ref().unwrap_or(&files.data);
    let dirs = match DataDirs::open(snap_dir, files.log_path(), false) {
        // The error itself would blame `zookeeper.datadir.autocreate`.
        Err(DirError::Missing(dir)) => {
            return Err(format!("Missing data directory {}", dir.display()).into());
        }
        dirs => dirs?,
    };
    let mut deleted = ox_txnlog::purge_old_files(&dirs, arguments.count)?;
    deleted.extend(delete_expired_entries(&dirs, SystemTime::now())?);
    // Any output makes cron send mail.
    if deleted.is_empty() && std::io::stderr().is_terminal() {
        eprintln!(
            "Nothing to purge: the newest {} valid snapshots are kept with the logs that they need, \
             and the number of snapshot files is {}. If the disk is full, run: oxkeeper doctor explain DISK-1",
            arguments.count,
            ox_txnlog::list_snapshot_files(&dirs)?.len()
        );
    }
    Ok(deleted)
}
