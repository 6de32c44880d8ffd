//! The tree's storage, path lookups and primitive mutations.
//!
//! Invariants: every znode except the root is indexed by the hash of its path, and is listed in its
//! parent's directory at its recorded position. The digest equals the result of a full traversal
//! (`invariants.rs`). A lookup compares the name and the parent's path, and never walks up the
//! tree. Source: `org.apache.zookeeper.server.DataTree`; decision 0003 compares layouts.

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::{Acl, SessionId, StatPersisted, Zxid, path};

use crate::acl_table::{AclTable, OPEN_ACL_NUMBER};
use crate::blob::ZnodeBlob;
use crate::digest::{self, DigestPrefix};
use crate::index::PathIndex;
use crate::owner::{TreeOptions, is_ttl_owner};
use crate::owner_index::{OwnerIndex, TtlNodeCounters};
use crate::quota_paths::QuotaPaths;
use crate::sequence::SEQUENCE_WARNING_THRESHOLD;
use crate::slab::{ChunkedSlab, NO_ID, ROOT_ID};
use crate::znode::{AclAndFlags, Directory, Znode};

mod node;
mod sizes;

pub use node::NodeRef;
pub use sizes::SubtreeSize;
use sizes::allocation_size;

/// The root's contribution to the approximate data size. Apache ZooKeeper stores the root under
/// both the empty path and `/`, and counts one byte for the path `/`.
const ROOT_DATA_SIZE: isize = path::ROOT_PATH.len().cast_signed();

/// The minimum capacity that a child list retains when shrinking.
const MIN_CHILD_CAPACITY: usize = 16;

/// The znode tree as of the last applied transaction.
pub struct DataTree {
    pub(crate) nodes: ChunkedSlab<Znode>,
    directories: ChunkedSlab<Directory>,
    pub(crate) index: PathIndex,
    pub(crate) acls: AclTable,
    aversions: HashMap<u32, i32, FixedState>,
    owned: OwnerIndex,
    /// The znodes whose sequence counter has reached [`SEQUENCE_WARNING_THRESHOLD`].
    pub(crate) high_counters: BTreeSet<u32>,
    pub(crate) governed: QuotaPaths,
    options: TreeOptions,
    last_zxid: Zxid,
    /// The highest czxid of any znode so far.
    newest_czxid: i64,
    digest: i64,
    /// The total size of all paths and data, excluding size changes of `zookeeper_stats` znodes.
    data_size: isize,
    /// The memory allocated for names, data and the paths of parent znodes.
    heap_bytes: usize,
    /// The largest data size of any znode so far.
    longest_data: usize,
    /// TTL node changes since the last [`Self::take_ttl_node_counters`].
    pub(crate) ttl_changes: TtlNodeCounters,
}

/// The content of a znode to insert or overwrite.
pub(crate) struct NewNode<'a> {
    pub(crate) stat: StatPersisted,
    /// The ID of the interned ACL. The znode takes ownership of one reference to that ACL.
    pub(crate) acl: u32,
    pub(crate) data: Option<&'a [u8]>,
    /// The znode's digest, if already computed.
    pub(crate) digest: Option<u32>,
}

impl DataTree {
    /// Creates the initial tree: the root, `/zookeeper`, `/zookeeper/quota` and
    /// `/zookeeper/config`.
    pub fn new(hash_seed: u64, options: TreeOptions) -> Self {
        let mut tree = Self::with_only_root(hash_seed, options);
        for path in [path::ZOOKEEPER_PATH, path::QUOTA_PATH, path::CONFIG_PATH] {
            let is_config = path == path::CONFIG_PATH;
            let acl = if is_config {
                tree.acls.intern_acl(&[Acl::world(Acl::READ)])
            } else {
                OPEN_ACL_NUMBER
            };
            let aversion = if is_config { -1 } else { 0 };
            let stat = StatPersisted {
                aversion,
                ..StatPersisted::default()
            };
            let parent = tree
                .resolve_path(path::parent_path(path))
                .expect("the parent was just created");
            tree.insert(
                parent,
                path,
                NewNode {
                    stat,
                    acl,
                    data: Some(b""),
                    digest: None,
                },
            );
        }
        tree
    }

    /// Creates a tree that contains only the root.
    pub(crate) fn with_only_root(hash_seed: u64, options: TreeOptions) -> Self {
        let mut tree = Self {
            nodes: ChunkedSlab::new(),
            directories: ChunkedSlab::new(),
            index: PathIndex::new(hash_seed),
            acls: AclTable::new(hash_seed),
            aversions: HashMap::default(),
            owned: OwnerIndex::default(),
            high_counters: BTreeSet::new(),
            governed: QuotaPaths::default(),
            options,
            last_zxid: Zxid::ZERO,
            newest_czxid: 0,
            digest: 0,
            data_size: ROOT_DATA_SIZE,
            heap_bytes: allocation_size(0),
            longest_data: 0,
            ttl_changes: TtlNodeCounters::default(),
        };
        let root = Znode {
            blob: ZnodeBlob::new(b"", Some(b"")),
            directory: ROOT_ID,
            ..Znode::default()
        };
        tree.nodes.insert(root);
        tree.directories.insert(Directory {
            node: ROOT_ID,
            ..Directory::default()
        });
        tree.directories[ROOT_ID].prefix = tree.compute_digest_prefix(ROOT_ID);
        tree.update_digest(ROOT_ID);
        tree
    }

    /// Looks up a znode. Both `/` and the empty path refer to the root.
    pub fn get_node(&self, path: &str) -> Option<NodeRef<'_>> {
        self.resolve_path(path).map(|id| self.node_by_id(id))
    }

    #[inline]
    pub(crate) fn node_by_id(&self, id: u32) -> NodeRef<'_> {
        let znode = &self.nodes[id];
        NodeRef {
            tree: self,
            id,
            znode,
        }
    }

    pub fn options(&self) -> TreeOptions {
        self.options
    }

    /// Returns the zxid of the last applied transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Sets the last applied zxid after the tree has been loaded from a snapshot.
    pub fn set_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = zxid;
    }

    /// Returns the digest of the tree in ZooKeeper's digest format version 2, or 0 if digests are
    /// disabled.
    pub fn digest(&self) -> i64 {
        self.digest
    }

    /// Returns the number of znodes, counting the root once.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the total length of all paths and data, as Apache ZooKeeper counts it.
    ///
    /// The value can drift downward, and is recomputed at startup. The drift occurs because the
    /// server's own updates to a `zookeeper_stats` znode are not counted, but deleting that znode
    /// subtracts its full length.
    pub fn approximate_data_size(&self) -> i64 {
        i64::try_from(self.data_size).expect("less than 2^63 bytes")
    }

    /// Returns the largest data size of any znode since the tree was loaded.
    pub fn max_data_len(&self) -> usize {
        self.longest_data
    }

    pub fn ephemeral_count(&self) -> usize {
        self.owned.ephemeral_count()
    }

    /// Returns the number of ephemeral znodes that a session owns.
    pub fn session_ephemeral_count(&self, session: SessionId) -> usize {
        self.owned.session_ephemeral_count(session)
    }

    /// Returns the paths of a session's ephemeral znodes in sorted order.
    pub fn ephemeral_paths(&self, session: SessionId) -> impl Iterator<Item = String> + use<> {
        let ids = self.owned.ephemeral_ids(session);
        let mut paths: Vec<String> = ids.map(|id| self.node_path(id)).collect();
        paths.sort_unstable();
        paths.into_iter()
    }

    /// Returns the sessions that own ephemerals, sorted.
    pub fn sessions_with_ephemerals(&self) -> impl Iterator<Item = SessionId> {
        self.owned.owning_sessions()
    }

    /// Iterates over the container znodes whose ID is at least `start_id`, along with their IDs. A
    /// znode's ID is stable for its lifetime.
    pub fn container_nodes(&self, start_id: u32) -> impl Iterator<Item = (u32, NodeRef<'_>)> {
        self.owned
            .container_ids(start_id)
            .map(|id| (id, self.node_by_id(id)))
    }

    /// Like [`Self::container_nodes`], but for TTL nodes.
    pub fn ttl_nodes(&self, start_id: u32) -> impl Iterator<Item = (u32, NodeRef<'_>)> {
        self.owned
            .ttl_nodes(start_id)
            .map(|id| (id, self.node_by_id(id)))
    }

    /// Returns the number of TTL nodes created and deleted since the last call.
    pub fn take_ttl_node_counters(&mut self) -> TtlNodeCounters {
        std::mem::take(&mut self.ttl_changes)
    }

    /// Returns the path of a TTL node that is mistaken for an ephemeral znode of an unknown session
    /// because extended types are disabled. The server must not start with such a tree, because it
    /// would delete the znode (storage.md 10.2).
    pub fn find_unrecognized_ttl_node(
        &self,
        is_live_session: impl Fn(SessionId) -> bool,
    ) -> Option<String> {
        let mut sessions = self.owned.owning_sessions();
        let session =
            sessions.find(|session| is_ttl_owner(session.0) && !is_live_session(*session))?;
        self.ephemeral_paths(session).next()
    }

    /// Returns the number of descendants of a path. As in Apache ZooKeeper, the count for the empty
    /// path is one higher than for `/`.
    pub fn descendant_count(&self, path: &str) -> Option<i32> {
        let top = self.resolve_path(path)?;
        let count = self.descendant_count_by_id(top) + u32::from(path.is_empty());
        Some(i32::try_from(count).unwrap_or(i32::MAX))
    }

    /// Returns the path and sequence counter of each znode whose counter has reached
    /// [`SEQUENCE_WARNING_THRESHOLD`].
    pub fn high_sequence_counters(&self) -> impl ExactSizeIterator<Item = (String, i32)> {
        let ids = self.high_counters.iter();
        ids.map(|&id| (self.node_path(id), self.cversion(id)))
    }
}

/// Methods that compare the transaction histories of two trees.
impl DataTree {
    /// Returns the zxid of the latest transaction that is known to be in both trees, or 0 if there
    /// is none.
    ///
    /// A znode that has the same zxid and timestamp in both trees was written by the same
    /// transaction, so the two histories are identical up to that transaction.
    pub fn latest_shared_zxid(&self, other: &Self) -> Zxid {
        let slots = 0..u32::try_from(self.nodes.id_upper_bound()).unwrap_or(NO_ID);
        let mut latest = 0;
        // Later slots tend to hold newer znodes, so scanning in reverse avoids most lookups.
        for id in slots.rev().filter(|&id| self.nodes[id].parent != NO_ID) {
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
        Zxid(latest)
    }
}

/// Methods that look up znodes by their ID.
impl DataTree {
    pub(crate) fn resolve_path(&self, path: &str) -> Option<u32> {
        if path.is_empty() || path == path::ROOT_PATH {
            return Some(ROOT_ID);
        }
        self.resolve_path_with_hash(path, self.hash_path(path))
    }

    /// Like [`resolve_path`](Self::resolve_path), for a non-root path with a precomputed hash.
    pub(crate) fn resolve_path_with_hash(&self, path: &str, hash: u32) -> Option<u32> {
        self.index
            .find_node_id(hash, |id| self.has_path(id, path.as_bytes()))
    }

    #[inline]
    pub(crate) fn hash_path(&self, path: &str) -> u32 {
        self.index.hash_path(path.as_bytes())
    }

    /// Returns whether the znode has a `Directory` entry (the record that holds a parent znode's
    /// path and children) with the path `path`. The root's path is the empty string.
    pub(crate) fn is_parent_with_path(&self, id: u32, path: &str) -> bool {
        self.directory_by_id(id)
            .is_some_and(|directory| *directory.path == *path)
    }

    /// Returns whether `path` is the path of this non-root znode.
    #[inline]
    fn has_path(&self, id: u32, path: &[u8]) -> bool {
        let node = &self.nodes[id];
        path.strip_suffix(node.blob.name())
            .and_then(|rest| rest.strip_suffix(b"/"))
            .is_some_and(|parent| self.directories[node.parent].path.as_bytes() == parent)
    }

    pub(crate) fn name(&self, id: u32) -> &str {
        std::str::from_utf8(self.nodes[id].blob.name()).expect("names are parts of strings")
    }

    /// Returns the znode's path, which is `/` for the root.
    pub(crate) fn node_path(&self, id: u32) -> String {
        match id {
            ROOT_ID => path::ROOT_PATH.to_owned(),
            _ => format!("{}/{}", self.parent_path(id), self.name(id)),
        }
    }

    /// Returns the parent path of a non-root znode. It is empty if the parent is the root.
    #[inline]
    pub(crate) fn parent_path(&self, id: u32) -> &str {
        &self.directories[self.nodes[id].parent].path
    }

    /// Returns the `Directory` entry that holds the path and children of this znode's parent.
    /// Returns `None` for the root.
    pub(crate) fn parent_directory(&self, id: u32) -> Option<&Directory> {
        let parent = self.nodes[id].parent;
        (parent != NO_ID).then(|| &self.directories[parent])
    }

    #[inline]
    pub(crate) fn directory_by_id(&self, id: u32) -> Option<&Directory> {
        self.directory_for_znode(&self.nodes[id])
    }

    #[inline]
    pub(crate) fn directory_for_znode(&self, node: &Znode) -> Option<&Directory> {
        (node.directory != NO_ID).then(|| &self.directories[node.directory])
    }

    pub(crate) fn child_ids(&self, id: u32) -> &[u32] {
        self.directory_by_id(id)
            .map_or(&[], |directory| &directory.children)
    }

    pub(crate) fn descendant_count_by_id(&self, id: u32) -> u32 {
        self.directory_by_id(id)
            .map_or(0, |directory| directory.descendants)
    }

    pub(crate) fn is_ttl_node(&self, id: u32) -> bool {
        self.nodes[id].acl.is_owned() && self.owned.is_ttl_node(id)
    }

    /// Returns the number of znodes with a nonzero `ephemeralOwner`.
    pub(crate) fn owned_node_count(&self) -> usize {
        self.owned.len()
    }

    #[inline]
    pub(crate) fn data_len(&self, id: u32) -> usize {
        self.nodes[id].blob.data().map_or(0, <[u8]>::len)
    }

    pub(crate) fn node_acl(&self, id: u32) -> &Arc<[Acl]> {
        self.acls.get_acl(self.nodes[id].acl.acl_number())
    }

    pub(crate) fn pzxid(&self, id: u32) -> i64 {
        self.directory_by_id(id)
            .map_or(self.nodes[id].czxid, |directory| directory.pzxid)
    }

    pub(crate) fn cversion(&self, id: u32) -> i32 {
        self.directory_by_id(id)
            .map_or(0, |directory| directory.cversion)
    }

    #[inline]
    pub(crate) fn stat_persisted(&self, id: u32) -> StatPersisted {
        let node = &self.nodes[id];
        let (cversion, pzxid) = match self.directory_for_znode(node) {
            Some(directory) => (directory.cversion, directory.pzxid),
            None => (0, node.czxid),
        };
        let aversion = match node.acl.has_aversion() {
            true => self.aversions.get(&id).copied().unwrap_or_default(),
            false => 0,
        };
        StatPersisted {
            czxid: node.czxid,
            mzxid: node.mzxid,
            ctime: node.ctime,
            mtime: node.mtime,
            version: node.version,
            cversion,
            aversion,
            ephemeral_owner: if node.acl.is_owned() {
                self.owned.ephemeral_owner(id)
            } else {
                0
            },
            pzxid,
        }
    }

    /// Returns an upper bound on the czxid of all znodes.
    pub(crate) fn newest_czxid(&self) -> i64 {
        self.newest_czxid
    }

    /// Iterates over the znode IDs in the subtree rooted at `root_id`, visiting parents before their
    /// children.
    pub(crate) fn walk_subtree(&self, root_id: u32) -> impl Iterator<Item = u32> {
        let mut pending = vec![root_id];
        std::iter::from_fn(move || {
            let id = pending.pop()?;
            pending.extend_from_slice(self.child_ids(id));
            Some(id)
        })
    }
}

/// Methods that modify the tree. Each keeps the path index, child lists, digest and data size up to
/// date. The callers in `apply` and `image` handle quotas and the order of changes within a
/// transaction.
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
        let id = self.nodes.insert(Znode {
            blob: ZnodeBlob::new(name.as_bytes(), new_node.data),
            parent,
            position: u32::try_from(position).expect("no more children than znodes"),
            ..Znode::default()
        });
        self.directories[parent].children.push(id);
        let length = new_node.data.map_or(0, <[u8]>::len);
        self.adjust_ancestors(parent, 1, (name.len() + length).cast_signed());
        self.heap_bytes += allocation_size(name.len() + length);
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
        self.set_blob(id, new_node.data);
        self.set_stat(id, &new_node.stat, new_node.acl);
        self.update_digest(id);
    }

    /// Removes the leaf znode `id`, whose path is `path`.
    pub(crate) fn remove(&mut self, id: u32, path: &str) {
        debug_assert!(
            id != ROOT_ID && self.child_ids(id).is_empty(),
            "only leaves can be removed"
        );
        self.digest = self.digest.wrapping_sub(self.nodes[id].digest.into());
        self.data_size -= (path_size(path) + self.data_len(id)).cast_signed();
        self.remove_from_side_tables(id);
        let node = self.nodes.remove(id);
        if node.directory != NO_ID {
            self.heap_bytes -= self.directories.remove(node.directory).path.len();
        }
        self.index.remove(self.hash_path(path), id);
        let size = node.blob.name_and_data().len();
        self.adjust_ancestors(node.parent, -1, -size.cast_signed());
        self.heap_bytes -= allocation_size(size);
        let siblings = &mut self.directories[node.parent].children;
        siblings.swap_remove(node.position as usize);
        if let Some(moved) = siblings.get(node.position as usize) {
            self.nodes[*moved].position = node.position;
        }
        if siblings.len() * 4 < siblings.capacity() && siblings.capacity() > MIN_CHILD_CAPACITY {
            siblings.shrink_to(siblings.len() * 2);
        }
    }

    /// Adjusts the descendant count and size of a parent znode and of all its ancestors.
    fn adjust_ancestors(&mut self, mut directory: u32, znodes: i32, bytes: isize) {
        while directory != NO_ID {
            let ancestor = &mut self.directories[directory];
            ancestor.descendants = ancestor.descendants.wrapping_add_signed(znodes);
            ancestor.descendant_bytes = ancestor.descendant_bytes.wrapping_add_signed(bytes);
            directory = self.nodes[ancestor.node].parent;
        }
    }

    /// Replaces the data without updating the stat or the total data size.
    pub(crate) fn replace_data(&mut self, id: u32, data: Option<&[u8]>) {
        let size = self.data_size;
        self.set_blob(id, data);
        self.data_size = size;
        self.update_digest(id);
    }

    pub(crate) fn set_data(
        &mut self,
        id: u32,
        data: Option<&[u8]>,
        version: i32,
        zxid: Zxid,
        time: i64,
        digest: Option<u32>,
    ) {
        self.set_blob(id, data);
        let node = &mut self.nodes[id];
        node.version = version;
        node.mzxid = zxid.0;
        node.mtime = time;
        self.update_digest_with_precomputed(id, digest);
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
        self.set_cversion_and_pzxid(id, cversion, pzxid);
        self.update_digest(id);
    }

    fn set_cversion_and_pzxid(&mut self, id: u32, cversion: i32, pzxid: i64) {
        let directory = self.get_or_create_directory(id);
        let directory = &mut self.directories[directory];
        directory.cversion = cversion;
        directory.pzxid = pzxid;
        if cversion >= SEQUENCE_WARNING_THRESHOLD {
            self.high_counters.insert(id);
        }
    }

    /// Writes the ensemble configuration to `/zookeeper/config`. This is not a transaction: each
    /// server does it independently (storage.md 10.1).
    pub fn set_config(&mut self, text: &str, version: Zxid, time: i64) {
        // Only a snapshot from other software can lack this znode.
        if let Some(id) = self.resolve_path(path::CONFIG_PATH) {
            self.set_data(id, Some(text.as_bytes()), -1, version, time, None);
        }
    }

    /// Records that all transactions up to `zxid` are applied.
    pub(crate) fn advance_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = self.last_zxid.max(zxid);
    }

    fn set_blob(&mut self, id: u32, data: Option<&[u8]>) {
        let length = data.map_or(0, <[u8]>::len);
        let growth = length.cast_signed() - self.data_len(id).cast_signed();
        if growth != 0 {
            self.data_size += growth;
            self.longest_data = self.longest_data.max(length);
            let size = self.nodes[id].blob.name_and_data().len();
            self.heap_bytes += allocation_size(size.wrapping_add_signed(growth));
            self.heap_bytes -= allocation_size(size);
            self.adjust_ancestors(self.nodes[id].parent, 0, growth);
        }
        let node = &mut self.nodes[id];
        node.blob.set_data(data);
        let directory = node.directory;
        if directory != NO_ID {
            self.directories[directory].prefix = self.compute_digest_prefix(id);
        }
    }

    /// Sets a znode's stat and ACL. The znode must not have entries in the auxiliary tables that
    /// hold rarely used fields, such as the ephemeral owner.
    fn set_stat(&mut self, id: u32, stat: &StatPersisted, acl: u32) {
        let node = &mut self.nodes[id];
        self.newest_czxid = self.newest_czxid.max(stat.czxid);
        node.czxid = stat.czxid;
        node.mzxid = stat.mzxid;
        node.ctime = stat.ctime;
        node.mtime = stat.mtime;
        node.version = stat.version;
        node.acl = AclAndFlags::new(acl);
        if stat.ephemeral_owner != 0 {
            node.acl.set_owned(true);
            self.owned.insert(id, stat.ephemeral_owner, &self.options);
        }
        self.store_aversion(id, stat.aversion);
        let is_plain = stat.cversion == 0 && stat.pzxid == stat.czxid;
        if !is_plain || self.nodes[id].directory != NO_ID {
            self.set_cversion_and_pzxid(id, stat.cversion, stat.pzxid);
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
        self.acls.decrement_ref_count(acl.acl_number());
        if acl.is_owned() {
            self.owned.remove(id, &self.options);
        }
        self.store_aversion(id, 0);
        self.high_counters.remove(&id);
        self.nodes[id].acl = AclAndFlags::new(OPEN_ACL_NUMBER);
    }

    fn get_or_create_directory(&mut self, id: u32) -> u32 {
        let directory = self.nodes[id].directory;
        if directory != NO_ID {
            return directory;
        }
        let path = self.node_path(id);
        self.heap_bytes += path.len();
        let directory = self.directories.insert(Directory {
            path: path.into(),
            children: Vec::new(),
            descendants: 0,
            descendant_bytes: 0,
            pzxid: self.nodes[id].czxid,
            cversion: 0,
            node: id,
            prefix: self.compute_digest_prefix(id),
        });
        self.nodes[id].directory = directory;
        directory
    }
}

/// Methods that keep the tree digest up to date.
impl DataTree {
    /// Updates the digest after a znode has changed.
    fn update_digest(&mut self, id: u32) {
        let (node, stat) = (&self.nodes[id], self.stat_persisted(id));
        let digest = match self.directory_for_znode(node) {
            Some(directory) => directory.prefix.finalize_with_stat(&stat),
            None if !self.options.digest || self.is_excluded_from_digest(id) => 0,
            None => {
                digest::compute_leaf_digest(self.parent_path(id), node.blob.name_and_data(), &stat)
            }
        };
        self.set_digest(id, digest);
    }

    /// Like [`Self::update_digest`], but uses a precomputed digest if the znode is a leaf. The
    /// digest of any other znode is recomputed, because its stat also depends on its children.
    fn update_digest_with_precomputed(&mut self, id: u32, precomputed: Option<u32>) {
        match precomputed.filter(|_| self.nodes[id].directory == NO_ID) {
            Some(digest) => self.set_digest(id, digest),
            None => self.update_digest(id),
        }
        debug_assert!(
            precomputed.is_none() || self.is_cached_digest_current(id),
            "the prepared and applied digests differ"
        );
    }

    fn set_digest(&mut self, id: u32, digest: u32) {
        let before = std::mem::replace(&mut self.nodes[id].digest, digest);
        self.digest = self
            .digest
            .wrapping_sub(before.into())
            .wrapping_add(digest.into());
    }

    /// Returns whether the cached digest of a znode, and the cached partial digest of its path and
    /// data, equal freshly computed values.
    pub(crate) fn is_cached_digest_current(&self, id: u32) -> bool {
        let prefix = self.compute_digest_prefix(id);
        let digest = prefix.finalize_with_stat(&self.stat_persisted(id));
        self.digest_prefix(id) == prefix && self.nodes[id].digest == digest
    }

    /// Returns the partial digest of a znode, which covers its path and data but not its stat.
    pub(crate) fn digest_prefix(&self, id: u32) -> DigestPrefix {
        self.directory_by_id(id).map_or_else(
            || self.compute_digest_prefix(id),
            |directory| directory.prefix,
        )
    }

    /// Like [`Self::digest_prefix`], but bypasses the cache.
    fn compute_digest_prefix(&self, id: u32) -> DigestPrefix {
        if !self.options.digest || self.is_excluded_from_digest(id) {
            return DigestPrefix::EXCLUDED;
        }
        let data = self.nodes[id].blob.data().unwrap_or_default();
        match id {
            ROOT_ID => DigestPrefix::from_parts(&[data]),
            _ => {
                let (parent, name) = (self.parent_path(id), self.nodes[id].blob.name());
                DigestPrefix::from_parts(&[parent.as_bytes(), b"/", name, data])
            }
        }
    }

    /// Returns the partial digest of a znode with the given path and data, or an empty partial
    /// digest if digests are disabled.
    pub fn digest_prefix_of(&self, path: &str, data: Option<&[u8]>) -> DigestPrefix {
        match self.options.digest {
            true => DigestPrefix::new(path, data),
            false => DigestPrefix::EXCLUDED,
        }
    }

    #[inline]
    fn is_excluded_from_digest(&self, id: u32) -> bool {
        id != ROOT_ID && {
            let parent = self.parent_path(id);
            parent == path::ZOOKEEPER_PATH || digest::is_excluded_from_digest(parent)
        }
    }
}

/// Returns a path's contribution to the data size, which Apache ZooKeeper counts in UTF-16 code
/// units. Valid paths contain no surrogate pairs.
fn path_size(path: &str) -> usize {
    match path.is_ascii() {
        true => path.len(),
        false => path.chars().count(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
