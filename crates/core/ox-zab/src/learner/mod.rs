//! The follower and observer roles: registers with a leader, synchronizes with it, then follows its
//! broadcast. This module holds the state that these phases share.
//!
//! Invariant: the leader's packets are handled in order. They are buffered while a phase transition
//! is waiting for the disk. Source: `Learner.java`, `Follower.java`, `Observer.java`; quorum.md 7
//! to 9.

mod backlog;
mod broadcast;
mod discovery;
mod leader_monitor;
mod phase;
mod reconfigs;
mod relay;
mod synchronization;
mod transaction;

use std::collections::VecDeque;

use ox_proto::time::{MonotonicMs, earlier};
use ox_proto::{PacketType, QuorumPacket, ServerId, Zxid};

use self::backlog::PacketBacklog;
use self::leader_monitor::LeaderMonitor;
use self::phase::LearnerPhase;
use self::reconfigs::PendingReconfigs;
use self::relay::ReportRelay;
use self::transaction::{CommitNotice, ReceivedProposal};
use crate::context::RoleContext;
use crate::disconnect_reason::DisconnectReason;
use crate::election::Vote;
use crate::event::{DiskCompletion, LinkId, PeerInput};
use crate::master_selector::MasterChoice;
use crate::observer_master::ObserverMaster;
use crate::recovery::Admission;
use crate::resumption::{EpochSummary, HeldEpoch};
use crate::signal::probe_request;

/// Whether the leader sends beacons, and therefore also tracks session moves.
#[derive(Clone, Debug, Hash)]
enum Beacons {
    Off,
    /// The monitor is present if a failure timeout is set.
    On(Option<LeaderMonitor>),
}

/// A commit or a response from the leader, queued so that it is applied in arrival order.
#[derive(Clone, Debug, Hash, PartialEq)]
enum PendingAction {
    Commit(CommitNotice),
    Synced,
    Revalidated(QuorumPacket),
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Learner {
    /// The vote that elected the leader.
    vote: Vote,
    /// The result of admitting the leader. Valid from LEADERINFO on.
    admission: Admission,
    /// The observer master that this observer connects to instead of the leader.
    master: Option<ServerId>,
    observes: bool,
    link: Option<LinkId>,
    phase: LearnerPhase,
    /// The leader's epoch, once it has been accepted.
    epoch: u32,
    backlog: PacketBacklog,
    /// Proposals that have not been logged yet.
    proposed: VecDeque<ReceivedProposal>,
    /// The zxid of the last proposal received, if any.
    last_proposed: Option<Zxid>,
    /// The zxid of the last current-epoch log entry that was kept although a TRUNC asked to remove
    /// it, if any. If the leader has not proposed this zxid, the logs have diverged.
    kept: Option<Zxid>,
    /// The zxids of the proposals in the local log that have not been acknowledged to the leader
    /// yet.
    to_ack: VecDeque<Zxid>,
    /// Proposals that have not been committed.
    outstanding: VecDeque<Zxid>,
    /// Reconfigurations that have not been activated yet.
    reconfigs: PendingReconfigs,
    /// Commits and responses that are waiting for the local disk.
    steps: VecDeque<PendingAction>,
    /// When the log became backlogged, unless it has been flushed since.
    backlogged_since: Option<MonotonicMs>,
    /// Present while the log has no room, so that the leader's pings are not read either. A learner that
    /// serves clients leaves unless the log is flushed by then.
    flush_deadline: Option<MonotonicMs>,
    /// The highest zxid that this leader has reported as committed.
    confirmed: Zxid,
    /// Whether the leader runs Apache ZooKeeper 3.4, whose NEWLEADER has no configuration.
    has_3_4_leader: bool,
    /// Whether the leader, or the observer master, has not announced support for URI identities.
    has_older_leader: bool,
    /// Whether the leader has announced that it is about to close the connection.
    expects_handover: bool,
    beacons: Beacons,
    /// Present once the leader has permitted relaying.
    relay: Option<ReportRelay>,
    /// The data of UPTODATE, if it had any.
    summary: Option<EpochSummary>,
}

impl Learner {
    /// Starts following the leader of `vote`.
    pub(crate) fn new_follower(cx: &mut RoleContext<'_>, vote: Vote) -> Self {
        let choice = MasterChoice {
            master: None,
            delay_ms: 0,
        };
        Self::new(cx, vote, false, choice)
    }

    /// Creates an observer of the leader named in `vote`. It connects to the leader or to an
    /// observer master, as specified by `choice`.
    pub(crate) fn new_observer(cx: &mut RoleContext<'_>, vote: Vote, choice: MasterChoice) -> Self {
        Self::new(cx, vote, true, choice)
    }

    fn new(cx: &mut RoleContext<'_>, vote: Vote, observes: bool, choice: MasterChoice) -> Self {
        let mut learner = Self {
            vote,
            admission: Admission::default(),
            master: choice.master,
            observes,
            link: None,
            phase: LearnerPhase::BackingOff {
                until: cx.now.saturating_add(choice.delay_ms),
            },
            epoch: 0,
            backlog: PacketBacklog::default(),
            proposed: VecDeque::new(),
            last_proposed: None,
            kept: None,
            to_ack: VecDeque::new(),
            outstanding: VecDeque::new(),
            reconfigs: PendingReconfigs::new(vote.leader),
            steps: VecDeque::new(),
            backlogged_since: None,
            flush_deadline: None,
            confirmed: Zxid::ZERO,
            has_3_4_leader: false,
            has_older_leader: true,
            expects_handover: false,
            beacons: Beacons::Off,
            relay: None,
            summary: None,
        };
        learner.dial_if_due(cx);
        learner
    }

    pub(crate) fn expects_handover(&self) -> bool {
        self.expects_handover
    }

    /// Handles one input event.
    ///
    /// # Errors
    /// Returns the reason if this server must disconnect from its leader.
    pub(crate) fn handle_input(
        &mut self,
        cx: &mut RoleContext<'_>,
        input: PeerInput,
    ) -> Result<(), DisconnectReason> {
        let leader = self.link;
        if let Beacons::On(Some(monitor)) = &mut self.beacons {
            match &input {
                PeerInput::Received { link, .. } | PeerInput::Receiving { link }
                    if leader == Some(*link) =>
                {
                    monitor.on_bytes();
                }
                PeerInput::Timeout { .. } => {
                    if self.flush_deadline.is_some() {
                        // The silence is this learner's own doing.
                        monitor.on_bytes();
                    }
                    monitor.on_timeout(cx)?;
                }
                PeerInput::Notification { from, notification } => {
                    monitor.on_notification(cx, *from, notification)?;
                }
                _ => {}
            }
        }
        match input {
            PeerInput::Dialed { server, link }
                if server == self.upstream_server()
                    && matches!(self.phase, LearnerPhase::Dialing) =>
            {
                return self.on_dialed(cx, link);
            }
            PeerInput::Received { link, packet } if leader == Some(link) => {
                return self.on_packet(cx, packet);
            }
            PeerInput::Closed { link } if leader == Some(link) => {
                return Err(DisconnectReason::Lost);
            }
            PeerInput::SnapshotReceived { link, shared } if leader == Some(link) => {
                return self.on_snapshot_received(cx, shared.unwrap_or(Zxid::ZERO));
            }
            PeerInput::SnapshotReceived { .. } => return Err(DisconnectReason::Replaced),
            PeerInput::Relay { from, message } => {
                if let Some(relay) = &mut self.relay {
                    relay.on_message(cx, from, *message);
                }
                return Ok(());
            }
            PeerInput::Notification {
                from,
                ref notification,
            } if self.has_leader_restarted_election(from, notification) => {
                return Err(DisconnectReason::ElectionRestarted);
            }
            PeerInput::Flushed(_) => return self.on_flushed(cx),
            PeerInput::Done(done) => return self.on_disk_completion(cx, done),
            PeerInput::Timeout { .. } if self.is_comparing_trees() => {
                self.await_up_to_date(cx, false);
                return self.drain_backlog(cx);
            }
            PeerInput::Timeout { .. }
                if self.is_serving() && cx.now.has_reached(self.flush_deadline) =>
            {
                return Err(DisconnectReason::SlowDisk);
            }
            PeerInput::Timeout { .. } => self.dial_if_due(cx),
            _ => {}
        }
        match self.phase.observers_mut() {
            Some(observers) => observers.handle_input(cx, input),
            None => cx.close_unused_connection(&input),
        }
        Ok(())
    }

    /// Asserts the invariants in debug builds.
    pub(crate) fn assert_invariants(&self) {
        debug_assert!(
            self.phase.buffers_packets() || self.backlog.is_empty(),
            "packets are buffered in phase {:?}",
            self.phase
        );
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        let next = match self.phase {
            LearnerPhase::BackingOff { until } => Some(until),
            LearnerPhase::Comparing { since } => Some(since),
            LearnerPhase::Serving { .. } => {
                let observers = self.observer_master().map(ObserverMaster::poll_timeout);
                earlier(observers, self.flush_deadline)
            }
            _ => None,
        };
        match &self.beacons {
            Beacons::On(Some(monitor)) => earlier(Some(monitor.poll_timeout()), next),
            Beacons::On(None) | Beacons::Off => next,
        }
    }

    /// Pings this follower's observers if that is due, while it works without reading its inputs.
    pub(crate) fn on_busy(&mut self, cx: &mut RoleContext<'_>) {
        if let Some(observers) = self.phase.observers_mut() {
            observers.on_timeout(cx);
        }
    }

    fn receives_beacons(&self) -> bool {
        matches!(self.beacons, Beacons::On(_))
    }

    /// Returns this epoch, if the leader has announced that this learner learns of session moves.
    pub(crate) fn held_epoch(&self) -> Option<HeldEpoch> {
        let is_relayed = self.master.is_some();
        (self.receives_beacons() || is_relayed && self.summary.is_some()).then_some(HeldEpoch {
            epoch: self.epoch,
            leader: self.vote.leader,
            is_relayed,
        })
    }

    /// Returns whether this learner has not connected to its leader yet.
    pub(crate) fn is_connecting(&self) -> bool {
        self.link.is_none()
    }

    /// Identifies the phase, if this learner has reached its leader and is not waiting for a snapshot.
    pub(crate) fn joining_phase_number(&self) -> Option<u8> {
        (self.link.is_some() && !self.is_receiving_snapshot()).then_some(self.phase.number())
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        matches!(self.phase, LearnerPhase::ReceivingSnapshot)
    }

    pub(crate) fn is_truncating(&self) -> bool {
        matches!(self.phase, LearnerPhase::Truncating)
    }

    pub(crate) fn is_comparing_trees(&self) -> bool {
        matches!(self.phase, LearnerPhase::Comparing { .. })
    }

    pub(crate) fn link(&self) -> Option<LinkId> {
        self.link
    }

    pub(crate) fn is_leader_link(&self, link: LinkId) -> bool {
        self.link == Some(link)
    }

    /// Returns whether this learner is waiting for LEADERINFO.
    pub(crate) fn is_registering(&self) -> bool {
        matches!(self.phase, LearnerPhase::Registering)
    }

    /// Returns whether this learner has received UPTODATE.
    pub(crate) fn is_up_to_date(&self) -> bool {
        matches!(
            self.phase,
            LearnerPhase::CatchingUp { .. } | LearnerPhase::Serving { .. }
        )
    }

    pub(crate) fn vote(&self) -> Vote {
        self.vote
    }

    pub(crate) fn set_admission(&mut self, admission: Admission) {
        self.admission = admission;
    }

    /// Sends the cluster ID and lineage to this follower's observers.
    pub(crate) fn announce_status(&mut self, cx: &mut RoleContext<'_>) {
        if let Some(observers) = self.phase.observers_mut() {
            observers.announce_status(cx);
        }
    }

    /// Sends this server's probe to the leader.
    pub(crate) fn send_probe(&self, cx: &mut RoleContext<'_>) {
        self.send(cx, probe_request(cx.settings.own));
    }

    pub(crate) fn relay_mut(&mut self) -> Option<&mut ReportRelay> {
        self.relay.as_mut()
    }

    pub(crate) fn leader(&self) -> ServerId {
        self.vote.leader
    }

    /// Returns whether this learner writes transactions to its log.
    ///
    /// NEWLEADER may announce a configuration in which an observer votes. Its acknowledgement then
    /// counts towards a quorum, so the history that precedes it must be durable.
    fn has_log(&self, cx: &RoleContext<'_>) -> bool {
        let may_be_counted = cx.configs.is_reconfig_enabled() && !self.is_up_to_date();
        !self.observes || cx.settings.observers.keep_log || may_be_counted
    }

    pub(crate) fn has_3_4_leader(&self) -> bool {
        self.has_3_4_leader
    }

    pub(crate) fn has_older_leader(&self) -> bool {
        self.has_older_leader
    }

    pub(crate) fn is_observer(&self) -> bool {
        self.observes
    }

    /// Returns the server that this learner connects to: the leader or an observer master.
    pub(crate) fn upstream_server(&self) -> ServerId {
        self.master.unwrap_or(self.vote.leader)
    }

    /// Returns the observer master state, if this follower serves observers.
    pub(crate) fn observer_master(&self) -> Option<&ObserverMaster> {
        match &self.phase {
            LearnerPhase::Serving { observers } => observers.as_deref(),
            _ => None,
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        matches!(self.phase, LearnerPhase::Serving { .. })
    }

    /// Returns the leader's epoch, once it is known.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the number of uncommitted proposals.
    pub(crate) fn outstanding_count(&self) -> usize {
        self.outstanding.len()
    }

    /// Forwards a packet to the leader on behalf of a local client.
    pub(crate) fn forward_to_leader(&mut self, cx: &mut RoleContext<'_>, mut packet: QuorumPacket) {
        if let Some(observers) = self.phase.observers_mut() {
            observers.on_local_request(&mut packet);
        }
        self.send(cx, packet);
    }

    /// Sends a packet to the leader.
    fn send(&self, cx: &mut RoleContext<'_>, packet: QuorumPacket) {
        if let Some(link) = self.link {
            cx.send(link, packet);
        }
    }

    /// Handles a packet from the leader.
    fn on_packet(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        if self.phase.buffers_packets() {
            return self.backlog.push(packet, cx.history);
        }
        match self.phase {
            LearnerPhase::Registering => self.on_leader_info(cx, &packet),
            LearnerPhase::AwaitingSync => self.on_sync_mode(cx, &packet),
            LearnerPhase::Syncing(base) => self.on_sync_packet(cx, base, packet),
            LearnerPhase::AwaitingUpToDate { .. } => self.on_packet_before_uptodate(cx, packet),
            LearnerPhase::CatchingUp { .. } | LearnerPhase::Serving { .. } => {
                self.on_broadcast_packet(cx, packet)
            }
            _ => unreachable!("packets are buffered in the other phases"),
        }
    }

    /// Processes the packets that were buffered while waiting for a disk request or a snapshot
    /// transfer.
    fn drain_backlog(&mut self, cx: &mut RoleContext<'_>) -> Result<(), DisconnectReason> {
        while !self.phase.buffers_packets()
            && let Some(packet) = self.backlog.pop()
        {
            self.on_packet(cx, packet)?;
        }
        Ok(())
    }

    /// Handles a completed disk request.
    fn on_disk_completion(
        &mut self,
        cx: &mut RoleContext<'_>,
        completion: DiskCompletion,
    ) -> Result<(), DisconnectReason> {
        match (&self.phase, completion) {
            (LearnerPhase::Accepting, DiskCompletion::EpochAccepted(epoch))
                if epoch == self.epoch =>
            {
                self.ack_epoch(cx, self.admission.is_counted);
            }
            (LearnerPhase::Truncating, DiskCompletion::Truncated { last }) => {
                self.begin_log_sync(cx, last);
            }
            (LearnerPhase::Truncating, DiskCompletion::NotTruncated) => {
                return Err(DisconnectReason::TruncateFailed);
            }
            // Wait for all requests, so that the new epoch's metadata is durable before NEWLEADER
            // is acknowledged.
            (&LearnerPhase::Entering { by_snapshot }, _) if *cx.disk_requests == 0 => {
                self.finish_sync(cx, by_snapshot)?;
            }
            _ => return Ok(()),
        }
        self.drain_backlog(cx)
    }

    /// Decodes the transaction of an INFORM or INFORMANDACTIVATE packet. In the latter, it is
    /// preceded by the ID of the designated leader.
    fn parse_inform(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<ReceivedProposal, DisconnectReason> {
        let mut packet = packet;
        if packet.r#type == PacketType::InformAndActivate {
            let data = packet.data.unwrap_or_default();
            packet.data = Some(data.slice(data.len().min(size_of::<i64>())..));
        }
        self.parse_proposal(cx, packet)
    }

    /// Decodes a proposal, and records it if it is a reconfiguration.
    fn parse_proposal(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<ReceivedProposal, DisconnectReason> {
        let max_record = cx.settings.max_record;
        let entry =
            ReceivedProposal::from_packet(packet, self.last_proposed, self.epoch, max_record)?;
        self.reconfigs.on_proposal(cx, &entry.record)?;
        self.last_proposed = Some(entry.zxid);
        Ok(entry)
    }

    /// Closes the connections to the leader and to any observers.
    pub(crate) fn close_links(&mut self, cx: &mut RoleContext<'_>) {
        if let Some(observers) = self.phase.observers_mut() {
            observers.close_links(cx);
        }
        if let Some(link) = self.link.take() {
            cx.close(link);
        }
    }
}
