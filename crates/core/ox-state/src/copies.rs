//! The copies of large values and child lists that concurrent readers share.
//!
//! Invariants:
//!
//! - A copy is found only by the [`ContentVersion`] of a znode in the current tree, so a write need not
//!   remove anything, and no reader gets a stale copy.
//! - A copy lives as long as a response refers to it. Besides those, at most [`MAX_RETAINED_BYTES`] are
//!   kept for the next reader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use ox_tree::ContentVersion;

/// The allowance for copies that no response needs. On a fast network, a response is often sent
/// before the next reader is served.
const MAX_RETAINED_BYTES: usize = 8 << 20;

/// The number of freed copies whose versions may be remembered, besides one for each live copy.
const REMEMBERED_VERSIONS: usize = 64;

/// A znode's data or its encoded child names, without the length or count that precedes them.
#[derive(Debug)]
pub struct SharedCopy {
    bytes: Box<[u8]>,
    holders: AtomicUsize,
}

impl SharedCopy {
    /// Creates a copy that other readers cannot find.
    pub fn new(bytes: Vec<u8>) -> Arc<Self> {
        Arc::new(Self {
            bytes: bytes.into(),
            holders: AtomicUsize::new(0),
        })
    }

    /// Returns the contents.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Records that a response needs this copy. Returns whether no other does.
    pub fn add_holder(&self) -> bool {
        self.holders.fetch_add(1, Ordering::AcqRel) == 0
    }

    /// Reverses [`Self::add_holder`]. Returns whether that was the last holder.
    pub fn remove_holder(&self) -> bool {
        self.holders.fetch_sub(1, Ordering::AcqRel) == 1
    }
}

/// The index of a database's copies. Its lock is never held while a copy is built.
#[derive(Debug, Default)]
pub struct SharedCopies(Mutex<CopyIndex>);

#[derive(Debug, Default)]
struct CopyIndex {
    copies: BTreeMap<ContentVersion, Weak<SharedCopy>>,
    /// The number of copies that were alive when the freed ones were last removed.
    live_count: usize,
    /// The copies that are kept for the next reader, oldest first.
    retained: VecDeque<Arc<SharedCopy>>,
    retained_bytes: usize,
}

impl SharedCopies {
    /// Returns the copy of `version`, if there is one.
    pub fn find(&self, version: ContentVersion) -> Option<Arc<SharedCopy>> {
        self.lock().copies.get(&version)?.upgrade()
    }

    /// Makes `bytes` the copy of `version`, unless another reader has added one. Returns the copy.
    pub fn insert(&self, version: ContentVersion, bytes: Vec<u8>) -> Arc<SharedCopy> {
        let copy = SharedCopy::new(bytes);
        let mut index = self.lock();
        match index.copies.get(&version).map(Weak::upgrade) {
            Some(Some(existing)) => return existing,
            // Only a second read retains a copy, so a scan of many znodes does not displace the others.
            Some(None) => index.retain(&copy),
            None => index.prune(),
        }
        index.copies.insert(version, Arc::downgrade(&copy));
        copy
    }

    /// Frees the copies that no response needs.
    pub fn release_idle(&self) {
        let mut index = self.lock();
        (index.retained, index.retained_bytes) = (VecDeque::new(), 0);
    }

    fn lock(&self) -> MutexGuard<'_, CopyIndex> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CopyIndex {
    fn retain(&mut self, copy: &Arc<SharedCopy>) {
        if MAX_RETAINED_BYTES < copy.bytes.len() {
            return;
        }
        self.retained_bytes += copy.bytes.len();
        self.retained.push_back(Arc::clone(copy));
        while MAX_RETAINED_BYTES < self.retained_bytes
            && let Some(oldest) = self.retained.pop_front()
        {
            self.retained_bytes -= oldest.bytes.len();
        }
    }

    fn prune(&mut self) {
        if 2 * self.live_count + REMEMBERED_VERSIONS <= self.copies.len() {
            self.copies.retain(|_, copy| 0 < copy.strong_count());
            self.live_count = self.copies.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::{Acl, CreateTxn, OpCode, SessionId, Txn, TxnHeader, Zxid};
    use ox_tree::{DataTree, TreeOptions};

    use super::*;

    fn versions(count: i64) -> Vec<ContentVersion> {
        let mut tree = DataTree::new(0, TreeOptions::default());
        let create = |zxid| {
            let path = format!("/{zxid}");
            let header = TxnHeader {
                client_id: SessionId(1),
                cxid: 0,
                zxid: Zxid(zxid),
                time: 0,
                op: OpCode::Create,
            };
            let txn = Txn::Create(CreateTxn {
                path: path.clone(),
                data: None,
                acl: vec![Acl::world(Acl::ALL)],
                ephemeral: false,
                parent_cversion: -1,
            });
            tree.apply_txn(&header, &txn, &mut |_| {});
            tree.get_node(&path).unwrap().data_version()
        };
        (1..=count).map(create).collect()
    }

    #[test]
    fn copy_outlives_its_readers_only_from_the_second_read_until_it_is_released() {
        let (copies, version) = (SharedCopies::default(), versions(1)[0]);
        let first = copies.insert(version, vec![1]);
        assert!(Arc::ptr_eq(&first, &copies.insert(version, vec![1])));
        drop(first);
        assert!(copies.find(version).is_none());
        copies.insert(version, vec![1]);
        assert!(copies.find(version).is_some());
        copies.release_idle();
        assert!(copies.find(version).is_none());
    }

    #[test]
    fn idle_copies_and_their_index_are_bounded() {
        let (copies, versions) = (SharedCopies::default(), versions(200));
        let held = copies.insert(versions[0], vec![0; 2 * MAX_RETAINED_BYTES]);
        for &version in &versions[1..] {
            for _ in 0..2 {
                copies.insert(version, vec![0; MAX_RETAINED_BYTES / 4]);
            }
        }
        let live = versions.iter().filter_map(|&version| copies.find(version));
        assert_eq!(live.count(), 1 + 4);
        assert!(copies.lock().copies.len() <= 2 * 5 + REMEMBERED_VERSIONS);
        assert!(Arc::ptr_eq(&held, &copies.find(versions[0]).unwrap()));
    }
}
