//! Formats the reports that ClickHouse's system tables and Keeper's health checks read.

use ox_metrics::{Metrics, ServerReport, monitor};
use ox_proto::Zxid;
use ox_proto::clickhouse::{Feature, FeatureSet};
use ox_txnlog::{list_log_files, list_snapshot_files};

use crate::four_letter::{self, DirectorySizes};
use crate::storage::ServerStorage;

pub(super) fn format_ftfl_response(features: FeatureSet) -> String {
    let line = |feature: Feature| {
        let is_offered = u8::from(features.contains(feature));
        format!("{}\t{is_offered}\n", feature.name())
    };
    Feature::ALL.iter().copied().map(line).collect()
}

/// Formats the response to `lgif`. A member that has a leader applies each commit as it arrives, so
/// the last applied zxid stands for all positions at the end of the log.
pub(super) fn format_lgif_response(storage: &ServerStorage) -> String {
    let dirs = &storage.dirs;
    let logs = list_log_files(dirs.disk(), &dirs.log).unwrap_or_default();
    let first = logs.first().map_or(Zxid::ZERO, |(_, zxid)| *zxid);
    let snapshots = list_snapshot_files(dirs).unwrap_or_default();
    let snapshot = snapshots.first().map_or(Zxid::ZERO, |file| file.zxid);
    let last = storage.database.read().tree.last_zxid();
    let lines = [
        ("first_log_idx", first.0),
        ("first_log_term", first.epoch().into()),
        ("last_log_idx", last.0),
        ("last_log_term", last.epoch().into()),
        ("last_committed_log_idx", last.0),
        ("leader_committed_log_idx", last.0),
        ("target_committed_log_idx", last.0),
        ("last_snapshot_idx", snapshot.0),
    ];
    lines
        .map(|(key, value)| format!("{key}\t{value}\n"))
        .concat()
}

/// Formats the response to `mntr`. ClickHouse parses `zk_avg_latency` as an integer, and identifies
/// the leader by `zk_followers`, which Apache ZooKeeper no longer reports.
pub(crate) fn format_mntr_response(report: &ServerReport, metrics: &Metrics) -> String {
    let leading = report.peer.as_ref().and_then(|peer| peer.leading.as_ref());
    let mut out = String::new();
    for (key, mut value) in monitor::collect_monitor_entries(report, metrics) {
        match (key.as_str(), leading) {
            ("avg_latency", _) => {
                let latency = &metrics.latency;
                let average = latency.sum().checked_div(latency.count());
                value = average.unwrap_or(0).to_string();
            }
            ("learners", Some(leading)) => {
                let followers = leading.synced_followers + leading.synced_non_voting_followers;
                out += &format!("zk_followers\t{followers}\n");
            }
            _ => {}
        }
        out += &format!("zk_{key}\t{value}\n");
    }
    out
}

/// Formats the response to `dirs`, with each size under both Apache's and Keeper's name.
pub(crate) fn format_dirs_response(sizes: DirectorySizes) -> String {
    let (data, log) = (sizes.data, sizes.log);
    let apache = four_letter::format_dirs_response(sizes);
    format!("{apache}snapshot_dir_size: {data}\nlog_dir_size: {log}\n")
}
