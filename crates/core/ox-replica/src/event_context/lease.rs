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
use ox_proto::time::{MonotonicMs, earlier};
use ox_session::ClientId;

use crate::event_context::EventContext;
use crate::input::CloseReason;
use crate::sessions::clients::{ClientState, SessionActivity};

/// The number of periodic probes per timeout of the shortest session.
const PROBES_PER_TIMEOUT: i64 = 8;

/// The minimum interval between probes, and between scans for overdue connections.
const MIN_INTERVAL_MS: i64 = 20;

/// The maximum number of unanswered probes. They span a quarter of the shortest session's timeout.
const MAX_PENDING_PROBES: usize = 8;

/// What a quorum has confirmed about one connection's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLease {
    /// The latest activity that a leader is known to have received.
    pub confirmed_ms: MonotonicMs,
    /// The negotiated session timeout.
    pub timeout_ms: i32,
}

impl SessionLease {
    /// Returns whether activity at `at_ms` must reach the core without delay, because
    /// the next periodic probe would confirm it too late.
    pub fn is_urgent(self, at_ms: MonotonicMs) -> bool {
        i64::from(self.timeout_ms) / 6 <= at_ms - self.confirmed_ms
    }

    /// Returns whether output must wait for a confirmation of the client's activity at `active_ms`.
    /// Output restarts the client's timer of two thirds of the timeout, which must run out before the
    /// session can expire even if this server freezes.
    pub fn withholds_output(
        self,
        active_ms: MonotonicMs,
        now_ms: impl FnOnce() -> MonotonicMs,
    ) -> bool {
        self.confirmed_ms < active_ms
            && self.confirmed_ms + i64::from(self.timeout_ms) / 3 <= now_ms()
    }
}

/// This member's proof of contact with a quorum.
#[derive(Debug)]
pub(crate) struct QuorumLease {
    /// When the last answered probe was sent.
    contact_at: Option<MonotonicMs>,
    /// The unanswered probes, oldest first. With only one, a slow link would double the time until
    /// new activity is confirmed.
    probes: VecDeque<Probe>,
    /// The interval between periodic probes.
    interval_ms: i64,
    /// When the next periodic probe is due.
    next_probe: Option<MonotonicMs>,
    /// Whether some activity cannot wait for that.
    is_urgent: bool,
    /// No connection is overdue before this time.
    next_check: Option<MonotonicMs>,
    /// The connections with activity that no probe covers yet. Entries may be stale.
    unprobed: Vec<ClientId>,
}

#[derive(Debug)]
struct Probe {
    sent_at: MonotonicMs,
    /// The connections that were active since the previous probe, and when. Entries may be stale.
    activity: Vec<(ClientId, MonotonicMs)>,
}

impl Default for QuorumLease {
    fn default() -> Self {
        Self {
            contact_at: None,
            probes: VecDeque::new(),
            interval_ms: MIN_INTERVAL_MS,
            next_probe: None,
            is_urgent: false,
            next_check: None,
            unprobed: Vec::new(),
        }
    }
}

impl QuorumLease {
    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        earlier(self.next_check, self.probe_due_at())
    }

    fn probe_due_at(&self) -> Option<MonotonicMs> {
        // No periodic probe is scheduled between two roles.
        let periodic = self.next_probe?;
        if MAX_PENDING_PROBES <= self.probes.len() {
            return None;
        }
        if !self.is_urgent {
            return Some(periodic);
        }
        let earliest = match (self.probes.back(), self.contact_at) {
            (Some(last), _) => last.sent_at + (self.interval_ms / 4).max(MIN_INTERVAL_MS),
            (None, Some(contact_at)) => contact_at + MIN_INTERVAL_MS,
            (None, None) => MonotonicMs::START,
        };
        Some(periodic.min(earliest))
    }

    pub(crate) fn next_check(&self) -> Option<MonotonicMs> {
        self.next_check
    }

    /// Forgets the unanswered probes, and sends none until the next role starts.
    pub(crate) fn on_role_ended(&mut self) {
        self.next_probe = None;
        self.probes.clear();
    }

    /// Makes a probe due at `time` at the latest.
    pub(crate) fn probe_by(&mut self, time: MonotonicMs) {
        self.next_probe = earlier(self.next_probe, Some(time));
    }

    /// Makes sure that a connection with a session is checked at its deadline.
    pub(crate) fn watch(&mut self, client: &ClientState) {
        self.next_check = earlier(self.next_check, self.deadline(client));
    }

    /// Returns when a connection must close unless another probe is answered.
    fn deadline(&self, client: &ClientState) -> Option<MonotonicMs> {
        let activity = &client.activity;
        let original = i64::from(activity.original_timeout_ms?);
        let contact = self
            .contact_at
            .map_or(activity.confirmed, |at| at.max(activity.confirmed));
        let timeout = i64::from(client.timeout_ms);
        // While probes are answered, a silent client keeps its connection until its session expires.
        let under_this_leader = (activity.confirmed + timeout * 2 / 3).max(contact + timeout / 3);
        Some(under_this_leader.min(contact + original * 2 / 3))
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
    pub(crate) fn record_activity(&mut self, session: SessionId, at_ms: MonotonicMs) {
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
        self.now.monotonic_ms.has_reached(self.lease.probe_due_at())
    }

    /// Probes the leader, which must have been sent all session activity so far.
    pub(crate) fn send_probe(&mut self) {
        let now = self.now.monotonic_ms;
        self.lease.is_urgent = false;
        // An urgent probe visits only the active connections, because it can follow every ping.
        if now.has_reached(self.lease.next_probe) {
            let leased = self.clients.iter_mut().map(|(_, client)| &*client);
            let leased = leased.filter(|it| it.connecting || it.active_session().is_some());
            let interval = leased.filter_map(probe_interval_ms).min();
            let Some(interval) = interval else {
                self.lease.next_probe = None;
                return self.lease.unprobed.clear();
            };
            self.lease.next_probe = Some(now + interval);
            self.lease.interval_ms = interval;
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
        self.lease.contact_at = Some(probe.sent_at);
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
        if !now.has_reached(self.lease.next_check) {
            return;
        }
        self.lease.next_check = None;
        let mut overdue = Vec::new();
        for (id, client) in self.clients.iter_mut() {
            let Some(session) = client.active_session() else {
                continue;
            };
            if !now.has_reached(self.lease.deadline(client)) {
                self.lease.watch(client);
            } else if self.local.as_ref().is_some_and(|it| it.contains(session)) {
                // Only this server can expire a local session, but it may be upgraded at any time.
                self.lease.next_check = Some(now);
            } else {
                overdue.push(id);
            }
        }
        self.lease.next_check = self
            .lease
            .next_check
            .map(|due| due.max(now + MIN_INTERVAL_MS));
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
            confirmed_ms: MonotonicMs(1000),
            timeout_ms: 6000,
        };
        assert!(!lease.withholds_output(MonotonicMs(1001), || MonotonicMs(2999)));
        assert!(lease.withholds_output(MonotonicMs(1001), || MonotonicMs(3000)));
        // A silent client still gets its watch events.
        assert!(!lease.withholds_output(MonotonicMs(1000), || MonotonicMs(5000)));
    }
}
