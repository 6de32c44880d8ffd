//! Reimplements Apache ZooKeeper's file tools with the same arguments and output, so that existing
//! runbooks keep working.
//!
//! For any file that Apache's tools can read, the output is byte-identical, except that control
//! characters are escaped on a terminal. `docs/reference/files.md` lists the differences. Source:
//! storage.md 11.4 and 11.5.

mod comparer;
mod formatter;
mod order;
mod summary;
mod text;
mod tool;
mod txn_log;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use tool::EscapingStdout;

pub use text::format_java_date;

/// Runs the tool with the given Java class name. Invalid arguments produce the same errors as in
/// Apache ZooKeeper.
pub fn run(tool: &str, arguments: &[String]) -> ExitCode {
    let mut out = EscapingStdout {
        out: io::BufWriter::with_capacity(64 << 10, io::stdout().lock()),
        is_terminal: io::stdout().is_terminal(),
    };
    let run = match tool {
        "TxnLogToolkit" => txn_log::run,
        "SnapshotFormatter" => formatter::run,
        "SnapshotComparer" => comparer::run,
        "SnapshotRecursiveSummary" => summary::run,
        _ => {
            eprintln!(
                "unknown tool {tool}; expected TxnLogToolkit, SnapshotFormatter, \
                 SnapshotComparer or SnapshotRecursiveSummary"
            );
            return ExitCode::from(2);
        }
    };
    let end = run(arguments, &mut out).and_then(|code| {
        out.out.flush()?;
        Ok(code)
    });
    match end {
        Ok(code) => ExitCode::from(code),
        Err(error) => match error.downcast_ref::<io::Error>() {
            Some(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            _ => {
                // Flush earlier output so that it precedes the error.
                let _ = out.out.flush();
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        },
    }
}
