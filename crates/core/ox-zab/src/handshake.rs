//! The data of LEADERINFO and ACKEPOCH.
//!
//! Apache ZooKeeper reads only the first integer of each. After it, a leader describes its data, and a
//! learner of such a leader can request a snapshot, offer a truncation, or report that it has no data.

use ox_proto::{ClusterId, DataStatus, LearnerInfo, PacketType, QuorumPacket, Zxid};

use crate::term_history::TermHistory;

const LEADER_STATUS_MAGIC: &[u8] = b"OXld";
const TERM_HISTORY_MAGIC: &[u8] = b"OXth";
const SNAPSHOT_REQUEST_MAGIC: &[u8] = b"OXsn";
const TRUNCATION_OFFER_MAGIC: &[u8] = b"OXtr";
const UNINITIALIZED_MAGIC: &[u8] = b"OXun";

/// A last zxid to which every leader responds with a snapshot. Unlike -1, it lets the learner count
/// towards the ACKEPOCH quorum.
pub(crate) const SNAPSHOT_REQUEST_ZXID: Zxid = Zxid(-2);

/// The data of a leader or observer master, as reported on the quorum connection.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(crate) struct LeaderStatus {
    pub(crate) current_epoch: i64,
    pub(crate) proposed_cluster: ClusterId,
    pub(crate) data: DataStatus,
    pub(crate) terms: TermHistory,
}

impl LeaderStatus {
    /// Returns the status in a LEADERINFO packet, if it has one.
    pub(crate) fn from_leader_info(packet: &QuorumPacket) -> Option<Self> {
        let extension = packet.data.as_deref()?.get(size_of::<i32>()..)?;
        let rest = extension.strip_prefix(LEADER_STATUS_MAGIC)?;
        let (epoch, rest) = rest.split_first_chunk()?;
        let (proposed_cluster, rest) = read_cluster_id(rest)?;
        let data = DataStatus::read(rest)?;
        let mut encoded = Vec::new();
        data.write_without_voters(&mut encoded);
        let terms = (rest.get(encoded.len()..)).and_then(|it| it.strip_prefix(TERM_HISTORY_MAGIC));
        Some(Self {
            current_epoch: i64::from_be_bytes(*epoch),
            proposed_cluster,
            data,
            terms: terms.map(TermHistory::read).unwrap_or_default(),
        })
    }
}

/// Returns the LEADERINFO packet for `epoch`.
pub(crate) fn leader_info(epoch: u32, status: Option<LeaderStatus>) -> QuorumPacket {
    let mut data = LearnerInfo::PROTOCOL_VERSION.to_be_bytes().to_vec();
    if let Some(status) = status {
        data.extend(LEADER_STATUS_MAGIC);
        data.extend(status.current_epoch.to_be_bytes());
        write_cluster_id(status.proposed_cluster, &mut data);
        status.data.write_without_voters(&mut data);
        data.extend(TERM_HISTORY_MAGIC);
        status.terms.write(&mut data);
    }
    QuorumPacket::with_data(PacketType::LeaderInfo, Zxid::new(epoch, 0), data)
}

pub(crate) fn write_cluster_id(cluster: ClusterId, out: &mut Vec<u8>) {
    out.extend(cluster.ensemble.to_be_bytes());
    out.extend(cluster.branch.to_be_bytes());
}

/// Returns the cluster ID at the start of `bytes`, and the remaining bytes.
pub(crate) fn read_cluster_id(bytes: &[u8]) -> Option<(ClusterId, &[u8])> {
    let (ensemble, rest) = bytes.split_first_chunk()?;
    let (branch, rest) = rest.split_first_chunk()?;
    let [ensemble, branch] = [*ensemble, *branch].map(u64::from_be_bytes);
    Some((ClusterId { ensemble, branch }, rest))
}

/// The contents of a learner's ACKEPOCH packet.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) struct EpochAck {
    /// The learner's current epoch, or -1 if it must not count towards the quorum.
    pub(crate) current: i64,
    pub(crate) last: Zxid,
    pub(crate) wants_snapshot: bool,
    /// The learner's last committed zxid, if it can truncate its last epoch down to that even though
    /// the leader has entries of a later one.
    pub(crate) truncation_limit: Option<Zxid>,
    /// Whether the learner has no data, and did not start with an `initialize` file.
    pub(crate) is_uninitialized: bool,
}

impl EpochAck {
    /// Decodes ACKEPOCH. Returns `None` for any other or malformed packet.
    pub(crate) fn from_packet(packet: &QuorumPacket) -> Option<Self> {
        let (current, rest) = packet.data.as_deref()?.split_first_chunk()?;
        (packet.r#type == PacketType::AckEpoch).then(|| Self {
            current: i64::from(i32::from_be_bytes(*current)).max(-1),
            last: packet.zxid,
            wants_snapshot: rest.starts_with(SNAPSHOT_REQUEST_MAGIC),
            truncation_limit: (rest.strip_prefix(TRUNCATION_OFFER_MAGIC))
                .and_then(<[u8]>::first_chunk)
                .map(|bytes| Zxid(i64::from_be_bytes(*bytes))),
            is_uninitialized: rest
                .strip_prefix(SNAPSHOT_REQUEST_MAGIC)
                .unwrap_or(rest)
                .starts_with(UNINITIALIZED_MAGIC),
        })
    }

    pub(crate) fn to_packet(self) -> QuorumPacket {
        let current = i32::try_from(self.current).unwrap_or(-1);
        let mut data = current.to_be_bytes().to_vec();
        if self.wants_snapshot {
            data.extend(SNAPSHOT_REQUEST_MAGIC);
        } else if let Some(Zxid(limit)) = self.truncation_limit {
            data.extend(TRUNCATION_OFFER_MAGIC);
            data.extend(limit.to_be_bytes());
        }
        if self.is_uninitialized {
            data.extend(UNINITIALIZED_MAGIC);
        }
        QuorumPacket::with_data(PacketType::AckEpoch, self.last, data)
    }

    /// Returns the zxid from which the learner is synchronized.
    pub(crate) fn sync_from(self) -> Zxid {
        if self.wants_snapshot {
            SNAPSHOT_REQUEST_ZXID
        } else {
            self.last
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_status_follows_the_protocol_version() {
        let mut status = LeaderStatus {
            current_epoch: 4,
            proposed_cluster: ClusterId::new(7),
            data: DataStatus::default(),
            terms: TermHistory::default().followed_by(Zxid::new(3, 7)),
        };
        status.data.tip.zxid = Zxid::new(4, 9);
        let (plain, extended) = (leader_info(5, None), leader_info(5, Some(status.clone())));
        assert_eq!(LeaderStatus::from_leader_info(&plain), None);
        assert_eq!(LeaderStatus::from_leader_info(&extended), Some(status));
        assert!(extended.data.unwrap().starts_with(&plain.data.unwrap()));
    }

    #[test]
    fn snapshot_request_reports_the_last_zxid() {
        let ack = EpochAck {
            current: 4,
            last: Zxid::new(4, 9),
            wants_snapshot: true,
            truncation_limit: None,
            is_uninitialized: true,
        };
        assert_eq!(ack.to_packet().zxid, ack.last);
        assert_eq!(EpochAck::from_packet(&ack.to_packet()), Some(ack));
    }
}
