//! Decides which queued requests a connection passes to the core.
//!
//! A read that follows a write goes to the core too, so that it does not hold back the writes behind
//! it. The core builds its response whether or not the client reads, so the read must first fit in the
//! connection's window. Invariant: a read is charged until its response has been queued.

use std::collections::VecDeque;

use super::ConnectionState;
use crate::protocol::request::ClientRequest;
use crate::reads::estimate::{EstimateSource, depends_on_tree, estimate_response};

/// The requests in flight, in two consecutive groups. A group is released once all of it has been
/// answered, which needs no allocation.
#[derive(Debug, Default)]
pub(super) struct RequestsInFlight {
    older: Group,
    newer: Group,
}

#[derive(Debug, Default)]
struct Group {
    requests: usize,
    /// The size of the reads and of their expected responses.
    read_bytes: usize,
    written_bytes: usize,
}

impl RequestsInFlight {
    #[inline]
    fn release_answered(&mut self, unanswered: usize) {
        if unanswered == 0 {
            *self = Self::default();
        } else if unanswered <= self.newer.requests {
            self.older = std::mem::take(&mut self.newer);
        }
    }

    fn read_bytes(&self) -> usize {
        self.older.read_bytes + self.newer.read_bytes
    }

    fn written_bytes(&self) -> usize {
        self.older.written_bytes + self.newer.written_bytes
    }
}

impl ConnectionState {
    /// Returns how much of the window the reads in the core occupy, given the number of
    /// `requests_in_flight`.
    #[inline]
    pub fn expected_bytes(&mut self, requests_in_flight: usize) -> usize {
        self.in_flight.release_answered(requests_in_flight);
        self.in_flight.read_bytes()
    }

    /// Returns whether [`Self::take_requests_for_core`] can take more with an [`EstimateSource`].
    #[inline]
    pub fn needs_estimates(&self, requests_in_flight: usize) -> bool {
        let room = self.room_in_core(requests_in_flight);
        let can_submit =
            |first: &ClientRequest| requests_in_flight > 0 || first.work.needs_leader();
        self.waiting.front().is_some_and(can_submit)
            && self.waiting.iter().take(room).any(depends_on_tree)
    }

    /// Removes and returns the next requests to submit to the core. These are writes, and the reads
    /// that follow them while [`Self::expected_bytes`] stays within `max_expected_bytes`. Any other read
    /// stays queued until the earlier requests have been answered.
    pub fn take_requests_for_core(
        &mut self,
        requests_in_flight: usize,
        max_expected_bytes: usize,
        source: Option<EstimateSource<'_>>,
    ) -> Vec<ClientRequest> {
        self.in_flight.release_answered(requests_in_flight);
        let room = self.room_in_core(requests_in_flight);
        let mut count = 0;
        for request in self.waiting.iter_mut().take(room) {
            let has_predecessor = requests_in_flight + count > 0;
            if request.work.needs_leader() {
                if has_predecessor && request.work.is_recursive_write() {
                    // Other clients get their turn between two of these.
                    break;
                }
                self.in_flight.newer.written_bytes += request.size;
            } else if has_predecessor
                && let Some(expected) =
                    estimate_response(request, source, self.in_flight.written_bytes())
                && expected <= self.max_unreserved_response
                && let charge = size_of::<ClientRequest>() + request.size + expected
                && self.in_flight.read_bytes() + charge <= max_expected_bytes
            {
                request.expected_bytes = u32::try_from(expected).unwrap_or(u32::MAX);
                self.in_flight.newer.read_bytes += charge;
            } else {
                break;
            }
            count += 1;
        }
        self.in_flight.newer.requests += count;
        self.take_oldest_requests(count)
    }

    fn room_in_core(&self, requests_in_flight: usize) -> usize {
        let limit = self.flow_limits.requests_in_flight;
        limit.saturating_sub(requests_in_flight)
    }

    fn take_oldest_requests(&mut self, count: usize) -> Vec<ClientRequest> {
        if count == 0 {
            return Vec::new();
        }
        let capacity = self.waiting.capacity();
        if count == self.waiting.len() && !self.keeps_empty_queue() {
            return std::mem::take(&mut self.waiting).into();
        }
        if count == self.waiting.len() && capacity <= 2 * count {
            // Handing over the buffer is cheaper than copying the requests out of it.
            return std::mem::replace(&mut self.waiting, VecDeque::with_capacity(capacity)).into();
        }
        self.waiting.drain(..count).collect()
    }
}
