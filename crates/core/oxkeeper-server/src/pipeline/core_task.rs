//! The task that owns the core ([`Core`]) and connects it to clients, peers and the
//! log.
//!
//! It never blocks on a connection or on the log: all output is queued. Each iteration of its event
//! loop processes a batch of inputs. Invariant: an iteration's client output is queued before the
//! database lock is released, so watch events precede any response that reflects the new state.

mod dispatch;

use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use ox_proto::time::MonotonicMs;
use ox_proto::{PeerState, Zxid};
use ox_replica::{Core, CoreInput, CurrentTime, ServerMode, WriteAdmission};
use ox_session::ClientId;
use ox_store::{CompletedDiskRequest, ReplacementSnapshot};
use ox_tree::{PrefetchRange, TtlNodeCounters};
use ox_zab::{DiskCompletion, TransferTarget};
use parking_lot::RwLockWriteGuard;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep_until;

use crate::clients::client::ClientHandle;
use crate::clients::message::{CoreMessage, TransferResult};
use crate::clients::table::slot_index;
use crate::clock::ms_from_micros;
use crate::context::ServerContext;
use crate::events::Trigger;
use crate::pipeline::latency::WriteLatencyTracker;
use crate::pipeline::reporter::EventReporter;
use crate::pipeline::transfer::PendingTransfer;
use crate::quorum::{PeerInput, PeerReceivers, QuorumTransport, replaced_tree};
use crate::status::ServerStatus;
use crate::storage::log::{LogQueue, LogReport};

/// The maximum number of votes and of resumed sessions per event loop iteration. It is limited
/// because reads are blocked while they are processed.
const MAX_MESSAGES_PER_BATCH: usize = 64;

/// The maximum number of quorum packets that are processed per event loop iteration. Each packet
/// refers to one transaction.
const MAX_PACKETS_PER_BATCH: usize = 1024;

/// The number of event loop iterations in which the core yields before it processes
/// its inputs. It starts yielding when it observes concurrent requests. This lets the connection
/// tasks submit more writes to the same batch.
const YIELD_ITERATIONS_UNDER_LOAD: u8 = 8;

/// The number of connections that may wait for the leader to revalidate their sessions.
const MAX_RECONNECTIONS: usize = 1024;

/// How long a turn may work before it sends heartbeats and its output so far, and lets reads
/// proceed. Shorter slices would wake the recipients of a burst of watch events more often.
const SLICE_DURATION: Duration = Duration::from_millis(50);

/// The task that runs the core and dispatches its output to clients, peers and the
/// log.
pub(crate) struct CoreTask {
    context: Arc<ServerContext>,
    core: Core,
    log: Arc<LogQueue>,
    /// The connections to the other members, or `None` on a standalone server.
    quorum: Option<QuorumTransport>,
    /// The connections registered with the core, indexed by connection ID.
    clients: Vec<Option<Arc<ClientHandle>>>,
    /// The connections that must be woken because they have newly queued output.
    to_wake: Vec<ClientId>,
    admission: WriteAdmission,
    /// A restore that starts at the end of this iteration, after the earlier requests are logged.
    requested_restore: Option<(Box<ReplacementSnapshot>, oneshot::Sender<Zxid>)>,
    /// The reply channel of the restore in progress, if any. During a restore, only notifications
    /// from the log thread are processed, and leases enforced.
    restoring: Option<oneshot::Sender<Zxid>>,
    transfer: Option<PendingTransfer>,
    /// Whether a storage thread has failed.
    has_failed: bool,
    /// Whether the snapshot that is being installed quarantines the whole local history.
    is_replacing_tree: bool,
    latency: WriteLatencyTracker,
    reporter: EventReporter,
    /// The channel used to request a snapshot when this server first becomes leader after replaying
    /// its log. Apache ZooKeeper takes a snapshot at the same point. A learner skips this snapshot,
    /// because it may have to truncate the replayed transactions.
    first_snapshot: Option<SyncSender<()>>,
}

impl CoreTask {
    pub(crate) fn new(
        context: Arc<ServerContext>,
        core: Core,
        log: Arc<LogQueue>,
        quorum: Option<QuorumTransport>,
        first_snapshot: Option<SyncSender<()>>,
    ) -> Self {
        let applied = context.storage.database.read().tree.last_zxid();
        let (clients, to_wake) = (Vec::new(), Vec::new());
        let mut task = Self {
            admission: WriteAdmission::new(Arc::clone(&context.throttles.intake)),
            latency: WriteLatencyTracker::new(
                Arc::clone(&context.metrics),
                Arc::clone(&context.diagnostics),
                Arc::clone(&context.events),
                context.clock,
                context.config.ensemble.as_ref().map(|ensemble| ensemble.id),
                applied,
            ),
            reporter: EventReporter::new(Arc::clone(&context.events)),
            context,
            core,
            log,
            quorum,
            clients,
            to_wake,
            requested_restore: None,
            restoring: None,
            transfer: None,
            has_failed: false,
            is_replacing_tree: false,
            first_snapshot,
        };
        // A standalone server starts serving before it accepts its first connection.
        task.dispatch_outputs();
        task.context.status.lock().data = task.core.peer().data_report();
        task.publish_status();
        task
    }

    /// Runs until all connections have closed and, on a standalone server, all their writes are
    /// durable.
    pub(crate) async fn run(
        mut self,
        mut messages: mpsc::Receiver<CoreMessage>,
        mut reports: mpsc::Receiver<LogReport>,
        mut peer_receivers: Option<PeerReceivers>,
    ) {
        let mut turn = Vec::with_capacity(MAX_MESSAGES_PER_BATCH);
        let mut timer = pin!(sleep_until(Instant::now().into()));
        let (mut open, mut busy_turns) = (true, 0);
        let context = Arc::clone(&self.context);
        let mut urgent = pin!(context.clients.touches.wait_for_urgent());
        let mut resumed = pin!(context.clients.resumes.wait());
        while !self.has_failed && (open || self.must_flush()) {
            let due = self.context.clock.to_instant(self.poll_timeout()).into();
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                // Polled first: the timer rarely fires, and the other branches could starve it.
                () = &mut timer => if self.restoring.is_none() {
                    // A delay of this task must not look like a slow disk.
                    while let Ok(report) = reports.try_recv() {
                        self.on_log_report(report, &mut turn);
                    }
                    self.collect_session_touches(&mut turn);
                    let delivered = self.quorum.as_ref().is_none_or(QuorumTransport::has_delivered_votes);
                    turn.push(CoreInput::Timeout { delivered });
                },
                Some(report) = reports.recv() => {
                    self.on_log_report(report, &mut turn);
                }
                arrival = next_peer_input(&mut peer_receivers), if self.restoring.is_none() => {
                    self.on_peer_input(arrival, &mut turn);
                }
                () = &mut resumed, if self.can_accept_resumes() => {
                    resumed.set(context.clients.resumes.wait());
                }
                message = messages.recv(), if open && self.can_accept_writes() => match message {
                    Some(message) => self.on_message(message, &mut turn),
                    None => open = false,
                },
                // Polled last, because every input from a peer collects the activity too.
                () = &mut urgent, if self.quorum.is_some() && self.restoring.is_none() => {
                    urgent.set(context.clients.touches.wait_for_urgent());
                    self.collect_session_touches(&mut turn);
                }
            }
            // The runtime schedules this task right after the first task that wakes it. Yield to
            // other ready connections, so that their writes share a batch and an fsync (decision
            // 0027). Writes that are already in the log or with the peers gain nothing from that.
            let continues_writes = matches!(turn.first(), Some(CoreInput::Flushed(_)))
                || matches!(turn.last(), Some(CoreInput::Peer(_)));
            if busy_turns > 0 && !continues_writes && messages.len() < MAX_MESSAGES_PER_BATCH {
                tokio::task::yield_now().await;
            }
            while turn.len() < MAX_PACKETS_PER_BATCH
                && self.restoring.is_none()
                && let Some(event) = peer_receivers.as_mut().and_then(PeerReceivers::try_next)
            {
                self.on_peer_input(PeerInput::Event(event), &mut turn);
            }
            self.take_votes_and_resumes(peer_receivers.as_mut(), &mut turn);
            let full = turn.len() + self.admission.messages_per_turn();
            while turn.len() < full
                && let Ok(report) = reports.try_recv()
            {
                self.on_log_report(report, &mut turn);
            }
            while turn.len() < full
                && self.can_accept_writes()
                && let Ok(message) = messages.try_recv()
            {
                self.on_message(message, &mut turn);
            }
            self.process_inputs(&mut turn).await;
            while let Some(reply) = self
                .quorum
                .as_mut()
                .and_then(QuorumTransport::poll_completion)
            {
                turn.push(reply);
                self.process_inputs(&mut turn).await;
            }
            if let Some((replacement, reply)) = self.requested_restore.take() {
                self.start_restore(replacement, reply);
            }
            self.limit_upstream_link();
            self.publish_status();
            busy_turns = match self.core.outstanding_request_count() {
                0 | 1 => u8::saturating_sub(busy_turns, 1),
                _ => YIELD_ITERATIONS_UNDER_LOAD,
            };
        }
        self.log.close();
        context.events.on_shutdown(self.has_failed);
        // Unblocks the senders, so that the network tasks can exit.
        drop(peer_receivers);
        if let Some(quorum) = self.quorum.take() {
            quorum.shutdown().await;
        }
    }

    /// Runs in every turn, because a member that lags always has other input.
    fn take_votes_and_resumes(
        &mut self,
        peers: Option<&mut PeerReceivers>,
        inputs: &mut Vec<CoreInput>,
    ) {
        if let Some(peers) = peers.filter(|_| self.restoring.is_none()) {
            for event in std::iter::from_fn(|| peers.try_next_vote()).take(MAX_MESSAGES_PER_BATCH) {
                self.on_peer_input(PeerInput::Election(event), inputs);
            }
        }
        let full = inputs.len() + MAX_MESSAGES_PER_BATCH;
        while inputs.len() < full
            && self.can_accept_resumes()
            && let Some(message) = self.context.clients.resumes.pop()
        {
            self.on_message(message, inputs);
        }
    }

    fn poll_timeout(&self) -> Option<MonotonicMs> {
        let core = match self.restoring {
            Some(_) => self.core.poll_lease_timeout(),
            None => self.core.poll_timeout(),
        };
        core.into_iter().chain(self.latency.poll_timeout()).min()
    }

    /// Returns whether pending writes must be flushed before shutdown. This applies only to a
    /// standalone server, because an ensemble can commit the writes without this member.
    fn must_flush(&self) -> bool {
        self.restoring.is_some()
            || self.quorum.is_none() && self.core.outstanding_request_count() > 0
    }

    /// Collects session activity from reads that bypassed the core.
    fn collect_session_touches(&self, inputs: &mut Vec<CoreInput>) {
        let touches = self.context.clients.touches.drain();
        inputs.extend(touches.map(|(session, at_ms)| CoreInput::Touched { session, at_ms }));
    }

    fn on_peer_input(&mut self, peer_input: PeerInput, inputs: &mut Vec<CoreInput>) {
        // The leader may request the active sessions.
        self.collect_session_touches(inputs);
        if let Some(quorum) = &mut self.quorum {
            quorum.convert_to_core_inputs(peer_input, inputs);
        }
    }

    fn on_log_report(&mut self, report: LogReport, inputs: &mut Vec<CoreInput>) {
        inputs.push(match report {
            LogReport::Flushed(zxid) => CoreInput::Flushed(zxid),
            LogReport::Replaced(state, newest) => {
                if let Some(waiting) = self.restoring.take() {
                    // The receiver may have been dropped.
                    let _ = waiting.send(state.tree.last_zxid());
                }
                CoreInput::Restored { state, newest }
            }
            LogReport::Failed => {
                self.has_failed = true;
                return;
            }
            LogReport::Done(CompletedDiskRequest::Done(done)) => {
                if let DiskCompletion::Installed { last } = done
                    && std::mem::take(&mut self.is_replacing_tree)
                {
                    let dirs = self.context.storage.dirs.clone();
                    tokio::task::spawn_blocking(move || replaced_tree::log_comparison(&dirs, last));
                }
                CoreInput::Peer(ox_zab::PeerInput::Done(done))
            }
            LogReport::Done(CompletedDiskRequest::Reloaded(done, state)) => {
                CoreInput::Reloaded { done, state }
            }
        });
    }

    /// Publishes this server's current status for other tasks to read.
    fn publish_status(&mut self) {
        let peer = self.core.peer();
        if let Some(snapshots) = self.first_snapshot.take_if(|_| peer.next_zxid().is_some()) {
            // If the channel is full, a snapshot has been requested already.
            let _ = snapshots.try_send(());
        }
        if self.quorum.is_none() {
            return;
        }
        self.latency.on_peer_state(peer.state());
        let mut status = self.context.status.lock();
        record_election(&self.context, &mut status, peer.state());
        status.state = Some(peer.state());
        status.data = peer.data_report();
        self.reporter.on_data_state(status.data);
        status.voter_wait = peer.voter_wait().cloned();
        status.leader = peer.leader();
        status.upstream = peer.upstream();
        status.members = Some((Arc::clone(peer.config()), peer.role()));
        let learners = peer.serving_learners();
        // Followers leave during a leadership transfer.
        if learners != status.learners && self.transfer.is_none() {
            self.reporter
                .on_learners_changed(peer, &status.learners, &learners);
        }
        status.learners = learners;
        status.pending_syncs = self.core.pending_sync_count();
        status.local_sessions = self.core.local_session_count();
        if let (Some(transfer), Some(ensemble)) = (&self.transfer, &self.context.config.ensemble)
            && let epoch = status.has_leader().then_some(status.epoch)
            && let Some(outcome) = transfer.outcome(ensemble.id, peer, epoch)
            && let Some(transfer) = self.transfer.take()
        {
            // The receiver may have been dropped.
            let _ = transfer.reply.send(outcome);
        }
    }

    fn start_transfer(
        &mut self,
        target: TransferTarget,
        trigger: Trigger,
        reply: oneshot::Sender<TransferResult>,
    ) {
        let context = Arc::clone(&self.context);
        let mut database = context.storage.database.write();
        match (self.core).transfer_leadership(context.clock.now(), target, &mut database) {
            Ok(()) => {
                let epoch = context.status.lock().epoch;
                self.transfer = Some(PendingTransfer {
                    target,
                    trigger,
                    epoch,
                    reply,
                });
            }
            // The receiver may have been dropped.
            Err(error) => _ = reply.send(Err(error)),
        }
        self.dispatch_outputs();
    }

    fn can_accept_writes(&self) -> bool {
        let now = || self.context.clock.monotonic_ms();
        self.restoring.is_none()
            && self.requested_restore.is_none()
            && self.admission.accepts_writes(&self.core, now)
    }

    /// Lets a learner read only as much from its leader as its log has room for.
    fn limit_upstream_link(&mut self) {
        if let Some(quorum) = &self.quorum {
            self.core
                .set_available_memory(self.context.available_memory.bytes());
            if let Some((link, bytes)) = self.core.peer().receive_room() {
                quorum.set_receive_room(link, bytes);
            }
        }
    }

    fn can_accept_resumes(&self) -> bool {
        self.restoring.is_none() && self.core.reconnection_count() < MAX_RECONNECTIONS
    }

    fn on_message(&mut self, message: CoreMessage, inputs: &mut Vec<CoreInput>) {
        inputs.push(match message {
            CoreMessage::Connect {
                client,
                ids,
                request,
            } => {
                let id = client.id;
                client.set_requested_timeout(request.timeout_ms);
                self.register_client(client);
                let bounds = self.context.session_timeout_bounds();
                self.core.set_session_timeout_bounds(bounds);
                CoreInput::Connect {
                    client: id,
                    ids,
                    request,
                }
            }
            CoreMessage::Requests { client, admitted } => {
                let requests = admitted.requests;
                if let Some(request) = requests.first() {
                    PrefetchRange::of(request).prefetch();
                }
                self.admission.on_requests(admitted.permit);
                CoreInput::Requests { client, requests }
            }
            CoreMessage::Disconnected { client } => CoreInput::Disconnected { client },
            CoreMessage::Restore(replacement, reply) => {
                self.requested_restore = Some((replacement, reply));
                return;
            }
            CoreMessage::Transfer(target, trigger, reply) => {
                return self.start_transfer(target, trigger, reply);
            }
            CoreMessage::Observers(reply) => {
                let observers = self.core.peer().serving_observers();
                let quorum = self.quorum.as_ref();
                let report = quorum.map(|quorum| quorum.observer_reports(&observers));
                // The receiver may have been dropped.
                let _ = reply.send(report.unwrap_or_default());
                return;
            }
            CoreMessage::ResetObservers => {
                let observers = self.core.peer().serving_observers();
                if let Some(quorum) = &mut self.quorum {
                    quorum.reset_traffic_counters(&observers);
                }
                return;
            }
            CoreMessage::Sessions(reply) => {
                // The receiver may have been dropped.
                let _ = reply.send(self.core.tracked_sessions());
                return;
            }
        });
    }

    /// Asks the log thread to replace all snapshots and transaction logs with the restored snapshot
    /// `replacement`.
    fn start_restore(
        &mut self,
        replacement: Box<ReplacementSnapshot>,
        reply: oneshot::Sender<Zxid>,
    ) {
        let leads = matches!(
            self.context.status.lock().mode,
            Some(ServerMode::Standalone | ServerMode::Leader)
        );
        let last = self.core.peer().last_proposed();
        let last = match self.quorum {
            None => last.max(replacement.last_zxid()),
            Some(_) => last,
        };
        if let Some(zxid) = last.next()
            && leads
            && !self.core.peer().is_transferring()
        {
            let context = Arc::clone(&self.context);
            let mut database = context.storage.database.write();
            (self.core).announce_restore(context.clock.now(), &mut database);
            self.dispatch_outputs();
            self.log.push_replacement(replacement, zxid);
            self.restoring = Some(reply);
        }
    }

    async fn process_inputs(&mut self, inputs: &mut Vec<CoreInput>) {
        let mut now = self.context.clock.now();
        self.latency.on_iteration_start(inputs);
        let context = Arc::clone(&self.context);
        let _gate = match context.clients.read_gate.try_enter_to_write() {
            Some(gate) => gate,
            None => Box::pin(self.wait_for_large_reads(&context)).await,
        };
        self.prefetch_znodes(inputs);
        let mut inputs = inputs.drain(..);
        let (started_ms, mut duration) = (now.monotonic_ms, SLICE_DURATION);
        let mut is_long = false;
        while self.process_slice((now, started_ms), &mut inputs, duration) {
            let paused = Instant::now();
            tokio::task::yield_now().await;
            // Writes and peers wait meanwhile, so a busy server must not stretch the turn indefinitely.
            duration = SLICE_DURATION.max(paused.elapsed() / 2);
            (now, is_long) = (context.clock.now(), true);
        }
        let workload = self.core.take_workload();
        if is_long {
            self.latency.on_long_iteration(&workload);
        }
    }

    /// Prefetches the znodes that a leader looks up for clients with one request each, before it takes the
    /// exclusive lock. The core does the same within a client's pipeline.
    fn prefetch_znodes(&self, inputs: &[CoreInput]) {
        if 1 < inputs.len() && self.core.peer().next_zxid().is_some() {
            let paths = inputs.iter().filter_map(|input| match input {
                CoreInput::Requests { requests, .. } if let [request] = &requests[..] => {
                    request.work.path()
                }
                _ => None,
            });
            self.context
                .storage
                .database
                .read()
                .tree
                .prefetch_paths(paths);
        }
    }

    /// Waits for the large reads in progress. Other reads are served meanwhile, so leases are enforced.
    async fn wait_for_large_reads<'a>(
        &mut self,
        context: &'a ServerContext,
    ) -> tokio::sync::RwLockWriteGuard<'a, ()> {
        let mut gate = pin!(context.clients.read_gate.enter_to_write());
        loop {
            let due = context.clock.to_instant(self.core.poll_lease_timeout());
            if let Ok(gate) = tokio::time::timeout_at(due.into(), &mut gate).await {
                return gate;
            }
            let mut database = context.storage.database.write();
            self.core.enforce_leases(context.clock.now(), &mut database);
            self.dispatch_outputs();
        }
    }

    /// Handles inputs under one acquisition of the database lock. Returns true if it has stopped
    /// after `duration`, and must be called again. The turn began at `started_ms`.
    fn process_slice(
        &mut self,
        (now, started_ms): (CurrentTime, MonotonicMs),
        inputs: &mut impl Iterator<Item = CoreInput>,
        duration: Duration,
    ) -> bool {
        let context = Arc::clone(&self.context);
        let is_partial;
        {
            let mut database = context.storage.database.write();
            (self.core).set_output_room(context.clients.memory.output_room());
            is_partial = loop {
                if self.core.is_input_incomplete() {
                    let elapsed_ms = context.clock.now().monotonic_ms - now.monotonic_ms;
                    if duration <= Duration::from_millis(elapsed_ms.unsigned_abs()) {
                        break true;
                    }
                    self.core.continue_input(now, &mut database);
                } else if let Some(input) = inputs.next() {
                    self.core.begin_input(now, input, &mut database);
                } else {
                    break false;
                }
            };
            if is_partial || self.restoring.is_some() {
                self.core.enforce_leases(context.clock.now(), &mut database);
            }
            if is_partial {
                self.core
                    .send_heartbeats(context.clock.now(), started_ms, &mut database);
            }
            context
                .tree_growth
                .on_tree_size(database.tree.memory_bytes());
            self.latency
                .on_inputs_handled(&mut self.core, &mut database);
            self.dispatch_outputs();
            self.admission.on_turn(&self.core, now.monotonic_ms);
            let ttl_nodes = database.tree.take_ttl_node_counters();
            if ttl_nodes != TtlNodeCounters::default() {
                let metrics = &context.metrics;
                metrics.ttl_node_created_count.add(ttl_nodes.created);
                metrics.ttl_node_deleted_count.add(ttl_nodes.deleted);
            }
            if is_partial {
                RwLockWriteGuard::unlock_fair(database);
            }
        }
        for id in self.to_wake.drain(..) {
            if let Some(client) = &self.clients[slot_index(id)] {
                client.wake_task();
            }
        }
        is_partial
    }

    fn register_client(&mut self, client: Arc<ClientHandle>) {
        let slot = slot_index(client.id);
        if self.clients.len() <= slot {
            self.clients.resize(slot + 1, None);
        }
        self.clients[slot] = Some(client);
    }
}

impl Drop for CoreTask {
    /// Stops the log thread even if the task panics or its runtime shuts down.
    fn drop(&mut self) {
        self.log.close();
    }
}

/// Waits for the next input from the ensemble. Never completes on a standalone server.
async fn next_peer_input(peer_receivers: &mut Option<PeerReceivers>) -> PeerInput {
    match peer_receivers {
        Some(peer_receivers) => peer_receivers.next().await,
        None => std::future::pending().await,
    }
}

/// Records the number and duration of elections.
fn record_election(context: &ServerContext, status: &mut ServerStatus, state: PeerState) {
    let now = context.clock.elapsed_micros();
    match (state, status.electing_since) {
        (PeerState::Looking, None) => {
            status.electing_since = Some(now);
            context.metrics.looking_count.add(1);
        }
        (PeerState::Leading | PeerState::Following | PeerState::Observing, Some(since)) => {
            status.electing_since = None;
            context
                .metrics
                .election_time
                .record(ms_from_micros(now - since));
        }
        (PeerState::Looking, Some(_))
        | (PeerState::Leading | PeerState::Following | PeerState::Observing, None) => {}
    }
}
