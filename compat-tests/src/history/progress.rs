//! Counters that the workload's threads publish, so that a test can wait for them.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) acknowledged_writes: AtomicU64,
    /// The passes through a writer's sequence in which every request was answered.
    pub(super) complete_cycles: AtomicU64,
    /// The watch events that had a zxid.
    pub(super) events: AtomicU64,
    /// The watches that were restored on a new connection.
    pub(super) restored_watches: AtomicU64,
}

impl Progress {
    /// Waits until every kind of operation has completed, however short the run or slow the machine.
    pub(super) fn wait_for_every_operation(&self, expects_event_zxids: bool) {
        let wait = |what, count: &AtomicU64| {
            ox_launch::wait_for(what, || (0 < count.load(Ordering::Relaxed)).then_some(()));
        };
        wait("a writer's complete cycle", &self.complete_cycles);
        wait("a restored watch", &self.restored_watches);
        if expects_event_zxids {
            wait("a watch event", &self.events);
        }
    }
}
