//! Checks when sessions expire, from the traffic on their sockets.
//!
//! - P22: a client is warned before its session expires, by a close or by its own timer, unless
//!   it has stopped sending while its output still flows. Its timer does not count while the server
//!   leaves its requests unread, because it may be busy sending.
//! - P23: a session does not expire while its pings arrive, or within its timeout of a handshake.
//! - P24: the session of a silent client expires.
//!
//! All times are in virtual microseconds.

use std::collections::BTreeMap;

use ox_proto::SessionId;

use crate::exemptions::Exemption;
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
    /// When the client last ended a silence in which output had restarted its timer.
    silent_receipt_ended_at: Option<i64>,
    /// Since when the output has been backed up, or the input blocked.
    congested_since: Option<i64>,
    /// Since when the input has been blocked.
    unread_since: Option<i64>,
    closed_at: Option<i64>,
}

/// The exemption that an expiry needs, if any, or the property that it violates.
type Verdict = Result<Option<Exemption>, String>;

impl ConnectionRecord {
    /// Returns whether output has restarted the timer of a client that is silent. After a shorter
    /// silence, the lease ends within a third of the timeout, which leaves a fifth as the warning.
    fn is_receiving_silently(&self, now: i64) -> bool {
        let late_from = self.last_arrival + self.timeout / 12;
        let is_congested = self
            .congested_since
            .is_some_and(|since| self.timeout / 3 < now - since);
        let is_overdue = is_congested && self.timeout * 3 / 4 < now - self.last_arrival;
        !is_overdue
            && self.timeout * 7 / 15 < self.closed_at.unwrap_or(now) - self.last_arrival
            && self.output.is_some_and(|(_, last)| late_from < last)
    }

    fn is_silent_receiver(&self, now: i64) -> bool {
        let was_silent = Some(now - self.timeout * 2 / 3) < self.silent_receipt_ended_at;
        was_silent || self.is_receiving_silently(now)
    }

    fn check_expiry(&self, now: i64) -> Verdict {
        let Some((answered_at, last_output)) = self.output else {
            return Ok(None);
        };
        let closed_at = self.closed_at.unwrap_or(now);
        // The fractions allow for clock drift.
        if closed_at == now && now - answered_at < self.timeout * 19 / 20 {
            let age = now - answered_at;
            return Err(format!(
                "P23: a session expired {age} us after its handshake"
            ));
        }
        if closed_at == now && self.longest_silence.max(now - self.last_arrival) < self.timeout / 2
        {
            return Err("P23: a session expired although its pings arrived".to_owned());
        }
        let timed_out_at = self
            .timed_out_at
            .unwrap_or(last_output + self.timeout * 2 / 3);
        let is_unread = self
            .unread_since
            .is_some_and(|since| closed_at - since > self.timeout * 3 / 4);
        let warning = now
            - if is_unread {
                closed_at
            } else {
                closed_at.min(timed_out_at)
            };
        if (self.timeout / 5 - SCHEDULING_DELAY_US).max(0) < warning {
            Ok(None)
        } else if self.is_silent_receiver(now) {
            Ok(Some(Exemption::SilentReceiver))
        } else {
            Err(format!(
                "P22: a session expired after {warning} us of warning"
            ))
        }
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
            silent_receipt_ended_at: None,
            congested_since: None,
            unread_since: None,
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
            if record.is_receiving_silently(now) {
                record.silent_receipt_ended_at = Some(now);
            }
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

    /// Records whether a waiting connection has backed-up output or blocked input.
    pub(crate) fn on_wait(&mut self, now: i64, conn: ConnId, is_writing: bool, is_unread: bool) {
        if let Some(record) = self.connections.get_mut(&conn) {
            let is_congested = is_writing || is_unread;
            record.unread_since = is_unread.then(|| record.unread_since.unwrap_or(now));
            record.congested_since = is_congested.then(|| record.congested_since.unwrap_or(now));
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
    ) -> Verdict {
        let mut exemption = None;
        for record in self
            .connections
            .values()
            .filter(|record| record.session == session)
        {
            match record.check_expiry(now) {
                Ok(needed) => exemption = exemption.or(needed),
                Err(violation) if has_run_since(record.server, now - record.timeout / 4) => {
                    let server = record.server.node_index;
                    return Err(format!("{violation} ({session} on server {server})"));
                }
                Err(_) => exemption = Some(Exemption::InterruptedServer),
            }
        }
        Ok(exemption)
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    /// Checks the expiry at 12 s of a session with that timeout, whose connection closes at 11 s.
    fn check(pings: &[i64], outputs: &[i64], is_congested: bool) -> Verdict {
        let (mut observer, conn, session) = (SessionObserver::default(), ConnId(1), SessionId(1));
        let server = ProcessId {
            node_index: 0,
            incarnation: 0,
        };
        observer.on_established(0, server, conn, session, 12_000);
        for second in 0..11 {
            if pings.contains(&second) {
                observer.on_arrival(second * SECOND, conn);
            }
            if outputs.contains(&second) {
                observer.on_output(second * SECOND, conn);
            }
            observer.on_wait(second * SECOND, conn, is_congested, false);
        }
        observer.on_closing(11 * SECOND, conn);
        observer.check_expiry(12 * SECOND, session, |_, _| true)
    }

    #[test]
    fn only_a_silent_client_whose_output_flows_needs_no_warning() {
        assert_eq!(check(&[], &[0], false), Ok(None));
        for pings in [&[][..], &[9]] {
            assert_eq!(
                check(pings, &[0, 3], false),
                Ok(Some(Exemption::SilentReceiver))
            );
        }
        for verdict in [
            check(&[], &[0, 3], true),
            check(&[10], &[0, 3], true),
            check(&[4, 8], &[0, 3], false),
            check(&[4], &[0, 4], false),
        ] {
            assert!(verdict.unwrap_err().starts_with("P22"));
        }
    }
}
