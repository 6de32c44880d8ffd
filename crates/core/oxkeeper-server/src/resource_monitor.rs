//! Samples the free disk space, and logs pauses, alarms and rejected requests.
//!
//! Invariant: no caller waits for the disk, because only the monitor thread queries it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_metrics::process;
use ox_metrics::resources::{Alarm, ResourceStatus};
use ox_net::LogRateLimiter;
use ox_replica::{Limit, LimitRejections};
use tokio_util::sync::CancellationToken;
use tracing::Level;

use crate::clock::duration_ms;
use crate::context::ServerContext;
use crate::events::{Event, EventKind, EventRecord};
use crate::file_monitor::spawn_file_monitor;
use crate::health::check_disk;
use crate::memory::spawn_memory_monitor;
use crate::monitor_thread::MonitorThread;
use crate::resources::MIB;
use crate::restart_monitor::{self, WatchedLaunch, spawn_preflight_monitor};
use crate::samples::FsyncTotals;
use crate::slowness::SlownessMonitor;

const MONITOR_INTERVAL: Duration = Duration::from_secs(1);

/// How late the monitor must wake to report a pause. Apache ZooKeeper's pause monitor has this default.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// The number of monitor intervals after which the cgroup is read again, and the syncs are sampled.
const INTERVALS_PER_LIMIT_CHECK: u64 = 5;

/// Starts this monitor and those of the memory, the files and the next start. They run until `stop` is cancelled, which
/// the returned task waits for, or until that task is dropped.
pub(crate) fn start_monitors(
    context: Arc<ServerContext>,
    launch: Option<WatchedLaunch>,
    stop: CancellationToken,
) -> io::Result<impl Future<Output = ()>> {
    context.metrics.ext_restart_alarm.set(Some(0));
    let resources = spawn_resource_monitor(&context)?;
    let memory = spawn_memory_monitor(&context)?;
    let files = spawn_file_monitor(&context)?;
    let preflight = spawn_preflight_monitor(&context, launch)?;
    Ok(async move {
        while let Some(()) = stop.run_until_cancelled(context.tree_growth.wait()).await {
            memory.wake();
        }
        tokio::join!(
            resources.stop(),
            memory.stop(),
            files.stop(),
            preflight.stop()
        );
    })
}

/// Starts to sample the disk and the available memory, and to log changes.
fn spawn_resource_monitor(context: &Arc<ServerContext>) -> io::Result<MonitorThread> {
    let (mut log, mut checks) = (ResourceLog::default(), 0_u64);
    let mut slowness = SlownessMonitor::default();
    let mut due = Instant::now();
    MonitorThread::spawn("Resource Monitor", context, move |context| {
        report_pause(&context.events, due.elapsed());
        context.events.on_tick();
        restart_monitor::publish(context);
        slowness.sample(context);
        context
            .samples
            .sample_disk(&context.storage.dirs, |volume| {
                context
                    .resource_status_with(Some(volume))
                    .is_active(Alarm::Disk)
            });
        checks += 1;
        if checks.is_multiple_of(INTERVALS_PER_LIMIT_CHECK) {
            let samples = &context.samples;
            samples.syncs.record(FsyncTotals::read(&context.metrics));
            samples
                .cpu
                .record(Instant::now(), process::cpu_throttling());
            if let Some(change) = context.refresh_limits() {
                tracing::info!("{change}");
            }
        }
        log.log_changes(context);
        log.log_quota_breaches(context);
        let rules = &context.throttles.rules;
        rules.remove_expired(context.clock.elapsed_micros());
        let database = context.storage.database.read();
        context.metrics.namespaces.remove_deleted(&database.tree);
        due = Instant::now() + MONITOR_INTERVAL;
        MONITOR_INTERVAL
    })
}

fn report_pause(events: &EventRecord, delay: Duration) {
    if MIN_PAUSE <= delay {
        let duration_ms = duration_ms(delay);
        let message =
            format!("this server was paused or starved of CPU for at least {duration_ms} ms");
        events.emit(
            Level::WARN,
            Event::new(EventKind::Paused { duration_ms }, message),
        );
    }
}

/// The alarms and rejections that have been logged.
#[derive(Default)]
struct ResourceLog {
    alarms: Vec<Alarm>,
    rejections: LimitRejections,
    limiter: LogRateLimiter,
    quota_limiter: LogRateLimiter,
}

impl ResourceLog {
    fn log_quota_breaches(&self, context: &ServerContext) {
        let database = &context.storage.database;
        if database.read().quota_breaches.is_empty() || self.quota_limiter.record_event().is_none()
        {
            return;
        }
        let breaches = database.write().quota_breaches.take();
        for (breach, writes) in breaches {
            tracing::warn!(writes, "{breach}");
        }
    }

    fn log_changes(&mut self, context: &ServerContext) {
        let (events, status) = (&context.events, &context.resource_status());
        for alarm in Alarm::ALL {
            match (self.alarms.contains(&alarm), status.is_active(alarm)) {
                (false, true) => log_raised_alarm(context, alarm, status),
                (true, false) => {
                    let message = format!("{} alarm cleared", alarm.name());
                    events.emit(Level::INFO, Event::new(EventKind::Alarm, message));
                }
                (false, false) | (true, true) => {}
            }
        }
        self.alarms = status.alarms();
        if status.rejections == self.rejections || self.limiter.record_event().is_none() {
            return;
        }
        let is_process_full =
            context.metrics.has_resident_memory_alarm() && !status.is_active(Alarm::Memory);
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

fn log_raised_alarm(context: &ServerContext, alarm: Alarm, status: &ResourceStatus) {
    let problem = match alarm {
        Alarm::Memory => {
            "the tree has reached the memory limit, at which a leader rejects writes that grow it; \
             delete data or raise memoryLimitInMb"
                .to_owned()
        }
        Alarm::Disk => {
            check_disk(context, status).map_or_else(String::new, |problem| problem.describe_facts())
        }
    };
    let (name, id) = (alarm.name(), alarm.fault_id());
    let message = format!("{name} alarm raised: {problem} (oxkeeper doctor explain {id})");
    match alarm {
        Alarm::Memory => tracing::error!(
            used_mib = status.memory_used / MIB,
            limit_mib = status.memory_limit.unwrap_or(0) / MIB,
            "{message}"
        ),
        Alarm::Disk => tracing::warn!(
            free_mib = status.disk_free.unwrap_or(0) / MIB,
            threshold_mib = status.disk_threshold / MIB,
            "{message}"
        ),
    }
    context.events.store(Event::new(EventKind::Alarm, message));
}
