//! Limits the size of the requests between the connections and the disk.
//!
//! Large requests first queue among themselves, for all but a 32nd of the limit. A small request
//! therefore waits behind none of the large ones in that queue, and cannot starve them in the second.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit in bytes. Actual memory use is a small multiple of this, because each request is held in
/// decoded form, in encoded form, and in the log batch.
pub(super) const MAX_IN_FLIGHT_BYTES: usize = 2 << 20;

/// The size up to which a group of requests is small.
const SMALL_BYTES: usize = 16 << 10;

/// Has one permit per byte. Permits are released when the transactions are durable, or within the
/// [`log_allowance`](super::write_window::WriteWindow::log_allowance).
pub(crate) struct Intake {
    all: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

#[derive(Debug)]
pub(crate) struct IntakePermit {
    all: OwnedSemaphorePermit,
    large: Option<OwnedSemaphorePermit>,
}

impl Intake {
    pub(crate) fn new() -> Self {
        Self {
            all: Arc::new(Semaphore::new(MAX_IN_FLIGHT_BYTES)),
            large: Arc::new(Semaphore::new(permits(MAX_IN_FLIGHT_BYTES) as usize)),
        }
    }

    /// Like [`Self::acquire`], but fails if it would wait or overtake a waiter.
    #[inline]
    pub(crate) fn try_acquire(&self, bytes: usize) -> Option<IntakePermit> {
        let take =
            |lane: &Arc<Semaphore>| Arc::clone(lane).try_acquire_many_owned(permits(bytes)).ok();
        let large = if bytes > SMALL_BYTES {
            Some(take(&self.large)?)
        } else {
            None
        };
        let all = take(&self.all)?;
        Some(IntakePermit { all, large })
    }

    /// Waits for room for `bytes`. Requests that exceed the limit take all the room for large ones.
    pub(crate) async fn acquire(&self, bytes: usize) -> IntakePermit {
        let take = async |lane: &Arc<Semaphore>| {
            let permit = Arc::clone(lane).acquire_many_owned(permits(bytes)).await;
            permit.expect("the semaphore is never closed")
        };
        let large = if bytes > SMALL_BYTES {
            Some(take(&self.large).await)
        } else {
            None
        };
        let all = take(&self.all).await;
        IntakePermit { all, large }
    }
}

/// Large requests are discounted by the share of the small ones, so that two of 1 MiB still fit.
#[inline]
fn permits(bytes: usize) -> u32 {
    let bytes = bytes.min(MAX_IN_FLIGHT_BYTES);
    let discount = if bytes > SMALL_BYTES { bytes / 32 } else { 0 };
    u32::try_from(bytes - discount).expect("the limit fits in u32")
}

impl IntakePermit {
    pub(crate) fn merge(&mut self, other: Self) {
        self.all.merge(other.all);
        match (&mut self.large, other.large) {
            (Some(large), Some(other)) => large.merge(other),
            (None, other) => self.large = other,
            (Some(_), None) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn small_request_passes_waiting_large_ones_without_starving_them() {
        let intake = Intake::new();
        let mut cx = Context::from_waker(Waker::noop());
        let [first, _second] = [(); 2].map(|()| intake.try_acquire(1 << 20).unwrap());
        let mut third = pin!(intake.acquire(1 << 20));
        assert!(third.as_mut().poll(&mut cx).is_pending());
        let small = Vec::from_iter(std::iter::from_fn(|| intake.try_acquire(SMALL_BYTES)));
        assert_eq!(small.len(), 4);

        let mut waiting = pin!(intake.acquire(SMALL_BYTES));
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        drop(first);
        assert!(third.as_mut().poll(&mut cx).is_pending());
        assert!(intake.try_acquire(1).is_none());
        drop(small);
        assert!(third.poll(&mut cx).is_ready());
    }
}
