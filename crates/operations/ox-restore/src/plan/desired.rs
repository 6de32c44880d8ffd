//! The state to which a znode is restored.

use bytes::Bytes;
use ox_proto::{Acl, Create, CreateMode, OpCode};
use ox_tree::OwnerKind;

/// The desired state of a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredZnode {
    pub path: String,
    pub data: Option<Bytes>,
    pub acl: Vec<Acl>,
    pub kind: OwnerKind,
    /// The lowest sequence number that the next sequential child may get.
    pub sequence: i32,
    /// The data version that the znode had, or 0 if it is unknown. It is not restored.
    pub version: i32,
}

impl DesiredZnode {
    /// Returns an empty znode with the open ACL.
    pub fn empty(path: String) -> Self {
        Self {
            path,
            data: Some(Bytes::new()),
            acl: vec![Acl::world(Acl::ALL)],
            kind: OwnerKind::Persistent,
            sequence: 0,
            version: 0,
        }
    }
}

pub(crate) fn build_create_request(desired: DesiredZnode) -> Create {
    let (op, mode, ttl) = match desired.kind {
        OwnerKind::Container => (OpCode::CreateContainer, CreateMode::Container, -1),
        OwnerKind::Ttl(ttl) => (OpCode::CreateTtl, CreateMode::PersistentWithTtl, ttl),
        OwnerKind::Persistent | OwnerKind::Ephemeral(_) => {
            (OpCode::Create, CreateMode::Persistent, -1)
        }
    };
    Create {
        op,
        path: desired.path,
        data: desired.data,
        acl: Some(desired.acl.into_iter().map(Into::into).collect()),
        flags: mode.flags(),
        ttl,
    }
}
