//! Frees the memory that deleted znodes and replaced values leave behind, in small steps.
//!
//! Invariant: only capacities and addresses change. IDs, ACL numbers and the order of children stay,
//! so snapshots, listings and handles that are in progress are unaffected.

use super::DataTree;
use crate::acl_table::acl_memory_bytes;
use crate::allocation::{Allocation, shrunk_capacity};
use crate::blob::ZnodeBlob;

/// The work of one step, counted in bytes copied.
const STEP_BYTES: usize = 1 << 20;

/// The work of visiting one item and asking the allocator about it.
const VISIT_BYTES: usize = 512;

/// The work of moving one slot of a table.
const SLOT_BYTES: usize = 32;

/// One pass over a tree, which shrinks its tables and moves its allocations out of sparse pages.
///
/// The tree may change or be replaced between steps.
#[derive(Debug, Default)]
pub struct Compaction {
    /// The index of the current stage in [`STAGES`].
    stage: usize,
    position: u32,
}

type IsSparse<'a> = &'a dyn Fn(Allocation<'_>) -> bool;

/// Handles the first item from a position on. Returns that item's position and the number of bytes
/// copied, or `None` if there is no such item.
type Stage = fn(&mut DataTree, u32, IsSparse<'_>) -> Option<(u32, usize)>;

const STAGES: [Stage; 7] = [
    |tree, chunk, _| Some((chunk, tree.nodes.pack(chunk as usize)? * SLOT_BYTES)),
    |tree, chunk, _| Some((chunk, tree.directories.pack(chunk as usize)? * SLOT_BYTES)),
    |tree, shard, _| Some((shard, tree.index.shrink_shard(shard as usize)? * SLOT_BYTES)),
    shrink_side_table,
    move_value,
    move_directory,
    move_acl,
];

impl Compaction {
    /// Continues the pass, and returns whether more steps are needed. An allocation is replaced with
    /// a copy if `is_sparse` reports that it keeps partly unused pages resident.
    pub fn step(
        &mut self,
        tree: &mut DataTree,
        is_sparse: impl Fn(Allocation<'_>) -> bool,
    ) -> bool {
        let mut work = 0;
        while let Some(stage) = STAGES.get(self.stage) {
            if work >= STEP_BYTES {
                return true;
            }
            match stage(tree, self.position, &is_sparse) {
                Some((position, copied)) => {
                    self.position = position + 1;
                    work += VISIT_BYTES + copied;
                }
                None => (self.stage, self.position) = (self.stage + 1, 0),
            }
        }
        false
    }
}

/// Shrinks one hash table. That ends the step, and takes less time than the table's last growth.
fn shrink_side_table(tree: &mut DataTree, table: u32, _: IsSparse<'_>) -> Option<(u32, usize)> {
    match table {
        0 => tree.owned.shrink(),
        1 => tree.acls.shrink(),
        2 => (tree.aversions).shrink_to(shrunk_capacity(tree.aversions.len())),
        _ => return None,
    }
    Some((table, STEP_BYTES))
}

fn should_move<T>(content: &[T], is_sparse: IsSparse<'_>) -> bool {
    Allocation::of(content).is_some_and(is_sparse)
}

fn move_value(tree: &mut DataTree, start: u32, is_sparse: IsSparse<'_>) -> Option<(u32, usize)> {
    let (id, node) = tree.nodes.next_slot(start)?;
    let blob = &mut node.blob;
    if !should_move(blob.allocation(), is_sparse) {
        return Some((id, 0));
    }
    *blob = ZnodeBlob::new(blob.name(), blob.data(), blob.modification());
    Some((id, blob.allocated_len()))
}

fn move_directory(
    tree: &mut DataTree,
    start: u32,
    is_sparse: IsSparse<'_>,
) -> Option<(u32, usize)> {
    let (id, directory) = tree.directories.next_slot(start)?;
    let mut copied = 0;
    if should_move(directory.path.as_bytes(), is_sparse) {
        directory.path = Box::from(&*directory.path);
        copied += directory.path.len();
    }
    if directory.children.is_empty() || should_move(&directory.children, is_sparse) {
        directory.children = directory.children.to_vec();
        copied += size_of_val(&*directory.children);
    }
    Some((id, copied))
}

/// The strings of an ACL were allocated together, so its first entry represents the others.
fn move_acl(tree: &mut DataTree, position: u32, is_sparse: IsSparse<'_>) -> Option<(u32, usize)> {
    if position as usize >= tree.acls.position_count() {
        return None;
    }
    let Some(list) = tree.acls.acl_at(position as usize) else {
        return Some((position, 0));
    };
    let has_sparse_text = list.first().is_some_and(|acl| {
        should_move(acl.id.scheme.as_bytes(), is_sparse)
            || should_move(acl.id.id.as_bytes(), is_sparse)
    });
    if !has_sparse_text && !should_move(list, is_sparse) {
        return Some((position, 0));
    }
    *list = list.iter().cloned().collect();
    Some((position, acl_memory_bytes(list)))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use ox_proto::{Acl, Id, StatPersisted};

    use super::*;
    use crate::TreeOptions;
    use crate::image::SnapshotTreeWriter;
    use crate::slab::ROOT_ID;
    use crate::tree::NewNode;

    const PARENTS: i64 = 10_000;

    fn insert(tree: &mut DataTree, parent: u32, path: &str, czxid: i64, data: &[u8]) -> u32 {
        let id = Id::new("digest", path);
        let node = NewNode {
            stat: StatPersisted {
                czxid,
                mzxid: czxid + czxid % 2,
                aversion: 1,
                ephemeral_owner: czxid % 3,
                ..StatPersisted::default()
            },
            acl: tree.acls.intern_acl(&[Acl { perms: 1, id }]),
            data: Some(data),
            digest: None,
        };
        tree.insert(parent, path, node)
    }

    /// Returns a tree of parents with one child each.
    fn spiked_tree() -> DataTree {
        let mut tree = DataTree::new(1, TreeOptions::default());
        for number in 1..=PARENTS {
            let parent = insert(&mut tree, ROOT_ID, &format!("/{number}"), number, b"parent");
            insert(&mut tree, parent, &format!("/{number}/a"), number, b"child");
        }
        tree
    }

    fn delete_most(tree: &mut DataTree) {
        for number in (1..=PARENTS).filter(|number| number % 50 != 1) {
            for path in [format!("/{number}/a"), format!("/{number}")] {
                tree.remove(tree.resolve_path(&path).unwrap(), &path);
            }
        }
    }

    /// Runs a pass, and returns its number of steps.
    fn compact(tree: &mut DataTree, is_sparse: impl Fn(Allocation<'_>) -> bool) -> usize {
        let mut pass = Compaction::default();
        (1..).find(|_| !pass.step(tree, &is_sparse)).unwrap()
    }

    #[test]
    fn snapshot_and_listing_in_progress_are_unaffected() {
        let read = |compacts: bool| {
            let mut tree = spiked_tree();
            let (mut image, mut names) = (Vec::new(), Vec::new());
            let mut listing = tree.begin_listing("/").unwrap();
            let mut writer = SnapshotTreeWriter::begin(&tree, std::iter::empty(), &mut image);
            // The traversal stops within a parent that is then deleted.
            writer.write_chunk(&tree, 6002, &mut image);
            delete_most(&mut tree);
            let mut pass = Compaction::default();
            if compacts {
                pass.step(&mut tree, |_| true);
            }
            while writer.write_chunk(&tree, 7, &mut image) {
                if compacts {
                    pass.step(&mut tree, |_| true);
                }
            }
            tree.read_listing(&mut listing, |name| {
                names.push(name.to_vec());
                true
            });
            tree.assert_invariants();
            (image, names)
        };
        assert!(read(true) == read(false));
    }

    #[test]
    fn tables_shrink_after_a_spike_and_grow_again() {
        let mut tree = spiked_tree();
        delete_most(&mut tree);
        compact(&mut tree, |_| false);
        assert!(tree.nodes.next_slot(100).unwrap().0 > 100);
        assert!(tree.directories.next_slot(100).unwrap().0 > 100);
        assert!((0..256).all(|shard| tree.index.shrink_shard(shard) == Some(0)));
        assert!(tree.aversions.capacity() < 1200 && tree.acls.position_count() < 1200);
        for number in 0..PARENTS {
            insert(&mut tree, ROOT_ID, &format!("/new{number}"), number, b"");
        }
        tree.assert_invariants();
    }

    #[test]
    fn only_sparse_allocations_move() {
        let mut tree = spiked_tree();
        let addresses = |tree: &DataTree| {
            let id = tree.resolve_path("/1").unwrap();
            let directory = tree.directory_by_id(id).unwrap();
            [
                tree.nodes[id].blob.allocation().as_ptr(),
                directory.path.as_ptr(),
                directory.children.as_ptr().cast(),
                tree.node_acl(id).as_ptr().cast(),
                tree.node_acl(id)[0].id.id.as_ptr(),
            ]
        };
        for moved in 0..5 {
            let before = addresses(&tree);
            compact(&mut tree, |allocation| allocation.as_ptr() == before[moved]);
            let after = addresses(&tree);
            for part in 0..5 {
                let should_move = part == moved || part.min(moved) >= 3;
                assert_eq!(before[part] != after[part], should_move, "{part}, {moved}");
            }
        }
    }

    #[test]
    fn step_copies_a_bounded_amount() {
        let mut tree = DataTree::new(1, TreeOptions::default());
        for number in 0..1000 {
            insert(&mut tree, ROOT_ID, &format!("/{number}"), 0, &[7; 10_000]);
        }
        assert!(compact(&mut tree, |_| true) > compact(&mut tree, |_| false) + 7);

        let (mut tree, mut pass, queries) = (spiked_tree(), Compaction::default(), Cell::new(0));
        let count_query = |_: Allocation<'_>| queries.replace(queries.get() + 1) == usize::MAX;
        while pass.step(&mut tree, count_query) {
            assert!(queries.take() <= 3 * STEP_BYTES / VISIT_BYTES);
        }
    }
}
