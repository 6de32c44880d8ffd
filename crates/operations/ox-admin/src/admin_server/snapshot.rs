//! The `snapshot` command, which takes a snapshot and streams it to the caller.
//!
//! The snapshot is fuzzy, like any taken by a running server: it may include some writes that were
//! applied while it was being taken. Source: `Commands.SnapshotCommand`; operations.md 4.4.

use std::fs::File;
use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue};
use ox_server::service::take_snapshot;
use ox_txnlog::error_chain;

use super::AdminServer;
use super::error::CommandError;
use crate::http::{HttpResponse, ResponseContent};

const LAST_ZXID_HEADER: HeaderName = HeaderName::from_static("last_zxid");
const SIZE_HEADER: HeaderName = HeaderName::from_static("snapshot_size");

/// Writes a snapshot to the data directory and streams it to the caller. With `streaming=false`,
/// returns the `summary` response instead, with the snapshot's size and zxid added as headers.
pub(super) async fn handle_snapshot_command(
    server: &AdminServer,
    query: &str,
    summary: HttpResponse,
) -> Result<HttpResponse, CommandError> {
    let unavailable =
        |error: &str| CommandError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_owned());
    if !server.context.status.lock().has_leader() {
        let error = "Cannot take a snapshot without a leader: this server may have uncommitted \
         transactions";
        return Err(unavailable(error));
    }
    let stores = server.context.check_stores_snapshots();
    if !is_streaming(query) {
        stores.map_err(unavailable)?;
    }
    server.snapshots.try_acquire()?;
    let permit = Arc::clone(&server.downloads).try_acquire_owned();
    let permit = permit.map_err(|_| unavailable("Too many snapshot downloads are in progress"))?;

    let (context, stop) = (Arc::clone(&server.context), server.stop.clone());
    let taking = server.tasks.spawn_blocking(move || {
        take_snapshot(&context.storage, &context.metrics, &stop, |image| {
            let zxid = image.start_zxid();
            // An open file remains readable if a purge deletes it.
            let file = match stores {
                Ok(()) => image.finish().map(|snapshot| File::open(snapshot.path))?,
                Err(_) => Ok(image.finish_unlinked()?),
            };
            Ok(file.and_then(|file| Ok((zxid, file.metadata()?.len(), file))))
        })
    });
    let failed = |error: &dyn std::error::Error| {
        let error = error_chain(error);
        tracing::error!("failed to take the snapshot requested through the AdminServer: {error}");
        CommandError::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    };
    let taken = taking.await.map_err(|error| failed(&error))?;
    let Some(opened) = taken.map_err(|error| failed(&error))? else {
        let error = "Snapshot aborted: the server is shutting down or resynchronizing";
        return Err(unavailable(error));
    };
    let (zxid, size, file) = opened.map_err(|error| failed(&error))?;
    let mut response = if is_streaming(query) {
        HttpResponse {
            content: ResponseContent::File(file, permit),
            content_type: "application/octet-stream",
            ..summary
        }
    } else {
        summary
    };
    for (name, value) in [
        (LAST_ZXID_HEADER, zxid.to_string()),
        (SIZE_HEADER, size.to_string()),
    ] {
        let value = HeaderValue::try_from(value).expect("zxids and sizes are ASCII");
        response.headers.push((name, value));
    }
    Ok(response)
}

/// Parses the `streaming` parameter, which defaults to true. As in Apache ZooKeeper, any value
/// other than `true` means false.
fn is_streaming(query: &str) -> bool {
    let mut parameters = query.split('&');
    let given = parameters.find_map(|parameter| parameter.strip_prefix("streaming="));
    given.is_none_or(|value| value.eq_ignore_ascii_case("true"))
}
