//! Describes the last deletions of a znode, with the commands that undo them.

use std::path::Path;

use ox_toolkit::directory::DataDirListing;
use ox_toolkit::history::{
    RepeatedDeletions, SessionAddresses, SubtreeDeletion, find_enclosing_deletion,
    find_last_deletions,
};
use ox_toolkit::text::format_count;
use ox_toolkit::time::format_local_time;
use ox_txnlog::{IoFailure, shell_quote};

/// The maximum number of deletions that are listed after the first.
const MAX_REPETITIONS: usize = 5;

const ORDER_NOTE: &str = "In this order, a znode that was deleted twice gets its older value. For its \
    latest value, run the last command first.";

pub(super) struct UndoAdvice<'a> {
    /// The `dataDir` or `zoo.cfg` as specified on the command line.
    pub(super) source: &'a Path,
    pub(super) data_log_dir: Option<&'a Path>,
    pub(super) addresses: &'a SessionAddresses,
}

impl UndoAdvice<'_> {
    /// Returns the lines to print, or none if no client has deleted `path`.
    pub(super) fn describe(
        &self,
        directory: &DataDirListing,
        path: &str,
    ) -> Result<Vec<String>, IoFailure> {
        let Some(own) = find_last_deletions(directory, path)? else {
            return Ok(Vec::new());
        };
        let Some((ancestor, whole)) = find_enclosing_deletion(directory, path)? else {
            return Ok(self.describe_deletions(path, &own));
        };
        let mut lines = vec![format!("{path} was last deleted as part of {ancestor}.")];
        lines.extend(self.describe_deletions(&ancestor, &whole));
        lines.push(format!("To preview restoring only {path}, run:"));
        lines.extend(
            own.attempts
                .last()
                .map(|last| self.format_command(path, last)),
        );
        Ok(lines)
    }

    fn describe_deletions(&self, path: &str, deletions: &RepeatedDeletions) -> Vec<String> {
        let mut lines = Vec::new();
        match &deletions.attempts[..] {
            [] => {}
            [only] => lines.extend([
                format!(
                    "The last deletion of {} {}. To preview undoing it, run:",
                    only.subtree,
                    self.summarize(only)
                ),
                self.format_command(&only.subtree, only),
            ]),
            [first, later @ ..] => {
                let (omitted, listed) = later.split_at(later.len().saturating_sub(MAX_REPETITIONS));
                lines.push(format!(
                    "There were {} deletions in {path}:",
                    deletions.attempts.len()
                ));
                lines.push(format!("  The first {}.", self.summarize(first)));
                if !omitted.is_empty() {
                    lines.push(format!("  ({} omitted)", omitted.len()));
                }
                lines.extend(
                    listed
                        .iter()
                        .map(|next| format!("  The next {}.", self.summarize(next))),
                );
                lines
                    .push("To preview restoring the znodes from before the first, run:".to_owned());
                lines.push(self.format_command(&first.subtree, first));
                lines.push("Then, for the znodes that were created in between:".to_owned());
                lines.extend(
                    listed
                        .iter()
                        .map(|next| self.format_command(&next.subtree, next)),
                );
                lines.push(ORDER_NOTE.to_owned());
            }
        }
        if let Some(larger) = &deletions.larger {
            lines.push(format!(
                "An earlier deletion in {path} {}. If that was a mistake too, start with:",
                self.summarize(larger)
            ));
            lines.push(self.format_command(&larger.subtree, larger));
        }
        lines
    }

    fn summarize(&self, deletion: &SubtreeDeletion) -> String {
        let address = self.addresses.address_of(deletion.session);
        let client = address.map(|address| format!(" from {address}"));
        let failure = if deletion.has_failed {
            ", and failed with NotEmpty"
        } else {
            ""
        };
        format!(
            "removed {} in {} ({}, session {}{}){failure}",
            format_count(deletion.znodes, "znode"),
            format_count(deletion.transactions, "transaction"),
            format_local_time(deletion.time),
            deletion.session,
            client.unwrap_or_default(),
        )
    }

    fn format_command(&self, path: &str, deletion: &SubtreeDeletion) -> String {
        let logs = self
            .data_log_dir
            .map(|dir| format!(" --data-log-dir {}", shell_quote(dir)));
        format!(
            "  oxkeeper restore {}{} --at {} --path {} --into HOST:PORT --only-missing",
            shell_quote(self.source),
            logs.unwrap_or_default(),
            deletion.before,
            shell_quote(path.as_ref()),
        )
    }
}
