//! Renders all metrics for Prometheus.
//!
//! Names and types match Apache ZooKeeper's provider. Metrics that 3.10.0 renamed are exported
//! under both names. Source: operations.md 5.1 and 5.2.

use std::collections::BTreeMap;

use ox_replica::NamespaceCounts;

use crate::exposition::{ExpositionWriter, Labels};
use crate::extensions::{ExtensionSamples, write_extension_metrics};
use crate::monitor::{collect_gauges, recorded_metrics};
use crate::namespaces::NamespaceQuota;
use crate::process::ProcessUsage;
use crate::registry::{Metric, MetricValue, Metrics};
use crate::report::ServerReport;

/// The content type of a scrape response.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The values that are sampled at scrape time, in addition to [`Metrics`].
#[derive(Debug, Default)]
pub struct ScrapeData {
    /// The server's current state, or `None` while the server is not serving.
    pub report: Option<ServerReport>,
    /// Quota limits and usage by namespace.
    pub namespaces: BTreeMap<String, NamespaceQuota>,
    /// The process's resource usage, if its export is enabled.
    pub usage: Option<ProcessUsage>,
    /// The recovery state of this server's data directory, and its cluster ID.
    pub data: ox_zab::DataStateReport,
    /// The number of entries in the quarantine directory that are kept until an operator deletes
    /// them. That directory holds data files that the server has stopped using.
    pub quarantined: Option<usize>,
    /// Values for the `zk_ext_` metrics.
    pub extensions: ExtensionSamples,
}

/// Returns the body of a scrape response.
pub fn render_scrape_response(scrape: &ScrapeData, metrics: &Metrics) -> String {
    let mut out = ExpositionWriter::default();
    let report = scrape.report.as_ref();
    let gauges = report.map(|report| collect_gauges(report, metrics));
    let gauges = gauges.into_iter().flatten();
    for Metric { name, help, value } in gauges.chain(recorded_metrics(metrics)) {
        let name = exported_name(name);
        match value {
            MetricValue::Text(_) => {}
            MetricValue::Gauge(text) => {
                out.write_metric(&name, "gauge", help, text.parse().unwrap_or(f64::NAN));
            }
            MetricValue::Counter(count) => {
                out.write_metric(&name, "counter", help, count as f64);
                if !name.ends_with("_total") {
                    out.write_metric(&format!("{name}_total"), "counter", help, count as f64);
                }
            }
            MetricValue::Summary(summary) => {
                out.write_header(&name, "summary", help);
                out.write_count_and_sum(&name, &[], summary.count(), summary.exact_sum());
            }
            MetricValue::Basic(histogram) | MetricValue::Histogram(histogram) => {
                out.write_header(&name, "summary", help);
                out.write_histogram(&name, &[], histogram, 1.0);
            }
        }
    }
    let name = "ack_latency";
    let help =
        "On a leader, time from a proposal to its acknowledgement by each server, in milliseconds.";
    out.write_header(name, "summary", help);
    for (server, peer) in metrics.peers.all_entries() {
        let key = server.0.to_string();
        out.write_histogram(name, &[("key", &key)], &peer.ack_latency, 1.0);
    }
    write_namespace_metrics(&mut out, &scrape.namespaces);
    if let Some(usage) = &scrape.usage {
        write_process_metrics(&mut out, usage);
    }
    write_extension_metrics(&mut out, &scrape.extensions, report, metrics);
    crate::data_state::write_data_state_metrics(&mut out, &scrape.data, scrape.quarantined);
    out.into_text()
}

/// Returns the Prometheus name of a metric that `mntr` reports. Oxkeeper's own keep their prefix.
pub(crate) fn exported_name(name: String) -> String {
    if name.starts_with("ext_") {
        format!("zk_{name}")
    } else {
        name
    }
}

/// Returns the series of the reads, writes and quota errors in `namespaces`, to be appended to a
/// scrape response.
pub fn render_namespace_traffic(namespaces: &BTreeMap<String, NamespaceCounts>) -> String {
    type FieldGetter = fn(&NamespaceCounts) -> (u64, u64);
    let mut out = ExpositionWriter::default();
    #[rustfmt::skip]
    let parts: [(&str, FieldGetter, &str); 2] = [
        ("read_per_namespace", |it| (it.reads, it.read_bytes), "Size of the path and response of successful single-znode reads below a top-level znode, in bytes."),
        ("write_per_namespace", |it| (it.writes, it.write_bytes), "Size of the path, value and stat of applied creates, data changes and deletes below a top-level znode, in bytes."),
    ];
    for (name, part, help) in parts {
        out.write_header(name, "summary", help);
        for (key, (count, bytes)) in namespaces.iter().map(|(key, it)| (key, part(it))) {
            out.write_count_and_sum(name, &[("key", key)], count, bytes as f64);
        }
    }
    let errors = "quota_exceeded_error_per_namespace";
    let help = "Writes below a top-level znode that this leader rejected because of a hard quota.";
    for name in [errors, &format!("{errors}_total")] {
        out.write_header(name, "counter", help);
        for (key, counts) in namespaces {
            out.write_sample(name, &[("key", key)], counts.quota_errors as f64);
        }
    }
    out.into_text()
}

fn write_namespace_metrics(
    out: &mut ExpositionWriter,
    namespaces: &BTreeMap<String, NamespaceQuota>,
) {
    type FieldGetter = fn(&NamespaceQuota) -> i64;
    #[rustfmt::skip]
    let parts: [(&str, FieldGetter, &str); 4] = [
        ("quota_count_limit_per_namespace", |it| it.count_limit, "Sum of the znode quotas below a top-level znode."),
        ("quota_bytes_limit_per_namespace", |it| it.bytes_limit, "Sum of the byte quotas below a top-level znode."),
        ("quota_count_usage_per_namespace", |it| it.count, "Znodes that count against the quotas below a top-level znode."),
        ("quota_bytes_usage_per_namespace", |it| it.bytes, "Bytes that count against the quotas below a top-level znode."),
    ];
    for (name, part, help) in parts {
        out.write_header(name, "gauge", help);
        for (key, namespace) in namespaces {
            out.write_sample(name, &[("key", key)], part(namespace) as f64);
        }
    }
}

/// Returns only the `process_*` and `jvm_*` series.
pub fn render_process_metrics() -> String {
    let mut out = ExpositionWriter::default();
    write_process_metrics(&mut out, &ProcessUsage::current());
    out.into_text()
}

/// Writes process metrics under the JVM exporter's names, so that existing dashboards keep working.
fn write_process_metrics(out: &mut ExpositionWriter, usage: &ProcessUsage) {
    let (heap, pages) = (&[("area", "heap")], &[("pool", "pages")]);
    let (resident, limit) = (usage.resident_memory, Some(usage.memory_limit));
    #[rustfmt::skip]
    let rows: [(&str, Labels<'_>, Option<f64>, &str); _] = [
        ("process_cpu_seconds_total", &[], usage.cpu_seconds, "User and system CPU time, in seconds."),
        ("process_start_time_seconds", &[], usage.start_seconds, "Start time of the process, in seconds since the Unix epoch."),
        ("process_open_fds", &[], usage.open_files, "Open file descriptors."),
        ("process_max_fds", &[], usage.max_open_files, "The limit on open file descriptors."),
        ("process_virtual_memory_bytes", &[], usage.virtual_memory, "Virtual memory size, in bytes."),
        ("process_resident_memory_bytes", &[], resident, "Resident set size, in bytes."),
        ("jvm_threads_current", &[], usage.threads, "Threads of the process."),
        ("jvm_threads_deadlocked", &[], Some(0.0), "Always 0; present for dashboards that expect a JVM."),
        ("jvm_memory_bytes_used", heap, resident, "Resident set size, in bytes (the name before ZooKeeper 3.10)."),
        ("jvm_memory_used_bytes", heap, resident, "Resident set size, in bytes."),
        ("jvm_memory_pool_bytes_used", pages, resident, "Resident set size, in bytes (the name before ZooKeeper 3.10)."),
        ("jvm_memory_pool_used_bytes", pages, resident, "Resident set size, in bytes."),
        ("jvm_memory_bytes_max", heap, limit, "The host's memory or a lower cgroup limit, in bytes (the name before ZooKeeper 3.10)."),
        ("jvm_memory_max_bytes", heap, limit, "The host's memory or a lower cgroup limit, in bytes."),
        ("jvm_memory_pool_allocated_bytes_total", pages, usage.paged_in, "Total size of the pages mapped by minor page faults, in bytes."),
    ];
    for (name, labels, value, help) in rows {
        let Some(value) = value else { continue };
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        out.write_header(name, kind, help);
        out.write_sample(name, labels, value);
    }
    let name = "jvm_threads_state";
    let help = "Threads that are running or waiting for I/O (RUNNABLE), and all others (WAITING).";
    out.write_header(name, "gauge", help);
    out.write_sample(name, &[("state", "RUNNABLE")], usage.running);
    if let Some(all) = usage.threads {
        let waiting = (all - usage.running).max(0.0);
        out.write_sample(name, &[("state", "WAITING")], waiting);
    }
    let name = "jvm_gc_collection_seconds";
    let help = "Always 0; present for dashboards that expect a JVM.";
    out.write_header(name, "summary", help);
    out.write_count_and_sum(name, &[("gc", "none")], 0, 0.0);
}

#[cfg(test)]
mod tests {
    use ox_proto::ServerId;

    use super::*;

    #[track_caller]
    fn assert_output_contains(scrape: &ScrapeData, metrics: &Metrics, expected: &[&str]) {
        let text = render_scrape_response(scrape, metrics);
        for expected in expected {
            assert!(text.contains(expected), "{expected}\n{text}");
        }
    }

    #[test]
    fn counters_summaries_and_quantiles_match_apache_format() {
        let metrics = Metrics::default();
        metrics.looking_count.add(3);
        metrics.fsynctime.record(7);
        let expected = [
            "# HELP looking_count Leader elections that this server started.\n# TYPE looking_count counter\nlooking_count 3.0\n",
            "# TYPE looking_count_total counter\nlooking_count_total 3.0\n",
            "\nfsynctime{quantile=\"0.5\"} 7.0\n",
            "\nfsynctime_count 1.0\nfsynctime_sum 7.0\n",
            "\nreadlatency{quantile=\"0.5\"} NaN\n",
            "\n# TYPE op_count_total counter\nop_count_total 0.0\n",
        ];
        assert_output_contains(&ScrapeData::default(), &metrics, &expected);
        metrics.record_reads(250, 10);
        let peer = metrics.peers.get(ServerId(3)).unwrap();
        peer.ack_latency.record_many(4, 1);
        let expected = [
            "\nreadlatency{quantile=\"0.99\"} 0.25\n",
            "\nreadlatency_count 10.0\nreadlatency_sum 2.5\n",
            "\nack_latency{key=\"3\",quantile=\"0.5\"} 4.0\n",
            "\nack_latency_count{key=\"3\"} 1.0\n",
        ];
        assert_output_contains(&ScrapeData::default(), &metrics, &expected);
    }

    #[test]
    fn data_state_is_reported_while_not_serving() {
        let scrape = ScrapeData {
            data: ox_zab::DataStateReport {
                state: "fenced",
                reason: "other_cluster",
                cluster: ox_proto::ClusterId::new(0xab),
            },
            quarantined: Some(2),
            ..ScrapeData::default()
        };
        let expected = [
            "\nzk_ext_data_state{state=\"fenced\",reason=\"other_cluster\",cluster_id=\"00000000000000ab\"} 1.0\n",
            "\nzk_ext_quarantine_entries 2.0\n",
        ];
        assert_output_contains(&scrape, &Metrics::default(), &expected);
    }

    #[test]
    fn only_extensions_are_prefixed() {
        let names = ["ext_retries", "next_zxid"].map(|name| exported_name(name.to_owned()));
        assert_eq!(names, ["zk_ext_retries", "next_zxid"]);
    }

    #[test]
    fn metric_names_are_unique() {
        let scrape = ScrapeData {
            usage: Some(ProcessUsage::current()),
            ..ScrapeData::default()
        };
        let text = render_scrape_response(&scrape, &Metrics::default());
        let heads = text.lines().filter(|line| line.starts_with("# TYPE "));
        let mut heads: Vec<_> = heads.collect();
        let count = heads.len();
        heads.sort_unstable();
        heads.dedup();
        assert_eq!(heads.len(), count);
        assert!(!text.contains("op_count_total_total"));
    }
}
