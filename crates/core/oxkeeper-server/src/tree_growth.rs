//! Requests an early sample of the resident memory when the tree grows quickly.
//!
//! The ceiling assumes that resident memory grows by as much as the tree's estimate. Fragmentation can
//! add a quarter, which exceeds the reserve if one burst fills the memory between two periodic samples.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ox_replica::MemoryCeiling;
use tokio::sync::Notify;

/// The least growth between two early samples.
const MIN_GROWTH_BYTES: usize = 1 << 20;

/// Wakes the memory monitor once the tree has used a quarter of its room below the ceiling.
#[derive(Debug, Default)]
pub(crate) struct GrowthTrigger {
    tree_bytes: AtomicUsize,
    reached: Notify,
}

impl GrowthTrigger {
    /// Reports the current size of the tree.
    #[inline]
    pub(crate) fn on_tree_size(&self, tree_bytes: usize) {
        if self.tree_bytes.load(Relaxed) <= tree_bytes {
            self.reached.notify_one();
        }
    }

    pub(crate) fn on_sample(&self, tree_bytes: usize, ceiling: Option<MemoryCeiling>) {
        let limit = ceiling.map_or(usize::MAX, MemoryCeiling::tree_bytes);
        let growth = (limit.saturating_sub(tree_bytes) / 4).max(MIN_GROWTH_BYTES);
        self.tree_bytes.store(tree_bytes + growth, Relaxed);
    }

    pub(crate) async fn wait(&self) {
        self.reached.notified().await;
    }
}
