//! A tree that applies the records of a log. It shares no code with the product.
//!
//! Source: storage.md 6, client-protocol.md 6.

use std::collections::{BTreeMap, BTreeSet};

use compat_tests::tree::ZnodeState;
use compat_tests::wire::Stat;
use ox_check::{AclEntry, NodeKind, Txn, TxnChange};

/// A reference model of the server state: the znodes outside `/zookeeper` with their client-visible
/// stats, and the open sessions.
pub(crate) struct StateModel {
    nodes: BTreeMap<String, ZnodeState>,
    sessions: BTreeSet<i64>,
}

impl StateModel {
    /// Creates the model of a new server: only the root znode, whose single child is `/zookeeper`.
    pub(crate) fn new() -> Self {
        let root = ZnodeState {
            data: Some(Vec::new()),
            stat: Stat {
                cversion: -1,
                num_children: 1,
                ..Stat::default()
            },
            acl: vec![(31, "world".into(), "anyone".into())],
        };
        Self {
            nodes: BTreeMap::from([("/".into(), root)]),
            sessions: BTreeSet::new(),
        }
    }

    pub(crate) fn nodes(&self) -> BTreeMap<String, ZnodeState> {
        self.nodes.clone()
    }

    pub(crate) fn node(&self, path: &str) -> Option<&ZnodeState> {
        self.nodes.get(path)
    }

    pub(crate) fn session_ids(&self) -> Vec<i64> {
        self.sessions.iter().copied().collect()
    }

    pub(crate) fn apply_txn(&mut self, txn: &Txn) {
        match &txn.change {
            change if change.is_failed() => {}
            TxnChange::Multi(parts) => parts.iter().for_each(|part| self.apply_change(txn, part)),
            change => self.apply_change(txn, change),
        }
    }

    fn apply_change(&mut self, txn: &Txn, change: &TxnChange) {
        match change {
            TxnChange::Create {
                path,
                data,
                acl,
                kind,
                ..
            } => {
                let owner = match kind {
                    NodeKind::Ephemeral => txn.session,
                    NodeKind::Persistent | NodeKind::Container | NodeKind::Ttl(_) => 0,
                };
                let stat = Stat {
                    czxid: txn.zxid,
                    mzxid: txn.zxid,
                    pzxid: txn.zxid,
                    ctime: txn.time,
                    mtime: txn.time,
                    ephemeral_owner: owner,
                    data_length: data_length(data.as_deref()),
                    ..Stat::default()
                };
                let data = data.as_deref().map(<[u8]>::to_vec);
                let acl = acl_to_tuples(acl);
                let made = ZnodeState { data, stat, acl };
                self.nodes.insert(path.to_string(), made);
                self.update_parent_stat(txn, path, 1);
            }
            TxnChange::Delete { path } => self.delete_node(txn, path),
            TxnChange::SetData {
                path,
                data,
                version,
            } => {
                let node = self.node_mut(path);
                node.data = data.as_deref().map(<[u8]>::to_vec);
                node.stat.data_length = data_length(data.as_deref());
                node.stat.version = *version;
                (node.stat.mzxid, node.stat.mtime) = (txn.zxid, txn.time);
            }
            TxnChange::SetAcl { path, acl, version } => {
                let node = self.node_mut(path);
                node.acl = acl_to_tuples(acl);
                node.stat.aversion = *version;
            }
            TxnChange::CreateSession { .. } => {
                self.sessions.insert(txn.session);
            }
            TxnChange::CloseSession { paths } => {
                let paths = paths.iter().flatten();
                paths.for_each(|path| self.delete_node(txn, path));
                self.sessions.remove(&txn.session);
            }
            TxnChange::Check { .. } | TxnChange::Multi(_) | TxnChange::Error(_) => {}
        }
    }

    fn delete_node(&mut self, txn: &Txn, path: &str) {
        self.nodes
            .remove(path)
            .expect("only what exists is deleted");
        self.update_parent_stat(txn, path, -1);
    }

    /// Updates the stat of the parent of `path` after a child is created or deleted. The
    /// client-visible cversion is incremented in both cases.
    fn update_parent_stat(&mut self, txn: &Txn, path: &str, child_count_delta: i32) {
        let (parent, _) = path.rsplit_once('/').expect("a path");
        let stat = &mut self
            .node_mut(if parent.is_empty() { "/" } else { parent })
            .stat;
        stat.num_children += child_count_delta;
        stat.cversion += 1;
        stat.pzxid = txn.zxid;
    }

    fn node_mut(&mut self, path: &str) -> &mut ZnodeState {
        let node = self.nodes.get_mut(path);
        node.unwrap_or_else(|| panic!("{path} is changed and does not exist"))
    }
}

fn data_length(data: Option<&[u8]>) -> i32 {
    i32::try_from(data.map_or(0, <[u8]>::len)).expect("the value is in range")
}

fn acl_to_tuples(acl: &[AclEntry]) -> Vec<(i32, String, String)> {
    let entry = |entry: &AclEntry| (entry.perms, entry.scheme.to_string(), entry.id.to_string());
    acl.iter().map(entry).collect()
}
