//! Prints what an undo keeps or skips, and counts it for the summary.

use std::fmt::Display;
use std::io;
use std::process::ExitCode;

use ox_command::text::{escape_for_display, format_count};
use serde_json::json;

use crate::apply::{Applier, Shortfall};
use crate::undo::{Increments, KeepReason, ZnodeUpdate};

pub(super) struct UndoReport<'a> {
    pub(super) applier: Applier<'a>,
    kept: usize,
    skipped_counters: usize,
    skipped_versions: usize,
    oversized: usize,
}

impl<'a> UndoReport<'a> {
    pub(super) fn new(applier: Applier<'a>) -> Self {
        Self {
            applier,
            kept: 0,
            skipped_counters: 0,
            skipped_versions: 0,
            oversized: 0,
        }
    }

    pub(super) fn print_kept(&mut self, path: &str, reason: &KeepReason) -> io::Result<()> {
        self.kept += 1;
        self.applier.print(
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
        self.applier.print(
            format_args!("warning: {warning}"),
            || json!({"warning": warning, "path": path}),
        )
    }

    /// Prints the summary, and returns the exit code.
    pub(super) fn finish(mut self) -> io::Result<ExitCode> {
        let kept = Shortfall {
            verb: "Kept",
            count: self.kept,
            noun: "znode",
        };
        let warnings = Shortfall {
            verb: "Printed",
            count: self.skipped_counters + self.skipped_versions + self.oversized,
            noun: "warning",
        };
        let fields = json!({
            "kept_znodes": self.kept,
            "oversized_znodes": self.oversized,
            "skipped_counters": self.skipped_counters,
            "skipped_versions": self.skipped_versions,
        });
        self.applier.finish(&[kept, warnings], fields)
    }
}
