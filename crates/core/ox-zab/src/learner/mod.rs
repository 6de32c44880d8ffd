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
mod reconfigs;
mod synchronization;
mod transaction;

use std::collections::VecDeque;

use ox_proto::{PacketType, QuorumPacket, ServerId, Zxid};

use self::backlog::PacketBacklog;
use self::leader_monitor::LeaderMonitor;
use self::reconfigs::PendingReconfigs;
use self::transaction::{CommitNotice, ReceivedProposal};
use crate::context::RoleContext;
use crate::election::Vote;
use crate::event::{DiskCompletion, LinkId, PeerInput};
use crate::master_selector::MasterChoice;
use crate::observer_master::ObserverMaster;
use crate::recovery::Admission;
use crate::resumption::{EpochSummary, HeldEpoch};
use crate::signal::probe_request;

use crate::disconnect_reason::DisconnectReason;

/// The phases that a learner goes through before it serves clients.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum LearnerPhase {
    /// Waiting for the reconnect delay to pass.
    BackingOff,
    /// Connecting to the leader or an observer master.
    Dialing,
    /// Waiting for LEADERINFO.
    Registering,
    /// Storing the new accepted epoch.
    Accepting,
    /// Waiting for DIFF, TRUNC or SNAP.
    AwaitingSync,
    /// Truncating the log or receiving a snapshot.
    Preparing,
    /// Receiving the proposals and commits of the leader's history.
    Syncing,
    /// Flushing the log and storing the current epoch, after NEWLEADER.
    Entering,
    /// Waiting for the database to apply the leader's history, so that the trees can be compared.
    /// The timer is due immediately, and the driver performs all outputs before it.
    Comparing,
    /// Synchronized, and waiting for UPTODATE.
    AwaitingUpToDate,
    Serving,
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
    /// The zxid of the last local transaction that the leader's snapshot is known to include.
    shared: Zxid,
    /// The observer master that this observer connects to instead of the leader.
    master: Option<ServerId>,
    observes: bool,
    /// When to connect or to compare the trees, in monotonic milliseconds.
    due_at: i64,
    link: Option<LinkId>,
    phase: LearnerPhase,
    /// The leader's epoch, once it has been accepted.
    epoch: u32,
    backlog: PacketBacklog,
    /// Proposals that have not been logged yet.
    proposed: VecDeque<ReceivedProposal>,
    /// The zxid of the last proposal received, if any.
    last_proposed: Option<Zxid>,
    /// Whether this synchronization uses a snapshot. If so, committed transactions are applied to
    /// the snapshot's state without being logged.
    by_snapshot: bool,
    /// Whether the epoch has been announced on disk.
    is_announced: bool,
    /// Whether SNAP has arrived, but not the end of the snapshot.
    awaits_snapshot: bool,
    /// The zxid of the last current-epoch log entry that was kept although a TRUNC asked to remove
    /// it, if any. If the leader has not proposed this zxid, the logs have diverged.
    kept: Option<Zxid>,
    /// Commits for proposals that are buffered until UPTODATE.
    committed: VecDeque<CommitNotice>,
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
    backlogged_since: Option<i64>,
    /// The highest zxid that this leader has reported as committed.
    confirmed: Zxid,
    /// Whether the database came from a fuzzy snapshot, which may include transactions whose
    /// commits arrive after UPTODATE. The leader's next ping marks the end of those commits.
    is_fuzzy: bool,
    /// The zxid that must be committed before clients are served. Set at UPTODATE or, after a fuzzy
    /// snapshot, at the next ping.
    serves_from: Option<Zxid>,
    /// Whether clients are being served.
    serves: bool,
    /// The observer master state, present only on a serving follower that acts as an observer
    /// master.
    observers: Option<Box<ObserverMaster>>,
    /// Whether the leader runs Apache ZooKeeper 3.4, whose NEWLEADER has no configuration.
    has_3_4_leader: bool,
    /// Whether the leader sends beacons, and therefore also tracks session moves.
    receives_beacons: bool,
    /// Whether the leader has announced that it is about to close the connection.
    expects_handover: bool,
    /// Present while the leader sends beacons, if a failure timeout is set.
    monitor: Option<LeaderMonitor>,
    /// The data of UPTODATE, if it had any.
    summary: Option<EpochSummary>,
    /// Whether the connections of the previous role can resume. Valid from UPTODATE on.
    resumes: bool,
    /// After rejoining an epoch, the leader's last proposal at UPTODATE. The previous connection may
    /// have delivered the requests up to it.
    rejoined_at: Option<Zxid>,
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
            shared: Zxid::ZERO,
            master: choice.master,
            observes,
            due_at: cx.now.saturating_add(choice.delay_ms),
            link: None,
            phase: LearnerPhase::BackingOff,
            epoch: 0,
            backlog: PacketBacklog::default(),
            proposed: VecDeque::new(),
            last_proposed: None,
            by_snapshot: false,
            is_announced: false,
            awaits_snapshot: false,
            kept: None,
            committed: VecDeque::new(),
            to_ack: VecDeque::new(),
            outstanding: VecDeque::new(),
            reconfigs: PendingReconfigs::new(vote.leader),
            steps: VecDeque::new(),
            backlogged_since: None,
            confirmed: Zxid::ZERO,
            is_fuzzy: false,
            serves_from: None,
            serves: false,
            observers: None,
            has_3_4_leader: false,
            receives_beacons: false,
            expects_handover: false,
            monitor: None,
            summary: None,
            resumes: false,
            rejoined_at: None,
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
        match (&mut self.monitor, &input) {
            (Some(monitor), PeerInput::Received { link, .. } | PeerInput::Receiving { link })
                if leader == Some(*link) =>
            {
                monitor.on_bytes();
            }
            (Some(monitor), PeerInput::Timeout { .. }) => monitor.on_timeout(cx)?,
            (Some(monitor), PeerInput::Notification { from, notification }) => {
                monitor.on_notification(cx, *from, notification)?;
            }
            _ => {}
        }
        match input {
            PeerInput::Dialed { server, link }
                if server == self.upstream_server() && self.phase == LearnerPhase::Dialing =>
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
            PeerInput::Flushed(_) => return self.on_flushed(cx),
            PeerInput::Done(done) => return self.on_disk_completion(cx, done),
            PeerInput::Timeout { .. } if self.is_comparing_trees() => {
                self.phase = LearnerPhase::AwaitingUpToDate;
                self.ack_new_leader(cx);
                return self.drain_backlog(cx);
            }
            PeerInput::Timeout { .. } => self.dial_if_due(cx),
            _ => {}
        }
        match &mut self.observers {
            Some(observers) => observers.handle_input(cx, input),
            None => cx.close_unused_connection(&input),
        }
        Ok(())
    }

    /// Asserts the invariants in debug builds.
    pub(crate) fn assert_invariants(&self) {
        debug_assert!(
            self.must_buffer_packets() || self.backlog.is_empty(),
            "packets are buffered in phase {:?}",
            self.phase
        );
        debug_assert!(!self.serves || self.phase == LearnerPhase::Serving);
        debug_assert!(self.serves || self.observers.is_none());
    }

    /// Returns the next deadline, in monotonic milliseconds.
    pub(crate) fn poll_timeout(&self) -> i64 {
        let next = match (self.phase, &self.observers) {
            (LearnerPhase::BackingOff | LearnerPhase::Comparing, _) => self.due_at,
            (_, Some(observers)) => observers.poll_timeout(),
            (_, None) => i64::MAX,
        };
        (self.monitor.as_ref()).map_or(next, |monitor| monitor.poll_timeout().min(next))
    }

    /// Pings this follower's observers if that is due, while it works without reading its inputs.
    pub(crate) fn on_busy(&mut self, cx: &mut RoleContext<'_>) {
        if let Some(observers) = &mut self.observers {
            observers.on_timeout(cx);
        }
    }

    /// Returns this epoch, if the leader has announced that this learner learns of session moves.
    pub(crate) fn held_epoch(&self) -> Option<HeldEpoch> {
        let is_relayed = self.master.is_some();
        (self.receives_beacons || is_relayed && self.summary.is_some()).then_some(HeldEpoch {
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
        (self.link.is_some() && !self.awaits_snapshot).then_some(self.phase as u8)
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.awaits_snapshot
    }

    pub(crate) fn is_truncating(&self) -> bool {
        self.phase == LearnerPhase::Preparing && !self.awaits_snapshot
    }

    pub(crate) fn is_comparing_trees(&self) -> bool {
        self.phase == LearnerPhase::Comparing
    }

    pub(crate) fn is_leader_link(&self, link: LinkId) -> bool {
        self.link == Some(link)
    }

    /// Returns whether this learner is waiting for LEADERINFO.
    pub(crate) fn is_registering(&self) -> bool {
        self.phase == LearnerPhase::Registering
    }

    /// Returns whether this learner has received UPTODATE.
    pub(crate) fn is_up_to_date(&self) -> bool {
        self.phase == LearnerPhase::Serving
    }

    pub(crate) fn vote(&self) -> Vote {
        self.vote
    }

    pub(crate) fn set_admission(&mut self, admission: Admission) {
        self.admission = admission;
    }

    /// Sends the cluster ID and lineage to this follower's observers.
    pub(crate) fn announce_status(&mut self, cx: &mut RoleContext<'_>) {
        if let Some(observers) = &mut self.observers {
            observers.announce_status(cx);
        }
    }

    /// Sends this server's probe to the leader.
    pub(crate) fn send_probe(&self, cx: &mut RoleContext<'_>) {
        self.send(cx, probe_request(cx.settings.own));
    }

    pub(crate) fn leader(&self) -> ServerId {
        self.vote.leader
    }

    /// Returns whether this learner writes transactions to its log.
    ///
    /// NEWLEADER may announce a configuration in which an observer votes. Its acknowledgement then
    /// counts towards a quorum, so the history that precedes it must be durable.
    fn has_log(&self, cx: &RoleContext<'_>) -> bool {
        let may_be_counted =
            cx.configs.is_reconfig_enabled() && self.phase != LearnerPhase::Serving;
        !self.observes || cx.settings.observers.keep_log || may_be_counted
    }

    pub(crate) fn has_3_4_leader(&self) -> bool {
        self.has_3_4_leader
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
        self.observers.as_deref()
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.serves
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
        if let Some(observers) = &mut self.observers {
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
        if self.must_buffer_packets() {
            return self.backlog.push(packet);
        }
        match self.phase {
            LearnerPhase::Registering => self.on_leader_info(cx, &packet),
            LearnerPhase::AwaitingSync => self.on_sync_mode(cx, &packet),
            LearnerPhase::Syncing => self.on_sync_packet(cx, packet),
            LearnerPhase::AwaitingUpToDate => self.on_packet_before_uptodate(cx, packet),
            LearnerPhase::Serving => self.on_broadcast_packet(cx, packet),
            LearnerPhase::BackingOff
            | LearnerPhase::Dialing
            | LearnerPhase::Accepting
            | LearnerPhase::Preparing
            | LearnerPhase::Entering
            | LearnerPhase::Comparing => unreachable!("packets are buffered in these phases"),
        }
    }

    /// Returns whether packets must be buffered until a disk request or snapshot transfer
    /// completes.
    fn must_buffer_packets(&self) -> bool {
        match self.phase {
            LearnerPhase::BackingOff
            | LearnerPhase::Dialing
            | LearnerPhase::Accepting
            | LearnerPhase::Preparing
            | LearnerPhase::Entering
            | LearnerPhase::Comparing => true,
            LearnerPhase::Registering
            | LearnerPhase::AwaitingSync
            | LearnerPhase::Syncing
            | LearnerPhase::AwaitingUpToDate
            | LearnerPhase::Serving => false,
        }
    }

    /// Processes the packets that were buffered while waiting for a disk request or a snapshot
    /// transfer.
    fn drain_backlog(&mut self, cx: &mut RoleContext<'_>) -> Result<(), DisconnectReason> {
        while !self.must_buffer_packets()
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
        match (self.phase, completion) {
            (LearnerPhase::Accepting, DiskCompletion::EpochAccepted(epoch))
                if epoch == self.epoch =>
            {
                self.ack_epoch(cx, self.admission.is_counted);
            }
            (LearnerPhase::Preparing, DiskCompletion::Truncated { last }) => {
                self.begin_sync(cx, last)
            }
            (LearnerPhase::Preparing, DiskCompletion::NotTruncated) => {
                return Err(DisconnectReason::TruncateFailed);
            }
            // Wait for all requests, so that the new epoch's metadata is durable before NEWLEADER
            // is acknowledged.
            (LearnerPhase::Entering, _) if *cx.disk_requests == 0 => {
                self.finish_sync(cx)?;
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
        if let Some(observers) = &mut self.observers {
            observers.close_links(cx);
        }
        if let Some(link) = self.link.take() {
            cx.close(link);
        }
    }
}
