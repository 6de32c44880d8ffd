//! The in-memory view of the transaction log: its last, flushed and committed zxids, and its most
//! recent entries.
//!
//! Invariants: entries are ordered by zxid, with no gaps within an epoch; `base` precedes the first
//! entry; unflushed entries stay in memory, even if committed. A learner must never be synchronized from a log with a gap
//! (ZOOKEEPER-4925), so out-of-order appends are rejected. Source: `ZKDatabase` (`committedLog`),
//! `FileTxnSnapLog`; quorum.md 6.4 and 16.2.

use std::collections::VecDeque;

use bytes::Bytes;
use ox_proto::{TxnRecord, Zxid};

use crate::signal::is_handover_txn;

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct LogEntry {
    pub zxid: Zxid,
    /// The encoded transaction.
    pub payload: Bytes,
}

#[derive(Clone, Debug, Hash)]
pub struct LogHistory {
    /// The zxid of the entry or snapshot that precedes `entries`.
    base: Zxid,
    /// Uncommitted entries, and the newest committed ones.
    entries: VecDeque<LogEntry>,
    bytes: usize,
    last: Zxid,
    /// The zxid of the newest entry that is on stable storage.
    flushed: Zxid,
    /// The memory used by the entries after `flushed`.
    unflushed_bytes: usize,
    /// The value of `unflushed_bytes` at which a learner stops receiving.
    max_unflushed_bytes: usize,
    committed: Zxid,
    /// The number of committed entries to keep in memory, subject to `MAX_CACHED_BYTES`.
    keep: usize,
    /// True if some entries were never written to disk, which happens on an observer that does not
    /// write a transaction log.
    is_ahead: bool,
}

impl LogHistory {
    /// The maximum size of the committed entries kept in memory.
    const MAX_CACHED_BYTES: usize = 16 << 20;

    /// The size of the unflushed entries above which commits wait for the local disk. The log's
    /// queue holds a second copy of them.
    const MAX_BACKLOG_BYTES: usize = 32 << 20;

    /// A learner's unflushed entries may take the available memory divided by this. With the log's queue and
    /// the decoded transactions, they take about two and a half times as much.
    const UNFLUSHED_DIVISOR: u64 = 8;
    const MAX_UNFLUSHED_BYTES: usize = 256 << 20;

    /// The approximate memory used by an unflushed entry in addition to its payload.
    const ENTRY_OVERHEAD_BYTES: usize = 128;

    /// Creates the in-memory view of a durable transaction log that ends at `last`, with no entries
    /// cached. `keep` is the number of committed entries to cache.
    pub fn new(last: Zxid, keep: usize) -> Self {
        Self {
            base: last,
            entries: VecDeque::new(),
            bytes: 0,
            last,
            flushed: last,
            unflushed_bytes: 0,
            max_unflushed_bytes: Self::MAX_UNFLUSHED_BYTES,
            committed: last,
            keep,
            is_ahead: false,
        }
    }

    /// Caches an entry read from disk at startup, evicting older ones as needed.
    pub fn push_recovered_entry(&mut self, zxid: Zxid, payload: &[u8]) {
        self.push(zxid, Bytes::copy_from_slice(payload));
        self.flushed = zxid;
        self.committed = zxid;
        self.evict_old_entries();
    }

    /// Appends an entry that is being written to disk.
    ///
    /// # Panics
    /// Panics if `zxid` does not follow the last entry.
    #[inline]
    pub(crate) fn append(&mut self, zxid: Zxid, payload: Bytes) {
        assert!(
            zxid.follows(self.last),
            "log order: {zxid} after {}",
            self.last
        );
        self.unflushed_bytes += Self::entry_size(&payload);
        self.push(zxid, payload);
    }

    /// Appends an entry that will not be written to disk, and treats it as flushed.
    ///
    /// # Panics
    /// Panics if `zxid` does not follow the last entry.
    pub(crate) fn append_in_memory(&mut self, zxid: Zxid, payload: Bytes) {
        self.append(zxid, payload);
        self.mark_flushed(zxid);
        self.is_ahead = true;
    }

    /// Returns whether some entries were never written to disk.
    pub(crate) fn has_memory_only_entries(&self) -> bool {
        self.is_ahead
    }

    #[inline]
    fn push(&mut self, zxid: Zxid, payload: Bytes) {
        self.last = zxid;
        self.bytes += payload.len();
        self.entries.push_back(LogEntry { zxid, payload });
    }

    /// Records that the log is durable up to `zxid`.
    pub(crate) fn mark_flushed(&mut self, zxid: Zxid) {
        // A flush may still be reported for entries that have since been truncated.
        let flushed = self.flushed.max(zxid.min(self.last));
        self.unflushed_bytes -= self.unflushed_size_up_to(flushed);
        self.flushed = flushed;
        self.evict_old_entries();
    }

    fn unflushed_size_up_to(&self, zxid: Zxid) -> usize {
        let entries = self.entries_after(self.flushed);
        let entries = entries.take_while(|entry| entry.zxid <= zxid);
        entries.map(|entry| Self::entry_size(&entry.payload)).sum()
    }

    fn entry_size(payload: &[u8]) -> usize {
        payload.len() + Self::ENTRY_OVERHEAD_BYTES
    }

    /// Returns the memory of the entries that are not durable yet.
    pub fn unflushed_bytes(&self) -> usize {
        self.unflushed_bytes
    }

    /// Returns whether so many entries are unflushed that commits must wait for the local disk.
    pub(crate) fn is_backlogged(&self) -> bool {
        Self::MAX_BACKLOG_BYTES < self.unflushed_bytes
    }

    #[inline]
    pub(crate) fn set_available_memory(&mut self, bytes: u64) {
        let share = usize::try_from(bytes / Self::UNFLUSHED_DIVISOR).unwrap_or(usize::MAX);
        self.max_unflushed_bytes = share.min(Self::MAX_UNFLUSHED_BYTES);
    }

    pub(crate) fn max_unflushed_bytes(&self) -> usize {
        self.max_unflushed_bytes
    }

    /// Returns how much more a learner may receive before its log has been flushed.
    #[inline]
    pub(crate) fn unflushed_room(&self) -> usize {
        self.max_unflushed_bytes
            .saturating_sub(self.unflushed_bytes)
    }

    /// Marks all entries up to and including `zxid` as committed.
    ///
    /// # Panics
    /// Panics if the log does not reach `zxid`.
    #[inline]
    pub(crate) fn commit_up_to(&mut self, zxid: Zxid) {
        assert!(zxid <= self.last, "only a logged entry can commit");
        self.committed = self.committed.max(zxid);
        self.evict_old_entries();
    }

    #[inline]
    fn evict_old_entries(&mut self) {
        while let Some(oldest) = self.entries.front()
            && oldest.zxid <= self.committed.min(self.flushed)
            && (self.entries.len() > self.keep || self.bytes > Self::MAX_CACHED_BYTES)
        {
            self.base = oldest.zxid;
            self.bytes -= oldest.payload.len();
            self.entries.pop_front();
        }
    }

    /// Drops all entries after the zxid `target_zxid`.
    pub(crate) fn truncate(&mut self, target_zxid: Zxid) {
        while let Some(newest) = self.entries.pop_back_if(|newest| newest.zxid > target_zxid) {
            self.bytes -= newest.payload.len();
        }
        if target_zxid < self.base {
            self.base = target_zxid;
        }
        self.last = self.entries.back().map_or(self.base, |newest| newest.zxid);
        self.flushed = self.flushed.min(self.last);
        self.unflushed_bytes = self.unflushed_size_up_to(self.last);
        self.committed = self.committed.min(self.last);
    }

    /// Returns the tree digest that the entry `zxid` records, if the entry is cached and has one.
    pub(crate) fn digest_at(&self, zxid: Zxid) -> Option<i64> {
        let index = self
            .entries
            .binary_search_by_key(&zxid, |it| it.zxid)
            .ok()?;
        let payload = &self.entries[index].payload;
        let record = TxnRecord::decode_shared(payload, payload.len()).ok()?;
        Some(record.digest?.tree_digest)
    }

    /// Returns the last zxid, ignoring trailing no-ops of leadership transfers.
    pub(crate) fn last_zxid_before_handover(&self) -> Zxid {
        let mut entries = self.entries.iter().rev();
        let last = entries.find(|entry| !is_handover_txn(&entry.payload));
        last.map_or(self.base, |entry| entry.zxid)
    }

    /// Resets the history to a snapshot at `last_zxid`.
    pub(crate) fn reset_to_snapshot(&mut self, last_zxid: Zxid) {
        *self = Self {
            max_unflushed_bytes: self.max_unflushed_bytes,
            ..Self::new(last_zxid, self.keep)
        };
    }

    /// Asserts the invariants in debug builds.
    pub(crate) fn assert_invariants(&self) {
        let Self {
            base,
            last,
            flushed,
            committed,
            ..
        } = *self;
        debug_assert!(
            committed <= last && flushed <= last,
            "zxids out of order: committed {committed}, flushed {flushed}, last {last}"
        );
        let newest = self.entries.back().map_or(base, |newest| newest.zxid);
        debug_assert_eq!(newest, last, "the newest entry must have the last zxid");
        let oldest = self.entries.front();
        debug_assert!(
            oldest.is_none_or(|oldest| base < oldest.zxid),
            "base {base} must precede the oldest entry"
        );
    }

    /// Returns the last zxid, whether or not it is durable.
    pub fn last_zxid(&self) -> Zxid {
        self.last
    }

    /// Returns the zxid of the last entry that is either durable or does not need to be written to
    /// disk.
    pub fn flushed_zxid(&self) -> Zxid {
        self.flushed
    }

    /// Returns the last committed zxid.
    pub fn committed_zxid(&self) -> Zxid {
        self.committed
    }

    /// Returns the zxid that precedes the in-memory entries. All entries after this zxid are in
    /// memory.
    pub(crate) fn base_zxid(&self) -> Zxid {
        self.base
    }

    /// Returns the in-memory entries after `zxid`.
    pub(crate) fn entries_after(&self, zxid: Zxid) -> impl Iterator<Item = &LogEntry> {
        let first = self.entries.partition_point(|entry| entry.zxid <= zxid);
        self.entries.range(first..)
    }

    /// Returns the highest entry zxid that is at most `zxid`. If there is none, returns the zxid
    /// that precedes the in-memory entries.
    pub(crate) fn last_zxid_at_or_before(&self, zxid: Zxid) -> Zxid {
        let count = self.entries.partition_point(|entry| entry.zxid <= zxid);
        match count.checked_sub(1) {
            Some(index) => self.entries[index].zxid,
            None => self.base,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_history(
        max_cached_entries: usize,
        counters: impl IntoIterator<Item = u32>,
    ) -> LogHistory {
        let mut history = LogHistory::new(Zxid::ZERO, max_cached_entries);
        for counter in counters {
            history.append(Zxid::new(1, counter), Bytes::from_static(b"txn"));
        }
        history
    }

    fn zxid_counters_after(history: &LogHistory, after: u32) -> Vec<u32> {
        let entries = history.entries_after(Zxid::new(1, after));
        entries.map(|entry| entry.zxid.counter()).collect()
    }

    #[test]
    fn uncommitted_entries_are_never_evicted() {
        let mut history = build_history(2, 1..=5);
        history.mark_flushed(Zxid::new(1, 5));
        assert_eq!(zxid_counters_after(&history, 0), [1, 2, 3, 4, 5]);
        history.commit_up_to(Zxid::new(1, 2));
        assert_eq!(
            (
                zxid_counters_after(&history, 0),
                history.base_zxid().counter()
            ),
            (vec![3, 4, 5], 2)
        );
        history.commit_up_to(Zxid::new(1, 5));
        assert_eq!(
            (
                zxid_counters_after(&history, 0),
                history.base_zxid().counter()
            ),
            (vec![4, 5], 3)
        );
    }

    #[test]
    fn digest_is_known_only_for_cached_entries() {
        use ox_proto::{ErrorTxn, OpCode, SessionId, Txn, TxnDigest, TxnHeader};
        let mut history = LogHistory::new(Zxid::ZERO, 2);
        for zxid in [1, 2, 3].map(Zxid) {
            let record = TxnRecord {
                header: TxnHeader {
                    client_id: SessionId(1),
                    cxid: 0,
                    zxid,
                    time: 0,
                    op: OpCode::Error,
                },
                txn: Txn::Error(ErrorTxn { err: -101 }),
                digest: Some(TxnDigest {
                    version: TxnDigest::FORMAT_VERSION,
                    tree_digest: 10 * zxid.0,
                }),
            };
            let mut payload = Vec::new();
            record.encode(&mut payload);
            history.push_recovered_entry(zxid, &payload);
        }
        let digests = [1, 2, 3, 4].map(|zxid| history.digest_at(Zxid(zxid)));
        assert_eq!(digests, [None, Some(20), Some(30), None]);
    }

    #[test]
    fn truncate_removes_only_the_tail() {
        let mut history = build_history(9, 1..=5);
        history.mark_flushed(Zxid::new(1, 5));
        history.commit_up_to(Zxid::new(1, 1));
        history.truncate(Zxid::new(1, 3));
        assert_eq!(
            (
                zxid_counters_after(&history, 0),
                history.last_zxid().counter()
            ),
            (vec![1, 2, 3], 3)
        );
        assert_eq!(
            (
                history.flushed_zxid().counter(),
                history.committed_zxid().counter()
            ),
            (3, 1)
        );
        history.mark_flushed(Zxid::new(1, 5));
        assert_eq!(history.flushed_zxid().counter(), 3);
    }

    #[test]
    #[should_panic(expected = "log order")]
    fn log_gap_panics() {
        build_history(9, [1, 3]);
    }

    #[test]
    fn committed_entries_stay_in_memory_until_flushed() {
        let mut history = build_history(0, [1, 2]);
        history.commit_up_to(Zxid::new(1, 2));
        assert_eq!(history.entries_after(Zxid::ZERO).count(), 2);
        history.mark_flushed(Zxid::new(1, 1));
        assert_eq!(history.base_zxid(), Zxid::new(1, 1));
    }

    #[test]
    fn backlog_of_a_hung_disk_is_bounded() {
        let mut history = build_history(0, [1]);
        let payload = Bytes::from(vec![0; 1 << 20]);
        for counter in 2..=33 {
            assert!(!history.is_backlogged());
            history.append(Zxid::new(1, counter), payload.clone());
        }
        assert!(history.is_backlogged());
        history.mark_flushed(Zxid::new(1, 2));
        assert!(!history.is_backlogged());
        history.truncate(Zxid::new(1, 2));
        assert_eq!(history.unflushed_bytes, 0);
    }

    #[test]
    fn room_for_unflushed_entries_follows_the_available_memory() {
        for (memory_mib, room_mib) in [(256, 31), (512, 63), (2048, 255), (65_536, 255)] {
            let mut history = build_history(0, []);
            history.set_available_memory(memory_mib << 20);
            let payload = vec![0; (1 << 20) - LogHistory::ENTRY_OVERHEAD_BYTES];
            history.append(Zxid::new(1, 1), payload.into());
            assert_eq!(history.unflushed_room(), room_mib << 20);
        }
    }
}
