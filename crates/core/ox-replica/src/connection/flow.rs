//! Decides when a connection with a session receives, executes, sends and waits. The server and the
//! simulator perform the same decisions.
//!
//! Each round serves reads, sends output, submits writes, and then waits or receives. Invariants:
//!
//! - No request runs while the core pauses the connection, except the pings of a moving session.
//! - Waiting for memory never ends a pause, and the requests of a waiting connection are charged.
//! - No request runs while unsent responses fill the window. Unsent events stop nothing.
//! - A full window does not stop reception, and waiting for the core does not stop sending.
//! - A large transfer continues only in a turn, so a herd of readers does not delay small requests.
//! - Input is held only directly after a receive that has emptied the socket, and never with queued requests.
//! - A round sends nothing while the lease withholds output.
//! - The connection waits only if something will wake it for each request and byte that it holds. A wait
//!   for memory has a place in the account's queue, and needs no timer.

mod execution;
mod receiving;
mod waiting;

use std::sync::Arc;

use self::execution::Execution;
use self::receiving::Receiving;
use super::activity::ActivityMonitor;
use super::batching::Batching;
use super::deferred::DeferredInput;
use super::driver::{ConnectionAction, ConnectionDriver};
use crate::admission::submission::Submission;
use crate::flow_control::connection_memory::ConnectionMemory;
use crate::flow_control::memory::{AccountUsage, ClientMemory};

/// The next decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A round begins.
    Start,
    /// The driver is serving reads.
    Serving {
        has_memory: bool,
        queued: usize,
    },
    Listing,
    LargeRead,
    /// The driver is serving a large read, before which `queued` requests were queued.
    ServingLargeRead {
        queued: usize,
    },
    /// The reads of this round have been served.
    Served,
    Confirm,
    Send,
    Submit,
    Wait,
    /// The socket has input.
    Readable,
    /// The connection has its turn to receive a backlog.
    Backlog,
    /// The connection has its turn to decode deferred input.
    Deferred,
    /// The driver is receiving at most `limit` bytes.
    Receiving {
        limit: usize,
    },
}

/// The next phase, and the action that precedes it.
type Transition = (Phase, Option<ConnectionAction>);

/// The state machine that schedules one connection, from the moment its session is established.
#[derive(Debug)]
pub struct ConnectionFlow {
    phase: Phase,
    activity: ActivityMonitor,
    memory: ConnectionMemory,
    receiving: Receiving,
    execution: Execution,
    /// Present while the core pauses the connection, with the number of bytes that may still be decoded. As in
    /// Apache ZooKeeper, the client can authenticate meanwhile.
    pause_room: Option<usize>,
    /// Present from when the input first waits for the output or for a pause, until it has all run.
    deferred: Option<Box<DeferredInput>>,
    /// Whether the connect response has been sent.
    has_responded: bool,
    /// Whether the connection has had a transfer turn since its last send.
    has_transfer_turn: bool,
    /// Whether the next send continues a large transfer.
    has_large_output: bool,
    /// Whether input ends the current wait.
    is_reading: bool,
    batching: Batching,
}

impl ConnectionFlow {
    /// Creates the flow of a connection whose session has been established.
    pub fn new(driver: &mut impl ConnectionDriver, memory: Arc<ClientMemory>) -> Self {
        let mut activity = ActivityMonitor::default();
        // After a slow handshake, the lease withholds the response until this renewal is confirmed.
        activity.on_request(driver);
        let room = driver.protocol().flow_limits.input_bytes;
        let mut flow = Self {
            phase: Phase::Start,
            activity,
            memory: ConnectionMemory::new(memory),
            receiving: Receiving::Ready,
            execution: Execution::Ready,
            pause_room: driver.pause_reason().map(|_| room),
            deferred: None,
            has_responded: false,
            has_transfer_turn: false,
            has_large_output: false,
            is_reading: false,
            batching: Batching::new(driver.now()),
        };
        flow.defer_early_input(driver);
        flow
    }

    /// Returns this connection's part of [`ClientMemory::usage`], without the buffers of its outbox.
    pub fn usage(&self) -> AccountUsage {
        self.memory.held
    }

    /// Returns the driver's next action.
    ///
    /// # Panics
    /// Panics if the driver has not reported the result of serving reads or receiving.
    #[inline]
    pub fn poll_action(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        loop {
            let (next, action) = match self.phase {
                Phase::Start if driver.is_rate_limited() && !self.is_paused() => {
                    self.begin_wait(driver);
                    (Phase::Start, Some(ConnectionAction::AwaitRateLimit))
                }
                Phase::Start => self.serve_reads(driver),
                Phase::Listing => (Phase::Served, Some(ConnectionAction::ServeListing)),
                Phase::LargeRead => {
                    let queued = driver.protocol().queued_request_count();
                    let next = Phase::ServingLargeRead { queued };
                    (next, Some(ConnectionAction::ServeLargeRead))
                }
                Phase::ServingLargeRead { queued } => {
                    if driver.protocol().queued_request_count() < queued {
                        self.execution = Execution::Ready;
                    }
                    (Phase::Served, None)
                }
                Phase::Served if !self.needs_transfer_turn() && !driver.withholds_output() => {
                    (Phase::Send, None)
                }
                // The waits that follow concern only the output.
                Phase::Served => (Phase::Confirm, self.submit_requests(driver)),
                Phase::Confirm if driver.withholds_output() => {
                    self.begin_wait(driver);
                    // This wait may consume the database's wake-up.
                    if self.awaits_database() {
                        self.execution = Execution::Ready;
                    }
                    (Phase::Send, Some(ConnectionAction::AwaitConfirmation))
                }
                Phase::Confirm if self.needs_transfer_turn() => {
                    self.begin_wait(driver);
                    (Phase::Confirm, Some(self.await_transfer_turn()))
                }
                Phase::Confirm | Phase::Send => (Phase::Submit, Some(ConnectionAction::Send)),
                Phase::Submit | Phase::Wait if self.is_paused() => self.end_paused_round(driver),
                Phase::Submit => (Phase::Wait, self.submit_requests(driver)),
                Phase::Wait => self.end_round(driver),
                Phase::Readable if matches!(self.receiving, Receiving::Backlog) => {
                    (Phase::Backlog, Some(ConnectionAction::AwaitTurn))
                }
                Phase::Readable | Phase::Backlog => self.begin_receiving(driver),
                Phase::Deferred => self.decode_deferred_input(driver),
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

    /// Prepares a wait within a round.
    #[cold]
    fn begin_wait(&mut self, driver: &mut impl ConnectionDriver) {
        self.activity.on_wait();
        self.charge_requests(driver, 0);
        if !driver.protocol().has_queued_requests() {
            self.memory.end_complete_upload();
        }
    }

    /// Reports that `submission` waits for room in the intake.
    pub fn on_intake_wait(&mut self, driver: &mut impl ConnectionDriver, submission: &Submission) {
        self.charge_requests(driver, submission.memory_bytes());
    }

    #[inline]
    fn needs_transfer_turn(&self) -> bool {
        self.has_large_output && !self.has_transfer_turn
    }

    fn await_transfer_turn(&mut self) -> ConnectionAction {
        self.has_transfer_turn = true;
        ConnectionAction::AwaitTransferTurn
    }

    /// Reports a wake-up during a wait for room in the core, for the rate limit or for the end of a hold.
    /// That consumes it, so a new round follows the wait.
    pub fn on_busy_wake_up(&mut self) {
        self.phase = Phase::Start;
        self.activity.on_wait();
    }

    /// Returns whether the driver may send during such a wait.
    pub fn may_send(&self, driver: &impl ConnectionDriver) -> bool {
        !driver.withholds_output()
    }

    /// Reports that the driver has sent `count` bytes.
    #[inline]
    pub fn on_sent(&mut self, driver: &mut impl ConnectionDriver, count: usize) {
        let (unsent, responses) = if driver.is_writing() {
            driver.with_outbox(|outbox| (outbox.unsent_bytes(), outbox.response_bytes()))
        } else {
            (0, 0)
        };
        self.has_large_output = unsent > driver.protocol().flow_limits.small_message_bytes;
        self.has_transfer_turn = false;
        if count > 0 && !std::mem::replace(&mut self.has_responded, true) {
            // The client's timers start with the connect response.
            self.activity.on_request(driver);
        }
        self.activity.on_sent(driver, count, responses > 0);
    }
}
