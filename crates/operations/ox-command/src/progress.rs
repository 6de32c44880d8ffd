//! A progress indicator for long-running commands, showing bytes read, bytes written and elapsed
//! time.
//!
//! Invariant: the indicator is shown only if standard error is a terminal, and is cleared on
//! drop. Drop the indicator before printing anything else.

use std::io::Write as _;
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar, ProgressState, ProgressStyle};

use crate::files::io_bytes;
use crate::text::escape_message;

/// A terminal progress indicator that keeps updating until it is dropped.
pub struct ProgressIndicator(ProgressBar);

impl ProgressIndicator {
    /// Shows a progress indicator with a description of the current activity, such as "backing up".
    pub fn show(message: &'static str) -> Self {
        let style = ProgressStyle::with_template("{spinner} {msg}: {io_bytes}, {elapsed}");
        let style = style.expect("the template is valid").with_key(
            "io_bytes",
            |_: &ProgressState, out: &mut dyn std::fmt::Write| {
                let (read, written) = io_bytes();
                // Progress output is best-effort.
                let _ = write!(out, "{} read", HumanBytes(read));
                if written > 0 {
                    let _ = write!(out, ", {} written", HumanBytes(written));
                }
            },
        );
        let bar = ProgressBar::new_spinner()
            .with_style(style)
            .with_message(message);
        bar.enable_steady_tick(Duration::from_millis(200));
        Self(bar)
    }

    /// Prints a line to standard error, above the indicator. It is also printed without a terminal.
    pub fn print_line(&self, line: &str) {
        // Progress output is best-effort.
        let _ = self
            .0
            .suspend(|| writeln!(std::io::stderr(), "{}", escape_message(line)));
    }

    pub fn set_message(&self, message: String) {
        self.0.set_message(message);
    }
}

impl Drop for ProgressIndicator {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
