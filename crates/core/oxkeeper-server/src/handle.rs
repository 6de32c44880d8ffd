//! The handle of a running server.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use ox_config::Config;
use ox_metrics::process::{max_open_files, open_file_count};
use ox_replica::ServerMode;
use tokio::task::spawn_blocking;

use crate::clients::ports::ClientPortKind;
use crate::context::ServerContext;
use crate::error::{FatalError, ServeError, ServerStopped};
use crate::reload::ReloadReport;
use crate::service::Service;
use crate::startup::LoadedServer;
use crate::supervisor::LifecycleSignals;

/// A running server.
///
/// Dropping the handle starts a shutdown without waiting for it. Call [`shutdown`](Self::shutdown)
/// before reusing the server's ports or data directory.
#[must_use = "dropping the handle shuts the server down"]
pub struct Server {
    context: Arc<ServerContext>,
    lifecycle: Arc<LifecycleSignals>,
}

impl Server {
    /// Loads the data, binds the ports and runs the server on the current Tokio runtime.
    ///
    /// This method does not wait for leader election; see [`wait_until_ready`](Self::wait_until_ready). It opens no HTTP
    /// port, regardless of `config`; see [`start_with_service`](Self::start_with_service).
    ///
    /// # Errors
    /// Fails if the data directory is locked or cannot be loaded, if a key store cannot be read, or
    /// if a port cannot be bound.
    ///
    /// # Panics
    /// Panics unless it is called on a Tokio runtime with I/O and time enabled.
    pub async fn start(config: Config) -> Result<Self, ServeError> {
        Self::start_with_service(config, &mut ()).await
    }

    /// Starts a server together with a service that shares its lifecycle, such as
    /// `ox_admin::HttpServices`.
    ///
    /// # Errors
    /// Fails for the same reasons as [`start`](Self::start), or if the service cannot bind its
    /// ports.
    pub async fn start_with_service(
        config: Config,
        service: &mut impl Service,
    ) -> Result<Self, ServeError> {
        let loaded = spawn_blocking(move || LoadedServer::load(config)).await;
        let loaded = loaded.map_err(|error| ServeError::Start(error.into()))??;
        Self::start_from_loaded_state(loaded, service).await
    }

    /// Starts a server whose data is already loaded.
    ///
    /// # Errors
    /// Fails if a port cannot be bound or a thread cannot be spawned.
    pub async fn start_from_loaded_state(
        loaded: LoadedServer,
        service: &mut impl Service,
    ) -> Result<Self, ServeError> {
        let (context, lifecycle) = loaded.start(service).await?;
        Ok(Self { context, lifecycle })
    }

    /// Returns the first address of the plaintext client port, if the server has one.
    pub fn client_addr(&self) -> Option<SocketAddr> {
        self.first_bound_addr(ClientPortKind::Plain)
    }

    /// Returns the first address of the TLS client port, if the server has one.
    pub fn secure_client_addr(&self) -> Option<SocketAddr> {
        self.first_bound_addr(ClientPortKind::Secure)
    }

    fn first_bound_addr(&self, port: ClientPortKind) -> Option<SocketAddr> {
        let mut bound = self.context.clients.addresses.bound_addresses().into_iter();
        bound.find_map(|(other, address)| (other == port).then_some(address))
    }

    /// Returns the server's role, or `None` if it is not serving clients.
    pub fn mode(&self) -> Option<ServerMode> {
        let mode = self.context.status.lock().serving_mode();
        mode.filter(|_| !self.lifecycle.stop.is_cancelled())
    }

    /// Waits until the server has a role, and returns it.
    ///
    /// A standalone server is ready at once. A member is ready when it has synchronized with a
    /// quorum, or has entered read-only mode. A leader with `leaderServes=no` is ready but accepts no
    /// sessions.
    ///
    /// # Errors
    /// Fails if the server stops first. [`wait`](Self::wait) returns the reason.
    pub async fn wait_until_ready(&self) -> Result<ServerMode, ServerStopped> {
        tokio::select! {
            biased;
            () = self.lifecycle.stop.cancelled() => Err(ServerStopped),
            mode = self.context.status.wait_for_mode() => Ok(mode),
        }
    }

    /// Waits for a fatal error. Never completes if the server shuts down cleanly.
    ///
    /// Unlike [`wait`](Self::wait), it does not wait for the server's threads, which a failing disk
    /// may block indefinitely.
    pub async fn wait_for_fatal_error(&self) -> FatalError {
        let error = self.lifecycle.wait_for_fatal_error().await;
        // The caller may exit at once.
        self.lifecycle.wait_until_tree_is_saved().await;
        self.context.events.flush().await;
        error
    }

    /// Waits until the server has stopped and has released its ports, threads and directory lock.
    ///
    /// # Errors
    /// Returns the fatal error, if one occurred.
    pub async fn wait(&self) -> Result<(), FatalError> {
        self.lifecycle.wait_until_stopped().await
    }

    /// Stops the server and [`wait`](Self::wait)s for it. Sessions stay valid until they time out.
    /// A leader first transfers its leadership, and requests in flight are answered.
    ///
    /// # Errors
    /// Returns the fatal error, if one occurred before or during the shutdown.
    pub async fn shutdown(&self) -> Result<(), FatalError> {
        self.lifecycle.leave.cancel();
        self.wait().await
    }

    /// Names the signal that causes the coming [`shutdown`](Self::shutdown), for the event record.
    pub fn record_stop_signal(&self, name: &'static str) {
        self.context.events.stop_signal.get_or_init(|| name);
    }

    /// Requests a reload of all key stores and trust stores. The outcome is logged.
    pub fn reload_tls(&self) {
        self.lifecycle.reload_tls.notify_one();
    }

    /// Applies the limits, the session timeout bounds, the four-letter word whitelist and the client
    /// passwords of `config`. Existing connections and sessions are kept.
    ///
    /// The report also lists a changed `logLevel`, which the owner of the log subscriber must apply.
    pub fn reload(&self, config: Config) -> ReloadReport {
        self.context.reload(config)
    }

    /// Returns a one-line description of the server's state for logging. The format is not stable.
    pub fn status_summary(&self) -> String {
        let status = self.context.status.lock().clone();
        let role = status
            .mode
            .map_or("not serving".to_owned(), |it| it.to_string());
        let (zxid, znodes, sessions) = {
            let database = self.context.storage.database.read();
            let tree = &database.tree;
            (tree.last_zxid(), tree.node_count(), database.sessions.len())
        };
        let number = |number: Option<u64>| number.map_or("?".to_owned(), |it| it.to_string());
        format!(
            "{role}, zxid {zxid}, {znodes} znodes, {sessions} sessions, {} connections, {} of {} \
             file descriptors open",
            self.context.clients.table.open_connections().len(),
            number(open_file_count()),
            number(max_open_files()),
        )
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("client_addr", &self.client_addr())
            .field("mode", &self.mode())
            .finish_non_exhaustive()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.lifecycle.stop.cancel();
    }
}
