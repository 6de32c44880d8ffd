//! Renews leases through a quorum of followers while a probe is overdue (decision 0033).
//!
//! Invariant: a relayed report renews only a session that cannot have expired yet. The leader may
//! have logged any other session's expiry without this member's knowledge.

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_session::ClientId;

use super::{LeaseOutput, MIN_INTERVAL_MS, QuorumLease};

/// The maximum number of sessions in one report, which must fit an election message.
const MAX_RELAYED_SESSIONS: usize = 32_768;

/// The latest report that the followers were asked to relay.
#[derive(Debug, Default)]
pub(super) struct RelayedActivity {
    sequence: u64,
    sent_at: Option<MonotonicMs>,
    activity: Vec<(ClientId, MonotonicMs)>,
}

impl QuorumLease {
    /// Returns when [`Self::on_relay_due`] must be called.
    pub(crate) fn relay_due_at(&self) -> Option<MonotonicMs> {
        let probed_at = self.probes.front()?.sent_at;
        let last = self.relay.sent_at.map_or(probed_at, |at| at.max(probed_at));
        Some(last + (self.interval_ms / 2).max(MIN_INTERVAL_MS))
    }

    /// Reports the unconfirmed activity of `clients`, which are those that have a global session.
    /// The leader must have been sent all session activity so far.
    pub(crate) fn on_relay_due(
        &mut self,
        now: MonotonicMs,
        clients: impl IntoIterator<Item = (ClientId, SessionId)>,
    ) {
        let mut unconfirmed: Vec<_> = (clients.into_iter())
            .filter_map(|(client, session)| Some((client, session, self.connections.get(&client)?)))
            .filter(|(_, _, lease)| lease.session.confirmed_ms < lease.active_at)
            // If the report is lost, the leader waits only for the timeout that it knows.
            .filter(|(_, _, lease)| lease.session.timeout_ms <= lease.original_timeout_ms)
            .collect();
        unconfirmed.sort_by_key(|(_, _, lease)| lease.deadline(None));
        unconfirmed.truncate(MAX_RELAYED_SESSIONS);
        self.relay.sequence += 1;
        self.relay.sent_at = Some(now);
        self.relay.activity.clear();
        let mut report = Vec::new();
        for (client, session, lease) in unconfirmed {
            self.relay.activity.push((client, lease.active_at));
            report.extend(session.0.to_be_bytes());
            report.extend(lease.session.timeout_ms.to_be_bytes());
        }
        if !report.is_empty() {
            let sequence = self.relay.sequence;
            self.outputs
                .push_back(LeaseOutput::Relay { sequence, report });
        }
    }

    /// Renews the leases, because a quorum of followers has relayed a report.
    pub(crate) fn on_relayed(&mut self, now: MonotonicMs, sequence: u64) {
        if sequence != self.relay.sequence {
            return;
        }
        for (client, at_ms) in std::mem::take(&mut self.relay.activity) {
            if let Some(lease) = self.connections.get_mut(&client)
                && now < lease.deadline(None)
                && lease.session.confirmed_ms < at_ms
            {
                lease.session.confirmed_ms = at_ms;
                self.outputs
                    .push_back(LeaseOutput::Confirmed(client, at_ms));
            }
        }
    }
}
