//! Tracks outstanding proposals and their ACKs, and commits them in order.
//!
//! Invariants: each zxid is proposed once, either directly after its predecessor or at the start of
//! a newer epoch. A proposal commits only when it is durable on every required quorum and all
//! earlier proposals have committed. The leader counts towards a quorum once its own log is flushed,
//! so a slow local disk delays nothing. Source:
//! `Leader.propose`, `Leader.processAck`, `Leader.tryToCommit`; quorum.md 6.5.

use std::collections::VecDeque;

use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, ServerId, Zxid};

use crate::quorum::{AckTracker, RequiredQuorums};

#[derive(Clone, Debug, Hash)]
struct OutstandingProposal {
    zxid: Zxid,
    /// The servers that have acknowledged this proposal. The leader is added when the proposal is
    /// the oldest one and the local log is flushed up to `zxid`.
    acks: AckTracker,
}

/// The leader's state for the Zab broadcast phase, which tracks proposals until they commit.
#[derive(Clone, Debug, Hash)]
pub(crate) struct BroadcastState {
    own: ServerId,
    quorums: RequiredQuorums,
    /// The last proposed zxid, or the starting zxid if nothing has been proposed.
    last_proposed: Zxid,
    /// The last durable zxid in the local log.
    flushed: Zxid,
    /// When the local disk last made progress, or `None` if it has nothing to write.
    unflushed_since: Option<MonotonicMs>,
    /// The last committed zxid, or the starting zxid if nothing has been committed.
    committed: Zxid,
    /// Uncommitted proposals, oldest first.
    outstanding: VecDeque<OutstandingProposal>,
    /// Whether this leader has stopped committing proposals because a reconfiguration designated
    /// another server as the leader.
    is_stopped: bool,
}

impl BroadcastState {
    /// Creates the broadcast state for a log that is committed up to `last`.
    pub(crate) fn new(own: ServerId, quorums: RequiredQuorums, last: Zxid) -> Self {
        Self {
            own,
            quorums,
            last_proposed: last,
            flushed: last,
            unflushed_since: None,
            committed: last,
            outstanding: VecDeque::new(),
            is_stopped: false,
        }
    }

    /// Returns the last proposed zxid, or the starting zxid if nothing has been proposed.
    pub(crate) fn last_proposed(&self) -> Zxid {
        self.last_proposed
    }

    /// Returns the last committed zxid, or the starting zxid if nothing has been committed.
    pub(crate) fn committed(&self) -> Zxid {
        self.committed
    }

    /// Returns the number of uncommitted proposals.
    pub(crate) fn outstanding_count(&self) -> usize {
        self.outstanding.len()
    }

    /// Registers a proposal that is being logged and sent to the learners.
    ///
    /// # Panics
    /// Panics if `zxid` does not follow the previous proposal.
    #[inline]
    pub(crate) fn add_proposal(&mut self, zxid: Zxid, now: MonotonicMs) {
        assert!(
            zxid.follows(self.last_proposed),
            "proposal order: {zxid} after {}",
            self.last_proposed
        );
        self.last_proposed = zxid;
        self.unflushed_since.get_or_insert(now);
        let acks = self.quorums.new_ack_tracker();
        self.outstanding
            .push_back(OutstandingProposal { zxid, acks });
    }

    /// Records that the local log is durable up to `zxid`.
    pub(crate) fn on_flushed(&mut self, zxid: Zxid, now: MonotonicMs) {
        self.flushed = self.flushed.max(zxid);
        self.unflushed_since = (self.flushed < self.last_proposed).then_some(now);
    }

    /// Records an ACK from `server` for a single proposal. ACKs are not cumulative, and those of
    /// non-voters are ignored. Returns whether the proposal is still outstanding.
    #[inline]
    pub(crate) fn record_ack(&mut self, server: ServerId, zxid: Zxid) -> bool {
        let proposal = self.find_proposal(zxid);
        proposal.map(|proposal| proposal.acks.add(server)).is_some()
    }

    /// Discards the ACKs from `server` for zxids greater than `after_zxid`. The server
    /// resynchronizes from that zxid and acknowledges those proposals again.
    pub(crate) fn discard_acks(&mut self, server: ServerId, after_zxid: Zxid) {
        let first = self.outstanding.partition_point(|p| p.zxid <= after_zxid);
        for proposal in self.outstanding.range_mut(first..) {
            proposal.acks.remove(server);
        }
    }

    /// Sets the quorums that future proposals need in order to commit. If `include_outstanding` is
    /// true, they also apply to the uncommitted proposals. ACKs that were already received still
    /// count.
    pub(crate) fn set_quorums(&mut self, quorums: RequiredQuorums, include_outstanding: bool) {
        self.quorums = quorums;
        for proposal in self.outstanding.iter_mut().filter(|_| include_outstanding) {
            let acks = std::mem::replace(&mut proposal.acks, self.quorums.new_ack_tracker());
            for &voter in self.quorums.voters() {
                if acks.contains(voter) {
                    proposal.acks.add(voter);
                }
            }
        }
    }

    /// Stops committing, because leadership is passing to another server.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Chooses the next leader after a reconfiguration. The candidates are the servers that
    /// acknowledged the reconfiguration (`acks`) and are electable in `config`. The candidate that
    /// has acknowledged the most subsequent proposals wins. Source: `Leader.getDesignatedLeader`.
    pub(crate) fn choose_successor(
        &self,
        acks: &AckTracker,
        config: &EnsembleConfig,
    ) -> Option<ServerId> {
        let can_lead = |&server: &ServerId| {
            server != self.own && config.voting_weight(server) > 0 && acks.contains(server)
        };
        let mut candidates: Vec<ServerId> = config.voters().filter(can_lead).collect();
        for proposal in &self.outstanding {
            let mut better = candidates.clone();
            better.retain(|&server| proposal.acks.contains(server));
            if better.is_empty() {
                break;
            }
            candidates = better;
        }
        candidates.first().copied()
    }

    /// Removes and returns the oldest proposal and its ACKs, if it can be committed. `needs_flush`
    /// selects the proposals that must also be durable locally.
    #[inline]
    pub(crate) fn poll_commit(
        &mut self,
        needs_flush: impl FnOnce(Zxid) -> bool,
    ) -> Option<(Zxid, AckTracker)> {
        let oldest = self.outstanding.front_mut().filter(|_| !self.is_stopped)?;
        if oldest.zxid <= self.flushed {
            oldest.acks.add(self.own);
        } else if needs_flush(oldest.zxid) {
            return None;
        }
        if !oldest.acks.has_all_quorums() {
            return None;
        }
        let oldest = self.outstanding.pop_front()?;
        assert!(self.committed < oldest.zxid, "commits must be in order");
        self.committed = oldest.zxid;
        Some((oldest.zxid, oldest.acks))
    }

    /// Asserts in debug builds that the outstanding proposals are exactly the entries of the local
    /// log that follow `committed`.
    pub(crate) fn assert_invariants(&self, committed: Zxid) {
        if let (Some(oldest), Some(newest)) = (self.outstanding.front(), self.outstanding.back()) {
            debug_assert!(committed < oldest.zxid, "{} is committed", oldest.zxid);
            debug_assert_eq!(newest.zxid, self.last_proposed, "the newest proposal");
        }
    }

    /// Returns when the local disk last made progress, or `None` if it has nothing to write.
    pub(crate) fn unflushed_since(&self) -> Option<MonotonicMs> {
        self.unflushed_since
    }

    /// Returns whether the followers have made the oldest proposal durable on a quorum, but its commit
    /// waits for the local disk.
    pub(crate) fn awaits_only_local_flush(&self) -> bool {
        self.outstanding
            .front()
            .is_some_and(|oldest| self.flushed < oldest.zxid && oldest.acks.has_all_quorums())
    }

    #[inline]
    fn find_proposal(&mut self, zxid: Zxid) -> Option<&mut OutstandingProposal> {
        let oldest = self.outstanding.front()?.zxid;
        // Fast path: the proposals usually belong to one epoch, so their zxids are consecutive.
        let index = usize::try_from(zxid.0.checked_sub(oldest.0)?).ok()?;
        if self.outstanding.get(index).is_none_or(|p| p.zxid != zxid) {
            return self.outstanding.iter_mut().find(|p| p.zxid == zxid);
        }
        self.outstanding.get_mut(index)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::config_with_voters;

    enum ScriptStep {
        Propose(u32),
        Flushed(u32),
        Ack(i64, u32),
        Forget(i64, u32),
    }
    use ScriptStep::*;

    fn zxid_in_epoch_1(counter: u32) -> Zxid {
        Zxid::new(1, counter)
    }

    /// Runs `script` with server 1 as the leader of `count` voters, and asserts that the zxid
    /// counters of the committed proposals equal `commits`.
    #[track_caller]
    fn assert_commits(count: i64, script: &[ScriptStep], commits: &[u32]) {
        let quorums = RequiredQuorums::new([Arc::new(config_with_voters(count))]);
        let mut broadcast = BroadcastState::new(ServerId(1), quorums, zxid_in_epoch_1(0));
        let mut seen = Vec::new();
        for step in script {
            match *step {
                Propose(counter) => {
                    broadcast.add_proposal(zxid_in_epoch_1(counter), MonotonicMs(0))
                }
                Flushed(counter) => broadcast.on_flushed(zxid_in_epoch_1(counter), MonotonicMs(0)),
                Ack(server, counter) => {
                    broadcast.record_ack(ServerId(server), zxid_in_epoch_1(counter));
                }
                Forget(server, after) => {
                    broadcast.discard_acks(ServerId(server), zxid_in_epoch_1(after))
                }
            }
            seen.extend(
                std::iter::from_fn(|| broadcast.poll_commit(|_| false))
                    .map(|(zxid, _)| zxid.counter()),
            );
        }
        assert_eq!(seen, commits);
    }

    #[test]
    fn single_voter_commits_flushed_proposals_in_order() {
        assert_commits(1, &[Propose(1), Propose(2)], &[]);
        assert_commits(
            1,
            &[Propose(1), Propose(2), Flushed(2), Flushed(2)],
            &[1, 2],
        );
        assert_commits(1, &[Propose(1), Propose(2), Flushed(1), Propose(3)], &[1]);
    }

    #[test]
    fn leader_flush_alone_is_not_a_quorum() {
        assert_commits(3, &[Propose(1), Flushed(1)], &[]);
        assert_commits(3, &[Propose(1), Flushed(1), Ack(2, 1)], &[1]);
    }

    #[test]
    fn leader_counts_only_after_its_flush() {
        assert_commits(3, &[Propose(1), Ack(2, 1)], &[]);
        assert_commits(3, &[Propose(1), Ack(2, 1), Flushed(1)], &[1]);
    }

    #[test]
    fn followers_commit_without_the_leader() {
        assert_commits(3, &[Propose(1), Ack(2, 1), Ack(3, 1)], &[1]);
    }

    #[test]
    fn later_proposal_waits_for_earlier_one() {
        let begin = || vec![Propose(1), Propose(2), Flushed(2), Ack(3, 2)];
        assert_commits(3, &begin(), &[]);
        let mut whole = begin();
        whole.push(Ack(3, 1));
        assert_commits(3, &whole, &[1, 2]);
    }

    #[test]
    fn non_voter_ack_is_ignored() {
        assert_commits(3, &[Propose(1), Flushed(1), Ack(9, 1)], &[]);
    }

    #[test]
    fn acks_for_unknown_proposals_are_ignored() {
        assert_commits(
            3,
            &[Ack(2, 1), Propose(1), Flushed(1), Ack(2, 2), Ack(2, 0)],
            &[],
        );
        assert_commits(
            3,
            &[Propose(1), Flushed(1), Ack(2, 1), Ack(2, 1), Ack(3, 1)],
            &[1],
        );
    }

    /// Verifies that the leader discards ACKs for records that it has told the learner to truncate.
    /// Apache ZooKeeper's leader incorrectly keeps counting them.
    #[test]
    fn acks_before_truncation_are_discarded() {
        let begin = [
            Propose(1),
            Propose(2),
            Ack(2, 1),
            Ack(2, 2),
            Forget(2, 1),
            Flushed(2),
        ];
        assert_commits(3, &begin, &[1]);
    }

    /// Models a reconfiguration from servers 1, 2 and 3 to servers 1, 4 and 5.
    #[test]
    fn reconfig_needs_both_quorums_until_activated() {
        let old = Arc::new(config_with_voters(3));
        let mut new = config_with_voters(5);
        new.members
            .retain(|id, _| ![ServerId(2), ServerId(3)].contains(id));
        new.version = zxid_in_epoch_1(2).0;
        let new = Arc::new(new);
        let of_old = RequiredQuorums::new([Arc::clone(&old)]);
        let mut broadcast = BroadcastState::new(ServerId(1), of_old, zxid_in_epoch_1(0));
        broadcast.add_proposal(zxid_in_epoch_1(1), MonotonicMs(0));
        broadcast.set_quorums(RequiredQuorums::from_configs(&old, &new), false);
        broadcast.add_proposal(zxid_in_epoch_1(2), MonotonicMs(0));
        broadcast.add_proposal(zxid_in_epoch_1(3), MonotonicMs(0));
        broadcast.on_flushed(zxid_in_epoch_1(3), MonotonicMs(0));
        let committed = |broadcast: &mut BroadcastState| {
            let next = broadcast.poll_commit(|_| false);
            next.map(|(zxid, acks)| (zxid.counter(), acks))
        };
        broadcast.record_ack(ServerId(2), zxid_in_epoch_1(1));
        assert_eq!(committed(&mut broadcast).map(|it| it.0), Some(1));
        broadcast.record_ack(ServerId(2), zxid_in_epoch_1(2));
        assert!(
            committed(&mut broadcast).is_none(),
            "the old quorum alone must not commit"
        );
        for server in [4, 5] {
            broadcast.record_ack(ServerId(server), zxid_in_epoch_1(2));
        }
        broadcast.record_ack(ServerId(5), zxid_in_epoch_1(3));
        let (counter, acks) = committed(&mut broadcast).unwrap();
        assert_eq!(counter, 2);
        // The most up-to-date server is chosen, never the current leader.
        assert_eq!(broadcast.choose_successor(&acks, &new), Some(ServerId(5)));
        assert!(
            committed(&mut broadcast).is_none(),
            "the new quorum alone must not commit before activation"
        );
        broadcast.set_quorums(RequiredQuorums::new([new]), true);
        assert_eq!(committed(&mut broadcast).map(|it| it.0), Some(3));
    }

    #[test]
    fn nothing_commits_after_handover() {
        let quorums = RequiredQuorums::new([Arc::new(config_with_voters(1))]);
        let mut broadcast = BroadcastState::new(ServerId(1), quorums, zxid_in_epoch_1(0));
        broadcast.add_proposal(zxid_in_epoch_1(1), MonotonicMs(0));
        broadcast.on_flushed(zxid_in_epoch_1(1), MonotonicMs(0));
        broadcast.stop();
        assert!(broadcast.poll_commit(|_| false).is_none());
    }

    #[test]
    #[should_panic(expected = "proposal order")]
    fn proposal_gap_panics() {
        assert_commits(1, &[Propose(2)], &[]);
    }
}
