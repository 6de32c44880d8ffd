//! Every size and time of the admission of writes.

use std::time::Duration;

/// The window commits within `syncLimit` divided by this, which is its horizon.
const HORIZON_DIVISOR: u32 = 10;

/// The window is at most the available memory divided by this, and an eighth of a learner's largest queue.
const MEMORY_DIVISOR: u64 = 64;
const MAX_WINDOW_BYTES: usize = 32 << 20;

/// The longest time that the log may need for the requests that it has been given. A small write waits
/// behind them.
const LOG_HORIZON_MS: i64 = 250;

/// With the largest window, the log gets one batch of 4 MiB to sync, and the next.
const LOG_DIVISOR: usize = 4;

/// The thresholds of the admission of writes. The simulator lowers them, so that a few small requests
/// reach them.
#[derive(Clone, Copy, Debug)]
pub struct AdmissionLimits {
    /// The number of requests in flight at which the core takes no more (`globalOutstandingLimit`).
    pub outstanding_requests: usize,
    /// The same for the size of a leader's uncommitted proposals. Even a slow disk or link must carry that
    /// much in a fraction of `syncLimit`, or a client that writes quickly could cause an election.
    pub proposed_bytes: usize,
    /// The same for the requests that a learner has forwarded, or holds for its next leader. It is lower,
    /// because the learner's ACKs queue behind them.
    pub forwarded_bytes: usize,
    /// The size to which a fast quorum can raise `proposed_bytes`.
    pub max_window_bytes: usize,
    /// The time within which such a window must commit.
    pub horizon_ms: i64,
    /// The size of the requests between the connections and the disk. They take a small multiple of it,
    /// because each is held decoded, encoded, and in the log's batch.
    pub intake_bytes: usize,
    /// The least room that a request takes in the intake. Below that size, its cost does not shrink, so a full
    /// intake would take a busy server several seconds.
    pub min_request_bytes: usize,
    /// The size up to which a submission passes the larger ones that wait for the intake.
    pub small_submission_bytes: usize,
    /// The number of messages that a turn usually takes. Reads are blocked during a turn.
    pub messages_per_turn: usize,
}

impl AdmissionLimits {
    /// The capacity of the queue from the connections to the core.
    pub const QUEUED_MESSAGES: usize = 1024;

    /// Returns a server's limits. A standalone server has no `sync_limit`.
    pub fn new(
        outstanding_requests: usize,
        available_memory: u64,
        sync_limit: Option<Duration>,
    ) -> Self {
        let share = usize::try_from(available_memory / MEMORY_DIVISOR).unwrap_or(usize::MAX);
        let horizon_ms = sync_limit.map_or(LOG_HORIZON_MS, |limit| {
            let horizon = limit / HORIZON_DIVISOR;
            i32::try_from(horizon.as_millis())
                .unwrap_or(i32::MAX)
                .into()
        });
        Self {
            outstanding_requests,
            proposed_bytes: 16 << 20,
            forwarded_bytes: 4 << 20,
            max_window_bytes: share.min(MAX_WINDOW_BYTES),
            horizon_ms,
            intake_bytes: 2 << 20,
            min_request_bytes: 512,
            small_submission_bytes: 16 << 10,
            messages_per_turn: 64,
        }
    }

    /// Returns the room that a request of `size` bytes takes in the intake.
    #[inline]
    pub(super) fn room_for_request(&self, size: usize) -> usize {
        size.max(self.min_request_bytes)
    }

    /// Returns the size of the writes in flight below which logged requests do not count against the intake,
    /// if the log syncs at this rate.
    #[inline]
    pub(super) fn log_allowance(&self, bytes_per_ms: usize) -> usize {
        let horizon_ms = usize::try_from(self.horizon_ms.min(LOG_HORIZON_MS)).unwrap_or(0);
        let bytes = bytes_per_ms.saturating_mul(horizon_ms);
        let bytes = bytes.min(self.max_window_bytes / LOG_DIVISOR);
        bytes.saturating_sub(self.intake_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_allowance_needs_memory_and_a_disk_that_is_fast_for_the_sync_limit() {
        for (memory_mib, sync_limit_ms, megabytes_per_second, expected_mib) in [
            (16_384, None, 50, 6),
            (16_384, Some(10_000), 50, 6),
            (16_384, Some(10_000), 5, 0),
            (16_384, Some(400), 50, 0),
            (1024, None, 50, 2),
            (512, None, 50, 0),
        ] {
            let sync_limit = sync_limit_ms.map(Duration::from_millis);
            let limits = AdmissionLimits::new(1000, memory_mib << 20, sync_limit);
            assert_eq!(
                limits.log_allowance(megabytes_per_second * 1000),
                expected_mib << 20
            );
        }
    }
}
