//! Measures each stage of a write, for the metrics and the slow request log.
//!
//! The tracker observes the core's inputs and outputs without changing them.
//! Transactions that are proposed together form a batch, with one timestamp per stage.
//! Invariant: its memory is bounded, however many transactions are in flight. Source:
//! `Request.logLatency`; operations.md 5.2.

mod batches;
mod lag;
mod paths;
mod syncs;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ox_jute::decode;
use ox_metrics::peers::PeerStats;
use ox_metrics::stages::WriteStage;
use ox_metrics::{Metrics, Summary};
use ox_proto::time::MonotonicMs;
use ox_proto::{LearnerInfo, PacketType, PeerState, QuorumPacket, ServerId, Zxid};
use ox_replica::{
    ClientRequest, Core, CoreInput, CoreOutput, Database, ResponseInfo, ServerMode, TxnBatch,
    Workload,
};
use ox_session::{ClientId, FiredWatchStats};
use ox_zab::{LinkId, NetworkAction, is_probe_session};

use crate::clients::client::ClientHandle;
use crate::clients::table::slot_index;
use crate::clock::{ServerClock, ms_from_micros, wall_ms};
use crate::diagnostics::RequestDiagnostics;
use crate::diagnostics::slow_log::{SLOW_REQUEST_THRESHOLD_MICROS, SlowRequest};
use crate::events::EventRecord;
use crate::pipeline::delivery::zxid_of_reply;
use batches::RecentBatches;
use lag::FollowerLags;
use paths::PendingPaths;
use syncs::ActiveSyncs;

/// Tracks the latency of each stage of the write path. It is owned by the core task.
pub(crate) struct WriteLatencyTracker {
    metrics: Arc<Metrics>,
    diagnostics: Arc<RequestDiagnostics>,
    clock: ServerClock,
    /// The ID of this server; `None` if it is standalone.
    server: Option<ServerId>,
    /// The serving mode; `None` while there is no leader.
    mode: Option<ServerMode>,
    /// The start time of the current event loop iteration, in monotonic microseconds. The `wall_ms`
    /// field holds the same time in Unix milliseconds.
    now: i64,
    wall_ms: i64,
    batches: RecentBatches,
    paths: PendingPaths,
    syncs: ActiveSyncs,
    applied: Zxid,
    /// The proposal acknowledgement metrics of this server. The `peers` field holds those of the
    /// other members, by connection.
    own: Option<Arc<PeerStats>>,
    peers: BTreeMap<LinkId, Arc<PeerStats>>,
    lags: FollowerLags,
    /// The time at which the core last accepted requests from each connection, indexed
    /// by connection ID.
    taken: Vec<i64>,
    /// Whether the latency of a response has already been sampled in this event loop iteration.
    is_measured: bool,
    /// When the latest long iteration ran. Log syncs and acknowledgements waited for its end.
    long_iteration: Range<i64>,
    /// The time at which this member stopped serving clients. The `elected_at` field holds the time
    /// at which it learned of its new leader.
    unavailable_since: Option<i64>,
    elected_at: Option<i64>,
}

impl WriteLatencyTracker {
    pub(crate) fn new(
        metrics: Arc<Metrics>,
        diagnostics: Arc<RequestDiagnostics>,
        events: Arc<EventRecord>,
        clock: ServerClock,
        server: Option<ServerId>,
        applied: Zxid,
    ) -> Self {
        Self {
            mode: None,
            now: 0,
            wall_ms: 0,
            batches: RecentBatches::default(),
            paths: PendingPaths::default(),
            syncs: ActiveSyncs::default(),
            applied,
            own: None,
            peers: BTreeMap::new(),
            lags: FollowerLags::new(events),
            taken: Vec::new(),
            is_measured: false,
            long_iteration: 0..0,
            unavailable_since: None,
            elected_at: None,
            metrics,
            diagnostics,
            clock,
            server,
        }
    }

    /// Returns the time by which the next event loop iteration must start.
    #[inline]
    pub(crate) fn poll_timeout(&self) -> Option<MonotonicMs> {
        let micros = self.lags.poll_timeout()?;
        Some(MonotonicMs(micros / 1000 + 1))
    }

    /// Records the start of an event loop iteration and its inputs.
    pub(crate) fn on_iteration_start(&mut self, inputs: &[CoreInput]) {
        self.now = self.clock.elapsed_micros();
        self.wall_ms = wall_ms();
        self.is_measured = false;
        self.lags.on_iteration_start(self.now);
        let mut commits: Option<(Zxid, Zxid)> = None;
        for run in inputs
            .chunk_by(|one, next| ack_source(one).is_some() && ack_source(one) == ack_source(next))
        {
            match &run[run.len() - 1] {
                CoreInput::Requests { client, requests } => self.on_requests(*client, requests),
                CoreInput::Connect { request, .. } if request.session_id.0 != 0 => {
                    self.metrics.connection_revalidate_count.add(1);
                }
                CoreInput::Flushed(zxid) => self.on_synced(*zxid),
                CoreInput::Peer(ox_zab::PeerInput::Received { link, packet }) => {
                    match packet.r#type {
                        PacketType::Commit | PacketType::Inform => {
                            let first = commits.map_or(packet.zxid, |(first, _)| first);
                            commits = Some((first, packet.zxid));
                        }
                        _ => self.on_packet(*link, packet, run.len() as u64),
                    }
                }
                CoreInput::Peer(ox_zab::PeerInput::Closed { link }) => self.on_link_closed(*link),
                _ => {}
            }
        }
        if let Some((first, last)) = commits
            && self.mode.is_some()
        {
            let metrics = &self.metrics;
            let count = self.batches.for_each_in_range(first, last, |made, count| {
                let latency = &metrics.commit_propagation_latency;
                latency.record_many(self.elapsed_ms(made), count);
            });
            metrics.learner_commit_received_count.add(count);
        }
    }

    /// Updates the metrics after the core has processed the inputs of this event loop
    /// iteration.
    pub(crate) fn on_inputs_handled(&mut self, core: &mut Core, database: &mut Database) {
        let metrics = &self.metrics;
        let happened = core.take_counters();
        if happened != ox_replica::CoreCounters::default() {
            metrics
                .stale_sessions_expired
                .add(happened.expired_sessions);
            metrics
                .digest_mismatches_count
                .add(happened.digest_mismatches);
            metrics.leader_changes.add(&happened);
        }
        if let Some(traffic) = &mut database.traffic {
            metrics.namespaces.add(traffic);
        }
        let fired = database.watches.take_fired_watch_stats();
        for (fired, summary) in [
            (fired.created, &metrics.node_created_watch_count),
            (fired.deleted, &metrics.node_deleted_watch_count),
            (fired.data_changed, &metrics.node_changed_watch_count),
            (fired.children_changed, &metrics.node_children_watch_count),
        ] {
            record_triggered_watches(summary, fired);
        }
        let last = database.tree.last_zxid();
        let first = Zxid(self.applied.0.saturating_add(1));
        self.applied = last;
        if last < first || self.mode.is_none() {
            return;
        }
        let is_leader = self.mode == Some(ServerMode::Leader);
        let count = self.batches.for_each_in_range(first, last, |made, count| {
            let latency = self.elapsed_ms(made);
            metrics.propagation_latency.record_many(latency, count);
            if is_leader {
                metrics.quorum_ack_latency.record_many(latency, count);
            }
        });
        if is_leader {
            metrics.commit_count.add(count);
            self.lags.on_reached(last, self.now);
        }
    }

    /// Updates the latency metrics for an output of the core.
    #[inline]
    pub(crate) fn on_output(&mut self, output: &CoreOutput<'_>) {
        match output {
            CoreOutput::Mode { mode, .. } => self.on_mode_change(*mode),
            CoreOutput::Network(NetworkAction::Send { link, packet }) => {
                self.syncs
                    .on_packet_sent(*link, packet.r#type, &self.metrics);
            }
            CoreOutput::Network(NetworkAction::Close { link }) => self.on_link_closed(*link),
            _ => {}
        }
    }

    /// Records that all outputs of this event loop iteration have been dispatched.
    pub(crate) fn on_iteration_end(&mut self) {
        self.paths.remove_applied(self.applied);
    }

    /// Records that the iteration that has just ended ran in several slices, and logs its cause if it
    /// has made requests slow.
    #[cold]
    pub(crate) fn on_long_iteration(&mut self, workload: &Workload) {
        self.long_iteration = self.now..self.clock.elapsed_micros();
        let took = self.long_iteration.end - self.now;
        if SLOW_REQUEST_THRESHOLD_MICROS <= took {
            tracing::warn!(
                closed_sessions = workload.closed_sessions,
                znode_changes = workload.znode_changes,
                watches = workload.watches,
                "writes waited {} ms while the server processed a burst of changes",
                took / 1000
            );
        }
    }

    /// Records this member's Zab state at the end of an event loop iteration.
    pub(crate) fn on_peer_state(&mut self, state: PeerState) {
        self.lags.sample_if_due(self.now);
        if state == PeerState::Looking {
            self.unavailable_since.get_or_insert(self.now);
            self.elected_at = None;
        } else if self.unavailable_since.is_some() {
            self.elected_at.get_or_insert(self.now);
        }
    }

    /// Records the latency of a response. Only the first write of each event loop iteration and
    /// slow requests are measured.
    pub(crate) fn on_response(
        &mut self,
        client: &ClientHandle,
        response: &ResponseInfo,
        frame: &[u8],
        now: i64,
    ) {
        let is_slow = SLOW_REQUEST_THRESHOLD_MICROS <= now - response.received;
        if !is_slow && (self.is_measured || !response.write) {
            return;
        }
        let zxid = zxid_of_reply(frame);
        let times = if response.write {
            self.write_stage_durations(client, response, zxid, now)
        } else {
            None
        };
        if let Some(times) = &times
            && !self.is_measured
        {
            self.is_measured = true;
            let stages = &self.metrics.stages;
            for (stage, micros) in times {
                stages.record_latency(*stage, *micros);
            }
            client.sample_send_latency(now);
        }
        if is_slow {
            let slowest = times.and_then(|times| times.into_iter().max_by_key(|(_, time)| *time));
            self.diagnostics.slow_log.record_slow_request(
                &self.metrics,
                &SlowRequest {
                    op: response.op,
                    path: self.paths.find_txn_path(zxid).as_deref(),
                    session: client.session_id().unwrap_or_default(),
                    took: now - response.received,
                    slowest,
                },
            );
        }
    }

    /// Returns the time that a write spent in each stage, or `None` if unknown. On a learner, the
    /// times are known only if the write is the client's only outstanding request.
    fn write_stage_durations(
        &self,
        client: &ClientHandle,
        response: &ResponseInfo,
        zxid: Zxid,
        now: i64,
    ) -> Option<[(WriteStage, i64); 5]> {
        let batch = self.batches.find_containing(zxid)?;
        let taken = match self.mode {
            Some(ServerMode::Leader | ServerMode::Standalone) => batch.taken,
            _ if client.outstanding_requests() == 1 => *self.taken.get(slot_index(client.id))?,
            _ => return None,
        };
        let synced = batch.synced.unwrap_or(self.now);
        // Waiting for a busy core is queueing, and says nothing about the disk or the quorum.
        let Range { start, end } = self.long_iteration;
        let busy = |from: i64, to: i64| (to.min(end) - from.max(start)).max(0);
        let (before_sync, after_sync) = (busy(batch.proposed, synced), busy(synced, self.now));
        Some([
            (
                WriteStage::Queued,
                taken - response.received + before_sync + after_sync,
            ),
            (WriteStage::Proposed, batch.proposed - taken),
            (WriteStage::Synced, synced - batch.proposed - before_sync),
            (WriteStage::Committed, self.now - synced - after_sync),
            (WriteStage::Applied, now - self.now),
        ])
    }

    fn on_link_closed(&mut self, link: LinkId) {
        self.peers.remove(&link);
        self.lags.on_closed(link);
        self.syncs.on_finished(link);
    }

    fn on_requests(&mut self, client: ClientId, requests: &[ClientRequest]) {
        if let (Some(ServerMode::Leader | ServerMode::Standalone), Some(first)) =
            (self.mode, requests.first())
        {
            let (count, waited) = (requests.len() as u64, (self.now - first.received).max(0));
            self.metrics.prep_processor_request_queued.add(count);
            let waits = &self.metrics.prep_processor_queue_time_ms;
            waits.record_fractional_ms(waited.unsigned_abs(), count);
        }
        let slot = slot_index(client);
        if self.taken.len() <= slot {
            self.taken.resize(slot + 1, 0);
        }
        self.taken[slot] = self.now;
    }

    /// Records that all transactions up to `zxid` have been synced to the local disk.
    fn on_synced(&mut self, zxid: Zxid) {
        let is_member = self.mode.is_some_and(|mode| mode != ServerMode::Standalone);
        let latency = &self.metrics.proposal_ack_creation_latency;
        let flushes = &self.metrics.sync_processor_queue_and_flush_time_ms;
        let (wall_ms, now) = (self.wall_ms, self.now);
        self.batches.mark_synced(zxid, now, |batch| {
            flushes.record_fractional_ms(now.abs_diff(batch.proposed), batch.txn_count());
            if is_member {
                latency.record_many(elapsed_ms(batch.created_ms, wall_ms), batch.txn_count());
            }
        });
        if self.mode == Some(ServerMode::Leader)
            && let Some(own) = &self.own
        {
            self.on_ack(own, zxid, 1);
            self.lags.on_reached(zxid, now);
        }
    }

    /// Records metrics for a quorum packet other than a COMMIT. For an ACK, `count` is the number
    /// of acknowledgements that it represents.
    fn on_packet(&mut self, link: LinkId, packet: &QuorumPacket, count: u64) {
        match packet.r#type {
            PacketType::FollowerInfo | PacketType::ObserverInfo => {
                let info = packet.data.as_deref().map(LearnerInfo::parse);
                // Backups and shadows are observers with negative IDs, which are rarely reused.
                if let Some(Ok(info)) = info
                    && (info.server.0 >= 0 || packet.r#type == PacketType::FollowerInfo)
                    && let Some(peer) = self.metrics.peers.get(info.server)
                {
                    // Observers acknowledge no proposals.
                    if packet.r#type == PacketType::FollowerInfo {
                        self.lags.on_connected(link, info.server, Arc::clone(&peer));
                    }
                    self.peers.insert(link, peer);
                }
            }
            PacketType::Ack => {
                if let Some(peer) = self.peers.get(&link) {
                    self.on_ack(peer, packet.zxid, count);
                    self.lags.on_ack(link, packet.zxid, self.now);
                }
            }
            PacketType::Revalidate if self.mode == Some(ServerMode::Leader) => {
                let session = packet.data.as_deref().and_then(|data| decode(data).ok());
                if !session.is_some_and(is_probe_session) {
                    self.metrics.revalidate_count.add(1);
                }
            }
            _ => {}
        }
    }

    fn on_ack(&self, peer: &PeerStats, zxid: Zxid, count: u64) {
        if zxid.counter() == 0 {
            // The learner is synchronized, and must acknowledge every later proposal.
            return peer.record_ack(self.applied);
        }
        peer.record_ack(zxid);
        let record = |made, count| peer.ack_latency.record_many(self.elapsed_ms(made), count);
        let first = Zxid(zxid.0.saturating_sub_unsigned(count - 1));
        let forgotten = count.saturating_sub(self.batches.for_each_in_range(first, zxid, record));
        if let Some(oldest) = self
            .batches
            .find_containing_or_oldest(first)
            .filter(|_| forgotten > 0)
        {
            record(oldest.created_ms, forgotten);
        }
    }

    /// Records transactions that were queued for the log.
    pub(crate) fn on_proposed(&mut self, batch: &Arc<TxnBatch>) {
        let (Some((first, _)), Some((last, payload))) = (batch.iter().next(), batch.last()) else {
            return;
        };
        let made = |payload| txn_time(payload).unwrap_or(self.wall_ms);
        if self.mode.is_some() {
            self.paths.push(last, batch);
        }
        let count = batch.iter().len() as u64;
        let metrics = &self.metrics;
        metrics.sync_processor_request_queued.add(count);
        match self.mode {
            Some(ServerMode::Leader) => metrics.proposal_count.add(count),
            Some(ServerMode::Follower | ServerMode::Observer) => {
                metrics.learner_proposal_received_count.add(count);
                let times: Vec<_> = batch.iter().map(|(_, payload)| made(payload)).collect();
                for run in times.chunk_by(i64::eq) {
                    metrics
                        .proposal_latency
                        .record_many(self.elapsed_ms(run[0]), run.len() as u64);
                }
            }
            Some(ServerMode::Standalone | ServerMode::ReadOnly) | None => {}
        }
        if self.server.is_some() {
            let sizes = || batch.iter().map(|(_, payload)| payload.len());
            for size in [sizes().min(), sizes().max(), Some(payload.len())]
                .into_iter()
                .flatten()
            {
                metrics.proposal_size.record(size);
            }
        }
        // A synchronization may span several epochs.
        let first = first.max(Zxid::new(last.epoch(), 1)).min(last);
        self.batches.push(
            [first, last],
            made(payload),
            self.now,
            self.clock.elapsed_micros(),
        );
    }

    fn on_mode_change(&mut self, mode: Option<ServerMode>) {
        self.mode = mode;
        self.paths = PendingPaths::default();
        let metrics = &self.metrics;
        let synchronized = match mode {
            Some(ServerMode::Leader) => {
                let own = self.server.unwrap_or(ServerId(0));
                self.own = metrics.peers.get(own);
                None
            }
            Some(ServerMode::Follower) => Some(&metrics.follower_sync_time),
            Some(ServerMode::Observer) => Some(&metrics.observer_sync_time),
            Some(ServerMode::Standalone | ServerMode::ReadOnly) | None => return,
        };
        if let Some(since) = self.unavailable_since.take() {
            let time = ms_from_micros(self.now - since);
            metrics.unavailable_time.record(time);
            if mode == Some(ServerMode::Leader) {
                metrics.leader_unavailable_time.record(time);
            }
        }
        if let (Some(since), Some(time)) = (self.elected_at.take(), synchronized) {
            time.record(ms_from_micros(self.now - since));
        }
    }

    /// Returns the milliseconds elapsed since a timestamp from the leader's clock.
    fn elapsed_ms(&self, created_ms: i64) -> u64 {
        elapsed_ms(created_ms, self.wall_ms)
    }
}

/// Records that a client's queued output has been written to its socket.
pub(crate) fn on_response_sent(client: &ClientHandle, metrics: &Metrics, clock: ServerClock) {
    if let Some(queued) = client.take_latency_sample() {
        let took = clock.elapsed_micros() - queued;
        metrics.stages.record_latency(WriteStage::Answered, took);
    }
}

/// If `input` is a proposal acknowledgement, returns the ID of the quorum connection on which it
/// arrived.
fn ack_source(input: &CoreInput) -> Option<LinkId> {
    let CoreInput::Peer(ox_zab::PeerInput::Received { link, packet }) = input else {
        return None;
    };
    (packet.r#type == PacketType::Ack && packet.zxid.counter() != 0).then_some(*link)
}

/// Returns the time in the header of an encoded transaction, which follows the session, the cxid and
/// the zxid.
fn txn_time(payload: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(*payload.get(20..)?.first_chunk()?))
}

/// Returns the elapsed milliseconds, clamped at zero to tolerate clock skew.
fn elapsed_ms(created_ms: i64, now_ms: i64) -> u64 {
    u64::try_from(now_ms.saturating_sub(created_ms)).unwrap_or(0)
}

fn record_triggered_watches(summary: &Summary, fired: FiredWatchStats) {
    summary.record_batch(fired.changes, fired.watches, fired.least, fired.most);
}
