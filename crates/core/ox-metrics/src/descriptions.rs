//! The description of each metric, for Prometheus `HELP` lines and the generated reference.

use crate::registry::Metrics;

/// Returns the description of a metric, or its name if it has none.
pub(crate) fn describe_metric(name: &str) -> &str {
    let recorded = Metrics::DESCRIPTIONS.iter();
    if let Some((_, text)) = recorded
        .chain(SAMPLED_METRIC_DESCRIPTIONS)
        .find(|(other, _)| *other == name)
    {
        return text.trim_start();
    }
    match name.starts_with("op_count_") {
        true => "Requests of this type. Writes other than multi count only if they succeed.",
        false => name,
    }
}

/// Descriptions of the metrics that are not fields of [`Metrics`]. The `zk_ext_` metrics are
/// described in the code that exports them.
#[rustfmt::skip]
const SAMPLED_METRIC_DESCRIPTIONS: &[(&str, &str)] = &[
    ("version", "The compatible Apache ZooKeeper release, the Oxkeeper version and the release date."),
    ("server_state", "The role: standalone, leader, follower, observer or read-only."),
    ("peer_state", "The role and the Zab phase of an ensemble member."),
    ("observer_master_id", "The ID of the server that this observer replicates from."),
    ("avg_latency", "Average request latency, in milliseconds."),
    ("max_latency", "Maximum request latency, in milliseconds."),
    ("min_latency", "Minimum request latency, in milliseconds."),
    ("num_alive_connections", "Open client connections."),
    ("outstanding_requests", "Requests that were submitted to the write path and have no response yet."),
    ("znode_count", "Znodes. The root counts twice, as in Apache ZooKeeper."),
    ("watch_count", "Data and child watches on this server."),
    ("ephemerals_count", "Ephemeral znodes."),
    ("approximate_data_size", "Total size of all paths and values, in bytes."),
    ("open_file_descriptor_count", "Open file descriptors, or -1 if unknown."),
    ("max_file_descriptor_count", "The limit on open file descriptors, or -1 if unknown."),
    ("global_sessions", "Sessions that are replicated to all servers."),
    ("local_sessions", "Sessions that exist only on this server."),
    ("uptime", "Time since the server took its current role, in milliseconds."),
    ("quorum_size", "Voting members of the ensemble."),
    ("learners", "Followers and observers that are synchronized with this leader."),
    ("synced_followers", "Voting followers that are synchronized with this leader."),
    ("synced_non_voting_followers", "Non-voting followers that are synchronized with this leader."),
    ("synced_observers", "Observers that are synchronized with this leader or observer master."),
    ("pending_syncs", "Sync requests from learners that are waiting for a commit on this leader."),
    ("leader_uptime", "Time since this server became the leader, in milliseconds."),
    ("last_proposal_size", "Size of this leader's last proposal in bytes, or -1 before the first."),
    ("min_proposal_size", "Size of this leader's smallest proposal in bytes, or -1 before the first."),
    ("max_proposal_size", "Size of this leader's largest proposal in bytes, or -1 before the first."),
    ("last_client_response_size", "Size of the last response in bytes, or -1 before the first."),
    ("min_client_response_size", "Size of the smallest response in bytes, or -1 before the first."),
    ("max_client_response_size", "Size of the largest response in bytes, or -1 before the first."),
    ("connection_drop_probability", "Probability that the connection throttle rejects a connect request."),
    ("outstanding_tls_handshake", "TLS handshakes in progress on the client ports."),
    ("op_count_total", "The sum of all other op_count metrics."),
    ("ack_latency", "On a leader, time from a proposal to its acknowledgement by each server, in milliseconds."),
    ("quota_count_limit_per_namespace", "Sum of the znode quotas below a top-level znode."),
    ("quota_bytes_limit_per_namespace", "Sum of the byte quotas below a top-level znode."),
    ("quota_count_usage_per_namespace", "Znodes that count against the quotas below a top-level znode."),
    ("quota_bytes_usage_per_namespace", "Bytes that count against the quotas below a top-level znode."),
    ("read_per_namespace", "Size of the path and response of successful single-znode reads below a top-level znode, in bytes."),
    ("write_per_namespace", "Size of the path, value and stat of applied creates, data changes and deletes below a top-level znode, in bytes."),
    ("quota_exceeded_error_per_namespace", "Writes below a top-level znode that this leader rejected because of a hard quota."),
    ("process_cpu_seconds_total", "User and system CPU time, in seconds."),
    ("process_start_time_seconds", "Start time of the process, in seconds since the Unix epoch."),
    ("process_open_fds", "Open file descriptors."),
    ("process_max_fds", "The limit on open file descriptors."),
    ("process_virtual_memory_bytes", "Virtual memory size, in bytes."),
    ("process_resident_memory_bytes", "Resident set size, in bytes."),
    ("jvm_threads_current", "Threads of the process."),
    ("jvm_threads_deadlocked", "Always 0; present for dashboards that expect a JVM."),
    ("jvm_threads_state", "Threads that are running or waiting for I/O (RUNNABLE), and all others (WAITING)."),
    ("jvm_memory_bytes_used", "Resident set size, in bytes (the name before ZooKeeper 3.10)."),
    ("jvm_memory_used_bytes", "Resident set size, in bytes."),
    ("jvm_memory_pool_bytes_used", "Resident set size, in bytes (the name before ZooKeeper 3.10)."),
    ("jvm_memory_pool_used_bytes", "Resident set size, in bytes."),
    ("jvm_memory_bytes_max", "The host's memory or a lower cgroup limit, in bytes (the name before ZooKeeper 3.10)."),
    ("jvm_memory_max_bytes", "The host's memory or a lower cgroup limit, in bytes."),
    ("jvm_memory_pool_allocated_bytes_total", "Total size of the pages mapped by minor page faults, in bytes."),
    ("jvm_gc_collection_seconds", "Always 0; present for dashboards that expect a JVM."),
];
