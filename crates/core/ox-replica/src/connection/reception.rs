//! Decides what a connection may receive, and charges what it has received.
//!
//! A full window stops the execution of requests, but not their reception, because some clients do not
//! read while they send. Such input is kept undecoded. Invariant: it is decoded in order, before any
//! later input.

use std::collections::VecDeque;

use ox_proto::time::MonotonicMs;

use super::driver::{ConnectionDriver, MemoryWait};
use crate::flow_control::connection_memory::ConnectionMemory;
use crate::flow_control::memory::MIN_PACKETS;

/// The input of one connection, between its socket and the core.
#[derive(Debug, Default)]
pub(super) struct Reception {
    /// Present from when the queued requests first wait for the output, until they have all run.
    deferred: Option<Box<DeferredInput>>,
    /// Whether the upload's last byte has arrived.
    is_upload_complete: bool,
    /// Whether the client has closed its side behind the deferred input.
    has_ended: bool,
}

#[derive(Debug, Default)]
struct DeferredInput {
    pieces: VecDeque<Vec<u8>>,
    len: usize,
}

impl Reception {
    #[inline]
    pub(super) fn has_deferred_input(&self) -> bool {
        self.deferred.as_ref().is_some_and(|input| input.len > 0)
    }

    /// Records that the queued requests wait for the client to read, or for room in the output account.
    pub(super) fn on_blocked_by_output(&mut self) {
        self.deferred.get_or_insert_default();
    }

    /// Returns how many more bytes may be received behind the full window, if memory allows.
    pub(super) fn room_to_defer(&self, driver: &mut impl ConnectionDriver) -> usize {
        // ClickHouse reads while it sends, and its codec limits the unanswered requests.
        if self.has_ended || driver.encoded_block_bytes().is_some() {
            return 0;
        }
        let protocol = driver.protocol();
        let packets = protocol.limits.packet.saturating_mul(MIN_PACKETS);
        let limit = protocol.flow_limits.deferred_input_bytes.max(packets);
        limit.saturating_sub(self.deferred.as_ref().map_or(0, |input| input.len))
    }

    /// Keeps `bytes` for later, in pieces of at most `piece_bytes`.
    pub(super) fn defer(&mut self, bytes: &[u8], piece_bytes: usize) {
        let input = self.deferred.get_or_insert_default();
        input.len += bytes.len();
        match input.pieces.back_mut() {
            Some(last) if last.len() + bytes.len() <= piece_bytes => last.extend_from_slice(bytes),
            _ => input.pieces.push_back(bytes.to_vec()),
        }
    }

    pub(super) fn on_end_of_input(&mut self) {
        self.has_ended = true;
    }

    pub(super) fn take_deferred(&mut self) -> Option<Vec<u8>> {
        let input = self.deferred.as_mut()?;
        let piece = input.pieces.pop_front()?;
        input.len -= piece.len();
        Some(piece)
    }

    /// Returns what the partly received request must wait for before more of it is received.
    #[inline]
    pub(super) fn admit(
        &self,
        memory: &mut ConnectionMemory,
        driver: &mut impl ConnectionDriver,
    ) -> Option<MemoryWait> {
        if !memory.has_upload() && !self.has_deferred_input() {
            return None;
        }
        if driver.protocol().large_read_bytes() > 0 {
            return (!driver.reserve_large_read()).then_some(MemoryWait::LargeReads);
        }
        let missing = missing_bytes(driver)?;
        let is_admitted = memory.admit_upload(missing, || driver.waker());
        (!is_admitted).then_some(MemoryWait::Upload)
    }

    /// Records that the socket has delivered `count` bytes, which have been decoded.
    #[inline]
    pub(super) fn on_received(
        &mut self,
        memory: &mut ConnectionMemory,
        driver: &mut impl ConnectionDriver,
        count: usize,
    ) {
        if memory.has_upload() {
            self.is_upload_complete = driver.protocol().has_queued_requests();
            let missing = missing_bytes(driver).filter(|_| !self.is_upload_complete);
            // Charging first keeps the sum of used and promised bytes from dipping.
            self.charge(memory, driver);
            memory.on_upload_progress(count, missing.unwrap_or(0));
        }
    }

    /// Brings the charges up to date before the connection waits.
    #[inline]
    pub(super) fn settle(
        &mut self,
        memory: &mut ConnectionMemory,
        driver: &mut impl ConnectionDriver,
    ) {
        let has_requests = driver.protocol().has_queued_requests();
        if self.deferred.is_some() && !has_requests && !self.has_deferred_input() {
            self.deferred = None;
        }
        let is_uploading = !has_requests && missing_bytes(driver).is_some();
        let has_left_the_queue = self.is_upload_complete && !has_requests;
        if self.deferred.is_some() || has_left_the_queue || !is_uploading && !has_requests {
            memory.end_upload();
            self.is_upload_complete = false;
        }
        if is_uploading && self.deferred.is_none() {
            memory.begin_upload();
        }
        self.charge(memory, driver);
    }

    #[inline]
    fn charge(&self, memory: &mut ConnectionMemory, driver: &mut impl ConnectionDriver) {
        let deferred = self.deferred.as_ref().map_or(0, |input| input.len);
        let block = driver
            .encoded_block_bytes()
            .filter(|_| memory.is_receiving_upload());
        let bytes = driver.protocol().buffered_request_bytes() + deferred + block.unwrap_or(0);
        memory.set_request_bytes(bytes, self.deferred.is_some(), |update| {
            driver.with_outbox(update);
        });
    }
}

/// Returns the size of a stalled upload that other clients are waiting for.
pub(super) fn check_upload(
    memory: &mut ConnectionMemory,
    driver: &impl ConnectionDriver,
    now: MonotonicMs,
    is_being_read: bool,
) -> Option<usize> {
    let large_read_bytes = driver.contended_large_read_bytes();
    let is_stalled = memory.check_upload(now, is_being_read);
    (is_stalled && (memory.delays_other_uploads() || large_read_bytes > 0))
        .then(|| memory.request_bytes() + large_read_bytes)
}

/// Returns the memory that the partly received request or block still needs, if it is large.
#[inline]
fn missing_bytes(driver: &mut impl ConnectionDriver) -> Option<usize> {
    let block = driver.encoded_block_bytes().unwrap_or(0);
    match driver.protocol().missing_upload_bytes() {
        Some(missing) => Some(missing + block),
        None => (block > 0).then_some(block),
    }
}
