//! Sizes the accounts for client memory, exports their use, and evicts at the output ceiling.

use std::cmp::Reverse;

use ox_replica::{AccountLimits, ClickHouseExtensions, Evictor, OutputHolders as _};

use super::MemorySample;
use super::guard::alarm_threshold;
use crate::clients::table::OpenConnections;
use crate::context::ServerContext;
use ox_net::LogRateLimiter;

/// The number of clients that a warning names.
const NAMED_HOLDERS: usize = 3;

#[derive(Default)]
pub(super) struct ClientMemoryMonitor {
    evictor: Evictor,
    warnings: LogRateLimiter,
}

impl ClientMemoryMonitor {
    /// Handles one sample. Returns whether the output is so high that the next one must follow soon.
    pub(super) fn on_sample(&mut self, context: &ServerContext, sample: MemorySample) -> bool {
        let (memory, metrics) = (&context.clients.memory, &context.metrics);
        let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        let usage = memory.usage();
        let resident = size(sample.resident.unwrap_or(0));
        // The reservations for large reads are not all resident.
        let other_bytes = resident.saturating_sub(usage.output + usage.deferred + usage.input);
        let limits = AccountLimits::for_memory(
            size(sample.available),
            size(alarm_threshold(sample.available)).saturating_sub(other_bytes),
            context.config.limits.jute_max_buffer,
            (context.clickhouse.as_ref()).map_or(0, ClickHouseExtensions::max_reservation),
        );
        memory.set_limits(limits);
        for (gauge, bytes) in [
            (&metrics.ext_client_output_bytes, usage.output),
            (&metrics.ext_client_output_limit_bytes, limits.output),
            (&metrics.ext_client_window_bytes, usage.windows),
            (&metrics.ext_client_input_bytes, usage.input),
            (&metrics.ext_client_input_limit_bytes, limits.input),
            (&metrics.ext_client_deferred_bytes, usage.deferred),
            (&metrics.ext_client_deferred_limit_bytes, limits.deferred),
            (&metrics.ext_client_large_read_bytes, usage.large_reads),
            (
                &metrics.ext_client_large_read_limit_bytes,
                limits.large_reads,
            ),
        ] {
            gauge.set(Some(bytes as u64));
        }
        let connections = &mut OpenConnections(&context.clients.table);
        let now = context.clock.monotonic_ms();
        if self.evictor.poll(memory, now, connections) && self.warnings.record_event().is_some() {
            tracing::warn!(
                output_bytes = usage.output,
                limit_bytes = limits.output,
                largest = describe_largest_holders(connections),
                "large responses are waiting: the unsent output of all clients is at its limit"
            );
        }
        memory.is_output_high()
    }
}

fn describe_largest_holders(connections: &mut OpenConnections<'_>) -> String {
    let mut holdings = connections.holdings();
    holdings.sort_by_key(|(_, holding)| Reverse(holding.bytes));
    let largest = holdings.iter().take(NAMED_HOLDERS);
    let texts =
        largest.map(|(client, holding)| format!("{} ({} bytes)", client.address, holding.bytes));
    Vec::from_iter(texts).join(", ")
}
