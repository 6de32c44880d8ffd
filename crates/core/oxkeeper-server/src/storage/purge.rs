//! Deletes old snapshots and logs, and expired quarantine entries, if autopurge is enabled.
//!
//! Source: `DatadirCleanupManager.java`; storage.md 7.4.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ox_config::SnapshotSettings;
use ox_txnlog::quarantine::delete_expired_entries;
use ox_txnlog::{error_chain, purge_old_files};
use tokio_util::sync::CancellationToken;

use super::ServerStorage;
use crate::status::StatusCell;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);

/// Purges old snapshots and transaction logs immediately, and then periodically or when space is
/// short, until cancelled.
pub(crate) async fn run_autopurge(
    storage: Arc<ServerStorage>,
    settings: SnapshotSettings,
    shutdown_token: CancellationToken,
) {
    let Some(interval) = settings.purge_interval else {
        return;
    };
    let retain = settings.retain;
    let requested = &storage.purge_requested;
    loop {
        let storage = Arc::clone(&storage);
        let purged = tokio::task::spawn_blocking(move || {
            let _maintenance = storage.maintenance.lock();
            purge_old_files(&storage.dirs, retain)
        })
        .await;
        match purged.expect("purging does not panic") {
            Ok(deleted) => tracing::info!("Purge task deleted {} files", deleted.len()),
            Err(error) => tracing::error!("Purge task failed: {}", error_chain(&error)),
        }
        tokio::select! {
            () = shutdown_token.cancelled() => return,
            () = tokio::time::sleep(interval) => {}
            () = requested.notified() => tracing::info!("purging early, because disk space is low"),
        }
    }
}

/// Deletes expired quarantine entries periodically, until cancelled. A member first waits for a
/// leader, because its own data may be incomplete until then.
pub(crate) async fn run_quarantine_expiry(
    storage: Arc<ServerStorage>,
    status: Arc<StatusCell>,
    shutdown_token: CancellationToken,
) {
    loop {
        tokio::select! {
            () = shutdown_token.cancelled() => return,
            () = status.wait_for_leader() => {}
        }
        let storage = Arc::clone(&storage);
        let expired = tokio::task::spawn_blocking(move || {
            let _maintenance = storage.maintenance.lock();
            delete_expired_entries(&storage.dirs, SystemTime::now())
        })
        .await;
        match expired.expect("deleting does not panic") {
            Ok(deleted) => deleted.iter().for_each(|path| {
                tracing::info!(path = %path.display(), "deleted an expired superseded entry");
            }),
            Err(error) => tracing::warn!(
                "cannot delete expired superseded entries: {}",
                error_chain(&error)
            ),
        }
        tokio::select! {
            () = shutdown_token.cancelled() => return,
            () = tokio::time::sleep(EXPIRY_INTERVAL) => {}
        }
    }
}
