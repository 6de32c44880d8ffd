//! The final report of a shadow.

use std::io::{self, Write};

use indicatif::HumanBytes;
use ox_command::output::write_json_line;
use ox_command::text::{escape_for_display, format_count};
use ox_observer::ShadowStats;
use serde_json::json;

use crate::check::Finding;

/// The number of verified writes below which a trial is inconclusive.
const MIN_VERIFIED_WRITES: u64 = 100;

pub(crate) struct Report {
    pub(crate) stats: ShadowStats,
    pub(super) finished: jiff::Timestamp,
    /// The version that the target reports in `srvr`.
    pub(super) server_version: Option<String>,
}

impl Report {
    /// Returns why the absence of mismatches proves too little, if it does.
    pub(crate) fn find_missing_evidence(&self) -> Option<Finding> {
        if self.stats.verified_writes >= MIN_VERIFIED_WRITES {
            return None;
        }
        let what = format!(
            "the shadow verified {} to znodes, but a verdict needs at least {MIN_VERIFIED_WRITES}",
            format_count(self.stats.verified_writes, "write")
        );
        let remedy = if self.stats.digests == 0 && self.stats.transactions > 0 {
            "the leader sent no digests, which need ZooKeeper 3.6 or later and digest.enabled=true. \
             Without them, migrate one follower, and check it with 'oxkeeper compare'"
        } else {
            "run the trial for longer, or while your applications are writing"
        };
        Some(Finding::new(what, remedy))
    }

    pub(crate) fn describe_lag(&self) -> String {
        let (p99, max) = (
            self.stats.lag_ms.percentile(990),
            self.stats.lag_ms.summary().max(),
        );
        format!("p99 {p99} ms, max {max} ms")
    }

    pub(crate) fn counters_to_json(&self) -> serde_json::Value {
        json!({
            "zxid": self.stats.zxid.unwrap_or_default().to_string(),
            "seconds": self.stats.duration.as_secs_f64(),
            "transactions": self.stats.transactions,
            "digests": self.stats.digests,
            "verified": self.stats.verified,
            "verifiedWrites": self.stats.verified_writes,
            "mismatches": self.stats.mismatches,
            "firstMismatch": self.stats.first_mismatch.map(|zxid| zxid.to_string()),
            "lagMs": {"p99": self.stats.lag_ms.percentile(990), "max": self.stats.lag_ms.summary().max()},
            "leaderChanges": self.stats.leader_changes,
            "disconnects": self.stats.disconnects,
            "snapshots": self.stats.snapshots,
            "maxBacklogBytes": self.stats.max_backlog_bytes,
            "cpuSeconds": self.stats.cpu_seconds,
            "peakMemoryBytes": self.stats.peak_memory_bytes,
        })
    }

    /// Prints the report. `has_failed` says whether an error ended the shadow.
    pub(super) fn print(
        &self,
        json: bool,
        has_failed: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (verdict, reason) = if self.stats.mismatches > 0 {
            (
                "different",
                format!(
                    "{} did not match",
                    format_count(self.stats.mismatches, "digest")
                ),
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
                    self.stats.verified_writes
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
        let (zxid, seconds) = (
            self.stats.zxid.unwrap_or_default(),
            self.stats.duration.as_secs_f64(),
        );
        let applied = format_count(self.stats.transactions, "transaction");
        writeln!(
            out,
            "Applied:     {applied} in {seconds:.0} s, up to zxid {zxid}"
        )?;
        writeln!(out, "Digests:     {}", self.describe_digests())?;
        writeln!(out, "Lag:         {}", self.describe_lag())?;
        let changes = format_count(self.stats.leader_changes, "leader change");
        writeln!(
            out,
            "Connection:  {changes}, {}",
            format_count(self.stats.disconnects, "disconnect")
        )?;
        writeln!(
            out,
            "Leader cost: {}, and a backlog of up to about {}",
            format_count(self.stats.snapshots, "snapshot transfer"),
            HumanBytes(self.stats.max_backlog_bytes)
        )?;
        let cpu = self.stats.cpu_seconds.map(|it| format!("{it:.1} s of CPU"));
        let memory = self
            .stats
            .peak_memory_bytes
            .map(|it| format!("{} of memory", HumanBytes(it)));
        writeln!(
            out,
            "Own usage:   {}",
            Vec::from_iter(cpu.into_iter().chain(memory)).join(", ")
        )
    }

    fn describe_digests(&self) -> String {
        if self.stats.digests == 0 && self.stats.transactions > 0 {
            return "none to verify: the leader is older than 3.6, or digest.enabled is false. \
                    Use 'oxkeeper compare' instead"
                .into();
        }
        let mut text = format!(
            "{} verified, {} mismatched",
            self.stats.verified, self.stats.mismatches
        );
        if let Some(zxid) = self.stats.first_mismatch {
            text += &format!(
                ", starting at zxid {zxid}; 'oxkeeper compare' lists the differing znodes"
            );
        }
        match self.stats.digests - self.stats.verified - self.stats.mismatches {
            0 => text,
            rest => format!(
                "{text}; {rest} not comparable, during a snapshot transfer or after a known Apache \
                 ZooKeeper digest bug"
            ),
        }
    }
}
