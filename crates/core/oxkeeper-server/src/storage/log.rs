//! The thread that owns the transaction log and the epoch files.
//!
//! It writes all queued transactions, syncs them and reports completion while the next batch
//! accumulates (group commit). Other disk requests are ordered with the batches, except that a
//! new leader's term is stored on a second thread, so that it does not prolong a failover. Invariant:
//! anything reported is on stable storage. The first failure stops the server, because a retried
//! fsync does not prove durability. Source: `SyncRequestProcessor.java`; storage.md 3.2 and 3.3,
//! quorum.md 3.7 and 8.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError};
use std::thread;
use std::time::{Duration, Instant};

use ox_metrics::Metrics;
use ox_proto::Zxid;
use ox_replica::{DatabaseState, TxnBatch};
use ox_store::{CompletedDiskRequest, DiskError, DiskStore, ReplacementSnapshot};
use ox_txnlog::{ENTRY_OVERHEAD, MAX_BATCH_BYTES, SyncReport};
use ox_zab::DiskRequest;
use parking_lot::{Condvar, Mutex};
use rand::RngExt as _;
use tracing::Level;

use super::ServerStorage;
use super::space_watch::SpaceWatch;
use crate::events::{Event, EventKind, EventRecord};
use crate::status::StatusCell;

/// How long the log thread must be idle before it fsyncs `oxkeeper.synced`, the file that records
/// how much of the transaction log is durable.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A notification from the log thread to the core.
#[derive(Debug)]
pub(crate) enum LogReport {
    /// All transactions up to this one are durable.
    Flushed(Zxid),
    /// A disk request has completed.
    Done(CompletedDiskRequest),
    /// A restored snapshot has replaced all snapshots and transaction logs. Contains the restored
    /// state and the zxid of the last transaction that it includes.
    Replaced(Box<DatabaseState>, Zxid),
    /// A storage thread has failed, so the core must stop.
    Failed,
}

/// The queue of transactions and requests for the log thread.
#[derive(Debug, Default)]
pub(crate) struct LogQueue {
    state: Mutex<QueueState>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    items: VecDeque<QueueItem>,
    closed: bool,
}

#[derive(Debug)]
enum QueueItem {
    Records(QueuedRecords),
    Request(DiskRequest),
    Replace(Box<ReplacementSnapshot>, Zxid),
    /// The second thread has finished.
    TermStored,
    /// Nothing was queued before the timeout elapsed.
    Idle,
}

#[derive(Debug)]
struct QueuedRecords {
    batches: VecDeque<Arc<TxnBatch>>,
    /// The number of records of the first batch that have been written.
    written: usize,
}

impl LogQueue {
    /// Queues a batch of transactions. It is synced to disk together with any transactions that are
    /// already queued.
    pub(crate) fn push(&self, batch: Arc<TxnBatch>) {
        let mut state = self.state.lock();
        if let Some(QueueItem::Records(waiting)) = state.items.back_mut() {
            return waiting.batches.push_back(batch);
        }
        state.items.push_back(QueueItem::Records(QueuedRecords {
            batches: VecDeque::from([batch]),
            written: 0,
        }));
        drop(state);
        self.filled.notify_one();
    }

    /// Puts back the records that did not fit in a sync, so that later ones can share the next.
    fn push_front(&self, mut records: QueuedRecords) {
        let items = &mut self.state.lock().items;
        if let Some(QueueItem::Records(later)) = items.front_mut() {
            records.batches.append(&mut later.batches);
            *later = records;
        } else {
            items.push_front(QueueItem::Records(records));
        }
    }

    /// Queues a disk request, which is executed after all previously queued items.
    pub(crate) fn push_disk_request(&self, request: DiskRequest) {
        self.push_item(QueueItem::Request(request));
    }

    fn push_item(&self, item: QueueItem) {
        self.state.lock().items.push_back(item);
        self.filled.notify_one();
    }

    /// Queues a restored state, which replaces all snapshots and transaction logs and is stored
    /// under `zxid`.
    pub(crate) fn push_replacement(&self, replacement: Box<ReplacementSnapshot>, zxid: Zxid) {
        self.push_item(QueueItem::Replace(replacement, zxid));
    }

    /// Closes the queue.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.filled.notify_one();
    }

    /// Waits for the next queued item, with an optional timeout. Returns `None` once the queue is
    /// closed and drained.
    fn wait_for_item(&self, time_limit: Option<Duration>) -> Option<QueueItem> {
        let mut state = self.state.lock();
        while state.items.is_empty() && !state.closed {
            match time_limit {
                None => self.filled.wait(&mut state),
                Some(time_limit) if self.filled.wait_for(&mut state, time_limit).timed_out() => {
                    return Some(state.items.pop_front().unwrap_or(QueueItem::Idle));
                }
                Some(_) => {}
            }
        }
        state.items.pop_front()
    }
}

/// The state of the log thread.
pub(crate) struct LogWriter {
    storage: Arc<ServerStorage>,
    metrics: Arc<Metrics>,
    status: Arc<StatusCell>,
    events: Arc<EventRecord>,
    store: DiskStore,
    space: SpaceWatch,
    snapshots: SyncSender<()>,
}

impl LogWriter {
    pub(crate) fn new(
        storage: &Arc<ServerStorage>,
        metrics: &Arc<Metrics>,
        status: &Arc<StatusCell>,
        events: &Arc<EventRecord>,
        snapshots: SyncSender<()>,
        takes_early_snapshots: bool,
    ) -> Self {
        let last = storage.database.read().tree.last_zxid();
        let store = DiskStore::new(
            &storage.dirs,
            storage.settings.clone(),
            rand::rng().random(),
        );
        Self {
            storage: Arc::clone(storage),
            metrics: Arc::clone(metrics),
            status: Arc::clone(status),
            events: Arc::clone(events),
            store: store.with_last_zxid(last),
            space: SpaceWatch::new(storage, takes_early_snapshots),
            snapshots,
        }
    }

    /// Writes the queued transactions and executes the queued disk requests until `queue` is closed
    /// or the disk fails. Each completed operation is reported to the core.
    pub(crate) fn run(
        mut self,
        queue: &LogQueue,
        report: impl Fn(LogReport),
    ) -> Result<(), DiskError> {
        thread::scope(|scope| self.process_queue(queue, scope, report))?;
        self.store.close()
    }

    fn process_queue<'scope>(
        &mut self,
        queue: &'scope LogQueue,
        scope: &'scope thread::Scope<'scope, '_>,
        report: impl Fn(LogReport),
    ) -> Result<(), DiskError> {
        let (mut time_limit, mut term_update) = (None, None);
        loop {
            let item = queue.wait_for_item(time_limit);
            // The term history follows the term, and is not synced. Records must not wait behind it.
            let is_independent = matches!(
                item,
                Some(
                    QueueItem::Records(_)
                        | QueueItem::Idle
                        | QueueItem::Request(DiskRequest::StoreTermHistory(_))
                )
            );
            if !is_independent && let Some(thread) = term_update.take() {
                let done: Result<_, DiskError> = thread::ScopedJoinHandle::join(thread)
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                report(LogReport::Done(done?));
            }
            let Some(item) = item else {
                return Ok(());
            };
            match item {
                QueueItem::TermStored => {}
                QueueItem::Idle => {
                    self.store.flush_sync_marker()?;
                    self.storage.log_progress.set_bytes_per_ms(0);
                    time_limit = None;
                }
                QueueItem::Records(mut records) => {
                    time_limit = Some(IDLE_TIMEOUT);
                    let synced = self.write_and_sync(&mut records)?;
                    if let Some(zxid) = synced.last {
                        report(LogReport::Flushed(zxid));
                    }
                    if !records.batches.is_empty() {
                        queue.push_front(records);
                    }
                    if self.store.roll_log_if_snapshot_due(synced.records)? {
                        self.request_snapshot();
                    } else if self.space.check(&self.storage) {
                        self.store.roll_log_for_snapshot()?;
                        self.request_snapshot();
                    }
                }
                QueueItem::Replace(replacement, zxid) => {
                    let newest = replacement.last_zxid();
                    let _maintenance = self.storage.maintenance.lock_with_preemption();
                    let started = Instant::now();
                    let state = self.store.restore_snapshot(*replacement, zxid)?;
                    self.metrics.restore_time.record_duration(started.elapsed());
                    report(LogReport::Replaced(state, newest));
                }
                QueueItem::Request(request) if is_independent => {
                    report(LogReport::Done(self.execute_request(request)?));
                }
                QueueItem::Request(request) => {
                    term_update = self.store.detach_term_update(&request)?.and_then(|task| {
                        let thread = thread::Builder::new().name("Term Writer".to_owned());
                        let spawned = thread.spawn_scoped(scope, move || {
                            let done = task();
                            queue.push_item(QueueItem::TermStored);
                            done
                        });
                        spawned.ok()
                    });
                    if term_update.is_none() {
                        report(LogReport::Done(self.execute_request(request)?));
                    }
                }
            }
        }
    }

    /// Executes a disk request. All earlier transactions are already durable.
    fn execute_request(&mut self, request: DiskRequest) -> Result<CompletedDiskRequest, DiskError> {
        let _maintenance = DiskStore::needs_exclusive_access(&request)
            .then(|| self.storage.maintenance.lock_with_preemption());
        if request.reloads_database() {
            ox_platform::release_free_memory();
        }
        self.store.execute_request(request, &*self.storage)
    }

    /// Appends as many of `records` as one sync can hold. Returns the number of completed batches.
    fn append(&mut self, records: &mut QueuedRecords) -> Result<usize, DiskError> {
        let mut bytes = 0;
        let mut completed = 0;
        while let Some(batch) = records.batches.front() {
            for (zxid, payload) in batch.iter().skip(records.written) {
                let length = payload.len() + ENTRY_OVERHEAD;
                if bytes > 0 && bytes + length > MAX_BATCH_BYTES {
                    return Ok(completed);
                }
                self.store.append_record(zxid, payload)?;
                self.space.on_logged(payload.len());
                bytes += length;
                records.written += 1;
            }
            records.batches.pop_front();
            records.written = 0;
            completed += 1;
        }
        Ok(completed)
    }

    fn write_and_sync(&mut self, records: &mut QueuedRecords) -> Result<SyncReport, DiskError> {
        let started = Instant::now();
        *self.storage.sync_started.lock() = Some(started);
        let count = self.append(records)?;
        let appended = Instant::now();
        let report = self.store.sync()?;
        *self.storage.sync_started.lock() = None;
        let metrics = &self.metrics;
        metrics
            .sync_process_time
            .record_duration(appended - started);
        let flushes = &metrics.sync_processor_queue_flush_time_ms;
        flushes.record_duration(appended.elapsed());
        metrics
            .sync_processor_batch_size
            .record(report.records as u64);
        metrics.fsynctime.record_duration(report.took);
        let progress = &self.storage.log_progress;
        progress.on_synced(count);
        let took_ms = usize::try_from(report.took.as_millis()).unwrap_or(usize::MAX);
        progress.set_bytes_per_ms(report.bytes / took_ms.max(1));
        self.metrics.log_sync.record_micros(report.took);
        if report.slow {
            self.metrics.fsync_threshold_exceed_count.add(1);
            let message = format!(
                "fsync-ing the write ahead log in SyncThread:0 took {}ms which will adversely \
                 effect operation latency. File size is {} bytes. See the ZooKeeper \
                 troubleshooting guide",
                report.took.as_millis(),
                report.file_size,
            );
            self.events
                .emit(Level::WARN, Event::new(EventKind::SlowSync, message));
        }
        Ok(report)
    }

    fn request_snapshot(&mut self) {
        self.space.on_snapshot();
        // Without a leader, the tree may contain transactions that will be truncated.
        if !self.status.lock().has_leader() {
            return;
        }
        match self.snapshots.try_send(()) {
            Ok(()) => {}
            Err(TrySendError::Full(())) => tracing::warn!("Too busy to snap, skipping"),
            Err(TrySendError::Disconnected(())) => {}
        }
    }
}
