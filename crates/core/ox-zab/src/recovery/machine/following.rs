//! Admits a leader on the connection that synchronizes, and adopts its lineage.
//!
//! Invariant: a member counts towards a new epoch only if the leader has all history that the
//! member may have acknowledged.
//!
//! A *legacy* leader sends no status in LEADERINFO: it runs Apache ZooKeeper, or is reached through an
//! observer master that does. Only in the second case do its votes have a status, which is used instead.

use ox_proto::{
    ClusterId, DataDirMetadata, DataLineage, DataLossKind, DataState, DataStatus,
    LastZxidAndDigest, Notification, PeerState, ServerId, Zxid,
};

use super::{MemberView, Recovery, RecoveryEffect, RoleView};
use crate::disconnect_reason::DisconnectReason;
use crate::election::Vote;
use crate::epochs::PersistedEpochs;
use crate::event::DiskRequest;
use crate::handshake::LeaderStatus;
use crate::history::LogHistory;
use crate::recovery::{
    AllowedSyncModes, PeerElectionStatus, RecoveryEvent, RefusalReason, has_pending_recovery,
    is_disputed_tree, next_metadata,
};

/// The terms on which a member follows its leader.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Admission {
    pub(crate) needs_snapshot: bool,
    /// The last zxid that is compared with the leader's.
    pub(crate) last: Zxid,
    /// Whether this member's ACKEPOCH may count towards the quorum.
    pub(crate) is_counted: bool,
    pub(crate) is_legacy_leader: bool,
    /// Whether this member has no data, and did not start with an `initialize` file.
    pub(crate) is_uninitialized: bool,
    /// Whether the tree must be compared with the leader's before NEWLEADER is acknowledged.
    pub(crate) compares_trees: bool,
    /// Whether the tree may differ from the leader's in a way that no transaction explains. A
    /// snapshot at another zxid cannot rule that out.
    pub(crate) may_have_other_tree: bool,
    /// Whether the leader has the same term for the epoch of the last zxid, and so the same
    /// transactions under its zxids.
    pub(crate) shares_last_epoch: bool,
    /// The leader's last zxid in the term of the last local transaction, if that term has ended and
    /// both know it.
    pub(crate) term_end: Option<Zxid>,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct AdmittedLeader {
    /// The status of the leader's data, or `None` for Apache ZooKeeper.
    pub(super) status: Option<DataStatus>,
    /// The lineage that this member adopts once it has synchronized.
    pub(super) lineage: DataLineage,
    /// The cluster ID that the leader has assigned or proposed.
    cluster: ClusterId,
    /// Whether the local tree was loaded from a snapshot that this leader sent.
    pub(super) by_snapshot: bool,
    /// The ID of a legacy leader.
    legacy_server: Option<ServerId>,
}

/// What this member knows about the leader that has sent LEADERINFO.
struct ElectedLeader<'a> {
    vote: Vote,
    /// The status in LEADERINFO, or `None` for a legacy leader.
    reported: Option<&'a LeaderStatus>,
    /// The status of the leader's data, or `None` for Apache ZooKeeper.
    status: Option<DataStatus>,
}

impl ElectedLeader<'_> {
    /// Returns the cluster ID that the leader has assigned or proposed.
    fn cluster_id(&self) -> ClusterId {
        let cluster = self.status.unwrap_or_default().lineage.cluster;
        match self.reported {
            Some(reported) if !cluster.is_assigned() => reported.proposed_cluster,
            _ => cluster,
        }
    }

    /// Returns the leader's current epoch and last zxid.
    fn rank(&self) -> (i64, Zxid) {
        match self.reported {
            Some(reported) => (reported.current_epoch, reported.data.tip.zxid),
            None => (self.vote.peer_epoch, self.vote.zxid),
        }
    }
}

impl Recovery {
    /// Returns the status that this member reports to its own learners. An observer master under
    /// Apache ZooKeeper reports none, because it relays Apache's digests.
    pub(crate) fn leader_status(
        &self,
        history: &LogHistory,
        epochs: PersistedEpochs,
    ) -> Option<LeaderStatus> {
        self.admitted
            .is_none_or(|it| it.status.is_some())
            .then(|| LeaderStatus {
                current_epoch: epochs.encoded_current_epoch(),
                proposed_cluster: self.startup.metadata.proposed_cluster,
                data: self.status(history),
                terms: self.leader_terms.clone(),
            })
    }

    /// Handles LEADERINFO from the leader that `vote` elected for `epoch`. Returns `None` if this
    /// member must not follow it.
    pub(crate) fn on_leader_info(
        &mut self,
        view: &MemberView<'_>,
        vote: Vote,
        epoch: u32,
        reported: Option<&LeaderStatus>,
    ) -> Option<Admission> {
        // The steps below use the local status from before `store_state_before_sync` changes it.
        let ours = self.status(view.history);
        self.leader_terms = reported
            .map(|leader| leader.terms.clone())
            .unwrap_or_default();
        let term_end = self.leader_term_end(ours.tip.zxid);
        let leader = self.identify_leader(vote, reported, &ours)?;
        self.check_leader_data(view, &leader)?;
        self.check_leader_tree(view, &leader, &ours)?;

        // A confirmation remains valid under the same leader.
        let is_reconnecting = self.has_served && ours.tip.zxid.epoch() == epoch;
        self.is_tree_unconfirmed |= !ours.lineage.cluster.is_assigned() && !is_reconnecting;
        let lineage = self.store_state_before_sync(&leader, &ours);

        // The state that has just been stored decides whether a DIFF is allowed.
        let needs_snapshot = self.check_leader_data(view, &leader)? == AllowedSyncModes::Snapshot
            || self.epoch_with_gap == Some(epoch);
        self.admitted = Some(AdmittedLeader {
            status: leader.status,
            lineage,
            cluster: leader.cluster_id(),
            by_snapshot: false,
            legacy_server: reported.is_none().then_some(vote.leader),
        });
        Some(self.build_admission(view, &leader, &ours, needs_snapshot, term_end))
    }

    /// Finds the status of the elected leader's data. Returns `None` if this member needs that status,
    /// and has received neither it nor a vote from the leader.
    fn identify_leader<'a>(
        &self,
        vote: Vote,
        reported: Option<&'a LeaderStatus>,
        ours: &DataStatus,
    ) -> Option<ElectedLeader<'a>> {
        let has_identity = ours.lineage.cluster.is_assigned() || ours.state == DataState::Forked;
        let status = match (reported, self.peers.get(&vote.leader)) {
            (Some(reported), _) => Some(reported.data),
            // That leader was in the same quorum, and has not voted since.
            (None, record) if self.is_leader_designated => {
                record.and_then(|record| record.status).and(Some(*ours))
            }
            (None, None) if has_identity => {
                tracing::warn!(
                    sid = vote.leader.0,
                    "received no cluster ID from the elected leader; starting a new election"
                );
                return None;
            }
            (None, record) => record.and_then(|record| record.status),
        };
        Some(ElectedLeader {
            vote,
            reported,
            status,
        })
    }

    /// Returns how this member may synchronize with the leader in its current state, or `None` if it
    /// must not.
    fn check_leader_data(
        &self,
        view: &MemberView<'_>,
        leader: &ElectedLeader<'_>,
    ) -> Option<AllowedSyncModes> {
        let verdict =
            self.check_peer_data(view, leader.status.as_ref(), PeerElectionStatus::Elected);
        if let Err(refusal) = verdict {
            tracing::warn!(
                sid = leader.vote.leader.0,
                "cannot follow the elected leader: {refusal}; starting a new election"
            );
        }
        verdict.ok()
    }

    /// Returns `None` if the leader has another tree at the same zxid, and the local one must be kept.
    fn check_leader_tree(
        &self,
        view: &MemberView<'_>,
        leader: &ElectedLeader<'_>,
        ours: &DataStatus,
    ) -> Option<()> {
        let sid = leader.vote.leader.0;
        if self.keeps_tree_against(view, leader.status.as_ref()) {
            tracing::warn!(
                sid,
                "not following the elected leader, because its tree differs and a majority may \
                 have the local one; starting a new election"
            );
            return None;
        }
        let replaces_tree = leader
            .status
            .is_some_and(|theirs| is_disputed_tree(ours, &theirs));
        if replaces_tree {
            tracing::warn!(
                sid,
                "the leader has another tree at zxid {}, and the local data has no cluster ID; \
                 requesting a snapshot",
                ours.tip.zxid
            );
        }
        Some(())
    }

    /// Stores the metadata that must be durable before any of the leader's data arrives. Returns the
    /// lineage that this member has once it has synchronized.
    fn store_state_before_sync(
        &mut self,
        leader: &ElectedLeader<'_>,
        ours: &DataStatus,
    ) -> DataLineage {
        // All ensembles share a new tree, so its ID may be another ensemble's, and must not label
        // the data of a leader without one. A legacy leader does not report its proposal.
        let unlabelled = leader.reported.filter(|reported| {
            !reported.data.lineage.cluster.is_assigned()
                && ours.lineage.cluster.is_assigned()
                && ours.lineage.cluster != reported.proposed_cluster
                && ours.state == DataState::Healthy
                && ours.tip.digest == LastZxidAndDigest::NEW_TREE_DIGEST
        });
        let lineage = match unlabelled {
            Some(reported) => reported.data.lineage,
            None => lineage_after_sync(ours, leader.status),
        };
        let is_adopted = ours.state == DataState::Forked
            && leader
                .status
                .is_some_and(|theirs| theirs.state == DataState::Healthy);
        if ours.is_empty() || is_adopted || unlabelled.is_some() {
            // After a crash, the leader's data must not be mistaken for part of our fork or of an
            // earlier cluster.
            self.apply(RecoveryEvent::Synchronized(lineage));
        } else if ours.state == DataState::Recovering(DataLossKind::Log) {
            // The logs that the leader sends will hide the fact that one is missing.
            self.request(DiskRequest::StoreMetadata(self.startup.metadata));
        }
        lineage
    }

    /// Decides what ACKEPOCH reports to an admitted leader, and what synchronization must verify.
    fn build_admission(
        &self,
        view: &MemberView<'_>,
        leader: &ElectedLeader<'_>,
        ours: &DataStatus,
        needs_snapshot: bool,
        term_end: Option<Zxid>,
    ) -> Admission {
        let status = leader.status.as_ref();
        let compared = self.status_before_handover(view, status).unwrap_or(*ours);
        let tip = compared.tip;
        let is_leader_current = match self.rank(view, &compared) {
            Some(rank) => rank <= leader.rank(),
            None => status.is_some_and(|theirs| has_pending_recovery(&compared, theirs)),
        };
        let is_log_lost = ours.state == DataState::Recovering(DataLossKind::Log);
        Admission {
            needs_snapshot,
            last: tip.zxid,
            // Otherwise ACKEPOCH reports all history, and the leader makes the comparison.
            is_counted: is_leader_current || !(needs_snapshot || is_log_lost),
            is_legacy_leader: leader.reported.is_none(),
            is_uninitialized: ours.is_uninitialized,
            compares_trees: self.is_tree_unconfirmed
                && status.is_some_and(|theirs| theirs.tip.digest != 0 && theirs.tip != tip),
            may_have_other_tree: self.is_tree_unconfirmed
                && !ours.lineage.cluster.is_assigned()
                && status.is_some_and(|theirs| theirs.tip.digest == 0 || theirs.tip != tip),
            term_end,
            shares_last_epoch: leader.reported.is_some_and(|reported| {
                compared
                    .lineage
                    .shares_epoch(&reported.data.lineage, tip.zxid.epoch())
            }),
        }
    }

    /// Handles DIFF, TRUNC or SNAP. The leader's cluster ID is stored as a proposal before any of
    /// its history.
    pub(crate) fn on_sync_started(&mut self) {
        if let Some(admitted) = self.admitted {
            self.accept_proposed_cluster_id(admitted.cluster);
        }
    }

    /// Handles the leader's snapshot, whose znodes show that it includes the local history up to
    /// `shared`. Returns that zxid, raised to the start of the last local epoch if the leader has
    /// the same term for it, or further if the leader knows where that term ended.
    ///
    /// Metadata outlives a deleted log, so the term counts only if `is_epoch_in_leader_log`.
    pub(crate) fn on_snapshot_received(
        &mut self,
        view: &MemberView<'_>,
        mut shared: Option<Zxid>,
        is_epoch_in_leader_log: bool,
    ) -> Option<Zxid> {
        let (ours, last) = (self.startup.metadata.lineage, view.history.last_zxid());
        let epoch = last.epoch();
        if let Some(end) = self.leader_term_end(last) {
            shared = shared.map(|zxid| zxid.max(end.min(last)));
        }
        let admitted = self.admitted.as_mut()?;
        let theirs = admitted.status.unwrap_or_default().lineage;
        if is_epoch_in_leader_log && ours.shares_epoch(&theirs, epoch) {
            shared = shared.map(|zxid| zxid.max(Zxid::new(epoch, 0)));
        }
        // The local ID may be another ensemble's, and must not label the leader's data.
        // An Apache leader cannot restore it, so its snapshot must contradict the local history.
        if shared.is_none_or(|zxid| zxid == Zxid::ZERO && admitted.status.is_some()) {
            admitted.lineage = theirs;
        }
        shared
    }

    /// Handles the end of synchronization, before NEWLEADER is acknowledged.
    pub(crate) fn on_epoch_entered(&mut self) {
        self.epoch_with_gap = None;
        if let Some(admitted) = self.admitted {
            self.apply(RecoveryEvent::Synchronized(admitted.lineage));
        }
    }

    /// Adopts the cluster ID that a legacy leader has assigned since it was admitted, if `vote` is
    /// from that leader.
    pub(super) fn adopt_cluster_id_from_vote(
        &mut self,
        view: &MemberView<'_>,
        from: ServerId,
        vote: &Notification,
    ) {
        let (RoleView::Learning { epoch }, Some(admitted), Some(status)) =
            (view.role, &mut self.admitted, vote.data)
        else {
            return;
        };
        let is_from_leader = admitted.legacy_server == Some(from)
            && vote.state == Some(PeerState::Leading)
            && vote.peer_epoch == i64::from(epoch);
        let is_new =
            status.lineage.cluster.is_assigned() && !admitted.lineage.cluster.is_assigned();
        if !is_from_leader || !is_new {
            return;
        }
        tracing::info!("received cluster ID {}", status.lineage.cluster);
        (admitted.status, admitted.lineage) = (Some(status), status.lineage);
        if view.is_serving {
            self.apply(RecoveryEvent::Synchronized(status.lineage));
        }
    }

    /// Handles the leader's announcement of its cluster ID and, unless it is legacy, its status.
    pub(crate) fn on_announcement(
        &mut self,
        view: &MemberView<'_>,
        cluster: ClusterId,
        status: Option<DataStatus>,
    ) {
        let announced = DataDirMetadata {
            joined_voters: self.joined_voters_with(view, status.unwrap_or_default().joined_voters),
            ..self.startup.metadata
        };
        if !cluster.is_assigned() {
            return self.store(announced);
        }
        if status.is_some_and(|it| self.differs_from_leader(view, it.tip)) {
            return self.on_unconfirmed_tree_differs();
        }
        let ours = self.cluster_id();
        let Some(admitted) = &mut self.admitted else {
            return;
        };
        match status {
            Some(_) if ours.conflicts_with(cluster) => {
                tracing::warn!(
                    "disconnecting from the leader: its cluster ID is {cluster}, but the local \
                     cluster ID is {ours}"
                );
                return self.effects.push(RecoveryEffect::EndRole);
            }
            Some(it) => (admitted.status, admitted.lineage) = (status, it.lineage),
            None if ours.is_assigned() => return,
            None => admitted.lineage.cluster = cluster,
        }
        if ours != cluster {
            tracing::info!("received cluster ID {cluster}");
        }
        let event = RecoveryEvent::Synchronized(admitted.lineage);
        self.store(next_metadata(announced, event));
    }

    /// Handles a learner that is about to disconnect from `leader`.
    pub(crate) fn on_disconnecting(
        &mut self,
        view: &MemberView<'_>,
        leader: ServerId,
        reason: &DisconnectReason,
    ) {
        let ours = self.status(view.history);
        let status = self.admitted.and_then(|it| it.status);
        let theirs = status.unwrap_or_default().lineage.cluster;
        let (event, what) = match *reason {
            DisconnectReason::OldEpoch(_) if self.may_reset_accepted_epoch(view, theirs) => {
                tracing::warn!(
                    "repairing this server's data from the leader and resetting the accepted epoch"
                );
                return self.quarantine(true);
            }
            // Apache ZooKeeper would send the same DIFF again.
            DisconnectReason::Gap { .. } if !view.is_serving => {
                tracing::warn!(
                    sid = leader.0,
                    "the leader's transaction log has a gap; requesting a snapshot"
                );
                self.epoch_with_gap = Some(view.epochs.accepted);
                return;
            }
            DisconnectReason::Diverged(what) => (Some(RecoveryEvent::Conflict(ours.tip)), what),
            DisconnectReason::OldEpoch(epoch)
                if view.epochs.current > Some(epoch) && !ours.is_empty() =>
            {
                let is_related = theirs.is_assigned() && theirs == ours.lineage.cluster;
                let what = "this member has data from a later epoch that the leader's quorum never \
                     acknowledged";
                ((!is_related).then_some(RecoveryEvent::DataSuspect), what)
            }
            _ => return,
        };
        if self.excluded.replace(RefusalReason::OurFork).is_none() {
            let advice = &self.startup.advice;
            tracing::error!(
                "cannot follow server {}: {what}. {advice} (oxkeeper doctor explain ID-1)",
                leader.0
            );
        }
        // After this process has served, an old epoch may just be that of a deposed leader.
        if self.may_repair() {
            self.begin_repair(theirs);
        } else if let Some(event) = event {
            self.apply(event);
        }
    }

    /// Returns whether a repair may discard an accepted epoch that is higher than the leader's.
    ///
    /// This is allowed if the epoch belongs to another cluster, or if this server is not a voter. A
    /// leader ignores the higher epoch of a server that is not in its configuration.
    fn may_reset_accepted_epoch(&self, view: &MemberView<'_>, leader: ClusterId) -> bool {
        let is_repairing = self.startup.metadata.state == DataState::Recovering(DataLossKind::All);
        is_repairing && self.cluster_id().conflicts_with(leader)
            || self.may_repair() && !view.is_voter()
    }
}

/// Returns the lineage of this member's data once it has synchronized with a leader.
fn lineage_after_sync(ours: &DataStatus, leader: Option<DataStatus>) -> DataLineage {
    let is_replaced = ours.is_empty()
        || matches!(
            ours.state,
            DataState::Recovering(DataLossKind::All) | DataState::Authoritative(_)
        );
    match leader {
        Some(leader) if leader.lineage.cluster.is_assigned() => leader.lineage,
        _ if is_replaced => leader.unwrap_or_default().lineage,
        Some(leader) => DataLineage {
            cluster: ours.lineage.cluster,
            ..leader.lineage
        },
        None => ours.lineage,
    }
}
