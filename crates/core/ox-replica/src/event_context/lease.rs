//! Warns each client before its session can expire elsewhere.
//!
//! A member reports session activity to its leader and then probes it. An answered probe proves that
//! the leader received that activity, and that no other leader existed when the probe was sent. A
//! session therefore cannot expire until one timeout after its last confirmed activity.
//!
//! Invariant: unless probes are being answered, a connection gets no output from a third of its
//! session timeout after that activity, and is closed after two thirds. Probes do not wait for any
//! disk, so load alone closes nothing.

use std::collections::VecDeque;

use ox_proto::SessionId;
use ox_session::ClientId;

use crate::clients::{ClientState, SessionActivity};
use crate::event_context::EventContext;
use crate::input::CloseReason;

/// The number of periodic probes per timeout of the shortest session.
const PROBES_PER_TIMEOUT: i64 = 8;

/// The minimum interval between probes, and between scans for overdue connections.
const MIN_INTERVAL_MS: i64 = 20;

/// The maximum number of unanswered probes. They span a quarter of the shortest session's timeout.
const MAX_PENDING_PROBES: usize = 8;

/// What a quorum has confirmed about one connection's session. Times are in monotonic milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLease {
    /// The latest activity that a leader is known to have received.
    pub confirmed_ms: i64,
    /// The negotiated session timeout.
    pub timeout_ms: i32,
}

impl SessionLease {
    /// The value of `confirmed_ms` for a connection that needs no lease.
    pub const UNLIMITED: i64 = i64::MAX;

    /// Returns whether activity at `at_ms` must reach the request processor without delay, because
    /// the next periodic probe would confirm it too late.
    pub fn is_urgent(self, at_ms: i64) -> bool {
        i64::from(self.timeout_ms) / 6 <= at_ms.saturating_sub(self.confirmed_ms)
    }

    /// Returns whether output must wait for a confirmation of the client's activity at `active_ms`.
    /// Output restarts the client's timer of two thirds of the timeout, which must run out before the
    /// session can expire even if this server freezes.
    pub fn withholds_output(self, active_ms: i64, now_ms: impl FnOnce() -> i64) -> bool {
        self.confirmed_ms < active_ms
            && self.confirmed_ms + i64::from(self.timeout_ms) / 3 <= now_ms()
    }
}

/// This member's proof of contact with a quorum. Times are in monotonic milliseconds.
#[derive(Debug)]
pub(crate) struct QuorumLease {
    /// When the last answered probe was sent.
    contact_at: i64,
    /// The unanswered probes, oldest first. With only one, a slow link would double the time until
    /// new activity is confirmed.
    probes: VecDeque<Probe>,
    /// The interval between periodic probes.
    interval_ms: i64,
    /// When the next periodic probe is due.
    next_probe: i64,
    /// Whether some activity cannot wait for that.
    is_urgent: bool,
    /// No connection is overdue before this time.
    next_check: i64,
    /// The connections with activity that no probe covers yet. Entries may be stale.
    unprobed: Vec<ClientId>,
}

#[derive(Debug)]
struct Probe {
    sent_at: i64,
    /// The connections that were active since the previous probe, and when. Entries may be stale.
    activity: Vec<(ClientId, i64)>,
}

impl Default for QuorumLease {
    fn default() -> Self {
        Self {
            contact_at: i64::MIN,
            probes: VecDeque::new(),
            interval_ms: MIN_INTERVAL_MS,
            next_probe: i64::MAX,
            is_urgent: false,
            next_check: i64::MAX,
            unprobed: Vec::new(),
        }
    }
}

impl QuorumLease {
    pub(crate) fn poll_timeout(&self) -> i64 {
        self.next_check.min(self.probe_due_at())
    }

    fn probe_due_at(&self) -> i64 {
        // No periodic probe is scheduled between two roles.
        let is_urgent = self.is_urgent && self.next_probe != i64::MAX;
        if MAX_PENDING_PROBES <= self.probes.len() {
            return i64::MAX;
        }
        let earliest = match self.probes.back() {
            Some(last) => last.sent_at + (self.interval_ms / 4).max(MIN_INTERVAL_MS),
            None => (self.contact_at + MIN_INTERVAL_MS).max(0),
        };
        if is_urgent {
            self.next_probe.min(earliest)
        } else {
            self.next_probe
        }
    }

    pub(crate) fn next_check(&self) -> i64 {
        self.next_check
    }

    /// Forgets the unanswered probes, and sends none until the next role starts.
    pub(crate) fn on_role_ended(&mut self) {
        self.next_probe = i64::MAX;
        self.probes.clear();
    }

    /// Makes a probe due at `time` at the latest.
    pub(crate) fn probe_by(&mut self, time: i64) {
        self.next_probe = self.next_probe.min(time);
    }

    /// Makes sure that a connection with a session is checked at its deadline.
    pub(crate) fn watch(&mut self, client: &ClientState) {
        self.next_check = self.next_check.min(self.deadline(client));
    }

    /// Returns when a connection must close unless another probe is answered.
    fn deadline(&self, client: &ClientState) -> i64 {
        let activity = &client.activity;
        let contact = self.contact_at.max(activity.confirmed);
        let Some(original) = activity.original_timeout_ms.map(i64::from) else {
            return i64::MAX;
        };
        let timeout = i64::from(client.timeout_ms);
        // While probes are answered, a silent client keeps its connection until its session expires.
        let under_this_leader = (activity.confirmed + timeout * 2 / 3).max(contact + timeout / 3);
        under_this_leader.min(contact + original * 2 / 3)
    }
}

/// Returns the interval between periodic probes, if the connection has a lease.
fn probe_interval_ms(client: &ClientState) -> Option<i64> {
    let timeout = client.activity.original_timeout_ms?.min(client.timeout_ms);
    Some((i64::from(timeout) / PROBES_PER_TIMEOUT).max(MIN_INTERVAL_MS))
}

fn lease_of(client: &ClientState) -> SessionLease {
    SessionLease {
        confirmed_ms: client.activity.confirmed,
        timeout_ms: client.timeout_ms,
    }
}

impl EventContext<'_> {
    /// Starts the lease of a connection whose connect request is about to reach the leader. The
    /// handshake completes only if the leader accepts that request, which renews the session.
    pub(crate) fn start_lease(&mut self, client: ClientId, original_timeout_ms: Option<i32>) {
        let (now, state) = (self.now.monotonic_ms, self.clients.get(client));
        state.activity = SessionActivity {
            latest: now,
            confirmed: now,
            is_listed: false,
            original_timeout_ms: original_timeout_ms.or(Some(state.timeout_ms)),
        };
        if let Some(interval) = probe_interval_ms(state) {
            self.lease.probe_by(now + interval);
        }
    }

    /// Records activity of a session, for the next probe to confirm.
    pub(crate) fn record_activity(&mut self, session: SessionId, at_ms: i64) {
        let Some(client) = self.clients.connection_of(session) else {
            return;
        };
        let is_local = self.is_local_session(session);
        let state = self.clients.get(client);
        if state.activity.original_timeout_ms.is_none() {
            return;
        }
        state.activity.latest = state.activity.latest.max(at_ms);
        if !std::mem::replace(&mut state.activity.is_listed, true) {
            self.lease.unprobed.push(client);
        }
        self.lease.is_urgent |= !is_local && lease_of(state).is_urgent(at_ms);
    }

    /// Tells the driver what has been confirmed for a connection with a global session.
    pub(crate) fn publish_lease(&mut self, client: ClientId) {
        let state = self.clients.get(client);
        let (lease, has_lease) = (
            lease_of(state),
            state.activity.original_timeout_ms.is_some(),
        );
        if let Some(session) = state.active_session()
            && has_lease
            && !self.is_local_session(session)
        {
            self.effects.push_confirmation(client, lease.confirmed_ms);
        }
    }

    /// Returns whether a probe must be sent now.
    pub(crate) fn is_probe_due(&self) -> bool {
        self.lease.probe_due_at() <= self.now.monotonic_ms
    }

    /// Probes the leader, which must have been sent all session activity so far.
    pub(crate) fn send_probe(&mut self) {
        let now = self.now.monotonic_ms;
        self.lease.is_urgent = false;
        // An urgent probe visits only the active connections, because it can follow every ping.
        if self.lease.next_probe <= now {
            let leased = self.clients.iter_mut().map(|(_, client)| &*client);
            let leased = leased.filter(|it| it.connecting || it.active_session().is_some());
            let interval = leased.filter_map(probe_interval_ms).min();
            let Some(interval) = interval else {
                self.lease.next_probe = i64::MAX;
                return self.lease.unprobed.clear();
            };
            (self.lease.next_probe, self.lease.interval_ms) = (now + interval, interval);
        }
        let activity = self.lease.unprobed.drain(..).filter_map(|client| {
            let activity = &mut self.clients.find_client(client)?.activity;
            activity.is_listed = false;
            Some((client, activity.latest))
        });
        let activity = activity.collect();
        self.lease.probes.push_back(Probe {
            sent_at: now,
            activity,
        });
        self.peer.send_probe(now);
    }

    /// Extends the leases, because the leader has answered the oldest probe.
    pub(crate) fn on_probe_answered(&mut self) {
        let Some(probe) = self.lease.probes.pop_front() else {
            return;
        };
        self.lease.contact_at = probe.sent_at;
        for (client, at_ms) in probe.activity {
            if let Some(ClientState { activity, .. }) = self.clients.find_client(client) {
                // A connection that has reused the ID started with a later time.
                activity.confirmed = activity.confirmed.max(at_ms);
                self.publish_lease(client);
            }
        }
    }

    /// Closes the connections whose sessions could soon expire without this member's knowledge.
    pub(crate) fn close_overdue_connections(&mut self) {
        let now = self.now.monotonic_ms;
        if now < self.lease.next_check {
            return;
        }
        self.lease.next_check = i64::MAX;
        let mut overdue = Vec::new();
        for (id, client) in self.clients.iter_mut() {
            let Some(session) = client.active_session() else {
                continue;
            };
            if now < self.lease.deadline(client) {
                self.lease.watch(client);
            } else if self.local.as_ref().is_some_and(|it| it.contains(session)) {
                // Only this server can expire a local session, but it may be upgraded at any time.
                self.lease.next_check = now;
            } else {
                overdue.push(id);
            }
        }
        self.lease.next_check = self.lease.next_check.max(now + MIN_INTERVAL_MS);
        if !overdue.is_empty() {
            tracing::warn!(
                connections = overdue.len(),
                "closing client connections because a quorum has not confirmed their sessions in time"
            );
        }
        for client in overdue {
            self.abort_connection(client, CloseReason::NoQuorum);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_waits_only_for_unconfirmed_activity_after_a_third_of_the_timeout() {
        let lease = SessionLease {
            confirmed_ms: 1000,
            timeout_ms: 6000,
        };
        assert!(!lease.withholds_output(1001, || 2999));
        assert!(lease.withholds_output(1001, || 3000));
        // A silent client still gets its watch events.
        assert!(!lease.withholds_output(1000, || 5000));
        let unlimited = SessionLease {
            confirmed_ms: SessionLease::UNLIMITED,
            ..lease
        };
        assert!(!unlimited.withholds_output(9000, || 9000) && !unlimited.is_urgent(9000));
    }
}
