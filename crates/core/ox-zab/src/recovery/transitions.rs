//! The transitions between recovery states.

use ox_proto::time::WallMs;
use ox_proto::{
    DataDirMetadata, DataLineage, DataLossKind, DataState, FenceReason, LastZxidAndDigest,
    ServerSet, UnreplicatedRange, Zxid,
};

/// An event that changes the recovery state of a server's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecoveryEvent {
    /// The server has synchronized with a leader, and the received data is durable. Contains the
    /// leader's cluster ID and recovery history.
    Synchronized(DataLineage),
    /// The server has become the leader and established its epoch. `now_ms` is the Unix time at
    /// which the server started, in milliseconds.
    Established { now_ms: WallMs },
    /// The server starts in standalone mode, with data that ends at this zxid and digest.
    Standalone(LastZxidAndDigest),
    /// The leader's log and the local log contain different transactions under the same zxids.
    /// Contains the last zxid and tree digest of the local data.
    Conflict(LastZxidAndDigest),
    /// The local data may be wrong, but there is no evidence that the leader's data is wrong.
    DataSuspect,
    /// A quorum has elected a leader that lacks this server's data. `restored_at` is the time of
    /// that leader's last recovery.
    Outvoted {
        tip: LastZxidAndDigest,
        restored_at: i64,
    },
    /// The tree digest differs from the leader's.
    DigestMismatch,
    /// The snapshots and transaction logs were moved into quarantine.
    Quarantined,
}

/// Returns the recovery metadata that results from applying `event` to `current`.
pub fn next_metadata(current: DataDirMetadata, event: RecoveryEvent) -> DataDirMetadata {
    use DataState::{Authoritative, Fenced, Forked, Healthy, Recovering, Unverified};
    let DataDirMetadata {
        mut lineage,
        state,
        mut joined_voters,
        ..
    } = current;
    let mut fork = |since, tip| {
        lineage.fork = Some(UnreplicatedRange { since, tip });
        Forked
    };
    let state = match (state, event) {
        (_, RecoveryEvent::Quarantined) => {
            // The next leader may have other data.
            joined_voters = ServerSet::default();
            Recovering(DataLossKind::All)
        }
        (Fenced(_), _) => state,
        (_, RecoveryEvent::DigestMismatch) => Fenced(FenceReason::Diverged),
        (_, RecoveryEvent::Synchronized(leader)) => {
            lineage = leader;
            Healthy
        }
        (Recovering(DataLossKind::Log), RecoveryEvent::Conflict(_)) => {
            Fenced(FenceReason::IncompleteFork)
        }
        (Recovering(_), _)
        | (Forked, RecoveryEvent::Standalone(_) | RecoveryEvent::Conflict(_)) => state,
        (Healthy | Unverified, RecoveryEvent::Standalone(tip)) => fork(tip.zxid, tip),
        (_, RecoveryEvent::Standalone(tip) | RecoveryEvent::Conflict(tip)) => fork(Zxid::ZERO, tip),
        (Authoritative(_), RecoveryEvent::Established { now_ms }) => {
            lineage.restored_at = lineage.restored_at.max(now_ms.0);
            Healthy
        }
        (Healthy | Unverified | Forked, RecoveryEvent::Established { .. }) => Healthy,
        (Healthy, RecoveryEvent::DataSuspect) => Unverified,
        // An unused mark must not decide an election long after the operator has given up on it.
        (Authoritative(_), RecoveryEvent::Outvoted { tip, restored_at }) => {
            let state = fork(Zxid::ZERO, tip);
            // The next mark must be later than that recovery, even if the local clock is behind.
            lineage.restored_at = lineage.restored_at.max(restored_at);
            state
        }
        // A competing recovery advances its time when it completes, which may be after this member
        // has dropped its mark.
        (Forked, RecoveryEvent::Outvoted { restored_at, .. }) => {
            lineage.restored_at = lineage.restored_at.max(restored_at);
            state
        }
        (Unverified | Forked | Authoritative(_), RecoveryEvent::DataSuspect)
        | (Healthy | Unverified, RecoveryEvent::Outvoted { .. }) => state,
    };
    DataDirMetadata {
        lineage,
        state,
        joined_voters,
        ..current
    }
}
