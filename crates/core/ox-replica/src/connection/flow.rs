//! Decides when a connection with a session reads, pauses, withholds its output and waits. The server
//! and the simulator perform the same decisions.
//!
//! Each round serves reads, sends output, submits writes, and then waits or receives. Invariants:
//!
//! - No request runs before those of the session's earlier connections have completed.
//! - A client that does not consume its output gets no more reads served.
//! - A round sends nothing while the lease withholds output.
//! - The connection waits only if something will wake it for each request and byte that it holds.

use super::ReadStopReason;
use super::driver::{ConnectionAction, ConnectionDriver};

/// The next decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Earlier connections of the session may have requests in flight. As in Apache ZooKeeper, the client
    /// can authenticate meanwhile, and its pings keep the session alive. At most `room` more bytes are
    /// received.
    Predecessor {
        step: PredecessorStep,
        room: usize,
    },
    /// A round begins.
    Start,
    /// A wait for the rate limit has ended.
    RateLimited,
    /// The driver is serving reads.
    Serving {
        has_memory: bool,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PredecessorStep {
    Check,
    Wait,
    Receive,
    Renew,
}

/// The state machine that schedules one connection, from the moment its session is established.
#[derive(Debug)]
pub struct ConnectionFlow {
    phase: Phase,
    /// Whether the database has blocked this round's reads, and the wake-up that ends the block is
    /// still to come.
    awaits_database: bool,
    /// Whether a large response or a partly received request is waiting for memory.
    awaits_memory: bool,
    /// Whether the last send left output in the queue.
    has_more_output: bool,
    /// Whether the last receive may have left input behind.
    has_more_input: bool,
}

impl ConnectionFlow {
    /// Creates the flow of a connection whose early requests have been decoded.
    pub fn new(driver: &mut impl ConnectionDriver) -> Self {
        Self {
            phase: Phase::Predecessor {
                step: PredecessorStep::Check,
                room: driver.protocol().flow_limits.input_bytes,
            },
            awaits_database: false,
            awaits_memory: false,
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
                Phase::Predecessor { step, room } => wait_for_predecessor(driver, step, room),
                Phase::Start if driver.is_rate_limited() => {
                    // The client's pings are not being read.
                    driver.renew_session();
                    (Phase::RateLimited, Some(ConnectionAction::AwaitRateLimit))
                }
                Phase::RateLimited if driver.withholds_output() => (Phase::Start, None),
                Phase::RateLimited => (Phase::Start, Some(ConnectionAction::Send)),
                Phase::Start => self.serve_reads(driver),
                Phase::Listing => (Phase::Confirm, Some(ConnectionAction::ServeListing)),
                Phase::LargeRead => (Phase::Confirm, Some(ConnectionAction::ServeLargeRead)),
                Phase::Confirm if driver.withholds_output() => {
                    // This wait may consume the database's wake-up.
                    self.awaits_database = false;
                    (Phase::Send, Some(ConnectionAction::AwaitConfirmation))
                }
                Phase::Confirm | Phase::Send => (Phase::Submit, Some(ConnectionAction::Send)),
                Phase::Submit => (Phase::Wait, submit_requests(driver)),
                Phase::Wait => (Phase::Start, Some(self.end_round(driver))),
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
        let Some(batch) = driver.protocol().next_read_batch(in_flight) else {
            return SKIP;
        };
        let limits = driver.protocol().flow_limits;
        if driver.is_writing() || limits.output_bytes <= driver.queued_bytes() {
            return SKIP;
        }
        let has_memory = driver.has_response_memory();
        if self.awaits_memory && !has_memory {
            return SKIP;
        }
        let size_limit = (!has_memory).then_some(limits.small_response_bytes);
        (
            Phase::Serving { has_memory },
            Some(ConnectionAction::ServeReads { batch, size_limit }),
        )
    }

    #[inline]
    fn end_round(&mut self, driver: &mut impl ConnectionDriver) -> ConnectionAction {
        if driver.is_closing() {
            return ConnectionAction::Close;
        }
        let (in_flight, limits) = (driver.requests_in_flight(), driver.protocol().flow_limits);
        let has_requests = driver.protocol().has_queued_requests();
        let can_serve =
            has_requests && in_flight == 0 && !self.awaits_database && !self.awaits_memory;
        if (self.has_more_output || can_serve) && !driver.is_writing() {
            return ConnectionAction::AwaitTurn;
        }
        let wants_input = !has_requests
            && in_flight < limits.requests_in_flight
            && driver.buffered_bytes() + driver.queued_bytes() < limits.output_bytes;
        if wants_input {
            self.awaits_memory = !driver.reserve_request_memory();
        }
        if self.awaits_memory {
            // The client's pings are not being read.
            driver.renew_session();
        }
        ConnectionAction::AwaitActivity {
            for_input: wants_input && !self.awaits_memory,
            for_memory: self.awaits_memory,
        }
    }

    /// Reports the result of [`ConnectionAction::ServeReads`].
    ///
    /// # Panics
    /// Panics after any other action.
    #[inline]
    pub fn on_reads_served(&mut self, driver: &mut impl ConnectionDriver, reason: ReadStopReason) {
        let Phase::Serving { has_memory } = self.phase else {
            panic!("no reads were to be served");
        };
        self.phase = Phase::Confirm;
        self.awaits_memory = false;
        match reason {
            ReadStopReason::Done => {}
            ReadStopReason::Close => driver.begin_closing(),
            ReadStopReason::Blocked => self.awaits_database = true,
            ReadStopReason::LargeListing if has_memory => self.phase = Phase::Listing,
            ReadStopReason::LargeRead if has_memory => self.phase = Phase::LargeRead,
            ReadStopReason::LargeListing | ReadStopReason::LargeRead | ReadStopReason::TooLong => {
                self.awaits_memory = true;
            }
        }
        driver.renew_session();
    }

    /// Reports that a large read stays queued until there is memory for its response.
    pub fn on_memory_exhausted(&mut self) {
        self.awaits_memory = true;
    }

    /// Reports whether [`ConnectionAction::Send`] has left output in the queue.
    #[inline]
    pub fn on_sent(&mut self, has_more: bool) {
        self.has_more_output = has_more;
    }

    /// Reports that input has ended a wait.
    #[inline]
    pub fn on_readable(&mut self) {
        match &mut self.phase {
            Phase::Predecessor { step, .. } => *step = PredecessorStep::Receive,
            phase => *phase = Phase::Readable,
        }
    }

    /// Reports that [`ConnectionAction::Receive`] has read `count` bytes, and whether the transport has
    /// buffered more.
    ///
    /// # Panics
    /// May panic after any other action.
    #[inline]
    pub fn on_received(&mut self, count: usize, has_buffered_input: bool) {
        match &mut self.phase {
            Phase::Predecessor { room, .. } => *room -= count,
            Phase::Receiving { limit } => {
                self.has_more_input = count == *limit || has_buffered_input;
                self.phase = Phase::Start;
            }
            _ => panic!("no input was to be received"),
        }
    }
}

/// The next phase, and the action that precedes it.
type Transition = (Phase, Option<ConnectionAction>);

#[inline]
fn receive(limit: usize) -> Transition {
    (
        Phase::Receiving { limit },
        Some(ConnectionAction::Receive(limit)),
    )
}

#[inline]
fn submit_requests(driver: &mut impl ConnectionDriver) -> Option<ConnectionAction> {
    if !driver.protocol().has_queued_requests() {
        return None;
    }
    let in_flight = driver.requests_in_flight();
    let has_memory = !driver.is_writing() && driver.has_pipeline_memory();
    let requests = driver
        .protocol()
        .take_requests_for_core(in_flight, has_memory);
    if requests.is_empty() {
        return None;
    }
    // The core may take a long time if the disk is slow.
    driver.renew_session();
    Some(ConnectionAction::Submit(requests))
}

#[cold]
fn wait_for_predecessor(
    driver: &mut impl ConnectionDriver,
    step: PredecessorStep,
    room: usize,
) -> Transition {
    use PredecessorStep::{Check, Receive, Renew, Wait};
    let (step, action) = match step {
        Check if !driver.awaits_predecessor() => return (Phase::Start, None),
        Check => (Wait, Some(ConnectionAction::Flush)),
        Wait => {
            let for_input = 0 < room && !driver.has_large_block();
            // Without room, the client's pings are not read.
            let next = if for_input { Check } else { Renew };
            (next, Some(ConnectionAction::AwaitPredecessor { for_input }))
        }
        Receive => (Renew, Some(ConnectionAction::Receive(room))),
        Renew => {
            driver.renew_session();
            (Check, None)
        }
    };
    (Phase::Predecessor { step, room }, action)
}
