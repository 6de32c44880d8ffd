//! Decides when a leader steps down for a member that has accepted a higher epoch (decision 0022).
//!
//! Invariant: a leader with data steps down for a voter only if that voter has voted between two
//! connections with the same epoch, and the vote shows that it cannot win with another history. An
//! earlier vote may be from a previous process with other data.

use std::collections::BTreeMap;

use ox_proto::{Notification, PeerState, ServerId, Zxid};

/// The members that cannot follow this leader because they have accepted a higher epoch.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct HigherEpochs {
    voters: BTreeMap<ServerId, BlockedVoter>,
    /// The epoch for which the leader must step down.
    pub(super) step_down_for: Option<u32>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct BlockedVoter {
    epoch: u32,
    /// Whether the voter's latest vote since it connected allows the leader to step down.
    is_approved: bool,
}

impl HigherEpochs {
    /// Handles a connection from a member that has accepted the higher epoch `epoch`. `may_win` is
    /// whether that member could replace the leader's data by winning the next election.
    pub(super) fn on_connected(&mut self, server: ServerId, epoch: u32, may_win: bool) {
        let is_approved = false;
        let before = (self.voters).insert(server, BlockedVoter { epoch, is_approved });
        if !may_win || before.is_some_and(|it| it.is_approved && it.epoch == epoch) {
            self.step_down_for = Some(epoch);
        }
    }

    /// Compares a vote with the leader's epoch and last zxid, `ours`. An electable member never votes
    /// for a history that is older than its own.
    pub(super) fn on_vote(&mut self, from: ServerId, vote: &Notification, ours: (i64, Zxid)) {
        if let Some(voter) = self.voters.get_mut(&from)
            && vote.state == Some(PeerState::Looking)
        {
            let is_unelectable = vote.data.is_some_and(|it| !it.state.is_complete());
            voter.is_approved = is_unelectable || (vote.peer_epoch, vote.zxid) <= ours;
        }
    }
}
