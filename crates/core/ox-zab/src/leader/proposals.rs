//! Proposes and commits transactions, including reconfigurations, on an established leader.
//!
//! # Leader handover
//!
//! A reconfiguration may remove this server's vote or change its address. The leader then
//! designates a successor among the servers that acknowledged the reconfiguration, stops
//! committing, and steps down once the followers have left. If it closed their connections itself,
//! some might never receive the successor's ID.
//!
//! Source: `Leader.java` (`propose`, `tryToCommit`, `getDesignatedLeader`); quorum.md 11.

use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{EnsembleConfig, PacketType, QuorumPacket, ServerId, Zxid};

use super::Leader;
use crate::context::RoleContext;
use crate::learner_handler::{LearnerHandler, build_commit_packet};
use crate::output::CoreAction;
use crate::quorum::AckTracker;

impl Leader {
    /// Returns the zxid of the next proposal, or `None` if the leader accepts no requests or the
    /// epoch's counter is exhausted.
    #[inline]
    pub(crate) fn next_zxid(&self) -> Option<Zxid> {
        let last = self
            .accepts_requests()
            .then(|| self.broadcast.last_proposed());
        last.and_then(Zxid::next)
    }

    /// Sends a proposal to all followers. The caller appends it to the local log.
    pub(crate) fn propose(&mut self, cx: &mut RoleContext<'_>, zxid: Zxid, payload: &Bytes) {
        assert!(self.is_serving(), "only an established leader proposes");
        self.broadcast.add_proposal(zxid, cx.now);
        let packet = || QuorumPacket::with_data(PacketType::Proposal, zxid, Bytes::clone(payload));
        for (link, handler) in self.handlers.iter_mut() {
            if handler.forwards && handler.votes {
                handler.on_proposal_sent(zxid, cx.now);
                handler.forward_packet(cx, link, packet());
            }
        }
        self.drop_lagging_learners(cx);
    }

    /// Proposes a reconfiguration. To commit, this proposal and all later ones need a quorum in
    /// both the old and the new configuration.
    pub(crate) fn propose_reconfig(
        &mut self,
        cx: &mut RoleContext<'_>,
        zxid: Zxid,
        payload: &Bytes,
        config: EnsembleConfig,
    ) {
        cx.record_proposed_config(config);
        self.reconfig = Some((zxid, Arc::clone(cx.configs.last_seen())));
        self.quorums = cx.configs.required_quorums();
        self.broadcast.set_quorums(self.quorums.clone(), false);
        self.propose(cx, zxid, payload);
    }

    /// Handles a flush of the local log up to `zxid`.
    pub(super) fn on_flushed(&mut self, cx: &mut RoleContext<'_>, zxid: Zxid) {
        if self.is_serving() {
            self.broadcast.on_flushed(zxid, cx.now);
            self.commit_ready_proposals(cx);
        }
    }

    /// Commits all proposals that are ready, in order.
    pub(super) fn commit_ready_proposals(&mut self, cx: &mut RoleContext<'_>) {
        let reconfig = self.reconfig.as_ref().map(|(zxid, _)| *zxid);
        while let Some((zxid, acks)) = (self.broadcast)
            .poll_commit(|zxid| reconfig == Some(zxid) || cx.history.is_backlogged())
        {
            self.release_barriers_before(cx, zxid);
            let is_reconfig = self.reconfig.take_if(|(at, _)| *at == zxid).is_some();
            assert!(
                !is_reconfig || zxid <= cx.history.flushed_zxid(),
                "a reconfiguration must be durable locally"
            );
            let designated = is_reconfig.then(|| self.activate_pending_config(cx, &acks));
            for (link, handler) in self.handlers.iter_mut() {
                if handler.forwards {
                    let packet = build_commit_packet(cx, zxid, handler.votes, designated);
                    handler.forward_packet(cx, link, packet);
                }
            }
            cx.history.commit_up_to(zxid);
            cx.push_output(CoreAction::Commit(zxid));
        }
        self.advance_confirmations(cx);
        self.drop_lagging_learners(cx);
    }

    /// Activates the pending configuration, which the servers in `acks` have acknowledged along
    /// with all earlier proposals. Returns the leader of the new configuration.
    pub(super) fn activate_pending_config(
        &mut self,
        cx: &mut RoleContext<'_>,
        acks: &AckTracker,
    ) -> ServerId {
        let config = Arc::clone(cx.configs.last_seen());
        let now = config.addresses_of_voter(self.own);
        let before = cx.configs.committed().addresses_of_voter(self.own);
        let stays = now.is_some() && now == before;
        let successor = if stays {
            None
        } else {
            self.broadcast.choose_successor(acks, &config)
        };
        self.inherit_lost_reports(cx.now, acks);
        cx.activate_config(&config);
        self.quorums = cx.configs.required_quorums();
        self.broadcast.set_quorums(self.quorums.clone(), true);
        if let Some(successor) = successor {
            tracing::warn!(
                sid = successor.0,
                "handing over leadership after reconfiguration"
            );
            self.successor = Some((successor, cx.now));
            self.broadcast.stop();
        }
        successor.unwrap_or(self.own)
    }

    /// Disconnects learners whose buffered packets exceed the limit. This also catches a learner
    /// that keeps sending packets but never acknowledges NEWLEADER, which the read timeout does not
    /// detect.
    #[inline]
    fn drop_lagging_learners(&mut self, cx: &mut RoleContext<'_>) {
        let limit = cx.settings.leader.max_buffered_bytes;
        let is_lagging = |handler: &LearnerHandler| limit < handler.buffered_memory();
        if !self.handlers.values().any(is_lagging) {
            return;
        }
        for link in self.handlers.links_matching(is_lagging) {
            let server = self.handler_mut(link).server;
            if self.outrun_learners.insert(server) {
                tracing::warn!(
                    sid = server.0,
                    "writes outrun the synchronization of a learner: more than {} MiB arrived \
                     before it finished. The learner retries. Check that it is not frozen, and \
                     pause or throttle the writers until it has joined",
                    limit >> 20
                );
            }
            self.drop_link(
                cx,
                link,
                "too many proposals were buffered while the learner was synchronizing",
            );
        }
    }
}
