//! Starts a server in three steps: load the data, bind the ports, spawn the tasks.
//!
//! Source: `ZooKeeperServerMain.java`; operations.md 1.2 and 11.1.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use ox_config::{Config, FileStamps, Launch, ListenConfig};
use ox_metrics::Metrics;
use ox_replica::{Core, Database, NamespaceTraffic};
use ox_txnlog::{DataDirs, DirLock, RepairRequest};
use ox_zab::Peer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::audit::{AuditLog, AuditWriter, ServerEvent};
use crate::available_memory::AvailableMemory;
use crate::clients::ClientRegistry;
use crate::clients::ports::ClientPortKind;
use crate::clock::ServerClock;
use crate::connection::listener;
use crate::context::{CurrentConfig, ServerContext};
use crate::control::ControlEndpoint;
use crate::error::{FatalError, ServeError};
use crate::events::{Event, EventKind, EventRecord};
use crate::handler::HandlerSlot;
use crate::pipeline::core_task::CoreTask;
use crate::quorum::{PeerReceivers, QuorumTransport};
use crate::resource_monitor::start_monitors;
use crate::resources;
use crate::restart_alarm::RestartAlarm;
use crate::restart_monitor::WatchedLaunch;
use crate::samples::Samples;
use crate::security::{SecurityContext, tls_reload};
use crate::service::{CoreHandle, Service, ServiceContext};
use crate::status::StatusCell;
use crate::storage::last_copy::log_saved_trees;
use crate::storage::log::{LogQueue, LogWriter};
use crate::storage::{ServerStorage, foreign_server, purge, repair_request, snapshot};
use crate::supervisor::{LifecycleSignals, ServerSupervisor, ThreadSpawner};
use crate::throttle::ServerThrottles;
use crate::tree_growth::GrowthTrigger;
use crate::{clickhouse, file_monitor, listen, settings};

/// The capacity of the notification queue from the log thread to the core. The core
/// drains this queue promptly.
const LOG_REPORT_QUEUE_CAPACITY: usize = 64;

/// A server that has locked and loaded its data, but has not bound any port.
///
/// Most programs should call [`Server::start`](crate::Server::start) instead, which both loads the
/// data and binds the ports.
pub struct LoadedServer {
    state: LoadedState,
    audit: Option<AuditWriter>,
}

struct LoadedState {
    context: Arc<ServerContext>,
    peer: Peer,
    /// Whether transactions were replayed on top of the latest snapshot.
    has_replayed: bool,
    lock: Arc<DirLock>,
    launch: Option<WatchedLaunch>,
}

/// The client and quorum ports that a server has bound. Ports bound by an attached service are not
/// included.
struct BoundPorts {
    clients: [(ClientPortKind, Vec<TcpListener>); 2],
    quorum: Option<(QuorumTransport, PeerReceivers)>,
}

impl LoadedServer {
    /// Locks the data directories and loads the database and the key stores. Blocks until done.
    ///
    /// # Errors
    /// Fails if a directory is locked or cannot be loaded, or if a key store cannot be read.
    pub fn load(config: Config) -> Result<Self, ServeError> {
        let (audit, file) = (config.audit.as_ref(), &config.extensions().audit_log_file);
        let audit = audit.map(|audit| AuditWriter::start(audit.directory.join(file)));
        let audit = audit.transpose()?;
        match LoadedState::load(config, audit.as_ref().map(AuditWriter::audit_log_handle)) {
            Ok(state) => Ok(Self { state, audit }),
            Err(error) => {
                audit_failed_start(audit);
                Err(error)
            }
        }
    }

    /// Makes the restart alarm cover the configuration, which `launch` has loaded from `files`. Not
    /// part of the stable API.
    pub fn watch_launch(&mut self, launch: Launch, files: FileStamps) {
        if !files.has_pipe() {
            self.state.launch = Some(WatchedLaunch { launch, files });
        }
    }

    pub(crate) async fn start(
        self,
        service: &mut impl Service,
    ) -> Result<(Arc<ServerContext>, Arc<LifecycleSignals>), ServeError> {
        let Self { state, audit } = self;
        let context = Arc::clone(&state.context);
        let _lock = Arc::clone(&state.lock);
        let ports = bind_ports(&context, service).await;
        match ports.and_then(|ports| state.spawn_tasks(ports, service)) {
            Ok(mut supervisor) => {
                if let Some(audit) = &context.security.audit {
                    audit.record_server_event(ServerEvent::Started);
                }
                supervisor.audit = audit;
                let lifecycle = Arc::clone(&supervisor.lifecycle);
                tokio::spawn(supervisor.run());
                Ok((context, lifecycle))
            }
            Err(error) => {
                let message = format!("server failed: {}", error.format_with_causes());
                let events = &context.events;
                events.store(Event::new(EventKind::ServerFailed, message));
                events.start_saving(&context.config);
                events.stop_saving().await;
                // The startup error is the one to report.
                let _ = spawn_blocking(move || audit_failed_start(audit)).await;
                Err(error)
            }
        }
    }
}

/// Writes an audit event for a failed server start, and blocks until the audit log has been
/// written.
fn audit_failed_start(audit: Option<AuditWriter>) {
    if let Some(audit) = audit {
        audit
            .audit_log_handle()
            .record_server_event(ServerEvent::StartFailed);
    }
}

impl LoadedState {
    fn load(config: Config, audit: Option<AuditLog>) -> Result<Self, ServeError> {
        let dirs = DataDirs::open(
            &config.data_dir,
            &config.data_log_dir,
            config.tree.create_directories,
        )?;
        foreign_server::check_not_running(&dirs, &config)?;
        let lock = Arc::new(dirs.lock_and_clean_up()?);
        let hash_seed = RandomState::new().hash_one("hash seed");
        let mut store = settings::store_settings(&config, hash_seed);
        if repair_request::accept(&config)
            && let Some(member) = &mut store.member
        {
            member.repairs = true;
        }
        log_saved_trees(&dirs);
        let started = Instant::now();
        let (found, load) = ox_store::start_store_with_stats(&dirs, &store)?;
        let metrics = Arc::<Metrics>::default();
        let took = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        metrics.dbinittime.record(took);
        metrics
            .startup_snap_load_time
            .record_duration(load.snapshot_time);
        metrics
            .startup_txns_load_time
            .record_duration(load.replay_time);
        metrics.startup_txns_loaded.record(load.replayed_txns);
        let last = found.state.tree.last_zxid();
        let events = EventRecord::load(
            &config,
            found.epochs.and_then(|epochs| epochs.current),
            &found.state.tree,
        );
        if let Some(stopped_at) = load.stopped_beyond_data {
            file_monitor::report_rollback(&events, last, stopped_at);
        }
        let my_id = config
            .ensemble
            .is_some()
            .then(|| config.data_dir.join("myid"));
        let snapshot = found.snapshot.unwrap_or_default();
        dirs.inventory().start(snapshot, last, my_id);
        let security = SecurityContext::load(&config, settings::auth_settings(&config), audit)?;
        let mut database = Database::new(found.state, hash_seed);
        let available_memory = AvailableMemory::new();
        database.limits = resources::resolve_limits(&config, available_memory.bytes());
        database.steps = settings::step_limits(&config);
        database.traffic = config.metrics.is_some().then(NamespaceTraffic::default);
        let storage = ServerStorage::new(database, dirs, store);
        // The first snapshot must exist before the first log record. A member that may not start
        // empty receives its snapshot from the leader, and must look empty until then.
        if found.wants_snapshot {
            snapshot::take_snapshot(&storage, &metrics, &CancellationToken::new(), |image| {
                image.finish()
            })?;
        }
        let seed = RandomState::new().hash_one("observer");
        let zab = settings::zab_settings(&config, &storage.settings, seed);
        let mut peer = match (&config.ensemble, found.epochs) {
            (Some(ensemble), Some(epochs)) => Peer::new_member(
                zab,
                settings::initial_membership(ensemble, epochs),
                found.history,
            ),
            _ => Peer::new_standalone(zab, last),
        };
        if let Some(files) = &storage.settings.config_files {
            let (database, state) = (storage.database.read(), found.data.metadata.state);
            ox_store::load_stored_configs(&storage.dirs, files, &database.tree, state, &mut peer)?;
        }
        let last_replicated_zxid = match config.ensemble {
            None => ox_store::last_replicated_zxid(&storage.dirs, &found.data.metadata),
            Some(_) => None,
        };
        peer.set_startup_state(found.data);
        let extensions = settings::clickhouse_extensions(&config);
        let context = Arc::new(ServerContext {
            clock: ServerClock::start(),
            current: CurrentConfig::new(&config),
            samples: Samples::new(&storage.dirs),
            available_memory,
            tree_growth: GrowthTrigger::default(),
            storage: Arc::new(storage),
            security,
            clients: ClientRegistry::new(
                settings::connection_limits(&config),
                // The memory monitor's first sample raises these limits.
                ox_replica::AccountLimits::for_memory(0, 0, config.limits.jute_max_buffer, 0),
            ),
            throttles: ServerThrottles::new(
                config.throttles.clone(),
                settings::admission_limits(&config),
            ),
            members: Arc::default(),
            control: ControlEndpoint::default(),
            leadership_requests: HandlerSlot::default(),
            clickhouse: extensions,
            status: Arc::new(StatusCell::new(last_replicated_zxid)),
            metrics,
            diagnostics: Arc::default(),
            events: Arc::new(events),
            restart_alarm: RestartAlarm::default(),
            config,
        });
        Ok(Self {
            context,
            peer,
            has_replayed: found.snapshot.is_some_and(|zxid| zxid != last),
            lock,
            launch: None,
        })
    }

    /// Spawns all threads and tasks. This function is synchronous so that a cancelled startup
    /// cannot leave some of them running.
    fn spawn_tasks(
        self,
        ports: BoundPorts,
        service: &mut impl Service,
    ) -> Result<ServerSupervisor, ServeError> {
        let context = self.context;
        let (storage, metrics) = (&context.storage, &context.metrics);
        let lifecycle = Arc::<LifecycleSignals>::default();
        let stop = &lifecycle.stop;
        let (to_core, messages) = mpsc::channel(ox_replica::AdmissionLimits::QUEUED_MESSAGES);
        let (to_reports, reports) = mpsc::channel(LOG_REPORT_QUEUE_CAPACITY);
        let (snapshots, snapshot_requests) = sync_channel(1);
        let first_snapshot = self.has_replayed.then(|| snapshots.clone());
        let requested_snapshots = snapshots.clone();
        let queue = Arc::new(LogQueue::default());

        let monitors = start_monitors(Arc::clone(&context), self.launch, stop.clone())
            .map_err(ServeError::Start)?;
        let spawner = ThreadSpawner {
            events: Arc::clone(&context.events),
            lifecycle: Arc::clone(&lifecycle),
            reports: to_reports.clone(),
            lock: Arc::clone(&self.lock),
        };
        let snapshot_thread = spawner.spawn("Snapshot Thread", {
            let (storage, metrics, stop) = (Arc::clone(storage), Arc::clone(metrics), stop.clone());
            move || {
                let outcome =
                    snapshot::run_snapshot_writer(&storage, &metrics, snapshot_requests, &stop);
                outcome.map_err(|error| FatalError::Snapshot(error.into()))
            }
        });
        let snapshot_thread = snapshot_thread.map_err(ServeError::Start)?;
        let log_thread = spawner.spawn("SyncThread:0", {
            let early = !context.config.extensions().has_snapshot_size_limit;
            let writer = LogWriter::new(
                storage,
                metrics,
                &context.status,
                &context.events,
                snapshots,
                early,
            );
            let queue = Arc::clone(&queue);
            move || {
                // The core stops receiving only after it has closed the queue.
                let outcome = writer.run(&queue, |report| drop(to_reports.blocking_send(report)));
                outcome.map_err(|error| FatalError::Disk(error.into()))
            }
        });
        let log_thread = log_thread.map_err(ServeError::Start)?;

        context.events.start_saving(&context.config);
        let core = Core::new(
            settings::core_settings(
                &context.config,
                &storage.settings,
                context.clickhouse.clone(),
            ),
            self.peer,
            &mut storage.database.write(),
            storage.settings.hash_seed,
            context.clock.now(),
        );
        let (quorum, incoming) = ports.quorum.unzip();
        let core = CoreTask::new(Arc::clone(&context), core, queue, quorum, first_snapshot);
        let core = tokio::spawn(core.run(messages, reports, incoming));

        let (tasks, connections) = (TaskTracker::new(), TaskTracker::new());
        for (port, listeners) in &ports.clients {
            context
                .clients
                .addresses
                .set_bound_addresses(*port, listeners);
            for listener in listeners {
                log_listener(&context, *port, listener);
            }
        }
        let mut tls_stores = context.security.tls_stores();
        tls_stores.extend(service.tls_stores());
        service.spawn(ServiceContext {
            context: Arc::clone(&context),
            core: CoreHandle::new(Arc::clone(&context), to_core.clone()),
            tls_stores: tls_stores.clone(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        });
        // Accept only after the service has registered its handlers, which the first request may need.
        for (port, listeners) in ports.clients {
            tasks.spawn(listener::run_accept_loop(
                listeners,
                port,
                Arc::clone(&context),
                to_core.clone(),
                connections.clone(),
                stop.clone(),
            ));
        }
        let reload = Arc::clone(&lifecycle.reload_tls);
        let alarmed = Arc::clone(&context);
        tasks.spawn(tls_reload::run_tls_reloader(
            tls_stores,
            context.security.quorum.tls.clone(),
            reload,
            move |rejection| alarmed.restart_alarm.set_rejected_renewal(rejection),
            stop.clone(),
        ));
        if storage.settings.member.is_some_and(|member| member.repairs) {
            tasks.spawn(repair_request::remove_after_joining(
                RepairRequest::in_data_dir(&context.config.data_dir),
                Arc::clone(&context.status),
                stop.clone(),
            ));
        }
        tasks.spawn(monitors);
        tasks.spawn(clickhouse::forward_snapshot_requests(
            Arc::clone(storage),
            requested_snapshots,
            stop.clone(),
        ));
        let snapshots = context.config.snapshots.clone();
        if snapshots.purge_interval.is_some() {
            tasks.spawn(purge::run_quarantine_expiry(
                Arc::clone(storage),
                Arc::clone(&context.status),
                stop.clone(),
            ));
        }
        tasks.spawn(purge::run_autopurge(
            Arc::clone(storage),
            snapshots,
            stop.clone(),
        ));
        Ok(ServerSupervisor {
            events: Arc::clone(&context.events),
            lifecycle,
            storage: Arc::clone(storage),
            status: Arc::clone(&context.status),
            tasks,
            connections,
            to_core,
            core,
            threads: [log_thread, snapshot_thread],
            audit: None,
            creates_dirs: context.config.tree.create_directories,
            lock: self.lock,
        })
    }
}

async fn bind_ports(
    context: &ServerContext,
    service: &mut impl Service,
) -> Result<BoundPorts, ServeError> {
    let config = &context.config;
    let plain = config.client.as_ref();
    let tls = config.tls.client.as_ref();
    let secure = tls.and_then(|tls| tls.listen.as_ref());
    if plain.is_none() && secure.is_none() {
        tracing::warn!("no clientPort is set: this server will not accept client connections");
    }
    let clients = [
        (
            ClientPortKind::Plain,
            bind_client_port(config, plain).await?,
        ),
        (
            ClientPortKind::Secure,
            bind_client_port(config, secure).await?,
        ),
    ];
    service.bind(config).await?;
    back_up_config(config, &context.storage.dirs)?;
    let quorum = match &config.ensemble {
        None => None,
        Some(ensemble) => Some(QuorumTransport::open(ensemble, context).await?),
    };
    Ok(BoundPorts { clients, quorum })
}

/// Binds a client port. Returns an empty list if the port is not configured; a reconfiguration may
/// open it later.
async fn bind_client_port(
    config: &Config,
    settings: Option<&ListenConfig>,
) -> Result<Vec<TcpListener>, ServeError> {
    let Some(settings) = settings else {
        return Ok(Vec::new());
    };
    let port = settings.port;
    let bound = listen::bind_after_dns_outage(settings, config.families).await;
    bound.map_err(|source| ServeError::Bind { port, source })
}

/// Backs up the static configuration file if the first reconfiguration would rewrite it.
fn back_up_config(config: &Config, dirs: &DataDirs) -> Result<(), ServeError> {
    let ensemble = config.ensemble.as_ref();
    let reconfig = ensemble.and_then(|ensemble| ensemble.reconfig.as_ref());
    let Some(reconfig) = reconfig.filter(|reconfig| reconfig.in_static_file) else {
        return Ok(());
    };
    let files = &reconfig.files;
    let backed_up = files.back_up_static_file(dirs.disk());
    backed_up.map_err(|source| ServeError::Backup {
        path: files.path.clone(),
        source,
    })
}

fn log_listener(context: &ServerContext, port: ClientPortKind, listener: &TcpListener) {
    let address = listener
        .local_addr()
        .map(|address| address.to_string())
        .unwrap_or_default();
    let database = context.storage.database.read();
    tracing::info!(
        znodes = database.tree.node_count(),
        sessions = database.sessions.len(),
        zxid = %database.tree.last_zxid(),
        "binding to {}port {address}: {}",
        match port {
            ClientPortKind::Plain => "",
            ClientPortKind::Secure => "secure ",
        },
        match context.config.ensemble {
            None => "serving clients, standalone",
            Some(_) => "clients are served once there is a leader",
        },
    );
}
