//! Keeps the memory of the process close to that of the live data, and below the host's limit.
//!
//! Invariant: the monitor never changes the content of the database, and holds its lock only briefly.

mod client_memory;
mod compactor;
mod guard;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::context::ServerContext;
use crate::monitor_thread::MonitorThread;
use client_memory::ClientMemoryMonitor;
use compactor::Compactor;
pub use compactor::{Defragmenter, set_defragmenter};
use guard::MemoryGuard;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The interval during a compaction, which growth of the tree does not interrupt.
const COMPACTION_SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// The interval while more than half of the available memory, or of the output ceiling, is in use.
const SHORT_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Starts to sample the memory of the process and react to it. The caller must wake the thread for the
/// [`GrowthTrigger`](crate::tree_growth::GrowthTrigger).
pub(crate) fn spawn_memory_monitor(context: &Arc<ServerContext>) -> io::Result<MonitorThread> {
    if ox_platform::current().anonymous_memory().is_none() {
        tracing::warn!(
            "the system does not report resident memory, so only the tree's memory is limited; \
             monitor the memory of this process externally"
        );
    }
    let mut monitor = MemoryMonitor::default();
    MonitorThread::spawn("Memory Monitor", context, move |context| {
        monitor.poll(context)
    })
}

#[derive(Default)]
struct MemoryMonitor {
    guard: MemoryGuard,
    compactor: Compactor,
    clients: ClientMemoryMonitor,
}

/// The memory in use at one time, in bytes.
#[derive(Clone, Copy, Debug)]
struct MemorySample {
    /// The estimated memory of the tree.
    tree: u64,
    /// The anonymous resident memory of the process, which excludes the page cache.
    resident: Option<u64>,
    available: u64,
}

impl MemoryMonitor {
    /// Handles one sample, and returns the time until the next. Blocks.
    // The growth tests exclude this function from their counts by its symbol.
    #[inline(never)]
    fn poll(&mut self, context: &ServerContext) -> Duration {
        let (database, metrics) = (&context.storage.database, &context.metrics);
        let (generation, tree, previous) = {
            let database = database.read();
            database.copies.release_idle();
            let tree = database.tree.memory_bytes();
            (database.generation, tree, database.memory_ceiling)
        };
        let mut sample = MemorySample {
            tree: tree as u64,
            resident: ox_platform::current().anonymous_memory(),
            available: context.available_memory.bytes(),
        };
        if guard::is_high(sample) {
            // Pages that the allocator has yet to return must not raise the alarm.
            ox_platform::release_free_memory();
            sample.resident = ox_platform::current().anonymous_memory();
        }

        let is_limited = context.current_config().overload.memory_limit != Some(0);
        let ceiling = guard::next_ceiling(sample, previous).filter(|_| is_limited);
        context.tree_growth.on_sample(tree, ceiling);
        if ceiling != previous {
            let mut database = database.write();
            if database.generation == generation {
                database.memory_ceiling = ceiling;
            }
        }
        let has_alarm = self.guard.update_alarm(&context.events, sample);
        (metrics.ext_resident_memory_alarm).set(Some(has_alarm.into()));
        metrics.ext_anonymous_memory_bytes.set(sample.resident);
        let has_much_output = self.clients.on_sample(context, sample);

        if self.compactor.on_sample(sample) {
            self.compactor
                .run_steps(database, COMPACTION_SAMPLE_INTERVAL);
            Duration::ZERO
        } else if has_much_output || sample.resident > Some(sample.available / 2) {
            SHORT_SAMPLE_INTERVAL
        } else {
            SAMPLE_INTERVAL
        }
    }
}
