//! Votes, and the ballots in which received votes are stored.
//!
//! Source: `Vote.java`; quorum.md 3.2 and 3.4.

use ox_proto::{Notification, PeerState, ServerId, Zxid};

/// A proposed leader, with the epoch and zxid by which it is ranked.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub struct Vote {
    /// The candidate, or [`Vote::NO_CANDIDATE`].
    pub leader: ServerId,
    /// The candidate's last zxid at the start of the election. It is never updated.
    pub zxid: Zxid,
    /// The election round; -1 if a reconfiguration designated the leader.
    pub election_epoch: i64,
    /// The candidate's current epoch at the start of the election, or its new epoch once it is
    /// established as leader.
    pub peer_epoch: i64,
}

impl Vote {
    /// The placeholder value of `leader` in the initial vote of a server that cannot be elected.
    pub const NO_CANDIDATE: ServerId = ServerId(i64::MIN);

    /// The placeholder zxid of a server without a database. Such a server cannot vote until it is
    /// synchronized.
    pub(crate) const NO_DATABASE_ZXID: Zxid = Zxid(-1);

    /// Extracts the vote from a notification.
    pub(crate) fn from_notification(notification: &Notification) -> Self {
        Self {
            leader: notification.leader,
            zxid: notification.zxid,
            election_epoch: notification.election_epoch,
            peer_epoch: notification.peer_epoch,
        }
    }

    /// Returns whether this vote belongs to a later round than `other` or names a better candidate.
    /// If so, its sender no longer supports `other`, because a server only ever switches to a
    /// better candidate within a round.
    pub(crate) fn supersedes(&self, other: &Self) -> bool {
        (self.election_epoch, self.ordering_key()) > (other.election_epoch, other.ordering_key())
    }

    /// Returns the key by which votes are ordered; the highest wins.
    pub(super) fn ordering_key(&self) -> (i64, Zxid, ServerId) {
        (self.peer_epoch, self.zxid, self.leader)
    }
}

/// A received vote, with the sender's state.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(super) struct Ballot {
    pub(super) vote: Vote,
    pub(super) state: PeerState,
    /// The format version of the notification.
    pub(super) version: i32,
}

impl Ballot {
    /// Creates the ballot of a LOOKING server, for which the notification format version is
    /// irrelevant.
    pub(super) fn from_looking_vote(vote: Vote) -> Self {
        Self {
            vote,
            state: PeerState::Looking,
            version: 0,
        }
    }

    /// Returns whether both ballots support the same leader and term. Ballots of FOLLOWING and
    /// LEADING servers may differ in zxid and round, because servers can join in different rounds
    /// (ZOOKEEPER-1732). Servers older than ZooKeeper 3.4.6 do not update the epoch in their votes.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        if [self.state, other.state].contains(&PeerState::Looking) {
            return self.vote == other.vote;
        }
        let old_and_new = (self.version > 0) != (other.version > 0);
        self.vote.leader == other.vote.leader
            && (old_and_new || self.vote.peer_epoch == other.vote.peer_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_ballot(state: PeerState, version: i32, fields: [i64; 4]) -> Ballot {
        let [leader, zxid, election_epoch, peer_epoch] = fields;
        let vote = Vote {
            leader: ServerId(leader),
            zxid: Zxid(zxid),
            election_epoch,
            peer_epoch,
        };
        Ballot {
            vote,
            state,
            version,
        }
    }

    #[track_caller]
    fn assert_agreement(left: Ballot, right: Ballot, expected: bool) {
        assert_eq!(
            (left.agrees_with(&right), right.agrees_with(&left)),
            (expected, expected)
        );
    }

    #[test]
    fn looking_ballots_must_match_in_every_field() {
        use PeerState::{Following, Looking};
        let reference = build_ballot(Looking, 0, [3, 5, 2, 1]);
        assert_agreement(reference, build_ballot(Looking, 2, [3, 5, 2, 1]), true);
        assert_agreement(reference, build_ballot(Following, 2, [3, 5, 2, 1]), true);
        for fields in [[2, 5, 2, 1], [3, 6, 2, 1], [3, 5, 3, 1], [3, 5, 2, 2]] {
            assert_agreement(reference, build_ballot(Looking, 0, fields), false);
            assert_agreement(reference, build_ballot(Following, 2, fields), false);
        }
    }

    #[test]
    fn non_looking_ballots_match_by_leader_and_epoch() {
        use PeerState::{Following, Leading};
        let reference = build_ballot(Following, 2, [3, 5, 2, 1]);
        assert_agreement(reference, build_ballot(Leading, 1, [3, 6, 7, 1]), true);
        assert_agreement(reference, build_ballot(Leading, 2, [3, 5, 2, 2]), false);
        assert_agreement(reference, build_ballot(Leading, 0, [3, 6, 7, 2]), true);
        assert_agreement(reference, build_ballot(Leading, 0, [2, 5, 2, 1]), false);
        let old = build_ballot(Following, 0, [3, 5, 2, 1]);
        assert_agreement(old, build_ballot(Leading, 0, [3, 5, 2, 2]), false);
    }
}
