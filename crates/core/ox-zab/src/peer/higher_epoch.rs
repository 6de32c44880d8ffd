//! Makes a leader step down for a member that cannot follow it because it has accepted a higher
//! epoch (decision 0022).

use ox_mutant::{Mutant, is_enabled};
use ox_proto::{Notification, PeerState, ServerId, Zxid};

use super::{Peer, RoleState};
use crate::leader::StepDownReason;

impl Peer {
    /// Steps down for a member that has accepted a higher epoch, if that cannot cost any data. For
    /// a voter, [`Self::yield_to_voter`] decides.
    pub(super) fn yield_to_higher_epoch(&mut self, now: i64) {
        let RoleState::Leading(leader) = &mut self.state else {
            return;
        };
        let is_empty = self.history.last_zxid() == Zxid::ZERO;
        let is_harmless = |id| {
            is_empty || is_enabled(Mutant::D04) || !self.configs.required_quorums().is_voter(id)
        };
        if let Some(epoch) = leader.take_higher_epoch(is_harmless) {
            self.step_down_for_epoch(now, epoch);
        }
    }

    /// Steps down for a voter that has accepted a higher epoch, unless it would win the election with
    /// transactions that no quorum has acknowledged. Only a vote that follows its connection attempt
    /// counts, because an earlier one may be from a previous process with other data.
    pub(super) fn yield_to_voter(&mut self, now: i64, from: ServerId, vote: &Notification) {
        let RoleState::Leading(leader) = &mut self.state else {
            return;
        };
        let is_unelectable = vote.data.is_some_and(|it| !it.state.is_complete());
        // An electable member never votes for a history that is older than its own.
        let ours = (i64::from(leader.epoch()), leader.last_proposed());
        if vote.state == Some(PeerState::Looking)
            && let Some(epoch) = leader.take_higher_epoch(|id| id == from)
            && (is_unelectable || (vote.peer_epoch, vote.zxid) <= ours)
        {
            self.step_down_for_epoch(now, epoch);
        }
    }

    fn step_down_for_epoch(&mut self, now: i64, epoch: u32) {
        self.min_epoch = self.min_epoch.max(epoch);
        self.step_down(now, &StepDownReason::HigherAcceptedEpoch(epoch));
    }
}
