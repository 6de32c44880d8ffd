//! Sizes the accounts for client memory, exports their use, and evicts at the output ceiling.

use ox_replica::{AccountLimits, Evictor};

use super::MemorySample;
use super::guard::alarm_threshold;
use crate::clients::table::OpenConnections;
use crate::context::ServerContext;

/// Handles one sample. Returns whether the output is so high that the next one must follow soon.
pub(super) fn on_sample(
    evictor: &mut Evictor,
    context: &ServerContext,
    sample: MemorySample,
) -> bool {
    let (memory, metrics) = (&context.clients.memory, &context.extension_metrics);
    let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    let usage = memory.usage();
    let resident = size(sample.resident.unwrap_or(0));
    let other_bytes = resident.saturating_sub(usage.output + usage.input);
    let limits = AccountLimits::for_memory(
        size(sample.available),
        size(alarm_threshold(sample.available)).saturating_sub(other_bytes),
        context.config.limits.jute_max_buffer,
    );
    memory.set_limits(limits);
    let now = context.clock.monotonic_ms();
    evictor.poll(memory, now, &mut OpenConnections(&context.clients.table));
    for (gauge, bytes) in [
        (&metrics.ext_client_output_bytes, usage.output),
        (&metrics.ext_client_output_limit_bytes, limits.output),
        (&metrics.ext_client_window_bytes, usage.windows),
        (&metrics.ext_client_input_bytes, usage.input),
        (&metrics.ext_client_input_limit_bytes, limits.input),
    ] {
        gauge.set(Some(bytes as u64));
    }
    usage.output > limits.output / 2
}
