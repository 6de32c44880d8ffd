//! The state to which one znode returns, and the changes that take it there.

use std::fmt;

use ox_command::text::escape_for_display;
use ox_proto::{Acl, SessionId};
use ox_toolkit::snapshot::is_ephemeral;

use super::update::ZnodeUpdate;
use super::znodes::{LiveZnode, LoggedZnode};
use crate::plan::AclUpdate;

/// What unselected transactions have done since the last selected change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaterChanges {
    None,
    /// Each one left the target state, as an interrupted undo does.
    Matching,
    /// They have changed the descendants of a znode that would be deleted.
    InUse,
    Conflicting,
}

/// The last unbroken run of selected changes to a znode's value or ACL.
#[derive(Clone, Debug)]
pub(super) struct Run<T> {
    /// The state before the run.
    pub(super) target: T,
    pub(super) later: LaterChanges,
}

/// Why a znode is not changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeepReason {
    Changed,
    AclChanged,
    Deleted,
    Ephemeral,
    HasChildren,
    ParentDeleted,
    Denied,
    /// The server refused the change with this message.
    Refused(String),
}

impl fmt::Display for KeepReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Changed => "it has been changed since",
            Self::AclChanged => "its ACL has been changed since",
            Self::Deleted => "it has been deleted since",
            Self::Ephemeral => "it is now an ephemeral znode",
            Self::HasChildren => "it has or had children that are not undone",
            Self::ParentDeleted => "its parent is missing, or has been deleted since",
            Self::Denied => {
                "denied by an ACL; pass credentials with --digest-auth-file or --cert, or use SASL"
            }
            Self::Refused(message) => message,
        })
    }
}

/// What the logs say about one znode.
#[derive(Clone, Debug, Default)]
pub(crate) struct UndoGoal {
    pub(super) path: String,
    /// The run that changed the znode's existence or data. Its target has the version to reach.
    pub(super) value: Option<Run<Option<LoggedZnode>>>,
    pub(super) acl: Option<Run<Vec<Acl>>>,
    /// The sequence counter to reach.
    pub(super) counter: i32,
    /// The zxid of the last selected change.
    pub(super) changed_at: i64,
    /// The session of the last selected change to the value.
    pub(super) writer: Option<SessionId>,
    /// Whether that session has had ephemeral znodes.
    pub(super) writer_has_ephemerals: bool,
    /// Whether an unselected transaction has deleted an ancestor since then.
    pub(super) is_orphan: bool,
    /// The state in which the znode is recreated if only its descendants need it.
    pub(super) as_ancestor: Option<Box<LoggedZnode>>,
    /// The znode at the end of the logs.
    pub(super) logged: Option<Box<LoggedZnode>>,
}

/// The changes to one znode.
#[derive(Debug, Default)]
pub(super) struct Decision {
    pub(super) update: Option<ZnodeUpdate>,
    pub(super) acl: Option<AclUpdate>,
    pub(super) kept: Option<KeepReason>,
    pub(super) note: Option<String>,
}

impl UndoGoal {
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns whether the comparison needs the live ACL.
    pub(crate) fn needs_acl(&self) -> bool {
        self.acl.is_some()
    }

    /// Returns the update that is left after a client has created the znode concurrently, and why
    /// the znode is kept, if it is.
    pub(crate) fn compare_again(
        &self,
        live: &LiveZnode,
    ) -> (Option<ZnodeUpdate>, Option<KeepReason>) {
        let decision = self.compare(Some(live));
        (decision.update, decision.kept)
    }

    pub(super) fn compare(&self, live: Option<&LiveZnode>) -> Decision {
        match live {
            None => self.compare_missing(),
            Some(live) if is_ephemeral(&live.stat) => Decision {
                kept: Some(KeepReason::Ephemeral),
                ..Decision::default()
            },
            Some(live) => self.compare_existing(live),
        }
    }

    /// Returns whether the selected changes created the znode.
    pub(super) fn is_to_be_deleted(&self) -> bool {
        self.value.as_ref().is_some_and(|run| run.target.is_none())
    }

    /// Returns the state in which the znode is recreated, if the logs allow that.
    pub(super) fn state_to_recreate(&self) -> Option<&LoggedZnode> {
        let run = self.value.as_ref()?;
        let is_allowed = run.later == LaterChanges::None && self.logged.is_none();
        run.target.as_ref().filter(|_| is_allowed)
    }

    fn compare_missing(&self) -> Decision {
        let create = |znode: &LoggedZnode, acl: &[Acl]| {
            ZnodeUpdate::create(&self.path, znode, acl.to_vec(), self.counter)
        };
        if let Some(target) = self.state_to_recreate() {
            let acl = self.acl.as_ref().map_or(&target.acl, |run| &run.target);
            return Decision {
                update: Some(create(target, acl)),
                ..Decision::default()
            };
        }
        let target = self.value.as_ref().and_then(|run| run.target.as_ref());
        if let Some(last) = self.as_ancestor.as_ref() {
            let differs = target.is_some_and(|target| target.data != last.data)
                || self.acl.as_ref().is_some_and(|run| run.target != last.acl);
            return Decision {
                update: Some(create(last, &last.acl)),
                kept: differs.then_some(KeepReason::Changed),
                ..Decision::default()
            };
        }
        let is_wanted = target.is_some() || (self.value.is_none() && self.acl.is_some());
        Decision {
            kept: is_wanted.then_some(if self.is_orphan {
                KeepReason::ParentDeleted
            } else {
                KeepReason::Deleted
            }),
            ..Decision::default()
        }
    }

    fn compare_existing(&self, live: &LiveZnode) -> Decision {
        let stat = &live.stat;
        let logged = self.logged.as_deref();
        let logged = logged.filter(|logged| logged.czxid == stat.czxid);
        let has_logged_value = logged.is_some_and(|logged| logged.mzxid == stat.mzxid);
        let logged_acl = logged.filter(|logged| logged.aversion == stat.aversion);
        let mut decision = Decision::default();
        let mut update = ZnodeUpdate::unchanged(&self.path, live, live.counter());
        if let Some(Run { target, later }) = &self.value {
            let is_untouched = *later == LaterChanges::None && has_logged_value;
            match target {
                None if is_untouched && logged_acl.is_some() => {
                    decision.update = Some(ZnodeUpdate::delete(&self.path, stat.version));
                    return decision;
                }
                None if *later == LaterChanges::InUse => {
                    decision.kept = Some(KeepReason::HasChildren);
                }
                Some(target) if target.data == live.data => {
                    if *later <= LaterChanges::Matching {
                        update.raise_version(target.version);
                    } else if (0..target.version).contains(&stat.version) {
                        decision.note = Some(format!(
                            "{} has its old value, but stays at version {} instead of {}, because \
                             a client has changed it since. Restart the clients that use it",
                            escape_for_display(&self.path),
                            stat.version,
                            target.version
                        ));
                    }
                }
                Some(target) if is_untouched => update.revert(target),
                _ => decision.kept = Some(KeepReason::Changed),
            }
        }
        update.raise_counter(self.counter, logged.map(|logged| logged.kind));
        decision.update = Some(update).filter(|update| !update.is_complete());
        if let Some(run) = self.acl.as_ref().filter(|_| !self.is_to_be_deleted()) {
            // The server masks digest hashes for some clients, so the logged ACL is more reliable.
            let current = logged_acl.map(|logged| &logged.acl).or(live.acl.as_ref());
            if current == Some(&run.target) {
                return decision;
            }
            if run.later == LaterChanges::None && logged_acl.is_some() {
                decision.acl = Some(AclUpdate {
                    path: self.path.clone(),
                    acl: run.target.clone(),
                    aversion: stat.aversion,
                });
            } else {
                decision.kept.get_or_insert(KeepReason::AclChanged);
            }
        }
        decision
    }
}
