//! The subtrees in which one writer's changes are counted.
//!
//! Invariant: every key and every [`Activity::subtree`] starts with the root's path, and the latter is
//! within its key. Paths come from a log, so they can be malformed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::activity::{Activity, Counts};
use super::paths::{common_ancestor, parent};

/// The values are boxed, because most writers have one, and a map allocates room for eleven.
#[derive(Default)]
pub(super) struct Subtrees(BTreeMap<String, Box<Activity>>);

impl Subtrees {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Activity> {
        self.0.values().map(Box::as_ref)
    }

    pub(super) fn into_activities(self) -> impl Iterator<Item = Activity> {
        self.0.into_values().map(|activity| *activity)
    }

    pub(super) fn totals(&self) -> Counts {
        let mut totals = Counts::default();
        for activity in self.iter() {
            totals.add(&activity.counts);
        }
        totals
    }

    pub(super) fn get_or_insert(
        &mut self,
        key: &str,
        new: impl FnOnce() -> Activity,
    ) -> &mut Activity {
        self.0
            .entry(key.to_owned())
            .or_insert_with(|| Box::new(new()))
    }

    fn add(&mut self, key: &str, activity: Box<Activity>, root: &str) {
        match self.0.entry(key.to_owned()) {
            Entry::Occupied(mut entry) => entry.get_mut().merge(&activity, root),
            Entry::Vacant(entry) => {
                entry.insert(activity);
            }
        }
    }

    /// Adds the activities of `other`, each with its own subtree as the key.
    pub(super) fn absorb(&mut self, other: Self, root: &str) {
        for activity in other.0.into_values() {
            self.add(&activity.subtree.clone(), activity, root);
        }
    }

    /// Makes each activity's own subtree its key.
    pub(super) fn narrow(&mut self, root: &str) {
        let all = std::mem::take(self);
        self.absorb(all, root);
    }

    /// Merges each subtree that is not major into its parent, from the bottom up.
    pub(super) fn fold(&mut self, root: &str, is_major: impl Fn(&Activity) -> bool) {
        let mut pending = std::mem::take(self);
        // A parent sorts before its descendants.
        while let Some((key, activity)) = pending.0.pop_last() {
            if key == root || is_major(&activity) {
                self.0.insert(key, activity);
            } else {
                pending.add(parent(&key, root), activity, root);
            }
        }
    }

    /// Replaces the activities with these keys by one for their common ancestor.
    pub(super) fn join(&mut self, keys: [&str; 2], root: &str) {
        let ancestor = common_ancestor(keys[0], keys[1], root);
        for activity in keys.map(|key| self.0.remove(key)).into_iter().flatten() {
            self.add(ancestor, activity, root);
        }
    }
}
