//! The metrics that have no field in [`Metrics`](crate::Metrics) or
//! [`ServerReport`](crate::ServerReport), which are frozen.
//!
//! Invariant: each field appears in `mntr`, `monitor`, Prometheus and the reference page.

use crate::instruments::{Counter, Gauge};
use crate::registry::{Metric, MetricValue, metrics};

// The groups are `counters`, `gauges`, `summaries`, `basic_histograms` and `histograms`. A name that
// Apache ZooKeeper does not have starts with `ext_`, and such a counter ends with `_total`.
metrics! {
    /// The metrics that a server records in addition to [`Metrics`](crate::Metrics). Later releases
    /// add fields.
    #[non_exhaustive]
    pub struct ExtensionMetrics;

    counters {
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
        /// Requests that wait for their client to read, or for room for their responses, in bytes.
        ext_client_deferred_bytes: Gauge,
        /// The limit for those requests in bytes, at which connections with a full window stop receiving.
        ext_client_deferred_limit_bytes: Gauge,
        /// Large multiRead responses and ClickHouse's large messages, including reservations, in bytes.
        ext_client_large_read_bytes: Gauge,
        /// The limit for large reads in bytes, at which further ones wait.
        ext_client_large_read_limit_bytes: Gauge,
    }
}

impl ExtensionMetrics {
    /// Returns whether resident memory is close to the limit of the host or cgroup. That raises the
    /// memory alarm, as the tree does when it reaches its limit.
    pub fn has_resident_memory_alarm(&self) -> bool {
        self.ext_resident_memory_alarm.value() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitor::format_entries;

    metrics! {
        struct Sample;

        counters {
            /// A counter.
            events: Counter,
        }

        gauges {
            /// A gauge.
            known: Gauge,
            /// A gauge that is never set.
            unknown: Gauge,
        }
    }

    #[test]
    fn reset_clears_counters_and_keeps_gauges() {
        let sample = Sample::default();
        let values = || {
            let entries = format_entries(sample.exported()).into_iter();
            Vec::from_iter(entries.map(|(name, value)| format!("{name}={value}")))
        };
        sample.events.add(2);
        sample.known.set(Some(7));
        assert_eq!(values(), ["events=2", "known=7", "unknown=-1"]);
        sample.reset();
        assert_eq!(values(), ["events=0", "known=7", "unknown=-1"]);
    }
}
