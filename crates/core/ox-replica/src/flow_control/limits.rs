//! Every size, time and ratio of flow control.
//!
//! # Why a healthy client makes progress
//!
//! A healthy client reads its output and finishes its requests, perhaps slowly. Its connection waits in
//! at most one queue, whose oldest waiter is woken by every release. Newcomers do not take the room that
//! a waiter needs, so it suffices that each account drains without help from its own waiters:
//!
//! 1. *Output* drains as clients read, which needs no memory. At the ceiling, a connection adds one small
//!    response, and only after it has sent the previous one. Stalled readers are disconnected, and so are
//!    watchers whose events keep the account full.
//! 2. *Large reads* drain in the same way. Their requests stay below the limit ([`MIN_LARGE_MESSAGES`]),
//!    and responses precede them in the queue, so an admitted request can run, unless the limit has
//!    halved since.
//! 3. *Deferred requests* drain by running, which needs only the first two accounts. A pause ends with a
//!    commit, which needs none. One connection cannot fill the account ([`DEFERRED_PER_CONNECTION`]). A client
//!    that does not read until it has sent more than it may defer is disconnected.
//! 4. *Input* drains into the core, or moves to the deferred account. An upload that would be deferred
//!    is admitted only while that account has room. An admitted upload can finish, one is always
//!    admitted, and stalled ones are disconnected.
//!
//! Pings and other small requests need no room once they have arrived. If they cannot pass the client's
//! earlier requests for [`MAX_SILENCE`], the connection is closed, so that the session can be resumed.

/// A fraction, as its numerator and denominator.
#[derive(Clone, Copy)]
pub(crate) struct Ratio(usize, usize);

impl Ratio {
    #[inline]
    pub(crate) const fn of(self, whole: usize) -> usize {
        whole.saturating_mul(self.0) / self.1
    }

    pub(crate) fn of_ms(self, duration_ms: i32) -> i64 {
        let part = self.of(usize::try_from(duration_ms).unwrap_or(0));
        i64::try_from(part).unwrap_or(i64::MAX)
    }
}

/// The share of the available memory that all accounts get.
const ACCOUNTS: Ratio = Ratio(5, 8);
const MAX_ACCOUNTS_BYTES: u64 = 5 << 30;

/// The output's share of that. The other accounts divide the rest equally.
const OUTPUT: Ratio = Ratio(2, 5);
const OTHER_ACCOUNTS: usize = 3;

/// The number of maximum-size requests that fit in each account.
pub(super) const MIN_PACKETS: usize = 4;
const MIN_ACCOUNT_BYTES: usize = 16 << 20;

/// The number of the largest requests or responses that fit in the account for large reads. Requests are
/// admitted only within the first, so that they leave room for their responses.
pub(super) const MIN_LARGE_MESSAGES: usize = 2;
const MIN_LARGE_READ_ACCOUNT_BYTES: usize = 128 << 20;

/// The share of the ceiling up to which responses let windows grow. A few slow clients with deep
/// pipelines would otherwise fill it, and make the large responses of every other client wait.
pub(super) const WINDOWS: Ratio = Ratio(1, 2);

/// How far output that cannot wait may exceed the ceiling before its holders are disconnected at once.
pub(super) const OVERFLOW: Ratio = Ratio(1, 4);

/// The growth after which one batch of events repeats that eviction, which visits all connections.
pub(super) const OVERFLOW_STEP: Ratio = Ratio(1, 16);

/// The share of the ceiling at which the eviction of stalled readers stops, so that the waiters do not
/// refill the account before the next poll.
pub(super) const EVICTION_TARGET: Ratio = Ratio(3, 4);

/// The share above which a buffer, a backlog or the whole output counts as watch events.
pub(super) const MOSTLY_EVENTS: Ratio = Ratio(1, 2);

/// The share of the largest backlog of events below which a backlog is evicted last. Its events may be
/// old only because they follow a long download.
pub(super) const SMALL_BACKLOG: Ratio = Ratio(1, 2);

/// The share of the input account that is kept for admitted uploads, even if the first bytes of waiting
/// ones have filled it. Uploads need no admission while that much is free.
pub(super) const ADMITTED_UPLOADS: Ratio = Ratio(1, 2);

/// The share of the input account that is kept for uploads that pass older ones, because each group of
/// stalled uploads in the queue costs a stall timeout.
pub(super) const RESERVE: Ratio = Ratio(1, 8);

/// The share of the remaining reserve that one upload may take, so that stalled ones always leave room
/// for somewhat smaller ones.
pub(super) const RESERVE_PER_UPLOAD: Ratio = Ratio(1, 4);

/// The share of the deferred account above which one connection at a time no longer counts against it. A limit
/// of that size would protect the other clients too, but a small server would then accept too little from a
/// client that does not read while it sends.
pub(super) const DEFERRED_PER_CONNECTION: Ratio = Ratio(1, 2);

/// The share of [`FlowLimits::free_input_bytes`] that is decoded at once while an account for requests is
/// full. The smallest requests then take less than [`FlowLimits::small_message_bytes`].
pub(crate) const DECODING_WHEN_FULL: Ratio = Ratio(1, 4);

/// The share of the session timeout after which a client that cannot renew its session is disconnected.
pub(crate) const MAX_SILENCE: Ratio = Ratio(2, 3);

/// The share of the session timeout after which an unread socket is inspected. The delay of a ping
/// reduces the pause that its lease tolerates.
pub(crate) const CHECK_INTERVAL: Ratio = Ratio(1, 32);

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
        let maximum = usize::try_from(MAX_ACCOUNTS_BYTES).unwrap_or(usize::MAX);
        let total = ACCOUNTS.of(available).min(spare).min(maximum);
        let output = OUTPUT.of(total);
        let part = (total - output) / OTHER_ACCOUNTS;
        let minimum = MIN_ACCOUNT_BYTES.max(max_packet.saturating_mul(MIN_PACKETS));
        let large_read = (max_large_message + 1).saturating_mul(MIN_LARGE_MESSAGES);
        Self {
            output: minimum.max(output),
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
    /// The number of bytes that may be received behind a full window, unless four packets are larger or the
    /// output's limit is smaller. Half of the deferred account may always be received.
    pub deferred_bytes: usize,
    /// The size up to which a response waits neither for memory nor for a transfer turn. Nor does a request,
    /// once all of it has arrived.
    pub small_message_bytes: usize,
    /// The size up to which a batch of events is copied for each client. The core queues a batch for
    /// every watcher before any is sent, so copies need fresh pages.
    pub copied_event_bytes: usize,
    /// The unsent output above which a client shares even such a batch with others.
    pub copied_backlog_bytes: usize,
    /// How long a client may stall before it is disconnected to free memory. The default is longer than
    /// most GC pauses.
    pub stall_timeout_ms: i64,
    /// How much of an upload must arrive within that time. The default is about 26 kbit/s.
    pub min_upload_bytes: usize,
    /// The requests per second above which a connection's input may be held, to run in batches.
    pub batching_rate: i64,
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
        deferred_bytes: 64 << 20,
        small_message_bytes: 64 << 10,
        copied_event_bytes: 1 << 10,
        copied_backlog_bytes: 16 << 10,
        stall_timeout_ms: 5000,
        min_upload_bytes: 16 << 10,
        batching_rate: 20_000,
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
