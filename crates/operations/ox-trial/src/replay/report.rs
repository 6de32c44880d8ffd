//! The throughput and latency of a replay.

use std::io::{self, Write};
use std::time::Duration;

use ox_command::output::write_json_line;
use ox_command::text::{escape_message, format_count};
use ox_metrics::Histogram;
use ox_proto::{Txn, Zxid};
use serde_json::json;

use super::adjustments::Adjustments;
use super::requests::MAX_IN_FLIGHT;
use super::server::Usage;

#[derive(Default)]
pub(super) struct Report {
    pub(super) server_version: Option<String>,
    pub(super) usage: Usage,
    pub(super) adjustments: Adjustments,
    /// The number of logged transactions that the seed already contains.
    pub(super) before_seed: u64,
    /// The number of logged transactions that the replay has not reached.
    pub(super) remaining: u64,
    pub(super) seeded: usize,
    seed_zxid: Zxid,
    /// The last transaction that was sent.
    pub(super) last_zxid: Zxid,
    /// The number of transactions that change no znode outside `/zookeeper`.
    skipped: u64,
    writes: u64,
    failures: u64,
    first_failure: Option<String>,
    latency_micros: Histogram,
    pub(super) duration: Duration,
    /// The time in which nothing could be sent until the server responded.
    pub(super) blocked: Duration,
    /// The time that the same writes took in the source.
    pub(super) logged_duration: Duration,
    /// The longest that a write was sent after its original time. `None` at maximum speed.
    pub(super) max_delay: Option<Duration>,
    /// The description of a gap in the logs that ended the replay.
    pub(super) gap: Option<String>,
    /// Descriptions of the transactions that the logs may lack, other than `gap`.
    pub(super) missing: Vec<String>,
    pub(super) is_interrupted: bool,
}

impl Report {
    pub(super) fn new(seed_zxid: Zxid) -> Self {
        Self {
            seed_zxid,
            last_zxid: seed_zxid,
            ..Self::default()
        }
    }

    /// Counts a transaction that is sent as this number of requests.
    pub(super) fn record_txn(&mut self, txn: &Txn, requests: usize) {
        self.remaining = self.remaining.saturating_sub(1);
        self.skipped += u64::from(requests == 0);
        self.adjustments.split += u64::from(requests > 1);
        self.adjustments.count_txn(txn);
    }

    pub(super) fn record_response(&mut self, latency: Duration, failure: Option<String>) {
        self.writes += 1;
        self.latency_micros.record_micros(latency);
        self.failures += u64::from(failure.is_some());
        self.first_failure = self.first_failure.take().or(failure);
    }

    pub(super) fn is_clean(&self) -> bool {
        self.failures == 0 && self.gap.is_none() && self.missing.is_empty() && !self.is_interrupted
    }

    /// Returns the name and description of what limited the throughput.
    fn throughput_limit(&self) -> (&'static str, &'static str) {
        let tolerance = self.logged_duration / 10 + Duration::from_secs(1);
        let is_on_schedule = self.duration <= self.logged_duration + tolerance;
        if self.max_delay.is_some() && is_on_schedule {
            (
                "source",
                "the original pace of the writes; pass --max-speed to measure the server",
            )
        } else if self.writes <= MAX_IN_FLIGHT as u64 {
            ("unknown", "unknown, because there were too few writes")
        } else if self.blocked > self.duration / 2 {
            (
                "server",
                "the latency of the server and the network; more sessions may achieve more",
            )
        } else {
            (
                "client",
                "this command, which mostly did not have to wait for the server",
            )
        }
    }

    fn describe_server(&self) -> [String; 3] {
        let version = self.server_version.as_deref().unwrap_or("unknown version");
        let cpu =
            (self.usage.cpu_seconds).map(|seconds| format!("{seconds:.2} s during the writes"));
        let memory = (self.usage.resident_bytes)
            .map(|bytes| format!("{:.1} MiB resident at the end", bytes / 1024.0 / 1024.0));
        let unknown = "unknown; see --metrics";
        [
            format!("Server:     {version}"),
            format!("CPU:        {}", cpu.as_deref().unwrap_or(unknown)),
            format!("Memory:     {}", memory.as_deref().unwrap_or(unknown)),
        ]
    }

    fn describe_problems(&self) -> Vec<String> {
        let mut lines = Vec::new();
        lines
            .extend((self.first_failure.iter()).map(|failure| format!("First failure: {failure}")));
        lines.extend(self.missing.iter().map(|why| format!("Incomplete: {why}")));
        if let Some(why) = self
            .gap
            .as_deref()
            .or(self.is_interrupted.then_some("interrupted"))
        {
            let remaining = format_count(self.remaining, "transaction");
            lines.push(format!("Stopped early: {why}; {remaining} not replayed"));
        }
        lines
    }

    pub(super) fn print(&self, json: bool, out: &mut impl Write) -> io::Result<()> {
        let seconds = self.duration.as_secs_f64();
        let rate = self.writes as f64 / seconds.max(f64::EPSILON);
        let latency = &self.latency_micros;
        let [p50, p99, max] = [
            latency.percentile(500),
            latency.percentile(990),
            latency.summary().max(),
        ]
        .map(|micros| micros as f64 / 1000.0);
        let max_delay_ms = self.max_delay.map(|delay| delay.as_secs_f64() * 1000.0);
        let (limit, limit_description) = self.throughput_limit();
        let adjustments = &self.adjustments;
        if json {
            let report = json!({
                "seededZnodes": self.seeded,
                "seedZxid": self.seed_zxid.to_string(),
                "lastZxid": self.last_zxid.to_string(),
                "writes": self.writes,
                "skipped": self.skipped,
                "failures": self.failures,
                "firstFailure": self.first_failure,
                "seconds": seconds,
                "loggedSeconds": self.logged_duration.as_secs_f64(),
                "writesPerSecond": rate,
                "latencyMs": {"p50": p50, "p99": p99, "max": max},
                "maxDelayMs": max_delay_ms,
                "gap": self.gap,
                "interrupted": self.is_interrupted,
                "missing": self.missing,
                "beforeSeed": self.before_seed,
                "notReplayed": self.remaining,
                "madePersistent": adjustments.made_persistent,
                "rewrittenAcls": adjustments.rewritten_acls,
                "reservedOmitted": adjustments.reserved,
                "splitTransactions": adjustments.split,
                "limitedBy": limit,
                "serverVersion": self.server_version,
                "serverCpuSeconds": self.usage.cpu_seconds,
                "serverResidentBytes": self.usage.resident_bytes,
            });
            return write_json_line(out, &report);
        }
        let mut lines = vec![
            format!(
                "Seeded:     {} from zxid {}, which covers {}",
                format_count(self.seeded, "znode"),
                self.seed_zxid,
                format_count(self.before_seed, "logged transaction")
            ),
            format!(
                "Replayed:   {} up to zxid {} in {seconds:.1} s, originally {:.1} s; {} failed",
                format_count(self.writes, "write"),
                self.last_zxid,
                self.logged_duration.as_secs_f64(),
                self.failures
            ),
            format!(
                "Skipped:    {} for sessions, errors and /zookeeper",
                format_count(self.skipped, "transaction")
            ),
            format!(
                "Omitted:    {} znodes and operations in /zookeeper",
                adjustments.reserved
            ),
            format!(
                "Adjusted:   {} made persistent, {} rewritten, {} split",
                format_count(adjustments.made_persistent, "znode"),
                format_count(adjustments.rewritten_acls, "ACL"),
                format_count(adjustments.split, "transaction")
            ),
            format!("Throughput: {rate:.0} writes/s, with up to {MAX_IN_FLIGHT} in flight"),
            format!("Limited by: {limit_description}"),
            format!("Latency:    p50 {p50:.2} ms, p99 {p99:.2} ms, max {max:.2} ms"),
        ];
        lines.extend(max_delay_ms.map(|ms| format!("Schedule:   at most {ms:.0} ms late")));
        lines.extend(self.describe_server());
        lines.extend(self.describe_problems());
        lines.push("Logs contain no reads or watches, so this measures only writes.".into());
        writeln!(out, "{}", escape_message(&lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_limit_follows_where_the_time_went() {
        for (is_paced, writes, seconds, blocked, expected) in [
            (true, 1000, 101, 5, "source"),
            (true, 1000, 200, 190, "server"),
            (false, 1000, 10, 9, "server"),
            (false, 1000, 10, 1, "client"),
            (false, 2, 1, 1, "unknown"),
        ] {
            let report = Report {
                writes,
                max_delay: is_paced.then_some(Duration::ZERO),
                logged_duration: Duration::from_secs(100),
                duration: Duration::from_secs(seconds),
                blocked: Duration::from_secs(blocked),
                ..Report::default()
            };
            assert_eq!(report.throughput_limit().0, expected);
        }
    }
}
