//! Samples the free disk space, and logs alarms and rejected requests.
//!
//! Invariant: no caller waits for the disk, because only the monitor thread queries it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ox_metrics::resources::{Alarm, ResourceStatus};
use ox_net::LogRateLimiter;
use ox_replica::{Limit, LimitRejections};
use tokio_util::sync::CancellationToken;

use crate::context::ServerContext;
use crate::memory::spawn_memory_monitor;
use crate::monitor_thread::MonitorThread;
use crate::resources::{MIB, fullest_volume};

const MONITOR_INTERVAL: Duration = Duration::from_secs(1);

/// The number of monitor intervals after which the cgroup's limit is read again.
const INTERVALS_PER_LIMIT_CHECK: u64 = 5;

/// Starts this monitor and that of the memory. They run until `stop` is cancelled, which the returned
/// task waits for, or until that task is dropped.
pub(crate) fn start_monitors(
    context: Arc<ServerContext>,
    stop: CancellationToken,
) -> io::Result<impl Future<Output = ()>> {
    let (resources, memory) = (
        spawn_resource_monitor(&context)?,
        spawn_memory_monitor(&context)?,
    );
    Ok(async move {
        while let Some(()) = stop.run_until_cancelled(context.tree_growth.wait()).await {
            memory.wake();
        }
        tokio::join!(resources.stop(), memory.stop());
    })
}

/// Starts to sample the disk and the available memory, and to log changes.
fn spawn_resource_monitor(context: &Arc<ServerContext>) -> io::Result<MonitorThread> {
    let (mut log, mut checks) = (ResourceLog::default(), 0_u64);
    MonitorThread::spawn("Resource Monitor", context, move |context| {
        let volume = fullest_volume(&context.storage.dirs);
        *context.disk_space.0.lock() = volume;
        checks += 1;
        if checks.is_multiple_of(INTERVALS_PER_LIMIT_CHECK)
            && let Some(change) = context.refresh_limits()
        {
            tracing::info!("{change}");
        }
        let has_resident_alarm = context.extension_metrics.has_resident_memory_alarm();
        log.log_changes(&context.resource_status(), has_resident_alarm);
        let database = context.storage.database.read();
        context.metrics.namespaces.remove_deleted(&database.tree);
        MONITOR_INTERVAL
    })
}

/// The alarms and rejections that have been logged.
#[derive(Default)]
struct ResourceLog {
    alarms: Vec<Alarm>,
    rejections: LimitRejections,
    limiter: LogRateLimiter,
}

impl ResourceLog {
    fn log_changes(&mut self, status: &ResourceStatus, has_resident_alarm: bool) {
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
        let is_process_full = has_resident_alarm && !status.is_active(Alarm::Memory);
        for limit in Limit::ALL {
            let key = match limit {
                Limit::Memory if is_process_full => "the available memory",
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
