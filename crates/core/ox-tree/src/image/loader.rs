//! Builds a tree from an image.
//!
//! Invariant: no input causes a panic, and memory use is proportional to the input. If a path
//! occurs twice, the last occurrence wins. Child lists, owners, quota usage and the digest are not
//! in the image and are recomputed.

use std::borrow::Cow;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_jute::{DecodeError, Decoder, Jute};
use ox_proto::{Acl, SessionId, StatPersisted, path};

use crate::acl_table::OPEN_ACL_NUMBER;
use crate::owner::TreeOptions;
use crate::prefetch::PREFETCH_BATCH_SIZE;
use crate::slab::ROOT_ID;
use crate::tree::encoding::SERIALIZED_OPEN_ACL_ID;
use crate::tree::{DataTree, NewNode};

/// An error loading a serialized tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotDecodeError {
    /// A record cannot be decoded.
    #[error("{0}")]
    Decode(#[from] DecodeError),
    /// A znode appears before its parent in the serialized tree.
    #[error("the parent of {path} is missing")]
    MissingParent { path: String },
    /// Never returned: an unknown extended type is read as a session ID of server 255.
    #[error("the ephemeralOwner {owner:#x} of {path} has an unknown extended type")]
    UnknownFeature {
        path: String,
        /// The znode's `ephemeralOwner`.
        owner: i64,
    },
    #[error("the snapshot has no root znode")]
    MissingRoot,
    /// The serialized tree is truncated.
    #[error("the snapshot is truncated")]
    Unfinished,
}

/// The result of [`SnapshotTreeLoader::feed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedResult {
    /// The number of bytes consumed, which always ends at a record boundary.
    pub consumed: usize,
    /// Whether the serialized tree has been read completely. Any remaining bytes are not part of
    /// it.
    pub done: bool,
}

/// Builds a tree incrementally from its serialized form in a snapshot.
pub struct SnapshotTreeLoader {
    tree: DataTree,
    max_length: usize,
    next: SnapshotTreeSection,
    root_seen: bool,
    /// The ID of the parent of the most recently loaded znode.
    last_parent: u32,
    sessions: Vec<(SessionId, i32)>,
    acls: HashMap<i64, u32, FixedState>,
    /// The ID of a placeholder ACL that grants no permissions. A znode whose ACL is missing from
    /// the ACL table uses it until a transaction sets the znode's ACL.
    closed_acl: u32,
}

/// The next section of the snapshot to read, with the number of items that remain in it.
enum SnapshotTreeSection {
    SessionCount,
    Sessions(i32),
    AclCount,
    Acls(i32),
    Nodes,
    End,
}

impl SnapshotTreeLoader {
    pub fn new(hash_seed: u64, options: TreeOptions) -> Self {
        let mut tree = DataTree::with_only_root(hash_seed, options);
        let closed_acl = tree.acls.intern_acl(&[Acl::world(0)]);
        Self {
            tree,
            max_length: Decoder::DEFAULT_MAX_LENGTH,
            next: SnapshotTreeSection::SessionCount,
            root_seen: false,
            last_parent: ROOT_ID,
            sessions: Vec::new(),
            acls: HashMap::default(),
            closed_acl,
        }
    }

    /// Sets the maximum length in bytes of a znode's path or data.
    pub fn with_max_length(self, max_length: usize) -> Self {
        Self { max_length, ..self }
    }

    /// Reserves memory for a serialized tree of about `bytes` bytes. The size is only a hint, and
    /// the reservation is capped.
    pub fn reserve(&mut self, bytes: usize) {
        /// A conservative estimate of the serialized size of one znode, in bytes.
        const BYTES_PER_ZNODE: usize = 200;
        /// The maximum number of znodes for which memory is reserved in advance.
        const MAX_RESERVED_ZNODES: usize = 1 << 24;
        self.tree
            .index
            .reserve((bytes / BYTES_PER_ZNODE).min(MAX_RESERVED_ZNODES));
    }

    /// Consumes the complete records at the start of `buffered`, which must begin where the last
    /// consumed record ended. If nothing is consumed, the caller must pass more data in the next
    /// call.
    pub fn feed(&mut self, buffered: &[u8]) -> Result<FeedResult, SnapshotDecodeError> {
        let mut input = Decoder::new(buffered).with_limit(self.max_length);
        let mut consumed = 0;
        while !matches!(self.next, SnapshotTreeSection::End) {
            match self.read_record(&mut input) {
                Err(SnapshotDecodeError::Decode(DecodeError::End)) => break,
                taken => taken?,
            }
            consumed = buffered.len() - input.remaining().len();
        }
        Ok(FeedResult {
            consumed,
            done: matches!(self.next, SnapshotTreeSection::End),
        })
    }

    /// Returns the tree and the sessions with their timeouts in milliseconds. The caller must set
    /// the tree's last zxid from the snapshot's file name.
    pub fn finish(mut self) -> Result<(DataTree, Vec<(SessionId, i32)>), SnapshotDecodeError> {
        if !matches!(self.next, SnapshotTreeSection::End) {
            return Err(SnapshotDecodeError::Unfinished);
        }
        if !self.root_seen {
            return Err(SnapshotDecodeError::MissingRoot);
        }
        // Remove the ACLs that no znode uses.
        for number in self.acls.values().chain([&self.closed_acl]) {
            self.tree.acls.decrement_ref_count(*number);
        }
        self.tree.rebuild_quotas();
        Ok((self.tree, self.sessions))
    }

    fn read_record(&mut self, input: &mut Decoder<'_>) -> Result<(), SnapshotDecodeError> {
        match self.next {
            SnapshotTreeSection::SessionCount => {
                self.next = SnapshotTreeSection::Sessions(input.read_int()?)
            }
            SnapshotTreeSection::Sessions(left) if left > 0 => {
                self.sessions
                    .push((Jute::decode(input)?, input.read_int()?));
                self.next = SnapshotTreeSection::Sessions(left - 1);
            }
            SnapshotTreeSection::Sessions(_) => self.next = SnapshotTreeSection::AclCount,
            SnapshotTreeSection::AclCount => {
                self.next = SnapshotTreeSection::Acls(input.read_int()?)
            }
            SnapshotTreeSection::Acls(left) if left > 0 => {
                let (number, list) = (input.read_long()?, Vec::<Acl>::decode(input)?);
                let acquired = self.tree.acls.intern_acl(&list);
                if let Some(replaced) = self.acls.insert(number, acquired) {
                    self.tree.acls.decrement_ref_count(replaced);
                }
                self.next = SnapshotTreeSection::Acls(left - 1);
            }
            SnapshotTreeSection::Acls(_) => self.next = SnapshotTreeSection::Nodes,
            SnapshotTreeSection::Nodes => self.read_znode(input)?,
            SnapshotTreeSection::End => {}
        }
        Ok(())
    }

    fn read_znode(&mut self, input: &mut Decoder<'_>) -> Result<(), SnapshotDecodeError> {
        if self.tree.node_count().is_multiple_of(PREFETCH_BATCH_SIZE) {
            self.prefetch_index(input.clone());
        }
        let path = input.read_slice()?.ok_or(DecodeError::Null)?;
        if path == path::ROOT_PATH.as_bytes() {
            self.next = SnapshotTreeSection::End;
            return Ok(());
        }
        let (data, acl) = (input.read_slice()?, input.read_long()?);
        let stat = StatPersisted::decode(input)?;
        let path =
            str::from_utf8(path).map_or_else(|_| String::from_utf8_lossy(path), Cow::Borrowed);
        let acl = self.resolve_and_retain_acl(acl);
        let new = NewNode {
            stat,
            acl,
            data,
            digest: None,
        };
        if path.is_empty() {
            self.root_seen = true;
            self.tree.overwrite_node(ROOT_ID, new);
            return Ok(());
        }
        let hash = self.tree.hash_path(&path);
        if let Some(id) = self.tree.resolve_path_with_hash(&path, hash) {
            self.tree.overwrite_node(id, new);
        } else {
            let parent =
                self.find_parent_id(&path)
                    .ok_or_else(|| SnapshotDecodeError::MissingParent {
                        path: path.to_string(),
                    })?;
            self.last_parent = parent;
            self.tree.insert_with_hash(parent, &path, hash, new);
        }
        Ok(())
    }

    /// Prefetches the path index slots of the next znodes in the input into the CPU cache, like
    /// [`DataTree::prefetch_paths`].
    fn prefetch_index(&self, mut lookahead: Decoder<'_>) {
        /// The serialized size of a znode's ACL ID and stat, in bytes.
        const ACL_AND_STAT_BYTES: usize = 8 + 60;
        let hashes: [_; PREFETCH_BATCH_SIZE] = std::array::from_fn(|_| {
            let path = lookahead.read_slice().ok()?;
            lookahead
                .read_slice()
                .and_then(|_| lookahead.read_raw_bytes(ACL_AND_STAT_BYTES))
                .ok()?;
            Some(self.tree.index.hash_path(path?))
        });
        for hash in hashes.into_iter().flatten() {
            self.tree.index.prefetch_slot(hash);
        }
    }

    /// Returns the ID of the parent of `path`. The previous znode's parent is tried first, because
    /// siblings are often serialized consecutively.
    fn find_parent_id(&self, path: &str) -> Option<u32> {
        let (parent, _) = path::split_parent_and_name(path)?;
        if self.tree.is_parent_with_path(self.last_parent, parent) {
            return Some(self.last_parent);
        }
        if parent == path::ROOT_PATH {
            return None;
        }
        self.tree.resolve_path(parent)
    }

    /// Translates an ACL ID in the snapshot to the corresponding ID in the tree, and increments
    /// that ACL's reference count.
    fn resolve_and_retain_acl(&mut self, number: i64) -> u32 {
        let number = match number {
            SERIALIZED_OPEN_ACL_ID => OPEN_ACL_NUMBER,
            _ => self.acls.get(&number).copied().unwrap_or(self.closed_acl),
        };
        self.tree.acls.increment_ref_count(number);
        number
    }
}
