//! The interface between a server and the services that run inside it, such as `ox-admin`.
//!
//! This module exposes the server's internals and performs no authorization. Its own items are kept
//! compatible, but the types of other crates that they lead to are not. A service must apply the
//! client port's admission checks and ACLs to everything that it serves.

mod core_handle;
mod local_session;

use std::sync::Arc;

use ox_config::Config;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::ServeError;

pub use crate::address::{canonical_address, java_host_address};
pub use crate::audit::AdminAuditEntry;
pub use crate::clients::ClientRegistry;
pub use crate::clients::client::ClientHandle;
pub use crate::clients::ports::{ClientAddresses, ClientPortKind};
pub use crate::clients::table::ConnectionTable;
pub use crate::clock::{ServerClock, wall_ms};
pub use crate::context::ServerContext;
pub use crate::control::{ControlEndpoint, ControlRequest};
pub use crate::diagnostics::RequestDiagnostics;
pub use crate::diagnostics::subtree_load::{LoadCounts, LoadSample, SubtreeLoad};
pub use crate::handler::HandlerSlot;
pub use crate::link_traffic::{LinkTrafficStats, ObserverReport};
pub use crate::listen::{
    ACCEPT_RETRY_DELAY, accept_from_any, bind_after_dns_outage, bind_listeners,
};
pub use crate::restart_alarm::{RestartAlarm, RestartObstacle, RestartRemedy};
pub use crate::restart_monitor::NextStartReport;
pub use crate::security::SecurityContext;
pub use crate::security::tls_acceptor::TlsAcceptor;
pub use crate::security::tls_reload::TlsStores;
pub use crate::status::{ServerStatus, StatusCell};
pub use crate::storage::ServerStorage;
pub use crate::storage::last_copy::describe_saved_tree;
pub use crate::storage::snapshot::take_snapshot;
pub use crate::throttle::rates::{RateRules, RuleReport, TemporaryLimit, TooManyRules};
pub use core_handle::CoreHandle;
pub use local_session::RequestError;
pub use ox_zab::TransferError;
pub use ox_zab_net::{MemberCallError, MemberChannel};

/// Functions that collect the status reports used by both the four-letter words and the AdminServer
/// commands.
pub mod reports {
    pub use crate::reports::stepped::{DatabaseReplaced, SteppedReport};
    pub use crate::reports::{
        config_report, connection_reports, data_directory_sizes, server_report,
    };
}

/// A component that starts and stops with a server. The unit type `()` implements this trait as a
/// no-op service.
pub trait Service: Send {
    /// Binds the service's ports. It is called before the server contacts its peers.
    ///
    /// # Errors
    /// An error aborts the server's startup.
    fn bind(&mut self, config: &Config) -> impl Future<Output = Result<(), ServeError>> + Send;

    /// Returns the key stores and trust stores that the server should reload for the service.
    fn tls_stores(&self) -> TlsStores;

    /// Spawns the service's tasks.
    fn spawn(&mut self, context: ServiceContext);
}

impl Service for () {
    async fn bind(&mut self, _: &Config) -> Result<(), ServeError> {
        Ok(())
    }

    fn tls_stores(&self) -> TlsStores {
        Vec::new()
    }

    fn spawn(&mut self, _: ServiceContext) {}
}

/// The handles through which a service accesses the running server.
#[derive(Clone)]
pub struct ServiceContext {
    pub context: Arc<ServerContext>,
    pub core: CoreHandle,
    /// The TLS key stores and trust stores of the server and of the service.
    pub tls_stores: TlsStores,
    /// Tracks the tasks that the server waits for at shutdown. Any task that writes to the data
    /// directory must be spawned on this tracker.
    pub tasks: TaskTracker,
    /// The token that is cancelled when the server stops. The service must then end its tasks and
    /// drop its core handle, `core`.
    pub stop: CancellationToken,
}
