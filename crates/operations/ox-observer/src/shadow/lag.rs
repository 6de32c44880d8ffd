//! Estimates how far the shadow is behind, and how much the leader has queued for it.
//!
//! An Apache ZooKeeper leader's queue is unbounded, and its pings wait in the same queue, so only
//! the transactions' timestamps reveal a backlog. The lowest delay seen so far counts as zero,
//! which cancels the offset between the two clocks.

use std::time::Instant;

use indicatif::HumanBytes;

const MAX_LAG_MS: u64 = 10_000;
const MAX_BACKLOG_BYTES: u64 = 64 << 20;

/// The span of the leader's time over which its write rate is measured.
const WINDOW_MS: i64 = 1000;

/// An estimate of the heap that a queued packet needs in addition to its transaction.
const PACKET_OVERHEAD_BYTES: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lag {
    pub(super) ms: u64,
    pub(super) backlog_bytes: u64,
}

impl Lag {
    pub(super) fn check_limits(self) -> Result<(), String> {
        if self.ms <= MAX_LAG_MS && self.backlog_bytes <= MAX_BACKLOG_BYTES {
            Ok(())
        } else {
            Err(format!(
                "the shadow is {} ms and about {} behind the leader; check its CPU, disk and network",
                self.ms,
                HumanBytes(self.backlog_bytes)
            ))
        }
    }
}

#[derive(Default)]
pub(super) struct LagTracker {
    started: Option<Instant>,
    min_offset_ms: Option<i64>,
    window: i64,
    /// The bytes in the current window, and in the one before it.
    bytes: [u64; 2],
}

impl LagTracker {
    /// Records that a transaction with the timestamp `leader_ms` was applied at `now`.
    pub(super) fn on_transaction(&mut self, leader_ms: i64, bytes: usize, now: Instant) -> Lag {
        let elapsed = now - *self.started.get_or_insert(now);
        let elapsed = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let offset = elapsed.saturating_sub(leader_ms);
        let min_offset = self.min_offset_ms.map_or(offset, |min| min.min(offset));
        self.min_offset_ms = Some(min_offset);
        let window = leader_ms / WINDOW_MS;
        self.bytes = match window - std::mem::replace(&mut self.window, window) {
            0 => self.bytes,
            1 => [0, self.bytes[0]],
            _ => [0, 0],
        };
        self.bytes[0] += bytes as u64 + PACKET_OVERHEAD_BYTES;
        let ms = offset.abs_diff(min_offset);
        let rate = self.bytes[0].max(self.bytes[1]);
        Lag {
            ms,
            backlog_bytes: rate.saturating_mul(ms) / WINDOW_MS.unsigned_abs(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Applies a transaction every `apply_ms` that the leader commits every 10 ms. Returns the lag
    /// at which the shadow disconnects, and the bytes that are really queued then.
    fn run(bytes: u32, apply_ms: u32) -> Option<(Lag, u32)> {
        let (mut tracker, start) = (LagTracker::default(), Instant::now());
        (0..10_000_u32).find_map(|index| {
            let now = start + Duration::from_millis((index * apply_ms).into());
            let leader_ms = 1_700_000_000_000 + i64::from(index) * 10;
            let lag = tracker.on_transaction(leader_ms, bytes as usize, now);
            let queued = || (index * apply_ms / 10 - index) * bytes;
            lag.check_limits().is_err().then(|| (lag, queued()))
        })
    }

    #[test]
    fn slow_shadow_reaches_a_limit() {
        assert_eq!(run(1 << 20, 10), None);
        assert_eq!(run(100, 20).map(|(lag, _)| lag.ms), Some(10_010));
        let (_, queued) = run(256 << 10, 20).unwrap();
        assert_eq!(queued >> 20, 64);
    }
}
