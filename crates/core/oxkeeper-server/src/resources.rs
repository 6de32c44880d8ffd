//! Derives the memory limit, samples the free disk space, and logs alarms and rejected requests.
//!
//! Invariant: no caller waits for the disk, because only the monitor task queries it.

use std::sync::Arc;
use std::time::Duration;

use ox_config::OverloadSettings;
use ox_metrics::process;
use ox_metrics::resources::{Alarm, ResourceStatus};
use ox_net::LogRateLimiter;
use ox_replica::{Limit, LimitRejections, ResourceLimits};
use ox_txnlog::DataDirs;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::context::ServerContext;

const MIB: u64 = 1 << 20;

const MONITOR_INTERVAL: Duration = Duration::from_secs(1);

/// The number of monitor intervals after which the cgroup's limit is read again.
const INTERVALS_PER_LIMIT_CHECK: u64 = 5;

/// The memory that the default limit leaves for recent transactions and for client and quorum
/// buffers.
const BUFFER_RESERVE_BYTES: u64 = 256 * MIB;

/// The upper bound of the default disk threshold, unless the next snapshot needs more.
const MAX_DISK_RESERVE_BYTES: u64 = 2048 * MIB;

/// Returns the limits for `settings`. The default memory limit is derived from the cgroup or the
/// host.
pub(crate) fn resolve_limits(settings: &OverloadSettings) -> ResourceLimits {
    let available = process::memory_limit();
    let (memory, lock_memory) = match settings.memory_limit {
        Some(limit) => (limit, 0),
        // A tree that was migrated from Apache ZooKeeper may exceed the default.
        None => (default_memory_limit(available), available / 5 * 4),
    };
    ResourceLimits {
        memory_bytes: usize::try_from(memory).ok().filter(|&bytes| bytes > 0),
        lock_memory_bytes: usize::try_from(lock_memory).unwrap_or(usize::MAX),
        ephemerals_per_session: settings.ephemerals_per_session,
        watches_per_session: settings.watches_per_session,
    }
}

/// Returns the size in bytes at which a server with these settings stops growing its tree.
pub fn tree_memory_limit(settings: &OverloadSettings) -> Option<usize> {
    resolve_limits(settings).memory_bytes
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
fn default_disk_threshold(volume_size: u64, next_files: u64) -> u64 {
    (volume_size / 10)
        .min(MAX_DISK_RESERVE_BYTES)
        .max(next_files)
}

/// The latest sample of the volume that has the least free space.
#[derive(Debug)]
pub(crate) struct DiskSpace(Mutex<Option<Volume>>);

#[derive(Clone, Copy, Debug)]
struct Volume {
    free: u64,
    size: u64,
}

impl DiskSpace {
    /// Takes the first sample. Blocks.
    pub(crate) fn new(dirs: &DataDirs) -> Self {
        Self(Mutex::new(fullest_volume(dirs)))
    }
}

fn fullest_volume(dirs: &DataDirs) -> Option<Volume> {
    let volumes = [&dirs.snap, &dirs.log].into_iter().filter_map(|dir| {
        let stat = rustix::fs::statvfs(dir).ok()?;
        // Some file systems report no size.
        (stat.f_blocks > 0).then(|| Volume {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            size: stat.f_blocks.saturating_mul(stat.f_frsize),
        })
    });
    volumes.min_by_key(|volume| volume.free)
}

impl ServerContext {
    /// Returns the memory and disk usage, from which the alarms follow. Locks the database.
    pub fn resource_status(&self) -> ResourceStatus {
        let volume = *self.disk_space.0.lock();
        let threshold = self.current_config().overload.disk_threshold;
        let database = self.storage.database.read();
        let memory_used = database.tree.memory_bytes() as u64;
        let next_files = memory_used.saturating_add(self.config.log.preallocate);
        ResourceStatus {
            memory_used,
            memory_limit: database.limits.memory_bytes.map(|bytes| bytes as u64),
            disk_free: volume.map(|volume| volume.free),
            disk_threshold: threshold.unwrap_or_else(|| {
                default_disk_threshold(volume.map_or(0, |volume| volume.size), next_files)
            }),
            sync_in_progress: self.storage.sync_started.lock().map(|it| it.elapsed()),
            rejections: database.rejections,
        }
    }
}

/// Samples the disk and the available memory, and logs changes, until `stop` is cancelled.
pub(crate) async fn run_monitor(context: Arc<ServerContext>, stop: CancellationToken) {
    let monitor = async {
        let mut log = ResourceLog::default();
        for interval in 1_u64.. {
            log.log_changes(&context.resource_status());
            {
                let database = context.storage.database.read();
                context.metrics.namespaces.remove_deleted(&database.tree);
            }
            tokio::time::sleep(MONITOR_INTERVAL).await;
            let storage = Arc::clone(&context.storage);
            if let Ok(volume) = spawn_blocking(move || fullest_volume(&storage.dirs)).await {
                *context.disk_space.0.lock() = volume;
            }
            if interval.is_multiple_of(INTERVALS_PER_LIMIT_CHECK) {
                let context = Arc::clone(&context);
                if let Ok(Some(change)) = spawn_blocking(move || context.refresh_limits()).await {
                    tracing::info!("{change}");
                }
            }
        }
    };
    stop.run_until_cancelled(monitor).await;
}

/// The alarms and rejections that have been logged.
#[derive(Default)]
struct ResourceLog {
    alarms: Vec<Alarm>,
    rejections: LimitRejections,
    limiter: LogRateLimiter,
}

impl ResourceLog {
    fn log_changes(&mut self, status: &ResourceStatus) {
        for alarm in Alarm::ALL {
            match (self.alarms.contains(&alarm), status.is_active(alarm)) {
                (false, true) => log_raised_alarm(alarm, status),
                (true, false) => tracing::info!("{} alarm cleared", alarm.name()),
                (false, false) | (true, true) => {}
            }
        }
        self.alarms = status.alarms();
        if status.rejections == self.rejections || self.limiter.record_event().is_none() {
            return;
        }
        for limit in Limit::ALL {
            let key = match limit {
                Limit::Memory => "memoryLimitInMb",
                Limit::Ephemerals => "maxEphemeralsPerSession",
                Limit::Watches => "maxWatchesPerSession",
            };
            let count = status.rejections.count(limit) - self.rejections.count(limit);
            if count > 0 {
                let last_session = status.rejections.last_session(limit);
                tracing::warn!(count, %last_session, "rejected requests that exceed {key}");
            }
        }
        self.rejections = status.rejections;
    }
}

fn log_raised_alarm(alarm: Alarm, status: &ResourceStatus) {
    let id = alarm.fault_id();
    match alarm {
        Alarm::Memory => tracing::error!(
            used_mib = status.memory_used / MIB,
            limit_mib = status.memory_limit.unwrap_or(0) / MIB,
            "memory alarm raised: the tree has reached the memory limit, at which a leader rejects \
             writes that grow it; delete data or raise memoryLimitInMb (oxkeeper doctor explain {id})"
        ),
        Alarm::Disk => tracing::warn!(
            free_mib = status.disk_free.unwrap_or(0) / MIB,
            threshold_mib = status.disk_threshold / MIB,
            "disk alarm raised: a data directory is low on disk space; purge old snapshots or \
             enlarge the volume (oxkeeper doctor explain {id})"
        ),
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
