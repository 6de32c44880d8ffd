//! Plans the changes that bring a subtree of a running ensemble to a desired state, taken from a
//! backup or an export.
//!
//! Both sides are streamed in the order defined by [`compare_paths_depth_first`], so neither is held in memory.
//! Ephemeral znodes belong to their sessions: none is created or deleted. Invariant: each change
//! carries the expected version, so it fails if the znode was modified concurrently.

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;
use ox_command::text::{escape_for_display, format_changed_data, format_count, format_znode_data};
use ox_proto::{Acl, Create, DeleteRequest, Id, MultiOp, OpCode, SetDataRequest, path};
use ox_toolkit::acl::format_acl_entries;
use ox_toolkit::describe::format_acl_suffix;
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::decode_owner_kind;
use ox_tree::{DataTree, OwnerKind};

use sequence::SequenceCounterTracker;

pub use desired::DesiredZnode;
pub(crate) use desired::build_create_request;
pub(crate) use sequence::SequenceCounterUpdate;

/// The current state of a znode in the running ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CurrentZnode {
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Vec<Acl>,
    pub version: i32,
    pub aversion: i32,
    /// The sequence number that the next sequential child would get.
    pub sequence: i32,
    pub is_ephemeral: bool,
}

/// A change to one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ZnodeChange {
    Create(Create),
    SetData {
        request: SetDataRequest,
        /// The current data, which is being replaced.
        now: Option<Bytes>,
    },
    Delete(DeleteRequest),
}

/// An ACL to set, provided that the znode's ACL version is still `aversion`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AclUpdate {
    pub path: String,
    pub acl: Vec<Acl>,
    pub aversion: i32,
}

/// Compares paths in depth-first order, with siblings sorted by name.
pub(crate) fn compare_paths_depth_first(a: &str, b: &str) -> Ordering {
    a.split('/').cmp(b.split('/'))
}

/// Iterates over the znodes to restore: first the ancestors of `subtree_root` other than `/`, then
/// the subtree itself. `/zookeeper` is skipped.
pub fn iter_desired_znodes<'a>(
    tree: &'a DataTree,
    subtree_root: &'a str,
) -> impl Iterator<Item = DesiredZnode> + 'a {
    let mut paths = vec![subtree_root.to_owned()];
    let mut above = path::parent_path(subtree_root);
    while above != path::ROOT_PATH {
        paths.push(above.to_owned());
        above = path::parent_path(above);
    }
    std::iter::from_fn(move || {
        loop {
            let path = paths.pop()?;
            let Some(node) = tree
                .get_node(&path)
                .filter(|_| path != path::ZOOKEEPER_PATH)
            else {
                continue;
            };
            if is_within_subtree(&path, subtree_root) {
                let mut names: Vec<&str> = node.child_names().collect();
                names.sort_unstable_by(|a, b| b.cmp(a));
                paths.extend(names.into_iter().map(|name| path::join_child(&path, name)));
            }
            let kind = match decode_owner_kind(node.stat_persisted().ephemeral_owner) {
                // A TTL from ZooKeeper 3.5.3 looks like a session ID.
                OwnerKind::Ephemeral(_) if node.child_names().next().is_some() => {
                    OwnerKind::Persistent
                }
                kind => kind,
            };
            return Some(DesiredZnode {
                path,
                data: node.data().map(Bytes::copy_from_slice),
                acl: node.acl().to_vec(),
                kind,
                sequence: node.stat_persisted().cversion,
                version: node.stat_persisted().version,
            });
        }
    })
}

/// Computes the changes that restore a subtree, by comparing the desired znodes with the current
/// ones. It also collects the changes that must be applied last, such as deletions and ACL updates.
#[derive(Debug)]
pub(crate) struct RestorePlan {
    /// The root of the subtree. Missing ancestors are created; existing ones are left unchanged.
    top: String,
    /// Whether existing znodes keep their data and ACLs, and none is deleted.
    only_missing: bool,
    /// The number of existing znodes that differ, and are kept because of `only_missing`.
    kept: u64,
    /// The number of znodes that get a lower version than they had, and a description of the first.
    lowered_versions: Option<(u64, String)>,
    /// Existing znodes that are not in the desired state, including ephemeral znodes, in
    /// depth-first order.
    others: Vec<CurrentZnode>,
    /// The path of an existing ephemeral znode that prevents its desired children from being
    /// created.
    blocking_ephemeral: Option<String>,
    /// The number of ephemeral znodes in the desired state. Ephemeral znodes are not restored.
    ephemerals: u64,
    sequences: SequenceCounterTracker,
    /// The sequence counters to advance after the other changes have been applied. Populated by
    /// [`Self::plan_deletions`].
    pub advances: Vec<SequenceCounterUpdate>,
    /// The recorded sequence counters that are too far ahead to be reached.
    pub unreachable_counters: Vec<SequenceCounterUpdate>,
    /// The ACL changes to apply. Each is sent as a separate request after the other changes,
    /// because a multi cannot contain `setACL`.
    pub acls: Vec<AclUpdate>,
    /// Messages for the user about differences that the restore cannot resolve.
    pub notes: Vec<String>,
    /// A note that is added if the root of the subtree, or a child of `/`, is created.
    pub note_for_new_subtree: Option<String>,
}

impl RestorePlan {
    /// Creates an empty plan for restoring the subtree whose root is `top`.
    pub(crate) fn new(top: &str) -> Self {
        Self {
            top: top.to_owned(),
            only_missing: false,
            kept: 0,
            lowered_versions: None,
            others: Vec::new(),
            blocking_ephemeral: None,
            ephemerals: 0,
            sequences: SequenceCounterTracker::default(),
            advances: Vec::new(),
            unreachable_counters: Vec::new(),
            acls: Vec::new(),
            notes: Vec::new(),
            note_for_new_subtree: None,
        }
    }

    /// Creates an empty plan that only creates missing znodes and raises sequence counters.
    pub(crate) fn for_missing_znodes(top: &str) -> Self {
        Self {
            only_missing: true,
            ..Self::new(top)
        }
    }

    /// Returns the root of the subtree.
    pub(crate) fn subtree_root(&self) -> &str {
        &self.top
    }

    /// Compares the next desired znode with the next current znode and returns the required change,
    /// if any.
    ///
    /// Takes the znode whose path sorts first, or both if the paths are equal. Before the next
    /// call, the caller must replace each taken znode with the next one from the same input. `None`
    /// means that the input is exhausted.
    pub(crate) fn next_change(
        &mut self,
        desired: &mut Option<DesiredZnode>,
        current: &mut Option<CurrentZnode>,
    ) -> Option<ZnodeChange> {
        let order = match (&desired, &current) {
            (Some(desired), Some(current)) => {
                compare_paths_depth_first(&desired.path, &current.path)
            }
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let now = current.take_if(|_| order.is_ge());
        match (desired.take_if(|_| order.is_le()), now) {
            (Some(desired), now) => self.diff_znode(desired, now),
            (None, now) => {
                self.others.extend(now.filter(|_| !self.only_missing));
                None
            }
        }
    }

    fn diff_znode(
        &mut self,
        desired: DesiredZnode,
        current: Option<CurrentZnode>,
    ) -> Option<ZnodeChange> {
        if matches!(desired.kind, OwnerKind::Ephemeral(_)) {
            self.ephemerals += 1;
            self.others
                .extend(current.filter(|current| current.is_ephemeral));
            return None;
        }
        let blocking_ephemeral = self.blocking_ephemeral.as_deref();
        if blocking_ephemeral.is_some_and(|path| is_within_subtree(&desired.path, path)) {
            return None;
        }
        let counter = current.as_ref().map(|current| current.sequence);
        let recorded = if is_within_subtree(&desired.path, &self.top) {
            desired.sequence
        } else {
            0
        };
        self.sequences.visit_znode(&desired.path, counter, recorded);
        if desired.kind == OwnerKind::Container {
            self.sequences.mark_as_container();
        }
        let Some(current) = current else {
            self.check_version(&desired, 0);
            if desired.path == self.top || path::parent_path(&desired.path) == path::ROOT_PATH {
                self.notes.extend(self.note_for_new_subtree.take());
            }
            return Some(ZnodeChange::Create(build_create_request(desired)));
        };
        if current.is_ephemeral {
            let note = format!(
                "{} is now an ephemeral znode and remains ephemeral",
                escape_for_display(&current.path)
            );
            self.notes.push(note);
            self.blocking_ephemeral = Some(current.path.clone());
            self.others.push(current);
            return None;
        }
        if !is_within_subtree(&desired.path, &self.top) {
            return None;
        }
        if self.only_missing {
            if current.data != desired.data || current.acl != desired.acl {
                self.kept += 1;
                let path = escape_for_display(&desired.path);
                self.notes
                    .push(format!("{path} is kept, although its data or ACL differs"));
            }
            self.check_version(&desired, current.version);
            return None;
        }
        let writes = i32::from(current.data != desired.data);
        self.check_version(&desired, current.version.saturating_add(writes));
        if current.acl != desired.acl {
            self.acls.push(AclUpdate {
                path: desired.path.clone(),
                acl: desired.acl,
                aversion: current.aversion,
            });
        }
        (current.data != desired.data).then(|| ZnodeChange::SetData {
            request: SetDataRequest {
                path: desired.path,
                data: desired.data,
                version: current.version,
            },
            now: current.data,
        })
    }

    /// Records that the znode will have `version` after the restore.
    fn check_version(&mut self, desired: &DesiredZnode, version: i32) {
        if (0..desired.version).contains(&version) {
            let (count, _) = self.lowered_versions.get_or_insert_with(|| {
                let path = escape_for_display(&desired.path);
                (0, format!("{path} from {} to {version}", desired.version))
            });
            *count += 1;
        }
    }

    /// Returns the znode deletions, ordered so that children precede their parents. Deletions are
    /// applied after all other changes. Also appends the remaining messages for the user to
    /// [`Self::notes`].
    pub(crate) fn plan_deletions(&mut self) -> Vec<ZnodeChange> {
        let mut changes = Vec::new();
        let mut kept: Option<String> = None;
        for CurrentZnode {
            path,
            version,
            is_ephemeral,
            ..
        } in std::mem::take(&mut self.others).into_iter().rev()
        {
            if is_ephemeral {
                kept = Some(path);
            } else if kept
                .as_ref()
                .is_some_and(|kept| is_within_subtree(kept, &path))
            {
                let path = escape_for_display(&path);
                self.notes.push(format!(
                    "{path} is kept because an active session has an ephemeral znode below it"
                ));
            } else {
                changes.push(ZnodeChange::Delete(DeleteRequest { path, version }));
            }
        }
        self.advances = std::mem::take(&mut self.sequences)
            .into_counter_advances(&mut self.notes, &mut self.unreachable_counters);
        if self.kept > 0 {
            self.notes.push(format!(
                "kept {} whose data or ACL has changed since the restore point",
                format_count(self.kept, "znode")
            ));
        }
        if let Some((count, first)) = self.lowered_versions.take() {
            self.notes.push(format!(
                "the version goes back for {}, such as {first}. Stop the applications that use \
                 them first, or use --undo, which restores versions",
                format_count(count, "znode")
            ));
        }
        if self.ephemerals > 0 {
            self.notes.push(format!(
                "skipped {}, which only the owning session can create",
                format_count(self.ephemerals, "ephemeral znode")
            ));
        }
        changes
    }
}

/// Returns the encoded size of a multi that has only this operation, without copying its data.
pub(crate) fn operation_bytes(operation: &MultiOp) -> usize {
    let mut operation = operation.clone();
    let data = match &mut operation {
        MultiOp::Create(request) => request.data.take(),
        MultiOp::SetData(request) => request.data.take(),
        _ => None,
    };
    let mut rest = Vec::new();
    MultiOp::encode_all(&[operation], &mut rest);
    rest.len() + data.map_or(0, |data| data.len())
}

/// Groups changes into multi requests.
#[derive(Debug)]
pub(crate) struct ChangeBatch {
    /// The maximum size of a multi request, in bytes. A change that exceeds it is sent in a request
    /// of its own.
    limit: usize,
    length: usize,
    changes: Vec<ZnodeChange>,
}

impl ChangeBatch {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit,
            length: 0,
            changes: Vec::new(),
        }
    }

    /// Adds a change to the batch. If the batch would exceed its size limit, starts a new batch and
    /// returns the previous changes, which must be applied first.
    pub(crate) fn add_change(&mut self, change: ZnodeChange) -> Option<Vec<ZnodeChange>> {
        let bytes = operation_bytes(&change.to_multi_op());
        let is_full = self.length + bytes > self.limit && !self.changes.is_empty();
        let full = is_full.then(|| self.take_changes());
        self.length += bytes;
        self.changes.push(change);
        full
    }

    /// Removes and returns all changes.
    pub(crate) fn take_changes(&mut self) -> Vec<ZnodeChange> {
        self.length = 0;
        std::mem::take(&mut self.changes)
    }
}

impl ZnodeChange {
    /// Converts the change to a multi operation.
    pub(crate) fn to_multi_op(&self) -> MultiOp {
        match self {
            Self::Create(request) => MultiOp::Create(request.clone()),
            Self::SetData { request, .. } => MultiOp::SetData(request.clone()),
            Self::Delete(request) => MultiOp::Delete(request.clone()),
        }
    }
}

impl fmt::Display for ZnodeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(create) => {
                write!(
                    f,
                    "create {} {}",
                    escape_for_display(&create.path),
                    format_znode_data(create.data.as_deref())
                )?;
                match create.op {
                    OpCode::CreateContainer => f.write_str(", container")?,
                    OpCode::CreateTtl => write!(f, ", TTL {} ms", create.ttl)?,
                    _ => {}
                }
                let entries = create.acl.iter().flatten().cloned();
                let entries = entries.map(|entry| Acl {
                    perms: entry.perms,
                    id: Id {
                        scheme: entry.scheme.unwrap_or_default(),
                        id: entry.id.unwrap_or_default(),
                    },
                });
                let acl: Vec<Acl> = entries.collect();
                write!(f, "{}", format_acl_suffix(&acl))
            }
            Self::SetData { request, now } => write!(
                f,
                "set    {} {}, currently {}",
                escape_for_display(&request.path),
                format_changed_data(request.data.as_deref(), now.as_deref()),
                format_changed_data(now.as_deref(), request.data.as_deref())
            ),
            Self::Delete(request) => write!(f, "delete {}", escape_for_display(&request.path)),
        }
    }
}

impl fmt::Display for AclUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "setAcl {} {}",
            escape_for_display(&self.path),
            format_acl_entries(&self.acl)
        )
    }
}

mod desired;
mod sequence;
#[cfg(test)]
mod tests;
