//! The state that a server's tasks share, grouped by purpose.

use std::sync::Arc;

use ox_config::Config;
use ox_metrics::Metrics;
use ox_metrics::resources::ResourceStatus;
use ox_proto::ServerId;
use ox_replica::{ClickHouseExtensions, ServerMode};
use ox_zab_net::MemberChannel;
use parking_lot::{Mutex, RwLock};

use crate::audit::AdminAuditEntry;
use crate::available_memory::AvailableMemory;
use crate::clients::ClientRegistry;
use crate::clients::client::ClientHandle;
use crate::clock::ServerClock;
use crate::control::ControlEndpoint;
use crate::diagnostics::RequestDiagnostics;
use crate::events::EventRecord;
use crate::handler::HandlerSlot;
use crate::resources::{Volume, default_disk_threshold};
use crate::restart_alarm::RestartAlarm;
use crate::samples::Samples;
use crate::security::SecurityContext;
use crate::status::StatusCell;
use crate::storage::ServerStorage;
use crate::throttle::ServerThrottles;
use crate::throttle::rates::RateRules;
use crate::tree_growth::GrowthTrigger;

/// The state that is shared between the components of a server.
///
/// Code that serves requests holds the whole context. Storage threads, the quorum transport and the
/// latency tracker hold only the parts that they use.
pub struct ServerContext {
    /// The configuration at startup. [`Self::current_config`] has the reloaded settings.
    pub config: Config,
    pub(crate) current: CurrentConfig,
    pub(crate) samples: Samples,
    pub(crate) available_memory: AvailableMemory,
    pub(crate) tree_growth: GrowthTrigger,
    pub clock: ServerClock,
    pub storage: Arc<ServerStorage>,
    pub security: SecurityContext,
    pub clients: ClientRegistry,
    pub members: Arc<MemberChannel>,
    pub control: ControlEndpoint,
    /// Asks the current leader to transfer leadership to the given member.
    pub leadership_requests: HandlerSlot<ServerId, Result<(), String>>,
    /// The state of the ClickHouse extensions, if they are enabled.
    pub(crate) clickhouse: Option<ClickHouseExtensions>,
    pub(crate) throttles: ServerThrottles,
    pub status: Arc<StatusCell>,
    pub metrics: Arc<Metrics>,
    pub diagnostics: Arc<RequestDiagnostics>,
    pub events: Arc<EventRecord>,
    pub restart_alarm: RestartAlarm,
}

impl ServerContext {
    /// Returns the configuration that is in effect, including reloaded settings.
    pub fn current_config(&self) -> Arc<Config> {
        Arc::clone(&self.current.config.read())
    }

    /// Checks that this server may add a snapshot to its data directory.
    ///
    /// # Errors
    /// Fails on an observer without a transaction log. A snapshot is fuzzy, so the server could not
    /// start from it.
    pub fn check_stores_snapshots(&self) -> Result<(), &'static str> {
        let ensemble = self.config.ensemble.as_ref();
        let is_log_optional = ensemble.is_some_and(|it| !it.settings.learner.observer_sync);
        if is_log_optional && self.status.lock().mode == Some(ServerMode::Observer) {
            Err("an observer with syncEnabled=false does not store snapshots")
        } else {
            Ok(())
        }
    }

    /// Returns this server's request rate rules.
    pub fn rate_rules(&self) -> &RateRules {
        &self.throttles.rules
    }

    /// Records an administrative operation in the audit log, if that is enabled.
    pub fn audit_admin_operation(&self, entry: AdminAuditEntry) {
        if let Some(audit) = &self.security.audit {
            audit.record_admin_operation(entry);
        }
    }

    /// Returns the memory and disk usage, from which the alarms follow. Locks the database.
    pub fn resource_status(&self) -> ResourceStatus {
        self.resource_status_with(self.samples.disk().map(|disk| disk.volume))
    }

    pub(crate) fn resource_status_with(&self, volume: Option<Volume>) -> ResourceStatus {
        let threshold = self.current_config().overload.disk_threshold;
        let database = self.storage.database.read();
        let memory_used = database.tree.memory_bytes() as u64;
        let next_files = memory_used.saturating_add(self.config.log.preallocate);
        ResourceStatus {
            memory_used,
            memory_limit: database.limits.memory_bytes.map(|bytes| bytes as u64),
            disk_free: volume.map(|volume| volume.free),
            lacks_inodes: volume.is_some_and(|volume| volume.lacks_inodes),
            disk_threshold: threshold.unwrap_or_else(|| {
                default_disk_threshold(volume.map_or(0, |volume| volume.size), next_files)
            }),
            sync_in_progress: self.storage.sync_started.lock().map(|it| it.elapsed()),
            rejections: database.rejections,
        }
    }

    /// Records activity on a client's session, so that it does not expire while its requests bypass
    /// or wait for the core.
    pub(crate) fn touch_session(&self, client: &Arc<ClientHandle>) {
        self.clients
            .touches
            .touch(client, self.clock.monotonic_ms());
    }
}

/// The configuration that is in effect.
pub(crate) struct CurrentConfig {
    pub(crate) config: RwLock<Arc<Config>>,
    /// Serializes reloads.
    pub(crate) reloading: Mutex<()>,
}

impl CurrentConfig {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            config: RwLock::new(Arc::new(config.clone())),
            reloading: Mutex::default(),
        }
    }
}
