//! Reports fatal errors and shuts a server down.
//!
//! A leader first transfers its leadership. Shutdown then follows the data flow: listeners,
//! connections, core, log thread, snapshot thread. Each stops when its input is exhausted. After a fatal error the core stops without
//! draining its input. Once it has stopped, a standalone server saves a tree whose files are lost.
//!
//! Invariant: the directory lock is held until every thread that writes to the directory has exited.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ox_replica::ServerMode;
use ox_txnlog::DirLock;
use ox_zab::TransferTarget;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::audit::{AuditWriter, ServerEvent};
use crate::clients::message::CoreMessage;
use crate::error::FatalError;
use crate::events::{Event, EventKind, EventRecord, Trigger};
use crate::pipeline::transfer::transfer_leadership;
use crate::status::StatusCell;
use crate::storage::ServerStorage;
use crate::storage::last_copy::{SAVE_TIMEOUT, save_if_files_are_lost};
use crate::storage::log::LogReport;
use ox_txnlog::error_chain;

/// How long a shutdown waits for client connections to close.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// How long a shutdown waits for the next leader.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The shutdown, TLS reload and failure signals that a server handle shares with the server's
/// tasks.
#[derive(Debug, Default)]
pub(crate) struct LifecycleSignals {
    /// Cancelled to request a leadership transfer followed by a shutdown.
    pub(crate) leave: CancellationToken,
    /// Cancelled when the shutdown begins or a fatal error occurs.
    pub(crate) stop: CancellationToken,
    pub(crate) reload_tls: Arc<Notify>,
    /// The first fatal error.
    failure: watch::Sender<Option<FatalError>>,
    /// Cancelled when a shutdown no longer needs the tree in memory.
    tree_released: CancellationToken,
    /// Cancelled when the server has released its resources.
    released: CancellationToken,
}

impl LifecycleSignals {
    /// Logs and records a fatal error, and closes the listeners and connections.
    fn report_fatal_error(&self, error: FatalError, events: &EventRecord) {
        match &error {
            FatalError::Disk(error) => tracing::error!(
                "Severe unrecoverable error, from thread : SyncThread:0: {}; the server is stopping \
                 and acknowledges no further writes; restart it when the disk is writable",
                error_chain(error),
            ),
            _ => tracing::error!(
                "Severe unrecoverable error, exiting: {}",
                error_chain(&error)
            ),
        }
        let message = format!("server failed: {}", error_chain(&error));
        events.store(Event::new(EventKind::ServerFailed, message));
        self.failure.send_modify(|first| {
            first.get_or_insert(error);
        });
        self.stop.cancel();
    }

    pub(crate) async fn wait_for_fatal_error(&self) -> FatalError {
        let mut failure = self.failure.subscribe();
        loop {
            if let Some(error) = &*failure.borrow_and_update() {
                return error.clone();
            }
            failure.changed().await.expect("self holds the sender");
        }
    }

    /// Waits until a requested shutdown has saved the tree, if it needs to.
    pub(crate) async fn wait_until_tree_is_saved(&self) {
        if self.leave.is_cancelled() {
            let _ = tokio::time::timeout(SAVE_TIMEOUT, self.tree_released.cancelled()).await;
        }
    }

    pub(crate) async fn wait_until_stopped(&self) -> Result<(), FatalError> {
        self.released.cancelled().await;
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }
}

/// Spawns the storage threads. An error or a panic in one of them is fatal for the server.
#[derive(Clone)]
pub(crate) struct ThreadSpawner {
    pub(crate) lifecycle: Arc<LifecycleSignals>,
    pub(crate) events: Arc<EventRecord>,
    pub(crate) reports: mpsc::Sender<LogReport>,
    /// The data directory lock. Each storage thread holds a reference, so that the directories stay
    /// locked even if the runtime shuts down before the thread exits.
    pub(crate) lock: Arc<DirLock>,
}

impl ThreadSpawner {
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        thread_main: impl FnOnce() -> Result<(), FatalError> + Send + 'static,
    ) -> io::Result<thread::JoinHandle<()>> {
        let spawner = self.clone();
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _lock = spawner.lock;
            let outcome = catch_unwind(AssertUnwindSafe(thread_main));
            if let Err(error) = outcome.unwrap_or(Err(FatalError::Panicked(name))) {
                spawner.lifecycle.report_fatal_error(error, &spawner.events);
                // The core may have stopped already.
                let _ = spawner.reports.blocking_send(LogReport::Failed);
            }
        })
    }
}

/// Owns the tasks, threads and storage of a running server, and releases them at shutdown.
pub(crate) struct ServerSupervisor {
    pub(crate) lifecycle: Arc<LifecycleSignals>,
    pub(crate) events: Arc<EventRecord>,
    pub(crate) storage: Arc<ServerStorage>,
    pub(crate) status: Arc<StatusCell>,
    /// Tracks the listener tasks, the periodic tasks and the tasks of an attached service.
    pub(crate) tasks: TaskTracker,
    pub(crate) connections: TaskTracker,
    /// A sender for the core's queue, held to keep the core running until
    /// the client connections have closed.
    pub(crate) to_core: mpsc::Sender<CoreMessage>,
    pub(crate) core: JoinHandle<()>,
    pub(crate) threads: [thread::JoinHandle<()>; 2],
    pub(crate) audit: Option<AuditWriter>,
    /// Whether a start creates missing data directories.
    pub(crate) creates_dirs: bool,
    pub(crate) lock: Arc<DirLock>,
}

impl ServerSupervisor {
    /// Waits for a shutdown request or a fatal error, and then stops the server's tasks and
    /// releases its resources.
    pub(crate) async fn run(self) {
        let lifecycle = &*self.lifecycle;
        // Wakes the waiters even if the runtime drops this task.
        let _released = lifecycle.released.clone().drop_guard();
        let _stop = lifecycle.stop.clone().drop_guard();
        let tree_in_use = lifecycle.tree_released.clone().drop_guard();
        let has_failed = || lifecycle.failure.borrow().is_some();
        let audit = self.audit.as_ref().map(AuditWriter::audit_log_handle);
        let drain = async {
            let leave = async {
                lifecycle.leave.cancelled().await;
                // A transfer would create the epoch's only log, and so make an idle ensemble depend
                // on logs that Apache ZooKeeper would not have written.
                let last_zxid = self.storage.database.read().tree.last_zxid();
                if last_zxid.counter() > 0 {
                    hand_over(&self.to_core, &self.status).await;
                }
            };
            lifecycle.stop.run_until_cancelled(leave).await;
            lifecycle.stop.cancel();
            let stopping_since = Instant::now();
            if let Some(audit) = audit.filter(|_| !has_failed()) {
                audit.record_server_event(ServerEvent::Stopping);
            }
            self.tasks.close();
            self.tasks.wait().await;
            self.connections.close();
            let closed = tokio::time::timeout(SHUTDOWN_GRACE_PERIOD, self.connections.wait()).await;
            if closed.is_err() {
                let open = self.connections.len();
                tracing::warn!("{open} connections did not close within the shutdown timeout");
            }
            drop(self.to_core);
            stopping_since
        };
        let core = async {
            let has_panicked = self.core.await.is_err_and(|error| error.is_panic());
            if has_panicked {
                lifecycle.report_fatal_error(FatalError::Panicked("the core task"), &self.events);
            }
            has_panicked
        };
        let (stopping_since, has_panicked) = tokio::join!(drain, core);
        let is_standalone = self.storage.settings.member.is_none();
        if is_standalone && lifecycle.leave.is_cancelled() && !has_panicked {
            let (storage, lock) = (Arc::clone(&self.storage), Arc::clone(&self.lock));
            let deadline = stopping_since + SAVE_TIMEOUT;
            save_if_files_are_lost(storage, lock, self.creates_dirs, deadline).await;
        }
        drop(tree_in_use);
        let (threads, audit, lock) = (self.threads, self.audit, Arc::clone(&self.lock));
        // The threads catch their own panics, so an error means that the runtime is shutting down.
        let _ = spawn_blocking(move || {
            for thread in threads {
                let _ = thread.join();
            }
            drop(audit);
            drop(lock);
        })
        .await;
        self.events.stop_saving().await;
        drop(self.lock);
        if !has_failed() {
            let database = self.storage.database.read();
            if database.is_discarded() {
                tracing::info!("stopped during a snapshot transfer")
            } else {
                tracing::info!("stopped at zxid {}", database.tree.last_zxid())
            }
        }
    }
}

/// Transfers leadership, if this server has it and the others form a quorum.
async fn hand_over(core: &mpsc::Sender<CoreMessage>, status: &StatusCell) {
    if status.lock().mode != Some(ServerMode::Leader) {
        return;
    }
    let target = TransferTarget::AnyBeforeShutdown;
    if let Err(error) = transfer_leadership(core, target, Trigger::Shutdown, HANDOVER_TIMEOUT).await
    {
        tracing::info!("stopping without a leadership transfer: {error}");
    }
}
