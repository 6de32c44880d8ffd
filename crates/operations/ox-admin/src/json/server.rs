//! JSON output of `configuration`, `environment`, `monitor`, `server_stats` and `stats`.

use ox_metrics::{BufferSizeStats, Metrics, REPORTED_VERSION, ServerReport};
use ox_replica::ServerMode;
use ox_server::four_letter::{ConfReport, ConnectionReport, DirectorySizes, RuntimeEnvironment};
use serde_json::{Value, json};

use super::ResponseFields;
use super::connections::{DetailLevel, connections_json};

/// Returns the fields of the `conf` response, except for the ensemble settings.
pub(crate) fn configuration_json(report: &ConfReport) -> ResponseFields {
    let or_none = |number: Option<u32>| number.map_or(-1, i64::from);
    ResponseFields::from([
        (
            "client_port",
            json!(or_none(report.client_port.map(u32::from))),
        ),
        ("data_dir", json!(report.data_dir.to_string_lossy())),
        ("data_log_dir", json!(report.data_log_dir.to_string_lossy())),
        ("tick_time", json!(report.tick.as_millis())),
        ("max_client_cnxns", json!(report.max_client_connections)),
        (
            "min_session_timeout",
            json!(report.min_session_timeout.as_millis()),
        ),
        (
            "max_session_timeout",
            json!(report.max_session_timeout.as_millis()),
        ),
        (
            "server_id",
            json!(report.member.as_ref().map_or(0, |own| own.id.0)),
        ),
        ("client_port_listen_backlog", json!(or_none(report.backlog))),
    ])
}

/// Returns the fields of the `envi` response.
pub(crate) fn environment_json(environment: &RuntimeEnvironment) -> ResponseFields {
    let mut fields = ResponseFields::default();
    for (key, value) in environment.to_key_value_pairs() {
        fields.push_field(key, value);
    }
    fields
}

/// Returns the fields of the `mntr` response, with numeric values as JSON numbers.
pub(crate) fn monitor_json(report: &ServerReport, metrics: &Metrics) -> ResponseFields {
    let mut fields = ResponseFields::default();
    for (key, value) in ox_metrics::monitor::collect_monitor_entries(report, metrics) {
        let number = value.parse::<Value>().ok().filter(Value::is_number);
        fields.push_field(key, number.unwrap_or(Value::String(value)));
    }
    fields
}

/// Returns the fields of the `server_stats` response, which include everything that the `srvr`
/// four-letter word reports.
pub(crate) fn server_stats_json(
    report: &ServerReport,
    metrics: &Metrics,
    sizes: DirectorySizes,
) -> ResponseFields {
    let average = metrics.latency.average_text();
    let stats = json!({
        "packets_sent": metrics.packets_sent.value(),
        "packets_received": metrics.packets_received.value(),
        "fsync_threshold_exceed_count": metrics.fsync_threshold_exceed_count.value(),
        "client_response_stats": buffer_sizes_json(&metrics.client_response_size),
        "provider_null": false,
        "server_state": report.mode.to_string(),
        "outstanding_requests": report.outstanding,
        "min_latency": metrics.latency.min(),
        "avg_latency": average.parse::<f64>().unwrap_or_default(),
        "max_latency": metrics.latency.max(),
        "data_dir_size": sizes.data,
        "log_dir_size": sizes.log,
        "last_processed_zxid": report.zxid.0,
        "num_alive_client_connections": report.connections,
        "auth_failed_count": metrics.auth_failed_count.value(),
        "non_mtlsremote_conn_count": 0,
        "non_mtlslocal_conn_count": 0,
        "uptime": report.uptime.as_millis(),
    });
    let mut fields = ResponseFields::from([
        ("version", json!(REPORTED_VERSION)),
        ("read_only", json!(report.mode == ServerMode::ReadOnly)),
        ("server_stats", stats),
        (
            "client_response",
            buffer_sizes_json(&metrics.client_response_size),
        ),
    ]);
    if report.mode == ServerMode::Leader {
        fields.push_field("proposal_stats", buffer_sizes_json(&metrics.proposal_size));
    }
    fields.push_field("node_count", report.apache_compatible_znode_count());
    fields
}

/// Returns the fields of the `stats` response, which include everything that the `stat` four-letter
/// word reports.
pub(crate) fn stats_json(
    report: &ServerReport,
    metrics: &Metrics,
    sizes: DirectorySizes,
    clients: &[ConnectionReport],
) -> ResponseFields {
    let mut fields = server_stats_json(report, metrics, sizes);
    fields
        .0
        .extend(connections_json(clients, DetailLevel::Brief).0);
    fields
}

fn buffer_sizes_json(sizes: &BufferSizeStats) -> Value {
    json!({
        "last_buffer_size": sizes.last(),
        "min_buffer_size": sizes.min(),
        "max_buffer_size": sizes.max(),
    })
}
