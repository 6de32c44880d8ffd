//! The sizes and times that bound one client connection, and the limits of the accounts.

/// Each account's limit is one part of the available memory in this many, or [`OUTPUT_PARTS`] of them.
const MEMORY_PARTS: usize = 8;
const OUTPUT_PARTS: usize = 2;
const MAX_PART_BYTES: usize = 1 << 30;

/// The number of maximum-size requests that fit in each account.
const MIN_PACKETS: usize = 4;
const MIN_ACCOUNT_BYTES: usize = 16 << 20;

/// The number of the largest requests or responses that fit in the account for large reads. Requests are
/// admitted only within the first, so that they leave room for their responses.
pub(super) const MIN_LARGE_MESSAGES: usize = 2;
const MIN_LARGE_READ_ACCOUNT_BYTES: usize = 128 << 20;

/// The limits of the accounts, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountLimits {
    /// The ceiling for responses and watch events.
    pub output: usize,
    /// The limit for requests that wait for their connection's output.
    pub deferred: usize,
    /// The limit for other requests.
    pub input: usize,
    /// The limit for large reads.
    pub large_reads: usize,
}

impl AccountLimits {
    /// Returns the limits for a process that may use `available` bytes, of which the accounts can take
    /// `spare` without raising the memory alarm. `max_packet` is `jute.maxbuffer`, and `max_large_message`
    /// is the memory for the largest of ClickHouse's requests and responses.
    pub fn for_memory(
        available: usize,
        spare: usize,
        max_packet: usize,
        max_large_message: usize,
    ) -> Self {
        // The other three accounts get one part each.
        let part = (available / MEMORY_PARTS).min(spare / (OUTPUT_PARTS + 3));
        let part = part.min(MAX_PART_BYTES);
        let minimum = MIN_ACCOUNT_BYTES.max(max_packet.saturating_mul(MIN_PACKETS));
        let large_read = (max_large_message + 1).saturating_mul(MIN_LARGE_MESSAGES);
        Self {
            output: minimum.max(part * OUTPUT_PARTS),
            deferred: minimum.max(part),
            input: minimum.max(part),
            large_reads: MIN_LARGE_READ_ACCOUNT_BYTES.max(large_read).max(part),
        }
    }
}

/// The thresholds of a connection's flow control. The simulator lowers them, so that a few small
/// requests reach them.
#[derive(Debug)]
pub struct FlowLimits {
    /// The number of bytes after which a batch of reads ends.
    pub output_bytes: usize,
    /// The maximum number of requests in flight in the core.
    pub requests_in_flight: usize,
    /// The maximum size of the window, which holds the unsent responses and the reads in the core.
    pub window_bytes: usize,
    /// The size of the window that every connection gets while the output is below its ceiling.
    pub min_window_bytes: usize,
    /// The number of bytes that may be received without waiting for a turn or for memory. The default
    /// holds at most about 500 requests.
    pub free_input_bytes: usize,
    /// The number of bytes that may be received in a turn, or while the connection is paused.
    pub input_bytes: usize,
    /// The size up to which a response waits neither for memory nor for a transfer turn. Nor does a request,
    /// once all of it has arrived.
    pub small_message_bytes: usize,
    /// How long a client may stall before it is disconnected to free memory. The default is longer than
    /// most GC pauses.
    pub stall_timeout_ms: i64,
    /// How much of an upload must arrive within that time. The default is about 26 kbit/s.
    pub min_upload_bytes: usize,
}

impl FlowLimits {
    /// The server's limits.
    pub const DEFAULT: Self = Self {
        output_bytes: 512 << 10,
        requests_in_flight: 1024,
        window_bytes: 16 << 20,
        min_window_bytes: 64 << 10,
        free_input_bytes: 8 << 10,
        input_bytes: 64 << 10,
        small_message_bytes: 64 << 10,
        stall_timeout_ms: 5000,
        min_upload_bytes: 16 << 10,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_the_available_and_the_spare_memory() {
        for (memory, expected) in [
            ([512, 440, 1, 0], [128, 64, 64, 128]),
            ([65_536, 60_000, 1, 0], [2048, 1024, 1024, 1024]),
            ([4096, 1000, 1, 0], [400, 200, 200, 200]),
            ([512, 0, 1, 0], [16, 16, 16, 128]),
            ([512, 0, 10, 100], [40, 40, 40, 200]),
        ] {
            let [available, spare, packet, large] = memory.map(|mib| mib << 20);
            let all = AccountLimits::for_memory(available, spare, packet, large);
            let limits = [all.output, all.deferred, all.input, all.large_reads];
            assert_eq!(limits.map(|bytes| bytes >> 20), expected);
        }
    }
}
