//! Accounts for the memory held by all clients: unsent responses and events, and partial or queued
//! requests.
//!
//! A client that reads promptly holds memory only briefly, so a connection counts only the output
//! that its socket has not accepted and the responses expected from the core.
//! Invariants:
//!
//! - At [`MEMORY_LIMIT_BYTES`], no large response is produced, unless it shares an existing copy and
//!   needs no buffer for TLS or compression.
//! - At half the limit, no large request is started, and a client gets another large response only
//!   if it has sent data since the last one. This reserves the other half for active clients.
//! - Once a client has had to wait, all clients that have been stalled for [`STALL_TIMEOUT`] are
//!   disconnected until usage falls to a quarter.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ox_replica::{FlowLimits, OutputRoom};
use tokio::sync::Notify;

/// The total memory limit for all clients, in bytes. It is large enough for more than 100 responses
/// of the default `jute.maxbuffer` size.
const MEMORY_LIMIT_BYTES: usize = 128 << 20;

/// The minimum capacity of the client memory budget, as a number of maximum-size requests. The
/// budget is increased if fewer requests would fit.
const MIN_REQUEST_CAPACITY: usize = 4;

/// How long a client may stall before it is disconnected to free memory for other clients. It is
/// longer than most GC pauses.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Tracks the total memory used by all client connections and enforces a limit on it.
#[derive(Debug)]
pub(crate) struct ClientMemoryBudget {
    held: AtomicUsize,
    limit: usize,
    /// Set when a client has to wait for memory, and cleared when usage falls to a quarter of the
    /// limit.
    under_pressure: AtomicBool,
    /// The expected size of the reads in the core, which limits only pipelining.
    expected: AtomicUsize,
    /// Notifies waiting connections that memory may be available.
    room: Notify,
}

impl ClientMemoryBudget {
    /// Creates a memory budget with no memory in use. `max_frame` is the maximum request size in
    /// bytes.
    pub(crate) fn new(max_frame: usize) -> Self {
        Self {
            held: AtomicUsize::new(0),
            limit: MEMORY_LIMIT_BYTES.max(max_frame.saturating_mul(MIN_REQUEST_CAPACITY)),
            under_pressure: AtomicBool::new(false),
            expected: AtomicUsize::new(0),
            room: Notify::new(),
        }
    }

    /// Creates a budget in which one reservation of `largest` bytes blocks no other. Requests are
    /// admitted below half of the limit, so they cannot block their own responses either.
    pub(crate) fn for_large_reads(largest: usize) -> Self {
        Self {
            limit: MEMORY_LIMIT_BYTES.max(largest.saturating_add(1).saturating_mul(2)),
            ..Self::new(0)
        }
    }

    /// Reserves `bytes` if [`Self::has_room`], in one atomic step.
    pub(crate) fn try_reserve(
        self: &Arc<Self>,
        bytes: usize,
        may_be_stalled: bool,
    ) -> Option<MemoryReservation> {
        let limit = self.admission_limit(may_be_stalled);
        let add = |held: usize| held.checked_add(bytes).filter(|_| held < limit);
        (self
            .held
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, add))
        .ok()?;
        Some(MemoryReservation {
            backlog: Arc::clone(self),
            bytes,
        })
    }

    /// Counts `bytes` as used, whether or not there is room, until [`Self::subtract`].
    pub(crate) fn add(&self, bytes: usize) {
        self.held.fetch_add(bytes, Ordering::SeqCst);
    }

    /// Releases `bytes`, and wakes the connections for which that makes room.
    pub(crate) fn subtract(&self, bytes: usize) {
        let before = self.held.fetch_sub(bytes, Ordering::SeqCst);
        let falls_below = |mark| mark <= before && before - bytes < mark;
        if falls_below(self.limit / 4) {
            self.under_pressure.store(false, Ordering::SeqCst);
        }
        if falls_below(self.limit / 2) || falls_below(self.limit) {
            self.room.notify_waiters();
        }
    }

    /// Returns the number of bytes of memory that client connections are using.
    pub(crate) fn used_bytes(&self) -> usize {
        self.held.load(Ordering::SeqCst)
    }

    /// Returns whether there is enough memory to start receiving a large request or building a
    /// large response. If the client may be stalled, only half of the memory limit is considered
    /// available.
    pub(crate) fn has_room(&self, may_be_stalled: bool) -> bool {
        self.used_bytes() < self.admission_limit(may_be_stalled)
    }

    fn admission_limit(&self, may_be_stalled: bool) -> usize {
        if may_be_stalled {
            self.limit / 2
        } else {
            self.limit
        }
    }

    /// Returns whether the server is under memory pressure. Pressure starts when a client has to
    /// wait for memory, and ends when total usage falls to a quarter of the limit.
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.under_pressure.load(Ordering::SeqCst)
    }

    /// Waits until memory is available.
    pub(crate) async fn wait_for_room(&self, may_be_stalled: bool) {
        // Created before the check to avoid a lost wake-up.
        let notified = self.room.notified();
        if !self.has_room(may_be_stalled) {
            self.under_pressure.store(true, Ordering::SeqCst);
            notified.await;
        }
    }

    /// Replaces a connection's share `before` of the expected bytes.
    pub(crate) fn update_expected(&self, before: usize, after: usize) {
        (self.expected).fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Returns how much all windows together may still grow.
    pub(crate) fn free_window_bytes(&self) -> usize {
        (self.limit / 2).saturating_sub(self.used_bytes() + self.expected.load(Ordering::Relaxed))
    }

    /// Returns the room for the responses that the core builds.
    pub(crate) fn output_room(&self) -> OutputRoom {
        OutputRoom {
            bytes: (self.limit + self.limit / 4).saturating_sub(self.used_bytes()),
            tolerated_growth: FlowLimits::DEFAULT.min_window_bytes,
        }
    }
}

/// A memory reservation that is released on drop. Until then, it counts against the total memory
/// limit for client connections.
#[derive(Debug)]
pub(crate) struct MemoryReservation {
    backlog: Arc<ClientMemoryBudget>,
    bytes: usize,
}

impl MemoryReservation {
    pub(crate) fn new(backlog: &Arc<ClientMemoryBudget>, bytes: usize) -> Self {
        let mut held = Self {
            backlog: Arc::clone(backlog),
            bytes: 0,
        };
        held.resize_to(bytes);
        held
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the reservation.
    pub(crate) fn resize_to(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before < bytes {
            self.backlog.add(bytes - before);
        } else if bytes < before {
            self.backlog.subtract(before - bytes);
        }
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.resize_to(0);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn reservation_is_counted_until_dropped() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut one = MemoryReservation::new(&backlog, 5);
        let other = MemoryReservation::new(&backlog, MEMORY_LIMIT_BYTES - 6);
        assert!(backlog.has_room(false));
        one.resize_to(6);
        assert!(!backlog.has_room(false));
        drop(other);
        assert_eq!((backlog.used_bytes(), one.bytes()), (6, 6));
        drop(one);
        assert_eq!(backlog.used_bytes(), 0);
    }

    #[test]
    fn all_waiters_wake_when_memory_is_freed() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut held = MemoryReservation::new(&backlog, MEMORY_LIMIT_BYTES + 10);
        let mut cx = Context::from_waker(Waker::noop());
        for (may_be_stalled, limit) in [(false, MEMORY_LIMIT_BYTES), (true, MEMORY_LIMIT_BYTES / 2)]
        {
            let wait = || Box::pin(backlog.wait_for_room(may_be_stalled));
            let mut waiting = [wait(), wait()];
            let mut ready = || {
                waiting
                    .each_mut()
                    .map(|room| room.as_mut().poll(&mut cx).is_ready())
            };
            assert_eq!(ready(), [false, false]);
            held.resize_to(limit);
            assert_eq!(ready(), [false, false]);
            held.resize_to(limit - 1);
            assert_eq!(ready(), [true, true]);
            assert!(
                pin!(backlog.wait_for_room(may_be_stalled))
                    .poll(&mut cx)
                    .is_ready()
            );
        }
    }

    #[test]
    fn memory_pressure_ends_at_a_quarter_of_the_buffer_limit() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut held = MemoryReservation::new(&backlog, MEMORY_LIMIT_BYTES);
        assert!(!backlog.is_under_pressure(), "no client has waited yet");
        let mut cx = Context::from_waker(Waker::noop());
        assert!(
            pin!(backlog.wait_for_room(false))
                .poll(&mut cx)
                .is_pending()
        );
        held.resize_to(MEMORY_LIMIT_BYTES / 4);
        assert!(backlog.is_under_pressure());
        held.resize_to(MEMORY_LIMIT_BYTES / 4 - 1);
        assert!(!backlog.is_under_pressure());
    }

    #[test]
    fn limit_grows_with_max_request_size() {
        let backlog = Arc::new(ClientMemoryBudget::new(MEMORY_LIMIT_BYTES));
        let _held = MemoryReservation::new(&backlog, 3 * MEMORY_LIMIT_BYTES);
        assert!(backlog.has_room(false));
    }
}
