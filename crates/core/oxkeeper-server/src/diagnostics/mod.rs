//! Diagnostic state other than metrics.

pub(crate) mod slow_log;
pub(crate) mod subtree_load;

use std::sync::atomic::AtomicI64;

use ox_config::four_letter_word::DEFAULT_TRACE_MASK;
use ox_net::LogRateLimiter;

use slow_log::SlowRequestLog;
use subtree_load::SubtreeLoad;

/// The logs of slow and rejected requests, the load by subtree, and the trace mask.
#[derive(Debug)]
pub struct RequestDiagnostics {
    pub(crate) slow_log: SlowRequestLog,
    pub(crate) multi_read_log: MultiReadLog,
    pub subtree_load: SubtreeLoad,
    /// The trace mask that the `stmk` command sets and the `gtmk` command returns. It has no other
    /// effect.
    pub trace_mask: AtomicI64,
}

impl Default for RequestDiagnostics {
    fn default() -> Self {
        Self {
            slow_log: SlowRequestLog::default(),
            multi_read_log: MultiReadLog::default(),
            subtree_load: SubtreeLoad::default(),
            trace_mask: AtomicI64::new(DEFAULT_TRACE_MASK),
        }
    }
}

/// The log of rejected multiReads. Each limit has its own rate, so that one cannot hide the other.
#[derive(Debug, Default)]
pub(crate) struct MultiReadLog {
    pub(crate) too_many_ops: LogRateLimiter,
    pub(crate) too_large: LogRateLimiter,
}
