//! Limits the number of connections with a backlog of requests that are runnable at a time.
//!
//! The runtime runs ready tasks in order. If hundreds of connections each needed milliseconds, other
//! clients and the quorum's heartbeats would wait for seconds. Such connections queue here instead
//! (decision 0030).

use std::num::NonZero;
use std::thread::available_parallelism;

use tokio::sync::{Semaphore, SemaphorePermit};

/// The number of turns per processor that can run between two polls for I/O.
const TURNS_PER_PROCESSOR: usize = 4;

/// A FIFO queue of the connections that have a backlog.
pub(crate) struct TurnQueue(Semaphore);

impl TurnQueue {
    pub(crate) fn new() -> Self {
        let processors = available_parallelism().map_or(1, NonZero::get);
        Self(Semaphore::new(TURNS_PER_PROCESSOR * processors))
    }

    /// Waits for a turn, which lasts until the permit is dropped. The caller must not wait for
    /// anything else during its turn.
    pub(crate) async fn wait_for_turn(&self) -> SemaphorePermit<'_> {
        let turn = self.0.acquire().await;
        // Let the other tasks run and the runtime poll for I/O.
        tokio::task::yield_now().await;
        turn.expect("the semaphore is never closed")
    }

    #[cfg(test)]
    pub(crate) fn take_all_turns(&self) -> Vec<SemaphorePermit<'_>> {
        std::iter::from_fn(|| self.0.try_acquire().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn other_tasks_run_between_groups_of_turns() {
        const CONNECTIONS: usize = 20;
        const TURNS: usize = 2;
        let shared = Arc::new((TurnQueue(Semaphore::new(TURNS)), AtomicUsize::new(0)));
        for _ in 0..CONNECTIONS {
            let shared = Arc::clone(&shared);
            tokio::spawn(async move {
                let _turn = shared.0.wait_for_turn().await;
                shared.1.fetch_add(1, Ordering::Relaxed);
            });
        }
        let mut seen = 0;
        while seen < CONNECTIONS {
            tokio::task::yield_now().await;
            let served = shared.1.load(Ordering::Relaxed);
            assert!(served - seen <= TURNS, "{seen} to {served}");
            seen = served;
        }
    }
}
