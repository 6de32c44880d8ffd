//! What the votes of others do to a round, and when it ends.
//!
//! Source: `FastLeaderElection.java` (`lookForLeader`); quorum.md 3.

use ox_mutant::{Mutant, is_on};
use ox_proto::{PeerState, ServerId};

use super::kin::Relation;
use super::vote::{Ballot, Vote};
use super::{Election, ElectionOutput, Presence};
use crate::contains_quorum;

impl Election {
    /// A vote of a server that elects.
    pub(super) fn hear_looking(&mut self, now_ms: i64, from: ServerId, vote: Vote) {
        let mut vote = vote;
        if is_on(Mutant::M14) {
            vote.election_epoch = self.logical_clock;
        }
        let is_related = self.relation(vote.leader) == Relation::Same;
        let Some(round) = &mut self.round else {
            return;
        };
        round.unusable.insert(from);
        let unknown = [vote.zxid, round.initial.zxid].contains(&Vote::NO_DATABASE);
        if unknown {
            return self.remember(now_ms);
        }
        if !is_related && self.electorate.is_voter(vote.leader) {
            // A server that supports that one supports no other any more.
            round.received.remove(&from);
            self.remember(now_ms);
            return self.conclude(now_ms);
        }
        if !self.electorate.is_voter(vote.leader) {
            // A voter that cannot be elected, as it votes in a proposed configuration only or has
            // lost some of its history, has no other vote until it hears one of its own round. Java
            // never joins that round.
            if vote.leader == Vote::NOBODY && vote.election_epoch > self.logical_clock {
                self.logical_clock = vote.election_epoch;
                round.received.clear();
                let initial = Vote {
                    election_epoch: vote.election_epoch,
                    ..round.initial
                };
                self.propose(now_ms, initial);
                self.conclude(now_ms);
            }
            return self.remember(now_ms);
        }
        round.unusable.remove(&from);
        if vote.election_epoch < self.logical_clock {
            return;
        }
        let may_support = !self.has_forgotten;
        if vote.election_epoch > self.logical_clock {
            self.logical_clock = vote.election_epoch;
            round.received.clear();
            let initial = Vote {
                election_epoch: vote.election_epoch,
                ..round.initial
            };
            let better = may_support && self.electorate.better(&vote, &initial);
            self.propose(now_ms, if better { vote } else { initial });
        } else if may_support && self.electorate.better(&vote, &round.proposal) {
            self.propose(now_ms, vote);
        } else if round.missed_our_vote(from, vote)
            && self.electorate.better(&round.proposal, &vote)
            && self.electorate.is_voter(self.server)
        {
            let proposal = round.proposal;
            self.answer(from, Some(proposal), self.logical_clock);
        }
        self.receive(from, Ballot::looking(vote));
        self.remember(now_ms);
        self.conclude(now_ms);
    }

    /// Withdraws our vote for a server that turns out to hold other data. A vote never falls within
    /// a round, so this begins the next one.
    pub(super) fn withdraw_from(&mut self, now_ms: i64, server: ServerId) {
        if let Some(round) = &self.round
            && round.proposal.leader == server
            && self.relation(server) != Relation::Same
        {
            self.look(now_ms, round.initial.zxid, round.initial.peer_epoch);
        }
    }

    /// A server that has lost some of its history supports the best of those that have at least as
    /// much as it had, once every voter has spoken.
    fn remember(&mut self, now_ms: i64) {
        let Some(round) = &self.round else {
            return;
        };
        // The vote of a server that follows or leads does not tell what it has logged since.
        let is_fresh = |ballot: &Ballot| ballot.state == PeerState::Looking;
        let has_spoken = |server| {
            server == self.server
                || round.unusable.contains(&server)
                || round.received.get(&server).is_some_and(is_fresh)
        };
        if !self.has_forgotten || !self.electorate.electable().all(has_spoken) {
            return;
        }
        let votes = round.received.values().map(|ballot| ballot.vote);
        // Others may still have a vote for this server, from before it knew that it cannot lead.
        let others = votes.filter(|vote| vote.leader != self.server);
        let best = others.max_by_key(Vote::rank);
        if let Some(best) = best.filter(|best| self.electorate.better(best, &round.proposal)) {
            let mut forgetful = round.unusable.clone();
            forgetful.insert(self.server);
            // A quorum may have acknowledged what nobody else has.
            if best.zxid < self.lost_until
                && contains_quorum(&self.electorate.committed, &forgetful)
            {
                return tracing::error!(
                    "a quorum of the servers lacks some of its history, and server {0}, which has the \
                     most, may lack acknowledged writes: it is not elected. Give the servers their logs \
                     back. If those are gone for good, stop all servers and give each a copy of server \
                     {0}'s version-2 folders",
                    best.leader.0,
                );
            }
            tracing::warn!(
                sid = best.leader.0,
                "this server has lost some of its history; every voter is here, and server {} has the \
                 most of it",
                best.leader.0,
            );
            self.propose(now_ms, best);
        }
    }

    /// A vote of a server that follows or leads.
    pub(super) fn hear_settled(&mut self, now_ms: i64, from: ServerId, ballot: Ballot) {
        let leader = ballot.vote.leader;
        let relation = match self.relation(leader) {
            Relation::Same if self.kin.has_other_tree(leader) => Relation::Branch,
            relation => relation,
        };
        let Some(round) = &mut self.round else {
            return;
        };
        let Ballot { vote, .. } = ballot;
        let is_impossible = self.has_forgotten && vote.leader == self.server;
        if !self.electorate.is_voter(vote.leader) || is_impossible {
            return;
        }
        // These follow a process that has ended: the one in its place holds another ensemble's data.
        let is_outdated = |follower, ballot: &Ballot| match ballot.vote.leader {
            leader if leader == self.server => self.kin.relation(follower) == Relation::Foreign,
            leader => self.kin.are_foreign(follower, leader),
        };
        round
            .settled
            .retain(|&follower, ballot| !is_outdated(follower, ballot));
        if is_outdated(from, &ballot) {
            round.received.remove(&from);
            round.settled.remove(&from);
            return;
        }
        if relation != Relation::Same {
            round.received.remove(&from);
            round.settled.insert(from, ballot);
            if relation == Relation::Branch {
                // Some were heard before the leader's tree was known.
                round.settled.retain(|&server, ballot| {
                    ballot.vote.leader != leader || !self.kin.may_have_our_tree(server, leader)
                });
            }
            let clock = self.logical_clock;
            if self.electorate.follow(&round.settled, &ballot)
                && round.leader_confirms(&round.settled, &vote, self.server, clock)
            {
                round.settled.clear();
                let leader = vote.leader;
                self.outputs
                    .push_back(ElectionOutput::Apart { leader, relation });
            }
            return;
        }
        let electorate = &self.electorate;
        let agree = |ballots: &_| match vote.leader == self.server {
            true => electorate.agree(ballots, &ballot),
            false => electorate.follow(ballots, &ballot),
        };
        if vote.election_epoch == self.logical_clock {
            // Java keeps these without their version, so that of a modern sender the leader alone
            // is compared; the epoch may have been raised for some and not yet for others.
            let kept = Ballot {
                version: 0,
                ..ballot
            };
            round.received.insert(from, kept);
            if agree(&round.received)
                && round.leader_confirms(&round.received, &vote, self.server, self.logical_clock)
            {
                return self.finish(vote);
            }
        }
        round.settled.insert(from, ballot);
        if agree(&round.settled)
            && round.leader_confirms(&round.settled, &vote, self.server, self.logical_clock)
        {
            self.logical_clock = vote.election_epoch;
            return self.finish(vote);
        }
        self.conclude(now_ms);
    }

    fn receive(&mut self, from: ServerId, ballot: Ballot) {
        if let Some(round) = &mut self.round {
            round.received.insert(from, ballot);
        }
    }

    /// Changes the proposal of the running round, and tells it.
    pub(super) fn propose(&mut self, now_ms: i64, vote: Vote) {
        let Some(round) = &mut self.round else {
            return;
        };
        round.proposal = vote;
        round.settles_at = None;
        let counts =
            self.electorate.is_voter(self.server) && round.initial.zxid != Vote::NO_DATABASE;
        if counts {
            self.receive(self.server, Ballot::looking(vote));
        }
        self.tell_all(now_ms);
    }

    /// Ends the round if a quorum agrees and nothing is left to wait for.
    pub(super) fn conclude(&mut self, now_ms: i64) {
        let Some(round) = &mut self.round else {
            return;
        };
        let proposal = round.proposal;
        if !self
            .electorate
            .agree(&round.received, &Ballot::looking(proposal))
        {
            round.settles_at = None;
            return;
        }
        let gone = |server| self.presence.get(&server) == Some(&Presence::Gone);
        let settled = self
            .electorate
            .electable()
            .all(|server| round.has_vote_of(server) || gone(server) && server != proposal.leader);
        match settled {
            true => self.finish(proposal),
            false => {
                let wait_ms = self.timing.finalize_wait_ms;
                round
                    .settles_at
                    .get_or_insert(now_ms.saturating_add(wait_ms));
            }
        }
    }

    pub(super) fn finish(&mut self, vote: Vote) {
        self.set_state(self.state_under(vote.leader));
        self.current = Some(vote);
        self.outputs.push_back(ElectionOutput::Elected {
            leader: vote.leader,
            state: self.state,
            vote,
        });
    }
}
