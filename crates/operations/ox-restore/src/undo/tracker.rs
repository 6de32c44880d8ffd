//! Derives the goals of an undo by comparing each znode before and after each transaction.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;

use ox_command::text::{escape_for_display, format_count};
use ox_proto::path::{ROOT_PATH, ZOOKEEPER_PATH, parent_path};
use ox_proto::{SessionId, Txn, TxnHeader, Zxid};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::operation::{flatten_operations, is_within_subtree};
use ox_toolkit::snapshot::decode_owner_kind;
use ox_toolkit::state::{RestoreError, StepwiseReplay};
use ox_tree::{DataTree, OwnerKind};
use ox_txnlog::CallerError;

use super::goal::{LaterChanges, Run, UndoGoal};
use super::landmarks::Landmark;
use super::selection::UndoSelection;
use super::znodes::LoggedZnode;

/// The znodes that an undo concerns.
pub(crate) struct UndoGoals {
    /// The goals, with each znode before its descendants.
    pub goals: Vec<UndoGoal>,
    /// Messages about the selected changes that are never undone, and about removable ancestors.
    pub notes: Vec<String>,
    /// Warnings about anomalies in the snapshot or logs.
    pub warnings: Vec<String>,
    /// The last transaction in the logs.
    pub log_end: Zxid,
    pub landmarks: Vec<Landmark>,
}

impl UndoGoals {
    /// Returns whether the logs lack the transaction `committed`. The start of an epoch is not logged.
    pub(crate) fn ends_before(&self, committed: Zxid) -> bool {
        committed.counter() > 0 && self.log_end < committed
    }

    /// Reads the logs from the first selected transaction to their end.
    ///
    /// # Errors
    ///
    /// Fails if records are missing, if a range ends beyond the logs, or if nothing is selected.
    pub(crate) fn read(
        directory: &DataDirListing,
        selection: &UndoSelection,
    ) -> Result<Self, CallerError> {
        let first = selection.ranges.iter().map(|range| range.first).min();
        let last = selection.ranges.iter().map(|range| range.last).max();
        let (first, last) = first.zip(last).ok_or("no range is selected")?;
        let mut replay = StepwiseReplay::before(directory, first)?;
        let mut tracker = Tracker::new(selection);
        let owners = replay.state.tree.sessions_with_ephemerals();
        tracker.ephemeral_owners.extend(owners);
        while let Some(entry) = replay.next_entry()? {
            let header = entry.record.header;
            let touched = if header.zxid >= first {
                tracker.read_touched(&entry.record.txn, &replay.state.tree)
            } else {
                Vec::new()
            };
            let operations = flatten_operations(&entry.record.txn);
            if operations.iter().any(is_ephemeral_creation) {
                tracker.ephemeral_owners.insert(header.client_id);
            }
            replay.apply(entry)?;
            for (path, before) in touched {
                let after = LoggedZnode::read(&replay.state.tree, &path);
                tracker.on_change(&header, &path, before.as_ref(), after.as_ref());
            }
        }
        let state = replay.finish()?;
        if state.tree.last_zxid() < last {
            let late = RestoreError::TooLate {
                until: last,
                last: state.tree.last_zxid(),
                time: state.last_txn_time_ms(),
            };
            return Err(format!("{late}. Nothing was changed").into());
        }
        let mut goals = tracker.finish(&state.tree);
        if goals.goals.is_empty() && goals.notes.is_empty() {
            return Err(format!(
                "the selected transactions changed nothing in {}; check --undo, --session and \
                 --path with oxkeeper history --recursive",
                escape_for_display(&selection.subtree)
            )
            .into());
        }
        goals.warnings = state.warnings;
        Ok(goals)
    }
}

fn is_ephemeral_creation(txn: &Txn) -> bool {
    matches!(txn, Txn::Create(create) | Txn::Create2(create) if create.ephemeral)
}

/// The deletions of a znode that has goals among its descendants.
#[derive(Default)]
struct Removals {
    /// The zxid of the last unselected deletion by a client.
    by_other_at: i64,
    /// The state before the last deletion since then, with the highest counter of all.
    last: Option<LoggedZnode>,
}

struct Tracker<'a> {
    selection: &'a UndoSelection,
    goals: BTreeMap<String, UndoGoal>,
    removals: HashMap<String, Removals>,
    /// The sessions that have had an ephemeral znode since the snapshot.
    ephemeral_owners: HashSet<SessionId>,
    ephemeral_changes: u64,
    reserved_changes: u64,
}

impl<'a> Tracker<'a> {
    fn new(selection: &'a UndoSelection) -> Self {
        Self {
            selection,
            goals: BTreeMap::new(),
            removals: HashMap::new(),
            ephemeral_owners: HashSet::new(),
            ephemeral_changes: 0,
            reserved_changes: 0,
        }
    }

    /// Returns the znodes in or above the subtree that `txn` may change, descendants first.
    fn read_touched(&self, txn: &Txn, tree: &DataTree) -> Vec<(String, Option<LoggedZnode>)> {
        let subtree = &self.selection.subtree;
        let paths = flatten_operations(txn).iter().filter_map(Txn::path);
        let mut paths: Vec<&str> = paths
            .filter(|path| is_within_subtree(path, subtree) || is_within_subtree(subtree, path))
            .collect();
        paths.sort_unstable_by(|a, b| b.cmp(a));
        paths.dedup();
        let read = |path: &str| (path.to_owned(), LoggedZnode::read(tree, path));
        paths.into_iter().map(read).collect()
    }

    fn on_change(
        &mut self,
        header: &TxnHeader,
        path: &str,
        before: Option<&LoggedZnode>,
        after: Option<&LoggedZnode>,
    ) {
        let change = Change { before, after };
        if !change.affects_value() && !change.affects_acl() {
            return;
        }
        let is_inside = is_within_subtree(path, &self.selection.subtree);
        let is_selected = self.selection.contains(header);
        if is_within_subtree(path, ZOOKEEPER_PATH) {
            self.reserved_changes += u64::from(is_selected && is_inside);
            return;
        }
        let has_ephemeral = before
            .into_iter()
            .chain(after)
            .any(LoggedZnode::is_ephemeral);
        self.ephemeral_changes += u64::from(is_selected && is_inside && has_ephemeral);
        let is_by_server = header.client_id == SessionId::NONE;
        let is_by_other = has_ephemeral || !(is_selected || is_by_server);
        if is_selected && is_inside && !has_ephemeral {
            let goal = self.goal_mut(path);
            goal.changed_at = header.zxid.0;
            if change.affects_value() {
                goal.writer = Some(header.client_id);
            }
            change.add_to_runs(goal);
        } else {
            if let Some(goal) = self.goals.get_mut(path) {
                change.interrupt_runs(goal);
            }
            if after.is_some() {
                self.mark_ancestors_in_use(path);
            }
        }
        // A session's close is not examined, so an ephemeral znode counts as deleted from the start.
        if (change.is_removal() || has_ephemeral) && self.has_goals_below(path) {
            let removals = self.removals.entry(path.to_owned()).or_default();
            let counter = removals.last.take().map_or(0, |last| last.counter);
            if is_by_other {
                removals.by_other_at = header.zxid.0;
            } else {
                removals.last = before.map(|before| LoggedZnode {
                    counter: before.counter.max(counter),
                    ..before.clone()
                });
            }
        }
    }

    fn goal_mut(&mut self, path: &str) -> &mut UndoGoal {
        let entry = self.goals.entry(path.to_owned());
        entry.or_insert_with(|| UndoGoal {
            path: path.to_owned(),
            ..UndoGoal::default()
        })
    }

    fn has_goals_below(&self, path: &str) -> bool {
        let prefix = format!("{path}/");
        let rest = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let next = self.goals.range::<str, _>(rest).next();
        next.is_some_and(|(other, _)| other.starts_with(&prefix))
    }

    fn mark_ancestors_in_use(&mut self, path: &str) {
        for ancestor in ancestors(path) {
            let goal = self.goals.get_mut(ancestor);
            if let Some(run) = goal.and_then(|goal| goal.value.as_mut())
                && run.target.is_none()
            {
                run.later = run.later.max(LaterChanges::InUse);
            }
        }
    }

    fn finish(mut self, tree: &DataTree) -> UndoGoals {
        let mut staying = Vec::new();
        for goal in self.goals.values_mut() {
            goal.logged = LoggedZnode::read(tree, &goal.path).map(Box::new);
            let owners = &self.ephemeral_owners;
            goal.writer_has_ephemerals = goal.writer.is_some_and(|id| owners.contains(&id));
            let mut removals = ancestors(&goal.path).filter_map(|path| self.removals.get(path));
            goal.is_orphan = removals.any(|removals| removals.by_other_at > goal.changed_at);
            // These are not recreated, so a client's new znode of that name must not be raised.
            if goal.is_orphan || goal.is_to_be_deleted() {
                goal.counter = 0;
            }
            if let Some(run) = goal.value.as_mut().filter(|_| goal.is_orphan) {
                run.later = LaterChanges::Conflicting;
            }
            if goal.state_to_recreate().is_some() {
                staying.push(goal.path.clone());
            }
        }
        let mut removable = BTreeMap::new();
        for path in staying {
            self.mark_ancestors_in_use(&path);
            self.add_ancestors(&path, tree, &mut removable);
        }
        let mut notes: Vec<String> = removable.into_values().collect();
        if self.ephemeral_changes > 0 {
            let changes = format_count(self.ephemeral_changes, "change");
            notes.push(format!("skipped {changes} to ephemeral znodes"));
        }
        if self.reserved_changes > 0 {
            let changes = format_count(self.reserved_changes, "change");
            notes.push(format!("skipped {changes} in {ZOOKEEPER_PATH}"));
        }
        UndoGoals {
            goals: self.goals.into_values().collect(),
            notes,
            warnings: Vec::new(),
            log_end: tree.last_zxid(),
            landmarks: Landmark::list(tree, &self.selection.subtree),
        }
    }

    /// Adds the ancestors that are needed to recreate `path`. `removable` gets a note for each one
    /// that exists, but that the server may delete before the next run.
    fn add_ancestors(
        &mut self,
        path: &str,
        tree: &DataTree,
        removable: &mut BTreeMap<String, String>,
    ) {
        for ancestor in ancestors(path) {
            let stat = tree.get_node(ancestor).map(|node| node.stat_persisted());
            let removed = self.removals.get_mut(ancestor);
            if let Some(last) = removed.and_then(|removals| removals.last.take()) {
                let goal = self.goal_mut(ancestor);
                goal.counter = goal.counter.max(last.counter);
                goal.logged = LoggedZnode::read(tree, ancestor).map(Box::new);
                goal.as_ancestor = stat.is_none().then(|| Box::new(last));
            }
            let Some(stat) = stat else {
                continue;
            };
            let kind = decode_owner_kind(stat.ephemeral_owner);
            if !matches!(kind, OwnerKind::Container | OwnerKind::Ttl(_)) {
                return;
            }
            removable.entry(ancestor.to_owned()).or_insert_with(|| {
                format!(
                    "{} is a container or TTL znode, and is recreated if the server deletes it first",
                    escape_for_display(ancestor)
                )
            });
        }
    }
}

/// Returns the ancestors of `path` other than the root, nearest first.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| Some(parent_path(path)))
        .take_while(|path| *path != ROOT_PATH)
        .skip(1)
}

/// The effect of one transaction on one znode.
struct Change<'a> {
    before: Option<&'a LoggedZnode>,
    after: Option<&'a LoggedZnode>,
}

impl Change<'_> {
    fn differs_in<T: PartialEq>(&self, key: impl Fn(&LoggedZnode) -> T) -> bool {
        self.before.map(&key) != self.after.map(&key)
    }

    fn affects_value(&self) -> bool {
        self.differs_in(|znode| znode.mzxid)
    }

    fn affects_acl(&self) -> bool {
        self.differs_in(|znode| (znode.czxid, znode.aversion))
    }

    fn is_removal(&self) -> bool {
        self.before.is_some() && self.differs_in(|znode| znode.czxid)
    }

    /// Extends the goal's runs with a selected change, or replaces those that were interrupted.
    fn add_to_runs(&self, goal: &mut UndoGoal) {
        if self.affects_value() {
            goal.value.take_if(|run| run.later != LaterChanges::None);
            let run = goal.value.get_or_insert_with(|| Run {
                target: self.before.cloned(),
                later: LaterChanges::None,
            });
            // Clients may have seen the undone value, so the reverted one needs a higher version.
            if let (Some(target), Some(after)) = (&mut run.target, self.after) {
                let step = i32::from(after.data != target.data);
                target.version = target.version.max(after.version.saturating_add(step));
            }
        }
        if self.affects_acl() {
            goal.acl.take_if(|run| run.later != LaterChanges::None);
            if let Some(before) = self.before {
                goal.acl.get_or_insert_with(|| Run {
                    target: before.acl.clone(),
                    later: LaterChanges::None,
                });
            }
        }
        if let Some(before) = self.before.filter(|_| self.is_removal()) {
            goal.counter = goal.counter.max(before.counter);
        }
    }

    /// Records an unselected change in the goal's runs.
    fn interrupt_runs(&self, goal: &mut UndoGoal) {
        let verdict = |matches: bool| {
            if matches && !self.after.is_some_and(LoggedZnode::is_ephemeral) {
                LaterChanges::Matching
            } else {
                LaterChanges::Conflicting
            }
        };
        // A deletion would also discard a new ACL.
        if let Some(run) = &mut goal.value
            && (self.affects_value() || run.target.is_none())
        {
            let target = run.target.as_ref().map(|target| &target.data);
            let matches = target == self.after.map(|after| &after.data);
            run.later = run.later.max(verdict(matches));
        }
        if let Some(run) = goal.acl.as_mut().filter(|_| self.affects_acl()) {
            let matches = self.after.is_some_and(|after| after.acl == run.target);
            run.later = run.later.max(verdict(matches));
        }
        if self.is_removal() || self.after.is_some_and(LoggedZnode::is_ephemeral) {
            goal.counter = 0;
        }
    }
}
