//! Decides what a connection may receive, and charges what it has received.

use super::waiting::await_activity;
use super::{ConnectionFlow, Phase, Transition};
use crate::connection::driver::{ConnectionAction, ConnectionDriver};
use crate::flow_control::account::{AccountKind, Purpose};
use crate::flow_control::limits::DECODING_WHEN_FULL;
use crate::flow_control::memory::Waiter;

/// What the next receive waits for, apart from input.
#[derive(Debug)]
pub(super) enum Receiving {
    Ready,
    /// The last receive has completed requests, and may have left more behind. They need a turn.
    Backlog,
    /// The last receive has emptied the socket of a very busy connection, whose next requests should gather.
    AwaitsBatch,
    /// Further input needs room in an account.
    AwaitsMemory(Waiter),
}

impl ConnectionFlow {
    #[inline]
    pub(super) fn is_paused(&self) -> bool {
        self.pause_room.is_some()
    }

    #[inline]
    fn lacks_input_room(&self) -> bool {
        matches!(self.receiving, Receiving::AwaitsMemory(_))
    }

    #[inline]
    pub(super) fn stop_waiting_for_input_room(&mut self) {
        if self.lacks_input_room() {
            self.receiving = Receiving::Ready;
        }
    }

    #[inline]
    fn deferred_bytes(&self) -> usize {
        self.deferred.as_ref().map_or(0, |input| input.len)
    }

    /// Ends a round after which the connection takes more input.
    #[inline]
    pub(super) fn await_input(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        let can_decode = self.deferred_bytes() > 0 && self.decodes_input(driver);
        let has_waited = self.lacks_input_room();
        // A large upload joins the queue before its next bytes arrive, because a waiter cannot stall.
        let is_uploading = self.memory.has_upload() && !is_small(driver);
        if (can_decode || has_waited || is_uploading) && !self.admit(driver) {
            (Phase::Start, Some(await_activity(false)))
        } else if can_decode {
            (Phase::Deferred, Some(ConnectionAction::AwaitTurn))
        } else if has_waited {
            self.receive(driver)
        } else {
            (Phase::Start, Some(await_activity(true)))
        }
    }

    /// Returns whether further input is decoded, or else deferred. A paused client may need to authenticate
    /// or ping behind its other requests.
    #[inline]
    fn decodes_input(&self, driver: &mut impl ConnectionDriver) -> bool {
        !driver.protocol().has_queued_requests() || self.is_paused()
    }

    /// Takes over the input that has arrived during the handshake.
    pub(super) fn defer_early_input(&mut self, driver: &mut impl ConnectionDriver) {
        let protocol = driver.protocol();
        let early = std::mem::take(&mut protocol.partial);
        if !early.is_empty() {
            self.deferred.get_or_insert_default().push(&early, protocol);
            self.phase = Phase::Deferred;
        }
    }

    /// Reports that input has ended a wait.
    #[inline]
    pub fn on_readable(&mut self) {
        self.phase = Phase::Readable;
    }

    #[inline]
    pub(super) fn begin_receiving(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        if self.admit(driver) {
            self.receive(driver)
        } else {
            (Phase::Wait, None)
        }
    }

    /// Returns whether more input may be received or decoded. Otherwise the connection
    /// joins the queue of the account that has no room, or keeps its place in it.
    #[inline]
    fn admit(&mut self, driver: &mut impl ConnectionDriver) -> bool {
        let kind = if driver.protocol().has_queued_requests() {
            AccountKind::Deferred
        } else if driver.protocol().large_read_bytes() > 0 {
            AccountKind::LargeReads
        } else if self.memory.has_upload() && needs_admission(driver) {
            if self.lacks_room_to_defer_upload(driver) {
                AccountKind::Deferred
            } else {
                AccountKind::Input
            }
        } else {
            self.stop_waiting_for_input_room();
            return true;
        };
        self.admit_to(driver, kind)
    }

    /// Returns whether the upload would leave the input account for a deferred account at its limit.
    fn lacks_room_to_defer_upload(&self, driver: &mut impl ConnectionDriver) -> bool {
        !self.memory.shared.deferred.is_below_limit()
            && !self.memory.has_admitted_upload()
            && driver.with_outbox(|outbox| outbox.response_bytes()) > 0
    }

    fn admit_to(&mut self, driver: &mut impl ConnectionDriver, kind: AccountKind) -> bool {
        let account = self.memory.shared.account(kind);
        let waiter = match &self.receiving {
            Receiving::AwaitsMemory(waiter) if waiter.kind == kind => Some(waiter),
            _ => None,
        };
        let has_place = waiter.is_some();
        let is_next = waiter.map_or(!account.has_waiters(), Waiter::is_oldest);
        let is_admitted = match kind {
            AccountKind::Input => {
                self.memory.admit_upload(missing_bytes(driver), is_next)
                    || is_small_and_complete(driver)
            }
            AccountKind::LargeReads => {
                let bytes = driver.protocol().large_read_bytes();
                self.memory.admit_large_read(bytes, is_next)
            }
            AccountKind::Deferred if self.memory.is_deferred_separately => true,
            AccountKind::Deferred | AccountKind::Output => is_next && account.is_below_limit(),
        };
        if is_admitted {
            self.stop_waiting_for_input_room();
        } else if !has_place {
            let waiter = Waiter::join(&self.memory.shared, kind, Purpose::Request, driver.waker());
            self.receiving = Receiving::AwaitsMemory(waiter);
            // The room may have come before the connection joined.
            return self.admit_to(driver, kind);
        }
        is_admitted
    }

    /// Ends the wait of a small request whose last bytes an activity check has found in the socket.
    pub(super) fn on_unread_input(&self, driver: &mut impl ConnectionDriver) {
        if self.awaited_account() == Some(AccountKind::Input) && is_small_and_complete(driver) {
            driver.waker().wake();
        }
    }

    #[inline]
    fn receive(&self, driver: &mut impl ConnectionDriver) -> Transition {
        if !self.decodes_input(driver) {
            let limit = driver.protocol().flow_limits.input_bytes;
            let action = ConnectionAction::ReceiveDeferred(limit);
            return (Phase::Receiving { limit }, Some(action));
        }
        let limit = self.decoding_limit(driver, matches!(self.receiving, Receiving::Backlog));
        let action = ConnectionAction::Receive(limit);
        (Phase::Receiving { limit }, Some(action))
    }

    /// Returns how much input may be decoded at once. Small requests take several times their size.
    #[inline]
    fn decoding_limit(&self, driver: &mut impl ConnectionDriver, has_turn: bool) -> usize {
        let (memory, protocol) = (&self.memory.shared, driver.protocol());
        let limits = protocol.flow_limits;
        let new_bytes = if memory.input.is_full() || memory.deferred.is_full() {
            DECODING_WHEN_FULL.of(limits.free_input_bytes)
        } else if has_turn {
            limits.input_bytes
        } else {
            limits.free_input_bytes
        };
        // The rest of an incomplete request is only copied.
        (new_bytes + protocol.missing_bytes()).min(self.pause_room.unwrap_or(limits.input_bytes))
    }

    #[cold]
    pub(super) fn decode_deferred_input(
        &mut self,
        driver: &mut impl ConnectionDriver,
    ) -> Transition {
        let limit = self.decoding_limit(driver, true);
        let piece = self.deferred.as_mut().and_then(|input| input.pop(limit));
        self.on_decoding(piece.as_ref().map_or(0, Vec::len));
        (Phase::Start, piece.map(ConnectionAction::Decode))
    }

    #[inline]
    fn on_decoding(&mut self, count: usize) {
        if let Some(room) = &mut self.pause_room {
            *room = room.saturating_sub(count);
        }
    }

    /// Reports that [`ConnectionAction::Receive`] has read `count` bytes from the socket, and whether the
    /// transport has buffered more.
    ///
    /// # Panics
    /// Panics after any other action.
    #[inline]
    pub fn on_received(
        &mut self,
        driver: &mut impl ConnectionDriver,
        count: usize,
        has_buffered_input: bool,
    ) {
        let has_more = self.end_receiving(count) || has_buffered_input;
        let is_copy = driver.protocol().partial_packet().len() >= count.max(1);
        // The queue was empty before, unless the connection is paused.
        let requests = driver.protocol().queued_request_count() as i64;
        let threshold = driver.protocol().flow_limits.batching_rate;
        let is_busy = requests > 0
            && !self.is_paused()
            && self
                .batching
                .on_requests(requests, threshold, || driver.now());
        self.receiving = if has_more && !is_copy {
            Receiving::Backlog
        } else if is_busy && !has_more {
            Receiving::AwaitsBatch
        } else {
            Receiving::Ready
        };
        self.on_decoding(count);
        if self.memory.has_upload() {
            // Charging first keeps the sum of used and promised bytes from dipping.
            self.charge_requests(driver, 0);
            let is_complete = driver.protocol().has_queued_requests();
            let missing = (!is_complete).then(|| missing_bytes(driver));
            self.memory.on_upload_progress(count, missing);
        }
        if count > 0 {
            self.activity.on_received(driver);
            if self.memory.has_delayed_upload() {
                // The wait has used up a part of the timeout, and no ping can overtake the request.
                self.activity.on_request(driver);
            }
        }
    }

    /// Reports the bytes that [`ConnectionAction::ReceiveDeferred`] has read, or `None` at the end of the
    /// stream. The earlier requests still run.
    ///
    /// # Panics
    /// Panics after any other action.
    pub fn on_deferred(&mut self, driver: &mut impl ConnectionDriver, bytes: Option<&[u8]>) {
        self.receiving = if self.end_receiving(bytes.map_or(0, <[u8]>::len)) {
            Receiving::Backlog
        } else {
            Receiving::Ready
        };
        let input = self.deferred.get_or_insert_default();
        match bytes {
            None => input.has_ended = true,
            Some([]) => {}
            Some(bytes) => {
                input.push(bytes, driver.protocol());
                self.activity.on_received(driver);
            }
        }
    }

    /// Returns whether the receive has reached its limit.
    #[inline]
    fn end_receiving(&mut self, count: usize) -> bool {
        let Phase::Receiving { limit } = self.phase else {
            panic!("no input was to be received");
        };
        self.phase = Phase::Start;
        count >= limit
    }

    /// Brings the charges up to date before the connection waits.
    #[inline]
    pub(super) fn settle(&mut self, driver: &mut impl ConnectionDriver) {
        let has_requests = driver.protocol().has_queued_requests();
        if self.is_paused() && driver.protocol().buffered_request_bytes() > 0 {
            self.deferred.get_or_insert_default();
        } else if !has_requests && self.deferred_bytes() == 0 {
            self.deferred = None;
        }
        if !has_requests && driver.protocol().large_read_bytes() == 0 {
            self.memory.set_large_read_bytes(0);
        }
        if self.deferred.is_some() {
            self.memory.end_upload();
        } else if !has_requests {
            self.memory.set_uploading(upload_bytes(driver) > 0);
        }
        self.charge_requests(driver, 0);
    }

    /// Charges the connection's input, and the `submitted_bytes` that have left its queue.
    #[inline]
    pub(super) fn charge_requests(
        &mut self,
        driver: &mut impl ConnectionDriver,
        submitted_bytes: usize,
    ) {
        let queued_bytes = driver.protocol().buffered_request_bytes();
        let mut bytes = submitted_bytes + queued_bytes + self.deferred_bytes();
        if self.memory.has_upload() && !self.lacks_input_room() {
            bytes += driver.encoded_block_bytes().unwrap_or(0);
        }
        self.memory
            .set_request_bytes(bytes, self.deferred.is_some());
    }
}

/// Returns the memory that the partly received request and a large block still need.
#[inline]
fn missing_bytes(driver: &mut impl ConnectionDriver) -> usize {
    driver.encoded_block_bytes().unwrap_or(0) + driver.protocol().missing_bytes()
}

/// Returns the memory that they need in all.
#[inline]
fn upload_bytes(driver: &mut impl ConnectionDriver) -> usize {
    driver.protocol().partial_packet().len() + missing_bytes(driver)
}

fn needs_admission(driver: &mut impl ConnectionDriver) -> bool {
    upload_bytes(driver) > driver.protocol().flow_limits.free_input_bytes
}

/// Returns whether the request is small, and its rest waits in the socket. It then cannot stall.
fn is_small_and_complete(driver: &mut impl ConnectionDriver) -> bool {
    let arrived = driver.unread_bytes() + driver.max_buffered_bytes();
    is_small(driver) && missing_bytes(driver) <= arrived
}

fn is_small(driver: &mut impl ConnectionDriver) -> bool {
    upload_bytes(driver) <= driver.protocol().flow_limits.small_message_bytes
}
