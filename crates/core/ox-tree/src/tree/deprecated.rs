//! Items of Oxkeeper 0.2 that the server no longer uses, but that the embedding API exposes.

#![expect(deprecated, reason = "these items refer to each other")]

use std::collections::{BTreeMap, BTreeSet};

use ox_proto::{SessionId, StatPersisted, Txn, TxnHeader, path};

use super::{DataTree, NodeRef};
use crate::change::{OnChange, TxnOutcome};
use crate::digest::{is_excluded_from_digest, stat_bytes};

/// The state of a znode's digest after its path and data have been hashed, but not its stat.
#[deprecated(since = "0.3.0", note = "use `node_digest`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestPrefix {
    crc: Option<u32>,
}

impl DigestPrefix {
    pub fn new(path: &str, data: Option<&[u8]>) -> Self {
        let hashed = if path == path::ROOT_PATH { "" } else { path };
        let bytes = [hashed.as_bytes(), data.unwrap_or_default()].concat();
        Self {
            crc: (!is_excluded_from_digest(path)).then(|| crc32fast::hash(&bytes)),
        }
    }

    pub fn finalize_with_stat(self, stat: &StatPersisted) -> u32 {
        self.crc.map_or(0, |crc| {
            let mut hasher = crc32fast::Hasher::new_with_initial(crc);
            hasher.update(&stat_bytes(stat));
            hasher.finalize()
        })
    }
}

/// The ephemeral znodes that one session owns under one parent.
#[deprecated(since = "0.3.0", note = "use `DataTree::ephemeral_nodes`")]
pub struct EphemeralGroup<'a> {
    pub parent: NodeRef<'a>,
    /// One of the znodes.
    pub sample: NodeRef<'a>,
    pub count: usize,
    /// Their total contribution to the tree digest.
    pub digest: i64,
}

impl<'a> NodeRef<'a> {
    #[deprecated(since = "0.3.0", note = "use `node_digest`")]
    pub fn digest_prefix(&self) -> DigestPrefix {
        self.tree.digest_prefix_of(&self.path(), self.data())
    }

    #[deprecated(since = "0.3.0", note = "use `node_digest`")]
    pub fn cached_digest_prefix(&self) -> Option<DigestPrefix> {
        self.znode.link.own().map(|_| self.digest_prefix())
    }
}

impl DataTree {
    #[deprecated(since = "0.3.0", note = "use `digest_of`")]
    pub fn digest_prefix_of(&self, path: &str, data: Option<&[u8]>) -> DigestPrefix {
        if self.options.digest {
            DigestPrefix::new(path, data)
        } else {
            DigestPrefix { crc: None }
        }
    }

    #[deprecated(since = "0.3.0", note = "use `apply_txn`")]
    pub fn apply_prepared_txn(
        &mut self,
        header: &TxnHeader,
        txn: &Txn,
        _digests: &[u32],
        on_change: &mut OnChange<'_>,
    ) -> TxnOutcome {
        self.apply_txn(header, txn, on_change)
    }

    /// Groups a session's ephemeral znodes by parent, except those at the `excluded` paths. This
    /// reads neither their names nor their data.
    #[deprecated(since = "0.3.0", note = "use `ephemeral_nodes`")]
    pub fn ephemeral_groups<'a>(
        &self,
        session: SessionId,
        excluded: impl Iterator<Item = &'a str>,
    ) -> Vec<EphemeralGroup<'_>> {
        let excluded: BTreeSet<u32> = excluded
            .filter_map(|path| self.resolve_path(path))
            .collect();
        let mut excluded = excluded.into_iter().peekable();
        let mut groups = BTreeMap::new();
        // Both sequences are sorted by ID.
        for node in self.ephemeral_nodes(session) {
            while excluded.next_if(|&id| id < node.id).is_some() {}
            if excluded.peek() != Some(&node.id) {
                let group = groups
                    .entry(self.parent_directory_id(node.id))
                    .or_insert_with(|| EphemeralGroup {
                        parent: self.node_by_id(self.parent_id(node.id)),
                        sample: node,
                        count: 0,
                        digest: 0,
                    });
                group.count += 1;
                group.digest += i64::from(node.digest());
            }
        }
        groups.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TreeOptions;

    #[test]
    fn prefix_and_stat_give_the_digest() {
        let tree = DataTree::new(
            1,
            TreeOptions {
                digest: true,
                ..TreeOptions::default()
            },
        );
        for path in ["/", "/zookeeper", "/zookeeper/quota"] {
            let node = tree.get_node(path).expect("a built-in znode");
            assert_eq!(
                node.digest_prefix()
                    .finalize_with_stat(&node.stat_persisted()),
                node.digest()
            );
        }
    }
}
