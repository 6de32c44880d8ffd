//! The budget for large multiRead responses, and for ClickHouse's large requests and responses. In the
//! output account, one of them could block all other clients.
//!
//! Invariants: requests are admitted below half of the limit, so they cannot block their own responses.
//! Once a client has had to wait, stalled holders are disconnected until usage falls to a quarter.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

const MIN_LIMIT_BYTES: usize = 128 << 20;

/// What a reservation is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Request,
    Response,
}

#[derive(Debug)]
pub(crate) struct LargeReadBudget {
    held: AtomicUsize,
    limit: usize,
    /// Set when a client has to wait for memory, and cleared when usage falls to a quarter of the
    /// limit.
    under_pressure: AtomicBool,
    /// Notifies waiting connections that memory may be available.
    room: Notify,
}

impl LargeReadBudget {
    /// Creates a budget in which one reservation of `largest` bytes blocks no other.
    pub(crate) fn new(largest: usize) -> Self {
        Self {
            held: AtomicUsize::new(0),
            limit: MIN_LIMIT_BYTES.max(largest.saturating_add(1).saturating_mul(2)),
            under_pressure: AtomicBool::new(false),
            room: Notify::new(),
        }
    }

    /// Reserves `bytes` if usage is below the limit for `purpose`, in one atomic step.
    pub(crate) fn try_reserve(
        self: &Arc<Self>,
        bytes: usize,
        purpose: Purpose,
    ) -> Option<Reservation> {
        let limit = self.admission_limit(purpose);
        let add = |held: usize| held.checked_add(bytes).filter(|_| held < limit);
        self.held
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, add)
            .ok()?;
        Some(Reservation {
            budget: Arc::clone(self),
            bytes,
        })
    }

    /// Releases `bytes`, and wakes the connections for which that makes room.
    fn subtract(&self, bytes: usize) {
        let before = self.held.fetch_sub(bytes, Ordering::SeqCst);
        let falls_below = |mark| mark <= before && before - bytes < mark;
        if falls_below(self.limit / 4) {
            self.under_pressure.store(false, Ordering::SeqCst);
        }
        if falls_below(self.limit / 2) || falls_below(self.limit) {
            self.room.notify_waiters();
        }
    }

    fn admission_limit(&self, purpose: Purpose) -> usize {
        match purpose {
            Purpose::Request => self.limit / 2,
            Purpose::Response => self.limit,
        }
    }

    pub(crate) fn is_under_pressure(&self) -> bool {
        self.under_pressure.load(Ordering::SeqCst)
    }

    /// Waits until a reservation for `purpose` may succeed.
    pub(crate) async fn wait_for_room(&self, purpose: Purpose) {
        // Created before the check to avoid a lost wake-up.
        let notified = self.room.notified();
        if self.held.load(Ordering::SeqCst) >= self.admission_limit(purpose) {
            self.under_pressure.store(true, Ordering::SeqCst);
            notified.await;
        }
    }
}

/// A part of the budget, which is released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<LargeReadBudget>,
    bytes: usize,
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the reservation to a complete response.
    pub(crate) fn fit_to(mut self, response: &[u8]) -> Arc<Self> {
        let before = std::mem::replace(&mut self.bytes, response.len());
        match before.checked_sub(self.bytes) {
            Some(unused) => self.budget.subtract(unused),
            None => {
                _ = self
                    .budget
                    .held
                    .fetch_add(self.bytes - before, Ordering::SeqCst)
            }
        }
        Arc::new(self)
    }

    /// Returns `response` as a buffer that keeps the reservation until it has been sent or discarded.
    pub(crate) fn attach(self: Arc<Self>, response: Vec<u8>) -> Bytes {
        Bytes::from_owner(ReservedResponse {
            response,
            _reservation: self,
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.subtract(self.bytes);
    }
}

struct ReservedResponse {
    response: Vec<u8>,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for ReservedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.response
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn requests_leave_room_for_responses() {
        let budget = Arc::new(LargeReadBudget::new(0));
        let reserve = |purpose| budget.try_reserve(MIN_LIMIT_BYTES / 2, purpose);
        let _request = reserve(Purpose::Request).unwrap();
        assert!(reserve(Purpose::Request).is_none());
        let response = reserve(Purpose::Response).unwrap();
        assert!(reserve(Purpose::Response).is_none());
        let _sent = response.fit_to(&[0; 10]).attach(vec![0; 10]);
        assert!(reserve(Purpose::Response).is_some());
    }

    #[test]
    fn pressure_begins_with_a_wait_and_ends_at_a_quarter() {
        let budget = Arc::new(LargeReadBudget::new(0));
        let reserve = |bytes| budget.try_reserve(bytes, Purpose::Response).unwrap();
        let [quarter, rest] = [MIN_LIMIT_BYTES / 4, MIN_LIMIT_BYTES].map(reserve);
        assert!(!budget.is_under_pressure());
        let mut cx = Context::from_waker(Waker::noop());
        let mut wait = pin!(budget.wait_for_room(Purpose::Response));
        assert!(wait.as_mut().poll(&mut cx).is_pending());
        drop(rest);
        assert!(wait.poll(&mut cx).is_ready());
        assert!(budget.is_under_pressure());
        drop(quarter);
        assert!(!budget.is_under_pressure());
    }
}
