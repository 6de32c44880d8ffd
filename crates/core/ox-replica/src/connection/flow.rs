//! Decides when a connection with a session reads, pauses, withholds its output and waits. The server
//! and the simulator perform the same decisions.
//!
//! Each round serves reads, sends output, submits writes, and then waits or receives. Invariants:
//!
//! - No request runs while the core pauses the connection, except the pings of a moving session.
//! - A client that does not consume its output gets no more reads served.
//! - A large transfer continues only in a turn, so a herd of readers does not delay small requests.
//! - A round sends nothing while the lease withholds output.
//! - The connection waits only if something will wake it for each request and byte that it holds.

use ox_proto::time::MonotonicMs;

use super::ReadStopReason;
use super::activity::ActivityMonitor;
use super::driver::{ConnectionAction, ConnectionDriver};
use crate::output::PauseReason;
use crate::protocol::request::ClientRequest;
use crate::reads::estimate::EstimateSource;

/// The next decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A round begins.
    Start,
    /// A wait for the rate limit has ended.
    RateLimited,
    /// The driver is serving reads.
    Serving {
        has_memory: bool,
        queued: usize,
    },
    Listing,
    LargeRead,
    Confirm,
    Send,
    Submit,
    Wait,
    /// The socket has input.
    Readable,
    /// The connection has its turn to receive a backlog.
    Backlog,
    /// The driver is receiving at most `limit` bytes.
    Receiving {
        limit: usize,
    },
}

/// The state machine that schedules one connection, from the moment its session is established.
#[derive(Debug)]
pub struct ConnectionFlow {
    phase: Phase,
    activity: ActivityMonitor,
    /// While the connection is paused, how many more bytes may be received. As in Apache ZooKeeper, the
    /// client can authenticate meanwhile.
    paused_room: Option<usize>,
    /// Whether the connect response has been sent.
    has_responded: bool,
    /// Whether the database has blocked this round's reads, and the wake-up that ends the block is
    /// still to come.
    awaits_database: bool,
    /// Whether a large response or a partly received request is waiting for memory.
    awaits_memory: bool,
    /// Whether the next read has a large response, and must wait for a transfer turn.
    awaits_transfer: bool,
    /// Whether the connection has had a transfer turn since its last send.
    has_transfer_turn: bool,
    /// Whether the last send left output in the queue.
    has_more_output: bool,
    /// Whether the last receive may have left input behind.
    has_more_input: bool,
}

impl ConnectionFlow {
    /// Creates the flow of a connection whose early requests have been decoded.
    pub fn new(driver: &mut impl ConnectionDriver) -> Self {
        let mut activity = ActivityMonitor::default();
        // After a slow handshake, the lease withholds the response until this renewal is confirmed.
        activity.on_request(driver);
        let room = driver.protocol().flow_limits.input_bytes;
        Self {
            phase: Phase::Start,
            activity,
            paused_room: driver.pause_reason().map(|_| room),
            has_responded: false,
            awaits_database: false,
            awaits_memory: false,
            awaits_transfer: false,
            has_transfer_turn: false,
            has_more_output: false,
            has_more_input: false,
        }
    }

    /// Returns the driver's next action.
    ///
    /// # Panics
    /// Panics if the driver has not reported the result of serving reads or receiving.
    #[inline]
    pub fn poll_action(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        loop {
            let (next, action) = match self.phase {
                Phase::Start if driver.is_rate_limited() && self.paused_room.is_none() => {
                    self.activity.on_wait();
                    (Phase::RateLimited, Some(ConnectionAction::AwaitRateLimit))
                }
                Phase::RateLimited if driver.withholds_output() => (Phase::Start, None),
                Phase::RateLimited => (Phase::Start, Some(ConnectionAction::Send)),
                Phase::Start => self.serve_reads(driver),
                Phase::Listing => (Phase::Confirm, Some(ConnectionAction::ServeListing)),
                Phase::LargeRead => (Phase::Confirm, Some(ConnectionAction::ServeLargeRead)),
                Phase::Confirm if driver.withholds_output() => {
                    self.activity.on_wait();
                    // This wait may consume the database's wake-up.
                    self.awaits_database = false;
                    (Phase::Send, Some(ConnectionAction::AwaitConfirmation))
                }
                Phase::Confirm if !self.has_transfer_turn && has_large_transfer(driver) => {
                    self.activity.on_wait();
                    (Phase::Confirm, Some(self.await_transfer_turn()))
                }
                Phase::Confirm | Phase::Send => (Phase::Submit, Some(ConnectionAction::Send)),
                Phase::Submit if self.paused_room.is_some() => {
                    (Phase::Start, self.end_paused_round(driver))
                }
                Phase::Submit => (Phase::Wait, self.submit_requests(driver)),
                Phase::Wait => (Phase::Start, Some(self.end_round(driver))),
                Phase::Readable if let Some(room) = self.paused_room => receive(room),
                Phase::Readable if self.has_more_input => {
                    (Phase::Backlog, Some(ConnectionAction::AwaitTurn))
                }
                Phase::Readable => receive(driver.protocol().flow_limits.free_input_bytes),
                Phase::Backlog => receive(driver.protocol().flow_limits.input_bytes),
                Phase::Serving { .. } | Phase::Receiving { .. } => {
                    panic!("the result of the last action is missing")
                }
            };
            self.phase = next;
            if let Some(action) = action {
                return action;
            }
        }
    }

    #[inline]
    fn serve_reads(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        const SKIP: Transition = (Phase::Confirm, None);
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
        let limits = driver.protocol().flow_limits;
        if driver.is_writing() || limits.output_bytes <= driver.queued_bytes() {
            return SKIP;
        }
        let has_memory = driver.has_response_memory();
        // A read that waits for memory needs none once another reader has made a copy.
        if self.awaits_memory && !has_memory && !driver.protocol().has_shareable_read() {
            return SKIP;
        }
        // The memory may be gone by the end of a wait for a turn.
        batch.needs_turn = !self.has_transfer_turn && !self.awaits_memory;
        batch.needs_transport_memory = !has_memory && driver.transforms_output();
        let size_limit = (!has_memory).then_some(limits.small_response_bytes);
        let queued = driver.protocol().queued_request_count();
        (
            Phase::Serving { has_memory, queued },
            Some(ConnectionAction::ServeReads { batch, size_limit }),
        )
    }

    #[inline]
    fn submit_requests(&mut self, driver: &mut impl ConnectionDriver) -> Option<ConnectionAction> {
        if !driver.protocol().has_queued_requests() {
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
        let in_flight = driver.requests_in_flight();
        let unsent = driver.buffered_bytes() + driver.queued_bytes();
        let limits = driver.protocol().flow_limits;
        let held = unsent + driver.protocol().expected_bytes(in_flight);
        let window = (held.saturating_add(driver.free_window_bytes()))
            .clamp(limits.min_window_bytes, limits.window_bytes);
        let protocol = driver.protocol();
        let requests =
            protocol.take_requests_for_core(in_flight, window.saturating_sub(unsent), source);
        if !requests.is_empty() {
            // The core may take a long time if the disk is slow.
            self.activity.on_request(driver);
        }
        requests
    }

    /// Returns `None` if the pause has ended.
    #[cold]
    fn end_paused_round(&mut self, driver: &mut impl ConnectionDriver) -> Option<ConnectionAction> {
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
        if (self.has_more_output || can_serve) && !driver.is_writing() {
            return Some(ConnectionAction::AwaitTurn);
        }
        Some(ConnectionAction::AwaitActivity {
            for_input: self.paused_room != Some(0) && !driver.has_large_block(),
            for_memory: false,
        })
    }

    #[inline]
    fn end_round(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        self.activity.on_wait();
        if driver.is_closing() {
            return ConnectionAction::Close;
        }
        let (in_flight, limits) = (driver.requests_in_flight(), driver.protocol().flow_limits);
        let has_requests = driver.protocol().has_queued_requests();
        let can_serve =
            has_requests && in_flight == 0 && !self.awaits_database && !self.awaits_memory;
        if (self.has_more_output || can_serve) && !driver.is_writing() {
            return if self.awaits_transfer {
                self.await_transfer_turn()
            } else {
                ConnectionAction::AwaitTurn
            };
        }
        let wants_input = !has_requests
            && in_flight < limits.requests_in_flight
            && driver.buffered_bytes() + driver.queued_bytes() < limits.output_bytes;
        if wants_input {
            self.awaits_memory = !driver.reserve_request_memory();
        }
        ConnectionAction::AwaitActivity {
            for_input: wants_input && !self.awaits_memory,
            for_memory: self.awaits_memory,
        }
    }

    fn await_transfer_turn(&mut self) -> ConnectionAction {
        self.has_transfer_turn = true;
        ConnectionAction::AwaitTransferTurn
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
        self.phase = Phase::Confirm;
        self.awaits_memory = false;
        self.awaits_transfer = reason == ReadStopReason::NeedsTurn;
        // A read in steps gives up its turn.
        self.has_transfer_turn &= !matches!(
            reason,
            ReadStopReason::LargeListing | ReadStopReason::LargeRead
        );
        match reason {
            ReadStopReason::Done | ReadStopReason::NeedsTurn => {}
            ReadStopReason::Close => driver.begin_closing(),
            ReadStopReason::Blocked => self.awaits_database = true,
            ReadStopReason::LargeListing if has_memory => self.phase = Phase::Listing,
            ReadStopReason::LargeRead if has_memory => self.phase = Phase::LargeRead,
            ReadStopReason::LargeListing | ReadStopReason::LargeRead | ReadStopReason::TooLong => {
                self.awaits_memory = true;
            }
        }
        let has_served = driver.protocol().queued_request_count() < queued;
        if !self.awaits_database && !self.awaits_memory && (has_served || !self.awaits_transfer) {
            self.activity.on_response_queued();
        }
        if has_served {
            self.activity.on_request(driver);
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
        self.activity
            .schedule_check(driver, for_input && !driver.is_writing())
    }

    /// Renews the session if input has arrived, or disconnects a client that needs a warning.
    pub fn on_check_due(&mut self, driver: &mut impl ConnectionDriver) {
        self.activity.on_check_due(driver);
    }

    /// Reports that a large read stays queued until there is memory for its response.
    pub fn on_memory_exhausted(&mut self) {
        self.awaits_memory = true;
    }

    /// Reports that [`ConnectionAction::Send`] has sent `count` bytes, and whether it has left output in
    /// the queue.
    #[inline]
    pub fn on_sent(&mut self, driver: &mut impl ConnectionDriver, count: usize, has_more: bool) {
        self.has_more_output = has_more;
        self.has_transfer_turn = false;
        if count == 0 {
            return;
        }
        if !std::mem::replace(&mut self.has_responded, true) {
            // The client's timers start with the connect response.
            self.activity.on_request(driver);
        }
        self.activity.advance_download(driver, count);
        self.activity.on_output();
    }

    /// Reports that input has ended a wait.
    #[inline]
    pub fn on_readable(&mut self) {
        self.phase = Phase::Readable;
    }

    /// Reports that [`ConnectionAction::Receive`] has read `count` bytes, and whether the transport has
    /// buffered more.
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
        let Phase::Receiving { limit } = self.phase else {
            panic!("no input was to be received");
        };
        self.phase = Phase::Start;
        self.has_more_input = count == limit || has_buffered_input;
        if let Some(room) = &mut self.paused_room {
            *room -= count;
        }
        if 0 < count {
            self.activity.on_received(driver);
        }
    }
}

/// The next phase, and the action that precedes it.
type Transition = (Phase, Option<ConnectionAction>);

#[inline]
fn has_large_transfer(driver: &mut impl ConnectionDriver) -> bool {
    driver.protocol().flow_limits.small_response_bytes < driver.buffered_bytes()
}

#[inline]
fn receive(limit: usize) -> Transition {
    (
        Phase::Receiving { limit },
        Some(ConnectionAction::Receive(limit)),
    )
}
