//! The public view of a znode.

use std::ops::Range;
use std::sync::Arc;

use ox_proto::{Acl, Stat, StatPersisted};

use super::DataTree;
use crate::acl_table::OPEN_ACL_NUMBER;
use crate::blob::Modification;
use crate::owner::{OwnerKind, owner_kind};
use crate::znode::Znode;

/// A reference to a znode in a tree.
#[derive(Clone, Copy)]
pub struct NodeRef<'a> {
    pub(crate) tree: &'a DataTree,
    pub(crate) id: u32,
    pub(crate) znode: &'a Znode,
}

impl<'a> NodeRef<'a> {
    pub fn path(&self) -> String {
        self.tree.node_path(self.id)
    }

    /// Returns the znode's data, or `None` if the data is null. Null data is distinct from empty
    /// data.
    #[inline]
    pub fn data(&self) -> Option<&'a [u8]> {
        self.znode.blob.data()
    }

    /// Returns the stat as it is sent to clients: `cversion` also counts deleted children, and only
    /// ephemeral znodes have an owner.
    #[inline]
    pub fn stat(&self) -> Stat {
        self.client_stat(&self.stat_persisted(), self.znode.blob.data_len())
    }

    /// Like [`Self::stat`], given the result of [`Self::stat_persisted`] and the data length.
    #[inline]
    pub(crate) fn client_stat(&self, stored: &StatPersisted, data_length: usize) -> Stat {
        // Both fit, because they are bounded by what a log record or a client's request can hold.
        let num_children = i32::try_from(self.child_count()).unwrap_or(i32::MAX);
        let ephemeral_owner = match owner_kind(stored.ephemeral_owner, &self.tree.options()) {
            OwnerKind::Ephemeral(session) => session.0,
            OwnerKind::Persistent | OwnerKind::Container | OwnerKind::Ttl(_) => 0,
        };
        Stat {
            czxid: stored.czxid,
            mzxid: stored.mzxid,
            ctime: stored.ctime,
            mtime: stored.mtime,
            version: stored.version,
            cversion: stored.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stored.aversion,
            ephemeral_owner,
            data_length: i32::try_from(data_length).unwrap_or(i32::MAX),
            num_children,
            pzxid: stored.pzxid,
        }
    }

    /// Returns the stat in the form that is stored in snapshots and used to compute the digest.
    #[inline]
    pub fn stat_persisted(&self) -> StatPersisted {
        self.stat_with_modification(self.znode.blob.modification())
    }

    /// Like [`Self::stat_persisted`], given the znode's last modification.
    #[inline(always)]
    pub(super) fn stat_with_modification(
        &self,
        modification: Option<Modification>,
    ) -> StatPersisted {
        let (tree, id, node) = (self.tree, self.id, self.znode);
        let (cversion, pzxid) = match tree.directory_for_znode(node) {
            Some(directory) => (directory.cversion, directory.pzxid),
            None => (0, node.czxid),
        };
        let aversion = if node.acl.has_aversion() {
            tree.stored_aversion(id)
        } else {
            0
        };
        let (mzxid, mtime) = match modification {
            Some(modification) => (modification.zxid, modification.time),
            None => (node.czxid, node.ctime),
        };
        StatPersisted {
            czxid: node.czxid,
            mzxid,
            ctime: node.ctime,
            mtime,
            version: node.version,
            cversion,
            aversion,
            ephemeral_owner: if node.acl.is_owned() {
                tree.owned.ephemeral_owner(id)
            } else {
                0
            },
            pzxid,
        }
    }

    /// Returns this znode's contribution to the tree digest.
    #[inline]
    pub fn digest(&self) -> u32 {
        self.znode.digest
    }

    /// Like [`Self::acl`], but returns `None` for the open ACL (`world:anyone:cdrwa`).
    #[inline]
    pub fn restricted_acl(&self) -> Option<&'a Arc<[Acl]>> {
        (self.znode.acl.acl_number() != OPEN_ACL_NUMBER).then(|| self.acl())
    }

    #[inline]
    pub fn acl(&self) -> &'a Arc<[Acl]> {
        self.tree.acls.get_acl(self.znode.acl.acl_number())
    }

    #[inline]
    pub fn child_count(&self) -> usize {
        self.child_ids().len()
    }

    /// Returns the child names in unspecified order.
    pub fn child_names(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let tree = self.tree;
        self.child_ids().iter().map(move |id| tree.name(*id))
    }

    /// Like [`Self::child_names`], but as bytes, which avoids UTF-8 validation.
    pub fn children_as_bytes(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let nodes = &self.tree.nodes;
        self.child_ids().iter().map(|id| nodes[*id].blob.name())
    }

    /// Returns the children within a range of child list indexes, clamped to the child count.
    /// Indexes are not stable, because deleting a child moves the last child into its place.
    pub fn children_in_range(
        &self,
        index_range: Range<usize>,
    ) -> impl Iterator<Item = (&'a str, Self)> + use<'a> {
        let tree = self.tree;
        let ids = self.child_ids().get(index_range).unwrap_or_default();
        ids.iter().map(move |&id| {
            let znode = &tree.nodes[id];
            (tree.name(id), Self { tree, id, znode })
        })
    }

    #[inline]
    fn child_ids(&self) -> &'a [u32] {
        let directory = self.tree.directory_for_znode(self.znode);
        directory.map_or(&[], |directory| &directory.children)
    }
}
