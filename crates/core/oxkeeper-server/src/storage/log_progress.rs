//! Lets a snapshot wait for the transaction log.
//!
//! A member applies a committed transaction even if its own disk has not synced it yet. A snapshot
//! that contained such a transaction would leave a gap in the log after a power failure.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the transaction batches that have been queued for the log, and those that are durable.
#[derive(Debug, Default)]
pub(crate) struct LogProgress {
    queued: AtomicUsize,
    synced: AtomicUsize,
    last_txn_bytes: AtomicUsize,
    bytes_per_ms: AtomicUsize,
}

impl LogProgress {
    /// Records a queued batch and the size of its last transaction. The caller holds the database lock
    /// exclusively.
    pub(crate) fn on_queued(&self, last_txn_bytes: usize) {
        self.last_txn_bytes.store(last_txn_bytes, Ordering::Relaxed);
        self.queued.fetch_add(1, Ordering::Release);
    }

    /// Returns the size of the last queued transaction.
    pub(super) fn last_txn_bytes(&self) -> usize {
        self.last_txn_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn on_synced(&self, batches: usize) {
        self.synced.fetch_add(batches, Ordering::Release);
    }

    pub(super) fn set_bytes_per_ms(&self, rate: usize) {
        self.bytes_per_ms.store(rate, Ordering::Relaxed);
    }

    /// Returns the rate of the last sync, or 0 if the log has been idle since.
    pub(crate) fn bytes_per_ms(&self) -> usize {
        self.bytes_per_ms.load(Ordering::Relaxed)
    }

    /// Returns a function that tells whether all batches queued before this call are durable.
    pub(super) fn barrier(&self) -> impl Fn() -> bool {
        let queued = self.queued.load(Ordering::Acquire);
        move || queued <= self.synced.load(Ordering::Acquire)
    }
}
