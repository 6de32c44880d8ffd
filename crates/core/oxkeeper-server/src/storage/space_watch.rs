//! Brings snapshots and purges forward, so that the logs of a small tree do not fill their volume.
//!
//! A purge can delete only the logs before its oldest snapshot, so it needs several snapshots before
//! the volume is full.

use std::sync::atomic::Ordering::Relaxed;

use super::ServerStorage;
use crate::resources::{MIB, Volume};

/// The logged bytes between two checks. A timer would be too slow for large writes.
const CHECK_INTERVAL_BYTES: u64 = MIB;

/// The logs between two snapshots may take this fraction of their volume.
const VOLUME_DIVISOR: u64 = 16;

/// The same for the free space, because other files may occupy most of the volume.
const FREE_SPACE_DIVISOR: u64 = 4;

/// The least size of those logs in relation to the snapshot, which limits the additional writes.
const MIN_LOG_TO_SNAPSHOT_RATIO: u64 = 4;

/// The size at which `snapSizeLimitInKb` ends a log by default.
const MAX_LOG_BYTES: u64 = 4096 * MIB;

/// Watches the disk space on behalf of the log thread.
#[derive(Default)]
pub(super) struct SpaceWatch {
    takes_early_snapshots: bool,
    /// The bytes that have been logged since the last snapshot, and since the last check.
    logged_bytes: u64,
    unchecked_bytes: u64,
    snapshot_bytes: u64,
}

impl SpaceWatch {
    pub(super) fn new(storage: &ServerStorage, takes_early_snapshots: bool) -> Self {
        Self {
            takes_early_snapshots,
            snapshot_bytes: storage.database.read().tree.snapshot_bytes(),
            ..Self::default()
        }
    }

    pub(super) fn on_logged(&mut self, bytes: usize) {
        self.unchecked_bytes += bytes as u64;
    }

    pub(super) fn on_snapshot(&mut self) {
        self.logged_bytes = 0;
    }

    /// Requests a purge if space is short, and returns whether to take a snapshot now.
    pub(super) fn check(&mut self, storage: &ServerStorage) -> bool {
        if self.unchecked_bytes < CHECK_INTERVAL_BYTES {
            return false;
        }
        self.logged_bytes += std::mem::take(&mut self.unchecked_bytes);
        // The log must not wait for a large operation on the tree.
        if let Some(database) = storage.database.try_read() {
            self.snapshot_bytes = database.tree.snapshot_bytes();
        }
        let Some((snapshots, logs)) =
            Volume::of(&storage.dirs.snap).zip(Volume::of(&storage.dirs.log))
        else {
            return false;
        };
        if self.is_short_of_space(snapshots, logs, storage.settings.log.preallocate)
            && storage.has_new_snapshot.swap(false, Relaxed)
        {
            storage.purge_requested.notify_one();
        }
        self.is_snapshot_due(snapshots, logs)
    }

    fn is_snapshot_due(&self, snapshots: Volume, logs: Volume) -> bool {
        self.takes_early_snapshots
            && (logs.size / VOLUME_DIVISOR).min(logs.free / FREE_SPACE_DIVISOR) < self.logged_bytes
            && self.snapshot_bytes * MIN_LOG_TO_SNAPSHOT_RATIO < self.logged_bytes
            // The log grows while the snapshot is written.
            && self.snapshot_bytes * 2 < snapshots.free
    }

    /// Returns whether the next snapshot and log would not fit. The volumes may be the same.
    fn is_short_of_space(&self, snapshots: Volume, logs: Volume, preallocate: u64) -> bool {
        let log_bytes = |volume: Volume| {
            (volume.size / VOLUME_DIVISOR)
                .min(MAX_LOG_BYTES)
                .max(preallocate)
        };
        snapshots.free.saturating_sub(self.snapshot_bytes)
            < log_bytes(snapshots).max(self.snapshot_bytes)
            || logs.free < log_bytes(logs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(free_mib: u64) -> Volume {
        Volume {
            free: free_mib * MIB,
            size: 8192 * MIB,
            lacks_inodes: false,
        }
    }

    fn watch(snapshot_mib: u64, logged_mib: u64) -> SpaceWatch {
        SpaceWatch {
            takes_early_snapshots: true,
            logged_bytes: logged_mib * MIB,
            unchecked_bytes: 0,
            snapshot_bytes: snapshot_mib * MIB,
        }
    }

    #[test]
    fn early_snapshot_needs_large_logs_a_small_tree_and_room() {
        let is_due = [
            (100, 513, 4000),
            (100, 512, 4000),
            (200, 513, 4000),
            (100, 513, 150),
        ]
        .map(|(snapshot, logged, free)| {
            watch(snapshot, logged).is_snapshot_due(volume(free), volume(4000))
        });
        assert_eq!(is_due, [true, false, false, false]);
        assert!(watch(1, 101).is_snapshot_due(volume(400), volume(400)));
    }

    #[test]
    fn early_purge_waits_until_either_volume_is_short() {
        let is_short = [(612, 512), (611, 4000), (4000, 511)].map(|(snapshots, logs)| {
            watch(100, 0).is_short_of_space(volume(snapshots), volume(logs), 64 * MIB)
        });
        assert_eq!(is_short, [false, true, true]);
    }
}
