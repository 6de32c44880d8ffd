//! Records the last listed changes, which are the candidates for an undo.

use std::io::Write;

use ox_proto::path::ZOOKEEPER_PATH;
use ox_proto::{SessionId, StatPersisted, Zxid};
use ox_toolkit::history::{
    ChangeKind, HistoryPrinter, HistorySink, KnownState, SessionOverwrites, WriterSummary,
    ZnodeChangeEvent,
};
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::OwnerKind;
use ox_txnlog::CallerError;

use super::HistoryArgs;

/// The maximum number of sessions whose overwrites are described.
const MAX_SESSIONS: usize = 5;

#[derive(Default)]
pub(super) struct ListedChanges {
    /// The last deletion of the requested znode by a client, unless the znode was ephemeral.
    pub(super) deletion: Option<(Zxid, SessionId)>,
    /// The last overwrite by each of the last sessions, oldest first, if `--op` selects overwrites.
    pub(super) overwrites: Vec<SessionOverwrites>,
    /// Whether the requested znode was created, and has not been deleted since.
    pub(super) is_present: bool,
    /// The last creation of the requested znode.
    created_at: Zxid,
}

impl ListedChanges {
    fn on_change(&mut self, event: &ZnodeChangeEvent<'_>, arguments: &HistoryArgs) {
        let is_requested = event.path == arguments.path;
        let is_deletion = matches!(
            event.kind,
            ChangeKind::Deleted | ChangeKind::DeletedWithSession
        );
        if is_requested && event.kind == ChangeKind::Created {
            self.created_at = event.zxid;
            self.is_present = true;
        } else if is_requested && is_deletion {
            self.is_present = false;
        }
        if !arguments.passes_filters(event.time, event.kind)
            || is_within_subtree(event.path, ZOOKEEPER_PATH)
        {
            return;
        }
        let is_ephemeral = matches!(event.znode_kind(), Some(OwnerKind::Ephemeral(_)));
        if event.kind == ChangeKind::Deleted {
            // A znode that existed only within one transaction cannot be restored.
            if is_requested && !event.is_cleanup && event.zxid != self.created_at {
                self.deletion = (!is_ephemeral).then_some((event.zxid, event.session));
            }
        } else if event.kind.is_overwrite() && !arguments.op.is_empty() {
            if !arguments.recursive {
                self.overwrites.clear();
            }
            if !is_ephemeral {
                self.overwrites.retain(|last| last.session != event.session);
                if self.overwrites.len() == MAX_SESSIONS {
                    self.overwrites.remove(0);
                }
                let last = SessionOverwrites::new(event.session, event.zxid, event.time);
                self.overwrites.push(last);
            }
        }
    }
}

/// Prints a history, and records its changes for the commands and the table that follow it.
pub(super) struct RecordingSink<'a, 'p, W> {
    pub(super) printer: &'a mut HistoryPrinter<'p, W>,
    pub(super) arguments: &'a HistoryArgs,
    pub(super) listed: &'a mut ListedChanges,
    pub(super) writers: Option<&'a mut WriterSummary<'p>>,
}

impl<W: Write> HistorySink for RecordingSink<'_, '_, W> {
    fn on_initial_state(
        &mut self,
        path: &str,
        stat: &StatPersisted,
        known: &KnownState,
    ) -> Result<(), CallerError> {
        self.printer.on_initial_state(path, stat, known)
    }

    fn on_change(&mut self, event: &ZnodeChangeEvent<'_>) -> Result<(), CallerError> {
        let printed = self.printer.events;
        self.printer.on_change(event)?;
        let is_listed = self.printer.events > printed;
        self.listed.on_change(event, self.arguments);
        if is_listed && let Some(writers) = &mut self.writers {
            writers.on_change(event);
        }
        Ok(())
    }

    fn on_gap_warning(&mut self, text: &str) -> Result<(), CallerError> {
        self.printer.on_gap_warning(text)
    }
}
