//! Decides which queued requests the window lets a connection serve or submit.

use super::{ConnectionFlow, Phase, Transition};
use crate::connection::driver::{ConnectionAction, ConnectionDriver};
use crate::connection::serving::ReadStopReason;
use crate::flow_control::account::{AccountKind, Purpose};
use crate::flow_control::memory::{Charge, Waiter};
use crate::output::PauseReason;
use crate::protocol::request::ClientRequest;
use crate::reads::estimate::EstimateSource;

/// What the oldest queued read waits for, apart from the window and the session's earlier requests.
#[derive(Debug)]
pub(super) enum Execution {
    Ready,
    /// The database has blocked this round's reads, and the wake-up that ends the block is still to come.
    AwaitsDatabase,
    /// The response is large.
    AwaitsTransferTurn,
    /// The response needs room in the output account, or in that for large reads.
    AwaitsMemory(Waiter),
}

impl ConnectionFlow {
    #[inline]
    pub(super) fn awaits_database(&self) -> bool {
        matches!(self.execution, Execution::AwaitsDatabase)
    }

    /// Returns whether the oldest read waits for an account that has no room for it yet.
    #[inline]
    pub(super) fn lacks_response_room(&self) -> bool {
        matches!(&self.execution, Execution::AwaitsMemory(waiter) if !waiter.has_room())
    }

    #[inline]
    fn has_response_room(&self, kind: AccountKind) -> bool {
        match &self.execution {
            Execution::AwaitsMemory(waiter) if waiter.kind == kind => waiter.has_room(),
            _ => !self.memory.shared.account(kind).is_full(),
        }
    }

    /// Joins an account's queue, or keeps the place in it.
    fn await_response_room(&mut self, driver: &impl ConnectionDriver, kind: AccountKind) {
        if !matches!(&self.execution, Execution::AwaitsMemory(waiter) if waiter.kind == kind) {
            let waiter = Waiter::join(&self.memory.shared, kind, Purpose::Response, driver.waker());
            self.execution = Execution::AwaitsMemory(waiter);
        }
    }

    /// Returns the size of the responses that may be added while the core has none of the requests.
    ///
    /// Only a write gains from running ahead of the client. Without one, the connection stays a batch of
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
        let has_deferred_write = || {
            self.deferred
                .as_ref()
                .is_some_and(|input| input.has_write())
        };
        if unsent >= usual && (has_deferred_write() || protocol.has_queued_write()) {
            window.saturating_sub(unsent).min(limits.output_bytes)
        } else {
            window.min(usual).saturating_sub(unsent)
        }
    }

    #[inline]
    pub(super) fn serve_reads(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        if self.awaits_database() {
            self.execution = Execution::Ready;
        }
        let in_flight = driver.requests_in_flight();
        let batch = if !self.is_paused() {
            driver.protocol().next_read_batch(in_flight)
        } else if driver.pause_reason() == Some(PauseReason::Move) {
            driver.protocol().next_ping_batch()
        } else {
            None
        };
        let Some(mut batch) = batch else {
            return self.skip_reads();
        };
        batch.max_bytes = self.room_for_responses(driver);
        if batch.max_bytes == 0 {
            return self.skip_reads();
        }
        // A read that waits for memory needs none once another reader has made a copy.
        if self.lacks_response_room() && !driver.protocol().has_shareable_read() {
            return (Phase::Served, None);
        }
        let has_memory = self.has_response_room(AccountKind::Output);
        // The memory may be gone by the end of a wait for a turn.
        batch.needs_turn =
            !self.has_transfer_turn && !matches!(self.execution, Execution::AwaitsMemory(_));
        let protocol = driver.protocol();
        let size_limit = (!has_memory).then_some(protocol.flow_limits.small_message_bytes);
        let queued = protocol.queued_request_count();
        (
            Phase::Serving { has_memory, queued },
            Some(ConnectionAction::ServeReads { batch, size_limit }),
        )
    }

    #[inline]
    fn skip_reads(&mut self) -> Transition {
        self.execution = Execution::Ready;
        (Phase::Served, None)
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
        let has_served = driver.protocol().queued_request_count() < queued;
        if has_served {
            self.activity.on_request(driver);
        }
        // A large read keeps its place, because it needs room again when it has passed its gate.
        if has_served || matches!(reason, ReadStopReason::Done | ReadStopReason::Close) {
            self.execution = Execution::Ready;
        }
        match reason {
            ReadStopReason::Done => {}
            ReadStopReason::Close => driver.begin_closing(),
            ReadStopReason::NeedsTurn => self.execution = Execution::AwaitsTransferTurn,
            ReadStopReason::Blocked => self.execution = Execution::AwaitsDatabase,
            ReadStopReason::LargeListing if has_memory => {
                self.execution = Execution::Ready;
                self.begin_steps(Phase::Listing);
            }
            ReadStopReason::LargeRead if has_memory => self.begin_steps(Phase::LargeRead),
            ReadStopReason::TooLong if has_memory => self.on_large_reads_exhausted(driver),
            ReadStopReason::LargeListing | ReadStopReason::LargeRead | ReadStopReason::TooLong => {
                self.await_response_room(driver, AccountKind::Output);
            }
        }
    }

    /// Begins a read in steps, which gives up its turn.
    fn begin_steps(&mut self, phase: Phase) {
        self.phase = phase;
        self.has_transfer_turn = false;
        self.has_large_output = true;
    }

    /// Reserves `bytes` in the account for large reads for the oldest read's response, if there is room.
    pub fn reserve_large_response(&self, bytes: usize) -> Option<Charge> {
        let kind = AccountKind::LargeReads;
        self.has_response_room(kind)
            .then(|| Charge::new(&self.memory.shared, kind, bytes))
    }

    /// Reports that a read stays queued until the account for large reads has room for its response.
    pub fn on_large_reads_exhausted(&mut self, driver: &impl ConnectionDriver) {
        self.await_response_room(driver, AccountKind::LargeReads);
    }

    #[inline]
    pub(super) fn submit_requests(
        &mut self,
        driver: &mut impl ConnectionDriver,
    ) -> Option<ConnectionAction> {
        if !driver.protocol().has_queued_requests() || self.is_paused() {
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
            self.stop_waiting_for_input_room();
            self.activity.on_request(driver);
        }
        requests
    }
}
