//! The server's own answer about its health.
//!
//! The monitors measure, and this module turns their latest results into typed problems. The status,
//! the console, the doctor and `trial check` all show these values.
//!
//! Invariant: an assessment waits for no disk, except on a member that has no data.

mod problem;

use std::time::Duration;

use ox_metrics::resources::{Alarm, ResourceStatus};

use crate::clock::wall_ms;
use crate::context::ServerContext;
use crate::events::slow_disk_threshold;
use crate::samples::FsyncTotals;
use crate::security::tls_reload::TlsStores;
use crate::status::ServerStatus;

pub use problem::{Effect, Problem, VolumeUsage};

/// What a server knows about its own health.
#[derive(Debug)]
pub struct ServerHealth {
    pub problems: Vec<Problem>,
    /// Facts that deserve attention, but do not affect the health.
    pub notes: Vec<String>,
    pub resources: ResourceStatus,
    /// The mean latency of the most recent log syncs.
    pub sync_latency: Option<Duration>,
    /// When the first of the server's own certificates expires, in Unix milliseconds.
    pub certificate_expires_at_ms: Option<i64>,
}

impl ServerHealth {
    /// Assesses a server that has the given `status`, and uses the certificates in `stores`.
    pub async fn assess(
        context: &ServerContext,
        status: &ServerStatus,
        stores: &TlsStores,
    ) -> Self {
        let resources = context.resource_status();
        let threshold = slow_disk_threshold(&context.config);
        // A sync that hangs has not recorded its latency yet.
        let overdue = resources.sync_in_progress.filter(|age| *age > threshold);
        let totals = FsyncTotals::read(&context.metrics);
        let sync_latency = context.samples.syncs.recent_latency(totals).max(overdue);
        let slow_sync = sync_latency.filter(|latency| *latency > threshold);
        let (certificate_expires_at_ms, certificate) = check_certificates(stores);

        let mut problems = check_files(context);
        problems.extend(slow_sync.map(|latency| Problem::SlowSync {
            latency_ms: u64::try_from(latency.as_millis()).unwrap_or(u64::MAX),
        }));
        problems.extend(check_memory(context, &resources));
        problems.extend(check_disk(context, &resources));
        problems.extend(check_data(context, status).await);
        problems.extend(certificate);
        Self {
            problems,
            notes: Vec::from_iter(context.samples.cpu.describe_throttling()),
            resources,
            sync_latency,
            certificate_expires_at_ms,
        }
    }
}

fn check_files(context: &ServerContext) -> Vec<Problem> {
    let mut problems = Vec::new();
    if let Some(fault) = context.storage.dirs.inventory().alarm() {
        problems.push(Problem::LostFile {
            fault: fault.to_string(),
        });
    }
    if let Some(cause) = context.restart_alarm.problem() {
        problems.push(Problem::Restart {
            cause: Some(cause.to_string()),
        });
    }
    if context.config.ensemble.is_some() && context.storage.has_unwritable_dir() {
        problems.push(Problem::UnwritableDirectory);
    }
    problems
}

fn check_memory(context: &ServerContext, resources: &ResourceStatus) -> Option<Problem> {
    if context.metrics.has_resident_memory_alarm() {
        return Some(Problem::ResidentMemory);
    }
    let used_bytes = resources.memory_used;
    resources
        .is_active(Alarm::Memory)
        .then_some(Problem::TreeMemory { used_bytes })
}

pub(crate) fn check_disk(context: &ServerContext, resources: &ResourceStatus) -> Option<Problem> {
    let disk = context.samples.disk()?;
    resources
        .is_active(Alarm::Disk)
        .then_some(Problem::DiskSpace {
            free_bytes: disk.volume.free,
            volume: Some(VolumeUsage {
                size_bytes: disk.volume.size,
                own_bytes: disk.own_bytes,
                lacks_inodes: disk.volume.lacks_inodes,
            }),
        })
}

async fn check_data(context: &ServerContext, status: &ServerStatus) -> Vec<Problem> {
    let mut problems = Vec::from_iter(Problem::from_data_state(
        status.data.state,
        status.data.reason,
    ));
    if is_uninitialized(context, status).await {
        problems.push(Problem::Uninitialized);
    }
    if let Some(wait) = &status.voter_wait {
        problems.push(Problem::ElectionWait {
            description: wait.to_string(),
        });
    }
    if let Some(zxid) = context.status.last_replicated_zxid() {
        problems.push(Problem::FormerMember {
            last_replicated_zxid: zxid.0,
        });
    }
    problems
}

/// Returns whether this voter has no vote because it is empty and `db.autocreate` is false.
async fn is_uninitialized(context: &ServerContext, status: &ServerStatus) -> bool {
    let Some(ensemble) = &context.config.ensemble else {
        return false;
    };
    let members = status.members.as_ref();
    let is_voter = members.is_none_or(|(config, _)| config.is_voter(ensemble.id));
    if !is_voter
        || status.has_leader()
        || status.data.state != "empty"
        || ensemble.settings.create_database
    {
        return false;
    }
    // A member that found an `initialize` file has written a snapshot of its empty tree.
    let dirs = context.storage.dirs.clone();
    let listed = tokio::task::spawn_blocking(move || ox_txnlog::list_snapshots(&dirs)).await;
    matches!(listed, Ok(Ok(snapshots)) if snapshots.is_empty())
}

/// Returns the first expiry of the server's own certificates, and the problem of the first that has one.
fn check_certificates(stores: &TlsStores) -> (Option<i64>, Option<Problem>) {
    let mut own = Vec::new();
    for (store, context) in stores {
        let certificates = context.certificates().own.into_iter();
        own.extend(certificates.map(|certificate| (store, certificate)));
    }
    own.sort_by_key(|(_, certificate)| certificate.until);
    let problem = own.iter().find_map(|(store, certificate)| {
        let state = certificate.describe_expiry(wall_ms())?;
        Some(Problem::Certificate {
            description: format!(
                "the certificate {} {state} (TLS for {store})",
                certificate.subject
            ),
            expires_at_ms: certificate.until,
        })
    });
    (own.first().map(|(_, first)| first.until), problem)
}
