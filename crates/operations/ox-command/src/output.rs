//! Standard output handling and exit codes for the data tools.

use std::io::{self, BufWriter, ErrorKind, StdoutLock, Write};
use std::process::ExitCode;

use ox_toolkit::output::print_to_stderr;
use ox_txnlog::CallerError;

/// Buffered standard output.
pub type BufferedStdout = BufWriter<StdoutLock<'static>>;

/// Runs a tool with buffered standard output. A broken pipe, as with `| head`, is not an error and
/// does not change the exit code of a tool that has finished.
pub fn run(tool: impl FnOnce(&mut BufferedStdout) -> Result<ExitCode, CallerError>) -> ExitCode {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let done = tool(&mut out).and_then(|code| {
        ignore_broken_pipe(out.flush())?;
        Ok(code)
    });
    done.unwrap_or_else(|error| {
        let cause = error.downcast_ref::<io::Error>().map(io::Error::kind);
        if cause == Some(ErrorKind::BrokenPipe) {
            return ExitCode::SUCCESS;
        }
        // Flush earlier output so that it precedes the error.
        let _ = out.flush();
        print_to_stderr(&error.to_string());
        ExitCode::FAILURE
    })
}

/// Converts a broken pipe error to success. Used by commands that must still apply their changes or
/// report their exit code after stdout is closed.
pub fn ignore_broken_pipe(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Prints each warning to standard error, with control characters escaped.
pub fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        print_to_stderr(&format!("warning: {warning}"));
    }
}
