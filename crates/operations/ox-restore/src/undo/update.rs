//! Builds the operations that bring one znode to its value, version and sequence counter.
//!
//! A client can raise a version only by writing, and a counter only by creating a child. Invariant:
//! every request leaves the real value, and fails if another client has written the znode.

use std::fmt;

use bytes::Bytes;
use ox_command::sequence_counter::build_counter_step;
use ox_command::text::escape_for_display;
use ox_proto::{Acl, DeleteRequest, MultiOp, SetDataRequest, path};
use ox_tree::OwnerKind;

use super::znodes::{LiveZnode, LoggedZnode};
use crate::plan::{DesiredZnode, ZnodeChange, build_create_request};

/// The bytes of an operation's header, and of its path length and its version or flags.
const OPERATION_BYTES: usize = 9 + 4 + 4;

/// A number that an update raises step by step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Increments {
    Version,
    Counter,
}

#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    current: i32,
    target: i32,
}

impl Progress {
    fn at(current: i32) -> Self {
        Self {
            current,
            target: current,
        }
    }

    fn remaining(self) -> usize {
        usize::try_from(i64::from(self.target) - i64::from(self.current)).unwrap_or(0)
    }

    fn advance(&mut self, steps: usize) {
        let steps = i32::try_from(steps).unwrap_or(i32::MAX);
        self.current = self.current.saturating_add(steps);
    }
}

#[derive(Clone, Debug)]
enum Action {
    Create {
        acl: Vec<Acl>,
    },
    Set {
        replaced: Option<Bytes>,
    },
    Delete,
    /// The znode has its value, so only increments remain.
    Raise,
}

/// The pending changes to one znode, apart from its ACL.
#[derive(Clone, Debug)]
pub(crate) struct ZnodeUpdate {
    path: String,
    action: Action,
    data: Option<Bytes>,
    kind: OwnerKind,
    /// For `Set`, the current version is the one that the reverting write produces.
    version: Progress,
    counter: Progress,
    /// The part of the counter that the recreated children supply.
    left_to_children: i32,
}

/// The part of an update that one transaction applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UpdateRequest {
    versions: usize,
    counter_steps: usize,
    /// The size of the operations.
    pub bytes: usize,
    /// The part of `bytes` that only raises numbers.
    pub increment_bytes: usize,
    /// Whether the update is complete afterwards.
    pub is_last: bool,
}

impl ZnodeUpdate {
    pub(super) fn create(path: &str, target: &LoggedZnode, acl: Vec<Acl>, counter: i32) -> Self {
        let from_zero = |target| Progress { current: 0, target };
        Self {
            path: path.to_owned(),
            action: Action::Create { acl },
            data: target.data.clone(),
            kind: target.kind,
            version: from_zero(target.version),
            counter: from_zero(counter),
            left_to_children: 0,
        }
    }

    pub(super) fn delete(path: &str, version: i32) -> Self {
        Self {
            path: path.to_owned(),
            action: Action::Delete,
            data: None,
            kind: OwnerKind::Persistent,
            version: Progress::at(version),
            counter: Progress::default(),
            left_to_children: 0,
        }
    }

    pub(super) fn unchanged(path: &str, live: &LiveZnode, counter: i32) -> Self {
        Self {
            action: Action::Raise,
            data: live.data.clone(),
            counter: Progress::at(counter),
            ..Self::delete(path, live.stat.version)
        }
    }

    pub(super) fn revert(&mut self, target: &LoggedZnode) {
        let replaced = std::mem::replace(&mut self.data, target.data.clone());
        self.action = Action::Set { replaced };
        self.version = Progress::at(self.version.current.wrapping_add(1));
        self.raise_version(target.version);
    }

    pub(super) fn raise_version(&mut self, target: i32) {
        // A version that has wrapped around is beyond any target.
        if self.version.current >= 0 {
            self.version.target = target;
        }
    }

    pub(super) fn raise_counter(&mut self, target: i32, kind: Option<OwnerKind>) {
        self.counter.target = target;
        self.kind = kind.unwrap_or(self.kind);
    }

    pub(super) fn is_container(&self) -> bool {
        self.kind == OwnerKind::Container
    }

    /// Lets the children that will be recreated supply a counter that is too high for one request.
    pub(super) fn account_for_children(&mut self, recreated: i32, max_bytes: usize) {
        let only_counter = Self {
            version: Progress::at(self.version.current),
            ..self.clone()
        };
        if self.counter.remaining() > 0 && !only_counter.next_request(max_bytes).is_last {
            self.left_to_children = recreated.min(self.counter.target - self.counter.current);
            self.counter.target -= self.left_to_children;
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn is_creation(&self) -> bool {
        matches!(self.action, Action::Create { .. })
    }

    /// Returns whether the znode is created with an ACL that limits what anonymous clients can write.
    pub(crate) fn creates_protected_znode(&self) -> bool {
        let Action::Create { acl } = &self.action else {
            return false;
        };
        let needed = Acl::WRITE | Acl::CREATE | Acl::DELETE;
        let is_open =
            |entry: &Acl| entry.id == Acl::world(needed).id && entry.perms & needed == needed;
        !acl.iter().any(is_open)
    }

    pub(super) fn is_overwrite(&self) -> bool {
        matches!(self.action, Action::Set { .. })
    }

    pub(crate) fn is_deletion(&self) -> bool {
        matches!(self.action, Action::Delete)
    }

    /// Returns whether nothing remains to be sent.
    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.action, Action::Raise)
            && self.version.remaining() + self.counter.remaining() == 0
    }

    /// Returns whether clients can see a lower version or counter before the undo has finished.
    pub(crate) fn is_oversized(&self, max_bytes: usize) -> bool {
        self.left_to_children > 0 || !self.next_request(max_bytes).is_last
    }

    /// Returns what raising the number costs. A version also costs the value, because a client with
    /// a persistent watch reads the znode once for each write.
    pub(crate) fn cost(&self, number: Increments) -> usize {
        match number {
            Increments::Version => {
                let step = self.version_step_bytes() + self.data_len();
                self.version.remaining().saturating_mul(step)
            }
            Increments::Counter if self.counter.remaining() == 0 => 0,
            Increments::Counter => {
                let step = self.counter_step_bytes();
                self.counter.remaining().saturating_mul(step)
            }
        }
    }

    /// Gives up raising the number. Returns what was given up, such as `version of /a from 0 to 7`.
    pub(crate) fn skip(&mut self, number: Increments) -> Option<String> {
        let (name, progress) = match number {
            Increments::Version => ("version", &mut self.version),
            Increments::Counter => ("sequence counter", &mut self.counter),
        };
        let skipped = std::mem::replace(progress, Progress::at(progress.current));
        (skipped.remaining() > 0).then(|| {
            let path = escape_for_display(&self.path);
            let Progress { current, target } = skipped;
            format!("{name} of {path} from {current} to {target}")
        })
    }

    fn data_len(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }

    fn version_step_bytes(&self) -> usize {
        OPERATION_BYTES + self.path.len() + 4
    }

    fn counter_step_bytes(&self) -> usize {
        build_counter_step(&self.path).1
    }

    /// Returns as much of the update as fits in `max_bytes`, but at least one step.
    pub(crate) fn next_request(&self, max_bytes: usize) -> UpdateRequest {
        let (versions, counter_steps) = (self.version.remaining(), self.counter.remaining());
        let version_step = self.version_step_bytes();
        let counter_step = if counter_steps > 0 {
            self.counter_step_bytes()
        } else {
            1
        };
        let base = match &self.action {
            Action::Create { acl } => {
                let entry = |entry: &Acl| 12 + entry.id.scheme.len() + entry.id.id.len();
                let ttl = 8 * usize::from(matches!(self.kind, OwnerKind::Ttl(_)));
                version_step + self.data_len() + 4 + acl.iter().map(entry).sum::<usize>() + ttl
            }
            Action::Set { .. } => version_step + self.data_len(),
            Action::Delete => OPERATION_BYTES + self.path.len(),
            Action::Raise if versions > 0 => self.data_len(),
            Action::Raise => 0,
        };
        let mut room = max_bytes.saturating_sub(base);
        let mut take = |wanted: usize, step: usize| {
            let taken = wanted.min(room / step);
            room -= taken * step;
            taken
        };
        // The cheaper number goes first, so that it can be complete even if the other is not.
        let mut steps = if self.version.remaining().saturating_mul(version_step)
            <= counter_steps.saturating_mul(counter_step)
        {
            (
                take(versions, version_step),
                take(counter_steps, counter_step),
            )
        } else {
            let counter_steps = take(counter_steps, counter_step);
            (take(versions, version_step), counter_steps)
        };
        if matches!(self.action, Action::Raise) && steps == (0, 0) {
            steps = (versions.min(1), counter_steps.min(1 - versions.min(1)));
        }
        let increment_bytes = steps.0 * version_step + steps.1 * counter_step;
        UpdateRequest {
            versions: steps.0,
            counter_steps: steps.1,
            bytes: base + increment_bytes,
            increment_bytes,
            is_last: steps == (versions, counter_steps),
        }
    }

    /// Returns the number of operations that write the znode itself in `request`.
    fn write_count(&self, request: &UpdateRequest) -> usize {
        request.versions + usize::from(!matches!(self.action, Action::Raise))
    }

    /// Appends the operations of `request`.
    pub(crate) fn push_operations(&self, request: &UpdateRequest, operations: &mut Vec<MultiOp>) {
        let path = || self.path.clone();
        let writes = self.write_count(request);
        for index in 0..writes {
            // The value is sent once. No client can see the empty ones before it.
            let data = if index + 1 == writes {
                self.data.clone()
            } else {
                Some(Bytes::new())
            };
            let set = |data, version| {
                let path = path();
                MultiOp::SetData(SetDataRequest {
                    path,
                    data,
                    version,
                })
            };
            let version = self.version.current;
            operations.push(match &self.action {
                _ if index > 0 => set(data, -1),
                Action::Create { acl } => MultiOp::Create(self.build_create(data, acl)),
                Action::Set { .. } => set(data, version.wrapping_sub(1)),
                Action::Raise => set(data, version),
                Action::Delete => {
                    let path = path();
                    MultiOp::Delete(DeleteRequest { path, version })
                }
            });
        }
        if request.counter_steps > 0 {
            let (step, _) = build_counter_step(&self.path);
            operations.extend(step.iter().cycle().take(2 * request.counter_steps).cloned());
        }
    }

    fn build_create(&self, data: Option<Bytes>, acl: &[Acl]) -> ox_proto::Create {
        build_create_request(DesiredZnode {
            data,
            acl: acl.to_vec(),
            kind: self.kind,
            ..DesiredZnode::empty(self.path.clone())
        })
    }

    /// Returns the number that the operation at `index` of `request` raises, or `None` if it is the
    /// change itself.
    pub(crate) fn number_raised_by(
        &self,
        request: &UpdateRequest,
        index: usize,
    ) -> Option<Increments> {
        if index >= self.write_count(request) {
            Some(Increments::Counter)
        } else if index > 0 || matches!(self.action, Action::Raise) {
            Some(Increments::Version)
        } else {
            None
        }
    }

    /// Records that `request` has been applied.
    pub(crate) fn on_applied(&mut self, request: &UpdateRequest) {
        self.action = Action::Raise;
        self.version.advance(request.versions);
        self.counter.advance(request.counter_steps);
    }

    /// Returns the raising of the counter, if that is still possible after the change has failed.
    pub(crate) fn keep_only_counter(self) -> Option<Self> {
        matches!(self.action, Action::Set { .. }).then(|| Self {
            action: Action::Raise,
            version: Progress::at(self.version.current),
            ..self
        })
    }

    /// Lowers the targets to those of `planned`, which the preview and the budget have covered.
    pub(crate) fn limited_to(mut self, planned: &Self) -> Self {
        self.version.target = self.version.target.min(planned.version.target);
        self.counter.target = self.counter.target.min(planned.counter.target);
        self
    }

    pub(crate) fn parent_path(&self) -> &str {
        path::parent_path(&self.path)
    }
}

impl fmt::Display for ZnodeUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, data) = (self.path.clone(), self.data.clone());
        let version = self.version.current;
        match &self.action {
            Action::Create { acl } => ZnodeChange::Create(self.build_create(data, acl)).fmt(f)?,
            Action::Set { replaced } => {
                let request = SetDataRequest {
                    path,
                    data,
                    version,
                };
                let now = replaced.clone();
                ZnodeChange::SetData { request, now }.fmt(f)?;
            }
            Action::Delete => ZnodeChange::Delete(DeleteRequest { path, version }).fmt(f)?,
            Action::Raise => write!(f, "raise  {}", escape_for_display(&path))?,
        }
        let mut separator = if matches!(self.action, Action::Raise) {
            " to"
        } else {
            ","
        };
        if self.version.remaining() > 0 {
            write!(f, "{separator} version {}", self.version.target)?;
            separator = ",";
        }
        if self.counter.remaining() > 0 || self.left_to_children > 0 {
            let counter = self.counter.target + self.left_to_children;
            write!(f, "{separator} sequence counter {counter}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_BYTES: usize = 1000;

    fn recreate(data_len: usize, version: i32, counter: i32) -> ZnodeUpdate {
        let target = LoggedZnode {
            data: Some(vec![b'x'; data_len].into()),
            acl: vec![Acl::world(Acl::ALL)],
            kind: OwnerKind::Ttl(5),
            version,
            counter,
            czxid: 1,
            mzxid: 1,
            aversion: 0,
        };
        ZnodeUpdate::create("/a", &target, target.acl.clone(), counter)
    }

    #[test]
    fn every_request_fits_and_ends_with_the_real_value() {
        for (data_len, version, counter) in [(5, 0, 0), (5, 7, 3), (600, 90, 2), (920, 9, 40)] {
            let mut update = recreate(data_len, version, counter);
            let (mut writes, mut children) = (0, 0);
            while !update.is_complete() {
                let request = update.next_request(MAX_BYTES);
                let mut operations = Vec::new();
                update.push_operations(&request, &mut operations);
                let mut encoded = Vec::new();
                MultiOp::encode_all(&operations, &mut encoded);
                assert!(encoded.len() - 9 <= request.bytes && request.bytes <= MAX_BYTES);
                let values = operations.iter().filter_map(|operation| match operation {
                    MultiOp::Create(create) if create.path == "/a" => Some(&create.data),
                    MultiOp::SetData(set) => Some(&set.data),
                    _ => None,
                });
                let values: Vec<_> = values.collect();
                assert!(values.last().is_none_or(|last| **last == update.data));
                writes += values.len();
                children += (operations.len() - values.len()) / 2;
                update.on_applied(&request);
                assert_eq!(update.is_complete(), request.is_last);
            }
            assert_eq!(i32::try_from(writes), Ok(version + 1));
            assert_eq!(i32::try_from(children), Ok(counter));
        }
    }

    #[test]
    fn children_supply_only_an_oversized_counter() {
        for (counter, steps) in [(5, 5), (30, 26)] {
            let mut update = recreate(0, 0, counter);
            update.account_for_children(4, MAX_BYTES);
            assert_eq!(update.counter.remaining(), steps);
            assert_eq!(update.is_oversized(MAX_BYTES), counter == 30);
            assert!(update.to_string().ends_with(&format!("counter {counter}")));
        }
    }
}
