//! Diagnostic state other than metrics.

mod multi_read_log;
pub(crate) mod slow_log;

use std::sync::atomic::AtomicI64;

use ox_config::four_letter_word::DEFAULT_TRACE_MASK;

use multi_read_log::MultiReadLog;
use slow_log::SlowRequestLog;

/// The logs of slow and rejected requests, and the trace mask.
#[derive(Debug)]
pub struct RequestDiagnostics {
    pub(crate) slow_log: SlowRequestLog,
    pub(crate) multi_read_log: MultiReadLog,
    /// The trace mask that the `stmk` command sets and the `gtmk` command returns. It has no other
    /// effect.
    pub trace_mask: AtomicI64,
}

impl Default for RequestDiagnostics {
    fn default() -> Self {
        Self {
            slow_log: SlowRequestLog::default(),
            multi_read_log: MultiReadLog::default(),
            trace_mask: AtomicI64::new(DEFAULT_TRACE_MASK),
        }
    }
}
