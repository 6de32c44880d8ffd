//! Accounts for the memory of requests from their submission to the core until they
//! are durable.
//!
//! Invariant: a permit is released on drop. Source of the large request limit:
//! `ZooKeeperServer.java`; operations.md 8.4.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::intake::IntakePermit;
use crate::flow_control::account::release;

/// A memory reservation for a group of requests.
#[derive(Debug)]
pub struct RequestPermit {
    intake: IntakePermit,
    large: LargeRequestReservation,
}

impl RequestPermit {
    #[inline]
    pub(super) fn new(intake: IntakePermit, large: LargeRequestReservation) -> Self {
        Self { intake, large }
    }

    /// Returns whether this counts against `largeRequestMaxBytes`.
    pub(super) fn has_large_requests(&self) -> bool {
        self.large.bytes > 0
    }

    /// Merges another reservation into this one.
    #[inline]
    pub(super) fn merge(&mut self, other: Self) {
        self.intake.merge(other.intake);
        self.large.merge(other.large);
    }
}

/// Tracks the total size of large requests in flight.
#[derive(Debug)]
pub struct LargeRequestLimiter {
    /// The size above which a request is large (`largeRequestThreshold`).
    threshold: usize,
    /// The limit for their total size (`largeRequestMaxBytes`).
    max_bytes: usize,
    bytes: AtomicUsize,
}

/// A reservation of bytes in [`LargeRequestLimiter`].
#[derive(Debug, Default)]
pub struct LargeRequestReservation {
    bytes: usize,
    /// The tracker that the bytes were reserved from, or `None` if the reservation is empty.
    all: Option<Arc<LargeRequestLimiter>>,
}

impl LargeRequestLimiter {
    /// Creates a limit of `max_bytes` for the requests above `threshold`.
    pub fn new(threshold: usize, max_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            threshold,
            max_bytes,
            bytes: AtomicUsize::new(0),
        })
    }

    /// Reserves memory for the large requests among those whose sizes are listed in `lengths`.
    /// Returns `None` if the total size of the large requests in flight would exceed the limit.
    pub fn try_reserve(
        self: &Arc<Self>,
        lengths: impl Iterator<Item = usize>,
    ) -> Option<LargeRequestReservation> {
        let large = lengths.filter(|&length| length > self.threshold);
        let added: usize = large.sum();
        if added == 0 {
            return Some(LargeRequestReservation::default());
        }
        let before = self.bytes.fetch_add(added, Ordering::Relaxed);
        let counted = LargeRequestReservation {
            bytes: added,
            all: Some(Arc::clone(self)),
        };
        (before.saturating_add(added) <= self.max_bytes).then_some(counted)
    }
}

impl LargeRequestReservation {
    #[inline]
    fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
        self.all = self.all.take().or_else(|| other.all.take());
    }
}

impl Drop for LargeRequestReservation {
    #[inline]
    fn drop(&mut self) {
        if let Some(all) = &self.all {
            release(&all.bytes, self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_share_one_limit() {
        let all = LargeRequestLimiter::new(10, 50);
        let mut first = all.try_reserve([10, 11, 12].into_iter()).unwrap();
        first.merge(all.try_reserve([5].into_iter()).unwrap());
        first.merge(all.try_reserve([20].into_iter()).unwrap());
        assert_eq!(all.bytes.load(Ordering::Relaxed), 43);
        assert!(all.try_reserve([11].into_iter()).is_none());
        assert!(
            all.try_reserve([10, 10].into_iter()).is_some(),
            "small requests are not counted"
        );
        drop(first);
        assert!(all.try_reserve([50].into_iter()).is_some());
        assert_eq!(all.bytes.load(Ordering::Relaxed), 0);
    }
}
