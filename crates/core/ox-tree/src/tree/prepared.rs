//! Carries the results of preparing a transaction over to applying it, so that a leader looks up
//! and hashes each znode once.
//!
//! Invariant: a handle never resolves to another znode than the one that it was taken from.

use std::num::NonZeroU32;

use ox_proto::path;

use super::{DataTree, NodeRef};
use crate::prefetch::prefetch;
use crate::slab::ROOT_ID;

/// The hash under which one tree indexes a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathHash(pub u32);

/// Identifies a znode in one tree without borrowing it. IDs are reused, but not with the same czxid.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
pub struct NodeHandle {
    /// The ID plus one, which keeps an `Option` at 12 bytes.
    number: NonZeroU32,
    czxid: i64,
}

/// What is already known about one create, delete, setData, setACL or reconfig operation.
#[derive(Clone, Copy, Debug)]
pub struct PreparedChange {
    /// The znode to change, or the parent of the znode to create, if it was already in the tree.
    pub handle: Option<NodeHandle>,
    /// The hash of the operation's path.
    pub hash: PathHash,
    /// The znode's digest after the operation.
    pub digest: u32,
}

impl NodeHandle {
    fn id(self) -> u32 {
        { self.number }.get() - 1
    }
}

impl NodeRef<'_> {
    #[inline]
    pub fn handle(&self) -> NodeHandle {
        NodeHandle {
            number: NonZeroU32::MIN.saturating_add(self.id),
            czxid: self.znode.czxid,
        }
    }
}

impl DataTree {
    #[inline]
    pub fn path_hash(&self, path: &str) -> PathHash {
        PathHash(self.hash_path(path))
    }

    /// Like [`Self::get_node`], with the result of [`Self::path_hash`].
    #[inline]
    pub fn get_node_with_hash(&self, path: &str, hash: PathHash) -> Option<NodeRef<'_>> {
        let id = match path {
            "" | path::ROOT_PATH => ROOT_ID,
            _ => self.resolve_path_with_hash(path, hash.0)?,
        };
        Some(self.node_by_id(id))
    }

    /// Like [`Self::prefetch_paths`], for znodes that have been looked up before.
    pub fn prefetch_handles(&self, handles: impl Iterator<Item = NodeHandle> + Clone) {
        (handles.clone()).for_each(|handle| prefetch(&raw const self.nodes[handle.id()]));
        handles.for_each(|handle| self.nodes[handle.id()].blob.prefetch());
    }

    /// Returns the ID of the znode at `path`. If `prepared` has a handle, it was taken from `path`.
    #[inline]
    pub(crate) fn resolve_prepared(
        &self,
        path: &str,
        prepared: Option<&PreparedChange>,
    ) -> Option<u32> {
        if let Some(handle) = prepared.and_then(|it| it.handle)
            && let id = handle.id()
            && let node = &self.nodes[id]
            && { node.czxid } == { handle.czxid }
            && !node.blob.is_vacant()
        {
            debug_assert_eq!(self.resolve_path(path), Some(id), "the handle of {path}");
            return Some(id);
        }
        self.resolve_path(path)
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::StatPersisted;

    use super::*;
    use crate::TreeOptions;
    use crate::acl_table::OPEN_ACL_NUMBER;
    use crate::tree::NewNode;

    fn insert(tree: &mut DataTree, path: &str, czxid: i64) -> u32 {
        let node = NewNode {
            stat: StatPersisted {
                czxid,
                ..StatPersisted::default()
            },
            acl: OPEN_ACL_NUMBER,
            data: None,
            digest: None,
        };
        tree.insert(ROOT_ID, path, node)
    }

    #[test]
    fn handle_of_a_deleted_znode_is_ignored() {
        let mut tree = DataTree::new(1, TreeOptions::default());
        let id = insert(&mut tree, "/a", 0);
        let prepared = PreparedChange {
            handle: Some(tree.node_by_id(id).handle()),
            hash: tree.path_hash("/a"),
            digest: 0,
        };
        assert_eq!(tree.resolve_prepared("/a", Some(&prepared)), Some(id));
        tree.remove(id, "/a");
        assert_eq!(tree.resolve_prepared("/a", Some(&prepared)), None);
        assert_eq!(insert(&mut tree, "/b", 1), id);
        assert_eq!(tree.resolve_prepared("/a", Some(&prepared)), None);
    }
}
