//! Establishes an elected leader by passing three quorum barriers.
//!
//! Invariants: no learner is synchronized before the epoch is durable locally. LEADERINFO does not
//! wait for that, so the leader and its learners store the epoch concurrently. No request is proposed
//! and no UPTODATE is sent until a quorum has acknowledged NEWLEADER and the local current epoch is
//! durable. A server acknowledges each epoch only once, so if two leaders try the same epoch, at
//! most one passes the second barrier. Source: `Leader.java` (`getEpochToPropose`,
//! `waitForEpochAck`, `waitForNewLeaderAck`); quorum.md 6.
//!
//! Unlike in Apache ZooKeeper, the first two barriers also need a quorum of a pending configuration.
//! The previous leader could otherwise activate it and keep committing, while a learner of this
//! leader stores a higher current epoch and wins the next election without those transactions.
//! Both barriers also observe a [`VoterWait`], because the votes of the election can be stale.

use std::sync::Arc;

use ox_proto::{EnsembleConfig, PacketType, QuorumPacket, ServerId, Zxid};

use super::{BeaconSchedule, Leader, LeaderStage};
use crate::broadcast::BroadcastState;
use crate::context::RoleContext;
use crate::epochs::PersistedEpochs;
use crate::event::{DiskCompletion, DiskRequest, LinkId, LogSearchResult};
use crate::handshake::EpochAck;
use crate::learner_handler::{HandlerState, LearnerHandler, LearnerRegistration};
use crate::output::{CoreAction, NetworkAction, ServingRole};
use crate::quorum::{AckTracker, RequiredQuorums};
use crate::recovery::{VoterWait, min_recovery_epoch};
use crate::resumption::EpochSummary;
use crate::sync::SyncTarget;

/// The maximum amount by which a learner's accepted epoch may exceed the expected epoch. A larger
/// jump is rejected, because it implies an implausible number of failed elections and could exhaust
/// the epoch range.
///
/// The expected epoch is the higher of this server's accepted epoch and the time-based minimum
/// epoch that a restore would use.
const MAX_EPOCH_JUMP: u32 = 1 << 16;

impl Leader {
    /// Handles FOLLOWERINFO or OBSERVERINFO.
    pub(super) fn on_learner_info(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: &QuorumPacket,
    ) {
        let registration = match LearnerRegistration::from_packet(cx, packet) {
            Ok(registration) => registration,
            Err(reason) => return self.drop_link(cx, link, &reason),
        };
        let LearnerRegistration {
            server,
            votes,
            accepted,
            ..
        } = registration;
        self.handlers.on_registered(link, registration);
        self.update_uri_identities(cx);
        self.absent.on_connected(server);
        self.was_reached |= votes;
        // Non-members must not influence the new epoch, or they could exhaust the epoch space.
        let is_member = cx.configs.contains(server);
        let plausible = cx
            .epochs
            .accepted
            .max(min_recovery_epoch(cx.recovery.wall_time_at(cx.now)));
        let is_plausible = accepted <= plausible.saturating_add(MAX_EPOCH_JUMP);
        if self.stage != LeaderStage::Epochs {
            self.handlers.announce_epoch(cx, link, self.epoch);
            if self.is_serving() && self.epoch < accepted && is_member && is_plausible {
                let may_win = cx.history.last_zxid() != Zxid::ZERO
                    && cx.configs.required_quorums().is_voter(server);
                self.higher_epochs.on_connected(server, accepted, may_win);
            }
            return;
        }
        if is_member {
            if !is_plausible {
                return self.drop_link(
                    cx,
                    link,
                    "the learner's accepted epoch is implausibly high",
                );
            }
            self.highest_accepted = self.highest_accepted.max(accepted);
        }
        if votes {
            self.stage_acks.add(server);
        }
        self.add_pending_ack(server);
        self.choose_epoch(cx);
    }

    /// Chooses a new epoch once a quorum has reported its accepted epochs. The new epoch is higher
    /// than all reported ones. This is the first of three quorum waits before a new leader serves
    /// clients.
    pub(super) fn choose_epoch(&mut self, cx: &mut RoleContext<'_>) {
        if !self.has_epoch_quorums() {
            return;
        }
        let epoch = self.highest_accepted.saturating_add(1);
        if epoch > PersistedEpochs::MAX_EPOCH {
            tracing::error!(
                "cannot become leader: the epoch {:#x} cannot be incremented",
                self.highest_accepted
            );
            return;
        }
        assert!(cx.epochs.accepted < epoch, "an epoch is accepted only once");
        self.epoch = epoch;
        self.enter_epoch_stage(cx, LeaderStage::Accepting);
        cx.push_disk_request(DiskRequest::AcceptEpoch(epoch));
        let waits = |handler: &LearnerHandler| handler.state == HandlerState::AwaitingEpoch;
        for link in self.handlers.links_matching(waits) {
            self.handlers.announce_epoch(cx, link, epoch);
        }
    }

    fn enter_stage(&mut self, cx: &RoleContext<'_>, stage: LeaderStage) {
        self.stage = stage;
        self.stage_acks = self.quorums.new_ack_tracker();
        self.deadline = cx.now.saturating_add(cx.settings.init_timeout_ms());
    }

    /// Starts one of the first two barriers, and counts this server.
    pub(super) fn enter_epoch_stage(&mut self, cx: &RoleContext<'_>, stage: LeaderStage) {
        self.enter_stage(cx, stage);
        let tracker = |config| RequiredQuorums::new([Arc::clone(config)]).new_ack_tracker();
        let is_pending = cx.configs.has_pending_config();
        self.stage_acks = tracker(cx.configs.committed());
        self.pending_acks = is_pending.then(|| tracker(cx.configs.last_seen()));
        self.stage_acks.add(self.own);
        self.add_pending_ack(self.own);
    }

    /// Counts `server` for the pending configuration, in which an observer may be a voter.
    fn add_pending_ack(&mut self, server: ServerId) {
        if let Some(acks) = &mut self.pending_acks {
            acks.add(server);
        }
    }

    fn has_epoch_quorums(&self) -> bool {
        let pending = self.pending_acks.as_ref();
        let has_acked = |voter| {
            self.stage_acks.contains(voter) || pending.is_some_and(|acks| acks.contains(voter))
        };
        self.stage_acks.has_all_quorums()
            && pending.is_none_or(AckTracker::has_all_quorums)
            && VoterWait::find(&self.quorums, &self.emptied, has_acked).is_none()
    }

    /// Records whether the sender of `ack` has lost its data. If so, it receives a snapshot: after an
    /// interrupted DIFF, it would vote like a member that has never had the rest.
    fn check_for_lost_data(&mut self, cx: &RoleContext<'_>, server: ServerId, ack: &mut EpochAck) {
        if !ack.is_uninitialized {
            self.emptied.remove(&server);
        } else if cx.recovery.has_joined(cx.history, server) {
            self.emptied.insert(server);
            ack.wants_snapshot = true;
        }
    }

    pub(super) fn on_epoch_ack(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: &QuorumPacket,
    ) {
        let Some(mut ack @ EpochAck { current, last, .. }) = EpochAck::from_packet(packet) else {
            return self.drop_link(cx, link, "expected a valid ACKEPOCH");
        };
        self.handlers.drop_earlier_links(cx, link);
        self.handler_mut(link).truncation_limit = ack.truncation_limit;
        let (server, votes) = (self.handler_mut(link).server, self.handler_mut(link).votes);
        self.check_for_lost_data(cx, server, &mut ack);
        if self.is_finishing_transfer() {
            // The learner may have logged the transfer's last transaction. The local log lacks it,
            // so the learner would conclude that its data has diverged. The connection is closed
            // when this leader steps down.
            return tracing::info!(
                sid = self.handler_mut(link).server.0,
                "not synchronizing with learner: a leadership transfer is about to complete"
            );
        }
        if !matches!(self.stage, LeaderStage::Accepting | LeaderStage::EpochAcks) {
            return self.synchronize_learner(cx, link, ack.sync_from());
        }
        if !votes && self.pending_acks.is_some() && cx.configs.last_seen().is_voter(server) {
            // A promoted observer has acknowledged no proposal yet, so its history is irrelevant.
            self.add_pending_ack(server);
        } else if current != -1 {
            if (current, last) > self.summary {
                return self.drop_link(
                    cx,
                    link,
                    "the learner's last zxid or epoch is ahead of the leader's",
                );
            }
            if votes && last != Zxid(-1) {
                self.add_pending_ack(server);
                self.stage_acks.add(server);
            }
        }
        let last = ack.sync_from();
        self.handler_mut(link).state = HandlerState::AwaitingEpochQuorum { last };
        self.finish_election(cx);
    }

    /// Starts synchronizing the learners once a quorum has accepted the new epoch. No follower in
    /// that quorum may have a log that is ahead of this server's. This is the second of three
    /// quorum waits before a new leader serves clients.
    fn finish_election(&mut self, cx: &mut RoleContext<'_>) {
        if self.stage != LeaderStage::EpochAcks || !self.has_epoch_quorums() {
            return;
        }
        assert!(
            self.epoch <= cx.epochs.accepted,
            "the accepted epoch must be durable"
        );
        self.enter_stage(cx, LeaderStage::History);
        cx.push_disk_request(DiskRequest::StoreCurrentEpoch(self.epoch));
        let waits = |handler: &LearnerHandler| {
            matches!(handler.state, HandlerState::AwaitingEpochQuorum { .. })
        };
        for link in self.handlers.links_matching(waits) {
            if let HandlerState::AwaitingEpochQuorum { last } = self.handler_mut(link).state {
                self.synchronize_learner(cx, link, last);
            }
        }
    }

    /// Returns the state to which learners are synchronized.
    fn sync_target(&self, cx: &RoleContext<'_>) -> SyncTarget {
        let committed = cx.history.committed_zxid();
        SyncTarget {
            epoch: self.epoch,
            is_established: self.is_serving(),
            has_3_4_leader: false,
            last_processed: if self.is_serving() {
                committed.max(Zxid::new(self.epoch, 0))
            } else {
                committed
            },
        }
    }

    /// Sends a learner the transactions that follow its last zxid, `last_zxid`, and then sends
    /// NEWLEADER.
    fn synchronize_learner(&mut self, cx: &mut RoleContext<'_>, link: LinkId, last_zxid: Zxid) {
        let target = self.sync_target(cx);
        let position = self
            .handlers
            .synchronize_learner(cx, link, target, last_zxid);
        self.discard_acks(link, position);
    }

    /// Resumes a learner's synchronization with the result of a log search.
    pub(super) fn on_log_searched(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        search_result: LogSearchResult,
    ) {
        let target = self.sync_target(cx);
        let position = self
            .handlers
            .synchronize_from_disk(cx, link, target, search_result);
        self.discard_acks(link, position);
    }

    /// Discards a learner's ACKs for zxids after its synchronization point, because the learner may
    /// truncate those entries and will acknowledge them again.
    fn discard_acks(&mut self, link: LinkId, sync_zxid: Option<Zxid>) {
        if let (Some(handler), Some(sync_zxid)) = (self.handlers.get(link), sync_zxid) {
            self.broadcast.discard_acks(handler.server, sync_zxid);
        }
    }

    /// Renews the deadline of the last barrier, because a transfer to a voter has made progress. A new
    /// election would only start that transfer again.
    pub(super) fn on_sync_progress(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let is_awaited = self.handlers.get(link).is_some_and(|handler| {
            handler.state == HandlerState::AwaitingNewLeaderAck
                && self.quorums.is_voter(handler.server)
        });
        if self.stage != LeaderStage::History || !is_awaited {
            return;
        }
        let after_ms = cx.settings.init_timeout_ms();
        self.deadline = cx.now.saturating_add(after_ms);
        if cx.now < self.next_heartbeat {
            return;
        }
        // The learners that are ready would time out otherwise. They answer no ping before UPTODATE.
        self.next_heartbeat = cx.now.saturating_add(cx.settings.tick_ms / 2);
        let waits = |handler: &LearnerHandler| handler.state == HandlerState::AwaitingUpToDate;
        for link in self.handlers.links_matching(waits) {
            cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
            cx.send_without_data(link, PacketType::Ping, cx.history.last_zxid());
        }
    }

    /// Handles a completed disk request.
    pub(super) fn on_disk_completion(
        &mut self,
        cx: &mut RoleContext<'_>,
        completion: DiskCompletion,
    ) {
        match completion {
            DiskCompletion::EpochAccepted(epoch)
                if self.stage == LeaderStage::Accepting && epoch == self.epoch =>
            {
                // Our own epoch ACK is now durable and will not be given again.
                self.stage = LeaderStage::EpochAcks;
                self.deadline = cx.now.saturating_add(cx.settings.init_timeout_ms());
                self.prepare_new_leader_config(cx);
                self.finish_election(cx);
            }
            DiskCompletion::CurrentEpochStored(epoch)
                if self.stage == LeaderStage::History && epoch == self.epoch =>
            {
                self.stage_acks.add(self.own);
                self.try_establish_epoch(cx);
            }
            _ => {}
        }
    }

    /// Determines the configuration that NEWLEADER will announce, and adds its quorum to the
    /// required quorums. This is either a pending configuration or the initial configuration. The
    /// initial configuration gets its first version number here.
    fn prepare_new_leader_config(&mut self, cx: &mut RoleContext<'_>) {
        let first = cx.configs.committed();
        if cx.configs.is_reconfig_enabled()
            && first.version == 0
            && !cx.configs.has_pending_config()
        {
            let first = EnsembleConfig {
                version: Zxid::new(self.epoch, 0).0,
                ..EnsembleConfig::clone(first)
            };
            cx.record_proposed_config(first);
        }
        self.quorums = cx.configs.required_quorums();
    }

    /// Starts serving clients once a quorum has acknowledged NEWLEADER. This is the last of a new
    /// leader's three quorum waits.
    fn try_establish_epoch(&mut self, cx: &mut RoleContext<'_>) {
        let is_stored = cx.epochs.current == Some(self.epoch);
        let is_ready = self.stage_acks.has_all_quorums();
        if self.stage != LeaderStage::History || !is_stored || !is_ready {
            return;
        }
        let last = cx.history.last_zxid();
        assert_eq!(
            cx.history.flushed_zxid(),
            last,
            "the initial history must be durable"
        );
        assert_eq!(
            cx.history.committed_zxid(),
            last,
            "the initial history must be committed"
        );
        self.stage = LeaderStage::Serving;
        let ready = std::mem::replace(&mut self.stage_acks, self.quorums.new_ack_tracker());
        let start = Zxid::new(self.epoch, 0);
        self.broadcast = BroadcastState::new(self.own, self.quorums.clone(), start);
        if cx.configs.has_pending_config() {
            self.activate_pending_config(cx, &ready);
        }
        self.update_uri_identities(cx);
        self.next_heartbeat = cx.now;
        let has_beacons = cx.settings.keeps_connections || cx.settings.failure_timeout_ms.is_some();
        self.beacons = if has_beacons {
            BeaconSchedule::At(cx.now)
        } else {
            BeaconSchedule::Off
        };
        cx.push_output(CoreAction::Serve {
            role: ServingRole::Leading,
            epoch: self.epoch,
            resumes: (cx.held).is_some_and(|it| it.precedes(self.epoch, Some(self.summary.0))),
        });
        let waits = |handler: &LearnerHandler| handler.state == HandlerState::AwaitingUpToDate;
        for link in self.handlers.links_matching(waits) {
            self.send_uptodate(cx, link);
        }
    }

    fn send_uptodate(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let zxid = self.broadcast.last_proposed();
        assert_eq!(
            cx.epochs.current,
            Some(zxid.epoch()),
            "the current epoch must be durable"
        );
        let summary = self.sends_beacons().then_some(EpochSummary {
            previous_epoch: self.summary.0,
            last_proposed: zxid,
            logs_moves: cx.settings.keeps_relayed_connections(),
        });
        let server = self.handler_mut(link).server;
        self.reports.on_joined(server, cx.now);
        self.outrun_learners.remove(&server);
        self.handlers.announce_uri_identities(cx, link);
        self.handlers.send_uptodate(cx, link, zxid, summary);
        if self.sends_beacons() {
            self.send_beacon(cx, link);
        }
        self.send_pending_round(cx, link);
        self.send_relay_permits(cx);
    }

    /// Handles a learner's ACK of NEWLEADER.
    pub(super) fn on_new_leader_ack(&mut self, cx: &mut RoleContext<'_>, link: LinkId, zxid: Zxid) {
        if !self.handlers.on_new_leader_ack(link, zxid, self.epoch) {
            // Ignore the second ACK, which is sent after UPTODATE.
            return;
        }
        if self.is_serving() {
            return self.send_uptodate(cx, link);
        }
        // Count by server ID, as Apache ZooKeeper does: an observer may be a voter in the pending
        // configuration.
        let server = self.handler_mut(link).server;
        self.stage_acks.add(server);
        self.try_establish_epoch(cx);
    }
}
