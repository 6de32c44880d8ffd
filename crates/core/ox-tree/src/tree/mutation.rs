//! The primitive mutations of the tree.
//!
//! Invariant: each keeps the path index, child lists, digest and data size up to date. The callers in
//! `apply` and `image` handle quotas and the order of changes within a transaction.

use ox_proto::{Acl, Stat, StatPersisted, Zxid, path};

use super::sizes::allocation_size;
use super::{DataTree, NewNode};
use crate::acl_table::OPEN_ACL_NUMBER;
use crate::blob::{Modification, ZnodeBlob};
use crate::digest::child_change_delta;
use crate::sequence::SEQUENCE_WARNING_THRESHOLD;
use crate::slab::{NO_ID, ROOT_ID};
use crate::znode::{AclAndFlags, Directory, DirectoryLink, Znode};

/// The minimum capacity that a child list retains when shrinking.
const MIN_CHILD_CAPACITY: usize = 16;

impl DataTree {
    /// Inserts a new child of `parent` and returns its ID. No znode may exist at `path` yet.
    pub(crate) fn insert(&mut self, parent: u32, path: &str, new_node: NewNode<'_>) -> u32 {
        self.insert_with_hash(parent, path, self.hash_path(path), new_node)
    }

    /// Like [`insert`](Self::insert), with a precomputed hash.
    pub(crate) fn insert_with_hash(
        &mut self,
        parent: u32,
        path: &str,
        hash: u32,
        new_node: NewNode<'_>,
    ) -> u32 {
        let parent = self.get_or_create_directory(parent);
        let name = &path[self.directories[parent].path.len() + 1..];
        let position = self.directories[parent].children.len();
        let blob = ZnodeBlob::new(name.as_bytes(), new_node.data, new_node.modification());
        self.heap_bytes += allocation_size(blob.allocated_len());
        let id = self.nodes.insert(Znode {
            blob,
            link: DirectoryLink::child_of(parent),
            position: u32::try_from(position).expect("no more children than znodes"),
            ..Znode::default()
        });
        let siblings = &mut self.directories[parent].children;
        if position == siblings.capacity() && MIN_CHILD_CAPACITY <= position {
            // Doubling would waste up to four bytes per child.
            siblings.reserve_exact(position / 4);
        }
        siblings.push(id);
        let length = new_node.data.map_or(0, <[u8]>::len);
        self.adjust_ancestors(parent, 1, name.len().cast_signed(), length.cast_signed());
        self.index.insert(hash, id);
        self.data_size += (path_size(path) + length).cast_signed();
        self.longest_data = self.longest_data.max(length);
        self.set_stat(id, &new_node.stat, new_node.acl);
        self.update_digest_with_precomputed(id, new_node.digest);
        id
    }

    /// Replaces a znode's content, keeping its path and children.
    pub(crate) fn overwrite_node(&mut self, id: u32, new_node: NewNode<'_>) {
        self.remove_from_side_tables(id);
        self.set_blob(id, new_node.data, new_node.modification());
        self.set_stat(id, &new_node.stat, new_node.acl);
        self.update_digest(id);
    }

    #[cfg(test)]
    pub(crate) fn remove(&mut self, id: u32, path: &str) {
        self.remove_with_hash(id, path, self.hash_path(path));
    }

    /// Removes the leaf znode `id`, given its path and the hash of that path.
    pub(crate) fn remove_with_hash(&mut self, id: u32, path: &str, hash: u32) {
        debug_assert!(
            id != ROOT_ID && self.child_ids(id).is_empty(),
            "only leaves can be removed"
        );
        if !self.listings.is_empty() {
            self.preserve_listed_names(id);
        }
        self.digest = self.digest.wrapping_sub(self.nodes[id].digest.into());
        let length = self.data_len(id).cast_signed();
        self.data_size -= path_size(path).cast_signed() + length;
        self.remove_from_side_tables(id);
        let parent = self.parent_directory_id(id);
        let node = self.nodes.remove(id);
        if let Some(own) = node.link.own() {
            self.heap_bytes -= self.directories.remove(own).path.len();
        }
        self.index.remove(hash, id);
        self.adjust_ancestors(parent, -1, -node.blob.name().len().cast_signed(), -length);
        self.heap_bytes -= allocation_size(node.blob.allocated_len());
        let siblings = &mut self.directories[parent].children;
        siblings.swap_remove(node.position as usize);
        if let Some(moved) = siblings.get(node.position as usize) {
            self.nodes[*moved].position = node.position;
        }
        if siblings.len() * 4 < siblings.capacity() && siblings.capacity() > MIN_CHILD_CAPACITY {
            siblings.shrink_to(siblings.len() * 2);
        }
    }

    /// Adjusts the descendant count and size of a parent znode and of all its ancestors.
    fn adjust_ancestors(&mut self, mut directory: u32, znodes: i32, names: isize, data: isize) {
        while directory != NO_ID {
            let ancestor = &mut self.directories[directory];
            ancestor.descendants = ancestor.descendants.wrapping_add_signed(znodes);
            ancestor.descendant_bytes = ancestor.descendant_bytes.wrapping_add_signed(names + data);
            ancestor.descendant_data_bytes =
                ancestor.descendant_data_bytes.wrapping_add_signed(data);
            directory = ancestor.parent;
        }
    }

    /// Replaces the data without updating the stat or the total data size.
    pub(crate) fn replace_data(&mut self, id: u32, data: Option<&[u8]>) {
        let size = self.data_size;
        self.set_blob(id, data, self.nodes[id].blob.modification());
        self.data_size = size;
        self.update_digest(id);
    }

    /// Applies a setData to the znode `id` at `path`. Returns its previous data length and its new
    /// stat.
    #[inline]
    pub(crate) fn set_data(
        &mut self,
        (id, path): (u32, &str),
        data: Option<&[u8]>,
        version: i32,
        modification: Modification,
        digest: Option<u32>,
    ) -> (usize, Stat) {
        let old_length = self.set_blob(id, data, Some(modification));
        self.nodes[id].version = version;
        let node = self.node_by_id(id);
        let stored = node.stat_with_modification(Some(modification));
        let stat = node.client_stat(&stored, data.map_or(0, <[u8]>::len));
        // The stat of a parent also depends on its children, so its digest is always recomputed.
        let digest = digest.filter(|_| node.znode.link.own().is_none());
        let digest = digest.unwrap_or_else(|| self.digest_of(path, data, &stored));
        self.update_digest_with_precomputed(id, Some(digest));
        (old_length, stat)
    }

    pub(crate) fn set_acl(&mut self, id: u32, acl: &[Acl]) {
        let number = self.acls.intern_acl(acl);
        let acl = &mut self.nodes[id].acl;
        let old = acl.acl_number();
        acl.set_acl_number(number);
        self.acls.decrement_ref_count(old);
    }

    pub(crate) fn set_aversion(&mut self, id: u32, aversion: i32) {
        self.store_aversion(id, aversion);
        self.update_digest(id);
    }

    /// Sets a znode's `cversion` and `pzxid` after one of its children was created or deleted.
    pub(crate) fn record_child_change(&mut self, id: u32, cversion: i32, pzxid: i64) {
        let directory = self.get_or_create_directory(id);
        let before = &self.directories[directory];
        if self.is_in_digest(&before.path) {
            let delta = child_change_delta((before.cversion, before.pzxid), (cversion, pzxid));
            self.set_digest(id, self.nodes[id].digest ^ delta);
        }
        self.set_cversion_and_pzxid(directory, cversion, pzxid);
    }

    #[inline]
    fn set_cversion_and_pzxid(&mut self, directory: u32, cversion: i32, pzxid: i64) {
        let directory = &mut self.directories[directory];
        directory.cversion = cversion;
        directory.pzxid = pzxid;
        if cversion >= SEQUENCE_WARNING_THRESHOLD {
            self.high_counters.insert(directory.node);
        }
    }

    /// Writes the ensemble configuration to `/zookeeper/config`. This is not a transaction: each
    /// server does it independently (storage.md 10.1).
    pub fn set_config(&mut self, text: &str, version: Zxid, time: i64) {
        // A snapshot from ZooKeeper 3.4 lacks this znode.
        if self.resolve_path(path::CONFIG_PATH).is_none() {
            self.insert_built_in_znode(path::CONFIG_PATH);
        }
        if let Some(id) = self.resolve_path(path::CONFIG_PATH) {
            let modification = Modification {
                zxid: version.0,
                time,
            };
            let data = Some(text.as_bytes());
            self.set_data((id, path::CONFIG_PATH), data, -1, modification, None);
        }
    }

    /// Records that all transactions up to `zxid` are applied.
    pub(crate) fn advance_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = self.last_zxid.max(zxid);
        self.last_applied_zxid = self.last_applied_zxid.max(zxid);
    }

    /// Replaces the data and the modification, and returns the previous data length.
    #[inline(always)]
    fn set_blob(
        &mut self,
        id: u32,
        data: Option<&[u8]>,
        modification: Option<Modification>,
    ) -> usize {
        let node = &mut self.nodes[id];
        let (old_length, before) = (node.blob.data_len(), node.blob.allocated_len());
        node.blob.set_data(data, modification);
        let after = node.blob.allocated_len();
        if before != after {
            self.heap_bytes += allocation_size(after);
            self.heap_bytes -= allocation_size(before);
        }
        let length = data.map_or(0, <[u8]>::len);
        let growth = length.cast_signed() - old_length.cast_signed();
        if growth != 0 {
            self.data_size += growth;
            self.longest_data = self.longest_data.max(length);
            self.adjust_ancestors(self.parent_directory_id(id), 0, 0, growth);
        }
        old_length
    }

    /// Sets a znode's ACL and its stat, except for `mzxid` and `mtime`. The znode must not have
    /// entries in the auxiliary tables that hold rarely used fields, such as the ephemeral owner.
    fn set_stat(&mut self, id: u32, stat: &StatPersisted, acl: u32) {
        let node = &mut self.nodes[id];
        self.newest_czxid = self.newest_czxid.max(stat.czxid);
        node.czxid = stat.czxid;
        node.ctime = stat.ctime;
        node.version = stat.version;
        node.acl = AclAndFlags::new(acl);
        if stat.ephemeral_owner != 0 {
            node.acl.set_owned(true);
            self.owned.insert(id, stat.ephemeral_owner, &self.options);
        }
        if stat.aversion != 0 {
            self.store_aversion(id, stat.aversion);
        }
        let is_plain = stat.cversion == 0 && stat.pzxid == stat.czxid;
        if !is_plain || self.nodes[id].link.own().is_some() {
            let directory = self.get_or_create_directory(id);
            self.set_cversion_and_pzxid(directory, stat.cversion, stat.pzxid);
        }
    }

    fn store_aversion(&mut self, id: u32, aversion: i32) {
        let flags = &mut self.nodes[id].acl;
        if aversion != 0 {
            self.aversions.insert(id, aversion);
        } else if flags.has_aversion() {
            self.aversions.remove(&id);
        }
        flags.set_has_aversion(aversion != 0);
    }

    /// Removes a znode's entries from the auxiliary tables, which hold rarely used fields such as
    /// the ephemeral owner.
    fn remove_from_side_tables(&mut self, id: u32) {
        let acl = self.nodes[id].acl;
        if acl.acl_number() != OPEN_ACL_NUMBER {
            self.acls.decrement_ref_count(acl.acl_number());
        }
        if acl.is_owned() {
            self.owned.remove(id, &self.options);
        }
        if acl.has_aversion() {
            self.store_aversion(id, 0);
        }
        if !self.high_counters.is_empty() {
            self.high_counters.remove(&id);
        }
        self.nodes[id].acl = AclAndFlags::new(OPEN_ACL_NUMBER);
    }

    #[inline]
    fn get_or_create_directory(&mut self, id: u32) -> u32 {
        (self.nodes[id].link.own()).unwrap_or_else(|| self.create_directory(id))
    }

    #[inline(never)]
    fn create_directory(&mut self, id: u32) -> u32 {
        let path = self.node_path(id);
        self.heap_bytes += path.len();
        let directory = self.directories.insert(Directory {
            path: path.into(),
            children: Vec::new(),
            descendants: 0,
            descendant_bytes: 0,
            descendant_data_bytes: 0,
            pzxid: self.nodes[id].czxid,
            cversion: 0,
            node: id,
            parent: self.parent_directory_id(id),
        });
        self.nodes[id].link = DirectoryLink::owner_of(directory);
        directory
    }
}

/// Returns a path's contribution to the data size, which Apache ZooKeeper counts in UTF-16 code
/// units. Valid paths contain no surrogate pairs.
fn path_size(path: &str) -> usize {
    if ox_jute::is_ascii(path.as_bytes()) {
        path.len()
    } else {
        path.chars().count()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::TreeOptions;

    const TREE_OPTIONS: TreeOptions = TreeOptions {
        extended_types: false,
        emulate_353_ttl: false,
        digest: true,
    };

    /// Returns the number of entries in each of the tree's internal tables.
    fn table_sizes(tree: &DataTree) -> [usize; 7] {
        [
            tree.nodes.len(),
            tree.directories.len(),
            tree.aversions.len(),
            tree.acls.sorted_acls().len(),
            tree.owned.ephemeral_count(),
            tree.data_size.cast_unsigned(),
            tree.memory_bytes(),
        ]
    }

    #[test]
    fn deleted_znode_leaves_no_table_entries() {
        let mut tree = DataTree::new(1, TREE_OPTIONS);
        let (before, digest) = (table_sizes(&tree), tree.digest());
        let mut add = |parent, path, owner| {
            let acl = tree.acls.intern_acl(&[Acl::world(owner)]);
            let ephemeral_owner = i64::from(owner);
            let stat = StatPersisted {
                aversion: 3,
                ephemeral_owner,
                ..StatPersisted::default()
            };
            tree.insert(
                parent,
                path,
                NewNode {
                    stat,
                    acl,
                    data: Some(b"data"),
                    digest: None,
                },
            )
        };
        let a = add(ROOT_ID, "/a", 0);
        let b = add(a, "/a/b", 7);
        assert_eq!(table_sizes(&tree)[..6], [6, 3, 3, 3, 1, 44 + 2 + 4 + 4 + 4]);
        tree.remove(b, "/a/b");
        tree.remove(a, "/a");
        assert_eq!((table_sizes(&tree), tree.digest()), (before, digest));
    }

    #[test]
    fn reverse_iteration_sees_every_surviving_child() {
        let mut tree = DataTree::new(1, TREE_OPTIONS);
        let path = |n: usize| format!("/{n}");
        let add = |n| {
            let (stat, data) = (StatPersisted::default(), None);
            let acl = OPEN_ACL_NUMBER;
            tree.insert(
                ROOT_ID,
                &path(n),
                NewNode {
                    stat,
                    acl,
                    data,
                    digest: None,
                },
            )
        };
        let ids: Vec<u32> = (0..100).map(add).collect();
        let mut seen = BTreeSet::new();
        let mut rest = usize::MAX;
        let mut going = ids.iter().enumerate().step_by(3);
        while rest > 0 {
            let root = tree.get_node("/").expect("the root exists");
            let end = rest.min(root.child_count());
            rest = end.saturating_sub(10);
            seen.extend(
                root.children_in_range(rest..end)
                    .map(|(name, _)| name.to_owned()),
            );
            for (n, &id) in going.by_ref().take(2) {
                tree.remove(id, &path(n));
            }
        }
        let mut left = tree.get_node("/").expect("the root exists").child_names();
        assert!(left.all(|name| seen.contains(name)));
    }

    #[test]
    fn child_list_releases_capacity() {
        let mut tree = DataTree::new(1, TREE_OPTIONS);
        let path = |n| format!("/{n}");
        let ids: Vec<u32> = (0..1_000)
            .map(|n| {
                let (stat, data) = (StatPersisted::default(), None);
                tree.insert(
                    ROOT_ID,
                    &path(n),
                    NewNode {
                        stat,
                        acl: OPEN_ACL_NUMBER,
                        data,
                        digest: None,
                    },
                )
            })
            .collect();
        for (n, id) in ids.into_iter().enumerate() {
            tree.remove(id, &path(n));
        }
        assert!(tree.directories[ROOT_ID].children.capacity() <= MIN_CHILD_CAPACITY);
    }
}
