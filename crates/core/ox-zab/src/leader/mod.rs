//! The leader role: agrees on a new epoch with a quorum, synchronizes the learners, then
//! broadcasts. This module holds the state that these phases share.
//!
//! Invariant: only the voters of a configuration count towards its quorum.
//!
//! # Members with a higher accepted epoch
//!
//! A prospective leader stores its new epoch before announcing it. If it fails at that point more
//! than once and the others then agree on an epoch without it, their epoch is lower than the one it
//! has accepted, and it refuses to follow. In Apache ZooKeeper it cannot rejoin until something
//! else ends that epoch. Here a serving leader steps down when such a member connects, and
//! remembers the epoch so that it steps down only once. It does not step down for a member that
//! also claims a later history: no quorum has acknowledged that history, so it must be another
//! ensemble's data.
//!
//! Source: `Leader.java`, `LearnerHandler.java`; quorum.md 6 and 11.

mod absent_voters;
mod barriers;
mod confirmations;
mod higher_epochs;
mod liveness;
mod proposals;
mod relayed_reports;
mod step_down;
mod transfer;
mod uri_identities;

use std::collections::BTreeSet;
use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, PacketType, QuorumPacket, ServerId, Zxid};

use self::absent_voters::AbsentVoters;
use self::confirmations::Confirmations;
use self::higher_epochs::HigherEpochs;
use self::relayed_reports::RelayedReports;
use self::transfer::Transfer;
use self::uri_identities::MemberSupport;
use crate::broadcast::BroadcastState;
use crate::context::RoleContext;
use crate::event::{LinkId, PeerInput, packet_name};
use crate::history::LogHistory;
use crate::learner_handler::{HandlerState, LearnerHandler, LearnerHandlers};
use crate::output::CoreAction;
use crate::quorum::{AckTracker, RequiredQuorums};
use crate::recovery::Leadership;
use crate::signal::{STALE_REQUEST_ZXID, Signal};

pub(crate) use self::step_down::StepDownReason;
pub use self::transfer::{TransferError, TransferTarget};

/// The stages that a newly elected leader goes through before it serves clients.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum LeaderStage {
    /// Waiting for a quorum to report its accepted epochs.
    Epochs,
    /// Storing the new accepted epoch, and collecting ACKEPOCH meanwhile.
    Accepting,
    /// Waiting for the rest of a quorum to send ACKEPOCH.
    EpochAcks,
    /// Waiting for a quorum to acknowledge NEWLEADER, and for the local current epoch to be stored.
    History,
    Serving,
}

/// When a leader sends its next beacon.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum BeaconSchedule {
    /// The learners expect no beacons.
    Off,
    At(MonotonicMs),
    /// The learners expect beacons, but the ordinary pings are frequent enough.
    CoveredByPings,
}

impl BeaconSchedule {
    fn due_at(self) -> Option<MonotonicMs> {
        match self {
            Self::At(due) => Some(due),
            Self::Off | Self::CoveredByPings => None,
        }
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    own: ServerId,
    quorums: RequiredQuorums,
    stage: LeaderStage,
    /// When this leader was elected.
    elected_at: MonotonicMs,
    absent: AbsentVoters,
    /// The deadline for a quorum to complete the current stage.
    deadline: MonotonicMs,
    /// The voters that have completed the current stage, including this server. No stage ends before
    /// its own disk has completed it too. Empty while serving.
    stage_acks: AckTracker,
    /// The voters of a pending configuration that have completed the current stage, during the first
    /// two barriers.
    pending_acks: Option<AckTracker>,
    /// The voters that have lost their data, according to their vote or their latest ACKEPOCH.
    emptied: BTreeSet<ServerId>,
    highest_accepted: u32,
    /// The new epoch. It is valid once the leader has reached [`LeaderStage::Accepting`].
    epoch: u32,
    /// This server's current epoch and last zxid when it was elected.
    summary: (i64, Zxid),
    higher_epochs: HigherEpochs,
    handlers: LearnerHandlers,
    broadcast: BroadcastState,
    /// The reconfiguration that has been proposed and not committed.
    reconfig: Option<(Zxid, Arc<EnsembleConfig>)>,
    /// The leader designated by a reconfiguration, and the time of the designation.
    successor: Option<(ServerId, MonotonicMs)>,
    /// When learners are next pinged.
    next_heartbeat: MonotonicMs,
    heartbeats: u64,
    /// Whether this server has recently been too busy to read acknowledgments and log syncs.
    was_busy: bool,
    /// The length of a recent gap between heartbeats, and until when it explains a timeout.
    stall: Option<(i64, MonotonicMs)>,
    beacons: BeaconSchedule,
    confirmations: Confirmations,
    reports: RelayedReports,
    uri_support: MemberSupport,
    transfer: Option<Transfer>,
    /// Whether any voter has registered with this leader.
    was_reached: bool,
    /// The learners whose synchronization the writes have outrun, until they join.
    outrun_learners: BTreeSet<ServerId>,
}

impl Leader {
    /// Starts leading, with the entire local log as the initial history. The new epoch will be
    /// higher than `min_epoch`, an epoch that some member has already accepted.
    pub(crate) fn new(cx: &mut RoleContext<'_>, min_epoch: u32) -> Self {
        let own = cx.settings.own;
        let quorums = cx.configs.required_quorums();
        let mut leader = Self {
            own,
            stage: LeaderStage::Epochs,
            elected_at: cx.now,
            absent: AbsentVoters::new(cx.now),
            deadline: cx.now.saturating_add(cx.settings.init_timeout_ms()),
            stage_acks: quorums.new_ack_tracker(),
            pending_acks: None,
            emptied: cx.election.emptied_voters().clone(),
            highest_accepted: cx.epochs.accepted.max(min_epoch),
            epoch: 0,
            summary: (cx.epochs.encoded_current_epoch(), cx.history.last_zxid()),
            higher_epochs: HigherEpochs::default(),
            handlers: LearnerHandlers::default(),
            broadcast: BroadcastState::new(own, quorums.clone(), cx.history.last_zxid()),
            reconfig: None,
            successor: None,
            next_heartbeat: cx.now,
            heartbeats: 0,
            was_busy: false,
            stall: None,
            beacons: BeaconSchedule::Off,
            confirmations: Confirmations::default(),
            reports: RelayedReports::default(),
            uri_support: MemberSupport::default(),
            transfer: None,
            was_reached: false,
            outrun_learners: BTreeSet::new(),
            quorums,
        };
        // The local log becomes the history of the new epoch, so its uncommitted tail can be
        // committed.
        let tail: Vec<_> = cx
            .history
            .entries_after(cx.history.committed_zxid())
            .collect();
        let tail: Vec<_> = tail.into_iter().map(|entry| entry.zxid).collect();
        for zxid in tail {
            cx.history.commit_up_to(zxid);
            cx.push_output(CoreAction::Commit(zxid));
        }
        leader.enter_epoch_stage(cx, LeaderStage::Epochs);
        leader.choose_epoch(cx);
        leader
    }

    /// Creates the leader of a standalone server whose log ends at `last_zxid`. It serves immediately,
    /// without negotiating an epoch, and its timers are never polled.
    pub(crate) fn new_standalone(
        own_id: ServerId,
        config: Arc<EnsembleConfig>,
        last_zxid: Zxid,
    ) -> Self {
        let quorums = RequiredQuorums::new([config]);
        Self {
            own: own_id,
            stage: LeaderStage::Serving,
            elected_at: MonotonicMs::START,
            absent: AbsentVoters::new(MonotonicMs::START),
            deadline: MonotonicMs::START,
            stage_acks: quorums.new_ack_tracker(),
            pending_acks: None,
            emptied: BTreeSet::new(),
            highest_accepted: last_zxid.epoch(),
            epoch: last_zxid.epoch(),
            summary: (last_zxid.epoch().into(), last_zxid),
            higher_epochs: HigherEpochs::default(),
            handlers: LearnerHandlers::default(),
            broadcast: BroadcastState::new(own_id, quorums.clone(), last_zxid),
            reconfig: None,
            successor: None,
            next_heartbeat: MonotonicMs::START,
            heartbeats: 0,
            was_busy: false,
            stall: None,
            beacons: BeaconSchedule::Off,
            confirmations: Confirmations::default(),
            reports: RelayedReports::default(),
            uri_support: MemberSupport::default(),
            transfer: None,
            was_reached: false,
            outrun_learners: BTreeSet::new(),
            quorums,
        }
    }

    /// Treats all zxids up to `last_zxid` as already proposed and committed.
    #[cfg(test)]
    pub(crate) fn skip_to_zxid(&mut self, last_zxid: Zxid) {
        self.broadcast = BroadcastState::new(self.own, self.quorums.clone(), last_zxid);
    }

    /// Handles one input event.
    ///
    /// # Errors
    /// Returns the reason if this server must step down.
    pub(crate) fn handle_input(
        &mut self,
        cx: &mut RoleContext<'_>,
        input: PeerInput,
    ) -> Result<(), StepDownReason> {
        self.dispatch_input(cx, input)?;
        if let Some(epoch) = self.higher_epochs.step_down_for {
            return Err(StepDownReason::HigherAcceptedEpoch(epoch));
        }
        self.advance_transfer(cx)
    }

    fn dispatch_input(
        &mut self,
        cx: &mut RoleContext<'_>,
        input: PeerInput,
    ) -> Result<(), StepDownReason> {
        match input {
            PeerInput::Notification { from, notification } => {
                let ours = (self.epoch.into(), self.last_proposed());
                self.higher_epochs.on_vote(from, &notification, ours);
                return self.on_notification(cx, from, &notification);
            }
            PeerInput::PeerDisconnected { .. } => return self.check_quorum_possible(cx),
            PeerInput::Accepted { link } => self.handlers.on_accepted(cx, link),
            PeerInput::Closed { link } => {
                self.handlers.on_closed(link);
                return self.check_quorum_possible(cx);
            }
            PeerInput::TimedOut { link } => return self.on_read_timeout(cx, link),
            PeerInput::Sending { link } => self.on_sync_progress(cx, link),
            PeerInput::Received { link, packet } => self.on_packet(cx, link, packet),
            PeerInput::Receiving { .. } | PeerInput::Relay { .. } => {}
            PeerInput::LogSearched { link, found } => self.on_log_searched(cx, link, found),
            PeerInput::Flushed(zxid) => self.on_flushed(cx, zxid),
            PeerInput::Done(done) => self.on_disk_completion(cx, done),
            PeerInput::SnapshotReceived { .. } => return Err(StepDownReason::Replaced),
            PeerInput::Timeout { .. } => return self.on_timeout(cx),
            PeerInput::AcceptedObserver { .. } | PeerInput::Dialed { .. } => {
                cx.close_unused_connection(&input)
            }
        }
        Ok(())
    }

    pub(crate) fn poll_timeout(&self) -> MonotonicMs {
        match self.stage {
            LeaderStage::Serving => {
                let others = [self.beacons.due_at(), self.transfer.map(|it| it.deadline)];
                others
                    .into_iter()
                    .flatten()
                    .fold(self.next_heartbeat, Ord::min)
            }
            LeaderStage::Epochs
            | LeaderStage::Accepting
            | LeaderStage::EpochAcks
            | LeaderStage::History => self.deadline.min(self.absent.poll_timeout()),
        }
    }

    fn on_timeout(&mut self, cx: &mut RoleContext<'_>) -> Result<(), StepDownReason> {
        if self.stage != LeaderStage::Serving {
            if self.deadline <= cx.now {
                return Err(StepDownReason::InitLimitExceeded);
            }
            self.query_absent_voters(cx);
            return Ok(());
        }
        let half_tick = (cx.settings.tick_ms / 2).max(1);
        while self.next_heartbeat <= cx.now {
            let silence = (cx.now - self.next_heartbeat).saturating_add(half_tick);
            self.heartbeats += 1;
            self.next_heartbeat = self.next_heartbeat.saturating_add(half_tick);
            if self.next_heartbeat <= cx.now {
                // The process was paused for more than one interval; skip the missed heartbeats.
                self.next_heartbeat = cx.now.saturating_add(half_tick);
            }
            self.run_heartbeat(cx, silence)?;
            self.send_relay_permits(cx);
            // A reconfiguration may have changed the members.
            self.update_uri_identities(cx);
        }
        self.send_beacons_if_due(cx);
        Ok(())
    }

    /// Asserts the invariants in debug builds.
    pub(crate) fn assert_invariants(&self, history: &LogHistory) {
        if self.is_serving() {
            self.broadcast.assert_invariants(history.committed_zxid());
            let last = self.broadcast.last_proposed();
            let is_proposed = last.counter() == 0 || last == history.last_zxid();
            debug_assert!(
                is_proposed,
                "{last}, the log ends at {}",
                history.last_zxid()
            );
        }
    }

    pub(crate) fn stage_number(&self) -> u8 {
        self.stage as u8
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.stage == LeaderStage::Serving
    }

    /// Returns this leader's epoch, once it has been chosen.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the leader designated by a reconfiguration, if any.
    pub(crate) fn successor(&self) -> Option<ServerId> {
        self.successor.map(|(server, _)| server)
    }

    /// Returns the number of uncommitted proposals.
    pub(crate) fn outstanding_count(&self) -> usize {
        self.broadcast.outstanding_count()
    }

    /// Returns the last proposed zxid, or the starting zxid if nothing has been proposed.
    pub(crate) fn last_proposed(&self) -> Zxid {
        self.broadcast.last_proposed()
    }

    pub(crate) fn handlers(&self) -> &LearnerHandlers {
        &self.handlers
    }

    /// Returns the ID of each learner that is serving clients, with a flag that is `true` for a
    /// follower.
    pub(crate) fn serving_learners(&self) -> impl Iterator<Item = (ServerId, bool)> {
        self.handlers.serving_learners()
    }

    /// Returns the state of this leader, if it is established and has no successor.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        (self.is_serving() && self.successor.is_none()).then(|| Leadership {
            epoch: self.epoch,
            started_empty: self.summary.1 == Zxid::ZERO,
            learners: self.serving_learners().map(|(id, _)| id).collect(),
            learners_with_data: self.handlers.learners_with_data(),
        })
    }

    /// Sends the cluster ID and the status to the learners.
    pub(crate) fn announce_status(&mut self, cx: &mut RoleContext<'_>, only_withheld: bool) {
        let last = self.broadcast.last_proposed();
        self.handlers.announce_status(cx, last, only_withheld);
    }

    /// Returns whether any voter has registered with this leader.
    pub(crate) fn was_reached(&self) -> bool {
        self.was_reached
    }

    fn on_packet(&mut self, cx: &mut RoleContext<'_>, link: LinkId, packet: QuorumPacket) {
        let Some(handler) = self.handlers.get_mut(link) else {
            return;
        };
        handler.last_packet_at = cx.now;
        match handler.state {
            // Accepted at any time after NEWLEADER was sent: ZooKeeper 3.8.0 may acknowledge
            // proposals before NEWLEADER (ZOOKEEPER-4685).
            _ if packet.r#type == PacketType::Ack
                && packet.zxid.counter() != 0
                && handler.has_queued_new_leader() =>
            {
                let (server, votes) = (handler.server, handler.votes);
                handler.on_ack(packet.zxid, cx.now);
                if votes && self.is_serving() && self.broadcast.record_ack(server, packet.zxid) {
                    self.commit_ready_proposals(cx);
                }
            }
            HandlerState::Connected => self.on_learner_info(cx, link, &packet),
            HandlerState::AwaitingEpochAck => self.on_epoch_ack(cx, link, &packet),
            HandlerState::AwaitingNewLeaderAck
            | HandlerState::AwaitingUpToDate
            | HandlerState::Serving => {
                self.on_packet_after_new_leader(cx, link, packet);
            }
            HandlerState::AwaitingEpoch
            | HandlerState::AwaitingEpochQuorum { .. }
            | HandlerState::AwaitingCatchUp { .. }
            | HandlerState::Searching { .. } => {
                self.drop_link(cx, link, "unexpected packet during synchronization");
            }
        }
    }

    /// Handles a packet from a learner that has been sent NEWLEADER, except the ACK of a proposal.
    #[inline(never)]
    fn on_packet_after_new_leader(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: QuorumPacket,
    ) {
        let is_serving = self.is_serving();
        let handler = self.handler_mut(link);
        let data = packet.data.unwrap_or_default();
        match packet.r#type {
            PacketType::Ack => self.on_new_leader_ack(cx, link, packet.zxid),
            _ if handler.state == HandlerState::AwaitingNewLeaderAck => {
                let reason = format!(
                    "expected an ACK of NEWLEADER, received {}",
                    packet_name(packet.r#type)
                );
                self.drop_link(cx, link, &reason);
            }
            PacketType::Ping => {
                handler.update_overtaking(cx, link, packet.zxid);
                cx.push_output(CoreAction::Touched { data });
                if let Some(signal) = Signal::from_zxid(packet.zxid) {
                    self.on_echo(cx, link, signal);
                }
            }
            PacketType::Request if is_serving => cx.push_output(CoreAction::Request {
                link,
                data,
                ids: packet.authinfo.unwrap_or_default(),
                is_stale: packet.zxid == STALE_REQUEST_ZXID,
            }),
            PacketType::Revalidate if is_serving => self.on_revalidate(cx, link, data),
            other => tracing::warn!(
                sid = handler.server.0,
                "ignoring unexpected {} packet from learner",
                packet_name(other)
            ),
        }
    }

    /// Closes a learner's connection and logs `reason`.
    fn drop_link(&mut self, cx: &mut RoleContext<'_>, link: LinkId, reason: &str) {
        self.handlers.drop_link(cx, link, reason);
    }

    /// Closes all learner connections.
    pub(crate) fn close_links(&mut self, cx: &mut RoleContext<'_>) {
        self.handlers.close_all(cx);
    }

    fn handler_mut(&mut self, link: LinkId) -> &mut LearnerHandler {
        self.handlers.expect_mut(link)
    }
}
