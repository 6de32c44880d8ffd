//! Metrics that Apache ZooKeeper does not have. Their names start with `zk_ext_`.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use ox_proto::{ServerId, Zxid};

use crate::exposition::ExpositionWriter;
use crate::peers::TimeLag;
use crate::process::DROPPED_LOG_LINES;
use crate::registry::Metrics;
use crate::report::ServerReport;
use crate::stages::WriteStage;
use crate::subtrees::SubtreeEstimate;

/// The values of the Oxkeeper-specific (`zk_ext_`) metrics that are sampled at scrape time.
#[derive(Debug, Default)]
pub struct ExtensionSamples {
    /// The learners that are synchronized with this leader.
    pub learners: Vec<ServerId>,
    /// The most requested paths, each with its share of all requests.
    pub hot_paths: Vec<(String, f64)>,
    /// The largest subtrees, and the most watched ones, by path.
    pub subtrees: BTreeMap<String, SubtreeEstimate>,
    /// The certificates that this server uses.
    pub certificates: Vec<CertificateExpiry>,
    /// When the first certificate of a connected client expires, in Unix milliseconds.
    pub client_certificate_expiry_ms: Option<i64>,
    /// The current value of each sequential znode counter that is close to overflowing, keyed by
    /// the path of the parent znode.
    pub sequence_counters: BTreeMap<String, i32>,
}

/// The expiry time of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// The name of the TLS store that holds the certificate, such as `clients` or `servers`. It is
    /// exported as a Prometheus label value.
    pub store: &'static str,
    /// True if this server presents the certificate, false if it is in the trust store.
    pub is_own: bool,
    /// The subject's distinguished name.
    pub subject: String,
    /// The expiry time, in Unix milliseconds.
    pub expires_at_ms: i64,
    /// How long before its expiry the certificate needs attention.
    pub warning_period_ms: i64,
}

/// Microseconds per second. Prometheus expects durations in seconds.
const MICROS_PER_SECOND: f64 = 1e6;

pub(crate) fn write_extension_metrics(
    out: &mut ExpositionWriter,
    extensions: &ExtensionSamples,
    report: Option<&ServerReport>,
    metrics: &Metrics,
) {
    let name = "zk_ext_write_stage_seconds";
    let help = "Time that a sample of this server's writes spends in each stage, in seconds.";
    out.write_header(name, "summary", help);
    for stage in WriteStage::ALL {
        let labels = [("stage", stage.name())];
        out.write_histogram(
            name,
            &labels,
            metrics.stages.histogram_for(stage),
            MICROS_PER_SECOND,
        );
    }
    let name = "zk_ext_log_sync_seconds";
    let help = "Time to sync the transaction log, in seconds.";
    out.write_header(name, "summary", help);
    out.write_histogram(name, &[], &metrics.log_sync, MICROS_PER_SECOND);
    let name = "zk_ext_slow_requests_total";
    let help = "Requests that took one second or longer.";
    out.write_metric(name, "counter", help, metrics.slow_requests.value() as f64);
    let name = "zk_ext_client_input_holds_total";
    let help = "Times that the input of a very busy connection was held for about 1 ms, to serve it in a batch.";
    out.write_metric(name, "counter", help, metrics.input_holds.value() as f64);
    let name = "zk_ext_log_lines_dropped_total";
    let help = "Lines of the server log that were dropped because its output blocked or failed.";
    out.write_metric(name, "counter", help, DROPPED_LOG_LINES.value() as f64);
    metrics.leader_changes.write(out);
    if let Some(report) = report {
        report.resources.write_metrics(out, metrics);
        write_learner_lag_metrics(out, metrics, report.zxid, &extensions.learners);
        write_time_lag_metrics(out, metrics);
    }
    write_client_certificate_metric(out, extensions.client_certificate_expiry_ms);
    write_hot_path_metrics(out, &extensions.hot_paths);
    write_subtree_metrics(out, &extensions.subtrees);
    write_certificate_metrics(out, &extensions.certificates);
    let name = "zk_ext_sequence_numbers_remaining";
    let help =
        "Sequence numbers left for the root and for znodes that have used three quarters of them.";
    out.write_header(name, "gauge", help);
    for (path, counter) in &extensions.sequence_counters {
        out.write_sample(
            name,
            &[("path", path)],
            f64::from(i32::MAX) - f64::from(*counter),
        );
    }
}

fn write_hot_path_metrics(out: &mut ExpositionWriter, hot_paths: &[(String, f64)]) {
    let name = "zk_ext_hot_path_share";
    let help = "Share of recent requests for each of the ten most requested paths, from a sample of one in 256.";
    out.write_header(name, "gauge", help);
    for (path, share) in hot_paths {
        out.write_sample(name, &[("path", path)], *share);
    }
}

fn write_subtree_metrics(out: &mut ExpositionWriter, subtrees: &BTreeMap<String, SubtreeEstimate>) {
    type FieldGetter = fn(&SubtreeEstimate) -> f64;
    let parts: [(&str, &str, FieldGetter); 3] = [
        ("znodes", "Znodes in a top-level subtree.", |it| it.znodes),
        (
            "bytes",
            "Size of the names and values in a top-level subtree, in bytes.",
            |it| it.bytes,
        ),
        (
            "watches",
            "Data and child watches in a top-level subtree. Estimated if there are more than 16,384.",
            |it| it.watches,
        ),
    ];
    for (what, help, part) in parts {
        let name = format!("zk_ext_subtree_{what}");
        out.write_header(&name, "gauge", help);
        for (path, subtree) in subtrees {
            out.write_sample(&name, &[("path", path)], part(subtree));
        }
    }
}

fn write_certificate_metrics(out: &mut ExpositionWriter, certificates: &[CertificateExpiry]) {
    type FieldGetter = fn(&CertificateExpiry) -> f64;
    let parts: [(&str, &str, FieldGetter); 2] = [
        (
            "zk_ext_certificate_days",
            "Days until a certificate that this server presents or trusts expires.",
            |certificate| milliseconds_until(certificate.expires_at_ms),
        ),
        (
            "zk_ext_certificate_warning_days",
            "Days before its expiry from which a certificate needs attention: 14, or a tenth of its lifetime if that is shorter.",
            |certificate| certificate.warning_period_ms as f64,
        ),
    ];
    for (name, help, milliseconds) in parts {
        out.write_header(name, "gauge", help);
        for certificate in certificates {
            let labels = [
                ("with", certificate.store),
                ("role", if certificate.is_own { "own" } else { "trusted" }),
                ("subject", &certificate.subject),
            ];
            out.write_sample(name, &labels, to_days(milliseconds(certificate)));
        }
    }
}

fn write_client_certificate_metric(out: &mut ExpositionWriter, expires_at_ms: Option<i64>) {
    let name = "zk_ext_client_certificate_days";
    let help = "Days until the first certificate of a connected client expires.";
    out.write_header(name, "gauge", help);
    if let Some(time_ms) = expires_at_ms {
        out.write_sample(name, &[], to_days(milliseconds_until(time_ms)));
    }
}

fn milliseconds_until(time_ms: i64) -> f64 {
    time_ms as f64 - UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as f64
}

fn to_days(milliseconds: f64) -> f64 {
    const DAY_MS: f64 = 86_400_000.0;
    (milliseconds / DAY_MS * 1000.0).floor() / 1000.0
}

fn write_learner_lag_metrics(
    out: &mut ExpositionWriter,
    metrics: &Metrics,
    last_zxid: Zxid,
    learners: &[ServerId],
) {
    let name = "zk_ext_peer_lag_transactions";
    let help = "On a leader, committed transactions that each learner has not acknowledged.";
    out.write_header(name, "gauge", help);
    for (server, peer) in metrics.peers.all_entries() {
        if learners.contains(&server) {
            let lag = peer.transaction_lag(last_zxid) as f64;
            out.write_sample(name, &[("key", &server.0.to_string())], lag);
        }
    }
}

fn write_time_lag_metrics(out: &mut ExpositionWriter, metrics: &Metrics) {
    type FieldGetter = fn(TimeLag) -> f64;
    let parts: [(&str, &str, FieldGetter); 2] = [
        (
            "zk_ext_peer_lag_seconds",
            "On a leader, how long after its own sync or commit each follower acknowledged, as the maximum of the last second.",
            |lag| lag.current_ms as f64 / 1000.0,
        ),
        (
            "zk_ext_peer_lagging",
            "On a leader, 1 if that lag has kept exceeding 500 ms for 30 s, until it has been lower for a minute.",
            |lag| lag.sustained_ms.is_some().into(),
        ),
    ];
    let peers = metrics.peers.all_entries();
    for (name, help, part) in parts {
        out.write_header(name, "gauge", help);
        for (server, peer) in &peers {
            if let Some(lag) = peer.time_lag() {
                out.write_sample(name, &[("key", &server.0.to_string())], part(lag));
            }
        }
    }
}
