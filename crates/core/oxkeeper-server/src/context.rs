//! The state that a server's tasks share, grouped by purpose.

use std::sync::Arc;

use ox_config::Config;
use ox_metrics::Metrics;
use ox_proto::ServerId;
use ox_replica::{ClickHouseExtensions, ServerMode};

use crate::clients::ClientRegistry;
use crate::clients::client::ClientHandle;
use crate::clock::ServerClock;
use crate::control::ControlEndpoint;
use crate::diagnostics::RequestDiagnostics;
use crate::handler::HandlerSlot;
use crate::quorum::member_channel::MemberChannel;
use crate::reload::CurrentConfig;
use crate::resources::DiskSpace;
use crate::security::SecurityContext;
use crate::status::StatusCell;
use crate::storage::ServerStorage;
use crate::throttle::ServerThrottles;

/// The state that is shared between the components of a server.
///
/// Code that serves requests holds the whole context. Storage threads, the quorum transport and the
/// latency tracker hold only the parts that they use.
pub struct ServerContext {
    /// The configuration at startup. [`Self::current_config`] has the reloaded settings.
    pub config: Config,
    pub(crate) current: CurrentConfig,
    pub(crate) disk_space: DiskSpace,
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
}

impl ServerContext {
    /// Checks that this server may add a snapshot to its data directory.
    ///
    /// # Errors
    /// Fails on an observer without a transaction log. A snapshot is fuzzy, so the server could not
    /// start from it.
    pub fn check_stores_snapshots(&self) -> Result<(), &'static str> {
        let ensemble = self.config.ensemble.as_ref();
        let is_log_optional = ensemble.is_some_and(|it| !it.settings.learner.observer_sync);
        match is_log_optional && self.status.lock().mode == Some(ServerMode::Observer) {
            true => Err("an observer with syncEnabled=false does not store snapshots"),
            false => Ok(()),
        }
    }

    /// Records activity on a client's session, so that it does not expire while its requests bypass
    /// or wait for the request processor.
    pub(crate) fn touch_session(&self, client: &Arc<ClientHandle>) {
        let now_ms = self.clock.elapsed_micros() / 1000;
        self.clients.touches.touch(client, now_ms);
    }
}
