//! The metrics that the server records for `srvr`, `stat`, `mntr` and Prometheus.
//!
//! All tasks share one registry and record requests in batches. Source: `ServerStats`,
//! `ServerMetrics`; operations.md 3.5 and 5.2.

use std::time::Duration;

use crate::histogram::Histogram;
use crate::hot_paths::HotPaths;
use crate::instruments::{BufferSizeStats, Counter, Gauge, Summary};
use crate::leader_changes::LeaderChangeCounters;
use crate::namespaces::NamespaceTable;
use crate::operations::OperationCounters;
use crate::peers::PeerStatsTable;
use crate::stages::StageLatencies;

/// A metric as `mntr`, the AdminServer and Prometheus export it.
pub(crate) struct Metric<'a> {
    pub(crate) name: String,
    pub(crate) help: &'static str,
    pub(crate) value: MetricValue<'a>,
}

/// The type and value of a metric.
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

macro_rules! metrics {
    (@new $kind:ident) => { $kind::default() };
    (@new $kind:ident $constructor:ident) => { $kind::$constructor() };
    (@value counters $field:expr) => { Some(MetricValue::Counter($field.value())) };
    (@value gauges $field:expr) => { Some(MetricValue::Gauge($field.value().to_string())) };
    (@value basic_histograms $field:expr) => { Some(MetricValue::Basic(&$field)) };
    (@value summaries $field:expr) => { Some(MetricValue::Summary(&$field)) };
    (@value histograms $field:expr) => { Some(MetricValue::Histogram(&$field)) };
    (@value custom $field:expr) => { None };
    (@reset gauges $field:expr) => {};
    (@reset $group:ident $field:expr) => { $field.reset() };
    (
        $(#[$attribute:meta])* $visibility:vis struct $registry:ident;
        $($group:ident { $(#[doc = $doc:literal] $name:ident: $kind:ident $(= $constructor:ident)?,)* })*
    ) => {
        $(#[$attribute])*
        #[derive(Debug)]
        $visibility struct $registry {
            $($(#[doc = $doc] pub $name: $kind,)*)*
        }

        impl Default for $registry {
            fn default() -> Self {
                Self { $($($name: metrics!(@new $kind $($constructor)?),)*)* }
            }
        }

        impl $registry {
            /// Returns the fields outside the `custom` group, in the order of their declaration.
            pub(crate) fn exported(&self) -> impl Iterator<Item = Metric<'_>> {
                let fields = [$($((stringify!($name), $doc, metrics!(@value $group self.$name)),)*)*];
                fields.into_iter().filter_map(|(name, help, value)| {
                    Some(Metric { name: name.to_owned(), help: help.trim_start(), value: value? })
                })
            }

            /// Resets all metrics except gauges, as `srst` does.
            $visibility fn reset(&self) {
                $($(metrics!(@reset $group self.$name);)*)*
            }
        }
    };
}

// Each field is exported under its name, with its comment as the Prometheus `HELP` text. Its group
// selects the `MetricValue`. The fields in `custom` are exported by `monitor.rs`, `prometheus.rs` or
// `extensions.rs` instead. A name that Apache ZooKeeper does not have starts with `ext_`, and such a
// counter ends with `_total`.
metrics! {
    /// The metrics that a server records.
    pub struct Metrics;

    counters {
        /// Failed authentication attempts.
        auth_failed_count: Counter,
        /// Clients that named this ensemble in the ensemble authentication scheme.
        ensemble_auth_success: Counter,
        /// Clients that were rejected for naming another ensemble.
        ensemble_auth_fail: Counter,
        /// Ensemble name checks that were skipped because the client or the server had no name.
        ensemble_auth_skip: Counter,
        /// Bytes of requests received from clients.
        bytes_received_count: Counter,
        /// Bytes of responses sent to clients, without their length prefixes.
        response_bytes: Counter,
        /// Bytes of watch events sent to clients, without their length prefixes.
        watch_bytes: Counter,
        /// Leader elections that this server started.
        looking_count: Counter,
        /// Connect requests.
        connection_request_count: Counter,
        /// Connections that were rejected by a limit or by the connection throttle.
        connection_rejected: Counter,
        /// Connections that their client closed or lost without closing its session.
        connection_drop_count: Counter,
        /// Requests that were rejected because of largeRequestMaxBytes.
        large_requests_rejected: Counter,
        /// Times that a request waited for a throttle.
        request_throttle_wait_count: Counter,
        /// Stale requests that the request throttle admitted.
        stale_requests: Counter,
        /// Stale requests that the request throttle dropped.
        stale_requests_dropped: Counter,
        /// Requests that failed with THROTTLEDOP.
        throttled_ops: Counter,
        /// Connections that timed out before requesting a session.
        sessionless_connections_expired: Counter,
        /// Sessions that expired.
        stale_sessions_expired: Counter,
        /// Failed TLS handshakes on the client ports.
        unsuccessful_handshake: Counter,
        /// Connections that were closed because too many TLS handshakes were in progress.
        tls_handshake_exceeded: Counter,
        /// Log syncs that took longer than fsync.warningthresholdms.
        fsync_threshold_exceed_count: Counter,
        /// AdminServer snapshot commands that failed.
        snapshot_error_count: Counter,
        /// AdminServer snapshot commands that were rate limited.
        snapshot_rate_limited_count: Counter,
        /// AdminServer restore commands that failed.
        restore_error_count: Counter,
        /// AdminServer restore commands that were rate limited.
        restore_rate_limited_count: Counter,
        /// Learners that this server synchronized with DIFF or TRUNC.
        diff_count: Counter,
        /// Learners that this server synchronized with a snapshot (SNAP).
        snap_count: Counter,
        /// Transactions that this server proposed as the leader.
        proposal_count: Counter,
        /// Transactions that this server committed as the leader.
        commit_count: Counter,
        /// Proposals that this server received as a learner.
        learner_proposal_received_count: Counter,
        /// Commits that this server received as a learner.
        learner_commit_received_count: Counter,
        /// Connect requests that resume an existing session.
        connection_revalidate_count: Counter,
        /// Session revalidations that learners requested from this leader.
        revalidate_count: Counter,
        /// Transactions after which the tree's digest differed from the leader's.
        digest_mismatches_count: Counter,
        /// Always 0, because an unrecoverable error stops the server.
        unrecoverable_error_count: Counter,
        /// Requests that this leader or standalone server received from its clients for the write path.
        prep_processor_request_queued: Counter,
        /// Transactions queued for the transaction log.
        sync_processor_request_queued: Counter,
        /// TTL znodes created, including those replayed at startup.
        ttl_node_created_count: Counter,
        /// TTL znodes deleted.
        ttl_node_deleted_count: Counter,
        /// Successful addAuth requests and SASL logins.
        ext_auth_success_total: Counter,
        /// Requests rejected by multiRead.maxOps or multiRead.maxResponseBytes.
        ext_multi_read_rejections_total: Counter,
    }

    gauges {
        /// Resident memory of the process without the page cache in bytes, or -1 if unknown.
        ext_anonymous_memory_bytes: Gauge,
        /// 1 if anonymous resident memory is close to the limit of the host or cgroup, otherwise 0.
        ext_resident_memory_alarm: Gauge,
        /// 1 if a file that a restart needs is missing, replaced or damaged, otherwise 0.
        ext_files_alarm: Gauge,
        /// 1 if the next start would fail, or would use other directories or another `myid`, otherwise 0.
        ext_restart_alarm: Gauge,
        /// Unsent responses and watch events of all clients, in bytes.
        ext_client_output_bytes: Gauge,
        /// The ceiling for that output in bytes. At the ceiling, large responses wait and slow clients are disconnected.
        ext_client_output_limit_bytes: Gauge,
        /// Bytes below the ceiling that are reserved for pipelined reads which wait for earlier writes.
        ext_client_window_bytes: Gauge,
        /// Requests that are being received or wait for the disk or the quorum, in bytes.
        ext_client_input_bytes: Gauge,
        /// The limit for that input in bytes, at which further large requests wait.
        ext_client_input_limit_bytes: Gauge,
        /// Requests that wait for their client to read, for room for their responses, or for a move, in bytes.
        ext_client_deferred_bytes: Gauge,
        /// The limit for those requests in bytes, at which connections with a full window stop receiving.
        ext_client_deferred_limit_bytes: Gauge,
        /// Large multiRead responses and ClickHouse's large messages, including reservations, in bytes.
        ext_client_large_read_bytes: Gauge,
        /// The limit for large reads in bytes, at which further ones wait.
        ext_client_large_read_limit_bytes: Gauge,
    }

    basic_histograms {
        /// Duration of leader elections, in milliseconds.
        election_time: Histogram,
        /// Time to sync the transaction log, in milliseconds.
        fsynctime: Histogram = fractional,
        /// Time to write a snapshot, in milliseconds.
        snapshottime: Histogram,
        /// Time to load the database at startup, in milliseconds.
        dbinittime: Histogram,
        /// Time to load the snapshot at startup, in milliseconds.
        startup_snap_load_time: Histogram,
        /// Time to replay the transaction log at startup, in milliseconds.
        startup_txns_load_time: Histogram,
        /// Transactions replayed at startup.
        startup_txns_loaded: Histogram,
        /// Time to store the snapshot of an AdminServer restore command, in milliseconds.
        restore_time: Histogram,
        /// Time to append a batch to the transaction log, without syncing it, in milliseconds.
        sync_process_time: Histogram = fractional,
        /// Time without a quorum before this member served again, in milliseconds.
        unavailable_time: Histogram,
        /// Time without a quorum before this member served as the leader, in milliseconds.
        leader_unavailable_time: Histogram,
        /// Time from the end of an election until this follower served, in milliseconds.
        follower_sync_time: Histogram,
        /// Time from the end of an election until this observer served, in milliseconds.
        observer_sync_time: Histogram,
    }

    summaries {
        /// Tokens missing from the connection throttle's bucket after each accepted connect request.
        connection_token_deficit: Summary,
        /// Snapshot synchronizations in progress, sampled when one starts.
        inflight_snap_count: Summary,
        /// DIFF and TRUNC synchronizations in progress, sampled when one starts.
        inflight_diff_count: Summary,
        /// Transactions per sync of the transaction log.
        sync_processor_batch_size: Summary,
        /// Watches triggered per znode creation.
        node_created_watch_count: Summary,
        /// Watches triggered per znode deletion.
        node_deleted_watch_count: Summary,
        /// Watches triggered per data change.
        node_changed_watch_count: Summary,
        /// Watches triggered per change of a znode's children.
        node_children_watch_count: Summary,
    }

    histograms {
        /// Latency of writes and session creations, in milliseconds.
        updatelatency: Histogram = fractional,
        /// Read latency, in milliseconds.
        readlatency: Histogram = fractional,
        /// Time from a transaction's creation until it is applied on this server, in milliseconds.
        propagation_latency: Histogram,
        /// Time from a transaction's creation until this learner receives its proposal, in milliseconds.
        proposal_latency: Histogram,
        /// Time from a transaction's creation until it is durable on this member, in milliseconds.
        proposal_ack_creation_latency: Histogram,
        /// Time that those requests waited before they were validated, in milliseconds.
        prep_processor_queue_time_ms: Histogram = fractional,
        /// Time to flush and sync a batch of the transaction log, in milliseconds.
        sync_processor_queue_flush_time_ms: Histogram = fractional,
        /// Time from queueing a transaction for the log until it is durable, in milliseconds.
        sync_processor_queue_and_flush_time_ms: Histogram = fractional,
        /// Time that requests waited for request_throttle_max_requests, in milliseconds.
        request_throttle_queue_time_ms: Histogram = fractional,
        /// Time from a transaction's creation until this leader commits it, in milliseconds.
        quorum_ack_latency: Histogram,
        /// Time from a transaction's creation until this learner receives its commit, in milliseconds.
        commit_propagation_latency: Histogram,
    }

    custom {
        /// Packets received from clients: requests, connect requests and four-letter words.
        packets_received: Counter,
        /// Packets sent to clients: responses and watch events.
        packets_sent: Counter,
        /// Request latency, in milliseconds.
        latency: Summary,
        /// The acknowledgement latency and progress of each member.
        peers: PeerStatsTable,
        /// The time that writes of this server's clients spend in each stage.
        stages: StageLatencies,
        /// The most requested paths.
        hot_paths: HotPaths,
        /// Reads, writes and quota errors by namespace.
        namespaces: NamespaceTable,
        /// Requests that reached the threshold of the slow request log.
        slow_requests: Counter,
        /// The times that a connection's input was held.
        input_holds: Counter,
        /// Response sizes, in bytes.
        client_response_size: BufferSizeStats,
        /// Sizes of the transactions that this member has logged in its current role, in bytes.
        proposal_size: BufferSizeStats,
        /// Plaintext client connections accepted from loopback addresses.
        non_mtls_local_conn_count: Counter,
        /// Plaintext client connections accepted from other addresses.
        non_mtls_remote_conn_count: Counter,
        /// Time to sync the transaction log, in microseconds.
        log_sync: Histogram,
        /// Client connections that were kept or closed when the leader changed.
        leader_changes: LeaderChangeCounters,
        /// Requests by operation.
        operations: OperationCounters,
    }
}

impl Metrics {
    /// Returns whether resident memory is close to the limit of the host or cgroup. That raises the
    /// memory alarm, as the tree does when it reaches its limit.
    pub fn has_resident_memory_alarm(&self) -> bool {
        self.ext_resident_memory_alarm.value() > 0
    }

    /// Records `times` completed reads with the same latency.
    #[inline]
    pub fn record_reads(&self, latency_micros: u64, times: u64) {
        self.record_latency(latency_micros, times);
        self.readlatency.record_fractional_ms(latency_micros, times);
    }

    /// Records `times` completed writes with the same latency.
    #[inline]
    pub fn record_writes(&self, latency_micros: u64, times: u64) {
        self.record_latency(latency_micros, times);
        self.updatelatency
            .record_fractional_ms(latency_micros, times);
    }

    /// Resets `latency` after an election, as Apache ZooKeeper does by creating new `ServerStats`.
    /// The requests that were held meanwhile are left out of it, whenever they are answered.
    pub fn on_role_started(&self) {
        self.leader_changes.on_role_started();
        self.latency.reset();
    }

    #[inline]
    fn record_latency(&self, micros: u64, times: u64) {
        // A held request took longer than any since the reset, so only a new maximum needs the clock.
        let was_held = self.latency.max_thousandths() < micros
            && self.leader_changes.was_held(Duration::from_micros(micros));
        if !was_held {
            self.latency.record_thousandths(micros, times);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instruments::tests::summary_values;

    #[test]
    fn new_role_resets_only_the_overall_latency_and_omits_held_requests() {
        const HOUR_MICROS: u64 = 3_600_000_000;
        let metrics = Metrics::default();
        metrics.record_writes(HOUR_MICROS, 1);
        assert_eq!(metrics.latency.count(), 1);
        metrics.on_role_started();
        metrics.record_writes(HOUR_MICROS, 2);
        metrics.record_reads(HOUR_MICROS, 4);
        assert_eq!(summary_values(&metrics.latency), [0; 4]);
        assert_eq!(metrics.updatelatency.summary().count(), 3);
        assert_eq!(metrics.readlatency.summary().count(), 4);

        // A request that has taken all the time since the election is still counted.
        let received = std::time::Instant::now();
        std::thread::sleep(Duration::from_millis(2));
        metrics.record_writes(received.elapsed().as_micros().try_into().unwrap(), 1);
        assert_eq!(metrics.latency.count(), 1);
        assert!(2 <= metrics.latency.max());
    }

    #[test]
    fn reset_clears_counters_and_keeps_gauges() {
        let metrics = Metrics::default();
        let value_of = |name: &str| {
            let mut entries = crate::monitor::format_entries(metrics.exported()).into_iter();
            entries.find(|entry| entry.0 == name).unwrap().1
        };
        let names = [
            "ext_auth_success_total",
            "ext_client_input_bytes",
            "ext_files_alarm",
        ];
        metrics.ext_auth_success_total.add(2);
        metrics.ext_client_input_bytes.set(Some(7));
        assert_eq!(names.map(value_of), ["2", "7", "-1"]);
        metrics.reset();
        assert_eq!(names.map(value_of), ["0", "7", "-1"]);
    }

    #[test]
    fn reset_clears_recorded_values() {
        let metrics = Metrics::default();
        metrics.packets_sent.add(3);
        metrics.record_reads(2000, 5);
        metrics.record_writes(8000, 1);
        metrics.client_response_size.record(3);
        assert_eq!(summary_values(&metrics.latency), [6, 18, 2, 8]);
        metrics.reset();
        assert_eq!(metrics.packets_sent.value(), 0);
        assert_eq!(
            [
                summary_values(&metrics.latency),
                summary_values(metrics.updatelatency.summary())
            ],
            [[0; 4]; 2]
        );
        assert_eq!(
            (
                metrics.readlatency.percentile(999),
                metrics.client_response_size.max()
            ),
            (0, -1)
        );
    }
}
