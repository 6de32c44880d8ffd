//! Serializes snapshots, purges and truncations of the data directories.
//!
//! Invariant: nothing else accesses the snapshots and transaction logs while they are truncated or
//! replaced. A snapshot in progress is aborted, because it may contain transactions that are being
//! discarded.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};

/// A lock that serializes snapshots, purges, log truncations and restores in the data directories.
#[derive(Debug, Default)]
pub(crate) struct MaintenanceLock {
    worker: Mutex<()>,
    /// The number of log truncations and restores that are waiting for the lock.
    waiters: AtomicUsize,
}

impl MaintenanceLock {
    /// Acquires the lock for a snapshot or a purge.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.worker.lock()
    }

    /// Returns whether a log truncation or a restore is waiting for the lock, in which case a
    /// running snapshot should abort.
    pub(crate) fn is_preempted(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }

    /// Acquires the lock to truncate or replace the snapshots and transaction logs, aborting any
    /// snapshot in progress.
    pub(crate) fn lock_with_preemption(&self) -> MutexGuard<'_, ()> {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let guard = self.worker.lock();
        self.waiters.fetch_sub(1, Ordering::Relaxed);
        guard
    }
}
