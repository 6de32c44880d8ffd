//! The monotonic clock and the wall clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ox_proto::time::{MonotonicMs, WallMs};
use ox_replica::CurrentTime;

/// A monotonic clock that starts at server startup.
#[derive(Clone, Copy, Debug)]
pub struct ServerClock {
    start: Instant,
}

impl ServerClock {
    pub(crate) fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    /// Returns the monotonic and wall-clock time for the core.
    pub(crate) fn now(self) -> CurrentTime {
        CurrentTime {
            monotonic_ms: MonotonicMs(duration_ms(self.start.elapsed())),
            wall_ms: WallMs(wall_ms()),
        }
    }

    /// Returns the microseconds since startup, for measuring latency.
    pub fn elapsed_micros(self) -> i64 {
        i64::try_from(self.start.elapsed().as_micros()).unwrap_or(i64::MAX)
    }

    /// Returns the monotonic time, without reading the wall clock.
    pub(crate) fn monotonic_ms(self) -> MonotonicMs {
        MonotonicMs(self.elapsed_micros() / 1000)
    }

    /// Converts a deadline of the core to an [`Instant`], which is never reached if there is none.
    pub(crate) fn to_instant(self, deadline: Option<MonotonicMs>) -> Instant {
        let monotonic_ms = deadline.map_or(i64::MAX, |deadline| deadline.0);
        self.start + Duration::from_millis(u64::try_from(monotonic_ms).unwrap_or(0))
    }
}

/// Returns the milliseconds since the Unix epoch.
pub fn wall_ms() -> i64 {
    duration_ms(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
    )
}

/// Converts microseconds to milliseconds, rounding down.
pub(crate) fn ms_from_micros(micros: i64) -> u64 {
    u64::try_from(micros / 1000).unwrap_or(0)
}

/// Converts a duration to milliseconds as a signed 64-bit integer, the representation that Java
/// uses.
pub(crate) fn duration_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
