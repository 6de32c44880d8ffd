//! The election's view of the configurations: voters, electable servers and quorums.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{EnsembleConfig, Notification, PeerState, ServerId};

use super::round::BallotsByVoter;
use super::vote::{Ballot, Vote};
use crate::quorum::RequiredQuorums;
use crate::recovery::VoterWait;

#[derive(Clone, Debug, Hash)]
pub(super) struct ElectionMembership {
    pub(super) committed: Arc<EnsembleConfig>,
    pub(super) last_seen: Arc<EnsembleConfig>,
    /// The committed configuration as text, included in every notification.
    pub(super) text: Bytes,
    quorums: RequiredQuorums,
    /// The quorum requirement of the committed configuration, excluding any pending configuration.
    committed_quorums: RequiredQuorums,
    /// The voters whose last notification had the committed members, but in version 0.
    unversioned: BTreeSet<ServerId>,
}

impl ElectionMembership {
    pub(super) fn new(committed: Arc<EnsembleConfig>, last_seen: Arc<EnsembleConfig>) -> Self {
        Self {
            text: Bytes::from(committed.to_string()),
            quorums: RequiredQuorums::from_configs(&committed, &last_seen),
            committed_quorums: RequiredQuorums::new([Arc::clone(&committed)]),
            unversioned: BTreeSet::new(),
            committed,
            last_seen,
        }
    }

    pub(super) fn voters(&self) -> &[ServerId] {
        self.quorums.voters()
    }

    pub(super) fn is_voter(&self, server: ServerId) -> bool {
        self.quorums.is_voter(server)
    }

    /// Returns whether the voters that match `predicate` form a quorum in every configuration.
    pub(super) fn is_quorum(&self, predicate: impl Fn(ServerId) -> bool) -> bool {
        let mut tracker = self.quorums.new_ack_tracker();
        for &voter in self.voters().iter().filter(|&&voter| predicate(voter)) {
            tracker.add(voter);
        }
        tracker.has_all_quorums()
    }

    /// Returns the voters that can be elected.
    pub(super) fn electable_voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        let voters = self.voters().iter().copied();
        voters.filter(|&server| self.committed.voting_weight(server) > 0)
    }

    /// Returns whether a server voting for `current` should switch to `new`.
    pub(super) fn is_better_vote(&self, new: &Vote, current: &Vote) -> bool {
        self.committed.voting_weight(new.leader) > 0 && new.ordering_key() > current.ordering_key()
    }

    /// Returns whether the received votes that support the same leader as `reference` form a quorum
    /// in both the committed and the pending configuration.
    pub(super) fn has_quorum(&self, ballots: &BallotsByVoter, reference: &Ballot) -> bool {
        has_supporting_quorum(&self.quorums, ballots, reference)
    }

    /// Returns the wait that keeps the supporters of `reference` from electing its leader.
    pub(super) fn find_voter_wait(
        &self,
        ballots: &BallotsByVoter,
        reference: &Ballot,
        emptied: &BTreeSet<ServerId>,
    ) -> Option<VoterWait> {
        VoterWait::find(&self.quorums, emptied, |voter| {
            let ballot = ballots.get(&voter);
            ballot.is_some_and(|ballot| reference.agrees_with(ballot))
        })
    }

    /// Returns whether the received votes for the leader named in `reference` form a quorum of the
    /// active configuration. This is enough to follow that leader.
    ///
    /// A quorum of the pending configuration is not required, because the running ensemble may not
    /// know about that configuration, and has abandoned it if the leader has changed. Apache
    /// ZooKeeper requires both quorums, so an Apache server cannot join until there is a newer
    /// configuration.
    pub(super) fn has_committed_quorum(
        &self,
        ballots: &BallotsByVoter,
        reference: &Ballot,
    ) -> bool {
        has_supporting_quorum(&self.committed_quorums, ballots, reference)
    }

    /// Parses `text`, and returns the configuration if it has a voter and is newer than the
    /// committed one.
    pub(super) fn parse_if_newer(&self, text: &[u8]) -> Option<EnsembleConfig> {
        let config = EnsembleConfig::parse(std::str::from_utf8(text).ok()?).ok()?;
        let newer = config.version > self.committed.version;
        (newer && config.voters().next().is_some()).then_some(config)
    }

    /// Records whether the configuration `text` of a voter is the committed one without a version.
    pub(super) fn record_peer_config(&mut self, from: ServerId, text: Option<&Bytes>) {
        let is_relevant = self.committed.version > 0 && self.is_voter(from);
        let config = text
            .filter(|&text| is_relevant && *text != self.text)
            .and_then(|text| EnsembleConfig::parse(std::str::from_utf8(text).ok()?).ok());
        if config.is_some_and(|it| it.version == 0 && it.has_same_members(&self.committed)) {
            self.unversioned.insert(from);
        } else {
            self.unversioned.remove(&from);
        }
    }

    pub(super) fn is_unversioned(&self, server: ServerId) -> bool {
        self.unversioned.contains(&server)
    }

    pub(super) fn build_notification(&self, state: PeerState, vote: Vote) -> Notification {
        Notification {
            state: Some(state),
            leader: vote.leader,
            zxid: vote.zxid,
            election_epoch: vote.election_epoch,
            peer_epoch: vote.peer_epoch,
            version: Notification::FORMAT_VERSION,
            config: Some(self.text.clone()),
            data: None,
        }
    }
}

fn has_supporting_quorum(
    quorums: &RequiredQuorums,
    ballots: &BallotsByVoter,
    reference: &Ballot,
) -> bool {
    let mut tracker = quorums.new_ack_tracker();
    for (&server, ballot) in ballots {
        if reference.agrees_with(ballot) {
            tracker.add(server);
        }
    }
    tracker.has_all_quorums()
}
