//! Decides what a digest mismatch proves, and fences the member that it applies to.

use ox_proto::Zxid;

use super::{Recovery, RecoveryEffect, RoleView};
use crate::recovery::RecoveryEvent;

impl Recovery {
    pub(crate) fn leader_digest(&self, role: RoleView, zxid: Zxid) -> Option<i64> {
        let tip = self.admitted?.status?.tip;
        let is_learning = matches!(role, RoleView::Learning { .. });
        (is_learning && tip.zxid == zxid && tip.digest != 0).then_some(tip.digest)
    }

    /// Returns whether a digest mismatch in `epoch` is conclusive.
    ///
    /// It is not if an Apache ZooKeeper server may have produced the digest, because Apache sends
    /// wrong digests for some correct trees. This includes any earlier epoch if the cluster has no
    /// ID. Nor is it if the tree came from the current leader's snapshot.
    pub(crate) fn has_reliable_digests(&self, role: RoleView, epoch: u32) -> bool {
        let current = match (role, self.admitted) {
            (RoleView::Leading { epoch }, _) => epoch,
            (RoleView::Learning { epoch }, Some(it)) if it.status.is_some() && !it.by_snapshot => {
                epoch
            }
            _ => return false,
        };
        epoch == current || self.cluster_id().is_assigned()
    }

    /// Returns whether the leader of `epoch` has reported its term, which Apache never does.
    pub(crate) fn has_exact_digests(&self, role: RoleView, epoch: u32) -> bool {
        let (RoleView::Learning { epoch: current }, Some(admitted)) = (role, self.admitted) else {
            return false;
        };
        let mut terms = admitted
            .status
            .unwrap_or_default()
            .lineage
            .terms
            .into_iter();
        terms.any(|term| term != Zxid::ZERO && (current == epoch || term.epoch() == epoch))
    }

    pub(crate) fn on_digest_mismatch(&mut self, role: RoleView, zxid: Zxid) {
        match role {
            RoleView::Leading { .. } => {
                self.apply(RecoveryEvent::DataSuspect);
                self.effects.push(RecoveryEffect::StepDown);
            }
            RoleView::Learning { .. } => {
                tracing::error!(
                    "digest mismatch with the leader at zxid {zxid}: this member is fenced and serves \
                     no clients. Compare the members with 'oxkeeper doctor check'. {} \
                     (oxkeeper doctor explain DIV-1)",
                    self.startup.advice
                );
                self.apply(RecoveryEvent::DigestMismatch);
                self.effects.push(RecoveryEffect::EndRole);
            }
            RoleView::Standalone | RoleView::Waiting | RoleView::Looking => {}
        }
    }

    pub(crate) fn on_digest_match(&mut self, role: RoleView, epoch: u32) {
        if self.is_awaiting_tree_confirmation(role, epoch) {
            self.is_tree_unconfirmed = false;
        }
        if let Some(admitted) = &mut self.admitted {
            admitted.by_snapshot = false;
        }
    }

    pub(crate) fn on_snapshot_installed(&mut self) {
        self.is_tree_unconfirmed = false;
        if let Some(admitted) = &mut self.admitted {
            admitted.by_snapshot = true;
        }
    }
}
