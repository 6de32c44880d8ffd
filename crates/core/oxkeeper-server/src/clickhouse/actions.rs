//! The commands that change state: `csnp`, `rqld` and `ydld`.
//!
//! Invariant: every attempt is audited, even if its connection closes before it completes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use ox_proto::Zxid;
use ox_replica::ServerMode;
use ox_zab::TransferTarget;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::audit::AdminAuditEntry;
use crate::clients::message::CoreMessage;
use crate::context::ServerContext;
use crate::events::Trigger;
use crate::pipeline::transfer::{TRANSFER_TIMEOUT, transfer_leadership};
use crate::storage::ServerStorage;

/// The user name that is recorded for four-letter words, which are not authenticated.
const AUDIT_USER: &str = "4lw";

const NO_LEADER: &str = "this server has no leader";

/// An action that is written to the audit log when it is dropped.
pub(super) struct AuditedAction<'a> {
    context: &'a ServerContext,
    client: SocketAddr,
    operation: &'static str,
    succeeded: bool,
}

impl<'a> AuditedAction<'a> {
    pub(super) fn begin(
        context: &'a ServerContext,
        client: SocketAddr,
        operation: &'static str,
    ) -> Self {
        Self {
            context,
            client,
            operation,
            succeeded: false,
        }
    }

    /// Logs the outcome, and returns its value.
    pub(super) fn finish<T>(mut self, outcome: Result<T, String>) -> Option<T> {
        let (client, operation) = (self.client, self.operation);
        match &outcome {
            Ok(_) => tracing::info!(%client, "{operation} succeeded"),
            Err(reason) => tracing::warn!(%client, "{operation} failed: {reason}"),
        }
        self.succeeded = outcome.is_ok();
        outcome.ok()
    }
}

impl Drop for AuditedAction<'_> {
    fn drop(&mut self) {
        self.context.audit_admin_operation(AdminAuditEntry {
            user: AUDIT_USER.to_owned(),
            address: self.client.ip(),
            operation: self.operation,
            target: None,
            count: None,
            succeeded: self.succeeded,
        });
    }
}

/// Schedules a snapshot, and returns a zxid that it will contain.
pub(super) fn request_snapshot(context: &ServerContext) -> Result<Zxid, String> {
    // Without a leader, the tree may contain transactions that will be truncated.
    if !context.status.lock().has_leader() {
        return Err(NO_LEADER.to_owned());
    }
    context.check_stores_snapshots()?;
    let zxid = context.storage.database.read().tree.last_applied_zxid();
    context.storage.snapshot_requested.notify_one();
    Ok(zxid)
}

/// Passes snapshot requests to the snapshot thread until the server stops. Connections cannot hold
/// `snapshots` themselves, because that thread runs until all senders are dropped.
pub(crate) async fn forward_snapshot_requests(
    storage: Arc<ServerStorage>,
    snapshots: SyncSender<()>,
    stop: CancellationToken,
) {
    let requests = &storage.snapshot_requested;
    while stop
        .run_until_cancelled(requests.notified())
        .await
        .is_some()
    {
        // If the channel is full, a snapshot that has not started yet is scheduled already.
        let _ = snapshots.try_send(());
    }
}

/// Makes this server the leader.
pub(super) async fn request_leadership(context: &ServerContext) -> Result<(), String> {
    let is_leader = context.status.lock().mode == Some(ServerMode::Leader);
    let Some(ensemble) = context.config.ensemble.as_ref().filter(|_| !is_leader) else {
        return Ok(());
    };
    let request = context.leadership_requests.dispatch(ensemble.id);
    request
        .ok_or("cluster commands are not available on this server")?
        .await
}

/// Makes another server the leader, if this one is.
pub(super) async fn yield_leadership(
    context: &ServerContext,
    core_tx: &mpsc::Sender<CoreMessage>,
) -> Result<(), String> {
    let mode = context.status.lock().mode;
    match mode {
        Some(ServerMode::Follower | ServerMode::Observer) => Ok(()),
        Some(ServerMode::ReadOnly) | None => Err(NO_LEADER.to_owned()),
        Some(ServerMode::Leader | ServerMode::Standalone) => {
            let transfer = transfer_leadership(
                core_tx,
                TransferTarget::Any,
                Trigger::Handover,
                TRANSFER_TIMEOUT,
            );
            transfer.await.map(drop).map_err(|error| error.to_string())
        }
    }
}
