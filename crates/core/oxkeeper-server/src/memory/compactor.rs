//! Decides when the tree is compacted, and runs the steps (decision 0012).
//!
//! Invariant: a pass begins only after memory use has changed, so memory that compaction cannot free
//! causes no further work.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use ox_replica::Database;
use ox_tree::{Allocation, Compaction};
use parking_lot::RwLock;

use super::MemorySample;
use crate::resources::MIB;

/// The least amount by which the tree must shrink to begin a pass.
const MIN_TREE_SHRINKAGE_BYTES: u64 = 2 * MIB;

/// The least amount by which the memory outside the tree must grow to begin a pass, unless memory is
/// scarce. It exceeds the cache of recent transactions, whose growth is not fragmentation.
const MIN_OVERHEAD_GROWTH_BYTES: u64 = 32 * MIB;

/// The time for which the database is left to requests after each step.
const STEP_PAUSE: Duration = Duration::from_millis(1);

/// The support that an allocator provides for moving allocations out of sparse pages.
pub trait Defragmenter: Sync {
    /// Returns whether the allocation shares its pages with much unused memory.
    fn is_sparse(&self, allocation: Allocation<'_>) -> bool;

    /// Runs `work` without this thread's allocation cache, which would hand out the sparse pages
    /// again.
    fn bypass_cache(&self, work: &mut dyn FnMut());
}

static DEFRAGMENTER: OnceLock<&dyn Defragmenter> = OnceLock::new();

/// Registers the defragmenter of the global allocator. Without one, compaction only shrinks tables.
/// Only the first call has an effect.
pub fn set_defragmenter(defragmenter: &'static dyn Defragmenter) {
    DEFRAGMENTER.get_or_init(|| defragmenter);
}

#[derive(Default)]
pub(super) struct Compactor {
    pass: Option<Compaction>,
    /// The largest size of the tree since the last pass began.
    peak_tree: u64,
    /// The least resident memory beyond the tree since the last pass ended.
    lowest_overhead: u64,
}

impl Compactor {
    /// Begins a pass if an eighth of the tree's memory may be unused. Returns whether one is running.
    pub(super) fn on_sample(&mut self, sample: MemorySample) -> bool {
        let MemorySample { tree, resident, .. } = sample;
        self.peak_tree = self.peak_tree.max(tree);
        if self.pass.is_some() {
            return true;
        }
        let overhead = resident.unwrap_or(0).saturating_sub(tree);
        self.lowest_overhead = self.lowest_overhead.min(overhead);
        let min_growth = MIN_OVERHEAD_GROWTH_BYTES.min(sample.available / 32);
        if self.peak_tree - tree > (tree / 8).max(MIN_TREE_SHRINKAGE_BYTES)
            || overhead - self.lowest_overhead > (tree / 8).max(min_growth)
        {
            *self = Self {
                pass: Some(Compaction::default()),
                peak_tree: tree,
                lowest_overhead: u64::MAX,
            };
        }
        self.pass.is_some()
    }

    /// Continues the pass for about `duration`. Blocks.
    pub(super) fn run_steps(&mut self, database: &RwLock<Database>, duration: Duration) {
        let (started, defragmenter) = (Instant::now(), DEFRAGMENTER.get());
        let is_sparse = |allocation: Allocation<'_>| {
            defragmenter.is_some_and(|defragmenter| defragmenter.is_sparse(allocation))
        };
        let mut work = || {
            while let Some(pass) = self.pass.as_mut().filter(|_| started.elapsed() < duration) {
                if !pass.step(&mut database.write().tree, is_sparse) {
                    self.pass = None;
                }
                std::thread::sleep(STEP_PAUSE);
            }
        };
        match defragmenter {
            Some(defragmenter) => defragmenter.bypass_cache(&mut work),
            None => work(),
        }
        if self.pass.is_none() {
            ox_platform::release_free_memory();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether each sample of the tree and the resident memory, in MiB, begins a pass. Every
    /// pass ends before the next sample.
    fn passes<const N: usize>(samples: [(u64, u64); N]) -> [bool; N] {
        let mut compactor = Compactor::default();
        samples.map(|(tree, resident)| {
            compactor.on_sample(MemorySample {
                tree: tree * MIB,
                resident: Some(resident * MIB),
                available: u64::MAX,
            });
            compactor.pass.take().is_some()
        })
    }

    #[test]
    fn growing_tree_is_not_compacted() {
        assert_eq!(passes([(0, 3), (100, 110), (900, 950)]), [false; 3]);
    }

    #[test]
    fn shrinking_tree_is_compacted_once() {
        let samples = [(100, 105), (95, 100), (50, 55), (50, 55)];
        assert_eq!(passes(samples), [false, false, true, false]);
    }

    #[test]
    fn memory_that_a_pass_cannot_free_starts_no_further_pass() {
        let samples = [(100, 300), (100, 300), (100, 310), (100, 105), (100, 140)];
        assert_eq!(passes(samples), [true, false, false, false, true]);
    }
}
