//! The queue of pending change records, indexed by path.
//!
//! The index is a hash table whose chains run from newer to older records. A chain ends at the first
//! record that has been dropped, so dropping the oldest records does not touch the index.

use std::collections::VecDeque;
use std::ops::Range;

use ox_proto::{SessionId, Zxid};
use ox_tree::{PathHash, PreparedChange};

use super::PendingNode;

/// A pending change to a single znode.
#[derive(Debug)]
pub(super) struct ChangeRecord {
    pub(super) zxid: Zxid,
    /// The new state. For a deletion, the last state.
    pub(super) node: PendingNode,
    pub(super) kind: ChangeKind,
    pub(super) prepared: PreparedChange,
    /// The position of the path in [`ChangeRecords::paths`], including the removed bytes.
    path: Range<usize>,
    /// The number of the previous record in the same bucket.
    older: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeKind {
    Created,
    Updated,
    Deleted,
    /// A child was created or deleted. The child's own record stands for the operation.
    ChildChanged,
}

impl ChangeRecord {
    /// Returns the znode's new state, or `None` for a deletion.
    #[inline]
    pub(super) fn surviving_node(&self) -> Option<&PendingNode> {
        (self.kind != ChangeKind::Deleted).then_some(&self.node)
    }

    /// Returns the znode's `ephemeralOwner` as a session ID, if it is set. For a container node, the
    /// result is a pseudo-session that is never closed.
    pub(super) fn owner(&self) -> Option<SessionId> {
        let owner = SessionId(self.node.stat.ephemeral_owner);
        (owner != SessionId::NONE).then_some(owner)
    }
}

/// The records, oldest first. Each has a number that does not change when others are dropped.
#[derive(Debug)]
pub(super) struct ChangeRecords {
    /// The pending records, preceded by dropped ones that have not been removed yet.
    records: VecDeque<ChangeRecord>,
    /// The number of `records[0]`. No record has the number 0.
    base: usize,
    /// The number of the oldest pending record.
    first: usize,
    paths: String,
    removed_path_bytes: usize,
    /// The number of the newest record in each bucket. The length is a power of two.
    buckets: Vec<usize>,
}

impl ChangeRecords {
    const MIN_BUCKETS: usize = 256;
    const BUCKETS_PER_RECORD: usize = 4;

    /// The number of dropped records that are removed together, unless the queue is empty.
    const REMOVAL_BATCH_RECORDS: usize = 32;

    /// The capacity that [`Self::paths`] may keep regardless of its content.
    const RETAINED_PATH_BYTES: usize = 256 << 10;

    /// The capacity that [`Self::records`] may keep regardless of its content.
    const RETAINED_RECORDS: usize = 1 << 14;

    pub(super) fn new() -> Self {
        Self {
            records: VecDeque::new(),
            base: 1,
            first: 1,
            paths: String::new(),
            removed_path_bytes: 0,
            buckets: vec![0; Self::MIN_BUCKETS],
        }
    }

    #[inline]
    pub(super) fn pending(&self) -> impl Iterator<Item = &ChangeRecord> + Clone {
        (0..).map_while(|index| self.nth_pending(index))
    }

    #[inline]
    pub(super) fn nth_pending(&self, index: usize) -> Option<&ChangeRecord> {
        self.records.get(self.first - self.base + index)
    }

    #[inline]
    pub(super) fn pending_count(&self) -> usize {
        self.next_number() - self.first
    }

    #[inline]
    pub(super) fn next_number(&self) -> usize {
        self.base + self.records.len()
    }

    #[inline]
    pub(super) fn get(&self, number: usize) -> &ChangeRecord {
        &self.records[number - self.base]
    }

    pub(super) fn path(&self, record: &ChangeRecord) -> &str {
        let removed = self.removed_path_bytes;
        &self.paths[record.path.start - removed..record.path.end - removed]
    }

    #[inline]
    fn bucket(&self, hash: PathHash) -> usize {
        hash.0 as usize & (self.buckets.len() - 1)
    }

    /// Returns the newest pending record for a path.
    #[inline]
    pub(super) fn find_newest(&self, path: &str, hash: PathHash) -> Option<&ChangeRecord> {
        let mut number = self.buckets[self.bucket(hash)];
        while self.first <= number {
            let record = self.get(number);
            if record.prepared.hash == hash && self.path(record) == path {
                return Some(record);
            }
            number = record.older;
        }
        None
    }

    /// Iterates over the newest pending record of each path.
    pub(super) fn newest(&self) -> impl Iterator<Item = (&str, &ChangeRecord)> {
        let records = self.pending().map(|it| (self.path(it), it));
        records.filter(|&(path, record)| {
            let newest = self.find_newest(path, record.prepared.hash);
            newest.is_some_and(|newest| std::ptr::eq(newest, record))
        })
    }

    #[inline]
    pub(super) fn push(
        &mut self,
        zxid: Zxid,
        path: &str,
        kind: ChangeKind,
        node: &PendingNode,
        prepared: PreparedChange,
    ) {
        let (number, start) = (
            self.next_number(),
            self.removed_path_bytes + self.paths.len(),
        );
        if self.buckets.len() < Self::BUCKETS_PER_RECORD * (number - self.first) {
            self.rebuild_index();
        }
        self.paths.push_str(path);
        let bucket = self.bucket(prepared.hash);
        let older = std::mem::replace(&mut self.buckets[bucket], number);
        self.records.push_back(ChangeRecord {
            zxid,
            node: node.clone(),
            kind,
            prepared,
            path: start..start + path.len(),
            older,
        });
    }

    #[cold]
    fn rebuild_index(&mut self) {
        let length = Self::BUCKETS_PER_RECORD * self.pending_count();
        self.buckets = vec![0; length.next_power_of_two().max(Self::MIN_BUCKETS)];
        for number in self.first..self.next_number() {
            let bucket = self.bucket(self.get(number).prepared.hash);
            self.records[number - self.base].older =
                std::mem::replace(&mut self.buckets[bucket], number);
        }
    }

    /// Removes the newest record, which must be pending.
    pub(super) fn pop_newest(&mut self) -> ChangeRecord {
        assert!(
            0 < self.pending_count(),
            "an applied change cannot be undone"
        );
        let record = self.records.pop_back().expect("the queue is not empty");
        let bucket = self.bucket(record.prepared.hash);
        self.buckets[bucket] = record.older;
        self.paths
            .truncate(record.path.start - self.removed_path_bytes);
        record
    }

    /// Drops the `count` oldest pending records.
    #[inline]
    pub(super) fn drop_oldest(&mut self, count: usize) {
        self.first += count;
        if self.pending_count() == 0 || Self::REMOVAL_BATCH_RECORDS <= self.first - self.base {
            self.remove_dropped();
        }
    }

    fn remove_dropped(&mut self) {
        self.records.drain(..self.first - self.base);
        self.base = self.first;
        if Self::RETAINED_RECORDS.max(16 * self.records.len()) < self.records.capacity() {
            self.records.shrink_to_fit();
            self.rebuild_index();
        }
        let kept = self.records.front();
        let unused = kept.map_or(self.paths.len(), |it| {
            it.path.start - self.removed_path_bytes
        });
        // Waiting for half of the bytes keeps the cost of moving the others constant per byte.
        if self.paths.len() <= 2 * unused {
            self.paths.drain(..unused);
            self.removed_path_bytes += unused;
            if Self::RETAINED_PATH_BYTES.max(4 * self.paths.len()) < self.paths.capacity() {
                self.paths.shrink_to_fit();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, VecDeque};

    use ox_proto::StatPersisted;

    use super::*;

    fn push(records: &mut ChangeRecords, zxid: Zxid, path: &str, hash: PathHash) {
        let node = PendingNode::new(StatPersisted::default(), None, hash);
        let prepared = PreparedChange {
            handle: None,
            hash,
            digest: 0,
        };
        records.push(zxid, path, ChangeKind::Updated, &node, prepared);
    }

    #[test]
    fn queue_that_is_never_empty_releases_dropped_paths() {
        let mut records = ChangeRecords::new();
        let path = |n| format!("/{n:010000}");
        for n in 0..1000 {
            push(&mut records, Zxid(n), &path(n), PathHash(0));
            records.drop_oldest(usize::from(0 < n));
            let newest = records.find_newest(&path(n), PathHash(0));
            assert_eq!(newest.map(|it| it.zxid), Some(Zxid(n)));
            assert!(records.records.len() <= 33 && records.paths.capacity() < 1_000_000);
        }
        records.drop_oldest(1);
        assert!(records.paths.capacity() <= ChangeRecords::RETAINED_PATH_BYTES);
    }

    #[test]
    fn capacity_is_released_after_a_large_transaction() {
        let mut records = ChangeRecords::new();
        for n in 0..20_000 {
            push(&mut records, Zxid(n.into()), "/a", PathHash(n));
        }
        records.drop_oldest(19_999);
        assert!(records.records.capacity() < 100 && records.buckets.len() < 1000);
        assert!(records.find_newest("/a", PathHash(19_999)).is_some());
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(24))]

        /// The hashes collide in pairs, and the buckets far more often.
        #[test]
        fn index_matches_a_list(steps in proptest::collection::vec((0..20_u8, 0..200_u32), 0..1500)) {
            let (mut records, mut list) = (ChangeRecords::new(), VecDeque::new());
            let key = |name: u32| (format!("/{name}"), PathHash(name / 2 * 64));
            for (zxid, (step, name)) in (0..).map(Zxid).zip(steps) {
                let (path, hash) = key(name);
                match step {
                    0..12 => {
                        push(&mut records, zxid, &path, hash);
                        list.push_back((path.clone(), zxid));
                    }
                    12..14 if let Some((_, zxid)) = list.pop_back() => assert_eq!(records.pop_newest().zxid, zxid),
                    14 if name < 30 => records.rebuild_index(),
                    _ => records.drop_oldest(list.drain(..list.len().min(name as usize % 4)).count()),
                }
                let expected = list.iter().rfind(|it| it.0 == path).map(|it| it.1);
                assert_eq!(records.find_newest(&path, hash).map(|it| it.zxid), expected);
            }
            let newest = Vec::from_iter(records.newest().map(|(path, it)| (path.to_owned(), it.zxid)));
            let expected = BTreeMap::from_iter(list);
            assert_eq!((newest.len(), BTreeMap::from_iter(newest)), (expected.len(), expected));
        }
    }
}
