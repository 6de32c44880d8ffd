//! Executes read requests in the connection task, bypassing the core.

use ox_metrics::CompletedRequest;
use ox_metrics::hot_paths::RequestSampler;
use ox_proto::{ErrorCode, OpCode, ReadOperation, Request, SessionId};
use ox_replica::{
    ClientRequest, ConnectionFlow, ConnectionState, DatabaseAccess, DetachReason, NamespaceTraffic,
    ReadContext, ReadStopReason, RequestFailure, RequestPayload, Splice,
};
use ox_tree::DataTree;

use super::ClientConnection;
use crate::clients::client::{ClientActivity, ClientHandle, CloseCause};
use crate::clock::ms_from_micros;
use crate::context::ServerContext;
use crate::diagnostics::slow_log::SLOW_REQUEST_THRESHOLD_MICROS;
use crate::pipeline::delivery::zxid_of_reply;
use crate::pipeline::response_counter::ResponseCounter;
use crate::requests::{RequestRecord, TailEvents};

/// How long a batch of reads may hold the database lock, in microseconds.
const MAX_READ_BATCH_DURATION_MICROS: i64 = 5_000;

/// The number of reads that are executed between checks of the batch's time limit.
const READS_PER_CLOCK_CHECK: usize = 16;

impl ClientConnection {
    /// Executes a batch of reads under a single acquisition of the database lock. With a `size_limit`, no
    /// memory is reserved for a larger response.
    pub(super) fn execute_reads(
        &mut self,
        flow: &ConnectionFlow,
        context: &ServerContext,
        session: SessionId,
        reads: ox_replica::ReadBatch,
        size_limit: Option<usize>,
    ) -> ReadStopReason {
        let reader = ReadContext {
            client: self.client.id,
            session,
            auth: &context.security.auth,
            max_response_size: size_limit.unwrap_or(self.protocol.max_unreserved_response()),
        };
        let memory = &context.clients.memory;
        let reason = with_database(context, reads, |database| {
            let mut reason = ReadStopReason::Done;
            let (client, protocol, sampler) = (&self.client, &mut self.protocol, &mut self.sampler);
            client.with_open_outbox(|outbox, activity| {
                let recorder = ReadRecorder::new(context, client, sampler);
                reason = outbox.write_responses(memory, |out, splices| {
                    recorder.serve(protocol, reads, database, reader, (out, splices), activity)
                });
            });
            reason
        });
        if reason == ReadStopReason::TooLong && size_limit.is_none() {
            return self.queue_large_response(flow, context, reader);
        }
        reason
    }

    /// Repeats a ClickHouse client's read with memory reserved for the largest possible response.
    #[cold]
    #[inline(never)]
    fn queue_large_response(
        &mut self,
        flow: &ConnectionFlow,
        context: &ServerContext,
        reader: ReadContext<'_>,
    ) -> ReadStopReason {
        let reads = self.protocol.next_read_batch(0);
        let (Some(mut reads), Some(extensions)) = (reads, &context.clickhouse) else {
            return ReadStopReason::Done;
        };
        let reservation = flow.reserve_large_response(extensions.max_response_size());
        if reservation.is_none() {
            return ReadStopReason::TooLong;
        }
        // The reservation covers one response.
        reads.max_bytes = 1;
        let reader = ReadContext {
            max_response_size: usize::MAX,
            ..reader
        };
        with_database(context, reads, |database| {
            let mut out = Vec::new();
            let mut splices = Vec::new();
            let reason = self.client.with_activity(|activity| {
                let recorder = ReadRecorder::new(context, &self.client, &mut self.sampler);
                let out = (&mut out, &mut splices);
                recorder.serve(&mut self.protocol, reads, database, reader, out, activity)
            });
            // The lock must outlast the queueing, or a later event could precede the response.
            self.client.with_open_outbox(|outbox, _| {
                outbox.push_buffer(&context.clients.memory, out, splices, reservation);
            });
            reason
        })
    }
}

/// Calls `f` with the access that `reads` need. The lock is held until it returns.
#[inline]
fn with_database<T>(
    context: &ServerContext,
    reads: ox_replica::ReadBatch,
    f: impl FnOnce(DatabaseAccess<'_>) -> T,
) -> T {
    let database = &context.storage.database;
    let (mut exclusive, shared);
    f(if reads.change_watches {
        exclusive = database.write();
        DatabaseAccess::Exclusive(&mut exclusive)
    } else {
        shared = database.read();
        DatabaseAccess::Shared(&shared)
    })
}

/// Collects the metrics and statistics for the responses to a batch of reads.
pub(super) struct ReadRecorder<'a> {
    context: &'a ServerContext,
    client: &'a ClientHandle,
    sampler: &'a mut RequestSampler,
    /// The time of the responses, in microseconds since startup.
    now: i64,
    count: ResponseCounter<'a>,
    traffic: Option<NamespaceTraffic>,
}

impl<'a> ReadRecorder<'a> {
    #[inline]
    pub(super) fn new(
        context: &'a ServerContext,
        client: &'a ClientHandle,
        sampler: &'a mut RequestSampler,
    ) -> Self {
        Self {
            context,
            client,
            sampler,
            now: context.clock.elapsed_micros(),
            count: ResponseCounter::new(&context.metrics),
            traffic: (context.config.metrics.is_some()).then(NamespaceTraffic::default),
        }
    }

    /// Serves and records `reads`, until they have held the database lock for too long.
    #[inline]
    fn serve(
        mut self,
        protocol: &mut ConnectionState,
        reads: ox_replica::ReadBatch,
        database: DatabaseAccess<'_>,
        reader: ReadContext<'_>,
        out: (&mut Vec<u8>, &mut Vec<Splice>),
        activity: &mut ClientActivity,
    ) -> ReadStopReason {
        let deadline = self.now + MAX_READ_BATCH_DURATION_MICROS;
        let reason =
            protocol.serve_reads(reads, database, reader, out, &mut |request, frame, tree| {
                self.record(request, frame, Some(tree), activity);
                let checks_clock = request.work.is_unbounded_read()
                    || self
                        .count
                        .response_count()
                        .is_multiple_of(READS_PER_CLOCK_CHECK);
                !checks_clock || self.context.clock.elapsed_micros() <= deadline
            });
        self.finish(activity);
        reason
    }

    /// Records one read. `frame` is its encoded response, without any shared copy. `tree` explains a failure.
    #[inline]
    pub(super) fn record(
        &mut self,
        request: &ClientRequest,
        frame: &[u8],
        tree: Option<&DataTree>,
        activity: &mut ClientActivity,
    ) {
        let (metrics, latency) = (&self.context.metrics, self.now - request.received);
        self.count
            .record_response(request.op, false, latency, frame);
        if let Some(traffic) = &mut self.traffic {
            request.record_traffic(frame, traffic);
        }
        if let RequestPayload::Request(Request::Read(ReadOperation::MultiRead(ops))) = &request.work
        {
            let log = &self.context.diagnostics.multi_read_log;
            log.record_response(self.context, self.client, ops.len(), frame);
        }
        self.sampler.sample_request(request, &metrics.hot_paths);
        if SLOW_REQUEST_THRESHOLD_MICROS <= latency {
            let slow_log = &self.context.diagnostics.slow_log;
            slow_log.record_read(metrics, self.client, request, self.now);
        }
        if let Some(error) = RequestFailure::find_error(request.op, frame) {
            self.record_failure(request, error, tree, &mut activity.requests);
        }
        if let Some(rejection) = request.work.closing_rejection() {
            let reason = DetachReason::Rejected(rejection);
            self.client.set_close_cause(CloseCause::Detached(reason));
        }
        if matches!(request.op, OpCode::SetWatches | OpCode::SetWatches2) {
            // The events that the client has missed precede the response.
            (activity.requests).on_events(&TailEvents::new(frame), self.now);
        }
        activity.requests.on_response(request.op, frame);
        activity.stats.record_completed(CompletedRequest {
            op: request.op,
            cxid: request.xid.0,
            zxid: zxid_of_reply(frame),
            at_ms: ms_from_micros(self.now),
            latency_ms: ms_from_micros(latency),
        });
    }

    #[cold]
    fn record_failure(
        &self,
        request: &ClientRequest,
        error: ErrorCode,
        tree: Option<&DataTree>,
        record: &mut RequestRecord,
    ) {
        record.on_failure(&RequestFailure::of_request(request, error, tree), self.now);
    }

    /// Adds the totals to the metrics and to the connection's statistics.
    #[inline]
    pub(super) fn finish(mut self, activity: &mut ClientActivity) {
        (activity.stats).record_sent(u64::try_from(self.count.response_count()).unwrap_or(0));
        self.count.flush_to_metrics();
        if let Some(traffic) = &mut self.traffic {
            self.context.metrics.namespaces.add(traffic);
        }
    }
}
