//! Caches the amount of memory that the process may use.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The host's memory in bytes or the cgroup's limit, whichever was lower when they were last read.
#[derive(Debug)]
pub(crate) struct AvailableMemory(AtomicU64);

impl AvailableMemory {
    /// Takes the first sample. Blocks.
    pub(crate) fn new() -> Self {
        Self(ox_platform::current().memory_limit().into())
    }

    /// Takes a new sample and returns it. Blocks.
    pub(crate) fn refresh(&self) -> u64 {
        let bytes = ox_platform::current().memory_limit();
        self.0.store(bytes, Relaxed);
        bytes
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
