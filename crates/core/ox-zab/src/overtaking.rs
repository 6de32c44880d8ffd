//! Decides which packets may overtake a backlog, and on which links.
//!
//! A learner offers overtaking once it serves clients. Its leader or observer master turns it on,
//! for both directions, while that learner is a member. Apache ZooKeeper ignores the offer and never
//! makes one.
//!
//! Invariants: links that are synchronizing, or that lead to a non-member or Apache ZooKeeper, keep
//! their order. A backup, for example, ends at the first PING after UPTODATE. The proposal and
//! the commit of an expiry are each followed by an urgent notice, or overtaking probes would keep
//! confirming a dead session.

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket, Zxid};

use crate::context::RoleContext;
use crate::event::LinkId;
use crate::expiry::EXPIRY_ZXID;
use crate::output::NetworkAction;
use crate::signal::{Signal, is_probe_session, leading_session};

/// The zxid of the PING that turns overtaking off. The next one offers it or turns it on.
const SWITCH_ZXID: i64 = (0x90_u64 << 56).cast_signed();

/// Returns whether `packet` is a heartbeat, a session report, an expiry notice, a confirmation round,
/// a probe, or a response to one. These may overtake all other packets, and are never overtaken.
#[inline]
pub fn is_urgent_packet(packet: &QuorumPacket) -> bool {
    match packet.r#type {
        PacketType::Ping => {
            Zxid::ZERO <= packet.zxid
                || packet.zxid == EXPIRY_ZXID
                || matches!(Signal::from_zxid(packet.zxid), Some(Signal::Round(_)))
        }
        PacketType::Revalidate => {
            let session = packet.data.as_deref().and_then(leading_session);
            session.is_some_and(is_probe_session)
        }
        _ => false,
    }
}

/// Returns the PING that turns overtaking on or off. From a learner, the former is the offer.
pub(crate) fn switch_packet(is_on: bool) -> QuorumPacket {
    let zxid = Zxid(SWITCH_ZXID | i64::from(is_on));
    QuorumPacket::with_data(PacketType::Ping, zxid, Bytes::new())
}

/// Decodes the zxid of a [`switch_packet`].
pub(crate) fn parse_switch(zxid: Zxid) -> Option<bool> {
    (zxid.0 & !1 == SWITCH_ZXID).then_some(zxid.0 & 1 == 1)
}

/// Turns overtaking on or off for the packets that this server sends on `link`.
pub(crate) fn switch_link(cx: &mut RoleContext<'_>, link: LinkId, is_on: bool) {
    // The limit ends the leases of a learner that is too far behind to serve useful reads.
    let max_lead_ms = is_on.then(|| cx.settings.init_timeout_ms());
    cx.push_output(NetworkAction::Overtaking { link, max_lead_ms });
}

/// The state of overtaking on the link to a learner.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) enum Overtaking {
    NotOffered,
    Offered,
    On,
}

impl Overtaking {
    /// Handles any PING from a serving learner, so that the state follows reconfigurations.
    pub(crate) fn on_ping(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        zxid: Zxid,
        is_member: bool,
    ) {
        let is_offered = *self != Self::NotOffered || parse_switch(zxid) == Some(true);
        if !is_offered || !cx.settings.supports_overtaking {
            return;
        }
        if is_member != (*self == Self::On) {
            cx.send(link, switch_packet(is_member));
            switch_link(cx, link, is_member);
        }
        *self = if is_member { Self::On } else { Self::Offered };
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::ServerId;

    use ox_proto::SessionId;

    use super::*;
    use crate::signal::{probe_request, revalidation_response};

    #[test]
    fn only_packets_whose_position_has_no_meaning_are_urgent() {
        let plain = |r#type| QuorumPacket::without_data(r#type, Zxid::new(1, 1));
        for packet in [
            plain(PacketType::Ping),
            QuorumPacket::with_data(PacketType::Ping, Zxid::ZERO, vec![1; 12]),
            Signal::Round(1).to_packet(),
            probe_request(ServerId(1)),
        ] {
            assert!(is_urgent_packet(&packet), "{packet:?}");
        }
        for packet in [
            plain(PacketType::Sync),
            plain(PacketType::Request),
            plain(PacketType::Ack),
            plain(PacketType::Commit),
            revalidation_response(SessionId(1 << 56), true),
            Signal::SessionMoved(1).to_packet(),
            Signal::Handover.to_packet(),
            Signal::ClusterId.to_packet(),
            switch_packet(true),
        ] {
            assert!(!is_urgent_packet(&packet), "{packet:?}");
        }
    }

    #[test]
    fn switch_is_not_mistaken_for_a_signal() {
        for is_on in [false, true] {
            let zxid = switch_packet(is_on).zxid;
            assert_eq!(
                (parse_switch(zxid), Signal::from_zxid(zxid)),
                (Some(is_on), None)
            );
        }
    }
}
