//! Accounts for the memory of requests from their submission to the core until they
//! are durable.
//!
//! Invariant: a permit is released on drop. Source of the large request limit:
//! `ZooKeeperServer.java`; operations.md 8.4.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ox_config::LargeRequestSettings;

use super::intake::IntakePermit;

/// A memory reservation for a group of requests.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    intake: IntakePermit,
    large: LargeRequestReservation,
}

impl RequestPermit {
    pub(crate) fn new(intake: IntakePermit, large: LargeRequestReservation) -> Self {
        Self { intake, large }
    }

    /// Returns whether this counts against `largeRequestMaxBytes`.
    pub(crate) fn has_large_requests(&self) -> bool {
        self.large.bytes > 0
    }

    /// Merges another reservation into this one.
    pub(crate) fn merge(&mut self, other: Self) {
        self.intake.merge(other.intake);
        self.large.merge(other.large);
    }
}

/// Tracks the total size of large requests in flight.
#[derive(Debug)]
pub(crate) struct LargeRequestLimiter {
    settings: Option<LargeRequestSettings>,
    bytes: AtomicUsize,
}

/// A reservation of bytes in [`LargeRequestLimiter`].
#[derive(Debug, Default)]
pub(crate) struct LargeRequestReservation {
    bytes: usize,
    /// The tracker that the bytes were reserved from, or `None` if the reservation is empty.
    all: Option<Arc<LargeRequestLimiter>>,
}

impl LargeRequestLimiter {
    pub(crate) fn new(settings: Option<LargeRequestSettings>) -> Self {
        Self {
            settings,
            bytes: AtomicUsize::new(0),
        }
    }

    /// Reserves memory for the large requests among those whose sizes are listed in `lengths`.
    /// Returns `None` if the total size of the large requests in flight would exceed the limit.
    pub(crate) fn try_reserve(
        self: &Arc<Self>,
        lengths: impl Iterator<Item = usize>,
    ) -> Option<LargeRequestReservation> {
        let Some(settings) = &self.settings else {
            return Some(LargeRequestReservation::default());
        };
        let large = lengths.filter(|&length| length > settings.threshold);
        let added: usize = large.sum();
        if added == 0 {
            return Some(LargeRequestReservation::default());
        }
        let before = self.bytes.fetch_add(added, Ordering::Relaxed);
        let counted = LargeRequestReservation {
            bytes: added,
            all: Some(Arc::clone(self)),
        };
        (before.saturating_add(added) <= settings.max_bytes).then_some(counted)
    }
}

impl LargeRequestReservation {
    fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
        self.all = self.all.take().or_else(|| other.all.take());
    }
}

impl Drop for LargeRequestReservation {
    fn drop(&mut self) {
        if let Some(all) = &self.all {
            all.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_share_one_limit() {
        let all = Arc::new(LargeRequestLimiter::new(Some(LargeRequestSettings {
            threshold: 10,
            max_bytes: 50,
        })));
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
