//! Selects the changes of a history that a caller may see.
//!
//! Invariant: a change is shown only if the caller may read the znode both under the ACL at the
//! time of the change and under its latest ACL. For a deleted znode, the latest ACL is the one that
//! it had when it was deleted, and the caller must also be able to list the nearest existing
//! ancestor. A descendant is shown only if the caller could list each znode above it, from the
//! descendant's deletion to that znode's own. An unknown ACL denies access.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ox_proto::{ErrorCode, SessionId, StatPersisted, Zxid, path};
use ox_server::service::ServerContext;
use ox_toolkit::history::{ChangeKind, HistorySink, KnownState, ZnodeChangeEvent};
use ox_tree::acl::mask_digest_ids;
use ox_txnlog::CallerError;
use tokio_util::sync::CancellationToken;

use super::HistoryRequest;
use super::changes::{ChangeKey, Changes, Notes, ZnodeChange, ZnodeHistory};
use crate::caller::Caller;
use crate::console::api::ApiError;
use crate::paging::Cursor;

/// The memory that the history of a deleted subtree may use while it is read.
const MAX_HELD_BYTES: usize = 64 << 20;

/// An estimate of the memory that a withheld change uses.
const CHANGE_BYTES: usize = 1024;

/// The message that is shown in place of the log reader's warnings. The warnings are hidden because
/// they may quote other znodes' data from a corrupt file.
pub(super) const INCOMPLETE_HISTORY_MESSAGE: &str =
    "Part of the history is missing or unreadable. Run oxkeeper history on the server for details.";

#[derive(Debug, thiserror::Error)]
#[error(
    "The subtree is too large to include descendants. Run oxkeeper history --recursive on the server."
)]
pub(super) struct SubtreeTooLarge;

/// The changes that are withheld until the latest ACL of one znode is known.
struct Withheld<'a> {
    own: Changes<'a>,
    /// The zxid of the oldest change in `own`.
    since: Option<Zxid>,
    deleted_descendants: Changes<'a>,
}

pub(super) struct HistoryAclFilter<'a> {
    context: &'a ServerContext,
    caller: &'a Caller,
    root: &'a str,
    /// The only transaction to report.
    selected: Option<Zxid>,
    cursor: &'a Cursor<ChangeKey>,
    token: &'a CancellationToken,
    /// The last zxid applied when the current ACL was checked. Later log records are ignored.
    last_zxid: Zxid,
    /// The `czxid` of the znode, if it currently exists. Changes at or after this zxid belong to
    /// the current znode, which the caller has already been authorized to read.
    created: Option<Zxid>,
    may_list_ancestor: bool,
    /// The current transaction, and the number of its changes to each path so far.
    transaction: (Zxid, BTreeMap<String, usize>),
    withheld: BTreeMap<String, Withheld<'a>>,
    /// The number of changes in `withheld`.
    withheld_count: usize,
    visible: Changes<'a>,
    notes: Notes,
}

impl<'a> Withheld<'a> {
    fn new(cursor: &'a Cursor<ChangeKey>) -> Self {
        Self {
            own: Changes::new(cursor),
            since: None,
            deleted_descendants: Changes::new(cursor),
        }
    }

    /// Returns a count that is the same for every page, so that all pages agree on whether the
    /// subtree is too large.
    fn count(&self) -> usize {
        self.own.max_held() + self.deleted_descendants.max_held()
    }
}

impl<'a> HistoryAclFilter<'a> {
    pub(super) fn new(
        context: &'a ServerContext,
        caller: &'a Caller,
        request: &'a HistoryRequest,
        token: &'a CancellationToken,
    ) -> Result<Self, ApiError> {
        let root = request.path.as_str();
        let database = context.storage.database.read();
        let tree = &database.tree;
        let node = tree.get_node(root);
        if node
            .as_ref()
            .is_some_and(|node| !caller.may_read(context, node.acl()))
        {
            return Err(ApiError::from_code(ErrorCode::NoAuth, root));
        }
        let mut ancestor = path::parent_path(root);
        while tree.get_node(ancestor).is_none() && ancestor != path::ROOT_PATH {
            ancestor = path::parent_path(ancestor);
        }
        let ancestor = tree.get_node(ancestor);
        Ok(Self {
            context,
            caller,
            root,
            selected: request.zxid,
            cursor: &request.cursor,
            token,
            last_zxid: tree.last_zxid(),
            created: node.map(|node| Zxid(node.stat_persisted().czxid)),
            may_list_ancestor: ancestor.is_some_and(|node| caller.may_read(context, node.acl())),
            transaction: (Zxid::ZERO, BTreeMap::new()),
            withheld: BTreeMap::new(),
            withheld_count: 0,
            visible: Changes::new(&request.cursor),
            notes: Notes::default(),
        })
    }

    pub(super) fn may_show_descendants(&self) -> bool {
        self.created.is_none() && self.may_list_ancestor && path::is_valid(self.root)
    }

    pub(super) fn finish(mut self) -> ZnodeHistory {
        self.release_changes_of_current_znode();
        ZnodeHistory::new(self.visible, self.notes)
    }

    fn may_read_state(&self, state: &KnownState) -> bool {
        match &state.acl {
            Some(acl) => self.caller.may_read(self.context, acl),
            None => self.caller.bypasses_acls(self.context),
        }
    }

    /// Returns what the caller may see of a state. An old password's hash may still be in use
    /// elsewhere, so the admin permission does not reveal it.
    fn redact(&self, state: &KnownState) -> KnownState {
        if !self.may_read_state(state) {
            return KnownState::default();
        }
        let mut state = state.clone();
        if !self.caller.bypasses_acls(self.context) {
            state.acl = state.acl.as_deref().map(mask_digest_ids);
        }
        state
    }

    fn next_key(&mut self, event: &ZnodeChangeEvent<'_>) -> ChangeKey {
        let (zxid, counts) = &mut self.transaction;
        if *zxid != event.zxid {
            *zxid = event.zxid;
            counts.clear();
        }
        let count = counts.entry(event.path.to_owned()).or_default();
        *count += 1;
        ChangeKey {
            zxid: Reverse(event.zxid),
            path: event.path.to_owned(),
            number: Reverse(*count),
        }
    }

    fn describe(&self, event: &ZnodeChangeEvent<'_>) -> Box<ZnodeChange> {
        let redacted = ZnodeChangeEvent {
            before: &self.redact(event.before),
            after: &self.redact(event.after),
            ..*event
        };
        let mut change = ZnodeChange::new(&redacted, self.selected.is_some());
        if event.session != SessionId::NONE && self.caller.is_privileged(self.context) {
            change.session = Some(event.session);
        }
        Box::new(change)
    }

    fn take_withheld(&mut self, path: &str) -> Withheld<'a> {
        let withheld = self.withheld.remove(path);
        let withheld = withheld.unwrap_or_else(|| Withheld::new(self.cursor));
        self.withheld_count -= withheld.count();
        withheld
    }

    fn update_withheld(&mut self, path: &str, update: impl FnOnce(&mut Withheld<'a>)) {
        let mut withheld = self.take_withheld(path);
        update(&mut withheld);
        self.withheld_count += withheld.count();
        self.withheld.insert(path.to_owned(), withheld);
    }

    /// Discards the changes of the descendants that were deleted below `hidden` so far.
    fn discard_deleted_descendants(&mut self, hidden: &str) {
        let prefix = format!("{hidden}/");
        let below = self.withheld.range(prefix.clone()..).map(|(path, _)| path);
        let below: Vec<_> = below
            .take_while(|path| path.starts_with(&prefix))
            .cloned()
            .collect();
        let cursor = self.cursor;
        for path in below.iter().map(String::as_str).chain([hidden]) {
            self.update_withheld(path, |withheld| {
                withheld.deleted_descendants = Changes::new(cursor)
            });
        }
    }

    /// Passes the changes of a deleted znode on to its parent, whose ACL decides next.
    fn on_readable_znode_deleted(&mut self, path: &str) {
        let Withheld {
            mut own,
            deleted_descendants,
            ..
        } = self.take_withheld(path);
        own.append(deleted_descendants);
        if path != self.root {
            self.update_withheld(path::parent_path(path), |parent| {
                parent.deleted_descendants.append(own)
            });
        } else if self.may_list_ancestor {
            self.visible.append(own);
        }
    }

    /// Adds the withheld changes of the existing znode to the response. Discards all others,
    /// because the latest ACL of their znodes is unknown.
    fn release_changes_of_current_znode(&mut self) {
        let Withheld { own, since, .. } = self.take_withheld(self.root);
        if self
            .created
            .zip(since)
            .is_some_and(|(created, since)| created <= since)
        {
            self.visible.append(own);
        }
        self.withheld.clear();
        self.withheld_count = 0;
    }
}

impl HistorySink for HistoryAclFilter<'_> {
    fn on_initial_state(
        &mut self,
        _: &str,
        _: &StatPersisted,
        _: &KnownState,
    ) -> Result<(), CallerError> {
        Ok(())
    }

    fn on_change(&mut self, event: &ZnodeChangeEvent<'_>) -> Result<(), CallerError> {
        if event.zxid > self.last_zxid {
            return Ok(());
        }
        match event.kind {
            // The deletion of an earlier znode at this path may be missing from the logs.
            ChangeKind::Created => _ = self.take_withheld(event.path),
            ChangeKind::AclSet if !self.may_read_state(event.before) => {
                self.discard_deleted_descendants(event.path)
            }
            _ => {}
        }
        let is_deletion = event.kind.is_deletion();
        let is_permitted = self.may_read_state(if is_deletion {
            event.before
        } else {
            event.after
        });
        if is_permitted && self.selected.is_none_or(|zxid| zxid == event.zxid) {
            let mut change = Changes::new(self.cursor);
            change.offer(&self.next_key(event), || self.describe(event));
            if self.caller.bypasses_acls(self.context) {
                self.visible.append(change);
            } else {
                self.update_withheld(event.path, |withheld| {
                    withheld.own.append(change);
                    withheld.since.get_or_insert(event.zxid);
                });
            }
        }
        if is_deletion && is_permitted {
            self.on_readable_znode_deleted(event.path);
        } else if is_deletion {
            self.take_withheld(event.path);
        }
        Ok(())
    }

    fn on_gap_warning(&mut self, text: &str) -> Result<(), CallerError> {
        // The missing records may include a setACL or a deletion.
        self.release_changes_of_current_znode();
        let may_see_details = self.caller.bypasses_acls(self.context);
        let note = if may_see_details {
            text
        } else {
            INCOMPLETE_HISTORY_MESSAGE
        };
        self.notes.add(note);
        Ok(())
    }

    fn on_progress(&mut self, held_bytes: usize) -> Result<(), CallerError> {
        if self.token.is_cancelled() {
            Err("the request was cancelled".into())
        } else if held_bytes + self.withheld_count * CHANGE_BYTES > MAX_HELD_BYTES {
            Err(SubtreeTooLarge.into())
        } else {
            Ok(())
        }
    }
}
