//! Decides what a connection waits for at the end of a round, and checks its client meanwhile.

use ox_proto::time::MonotonicMs;

use super::{ConnectionFlow, Phase, Transition};
use crate::connection::activity::Silence;
use crate::connection::driver::{ConnectionAction, ConnectionDriver, MemoryWait};
use crate::connection::reception::check_upload;
use crate::flow_control::eviction::{Eviction, EvictionReason};
use crate::output::PauseReason;

impl ConnectionFlow {
    /// Returns `None` if the pause has ended.
    #[cold]
    pub(super) fn end_paused_round(
        &mut self,
        driver: &mut impl ConnectionDriver,
    ) -> Option<ConnectionAction> {
        self.activity.on_wait();
        if driver.is_closing() {
            return Some(ConnectionAction::Close);
        }
        let Some(reason) = driver.pause_reason() else {
            self.paused_room = None;
            return None;
        };
        let can_serve = reason == PauseReason::Move
            && !self.awaits_database
            && driver.protocol().has_queued_pings();
        if can_serve && !driver.is_writing() {
            return Some(ConnectionAction::AwaitTurn);
        }
        let has_large_block = driver.encoded_block_bytes() > Some(0);
        Some(ConnectionAction::AwaitActivity {
            for_input: self.paused_room != Some(0) && !has_large_block,
            for_memory: None,
        })
    }

    #[inline]
    pub(super) fn end_round(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        self.activity.on_wait();
        if driver.is_closing() {
            return (Phase::Start, Some(ConnectionAction::Close));
        }
        let in_flight = driver.requests_in_flight();
        if self.memory.has_window_charge() {
            let expected = driver.protocol().expected_bytes(in_flight);
            self.memory.set_expected_bytes(expected);
        }
        if !driver.protocol().has_queued_requests() {
            self.reception.settle(&mut self.memory, driver);
            return self.await_requests(driver, in_flight);
        }
        let action = if in_flight > 0 || self.awaits_database {
            self.awaits_memory = None;
            self.await_activity(false)
        } else {
            self.await_execution(driver)
        };
        self.reception.settle(&mut self.memory, driver);
        (Phase::Start, Some(action))
    }

    /// Ends a round that has left no request in the queue.
    #[inline]
    fn await_requests(
        &mut self,
        driver: &mut impl ConnectionDriver,
        in_flight: usize,
    ) -> Transition {
        let has_room = in_flight < driver.protocol().flow_limits.requests_in_flight;
        let has_deferred_input = has_room && self.reception.has_deferred_input();
        // An upload asks for admission only when it has more to deliver.
        if self.awaits_memory.is_some() || has_deferred_input {
            self.awaits_memory = self.reception.admit(&mut self.memory, driver);
        }
        let may_receive = has_room && self.awaits_memory.is_none();
        if may_receive && has_deferred_input {
            (Phase::Deferred, Some(ConnectionAction::AwaitTurn))
        } else {
            (Phase::Start, Some(self.await_activity(may_receive)))
        }
    }

    /// Ends a round that has left requests in the queue, although the core has answered all others.
    fn await_execution(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        match self.awaits_memory {
            Some(MemoryWait::LargeReads) => return self.await_activity(false),
            Some(MemoryWait::Response) => {
                self.reception.on_blocked_by_output();
                self.memory.wait_for_response_room(|| driver.waker());
                return self.await_activity(false);
            }
            Some(MemoryWait::DeferredInput | MemoryWait::Upload) | None => {
                self.awaits_memory = None
            }
        }
        if !driver.is_writing() || self.room_for_responses(driver) > 0 {
            return if self.awaits_transfer {
                self.await_transfer_turn()
            } else {
                ConnectionAction::AwaitTurn
            };
        }
        // The client may read nothing until it has sent its remaining requests.
        self.reception.on_blocked_by_output();
        let has_room = self.reception.room_to_defer(driver) > 0;
        if has_room && self.memory.shared().is_output_full() {
            self.awaits_memory = Some(MemoryWait::DeferredInput);
        }
        self.await_activity(has_room && self.awaits_memory.is_none())
    }

    #[inline]
    fn await_activity(&self, for_input: bool) -> ConnectionAction {
        ConnectionAction::AwaitActivity {
            for_input,
            for_memory: self.awaits_memory,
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
        let now = driver.now();
        let large_read_bytes = driver.contended_large_read_bytes();
        let (reason, bytes) = if let Some(bytes) =
            check_upload(&mut self.memory, driver, now, self.is_reading)
        {
            (EvictionReason::StalledUpload, bytes)
        } else if is_stalled && large_read_bytes > 0 {
            (EvictionReason::StalledReader, large_read_bytes)
        } else {
            let reason = match self.activity.check_silence(driver) {
                None => return,
                Some(Silence::Backlog) => return driver.disconnect_silent_client(),
                Some(Silence::Unread) if self.awaits_memory.is_some() => EvictionReason::Starved,
                Some(Silence::Unread) => EvictionReason::Unread,
            };
            (reason, self.memory.request_bytes())
        };
        driver.evict(Eviction { reason, bytes });
    }
}
