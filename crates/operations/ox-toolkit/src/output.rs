//! Standard output handling and exit codes for the tools.

use std::io::{self, BufWriter, ErrorKind, StdoutLock, Write};
use std::process::ExitCode;

use ox_command::output::print_to_stderr;

/// The outcome of running a tool, which determines its exit code. Exit code 2 is reserved for
/// invalid arguments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ToolOutcome {
    /// The input is intact, or the compared inputs are equal.
    #[default]
    Good,
    /// The input is corrupt or incomplete, or the compared inputs differ.
    Bad,
}

/// A fatal error in a tool.
pub type ToolError = Box<dyn std::error::Error + Send + Sync>;

/// Runs a tool with buffered standard output. A broken pipe, as with `| head`, is not an error and
/// does not change the exit code of a tool that has finished.
pub fn run(tool: impl FnOnce(&mut BufferedStdout) -> Result<ToolOutcome, ToolError>) -> ExitCode {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let done = tool(&mut out).and_then(|verdict| match out.flush() {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(verdict),
    });
    match done {
        Ok(ToolOutcome::Good) => ExitCode::SUCCESS,
        Ok(ToolOutcome::Bad) => ExitCode::from(3),
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            // Flush earlier output so that it precedes the error.
            let _ = out.flush();
            print_to_stderr(&error.to_string());
            ExitCode::FAILURE
        }
    }
}

/// Buffered standard output.
pub type BufferedStdout = BufWriter<StdoutLock<'static>>;

fn is_broken_pipe(error: &ToolError) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}
