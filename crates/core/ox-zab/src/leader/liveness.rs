//! Checks that a leader has a quorum of followers, or can still get one, and sends its heartbeats.
//!
//! Source: `Leader.java` (`lead`, `LearnerHandler.synced`); quorum.md 6.

use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, Notification, PacketType, PeerState, ServerId};

use super::{BeaconSchedule, Leader, LeaderStage, StepDownReason};
use crate::context::RoleContext;
use crate::election::Vote;
use crate::event::LinkId;
use crate::learner_handler::HandlerState;
use crate::quorum::AckTracker;
use crate::recovery::VoterWait;
use crate::report::ReportKind;
use crate::settings::ZabSettings;
use crate::signal::Signal;

/// How long a leader keeps leading while its disk makes no progress, unless `syncLimit` is longer.
/// This outlasts a typical storage path failover.
const MAX_DISK_STALL_MS: i64 = 60_000;

impl Leader {
    /// Handles an election notification, which may show that a voter will not follow this leader.
    pub(super) fn on_notification(
        &mut self,
        cx: &RoleContext<'_>,
        from: ServerId,
        notification: &Notification,
    ) -> Result<(), StepDownReason> {
        let vote = Vote::from_notification(notification);
        let is_voter = cx.configs.required_quorums().is_voter(from);
        match notification.state {
            Some(PeerState::Looking) => {
                if is_voter {
                    self.on_voter_looking(cx, from, &vote)?;
                }
            }
            Some(PeerState::Following | PeerState::Leading) => {
                if vote.leader == self.own || !is_voter {
                    return Ok(());
                }
                self.absent.on_voter_left(from);
            }
            Some(PeerState::Observing) | None => return Ok(()),
        }
        self.check_quorum_possible(cx)
    }

    fn on_voter_looking(
        &mut self,
        cx: &RoleContext<'_>,
        voter: ServerId,
        vote: &Vote,
    ) -> Result<(), StepDownReason> {
        // The voter is in a later round than the one that elected us, or has a better vote in that
        // round.
        if cx
            .election
            .current_vote()
            .is_some_and(|own| vote.supersedes(&own))
        {
            self.absent.on_voter_left(voter);
        }
        let limit = cx.settings.leader.max_wait_for_epoch_ms;
        if self.stage == LeaderStage::Epochs
            && limit.is_some_and(|limit| limit <= cx.now - self.elected_at)
        {
            return Err(StepDownReason::EpochWaitExceeded);
        }
        Ok(())
    }

    /// Asks the voters that have not connected to this leader for their current votes, if the next
    /// query is due.
    pub(super) fn query_absent_voters(&mut self, cx: &mut RoleContext<'_>) {
        if !self.absent.poll_query_timer(cx.now) {
            return;
        }
        for &voter in self.quorums.voters() {
            let is_here = |voter| self.handlers.values().any(|it| it.server == voter);
            if voter != self.own && !is_here(voter) {
                cx.election.query_vote(voter);
            }
        }
    }

    /// Returns an error if too few voters have connected, or can still connect, to form a quorum.
    pub(super) fn check_quorum_possible(&self, cx: &RoleContext<'_>) -> Result<(), StepDownReason> {
        if self.is_serving() {
            return self.check_handover();
        }
        if self.absent.has_no_departed_voters() {
            return Ok(());
        }
        let mut potential_followers = self.quorums.new_ack_tracker();
        potential_followers.add(self.own);
        for &voter in self.quorums.voters() {
            if cx.election.is_connected(voter) && self.absent.may_connect(voter) {
                potential_followers.add(voter);
            }
        }
        for handler in self.handlers.values() {
            if handler.votes {
                potential_followers.add(handler.server);
            }
        }
        let may_follow = |voter| potential_followers.contains(voter);
        let wait = VoterWait::find(&self.quorums, &self.emptied, may_follow);
        if potential_followers.has_all_quorums() && wait.is_none() {
            Ok(())
        } else {
            Err(StepDownReason::QuorumImpossible)
        }
    }

    /// Returns an error once the followers have disconnected to follow the new leader that a
    /// reconfiguration designated. The error makes this leader step down.
    fn check_handover(&self) -> Result<(), StepDownReason> {
        if self.successor.is_none() || self.has_live_quorum(MonotonicMs::START) {
            Ok(())
        } else {
            Err(StepDownReason::HandedOver)
        }
    }

    /// Returns whether a quorum of `config` is following and has responded within `syncLimit`.
    ///
    /// Followers that are observers in `active_config` do not count. They are about to reconnect as
    /// observers and would never acknowledge the reconfiguration.
    pub(crate) fn is_followed_by_quorum_of(
        &self,
        settings: &ZabSettings,
        now: MonotonicMs,
        active_config: &EnsembleConfig,
        config: Arc<EnsembleConfig>,
    ) -> bool {
        let since = now.saturating_sub(settings.sync_timeout_ms());
        let mut held = AckTracker::new([config]);
        held.add(self.own);
        for handler in self.handlers.values() {
            let is_here = handler.state == HandlerState::Serving && since <= handler.last_packet_at;
            let is_demoted = active_config.members.contains_key(&handler.server)
                && !active_config.is_voter(handler.server);
            if handler.votes && is_here && !is_demoted {
                held.add(handler.server);
            }
        }
        held.has_all_quorums()
    }

    /// Checks that the leader still has a quorum, disconnects lagging learners and pings the
    /// others. Runs twice per tick. `silence_ms` is the time since the previous run.
    pub(super) fn run_heartbeat(
        &mut self,
        cx: &mut RoleContext<'_>,
        silence_ms: i64,
    ) -> Result<(), StepDownReason> {
        let timeout = cx.settings.sync_timeout_ms();
        if self
            .successor
            .is_some_and(|(_, since)| cx.now - since > timeout)
        {
            return Err(StepDownReason::HandedOver);
        }
        // The responses that arrived meanwhile are read before the next heartbeat.
        if std::mem::take(&mut self.was_busy) {
            self.ping_learners(cx);
            self.transfer_before_rollover(cx);
            return Ok(());
        }
        self.record_stall(cx, silence_ms);
        if let Err(reason) = self.check_disk_and_quorum(cx.now, cx.now - timeout) {
            return Err(self.stall_or(reason));
        }
        for link in self.handlers.links_matching(|_| true) {
            if self.handler_mut(link).is_lagging(cx.now - timeout) {
                self.drop_link(cx, link, "proposals were not acknowledged within syncLimit");
            } else {
                self.ping_learner(cx, link);
            }
        }
        self.transfer_before_rollover(cx);
        Ok(())
    }

    /// Steps down at once if the follower that has timed out was needed for the quorum. Until the next
    /// tick, this server would only keep its clients waiting.
    pub(super) fn on_read_timeout(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
    ) -> Result<(), StepDownReason> {
        let had_quorum = self.is_serving() && self.has_live_quorum(MonotonicMs::START);
        self.handlers.on_closed(link);
        if !had_quorum || self.has_live_quorum(MonotonicMs::START) {
            return Ok(());
        }
        self.check_handover()?;
        let half_tick = cx.settings.tick_ms / 2;
        self.record_stall(cx, (cx.now - self.next_heartbeat).saturating_add(half_tick));
        let next_tick = if self.heartbeats.is_multiple_of(2) {
            self.next_heartbeat.saturating_add(half_tick)
        } else {
            self.next_heartbeat
        };
        Err(self.stall_or(StepDownReason::QuorumTimedOut { next_tick }))
    }

    /// Returns this server's own recent stall as the reason to step down, or else `reason`.
    fn stall_or(&self, reason: StepDownReason) -> StepDownReason {
        self.stall
            .map_or(reason, |(ms, _)| StepDownReason::Stalled(ms))
    }

    /// Reports a gap between heartbeats that can make the followers leave. It is remembered, because the
    /// quorum is checked only once per tick, and their disconnections may not have been read yet.
    fn record_stall(&mut self, cx: &mut RoleContext<'_>, silence_ms: i64) {
        self.stall.take_if(|(_, until)| *until < cx.now);
        let tick_ms = cx.settings.tick_ms;
        if cx.settings.sync_timeout_ms() / 2 + tick_ms / 2 < silence_ms {
            self.stall = Some((silence_ms, cx.now.saturating_add(2 * tick_ms)));
            let message = StepDownReason::Stalled(silence_ms).to_string();
            tracing::warn!("{message}");
            cx.report(ReportKind::Stalled(silence_ms), message);
        }
    }

    /// Returns an error if no quorum has responded since `since_ms`, or if the log has been stalled
    /// since then and another leader is needed.
    fn check_disk_and_quorum(
        &self,
        now: MonotonicMs,
        since_ms: MonotonicMs,
    ) -> Result<(), StepDownReason> {
        // Stepping down disconnects this server's clients, because it cannot rejoin without its disk.
        if let Some(stalled_at) = self.broadcast.unflushed_since()
            && stalled_at < since_ms
            && (self.broadcast.awaits_only_local_flush() || MAX_DISK_STALL_MS < now - stalled_at)
        {
            return Err(StepDownReason::SlowDisk);
        }
        let is_tick = self.heartbeats.is_multiple_of(2);
        if is_tick && !self.has_live_quorum(since_ms) {
            return Err(StepDownReason::QuorumLost);
        }
        Ok(())
    }

    /// Pings the learners while this server works without reading its inputs. After a heartbeat
    /// interval of that, their responses may be overdue through no fault of theirs.
    pub(crate) fn on_busy(&mut self, cx: &mut RoleContext<'_>, since_ms: MonotonicMs) {
        if self.is_serving() {
            self.was_busy |= cx.settings.tick_ms / 2 <= cx.now - since_ms;
            self.ping_learners(cx);
        }
    }

    fn ping_learners(&mut self, cx: &mut RoleContext<'_>) {
        for link in self.handlers.links_matching(|_| true) {
            self.ping_learner(cx, link);
        }
    }

    fn ping_learner(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        if self.handler_mut(link).has_queued_new_leader() {
            let zxid = self.broadcast.last_proposed();
            cx.send_without_data(link, PacketType::Ping, zxid);
        }
    }

    /// Returns whether this leader announces that it tracks session moves and sends frequent
    /// heartbeats.
    pub(crate) fn sends_beacons(&self) -> bool {
        self.beacons != BeaconSchedule::Off
    }

    /// Tells the learners to expect no further beacons.
    pub(crate) fn stop_beacons(&mut self, cx: &mut RoleContext<'_>) {
        if self.sends_beacons() {
            self.beacons = BeaconSchedule::Off;
            self.broadcast_beacon(cx);
        }
    }

    pub(super) fn send_beacons_if_due(&mut self, cx: &mut RoleContext<'_>) {
        if !cx.now.has_reached(self.beacons.due_at()) {
            return;
        }
        let interval = cx.settings.beacon_interval_ms();
        if cx.settings.tick_ms / 2 <= interval {
            self.beacons = BeaconSchedule::CoveredByPings;
        } else {
            self.beacons = BeaconSchedule::At(cx.now.saturating_add(interval));
            self.broadcast_beacon(cx);
        }
    }

    fn broadcast_beacon(&mut self, cx: &mut RoleContext<'_>) {
        for link in self.handlers.links_matching(|_| true) {
            self.send_beacon(cx, link);
        }
    }

    pub(super) fn send_beacon(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let is_enabled = self.sends_beacons();
        self.send_signal(cx, link, Signal::Beacon { is_enabled }.to_packet());
    }

    pub(crate) fn has_live_quorum(&self, since_ms: MonotonicMs) -> bool {
        let mut heard = self.quorums.new_ack_tracker();
        heard.add(self.own);
        for handler in self.handlers.values() {
            if handler.is_synchronized() && since_ms <= handler.last_packet_at {
                heard.add(handler.server);
            }
        }
        heard.has_all_quorums()
    }
}
