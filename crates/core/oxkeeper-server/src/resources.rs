//! Derives the memory limits and the disk threshold from the host.

use std::path::Path;

use ox_config::{Config, OverloadSettings};
use ox_metrics::process;
use ox_replica::{MultiReadLimits, ResourceLimits};

pub(crate) const MIB: u64 = 1 << 20;

/// The memory that the default limit leaves for recent transactions and for client and quorum
/// buffers.
const BUFFER_RESERVE_BYTES: u64 = 256 * MIB;

/// The upper bound of the default disk threshold, unless the next snapshot needs more.
const MAX_DISK_RESERVE_BYTES: u64 = 2048 * MIB;

/// The number of free inodes below which the disk alarm is raised.
const MIN_FREE_INODES: u64 = 16;

/// Returns the limits for `config`.
pub(crate) fn resolve_limits(config: &Config, available: u64) -> ResourceLimits {
    ResourceLimits {
        multi_read: MultiReadLimits {
            max_ops: config.extensions().multi_read_max_ops,
            max_bytes: config.extensions().multi_read_max_bytes,
        },
        enforces_quotas: config.quotas.enforce,
        ..resolve_overload_limits(&config.overload, available)
    }
}

/// Returns the limits for `settings`. The default memory limit is derived from the `available`
/// memory of the cgroup or the host.
fn resolve_overload_limits(settings: &OverloadSettings, available: u64) -> ResourceLimits {
    let (memory, lock_memory) = match settings.memory_limit {
        Some(limit) => (limit, limit.saturating_add(limit / 8)),
        // A tree that was migrated from Apache ZooKeeper may exceed the default.
        None => (default_memory_limit(available), available / 5 * 4),
    };
    ResourceLimits {
        memory_bytes: usize::try_from(memory).ok().filter(|&bytes| bytes > 0),
        lock_memory_bytes: usize::try_from(lock_memory).unwrap_or(usize::MAX),
        ephemerals_per_session: settings.ephemerals_per_session,
        watches_per_session: settings.watches_per_session,
        ..ResourceLimits::default()
    }
}

/// Returns the size in bytes at which a server with these settings stops growing its tree.
pub fn tree_memory_limit(settings: &OverloadSettings) -> Option<usize> {
    resolve_overload_limits(settings, process::memory_limit()).memory_bytes
}

/// Returns the available memory minus the buffer reserve, clamped to between 40% and 75% of it.
fn default_memory_limit(available: u64) -> u64 {
    let limit = available.saturating_sub(BUFFER_RESERVE_BYTES);
    limit.clamp(available * 2 / 5, available * 3 / 4)
}

/// Returns how many bytes a leader queues for one learner: an eighth of the available memory, between
/// 64 and 256 MiB. The lower bound exceeds what `LogHistory` keeps in memory, which a synchronization
/// queues at once.
pub(crate) fn learner_queue_limit(available: u64, max_record: usize) -> usize {
    let share = usize::try_from(available / 8).unwrap_or(usize::MAX);
    share
        .max(max_record.saturating_mul(4))
        .clamp(64 << 20, 256 << 20)
}

/// Returns the free space below which the alarm is raised by default. `next_files` is the space
/// that the next snapshot and logs need.
pub(crate) fn default_disk_threshold(volume_size: u64, next_files: u64) -> u64 {
    (volume_size / 10)
        .min(MAX_DISK_RESERVE_BYTES)
        .max(next_files)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Volume {
    pub(crate) free: u64,
    pub(crate) size: u64,
    /// Whether too few inodes are free for the next snapshot and log.
    pub(crate) lacks_inodes: bool,
}

impl Volume {
    /// Samples the volume that contains `dir`. Blocks.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let stat = rustix::fs::statvfs(dir).ok()?;
        // Some file systems report no size.
        (stat.f_blocks > 0).then(|| Self {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            size: stat.f_blocks.saturating_mul(stat.f_frsize),
            // A file system that allocates inodes on demand reports none.
            lacks_inodes: stat.f_files > 0 && stat.f_favail < MIN_FREE_INODES,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_memory_limit_leaves_a_reserve() {
        let limit = |mib: u64| default_memory_limit(mib * MIB) / MIB;
        assert_eq!([256, 512, 1024, 16_384].map(limit), [102, 256, 768, 12_288]);
    }

    #[test]
    fn explicit_memory_limit_has_a_reserve_for_locks() {
        let reserve = |memory_limit| {
            let settings = OverloadSettings {
                memory_limit,
                ..OverloadSettings::default()
            };
            resolve_overload_limits(&settings, 1000 * MIB).lock_memory_bytes >> 20
        };
        assert_eq!([Some(64 * MIB), None].map(reserve), [72, 800]);
    }

    #[test]
    fn learner_queue_limit_scales_with_memory_and_record_size() {
        let limit =
            |(mib, record): (u64, usize)| learner_queue_limit(mib * MIB, record << 20) >> 20;
        let limits = [(256, 1), (1024, 1), (16_384, 1), (256, 50)].map(limit);
        assert_eq!(limits, [64, 128, 256, 200]);
    }

    #[test]
    fn default_disk_threshold_covers_the_next_snapshot() {
        let threshold = |(size, next): (u64, u64)| default_disk_threshold(size * MIB, next * MIB);
        let thresholds = [(10_000, 64), (1_000_000, 64), (1_000_000, 9000)].map(threshold);
        assert_eq!(thresholds.map(|bytes| bytes / MIB), [1000, 2048, 9000]);
    }
}
