//! Prints the progress of an undo as text or JSON lines, and derives the exit code.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use ox_command::output::{BufferedStdout, format_json, ignore_broken_pipe};
use ox_command::text::{escape_for_display, format_count};
use serde_json::{Value, json};

use crate::undo::{Increments, KeepReason, ZnodeUpdate};

/// The exit code if a znode is kept, or its version or counter is not restored at once.
const EXIT_INCOMPLETE: u8 = 3;

pub(super) struct UndoReport<'a> {
    out: &'a mut BufferedStdout,
    pub(super) confirmed: bool,
    json: bool,
    /// The number of changes applied, or planned in a preview.
    pub(super) changes: usize,
    pub(super) deletions: usize,
    pub(super) transactions: usize,
    kept: usize,
    skipped_counters: usize,
    skipped_versions: usize,
    oversized: usize,
}

impl<'a> UndoReport<'a> {
    pub(super) fn new(out: &'a mut BufferedStdout, confirmed: bool, json: bool) -> Self {
        Self {
            out,
            confirmed,
            json,
            changes: 0,
            deletions: 0,
            transactions: 0,
            kept: 0,
            skipped_counters: 0,
            skipped_versions: 0,
            oversized: 0,
        }
    }

    pub(super) fn print_change(&mut self, change: impl Display) -> io::Result<()> {
        self.print(&change, || json!({"change": change.to_string()}))
    }

    pub(super) fn print_note(&mut self, note: &str) -> io::Result<()> {
        self.print(format_args!("# {note}"), || json!({"note": note}))
    }

    pub(super) fn print_kept(&mut self, path: &str, reason: &KeepReason) -> io::Result<()> {
        self.kept += 1;
        self.print(
            format_args!("keep   {}: {reason}", escape_for_display(path)),
            || json!({"kept": path, "reason": reason.to_string()}),
        )
    }

    pub(super) fn warn_oversized(&mut self, path: &str) -> io::Result<()> {
        self.oversized += 1;
        let warning = format!(
            "{} needs several transactions, so clients can see a lower version or sequence number. \
             Stop the clients that use it until the undo has finished",
            escape_for_display(path)
        );
        self.warn(path, &warning)
    }

    /// Warns of overwriting these values. The undo is still complete, so the exit code is unchanged.
    pub(super) fn warn_application_values(&mut self, paths: &[String]) -> io::Result<()> {
        let [first, _, ..] = paths else {
            return Ok(());
        };
        let warning = format!(
            "the undo overwrites {}, such as {}, that a session with ephemeral znodes wrote. If they \
             are an application's own state, it can lose data. Undo only the wrong znode instead",
            format_count(paths.len(), "value"),
            escape_for_display(first)
        );
        self.warn(first, &warning)
    }

    /// Gives up raising a number of `update`, and says so if that makes a difference.
    pub(super) fn skip_increments(
        &mut self,
        update: &mut ZnodeUpdate,
        number: Increments,
        why: impl Display,
    ) -> io::Result<()> {
        let Some(skipped) = update.skip(number) else {
            return Ok(());
        };
        let (count, consequence) = match number {
            Increments::Version => (
                &mut self.skipped_versions,
                "Stop the clients that use it, and start them after the undo",
            ),
            Increments::Counter => (&mut self.skipped_counters, "Sequence numbers can repeat"),
        };
        *count += 1;
        let warning = format!("cannot raise the {skipped}: {why}. {consequence}");
        self.warn(update.path(), &warning)
    }

    fn warn(&mut self, path: &str, warning: &str) -> io::Result<()> {
        self.print(
            format_args!("warning: {warning}"),
            || json!({"warning": warning, "path": path}),
        )
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        ignore_broken_pipe(self.out.flush())
    }

    /// Prints the summary, and returns the exit code.
    pub(super) fn finish(mut self) -> io::Result<ExitCode> {
        let warnings = self.skipped_counters + self.skipped_versions + self.oversized;
        let is_incomplete = self.kept + warnings > 0;
        let verb = if self.confirmed { "Applied" } else { "Planned" };
        let mut text = if self.changes == 0 && !is_incomplete {
            "No changes are needed.".to_owned()
        } else {
            let changes = format_count(self.changes, "change");
            let transactions = format_count(self.transactions, "transaction");
            format!("{verb} {changes} in {transactions}.")
        };
        for (start, count, noun) in [
            ("This includes", self.deletions, "deletion"),
            ("Kept", self.kept, "znode"),
            ("Printed", warnings, "warning"),
        ] {
            if count > 0 {
                text += &format!(" {start} {}.", format_count(count, noun));
            }
        }
        if !self.confirmed && self.changes > 0 {
            text += " Nothing was changed; add --yes to apply them.";
        }
        let summary = json!({
            "applied": self.confirmed,
            "changes": self.changes,
            "deletions": self.deletions,
            "kept_znodes": self.kept,
            "oversized_znodes": self.oversized,
            "skipped_counters": self.skipped_counters,
            "skipped_versions": self.skipped_versions,
            "transactions": self.transactions,
        });
        self.print(text, || summary)?;
        Ok(if is_incomplete {
            ExitCode::from(EXIT_INCOMPLETE)
        } else {
            ExitCode::SUCCESS
        })
    }

    /// Prints one line. A closed output does not stop a confirmed undo.
    fn print(&mut self, text: impl Display, json: impl FnOnce() -> Value) -> io::Result<()> {
        let written = if self.json {
            writeln!(self.out, "{}", format_json(&json()))
        } else {
            writeln!(self.out, "{text}")
        };
        if self.confirmed {
            ignore_broken_pipe(written)
        } else {
            written
        }
    }
}
