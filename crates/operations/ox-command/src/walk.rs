//! Traverses a subtree of a running ensemble depth first, with siblings sorted by name.
//!
//! Invariant: the walk is not recursive, and keeps only the child lists of the current branch and a
//! window of prefetched siblings. Each znode is read separately, so the result is not a snapshot.

use std::collections::VecDeque;

use ox_proto::path;
use tokio::task::JoinHandle;

/// The approximate limit on the paths of the prefetched siblings, in bytes.
const MAX_PREFETCHED_PATH_BYTES: usize = 1 << 20;

/// A walk that reads a `T` from each znode. It enters a znode only after [`Self::descend`].
pub struct TreeWalker<T> {
    read: Box<dyn Fn(String, usize) -> JoinHandle<T> + Send + Sync>,
    max_prefetched: usize,
    /// The path of the current znode. The path of every level's parent is a prefix of it.
    path: String,
    levels: Vec<Level<T>>,
    is_started: bool,
}

/// The unvisited children of one znode on the current branch.
struct Level<T> {
    /// The length of the parent's path.
    parent_len: usize,
    prefetched: VecDeque<(String, JoinHandle<T>)>,
    remaining: std::vec::IntoIter<String>,
}

impl<T: Send + 'static> TreeWalker<T> {
    /// Creates a walk that calls `read` with the path and the depth of each znode, for up to
    /// `max_prefetched` siblings at a time.
    pub fn new<F: Future<Output = T> + Send + 'static>(
        root: &str,
        max_prefetched: usize,
        read: impl Fn(String, usize) -> F + Send + Sync + 'static,
    ) -> Self {
        Self {
            read: Box::new(move |path, depth| tokio::spawn(read(path, depth))),
            max_prefetched,
            path: root.to_owned(),
            levels: Vec::new(),
            is_started: false,
        }
    }

    /// Advances to the next znode, and returns what was read from it, or `None` at the end.
    pub async fn next(&mut self) -> Option<T> {
        let task = if self.is_started {
            self.advance()?
        } else {
            self.is_started = true;
            (self.read)(self.path.clone(), 0)
        };
        Some(task.await.expect("reading does not panic"))
    }

    fn advance(&mut self) -> Option<JoinHandle<T>> {
        loop {
            let depth = self.depth();
            let level = self.levels.last_mut()?;
            self.path.truncate(level.parent_len);
            // Refill in batches, so that the requests share socket writes.
            let window =
                (MAX_PREFETCHED_PATH_BYTES / level.parent_len).clamp(1, self.max_prefetched);
            if level.prefetched.len() <= window / 2 {
                for name in level.remaining.by_ref().take(window.div_ceil(2)) {
                    let task = (self.read)(path::join_child(&self.path, &name), depth);
                    level.prefetched.push_back((name, task));
                }
            }
            if let Some((name, task)) = level.prefetched.pop_front() {
                self.path = path::join_child(&self.path, &name);
                return Some(task);
            }
            self.levels.pop();
        }
    }

    /// Returns the path of the current znode.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the number of ancestors that the walk has entered.
    pub fn depth(&self) -> usize {
        self.levels.len()
    }

    /// Returns whether the innermost level has no further znodes.
    pub fn is_last_sibling(&self) -> bool {
        let level = self.levels.last();
        level.is_none_or(|level| level.prefetched.is_empty() && level.remaining.len() == 0)
    }

    /// Continues the walk with these children of the current znode.
    pub fn descend(&mut self, mut names: Vec<String>) {
        names.sort_unstable();
        self.levels.push(Level {
            parent_len: self.path.len(),
            prefetched: VecDeque::new(),
            remaining: names.into_iter(),
        });
    }

    /// Leaves out the remaining znodes that are deeper than `depth`.
    pub fn ascend_to(&mut self, depth: usize) {
        self.levels.truncate(depth);
    }
}
