//! The monotonic clock and wall clock of a simulated machine.
//!
//! The monotonic clock never decreases. The wall clock may jump in either direction.

use ox_proto::time::{MonotonicMs, WallMs};
use ox_replica::CurrentTime;

/// Initial wall clock time (in 2027), in milliseconds since the Unix epoch.
const INITIAL_WALL_CLOCK_MS: i64 = 1_800_000_000_000;

/// The denominator of the clock drift, which is measured in parts per million.
const PPM_DENOMINATOR: i64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct SimClock {
    /// Process start time, in virtual microseconds.
    pub(crate) started: i64,
    /// Clock drift in parts per million. A positive value makes the clock run fast.
    pub(crate) drift: i64,
    /// Wall clock offset in milliseconds.
    pub(crate) wall_offset_ms: i64,
}

impl SimClock {
    pub(crate) fn read_at(self, now: i64) -> CurrentTime {
        CurrentTime {
            monotonic_ms: MonotonicMs(self.monotonic_micros(now) / 1000),
            wall_ms: WallMs(INITIAL_WALL_CLOCK_MS + now / 1000 + self.wall_offset_ms),
        }
    }

    /// Returns this machine's monotonic clock reading at the virtual time `now`, in microseconds.
    pub(crate) fn monotonic_micros(self, now: i64) -> i64 {
        let passed = now - self.started;
        passed + passed * self.drift / PPM_DENOMINATOR
    }

    /// Returns the earliest virtual time at which the monotonic clock reads `monotonic_ms`.
    pub(crate) fn virtual_time_at(self, monotonic_ms: MonotonicMs) -> i64 {
        let micros = monotonic_ms.0.saturating_mul(1000);
        if micros > i64::MAX / 4 {
            return i64::MAX;
        }
        let passed = i128::from(micros) * i128::from(PPM_DENOMINATOR)
            / i128::from(PPM_DENOMINATOR + self.drift);
        let mut at = self.started + i64::try_from(passed).expect("the elapsed time fits in i64");
        while self.monotonic_micros(at) < micros {
            at += 1;
        }
        at
    }

    /// Converts `ms` on this machine's clock to virtual microseconds.
    pub(crate) fn to_virtual_micros(self, ms: i64) -> i64 {
        ms.saturating_mul(1000).saturating_mul(PPM_DENOMINATOR) / (PPM_DENOMINATOR + self.drift)
    }
}
