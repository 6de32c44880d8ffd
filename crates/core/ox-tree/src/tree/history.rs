//! Compares the transaction histories of two trees.

use ox_proto::Zxid;

use super::DataTree;
use crate::slab::{NO_ID, ROOT_ID};

impl DataTree {
    /// Returns the zxid of the latest transaction that is known to be in both trees, or 0 if there
    /// is none. Returns `None` if `other` contradicts the history of this tree.
    ///
    /// A znode that has the same zxid and timestamp in both trees was written by the same
    /// transaction, so the two histories are identical up to that transaction. The exception is a
    /// server that has applied a DIFF to another ensemble's data.
    pub fn latest_shared_zxid(&self, other: &Self) -> Option<Zxid> {
        if self.is_contradicted_by(other) {
            return None;
        }
        let slots = 0..u32::try_from(self.nodes.id_upper_bound()).unwrap_or(NO_ID);
        let mut latest = 0;
        // Later slots tend to hold newer znodes, so scanning in reverse avoids most lookups.
        for id in slots
            .rev()
            .filter(|&id| id != ROOT_ID && !self.nodes[id].blob.is_vacant())
        {
            let ours = self.node_by_id(id).stat();
            if ours.mzxid <= latest {
                continue;
            }
            let path = self.node_path(id);
            // Each server writes the configuration and the quota statistics itself.
            let theirs = other
                .get_node(&path)
                .filter(|_| !path.starts_with("/zookeeper/"));
            let Some(theirs) = theirs.map(|node| node.stat()) else {
                continue;
            };
            if (ours.mzxid, ours.mtime) == (theirs.mzxid, theirs.mtime) {
                latest = ours.mzxid;
            } else if (ours.czxid, ours.ctime) == (theirs.czxid, theirs.ctime) {
                latest = latest.max(ours.czxid);
            }
        }
        Some(Zxid(latest))
    }

    /// Returns whether `other` has a top-level znode, created at or before this tree's last zxid,
    /// that is missing here or has a different `czxid` or `ctime`. An uncommitted local deletion
    /// also has this effect. Deeper znodes are skipped to keep the check fast on large trees.
    fn is_contradicted_by(&self, other: &Self) -> bool {
        other.node_by_id(ROOT_ID).child_names().any(|name| {
            let path = format!("/{name}");
            let creation = |tree: &Self| {
                let stat = tree.get_node(&path)?.stat();
                (1..=self.last_zxid().0)
                    .contains(&stat.czxid)
                    .then_some((stat.czxid, stat.ctime))
            };
            creation(other).is_some_and(|theirs| creation(self) != Some(theirs))
        })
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
    fn shared_znode_on_top_of_foreign_data_proves_no_shared_history() {
        let ours = build_tree(&[("/a", 1, 10), ("/b", 2, 20)]);
        for foreign in [("/other", 1, 10), ("/a", 1, 11)] {
            let theirs = build_tree(&[foreign, ("/b", 2, 20)]);
            assert_eq!(ours.latest_shared_zxid(&theirs), None, "{foreign:?}");
        }
    }
}
