//! Limits the number of connections with a backlog of requests that are runnable at a time.
//!
//! The runtime runs ready tasks in order. If hundreds of connections each needed milliseconds, other
//! clients and the quorum's heartbeats would wait for seconds. Such connections queue here instead
//! (decision 0030).

use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// The number of bytes that a connection may read without a turn. They hold at most about 500
/// requests.
pub(crate) const FREE_READ_BYTES: usize = 8 << 10;

/// The number of turns per processor that can run between two polls for I/O.
const TURNS_PER_PROCESSOR: usize = 4;

/// The same for turns that only send watch events, which are shorter.
const EVENT_TURNS_PER_PROCESSOR: usize = 16;

/// How long a watch event may wait for a turn. On a busy server each round of turns is slow, and a
/// waiting connection answers no pings.
const MAX_EVENT_WAIT: Duration = Duration::from_millis(25);

/// A FIFO queue of the connections that have a backlog.
pub(crate) struct TurnQueue(Semaphore);

impl TurnQueue {
    pub(crate) fn for_requests() -> Self {
        Self::new(TURNS_PER_PROCESSOR)
    }

    pub(crate) fn for_events() -> Self {
        Self::new(EVENT_TURNS_PER_PROCESSOR)
    }

    fn new(turns_per_processor: usize) -> Self {
        let processors = available_parallelism().map_or(1, NonZero::get);
        Self(Semaphore::new(turns_per_processor * processors))
    }

    /// Waits for a turn, which lasts until the permit is dropped. The caller must not wait for
    /// anything else during its turn.
    pub(crate) async fn wait_for_turn(&self) -> SemaphorePermit<'_> {
        let turn = self.0.acquire().await;
        // Let the other tasks run and the runtime poll for I/O.
        tokio::task::yield_now().await;
        turn.expect("the semaphore is never closed")
    }

    /// Like [`Self::wait_for_turn`], but returns `None` after [`MAX_EVENT_WAIT`].
    pub(crate) async fn wait_briefly_for_turn(&self) -> Option<SemaphorePermit<'_>> {
        timeout(MAX_EVENT_WAIT, self.wait_for_turn()).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn brief_wait_ends_without_a_turn() {
        let turns = TurnQueue(Semaphore::new(1));
        let _taken = turns.wait_for_turn().await;
        assert!(turns.wait_briefly_for_turn().await.is_none());
    }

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
