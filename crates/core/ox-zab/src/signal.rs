//! Oxkeeper's additions to the learner protocol, encoded in packets that Apache ZooKeeper handles.
//!
//! Every learner echoes the zxid of a PING without interpreting it, so a leader sends its
//! [`Signal`]s as negative zxids. Every leader answers REVALIDATE without using its disk, so a
//! learner probes its leader by revalidating a session that cannot exist.

use bytes::Bytes;
use ox_proto::time::WallMs;
use ox_proto::{
    ClusterId, DataStatus, ErrorCode, ErrorTxn, OpCode, PacketType, QuorumPacket, ServerId,
    SessionId, Txn, TxnHeader, TxnRecord, Zxid,
};

use crate::handshake::{read_cluster_id, write_cluster_id};

/// The cxid of a transaction that changes nothing and answers no request.
const NO_OP_CXID: i32 = i32::MIN;

/// The upper bits of the session ID in a probe. A real ID has a timestamp in this position.
const PROBE_SESSION_PREFIX: i64 = 0x4f58;

/// The zxid of a REQUEST whose session has since reconnected elsewhere behind the same observer master.
pub(crate) const STALE_REQUEST_ZXID: Zxid = Zxid((0x82_u64 << Signal::NUMBER_BITS).cast_signed());

/// A message between a leader and a learner, sent as the zxid of a PING.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// A numbered confirmation round. The echo proves that the learner was still following.
    Round(u64),
    /// A numbered notice that the session in the packet's data has moved to another server.
    SessionMoved(u64),
    /// Announces whether the leader tracks session moves and sends frequent heartbeats.
    Beacon { is_enabled: bool },
    /// Announces the cluster ID in the packet's data, which the leader's status may follow.
    ClusterId,
    /// Announces that the leader is about to step down after a transfer. It is encoded as
    /// round 0, which is never used.
    Handover,
    /// Permits the learner to relay session reports on this connection. The number increases with
    /// each connection.
    RelayPermit(u64),
    /// Announces that the leader supports URI identities, and whether it has enabled them.
    UriIdentities { is_enabled: bool },
    /// Reports to the leader whether an observer master's observer supports URI identities.
    ObserverSupport {
        observer: ServerId,
        is_supported: bool,
    },
}

impl Signal {
    const NUMBER_BITS: u32 = 56;
    const NUMBER_MASK: u64 = (1 << Self::NUMBER_BITS) - 1;

    pub(crate) fn from_zxid(zxid: Zxid) -> Option<Self> {
        let bits = zxid.0.cast_unsigned();
        let number = bits & Self::NUMBER_MASK;
        match bits >> Self::NUMBER_BITS {
            0x81 if number == 0 => Some(Self::Handover),
            0x81 => Some(Self::Round(number)),
            0x82 => Some(Self::SessionMoved(number)),
            0x83 => Some(Self::Beacon {
                is_enabled: number == 1,
            }),
            0x84 => Some(Self::ClusterId),
            0x85 => Some(Self::UriIdentities {
                is_enabled: number == 1,
            }),
            0x86 => Some(Self::ObserverSupport {
                observer: ServerId((number >> 1).cast_signed()),
                is_supported: number & 1 == 1,
            }),
            0x8f => Some(Self::RelayPermit(number)),
            _ => None,
        }
    }

    /// Returns the PING that carries this signal.
    pub(crate) fn to_packet(self) -> QuorumPacket {
        let (kind, number): (u64, u64) = match self {
            Self::Handover => (0x81, 0),
            Self::Round(number) => (0x81, number),
            Self::SessionMoved(number) => (0x82, number),
            Self::Beacon { is_enabled } => (0x83, is_enabled.into()),
            Self::ClusterId => (0x84, 0),
            Self::UriIdentities { is_enabled } => (0x85, is_enabled.into()),
            Self::ObserverSupport {
                observer,
                is_supported,
            } => (
                0x86,
                (observer.0.cast_unsigned() << 1) | u64::from(is_supported),
            ),
            Self::RelayPermit(number) => (0x8f, number),
        };
        let bits = kind << Self::NUMBER_BITS | number & Self::NUMBER_MASK;
        QuorumPacket::without_data(PacketType::Ping, Zxid(bits.cast_signed()))
    }
}

/// Returns the PING that announces `cluster`.
pub(crate) fn cluster_id_announcement(
    cluster: ClusterId,
    status: Option<DataStatus>,
) -> QuorumPacket {
    let mut data = Vec::new();
    write_cluster_id(cluster, &mut data);
    if let Some(status) = status {
        status.write(&mut data);
    }
    let mut packet = Signal::ClusterId.to_packet();
    packet.data = Some(data.into());
    packet
}

/// Returns the cluster ID and status that `packet` announces, if it is a valid announcement. A leader
/// without a cluster ID announces only its status.
pub(crate) fn announced_cluster_id(
    packet: &QuorumPacket,
) -> Option<(ClusterId, Option<DataStatus>)> {
    if packet.r#type != PacketType::Ping || Signal::from_zxid(packet.zxid)? != Signal::ClusterId {
        return None;
    }
    let (cluster, rest) = read_cluster_id(packet.data.as_deref()?)?;
    let status = DataStatus::read(rest);
    (cluster.is_assigned() || status.is_some()).then_some((cluster, status))
}

fn probe_session(server: ServerId) -> i64 {
    PROBE_SESSION_PREFIX << 16 | server.0 & 0xffff
}

/// Returns the session ID at the start of a packet's data.
pub(crate) fn leading_session(data: &[u8]) -> Option<SessionId> {
    Some(SessionId(i64::from_be_bytes(*data.first_chunk()?)))
}

/// Returns whether `session` is reserved for probes.
pub fn is_probe_session(session: SessionId) -> bool {
    session.0 >> 16 == PROBE_SESSION_PREFIX
}

/// Returns whether a REVALIDATE packet with this data is a probe from `server`, or its response.
pub(crate) fn is_probe_from(server: ServerId, data: &[u8]) -> bool {
    leading_session(data) == Some(SessionId(probe_session(server)))
}

/// Returns the probe of `server`.
pub(crate) fn probe_request(server: ServerId) -> QuorumPacket {
    let timeout_ms = 0_i32.to_be_bytes();
    let data = [&probe_session(server).to_be_bytes()[..], &timeout_ms].concat();
    QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
}

/// Returns a leader's response to REVALIDATE.
pub fn revalidation_response(session: SessionId, is_valid: bool) -> QuorumPacket {
    let data = [&session.0.to_be_bytes()[..], &[is_valid.into()]].concat();
    QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
}

/// Returns a transaction that changes nothing. It records that `session` has moved or, without a
/// session, that leadership is being transferred.
pub fn no_op_txn(session: SessionId, zxid: Zxid, WallMs(time): WallMs) -> TxnRecord {
    TxnRecord {
        header: TxnHeader {
            client_id: session,
            cxid: NO_OP_CXID,
            zxid,
            time,
            op: OpCode::Error,
        },
        txn: Txn::Error(ErrorTxn {
            err: ErrorCode::SessionMoved.code(),
        }),
        digest: None,
    }
}

/// Returns whether `record` was created by [`no_op_txn`].
pub fn is_no_op_txn(record: &TxnRecord) -> bool {
    record.header.cxid == NO_OP_CXID && matches!(record.txn, Txn::Error(_))
}

/// Returns whether `payload` is the no-op that ends a leadership transfer.
pub(crate) fn is_handover_txn(payload: &Bytes) -> bool {
    leading_session(payload) == Some(SessionId::NONE)
        && TxnRecord::decode_shared(payload, payload.len()).is_ok_and(|it| is_no_op_txn(&it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_round_trip_and_differ_from_real_zxids() {
        for signal in [
            Signal::Handover,
            Signal::Round(7),
            Signal::RelayPermit(0),
            Signal::SessionMoved(1 << 40),
            Signal::Beacon { is_enabled: true },
            Signal::Beacon { is_enabled: false },
            Signal::ClusterId,
            Signal::UriIdentities { is_enabled: true },
            Signal::ObserverSupport {
                observer: ServerId(1 << 40),
                is_supported: true,
            },
        ] {
            assert_eq!(Signal::from_zxid(signal.to_packet().zxid), Some(signal));
        }
        for zxid in [0, -1, -2, i64::MAX, i64::MIN] {
            assert_eq!(Signal::from_zxid(Zxid(zxid)), None);
        }
    }

    #[test]
    fn only_a_complete_announcement_yields_a_cluster_id() {
        let cluster = ClusterId {
            ensemble: u64::MAX - 1,
            branch: 7,
        };
        let packet = cluster_id_announcement(cluster, None);
        assert_eq!(announced_cluster_id(&packet), Some((cluster, None)));
        let data = packet.data.unwrap();
        let moved = Signal::SessionMoved(1).to_packet().zxid;
        for invalid in [
            QuorumPacket::with_data(PacketType::Ping, packet.zxid, data.slice(..15)),
            QuorumPacket::with_data(PacketType::Proposal, packet.zxid, data.clone()),
            QuorumPacket::with_data(PacketType::Ping, moved, data),
            Signal::ClusterId.to_packet(),
            cluster_id_announcement(ClusterId::UNASSIGNED, None),
        ] {
            assert_eq!(announced_cluster_id(&invalid), None, "{invalid:?}");
        }
    }
}
