//! A client of one server that keeps a data watch on a znode, and reads it repeatedly.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::progress::Progress;
use super::recorder::HistoryRecorder;
use crate::failover_client::{CallResult, FailoverClient};
use crate::wire::{op, path_body, read_body};

/// The pause between two reads of the znode.
const REQUEST_INTERVAL: Duration = Duration::from_millis(7);

/// The number of reads after which the watcher reconnects, in order to restore its watch.
const READS_PER_CONNECTION: usize = 300;

/// Watches the znode at `path` until `stop` is set, then reads it one last time. Returns the number
/// of sessions that expired.
pub(super) fn run_watcher(
    server: SocketAddr,
    path: &str,
    timeout_ms: i32,
    stop: &AtomicBool,
    recorder: &Arc<HistoryRecorder>,
    progress: &Progress,
) -> usize {
    let open = || FailoverClient::open(&[server], 0, timeout_ms, recorder);
    let mut watcher = ZnodeWatcher {
        path: path.to_owned(),
        session: open(),
        is_set: false,
        reads_left: 0,
        progress,
    };
    let mut expired = 0;
    while !stop.load(Ordering::Relaxed) {
        if watcher.read_and_watch().is_err() {
            expired += 1;
            watcher.session = open();
            watcher.is_set = false;
        }
        thread::sleep(REQUEST_INTERVAL);
    }
    // The sync brings the server up to date. If it fails, the last read is merely stale.
    let _ = watcher.session.call(op::SYNC, &path_body(path));
    expired += usize::from(watcher.read_and_watch().is_err());
    watcher.session.close();
    expired
}

struct ZnodeWatcher<'a> {
    path: String,
    session: FailoverClient,
    /// Whether the one-shot watch is set and has not fired.
    is_set: bool,
    /// The number of reads until the next reconnection.
    reads_left: usize,
    progress: &'a Progress,
}

/// The error for a watcher whose session has expired.
struct SessionExpired;

impl ZnodeWatcher<'_> {
    /// Reads the znode, and sets a watch on it unless one is already set.
    fn read_and_watch(&mut self) -> Result<(), SessionExpired> {
        self.reads_left = self.reads_left.saturating_sub(1);
        let restores = self.is_set && self.reads_left == 0;
        if restores {
            self.session.move_to_next_server();
        }
        let sets = !self.is_set;
        let body = read_body(&self.path, sets);
        let response = self.session.call(op::GET_DATA, &body);
        let events = self.session.take_events();
        if events.iter().any(|event| 0 < event.zxid) {
            self.progress.events.fetch_add(1, Ordering::Relaxed);
        }
        let (is_answered, events) = match response {
            CallResult::Reply(reply) => {
                assert_eq!(reply.error, 0, "getData {}", self.path);
                (true, events.len())
            }
            CallResult::Unknown(events) => (false, events),
            CallResult::Expired(_) => return Err(SessionExpired),
        };
        if restores && is_answered {
            self.reads_left = READS_PER_CONNECTION;
            self.progress
                .restored_watches
                .fetch_add(1, Ordering::Relaxed);
        }
        if sets && is_answered {
            self.is_set = true;
            self.session.register_watch(&self.path);
        } else if events > 0 {
            self.is_set = false;
            self.session.on_watch_fired(&self.path);
        }
        Ok(())
    }
}
