//! Starts and stops the workload's threads. Each writer has one session, which moves between all
//! servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::WorkloadHistory;
use super::committed_txns::CommittedTxns;
use super::progress::Progress;
use super::recorder::HistoryRecorder;
use super::requests::{CYCLE_LENGTH, SHARED_ZNODES, counter_path, shared_path, writer_batch};
use super::rules::Rules;
use super::sync_reader::run_sync_reader;
use super::watcher::run_watcher;
use crate::ensemble::{Ensemble, MemberRole};
use crate::failover_client::{CallResult, FailoverClient};
use crate::server::ServerKind;
use crate::wire::{JuteReader, create_request_body, op};

/// A writer's pause for each request, so that the workload does not starve the servers of CPU
/// time.
const REQUEST_INTERVAL: Duration = Duration::from_millis(5);

/// The number of batches after which a writer moves to another server.
const BATCHES_PER_SERVER: u64 = 25;

/// A running workload whose client operations are being recorded.
#[derive(Debug)]
pub struct RecordedWorkload {
    recorder: Arc<HistoryRecorder>,
    committed: CommittedTxns,
    rules: Rules,
    stop_writers: Arc<AtomicBool>,
    stop_readers: Arc<AtomicBool>,
    progress: Arc<Progress>,
    /// The writer threads. Each returns its last session and its number of expired sessions.
    writers: Vec<JoinHandle<(FailoverClient, usize)>>,
    /// The watcher and sync reader threads. Each returns its number of expired sessions.
    readers: Vec<JoinHandle<usize>>,
}

/// Waits for a server that the test starts later, which must not count towards a client's timeout.
fn wait_until_started(server: SocketAddr, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) && crate::wire::Connection::open(server).is_err() {
        thread::sleep(ox_launch::POLL_INTERVAL);
    }
}

impl RecordedWorkload {
    /// Starts writers across all servers, and a watcher and a sync reader on each. Their znodes
    /// are created under a new znode, `/history-<run>`.
    #[track_caller]
    pub fn start(servers: &[SocketAddr], run_id: usize, writers: usize, timeout_ms: i32) -> Self {
        let root = format!("/history-{run_id}");
        let recorder = HistoryRecorder::new(servers);
        let mut client = FailoverClient::open(servers, 0, timeout_ms, &recorder);
        let dirs: Vec<String> = (0..writers)
            .map(|index| format!("{root}/{index}"))
            .collect();
        client.call_with_retry(op::CREATE, &create_request_body(&root, b"", 0));
        for subtree in &dirs {
            client.call_with_retry(op::CREATE, &create_request_body(subtree, b"", 0));
            client.call_with_retry(
                op::CREATE,
                &create_request_body(&counter_path(subtree), b"0", 0),
            );
        }
        for turn in 0..SHARED_ZNODES {
            let body = create_request_body(&shared_path(&root, turn), b"", 0);
            client.call_with_retry(op::CREATE, &body);
        }
        client.close();

        let (stop_writers, stop_readers) = (Arc::<AtomicBool>::default(), Arc::default());
        let progress = Arc::<Progress>::default();
        let mut readers = Vec::new();
        for (&server, subtree) in servers.iter().zip(dirs.iter().cycle()) {
            let (path, progress) = (counter_path(subtree), Arc::clone(&progress));
            let (stop, recorder) = (Arc::clone(&stop_readers), Arc::clone(&recorder));
            readers.push(thread::spawn(move || {
                wait_until_started(server, &stop);
                run_watcher(server, &path, timeout_ms, &stop, &recorder, &progress)
            }));
        }
        for &server in servers {
            let root = root.clone();
            let (stop, recorder) = (Arc::clone(&stop_readers), Arc::clone(&recorder));
            readers.push(thread::spawn(move || {
                wait_until_started(server, &stop);
                run_sync_reader(server, &root, timeout_ms, &stop, &recorder)
            }));
        }
        let writers = dirs
            .into_iter()
            .enumerate()
            .map(|(index, subtree)| {
                let writer = WorkloadWriter {
                    session: FailoverClient::open(
                        servers,
                        index % servers.len(),
                        timeout_ms,
                        &recorder,
                    ),
                    recorder: Arc::clone(&recorder),
                    servers: servers.to_vec(),
                    subtree,
                    root: root.clone(),
                    version: 0,
                    progress: Arc::clone(&progress),
                    expired: 0,
                };
                let stop = Arc::clone(&stop_writers);
                thread::spawn(move || writer.write(&stop))
            })
            .collect();
        Self {
            recorder,
            committed: CommittedTxns::default(),
            rules: Rules::default(),
            stop_writers,
            stop_readers,
            progress,
            writers,
            readers,
        }
    }

    /// Returns the number of writes acknowledged so far.
    pub fn acknowledged_count(&self) -> u64 {
        self.progress.acknowledged_writes.load(Ordering::Relaxed)
    }

    /// Waits until `count` more writes have been acknowledged.
    #[track_caller]
    pub fn wait_for_writes(&self, count: u64) {
        let enough = self.acknowledged_count() + count;
        ox_launch::wait_for("writes", || {
            (enough <= self.acknowledged_count()).then_some(())
        });
    }

    /// Like [`Self::wait_for_writes`], for an ensemble that may have Apache members. It notes their
    /// releases, and whether Oxkeeper leads meanwhile, in which case `sync` must be linearizable.
    #[track_caller]
    pub fn wait_for_writes_in(&mut self, ensemble: &Ensemble, count: u64) {
        for sid in ensemble.active_members() {
            self.rules.add_member(sid, ensemble.server_kind(sid));
        }
        let oxkeeper_term = || {
            let mut leaders = ensemble.active_members();
            leaders.retain(|sid| ensemble.query_role(*sid) == Some(MemberRole::Leader));
            let [leader] = leaders[..] else {
                return None;
            };
            let epoch = ensemble.last_zxid(leader)? >> 32;
            (ensemble.server_kind(leader) == ServerKind::Oxkeeper).then_some((leader, epoch))
        };
        let (term, from) = (oxkeeper_term(), self.recorder.elapsed_ms());
        self.wait_for_writes(count);
        let until = self.recorder.elapsed_ms();
        if term.is_some() && term == oxkeeper_term() {
            self.rules.led_by_oxkeeper.push((from, until));
        }
    }

    /// Saves a copy of the transactions in the logs of the serving members. This is needed because
    /// SNAP syncs may replace all logs before the end of the run.
    #[track_caller]
    pub fn save_logged_txns(&mut self, ensemble: &Ensemble) {
        self.committed.add_from_ensemble(ensemble);
    }

    /// Stops the workload. The writers' sessions stay open until `WorkloadHistory::close_sessions`.
    pub fn finish(mut self) -> WorkloadHistory {
        self.progress
            .wait_for_every_operation(!self.rules.had_old_server);
        self.stop_writers.store(true, Ordering::Relaxed);
        let writers = self.writers.into_iter();
        let exited = writers.map(|writer| writer.join().expect("the thread does not panic"));
        let (open, lost): (Vec<FailoverClient>, Vec<usize>) = exited.unzip();
        // The watchers read once more after the last write.
        self.stop_readers.store(true, Ordering::Relaxed);
        let readers = self.readers.into_iter();
        let readers = readers.map(|reader| reader.join().expect("the thread does not panic"));
        let expired = lost.into_iter().chain(readers).sum();
        self.rules.had_expiry = expired > 0;
        WorkloadHistory {
            rules: self.rules,
            recorder: self.recorder,
            committed: self.committed,
            open,
            expired,
        }
    }
}

struct WorkloadWriter {
    recorder: Arc<HistoryRecorder>,
    servers: Vec<SocketAddr>,
    session: FailoverClient,
    subtree: String,
    root: String,
    /// The version of the znode that was read last.
    version: i32,
    progress: Arc<Progress>,
    expired: usize,
}

impl WorkloadWriter {
    fn write(mut self, stop: &AtomicBool) -> (FailoverClient, usize) {
        let (mut index, mut answered_in_a_row) = (0, 0);
        while !stop.load(Ordering::Relaxed) {
            index += 1;
            answered_in_a_row = if self.send_batch(index) {
                answered_in_a_row + 1
            } else {
                0
            };
            if answered_in_a_row == CYCLE_LENGTH {
                answered_in_a_row = 0;
                self.progress
                    .complete_cycles
                    .fetch_add(1, Ordering::Relaxed);
            }
            if index % BATCHES_PER_SERVER == 0 {
                let other =
                    usize::try_from(index / BATCHES_PER_SERVER).expect("the value is in range");
                self.session
                    .move_to_server((self.session.server_index() + other) % self.servers.len());
            }
        }
        (self.session, self.expired)
    }

    /// Sends the batch at `index` in the writer's sequence. Returns whether all of it was answered.
    fn send_batch(&mut self, index: u64) -> bool {
        let batch = writer_batch(&self.root, &self.subtree, index, self.version);
        thread::sleep(REQUEST_INTERVAL * u32::try_from(batch.len()).expect("a batch is short"));
        for ((opcode, _), result) in batch.iter().zip(self.session.call_pipelined(&batch)) {
            match result {
                CallResult::Reply(reply) if reply.error != 0 || *opcode == op::SYNC => {}
                CallResult::Reply(reply) if *opcode == op::GET_DATA => {
                    let mut body = JuteReader(&reply.body);
                    body.read_buffer();
                    self.version = body.read_stat().version;
                }
                CallResult::Reply(_) => {
                    self.progress
                        .acknowledged_writes
                        .fetch_add(1, Ordering::Relaxed);
                }
                CallResult::Unknown(_) => return false,
                CallResult::Expired(_) => {
                    self.expired += 1;
                    let (at, timeout_ms) = (self.session.server_index(), self.session.timeout_ms);
                    self.session =
                        FailoverClient::open(&self.servers, at, timeout_ms, &self.recorder);
                    return false;
                }
            }
        }
        true
    }
}
