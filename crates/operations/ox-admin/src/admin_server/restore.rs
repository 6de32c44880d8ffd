//! The `restore` command, which replaces the server's data with an uploaded snapshot.
//!
//! Apache ZooKeeper replaces the in-memory state of one server; the operator must repeat that on
//! every member and make it survive a restart. Here the leader restores the entire ensemble: it has
//! the highest zxid afterwards, so it is re-elected and synchronizes the other members.
//!
//! Invariant: success is reported only once the restored state is durable on a quorum, and the
//! restore is atomic on each server. Source: `Commands.RestoreCommand`; operations.md 4.4.

use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ox_proto::Zxid;
use ox_replica::ServerMode;
use ox_server::service::ServerContext;
use ox_store::{ReplacementError, ReplacementSnapshot};
use ox_txnlog::error_chain;
use tokio::time::timeout;

use super::AdminServer;
use super::error::CommandError;
use super::upload::UploadedFile;
use crate::http::RequestBody;
use crate::json::ResponseFields;

/// The time allowed after a restore for electing a leader and synchronizing a quorum.
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);

/// The interval between checks for a new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const KEPT_SESSIONS_WARNING: &str = "The sessions in the snapshot remain valid. Restart all clients, \
    or a lock can have two holders. Versions, epochs and ID counters have gone back, so first see \
    \"Applications after a full restore\" in the manual";

/// Restores this server and its ensemble from the snapshot in the request body.
pub(super) async fn handle_restore_command(
    server: &AdminServer,
    body: RequestBody,
) -> Result<ResponseFields, CommandError> {
    let refused = |status, error: &str| CommandError::new(status, error.to_owned());
    require_leader_or_standalone(&server.context)?;
    server.restores.try_acquire()?;
    let Ok(_guard) = server.restoring.try_lock() else {
        let error = "Another restore is in progress";
        return Err(refused(StatusCode::CONFLICT, error));
    };
    let context = Arc::clone(&server.context);
    let upload =
        UploadedFile::from_request_body(&server.tasks, &context.storage.dirs.snap, body).await?;
    let reading = server.tasks.spawn_blocking(move || {
        let read = ReplacementSnapshot::read(
            &context.storage.dirs,
            &context.storage.settings,
            upload.path(),
        );
        read.map(Box::new)
            .map_err(|error| restore_error(&error, upload.path()))
    });
    let failed = "The server is shutting down";
    let read = reading
        .await
        .map_err(|_| refused(StatusCode::SERVICE_UNAVAILABLE, failed))?;
    let replacement = read?;
    tracing::warn!(
        "restoring a snapshot at zxid {}, replacing all existing data. {KEPT_SESSIONS_WARNING}",
        replacement.last_zxid()
    );
    let Some(last) = server.core.restore_snapshot(replacement).await else {
        require_leader_or_standalone(&server.context)?;
        return Err(refused(StatusCode::SERVICE_UNAVAILABLE, failed));
    };
    let synced = timeout(SYNC_TIMEOUT, wait_until_serving(&server.context, last)).await;
    synced.map_err(|_| {
        let error = "The snapshot is stored on this server, but waiting for a quorum to synchronize \
         timed out";
        refused(StatusCode::GATEWAY_TIMEOUT, error)
    })??;
    let mut fields = ResponseFields::from([("last_zxid", last.0)]);
    fields.push_field("warning", KEPT_SESSIONS_WARNING);
    Ok(fields)
}

/// Builds the error response for an uploaded snapshot that cannot be restored. `path` is the
/// location of the uploaded file.
fn restore_error(error: &ReplacementError, path: &Path) -> CommandError {
    let status = match error {
        ReplacementError::Unusable(_) | ReplacementError::MissingZxid => StatusCode::BAD_REQUEST,
        ReplacementError::Copy(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    // Skip the outer error, whose message refers to the server's data directory.
    let text = error_chain(error.source().unwrap_or(error));
    let text = text.replace(&*path.to_string_lossy(), "the uploaded snapshot");
    CommandError::new(status, format!("Restore failed: {text}"))
}

/// Returns an error unless this server is the leader or a standalone server.
fn require_leader_or_standalone(context: &ServerContext) -> Result<(), CommandError> {
    let status = context.status.lock();
    if matches!(
        status.serving_mode(),
        Some(ServerMode::Standalone | ServerMode::Leader)
    ) {
        return Ok(());
    }
    let error = match status.leader {
        Some(leader) => format!(
            "Only the leader can restore the ensemble; send the request to server {}",
            leader.0
        ),
        None => "Only the leader can restore the ensemble, and no leader is elected".to_owned(),
    };
    Err(CommandError::new(StatusCode::CONFLICT, error))
}

/// Waits until this server is serving the restored state as the leader or as a standalone server.
async fn wait_until_serving(context: &ServerContext, last_zxid: Zxid) -> Result<(), CommandError> {
    loop {
        let mode = context.status.lock().serving_mode();
        let is_restored = last_zxid <= context.storage.database.read().tree.last_zxid();
        match mode {
            Some(ServerMode::Standalone | ServerMode::Leader) if is_restored => return Ok(()),
            None | Some(ServerMode::Standalone | ServerMode::Leader) => {}
            Some(ServerMode::Follower | ServerMode::Observer | ServerMode::ReadOnly) => {
                let error =
                    "Restore failed: another server was elected leader with the previous data";
                return Err(CommandError::new(StatusCode::CONFLICT, error.to_owned()));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
