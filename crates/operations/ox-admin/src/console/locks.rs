//! Lists the contenders for a lock.

use ox_server::service::wall_ms;
use serde::Serialize;

use super::api::{ApiError, ConsoleState};
use crate::caller::Caller;
use crate::cluster::LockQueue;

/// The maximum number of contenders in a response.
const MAX_CONTENDERS: usize = 200;

#[derive(Serialize)]
pub(super) struct LockDetails {
    #[serde(flatten)]
    queue: LockQueue,
    /// The server's time, in Unix milliseconds. The browser's clock may differ.
    at: i64,
}

pub(super) async fn list_contenders(
    console: &ConsoleState,
    caller: &Caller,
    path: &str,
) -> Result<LockDetails, ApiError> {
    let queue = console
        .cluster
        .read_lock_queue(path, MAX_CONTENDERS, Some(caller));
    Ok(LockDetails {
        queue: queue
            .await
            .map_err(|error| ApiError::from_code(error, path))?,
        at: wall_ms(),
    })
}
