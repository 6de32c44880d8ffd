//! Readings of the two clocks, which the server's state machines take as inputs.
//!
//! A duration is a plain number of milliseconds, and a deadline that is not set is `None`. These
//! types are not part of the stable API, so records keep their timestamps as `i64`.

use std::ops::{Add, AddAssign, Sub};

/// A reading of the monotonic clock, in milliseconds since the server started. All timers use it.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicMs(pub i64);

/// A reading of the wall clock, in milliseconds since the Unix epoch. It can jump in either direction.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq)]
pub struct WallMs(pub i64);

impl MonotonicMs {
    /// The time at which the server started.
    pub const START: Self = Self(0);

    /// Adds a duration that may be arbitrarily long, such as a configured one.
    #[inline]
    #[must_use]
    pub fn saturating_add(self, duration_ms: i64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }

    /// Subtracts a duration that may be arbitrarily long.
    #[inline]
    #[must_use]
    pub fn saturating_sub(self, duration_ms: i64) -> Self {
        Self(self.0.saturating_sub(duration_ms))
    }

    /// Returns whether `deadline` is set, and is not later than this time.
    #[inline]
    pub fn has_reached(self, deadline: Option<Self>) -> bool {
        deadline.is_some_and(|deadline| deadline <= self)
    }
}

/// Returns the earlier of two deadlines. [`Option::min`] would prefer one that is not set.
#[inline]
pub fn earlier(first: Option<MonotonicMs>, second: Option<MonotonicMs>) -> Option<MonotonicMs> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        _ => first.or(second),
    }
}

impl Add<i64> for MonotonicMs {
    type Output = Self;

    #[inline]
    fn add(self, duration_ms: i64) -> Self {
        Self(self.0 + duration_ms)
    }
}

impl AddAssign<i64> for MonotonicMs {
    #[inline]
    fn add_assign(&mut self, duration_ms: i64) {
        self.0 += duration_ms;
    }
}

impl Sub<i64> for MonotonicMs {
    type Output = Self;

    #[inline]
    fn sub(self, duration_ms: i64) -> Self {
        Self(self.0 - duration_ms)
    }
}

impl Sub for MonotonicMs {
    type Output = i64;

    #[inline]
    fn sub(self, since: Self) -> i64 {
        self.0 - since.0
    }
}
