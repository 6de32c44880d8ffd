//! Prints the commands that undo the changes that the operator has selected.
//!
//! Invariant: the listed files can carry out each command, and a command for overwrites reverts
//! nothing else.

use ox_command::access::TargetKind;
use ox_command::text::format_count;
use ox_proto::{SessionId, Zxid};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::filter::ZxidRange;
use ox_toolkit::history::{
    HistoryScope, SessionAddresses, SessionOverwrites, examine_overwrites, find_enclosing_deletion,
};
use ox_toolkit::state::can_replay_from;
use ox_toolkit::time::format_local_time;
use ox_txnlog::{CallerError, shell_quote};

use super::HistoryArgs;
use super::listed::ListedChanges;

pub(super) struct UndoAdvice<'a> {
    pub(super) arguments: &'a HistoryArgs,
    pub(super) scope: &'a HistoryScope,
    pub(super) directory: &'a DataDirListing,
    pub(super) addresses: &'a SessionAddresses,
}

impl UndoAdvice<'_> {
    /// Returns the lines to print, or none if nothing is selected.
    pub(super) fn describe(&self, mut listed: ListedChanges) -> Result<Vec<String>, CallerError> {
        let mut lines = Vec::new();
        if let Some(deleted_by) = listed.deletion {
            lines = self.describe_deletion(deleted_by, listed.is_present)?;
        }
        let is_listed = |time, kind| self.arguments.passes_filters(time, kind);
        let sessions = &mut listed.overwrites;
        examine_overwrites(self.directory, self.scope, is_listed, sessions)?;
        for overwrites in sessions {
            lines.push(self.describe_overwrites(overwrites));
            if let Some(why) = self.find_objection(overwrites) {
                lines.push(why.to_owned());
            } else {
                let (range, path) = (overwrites.range, &self.scope.path);
                lines.extend(self.format_command(range, [overwrites.session], path)?);
            }
        }
        Ok(lines)
    }

    fn describe_deletion(
        &self,
        deleted_by: (Zxid, SessionId),
        is_recreated: bool,
    ) -> Result<Vec<String>, CallerError> {
        let (path, since) = (&self.scope.path, self.arguments.since);
        let Some(deletion) = find_enclosing_deletion(self.directory, path, deleted_by, since)?
        else {
            return Ok(Vec::new());
        };
        let (subtree, counts) = (&deletion.subtree, deletion.counts);
        let subject = if subtree == path {
            format!("The last deletion of {path}")
        } else {
            format!("{path} was last deleted as part of {subtree}. That deletion")
        };
        let mut lines = vec![format!(
            "{subject} removed {} in {} ({}).",
            format_count(counts.znodes, "znode"),
            format_count(counts.transactions, "transaction"),
            self.describe_author(deletion.last.time, deletion.last.client_id),
        )];
        if deletion.sessions.len() > 1 {
            lines.push(format!(
                "It includes the deletions of {}, so check the preview for znodes that an \
                 application deleted on purpose.",
                format_count(deletion.sessions.len() - 1, "earlier session")
            ));
        }
        if counts.may_be_incomplete {
            lines.push(
                "The logs lack records from the minute before it, so it may have removed more \
                 znodes; see \"Undoing from a backup\" in the manual."
                    .to_owned(),
            );
        }
        if counts.writes > 0 {
            lines.push(format!(
                "It also created or overwrote {}. These changes are undone too.",
                format_count(counts.writes, "znode")
            ));
        }
        if counts.omitted > 0 {
            lines.push(format!(
                "It does not include {} in {subtree}.",
                format_count(counts.omitted, "other deletion")
            ));
        }
        // An undo keeps a recreated znode, so it would change nothing.
        if is_recreated && counts.znodes == 1 && counts.writes == 0 {
            lines.push("No command is printed, because the znode has been recreated.".to_owned());
        } else {
            lines.extend(self.format_command(deletion.range, deletion.sessions, subtree)?);
        }
        Ok(lines)
    }

    fn describe_overwrites(&self, overwrites: &SessionOverwrites) -> String {
        let (path, range) = (&self.scope.path, overwrites.range);
        let author = self.describe_author(overwrites.time, overwrites.session);
        if self.scope.is_recursive {
            format!("One session made listed changes in {range} ({author}).")
        } else {
            format!(
                "The last listed change to {path} is {} ({author}).",
                range.last
            )
        }
    }

    /// Returns why a command could revert more than a mistake.
    fn find_objection(&self, overwrites: &SessionOverwrites) -> Option<&'static str> {
        if !self.scope.is_recursive {
            return overwrites.has_other_changes.then_some(
                "No command is printed, because that transaction made other changes to the znode \
                 or its descendants.",
            );
        }
        if overwrites.has_ephemerals {
            Some(
                "No command is printed, because the session has had ephemeral znodes, and may be \
                 an application's own. List the one wrong znode, without --recursive.",
            )
        } else if !overwrites.is_fully_logged {
            Some(
                "No command is printed, because the logs do not cover the whole session, which may \
                 be an application's own. List the one wrong znode, without --recursive.",
            )
        } else {
            overwrites.has_other_changes.then_some(
                "No command is printed, because the session made other changes in that range, and \
                 may be an application's own. List the one wrong znode, without --recursive.",
            )
        }
    }

    fn describe_author(&self, time: i64, session: SessionId) -> String {
        let time = format_local_time(time);
        match self.addresses.address_of(session) {
            Some(address) => format!("{time}, session {session} from {address}"),
            None => format!("{time}, session {session}"),
        }
    }

    /// Returns the command with its introduction, or what is needed instead.
    fn format_command(
        &self,
        range: ZxidRange,
        sessions: impl IntoIterator<Item = SessionId>,
        subtree: &str,
    ) -> Result<Vec<String>, CallerError> {
        if !can_replay_from(self.directory, range.first)? {
            return Ok(vec![format!(
                "These files cannot undo {range}, because they lack an earlier snapshot or later \
                 records. Use another member's files, or a backup from before {}; see \"Undoing \
                 from a backup\" in the manual.",
                range.first
            )]);
        }
        let source = shell_quote(&self.arguments.data_dir).to_string();
        let mut command = format!("  oxkeeper restore {source}");
        if let Some(dir) = &self.arguments.data_log_dir {
            command += &format!(" --data-log-dir {}", shell_quote(dir));
        }
        let sessions: Vec<_> = sessions.into_iter().map(|id| id.to_string()).collect();
        let has_config = TargetKind::of(&self.arguments.data_dir) == TargetKind::Config;
        command += &format!(
            " --undo {range} --session {} --path {} --into {}",
            sessions.join(","),
            shell_quote(subtree.as_ref()),
            if has_config { &source } else { "HOST:PORT" }
        );
        Ok(vec!["To preview the undo, run:".to_owned(), command])
    }
}
