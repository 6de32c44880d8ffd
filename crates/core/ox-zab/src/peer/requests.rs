//! The operations that the core invokes on a member: loading configurations at
//! startup, proposing transactions and sending packets.

use std::sync::Arc;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, QuorumPacket, ReconfigError, ReconfigRequest, SessionId, Zxid};

use super::{Peer, RoleState};
use crate::event::LinkId;
use crate::expiry::ExpiryNotice;
use crate::leader::{StepDownReason, TransferError, TransferTarget};
use crate::output::{CoreAction, NetworkAction, PeerOutput};

impl Peer {
    /// Records the configuration found in the loaded tree as pending, because it may not have been
    /// activated yet. Must be called before [`start`](Self::start).
    pub fn load_pending_config(&mut self, config: EnsembleConfig) {
        if config.version > self.configs.last_seen().version
            && self.configs.record_proposed_config(config)
        {
            self.propagate_configs();
        }
    }

    /// Activates a configuration that the snapshots and logs show to be active, even if the
    /// configuration files are out of date. Must be called before [`start`](Self::start).
    pub fn load_active_config(&mut self, config: EnsembleConfig) {
        self.split_role_and_context(MonotonicMs::START)
            .1
            .activate_config(&Arc::new(config));
        self.propagate_configs();
    }

    /// Validates a reconfig request on the leader, and returns the resulting configuration, which
    /// still has the current version number.
    ///
    /// # Errors
    /// Returns the first error found, checking in the same order as Apache ZooKeeper.
    /// [`ReconfigError::NotNewer`] is checked after the errors in the request itself.
    pub fn plan_reconfig(
        &self,
        now: MonotonicMs,
        request: &ReconfigRequest,
    ) -> Result<EnsembleConfig, ReconfigError> {
        let rules = self.settings.reconfig.ok_or(ReconfigError::Disabled)?;
        let RoleState::Leading(leader) = &self.state else {
            return Err(ReconfigError::Standalone);
        };
        if self.configs.has_pending_config() {
            return Err(ReconfigError::InProgress);
        }
        let config = self.configs.committed();
        let (expected, actual) = (request.current_config_id, config.version);
        if ![-1, actual].contains(&expected) {
            return Err(ReconfigError::Version { expected, actual });
        }
        let config = config.apply_reconfig(request, rules)?;
        if let Some(Zxid(next)) = leader.next_zxid()
            && next <= actual
        {
            return Err(ReconfigError::NotNewer { next, actual });
        }
        let new = Arc::new(config.clone());
        if leader.is_followed_by_quorum_of(&self.settings, now, self.configs.committed(), new) {
            Ok(config)
        } else {
            Err(ReconfigError::NoQuorum)
        }
    }

    /// Broadcasts a transaction. The caller appends it to the local log.
    ///
    /// # Panics
    /// Panics if `zxid` is not the next zxid.
    #[inline]
    pub fn propose(&mut self, now: MonotonicMs, zxid: Zxid, payload: Bytes) {
        assert_eq!(
            Some(zxid),
            self.next_zxid(),
            "a proposal must have the next zxid"
        );
        let (state, mut cx) = self.split_role_and_context(now);
        if let Some(leader) = state.leader_mut() {
            leader.propose(&mut cx, zxid, &payload);
        }
        self.history.append(zxid, payload);
        self.publish_role_once_serving(now);
        self.assert_invariants();
    }

    /// Broadcasts a reconfiguration to `config`, whose version must equal `zxid`. The caller appends
    /// it to the local log after the queued disk requests, which store the configuration.
    ///
    /// # Panics
    /// Panics if `zxid` is not the next zxid.
    pub fn propose_reconfig(
        &mut self,
        now: MonotonicMs,
        zxid: Zxid,
        payload: Bytes,
        config: EnsembleConfig,
    ) {
        assert_eq!(
            Some(zxid),
            self.next_zxid(),
            "a proposal must have the next zxid"
        );
        assert_eq!(
            config.version, zxid.0,
            "the configuration version must equal the zxid"
        );
        self.history.append(zxid, Bytes::clone(&payload));
        let (state, mut cx) = self.split_role_and_context(now);
        if let Some(leader) = state.leader_mut() {
            leader.propose_reconfig(&mut cx, zxid, &payload, config);
        }
        self.publish_role_once_serving(now);
        self.assert_invariants();
    }

    /// Steps down to force a new epoch, because the zxid counter is exhausted.
    pub fn step_down_for_zxid_rollover(&mut self, now: MonotonicMs) {
        if let RoleState::Leading(leader) = &self.state
            && leader.last_proposed().next().is_none()
        {
            self.step_down(now, &StepDownReason::Rollover);
        } else if self.is_standalone() && !std::mem::replace(&mut self.is_exhausted, true) {
            tracing::error!(
                "cannot accept sessions or writes: the last zxid, {}, is the highest possible one. \
                 Check the names of the snapshots in the data directory (oxkeeper doctor explain LOG-4)",
                self.history.last_zxid()
            );
        }
    }

    /// Starts transferring leadership. The transfer ends when this server steps down, or when
    /// [`is_transferring`](Self::is_transferring) returns `false` because it was abandoned.
    ///
    /// # Errors
    /// Fails if this server is not the leader, or if no suitable follower is connected.
    pub fn transfer_leadership(
        &mut self,
        now: MonotonicMs,
        target: TransferTarget,
    ) -> Result<(), TransferError> {
        match self.split_role_and_context(now) {
            (RoleState::Leading(leader), mut cx) => leader.begin_transfer(&mut cx, target),
            _ => Err(TransferError::NotLeader),
        }
    }

    /// Announces that this leader is about to pause and then replace its data. Its learners wait for
    /// `syncLimit`, and keep no client connection for the next leader.
    pub fn announce_restore(&mut self, now: MonotonicMs) {
        if let (RoleState::Leading(leader), mut cx) = self.split_role_and_context(now) {
            leader.stop_beacons(&mut cx);
        }
    }

    /// Pings this server's learners, because it is making progress but has not read its inputs since
    /// `since_ms`.
    pub fn on_busy(&mut self, now: MonotonicMs, since_ms: MonotonicMs) {
        match self.split_role_and_context(now) {
            (RoleState::Leading(leader), mut cx) => leader.on_busy(&mut cx, since_ms),
            (RoleState::Learning(learner), mut cx) => learner.on_busy(&mut cx),
            _ => {}
        }
    }

    /// Takes the queued network actions, ahead of the commits that are still to be applied. Stops
    /// at a snapshot, which the packets after it must follow.
    pub fn take_network_outputs(&mut self) -> Vec<NetworkAction> {
        let (mut taken, mut is_behind_snapshot) = (Vec::new(), false);
        for output in std::mem::take(&mut self.outputs) {
            is_behind_snapshot |=
                matches!(output, PeerOutput::Core(CoreAction::SendSnapshot { .. }));
            match output {
                PeerOutput::Network(action) if !is_behind_snapshot => taken.push(action),
                output => self.outputs.push_back(output),
            }
        }
        taken
    }

    /// Asks for proof that the leader has received this server's session reports so far, and still
    /// had a quorum afterwards. The answer is [`CoreAction::Confirmed`].
    /// Each probe gets one answer. An Apache ZooKeeper leader proves only the receipt.
    pub fn send_probe(&mut self, now: MonotonicMs) {
        match self.split_role_and_context(now) {
            (RoleState::Leading(leader), mut cx) => leader.add_local_probe(&mut cx),
            (RoleState::Learning(learner), mut cx) => learner.send_probe(&mut cx),
            _ => {}
        }
    }

    /// On a leader, lets the members relay each other's session reports. From then on, a session may
    /// expire only within the result of [`Self::collect_reports`].
    pub fn permit_relays(&mut self, now: MonotonicMs, max_session_timeout_ms: i32) {
        if let (RoleState::Leading(leader), mut cx) = self.split_role_and_context(now) {
            leader.permit_relays(&mut cx, max_session_timeout_ms);
        }
    }

    /// On a leader, asks for the session reports that have been relayed so far.
    /// [`CoreAction::ReportsCollected`] follows them.
    pub fn collect_reports(&mut self, now: MonotonicMs) {
        if let (RoleState::Leading(leader), mut cx) = self.split_role_and_context(now) {
            leader.collect_reports(&mut cx);
        }
    }

    /// On a learner, asks the followers to relay session activity that has already been sent to the
    /// leader. `sequence` must be positive and increase. The answer, if any, is [`CoreAction::Relayed`].
    pub fn relay_report(&mut self, now: MonotonicMs, sequence: u64, report: Bytes) {
        if let (RoleState::Learning(learner), mut cx) = self.split_role_and_context(now)
            && let Some(relay) = learner.relay_mut()
        {
            relay.request(&mut cx, sequence, report);
        }
    }

    /// Tells this server's learners of an expiry, ahead of their backlogs.
    pub fn announce_expiry(&mut self, now: MonotonicMs, notice: ExpiryNotice) {
        match self.split_role_and_context(now) {
            (RoleState::Leading(leader), mut cx) => {
                leader.handlers().announce_expiry(&mut cx, notice)
            }
            (RoleState::Learning(learner), mut cx) => {
                if let Some(observers) = learner.observer_master() {
                    observers.handlers().announce_expiry(&mut cx, notice);
                }
            }
            _ => {}
        }
    }

    /// Sends a packet to the leader.
    pub fn send_to_leader(&mut self, now: MonotonicMs, packet: QuorumPacket) {
        let (state, mut cx) = self.split_role_and_context(now);
        if let RoleState::Learning(learner) = state {
            learner.forward_to_leader(&mut cx, packet);
        }
    }

    /// On a leader, answers a learner's `sync` once all proposals so far have committed and a quorum
    /// has confirmed this server's leadership. The response precedes the commit of any later proposal.
    /// Without a `link`, emits [`CoreAction::Synced`] instead.
    pub fn add_sync(&mut self, now: MonotonicMs, link: Option<LinkId>) {
        if let (RoleState::Leading(leader), mut cx) = self.split_role_and_context(now) {
            leader.add_sync(&mut cx, link);
        }
    }

    /// Like [`add_sync`](Self::add_sync) for a revalidation, which waits only for the proposals up to
    /// `awaits`. Without a `link`, emits
    /// [`CoreAction::Revalidated`].
    pub fn add_revalidation(
        &mut self,
        now: MonotonicMs,
        link: Option<LinkId>,
        response: QuorumPacket,
        awaits: Zxid,
    ) {
        if let (RoleState::Leading(leader), mut cx) = self.split_role_and_context(now) {
            leader.add_revalidation(&mut cx, link, response, awaits);
        }
    }

    /// On a leader, tells a learner that one of its sessions has moved. Returns the number to pass
    /// to [`is_move_acknowledged`](Self::is_move_acknowledged), or `None` if the learner is gone.
    pub fn send_move_notice(
        &mut self,
        now: MonotonicMs,
        link: LinkId,
        session: SessionId,
    ) -> Option<u64> {
        match self.split_role_and_context(now) {
            (RoleState::Leading(leader), mut cx) => leader.send_move_notice(&mut cx, link, session),
            _ => None,
        }
    }
}
