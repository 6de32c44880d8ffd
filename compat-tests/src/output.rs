//! The exit status and output of a command.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus, Output};

use serde_json::Value;

/// A command that has exited. Output that is not UTF-8 contains replacement characters.
#[derive(Debug)]
pub struct CommandOutput {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
    is_utf8: bool,
}

impl CommandOutput {
    /// Describes a command that has exited with `code`.
    pub fn new(code: i32, stdout: &str, stderr: &str) -> Self {
        Self {
            // A wait status has the exit code in its second byte.
            status: ExitStatus::from_raw(code << 8),
            stdout: stdout.to_owned(),
            stderr: stderr.to_owned(),
            is_utf8: true,
        }
    }

    /// Describes a background process, whose log has both streams.
    pub fn from_log(status: ExitStatus, log: &str) -> Self {
        Self {
            status,
            ..Self::new(0, log, "")
        }
    }

    /// Returns the exit code, or `None` if a signal ended the command.
    pub fn code(&self) -> Option<i32> {
        self.status.code()
    }

    /// Returns stdout followed by stderr.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Parses stdout. Returns null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_default()
    }

    /// Asserts that both streams were valid UTF-8.
    #[track_caller]
    pub fn expect_utf8(self) -> Self {
        assert!(self.is_utf8, "the output is not UTF-8: {self:?}");
        self
    }

    /// Asserts the exit code 0, and returns stdout.
    #[track_caller]
    pub fn expect_success(&self) -> String {
        assert!(self.status.success(), "{self:?}");
        self.stdout.clone()
    }

    /// Asserts the exit code 1 and that stderr contains `message`, and returns stdout.
    #[track_caller]
    pub fn expect_failure(&self, message: &str) -> String {
        assert!(
            self.code() == Some(1) && self.stderr.contains(message),
            "expected exit code 1 and {message:?}, got {self:?}"
        );
        self.stdout.clone()
    }

    /// Asserts the exit code and that [`Self::text`] contains all `fragments`, and returns the text.
    #[track_caller]
    pub fn expect_exit(&self, code: i32, fragments: &[&str]) -> String {
        let text = self.text();
        let has_all = fragments.iter().all(|fragment| text.contains(fragment));
        assert!(
            self.code() == Some(code) && has_all,
            "expected exit code {code} and {fragments:?}, got {}:\n{text}",
            self.status
        );
        text
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        let is_utf8 = |bytes| str::from_utf8(bytes).is_ok();
        Self {
            status: output.status,
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            is_utf8: is_utf8(&output.stdout) && is_utf8(&output.stderr),
        }
    }
}

/// A command or a child process whose output can be collected.
pub trait Capture {
    /// Waits for the exit, and returns the output.
    ///
    /// # Panics
    /// Panics if the command cannot be started.
    fn capture(self) -> CommandOutput;
}

impl Capture for &mut Command {
    #[track_caller]
    fn capture(self) -> CommandOutput {
        match self.output() {
            Ok(output) => output.into(),
            Err(error) => panic!("cannot run {self:?}: {error}"),
        }
    }
}

impl Capture for Child {
    #[track_caller]
    fn capture(self) -> CommandOutput {
        let output = self.wait_with_output();
        output.expect("wait for the child process").into()
    }
}
