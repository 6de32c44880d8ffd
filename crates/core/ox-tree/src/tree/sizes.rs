//! The memory usage of the tree, and the sizes of its subtrees.
//!
//! Invariant: the figures depend only on the znodes that exist, so they fall as soon as znodes are
//! deleted, whether or not the allocator returns the memory.

use super::DataTree;
use crate::slab::ROOT_ID;
use crate::znode::{Directory, Znode};

/// The memory per znode besides its name and data: the znode itself, and its share of the path
/// index and of its parent's child list.
const ZNODE_BYTES: usize = size_of::<Znode>() + 22;

/// The additional memory per parent znode, including a minimal child list.
const DIRECTORY_BYTES: usize = size_of::<Directory>() + 24;

/// The additional memory per znode that has an owner or an `aversion`.
const SIDE_TABLE_ENTRY_BYTES: usize = 32;

/// The size of a znode and its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubtreeSize {
    pub znodes: usize,
    /// The total size of the names and data.
    pub bytes: usize,
}

impl DataTree {
    /// Returns an estimate of the memory that the tree occupies, in constant time.
    pub fn memory_bytes(&self) -> usize {
        self.heap_bytes
            + self.nodes.len() * ZNODE_BYTES
            + self.directories.len() * DIRECTORY_BYTES
            + (self.owned.len() + self.aversions.len()) * SIDE_TABLE_ENTRY_BYTES
            + self.acls.memory_bytes()
    }

    /// Returns an estimate of the size of an uncompressed snapshot, in constant time.
    pub fn snapshot_bytes(&self) -> u64 {
        // The lengths of the path and the data, the ACL reference and the stat.
        const FIXED_BYTES_PER_ZNODE: u64 = 76;
        self.approximate_data_size().unsigned_abs()
            + self.node_count() as u64 * FIXED_BYTES_PER_ZNODE
    }

    /// Iterates over the children of the root, each with the size of its subtree.
    pub fn top_level_subtrees(&self) -> impl Iterator<Item = (&str, SubtreeSize)> {
        let ids = self.child_ids(ROOT_ID).iter();
        ids.map(|&id| (self.name(id), self.subtree_size(id)))
    }

    /// Returns the size of the subtree at `path`, or `None` if there is no such znode.
    pub fn subtree_size_at(&self, path: &str) -> Option<SubtreeSize> {
        self.resolve_path(path).map(|id| self.subtree_size(id))
    }

    pub(crate) fn subtree_size(&self, id: u32) -> SubtreeSize {
        let directory = self.directory_by_id(id);
        SubtreeSize {
            znodes: 1 + directory.map_or(0, |it| it.descendants as usize),
            bytes: self.nodes[id].blob.name_and_data().len()
                + directory.map_or(0, |it| it.descendant_bytes),
        }
    }

    /// Returns the total size of the data of a znode and its descendants.
    pub(crate) fn subtree_data_bytes(&self, id: u32) -> usize {
        let directory = self.directory_by_id(id);
        self.data_len(id) + directory.map_or(0, |it| it.descendant_data_bytes)
    }

    /// Asserts that the tracked allocations equal the result of a full traversal.
    pub(crate) fn assert_heap_bytes(&self) {
        let allocated = self.walk_subtree(ROOT_ID).map(|id| {
            allocation_size(self.nodes[id].blob.allocated_len())
                + self.directory_by_id(id).map_or(0, |it| it.path.len())
        });
        assert_eq!(self.heap_bytes, allocated.sum(), "allocated bytes");
    }
}

/// Returns the memory used for an allocation of this length. The allocator has four size
/// classes per power of two, and the unused pages of a large allocation are not resident.
pub(super) fn allocation_size(length: usize) -> usize {
    let step = (length.next_power_of_two() / 8).clamp(16, 4096);
    (length + step - 1) & !(step - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_rounded_to_size_classes() {
        let lengths = [2, 110, 132, 1025, 4097, 1_000_000];
        assert_eq!(
            lengths.map(allocation_size),
            [16, 112, 160, 1280, 5120, 1_003_520]
        );
    }
}
