//! Filters the candidates of an election by the status in their votes.
//!
//! A vote can be stale, so the leader is admitted separately, when the member connects to it.

use ox_proto::{
    ClusterId, DataLossKind, DataState, DataStatus, LastZxidAndDigest, Notification, PeerState,
    RecoveryCommand, ServerId, Zxid,
};

use super::{MemberView, Recovery, RecoveryEffect, RoleView};
use crate::election::{Vote, VotingConstraints};
use crate::event::DiskRequest;
use crate::recovery::{
    AllowedSyncModes, PeerElectionStatus, RecoveryEvent, RefusalReason, check_admission,
    has_pending_recovery, min_candidate_rank,
};

/// The maximum number of peers whose reported recovery state is stored. This bounds the memory that
/// connections from unknown servers can consume.
const MAX_PEERS: usize = 1024;

/// The recovery state that a connected peer has reported in its election notifications.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PeerRecord {
    /// The recovery state, cluster ID and last transaction of the peer's data, or `None` for an
    /// Apache ZooKeeper peer, which does not report them.
    pub(super) status: Option<DataStatus>,
    /// The epoch in the peer's latest vote.
    epoch: i64,
    /// The most recently logged reason for refusing to vote for or follow this peer, kept to avoid
    /// duplicate log messages.
    logged: Option<RefusalReason>,
    /// The cluster ID that the peer reported together with a tree digest from the local history.
    /// It is recorded only while this member has no ID.
    pub(super) verified_cluster: Option<ClusterId>,
}

impl Recovery {
    pub(super) fn peer_status(&self, server: ServerId) -> Option<&DataStatus> {
        self.peers.get(&server)?.status.as_ref()
    }

    /// Returns the local status without its trailing handover no-ops, if only they conflict with the
    /// peer's standalone writes. A leader does not log its own handover, so it reuses that zxid.
    pub(super) fn status_before_handover(
        &self,
        view: &MemberView<'_>,
        theirs: Option<&DataStatus>,
    ) -> Option<DataStatus> {
        let (since, mut ours) = (theirs?.lineage.fork?.since, self.status(view.history));
        let zxid = view.history.last_zxid_before_handover();
        let is_conflict = zxid <= since && since < ours.tip.zxid;
        ours.tip = LastZxidAndDigest { zxid, digest: 0 };
        (is_conflict && ours.state == DataState::Healthy).then_some(ours)
    }

    /// Extends [`check_admission`] with the rules that depend on the log, epoch and configuration.
    pub(super) fn check_peer_data(
        &self,
        view: &MemberView<'_>,
        theirs: Option<&DataStatus>,
        standing: PeerElectionStatus,
    ) -> Result<AllowedSyncModes, RefusalReason> {
        if let Some(ours) = self.status_before_handover(view, theirs) {
            return check_admission(&ours, theirs, standing).and(Ok(AllowedSyncModes::Snapshot));
        }
        let ours = self.status(view.history);
        // Empty voters yield only to a voter. The local data may be just their empty tree, which
        // never gets a cluster ID: Apache ZooKeeper labels its snapshot with the start of the epoch.
        let may_be_empty =
            ours.tip.zxid.counter() == 0 && !ours.lineage.cluster.is_assigned() && !view.is_voter();
        match check_admission(&ours, theirs, standing) {
            Err(RefusalReason::Empty) if may_be_empty => Ok(AllowedSyncModes::Snapshot),
            // After an epoch without transactions, a received snapshot may be named after that epoch.
            // Replay would skip the leader's standalone writes, whose zxids are lower.
            Ok(AllowedSyncModes::Any)
                if (ours.is_empty() || may_be_empty)
                    && view.epochs.current > Some(0)
                    && theirs.is_some_and(|it| it.lineage.fork.is_some()) =>
            {
                Ok(AllowedSyncModes::Snapshot)
            }
            verdict => verdict,
        }
    }

    /// Returns the epoch and zxid up to which this member may have acknowledged history, or `None`
    /// if it has no vote.
    pub(super) fn rank(&self, view: &MemberView<'_>, ours: &DataStatus) -> Option<(i64, Zxid)> {
        let voters = view.configs.required_quorums().voters().len();
        min_candidate_rank(ours, view.epochs.current?, self.startup.acked_up_to, voters)
    }

    /// Returns the servers that this member may vote for or follow.
    pub(crate) fn voting_constraints(&self, view: &MemberView<'_>) -> VotingConstraints {
        use PeerElectionStatus::{Candidate, Elected};
        let status = self.status(view.history);
        let quorums = view.configs.required_quorums();
        let others = || {
            quorums
                .voters()
                .iter()
                .copied()
                .filter(|&id| id != view.own)
        };
        let disputed = self.disputed_voters(view);
        let is_refused = |id, standing| {
            let theirs = self.peer_status(id);
            match standing {
                Candidate if disputed.contains(&id) => true,
                Candidate if self.is_unverified_candidate(view, theirs) => false,
                Elected if self.keeps_tree_against(view, theirs) => true,
                _ => self.check_peer_data(view, theirs, standing).is_err(),
            }
        };
        // A member without data defers to the server that the operator marked, regardless of zxids.
        let is_chosen = |id| {
            let state = self.peer_status(id).map(|status| status.state);
            matches!(state, Some(DataState::Authoritative(_))) && !is_refused(id, Candidate)
        };
        let is_repairing = status.state == DataState::Recovering(DataLossKind::All);
        let defers = (status.is_empty() || is_repairing) && others().any(is_chosen);
        // A handover no-op must not outrank standalone writes that would otherwise win.
        let before_handover = others().find_map(|id| {
            let record = self.peers.get(&id)?;
            let can_win = record.status?.state == DataState::Forked
                && view.epochs.encoded_current_epoch() <= record.epoch
                && !is_refused(id, Candidate);
            self.status_before_handover(view, record.status.as_ref().filter(|_| can_win))
        });
        let rank = match self.rank(view, &before_handover.unwrap_or(status)) {
            Some(rank) => rank,
            None if is_repairing && defers => (0, Zxid::ZERO),
            None => (-1, Vote::NO_DATABASE_ZXID),
        };
        let refused_candidates = others()
            .filter(|&id| is_refused(id, Candidate) || defers && !is_chosen(id))
            .collect();
        VotingConstraints {
            emptied: self.emptied_voters(view, &refused_candidates),
            status,
            rank,
            is_electable: !defers && status.state.is_complete(),
            refused_candidates,
            refused_leaders: others().filter(|&id| is_refused(id, Elected)).collect(),
            disputed,
        }
    }

    /// Records the status in a peer's notification.
    pub(crate) fn on_peer_status(
        &mut self,
        view: &MemberView<'_>,
        from: ServerId,
        vote: &Notification,
    ) {
        if view.own == from || self.peers.len() >= MAX_PEERS && !self.peers.contains_key(&from) {
            return;
        }
        let verified_cluster = self.verify_cluster_id(view, vote);
        let record = self.peers.entry(from).or_default();
        (record.status, record.epoch) = (vote.data, vote.peer_epoch);
        record.verified_cluster = verified_cluster.or(record.verified_cluster);
        self.revoke_outdated_authoritative_state(view);
        self.adopt_cluster_id_from_vote(view, from, vote);
    }

    /// Discards the status of a disconnected peer, which may restart with different data.
    pub(crate) fn on_peer_closed(&mut self, server: ServerId) {
        self.peers.remove(&server);
    }

    /// Clears the authoritative flag that `oxkeeper recover` set on this member's data, if the flag
    /// is outdated. It is outdated if so many voters were recovered more recently that this member
    /// can no longer be elected.
    ///
    /// The latest recovery time among those voters is stored, so that the next `recover` is ordered
    /// after it even if the local clock is behind.
    fn revoke_outdated_authoritative_state(&mut self, view: &MemberView<'_>) {
        let ours = self.status(view.history);
        if ours.state != DataState::Authoritative(RecoveryCommand::Recover) {
            return;
        }
        let later_recovery = |id| {
            let theirs = self.peer_status(id).filter(|theirs| !theirs.is_empty())?;
            let is_other = theirs.lineage.cluster != ours.lineage.cluster;
            (is_other && !has_pending_recovery(theirs, &ours)).then_some(theirs.lineage.restored_at)
        };
        let quorums = view.configs.required_quorums();
        let mut possible = quorums.new_ack_tracker();
        let mut latest = None;
        for &id in quorums.voters() {
            match later_recovery(id) {
                Some(at) => latest = latest.max(Some(at)),
                None => _ = possible.add(id),
            }
        }
        if let Some(restored_at) = latest.filter(|_| !possible.has_all_quorums()) {
            tracing::error!(
                "cannot complete the recovery: the other members were recovered or restored \
                 at a later time, or this server's clock is behind. Run 'oxkeeper recover' \
                 again. {} (oxkeeper doctor explain ID-1)",
                self.startup.advice
            );
            let tip = ours.tip;
            self.apply(RecoveryEvent::Outvoted { tip, restored_at });
        }
    }

    /// Handles a vote whose status has been recorded, if its sender is a candidate.
    pub(crate) fn on_vote(&mut self, view: &MemberView<'_>, from: ServerId, vote: &Notification) {
        let is_candidate = vote.state == Some(PeerState::Looking)
            && vote.leader == from
            && view.configs.committed().voting_weight(from) > 0;
        if !is_candidate || !self.peers.contains_key(&from) {
            return;
        }
        let ours = self.status(view.history);
        let can_vote = ours.is_empty() && view.epochs.current.is_some();
        if let Some(marked) = vote.data.filter(|it| has_pending_recovery(&ours, it))
            && self.may_repair()
            && !can_vote
        {
            return self.begin_repair(marked.lineage.cluster);
        }
        // Apache votes with the first zxid of an epoch even if it is empty.
        let has_data = vote
            .data
            .map_or(vote.zxid.counter() > 0, |it| !it.is_empty());
        let outranks = |epoch| epoch > 0 && vote.peer_epoch <= i64::from(epoch);
        match self.check_peer_data(view, vote.data.as_ref(), PeerElectionStatus::Candidate) {
            // Empty members that started first must not outvote the data with their later epoch.
            Ok(_) if can_vote && has_data && vote.zxid >= Zxid::ZERO => {
                let is_busy = matches!(view.role, RoleView::Waiting | RoleView::Standalone);
                if view.epochs.current.is_some_and(outranks) && !is_busy && !view.needs_reload {
                    tracing::warn!(
                        sid = from.0,
                        "this member has no data; restarting the election in favor of a \
                         member that has data"
                    );
                    self.request(DiskRequest::ResetEpoch);
                    self.effects.push(RecoveryEffect::EndRole);
                }
            }
            Ok(_)
            | Err(
                RefusalReason::Fenced
                | RefusalReason::NoVote
                | RefusalReason::Empty
                | RefusalReason::Unelectable,
            ) => {}
            Err(refusal) => self.log_refusal(view, from, refusal),
        }
    }

    fn log_refusal(&mut self, view: &MemberView<'_>, server: ServerId, refusal: RefusalReason) {
        let record = self.peers.entry(server).or_default();
        if record.logged.replace(refusal) == Some(refusal) {
            return;
        }
        let theirs = record.status.unwrap_or_default().lineage.cluster;
        let caution = match refusal {
            RefusalReason::OtherCluster | RefusalReason::Empty => {
                "First check which members have your znodes: if a majority restarted with empty \
                 directories, do not repair the rest, which hold the only copy. "
            }
            _ => "",
        };
        let advice = if view.is_serving {
            "If that member's directory is wrong, run 'oxkeeper repair-from-peers zoo.cfg' there \
                 and restart it."
        } else if view.can_lead() {
            &self.startup.advice
        } else {
            "If the other members have the right data, run 'oxkeeper repair-from-peers zoo.cfg', \
             and restart this member. It cannot lead, so to keep its data instead, stop all members, \
             move the voters' version-2 directories to a backup location, and replace them with \
             copies of its own"
        };
        tracing::error!(
            sid = server.0,
            "cannot vote for or follow server {}: {refusal} (peer cluster ID: {theirs}, \
             local cluster ID: {}). {caution}{advice} (oxkeeper doctor explain ID-1)",
            server.0,
            self.cluster_id(),
        );
    }

    /// Handles the election of a leader that this member must not follow.
    pub(crate) fn on_excluded(
        &mut self,
        view: &MemberView<'_>,
        leader: ServerId,
        followers: &[ServerId],
    ) {
        let lineage = |id| self.peer_status(id).copied().unwrap_or_default().lineage;
        let theirs = lineage(leader);
        // Followers with another cluster ID still follow an earlier process of that server.
        let is_stale = |&id: &ServerId| lineage(id).cluster.conflicts_with(theirs.cluster);
        let verdict =
            self.check_peer_data(view, self.peer_status(leader), PeerElectionStatus::Elected);
        let Err(refusal) = verdict else {
            return;
        };
        if refusal == RefusalReason::Unelectable || followers.iter().any(is_stale) {
            return;
        }
        let DataStatus { state, tip, .. } = self.status(view.history);
        // Empty voters yield to a member with data, but only if they can elect it.
        let is_electable = state.is_complete() && view.can_lead();
        if refusal == RefusalReason::Empty && is_electable {
            return;
        }
        self.excluded = Some(refusal);
        self.log_refusal(view, leader, refusal);
        // Data that is known to be wrong is repaired even if this process has served it.
        if self.may_repair() || self.startup.repairs && refusal == RefusalReason::Fenced {
            self.begin_repair(theirs.cluster);
        } else if refusal == RefusalReason::OtherTree {
            self.apply(RecoveryEvent::Conflict(tip));
        } else if refusal != RefusalReason::Empty {
            let restored_at = theirs.restored_at;
            self.apply(RecoveryEvent::Outvoted { tip, restored_at });
        }
    }
}
