//! The list of metrics shared by `mntr`, the AdminServer and Prometheus.
//!
//! Source: operations.md 3.5 and 5.2.

use std::fmt::Display;

use ox_proto::PeerState;

use crate::instruments::Summary;
use crate::java_text::format_double;
use crate::registry::{Metric, MetricValue, Metrics};
use crate::report::{REPORTED_VERSION, ServerReport};

/// Returns the response to `mntr`.
pub fn format_mntr_response(report: &ServerReport, metrics: &Metrics) -> String {
    let lines = collect_monitor_entries(report, metrics).into_iter();
    lines
        .map(|(key, value)| format!("zk_{key}\t{value}\n"))
        .collect()
}

/// Returns the key and value of each `mntr` line.
pub fn collect_monitor_entries(report: &ServerReport, metrics: &Metrics) -> Vec<(String, String)> {
    let recorded = recorded_metrics(metrics);
    let mut monitor = format_entries(collect_gauges(report, metrics).chain(recorded));
    for (name, _, value) in report.resources.gauges(metrics) {
        monitor.push((
            name.to_owned(),
            value.map_or("-1".to_owned(), |it| it.to_string()),
        ));
    }
    monitor
}

/// Returns the keys and values under which `mntr` reports `measured`.
pub(crate) fn format_entries<'a>(
    measured: impl Iterator<Item = Metric<'a>>,
) -> Vec<(String, String)> {
    let mut monitor = Vec::new();
    for Metric { name, value, .. } in measured {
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
) -> impl Iterator<Item = Metric<'a>> + use<'a> {
    let peer = report.peer;
    let leading = peer.and_then(|it| it.leading);
    let observer = peer.filter(|it| it.state == PeerState::Observing);
    let observer_master = observer.and_then(|it| it.leader);
    let synced_observers = peer.and_then(|it| it.synced_observers.or(leading.map(|_| 0)));
    // The name, the value if the gauge applies to this server's role, and the `HELP` text.
    #[rustfmt::skip]
    let rows = [
        ("version", Some(MetricValue::Text(REPORTED_VERSION.to_owned())), "The compatible Apache ZooKeeper release, the Oxkeeper version and the release date."),
        ("server_state", Some(MetricValue::Text(report.mode.to_string())), "The role: standalone, leader, follower, observer or read-only."),
        ("peer_state", peer.map(|it| MetricValue::Text(format_peer_state(it.state).to_owned())), "The role and the Zab phase of an ensemble member."),
        ("observer_master_id", observer_master.and_then(|id| gauge(id.0)), "The ID of the server that this observer replicates from."),
        ("avg_latency", gauge(metrics.latency.average_text()), "Average request latency, in milliseconds."),
        ("max_latency", gauge(metrics.latency.max()), "Maximum request latency, in milliseconds."),
        ("min_latency", gauge(metrics.latency.min()), "Minimum request latency, in milliseconds."),
        ("packets_received", gauge(metrics.packets_received.value()), "Packets received from clients: requests, connect requests and four-letter words."),
        ("packets_sent", gauge(metrics.packets_sent.value()), "Packets sent to clients: responses and watch events."),
        ("num_alive_connections", gauge(report.connections), "Open client connections."),
        ("outstanding_requests", gauge(report.outstanding), "Requests that were submitted to the write path and have no response yet."),
        ("znode_count", gauge(report.apache_compatible_znode_count()), "Znodes. The root counts twice, as in Apache ZooKeeper."),
        ("watch_count", gauge(report.watch_count), "Data and child watches on this server."),
        ("ephemerals_count", gauge(report.ephemerals_count), "Ephemeral znodes."),
        ("approximate_data_size", gauge(report.approximate_data_size), "Total size of all paths and values, in bytes."),
        ("open_file_descriptor_count", gauge(report.open_files.map_or(-1, i128::from)), "Open file descriptors, or -1 if unknown."),
        ("max_file_descriptor_count", gauge(report.max_open_files.map_or(-1, i128::from)), "The limit on open file descriptors, or -1 if unknown."),
        ("global_sessions", gauge(report.sessions), "Sessions that are replicated to all servers."),
        ("local_sessions", gauge(report.local_sessions), "Sessions that exist only on this server."),
        ("uptime", gauge(report.uptime.as_millis()), "Time since the server took its current role, in milliseconds."),
        ("quorum_size", peer.and_then(|it| gauge(it.quorum_size)), "Voting members of the ensemble."),
        ("learners", leading.and_then(|it| gauge(it.learners)), "Followers and observers that are synchronized with this leader."),
        ("synced_followers", leading.and_then(|it| gauge(it.synced_followers)), "Voting followers that are synchronized with this leader."),
        ("synced_observers", synced_observers.and_then(gauge), "Observers that are synchronized with this leader or observer master."),
        ("pending_syncs", leading.and_then(|it| gauge(it.pending_syncs)), "Sync requests from learners that are waiting for a commit on this leader."),
        ("leader_uptime", leading.and(gauge(report.uptime.as_millis())), "Time since this server became the leader, in milliseconds."),
        ("last_proposal_size", leading.and(gauge(metrics.proposal_size.last())), "Size of this leader's last proposal in bytes, or -1 before the first."),
        ("min_proposal_size", leading.and(gauge(metrics.proposal_size.min())), "Size of this leader's smallest proposal in bytes, or -1 before the first."),
        ("max_proposal_size", leading.and(gauge(metrics.proposal_size.max())), "Size of this leader's largest proposal in bytes, or -1 before the first."),
        ("synced_non_voting_followers", leading.and_then(|it| gauge(it.synced_non_voting_followers)), "Non-voting followers that are synchronized with this leader."),
        ("last_client_response_size", gauge(metrics.client_response_size.last()), "Size of the last response in bytes, or -1 before the first."),
        ("max_client_response_size", gauge(metrics.client_response_size.max()), "Size of the largest response in bytes, or -1 before the first."),
        ("min_client_response_size", gauge(metrics.client_response_size.min()), "Size of the smallest response in bytes, or -1 before the first."),
        ("connection_drop_probability", gauge(format_double(report.connection_drop_probability)), "Probability that the connection throttle rejects a connect request."),
        ("outstanding_tls_handshake", gauge(report.tls_handshakes), "TLS handshakes in progress on the client ports."),
        // These only increase, but Apache ZooKeeper declares them as gauges.
        ("non_mtls_local_conn_count", gauge(metrics.non_mtls_local_conn_count.value()), "Plaintext client connections accepted from loopback addresses."),
        ("non_mtls_remote_conn_count", gauge(metrics.non_mtls_remote_conn_count.value()), "Plaintext client connections accepted from other addresses."),
    ];
    rows.into_iter().filter_map(|(name, value, help)| {
        let name = name.to_owned();
        value.map(|value| Metric { name, help, value })
    })
}

fn gauge<'a>(value: impl Display) -> Option<MetricValue<'a>> {
    Some(MetricValue::Gauge(value.to_string()))
}

/// Returns the recorded metrics, which do not depend on the server's role.
pub(crate) fn recorded_metrics(metrics: &Metrics) -> impl Iterator<Item = Metric<'_>> {
    let operations = metrics.operations.counts_by_metric_name().into_iter();
    let operations = operations.map(|(name, count)| {
        let name = format!("op_count_{name}");
        let help = match name.as_str() {
            "op_count_total" => "The sum of all other op_count metrics.",
            _ => "Requests of this type. Writes other than multi count only if they succeed.",
        };
        let value = MetricValue::Counter(count);
        Metric { name, help, value }
    });
    metrics.exported().chain(operations)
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
