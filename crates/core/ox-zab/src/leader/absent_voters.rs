//! Tracks the voters that have not connected to a newly elected leader.
//!
//! A server that is elected but not followed would wait `initLimit` at each barrier. Meanwhile the
//! others elect without it, or cannot elect at all if they need its vote. A leader that is not yet
//! established therefore steps down as soon as it knows that it cannot get a quorum. Its potential
//! followers are itself, the connected voters, and the reachable voters that have not defected. A
//! voter has defected if it is LOOKING in a later round than the one that elected this leader, has
//! a better vote in that round (votes only increase), or follows or leads in another quorum.
//!
//! A settled server reports its state only when queried, so absent voters are queried after a grace
//! period. Otherwise an Apache ZooKeeper server could vote for us, learn during its finalize wait
//! that it already has followers, and start leading while we wait for it.
//!
//! This does not make leaders step down repeatedly. A voter starts a later round only after it has
//! left its leader or failed to reach it. It returns to this leader's round only if a quorum of
//! settled servers reports this server as leader (quorum.md 3.5). Those servers are potential
//! followers, and they do not form a quorum. The abandoned leadership was therefore already lost,
//! and this server joins the later round, which the others finish before they start another. A
//! single voter that cannot reach the leader and keeps starting elections has no effect while the
//! others are connected. Neither has a voter that starts late, in any round, nor a delayed
//! notification from a voter that has since connected. Mistaking a live server for an unreachable
//! one costs one election.
//!
//! Apache ZooKeeper waits unless `leader.maxTimeToWaitForEpoch` is set, which applies only to the
//! first barrier. That setting is supported too.

use std::collections::BTreeSet;

use ox_proto::ServerId;
use ox_proto::time::MonotonicMs;

/// The initial delay before the leader queries voters that have not connected. The delay doubles
/// after each query, and starts at twice Apache ZooKeeper's `finalizeWait`.
const INITIAL_QUERY_DELAY_MS: i64 = 400;

#[derive(Clone, Debug, Hash)]
pub(super) struct AbsentVoters {
    /// Voters that have started another election or follow another leader.
    defected: BTreeSet<ServerId>,
    /// The time of the next vote query to the voters that have not connected to this leader.
    query_at: MonotonicMs,
    interval: i64,
}

impl AbsentVoters {
    pub(super) fn new(now: MonotonicMs) -> Self {
        Self {
            defected: BTreeSet::new(),
            query_at: now.saturating_add(INITIAL_QUERY_DELAY_MS),
            interval: INITIAL_QUERY_DELAY_MS,
        }
    }

    /// Records that a voter has started another election or follows another leader.
    pub(super) fn on_voter_left(&mut self, voter: ServerId) {
        self.defected.insert(voter);
    }

    /// Records that a server has connected.
    pub(super) fn on_connected(&mut self, server: ServerId) {
        self.defected.remove(&server);
    }

    /// Returns `true` unless some voter is known to have started another election or to follow
    /// another leader.
    pub(super) fn has_no_departed_voters(&self) -> bool {
        self.defected.is_empty()
    }

    pub(super) fn may_connect(&self, voter: ServerId) -> bool {
        !self.defected.contains(&voter)
    }

    pub(super) fn poll_timeout(&self) -> MonotonicMs {
        self.query_at
    }

    /// Returns whether it is time to ask the unconnected voters for their votes. If so, schedules
    /// the next query.
    pub(super) fn poll_query_timer(&mut self, now: MonotonicMs) -> bool {
        if now < self.query_at {
            return false;
        }
        self.interval = self.interval.saturating_mul(2);
        self.query_at = now.saturating_add(self.interval);
        true
    }
}
