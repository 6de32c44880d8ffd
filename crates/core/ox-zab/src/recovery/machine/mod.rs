//! The recovery state machine of a running member.
//!
//! Each `on_*` method handles one event, reads the rest of the member through a [`MemberView`], and
//! queues [`RecoveryEffect`]s.
//!
//! Invariants: this owns the member's metadata, and stores every change before the member
//! acknowledges anything that depends on it. History is quarantined only on the operator's request,
//! or when a leader replaces it.

mod cluster_id;
mod differing_trees;
mod digests;
mod following;
mod joined_voters;
mod terms;
mod voting;

use std::collections::BTreeMap;
use std::sync::Arc;

use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    ClusterId, DataDirMetadata, DataState, DataStatus, LastZxidAndDigest, ServerId, Zxid,
};

use self::differing_trees::DisputeWait;
use self::following::AdmittedLeader;
use self::voting::PeerRecord;
use super::{RecoveryEvent, RefusalReason, TermHistory, next_metadata};
use crate::configs::ConfigState;
use crate::epochs::PersistedEpochs;
use crate::event::DiskRequest;
use crate::history::LogHistory;

pub(crate) use self::cluster_id::Leadership;
pub(crate) use self::following::Admission;

/// The recovery state and options determined at startup.
#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
pub struct StartupState {
    pub metadata: DataDirMetadata,
    /// The stored term history; empty if there is none.
    pub term_history: TermHistory,
    /// The highest zxid that this member may have acknowledged before its newest transaction log
    /// was lost, if known.
    pub acked_up_to: Option<Zxid>,
    /// Whether the data directory had an `initialize` file, which declares this member to be new.
    pub is_initialized: bool,
    /// Whether the operator has requested a repair from the other members.
    pub repairs: bool,
    /// The Unix time of startup, in milliseconds.
    pub now_ms: WallMs,
    /// The recovery commands that are suggested to the operator when this server refuses to vote
    /// for or follow a peer because of that peer's data.
    pub advice: Arc<str>,
}

/// The recovery state as it is shown to operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataStateReport {
    pub state: &'static str,
    pub reason: &'static str,
    pub cluster: ClusterId,
}

/// The state of a member that recovery decisions depend on.
pub(crate) struct MemberView<'a> {
    pub(crate) own: ServerId,
    pub(crate) configs: &'a ConfigState,
    pub(crate) epochs: PersistedEpochs,
    pub(crate) history: &'a LogHistory,
    pub(crate) role: RoleView,
    /// Whether the member is part of an established quorum.
    pub(crate) is_serving: bool,
    /// Whether the database contains data that is not on disk.
    pub(crate) needs_reload: bool,
}

impl MemberView<'_> {
    fn is_voter(&self) -> bool {
        self.configs.required_quorums().is_voter(self.own)
    }

    /// Returns whether the committed configuration allows this member to be elected.
    fn can_lead(&self) -> bool {
        let config = self.configs.committed();
        config.is_voter(self.own) && config.voting_weight(self.own) > 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleView {
    Standalone,
    /// Waiting for the disk before an election.
    Waiting,
    Looking,
    Leading {
        epoch: u32,
    },
    Learning {
        epoch: u32,
    },
}

/// An effect that the member must perform, in order.
#[derive(Clone, Debug, Hash)]
pub(crate) enum RecoveryEffect {
    Disk(DiskRequest),
    /// Report the changed metadata to the election, the voters and the learners.
    PublishStatus,
    /// Report the metadata to the learners from which the cluster ID was withheld.
    AnnounceWithheldStatus,
    /// Report the metadata to this server on the election port.
    SendStatus(ServerId),
    /// Leave the current role, and start an election.
    EndRole,
    /// Step down as leader, because the tree does not match the log.
    StepDown,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Recovery {
    startup: StartupState,
    /// The last applied zxid and its tree digest.
    applied: LastZxidAndDigest,
    peers: BTreeMap<ServerId, PeerRecord>,
    /// The leader of the current or most recent role, once it has been admitted.
    admitted: Option<AdmittedLeader>,
    /// The earlier terms in the history of the current leader, which may be this member.
    leader_terms: TermHistory,
    /// Whether a reconfiguration has designated the current leader.
    is_leader_designated: bool,
    /// Why this member cannot follow the leader that a quorum has elected.
    excluded: Option<RefusalReason>,
    dispute_wait: DisputeWait,
    /// Whether the tree had no cluster ID when a leader was admitted, and has not matched an Oxkeeper
    /// leader's since.
    is_tree_unconfirmed: bool,
    /// The epoch whose leader has sent a DIFF with a gap, and must send a snapshot instead.
    epoch_with_gap: Option<u32>,
    /// Whether this process has been part of an established quorum.
    has_served: bool,
    /// Whether this member's first cluster ID has yet to reach its disk.
    is_storing_cluster_id: bool,
    /// Whether this leader has logged why it cannot assign a cluster ID.
    has_logged_delay: bool,
    effects: Vec<RecoveryEffect>,
}

impl Recovery {
    pub(crate) fn on_startup(&mut self, startup: StartupState) {
        self.startup = startup;
    }

    pub(crate) fn on_applied(&mut self, applied: LastZxidAndDigest) {
        self.applied = applied;
    }

    pub(crate) fn on_role_started(&mut self, is_leader_designated: bool) {
        (self.admitted, self.is_leader_designated) = (None, is_leader_designated);
        self.leader_terms = TermHistory::default();
    }

    /// Handles the start of service, as leader or learner.
    pub(crate) fn on_started_serving(&mut self) {
        (self.has_served, self.excluded) = (true, None);
        self.dispute_wait = DisputeWait::NotStarted;
        // A leader's tree is the reference.
        self.is_tree_unconfirmed &= self.admitted.is_some();
        let now_ms = self.startup.now_ms;
        self.apply(match self.admitted {
            Some(admitted) => RecoveryEvent::Synchronized(admitted.lineage),
            None => RecoveryEvent::Established { now_ms },
        });
    }

    /// Stores the leader's decision about URI identities, if it has changed.
    pub(crate) fn on_uri_identities(&mut self, uses_uri_identities: bool) {
        self.store(DataDirMetadata {
            uses_uri_identities,
            ..self.startup.metadata
        });
    }

    pub(crate) fn take_effects(&mut self) -> Vec<RecoveryEffect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns the wall time at `now`, if that clock has not been set since startup.
    pub(crate) fn wall_time_at(&self, now: MonotonicMs) -> WallMs {
        WallMs(
            self.startup
                .now_ms
                .0
                .saturating_add(now - MonotonicMs::START),
        )
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        self.startup.metadata.lineage.cluster
    }

    /// Returns the recovery state, cluster ID and last transaction of the local data.
    pub(crate) fn status(&self, history: &LogHistory) -> DataStatus {
        let DataDirMetadata {
            lineage,
            state,
            joined_voters,
            ..
        } = self.startup.metadata;
        let zxid = history.last_zxid();
        let is_current = self.applied.zxid == zxid && state.is_complete();
        let digest = if is_current { self.applied.digest } else { 0 };
        let mut status = DataStatus {
            lineage,
            state,
            tip: LastZxidAndDigest { zxid, digest },
            joined_voters,
            is_uninitialized: false,
        };
        status.is_uninitialized = status.is_empty() && !self.startup.is_initialized;
        status
    }

    pub(crate) fn report(&self, history: &LogHistory, role: RoleView) -> DataStateReport {
        let status = self.status(history);
        let (state, reason) = match self.excluded {
            _ if role == RoleView::Standalone => DataState::Healthy.state_and_reason_labels(),
            Some(refusal) if refusal != RefusalReason::Fenced => ("fenced", refusal.metric_label()),
            _ if status.is_empty() && !self.has_served => ("empty", "none"),
            _ => status.state.state_and_reason_labels(),
        };
        DataStateReport {
            state,
            reason,
            cluster: status.lineage.cluster,
        }
    }

    pub(crate) fn may_serve_reads(&self) -> bool {
        let state = self.startup.metadata.state;
        state.is_complete() && state != DataState::Unverified && self.excluded.is_none()
    }

    /// Returns whether the operator's request for a repair applies. It covers only the data that
    /// this process started with.
    fn may_repair(&self) -> bool {
        self.startup.repairs && !self.has_served
    }

    fn apply(&mut self, event: RecoveryEvent) {
        self.store(next_metadata(self.startup.metadata, event));
    }

    fn store(&mut self, mut metadata: DataDirMetadata) {
        let cluster = metadata.lineage.cluster;
        if cluster.is_assigned() && cluster != self.cluster_id() {
            metadata.proposed_cluster = ClusterId::UNASSIGNED;
            self.is_storing_cluster_id |= !self.cluster_id().is_assigned();
        }
        let before = std::mem::replace(&mut self.startup.metadata, metadata);
        if before.state != metadata.state {
            let (from, _) = before.state.state_and_reason_labels();
            let (to, reason) = metadata.state.state_and_reason_labels();
            tracing::warn!(reason, "data directory state changed from {from} to {to}");
        }
        if before != metadata {
            self.request(DiskRequest::StoreMetadata(metadata));
        }
        let published =
            |stored: DataDirMetadata| (stored.state, stored.lineage, stored.joined_voters);
        if published(before) != published(metadata) {
            self.effects.push(RecoveryEffect::PublishStatus);
        }
    }

    fn request(&mut self, request: DiskRequest) {
        self.effects.push(RecoveryEffect::Disk(request));
    }

    /// Starts a repair from a leader of `cluster`, unless one is in progress.
    fn begin_repair(&mut self, cluster: ClusterId) {
        let metadata = self.startup.metadata;
        if next_metadata(metadata, RecoveryEvent::Quarantined) != metadata {
            self.quarantine(cluster.conflicts_with(self.cluster_id()));
        }
    }

    /// Quarantines the snapshots and logs. With `is_foreign`, also resets the accepted epoch.
    fn quarantine(&mut self, is_foreign: bool) {
        let metadata = next_metadata(self.startup.metadata, RecoveryEvent::Quarantined);
        self.startup.metadata = metadata;
        (self.admitted, self.excluded) = (None, None);
        self.request(DiskRequest::Quarantine {
            metadata,
            is_foreign,
        });
        self.effects.push(RecoveryEffect::EndRole);
    }
}
