//! The values that the core and Zab exchange to expire a session.

use ox_proto::time::MonotonicMs;
use ox_proto::{PacketType, QuorumPacket, SessionId, Zxid};

/// The zxid of the PING that carries an [`ExpiryNotice`].
pub(crate) const EXPIRY_ZXID: Zxid = Zxid((0x91_u64 << 56).cast_signed());

/// A period from which the leader has received every session report that a quorum relayed.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub struct ReportCoverage {
    /// The start of the period, or `None` if no report of this epoch is missing.
    pub since: Option<MonotonicMs>,
    pub until: MonotonicMs,
}

impl ReportCoverage {
    /// Returns whether the period is at least as long as a session's timeout.
    pub fn spans(self, timeout_ms: i32) -> bool {
        self.since
            .is_none_or(|since| since + i64::from(timeout_ms) <= self.until)
    }
}

/// Tells a learner, ahead of its backlog, that the leader is expiring a session.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub struct ExpiryNotice {
    pub session: SessionId,
    /// The transaction that closes the session.
    pub zxid: Zxid,
    /// Whether that transaction has committed. Otherwise a leader change can discard it.
    pub is_committed: bool,
}

impl ExpiryNotice {
    pub(crate) fn to_packet(self) -> QuorumPacket {
        let mut data = [self.session.0, self.zxid.0].map(i64::to_be_bytes).concat();
        data.push(self.is_committed.into());
        QuorumPacket::with_data(PacketType::Ping, EXPIRY_ZXID, data)
    }

    pub(crate) fn from_ping(packet: &QuorumPacket) -> Option<Self> {
        let data = packet
            .data
            .as_deref()
            .filter(|_| packet.zxid == EXPIRY_ZXID)?;
        let (session, rest) = data.split_first_chunk()?;
        let (zxid, rest) = rest.split_first_chunk()?;
        Some(Self {
            session: SessionId(i64::from_be_bytes(*session)),
            zxid: Zxid(i64::from_be_bytes(*zxid)),
            is_committed: *rest.first()? == 1,
        })
    }
}
