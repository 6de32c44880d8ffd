//! `srvr` and `stat`: the server summary.
//!
//! Source: operations.md 3.3 and 3.6.

use std::fmt::Display;

use ox_metrics::{Metrics, REPORTED_VERSION, ServerReport};
use ox_replica::ServerMode;

use super::connections::{self, ConnectionReport};

/// Formats the response to the `srvr` command.
pub fn format_srvr_response(report: &ServerReport, metrics: &Metrics) -> String {
    let mut out = format_version_header(report);
    append_server_summary(&mut out, report, metrics);
    out
}

fn format_version_header(report: &ServerReport) -> String {
    let banner = match report.mode {
        ServerMode::ReadOnly => "READ-ONLY mode; serving only read-only clients\n",
        ServerMode::Standalone
        | ServerMode::Leader
        | ServerMode::Follower
        | ServerMode::Observer => "",
    };
    format!("Zookeeper version: {REPORTED_VERSION}\n{banner}")
}

/// Formats the response to the `stat` command.
pub fn format_stat_response(
    report: &ServerReport,
    metrics: &Metrics,
    connections: &[ConnectionReport],
) -> String {
    let mut out = format_version_header(report) + "Clients:\n";
    for connection in connections {
        connections::append_connection_summary(&mut out, connection);
    }
    out.push('\n');
    append_server_summary(&mut out, report, metrics);
    out
}

fn append_server_summary(out: &mut String, report: &ServerReport, metrics: &Metrics) {
    let mut line = |name: &str, value: &dyn Display| *out += &format!("{name}: {value}\n");
    let (min, average, max) = (
        metrics.latency.min(),
        metrics.latency.average_text(),
        metrics.latency.max(),
    );
    line(
        "Latency min/avg/max",
        &format_args!("{min}/{average}/{max}"),
    );
    line("Received", &metrics.packets_received.value());
    line("Sent", &metrics.packets_sent.value());
    line("Connections", &report.connections);
    line("Outstanding", &report.outstanding);
    line("Zxid", &report.zxid);
    line("Mode", &report.mode);
    line("Node count", &report.apache_compatible_znode_count());
    if report.mode == ServerMode::Leader {
        let sizes = &metrics.proposal_size;
        let (last, min, max) = (sizes.last(), sizes.min(), sizes.max());
        let sizes = format_args!("{last}/{min}/{max}").to_string();
        line("Proposal sizes last/min/max", &sizes);
    }
}
