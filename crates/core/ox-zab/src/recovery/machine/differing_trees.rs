//! Settles differences between the trees of members that have no cluster ID.
//!
//! Apache ZooKeeper can serve different trees at the same zxid indefinitely, so migrated data may
//! differ without any fault. The tree of a quorum wins. If there is none, the election ranks the
//! candidates as Apache does.
//!
//! Invariants: these rules only choose among candidates that the leader's barriers would accept. A
//! tree that is known to differ is replaced by a snapshot, which quarantines it permanently. So does
//! an Oxkeeper leader's snapshot that replaces a tree before it could be compared.

use std::collections::BTreeSet;

use ox_proto::time::MonotonicMs;
use ox_proto::{DataState, DataStatus, LastZxidAndDigest, ServerId};

use super::{MemberView, Recovery, RecoveryEffect, RoleView};
use crate::recovery::{RecoveryEvent, is_disputed_tree};

/// The wait for voters whose trees could decide a dispute.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq)]
pub(super) enum DisputeWait {
    #[default]
    NotStarted,
    /// The wait ends at this time.
    Until(MonotonicMs),
    Expired,
}

impl Recovery {
    /// Starts, cancels or ends the wait, which runs only while a quorum of voters is connected.
    pub(crate) fn update_dispute_wait(
        &mut self,
        view: &MemberView<'_>,
        now: MonotonicMs,
        limit_ms: i64,
    ) {
        if view.role != RoleView::Looking {
            return;
        }
        let is_running = |id| id == view.own || self.peers.contains_key(&id);
        self.dispute_wait = match self.dispute_wait {
            _ if !is_quorum(view, is_running) => DisputeWait::NotStarted,
            DisputeWait::NotStarted if !self.disputed_voters(view).is_empty() => {
                tracing::warn!(
                    "the members' trees differ, and the data has no cluster ID; waiting up to \
                     {limit_ms} ms (initLimit) for a majority that has the same tree"
                );
                DisputeWait::Until(now.saturating_add(limit_ms))
            }
            DisputeWait::Until(deadline) if deadline <= now => DisputeWait::Expired,
            wait => wait,
        };
    }

    /// Returns when [`Self::update_dispute_wait`] is due.
    pub(crate) fn dispute_deadline(&self) -> Option<MonotonicMs> {
        match self.dispute_wait {
            DisputeWait::Until(deadline) => Some(deadline),
            DisputeWait::NotStarted | DisputeWait::Expired => None,
        }
    }

    /// Returns the voters that get no vote from this member, but may once the dispute is decided.
    pub(super) fn disputed_voters(&self, view: &MemberView<'_>) -> BTreeSet<ServerId> {
        let is_waiting = self.dispute_wait != DisputeWait::Expired;
        let is_disputed = |&id: &ServerId| {
            let theirs = self.peer_status(id);
            self.keeps_tree_against(view, theirs)
                || is_waiting && self.is_unverified_candidate(view, theirs)
        };
        let quorums = view.configs.required_quorums();
        quorums
            .voters()
            .iter()
            .copied()
            .filter(is_disputed)
            .collect()
    }

    /// Returns whether only its unverified data keeps a peer from getting this member's vote, and
    /// neither has a cluster ID. Following an Apache leader with another tree has that result.
    pub(super) fn is_unverified_candidate(
        &self,
        view: &MemberView<'_>,
        theirs: Option<&DataStatus>,
    ) -> bool {
        let ours = self.status(view.history);
        theirs.is_some_and(|theirs| {
            (ours.state, theirs.state) == (DataState::Healthy, DataState::Unverified)
                && !ours.lineage.cluster.is_assigned()
                && !theirs.lineage.cluster.is_assigned()
                && !ours.is_empty()
                && ours.tip.zxid != theirs.tip.zxid
        })
    }

    /// Returns whether a peer has another tree at the local zxid, and a quorum has the local tree
    /// or may still turn out to have it.
    pub(super) fn keeps_tree_against(
        &self,
        view: &MemberView<'_>,
        theirs: Option<&DataStatus>,
    ) -> bool {
        let ours = self.status(view.history);
        if !view.is_voter() || !theirs.is_some_and(|theirs| is_disputed_tree(&ours, theirs)) {
            return false;
        }
        let has_tree =
            |id| id == view.own || self.peer_status(id).is_some_and(|it| it.tip == ours.tip);
        let may_have_tree = |id| match self.peers.get(&id).map(|record| record.status) {
            None => true,
            // Apache ZooKeeper never reports its digest.
            Some(None) => false,
            Some(Some(status)) => {
                status.state.is_complete()
                    && !status.is_empty()
                    && !status.tip.has_conflicting_digest(ours.tip)
            }
        };
        is_quorum(view, has_tree)
            || self.dispute_wait != DisputeWait::Expired && is_quorum(view, may_have_tree)
    }

    /// Returns whether the leader of `epoch` is this learner's, runs Oxkeeper, and has yet to
    /// confirm a tree that had no cluster ID.
    pub(crate) fn is_awaiting_tree_confirmation(&self, role: RoleView, epoch: u32) -> bool {
        self.is_tree_unconfirmed
            && matches!(role, RoleView::Learning { epoch: current } if current == epoch)
            && self.admitted.is_some_and(|it| it.status.is_some())
    }

    /// Compares the tree with the one that the leader reported at admission, after a DIFF or TRUNC.
    pub(crate) fn on_leader_history_applied(&mut self, view: &MemberView<'_>) {
        let status = self.admitted.and_then(|it| it.status);
        if status.is_some_and(|it| self.differs_from_leader(view, it.tip)) {
            self.on_unconfirmed_tree_differs();
        }
    }

    /// Returns whether an unconfirmed tree differs from the leader's tree at `leader_tip`.
    pub(super) fn differs_from_leader(
        &self,
        view: &MemberView<'_>,
        leader_tip: LastZxidAndDigest,
    ) -> bool {
        let ours = self.status(view.history).tip;
        self.is_tree_unconfirmed && ours.has_conflicting_digest(leader_tip)
    }

    /// Leaves the leader, so that the next election decides which tree is replaced.
    pub(crate) fn on_unconfirmed_tree_differs(&mut self) {
        tracing::warn!(
            "the tree differs from the leader's, and the data had no cluster ID; starting a new \
             election, after which a snapshot replaces the tree unless this member leads"
        );
        self.apply(RecoveryEvent::DataSuspect);
        self.effects.push(RecoveryEffect::EndRole);
    }
}

fn is_quorum(view: &MemberView<'_>, is_counted: impl Fn(ServerId) -> bool) -> bool {
    let quorums = view.configs.required_quorums();
    let mut tracker = quorums.new_ack_tracker();
    for &id in quorums.voters().iter().filter(|&&id| is_counted(id)) {
        tracker.add(id);
    }
    tracker.has_all_quorums()
}
