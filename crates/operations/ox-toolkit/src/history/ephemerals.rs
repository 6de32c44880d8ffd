//! Finds the ephemeral znodes that a closeSession transaction deletes.
//!
//! The transaction's own list is not enough: it is absent before ZooKeeper 3.6, and Oxkeeper
//! shortens one that exceeds the record limit.

use std::collections::{BTreeSet, HashMap, HashSet};

use ox_proto::{SessionId, TxnHeader, Zxid};

/// The selected ephemeral znodes, by owner.
#[derive(Default)]
pub(super) struct Ephemerals {
    paths: HashMap<SessionId, BTreeSet<String>>,
    /// The open sessions that began within the logs, so that all their znodes are known.
    logged_sessions: HashSet<SessionId>,
    /// Until this zxid, an older session may own selected znodes that are in no snapshot.
    unknown_until: Zxid,
}

impl Ephemerals {
    pub(super) fn new(unknown_until: Zxid) -> Self {
        Self {
            unknown_until,
            ..Self::default()
        }
    }

    /// Records that no session is older than the logs.
    pub(super) fn mark_all_known(&mut self) {
        self.unknown_until = Zxid::ZERO;
    }

    pub(super) fn on_create_session(&mut self, header: &TxnHeader) {
        if header.zxid <= self.unknown_until {
            self.logged_sessions.insert(header.client_id);
        }
    }

    pub(super) fn on_owner_changed(
        &mut self,
        path: &str,
        old: Option<SessionId>,
        new: Option<SessionId>,
    ) {
        if old == new {
            return;
        }
        if let Some(paths) = old.and_then(|owner| self.paths.get_mut(&owner)) {
            paths.remove(path);
        }
        if let Some(owner) = new {
            self.paths.entry(owner).or_default().insert(path.to_owned());
        }
    }

    /// Returns the session's known znodes, and whether it cannot have had any others.
    pub(super) fn on_close_session(&mut self, header: &TxnHeader) -> (BTreeSet<String>, bool) {
        let session = header.client_id;
        let is_complete = self.logged_sessions.remove(&session) || header.zxid > self.unknown_until;
        (self.paths.remove(&session).unwrap_or_default(), is_complete)
    }
}
