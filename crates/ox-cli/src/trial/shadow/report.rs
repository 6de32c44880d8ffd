//! The counters of a shadow, as progress and as its final report.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::HumanBytes;
use ox_metrics::Histogram;
use ox_proto::{Txn, TxnRecord, Zxid};
use ox_toolkit::output::write_json_line;
use ox_toolkit::text::{escape_for_display, format_count};
use serde_json::json;

use super::lag::Lag;
use crate::trial::check::Finding;

/// The number of verified writes below which a trial is inconclusive.
const MIN_VERIFIED_WRITES: u64 = 100;

#[derive(Default)]
pub(crate) struct Report {
    /// The last applied zxid, once the shadow has been synchronized.
    pub(super) zxid: Option<Zxid>,
    pub(crate) transactions: u64,
    /// The number of transactions that carry a digest.
    digests: u64,
    pub(crate) verified: u64,
    /// The verified transactions other than failed requests and the start and end of sessions.
    pub(crate) verified_writes: u64,
    pub(crate) mismatches: u64,
    pub(crate) first_mismatch: Option<Zxid>,
    pub(crate) leader_changes: u64,
    pub(crate) disconnects: u64,
    /// Whether the shadow was following a leader when it ended.
    pub(crate) was_following: bool,
    pub(super) snapshots: u64,
    lag: Lag,
    lag_ms: Histogram,
    max_backlog_bytes: u64,
    pub(crate) duration: Duration,
    cpu_seconds: Option<f64>,
    pub(crate) peak_memory_bytes: Option<u64>,
    finished: jiff::Timestamp,
    /// The version that the target reports in `srvr`.
    pub(super) server_version: Option<String>,
}

impl Report {
    pub(crate) fn has_synchronized(&self) -> bool {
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
        self.finished = jiff::Timestamp::now();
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

    /// Returns why the absence of mismatches proves too little, if it does.
    pub(crate) fn find_missing_evidence(&self) -> Option<Finding> {
        if self.verified_writes >= MIN_VERIFIED_WRITES {
            return None;
        }
        let what = format!(
            "the shadow verified {} to znodes, but a verdict needs at least {MIN_VERIFIED_WRITES}",
            format_count(self.verified_writes, "write")
        );
        let remedy = if self.digests == 0 && self.transactions > 0 {
            "the leader sent no digests, which need ZooKeeper 3.6 or later and digest.enabled=true. \
             Without them, migrate one follower, and check it with 'oxkeeper compare'"
        } else {
            "run the trial for longer, or while your applications are writing"
        };
        Some(Finding::new(what, remedy))
    }

    pub(crate) fn describe_lag(&self) -> String {
        let (p99, max) = (self.lag_ms.percentile(990), self.lag_ms.summary().max());
        format!("p99 {p99} ms, max {max} ms")
    }

    pub(crate) fn counters_to_json(&self) -> serde_json::Value {
        json!({
            "zxid": self.zxid.unwrap_or_default().to_string(),
            "seconds": self.duration.as_secs_f64(),
            "transactions": self.transactions,
            "digests": self.digests,
            "verified": self.verified,
            "verifiedWrites": self.verified_writes,
            "mismatches": self.mismatches,
            "firstMismatch": self.first_mismatch.map(|zxid| zxid.to_string()),
            "lagMs": {"p99": self.lag_ms.percentile(990), "max": self.lag_ms.summary().max()},
            "leaderChanges": self.leader_changes,
            "disconnects": self.disconnects,
            "snapshots": self.snapshots,
            "maxBacklogBytes": self.max_backlog_bytes,
            "cpuSeconds": self.cpu_seconds,
            "peakMemoryBytes": self.peak_memory_bytes,
        })
    }

    /// Prints the report. `has_failed` says whether an error ended the shadow.
    pub(super) fn print(
        &self,
        json: bool,
        has_failed: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (verdict, reason) = if self.mismatches > 0 {
            (
                "different",
                format!("{} did not match", format_count(self.mismatches, "digest")),
            )
        } else if has_failed {
            ("inconclusive", "the shadow failed".to_owned())
        } else if let Some(Finding { what, remedy }) = self.find_missing_evidence() {
            ("inconclusive", format!("{what}; {remedy}"))
        } else {
            (
                "equal",
                format!(
                    "{} writes matched the leader's digests",
                    self.verified_writes
                ),
            )
        };
        let (date, version) = (format!("{:.0}", self.finished), env!("CARGO_PKG_VERSION"));
        if json {
            let mut report = self.counters_to_json();
            report["verdict"] = json!(verdict);
            report["finished"] = json!(date);
            report["oxkeeperVersion"] = json!(version);
            report["serverVersion"] = json!(self.server_version);
            return write_json_line(out, &report);
        }
        let server = escape_for_display(self.server_version.as_deref().unwrap_or("unknown"));
        writeln!(out, "Finished:    {date}")?;
        writeln!(out, "Versions:    Oxkeeper {version}, server {server}")?;
        self.print_counters(out)?;
        writeln!(out, "\n{verdict}: {reason}")
    }

    fn print_counters(&self, out: &mut impl Write) -> io::Result<()> {
        let (zxid, seconds) = (self.zxid.unwrap_or_default(), self.duration.as_secs_f64());
        let applied = format_count(self.transactions, "transaction");
        writeln!(
            out,
            "Applied:     {applied} in {seconds:.0} s, up to zxid {zxid}"
        )?;
        writeln!(out, "Digests:     {}", self.describe_digests())?;
        writeln!(out, "Lag:         {}", self.describe_lag())?;
        let changes = format_count(self.leader_changes, "leader change");
        writeln!(
            out,
            "Connection:  {changes}, {}",
            format_count(self.disconnects, "disconnect")
        )?;
        writeln!(
            out,
            "Leader cost: {}, and a backlog of up to about {}",
            format_count(self.snapshots, "snapshot transfer"),
            HumanBytes(self.max_backlog_bytes)
        )?;
        let cpu = self.cpu_seconds.map(|it| format!("{it:.1} s of CPU"));
        let memory = self
            .peak_memory_bytes
            .map(|it| format!("{} of memory", HumanBytes(it)));
        writeln!(
            out,
            "Own usage:   {}",
            Vec::from_iter(cpu.into_iter().chain(memory)).join(", ")
        )
    }

    fn describe_digests(&self) -> String {
        if self.digests == 0 && self.transactions > 0 {
            return "none to verify: the leader is older than 3.6, or digest.enabled is false. \
                    Use 'oxkeeper compare' instead"
                .into();
        }
        let mut text = format!("{} verified, {} mismatched", self.verified, self.mismatches);
        if let Some(zxid) = self.first_mismatch {
            text += &format!(
                ", starting at zxid {zxid}; 'oxkeeper compare' lists the differing znodes"
            );
        }
        match self.digests - self.verified - self.mismatches {
            0 => text,
            rest => format!(
                "{text}; {rest} not comparable, during a snapshot transfer or after a known Apache \
                 ZooKeeper digest bug"
            ),
        }
    }
}

fn is_write(txn: &Txn) -> bool {
    match txn {
        Txn::Multi(multi) => multi.txns.iter().any(is_write),
        Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Error(_) | Txn::Check(_) => false,
        _ => true,
    }
}
