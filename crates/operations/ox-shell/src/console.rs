//! Output to stdout and stderr, in the selected output mode.
//!
//! Invariant: control characters other than newline and tab never reach a terminal.

use std::cell::Cell;
use std::io::{self, IsTerminal, Write};

use ox_command::output::format_json;
use ox_command::text::escape_message;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::{format, json};

/// The number of buffered bytes at which a [`ResultStream`] writes to a file or pipe.
const STREAM_BUFFER_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputMode {
    /// The output of zkCli.
    ZkCli,
    /// Only the results.
    Quiet,
    /// One JSON object per line.
    Json,
}

/// The shell's output streams.
pub(crate) struct Console {
    pub(crate) mode: OutputMode,
    stdout_is_terminal: bool,
    /// The last failed write to stdout.
    write_error: Cell<Option<io::Error>>,
}

impl Console {
    pub(crate) fn new(mode: OutputMode) -> Self {
        Self {
            mode,
            stdout_is_terminal: io::stdout().is_terminal(),
            write_error: Cell::new(None),
        }
    }

    /// Returns `true` for the modes that need not imitate zkCli.
    pub(crate) fn is_scripting(&self) -> bool {
        self.mode != OutputMode::ZkCli
    }

    /// Returns the error of the last failed write to stdout, and clears it.
    pub(crate) fn take_write_error(&self) -> Option<io::Error> {
        self.write_error.take()
    }

    fn write(&self, bytes: &[u8]) {
        if let Err(error) = write_to_stdout(bytes) {
            self.write_error.set(Some(error));
        }
    }

    /// Prints a line to stdout in every mode.
    pub(crate) fn print_line(&self, line: &str) {
        if self.stdout_is_terminal {
            self.write(format!("{}\n", escape_message(line)).as_bytes())
        } else {
            self.write(format!("{line}\n").as_bytes())
        }
    }

    /// Prints a line of zkCli's output that is not a result, and that the scripting modes omit.
    pub(crate) fn print_banner(&self, line: &str) {
        if !self.is_scripting() {
            self.print_line(line);
        }
    }

    /// Prints a result that only JSON mode reports.
    pub(crate) fn print_json(&self, value: impl FnOnce() -> Value) {
        if self.mode == OutputMode::Json {
            self.print_line(&format_json(&value()));
        }
    }

    /// Prints a result as text or JSON.
    pub(crate) fn print_result(&self, text: &str, value: impl FnOnce() -> Value) {
        match self.mode {
            OutputMode::ZkCli | OutputMode::Quiet => self.print_line(text),
            OutputMode::Json => self.print_json(value),
        }
    }

    /// Prints a list of names or paths.
    pub(crate) fn print_list(&self, items: Vec<String>, value: impl FnOnce(Value) -> Value) {
        match self.mode {
            OutputMode::ZkCli => self.print_line(&format::format_list(&items)),
            OutputMode::Quiet if items.is_empty() => {}
            OutputMode::Quiet => self.print_line(&items.join("\n")),
            OutputMode::Json => self.print_json(|| value(items.into())),
        }
    }

    /// Writes a znode's data unchanged, or as a line of text if stdout is a terminal.
    pub(crate) fn print_data(&self, data: &[u8], append_newline: bool) {
        if self.stdout_is_terminal {
            return self.print_line(&String::from_utf8_lossy(data));
        }
        self.write(data);
        if append_newline {
            self.write(b"\n");
        }
    }

    /// Prints an error message to stderr.
    pub(crate) fn print_error(&self, line: &str) {
        self.print_diagnostic(line, || json!({ "error": line }));
    }

    /// Prints a warning to stderr.
    pub(crate) fn print_warning(&self, line: &str) {
        self.print_diagnostic(line, || json!({ "warning": line }));
    }

    /// Prints an error to stderr. In JSON mode, it includes the error code and the path.
    pub(crate) fn print_command_error(&self, error: &CommandError) {
        self.print_diagnostic(&error.to_string(), || json::error(error));
    }

    fn print_diagnostic(&self, line: &str, value: impl FnOnce() -> Value) {
        let line = match self.mode {
            OutputMode::Json => format_json(&value()),
            _ if io::stderr().is_terminal() => escape_message(line).to_string(),
            _ => line.to_owned(),
        };
        // There is nowhere left to report a failure.
        let _ = io::stderr().write_all((line + "\n").as_bytes());
    }

    /// Prints a prompt without a trailing newline. The scripting modes omit it.
    pub(crate) fn print_prompt(&self, text: &str) {
        if !self.is_scripting() {
            self.write(text.as_bytes());
        }
    }

    pub(crate) fn stream_results(&self) -> ResultStream<'_> {
        ResultStream {
            console: self,
            buffer: String::new(),
        }
    }
}

/// Buffered output for a command with one result per znode. It is flushed when dropped.
pub(crate) struct ResultStream<'a> {
    console: &'a Console,
    buffer: String,
}

impl ResultStream<'_> {
    /// Prints a result as text or JSON. Fails if stdout is closed or full.
    pub(crate) async fn print(
        &mut self,
        text: &str,
        value: impl FnOnce() -> Value,
    ) -> Result<(), CommandError> {
        let is_terminal = self.console.stdout_is_terminal;
        match self.console.mode {
            OutputMode::Json => self.buffer += &format_json(&value()),
            _ if is_terminal => self.buffer += &escape_message(text).to_string(),
            _ => self.buffer += text,
        }
        self.buffer.push('\n');
        if !is_terminal && self.buffer.len() < STREAM_BUFFER_BYTES {
            return Ok(());
        }
        // Write on another thread, so that the session stays alive while a pager is not reading.
        let buffer = std::mem::take(&mut self.buffer);
        let written = tokio::task::spawn_blocking(move || write_to_stdout(buffer.as_bytes())).await;
        written
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(CommandError::Output)
    }
}

impl Drop for ResultStream<'_> {
    fn drop(&mut self) {
        self.console.write(self.buffer.as_bytes());
    }
}

fn write_to_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()
}
