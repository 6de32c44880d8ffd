//! Detects a frozen or powered-off leader before `syncLimit` expires, if
//! `leader.failureTimeoutMs` is set.
//!
//! A learner that misses several beacons suspects its leader and tells the other voters. It leaves
//! only when a quorum of voters has given up on that leader, so one bad link causes no election. Silence
//! is counted in timer expirations, not in elapsed time, so a learner that was itself starved of CPU
//! reads its socket before it suspects anyone.

use std::collections::BTreeMap;

use ox_proto::time::MonotonicMs;
use ox_proto::{Notification, PeerState, ServerId};

use crate::context::RoleContext;
use crate::disconnect_reason::DisconnectReason;

/// The minimum number of silent beacon intervals after which the leader is suspected.
const MIN_SILENT_INTERVALS: i64 = 2;

/// The number of beacon intervals for which another voter's suspicion counts.
const SUSPICION_INTERVALS: i64 = 3;

#[derive(Clone, Debug, Hash)]
pub(super) struct LeaderMonitor {
    leader: ServerId,
    /// The number of timer expirations since the last bytes from the leader.
    expirations: i64,
    /// The number of silent beacon intervals after which the leader is suspected.
    max_silent_intervals: i64,
    next_check: MonotonicMs,
    /// When each voter last reported that it suspects or has left the leader.
    suspecting: BTreeMap<ServerId, MonotonicMs>,
}

impl LeaderMonitor {
    pub(super) fn new(cx: &RoleContext<'_>, leader: ServerId, timeout_ms: i64) -> Self {
        let interval = cx.settings.beacon_interval_ms();
        Self {
            leader,
            expirations: 0,
            max_silent_intervals: ((timeout_ms + interval - 1) / interval)
                .max(MIN_SILENT_INTERVALS),
            next_check: cx.now.saturating_add(interval),
            suspecting: BTreeMap::new(),
        }
    }

    pub(super) fn poll_timeout(&self) -> MonotonicMs {
        self.next_check
    }

    pub(super) fn on_bytes(&mut self) {
        self.expirations = 0;
    }

    pub(super) fn on_timeout(&mut self, cx: &mut RoleContext<'_>) -> Result<(), DisconnectReason> {
        if cx.now < self.next_check {
            return Ok(());
        }
        self.next_check = cx.now.saturating_add(cx.settings.beacon_interval_ms());
        self.expirations = self.expirations.saturating_add(1);
        if self.is_suspected() {
            cx.election.report_silent_leader();
        }
        self.check_quorum(cx)
    }

    pub(super) fn on_notification(
        &mut self,
        cx: &RoleContext<'_>,
        from: ServerId,
        vote: &Notification,
    ) -> Result<(), DisconnectReason> {
        let config = cx.configs.committed();
        let has_left = match vote.state {
            // Voters name their previous leader to a non-voter until they have elected another.
            Some(PeerState::Looking) => config.is_voter(cx.settings.own),
            _ => vote.leader != self.leader,
        };
        if has_left && config.is_voter(from) {
            self.suspecting.insert(from, cx.now);
        }
        self.check_quorum(cx)
    }

    fn is_suspected(&self) -> bool {
        // The first expiration follows the last packet by less than an interval.
        self.max_silent_intervals < self.expirations
    }

    fn check_quorum(&self, cx: &RoleContext<'_>) -> Result<(), DisconnectReason> {
        if !self.is_suspected() {
            return Ok(());
        }
        let since = cx.now - SUSPICION_INTERVALS * cx.settings.beacon_interval_ms();
        let mut voters = cx.configs.required_quorums().new_ack_tracker();
        voters.add(cx.settings.own);
        for (&voter, _) in self.suspecting.iter().filter(|(_, at)| since <= **at) {
            voters.add(voter);
        }
        if voters.has_all_quorums() {
            Err(DisconnectReason::Unresponsive)
        } else {
            Ok(())
        }
    }
}
