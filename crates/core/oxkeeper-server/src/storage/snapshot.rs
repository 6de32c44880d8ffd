//! The thread that takes snapshots.
//!
//! It locks the database for a few hundred znodes at a time, so clients are not blocked. The
//! snapshot is fuzzy: replaying the log makes it consistent. Source:
//! `ZooKeeperServer.takeSnapshot`; storage.md 7.3.

use std::io::ErrorKind;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ox_metrics::Metrics;
use ox_store::{IncrementalSnapshot, SnapshotProgress};
use ox_txnlog::SnapshotError;
use tokio_util::sync::CancellationToken;

use super::ServerStorage;
use super::snapshot_pacer::SnapshotPacer;
use ox_txnlog::error_chain;

/// The number of znodes that are serialized each time the database read lock is acquired. It is
/// kept small because a writer that is waiting for the lock also blocks other readers.
const ZNODES_PER_CHUNK: usize = 200;

/// The interval at which a complete snapshot checks whether the log has caught up with it.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How long a snapshot may run before a shutdown aborts it.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Takes a snapshot for each request received, until the channel is closed. A long-running snapshot
/// is aborted when the server stops, because the transaction log contains the same data.
pub(crate) fn run_snapshot_writer(
    storage: &ServerStorage,
    metrics: &Metrics,
    requests: Receiver<()>,
    shutdown_token: &CancellationToken,
) -> Result<(), SnapshotError> {
    for () in requests {
        match take_snapshot(
            storage,
            metrics,
            shutdown_token,
            IncrementalSnapshot::finish,
        ) {
            Ok(_) => {}
            // The log is still writable, and the next snapshot may succeed.
            Err(error) if is_resource_exhaustion(&error) => tracing::error!(
                "cannot write a snapshot; the data remains in the transaction log: {}",
                error_chain(&error)
            ),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns whether the error is a lack of disk space or file descriptors, which may be temporary.
fn is_resource_exhaustion(error: &SnapshotError) -> bool {
    let SnapshotError::Io(failure) = error else {
        return false;
    };
    let no_space = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
    no_space.contains(&failure.source.kind())
        || matches!(
            failure.source.raw_os_error(),
            Some(libc::EMFILE | libc::ENFILE)
        )
}

/// Takes a fuzzy snapshot while the server is running, and completes it with `finish`. Returns
/// `None` if the snapshot was cancelled, or preempted by a log truncation or a restore.
pub fn take_snapshot<T>(
    storage: &ServerStorage,
    metrics: &Metrics,
    shutdown_token: &CancellationToken,
    finish: impl FnOnce(IncrementalSnapshot) -> Result<T, SnapshotError>,
) -> Result<Option<T>, SnapshotError> {
    let _maintenance = storage.maintenance.lock();
    let started = Instant::now();
    let give_up = || {
        shutdown_token.is_cancelled() && started.elapsed() > SHUTDOWN_GRACE_PERIOD
            || storage.maintenance.is_preempted()
    };
    let image = write_tree_in_chunks(storage, &give_up)?;
    let Some(image) = image.filter(|_| wait_for_log(storage, &give_up)) else {
        tracing::info!("Snapshot aborted: the server is shutting down or resynchronizing");
        return Ok(None);
    };
    let file = finish(image)?;
    storage.has_new_snapshot.store(true, Relaxed);
    let took = started.elapsed().as_millis();
    metrics
        .snapshottime
        .record(u64::try_from(took).unwrap_or(u64::MAX));
    tracing::info!("Snapshot taken in {took} ms");
    Ok(Some(file))
}

/// Waits until every applied transaction is durable in the local log. Returns `false` if the
/// snapshot was aborted.
fn wait_for_log(storage: &ServerStorage, should_abort: &dyn Fn() -> bool) -> bool {
    let is_durable = storage.log_progress.barrier();
    while !is_durable() {
        if should_abort() {
            return false;
        }
        sleep(LOG_POLL_INTERVAL);
    }
    true
}

/// Writes the data tree to a snapshot in chunks. Returns `None` if the snapshot was aborted.
fn write_tree_in_chunks(
    storage: &ServerStorage,
    should_abort: &dyn Fn() -> bool,
) -> Result<Option<IncrementalSnapshot>, SnapshotError> {
    let (dirs, compression) = (&storage.dirs, storage.settings.compression);
    let mut image = IncrementalSnapshot::begin(dirs, compression, &storage.database.read());
    tracing::info!(
        "Snapshotting: {} to {}",
        image.start_zxid(),
        dirs.snap.display()
    );
    let mut pacer = SnapshotPacer::new(Instant::now(), image.start_zxid());
    loop {
        image.write_buffered_chunk()?;
        if should_abort() {
            return Ok(None);
        }
        let (progress, last) = {
            let database = storage.database.read();
            (
                image.serialize_next_chunk(&database, ZNODES_PER_CHUNK),
                database.tree.last_zxid(),
            )
        };
        match progress {
            SnapshotProgress::More => {
                let pace =
                    pacer.on_chunk(Instant::now(), last, storage.log_progress.last_txn_bytes());
                image.set_sync_interval(pace.sync_interval());
                sleep(pace.pause());
            }
            SnapshotProgress::Complete => return Ok(Some(image)),
            SnapshotProgress::Replaced => return Ok(None),
        }
    }
}
