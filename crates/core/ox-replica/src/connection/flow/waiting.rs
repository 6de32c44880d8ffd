//! Decides what a connection waits for at the end of a round, and checks its client meanwhile.

use ox_proto::time::MonotonicMs;

use super::{ConnectionFlow, Execution, Phase, Receiving, Transition};
use crate::connection::activity::Silence;
use crate::connection::driver::{ConnectionAction, ConnectionDriver};
use crate::flow_control::account::AccountKind;
use crate::flow_control::eviction::{Eviction, EvictionReason};
use crate::output::PauseReason;

impl ConnectionFlow {
    #[cold]
    pub(super) fn end_paused_round(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        self.activity.on_wait();
        if driver.is_closing() {
            return (Phase::Start, Some(ConnectionAction::Close));
        }
        let Some(reason) = driver.pause_reason() else {
            self.pause_room = None;
            return (Phase::Start, None);
        };
        self.settle(driver);
        let can_serve = reason == PauseReason::Move
            && !self.awaits_database()
            && driver.protocol().has_queued_pings();
        let has_large_block = driver.encoded_block_bytes() > Some(0);
        if can_serve && !driver.is_writing() {
            (Phase::Start, Some(ConnectionAction::AwaitTurn))
        } else if self.pause_room > Some(0) && !has_large_block {
            self.await_input(driver)
        } else {
            self.stop_waiting_for_input_room();
            (Phase::Start, Some(await_activity(false)))
        }
    }

    #[inline]
    pub(super) fn end_round(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        self.activity.on_wait();
        if driver.is_closing() {
            return (Phase::Start, Some(ConnectionAction::Close));
        }
        let in_flight = driver.requests_in_flight();
        if self.memory.held.windows > 0 {
            let expected = driver.protocol().expected_bytes(in_flight);
            self.memory.set_expected_bytes(expected);
        }
        let has_requests = driver.protocol().has_queued_requests();
        let action = if !has_requests {
            let limit = driver.protocol().flow_limits.requests_in_flight;
            await_activity(in_flight < limit)
        } else if in_flight > 0 || self.awaits_database() {
            await_activity(false)
        } else {
            self.await_execution(driver)
        };
        self.settle(driver);
        let takes_input = matches!(action, ConnectionAction::AwaitActivity { for_input: true });
        if matches!(self.receiving, Receiving::AwaitsBatch) {
            // Requests gather during any other wait too.
            self.receiving = Receiving::Ready;
            if takes_input && self.deferred.is_none() && !self.memory.has_upload() {
                return (Phase::Start, Some(ConnectionAction::HoldInput));
            }
        }
        if takes_input {
            self.await_input(driver)
        } else {
            self.stop_waiting_for_input_room();
            (Phase::Start, Some(action))
        }
    }

    /// Ends a round that has left requests in the queue, although the core has answered all others.
    fn await_execution(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        let lacks_memory = self.lacks_response_room();
        if !lacks_memory && (!driver.is_writing() || self.room_for_responses(driver) > 0) {
            return match self.execution {
                Execution::AwaitsTransferTurn => self.await_transfer_turn(),
                _ => ConnectionAction::AwaitTurn,
            };
        }
        if !lacks_memory {
            // Only the client can open the window, and other reads must not wait for that.
            self.execution = Execution::Ready;
        }
        // The client may read nothing until it has sent its remaining requests. ClickHouse does read,
        // and its codec limits the unanswered requests.
        let limit = self
            .memory
            .max_deferred_bytes(driver.protocol().limits.packet);
        let input = self.deferred.get_or_insert_default();
        let may_defer = !input.has_ended && input.len < limit;
        await_activity(!lacks_memory && may_defer && driver.encoded_block_bytes().is_none())
    }

    /// Returns the account in whose queue the connection waits.
    pub fn awaited_account(&self) -> Option<AccountKind> {
        match (&self.execution, &self.receiving) {
            (Execution::AwaitsMemory(waiter), _) | (_, Receiving::AwaitsMemory(waiter)) => {
                Some(waiter.kind)
            }
            _ => None,
        }
    }

    /// Returns when to call [`Self::on_check_due`] during a wait, which input ends if `for_input` is set.
    /// The driver calls this when the wait begins, and after each check.
    #[inline]
    pub fn schedule_check(
        &mut self,
        driver: &impl ConnectionDriver,
        for_input: bool,
    ) -> Option<MonotonicMs> {
        self.is_reading = for_input;
        let is_idle = for_input && !driver.is_writing() && !self.memory.has_upload();
        self.activity.schedule_check(driver, is_idle)
    }

    /// Renews the session if the client is active. Disconnects a client that needs a warning, or that
    /// has stalled with memory for which others wait.
    #[cold]
    pub fn on_check_due(&mut self, driver: &mut impl ConnectionDriver) {
        let is_stalled = self.activity.on_check_due(driver);
        driver.with_outbox(|outbox| outbox.set_stalled(is_stalled));
        self.on_unread_input(driver);
        let is_upload_stalled = self.memory.check_upload(driver.now(), self.is_reading);
        let (reason, bytes) = if is_upload_stalled
            && let bytes @ 1.. = self.memory.contended_upload_bytes()
        {
            (EvictionReason::StalledUpload, bytes)
        } else if is_stalled
            && let bytes @ 1.. = driver.with_outbox(|outbox| self.memory.contended_bytes(outbox))
        {
            (EvictionReason::StalledReader, bytes)
        } else {
            let reason = match self.activity.check_silence(driver) {
                None => return,
                Some(Silence::Backlog) => return driver.disconnect_silent_client(),
                Some(Silence::Unread) if self.awaited_account().is_some() => {
                    EvictionReason::Starved
                }
                Some(Silence::Unread) => EvictionReason::Unread,
            };
            (reason, self.memory.held.input + self.memory.held.deferred)
        };
        driver.evict(Eviction { reason, bytes });
    }
}

#[inline]
pub(super) fn await_activity(for_input: bool) -> ConnectionAction {
    ConnectionAction::AwaitActivity { for_input }
}
