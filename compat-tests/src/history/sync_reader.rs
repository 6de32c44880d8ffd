//! A client of one server that reads the shared znodes after a `sync`.
//!
//! A writer blocks on a lagging or partitioned member, and then leaves it. This client stays, so it
//! receives any stale response that the member is willing to send.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::recorder::HistoryRecorder;
use super::requests::{shared_path, sync_and_read};
use crate::failover_client::{CallResult, FailoverClient};

/// The pause between two reads.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

/// Reads until `stop` is set. Returns the number of sessions that expired.
pub(super) fn run_sync_reader(
    server: SocketAddr,
    root: &str,
    timeout_ms: i32,
    stop: &AtomicBool,
    recorder: &Arc<HistoryRecorder>,
) -> usize {
    let open = || FailoverClient::open(&[server], 0, timeout_ms, recorder);
    let (mut session, mut expired) = (open(), 0);
    for turn in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let results = session.call_pipelined(&sync_and_read(&shared_path(root, turn)));
        if let Some(CallResult::Expired(_)) = results.last() {
            expired += 1;
            session = open();
        }
        thread::sleep(REQUEST_INTERVAL);
    }
    session.close();
    expired
}
