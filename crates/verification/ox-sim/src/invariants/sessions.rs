//! Checks when sessions expire, from the traffic on their sockets.
//!
//! - P22: a client is warned before its session expires, by a close or by its own timer.
//! - P23: a session does not expire while its pings arrive, or within its timeout of a handshake.
//! - P24: the session of a silent client expires.
//!
//! All times are in virtual microseconds.

use std::collections::BTreeMap;

use ox_proto::SessionId;

use crate::net::ConnId;
use crate::queue::ProcessId;

/// How late a busy server may enforce a lease.
const SCHEDULING_DELAY_US: i64 = 70_000;

/// How long a report of activity may take to reach the leader of a small run, including the tick to
/// which the expiry is rounded.
const REPORT_DELAY_US: i64 = 1_200_000;

/// The server's side of a connection with a session.
struct ConnectionRecord {
    server: ProcessId,
    session: SessionId,
    timeout: i64,
    /// When the first and the latest output were sent.
    output: Option<(i64, i64)>,
    /// When the client first went without output for two thirds of its timeout.
    timed_out_at: Option<i64>,
    last_arrival: i64,
    longest_silence: i64,
    closed_at: Option<i64>,
}

impl ConnectionRecord {
    fn check_expiry(&self, now: i64) -> Option<String> {
        let (answered_at, last_output) = self.output?;
        let closed_at = self.closed_at.unwrap_or(now);
        // The fractions allow for clock drift.
        if closed_at == now && now - answered_at < self.timeout * 19 / 20 {
            let age = now - answered_at;
            return Some(format!(
                "P23: a session expired {age} us after its handshake"
            ));
        }
        if closed_at == now && self.longest_silence.max(now - self.last_arrival) < self.timeout / 2
        {
            return Some("P23: a session expired although its pings arrived".to_owned());
        }
        let timed_out_at = self
            .timed_out_at
            .unwrap_or(last_output + self.timeout * 2 / 3);
        let warning = now - closed_at.min(timed_out_at);
        (warning <= (self.timeout / 5 - SCHEDULING_DELAY_US).max(0))
            .then(|| format!("P22: a session expired after {warning} us of warning"))
    }
}

/// What the servers have seen of their clients.
#[derive(Default)]
pub(crate) struct SessionObserver {
    connections: BTreeMap<ConnId, ConnectionRecord>,
    /// When each session's client last sent something, or had a request processed.
    last_activity: BTreeMap<SessionId, i64>,
}

impl SessionObserver {
    pub(crate) fn on_established(
        &mut self,
        now: i64,
        server: ProcessId,
        conn: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        let record = ConnectionRecord {
            server,
            session,
            timeout: i64::from(timeout_ms) * 1000,
            output: None,
            timed_out_at: None,
            last_arrival: now,
            longest_silence: 0,
            closed_at: None,
        };
        self.connections.insert(conn, record);
        self.on_request(now, session);
    }

    pub(crate) fn on_request(&mut self, now: i64, session: SessionId) {
        self.last_activity.insert(session, now);
    }

    pub(crate) fn last_activity(&self, session: SessionId) -> Option<i64> {
        self.last_activity.get(&session).copied()
    }

    pub(crate) fn on_arrival(&mut self, now: i64, conn: ConnId) {
        if let Some(record) = self.connections.get_mut(&conn) {
            record.longest_silence = record.longest_silence.max(now - record.last_arrival);
            record.last_arrival = now;
            self.last_activity.insert(record.session, now);
        }
    }

    pub(crate) fn on_output(&mut self, now: i64, conn: ConnId) {
        if let Some(record) = self.connections.get_mut(&conn) {
            if record.output.is_none() {
                self.last_activity.insert(record.session, now);
            }
            let (_, last) = record.output.get_or_insert((now, now));
            let deadline = std::mem::replace(last, now) + record.timeout * 2 / 3;
            if deadline < now {
                record.timed_out_at.get_or_insert(deadline);
            }
        }
    }

    /// Records that either side has begun to close a connection.
    pub(crate) fn on_closing(&mut self, now: i64, conn: ConnId) {
        if let Some(record) = self.connections.get_mut(&conn) {
            record.closed_at.get_or_insert(now);
        }
    }

    /// Checks an expiry that has just committed. `has_run_since` tells whether a process has been
    /// neither paused nor stopped since a given time.
    pub(crate) fn check_expiry(
        &self,
        now: i64,
        session: SessionId,
        has_run_since: impl Fn(ProcessId, i64) -> bool,
    ) -> Option<String> {
        let mut records = self.connections.values().filter(|record| {
            record.session == session && has_run_since(record.server, now - record.timeout / 4)
        });
        records.find_map(|record| {
            let (violation, server) = (record.check_expiry(now)?, record.server.node_index);
            Some(format!("{violation} ({session} on server {server})"))
        })
    }

    /// Checks an open session under a leader that has had a quorum since `led_since`.
    pub(crate) fn check_silence(
        &self,
        now: i64,
        session: SessionId,
        timeout_ms: i32,
        led_since: i64,
    ) -> Option<String> {
        let silence = now - led_since.max(self.last_activity(session)?);
        // A member can repeat an unconfirmed report until the lease ends, after 2/3 of the timeout.
        (i64::from(timeout_ms) * 1000 * 5 / 3 + REPORT_DELAY_US < silence)
            .then(|| format!("P24: session {session} is open after {silence} us of silence"))
    }
}
