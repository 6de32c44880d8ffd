//! The member state that the leader and learner roles borrow while they handle an event.

use std::collections::VecDeque;
use std::sync::Arc;

use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{ClusterId, EnsembleConfig, Notification, PacketType, QuorumPacket, ServerId, Zxid};

use crate::configs::{ConfigActivation, ConfigState};
use crate::election::Election;
use crate::epochs::PersistedEpochs;
use crate::event::{DiskRequest, LinkId, PeerInput};
use crate::history::LogHistory;
use crate::output::{CoreAction, NetworkAction, PeerOutput};
use crate::recovery::Recovery;
use crate::report::{PeerReport, ReportKind};
use crate::resumption::HeldEpoch;
use crate::settings::ZabSettings;

/// The server state that the leader or learner borrows while it handles one event.
pub(crate) struct RoleContext<'a> {
    /// The current monotonic time, in milliseconds.
    pub(crate) now: MonotonicMs,
    /// The current Unix time, in milliseconds.
    pub(crate) wall_ms: WallMs,
    pub(crate) recovery: &'a Recovery,
    pub(crate) settings: &'a ZabSettings,
    pub(crate) configs: &'a mut ConfigState,
    pub(crate) epochs: PersistedEpochs,
    /// Whether a log truncation (TRUNC) failed, so that the next synchronization must use a
    /// snapshot.
    pub(crate) needs_snapshot: bool,
    pub(crate) held: Option<HeldEpoch>,
    pub(crate) history: &'a mut LogHistory,
    pub(crate) election: &'a mut Election,
    pub(crate) outputs: &'a mut VecDeque<PeerOutput>,
    /// The number of disk requests in flight.
    pub(crate) disk_requests: &'a mut usize,
}

impl RoleContext<'_> {
    #[inline]
    pub(crate) fn push_output(&mut self, output: impl Into<PeerOutput>) {
        self.outputs.push_back(output.into());
    }

    #[cold]
    pub(crate) fn report(&mut self, kind: ReportKind, message: String) {
        self.push_output(CoreAction::Report(Box::new(PeerReport { kind, message })));
    }

    /// Logs and reports the start of a synchronization with `peer`.
    pub(crate) fn report_sync(&mut self, peer: ServerId, message: String) {
        tracing::info!(sid = peer.0, "{message}");
        self.report(ReportKind::Synchronizing(peer), message);
    }

    /// Logs and reports the start of the synchronization of the learner on `link`.
    pub(crate) fn report_learner_sync(&mut self, server: ServerId, link: LinkId, message: String) {
        tracing::info!(sid = server.0, "{message}");
        self.report(ReportKind::SynchronizingLearner(server, link), message);
    }

    pub(crate) fn push_disk_request(&mut self, request: DiskRequest) {
        *self.disk_requests += 1;
        self.push_output(request);
    }

    /// Records and persists a configuration that was proposed or announced by a new leader.
    pub(crate) fn record_proposed_config(&mut self, config: EnsembleConfig) {
        if !self.configs.record_proposed_config(config) {
            return;
        }
        let config = Arc::clone(self.configs.last_seen());
        if self.configs.has_pending_config() {
            tracing::info!("configuration {:x} proposed", config.version);
        } else {
            tracing::info!(
                "abandoning the pending reconfiguration; configuration {:x} remains active",
                config.version
            );
        }
        // Like Apache ZooKeeper, overwrite an abandoned configuration with the active one.
        self.push_disk_request(DiskRequest::StorePendingConfig(config));
        self.publish_members();
    }

    /// Activates and persists `config`. Returns `None` if the membership is unchanged.
    pub(crate) fn activate_config(
        &mut self,
        config: &Arc<EnsembleConfig>,
    ) -> Option<ConfigActivation> {
        let activated = self.configs.activate_config(config)?;
        let message = format!("activated configuration {:x}", config.version);
        tracing::info!("{message}:\n{config}");
        self.report(ReportKind::Reconfigured, message);
        self.push_disk_request(DiskRequest::StoreActiveConfig(Arc::clone(config)));
        self.publish_members();
        activated.changes_members(config).then_some(activated)
    }

    /// Removes the cluster ID from a vote if its recipient must not learn it yet.
    pub(crate) fn withhold_cluster_id(&self, to: ServerId, vote: &mut Notification) {
        if self
            .recovery
            .is_cluster_id_withheld(self.configs.committed(), to)
            && let Some(status) = &mut vote.data
        {
            status.lineage.cluster = ClusterId::UNASSIGNED;
        }
    }

    /// Passes the current member addresses to the network layer.
    pub(crate) fn publish_members(&mut self) {
        let committed = Arc::clone(self.configs.committed());
        let last_seen = Arc::clone(self.configs.last_seen());
        self.push_output(NetworkAction::Members {
            committed,
            last_seen,
        });
    }

    #[inline]
    pub(crate) fn send(&mut self, link: LinkId, packet: QuorumPacket) {
        self.push_output(NetworkAction::Send { link, packet });
    }

    pub(crate) fn send_without_data(&mut self, link: LinkId, r#type: PacketType, zxid: Zxid) {
        self.send(link, QuorumPacket::without_data(r#type, zxid));
    }

    pub(crate) fn close(&mut self, link: LinkId) {
        self.push_output(NetworkAction::Close { link });
    }

    /// If `input` reports a newly opened connection, closes that connection, because the current
    /// role does not use it. All other events are ignored.
    pub(crate) fn close_unused_connection(&mut self, input: &PeerInput) {
        if let PeerInput::Accepted { link }
        | PeerInput::AcceptedObserver { link }
        | PeerInput::Dialed {
            link: Some(link), ..
        } = *input
        {
            self.close(link);
        }
    }
}
