//! The in-memory database, its directories, and the threads that persist it.

pub(crate) mod foreign_server;
pub(crate) mod last_copy;
pub(crate) mod log;
mod log_progress;
mod maintenance_lock;
pub(crate) mod purge;
pub(crate) mod repair_request;
pub(crate) mod snapshot;
mod snapshot_pacer;
mod space_watch;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ox_replica::Database;
use ox_store::{ReadDatabase, StoreSettings};
use ox_txnlog::DataDirs;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use log_progress::LogProgress;
use maintenance_lock::MaintenanceLock;

/// The data of a server, in memory and on disk.
pub struct ServerStorage {
    /// The in-memory database that client requests are served from. The core writes to
    /// it, and the connection tasks read from it.
    pub database: RwLock<Database>,
    pub dirs: DataDirs,
    pub settings: StoreSettings,
    /// Serializes snapshots, purges and truncations. This lock must be acquired before the
    /// `database` lock.
    maintenance: MaintenanceLock,
    /// When the log thread started its current batch, if it is writing one.
    pub(crate) sync_started: Mutex<Option<Instant>>,
    pub(crate) log_progress: LogProgress,
    /// Notified to have the snapshot thread take a snapshot.
    pub(crate) snapshot_requested: Notify,
    /// Whether a snapshot has been taken since the last early purge, so that another may free space.
    has_new_snapshot: AtomicBool,
    /// Notified to run autopurge before its interval has passed.
    purge_requested: Notify,
    /// Whether the file monitor has last found a `version-2` directory missing or not writable.
    pub(crate) has_unwritable_dir: AtomicBool,
}

impl ServerStorage {
    pub(crate) fn new(database: Database, dirs: DataDirs, settings: StoreSettings) -> Self {
        Self {
            database: RwLock::new(database),
            dirs,
            settings,
            maintenance: MaintenanceLock::default(),
            sync_started: Mutex::default(),
            log_progress: LogProgress::default(),
            snapshot_requested: Notify::new(),
            has_new_snapshot: AtomicBool::new(false),
            purge_requested: Notify::new(),
            has_unwritable_dir: AtomicBool::new(false),
        }
    }

    /// Returns whether the server would fail to create its next log or epoch file, and exit.
    pub fn has_unwritable_dir(&self) -> bool {
        self.has_unwritable_dir.load(Ordering::Relaxed)
    }
}

impl ReadDatabase for ServerStorage {
    fn with_database<T>(&self, act: impl FnOnce(&Database) -> T) -> T {
        act(&self.database.read())
    }
}
