//! The records of connections that have ended.
//!
//! Invariant: a record displaces only those with the same [`Ending`], so short sessions cannot displace
//! a lost connection.

use std::collections::VecDeque;
use std::net::SocketAddr;

use ox_proto::SessionId;
use parking_lot::Mutex;

use super::RequestRecord;
use super::report::{ConnectionReport, ConnectionSummary, FailureReport, PathScope, WallClock};
use crate::clock::ServerClock;

/// The size of the records of each [`Ending`].
const MAX_BYTES: usize = 2 << 20;

/// `oxkeeper doctor` reads this path before it closes its session. The errors that it meets while it walks
/// the tree are no client's, so its record is not kept.
pub const PROBE_PATH: &str = "/zookeeper/oxkeeper-doctor";

/// How a connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The session was left open.
    Disconnected,
    /// The client sent closeSession. The record is kept only if it has a failure.
    SessionClosed,
}

struct ClosedConnection {
    summary: ConnectionSummary,
    record: RequestRecord,
}

impl ClosedConnection {
    fn memory_bytes(&self) -> usize {
        let users = self.summary.users.iter();
        let user_bytes: usize = users.map(|user| size_of::<String>() + user.len()).sum();
        // Half of the queue's slots can be unused.
        2 * size_of::<Self>() + self.record.heap_bytes() + user_bytes
    }
}

#[derive(Default)]
struct Queue {
    connections: VecDeque<ClosedConnection>,
    bytes: usize,
    dropped_until_ms: Option<i64>,
}

/// The most recently closed connections, in one queue for each [`Ending`]. Its lock is the innermost.
#[derive(Default)]
pub struct ClosedConnections(Mutex<[Queue; 2]>);

impl ClosedConnections {
    pub(crate) fn push(&self, ending: Ending, summary: ConnectionSummary, record: RequestRecord) {
        let closed = ClosedConnection { summary, record };
        let queue = &mut self.0.lock()[ending as usize];
        queue.bytes += closed.memory_bytes();
        queue.connections.push_back(closed);
        while queue.bytes > MAX_BYTES
            && let Some(oldest) = queue.connections.pop_front()
        {
            queue.bytes -= oldest.memory_bytes();
            queue.dropped_until_ms = oldest.summary.closed_ms;
        }
    }

    /// Returns when the last connection whose record has been dropped had closed.
    pub fn dropped_until_ms(&self, ending: Ending) -> Option<i64> {
        self.0.lock()[ending as usize].dropped_until_ms
    }

    /// Reports the connections for whose session and address `is_wanted` holds, newest first.
    pub fn select(
        &self,
        clock: ServerClock,
        ending: Ending,
        mut is_wanted: impl FnMut(SessionId, SocketAddr) -> bool,
    ) -> Vec<ConnectionReport> {
        let clock = WallClock::new(clock);
        let queues = self.0.lock();
        let newest_first = queues[ending as usize].connections.iter().rev();
        newest_first
            .filter(|closed| is_wanted(closed.summary.session, closed.summary.address))
            .map(|closed| ConnectionReport::new(closed.summary.clone(), &closed.record, clock))
            .collect()
    }

    /// Returns the failures in `scope`, with their sessions and addresses.
    pub fn find_failures(
        &self,
        clock: ServerClock,
        scope: PathScope<'_>,
    ) -> Vec<(SessionId, SocketAddr, FailureReport)> {
        let clock = WallClock::new(clock);
        let queues = self.0.lock();
        let all = queues.iter().flat_map(|queue| &queue.connections);
        let found = all.flat_map(|closed| {
            let summary = &closed.summary;
            FailureReport::find_in(&closed.record, clock, scope)
                .map(move |failure| (summary.session, summary.address, failure))
        });
        found.collect()
    }
}

/// A client that reconnects in a loop without sending a request displaces nothing.
pub(crate) fn is_worth_keeping(record: &RequestRecord, ending: Ending) -> bool {
    let has_failure = !record.failures().is_empty();
    match ending {
        Ending::Disconnected => has_failure || record.request_count() > 0,
        Ending::SessionClosed => {
            let mut paths = record.requests().map(|(request, _)| request.path);
            has_failure && !paths.any(|path| path.to_string() == PROBE_PATH)
        }
    }
}
