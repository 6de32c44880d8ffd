//! What a member reports to operators. A report has no effect on the protocol.

use ox_proto::ServerId;

use crate::event::LinkId;

/// An event for the server's event record. Its message has already been logged.
#[derive(Clone, Debug, Hash, PartialEq)]
pub struct PeerReport {
    pub kind: ReportKind,
    pub message: String,
}

/// The subject of a [`PeerReport`].
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub enum ReportKind {
    /// The current role ends. Only the first report for a role names the trigger.
    RoleEnded(RoleEnd),
    /// This leader sent no heartbeat for the given number of milliseconds.
    Stalled(i64),
    /// This learner begins to synchronize with the given member.
    Synchronizing(ServerId),
    /// The synchronization of the learner on the given connection begins.
    SynchronizingLearner(ServerId, LinkId),
    Reconfigured,
}

/// Why a member stops leading, following or observing.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub enum RoleEnd {
    Handover,
    /// The connection to the leader failed or timed out.
    LinkLost {
        /// Whether this leader hands over before a clean shutdown.
        expects_handover: bool,
    },
    LeaderUnresponsive,
    QuorumLost,
    Stalled,
    SlowDisk,
    Reconfigured,
    Other,
}
