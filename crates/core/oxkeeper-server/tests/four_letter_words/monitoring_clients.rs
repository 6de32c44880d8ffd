//! Checks the assumptions that monitoring tools and clients make about the responses.

use std::collections::BTreeMap;

use ox_metrics::REPORTED_VERSION;
use ox_server::four_letter::*;
use regex::Regex;

use crate::four_letter_words::{
    build_connection_reports, build_metrics, build_mntr_fixture, build_standalone_report,
};

/// Checks that the kazoo client can parse the server version. Kazoo reads at most 8192 bytes of the
/// response in a single read, and parses the leading digits and dots of the version string.
#[test]
fn kazoo_finds_the_version() {
    let ours = format_envi_response(&RuntimeEnvironment::current());
    assert!(ours.len() <= 8192);
    let version = ours
        .lines()
        .find_map(|line| line.strip_prefix("zookeeper.version="))
        .unwrap();
    let digits = Regex::new(r"^\d+(\.\d+)*").unwrap().find(version).unwrap();
    let parts: Vec<u32> = digits
        .as_str()
        .split('.')
        .map(|part| part.parse().unwrap())
        .collect();
    assert_eq!(parts, [3, 10, 0]);
}

/// Checks that the keys that Nagios needs are in the first 2 KiB of the response. Its plugin
/// `check_zookeeper.py` reads at most 2048 bytes in a single read, splits each line at tabs, and
/// parses values as integers where possible.
#[test]
fn nagios_keys_are_in_first_2_kib() {
    let (_, ours) = build_mntr_fixture();
    let end = ours.len().min(2048);
    let values: BTreeMap<_, _> = ours[..end]
        .split('\n')
        .filter_map(|line| line.split_once('\t'))
        .collect();
    for key in [
        "packets_received",
        "packets_sent",
        "num_alive_connections",
        "outstanding_requests",
        "znode_count",
        "watch_count",
        "ephemerals_count",
        "approximate_data_size",
        "open_file_descriptor_count",
        "max_file_descriptor_count",
        "max_latency",
        "min_latency",
    ] {
        let value = values[&*format!("zk_{key}")];
        assert!(value.parse::<i64>().is_ok(), "{key} {value}");
    }
    assert_eq!(values["zk_server_state"], "standalone");
}

/// Checks that every line of the response has the format that Telegraf expects. Telegraf reports no
/// metrics at all if any line does not match.
#[test]
fn telegraf_accepts_every_line() {
    let (_, ours) = build_mntr_fixture();
    let line = Regex::new(r"^zk_(\w+)\s+([\w\.\-]+)").unwrap();
    for text in ours.lines() {
        assert!(line.is_match(text), "{text}");
    }
    assert_eq!(
        &line.captures(ours.lines().nth(1).unwrap()).unwrap()[2],
        "standalone"
    );
}

/// Older metrics exporters split each line of the `mntr` output at whitespace and use the second
/// field as the value.
#[test]
fn exporters_find_a_value_in_every_line() {
    let (_, ours) = build_mntr_fixture();
    for line in ours.lines().filter(|line| !line.starts_with("zk_version")) {
        let fields: Vec<_> = line.split_whitespace().collect();
        assert_eq!(fields.len(), 2, "{line}");
        let is_number = fields[1].parse::<f64>().is_ok();
        assert_eq!(is_number, fields[0] != "zk_server_state", "{line}");
    }
}

/// Datadog's ZooKeeper check parses the `stat` output line by line and expects the lines in this
/// order.
#[test]
fn datadog_reads_stat() {
    let text = format_stat_response(
        &build_standalone_report(),
        &build_metrics(66, 87),
        &build_connection_reports(60_882),
    );
    let mut lines = text.lines();
    let version = lines.next().unwrap();
    assert!(
        Regex::new(r"^Zookeeper version: .*\d+\.\d+\.\d+")
            .unwrap()
            .is_match(version)
    );
    assert_eq!(lines.next(), Some("Clients:"));
    let client =
        Regex::new(r"^ /\d+\.\d+\.\d+\.\d+:\d+\[[0-9a-f]\]\(queued=\d+,recved=\d+,sent=\d+\)$");
    let client = client.unwrap();
    assert_eq!(
        lines
            .by_ref()
            .take_while(|line| client.is_match(line))
            .count(),
        3
    );
    let latency = Regex::new(r"^Latency min/avg/max: \d+/\d+(\.\d+)?/\d+$").unwrap();
    assert!(latency.is_match(lines.next().unwrap()));
    for name in [
        "Received",
        "Sent",
        "Connections",
        "Outstanding",
        "Zxid",
        "Mode",
        "Node count",
    ] {
        let (key, value) = lines.next().unwrap().split_once(": ").unwrap();
        assert_eq!(key, name);
        match name {
            "Mode" => assert_eq!(value, "standalone"),
            "Zxid" => assert!(i64::from_str_radix(&value[2..], 16).is_ok()),
            _ => assert!(value.parse::<u64>().is_ok(), "{key} {value}"),
        }
    }
    assert_eq!(lines.next(), None);
}

/// Checks that the version string has Apache ZooKeeper's format, including the build date.
/// Metricbeat and Datadog search the response for a three-part version number.
#[test]
fn version_has_apache_format() {
    let form = r"^3\.10\.0-oxkeeper-\d+\.\d+\.\d+, built on \d{4}-\d\d-\d\d \d\d:\d\d UTC$";
    assert!(Regex::new(form).unwrap().is_match(REPORTED_VERSION));
}
