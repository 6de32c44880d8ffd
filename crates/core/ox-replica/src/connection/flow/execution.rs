//! Decides which queued requests the window lets a connection serve or submit.

use super::{ConnectionFlow, Phase, Transition};
use crate::connection::ReadStopReason;
use crate::connection::driver::{ConnectionAction, ConnectionDriver, MemoryWait};
use crate::output::PauseReason;
use crate::protocol::request::ClientRequest;
use crate::reads::estimate::EstimateSource;

impl ConnectionFlow {
    /// Returns the size of the responses that may be added while the core has none of the requests.
    ///
    /// Only a decoded write gains from running ahead of the client. Without one, the connection stays a batch of
    /// reads ahead, which saves memory.
    #[inline]
    pub(super) fn room_for_responses(&self, driver: &mut impl ConnectionDriver) -> usize {
        let unsent = driver.with_outbox(|outbox| outbox.response_bytes());
        let is_writing = driver.is_writing();
        let protocol = driver.protocol();
        let limits = protocol.flow_limits;
        let usual = if is_writing {
            limits.min_window_bytes.min(limits.output_bytes)
        } else {
            limits.output_bytes
        };
        let window = self.memory.window(unsent);
        if unsent >= usual && protocol.has_queued_write() {
            window.saturating_sub(unsent).min(limits.output_bytes)
        } else {
            window.min(usual).saturating_sub(unsent)
        }
    }

    #[inline]
    pub(super) fn serve_reads(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        const SKIP: Transition = (Phase::Served, None);
        self.awaits_database = false;
        let in_flight = driver.requests_in_flight();
        let batch = if self.paused_room.is_none() {
            driver.protocol().next_read_batch(in_flight)
        } else if driver.pause_reason() == Some(PauseReason::Move) {
            driver.protocol().next_ping_batch()
        } else {
            None
        };
        let Some(mut batch) = batch else {
            return SKIP;
        };
        batch.max_bytes = self.room_for_responses(driver);
        if batch.max_bytes == 0 {
            self.awaits_memory = None;
            self.memory.stop_waiting_for_response_room();
            return SKIP;
        }
        let has_memory = self.memory.has_room_for_response();
        let has_waited = self.awaits_memory == Some(MemoryWait::Response);
        // A read that waits for memory needs none once another reader has made a copy.
        if has_waited && !has_memory && !driver.protocol().has_shareable_read() {
            return SKIP;
        }
        // The memory may be gone by the end of a wait for a turn.
        batch.needs_turn = !self.has_transfer_turn && !has_waited;
        let protocol = driver.protocol();
        let size_limit = (!has_memory).then_some(protocol.flow_limits.small_message_bytes);
        let queued = protocol.queued_request_count();
        (
            Phase::Serving { has_memory, queued },
            Some(ConnectionAction::ServeReads { batch, size_limit }),
        )
    }

    /// Reports the result of [`ConnectionAction::ServeReads`].
    ///
    /// # Panics
    /// Panics after any other action.
    #[inline]
    pub fn on_reads_served(&mut self, driver: &mut impl ConnectionDriver, reason: ReadStopReason) {
        let Phase::Serving { has_memory, queued } = self.phase else {
            panic!("no reads were to be served");
        };
        self.phase = Phase::Served;
        self.awaits_memory = None;
        self.awaits_transfer = reason == ReadStopReason::NeedsTurn;
        match reason {
            ReadStopReason::Done | ReadStopReason::NeedsTurn => {}
            ReadStopReason::Close => driver.begin_closing(),
            ReadStopReason::Blocked => self.awaits_database = true,
            ReadStopReason::LargeListing if has_memory => self.begin_steps(Phase::Listing),
            ReadStopReason::LargeRead if has_memory => self.begin_steps(Phase::LargeRead),
            ReadStopReason::TooLong if has_memory => self.on_large_reads_exhausted(),
            ReadStopReason::LargeListing | ReadStopReason::LargeRead | ReadStopReason::TooLong => {
                self.awaits_memory = Some(MemoryWait::Response);
            }
        }
        let has_served = driver.protocol().queued_request_count() < queued;
        // A large read needs room again when it has passed its gate.
        let needs_room =
            self.awaits_memory == Some(MemoryWait::Response) || self.phase == Phase::LargeRead;
        if has_served || !needs_room {
            self.memory.stop_waiting_for_response_room();
        }
        if has_served {
            self.activity.on_request(driver);
        }
    }

    /// Gives up the place among the reads that wait for room, unless the large read still needs it.
    pub(super) fn leave_waiters_unless_queued(
        &mut self,
        driver: &mut impl ConnectionDriver,
        queued: usize,
    ) {
        if driver.protocol().queued_request_count() < queued || self.awaits_memory.is_some() {
            self.memory.stop_waiting_for_response_room();
        }
    }

    /// Begins a read in steps, which gives up its turn.
    fn begin_steps(&mut self, phase: Phase) {
        self.phase = phase;
        self.has_transfer_turn = false;
        self.has_large_output = true;
    }

    /// Reports that a read stays queued until the budget for large reads has room for its response.
    pub fn on_large_reads_exhausted(&mut self) {
        self.awaits_memory = Some(MemoryWait::LargeReads);
    }

    #[inline]
    pub(super) fn submit_requests(
        &mut self,
        driver: &mut impl ConnectionDriver,
    ) -> Option<ConnectionAction> {
        if !driver.protocol().has_queued_requests() || self.paused_room.is_some() {
            return None;
        }
        let in_flight = driver.requests_in_flight();
        if driver.protocol().needs_estimates(in_flight) {
            return Some(ConnectionAction::EstimateAndSubmit);
        }
        let requests = self.take_requests(driver, None);
        (!requests.is_empty()).then_some(ConnectionAction::Submit(requests))
    }

    /// Removes and returns the requests that the window admits to the core.
    #[inline]
    pub fn take_requests(
        &mut self,
        driver: &mut impl ConnectionDriver,
        source: Option<EstimateSource<'_>>,
    ) -> Vec<ClientRequest> {
        // The core queues a response before it stops counting the request, so none is missed.
        let in_flight = driver.requests_in_flight();
        let unsent = driver.with_outbox(|outbox| outbox.response_bytes());
        let protocol = driver.protocol();
        let expected = protocol.expected_bytes(in_flight);
        self.memory.set_expected_bytes(expected);
        let room = self.memory.window(unsent + expected).saturating_sub(unsent);
        if room == 0 {
            return Vec::new();
        }
        let requests = protocol.take_requests_for_core(in_flight, room, source);
        if !requests.is_empty() {
            let expected = protocol.expected_bytes(in_flight + requests.len());
            self.memory.set_expected_bytes(expected);
            // The core may take a long time if the disk is slow.
            self.activity.on_request(driver);
        }
        requests
    }
}
