//! The phases of a learner, each with the state that exists only during that phase.
//!
//! Invariant: a learner passes through the phases in the order of their declaration. It may skip
//! some, but never returns to an earlier one.

use std::collections::VecDeque;

use ox_proto::Zxid;
use ox_proto::time::MonotonicMs;

use super::transaction::CommitNotice;
use crate::observer_master::ObserverMaster;

#[derive(Clone, Debug, Hash)]
pub(super) enum LearnerPhase {
    /// Waiting for the reconnect delay to pass.
    BackingOff { until: MonotonicMs },
    /// Connecting to the leader or an observer master.
    Dialing,
    /// Waiting for LEADERINFO.
    Registering,
    /// Storing the new accepted epoch.
    Accepting,
    /// Waiting for DIFF, TRUNC or SNAP.
    AwaitingSync,
    /// Truncating the log, after TRUNC.
    Truncating,
    /// Waiting for the end of the snapshot, after SNAP.
    ReceivingSnapshot,
    /// Receiving the proposals and commits of the leader's history.
    Syncing(SyncBase),
    /// Flushing the log and storing the current epoch, after NEWLEADER.
    Entering { by_snapshot: bool },
    /// Waiting for the database to apply the leader's history, so that the trees can be compared.
    /// The timer is due immediately, and the driver performs all outputs before it.
    Comparing { since: MonotonicMs },
    /// Synchronized, and waiting for UPTODATE.
    AwaitingUpToDate {
        by_snapshot: bool,
        /// The commits of the proposals that are buffered meanwhile.
        commits: VecDeque<CommitNotice>,
    },
    /// Following the broadcast after UPTODATE, but not serving clients yet.
    CatchingUp {
        /// The zxid that must be committed first. A fuzzy snapshot may include transactions whose
        /// commits follow UPTODATE, so after a snapshot this is unknown until the leader's next ping.
        until: Option<Zxid>,
        /// Present if the connections of the previous role can resume.
        resumption: Option<Resumption>,
    },
    /// Following the broadcast, and serving clients.
    Serving {
        /// Present on a follower that acts as an observer master.
        observers: Option<Box<ObserverMaster>>,
    },
}

/// What the leader's committed transactions are added to during synchronization.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum SyncBase {
    /// They are appended to the local log.
    Log { is_epoch_announced: bool },
    /// They are applied to the leader's snapshot without being logged.
    Snapshot {
        /// The last local transaction that the snapshot is known to include.
        shared: Zxid,
    },
}

/// The condition on which the client connections of the previous role resume.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Resumption {
    /// After rejoining an epoch, the leader's last proposal at UPTODATE. It must commit first,
    /// because the previous connection may have delivered the requests up to it.
    pub(super) rejoined_at: Option<Zxid>,
}

impl LearnerPhase {
    /// Moves to a later phase.
    pub(super) fn advance(&mut self, next: Self) {
        assert!(
            self.number() < next.number(),
            "a learner cannot go from {self:?} to {next:?}"
        );
        *self = next;
    }

    /// Returns the position of this phase. Phases that exclude each other share a position.
    pub(super) fn number(&self) -> u8 {
        match self {
            Self::BackingOff { .. } => 0,
            Self::Dialing => 1,
            Self::Registering => 2,
            Self::Accepting => 3,
            Self::AwaitingSync => 4,
            Self::Truncating | Self::ReceivingSnapshot => 5,
            Self::Syncing(_) => 6,
            Self::Entering { .. } => 7,
            Self::Comparing { .. } => 8,
            Self::AwaitingUpToDate { .. } => 9,
            Self::CatchingUp { .. } => 10,
            Self::Serving { .. } => 11,
        }
    }

    /// Returns whether the leader's packets must be buffered until this phase ends.
    pub(super) fn buffers_packets(&self) -> bool {
        match self {
            Self::BackingOff { .. }
            | Self::Dialing
            | Self::Accepting
            | Self::Truncating
            | Self::ReceivingSnapshot
            | Self::Entering { .. }
            | Self::Comparing { .. } => true,
            Self::Registering
            | Self::AwaitingSync
            | Self::Syncing(_)
            | Self::AwaitingUpToDate { .. }
            | Self::CatchingUp { .. }
            | Self::Serving { .. } => false,
        }
    }

    #[inline]
    pub(super) fn observers_mut(&mut self) -> Option<&mut ObserverMaster> {
        match self {
            Self::Serving { observers } => observers.as_deref_mut(),
            _ => None,
        }
    }
}
