//! `oxkeeper log`: inspects and recovers transaction logs.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use ox_command::output::{self, BufferedStdout, ToolOutcome, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_proto::{OpCode, SessionId, Zxid};
use ox_txnlog::CallerError;
use serde_json::json;

use crate::data_files::DataFiles;
use crate::dump::LogDumper;
use crate::filter::{self, TxnFilter};
use crate::logs::LogFilesCursor;
use crate::recover::{LogRecoveryOutcome, recover_log};
use crate::{operation, time};

#[derive(clap::Args)]
pub struct LogArgs {
    #[command(subcommand)]
    command: LogCommand,
}

#[derive(clap::Subcommand)]
enum LogCommand {
    /// Print the transactions in a log, or in all logs of a dataDir or dataLogDir
    Dump(TxnFilterArgs),
    /// Print transactions as a server logs them
    ///
    /// Starts at the end of the logs, unless --from or --since selects earlier transactions.
    Follow(TxnFilterArgs),
    /// Copy the intact part of a corrupt log to a new file that any server accepts
    Recover {
        /// The corrupt log. It is not modified
        log: PathBuf,
        /// The file to create. To use it, move it over the corrupt log
        new: PathBuf,
        /// Print the result as one JSON object
        #[arg(long)]
        json: bool,
    },
}

/// Transaction filters. All must match; repeated --path or --op values are alternatives.
#[derive(clap::Args)]
struct TxnFilterArgs {
    /// A transaction log, a directory or backup that contains logs, or a zoo.cfg
    log: PathBuf,
    /// Only changes to this znode or its descendants. May be repeated
    #[arg(long, value_name = "ZNODE")]
    path: Vec<String>,
    /// Only transactions of this session, such as 0x100001064ac0000
    #[arg(long, value_name = "ID", value_parser = crate::client_ids::parse_session_id, allow_negative_numbers = true)]
    session: Option<SessionId>,
    /// Only this operation, such as setData. May be repeated
    #[arg(long, value_name = "NAME", value_parser = operation::parse_operation)]
    op: Vec<OpCode>,
    /// Start at this zxid, such as 0x200000011
    #[arg(long, value_name = "ZXID", value_parser = filter::parse_zxid)]
    from: Option<Zxid>,
    /// Stop after this zxid
    #[arg(long, value_name = "ZXID", value_parser = filter::parse_zxid)]
    to: Option<Zxid>,
    /// Only transactions at or after this time, such as 2026-11-22T10:00 or 2026-11-22T10:00:20Z,
    /// or within this duration, such as 1h
    #[arg(long, value_name = "TIME|DURATION", value_parser = time::parse_since)]
    since: Option<i64>,
    /// Only transactions before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_timestamp)]
    until: Option<i64>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

impl TxnFilterArgs {
    fn to_filter(&self) -> TxnFilter {
        TxnFilter {
            paths: self.path.clone(),
            session: self.session,
            operations: self.op.clone(),
            from: self.from,
            to: self.to,
            since: self.since,
            until: self.until,
        }
    }
}

pub fn run(arguments: &LogArgs) -> ExitCode {
    output::run(|out| match &arguments.command {
        LogCommand::Dump(selection) => dump_logs(selection, out),
        LogCommand::Follow(selection) => follow_logs(selection, out),
        LogCommand::Recover { log, new, json } => {
            let recovered = recover_log(log, new)?;
            if *json {
                write_json_line(out, &recovery_to_json(&recovered, new))?
            } else {
                writeln!(out, "{recovered}")?
            }
            Ok(match recovered.stopped {
                Some(_) => ToolOutcome::Bad,
                None => ToolOutcome::Good,
            })
        }
    })
}

fn recovery_to_json(recovered: &LogRecoveryOutcome, file: &Path) -> serde_json::Value {
    let stopped = recovered.stopped.as_ref();
    json!({
        "file": file.to_string_lossy(),
        "records": recovered.records,
        "repaired": recovered.repaired,
        "lastZxid": recovered.last.map(|zxid| zxid.to_string()),
        "stopped": stopped.map(|it| json!({"offset": it.offset, "reason": it.why, "recordsLeft": it.left})),
    })
}

fn dump_logs(
    selection: &TxnFilterArgs,
    out: &mut BufferedStdout,
) -> Result<ToolOutcome, CallerError> {
    let filter = selection.to_filter();
    let files = DataFiles::resolve(&selection.log, None)?;
    // On a terminal, the output itself shows progress.
    let into_file = !std::io::stdout().is_terminal();
    let _progress = into_file.then(|| ProgressIndicator::show("reading"));
    let mut dump = LogDumper::new(out, &filter, selection.json);
    dump.print_all(&mut LogFilesCursor::open(files.log_path())?)?;
    Ok(dump.verdict)
}

fn follow_logs(
    selection: &TxnFilterArgs,
    out: &mut BufferedStdout,
) -> Result<ToolOutcome, CallerError> {
    /// How often the log is checked for new records. Polling is needed because inotify does not
    /// report writes to a memory-mapped file.
    const POLL_INTERVAL: Duration = Duration::from_millis(200);
    let filter = selection.to_filter();
    let files = DataFiles::resolve(&selection.log, None)?;
    let mut dump = LogDumper::new(out, &filter, selection.json);
    let mut logs = if filter.from.is_some() || filter.since.is_some() {
        LogFilesCursor::open(files.log_path())?
    } else {
        let mut logs = LogFilesCursor::open_newest(files.log_path())?;
        dump.skip_all(&mut logs)?;
        logs
    };
    loop {
        dump.print_all(&mut logs)?;
        dump.out.flush()?;
        thread::sleep(POLL_INTERVAL);
    }
}
