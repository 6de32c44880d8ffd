//! Describes the last deletions or overwrites of a znode, with the commands that undo them.
//!
//! Invariant: no command undoes a creation, or a change that `--since` or `--op` excludes.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ox_proto::{SessionId, TxnHeader, Zxid};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::history::{
    ChangeKind, HistoryScope, MAX_PAUSE_BETWEEN_ATTEMPTS_MS, RangeSearch, RepeatedDeletions,
    SessionAddresses, SubtreeDeletion, find_enclosing_deletion, find_last_deletions,
    find_undo_ranges, list_deletion_transactions,
};
use ox_toolkit::text::{escape_for_display, format_count};
use ox_toolkit::time::format_local_time;
use ox_txnlog::{IoFailure, shell_quote};

use super::HistoryArgs;
use super::listed::ListedChanges;

/// The maximum number of repeated deletions, of sessions and of other subtrees that are listed.
const MAX_LISTED: usize = 5;

pub(super) struct UndoAdvice<'a> {
    pub(super) arguments: &'a HistoryArgs,
    pub(super) scope: &'a HistoryScope,
    pub(super) directory: &'a DataDirListing,
    pub(super) addresses: &'a SessionAddresses,
    pub(super) listed: &'a ListedChanges,
}

impl UndoAdvice<'_> {
    /// Returns the lines to print, or none if there is nothing to undo.
    pub(super) fn describe(&self) -> Result<Vec<String>, IoFailure> {
        let deletions = self.find_deletions()?;
        let last = deletions.as_ref().and_then(|found| found.attempts.last());
        let deleted_at = last.map_or(Zxid::ZERO, |last| last.last);
        let mut lines = self.describe_overwrites(deleted_at)?;
        if let Some((deletions, last)) = deletions.as_ref().zip(last) {
            if lines.is_empty() {
                lines = self.describe_deletions(deletions)?;
            } else {
                lines.push(format!(
                    "Before that, a deletion of {} {}. For the command that undoes it, run this \
                     with --op delete.",
                    last.subtree,
                    self.summarize(last)
                ));
            }
        }
        if let Some(path) = self.find_descendant_deleted_last(deleted_at) {
            if !lines.is_empty() {
                lines.insert(0, "The following applies to earlier changes.".to_owned());
            }
            lines.insert(
                0,
                format!(
                    "{path} was deleted last. To undo that, run oxkeeper history for that path."
                ),
            );
        }
        Ok(lines)
    }

    /// Returns the descendant whose deletion follows the zxid `after` and all listed overwrites.
    fn find_descendant_deleted_last(&self, after: Zxid) -> Option<&str> {
        let (zxid, path) = self.listed.descendant_deletion.as_ref()?;
        let mut overwrites = self.listed.overwrites.values();
        (*zxid > after && overwrites.all(|last| last.zxid < *zxid)).then_some(path.as_str())
    }

    /// Returns the last deletions of the znode, unless the filters exclude them.
    fn find_deletions(&self) -> Result<Option<RepeatedDeletions>, IoFailure> {
        if !self.arguments.passes_filters(i64::MAX, ChangeKind::Deleted) {
            return Ok(None);
        }
        let found = find_last_deletions(self.directory, &self.scope.path)?;
        Ok(found.filter(|found| {
            found.attempts.last().is_some_and(|last| {
                self.arguments
                    .passes_filters(last.time, ChangeKind::Deleted)
                    && self.listed.ephemeral_deletion != Some(last.last)
            })
        }))
    }

    /// Describes the listed overwrites that follow the zxid `after`.
    fn describe_overwrites(&self, after: Zxid) -> Result<Vec<String>, IoFailure> {
        let sessions = self.listed.overwrites.iter();
        let mut sessions: Vec<_> = sessions.filter(|(_, last)| last.zxid > after).collect();
        sessions.sort_by_key(|(_, last)| Reverse(last.zxid));
        let has_more = sessions.len() > MAX_LISTED;
        sessions.truncate(MAX_LISTED);
        sessions.reverse();
        let searches = sessions.iter().map(|&(session, last)| {
            let is_wanted = move |header: &TxnHeader, kind, path: &str| {
                kind != ChangeKind::Deleted
                    && (after < header.zxid && header.zxid <= last.zxid)
                    && self.scope.contains_path(path)
                    && self.arguments.passes_filters(header.time, kind)
            };
            RangeSearch::new(&self.scope.path, [*session].into(), Box::new(is_wanted))
        });
        let mut searches: Vec<_> = searches.collect();
        find_undo_ranges(self.directory, &mut searches)?;
        let mut lines = Vec::new();
        for ((session, last), search) in sessions.iter().zip(&searches) {
            if search.ranges.is_empty() {
                if search.omitted > 0 {
                    lines.push(format!(
                        "Overwritten by {}, last in transaction {}.",
                        self.describe_session(**session),
                        last.zxid
                    ));
                    lines.extend(self.format_command(search));
                }
                continue;
            }
            lines.push(format!(
                "Overwritten by {} in {}, the last at {}. To preview undoing that, run:",
                self.describe_session(**session),
                format_count(search.transaction_count(), "transaction"),
                format_local_time(last.time),
            ));
            lines.extend(self.format_command(search));
        }
        if has_more && !lines.is_empty() {
            lines.push(
                "Other sessions made earlier overwrites. To undo several sessions at once, give \
                 --undo the zxids of their first and last change. List them in --session, or omit \
                 it to select every client in that range."
                    .to_owned(),
            );
        }
        Ok(lines)
    }

    fn describe_deletions(&self, own: &RepeatedDeletions) -> Result<Vec<String>, IoFailure> {
        let path = &self.scope.path;
        let Some((ancestor, whole)) = find_enclosing_deletion(self.directory, path)? else {
            return self.describe_attempts(path, own);
        };
        let mut lines = vec![format!("{path} was last deleted as part of {ancestor}.")];
        lines.extend(self.describe_attempts(&ancestor, &whole)?);
        // The ancestor's deletion must be selected too, or it would count as a conflict.
        let last = Vec::from_iter(whole.attempts.last());
        let only = self.search_deletions(&ancestor, &last, Some(path))?;
        if let Some(search) = only.filter(|search| !search.ranges.is_empty()) {
            lines.push(format!("To preview restoring only {path}, run:"));
            lines.extend(self.format_command(&search));
        }
        Ok(lines)
    }

    fn describe_attempts(
        &self,
        root: &str,
        deletions: &RepeatedDeletions,
    ) -> Result<Vec<String>, IoFailure> {
        let is_listed = |deletion: &&SubtreeDeletion| {
            self.arguments
                .passes_filters(deletion.start_time, ChangeKind::Deleted)
        };
        let mut attempts: Vec<_> = deletions.attempts.iter().filter(is_listed).collect();
        let mut lines = Vec::new();
        if let Some(first) = deletions.attempts.first().filter(|first| !is_listed(first)) {
            lines.push(format!(
                "A deletion in {root} began at {}. To undo it, use an earlier --since.",
                format_local_time(first.start_time)
            ));
        }
        let Some(search) = self.search_deletions(root, &attempts, None)? else {
            return Ok(lines);
        };
        if search.ranges.is_empty() && search.omitted == 0 {
            return Ok(lines);
        }
        lines.extend(self.summarize_attempts(root, &attempts, !search.ranges.is_empty()));
        lines.extend(self.format_command(&search));
        if let Some(larger) = deletions.larger.as_ref().filter(is_listed) {
            attempts.insert(0, larger);
            let all = self.search_deletions(root, &attempts, None)?;
            if let Some(all) = all.filter(|all| all.ranges != search.ranges) {
                lines.push(format!(
                    "An earlier deletion in {root} {}. If that was a mistake too, run this instead:",
                    self.summarize(larger)
                ));
                lines.extend(self.format_command(&all));
            }
        }
        lines.extend(describe_other_subtrees(&search.other_subtrees));
        Ok(lines)
    }

    /// Finds the ranges of deletions within `root`, optionally for only one subtree.
    fn search_deletions(
        &self,
        root: &str,
        deletions: &[&SubtreeDeletion],
        only: Option<&str>,
    ) -> Result<Option<RangeSearch<'_>>, IoFailure> {
        let (Some(first), Some(last)) = (deletions.first(), deletions.last()) else {
            return Ok(None);
        };
        if !self
            .arguments
            .passes_filters(first.start_time, ChangeKind::Deleted)
        {
            return Ok(None);
        }
        let transactions = list_deletion_transactions(self.directory, root, deletions)?;
        let sessions = transactions.values().copied().collect();
        let is_common = deletions.iter().all(|other| other.subtree == last.subtree);
        let subtree = only.unwrap_or(if is_common { &last.subtree } else { root });
        let is_wanted = move |header: &TxnHeader, kind, _: &str| {
            transactions.contains_key(&header.zxid)
                && self.arguments.passes_filters(header.time, kind)
        };
        // For one subtree, the ranges still extend to the deletion of its ancestors.
        let searched = if only.is_some() { root } else { subtree };
        let mut search = RangeSearch::new(searched, sessions, Box::new(is_wanted));
        search.related_times = Some(
            first
                .start_time
                .saturating_sub(MAX_PAUSE_BETWEEN_ATTEMPTS_MS)
                ..=last.time.saturating_add(MAX_PAUSE_BETWEEN_ATTEMPTS_MS),
        );
        find_undo_ranges(self.directory, std::slice::from_mut(&mut search))?;
        subtree.clone_into(&mut search.subtree);
        Ok(Some(search))
    }

    fn summarize_attempts(
        &self,
        root: &str,
        attempts: &[&SubtreeDeletion],
        has_command: bool,
    ) -> Vec<String> {
        let [first, later @ ..] = attempts else {
            return Vec::new();
        };
        if later.is_empty() {
            let advice = if has_command {
                " To preview undoing it, run:"
            } else {
                ""
            };
            let summary = self.summarize(first);
            return vec![format!(
                "The last deletion of {} {summary}.{advice}",
                first.subtree
            )];
        }
        let (omitted, listed) = later.split_at(later.len().saturating_sub(MAX_LISTED));
        let mut lines = vec![
            format!("There were {} deletions in {root}:", attempts.len()),
            format!("  The first {}.", self.summarize(first)),
        ];
        if !omitted.is_empty() {
            lines.push(format!("  ({} omitted)", omitted.len()));
        }
        for next in listed {
            lines.push(format!("  The next {}.", self.summarize(next)));
        }
        lines.extend(has_command.then(|| "To preview undoing them, run:".to_owned()));
        lines
    }

    fn describe_session(&self, session: SessionId) -> String {
        match self.addresses.address_of(session) {
            Some(address) => format!("session {session} from {address}"),
            None => format!("session {session}"),
        }
    }

    fn summarize(&self, deletion: &SubtreeDeletion) -> String {
        let failure = if deletion.has_failed {
            ", and failed with NotEmpty"
        } else {
            ""
        };
        format!(
            "removed {} in {} ({}, {}){failure}",
            format_count(deletion.znodes, "znode"),
            format_count(deletion.transactions, "transaction"),
            format_local_time(deletion.time),
            self.describe_session(deletion.session),
        )
    }

    /// Returns the command, and a line about the transactions that it lacks.
    fn format_command(&self, search: &RangeSearch<'_>) -> Vec<String> {
        let mut lines = Vec::new();
        if !search.ranges.is_empty() {
            let mut command = format!(
                "  oxkeeper restore {}",
                shell_quote(&self.arguments.data_dir)
            );
            if let Some(dir) = &self.arguments.data_log_dir {
                command += &format!(" --data-log-dir {}", shell_quote(dir));
            }
            command += &format!(" --undo {}", join(&search.ranges));
            if search.sessions.len() <= MAX_LISTED || search.has_other_sessions {
                command += &format!(" --session {}", join(&search.sessions));
            }
            let subtree = shell_quote(search.subtree.as_ref());
            lines.push(format!("{command} --path {subtree} --into HOST:PORT"));
        }
        if search.omitted > 0 {
            lines.push(format!(
                "No command is given for {} mixed with creations or unlisted changes. To undo those \
                 too, give --undo the zxids of the first and last change. That also deletes the \
                 znodes that were created in that range.",
                format_count(search.omitted, "transaction")
            ));
        }
        lines
    }
}

fn join<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}

fn describe_other_subtrees(subtrees: &BTreeSet<String>) -> Option<String> {
    let names = subtrees.iter().take(MAX_LISTED);
    let names: Vec<_> = names
        .map(|path| escape_for_display(path).to_string())
        .collect();
    let more = if subtrees.len() > MAX_LISTED {
        " and others"
    } else {
        ""
    };
    (!names.is_empty()).then(|| {
        format!(
            "Within an hour, the same session also deleted {}{more}. To undo that, run oxkeeper \
             history for each path.",
            names.join(", ")
        )
    })
}
