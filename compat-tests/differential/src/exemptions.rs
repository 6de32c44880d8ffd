//! Counts the comparisons that were skipped or relaxed, apart from the fixed normalization rules.

use std::fmt;

/// How often each exemption was used.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExemptionCounts {
    /// Connections whose close the two clusters showed in different steps.
    pub late_closes: usize,
    /// `mntr` outputs that Apache cut short, so that Oxkeeper could have additional keys.
    pub truncated_mntr: usize,
    /// Closed connections that Apache still listed in `dump`.
    pub stale_connections: usize,
    /// Digests that could not be computed, because the type of a znode is unknown.
    pub unknown_digests: usize,
}

impl ExemptionCounts {
    /// Adds the counts in `other`.
    pub fn merge(&mut self, other: Self) {
        self.late_closes += other.late_closes;
        self.truncated_mntr += other.truncated_mntr;
        self.stale_connections += other.stale_connections;
        self.unknown_digests += other.unknown_digests;
    }
}

impl fmt::Display for ExemptionCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} closes in another step, {} truncated mntr outputs, {} stale connections in dump, \
             {} unknown digests",
            self.late_closes, self.truncated_mntr, self.stale_connections, self.unknown_digests
        )
    }
}
