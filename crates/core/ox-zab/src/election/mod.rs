//! Fast leader election: agrees on a leader, and lets a late server discover the current one.
//!
//! A LOOKING server broadcasts its vote to all voters and adopts any better vote that it receives.
//! Votes are ordered by (peer epoch, zxid, server ID). A logical clock numbers the rounds: only
//! votes of the same round are counted together, and a server that learns of a later round joins
//! it. A server that is not LOOKING replies with the vote that ended its last election.
//!
//! Invariants: a server leads only after a quorum of each configuration has sent it identical votes
//! for it. A server follows only a leader that it elected in this way or that has itself reported
//! LEADING. Only voters with a nonzero weight are elected. State is kept per voter, so incoming
//! messages cannot grow it without bound. The election does not protect committed transactions:
//! discovery and synchronization do, and they fail if the wrong server was elected.
//!
//! # Skipping the finalize wait
//!
//! Once a quorum agrees, Apache ZooKeeper waits another 200 ms (`finalizeWait`) for a better vote.
//! The wait is not needed for safety. It reduces the chance that a server starts leading while its
//! supporters switch to a better candidate, which leaves it without followers until `initLimit`
//! expires. This implementation skips the wait in two cases.
//!
//! *Every electable voter has voted in this round.* Each server starts a round by voting for
//! itself, and its vote only increases, always to some voter's initial vote. No initial vote
//! exceeds the vote that its server sent, and no received vote exceeds our proposal. Our proposal
//! is therefore the highest vote possible in this round, and all servers that skip the wait for
//! this reason agree on it. The vote of a zero-weight voter for itself never wins, so it is not
//! required. A server that crashes and rejoins the same round starts from its disk. That holds no
//! more than before, unless the server followed a leader in the meantime, in which case a quorum
//! has left this round.
//!
//! *The remaining voters are down:* they sent a notification earlier and have since closed their
//! connection ([`Election::on_closed`]), as a crashed leader does. If such a server returns
//! immediately with a better vote that reaches some servers before they decide and others after, a
//! leader can end up without followers. The same happens in Apache ZooKeeper if the better vote is
//! 200 ms late. The leader detects this by querying the voters ([`Election::query_vote`]). Voters
//! that have never sent a notification are waited for, so that servers started in sequence find
//! each other.
//!
//! Votes, rounds and quorums are the same as in Apache ZooKeeper, so a mixed ensemble is equally
//! safe. It is also live. An Apache server that is still waiting while we lead sees our votes
//! unchanged, finishes its wait and connects. One that is still waiting while we follow it is not
//! listening yet, so connection attempts must outlast its wait (Apache retries for 400 ms). If it
//! changes its vote after all, our attempts fail and we start a later round, which it joins or
//! replies to. When the wait applies, it is as long as Apache's, but votes that change nothing do
//! not restart it.
//!
//! Two other delays are shortened. In Apache ZooKeeper, a server that starts an election slightly
//! early sends its vote to servers that are not LOOKING yet. They reply and discard it, and receive
//! it again only after the first 200 ms timeout. Here a vote for the next round is buffered for
//! that long and counted when the round starts, as is any vote received while this server is
//! waiting for its disk. In addition, our proposal is resent to a server that replied while not
//! LOOKING and then joins our round with a lower vote.
//!
//! Source: `FastLeaderElection.java`, `Vote.java`; quorum.md 3.

mod electorate;
mod round;
mod tally;
#[cfg(test)]
mod tests;
mod vote;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{DataStatus, EnsembleConfig, MemberRole, Notification, PeerState, ServerId, Zxid};

pub use vote::Vote;

use crate::recovery::VoterWait;
use electorate::ElectionMembership;
use round::ElectionRound;
use vote::Ballot;

/// Election timeouts, in milliseconds.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub struct ElectionTiming {
    /// The initial interval for resending a vote, doubled on each retry
    /// (`fastleader.minNotificationInterval`).
    pub min_notification_interval_ms: i64,
    /// The upper bound of the resend interval (`fastleader.maxNotificationInterval`).
    pub max_notification_interval_ms: i64,
    /// How long to wait for a better vote once a quorum agrees. Must be at least one round trip
    /// between the servers.
    pub finalize_wait_ms: i64,
}

impl Default for ElectionTiming {
    /// Returns Apache ZooKeeper's defaults.
    fn default() -> Self {
        Self {
            min_notification_interval_ms: 200,
            max_notification_interval_ms: 60_000,
            finalize_wait_ms: 200,
        }
    }
}

/// The initial parameters of an [`Election`].
#[derive(Clone, Debug, Hash)]
pub struct ElectionSettings {
    pub server: ServerId,
    /// Whether this server is a participant or an observer. A participant that is not in any
    /// configuration yet follows the leader without voting.
    pub role: MemberRole,
    pub committed: Arc<EnsembleConfig>,
    /// The last proposed configuration. Its quorum is also required while it is newer than
    /// `committed`.
    pub last_seen: Arc<EnsembleConfig>,
    /// Whether to adopt newer configurations from incoming notifications.
    pub reconfig_enabled: bool,
    pub timing: ElectionTiming,
}

/// An effect that an [`Election`] asks its caller to perform.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub enum ElectionOutput {
    /// Send a notification. Only the latest one per server matters, so an older unsent one may be
    /// dropped.
    Send {
        /// The recipient. Only a reply may be addressed to a server that is not a member.
        to: ServerId,
        notification: Notification,
    },
    /// Connect to all disconnected voters.
    DialAll,
    /// The election round has ended, and a leader was elected.
    Elected {
        /// The elected leader; this server if `state` is LEADING.
        leader: ServerId,
        /// This server's new state; never LOOKING.
        state: PeerState,
        vote: Vote,
    },
    /// Activate this newer configuration. If its membership differs from the current one, the round
    /// was aborted, and the caller must reconnect and call [`Election::start_round`] again.
    AdoptConfig(EnsembleConfig),
    /// A quorum has elected a leader that this server is not allowed to follow.
    Excluded {
        leader: ServerId,
        followers: Vec<ServerId>,
    },
}

/// The limits that the [recovery model](crate::recovery) puts on this server in an election: which
/// servers it may vote for or follow, and whether it can be elected.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct VotingConstraints {
    /// The recovery state, cluster ID and last transaction of this server's data. This status is
    /// sent with each vote, but the election does not interpret it.
    pub status: DataStatus,
    /// The minimum epoch and last zxid that a candidate must have to get this server's vote.
    pub rank: (i64, Zxid),
    pub is_electable: bool,
    /// Voters that this server does not vote for.
    pub refused_candidates: BTreeSet<ServerId>,
    /// Voters that this server does not follow even if a quorum elects them.
    pub refused_leaders: BTreeSet<ServerId>,
    /// The refused candidates that may be accepted later, although their data has not changed.
    pub disputed: BTreeSet<ServerId>,
    /// Voters that have lost their data. Their votes can cause a [`VoterWait`].
    pub emptied: BTreeSet<ServerId>,
}

/// The connection state of a voter that has sent at least one notification.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum VoterConnectivity {
    Connected,
    Disconnected,
}

/// The leader election state machine of one server. It is reused across rounds, and also replies to
/// other servers that are LOOKING.
#[derive(Clone, Debug, Hash)]
pub struct Election {
    server: ServerId,
    role: MemberRole,
    reconfig_enabled: bool,
    timing: ElectionTiming,
    electorate: ElectionMembership,
    state: PeerState,
    /// The number of the current election round, or of the round that this server joined most
    /// recently.
    logical_clock: i64,
    /// The vote that ended the last election, initially a vote for this server. `None` only before
    /// the first round.
    current: Option<Vote>,
    /// The round in progress, if any.
    round: Option<ElectionRound>,
    /// Votes for a round that this server has not started yet, with their arrival times. A vote
    /// without one is never discarded because of its age.
    early: BTreeMap<ServerId, (Option<MonotonicMs>, Vote)>,
    /// The connection state of each voter that has sent a notification since this server started.
    presence: BTreeMap<ServerId, VoterConnectivity>,
    constraints: VotingConstraints,
    outputs: VecDeque<ElectionOutput>,
}

impl Election {
    /// Creates an election that is idle until [`start_round`](Self::start_round) is called.
    pub fn new(settings: ElectionSettings) -> Self {
        Self {
            server: settings.server,
            role: settings.role,
            reconfig_enabled: settings.reconfig_enabled,
            timing: settings.timing,
            electorate: ElectionMembership::new(settings.committed, settings.last_seen),
            state: PeerState::Looking,
            logical_clock: 0,
            current: None,
            round: None,
            early: BTreeMap::new(),
            presence: BTreeMap::new(),
            constraints: VotingConstraints {
                status: DataStatus::default(),
                rank: (0, Zxid::ZERO),
                is_electable: true,
                refused_candidates: BTreeSet::new(),
                refused_leaders: BTreeSet::new(),
                disputed: BTreeSet::new(),
                emptied: BTreeSet::new(),
            },
            outputs: VecDeque::new(),
        }
    }

    /// Replaces the restrictions on which servers this server may vote for or follow. If its
    /// current vote is no longer allowed, a new round starts, because a server must never switch to
    /// a lower-ranked candidate within a round. One also starts when a dispute ends, if a
    /// better vote was discarded because of it.
    pub(crate) fn set_voting_constraints(
        &mut self,
        now_ms: MonotonicMs,
        constraints: VotingConstraints,
    ) {
        let before = std::mem::replace(&mut self.constraints, constraints);
        let VotingConstraints {
            rank, is_electable, ..
        } = self.constraints;
        let Some(round) = &mut self.round else {
            return;
        };
        let has_dispute_ended = !before.disputed.is_subset(&self.constraints.disputed);
        if has_dispute_ended {
            round.interval_ms = self.timing.min_notification_interval_ms;
        }
        let (candidate, has_refused_better_vote) =
            (round.proposal.leader, round.has_refused_better_vote);
        // The best candidate must stay in its round, in which the others may have elected it.
        if (before.rank, before.is_electable) != (rank, is_electable)
            || self.is_candidate_refused(candidate)
            || has_dispute_ended && has_refused_better_vote
        {
            self.start_round(now_ms, rank.1, rank.0);
        } else if has_dispute_ended {
            // The servers that have a leader reply with it.
            self.broadcast_proposal(now_ms);
        }
    }

    /// Returns the minimum epoch and last zxid that a candidate must have to get this server's
    /// vote.
    pub(crate) fn min_candidate_rank(&self) -> (i64, Zxid) {
        self.constraints.rank
    }

    /// Returns the voters that have lost their data.
    pub(crate) fn emptied_voters(&self) -> &BTreeSet<ServerId> {
        &self.constraints.emptied
    }

    /// Returns why the round does not end although a quorum agrees, if that is so.
    pub(crate) fn voter_wait(&self) -> Option<&VoterWait> {
        self.round.as_ref()?.voter_wait.as_ref()
    }

    /// Returns whether this server is not allowed to vote for `candidate`.
    fn is_candidate_refused(&self, candidate: ServerId) -> bool {
        if candidate == self.server {
            !self.constraints.is_electable
        } else {
            self.constraints.refused_candidates.contains(&candidate)
        }
    }

    /// Returns the state that this server reports in its notifications.
    pub fn state(&self) -> PeerState {
        self.state
    }

    /// Returns the vote that ended the last election, with the epoch set by
    /// [`on_epoch_established`](Self::on_epoch_established).
    pub fn current_vote(&self) -> Option<Vote> {
        self.current
    }

    /// Asserts the invariants in debug builds.
    pub(crate) fn assert_invariants(&self) {
        debug_assert!(self.round.is_none() || self.state == PeerState::Looking);
        let mut kept = self.early.keys().chain(self.presence.keys());
        debug_assert!(
            kept.all(|&server| self.electorate.is_voter(server)),
            "state is kept for a non-voter: {:?} {:?}",
            self.early,
            self.presence
        );
    }

    /// Returns the time at which to call [`on_timeout`](Self::on_timeout).
    pub fn poll_timeout(&self) -> Option<MonotonicMs> {
        self.round.as_ref().and_then(ElectionRound::deadline)
    }

    /// Returns the next effect to perform.
    pub fn poll_output(&mut self) -> Option<ElectionOutput> {
        self.outputs.pop_front()
    }

    /// Starts a new round. `last_zxid` is the last logged zxid, committed or not, or -1 if there is
    /// no database. `current_epoch` is the value of the `currentEpoch` file.
    pub fn start_round(&mut self, now_ms: MonotonicMs, last_zxid: Zxid, current_epoch: i64) {
        // A peer may have sent a bogus round number, which must not overflow.
        self.logical_clock = self.logical_clock.saturating_add(1);
        self.state = PeerState::Looking;
        self.current.get_or_insert(Vote {
            leader: self.server,
            zxid: last_zxid,
            election_epoch: -1,
            peer_epoch: current_epoch,
        });
        let initial = self.initial_vote(last_zxid, current_epoch);
        let interval_ms = self.timing.min_notification_interval_ms;
        self.round = Some(ElectionRound::new(initial, interval_ms));
        self.update_proposal(now_ms, initial);
        self.try_finish(now_ms);
        for (from, (heard_at, vote)) in std::mem::take(&mut self.early) {
            if heard_at.is_none_or(|heard_at| now_ms - heard_at <= interval_ms) {
                self.on_looking_vote(now_ms, from, vote);
            }
        }
    }

    /// Returns whether `server` has this server's members, but no configuration version, as when it
    /// runs without `reconfigEnabled`.
    pub(crate) fn has_unversioned_config(&self, server: ServerId) -> bool {
        self.electorate.is_unversioned(server)
    }

    /// Handles an election notification. `from` must be the server ID associated with the
    /// connection, not an ID taken from the message.
    pub fn on_notification(
        &mut self,
        now_ms: MonotonicMs,
        from: ServerId,
        notification: &Notification,
    ) {
        if from == self.server || self.adopt_config(notification.config.as_ref()) {
            return;
        }
        let config = notification.config.as_ref();
        self.electorate.record_peer_config(from, config);
        if !self.electorate.is_voter(from) {
            // Observers and joining servers query the leader this way. A notification from a
            // settled server is itself a reply, and a LOOKING non-voter has nothing to report.
            // Replying in these cases, as Apache ZooKeeper does, makes two servers exchange replies
            // indefinitely.
            let asks = matches!(notification.state, None | Some(PeerState::Looking));
            let knows = self.state != PeerState::Looking || self.electorate.is_voter(self.server);
            if asks && knows {
                self.send_reply(from, self.current, self.logical_clock);
            }
            return;
        }
        self.presence.insert(from, VoterConnectivity::Connected);
        let Some(state) = notification.state else {
            return;
        };
        let vote = Vote::from_notification(notification);
        match (self.state, state) {
            // The round starts once the disk is idle. Buffer the vote, because the sender does not
            // know that it would be ignored and will not resend it soon.
            (PeerState::Looking, PeerState::Looking) if self.round.is_none() => {
                if vote.election_epoch > self.logical_clock {
                    self.early.insert(from, (None, vote));
                }
            }
            (PeerState::Looking, PeerState::Looking) => {
                // Voters reply to non-voters, so a non-voter must not reply, or the exchange would
                // never end.
                if vote.election_epoch < self.logical_clock && self.electorate.is_voter(self.server)
                {
                    let proposal = self.round.as_ref().map(|round| round.proposal);
                    self.send_reply(from, proposal, self.logical_clock);
                }
                self.on_looking_vote(now_ms, from, vote);
            }
            (PeerState::Looking, PeerState::Following | PeerState::Leading) => {
                let version = notification.version;
                self.on_following_or_leading_vote(
                    now_ms,
                    from,
                    Ballot {
                        vote,
                        state,
                        version,
                    },
                );
            }
            (
                PeerState::Following | PeerState::Leading | PeerState::Observing,
                PeerState::Looking,
            ) => {
                if vote.election_epoch == self.logical_clock.saturating_add(1) {
                    self.early.insert(from, (Some(now_ms), vote));
                }
                if let Some(current) = self.current {
                    self.send_reply(from, Some(current), current.election_epoch);
                }
            }
            (PeerState::Looking, PeerState::Observing)
            | (
                PeerState::Following | PeerState::Leading | PeerState::Observing,
                PeerState::Following | PeerState::Leading | PeerState::Observing,
            ) => {}
        }
    }

    /// Handles the timer from [`poll_timeout`](Self::poll_timeout). `votes_delivered` means that at least
    /// one peer's send queue is empty, so a resent vote can reach a peer.
    pub fn on_timeout(&mut self, now_ms: MonotonicMs, votes_delivered: bool) {
        let Some(round) = &mut self.round else {
            return;
        };
        if !now_ms.has_reached(round.deadline()) {
            return;
        }
        if round.finalize_at.is_some() {
            let vote = round.proposal;
            return self.finish_round(vote);
        }
        round.interval_ms = round
            .interval_ms
            .saturating_mul(2)
            .min(self.timing.max_notification_interval_ms);
        if votes_delivered {
            self.broadcast_proposal(now_ms)
        } else {
            round.resend_at = Some(now_ms.saturating_add(round.interval_ms));
            self.outputs.push_back(ElectionOutput::DialAll);
        }
    }

    /// Records that `server` has closed its only election connection and is presumed to be down. If
    /// that presumption is wrong, the election may be delayed but remains safe.
    pub fn on_closed(&mut self, now_ms: MonotonicMs, server: ServerId) {
        if let Some(presence) = self.presence.get_mut(&server) {
            *presence = VoterConnectivity::Disconnected;
            self.try_finish(now_ms);
        }
    }

    /// Returns whether a voter has sent a notification and has not disconnected since.
    pub fn is_connected(&self, server: ServerId) -> bool {
        self.presence.get(&server) == Some(&VoterConnectivity::Connected)
    }

    /// Asks a voter for its current vote by sending it this server's vote as a LOOKING
    /// notification. A FOLLOWING or LEADING server replies with its own vote. A LOOKING server
    /// treats the notification as a duplicate.
    pub fn query_vote(&mut self, server: ServerId) {
        if let Some(current) = self.current {
            let notification = self.build_notification(PeerState::Looking, current);
            let to = server;
            self.outputs
                .push_back(ElectionOutput::Send { to, notification });
        }
    }

    /// Tells the other voters that the leader is silent, and asks for their votes. The notification
    /// predates every round, so no server counts it as a vote.
    pub(crate) fn report_silent_leader(&mut self) {
        let Some(current) = self.current else {
            return;
        };
        let vote = Vote {
            election_epoch: -1,
            ..current
        };
        let notification = self.build_notification(PeerState::Looking, vote);
        for &to in self.electorate.voters() {
            if to != self.server && to != current.leader {
                let notification = notification.clone();
                self.outputs
                    .push_back(ElectionOutput::Send { to, notification });
            }
        }
    }

    /// Returns whether the other connected voters can elect a leader without this server.
    pub(crate) fn can_elect_without_self(&self) -> bool {
        self.electorate
            .is_quorum(|voter| voter != self.server && self.is_connected(voter))
    }

    /// Records that `epoch` is established. Called on both the leader and its followers, because
    /// their votes must carry the new epoch for a server that joins later to find a quorum of
    /// matching votes (ZOOKEEPER-1732).
    pub fn on_epoch_established(&mut self, epoch: i64) {
        self.early.clear();
        if let Some(current) = &mut self.current {
            current.peer_epoch = epoch;
        }
    }

    /// Sets the leader designated by a reconfiguration, without an election. `zxid` is the
    /// reconfiguration's zxid or, on the old leader, that server's last zxid. The epoch is set
    /// later by [`on_epoch_established`](Self::on_epoch_established).
    pub(crate) fn designate_leader(&mut self, leader: ServerId, zxid: Zxid) {
        self.current = Some(Vote {
            leader,
            zxid,
            election_epoch: -1,
            peer_epoch: -1,
        });
        self.set_state(self.state_for_leader(leader));
    }

    /// Enters the LEADING, FOLLOWING or OBSERVING state according to the current vote, without
    /// holding an election. Returns `None` if there is no vote yet.
    pub(crate) fn assume_role_from_vote(&mut self) -> Option<(PeerState, Vote)> {
        let vote = self.current?;
        self.set_state(self.state_for_leader(vote.leader));
        Some((self.state, vote))
    }

    /// Returns whether this server is LOOKING with no round in progress.
    pub(crate) fn is_awaiting_round(&self) -> bool {
        self.state == PeerState::Looking && self.round.is_none()
    }

    /// Sets the reported state, and aborts any round in progress.
    pub fn set_state(&mut self, state: PeerState) {
        self.round = None;
        self.state = state;
    }

    /// Replaces the configurations and this server's role, and aborts any round in progress.
    pub(crate) fn set_configs(
        &mut self,
        committed: Arc<EnsembleConfig>,
        last_seen: Arc<EnsembleConfig>,
        role: MemberRole,
    ) {
        self.round = None;
        self.replace_configs(committed, last_seen, role);
    }

    fn replace_configs(
        &mut self,
        committed: Arc<EnsembleConfig>,
        last_seen: Arc<EnsembleConfig>,
        role: MemberRole,
    ) {
        self.role = role;
        self.electorate = ElectionMembership::new(committed, last_seen);
        let electorate = &self.electorate;
        self.early.retain(|&server, _| electorate.is_voter(server));
        self.presence
            .retain(|&server, _| electorate.is_voter(server));
    }

    /// Returns this server's first vote of a round. An unelectable server votes for
    /// [`Vote::NO_CANDIDATE`].
    fn initial_vote(&self, last_zxid: Zxid, current_epoch: i64) -> Vote {
        let observer = self.role == MemberRole::Observer;
        let electable = !observer
            && self.constraints.is_electable
            && self.electorate.committed.is_voter(self.server);
        Vote {
            leader: if electable {
                self.server
            } else {
                Vote::NO_CANDIDATE
            },
            zxid: if observer { Zxid(i64::MIN) } else { last_zxid },
            election_epoch: self.logical_clock,
            peer_epoch: if observer { i64::MIN } else { current_epoch },
        }
    }

    /// Returns this server's state (LEADING, FOLLOWING or OBSERVING) if `leader` is elected.
    fn state_for_leader(&self, leader: ServerId) -> PeerState {
        match self.role {
            _ if leader == self.server => PeerState::Leading,
            MemberRole::Participant => PeerState::Following,
            MemberRole::Observer => PeerState::Observing,
        }
    }

    /// Adopts the configuration in a notification if it is newer. Returns `true` if that aborts the
    /// round, in which case the rest of the notification is obsolete.
    fn adopt_config(&mut self, text: Option<&Bytes>) -> bool {
        let Some(text) = text else {
            return false;
        };
        let electing = self.reconfig_enabled && self.state == PeerState::Looking;
        if !electing || *text == self.electorate.text {
            return false;
        }
        let Some(config) = self.electorate.parse_if_newer(text) else {
            return false;
        };
        let same = self.electorate.committed.has_same_members(&config);
        let last_seen = Arc::clone(&self.electorate.last_seen);
        let role = config.members.get(&self.server).map(|member| member.role);
        self.replace_configs(
            Arc::new(config.clone()),
            last_seen,
            role.unwrap_or(MemberRole::Participant),
        );
        self.outputs.push_back(ElectionOutput::AdoptConfig(config));
        if !same {
            self.round = None;
        }
        !same
    }

    /// Sends this server's current vote to all other voters.
    fn broadcast_proposal(&mut self, now_ms: MonotonicMs) {
        let Some(round) = &mut self.round else {
            return;
        };
        round.resend_at = Some(now_ms.saturating_add(round.interval_ms));
        let proposal = round.proposal;
        let notification = self.build_notification(PeerState::Looking, proposal);
        for &to in self.electorate.voters() {
            if to != self.server {
                let notification = notification.clone();
                self.outputs
                    .push_back(ElectionOutput::Send { to, notification });
            }
        }
    }

    /// Sends `vote`, if there is one, with the given round number.
    fn send_reply(&mut self, to: ServerId, vote: Option<Vote>, election_epoch: i64) {
        if let Some(vote) = vote {
            let vote = Vote {
                election_epoch,
                ..vote
            };
            let notification = self.build_notification(self.state, vote);
            self.outputs
                .push_back(ElectionOutput::Send { to, notification });
        }
    }

    /// Sends the recovery state of this server's data to all voters. Does nothing during an
    /// election, because each vote already includes that state.
    pub(crate) fn broadcast_status(&mut self) {
        let (own, is_settled) = (self.server, self.state != PeerState::Looking);
        let voters = self.electorate.voters().to_vec();
        for to in voters.into_iter().filter(|&to| is_settled && to != own) {
            self.send_status(to);
        }
    }

    /// Sends the recovery status of this server's data to a peer. The status is attached to a
    /// non-LOOKING vote so that it does not affect the election.
    pub fn send_status(&mut self, to: ServerId) {
        let epoch = self.current.map_or(-1, |current| current.election_epoch);
        self.send_reply(to, self.current, epoch);
    }

    /// Returns the notification that [`Self::send_status`] would send.
    pub(crate) fn current_notification(&self) -> Option<Notification> {
        Some(self.build_notification(self.state, self.current?))
    }

    fn build_notification(&self, state: PeerState, vote: Vote) -> Notification {
        Notification {
            data: Some(self.constraints.status),
            ..self.electorate.build_notification(state, vote)
        }
    }
}
