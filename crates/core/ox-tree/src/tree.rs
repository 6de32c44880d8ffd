//! The tree's storage and its public queries.
//!
//! Invariants: every znode except the root is indexed by the hash of its path, and is listed in its
//! parent's directory at its recorded position. The digest equals the result of a full traversal
//! (`invariants.rs`). Source: `org.apache.zookeeper.server.DataTree`; decision 0003 compares layouts.

use std::collections::BTreeSet;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::{Acl, SessionId, StatPersisted, Zxid, path};

use self::traversal::OpenTraversals;
use crate::acl_table::{AclTable, OPEN_ACL_NUMBER};
use crate::blob::{Modification, ZnodeBlob};
use crate::index::PathIndex;
use crate::owner::{TreeOptions, is_ttl_owner};
use crate::owner_index::{OwnerIndex, TtlNodeCounters};
use crate::quota_paths::QuotaPaths;
use crate::slab::{ChunkedSlab, ROOT_ID};
use crate::znode::{Directory, DirectoryLink, Znode};

mod compaction;
mod digests;
pub(crate) mod encoding;
mod ephemerals;
mod history;
mod listing;
mod lookup;
mod mutation;
mod node;
mod prefetch;
mod prepared;
mod sizes;
pub(crate) mod traversal;
mod version;

pub use compaction::Compaction;
pub use history::TreeFingerprint;
pub use listing::ChildListing;
use listing::OpenListing;
pub use node::NodeRef;
pub use prepared::{NodeHandle, PathHash, PreparedChange};
pub use sizes::SubtreeSize;
use sizes::allocation_size;
pub use version::ContentVersion;

/// The root's contribution to the approximate data size. Apache ZooKeeper stores the root under
/// both the empty path and `/`, and counts one byte for the path `/`.
const ROOT_DATA_SIZE: isize = path::ROOT_PATH.len().cast_signed();

/// The znode tree as of the last applied transaction.
pub struct DataTree {
    pub(crate) nodes: ChunkedSlab<Znode>,
    directories: ChunkedSlab<Directory>,
    pub(crate) index: PathIndex,
    pub(crate) acls: AclTable,
    aversions: HashMap<u32, i32, FixedState>,
    owned: OwnerIndex,
    /// The znodes whose sequence counter has reached [`crate::SEQUENCE_WARNING_THRESHOLD`].
    pub(crate) high_counters: BTreeSet<u32>,
    pub(crate) governed: QuotaPaths,
    /// The listings in progress, and possibly some that have ended.
    listings: Vec<OpenListing>,
    pub(crate) traversals: OpenTraversals,
    options: TreeOptions,
    last_zxid: Zxid,
    last_applied_zxid: Zxid,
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

impl NewNode<'_> {
    /// Returns the `mzxid` and `mtime`, unless they equal the `czxid` and `ctime`.
    fn modification(&self) -> Option<Modification> {
        let (zxid, time) = (self.stat.mzxid, self.stat.mtime);
        ((zxid, time) != (self.stat.czxid, self.stat.ctime)).then_some(Modification { zxid, time })
    }
}

impl DataTree {
    /// Creates the initial tree: the root, `/zookeeper`, `/zookeeper/quota` and
    /// `/zookeeper/config`.
    pub fn new(hash_seed: u64, options: TreeOptions) -> Self {
        let mut tree = Self::with_only_root(hash_seed, options);
        for path in [path::ZOOKEEPER_PATH, path::QUOTA_PATH, path::CONFIG_PATH] {
            tree.insert_built_in_znode(path);
        }
        tree
    }

    /// Creates one of the znodes of the initial tree, unless its parent is missing.
    fn insert_built_in_znode(&mut self, path: &str) {
        let Some(parent) = self.resolve_path(path::parent_path(path)) else {
            return;
        };
        let (acl, aversion) = if path == path::CONFIG_PATH {
            (self.acls.intern_acl(&[Acl::world(Acl::READ)]), -1)
        } else {
            (OPEN_ACL_NUMBER, 0)
        };
        let stat = StatPersisted {
            aversion,
            ..StatPersisted::default()
        };
        let node = NewNode {
            stat,
            acl,
            data: Some(b""),
            digest: None,
        };
        self.insert(parent, path, node);
    }

    /// Creates a tree that contains only the root.
    pub(crate) fn with_only_root(hash_seed: u64, options: TreeOptions) -> Self {
        let root = Znode {
            blob: ZnodeBlob::new(b"", Some(b""), None),
            link: DirectoryLink::owner_of(ROOT_ID),
            ..Znode::default()
        };
        let mut tree = Self {
            nodes: ChunkedSlab::new(),
            directories: ChunkedSlab::new(),
            index: PathIndex::new(hash_seed),
            acls: AclTable::new(hash_seed),
            aversions: HashMap::default(),
            owned: OwnerIndex::default(),
            high_counters: BTreeSet::new(),
            governed: QuotaPaths::default(),
            listings: Vec::new(),
            traversals: OpenTraversals::default(),
            options,
            last_zxid: Zxid::ZERO,
            last_applied_zxid: Zxid::ZERO,
            newest_czxid: 0,
            digest: 0,
            data_size: ROOT_DATA_SIZE,
            heap_bytes: allocation_size(root.blob.allocated_len()),
            longest_data: 0,
            ttl_changes: TtlNodeCounters::default(),
        };
        tree.nodes.insert(root);
        tree.directories.insert(Directory {
            node: ROOT_ID,
            ..Directory::default()
        });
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

    /// Returns the zxid that clients see: that of the last applied transaction, or the start of a
    /// later epoch after [`Self::advance_to_epoch_start`].
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Returns the zxid of the last applied transaction. Snapshots are named after it, because
    /// replay skips all records up to that name. An epoch's start would be too high if a majority
    /// that was restored from old copies reused the epoch, and later receives older transactions.
    ///
    /// A tree that was loaded or received has its snapshot's zxid, which can be an epoch's start.
    pub fn last_applied_zxid(&self) -> Zxid {
        self.last_applied_zxid
    }

    /// Reports the start of `epoch` to clients until one of its transactions is applied.
    pub fn advance_to_epoch_start(&mut self, epoch: u32) {
        self.last_zxid = Zxid::new(epoch, 0);
    }

    /// Sets the last applied zxid after the tree has been loaded from a snapshot.
    pub fn set_last_zxid(&mut self, zxid: Zxid) {
        self.last_zxid = zxid;
        self.last_applied_zxid = zxid;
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
        let ids = self.owned.ephemeral_ids(session, 0);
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
    /// [`crate::SEQUENCE_WARNING_THRESHOLD`].
    pub fn high_sequence_counters(&self) -> impl ExactSizeIterator<Item = (String, i32)> {
        let ids = self.high_counters.iter();
        ids.map(|&id| (self.node_path(id), self.cversion(id)))
    }
}
