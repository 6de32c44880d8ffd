//! Connects [`QuorumLease`](crate::sessions::lease::QuorumLease) to the client table and the peer.

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;

use crate::event_context::EventContext;
use crate::input::CloseReason;
use crate::sessions::lease::{LeaseOutput, SessionScope};
use crate::sessions::local::LocalSessionTracker;

impl EventContext<'_> {
    /// Records activity of a session, for the next probe to confirm.
    pub(crate) fn record_activity(&mut self, session: SessionId, at_ms: MonotonicMs) {
        if let Some(client) = self.clients.connection_of(session) {
            let scope = scope_of(session, self.local.as_ref());
            self.lease.on_activity(at_ms, client, scope);
        }
    }

    /// Probes the leader, which must have been sent all session activity so far.
    pub(crate) fn send_probe(&mut self) {
        let clients = self.clients.iter_mut().filter_map(|(client, state)| {
            (state.connecting || state.active_session().is_some()).then_some(client)
        });
        self.lease.on_probe_due(self.now.monotonic_ms, clients);
        self.perform_lease_outputs();
    }

    /// Asks the followers to relay the unconfirmed activity, which the leader must have been sent.
    pub(crate) fn relay_activity(&mut self) {
        let clients = self.clients.iter_mut().filter_map(|(client, state)| {
            let session = state.active_session()?;
            let scope = scope_of(session, self.local.as_ref());
            (scope == SessionScope::Global).then_some((client, session))
        });
        self.lease.on_relay_due(self.now.monotonic_ms, clients);
        self.perform_lease_outputs();
    }

    /// Closes the connections whose sessions could soon expire without this member's knowledge.
    pub(crate) fn close_overdue_connections(&mut self) {
        let now = self.now.monotonic_ms;
        if !now.has_reached(self.lease.next_check()) {
            return;
        }
        let clients = self.clients.iter_mut().filter_map(|(client, state)| {
            let session = state.active_session()?;
            Some((client, scope_of(session, self.local.as_ref())))
        });
        self.lease.on_check_due(now, clients);
        self.perform_lease_outputs();
    }

    pub(crate) fn perform_lease_outputs(&mut self) {
        while let Some(output) = self.lease.poll_output() {
            match output {
                LeaseOutput::SendProbe => self.peer.send_probe(self.now.monotonic_ms),
                LeaseOutput::Relay { sequence, report } => {
                    self.peer
                        .relay_report(self.now.monotonic_ms, sequence, report.into());
                }
                LeaseOutput::Confirmed(client, at_ms) => {
                    if let Some(session) = self.clients.get(client).active_session()
                        && !self.is_local_session(session)
                    {
                        self.effects.push_confirmation(client, at_ms);
                    }
                }
                LeaseOutput::Close(overdue) => {
                    tracing::warn!(
                        connections = overdue.len(),
                        "closing client connections because a quorum has not confirmed their \
                         sessions in time"
                    );
                    for client in overdue {
                        self.abort_connection(client, CloseReason::NoQuorum);
                    }
                }
            }
        }
    }
}

fn scope_of(session: SessionId, local: Option<&LocalSessionTracker>) -> SessionScope {
    if local.is_some_and(|local| local.contains(session)) {
        SessionScope::Local
    } else {
        SessionScope::Global
    }
}
