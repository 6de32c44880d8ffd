//! The learner's synchronization phase, from DIFF, TRUNC or SNAP to UPTODATE.
//!
//! Invariant: NEWLEADER is acknowledged only after all committed transactions that preceded it are
//! durable, and the current epoch has been stored after them (ZOOKEEPER-3911, 4643, 4646). Source:
//! `Learner.java` (`syncWithLeader`); quorum.md 8.

use std::collections::VecDeque;

use ox_proto::{PacketType, QuorumPacket, Zxid};

use super::phase::{Resumption, SyncBase};
use super::transaction::{CommitNotice, ReceivedProposal};
use super::{Learner, LearnerPhase, PendingAction};
use crate::context::RoleContext;
use crate::disconnect_reason::{DisconnectReason, unexpected_packet_error};
use crate::event::{DiskRequest, QuarantinePolicy};
use crate::output::{CoreAction, NetworkAction};
use crate::report::ReportKind;
use crate::resumption::EpochSummary;
use crate::signal::Signal;

impl Learner {
    /// Handles DIFF, TRUNC or SNAP.
    pub(super) fn on_sync_mode(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: &QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        let (zxid, last) = (packet.zxid, cx.history.last_zxid());
        match packet.r#type {
            PacketType::Diff => {
                let message = format!("Getting a diff from the leader {zxid}");
                cx.report_sync(self.upstream_server(), message);
                self.begin_log_sync(cx, last);
            }
            // This would leave a gap in the log.
            PacketType::Trunc if zxid > last => {
                return Err(unexpected_packet_error(
                    packet,
                    "beyond the local last zxid",
                ));
            }
            // The tail came from this same leader, which may have counted our ACKs for it. Keep it,
            // and skip the entries that are sent again (quorum.md 6.4).
            PacketType::Trunc if last.epoch() == self.epoch => {
                tracing::info!(
                    "not truncating the log entries after {zxid}, because the current \
                     leader proposed them"
                );
                self.kept = Some(last);
                self.begin_log_sync(cx, zxid);
            }
            PacketType::Trunc => {
                let message = format!("Truncating log to get in sync with the leader {zxid}");
                tracing::warn!("{message}");
                cx.report(ReportKind::Synchronizing(self.upstream_server()), message);
                let reload = zxid < cx.history.committed_zxid();
                // This server did not commit its own proposals, and neither did the next leader.
                let is_unacknowledged = !reload
                    && cx.held.is_some_and(|it| {
                        it.leader == cx.settings.own
                            && it.epoch == zxid.epoch()
                            && it.precedes(self.epoch, None)
                    });
                cx.push_disk_request(DiskRequest::Truncate {
                    to: zxid,
                    reload,
                    is_unacknowledged,
                });
                self.phase.advance(LearnerPhase::Truncating);
            }
            PacketType::Snap => {
                let message = format!("Getting a snapshot from leader {zxid}");
                cx.report_sync(self.upstream_server(), message);
                cx.push_output(CoreAction::DiscardDatabase);
                self.phase.advance(LearnerPhase::ReceivingSnapshot);
            }
            _ => {
                return Err(unexpected_packet_error(
                    packet,
                    "instead of DIFF, TRUNC or SNAP",
                ));
            }
        }
        Ok(())
    }

    /// Starts receiving the leader's transactions. The local log matches the leader's log up to
    /// `sync_zxid`.
    pub(super) fn begin_log_sync(&mut self, cx: &mut RoleContext<'_>, sync_zxid: Zxid) {
        self.confirmed = sync_zxid;
        self.phase.advance(LearnerPhase::Syncing(SyncBase::Log {
            is_epoch_announced: false,
        }));
        // Without an epoch, received records could be mistaken for standalone writes.
        if self.has_log(cx) && cx.epochs.current <= Some(0) {
            self.announce_epoch(cx);
        }
    }

    /// Announces the new epoch on disk, once. The disk may contain data of an epoch above
    /// `currentEpoch` only after that (quorum.md 8.2).
    fn announce_epoch(&mut self, cx: &mut RoleContext<'_>) {
        if let LearnerPhase::Syncing(SyncBase::Log { is_epoch_announced }) = &mut self.phase
            && !std::mem::replace(is_epoch_announced, true)
        {
            cx.push_disk_request(DiskRequest::AnnounceEpoch(self.epoch));
        }
    }

    /// Appends a committed transaction of the leader's history. An ordinary failover has none from a
    /// later epoch, which saves the syncs of the announcement.
    fn append_synchronized_txn(
        &mut self,
        cx: &mut RoleContext<'_>,
        entry: ReceivedProposal,
    ) -> Result<(), DisconnectReason> {
        let has_log = self.has_log(cx);
        if has_log && cx.epochs.current < Some(entry.zxid.epoch()) {
            self.announce_epoch(cx);
        }
        entry.append_to_history(cx, has_log)
    }

    /// Handles a fully received snapshot, which has replaced the database.
    pub(super) fn on_snapshot_received(
        &mut self,
        cx: &mut RoleContext<'_>,
        shared: Zxid,
    ) -> Result<(), DisconnectReason> {
        if !self.is_receiving_snapshot() {
            return Err(DisconnectReason::Protocol(
                "a snapshot without a SNAP packet".into(),
            ));
        }
        self.confirmed = cx.history.last_zxid();
        self.phase
            .advance(LearnerPhase::Syncing(SyncBase::Snapshot { shared }));
        cx.push_disk_request(DiskRequest::AnnounceEpoch(self.epoch));
        self.drain_backlog(cx)
    }

    /// Handles a packet between the start of synchronization and NEWLEADER.
    pub(super) fn on_sync_packet(
        &mut self,
        cx: &mut RoleContext<'_>,
        base: SyncBase,
        packet: QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        match packet.r#type {
            PacketType::Proposal => self.buffer_proposal(cx, packet),
            PacketType::Commit | PacketType::CommitAndActivate => {
                let entry = self
                    .proposed
                    .pop_front_if(|entry| entry.zxid == packet.zxid);
                let entry =
                    entry.ok_or_else(|| unexpected_packet_error(&packet, "out of order"))?;
                let committed = CommitNotice::from_packet(&packet)?;
                self.accept_committed_txn(cx, base, entry)?;
                self.reconfigs.activate_on_commit(cx, &committed)
            }
            PacketType::Inform | PacketType::InformAndActivate => {
                let committed = CommitNotice::from_packet(&packet)?;
                let entry = self.parse_inform(cx, packet)?;
                self.accept_committed_txn(cx, base, entry)?;
                self.reconfigs.activate_on_commit(cx, &committed)
            }
            PacketType::NewLeader => self.on_new_leader(cx, base, &packet),
            // An established leader may already be sending pings.
            _ => Ok(()),
        }
    }

    /// Buffers a proposal that must not be logged yet.
    fn buffer_proposal(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        let entry = self.parse_proposal(cx, packet)?;
        self.proposed.push_back(entry);
        Ok(())
    }

    /// Logs a committed transaction of the leader's history, or applies it to the received
    /// snapshot.
    fn accept_committed_txn(
        &mut self,
        cx: &mut RoleContext<'_>,
        base: SyncBase,
        entry: ReceivedProposal,
    ) -> Result<(), DisconnectReason> {
        self.confirmed = self.confirmed.max(entry.zxid);
        if matches!(base, SyncBase::Snapshot { .. }) {
            let record = entry.record;
            cx.push_output(CoreAction::Apply { record });
            return Ok(());
        }
        if self.reconfigs.has_unconfirmed() {
            self.reconfigs.deferred.push(entry);
            return Ok(());
        }
        self.append_synchronized_txn(cx, entry)
    }

    /// Handles NEWLEADER, which marks the end of the leader's history.
    fn on_new_leader(
        &mut self,
        cx: &mut RoleContext<'_>,
        base: SyncBase,
        packet: &QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        if packet.zxid != Zxid::new(self.epoch, 0) {
            return Err(unexpected_packet_error(packet, "with the wrong epoch"));
        }
        self.has_3_4_leader = packet.data.is_none();
        self.reconfigs.read_new_config(cx, packet)?;
        for entry in std::mem::take(&mut self.reconfigs.deferred) {
            self.append_synchronized_txn(cx, entry)?;
        }
        let by_snapshot = matches!(base, SyncBase::Snapshot { .. });
        self.phase.advance(LearnerPhase::Entering { by_snapshot });
        if let SyncBase::Snapshot { shared } = base {
            let policy = self.choose_quarantine_policy(cx.history.last_zxid(), shared);
            cx.push_disk_request(DiskRequest::Install(policy));
        } else if !self.has_log(cx) {
            // Without a log the disk lacks this epoch's history, so `currentEpoch` is not updated.
            return self.finish_sync(cx, by_snapshot);
        }
        // Queued after all appends: the data must be durable before the epoch.
        cx.push_disk_request(DiskRequest::StoreCurrentEpoch(self.epoch));
        Ok(())
    }

    /// Returns whether the leader is writing `epoch`, or was elected with a zxid of that epoch.
    pub(crate) fn is_leader_log_in_epoch(&self, epoch: u32) -> bool {
        epoch == self.epoch || epoch == self.vote.zxid.epoch()
    }

    /// Decides which local transactions, up to `last_zxid`, must be preserved in the quarantine
    /// directory because the leader's snapshot may lack them. It includes those up to `shared`.
    ///
    /// Comparing zxids is not enough, because members that were rolled back can reuse an epoch. The
    /// zxids of this server's last epoch are comparable if the leader has one of the same
    /// transactions from that epoch, or the same term. Either proves that it had a single leader.
    fn choose_quarantine_policy(&self, last_zxid: Zxid, shared: Zxid) -> QuarantinePolicy {
        let is_comparable = last_zxid.epoch() > 0 && shared.epoch() == last_zxid.epoch();
        let is_proven = match self.admission.term_end {
            Some(end) => last_zxid <= end,
            None => self.admission.shares_last_epoch && last_zxid.epoch() == self.epoch,
        };
        let contained = match last_zxid.epoch() {
            epoch if is_comparable && epoch == self.epoch => last_zxid,
            // This already reflects the end of the term, whereas a vote may be stale.
            _ if self.admission.term_end.is_some() => shared,
            epoch if is_comparable && epoch == self.vote.zxid.epoch() => self.vote.zxid,
            _ => shared,
        };
        match contained.max(shared) {
            _ if last_zxid == Zxid::ZERO => QuarantinePolicy::Nothing,
            _ if shared == Zxid::ZERO || self.admission.needs_snapshot => QuarantinePolicy::All,
            _ if self.admission.may_have_other_tree => QuarantinePolicy::All,
            _ if is_proven => QuarantinePolicy::UntilPurge,
            contained if last_zxid <= contained => QuarantinePolicy::Temporarily,
            contained => QuarantinePolicy::After(contained),
        }
    }

    pub(super) fn finish_sync(
        &mut self,
        cx: &mut RoleContext<'_>,
        by_snapshot: bool,
    ) -> Result<(), DisconnectReason> {
        let compares_trees = self.admission.compares_trees && !by_snapshot;
        if by_snapshot {
            self.confirmed = cx.history.last_zxid();
        }
        if let Some(link) = self.link {
            let after_ms = cx.settings.sync_timeout_ms();
            cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
        }
        self.apply_previously_committed_txns(cx)?;
        if compares_trees {
            // A leader whose tree no quorum shares must not be established.
            self.phase
                .advance(LearnerPhase::Comparing { since: cx.now });
        } else {
            self.await_up_to_date(cx, by_snapshot);
        }
        Ok(())
    }

    /// Acknowledges NEWLEADER, which the leader answers with UPTODATE.
    pub(super) fn await_up_to_date(&mut self, cx: &mut RoleContext<'_>, by_snapshot: bool) {
        self.phase.advance(LearnerPhase::AwaitingUpToDate {
            by_snapshot,
            commits: VecDeque::new(),
        });
        self.ack_new_leader(cx);
    }

    fn ack_new_leader(&mut self, cx: &mut RoleContext<'_>) {
        let is_entered = !self.has_log(cx) || cx.epochs.current == Some(self.epoch);
        assert!(is_entered, "the current epoch must be durable");
        let zxid = Zxid::new(self.epoch, 0);
        self.send(cx, QuorumPacket::without_data(PacketType::Ack, zxid));
    }

    /// Applies the logged transactions that were committed before this learner connected.
    fn apply_previously_committed_txns(
        &mut self,
        cx: &mut RoleContext<'_>,
    ) -> Result<(), DisconnectReason> {
        let entries = cx.history.entries_after(cx.history.committed_zxid());
        let ready: Vec<_> = entries
            .map(|entry| entry.zxid)
            .take_while(|&zxid| zxid <= self.confirmed)
            .collect();
        let commits = ready.into_iter().map(CommitNotice::without_reconfig);
        self.steps.extend(commits.map(PendingAction::Commit));
        self.apply_pending_actions(cx)
    }

    /// Handles a packet between the ACK of NEWLEADER and UPTODATE.
    pub(super) fn on_packet_before_uptodate(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        let LearnerPhase::AwaitingUpToDate {
            by_snapshot,
            ref mut commits,
        } = self.phase
        else {
            unreachable!("the caller has checked the phase");
        };
        match packet.r#type {
            PacketType::Proposal => self.buffer_proposal(cx, packet),
            PacketType::Commit | PacketType::CommitAndActivate => {
                commits.push_back(CommitNotice::from_packet(&packet)?);
                Ok(())
            }
            PacketType::Inform | PacketType::InformAndActivate => {
                commits.push_back(CommitNotice::from_packet(&packet)?);
                let entry = self.parse_inform(cx, packet)?;
                self.proposed.push_back(entry);
                Ok(())
            }
            PacketType::Ping => {
                if let Some(Signal::UriIdentities { is_enabled }) = Signal::from_zxid(packet.zxid) {
                    self.has_older_leader = false;
                    cx.configs.set_uri_identities(is_enabled);
                }
                Ok(())
            }
            PacketType::UpToDate => {
                if self.has_older_leader {
                    cx.configs.set_uri_identities(false);
                }
                self.summary = EpochSummary::from_packet(&packet);
                let commits = std::mem::take(commits);
                self.on_up_to_date(cx, by_snapshot, commits)
            }
            _ => Ok(()),
        }
    }

    fn decide_resumption(&self, cx: &RoleContext<'_>) -> Option<Resumption> {
        let (held, summary) = (cx.held?, self.summary);
        let is_same_route =
            held.leader == self.vote.leader && !held.is_relayed && self.master.is_none();
        if held.epoch != self.epoch {
            // Only an observer master that relays the summary marks stale requests.
            let resumes = held.precedes(self.epoch, summary.map(|summary| summary.previous_epoch))
                && (self.master.is_none() || summary.is_some());
            return resumes.then_some(Resumption { rejoined_at: None });
        }
        let summary = summary.filter(|_| is_same_route)?;
        let rejoined_at = Some(summary.last_proposed).filter(|zxid| zxid.counter() > 0);
        Some(Resumption { rejoined_at })
    }

    fn on_up_to_date(
        &mut self,
        cx: &mut RoleContext<'_>,
        by_snapshot: bool,
        commits: VecDeque<CommitNotice>,
    ) -> Result<(), DisconnectReason> {
        self.reconfigs
            .activate_new_config(cx, self.epoch, self.confirmed)?;
        let resumption = self.decide_resumption(cx);
        self.phase.advance(LearnerPhase::CatchingUp {
            until: None,
            resumption,
        });
        self.ack_new_leader(cx);
        if self.observes {
            // Uncommitted proposals are sent again as INFORM packets.
            self.proposed
                .retain(|entry| commits.iter().any(|commit| commit.zxid == entry.zxid));
            self.last_proposed = self.proposed.back().map(|entry| entry.zxid);
        }
        for entry in std::mem::take(&mut self.proposed) {
            self.accept_proposal(cx, entry)?;
        }
        for committed in commits {
            self.on_commit(cx, committed)?;
        }
        self.send_pending_acks(cx);
        if !by_snapshot {
            self.serve_after_commits(cx);
        }
        Ok(())
    }
}
