//! The learner's broadcast phase: logs, acknowledges and commits proposals, and decides when to
//! serve clients.
//!
//! Invariants: proposals are acknowledged only after NEWLEADER (ZOOKEEPER-4685), individually and
//! in order, once they are durable. A transaction is applied when it is committed. It must
//! also be durable locally if it is a reconfiguration, or if the log is backlogged. Source: `Follower.java`, `Observer.java`; quorum.md 9.

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket};

use super::leader_monitor::LeaderMonitor;
use super::relay::ReportRelay;
use super::transaction::{CommitNotice, ReceivedProposal};
use super::{Beacons, Learner, LearnerPhase, PendingAction};
use crate::context::RoleContext;
use crate::disconnect_reason::DisconnectReason;
use crate::event::packet_name;
use crate::expiry::ExpiryNotice;
use crate::observer_master::ObserverMaster;
use crate::output::{CoreAction, ServingRole};
use crate::overtaking::{parse_switch, switch_link, switch_packet};
use crate::signal::{Signal, is_probe_from, leading_session};

impl Learner {
    /// Handles a packet in the broadcast phase.
    pub(super) fn on_broadcast_packet(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        match packet.r#type {
            PacketType::Proposal if self.observes => {}
            PacketType::Proposal => {
                let entry = self.parse_proposal(cx, packet)?;
                self.accept_proposal(cx, entry)?;
                // A resent proposal may already be durable.
                self.send_pending_acks(cx);
            }
            PacketType::Commit | PacketType::CommitAndActivate if self.observes => {}
            PacketType::Commit | PacketType::CommitAndActivate => {
                self.on_commit(cx, CommitNotice::from_packet(&packet)?)?;
            }
            PacketType::Inform | PacketType::InformAndActivate => {
                let committed = CommitNotice::from_packet(&packet)?;
                let entry = self.parse_inform(cx, packet)?;
                self.accept_proposal(cx, entry)?;
                self.on_commit(cx, committed)?;
            }
            PacketType::Sync => {
                self.steps.push_back(PendingAction::Synced);
                self.apply_pending_actions(cx)?;
            }
            PacketType::Ping => {
                if let Some(signal) = Signal::from_zxid(packet.zxid) {
                    self.on_signal(cx, signal, &packet);
                    return Ok(());
                }
                if let Some((link, is_on)) = self.link.zip(parse_switch(packet.zxid)) {
                    switch_link(cx, link, is_on);
                    return Ok(());
                }
                if let Some(notice) = ExpiryNotice::from_ping(&packet) {
                    cx.push_output(CoreAction::SessionExpired(notice));
                    return Ok(());
                }
                // By now the leader has sent everything that it proposed before UPTODATE. Two
                // leaders can share an epoch if the members that knew of the first have lost their
                // data.
                if self.kept.take().is_some_and(|kept| packet.zxid < kept) {
                    return Err(DisconnectReason::Diverged(
                        "the leader never proposed the last transactions in the local log",
                    ));
                }
                if matches!(self.phase, LearnerPhase::CatchingUp { until: None, .. }) {
                    self.serve_after_commits(cx);
                }
                cx.push_output(CoreAction::Pinged { zxid: packet.zxid });
            }
            PacketType::Revalidate => {
                if is_probe_from(cx.settings.own, packet.data.as_deref().unwrap_or_default()) {
                    cx.push_output(CoreAction::Confirmed);
                } else {
                    self.steps.push_back(PendingAction::Revalidated(packet));
                    self.apply_pending_actions(cx)?;
                }
            }
            other => tracing::debug!(
                "ignoring unexpected {} packet from the leader",
                packet_name(other)
            ),
        }
        Ok(())
    }

    fn on_signal(&mut self, cx: &mut RoleContext<'_>, signal: Signal, packet: &QuorumPacket) {
        match signal {
            Signal::Beacon { is_enabled } => {
                if !is_enabled {
                    self.beacons = Beacons::Off;
                } else if !self.receives_beacons() {
                    let timeout_ms = cx.settings.failure_timeout_ms;
                    let monitor = timeout_ms.map(|ms| LeaderMonitor::new(cx, self.vote.leader, ms));
                    self.beacons = Beacons::On(monitor);
                }
                return;
            }
            Signal::SessionMoved(_) => {
                if let Some(session) = packet.data.as_deref().and_then(leading_session) {
                    cx.push_output(CoreAction::SessionMoved(session));
                }
            }
            // The peer, which owns the metadata, has already handled it.
            Signal::ClusterId => return,
            Signal::Handover => {
                self.expects_handover = true;
                return;
            }
            Signal::RelayPermit(permit) => {
                let relay = |link| ReportRelay::new(self.vote.leader, link, self.epoch, permit);
                self.relay = self.link.map(relay);
                return;
            }
            Signal::UriIdentities { is_enabled } => {
                return cx.configs.set_uri_identities(is_enabled);
            }
            Signal::ObserverSupport { .. } => return,
            Signal::Round(_) => {}
        }
        let echo = QuorumPacket::with_data(PacketType::Ping, packet.zxid, Bytes::new());
        self.send(cx, echo);
    }

    /// Appends a proposal to the log, and queues its ACK.
    pub(super) fn accept_proposal(
        &mut self,
        cx: &mut RoleContext<'_>,
        entry: ReceivedProposal,
    ) -> Result<(), DisconnectReason> {
        self.outstanding.push_back(entry.zxid);
        if !self.observes {
            self.to_ack.push_back(entry.zxid);
        }
        entry.append_to_history(cx, self.has_log(cx))?;
        if cx.history.unflushed_room() == 0 {
            self.flush_deadline
                .get_or_insert(cx.now + cx.settings.tick_ms);
        }
        Ok(())
    }

    /// Handles a commit, which must be for the oldest outstanding proposal.
    pub(super) fn on_commit(
        &mut self,
        cx: &mut RoleContext<'_>,
        commit: CommitNotice,
    ) -> Result<(), DisconnectReason> {
        let zxid = commit.zxid;
        match self.outstanding.front() {
            None => {
                tracing::warn!("Committing {zxid} without seeing txn");
                return Ok(());
            }
            Some(&oldest) if oldest == zxid => {}
            Some(oldest) => {
                let what =
                    format!("COMMIT {zxid}, but the oldest outstanding proposal is {oldest}");
                return Err(DisconnectReason::Protocol(what));
            }
        }
        self.outstanding.pop_front();
        self.confirmed = self.confirmed.max(zxid);
        // The usual case needs no queue: nothing is waiting for the disk.
        if self.steps.is_empty() && commit.designated.is_none() && !cx.history.is_backlogged() {
            self.perform_commit(cx, &commit)?;
            self.serve_if_ready(cx);
            return Ok(());
        }
        self.steps.push_back(PendingAction::Commit(commit));
        self.apply_pending_actions(cx)
    }

    /// Handles a flush of the local log.
    pub(super) fn on_flushed(&mut self, cx: &mut RoleContext<'_>) -> Result<(), DisconnectReason> {
        self.backlogged_since = None;
        let is_full = cx.history.unflushed_room() == 0;
        self.flush_deadline = is_full.then(|| cx.now + cx.settings.tick_ms);
        if self.is_up_to_date() {
            self.send_pending_acks(cx);
        }
        self.apply_pending_actions(cx)
    }

    pub(super) fn send_pending_acks(&mut self, cx: &mut RoleContext<'_>) {
        assert!(
            self.is_up_to_date(),
            "proposals are acknowledged only after NEWLEADER"
        );
        let flushed = cx.history.flushed_zxid();
        while let Some(zxid) = self.to_ack.pop_front_if(|zxid| *zxid <= flushed) {
            self.send(cx, QuorumPacket::without_data(PacketType::Ack, zxid));
        }
    }

    /// Applies the queued commits and responses in order, stopping at the first that must wait
    /// for the log to be flushed.
    pub(super) fn apply_pending_actions(
        &mut self,
        cx: &mut RoleContext<'_>,
    ) -> Result<(), DisconnectReason> {
        let flushed = cx.history.flushed_zxid();
        let is_backlogged = cx.history.is_backlogged();
        // A leader disconnects a follower with a hung disk, but gets no ACKs from an observer.
        let is_hung = is_backlogged
            && cx.settings.sync_timeout_ms()
                < cx.now - *self.backlogged_since.get_or_insert(cx.now);
        if is_hung {
            return Err(DisconnectReason::SlowDisk);
        }
        let is_ready = |step: &mut PendingAction| match step {
            PendingAction::Commit(commit) => {
                commit.zxid <= flushed || commit.designated.is_none() && !is_backlogged
            }
            PendingAction::Synced | PendingAction::Revalidated(_) => true,
        };
        while let Some(step) = self.steps.pop_front_if(is_ready) {
            match step {
                PendingAction::Commit(committed) => self.perform_commit(cx, &committed)?,
                PendingAction::Synced => {
                    let observers = self.phase.observers_mut();
                    if !observers.is_some_and(|observers| observers.route_sync(cx)) {
                        cx.push_output(CoreAction::Synced);
                    }
                }
                PendingAction::Revalidated(packet) => {
                    let observers = self.phase.observers_mut();
                    if !observers.is_some_and(|it| it.route_revalidation(cx, &packet)) {
                        let data = packet.data.unwrap_or_default();
                        cx.push_output(CoreAction::Revalidated { data });
                    }
                }
            }
        }
        self.serve_if_ready(cx);
        Ok(())
    }

    #[inline]
    fn perform_commit(
        &mut self,
        cx: &mut RoleContext<'_>,
        commit: &CommitNotice,
    ) -> Result<(), DisconnectReason> {
        let &CommitNotice { zxid, designated } = commit;
        assert!(zxid <= self.confirmed, "only the leader decides a commit");
        // The transaction may have been applied before this connection was made.
        if cx.history.committed_zxid() < zxid {
            if let Some(observers) = self.phase.observers_mut() {
                observers.inform_observers(cx, zxid, designated);
            }
            cx.history.commit_up_to(zxid);
            cx.push_output(CoreAction::Commit(zxid));
            if let Some(observers) = self.phase.observers_mut() {
                observers.synchronize_waiting_observers(cx);
            }
        }
        self.reconfigs.activate_on_commit(cx, commit)
    }

    /// Starts serving clients once all commits received so far have been applied, along with every
    /// request that an earlier connection to the same leader has delivered.
    pub(super) fn serve_after_commits(&mut self, cx: &mut RoleContext<'_>) {
        let last = self.steps.iter().rev().find_map(|step| match step {
            PendingAction::Commit(committed) => Some(committed.zxid),
            PendingAction::Synced | PendingAction::Revalidated(_) => None,
        });
        let received = last.unwrap_or(cx.history.committed_zxid());
        let LearnerPhase::CatchingUp { until, resumption } = &mut self.phase else {
            unreachable!("clients are served only after UPTODATE");
        };
        let rejoined_at = resumption.and_then(|resumption| resumption.rejoined_at);
        *until = rejoined_at.max(Some(received));
        self.serve_if_ready(cx);
    }

    /// Starts serving clients if two conditions hold. First, the leader has committed every
    /// transaction in the local database. Second, every transaction that the leader had committed
    /// when it sent UPTODATE has been applied.
    ///
    /// A fuzzy snapshot includes transactions after its zxid, so clients could otherwise read data
    /// that is newer than the zxid in the response. An Oxkeeper leader sends the commits for those
    /// transactions after UPTODATE, followed by a ping.
    #[inline]
    fn serve_if_ready(&mut self, cx: &mut RoleContext<'_>) {
        if let LearnerPhase::CatchingUp {
            until: Some(until),
            resumption,
        } = self.phase
            && (until..=self.confirmed).contains(&cx.history.committed_zxid())
        {
            self.start_serving(cx, resumption.is_some());
        }
    }

    #[cold]
    fn start_serving(&mut self, cx: &mut RoleContext<'_>, resumes: bool) {
        let limit = cx
            .settings
            .observers
            .master_limit
            .filter(|_| !self.observes);
        let observers = self.link.zip(limit).map(|(link, limit)| {
            let summary = self.summary.filter(|summary| summary.logs_moves);
            let master = ObserverMaster::new(
                cx,
                link,
                self.epoch,
                limit,
                summary,
                self.has_3_4_leader,
                self.has_older_leader,
            );
            Box::new(master)
        });
        self.phase.advance(LearnerPhase::Serving { observers });
        if cx.settings.supports_overtaking && !self.admission.is_legacy_leader {
            self.send(cx, switch_packet(true));
        }
        cx.push_output(CoreAction::Serve {
            role: if self.observes {
                ServingRole::Observing
            } else {
                ServingRole::Following
            },
            epoch: self.epoch,
            resumes,
        });
    }
}
