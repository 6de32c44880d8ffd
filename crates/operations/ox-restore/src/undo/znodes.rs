//! The state of a znode in the logs, and in the running ensemble.

use bytes::Bytes;
use ox_command::sequence_counter::sequence_counter;
use ox_proto::{Acl, Stat};
use ox_toolkit::snapshot::decode_owner_kind;
use ox_tree::{DataTree, OwnerKind};

/// A znode at one point of the logs.
#[derive(Clone, Debug)]
pub(super) struct LoggedZnode {
    pub(super) data: Option<Bytes>,
    pub(super) acl: Vec<Acl>,
    pub(super) kind: OwnerKind,
    pub(super) version: i32,
    pub(super) counter: i32,
    pub(super) czxid: i64,
    pub(super) mzxid: i64,
    pub(super) aversion: i32,
}

impl LoggedZnode {
    pub(super) fn read(tree: &DataTree, path: &str) -> Option<Self> {
        let node = tree.get_node(path)?;
        let stat = node.stat_persisted();
        Some(Self {
            data: node.data().map(Bytes::copy_from_slice),
            acl: node.acl().to_vec(),
            kind: match decode_owner_kind(stat.ephemeral_owner) {
                // A TTL from ZooKeeper 3.5.3 looks like a session ID.
                OwnerKind::Ephemeral(_) if node.child_names().next().is_some() => {
                    OwnerKind::Persistent
                }
                kind => kind,
            },
            version: stat.version,
            counter: stat.cversion,
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            aversion: stat.aversion,
        })
    }

    pub(super) fn is_ephemeral(&self) -> bool {
        matches!(self.kind, OwnerKind::Ephemeral(_))
    }
}

/// A znode in the running ensemble.
#[derive(Clone, Debug)]
pub(crate) struct LiveZnode {
    pub data: Option<Bytes>,
    pub stat: Stat,
    /// The ACL, if the goal asks for it.
    pub acl: Option<Vec<Acl>>,
}

impl LiveZnode {
    pub(super) fn counter(&self) -> i32 {
        sequence_counter(&self.stat)
    }
}
