//! Counts incoming votes and decides when a round ends.
//!
//! Source: `FastLeaderElection.java` (`lookForLeader`); quorum.md 3.

use ox_proto::ServerId;
use ox_proto::time::MonotonicMs;

use super::vote::{Ballot, Vote};
use super::{Election, ElectionOutput, VoterConnectivity};

impl Election {
    /// Handles a vote from a LOOKING server.
    pub(super) fn on_looking_vote(&mut self, now_ms: MonotonicMs, from: ServerId, vote: Vote) {
        let is_refused = self.is_candidate_refused(vote.leader);
        let Some(round) = &mut self.round else {
            return;
        };
        let unknown = [vote.zxid, round.initial.zxid].contains(&Vote::NO_DATABASE_ZXID);
        if unknown {
            return;
        }
        let is_refused = is_refused && self.electorate.is_voter(vote.leader);
        round.has_refused_better_vote |=
            is_refused && self.electorate.is_better_vote(&vote, &round.initial);
        if is_refused && vote.election_epoch <= self.logical_clock {
            // The sender now supports a refused candidate, so its earlier vote is obsolete.
            round.received.remove(&from);
            return self.try_finish(now_ms);
        }
        if is_refused || !self.electorate.is_voter(vote.leader) {
            // An unelectable voter (one that votes only in a pending configuration, or has lost
            // history) has no candidate until it receives a vote of its own round, so join that
            // round. Apache ZooKeeper never does. A supporter of a refused candidate would likewise
            // ignore our earlier round.
            let is_joined = is_refused || vote.leader == Vote::NO_CANDIDATE;
            if is_joined && vote.election_epoch > self.logical_clock {
                self.logical_clock = vote.election_epoch;
                round.received.clear();
                let initial = Vote {
                    election_epoch: vote.election_epoch,
                    ..round.initial
                };
                self.update_proposal(now_ms, initial);
                self.try_finish(now_ms);
            }
            return;
        }
        if vote.election_epoch < self.logical_clock {
            return;
        }
        if vote.election_epoch > self.logical_clock {
            self.logical_clock = vote.election_epoch;
            round.received.clear();
            let initial = Vote {
                election_epoch: vote.election_epoch,
                ..round.initial
            };
            let better = self.electorate.is_better_vote(&vote, &initial);
            self.update_proposal(now_ms, if better { vote } else { initial });
        } else if self.electorate.is_better_vote(&vote, &round.proposal) {
            self.update_proposal(now_ms, vote);
        } else if round.should_resend_vote(from, vote)
            && self.electorate.is_better_vote(&round.proposal, &vote)
            && self.electorate.is_voter(self.server)
        {
            let proposal = round.proposal;
            self.send_reply(from, Some(proposal), self.logical_clock);
        }
        self.record_ballot(from, Ballot::from_looking_vote(vote));
        self.try_finish(now_ms);
    }

    /// Handles a vote from a FOLLOWING or LEADING server.
    pub(super) fn on_following_or_leading_vote(
        &mut self,
        now_ms: MonotonicMs,
        from: ServerId,
        ballot: Ballot,
    ) {
        let leader = ballot.vote.leader;
        let Some(round) = &mut self.round else {
            return;
        };
        let Ballot { vote, .. } = ballot;
        let is_impossible = !self.constraints.is_electable && vote.leader == self.server;
        if !self.electorate.is_voter(vote.leader) || is_impossible {
            return;
        }
        if self.constraints.refused_leaders.contains(&leader) {
            round.received.remove(&from);
            round.settled.insert(from, ballot);
            let clock = self.logical_clock;
            if self
                .electorate
                .has_committed_quorum(&round.settled, &ballot)
                && round.is_leader_confirmed(&round.settled, &vote, self.server, clock)
            {
                let settled = std::mem::take(&mut round.settled).into_iter();
                let followers = settled.filter(|(_, other)| ballot.agrees_with(other));
                let followers = followers.map(|(server, _)| server).collect();
                self.outputs
                    .push_back(ElectionOutput::Excluded { leader, followers });
            }
            return;
        }
        let (electorate, emptied) = (&self.electorate, &self.constraints.emptied);
        let agree = |ballots: &_| {
            if vote.leader == self.server {
                electorate.has_quorum(ballots, &ballot)
                    && electorate
                        .find_voter_wait(ballots, &ballot, emptied)
                        .is_none()
            } else {
                electorate.has_committed_quorum(ballots, &ballot)
            }
        };
        if vote.election_epoch == self.logical_clock {
            // Apache ZooKeeper stores these votes without their version, so for a modern sender
            // only the leader is compared. Some servers may have raised the epoch and others not
            // yet.
            let kept = Ballot {
                version: 0,
                ..ballot
            };
            round.received.insert(from, kept);
            if agree(&round.received)
                && round.is_leader_confirmed(
                    &round.received,
                    &vote,
                    self.server,
                    self.logical_clock,
                )
            {
                return self.finish_round(vote);
            }
        }
        round.settled.insert(from, ballot);
        if agree(&round.settled)
            && round.is_leader_confirmed(&round.settled, &vote, self.server, self.logical_clock)
        {
            self.logical_clock = vote.election_epoch;
            return self.finish_round(vote);
        }
        self.try_finish(now_ms);
    }

    fn record_ballot(&mut self, from: ServerId, ballot: Ballot) {
        if let Some(round) = &mut self.round {
            round.received.insert(from, ballot);
        }
    }

    /// Makes `vote` this server's vote in the current round, and broadcasts it.
    pub(super) fn update_proposal(&mut self, now_ms: MonotonicMs, vote: Vote) {
        let Some(round) = &mut self.round else {
            return;
        };
        round.proposal = vote;
        round.finalize_at = None;
        let counts =
            self.electorate.is_voter(self.server) && round.initial.zxid != Vote::NO_DATABASE_ZXID;
        if counts {
            self.record_ballot(self.server, Ballot::from_looking_vote(vote));
        }
        self.broadcast_proposal(now_ms);
    }

    /// Ends the round if a quorum agrees and no better vote can arrive. If a better vote is still
    /// possible, starts the timer that waits for it.
    pub(super) fn try_finish(&mut self, now_ms: MonotonicMs) {
        let Some(round) = &mut self.round else {
            return;
        };
        let proposal = round.proposal;
        let ballot = Ballot::from_looking_vote(proposal);
        if !self.electorate.has_quorum(&round.received, &ballot) {
            (round.finalize_at, round.voter_wait) = (None, None);
            return;
        }
        let emptied = &self.constraints.emptied;
        let wait = self
            .electorate
            .find_voter_wait(&round.received, &ballot, emptied);
        let previous = std::mem::replace(&mut round.voter_wait, wait);
        if let Some(wait) = &round.voter_wait {
            if previous.as_ref() != Some(wait) {
                tracing::warn!("{wait} (oxkeeper doctor explain QUORUM-1)");
            }
            round.finalize_at = None;
            return;
        }
        let gone = |server| self.presence.get(&server) == Some(&VoterConnectivity::Disconnected);
        let settled = self
            .electorate
            .electable_voters()
            .all(|server| round.has_vote_of(server) || gone(server) && server != proposal.leader);
        if settled {
            self.finish_round(proposal)
        } else {
            let wait_ms = self.timing.finalize_wait_ms;
            round
                .finalize_at
                .get_or_insert(now_ms.saturating_add(wait_ms));
        }
    }

    pub(super) fn finish_round(&mut self, vote: Vote) {
        self.set_state(self.state_for_leader(vote.leader));
        self.current = Some(vote);
        self.outputs.push_back(ElectionOutput::Elected {
            leader: vote.leader,
            state: self.state,
            vote,
        });
    }
}
