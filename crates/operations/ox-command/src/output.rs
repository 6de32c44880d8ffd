//! Standard output handling and exit codes for the data tools.

use std::io::{self, BufWriter, ErrorKind, StdoutLock, Write};
use std::process::ExitCode;

use ox_txnlog::CallerError;

use crate::text::{escape_message, is_unsafe_to_display};

/// Buffered standard output.
pub type BufferedStdout = BufWriter<StdoutLock<'static>>;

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

impl From<ToolOutcome> for ExitCode {
    fn from(outcome: ToolOutcome) -> Self {
        match outcome {
            ToolOutcome::Good => Self::SUCCESS,
            ToolOutcome::Bad => Self::from(3),
        }
    }
}

/// Runs a tool with buffered standard output. A broken pipe, as with `| head`, is not an error and
/// does not change the exit code of a tool that has finished.
pub fn run<T: Into<ExitCode>>(
    tool: impl FnOnce(&mut BufferedStdout) -> Result<T, CallerError>,
) -> ExitCode {
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let done = tool(&mut out).and_then(|code| {
        ignore_broken_pipe(out.flush())?;
        Ok(code.into())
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

/// Prints a line to standard error, with control characters escaped.
pub(crate) fn print_to_stderr(message: &str) {
    // Standard error is unbuffered, so formatting into it would write each character separately.
    let escaped = escape_message(message).to_string();
    eprintln!("{escaped}");
}

/// Writes a value as one line of JSON, escaping every character that is unsafe on a terminal.
pub fn write_json_line(out: &mut impl Write, value: &impl serde::Serialize) -> io::Result<()> {
    let mut serializer = serde_json::Serializer::with_formatter(&mut *out, PrintableFormatter);
    // Preserve the writer's original I/O error.
    value.serialize(&mut serializer).map_err(io::Error::from)?;
    out.write_all(b"\n")
}

/// Returns what [`write_json_line`] writes, without the newline.
///
/// # Panics
/// Panics if the value has no JSON representation, such as a map whose keys are not strings.
pub fn format_json(value: &impl serde::Serialize) -> String {
    let mut line = Vec::new();
    write_json_line(&mut line, value).expect("the value is serializable");
    line.pop();
    String::from_utf8(line).expect("JSON is UTF-8")
}

struct PrintableFormatter;

impl serde_json::ser::Formatter for PrintableFormatter {
    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        let mut start = 0;
        for (at, found) in fragment.match_indices(is_unsafe_to_display) {
            out.write_all(&fragment.as_bytes()[start..at])?;
            for unit in found.encode_utf16() {
                write!(out, "\\u{unit:04x}")?;
            }
            start = at + found.len();
        }
        out.write_all(&fragment.as_bytes()[start..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_escapes_characters_that_control_a_terminal() {
        let text = "a\u{9b}\u{202e}ü\u{e0001}\n";
        let json = format_json(&text);
        assert_eq!(json, r#""a\u009b\u202eü\udb40\udc01\n""#);
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }
}
