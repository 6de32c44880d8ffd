//! The position of an image writer, which it shares with the tree.
//!
//! A closeSession can delete an ephemeral znode after its parent was written, and before it is
//! written itself. Replay finds a session's ephemerals in the tree, so it would not update that
//! parent's `pzxid` unless the transaction lists the path. Only the parents on the writer's stack
//! are in this state. Before a close, the tree therefore saves one such child for each of them.
//!
//! Invariant: the image is one that the writer could have produced by reaching that child earlier,
//! so every release of Oxkeeper and Apache ZooKeeper can load and replay it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use ox_proto::SessionId;

use super::DataTree;
use super::encoding::write_node;

/// The state of a depth-first traversal.
pub(crate) struct Traversal {
    /// The highest czxid when serialization started. Znodes with a higher czxid were created after
    /// that.
    pub(crate) newest_czxid: i64,
    /// The stack, from the root to the current znode.
    pub(crate) stack: Vec<TraversalFrame>,
}

/// An entry in the traversal stack: a znode whose children are being serialized.
pub(crate) struct TraversalFrame {
    pub(crate) id: u32,
    /// The znode's creation zxid, which distinguishes it from a later znode that reuses its ID.
    pub(crate) czxid: i64,
    /// The number of children that have not been serialized yet. These children are at the start of
    /// the znode's child list.
    pub(crate) left: usize,
    /// The serialized child that a closeSession has deleted, if any. Only the latest
    /// close determines the `pzxid`.
    pub(crate) saved_child: Vec<u8>,
}

/// The traversals of the images that are being written, and possibly of some that have ended.
#[derive(Default)]
pub(crate) struct OpenTraversals(Mutex<Vec<Weak<Mutex<Traversal>>>>);

impl OpenTraversals {
    /// Starts a traversal, which ends when the result is dropped.
    pub(crate) fn open(&self, newest_czxid: i64) -> Arc<Mutex<Traversal>> {
        let traversal = Arc::new(Mutex::new(Traversal {
            newest_czxid,
            stack: Vec::new(),
        }));
        let mut open = lock(&self.0);
        open.retain(|other| 0 < other.strong_count());
        open.push(Arc::downgrade(&traversal));
        traversal
    }

    /// Saves the ephemerals that the open images need, before `session` is closed.
    pub(crate) fn save_ephemerals(&self, tree: &DataTree, session: SessionId) {
        for traversal in lock(&self.0).iter().filter_map(Weak::upgrade) {
            lock(&traversal).save_ephemerals(tree, session);
        }
    }
}

impl Traversal {
    fn save_ephemerals(&mut self, tree: &DataTree, session: SessionId) {
        let mut unsaved: Vec<_> = self.stack.iter_mut().collect();
        unsaved.sort_unstable_by_key(|frame| (frame.id, frame.czxid));
        for id in tree.ephemeral_ids(session) {
            let (node, parent) = (&tree.nodes[id], tree.parent_id(id));
            let key = (parent, tree.nodes[parent].czxid);
            // Replay creates a newer child again, and the image already has a visited one.
            if let Ok(index) = unsaved.binary_search_by_key(&key, |frame| (frame.id, frame.czxid))
                && node.czxid <= self.newest_czxid
                && (node.position as usize) < unsaved[index].left
            {
                let saved = &mut unsaved.remove(index).saved_child;
                saved.clear();
                write_node(tree, id, saved);
            }
        }
    }
}

/// Locks state that the tree's own lock already keeps free of contention.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
