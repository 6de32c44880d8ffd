//! Keeps the tree unchanged during a large read, without holding the database lock.
//!
//! A writer that waits for the database lock blocks its thread and all new readers. The core waits
//! here instead, which blocks neither (decision 0031). `ReadGate` is entered before the database lock.

use std::num::NonZero;
use std::thread::available_parallelism;

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, Semaphore, SemaphorePermit};

/// Admits either the core or large reads, in FIFO order.
pub(crate) struct ReadGate {
    /// Admits one read per processor, so that the core waits for few, and few responses are incomplete.
    readers: Semaphore,
    tree: RwLock<()>,
}

impl ReadGate {
    pub(crate) fn new() -> Self {
        Self {
            readers: Semaphore::new(available_parallelism().map_or(1, NonZero::get)),
            tree: RwLock::new(()),
        }
    }

    /// Waits until the core is between two turns, and holds it there until the result is dropped.
    pub(crate) async fn enter_to_read(&self) -> (RwLockReadGuard<'_, ()>, SemaphorePermit<'_>) {
        let permit = self.readers.acquire().await;
        let permit = permit.expect("the semaphore is never closed");
        (self.tree.read().await, permit)
    }

    /// Returns `None` if a large read is in progress.
    #[inline]
    pub(crate) fn try_enter_to_write(&self) -> Option<RwLockWriteGuard<'_, ()>> {
        self.tree.try_write().ok()
    }

    /// Waits for the large reads in progress.
    pub(crate) async fn enter_to_write(&self) -> RwLockWriteGuard<'_, ()> {
        self.tree.write().await
    }
}
