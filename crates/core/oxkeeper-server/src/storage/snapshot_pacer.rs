//! Chooses the pace of a background snapshot from the write load (decision 0011).

use std::time::{Duration, Instant};

use ox_proto::Zxid;
use ox_txnlog::SyncInterval;

/// The write load is heavy if it exceeds this weight within [`LOAD_WINDOW`]. A transaction weighs 1,
/// plus 1 per KiB.
const MAX_LIGHT_WEIGHT: i64 = 100;
const LOAD_WINDOW: Duration = Duration::from_millis(100);

/// The time without writes after which the server is idle.
const IDLE_THRESHOLD: Duration = Duration::from_secs(1);

/// The number of transactions that may be applied during a snapshot before it speeds up despite a
/// heavy load. Crash recovery may have to replay twice this many.
const MAX_TXNS_DURING_SNAPSHOT: i64 = 1_000_000;

/// The pace of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Idle,
    LightWrites,
    HeavyWrites,
    /// The load is heavy, and the snapshot lags by [`MAX_TXNS_DURING_SNAPSHOT`].
    Lagging,
}

impl Pace {
    /// Returns the pause after a chunk. Under a heavy load snapshots run back to back, so the pause
    /// determines their share of the CPU.
    pub(super) fn pause(self) -> Duration {
        Duration::from_micros(match self {
            Self::Idle => 20,
            Self::LightWrites => 100,
            Self::Lagging => 200,
            Self::HeavyWrites => 2000,
        })
    }

    pub(super) fn sync_interval(self) -> SyncInterval {
        match self {
            Self::LightWrites => SyncInterval::Short,
            Self::Idle | Self::HeavyWrites | Self::Lagging => SyncInterval::Long,
        }
    }
}

/// Tracks the write load during one snapshot.
pub(super) struct SnapshotPacer {
    /// The number of transactions applied since the snapshot started.
    lag: i64,
    last_zxid: Zxid,
    last_write: Instant,
    window_start: Instant,
    window_weight: i64,
    is_heavy: bool,
}

impl SnapshotPacer {
    /// Creates a pacer that assumes a heavy load until it has observed one window.
    pub(super) fn new(now: Instant, start_zxid: Zxid) -> Self {
        Self {
            lag: 0,
            last_zxid: start_zxid,
            last_write: now,
            window_start: now,
            window_weight: 0,
            is_heavy: true,
        }
    }

    /// Records the last applied zxid after a chunk, and returns the pace for the next one.
    /// `txn_bytes` is the size of a recent transaction.
    pub(super) fn on_chunk(&mut self, now: Instant, last_zxid: Zxid, txn_bytes: usize) -> Pace {
        let txns = if last_zxid.epoch() == self.last_zxid.epoch() {
            last_zxid.0.saturating_sub(self.last_zxid.0)
        } else {
            last_zxid.counter().into()
        };
        if txns != 0 {
            (self.last_zxid, self.last_write) = (last_zxid, now);
        }
        let weight = txns.saturating_mul((1 + txn_bytes / 1024).try_into().unwrap_or(i64::MAX));
        self.window_weight = self.window_weight.saturating_add(weight);
        let is_heavy = MAX_LIGHT_WEIGHT < self.window_weight;
        if is_heavy || LOAD_WINDOW <= now - self.window_start {
            (self.is_heavy, self.window_start, self.window_weight) = (is_heavy, now, 0);
        }
        self.lag = self.lag.saturating_add(txns);
        if self.is_heavy {
            if MAX_TXNS_DURING_SNAPSHOT <= self.lag {
                Pace::Lagging
            } else {
                Pace::HeavyWrites
            }
        } else if IDLE_THRESHOLD <= now - self.last_write {
            Pace::Idle
        } else {
            Pace::LightWrites
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a chunk every millisecond. Each phase lasts a second and a half, and applies a
    /// number of transactions of some size at an interval in milliseconds. Returns the changes of
    /// pace with their times in milliseconds.
    fn pace_changes(phases: &[(i64, usize, u64)]) -> Vec<(u64, Pace)> {
        let (started, mut zxid) = (Instant::now(), Zxid(7));
        let mut pacer = SnapshotPacer::new(started, zxid);
        let steps = phases.iter().flat_map(|&phase| [phase; 1500]);
        let paces = (1..).zip(steps).map(|(ms, (txns, bytes, interval))| {
            zxid.0 += if ms % interval == 0 { txns } else { 0 };
            (
                ms,
                pacer.on_chunk(started + Duration::from_millis(ms), zxid, bytes),
            )
        });
        let mut paces: Vec<_> = paces.collect();
        paces.dedup_by_key(|(_, pace)| *pace);
        paces
    }

    #[test]
    fn light_writes_do_not_get_the_long_pause() {
        for load in [(1, 100, 5), (1, 100, 1), (1, 100, 900), (1, 10_000, 50)] {
            let expected = [(1, Pace::HeavyWrites), (100, Pace::LightWrites)];
            assert_eq!(pace_changes(&[load]), expected, "{load:?}");
        }
    }

    #[test]
    fn many_or_large_writes_keep_the_long_pause() {
        for load in [
            (3, 100, 1),
            (256, 100, 80),
            (1, 150_000, 3),
            (2, 1_000_000, 90),
        ] {
            assert_eq!(pace_changes(&[load]), [(1, Pace::HeavyWrites)], "{load:?}");
        }
    }

    #[test]
    fn pace_follows_the_load() {
        let (none, heavy) = ((0, 0, 1), (1000, 100, 1));
        let expected = [
            (1, Pace::HeavyWrites),
            (100, Pace::LightWrites),
            (1000, Pace::Idle),
            (1501, Pace::HeavyWrites),
            (2500, Pace::Lagging),
            (3100, Pace::LightWrites),
            (4000, Pace::Idle),
        ];
        assert_eq!(pace_changes(&[none, heavy, none]), expected);
    }

    #[test]
    fn new_epoch_does_not_count_as_lag() {
        let now = Instant::now();
        let mut pacer = SnapshotPacer::new(now, Zxid::new(1, 7));
        assert_eq!(pacer.on_chunk(now, Zxid::new(2, 3), 100), Pace::HeavyWrites);
    }
}
