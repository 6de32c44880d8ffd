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

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ox_proto::time::{MonotonicMs, earlier};
use ox_session::ClientId;

mod relay;

/// The number of periodic probes per timeout of the shortest session.
const PROBES_PER_TIMEOUT: i64 = 8;

/// The minimum interval between probes, and between scans for overdue connections.
pub(crate) const MIN_INTERVAL_MS: i64 = 20;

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

/// An action that [`QuorumLease`] requests.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LeaseOutput {
    /// Probe the leader. Probes must be answered in order.
    SendProbe,
    /// Ask the followers to relay these pairs of session ID and timeout.
    Relay { sequence: u64, report: Vec<u8> },
    /// A leader has received the connection's activity up to this time.
    Confirmed(ClientId, MonotonicMs),
    /// Close these connections, because their sessions could soon expire elsewhere.
    Close(Vec<ClientId>),
}

/// Which server can expire a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionScope {
    /// Only this server, so the session needs no confirmation until it is upgraded.
    Local,
    /// The leader.
    Global,
}

/// This member's proof of contact with a quorum, and the leases of its connections.
///
/// The `on_*` methods are the inputs, and [`Self::poll_output`] returns the outputs. Inputs for a
/// connection without a lease are ignored.
#[derive(Debug)]
pub(crate) struct QuorumLease {
    /// When the last answered probe was sent.
    contact_at: Option<MonotonicMs>,
    /// The unanswered probes, oldest first. With only one, a slow link would double the time until
    /// new activity is confirmed.
    probes: VecDeque<Probe>,
    relay: relay::RelayedActivity,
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
    connections: HashMap<ClientId, ConnectionLease, FixedState>,
    outputs: VecDeque<LeaseOutput>,
}

#[derive(Debug)]
struct ConnectionLease {
    session: SessionLease,
    /// The timeout with which the session was created, which a new leader uses.
    original_timeout_ms: i32,
    /// The latest activity.
    active_at: MonotonicMs,
    /// Whether the connection is listed in [`QuorumLease::unprobed`].
    is_listed: bool,
}

impl ConnectionLease {
    /// Returns when the connection must close unless a probe sent after `contact_at` is answered.
    fn deadline(&self, contact_at: Option<MonotonicMs>) -> MonotonicMs {
        let confirmed = self.session.confirmed_ms;
        let contact = contact_at.map_or(confirmed, |at| at.max(confirmed));
        let timeout = i64::from(self.session.timeout_ms);
        // While probes are answered, a silent client keeps its connection until its session expires.
        let under_this_leader = (confirmed + timeout * 2 / 3).max(contact + timeout / 3);
        under_this_leader.min(contact + i64::from(self.original_timeout_ms) * 2 / 3)
    }

    fn probe_interval_ms(&self) -> i64 {
        let timeout = self.original_timeout_ms.min(self.session.timeout_ms);
        (i64::from(timeout) / PROBES_PER_TIMEOUT).max(MIN_INTERVAL_MS)
    }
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
            relay: relay::RelayedActivity::default(),
            interval_ms: MIN_INTERVAL_MS,
            next_probe: None,
            is_urgent: false,
            next_check: None,
            unprobed: Vec::new(),
            connections: HashMap::default(),
            outputs: VecDeque::new(),
        }
    }
}

impl QuorumLease {
    pub(crate) fn poll_output(&mut self) -> Option<LeaseOutput> {
        self.outputs.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        earlier(self.next_check, self.probe_due_at())
    }

    /// Returns whether [`Self::on_probe_due`] must be called.
    pub(crate) fn is_probe_due(&self, now: MonotonicMs) -> bool {
        now.has_reached(self.probe_due_at())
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

    /// Returns when [`Self::on_check_due`] must be called.
    pub(crate) fn next_check(&self) -> Option<MonotonicMs> {
        self.next_check
    }

    /// Returns whether the leader may have missed a connection's activity, or `None` without a lease.
    pub(crate) fn has_unconfirmed_activity(&self, client: ClientId) -> Option<bool> {
        let lease = self.connections.get(&client)?;
        Some(lease.session.confirmed_ms < lease.active_at)
    }

    /// Forgets the unanswered probes, and sends none until the next role starts.
    pub(crate) fn on_role_ended(&mut self) {
        self.next_probe = None;
        self.probes.clear();
    }

    /// Makes a probe due at once, because a connection that was held without a leader has resumed.
    pub(crate) fn on_resumed(&mut self, now: MonotonicMs) {
        self.next_probe = earlier(self.next_probe, Some(now));
    }

    /// Starts the lease of a connection whose connect request is about to reach the leader. The
    /// handshake completes only if the leader accepts that request, which renews the session.
    /// `original_timeout_ms` is `None` for a new session.
    pub(crate) fn on_connecting(
        &mut self,
        now: MonotonicMs,
        client: ClientId,
        timeout_ms: i32,
        original_timeout_ms: Option<i32>,
    ) {
        let lease = ConnectionLease {
            session: SessionLease {
                confirmed_ms: now,
                timeout_ms,
            },
            original_timeout_ms: original_timeout_ms.unwrap_or(timeout_ms),
            active_at: now,
            is_listed: false,
        };
        self.next_probe = earlier(self.next_probe, Some(now + lease.probe_interval_ms()));
        self.connections.insert(client, lease);
    }

    /// Starts to enforce the lease of a connection whose handshake has completed.
    pub(crate) fn on_established(&mut self, client: ClientId, timeout_ms: i32) {
        if let Some(lease) = self.connections.get_mut(&client) {
            lease.session.timeout_ms = timeout_ms;
            self.next_check = earlier(self.next_check, Some(lease.deadline(self.contact_at)));
            self.outputs
                .push_back(LeaseOutput::Confirmed(client, lease.session.confirmed_ms));
        }
    }

    /// Handles the upgrade of a local session, whose activity was not urgent so far.
    pub(crate) fn on_upgraded(&mut self, now: MonotonicMs, client: ClientId) {
        self.on_activity(now, client, SessionScope::Global);
        if let Some(lease) = self.connections.get(&client) {
            self.outputs
                .push_back(LeaseOutput::Confirmed(client, lease.session.confirmed_ms));
        }
    }

    /// Forgets a connection that has closed or needs no lease.
    pub(crate) fn on_released(&mut self, client: ClientId) {
        self.connections.remove(&client);
    }

    /// Records activity for the next probe to confirm. This produces no output.
    pub(crate) fn on_activity(
        &mut self,
        at_ms: MonotonicMs,
        client: ClientId,
        scope: SessionScope,
    ) {
        let Some(lease) = self.connections.get_mut(&client) else {
            return;
        };
        lease.active_at = lease.active_at.max(at_ms);
        if !std::mem::replace(&mut lease.is_listed, true) {
            self.unprobed.push(client);
        }
        self.is_urgent |= scope == SessionScope::Global && lease.session.is_urgent(at_ms);
    }

    /// Probes the leader, which must have been sent all session activity so far. `clients` are the
    /// connections that have or await a session. Probing stops if none of them has a lease.
    pub(crate) fn on_probe_due(
        &mut self,
        now: MonotonicMs,
        clients: impl IntoIterator<Item = ClientId>,
    ) {
        self.is_urgent = false;
        // An urgent probe visits only the active connections, because it can follow every ping.
        if now.has_reached(self.next_probe) {
            let leases = clients
                .into_iter()
                .filter_map(|client| self.connections.get(&client));
            let Some(interval) = leases.map(ConnectionLease::probe_interval_ms).min() else {
                self.next_probe = None;
                self.unprobed.clear();
                return;
            };
            self.next_probe = Some(now + interval);
            self.interval_ms = interval;
        }
        let activity = self.unprobed.drain(..).filter_map(|client| {
            let lease = self.connections.get_mut(&client)?;
            lease.is_listed = false;
            Some((client, lease.active_at))
        });
        self.probes.push_back(Probe {
            sent_at: now,
            activity: activity.collect(),
        });
        self.outputs.push_back(LeaseOutput::SendProbe);
    }

    /// Renews the leases, because the leader has answered the oldest probe.
    pub(crate) fn on_probe_answered(&mut self) {
        let Some(probe) = self.probes.pop_front() else {
            return;
        };
        self.contact_at = Some(probe.sent_at);
        for (client, at_ms) in probe.activity {
            if let Some(ConnectionLease { session, .. }) = self.connections.get_mut(&client) {
                // A connection that has reused the ID started with a later time.
                session.confirmed_ms = session.confirmed_ms.max(at_ms);
                self.outputs
                    .push_back(LeaseOutput::Confirmed(client, session.confirmed_ms));
            }
        }
    }

    /// Closes the overdue connections among `clients`, which are those that have a session.
    pub(crate) fn on_check_due(
        &mut self,
        now: MonotonicMs,
        clients: impl IntoIterator<Item = (ClientId, SessionScope)>,
    ) {
        let (mut next_check, mut overdue) = (None, Vec::new());
        for (client, scope) in clients {
            let Some(lease) = self.connections.get(&client) else {
                continue;
            };
            let deadline = lease.deadline(self.contact_at);
            // An overdue local session is checked again, because it may be upgraded at any time.
            if now < deadline || scope == SessionScope::Local {
                next_check = earlier(next_check, Some(deadline));
            } else {
                overdue.push(client);
            }
        }
        self.next_check = next_check.map(|due| due.max(now + MIN_INTERVAL_MS));
        if !overdue.is_empty() {
            self.outputs.push_back(LeaseOutput::Close(overdue));
        }
    }
}

#[cfg(test)]
mod tests;
