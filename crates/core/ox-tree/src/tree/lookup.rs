//! Resolves paths, and looks up znodes by their ID.
//!
//! Invariant: a lookup compares the name and the parent's path, and never walks up the tree.

use std::sync::Arc;

use ox_proto::{Acl, StatPersisted, path};

use super::DataTree;
use crate::slab::{NO_ID, ROOT_ID};
use crate::znode::{Directory, Znode};

impl DataTree {
    pub(crate) fn resolve_path(&self, path: &str) -> Option<u32> {
        if path.is_empty() || path == path::ROOT_PATH {
            return Some(ROOT_ID);
        }
        self.resolve_path_with_hash(path, self.hash_path(path))
    }

    /// Like [`resolve_path`](Self::resolve_path), for a non-root path with a precomputed hash.
    pub(crate) fn resolve_path_with_hash(&self, path: &str, hash: u32) -> Option<u32> {
        self.index
            .find_node_id(hash, |id| self.has_path(id, path.as_bytes()))
    }

    #[inline]
    pub(crate) fn hash_path(&self, path: &str) -> u32 {
        self.index.hash_path(path.as_bytes())
    }

    /// Returns whether the znode has a `Directory` entry (the record that holds a parent znode's
    /// path and children) with the path `path`. The root's path is the empty string.
    pub(crate) fn is_parent_with_path(&self, id: u32, path: &str) -> bool {
        self.directory_by_id(id)
            .is_some_and(|directory| *directory.path == *path)
    }

    /// Returns whether `path` is the path of this non-root znode.
    #[inline]
    fn has_path(&self, id: u32, path: &[u8]) -> bool {
        let node = &self.nodes[id];
        let linked = self.directories[node.link.target()].path.as_bytes();
        if node.link.own().is_some() {
            return is_equal(linked, path);
        }
        matches!(path.split_at_checked(linked.len()), Some((parent, [b'/', name @ ..]))
            if is_equal(parent, linked) && is_equal(name, node.blob.name()))
    }

    pub(crate) fn name(&self, id: u32) -> &str {
        std::str::from_utf8(self.nodes[id].blob.name()).expect("names are parts of strings")
    }

    /// Returns the znode's path, which is `/` for the root.
    pub(crate) fn node_path(&self, id: u32) -> String {
        match id {
            ROOT_ID => path::ROOT_PATH.to_owned(),
            _ => [self.parent_path(id), "/", self.name(id)].concat(),
        }
    }

    /// Returns the parent path of a non-root znode. It is empty if the parent is the root.
    #[inline]
    pub(crate) fn parent_path(&self, id: u32) -> &str {
        &self.directories[self.parent_directory_id(id)].path
    }

    /// Returns the ID of the `Directory` entry that lists this znode, or [`NO_ID`] for the root.
    #[inline]
    pub(crate) fn parent_directory_id(&self, id: u32) -> u32 {
        let link = self.nodes[id].link;
        link.own()
            .map_or(link.target(), |own| self.directories[own].parent)
    }

    /// Returns the `Directory` entry that holds the path and children of this znode's parent.
    /// Returns `None` for the root.
    #[inline]
    pub(crate) fn parent_directory(&self, id: u32) -> Option<&Directory> {
        let parent = self.parent_directory_id(id);
        (parent != NO_ID).then(|| &self.directories[parent])
    }

    #[inline]
    pub(crate) fn directory_by_id(&self, id: u32) -> Option<&Directory> {
        self.directory_for_znode(&self.nodes[id])
    }

    #[inline]
    pub(crate) fn directory_for_znode(&self, node: &Znode) -> Option<&Directory> {
        node.link.own().map(|own| &self.directories[own])
    }

    #[inline]
    pub(crate) fn child_ids(&self, id: u32) -> &[u32] {
        self.directory_by_id(id)
            .map_or(&[], |directory| &directory.children)
    }

    pub(crate) fn descendant_count_by_id(&self, id: u32) -> u32 {
        self.directory_by_id(id)
            .map_or(0, |directory| directory.descendants)
    }

    #[inline]
    pub(crate) fn is_ttl_node(&self, id: u32) -> bool {
        self.nodes[id].acl.is_owned() && self.owned.is_ttl_node(id)
    }

    /// Returns the number of znodes with a nonzero `ephemeralOwner`.
    pub(crate) fn owned_node_count(&self) -> usize {
        self.owned.len()
    }

    #[inline]
    pub(crate) fn data_len(&self, id: u32) -> usize {
        self.nodes[id].blob.data_len()
    }

    #[inline]
    pub(crate) fn node_acl(&self, id: u32) -> &Arc<[Acl]> {
        self.acls.get_acl(self.nodes[id].acl.acl_number())
    }

    /// Returns the `aversion` of a znode for which it is not 0.
    #[cold]
    pub(super) fn stored_aversion(&self, id: u32) -> i32 {
        self.aversions.get(&id).copied().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn pzxid(&self, id: u32) -> i64 {
        self.directory_by_id(id)
            .map_or(self.nodes[id].czxid, |directory| directory.pzxid)
    }

    #[inline]
    pub(crate) fn cversion(&self, id: u32) -> i32 {
        self.directory_by_id(id)
            .map_or(0, |directory| directory.cversion)
    }

    #[inline]
    pub(crate) fn stat_persisted(&self, id: u32) -> StatPersisted {
        self.node_by_id(id).stat_persisted()
    }

    /// Returns an upper bound on the czxid of all znodes.
    pub(crate) fn newest_czxid(&self) -> i64 {
        self.newest_czxid
    }

    /// Iterates over the znode IDs in the subtree rooted at `root_id`, visiting parents before their
    /// children.
    pub(crate) fn walk_subtree(&self, root_id: u32) -> impl Iterator<Item = u32> {
        let mut pending = vec![root_id];
        std::iter::from_fn(move || {
            let id = pending.pop()?;
            pending.extend_from_slice(self.child_ids(id));
            Some(id)
        })
    }
}

/// Compares two byte strings. Most names are so short that calling `memcmp` costs more than the
/// comparison. With AVX-512 it is also very slow for an empty string, such as the root's path.
#[inline]
fn is_equal(left: &[u8], right: &[u8]) -> bool {
    fn have_equal_ends<const N: usize>(left: &[u8], right: &[u8]) -> bool {
        left.first_chunk::<N>() == right.first_chunk()
            && left.last_chunk::<N>() == right.last_chunk()
    }
    left.len() == right.len()
        && match left.len() {
            0..4 => left.iter().zip(right).all(|(left, right)| left == right),
            4..8 => have_equal_ends::<4>(left, right),
            8..16 => have_equal_ends::<8>(left, right),
            16..=32 => have_equal_ends::<16>(left, right),
            _ => left == right,
        }
}

#[cfg(test)]
mod tests {
    use super::is_equal;

    #[test]
    fn comparison_detects_a_difference_at_any_position() {
        for length in 0..40 {
            let bytes = vec![b'a'; length];
            assert!(is_equal(&bytes, &bytes.clone()));
            assert!(!is_equal(&bytes, &vec![b'a'; length + 1]));
            for at in 0..length {
                let mut other = bytes.clone();
                other[at] = b'b';
                assert!(!is_equal(&bytes, &other), "byte {at} of {length}");
            }
        }
    }
}
