//! The learner's discovery phase: connects to the leader, registers and accepts its epoch.
//!
//! Invariant: an epoch is acknowledged only once, after it is durable. Source: `Learner.java`
//! (`registerWithLeader`); quorum.md 7.

use ox_proto::{LearnerInfo, Notification, PacketType, PeerState, QuorumPacket, ServerId, Zxid};

use super::{Learner, LearnerPhase};
use crate::context::RoleContext;
use crate::disconnect_reason::{DisconnectReason, unexpected_packet_error};
use crate::epochs::PersistedEpochs;
use crate::event::{DiskRequest, LinkId};
use crate::handshake::{EpochAck, SNAPSHOT_REQUEST_ZXID};
use crate::output::NetworkAction;
use crate::uri_identities::UriAnnouncement;

impl Learner {
    pub(super) fn dial_if_due(&mut self, cx: &mut RoleContext<'_>) {
        if !matches!(self.phase, LearnerPhase::BackingOff { until } if until <= cx.now) {
            return;
        }
        self.phase.advance(LearnerPhase::Dialing);
        cx.push_output(match self.master {
            Some(server) => NetworkAction::DialMaster { server },
            None => NetworkAction::Dial {
                server: self.vote.leader,
            },
        });
    }

    /// Handles the result of a connection attempt, and registers with the leader.
    pub(super) fn on_dialed(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: Option<LinkId>,
    ) -> Result<(), DisconnectReason> {
        let link = link.ok_or(DisconnectReason::Unreachable)?;
        self.link = Some(link);
        self.phase.advance(LearnerPhase::Registering);
        let r#type = if self.observes {
            PacketType::ObserverInfo
        } else {
            PacketType::FollowerInfo
        };
        // A leader rejects a learner with a later version. Without `reconfigEnabled` it can never
        // adopt that version, so it would be elected and lose its quorum indefinitely.
        let config_version = if cx.election.has_unversioned_config(self.vote.leader) {
            0
        } else {
            cx.configs.committed().version
        };
        let info = LearnerInfo {
            server: cx.settings.own,
            protocol_version: LearnerInfo::PROTOCOL_VERSION,
            config_version,
        };
        let after_ms = cx.settings.init_timeout_ms();
        cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
        let zxid = Zxid::new(cx.epochs.accepted, 0);
        let mut data = info.to_bytes();
        UriAnnouncement::append_own(cx, &mut data);
        cx.send(link, QuorumPacket::with_data(r#type, zxid, data));
        Ok(())
    }

    /// Returns whether `notification` shows that the elected leader has left the round that elected
    /// it without leading, as it does to adopt a configuration. It would leave this follower's
    /// registration unanswered for `initLimit`, and may need its vote in the new round.
    pub(super) fn has_leader_restarted_election(
        &self,
        from: ServerId,
        notification: &Notification,
    ) -> bool {
        // A designated leader has the round -1, so even its oldest vote would seem to be later.
        let is_later_round = (0..notification.election_epoch).contains(&self.vote.election_epoch);
        from == self.vote.leader
            && notification.state == Some(PeerState::Looking)
            && is_later_round
            && !self.observes
            && (self.is_connecting() || self.is_registering())
    }

    pub(super) fn on_leader_info(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: &QuorumPacket,
    ) -> Result<(), DisconnectReason> {
        if packet.r#type != PacketType::LeaderInfo {
            return Err(unexpected_packet_error(packet, "instead of LEADERINFO"));
        }
        let epoch = packet.zxid.epoch();
        if epoch < cx.epochs.accepted {
            return Err(DisconnectReason::OldEpoch(epoch));
        }
        if epoch > PersistedEpochs::MAX_EPOCH {
            return Err(unexpected_packet_error(packet, "with an invalid epoch"));
        }
        self.epoch = epoch;
        if epoch == cx.epochs.accepted {
            // This epoch may have been acknowledged already, and must not be counted twice.
            self.ack_epoch(cx, false);
        } else {
            self.phase.advance(LearnerPhase::Accepting);
            cx.push_disk_request(DiskRequest::AcceptEpoch(epoch));
        }
        Ok(())
    }

    pub(super) fn ack_epoch(&mut self, cx: &mut RoleContext<'_>, is_counted: bool) {
        assert!(
            self.epoch <= cx.epochs.accepted,
            "the accepted epoch must be durable"
        );
        self.phase.advance(LearnerPhase::AwaitingSync);
        let (needs_snapshot, last) = (self.admission.needs_snapshot, self.admission.last);
        let wants_snapshot = needs_snapshot && !self.admission.is_legacy_leader;
        let current = match cx.epochs.current {
            Some(epoch) if is_counted => epoch.into(),
            // A repairing member supports a recovered leader.
            None if is_counted && needs_snapshot => 0,
            _ => -1,
        };
        // The history is durable here, because elections wait for the disk.
        let last = match cx.epochs.current {
            _ if wants_snapshot => last,
            _ if needs_snapshot => SNAPSHOT_REQUEST_ZXID,
            None => Zxid(-1),
            // The leader would request a truncation that has already failed. Reporting a later
            // epoch makes it send a snapshot instead. This does not change the leader's comparison
            // of histories: with equal current epochs our real last zxid is also above the
            // leader's, and otherwise the zxid is ignored.
            Some(_) if cx.needs_snapshot && self.vote.zxid < last => {
                Zxid::new(self.epoch.saturating_add(1), 0)
            }
            Some(_) => last,
        };
        // Only a process that has served in its last epoch knows which entries are uncommitted.
        let has_served = cx.held.is_some_and(|it| it.epoch == last.epoch());
        let may_truncate =
            has_served && self.admission.shares_last_epoch && !needs_snapshot && !cx.needs_snapshot;
        let ack = EpochAck {
            current,
            last,
            wants_snapshot,
            truncation_limit: may_truncate.then_some(cx.history.committed_zxid()),
            is_uninitialized: self.admission.is_uninitialized && !self.admission.is_legacy_leader,
        };
        self.send(cx, ack.to_packet());
    }
}
