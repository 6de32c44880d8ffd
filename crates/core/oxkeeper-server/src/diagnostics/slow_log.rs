//! The slow request log.
//!
//! It is rate-limited, because one slow disk or peer delays thousands of requests.

use ox_metrics::Metrics;
use ox_metrics::stages::WriteStage;
use ox_net::LogRateLimiter;
use ox_proto::{OpCode, SessionId};
use ox_replica::ClientRequest;

use crate::clients::client::ClientHandle;

/// The latency above which a request is logged as slow, in microseconds. It equals the default
/// fsync warning threshold, and is a significant fraction of the minimum session timeout.
pub(crate) const SLOW_REQUEST_THRESHOLD_MICROS: i64 = 1_000_000;

/// Logs slow requests.
#[derive(Debug, Default)]
pub(crate) struct SlowRequestLog(LogRateLimiter);

/// A request that exceeded the threshold.
pub(crate) struct SlowRequest<'a> {
    pub(crate) op: OpCode,
    pub(crate) path: Option<&'a str>,
    pub(crate) session: SessionId,
    /// The time from arrival to response, in microseconds.
    pub(crate) took: i64,
    /// The slowest stage of the write path for this request, and its duration, if known.
    pub(crate) slowest: Option<(WriteStage, i64)>,
}

impl SlowRequestLog {
    /// Records a slow read that was executed directly by the connection task. All of its latency
    /// counts as queueing time.
    #[cold]
    pub(crate) fn record_read(
        &self,
        metrics: &Metrics,
        client: &ClientHandle,
        request: &ClientRequest,
        now: i64,
    ) {
        let took = now - request.received;
        let slow = SlowRequest {
            op: request.op,
            path: request.work.path(),
            session: client.session_id().unwrap_or_default(),
            took,
            slowest: Some((WriteStage::Queued, took)),
        };
        self.record_slow_request(metrics, &slow);
    }

    /// Counts a slow request and logs it, subject to the rate limit.
    pub(crate) fn record_slow_request(&self, metrics: &Metrics, request: &SlowRequest<'_>) {
        metrics.slow_requests.add(1);
        let Some(times) = self.0.record_event() else {
            return;
        };
        let others = match times {
            1 => String::new(),
            times => format!("; {} similar messages suppressed", times - 1),
        };
        let stage = request.slowest.map_or(String::new(), |(stage, time)| {
            format!(
                ", including {} ms until it was {}",
                time / 1000,
                stage.name()
            )
        });
        tracing::warn!(
            "slow request: {} {} from session {} took {} ms{stage}{others}",
            request.op.name(),
            request.path.unwrap_or("(no single path)"),
            request.session,
            request.took / 1000,
        );
    }
}
