//! Counts what a replay changes or leaves out by design.

use ox_proto::{Acl, Txn, path};
use ox_toolkit::operation::flatten_operations;
use ox_tree::DataTree;

use super::requests::is_replayed;

#[derive(Default)]
pub(super) struct Adjustments {
    /// Ephemeral, container and TTL nodes that were created as persistent znodes.
    pub(super) made_persistent: u64,
    pub(super) rewritten_acls: u64,
    /// Znodes of the seed and logged operations in `/zookeeper`, such as quotas.
    pub(super) reserved: u64,
    /// Transactions that were sent as several requests.
    pub(super) split: u64,
}

impl Adjustments {
    pub(super) fn count_seed(&mut self, tree: &DataTree) {
        let mut paths = vec![path::ROOT_PATH.to_owned()];
        while let Some(parent) = paths.pop() {
            if let Some(node) = tree.get_node(&parent) {
                let is_persistent = node.stat_persisted().ephemeral_owner == 0;
                self.count(&parent, Some(node.acl()), is_persistent);
                paths.extend(
                    node.child_names()
                        .map(|name| path::join_child(&parent, name)),
                );
            }
        }
    }

    pub(super) fn count_txn(&mut self, txn: &Txn) {
        let operations = flatten_operations(txn);
        if operations.iter().any(|txn| matches!(txn, Txn::Error(_))) {
            return;
        }
        for operation in operations {
            let (acl, is_persistent) = match operation {
                Txn::Create(txn) | Txn::Create2(txn) => (Some(&txn.acl[..]), !txn.ephemeral),
                Txn::CreateContainer(txn) => (Some(&txn.acl[..]), false),
                Txn::CreateTtl(txn) => (Some(&txn.acl[..]), false),
                Txn::SetAcl(txn) => (Some(&txn.acl[..]), true),
                _ => (None, true),
            };
            if let Some(path) = operation.path() {
                self.count(path, acl, is_persistent);
            }
        }
    }

    fn count(&mut self, path: &str, acl: Option<&[Acl]>, is_persistent: bool) {
        if is_replayed(path) {
            self.made_persistent += u64::from(!is_persistent);
            self.rewritten_acls += u64::from(acl.is_some_and(|acl| acl != [Acl::world(Acl::ALL)]));
        } else {
            self.reserved += 1;
        }
    }
}
