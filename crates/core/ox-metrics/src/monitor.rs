//! The list of metrics shared by `mntr`, the AdminServer and Prometheus.
//!
//! Source: operations.md 3.5 and 5.2.

use std::fmt::Display;

use ox_proto::PeerState;

use crate::histogram::Histogram;
use crate::instruments::{Counter, Summary};
use crate::java_text::format_double;
use crate::registry::Metrics;
use crate::report::{PeerReport, REPORTED_VERSION, ServerReport};

/// The type and value of a metric.
#[derive(Clone, Debug)]
pub(crate) enum MetricValue<'a> {
    /// A non-numeric value.
    Text(String),
    /// A value that can increase and decrease.
    Gauge(String),
    /// A monotonically increasing value.
    Counter(u64),
    /// A count, sum, minimum and maximum.
    Summary(&'a Summary),
    /// A histogram that is reported as a plain summary, except in the Prometheus output, which also
    /// includes its percentiles.
    Basic(&'a Histogram),
    /// A histogram that is reported with its percentiles in every output format.
    Histogram(&'a Histogram),
}

/// Returns the response to `mntr`.
pub fn format_mntr_response(report: &ServerReport, metrics: &Metrics) -> String {
    let lines = collect_monitor_entries(report, metrics).into_iter();
    lines
        .map(|(key, value)| format!("zk_{key}\t{value}\n"))
        .collect()
}

/// Returns the key and value of each `mntr` line.
pub fn collect_monitor_entries(report: &ServerReport, metrics: &Metrics) -> Vec<(String, String)> {
    let measured = collect_gauges(report, metrics).into_iter();
    let measured = measured.chain(cumulative_metrics(metrics));
    let mut monitor = Vec::new();
    for (name, value) in measured {
        match value {
            MetricValue::Text(text) | MetricValue::Gauge(text) => monitor.push((name, text)),
            MetricValue::Counter(number) => monitor.push((name, number.to_string())),
            MetricValue::Summary(summary) => push_summary_entries(&mut monitor, &name, summary),
            MetricValue::Basic(histogram) => {
                push_summary_entries(&mut monitor, &name, histogram.summary())
            }
            MetricValue::Histogram(histogram) => {
                push_summary_entries(&mut monitor, &name, histogram.summary());
                for (label, per_mille) in [("p50", 500), ("p95", 950), ("p99", 990), ("p999", 999)]
                {
                    let value = histogram.percentile(per_mille).to_string();
                    monitor.push((format!("{label}_{name}"), value));
                }
            }
        }
    }
    for (name, _, value) in report.resources.gauges() {
        monitor.push((
            name.to_owned(),
            value.map_or("-1".to_owned(), |it| it.to_string()),
        ));
    }
    monitor
}

fn push_summary_entries(entries: &mut Vec<(String, String)>, name: &str, summary: &Summary) {
    entries.push((format!("avg_{name}"), summary.average_text()));
    for (what, value) in [
        ("min", summary.min()),
        ("max", summary.max()),
        ("cnt", summary.count()),
        ("sum", summary.sum()),
    ] {
        entries.push((format!("{what}_{name}"), value.to_string()));
    }
}

/// Returns the gauges of a server that is serving requests, starting with the standard `mntr` keys
/// in their traditional order.
pub(crate) fn collect_gauges<'a>(
    report: &ServerReport,
    metrics: &Metrics,
) -> Vec<(String, MetricValue<'a>)> {
    let mut gauges = GaugeList(Vec::new());
    gauges.add_text("version", REPORTED_VERSION);
    gauges.add_text("server_state", report.mode);
    if let Some(peer) = &report.peer {
        gauges.add_text("peer_state", format_peer_state(peer.state));
        if let (PeerState::Observing, Some(leader)) = (peer.state, peer.leader) {
            gauges.add_gauge("observer_master_id", leader.0);
        }
    }
    gauges.add_gauge("avg_latency", metrics.latency.average_text());
    gauges.add_gauge("max_latency", metrics.latency.max());
    gauges.add_gauge("min_latency", metrics.latency.min());
    gauges.add_gauge("packets_received", metrics.packets_received.value());
    gauges.add_gauge("packets_sent", metrics.packets_sent.value());
    gauges.add_gauge("num_alive_connections", report.connections);
    gauges.add_gauge("outstanding_requests", report.outstanding);
    gauges.add_gauge("znode_count", report.apache_compatible_znode_count());
    gauges.add_gauge("watch_count", report.watch_count);
    gauges.add_gauge("ephemerals_count", report.ephemerals_count);
    gauges.add_gauge("approximate_data_size", report.approximate_data_size);
    gauges.add_optional_gauge("open_file_descriptor_count", report.open_files);
    gauges.add_optional_gauge("max_file_descriptor_count", report.max_open_files);
    gauges.add_gauge("global_sessions", report.sessions);
    gauges.add_gauge("local_sessions", report.local_sessions);
    gauges.add_gauge("uptime", report.uptime.as_millis());
    if let Some(peer) = &report.peer {
        add_quorum_gauges(&mut gauges, report, peer, metrics);
    }

    gauges.add_gauge(
        "last_client_response_size",
        metrics.client_response_size.last(),
    );
    gauges.add_gauge(
        "max_client_response_size",
        metrics.client_response_size.max(),
    );
    gauges.add_gauge(
        "min_client_response_size",
        metrics.client_response_size.min(),
    );
    let chance = format_double(report.connection_drop_probability);
    gauges.add_gauge("connection_drop_probability", chance);
    gauges.add_gauge("outstanding_tls_handshake", report.tls_handshakes);
    // These only increase, but Apache ZooKeeper declares them as gauges.
    gauges.add_gauge(
        "non_mtls_local_conn_count",
        metrics.non_mtls_local_conn_count.value(),
    );
    gauges.add_gauge(
        "non_mtls_remote_conn_count",
        metrics.non_mtls_remote_conn_count.value(),
    );
    gauges.0
}

/// Returns the metrics accumulated since startup or the last reset.
pub(crate) fn cumulative_metrics(metrics: &Metrics) -> Vec<(String, MetricValue<'_>)> {
    let counters = [
        ("auth_failed_count", &metrics.auth_failed_count),
        ("ensemble_auth_success", &metrics.ensemble_auth_success),
        ("ensemble_auth_fail", &metrics.ensemble_auth_fail),
        ("ensemble_auth_skip", &metrics.ensemble_auth_skip),
        ("bytes_received_count", &metrics.bytes_received_count),
        ("response_bytes", &metrics.response_bytes),
        ("watch_bytes", &metrics.watch_bytes),
        ("looking_count", &metrics.looking_count),
        (
            "connection_request_count",
            &metrics.connection_request_count,
        ),
        ("connection_rejected", &metrics.connection_rejected),
        ("connection_drop_count", &metrics.connection_drop_count),
        ("large_requests_rejected", &metrics.large_requests_rejected),
        (
            "request_throttle_wait_count",
            &metrics.request_throttle_wait_count,
        ),
        ("stale_requests", &metrics.stale_requests),
        ("stale_requests_dropped", &metrics.stale_requests_dropped),
        ("throttled_ops", &metrics.throttled_ops),
        (
            "sessionless_connections_expired",
            &metrics.sessionless_connections_expired,
        ),
        ("stale_sessions_expired", &metrics.stale_sessions_expired),
        ("unsuccessful_handshake", &metrics.unsuccessful_handshake),
        ("tls_handshake_exceeded", &metrics.tls_handshake_exceeded),
        (
            "fsync_threshold_exceed_count",
            &metrics.fsync_threshold_exceed_count,
        ),
        ("snapshot_error_count", &metrics.snapshot_error_count),
        (
            "snapshot_rate_limited_count",
            &metrics.snapshot_rate_limited_count,
        ),
        ("restore_error_count", &metrics.restore_error_count),
        (
            "restore_rate_limited_count",
            &metrics.restore_rate_limited_count,
        ),
        ("diff_count", &metrics.diff_count),
        ("snap_count", &metrics.snap_count),
        ("proposal_count", &metrics.proposal_count),
        ("commit_count", &metrics.commit_count),
        (
            "learner_proposal_received_count",
            &metrics.learner_proposal_received_count,
        ),
        (
            "learner_commit_received_count",
            &metrics.learner_commit_received_count,
        ),
        (
            "connection_revalidate_count",
            &metrics.connection_revalidate_count,
        ),
        ("revalidate_count", &metrics.revalidate_count),
        ("digest_mismatches_count", &metrics.digest_mismatches_count),
        (
            "unrecoverable_error_count",
            &metrics.unrecoverable_error_count,
        ),
        (
            "prep_processor_request_queued",
            &metrics.prep_processor_request_queued,
        ),
        (
            "sync_processor_request_queued",
            &metrics.sync_processor_request_queued,
        ),
        ("ttl_node_created_count", &metrics.ttl_node_created_count),
        ("ttl_node_deleted_count", &metrics.ttl_node_deleted_count),
    ];
    let counter = |(name, counter): (&str, &Counter)| {
        (name.to_owned(), MetricValue::Counter(counter.value()))
    };
    let mut cumulative: Vec<_> = counters.into_iter().map(counter).collect();
    let times = [
        ("election_time", &metrics.election_time),
        ("fsynctime", &metrics.fsynctime),
        ("snapshottime", &metrics.snapshottime),
        ("dbinittime", &metrics.dbinittime),
        ("startup_snap_load_time", &metrics.startup_snap_load_time),
        ("startup_txns_load_time", &metrics.startup_txns_load_time),
        ("startup_txns_loaded", &metrics.startup_txns_loaded),
        ("restore_time", &metrics.restore_time),
        ("sync_process_time", &metrics.sync_process_time),
        ("unavailable_time", &metrics.unavailable_time),
        ("leader_unavailable_time", &metrics.leader_unavailable_time),
        ("follower_sync_time", &metrics.follower_sync_time),
        ("observer_sync_time", &metrics.observer_sync_time),
    ];
    cumulative.extend(times.map(|(name, value)| (name.to_owned(), MetricValue::Basic(value))));
    let sizes = [
        (
            "connection_token_deficit",
            &metrics.connection_token_deficit,
        ),
        ("inflight_snap_count", &metrics.inflight_snap_count),
        ("inflight_diff_count", &metrics.inflight_diff_count),
        (
            "sync_processor_batch_size",
            &metrics.sync_processor_batch_size,
        ),
    ];
    cumulative.extend(sizes.map(|(name, value)| (name.to_owned(), MetricValue::Summary(value))));
    let watches = [
        ("created", &metrics.node_created_watch_count),
        ("deleted", &metrics.node_deleted_watch_count),
        ("changed", &metrics.node_changed_watch_count),
        ("children", &metrics.node_children_watch_count),
    ];
    cumulative.extend(watches.map(|(what, value)| {
        let name = format!("node_{what}_watch_count");
        (name, MetricValue::Summary(value))
    }));
    let histograms = [
        ("updatelatency", &metrics.updatelatency),
        ("readlatency", &metrics.readlatency),
        ("propagation_latency", &metrics.propagation_latency),
        ("proposal_latency", &metrics.proposal_latency),
        (
            "proposal_ack_creation_latency",
            &metrics.proposal_ack_creation_latency,
        ),
        (
            "prep_processor_queue_time_ms",
            &metrics.prep_processor_queue_time_ms,
        ),
        (
            "sync_processor_queue_flush_time_ms",
            &metrics.sync_processor_queue_flush_time_ms,
        ),
        (
            "sync_processor_queue_and_flush_time_ms",
            &metrics.sync_processor_queue_and_flush_time_ms,
        ),
        (
            "request_throttle_queue_time_ms",
            &metrics.request_throttle_queue_time_ms,
        ),
        ("quorum_ack_latency", &metrics.quorum_ack_latency),
        (
            "commit_propagation_latency",
            &metrics.commit_propagation_latency,
        ),
    ];
    cumulative
        .extend(histograms.map(|(name, value)| (name.to_owned(), MetricValue::Histogram(value))));
    let operations = metrics.operations.counts_by_metric_name().into_iter();
    cumulative.extend(operations.map(|(name, uses)| {
        let name = format!("op_count_{name}");
        (name, MetricValue::Counter(uses))
    }));
    cumulative
}

fn add_quorum_gauges(
    gauges: &mut GaugeList<'_>,
    report: &ServerReport,
    peer: &PeerReport,
    metrics: &Metrics,
) {
    gauges.add_gauge("quorum_size", peer.quorum_size);
    if let Some(leading) = &peer.leading {
        gauges.add_gauge("learners", leading.learners);
        gauges.add_gauge("synced_followers", leading.synced_followers);
        gauges.add_gauge(
            "synced_observers",
            peer.synced_observers.unwrap_or_default(),
        );
        gauges.add_gauge("pending_syncs", leading.pending_syncs);
        gauges.add_gauge("leader_uptime", report.uptime.as_millis());
        gauges.add_gauge("last_proposal_size", metrics.proposal_size.last());
        gauges.add_gauge("min_proposal_size", metrics.proposal_size.min());
        gauges.add_gauge("max_proposal_size", metrics.proposal_size.max());
        let number = leading.synced_non_voting_followers;
        gauges.add_gauge("synced_non_voting_followers", number);
    } else if let Some(observers) = peer.synced_observers {
        gauges.add_gauge("synced_observers", observers);
    }
}

/// Formats the peer state for `mntr`. The Zab phase is always reported as broadcast, because a
/// member serves only in that phase.
fn format_peer_state(state: PeerState) -> &'static str {
    match state {
        PeerState::Looking => "looking",
        PeerState::Leading => "leading - broadcast",
        PeerState::Following => "following - broadcast",
        PeerState::Observing => "observing - broadcast",
    }
}

/// Collects gauges in output order.
struct GaugeList<'a>(Vec<(String, MetricValue<'a>)>);

impl GaugeList<'_> {
    fn add_text(&mut self, name: &str, text: impl Display) {
        self.0
            .push((name.to_owned(), MetricValue::Text(text.to_string())));
    }

    fn add_gauge(&mut self, name: &str, value: impl Display) {
        self.0
            .push((name.to_owned(), MetricValue::Gauge(value.to_string())));
    }

    /// Adds a gauge, using -1 for an unknown value as Apache ZooKeeper does.
    fn add_optional_gauge(&mut self, name: &str, value: Option<u64>) {
        match value {
            Some(value) => self.add_gauge(name, value),
            None => self.add_gauge(name, -1),
        }
    }
}
