//! `oxkeeper history`: lists the logged changes of a znode.

mod listed;
mod undo;
mod writers;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_cluster::{describe_path_users, fetch_session_clients};
use ox_command::access::TargetKind;
use ox_command::output::{self, BufferedStdout};
use ox_command::text::{escape_for_display, escape_message, format_count};
use ox_proto::OpCode;
use ox_toolkit::data_files::DataFiles;
use ox_toolkit::history::{
    ChangeKind, HistoryPrinter, HistoryScope, SessionAddresses, WriterSummary, read_znode_history,
};
use ox_toolkit::{operation, time};
use ox_txnlog::CallerError;

use crate::restore::parse_znode_path;
use listed::{ListedChanges, RecordingSink};
use undo::UndoAdvice;
use writers::format_writers;

#[derive(clap::Args)]
pub struct HistoryArgs {
    /// The server's dataDir or zoo.cfg. The data is not modified, and the server may be running
    #[arg(value_name = "DATADIR|ZOO.CFG")]
    data_dir: PathBuf,
    /// The znode path
    #[arg(value_parser = parse_znode_path)]
    path: String,
    /// Include descendants
    #[arg(short, long)]
    recursive: bool,
    /// Only changes at or after this time, such as 2026-11-22T10:00 or 2026-11-22T10:00:20Z,
    /// or within this duration, such as 1h
    #[arg(long, value_name = "TIME|DURATION", value_parser = time::parse_since)]
    since: Option<i64>,
    /// Only changes by this operation: create, setData, setACL, delete or closeSession. May be
    /// repeated. With setData or setACL, also prints the command that undoes the last such change
    #[arg(long, value_name = "NAME", value_parser = operation::parse_operation)]
    op: Vec<OpCode>,
    /// The dataLogDir, if zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// A server log or audit log from which to look up client addresses, for sessions that the running
    /// members no longer remember. Repeat for each file. --server-log is an alias
    #[arg(long, alias = "server-log", value_name = "FILE")]
    audit_log: Vec<PathBuf>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

impl HistoryArgs {
    fn passes_filters(&self, time: i64, kind: ChangeKind) -> bool {
        self.since.is_none_or(|since| time >= since)
            && (self.op.is_empty() || self.op.iter().any(|op| kind.is_made_by(*op)))
    }
}

pub fn run(arguments: &HistoryArgs) -> ExitCode {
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
    // The two queries run concurrently, so that a slow member costs only one timeout.
    let (why_unattributed, users) = std::thread::scope(|scope| {
        let users = scope.spawn(|| look_up_users(arguments));
        let why_unattributed = add_recorded_clients(&arguments.data_dir, &mut addresses);
        (why_unattributed, users.join().unwrap_or_default())
    });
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
        unattributed: 0,
        is_complete: true,
    };
    let mut listed = ListedChanges::default();
    let mut writers = (arguments.recursive && !arguments.json)
        .then(|| WriterSummary::new(&arguments.path, &addresses));
    let mut sink = RecordingSink {
        printer: &mut printer,
        arguments,
        listed: &mut listed,
        writers: writers.as_mut(),
    };
    let remaining = read_znode_history(&directory, &scope, &mut sink)?;
    let is_creation_listed = |time| arguments.passes_filters(time, ChangeKind::Created);
    let writers = writers.map(|writers| writers.finish(&remaining, is_creation_listed));
    // The search for undo commands can reuse this memory.
    drop(remaining);
    let first = directory.logs.first().map_or(0, |(_, zxid)| zxid.0);
    let is_filtered = arguments.since.is_some() || !arguments.op.is_empty();
    if printer.events == 0 && !arguments.json {
        let path = escape_for_display(&arguments.path);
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
        if printer.unattributed > 0 {
            let advice = if arguments.audit_log.is_empty() {
                "To look it up, add --server-log FILE for each member's log of that time."
            } else {
                "The given logs lack the session too. Another member's log or an older one may have it."
            };
            eprintln!(
                "The client's address is unknown for {}, because {}. {advice}",
                format_count(printer.unattributed, "change"),
                escape_message(&why_unattributed)
            );
        }
    }
    printer.out.flush()?;
    for line in users {
        eprintln!("{}", escape_for_display(&line));
    }
    if !arguments.json {
        let advice = UndoAdvice {
            arguments,
            scope: &scope,
            directory: &directory,
            addresses: &addresses,
        };
        for line in advice.describe(listed)? {
            eprintln!("{}", escape_message(&line));
        }
    }
    if let Some(table) = writers.filter(|table| !table.rows.is_empty()) {
        eprint!("{}", format_writers(&table, is_creation_listed(i64::MAX)));
    }
    Ok(ExitCode::from(if printer.is_complete { 0 } else { 3 }))
}

/// Describes the sessions that depend on the path, if the target is a member's `zoo.cfg`.
fn look_up_users(arguments: &HistoryArgs) -> Vec<String> {
    if arguments.json || TargetKind::of(&arguments.data_dir) != TargetKind::Config {
        return Vec::new();
    }
    describe_path_users(&arguments.data_dir, &arguments.path, arguments.recursive)
}

/// Adds the clients that the running members have recorded. Returns why others would be missing.
fn add_recorded_clients(target: &Path, addresses: &mut SessionAddresses) -> String {
    if TargetKind::of(target) != TargetKind::Config {
        return "the target is not a running member's zoo.cfg".to_owned();
    }
    match fetch_session_clients(target) {
        Ok(clients) => {
            for (session, client) in clients {
                addresses.insert(session, client.ip());
            }
            "no member that responded has a record of the session".to_owned()
        }
        Err(error) => format!("the member's event record cannot be read ({error})"),
    }
}
