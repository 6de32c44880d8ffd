//! Relays session reports through the followers while the leader does not answer (decision 0033).
//!
//! Invariant: a follower acknowledges a report only after writing it to a connection on which the
//! leader has permitted relaying, and before it has seen a later configuration. The report therefore
//! precedes its later echoes, and its ACK of the next reconfiguration.

use std::collections::BTreeMap;

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket, ServerId, Zxid};

use crate::context::RoleContext;
use crate::event::LinkId;
use crate::output::{CoreAction, NetworkAction};
use crate::quorum::AckTracker;
use crate::relay_message::{RelayId, RelayMessage, RelayRequest};

/// The relay state of a learner that has a permit. It ends with the connection to the leader.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ReportRelay {
    leader: ServerId,
    link: LinkId,
    epoch: u32,
    permit: u64,
    /// This member's latest request, until a quorum has relayed it.
    pending: Option<(RelayRequest, AckTracker)>,
    /// Each other member's latest request that this member has relayed.
    relayed: BTreeMap<ServerId, RelayId>,
}

impl ReportRelay {
    pub(super) fn new(leader: ServerId, link: LinkId, epoch: u32, permit: u64) -> Self {
        Self {
            leader,
            link,
            epoch,
            permit,
            pending: None,
            relayed: BTreeMap::new(),
        }
    }

    /// Asks the other followers to relay a report that this member has already sent to the leader.
    pub(crate) fn request(&mut self, cx: &mut RoleContext<'_>, sequence: u64, report: Bytes) {
        let Some(config_version) = settled_config_version(cx) else {
            return;
        };
        let permit = self.permit;
        let request = RelayRequest {
            id: RelayId { permit, sequence },
            config_version,
            report,
        };
        let quorums = cx.configs.required_quorums();
        let mut acks = quorums.new_ack_tracker();
        acks.add(cx.settings.own);
        self.pending = Some((request, acks));
        for &voter in quorums.voters() {
            if voter != cx.settings.own && voter != self.leader {
                self.send(cx, voter);
            }
        }
    }

    pub(super) fn on_message(
        &mut self,
        cx: &mut RoleContext<'_>,
        from: ServerId,
        message: RelayMessage,
    ) {
        if message.epoch != self.epoch || !cx.configs.contains(from) {
            return;
        }
        if let Some((request, acks)) = &mut self.pending
            && message.relayed == Some(request.id)
        {
            acks.add(from);
            if acks.has_all_quorums() {
                cx.push_output(CoreAction::Relayed(request.id.sequence));
                self.pending = None;
            }
        }
        if let Some(request) = message.request
            && settled_config_version(cx) == Some(request.config_version)
            && self.relayed.get(&from) < Some(&request.id)
        {
            let report = QuorumPacket::with_data(PacketType::Ping, Zxid::ZERO, request.report);
            cx.send(self.link, report);
            self.relayed.insert(from, request.id);
            self.send(cx, from);
        }
    }

    fn send(&self, cx: &mut RoleContext<'_>, to: ServerId) {
        let is_voter = cx.configs.committed().is_voter(to);
        let pending = self.pending.as_ref();
        let pending = pending.filter(|(_, acks)| is_voter && !acks.contains(to));
        let message = RelayMessage {
            epoch: self.epoch,
            relayed: self.relayed.get(&to).copied(),
            request: pending.map(|(request, _)| request.clone()),
        };
        let Some(mut vote) = cx.election.current_notification() else {
            return;
        };
        cx.withhold_cluster_id(to, &mut vote);
        if let Some(message) = message.to_bytes(&vote) {
            cx.push_output(NetworkAction::Relay { to, message });
        }
    }
}

/// Returns the version of the active configuration, unless a reconfiguration is pending.
fn settled_config_version(cx: &RoleContext<'_>) -> Option<i64> {
    (!cx.configs.has_pending_config()).then(|| cx.configs.committed().version)
}
