//! Records which of the listed changes can be undone.

use std::collections::{HashMap, HashSet};
use std::io::Write;

use ox_proto::path::ZOOKEEPER_PATH;
use ox_proto::{SessionId, StatPersisted, Zxid};
use ox_toolkit::history::{
    ChangeKind, HistoryPrinter, HistorySink, KnownState, WriterSummary, ZnodeChangeEvent,
};
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::OwnerKind;
use ox_txnlog::CallerError;

/// The maximum number of sessions whose last overwrite is remembered.
const MAX_SESSIONS: usize = 10_000;

#[derive(Default)]
pub(super) struct ListedChanges {
    /// The last change of a value or an ACL by each session.
    pub(super) overwrites: HashMap<SessionId, LastOverwrite>,
    /// The last deletion of the requested znode, if the znode was ephemeral.
    pub(super) ephemeral_deletion: Option<Zxid>,
    /// The last listed deletion of a descendant by a client, with its path.
    pub(super) descendant_deletion: Option<(Zxid, String)>,
    /// The znodes that the current transaction has created. Its writes to them overwrite nothing.
    created: HashSet<String>,
    current: Zxid,
}

#[derive(Clone, Copy)]
pub(super) struct LastOverwrite {
    pub(super) zxid: Zxid,
    pub(super) time: i64,
}

impl ListedChanges {
    fn on_change(&mut self, event: &ZnodeChangeEvent<'_>, is_listed: bool, requested: &str) {
        if std::mem::replace(&mut self.current, event.zxid) != event.zxid {
            self.created.clear();
        }
        let is_ephemeral = matches!(event.znode_kind(), Some(OwnerKind::Ephemeral(_)));
        match event.kind {
            ChangeKind::Created => {
                self.created.insert(event.path.to_owned());
            }
            ChangeKind::Deleted if is_ephemeral && event.path == requested => {
                self.ephemeral_deletion = Some(event.zxid);
            }
            ChangeKind::Deleted
                if is_listed
                    && !is_ephemeral
                    && !event.is_cleanup
                    && event.path != requested
                    && !self.created.contains(event.path)
                    && !is_within_subtree(event.path, ZOOKEEPER_PATH) =>
            {
                self.descendant_deletion = Some((event.zxid, event.path.to_owned()));
            }
            ChangeKind::DataSet | ChangeKind::AclSet
                if is_listed
                    && !is_ephemeral
                    && !self.created.contains(event.path)
                    && !is_within_subtree(event.path, ZOOKEEPER_PATH) =>
            {
                self.on_overwrite(event);
            }
            _ => {}
        }
    }

    fn on_overwrite(&mut self, event: &ZnodeChangeEvent<'_>) {
        if self.overwrites.len() >= MAX_SESSIONS {
            let mut zxids: Vec<_> = self.overwrites.values().map(|last| last.zxid).collect();
            let median = *zxids.select_nth_unstable(MAX_SESSIONS / 2).1;
            self.overwrites.retain(|_, last| last.zxid >= median);
        }
        let (zxid, time) = (event.zxid, event.time);
        self.overwrites
            .insert(event.session, LastOverwrite { zxid, time });
    }
}

/// Prints a history, and records its changes for the advice and the table that follow it.
pub(super) struct RecordingSink<'a, 'p, W> {
    pub(super) printer: &'a mut HistoryPrinter<'p, W>,
    pub(super) path: &'a str,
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
        self.listed.on_change(event, is_listed, self.path);
        if is_listed && let Some(writers) = &mut self.writers {
            writers.on_change(event);
        }
        Ok(())
    }

    fn on_gap_warning(&mut self, text: &str) -> Result<(), CallerError> {
        self.printer.on_gap_warning(text)
    }
}
