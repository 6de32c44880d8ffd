//! A member between roles: waits for the disk, runs an election, and starts the resulting role.

use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{PeerState, ServerId, Zxid};

use super::{Peer, RoleState};
use crate::election::{ElectionOutput, Vote};
use crate::event::{DiskRequest, PeerInput};
use crate::leader::Leader;
use crate::learner::Learner;
use crate::output::{CoreAction, NetworkAction};
use crate::resumption::HeldEpoch;

/// The delay before the next election, indexed by the number of consecutive failed attempts to
/// follow a leader. It prevents a busy loop when a leader rejects this server on every attempt.
const ELECTION_BACKOFF_MS: [i64; 6] = [0, 0, 100, 200, 400, 800];

/// How long a server stays out of the election after followers have repeatedly failed to reach it.
/// This exceeds their longest backoff, so they elect another leader.
const UNREACHABLE_BACKOFF_MS: i64 = 2000;

impl Peer {
    /// Handles an event while this server is neither a leader nor a learner.
    pub(super) fn handle_input_while_looking(&mut self, now: MonotonicMs, input: PeerInput) {
        match input {
            PeerInput::Accepted { link } => {
                if let Some(evicted) = self.pending_links.on_accepted(link) {
                    self.split_role_and_context(now).1.close(evicted);
                }
            }
            PeerInput::Received { link, packet } => {
                if !self.pending_links.on_packet(link, packet) {
                    self.split_role_and_context(now).1.close(link);
                }
            }
            PeerInput::Closed { link } => self.pending_links.on_closed(link),
            // The snapshot arrived after the role ended, but has still replaced the database.
            PeerInput::SnapshotReceived { .. } => self.end_role(now),
            PeerInput::Flushed(_) => self.start_election_if_ready(now),
            PeerInput::Done(_) => {
                self.reload_database_if_needed(now);
                self.start_election_if_ready(now);
            }
            PeerInput::Timeout { delivered } if matches!(self.state, RoleState::Looking) => {
                if self.recovery.dispute_deadline().is_some_and(|at| at <= now) {
                    self.update_voting_constraints(now);
                }
                self.election.on_timeout(now, delivered);
                self.drain_election_outputs(now);
            }
            PeerInput::Timeout { .. } => self.start_election_if_ready(now),
            PeerInput::AcceptedObserver { .. } | PeerInput::Dialed { .. } => {
                self.split_role_and_context(now)
                    .1
                    .close_unused_connection(&input);
            }
            PeerInput::Notification { .. }
            | PeerInput::Relay { .. }
            | PeerInput::PeerDisconnected { .. }
            | PeerInput::Receiving { .. }
            | PeerInput::Sending { .. }
            | PeerInput::TimedOut { .. }
            | PeerInput::LogSearched { .. } => {}
        }
    }

    /// Requests a reload of the database from disk if one is needed and no disk request is in
    /// flight.
    fn reload_database_if_needed(&mut self, now: MonotonicMs) {
        if self.needs_reload && self.disk_requests == 0 {
            self.split_role_and_context(now)
                .1
                .push_disk_request(DiskRequest::Reload);
        }
    }

    /// Stops acting as leader or learner, and starts an election once the disk is idle.
    pub(super) fn end_role(&mut self, now: MonotonicMs) {
        self.end_role_and_wait(now, now);
    }

    /// Like [`Self::end_role`], but starts no election before `not_before`.
    pub(super) fn end_role_and_wait(&mut self, now: MonotonicMs, not_before: MonotonicMs) {
        self.propagate_configs();
        if let RoleState::Leading(leader) = &self.state
            && let Some(successor) = leader.successor()
        {
            let zxid = leader.last_proposed();
            self.skip_next_election(Some(successor), zxid);
        }
        let held = match &self.state {
            RoleState::Leading(it) if it.sends_beacons() => Some(HeldEpoch {
                epoch: it.epoch(),
                leader: self.settings.own,
                is_relayed: false,
            }),
            RoleState::Learning(it) => it.held_epoch(),
            _ => None,
        };
        let held = held.filter(|_| self.settings.keeps_connections);
        let is_passed_over = self.record_reachability();
        let (state, mut cx) = self.split_role_and_context(now);
        let (served, observed) = match state {
            RoleState::Leading(leader) => {
                leader.close_links(&mut cx);
                (leader.is_serving(), false)
            }
            RoleState::Learning(learner) => {
                learner.close_links(&mut cx);
                (learner.is_serving(), learner.is_observer())
            }
            RoleState::Standalone(_) | RoleState::Waiting | RoleState::Looking => (false, false),
        };
        self.failures = match state {
            RoleState::Learning(_) if !served => self.failures + 1,
            RoleState::Waiting | RoleState::Looking => self.failures,
            RoleState::Standalone(_) | RoleState::Leading(_) | RoleState::Learning(_) => 0,
        };
        let mut wait = ELECTION_BACKOFF_MS[self.failures.min(ELECTION_BACKOFF_MS.len() - 1)];
        if observed && !self.is_appointed {
            // Keep observers from all querying the voters at once when a leader fails.
            wait += self.masters.election_delay_ms();
        }
        if is_passed_over {
            wait += UNREACHABLE_BACKOFF_MS;
        }
        self.election_at = now.saturating_add(wait).max(not_before);
        if served {
            self.held = held;
            self.silent_leader = held.map(|it| it.leader);
            let may_resume = held.is_some();
            self.split_role_and_context(now)
                .1
                .push_output(CoreAction::StopServing { may_resume });
        }
        // An interrupted snapshot transfer leaves no database.
        self.needs_reload |=
            matches!(&self.state, RoleState::Learning(it) if it.is_receiving_snapshot());
        self.state = RoleState::Waiting;
        if !self.is_appointed {
            self.election.set_state(PeerState::Looking);
        }
        // This server may vote in its next role, and a vote must report only durable state.
        self.needs_reload |= self.history.has_memory_only_entries();
        self.reload_database_if_needed(now);
        self.start_election_if_ready(now);
    }

    /// Records whether the ending leader was reached by a follower. Returns whether this server
    /// should let the others elect a leader without it.
    fn record_reachability(&mut self) -> bool {
        let RoleState::Leading(leader) = &self.state else {
            return false;
        };
        let is_unreachable = !leader.was_reached() && !leader.is_serving();
        // A single failure is usually a race between two elections.
        let is_repeated = std::mem::replace(&mut self.was_unreachable, is_unreachable);
        let is_passed_over =
            is_unreachable && is_repeated && self.election.can_elect_without_self();
        if is_passed_over {
            tracing::warn!(
                "no follower connected to the quorum port after two elections; letting the other \
                 voters elect a leader. Check that they can reach this server's quorum port"
            );
        }
        is_passed_over
    }

    /// Makes this server assume its next role without an election, with `leader` as the new leader
    /// if one is given.
    pub(super) fn skip_next_election(&mut self, leader: Option<ServerId>, zxid: Zxid) {
        self.is_appointed = true;
        if let Some(leader) = leader {
            self.election.designate_leader(leader, zxid);
        }
    }

    /// Returns whether no disk operation is in flight and the database matches the disk.
    pub(super) fn is_disk_idle(&self) -> bool {
        self.disk_requests == 0
            && !self.needs_reload
            && self.history.flushed_zxid() == self.history.last_zxid()
    }

    pub(super) fn start_election_if_ready(&mut self, now: MonotonicMs) {
        if matches!(self.state, RoleState::Waiting)
            && self.is_disk_idle()
            && self.election_at <= now
        {
            if std::mem::take(&mut self.is_appointed)
                && let Some((state, vote)) = self.election.assume_role_from_vote()
            {
                return self.start_role(now, state, vote, true);
            }
            tracing::info!(
                zxid = %self.history.last_zxid(),
                epoch = self.epochs.encoded_current_epoch(),
                "LOOKING",
            );
            self.state = RoleState::Looking;
            self.begin_round(now);
            self.drain_election_outputs(now);
        }
    }

    fn begin_round(&mut self, now: MonotonicMs) {
        self.election.set_state(PeerState::Looking);
        self.update_voting_constraints(now);
        let (epoch, last) = self.election.min_candidate_rank();
        self.election.start_round(now, last, epoch);
    }

    /// Handles all pending outputs of the election state machine.
    pub(super) fn drain_election_outputs(&mut self, now: MonotonicMs) {
        while let Some(output) = self.election.poll_output() {
            match output {
                ElectionOutput::Send {
                    to,
                    mut notification,
                } => {
                    let (_, mut cx) = self.split_role_and_context(now);
                    cx.withhold_cluster_id(to, &mut notification);
                    let notification = Box::new(notification);
                    cx.push_output(NetworkAction::Notify { to, notification });
                }
                ElectionOutput::DialAll => self
                    .split_role_and_context(now)
                    .1
                    .push_output(NetworkAction::DialPeers),
                ElectionOutput::Elected { state, vote, .. } => {
                    self.start_role(now, state, vote, false)
                }
                ElectionOutput::Excluded { leader, followers } => {
                    self.with_recovery(now, |it, view| it.on_excluded(view, leader, &followers));
                }
                ElectionOutput::AdoptConfig(config) => {
                    let (_, mut cx) = self.split_role_and_context(now);
                    cx.activate_config(&Arc::new(config));
                    // The election has already adopted it.
                    if self.configs.take_changed_flag() {
                        self.masters.set_voters(self.configs.committed());
                    }
                    // The same notification may have completed the round.
                    if matches!(self.state, RoleState::Looking) && self.election.is_awaiting_round()
                    {
                        self.begin_round(now);
                    }
                }
            }
        }
    }

    /// Rejects the elected leader and starts a new election, because this server must not
    /// synchronize with that leader's data.
    pub(super) fn reject_leader(&mut self, now: MonotonicMs) {
        // Back off from the first attempt on.
        self.failures = self.failures.max(1);
        self.end_role(now);
    }

    fn start_role(&mut self, now: MonotonicMs, state: PeerState, vote: Vote, is_designated: bool) {
        assert!(
            self.history.flushed_zxid() == self.history.last_zxid() && !self.needs_reload,
            "a role must start from durable state"
        );
        self.recovery.on_role_started(is_designated);
        self.has_appointed_role = is_designated;
        let early = self.pending_links.take_all();
        let min_epoch = self.min_epoch;
        self.is_established = false;
        match state {
            PeerState::Leading => {
                tracing::info!("LEADING");
                let seed = self.random_seed(now);
                self.with_recovery(now, |it, view| {
                    it.on_elected(seed);
                    it.extend_term_history(view);
                });
                let (_, mut cx) = self.split_role_and_context(now);
                let leader = Leader::new(&mut cx, min_epoch);
                self.state = RoleState::Leading(Box::new(leader));
                for (link, introduction) in early {
                    self.handle_input(now, PeerInput::Accepted { link });
                    if let Some(packet) = introduction {
                        self.handle_input(now, PeerInput::Received { link, packet });
                    }
                }
            }
            PeerState::Following | PeerState::Observing => {
                let observes = state == PeerState::Observing;
                let what = if observes { "OBSERVING" } else { "FOLLOWING" };
                tracing::info!(sid = vote.leader.0, "{what}");
                // Trying a failed leader would outlast a hold. One that is stopping still votes.
                let avoided = match self.failures {
                    0 => self.held.map(|it| it.leader),
                    n => self.silent_leader.filter(|_| n < ELECTION_BACKOFF_MS.len()),
                };
                let choice =
                    observes.then(|| self.masters.choose_next_master(vote.leader, avoided));
                let (_, mut cx) = self.split_role_and_context(now);
                for (link, _) in early {
                    cx.close(link);
                }
                let learner = match choice {
                    Some(choice) => Learner::new_observer(&mut cx, vote, choice),
                    None => Learner::new_follower(&mut cx, vote),
                };
                self.state = RoleState::Learning(Box::new(learner));
            }
            PeerState::Looking => unreachable!("an election never results in LOOKING"),
        }
    }
}
