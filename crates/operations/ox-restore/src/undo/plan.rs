//! Orders the changes of an undo.

use std::collections::HashMap;

use ox_command::text::escape_for_display;
use ox_proto::path::parent_path;

use super::goal::{KeepReason, UndoGoal};
use super::update::{Increments, ZnodeUpdate};
use super::znodes::LiveZnode;
use crate::plan::AclUpdate;

/// The changes that take the live znodes to their goals.
#[derive(Debug, Default)]
pub(crate) struct UndoPlan {
    /// The creations and writes, parents first. After [`Self::finish`], they are followed by the
    /// deletions, children first.
    pub updates: Vec<ZnodeUpdate>,
    /// The ACL changes, which a multi cannot contain.
    pub acls: Vec<AclUpdate>,
    pub kept: Vec<(String, KeepReason)>,
    pub notes: Vec<String>,
    /// The znodes whose overwritten value comes from a session that has had ephemeral znodes.
    pub application_values: Vec<String>,
    /// The number of live children of each znode that has an update, if it has any.
    children: HashMap<String, i32>,
}

impl UndoPlan {
    /// Adds the changes for one znode. Parents must be added before their children.
    pub(crate) fn add(&mut self, goal: &UndoGoal, live: Option<&LiveZnode>) {
        let decision = goal.compare(live);
        let children = live.map_or(0, |live| live.stat.num_children);
        if decision.update.is_some() && children > 0 {
            self.children.insert(goal.path.clone(), children);
        }
        let update = decision.update.as_ref();
        if goal.writer_has_ephemerals && update.is_some_and(ZnodeUpdate::is_overwrite) {
            self.application_values.push(goal.path.clone());
        }
        self.updates.extend(decision.update);
        self.acls.extend(decision.acl);
        self.notes.extend(decision.note);
        let kept = decision.kept.map(|reason| (goal.path.clone(), reason));
        self.kept.extend(kept);
    }

    /// Completes the plan for requests of up to `max_bytes`.
    pub(crate) fn finish(&mut self, max_bytes: usize) {
        let deletions = self.updates.extract_if(.., |update| update.is_deletion());
        let deletions: Vec<_> = deletions.collect();
        let mut possible = Vec::new();
        for deletion in deletions.into_iter().rev() {
            if self.children.get(deletion.path()).is_some_and(|n| *n > 0) {
                let path = deletion.path().to_owned();
                self.kept.push((path, KeepReason::HasChildren));
                continue;
            }
            if let Some(children) = self.children.get_mut(deletion.parent_path()) {
                *children -= 1;
            }
            possible.push(deletion);
        }
        let mut recreated: HashMap<String, i32> = HashMap::new();
        for update in self.updates.iter_mut().rev() {
            let existing = self.children.get(update.path()).copied().unwrap_or(0);
            let coming = recreated.remove(update.path()).unwrap_or(0);
            // The server would delete an empty container that has had a child.
            if update.is_container()
                && existing + coming == 0
                && update.skip(Increments::Counter).is_some()
            {
                self.notes.push(format!(
                    "{} is an empty container, so its sequence counter is raised only if it gets a child first",
                    escape_for_display(update.path())
                ));
            }
            update.account_for_children(coming, max_bytes);
            if update.is_creation() {
                let parent = parent_path(update.path()).to_owned();
                *recreated.entry(parent).or_default() += 1;
            }
        }
        self.updates.append(&mut possible);
    }
}
