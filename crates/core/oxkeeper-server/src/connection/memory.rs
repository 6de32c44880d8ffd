//! Accounts for the memory that a connection holds while it waits for its client, for memory or for
//! the core.
//!
//! Invariant: usage above [`READ_BUFFER_SIZE`] is counted in the [`backlog`](crate::clients::backlog)
//! before the connection waits; large multiReads and ClickHouse's large requests and responses have a
//! budget of their own. A shared copy counts once, but every connection that has yet to send it holds
//! memory. A client is disconnected for its memory usage only if a budget is full and it has
//! been stalled for [`STALL_TIMEOUT`].

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use ox_replica::{ConnectionDriver as _, ConnectionFlow, HIGH_WATER_MARK_BYTES, Splice};
use tokio::time::sleep_until;

use super::{ClientConnection, CloseReason, READ_BUFFER_SIZE};
use crate::clients::backlog::{ClientMemoryBudget, MemoryReservation, STALL_TIMEOUT};

/// How often a waiting connection checks whether its client is stalled.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How much of a large multiRead must arrive per [`STALL_TIMEOUT`] while other clients wait for its
/// memory. This is about 26 kbit/s.
const MIN_UPLOAD_BYTES: usize = 16 << 10;

/// Detects a client that keeps a reservation by sending a few bytes at a time.
struct UploadProgress {
    /// The position in the input when the client last made progress.
    position: usize,
    waited: Duration,
    checked_at: Instant,
}

impl UploadProgress {
    fn new(position: usize) -> Self {
        Self {
            position,
            waited: Duration::ZERO,
            checked_at: Instant::now(),
        }
    }

    fn is_stalled(&mut self, position: usize, now: Instant) -> bool {
        // A longer gap between two checks is the server's delay, not the client's.
        self.waited += now
            .saturating_duration_since(self.checked_at)
            .min(MEMORY_CHECK_INTERVAL);
        self.checked_at = now;
        if MIN_UPLOAD_BYTES <= position.abs_diff(self.position) {
            (self.position, self.waited) = (position, Duration::ZERO);
        }
        STALL_TIMEOUT <= self.waited
    }
}

/// Tracks how much memory a connection buffers, and whether its client has stopped making progress.
pub(super) struct MemoryUsage {
    held: MemoryReservation,
    backlog: Arc<ClientMemoryBudget>,
    expected: usize,
    /// Whether the client may be stalled. This is true if the client has been silent since the
    /// server sent it a large response, or if it has sent only part of a large request.
    pub(super) may_be_stalled: bool,
    /// The bytes reserved for a large request, from when its first byte arrives until it is
    /// submitted to the core.
    reserved_for_request: usize,
    /// The reservation for a multiRead above `jute.maxbuffer`, until it has been served.
    large_read: Option<MemoryReservation>,
    upload: Option<Box<UploadProgress>>,
    /// The bytes reserved for encrypting or compressing shared copies, until they have been sent.
    reserved_for_transport: usize,
    /// The reservation for a large response to a multiRead or to ClickHouse, until it has been sent.
    pub(super) large_response: Option<MemoryReservation>,
    /// The time at which the client last sent or received data, if the server is waiting for the
    /// client.
    pub(super) idle_since: Option<Instant>,
}

impl MemoryUsage {
    pub(super) fn new(backlog: &Arc<ClientMemoryBudget>) -> Self {
        Self {
            held: MemoryReservation::new(backlog, 0),
            backlog: Arc::clone(backlog),
            expected: 0,
            may_be_stalled: false,
            reserved_for_request: 0,
            large_read: None,
            upload: None,
            reserved_for_transport: 0,
            large_response: None,
            idle_since: None,
        }
    }

    fn set_expected(&mut self, bytes: usize) {
        if bytes != self.expected {
            self.backlog.update_expected(self.expected, bytes);
            self.expected = bytes;
        }
    }

    fn large_response_bytes(&self) -> usize {
        (self.large_response.as_ref()).map_or(0, MemoryReservation::bytes)
    }

    /// Returns whether the connection must periodically check for a stalled client while it waits.
    pub(super) fn needs_periodic_checks(&self) -> bool {
        self.held.bytes() > 0 || self.large_read.is_some()
    }
}

impl Drop for MemoryUsage {
    fn drop(&mut self) {
        self.set_expected(0);
    }
}

impl ClientConnection {
    /// Fills the send buffer with `bytes` and the copies that belong between them. The transport's
    /// buffers are counted now, because a response that has begun does not wait for memory.
    pub(super) fn set_spliced_output(
        &mut self,
        bytes: Vec<u8>,
        splices: impl IntoIterator<Item = Splice>,
    ) {
        self.outgoing = bytes.into();
        for splice in splices {
            (self.outgoing).push_copy(splice, &self.context.clients.backlog);
        }
        self.memory.reserved_for_transport =
            (self.socket.max_buffered_output()).min(self.outgoing.len());
        self.update_memory_usage();
    }

    /// Updates this connection's share of the total memory usage of all clients.
    pub(super) fn update_memory_usage(&mut self) {
        self.client.set_buffered_bytes(self.outgoing.unsent_bytes());
        let requests = self.protocol.queued_request_bytes();
        if self.memory.large_read.is_some()
            && requests == 0
            && self.protocol.large_read_bytes() == 0
        {
            self.memory.large_read = None;
        }
        if self.memory.large_response.is_some()
            && !self.is_writing()
            && self.client.queued_bytes() < HIGH_WATER_MARK_BYTES
        {
            self.memory.large_response = None;
        }
        let unsent = if self.is_writing() {
            (self.outgoing.own_capacity() + self.client.unaccounted_bytes())
                .saturating_sub(self.memory.large_response_bytes())
        } else {
            self.memory.reserved_for_transport = 0;
            0
        };
        let transport = self.memory.reserved_for_transport;
        let bytes = requests + unsent + self.memory.reserved_for_request;
        let expected = (self.protocol).expected_bytes(self.client.outstanding_requests());
        self.memory.set_expected(expected);
        let held = &mut self.memory.held;
        let counted = transport + if READ_BUFFER_SIZE < bytes { bytes } else { 0 };
        if counted != held.bytes() {
            held.resize_to(counted);
        }
    }

    /// Reserves memory for the incoming request, or returns false. Once a large request
    /// has been admitted, it is always received completely. Call this only after all earlier
    /// requests have been processed.
    pub(super) fn reserve_for_request(&mut self) -> bool {
        let large_read = self.protocol.large_read_bytes();
        if large_read > 0 {
            return self.reserve_for_large_read(large_read);
        }
        let before = self.memory.reserved_for_request;
        let needed = self.large_request_bytes() + self.socket.large_block_bytes();
        let is_long = needed > 0;
        self.memory.may_be_stalled |= is_long;
        if !is_long || before > 0 || self.has_response_memory() {
            self.memory.reserved_for_request = needed;
        }
        if self.memory.reserved_for_request != before {
            self.update_memory_usage();
        }
        !is_long || self.memory.reserved_for_request > 0
    }

    /// Like [`Self::reserve_for_request`], for a multiRead that needs `bytes` of memory. The
    /// reservation also covers its compressed blocks.
    #[cold]
    fn reserve_for_large_read(&mut self, bytes: usize) -> bool {
        let budget = &self.context.clients.large_reads;
        // The reservation for the previous request does not admit a larger one.
        self.memory.large_read.take_if(|held| held.bytes() < bytes);
        if self.memory.large_read.is_none() {
            self.memory.large_read = budget.try_reserve(bytes, true);
            self.memory.upload = None;
        }
        let awaits_memory = self.memory.large_read.is_none();
        // A waiting connection keeps the block that it has already decompressed.
        self.memory.reserved_for_request = if awaits_memory {
            self.socket.large_block_bytes()
        } else {
            0
        };
        self.update_memory_usage();
        !awaits_memory
    }

    /// Waits until the budget that blocks this connection may have room.
    async fn wait_for_room(&self) {
        let clients = &self.context.clients;
        let (budget, may_be_stalled) = match self.protocol.has_queued_requests() {
            false if self.protocol.large_read_bytes() > 0 => (&clients.large_reads, true),
            true if self.has_response_memory() => (&clients.large_reads, false),
            _ => (&clients.backlog, self.memory.may_be_stalled),
        };
        budget.wait_for_room(may_be_stalled).await;
    }

    /// Returns the memory that the partly received request needs if it is large, and otherwise 0.
    fn large_request_bytes(&self) -> usize {
        let partial = self.protocol.partial_packet();
        match partial.first_chunk() {
            Some(&length) if READ_BUFFER_SIZE <= partial.len() => {
                let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
                // Reserve space for both the raw bytes and the decoded request.
                length.saturating_mul(2)
            }
            _ => 0,
        }
    }

    /// Checks for a stalled client. Then waits for at most
    /// [`MEMORY_CHECK_INTERVAL`] for socket activity, available memory or output from the core.
    /// Returns whether the socket is readable.
    pub(super) async fn wait_and_check_memory(
        &mut self,
        flow: &mut ConnectionFlow,
        is_reading: bool,
        awaits_memory: bool,
    ) -> Result<bool, CloseReason> {
        self.check_stalled(is_reading)?;
        poll_fn(|cx| {
            self.poll_checks(cx, flow, is_reading);
            Poll::Ready(())
        })
        .await;
        // The wait ends for the next check, which cannot borrow the connection meanwhile.
        let check_at = self
            .context
            .clock
            .to_instant(flow.schedule_check(self, is_reading));
        let deadline = check_at.min(Instant::now() + MEMORY_CHECK_INTERVAL);
        let writing = self.is_writing();
        tokio::select! {
            () = self.client.wait_for_wake() => {}
            ready = self.socket.readable(), if is_reading => {
                ready?;
                return Ok(true);
            }
            ready = self.socket.writable(), if writing => ready?,
            () = self.wait_for_room(), if awaits_memory => {}
            () = sleep_until(deadline.into()) => {}
        }
        Ok(false)
    }

    /// Returns whether an admitted large multiRead is arriving too slowly to count as progress.
    fn is_upload_stalled(&mut self, is_reading: bool) -> bool {
        if self.memory.large_read.is_none() || !is_reading || self.is_writing() {
            self.memory.upload = None;
            return false;
        }
        // A compressed block reaches the packet only when it is complete.
        let position =
            (self.protocol.partial_packet().len()).wrapping_add(self.socket.codec_input_bytes());
        let upload =
            (self.memory.upload).get_or_insert_with(|| Box::new(UploadProgress::new(position)));
        upload.is_stalled(position, Instant::now())
    }

    /// Returns an error if the client has been stalled for too long while other clients are waiting
    /// for the memory that it holds.
    fn check_stalled(&mut self, is_reading: bool) -> Result<(), CloseReason> {
        let large_read = (self.memory.large_read.as_ref()).map_or(0, MemoryReservation::bytes);
        let large = large_read + self.memory.large_response_bytes();
        let backlog = self.memory.held.bytes() + self.outgoing.shared_bytes();
        let held = backlog + large;
        let writing = self.is_writing();
        let is_waited_for =
            writing || is_reading && self.memory.reserved_for_request + large_read > 0;
        if held == 0 || !is_waited_for {
            self.memory.idle_since = None;
            return Ok(());
        }
        let since = *self.memory.idle_since.get_or_insert_with(Instant::now);
        let is_stalled = self.is_upload_stalled(is_reading) || STALL_TIMEOUT <= since.elapsed();
        let clients = &self.context.clients;
        let blocks_others = backlog > 0 && clients.backlog.is_under_pressure()
            || large > 0 && clients.large_reads.is_under_pressure();
        if !is_stalled || !blocks_others {
            return Ok(());
        }
        if writing {
            match (self.outgoing).send_with(usize::MAX, |parts| self.socket.force_send(parts)) {
                Ok(_) => {
                    self.memory.idle_since = None;
                    return Ok(());
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }
        }
        tracing::warn!(
            client = %self.client.address,
            "output buffer limit reached (output_limit): disconnecting a stalled client. It \
             has {held} bytes buffered and has made no progress for {} s. The server has {} \
             bytes buffered in total",
            STALL_TIMEOUT.as_secs(),
            self.context.clients.backlog.used_bytes() + self.context.clients.large_reads.used_bytes(),
        );
        Err(CloseReason::Client(
            "the client is stalled and holds memory that other clients need".into(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trickle_is_a_stall_but_a_slow_link_or_a_busy_server_is_not() {
        let stalls = |bytes_per_check: usize, seconds_per_check: u64, checks: u16| {
            let mut upload = UploadProgress::new(0);
            let start = upload.checked_at;
            (1..=checks).any(|check| {
                let now = start + Duration::from_secs(seconds_per_check * u64::from(check));
                upload.is_stalled(bytes_per_check * usize::from(check), now)
            })
        };
        assert!(stalls(1, 1, 5));
        assert!(!stalls(7000, 1, 1000));
        assert!(!stalls(1, 60, 2));
    }
}
