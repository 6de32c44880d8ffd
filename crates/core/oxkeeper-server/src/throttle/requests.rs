//! An optional limit on the number of client requests in the core.
//!
//! Invariant: a slot is acquired before a request is submitted, and released after its response or
//! once its closed connection has nothing in flight. Slots are granted in FIFO order. Source:
//! `RequestThrottler.java`; operations.md 8.2.

use ox_config::RequestThrottleSettings;
use tokio::sync::{Semaphore, SemaphorePermit};

#[derive(Debug)]
pub(crate) struct RequestThrottle {
    pub(crate) settings: RequestThrottleSettings,
    slots: Semaphore,
}

impl RequestThrottle {
    pub(crate) fn new(settings: RequestThrottleSettings) -> Self {
        let slots = Semaphore::new(settings.max_requests.min(Semaphore::MAX_PERMITS));
        Self { settings, slots }
    }

    /// Waits until the number of outstanding requests is below the limit, and returns a permit for
    /// one request.
    pub(crate) async fn acquire_slot(&self) -> SemaphorePermit<'_> {
        let slot = self.slots.acquire().await;
        slot.expect("the semaphore is never closed")
    }

    /// Acquires up to `max_additional` request permits without waiting, in addition to
    /// `first_permit`, which the caller already holds. Returns the total number of permits.
    pub(crate) fn take_slots(
        &self,
        first_permit: SemaphorePermit<'_>,
        max_additional: usize,
    ) -> usize {
        first_permit.forget();
        let mut taken = 1;
        while taken <= max_additional
            && let Ok(slot) = self.slots.try_acquire()
        {
            slot.forget();
            taken += 1;
        }
        taken
    }

    /// Releases the throttle permits of completed or abandoned requests.
    pub(crate) fn release_slots(&self, requests: usize) {
        self.slots.add_permits(requests);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn request_waits_for_free_slot() {
        let throttle = RequestThrottle::new(RequestThrottleSettings {
            max_requests: 3,
            stall_time: Duration::from_millis(100),
            drop_stale: true,
            is_stale_without_connection: true,
            is_stale_after_timeout: false,
            max_wait: None,
        });
        let first = throttle.acquire_slot().await;
        assert_eq!(throttle.take_slots(first, 0), 1);
        let second = throttle.acquire_slot().await;
        assert_eq!(throttle.take_slots(second, 5), 2);
        {
            let mut waiting = std::pin::pin!(throttle.acquire_slot());
            let early = std::future::poll_fn(|context| {
                std::task::Poll::Ready(waiting.as_mut().poll(context).is_ready())
            });
            assert!(!early.await);
            throttle.release_slots(1);
            drop(waiting.await);
        }
        throttle.release_slots(2);
        assert_eq!(throttle.slots.available_permits(), 3);
    }
}
