//! Keeps the tree digest and the cached digests of znodes up to date.

use ox_proto::{StatPersisted, path};

use super::DataTree;
use crate::digest;
use crate::slab::ROOT_ID;

impl DataTree {
    /// Returns whether the znode at `path` contributes to the tree digest.
    #[inline]
    pub fn is_in_digest(&self, path: &str) -> bool {
        self.options.digest && !digest::is_excluded_from_digest(path)
    }

    /// Returns the contribution to the tree digest of a znode with this content.
    #[inline]
    pub fn digest_of(&self, path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u32 {
        if self.is_in_digest(path) {
            digest::compute_digest(path, data, stat)
        } else {
            0
        }
    }

    /// Updates the digest after a znode has changed.
    pub(super) fn update_digest(&mut self, id: u32) {
        self.set_digest(id, self.compute_digest(id));
    }

    /// Like [`Self::update_digest`], but uses a precomputed digest if there is one.
    pub(super) fn update_digest_with_precomputed(&mut self, id: u32, precomputed: Option<u32>) {
        match precomputed {
            Some(digest) => self.set_digest(id, digest),
            None => self.update_digest(id),
        }
        debug_assert!(
            precomputed.is_none() || self.is_cached_digest_current(id),
            "the prepared and applied digests differ"
        );
    }

    #[inline]
    pub(super) fn set_digest(&mut self, id: u32, digest: u32) {
        let before = std::mem::replace(&mut self.nodes[id].digest, digest);
        self.digest = self
            .digest
            .wrapping_sub(before.into())
            .wrapping_add(digest.into());
    }

    /// Returns whether the cached digest of a znode equals a freshly computed value.
    pub(crate) fn is_cached_digest_current(&self, id: u32) -> bool {
        self.nodes[id].digest == self.compute_digest(id)
    }

    fn compute_digest(&self, id: u32) -> u32 {
        let view = self.node_by_id(id);
        let stat = view.stat_persisted();
        if id == ROOT_ID {
            return self.digest_of(path::ROOT_PATH, view.data(), &stat);
        }
        let parent = self.parent_path(id);
        if self.is_in_digest(parent) && parent != path::ZOOKEEPER_PATH {
            digest::compute_leaf_digest(parent, view.znode.blob.name_and_data(), &stat)
        } else {
            0
        }
    }
}
