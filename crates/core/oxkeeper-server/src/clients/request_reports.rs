//! Reports the request record of an open connection, and keeps it when the connection closes.

use super::client::ClientHandle;
use crate::clock::{ServerClock, wall_ms};
use crate::requests::{
    ClosedConnections, ConnectionReport, ConnectionSummary, Ending, FailureReport, PathScope,
    WallClock, is_worth_keeping,
};

impl ClientHandle {
    /// Returns `None` if the connection has no session.
    fn summarize(&self) -> Option<ConnectionSummary> {
        let (latency_mean_ms, latency_max_ms) =
            self.with_stats(|stats| (stats.average_latency_ms(), stats.latency_max_ms));
        Some(ConnectionSummary {
            session: self.session_id()?,
            address: self.address,
            since_ms: self.established_ms,
            closed_ms: None,
            timeout_ms: self.timeout_ms(),
            requested_timeout_ms: self.requested_timeout_ms(),
            unsent_bytes: self.unsent_bytes(),
            is_read_paused: self.is_read_paused(),
            watches_at_close: None,
            latency_mean_ms,
            latency_max_ms,
            received_bytes: self.received_bytes(),
            sent_bytes: self.sent_bytes(),
            users: self.users(),
            is_session_closed: false,
        })
    }

    /// Reports the connection's record, unless it has no session or has just ended.
    pub fn report_requests(&self, clock: ServerClock) -> Option<ConnectionReport> {
        let summary = self.summarize()?;
        self.with_requests(|record| {
            let has_moved = self.is_closing() && record.request_count() == 0;
            (!has_moved).then(|| ConnectionReport::new(summary, record, WallClock::new(clock)))
        })
    }

    /// Returns the number of unanswered requests, and the time of the last failure in microseconds
    /// since startup.
    pub fn request_trouble(&self) -> (u64, Option<i64>) {
        self.with_requests(|record| (record.unanswered_count(), record.last_failure_micros()))
    }

    /// Returns the recorded failures in `scope`.
    pub fn find_failures(&self, clock: ServerClock, scope: PathScope<'_>) -> Vec<FailureReport> {
        let clock = WallClock::new(clock);
        self.with_requests(|record| FailureReport::find_in(record, clock, scope).collect())
    }
}

impl ClosedConnections {
    /// Moves a connection's record here, if it is worth keeping.
    pub(crate) fn keep(&self, client: &ClientHandle, ending: Ending, watch_count: usize) {
        if !client.with_requests(|record| is_worth_keeping(record, ending)) {
            return;
        }
        let Some(mut summary) = client.summarize() else {
            return;
        };
        summary.closed_ms = Some(wall_ms());
        // The core removes the watches of a connection that it aborts, so 0 proves nothing.
        summary.watches_at_close = (watch_count > 0).then_some(watch_count);
        summary.is_session_closed = ending == Ending::SessionClosed;
        self.push(ending, summary, client.with_requests(std::mem::take));
    }
}
