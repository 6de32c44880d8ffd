//! Recognizes digests that Apache ZooKeeper computes incorrectly for a correct tree.
//!
//! A leader predicts the digest before it applies a transaction. Apache's prediction is wrong in the
//! cases below, and the error carries over to every transaction that is prepared before the
//! leader's pipeline drains. Source: `PrepRequestProcessor`, `DigestCalculator`; storage.md 9.5.

use ox_proto::{SessionId, StatPersisted, Txn, TxnRecord, path};

use crate::digest::node_digest;
use crate::owner::CONTAINER_OWNER;
use crate::slab::ROOT_ID;
use crate::tree::DataTree;

/// Returns whether Apache ZooKeeper is known to compute a wrong digest for this kind of
/// transaction.
fn has_known_apache_digest_bug(txn: &Txn) -> bool {
    match txn {
        Txn::Multi(multi) => multi.txns.iter().any(has_known_apache_digest_bug),
        // Pending changes of the root are tracked under two names, "" and "/".
        Txn::SetData(set) if set.path == path::ROOT_PATH => true,
        Txn::SetAcl(set) if set.path == path::ROOT_PATH => true,
        // The prediction wraps an exhausted counter, but applying the transaction leaves it unchanged.
        _ if txn.parent_cversion().is_some_and(|counter| counter < -1) => true,
        // Paths are hashed in the JVM's default charset.
        _ => txn.path().is_some_and(|path| !path.is_ascii()),
    }
}

impl DataTree {
    /// Returns whether a known Apache ZooKeeper bug explains why the digest in `record`, which was
    /// just applied, differs from this tree's digest. This may traverse the whole tree.
    pub fn is_mismatch_explained_by_apache_bug(
        &self,
        record: &TxnRecord,
        is_live_session: impl Fn(SessionId) -> bool,
    ) -> bool {
        record.digest.is_some() && has_known_apache_digest_bug(&record.txn)
            || self.is_mismatch_inherited_from_apache(record, is_live_session)
    }

    /// Like [`Self::is_mismatch_explained_by_apache_bug`], for a digest that Apache ZooKeeper did not
    /// compute. Only differences that it may have left in a tree are considered.
    pub fn is_mismatch_inherited_from_apache(
        &self,
        record: &TxnRecord,
        is_live_session: impl Fn(SessionId) -> bool,
    ) -> bool {
        let Some(stored) = record.digest.as_ref().map(|digest| digest.tree_digest) else {
            return false;
        };
        // A new Apache leader deletes the ephemerals of unknown sessions without a transaction.
        let is_orphan = |owner| owner != record.header.client_id && !is_live_session(owner);
        self.digest_matches_with_different_owner(record, stored)
            || self.sessions_with_ephemerals().any(is_orphan)
            || self.digest_with_ascii_paths() == stored
    }

    /// Returns whether `stored_digest` would match the tree digest if the new znode had a different
    /// ephemeral owner.
    ///
    /// Apache ZooKeeper derives the owner inconsistently. It uses the request's flags when it
    /// precomputes the digest, but the opcode when it applies the transaction.
    fn digest_matches_with_different_owner(&self, record: &TxnRecord, stored_digest: i64) -> bool {
        let created = record.txn.parent_cversion().and(record.txn.path());
        let Some(node) = created.and_then(|path| self.get_node(path)) else {
            return false;
        };
        let others = self.digest().wrapping_sub(node.digest().into());
        let owners = [0, CONTAINER_OWNER, record.header.client_id.0];
        owners.into_iter().any(|ephemeral_owner| {
            let stat = StatPersisted {
                ephemeral_owner,
                ..node.stat_persisted()
            };
            others.wrapping_add(node_digest(&node.path(), node.data(), &stat)) == stored_digest
        })
    }

    /// Returns the tree digest as Apache ZooKeeper computes it on Java versions before 18 in the
    /// POSIX locale, where every non-ASCII character in a path is replaced with `?`.
    fn digest_with_ascii_paths(&self) -> i64 {
        let is_affected = |&id: &u32| {
            id != ROOT_ID && !(self.name(id).is_ascii() && self.parent_path(id).is_ascii())
        };
        let affected = self.walk_subtree(ROOT_ID).filter(is_affected);
        affected.fold(self.digest(), |digest, id| {
            let node = self.node_by_id(id);
            let path = node.path().replace(|c: char| !c.is_ascii(), "?");
            digest
                .wrapping_sub(node.digest().into())
                .wrapping_add(node_digest(&path, node.data(), &node.stat_persisted()))
        })
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::{CreateTxn, TxnDigest, TxnHeader, Zxid};

    use super::*;
    use crate::TreeOptions;

    fn build_create_record(
        zxid: i64,
        path: &str,
        ephemeral: bool,
        parent_cversion: i32,
    ) -> TxnRecord {
        let txn = Txn::Create(CreateTxn {
            path: path.to_owned(),
            ephemeral,
            parent_cversion,
            ..CreateTxn::default()
        });
        let header = TxnHeader {
            client_id: SessionId(zxid),
            cxid: 0,
            zxid: Zxid(zxid),
            time: 0,
            op: txn.opcode(),
        };
        TxnRecord {
            header,
            txn,
            digest: None,
        }
    }

    fn build_tree(records: &[TxnRecord]) -> DataTree {
        let options = TreeOptions {
            digest: true,
            ..TreeOptions::default()
        };
        let mut tree = DataTree::new(1, options);
        for record in records {
            tree.apply_txn(&record.header, &record.txn, &mut |_| {});
        }
        tree
    }

    /// Sets the digest of the last record to `tree_digest`, and returns whether a known Apache
    /// ZooKeeper bug explains the resulting mismatch.
    fn is_mismatch_explained(records: &[TxnRecord], tree_digest: i64) -> bool {
        let record = TxnRecord {
            digest: Some(TxnDigest {
                version: TxnDigest::FORMAT_VERSION,
                tree_digest,
            }),
            ..records.last().unwrap().clone()
        };
        build_tree(records).is_mismatch_explained_by_apache_bug(&record, |_| false)
    }

    #[test]
    fn wrapped_counter_and_orphaned_ephemerals_explain_a_mismatch() {
        assert!(!is_mismatch_explained(
            &[build_create_record(1, "/a", false, 1)],
            7
        ));
        assert!(is_mismatch_explained(
            &[build_create_record(1, "/a", false, i32::MIN)],
            7
        ));
        let records = [
            build_create_record(1, "/a", true, 1),
            build_create_record(2, "/b", false, 2),
        ];
        assert!(!is_mismatch_explained(&records[..1], 7));
        assert!(is_mismatch_explained(&records, 7));
    }

    #[test]
    fn charset_and_owner_bugs_require_an_exact_digest_match() {
        let records = |name| {
            [
                build_create_record(1, name, false, 1),
                build_create_record(2, "/b", false, 2),
            ]
        };
        let ascii = build_tree(&records("/?")).digest();
        assert!(is_mismatch_explained(&records("/é"), ascii));
        assert!(!is_mismatch_explained(&records("/é"), ascii + 1));
        let ephemeral = build_tree(&[build_create_record(1, "/a", true, 1)]).digest();
        assert!(is_mismatch_explained(
            &[build_create_record(1, "/a", false, 1)],
            ephemeral
        ));
    }
}
