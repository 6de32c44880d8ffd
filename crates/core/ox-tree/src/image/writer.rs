//! Writes a tree as an image.
//!
//! Invariant: the tree may change between chunks. The traversal is depth-first and visits children
//! in reverse, so it never misses a surviving znode, even one that moves into a deleted sibling's
//! position. Znodes created after the start are omitted, because replaying their transactions
//! recreates them and updates their parents. (A create2 that finds its znode already present would
//! not increment the parent's cversion.) A path is therefore written twice only if the traversal
//! meets it at two positions.

use std::sync::{Arc, Mutex};

use ox_jute::Jute;
use ox_proto::{SessionId, path};

use crate::slab::ROOT_ID;
use crate::tree::DataTree;
use crate::tree::encoding::{encode_count, write_node};
use crate::tree::traversal::{Traversal, TraversalFrame, lock};

/// The size limit of a snapshot chunk in bytes, which applies regardless of the number of znodes in
/// it. The limit is needed because the tree stays locked while a chunk is serialized.
const CHUNK_BYTES: usize = 1 << 20;

/// An incremental serializer for a tree.
pub struct SnapshotTreeWriter {
    root_written: bool,
    traversal: Arc<Mutex<Traversal>>,
}

impl SnapshotTreeWriter {
    /// Begins serializing the tree as of `tree.last_applied_zxid()`, and writes the sessions and
    /// ACLs to `out`.
    pub fn begin(
        tree: &DataTree,
        sessions: impl Iterator<Item = (SessionId, i32)>,
        out: &mut Vec<u8>,
    ) -> Self {
        let sessions: Vec<(SessionId, i32)> = sessions.collect();
        encode_count(sessions.len(), out);
        for (session, timeout_ms) in sessions {
            session.encode(out);
            timeout_ms.encode(out);
        }
        let lists = tree.acls.sorted_acls();
        encode_count(lists.len(), out);
        for (number, list) in lists {
            i64::from(number).encode(out);
            encode_count(list.len(), out);
            for acl in list.iter() {
                acl.encode(out);
            }
        }
        Self {
            root_written: false,
            traversal: tree.traversals.open(tree.newest_czxid()),
        }
    }

    /// Visits at most `max_nodes` znodes and appends those that belong in the snapshot to `out`.
    /// After the last znode, appends the end marker and returns false.
    pub fn write_chunk(&mut self, tree: &DataTree, max_nodes: usize, out: &mut Vec<u8>) -> bool {
        let full = out.len() + CHUNK_BYTES;
        let mut traversal = lock(&self.traversal);
        for _ in 0..max_nodes {
            if out.len() >= full {
                return true;
            }
            let next = if std::mem::replace(&mut self.root_written, true) {
                traversal.next_node_id(tree, out)
            } else {
                Some(ROOT_ID)
            };
            let Some(id) = next else {
                path::ROOT_PATH.to_owned().encode(out);
                return false;
            };
            if tree.nodes[id].czxid <= traversal.newest_czxid {
                traversal.push_frame(tree, id);
                write_node(tree, id, out);
            }
        }
        true
    }
}

impl Traversal {
    /// Returns the next znode to visit. Appends the saved child of each parent that it completes,
    /// which keeps the image in depth-first order.
    fn next_node_id(&mut self, tree: &DataTree, out: &mut Vec<u8>) -> Option<u32> {
        while let Some(frame) = self.stack.last_mut() {
            let node = &tree.nodes[frame.id];
            let is_same = !node.blob.is_vacant() && node.czxid == frame.czxid;
            let children = if is_same {
                tree.child_ids(frame.id)
            } else {
                &[]
            };
            match children[..frame.left.min(children.len())].split_last() {
                Some((&id, before)) => {
                    frame.left = before.len();
                    return Some(id);
                }
                None => {
                    out.append(&mut frame.saved_child);
                    self.stack.pop();
                }
            }
        }
        None
    }

    fn push_frame(&mut self, tree: &DataTree, id: u32) {
        let left = tree.child_ids(id).len();
        if left > 0 {
            self.stack.push(TraversalFrame {
                id,
                czxid: tree.nodes[id].czxid,
                left,
                saved_child: Vec::new(),
            });
        }
    }
}
