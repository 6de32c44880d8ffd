//! The counters of a shadow.

use std::time::Duration;

use ox_metrics::Histogram;
use ox_proto::{Txn, TxnRecord, Zxid};

use super::lag::Lag;

/// What a shadow has applied and verified, and the resources that it has used.
#[derive(Default)]
pub struct ShadowStats {
    /// The last applied zxid, once the shadow has been synchronized.
    pub zxid: Option<Zxid>,
    pub transactions: u64,
    /// The number of transactions that carry a digest.
    pub digests: u64,
    pub verified: u64,
    /// The verified transactions other than failed requests and the start and end of sessions.
    pub verified_writes: u64,
    pub mismatches: u64,
    pub first_mismatch: Option<Zxid>,
    pub leader_changes: u64,
    pub disconnects: u64,
    /// Whether the shadow was following a leader when it ended.
    pub was_following: bool,
    pub snapshots: u64,
    lag: Lag,
    pub lag_ms: Histogram,
    pub max_backlog_bytes: u64,
    pub duration: Duration,
    pub cpu_seconds: Option<f64>,
    pub peak_memory_bytes: Option<u64>,
}

impl ShadowStats {
    pub fn has_synchronized(&self) -> bool {
        self.zxid.is_some()
    }

    pub(super) fn record_transaction(&mut self, record: &TxnRecord, matches_digest: Option<bool>) {
        self.zxid = self.zxid.and(Some(record.header.zxid));
        self.transactions += 1;
        self.digests += u64::from(record.digest.is_some());
        match matches_digest {
            Some(true) => {
                self.verified += 1;
                self.verified_writes += u64::from(is_write(&record.txn));
            }
            Some(false) => {
                self.mismatches += 1;
                self.first_mismatch.get_or_insert(record.header.zxid);
            }
            None => {}
        }
    }

    pub(super) fn record_lag(&mut self, lag: Lag) {
        self.lag = lag;
        self.lag_ms.record(lag.ms);
        self.max_backlog_bytes = self.max_backlog_bytes.max(lag.backlog_bytes);
    }

    pub(super) fn sample_memory(&mut self) {
        let resident = ox_platform::current().resident_memory();
        self.peak_memory_bytes = self.peak_memory_bytes.max(resident);
    }

    pub(super) fn finish(&mut self, duration: Duration) {
        self.sample_memory();
        self.duration = duration;
        self.cpu_seconds = ox_platform::current().process_stats().cpu_seconds;
    }

    pub(super) fn describe_progress(&self) -> String {
        format!(
            "zxid {}, {} applied, {} verified, {} mismatched, lag {} ms",
            self.zxid.unwrap_or_default(),
            self.transactions,
            self.verified,
            self.mismatches,
            self.lag.ms
        )
    }
}

fn is_write(txn: &Txn) -> bool {
    match txn {
        Txn::Multi(multi) => multi.txns.iter().any(is_write),
        Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Error(_) | Txn::Check(_) => false,
        _ => true,
    }
}
