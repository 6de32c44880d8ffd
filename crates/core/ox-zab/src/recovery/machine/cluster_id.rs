//! Agrees on the cluster ID, and records the leader's term.
//!
//! An ID is first *proposed*, which fences nobody. A leader stores its proposal before its epoch,
//! and a learner stores it before any of that leader's history. Once the epoch is established, every
//! electable member therefore has the same proposal, in any later configuration. Only then is the ID
//! *assigned*, so a second assignment yields the same ID.
//!
//! A proposal does not survive deleted metadata or a leader without this protocol. A leader
//! therefore also waits for every member that may have an ID, and prefers that ID to its proposal.
//! It does not always wait for observers, so a non-voter receives the ID only once a voter has stored it.

use std::collections::BTreeMap;

use ox_proto::{
    ClusterId, DataDirMetadata, DataState, DataStatus, EnsembleConfig, LastZxidAndDigest,
    Notification, PeerState, ServerId, ServerSet, Zxid,
};

use super::{MemberView, Recovery, RecoveryEffect, RoleView};
use crate::random::SeededRng;
use crate::recovery::inherited_cluster_id;

/// The state of an established leader.
pub(crate) struct Leadership {
    pub(crate) epoch: u32,
    /// Whether the leader had no data when it was elected.
    pub(crate) started_empty: bool,
    /// The learners that serve clients.
    pub(crate) learners: Vec<ServerId>,
    /// Those of them that have stored a transaction, if the leader has any.
    pub(crate) learners_with_data: ServerSet,
}

impl Recovery {
    /// Handles this member's election as leader.
    pub(crate) fn on_elected(&mut self, seed: u64) {
        self.has_logged_delay = false;
        if !self.cluster_id().is_assigned() && !self.startup.metadata.proposed_cluster.is_assigned()
        {
            self.accept_proposed_cluster_id(ClusterId::new(SeededRng::new(seed).next_nonzero()));
        }
    }

    pub(super) fn accept_proposed_cluster_id(&mut self, proposed_cluster: ClusterId) {
        if proposed_cluster.is_assigned() && proposed_cluster != self.cluster_id() {
            self.store(DataDirMetadata {
                proposed_cluster,
                ..self.startup.metadata
            });
        }
    }

    /// Returns whether the cluster ID must be omitted from what this member reports to `peer`.
    /// Voters receive it immediately, because a reconfiguration may remove this member.
    pub(crate) fn is_cluster_id_withheld(&self, config: &EnsembleConfig, peer: ServerId) -> bool {
        self.is_storing_cluster_id && !config.is_voter(peer)
    }

    /// Handles the completion of the last outstanding disk request.
    pub(crate) fn on_disk_requests_done(&mut self, view: &MemberView<'_>) {
        if !std::mem::take(&mut self.is_storing_cluster_id) {
            return;
        }
        self.effects.push(RecoveryEffect::AnnounceWithheldStatus);
        if !matches!(view.role, RoleView::Leading { .. }) {
            return;
        }
        // An observer master that runs Apache ZooKeeper does not pass the announcement on.
        let config = view.configs.committed();
        for &id in config.members.keys() {
            if !config.is_voter(id) && self.peer_status(id).is_some() {
                self.effects.push(RecoveryEffect::SendStatus(id));
            }
        }
    }

    /// Returns the cluster ID in a vote, if this member has none and the sender's tree digest is
    /// part of the local history. A learner's digest does not count, because a snapshot may have
    /// replaced the data that its ID came with. Nor does that of a new tree, which all ensembles share.
    pub(super) fn verify_cluster_id(
        &self,
        view: &MemberView<'_>,
        vote: &Notification,
    ) -> Option<ClusterId> {
        if self.cluster_id().is_assigned() || vote.state != Some(PeerState::Looking) {
            return None;
        }
        let DataStatus { lineage, tip, .. } = vote.data?;
        let is_verified = lineage.cluster.is_assigned()
            && ![0, LastZxidAndDigest::NEW_TREE_DIGEST].contains(&tip.digest)
            && (tip == self.applied || view.history.digest_at(tip.zxid) == Some(tip.digest));
        is_verified.then_some(lineage.cluster)
    }

    /// Handles a timer or the first write of an established leader: assigns the cluster ID if
    /// possible, and records the term and the joined voters.
    pub(crate) fn on_leader_tick(&mut self, view: &MemberView<'_>, leader: &Leadership, seed: u64) {
        // An empty cluster may still yield to a member with data, and would leave its ID on observers.
        if view.configs.has_pending_config() || self.status(view.history).is_empty() {
            return;
        }
        let mut metadata = self.startup.metadata;
        metadata.joined_voters = self.joined_voters_of_leader(view, leader);
        if !metadata.lineage.cluster.is_assigned() {
            let Some(cluster) = self.choose_cluster_id(view, leader) else {
                if !std::mem::replace(&mut self.has_logged_delay, true) {
                    tracing::info!(
                        "no cluster ID is assigned yet; waiting until all voters and observers are \
                         connected, run Oxkeeper and report no conflicting ID"
                    );
                }
                return self.store(metadata);
            };
            tracing::info!("assigned cluster ID {cluster}");
            metadata.lineage.cluster = cluster;
        }
        let terms = &mut metadata.lineage.terms;
        if terms[0].epoch() != leader.epoch {
            terms.rotate_right(1);
            let random =
                SeededRng::new(seed ^ u64::from(leader.epoch).rotate_left(40)).next_nonzero();
            let number = random.wrapping_add(self.startup.now_ms.0.cast_unsigned()) % (1 << 32);
            terms[0] = Zxid(Zxid::new(leader.epoch, 0).0 | number.cast_signed());
        }
        self.store(metadata);
        self.store_term_history(view);
    }

    /// Returns the ID to assign, or `None` while a healthy member may have a different one.
    fn choose_cluster_id(&self, view: &MemberView<'_>, leader: &Leadership) -> Option<ClusterId> {
        let config = view.configs.committed();
        let mut statuses: BTreeMap<ServerId, DataStatus> = (leader.learners.iter())
            .filter_map(|&id| Some((id, *self.peer_status(id)?)))
            .collect();
        let is_verified = |id| {
            let cluster = self.peer_status(id).map(|it| it.lineage.cluster);
            cluster.is_some() && self.peers[&id].verified_cluster == cluster
        };
        let peers = self
            .peers
            .iter()
            .filter_map(|(&id, it)| Some((id, it.status?)));
        let follows = |id| id == view.own || statuses.contains_key(&id);
        let inherited =
            inherited_cluster_id(config, view.own, peers, |id| follows(id) && is_verified(id));
        if inherited.is_some() {
            return inherited;
        }
        let is_first = leader.epoch == 1 && !statuses.is_empty();
        if !is_first && !config.voters().all(follows) {
            return None;
        }
        if leader.epoch > 1 && !leader.started_empty {
            // The history predates this leader, so an observer may have the only copy of its ID.
            for &id in config.members.keys().filter(|&&id| !config.is_voter(id)) {
                let status = self.peers.get(&id)?.status.filter(|it| !it.is_empty());
                statuses.extend(status.map(|status| (id, status)));
            }
        }
        statuses.retain(|_, status| status.lineage.cluster.is_assigned());
        if statuses.keys().any(|&id| is_verified(id)) {
            statuses.retain(|&id, _| is_verified(id));
        }
        // Any other state may keep or drop its ID when the member synchronizes.
        if statuses.values().any(|it| it.state != DataState::Healthy) {
            return None;
        }
        let mut known = statuses.values().map(|it| it.lineage.cluster);
        let cluster = known
            .next()
            .unwrap_or(self.startup.metadata.proposed_cluster);
        known.all(|other| other == cluster).then_some(cluster)
    }
}
