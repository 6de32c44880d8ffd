//! Compares the transaction histories of two trees.

use std::fmt;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use ox_proto::{Zxid, path};

use super::DataTree;
use crate::slab::{NO_ID, ROOT_ID};

/// The transactions that a tree's znodes refer to, in at most 16 bytes per znode. It allows a tree to
/// be compared with its replacement after it has been freed.
pub struct TreeFingerprint {
    last_zxid: Zxid,
    /// The highest zxid among the writes. It exceeds `last_zxid` in a tree from a fuzzy snapshot.
    newest_write: i64,
    /// The sorted hashes of each znode's creation and last modification.
    writes: Vec<u64>,
}

/// The zxid and timestamp of a transaction that wrote a znode.
type Write = (i64, i64);

impl DataTree {
    /// Returns the zxid of the latest transaction that is known to be in both trees, or 0 if there
    /// is none. Returns `None` if `other` contradicts the history of this tree.
    pub fn latest_shared_zxid(&self, other: &Self) -> Option<Zxid> {
        self.fingerprint().latest_shared_zxid(other)
    }

    /// Summarizes this tree's history for [`TreeFingerprint::latest_shared_zxid`].
    pub fn fingerprint(&self) -> TreeFingerprint {
        let mut writes = Vec::with_capacity(2 * self.node_count());
        let mut newest_write = 0;
        for id in self.replicated_ids() {
            let [modified, created] = self.writes(id);
            newest_write = newest_write.max(modified.0).max(created.0);
            writes.push(self.hash_write(id, created));
            writes.extend((modified != created).then(|| self.hash_write(id, modified)));
        }
        writes.sort_unstable();
        TreeFingerprint {
            last_zxid: self.last_zxid(),
            newest_write,
            writes,
        }
    }

    /// Iterates over the znodes, except for the root and those that each server writes itself: the
    /// configuration and the quota statistics.
    fn replicated_ids(&self) -> impl Iterator<Item = u32> {
        let is_local = |id| {
            let rest = self.parent_path(id).strip_prefix(path::ZOOKEEPER_PATH);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        // Later slots tend to hold newer znodes, so scanning in reverse avoids most lookups.
        (0..u32::try_from(self.nodes.id_upper_bound()).unwrap_or(NO_ID))
            .rev()
            .filter(move |&id| id != ROOT_ID && !self.nodes[id].blob.is_vacant() && !is_local(id))
    }

    /// Returns a znode's last modification and its creation.
    fn writes(&self, id: u32) -> [Write; 2] {
        let node = &self.nodes[id];
        let created = (node.czxid, node.ctime);
        let modified = node.blob.modification().map(|it| (it.zxid, it.time));
        [modified.unwrap_or(created), created]
    }

    fn hash_write(&self, id: u32, write: Write) -> u64 {
        FixedState::default().hash_one((self.parent_path(id), self.nodes[id].blob.name(), write))
    }
}

impl TreeFingerprint {
    /// Returns the zxid of the latest transaction that is known to be in both trees, or 0 if there
    /// is none. Returns `None` if `other` contradicts the history of the summarized tree.
    ///
    /// A znode that has the same zxid and timestamp in both trees was written by the same
    /// transaction, so the two histories are identical up to that transaction. The exception is a
    /// server that has applied a DIFF to another ensemble's data.
    pub fn latest_shared_zxid(&self, other: &DataTree) -> Option<Zxid> {
        if self.is_contradicted_by(other) {
            return None;
        }
        let mut latest = 0;
        for id in other.replicated_ids() {
            if latest == self.newest_write {
                break;
            }
            let is_later = |write: &Write| {
                latest < write.0 && write.0 <= self.newest_write && self.contains(other, id, *write)
            };
            if let Some((zxid, _)) = other.writes(id).into_iter().find(is_later) {
                latest = zxid;
            }
        }
        Some(Zxid(latest))
    }

    /// Returns whether `other` has a top-level znode, created at or before this tree's last zxid,
    /// that is missing here or has a different `czxid` or `ctime`. An uncommitted local deletion
    /// also has this effect. Deeper znodes are skipped to keep the check fast on large trees.
    fn is_contradicted_by(&self, other: &DataTree) -> bool {
        other.child_ids(ROOT_ID).iter().any(|&id| {
            let [_, created] = other.writes(id);
            (1..=self.last_zxid.0).contains(&created.0) && !self.contains(other, id, created)
        })
    }

    fn contains(&self, other: &DataTree, id: u32, write: Write) -> bool {
        let hash = other.hash_write(id, write);
        self.writes.binary_search(&hash).is_ok()
    }
}

impl fmt::Debug for TreeFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TreeFingerprint({} writes)", self.writes.len())
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::StatPersisted;

    use super::*;
    use crate::TreeOptions;
    use crate::acl_table::OPEN_ACL_NUMBER;
    use crate::tree::NewNode;

    /// Builds a tree from the path, zxid and time of each top-level znode.
    fn build_tree(znodes: &[(&str, i64, i64)]) -> DataTree {
        let options = TreeOptions {
            extended_types: false,
            emulate_353_ttl: false,
            digest: true,
        };
        let mut tree = DataTree::new(0, options);
        for &(path, zxid, time) in znodes {
            let stat = StatPersisted {
                czxid: zxid,
                mzxid: zxid,
                ctime: time,
                mtime: time,
                ..StatPersisted::default()
            };
            let node = NewNode {
                stat,
                acl: OPEN_ACL_NUMBER,
                data: None,
                digest: None,
            };
            tree.insert(ROOT_ID, path, node);
            tree.set_last_zxid(Zxid(zxid));
        }
        tree
    }

    #[test]
    fn later_deletions_and_creations_keep_the_shared_history() {
        let ours = build_tree(&[("/a", 1, 10), ("/b", 2, 20), ("/c", 3, 30)]);
        let theirs = build_tree(&[("/b", 2, 20), ("/a", 6, 60), ("/d", 7, 70)]);
        assert_eq!(ours.latest_shared_zxid(&theirs), Some(Zxid(2)));
    }

    #[test]
    fn write_after_the_last_zxid_of_a_fuzzy_tree_is_shared() {
        let mut ours = build_tree(&[("/a", 1, 10), ("/b", 5, 50)]);
        ours.set_last_zxid(Zxid(1));
        let theirs = build_tree(&[("/b", 5, 50), ("/a", 1, 10), ("/c", 7, 70)]);
        assert_eq!(ours.latest_shared_zxid(&theirs), Some(Zxid(5)));
        assert_eq!(build_tree(&[]).latest_shared_zxid(&theirs), Some(Zxid(0)));
    }

    #[test]
    fn shared_znode_on_top_of_foreign_data_proves_no_shared_history() {
        let ours = build_tree(&[("/a", 1, 10), ("/b", 2, 20)]);
        for foreign in [("/other", 1, 10), ("/a", 1, 11)] {
            let theirs = build_tree(&[foreign, ("/b", 2, 20)]);
            assert_eq!(ours.latest_shared_zxid(&theirs), None, "{foreign:?}");
        }
    }
}
