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
}

impl LogProgress {
    /// Records a queued batch. The caller holds the database lock exclusively.
    pub(crate) fn on_queued(&self) {
        self.queued.fetch_add(1, Ordering::Release);
    }

    pub(super) fn on_synced(&self, batches: usize) {
        self.synced.fetch_add(batches, Ordering::Release);
    }

    /// Returns a function that tells whether all batches queued before this call are durable.
    pub(super) fn barrier(&self) -> impl Fn() -> bool {
        let queued = self.queued.load(Ordering::Acquire);
        move || queued <= self.synced.load(Ordering::Acquire)
    }
}
