//! The reasons for which a leader steps down.

use ox_proto::time::MonotonicMs;

/// The reason why a leader steps down.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StepDownReason {
    /// A quorum did not complete discovery or synchronization in time.
    #[error("timed out waiting for a quorum of followers to synchronize (initLimit)")]
    InitLimitExceeded,
    /// Too few voters can still follow this leader to form a quorum.
    #[error(
        "cannot form a quorum: too many voters have started another election or follow another \
     leader"
    )]
    QuorumImpossible,
    /// No epoch was agreed within the time limit in [`LeaderSettings`](crate::LeaderSettings).
    #[error(
        "timed out negotiating the new epoch (leader.maxTimeToWaitForEpoch) after a voter \
         started a new election"
    )]
    EpochWaitExceeded,
    #[error("lost the quorum: too few followers responded within syncLimit")]
    QuorumLost,
    /// Like [`Self::QuorumLost`], but noticed before the quorum check at `next_tick`.
    #[error("{}", Self::QuorumLost)]
    QuorumTimedOut { next_tick: MonotonicMs },
    #[error("a reconfiguration designated another leader")]
    HandedOver,
    #[error("leadership was transferred")]
    Transferred,
    #[error("the local transaction log was not synced within syncLimit")]
    SlowDisk,
    /// The followers or the log appeared to time out, but this server itself was not running.
    #[error(
        "this server sent no heartbeat for {0} ms, because the process was paused, starved of CPU \
         or blocked by one operation"
    )]
    Stalled(i64),
    /// A member has already accepted the given epoch, so it cannot follow this leader, whose epoch
    /// is lower.
    #[error("a member has already accepted a higher epoch ({0:#x})")]
    HigherAcceptedEpoch(u32),
    /// The digest of the local tree differs from the one in a logged transaction.
    #[error("the tree's digest does not match the digests in the transaction log")]
    Diverged,
    /// A snapshot that this server requested while it was a learner arrived late and replaced the
    /// local database.
    #[error("the local database was replaced by a stale snapshot from the previous leader")]
    Replaced,
    /// An operator has restored a snapshot.
    #[error("the local database was restored from a snapshot")]
    Restored,
    /// The zxid counter of this epoch is exhausted.
    #[error(
        "zxid lower 32 bits have rolled over, forcing re-election, and therefore new epoch start"
    )]
    Rollover,
}
