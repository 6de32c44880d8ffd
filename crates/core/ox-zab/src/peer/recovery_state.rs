//! Passes a member's events to its [`Recovery`] state machine, and performs the resulting effects.

use ox_proto::time::MonotonicMs;
use ox_proto::{DataState, DataStatus, LastZxidAndDigest, PacketType, Zxid};

use super::{Peer, RoleState};
use crate::context::RoleContext;
use crate::event::PeerInput;
use crate::handshake::LeaderStatus;
use crate::leader::StepDownReason;
use crate::recovery::{
    DataStateReport, MemberView, Recovery, RecoveryEffect, RoleView, StartupState, VoterWait,
    min_recovery_epoch,
};
use crate::signal::{Signal, announced_cluster_id};
use crate::uri_identities::UriIdentitySupport;

impl RoleState {
    fn announce_status(&mut self, cx: &mut RoleContext<'_>, only_withheld: bool) {
        match self {
            Self::Leading(leader) => leader.announce_status(cx, only_withheld),
            Self::Learning(learner) => learner.announce_status(cx),
            Self::Standalone(_) | Self::Waiting | Self::Looking => {}
        }
    }
}

impl Peer {
    /// Sets the recovery state determined at startup. Must be called before [`start`](Self::start).
    pub fn set_startup_state(&mut self, startup: StartupState) {
        if let DataState::Authoritative(_) = startup.metadata.state {
            self.min_epoch = min_recovery_epoch(startup.now_ms);
        }
        self.configs
            .set_uri_identities(startup.metadata.uses_uri_identities);
        self.recovery.on_startup(startup);
    }

    /// Stores whether URI identities are enabled, so that a restart of the whole ensemble need not
    /// wait for every member. A member whose clients have no certificates stores nothing.
    pub(super) fn store_uri_identities(&mut self, now: MonotonicMs, is_enabled: bool) {
        let is_used = self.settings.uri_identities == UriIdentitySupport::Used;
        self.with_recovery(now, |it, _| it.on_uri_identities(is_used && is_enabled));
    }

    /// Records the tree digest once all committed transactions have been applied. `digest` is 0 if
    /// it is unknown.
    pub fn on_applied(&mut self, digest: i64) {
        let zxid = self.history.committed_zxid();
        self.recovery.on_applied(LastZxidAndDigest { zxid, digest });
    }

    /// Returns the recovery state, cluster ID and last transaction of the local data.
    pub fn data_status(&self) -> DataStatus {
        self.recovery.status(&self.history)
    }

    /// Returns a report on the recovery state of the local data, for display to operators.
    pub fn data_report(&self) -> DataStateReport {
        self.recovery.report(&self.history, self.role_view())
    }

    /// Returns why the current election waits although it has a quorum, if it does.
    pub fn voter_wait(&self) -> Option<&VoterWait> {
        self.election.voter_wait()
    }

    /// Returns whether this member may serve its tree in read-only mode.
    pub fn may_serve_reads(&self) -> bool {
        self.recovery.may_serve_reads()
    }

    /// Returns the tree digest that the leader has reported for `zxid`.
    pub fn leader_digest(&self, zxid: Zxid) -> Option<i64> {
        self.recovery.leader_digest(self.role_view(), zxid)
    }

    /// Returns whether a digest mismatch in a transaction of `epoch` proves that the local tree is
    /// wrong.
    pub fn has_reliable_digests(&self, epoch: u32) -> bool {
        self.recovery.has_reliable_digests(self.role_view(), epoch)
    }

    /// Returns whether the leader of `epoch` is known to have none of Apache ZooKeeper's digest
    /// bugs.
    pub fn has_exact_digests(&self, epoch: u32) -> bool {
        self.recovery.has_exact_digests(self.role_view(), epoch)
    }

    /// Handles a committed transaction whose digest differs from the tree's.
    pub fn on_digest_mismatch(&mut self, now: MonotonicMs, zxid: Zxid) {
        self.with_recovery(now, |it, view| it.on_digest_mismatch(view.role, zxid));
    }

    /// Records that the local tree matches the digest of a transaction in `epoch`, so that a later
    /// mismatch is treated as local divergence.
    pub fn on_digest_match(&mut self, epoch: u32) {
        self.recovery.on_digest_match(self.role_view(), epoch);
    }

    /// Returns whether a digest mismatch in `epoch` shows a difference that predates the cluster ID.
    /// If so, call [`Self::on_unconfirmed_tree_differs`] instead of [`Self::on_digest_mismatch`].
    pub fn is_awaiting_tree_confirmation(&self, epoch: u32) -> bool {
        self.recovery
            .is_awaiting_tree_confirmation(self.role_view(), epoch)
    }

    /// Leaves the leader, and requests a snapshot from the next one.
    pub fn on_unconfirmed_tree_differs(&mut self, now: MonotonicMs) {
        self.with_recovery(now, |it, _| it.on_unconfirmed_tree_differs());
    }

    fn role_view(&self) -> RoleView {
        match &self.state {
            RoleState::Standalone(_) => RoleView::Standalone,
            RoleState::Waiting => RoleView::Waiting,
            RoleState::Looking => RoleView::Looking,
            RoleState::Leading(it) => RoleView::Leading { epoch: it.epoch() },
            RoleState::Learning(it) => RoleView::Learning { epoch: it.epoch() },
        }
    }

    /// Passes one event to the state machine, and performs its effects.
    pub(super) fn with_recovery<T>(
        &mut self,
        now: MonotonicMs,
        event: impl FnOnce(&mut Recovery, &MemberView<'_>) -> T,
    ) -> T {
        let has_role = matches!(self.state, RoleState::Leading(_) | RoleState::Learning(_));
        let view = MemberView {
            own: self.settings.own,
            configs: &self.configs,
            epochs: self.epochs,
            history: &self.history,
            role: self.role_view(),
            is_serving: self.is_established && has_role,
            needs_reload: self.needs_reload,
        };
        let result = event(&mut self.recovery, &view);
        for effect in self.recovery.take_effects() {
            self.perform_recovery_effect(now, effect);
        }
        result
    }

    fn perform_recovery_effect(&mut self, now: MonotonicMs, effect: RecoveryEffect) {
        let (state, mut cx) = self.split_role_and_context(now);
        match effect {
            RecoveryEffect::Disk(request) => cx.push_disk_request(request),
            RecoveryEffect::PublishStatus => {
                state.announce_status(&mut cx, false);
                self.update_voting_constraints(now);
                self.election.broadcast_status();
            }
            RecoveryEffect::AnnounceWithheldStatus => state.announce_status(&mut cx, true),
            RecoveryEffect::SendStatus(to) => self.election.send_status(to),
            RecoveryEffect::EndRole => self.end_role_for_recovery(now),
            RecoveryEffect::StepDown => self.step_down(now, &StepDownReason::Diverged),
        }
    }

    /// Updates the set of servers that this member may vote for or follow, and restarts the
    /// election round if its current vote is no longer allowed.
    pub(super) fn update_voting_constraints(&mut self, now: MonotonicMs) {
        let limit_ms = self.settings.init_timeout_ms();
        let constraints = self.with_recovery(now, |it, view| {
            it.update_dispute_wait(view, now, limit_ms);
            it.voting_constraints(view)
        });
        self.election.set_voting_constraints(now, constraints);
    }

    /// Returns a seed for a cluster ID or a term.
    pub(super) fn random_seed(&self, now: MonotonicMs) -> u64 {
        self.settings.observers.seed ^ now.0.cast_unsigned().rotate_left(20)
    }

    /// Passes an input from the leader to the state machine, before the learner handles it. This
    /// may end the role.
    pub(super) fn inspect_leader_input(&mut self, now: MonotonicMs, input: &mut PeerInput) {
        let RoleState::Learning(learner) = &self.state else {
            return;
        };
        match input {
            PeerInput::Timeout { .. } if learner.is_comparing_trees() => {
                self.with_recovery(now, |it, view| it.on_leader_history_applied(view));
            }
            PeerInput::SnapshotReceived { link, shared } if learner.is_leader_link(*link) => {
                let is_in_log = learner.is_leader_log_in_epoch(self.history.last_zxid().epoch());
                *shared = self.with_recovery(now, |it, view| {
                    it.on_snapshot_received(view, *shared, is_in_log)
                });
            }
            PeerInput::Received { link, packet } if learner.is_leader_link(*link) => match packet
                .r#type
            {
                PacketType::LeaderInfo if learner.is_registering() => {
                    let (vote, status) = (learner.vote(), LeaderStatus::from_leader_info(packet));
                    let admission = self.with_recovery(now, |it, view| {
                        it.on_leader_info(view, vote, packet.zxid.epoch(), status.as_ref())
                    });
                    match (admission, &mut self.state) {
                        (Some(admission), RoleState::Learning(it)) => it.set_admission(admission),
                        _ => self.reject_leader(now),
                    }
                }
                PacketType::Diff | PacketType::Trunc | PacketType::Snap => {
                    self.with_recovery(now, |it, _| it.on_sync_started());
                }
                PacketType::Ping if learner.is_up_to_date() => {
                    if let Some((cluster, status)) = announced_cluster_id(packet) {
                        self.with_recovery(now, |it, view| {
                            it.on_announcement(view, cluster, status);
                            it.store_term_history(view);
                        });
                    } else if let Some(Signal::UriIdentities { is_enabled }) =
                        Signal::from_zxid(packet.zxid)
                    {
                        self.store_uri_identities(now, is_enabled);
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }
}
