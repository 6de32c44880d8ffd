//! The reasons for which a learner disconnects from its leader.

use ox_proto::{QuorumPacket, ServerId, Zxid};

use crate::event::packet_name;

/// The reason why a learner disconnects from its leader.
#[derive(Clone, Debug, Hash, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DisconnectReason {
    #[error("cannot connect")]
    Unreachable,
    #[error("connection lost")]
    Lost,
    #[error("the elected leader has started another election round")]
    ElectionRestarted,
    #[error("the leader is unresponsive to a quorum of the voters")]
    Unresponsive,
    #[error("the local transaction log is too slow to keep up with the leader")]
    SlowDisk,
    #[error("the leader's epoch {0:#x} is lower than the local accepted epoch")]
    OldEpoch(u32),
    /// A TRUNC failed. The next synchronization will request a snapshot.
    #[error("cannot truncate the log to the requested zxid")]
    TruncateFailed,
    /// A reconfiguration requires the learner to disconnect. No election is held if the
    /// reconfiguration designates a leader.
    #[error("a reconfiguration changed the leader or this server's role")]
    Reconfigured {
        /// The new leader, and the zxid of the reconfiguration.
        designated: Option<(ServerId, Zxid)>,
    },
    /// The local data differs from the leader's, although both servers should have applied the same
    /// transactions.
    #[error("local data diverged from the leader: {0}")]
    Diverged(&'static str),
    /// The database no longer matches the zxid that was reported to this leader.
    #[error(
        "the local database was replaced by a stale snapshot from a previous leader connection"
    )]
    Replaced,
    #[error("transactions are missing between zxid {last} and the leader's proposal {next}")]
    Gap { last: Zxid, next: Zxid },
    #[error("protocol violation: received {0}")]
    Protocol(String),
}

pub(super) fn unexpected_packet_error(packet: &QuorumPacket, detail: &str) -> DisconnectReason {
    DisconnectReason::Protocol(format!(
        "{} {} {detail}",
        packet_name(packet.r#type),
        packet.zxid
    ))
}
