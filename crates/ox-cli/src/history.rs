//! `oxkeeper history`: lists the logged changes of a znode.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use ox_proto::OpCode;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::history::{
    HistoryPrinter, HistoryScope, SessionAddresses, SubtreeDeletion, find_enclosing_deletion,
    find_last_deletion, read_znode_history,
};
use ox_toolkit::text::{escape_for_display, escape_message, format_count};
use ox_toolkit::{operation, time};
use ox_txnlog::{CallerError, shell_quote};

use crate::data_files::DataFiles;
use crate::output::{self, BufferedStdout};
use crate::restore::parse_znode_path;

#[derive(clap::Args)]
pub(crate) struct HistoryArgs {
    /// The server's dataDir or zoo.cfg. The data is not modified, and the server may be running
    #[arg(value_name = "DATADIR|ZOO.CFG")]
    data_dir: PathBuf,
    /// The znode path
    #[arg(value_parser = parse_znode_path)]
    path: String,
    /// Include descendants
    #[arg(short, long)]
    recursive: bool,
    /// Only changes at or after this time, such as 2026-11-22T10:00 or 2026-11-22T10:00:20Z
    #[arg(long, value_name = "TIME", value_parser = time::parse_timestamp)]
    since: Option<i64>,
    /// Only changes by this operation: create, setData, setACL, delete or closeSession. May be
    /// repeated
    #[arg(long, value_name = "NAME", value_parser = operation::parse_operation)]
    op: Vec<OpCode>,
    /// The dataLogDir, if zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// An audit log from which to look up client addresses. Repeat for each server
    #[arg(long, value_name = "FILE")]
    audit_log: Vec<PathBuf>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &HistoryArgs) -> ExitCode {
    output::run(|out| print_history(arguments, out))
}

fn print_history(
    arguments: &HistoryArgs,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let directory =
        DataFiles::resolve(&arguments.data_dir, arguments.data_log_dir.as_deref())?.list()?;
    let mut addresses = SessionAddresses::default();
    for log in &arguments.audit_log {
        addresses.read(log)?;
    }
    let scope = HistoryScope {
        path: arguments.path.clone(),
        is_recursive: arguments.recursive,
    };
    let mut printer = HistoryPrinter {
        out,
        json: arguments.json,
        addresses: &addresses,
        since: arguments.since,
        operations: &arguments.op,
        events: 0,
        is_complete: true,
    };
    read_znode_history(&directory, &scope, &mut printer)?;
    let first = directory.logs.first().map_or(0, |(_, zxid)| zxid.0);
    if printer.events == 0 && !arguments.json {
        let path = escape_for_display(&arguments.path);
        let is_filtered = arguments.since.is_some() || !arguments.op.is_empty();
        let changes = if is_filtered {
            "matching changes"
        } else {
            "changes"
        };
        writeln!(
            printer.out,
            "# no {changes} to {path} in the logs, which start at {first:#x}"
        )?;
    } else if !arguments.json {
        printer.out.flush()?;
        if !directory.starts_at_first_txn() {
            eprintln!("The logs start at {first:#x}, so any earlier changes are not listed.");
        }
        print_undo_commands(arguments, &directory)?;
    }
    Ok(ExitCode::from(if printer.is_complete { 0 } else { 3 }))
}

fn print_undo_commands(
    arguments: &HistoryArgs,
    directory: &DataDirListing,
) -> Result<(), CallerError> {
    let path = &arguments.path;
    let Some(deletion) = find_last_deletion(directory, path)? else {
        return Ok(());
    };
    let size = |deletion: &SubtreeDeletion| {
        let znodes = format_count(deletion.znodes, "znode");
        format!(
            "{znodes} in {}",
            format_count(deletion.transactions, "transaction")
        )
    };
    let command = format_restore_command(arguments, path, &deletion);
    let text = match find_enclosing_deletion(directory, path)? {
        Some((ancestor, whole)) => format!(
            "{path} was last deleted as part of {ancestor}, whose deletion removed {}. To preview \
             undoing all of it, run:\n  {}\nTo preview restoring only {path}, run:\n  {command}",
            size(&whole),
            format_restore_command(arguments, &ancestor, &whole),
        ),
        None => format!(
            "The last deletion of {path} removed {}, counting only that subtree. To preview \
             undoing it, run:\n  {command}",
            size(&deletion)
        ),
    };
    eprintln!("{}", escape_message(&text));
    Ok(())
}

fn format_restore_command(
    arguments: &HistoryArgs,
    path: &str,
    deletion: &SubtreeDeletion,
) -> String {
    let logs = arguments.data_log_dir.iter();
    let logs: String = logs
        .map(|dir| format!(" --data-log-dir {}", shell_quote(dir)))
        .collect();
    format!(
        "oxkeeper restore {}{logs} --at {} --path {} --into HOST:PORT",
        shell_quote(&arguments.data_dir),
        deletion.before,
        shell_quote(path.as_ref()),
    )
}
