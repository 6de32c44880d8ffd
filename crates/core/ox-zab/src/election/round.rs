//! The state of one election round, equivalent to one call of `lookForLeader`.
//!
//! Invariant: the finalize wait runs only while a quorum agrees with the proposal.

use std::collections::BTreeMap;

use ox_proto::time::MonotonicMs;
use ox_proto::{PeerState, ServerId};

use super::vote::{Ballot, Vote};
use crate::recovery::VoterWait;

/// The most recent vote received from each voter, with the voter's state.
pub(super) type BallotsByVoter = BTreeMap<ServerId, Ballot>;

#[derive(Clone, Debug, Hash)]
pub(super) struct ElectionRound {
    /// This server's initial vote. Its round number is not updated when a later round is joined.
    pub(super) initial: Vote,
    /// The best vote so far.
    pub(super) proposal: Vote,
    /// The votes cast in this round, including this server's own. A vote is kept even after its
    /// sender starts following or leading.
    pub(super) received: BallotsByVoter,
    /// The votes received from FOLLOWING and LEADING servers, in any round.
    pub(super) settled: BallotsByVoter,
    /// Whether a vote was discarded although it outranked the initial vote.
    pub(super) has_refused_better_vote: bool,
    /// The current interval at which this server resends its vote, in milliseconds.
    pub(super) interval_ms: i64,
    /// When this server next resends its vote, once it has sent one.
    pub(super) resend_at: Option<MonotonicMs>,
    /// When the wait for a better vote (the finalize wait) ends. The proposed leader is then
    /// elected, unless a better vote has arrived.
    pub(super) finalize_at: Option<MonotonicMs>,
    /// Why the quorum that agrees with the proposal is not enough.
    pub(super) voter_wait: Option<VoterWait>,
}

impl ElectionRound {
    pub(super) fn new(initial: Vote, interval_ms: i64) -> Self {
        Self {
            initial,
            proposal: initial,
            received: BallotsByVoter::new(),
            settled: BallotsByVoter::new(),
            has_refused_better_vote: false,
            interval_ms,
            resend_at: None,
            finalize_at: None,
            voter_wait: None,
        }
    }

    pub(super) fn deadline(&self) -> Option<MonotonicMs> {
        self.finalize_at.or(self.resend_at)
    }

    /// Returns whether `server` has sent a LOOKING vote in this round.
    pub(super) fn has_vote_of(&self, server: ServerId) -> bool {
        self.received
            .get(&server)
            .is_some_and(|ballot| ballot.state == PeerState::Looking)
    }

    /// Returns whether this server must resend its vote to the server `from`. A resend is needed if
    /// that server was not yet LOOKING when the vote first reached it. Returns `false` if the
    /// received `vote` is a duplicate, so that two servers do not reply to each other forever.
    pub(super) fn should_resend_vote(&self, from: ServerId, vote: Vote) -> bool {
        self.settled.contains_key(&from)
            && self.received.get(&from) != Some(&Ballot::from_looking_vote(vote))
    }

    /// Returns whether the leader named in `vote` has itself reported the LEADING state. This check
    /// prevents a crashed leader from being re-elected. If the vote names this server, it must
    /// belong to the current round.
    pub(super) fn is_leader_confirmed(
        &self,
        ballots: &BallotsByVoter,
        vote: &Vote,
        server: ServerId,
        logical_clock: i64,
    ) -> bool {
        if vote.leader == server {
            vote.election_epoch == logical_clock
        } else {
            ballots
                .get(&vote.leader)
                .is_some_and(|ballot| ballot.state == PeerState::Leading)
        }
    }
}
