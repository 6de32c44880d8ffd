//! Decides when a connection with a session receives, executes, sends and waits. The server and the
//! simulator perform the same decisions.
//!
//! Each round serves reads, sends output, submits writes, and then waits or receives. Invariants:
//!
//! - No request runs while the core pauses the connection, except the pings of a moving session.
//! - No request runs while unsent responses fill the window. Unsent events stop nothing.
//! - A full window does not stop reception, and waiting for the core does not stop sending.
//! - A large transfer continues only in a turn, so a herd of readers does not delay small requests.
//! - A round sends nothing while the lease withholds output.
//! - The connection waits only if something will wake it for each request and byte that it holds.

mod execution;
mod waiting;

use std::sync::Arc;

use super::activity::ActivityMonitor;
use super::driver::{ConnectionAction, ConnectionDriver, MemoryWait};
use super::reception::Reception;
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
    reception: Reception,
    /// While the connection is paused, how many more bytes may be received. As in Apache ZooKeeper, the
    /// client can authenticate meanwhile.
    paused_room: Option<usize>,
    /// Whether the connect response has been sent.
    has_responded: bool,
    /// Whether the database has blocked this round's reads, and the wake-up that ends the block is
    /// still to come.
    awaits_database: bool,
    awaits_memory: Option<MemoryWait>,
    /// Whether the next read has a large response, and must wait for a transfer turn.
    awaits_transfer: bool,
    /// Whether the connection has had a transfer turn since its last send.
    has_transfer_turn: bool,
    /// Whether the next send continues a large transfer.
    has_large_output: bool,
    /// Whether the last receive has completed requests, and may have left more behind.
    has_more_input: bool,
    /// Whether input ends the current wait.
    is_reading: bool,
}

impl ConnectionFlow {
    /// Creates the flow of a connection whose early requests have been decoded.
    pub fn new(driver: &mut impl ConnectionDriver, memory: Arc<ClientMemory>) -> Self {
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
            memory: ConnectionMemory::new(memory),
            reception: Reception::default(),
            awaits_memory: None,
            awaits_transfer: false,
            has_transfer_turn: false,
            has_large_output: false,
            has_more_input: false,
            is_reading: false,
        }
    }

    /// Returns this connection's part of [`ClientMemory::usage`], without the buffers of its outbox.
    pub fn usage(&self) -> AccountUsage {
        self.memory.usage()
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
                    (Phase::Start, Some(ConnectionAction::AwaitRateLimit))
                }
                Phase::Start => self.serve_reads(driver),
                Phase::Listing => (Phase::Served, Some(ConnectionAction::ServeListing)),
                Phase::LargeRead => {
                    let queued = driver.protocol().queued_request_count();
                    (
                        Phase::ServingLargeRead { queued },
                        Some(ConnectionAction::ServeLargeRead),
                    )
                }
                Phase::ServingLargeRead { queued } => {
                    self.leave_waiters_unless_queued(driver, queued);
                    (Phase::Served, None)
                }
                Phase::Served if !self.needs_transfer_turn() && !driver.withholds_output() => {
                    (Phase::Send, None)
                }
                // The waits that follow concern only the output.
                Phase::Served => (Phase::Confirm, self.submit_requests(driver)),
                Phase::Confirm if driver.withholds_output() => {
                    self.activity.on_wait();
                    // This wait may consume the database's wake-up.
                    self.awaits_database = false;
                    (Phase::Send, Some(ConnectionAction::AwaitConfirmation))
                }
                Phase::Confirm if self.needs_transfer_turn() => {
                    self.activity.on_wait();
                    (Phase::Confirm, Some(self.await_transfer_turn()))
                }
                Phase::Confirm | Phase::Send => (Phase::Submit, Some(ConnectionAction::Send)),
                Phase::Submit if self.paused_room.is_some() => {
                    (Phase::Start, self.end_paused_round(driver))
                }
                Phase::Submit => (Phase::Wait, self.submit_requests(driver)),
                Phase::Wait => self.end_round(driver),
                Phase::Readable => self.begin_receiving(driver),
                Phase::Backlog => self.receive(driver, true),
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

    #[inline]
    fn needs_transfer_turn(&self) -> bool {
        self.has_large_output && !self.has_transfer_turn
    }

    fn await_transfer_turn(&mut self) -> ConnectionAction {
        self.has_transfer_turn = true;
        ConnectionAction::AwaitTransferTurn
    }

    /// Returns whether the driver may send during a wait for room in the core or for the rate limit. It
    /// asks after each wake-up, and whenever the socket has room. A new round follows the wait.
    pub fn may_send_while_waiting(&mut self, driver: &impl ConnectionDriver) -> bool {
        self.phase = Phase::Start;
        self.activity.on_wait();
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

    /// Reports that input has ended a wait.
    #[inline]
    pub fn on_readable(&mut self) {
        self.phase = Phase::Readable;
    }

    #[inline]
    fn begin_receiving(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        if let Some(room) = self.paused_room {
            return receive(room);
        }
        if !driver.protocol().has_queued_requests() {
            self.awaits_memory = self.reception.admit(&mut self.memory, driver);
        }
        if self.awaits_memory.is_some() {
            (Phase::Wait, None)
        } else if self.has_more_input {
            (Phase::Backlog, Some(ConnectionAction::AwaitTurn))
        } else {
            self.receive(driver, false)
        }
    }

    #[inline]
    fn receive(&self, driver: &mut impl ConnectionDriver, has_turn: bool) -> Transition {
        let protocol = driver.protocol();
        let limits = protocol.flow_limits;
        let limit = if has_turn {
            limits.input_bytes
        } else {
            // The rest of an incomplete request is only copied.
            (limits.free_input_bytes + protocol.missing_bytes()).min(limits.input_bytes)
        };
        if !protocol.has_queued_requests() {
            return receive(limit);
        }
        let limit = limit.min(self.reception.room_to_defer(driver));
        let action = ConnectionAction::ReceiveDeferred(limit);
        (Phase::Receiving { limit }, Some(action))
    }

    #[cold]
    fn decode_deferred_input(&mut self, driver: &mut impl ConnectionDriver) -> Transition {
        // Decoding frees the input, but the requests must stay charged until they have run.
        self.reception.settle(&mut self.memory, driver);
        let bytes = self.reception.take_deferred();
        (Phase::Start, bytes.map(ConnectionAction::Decode))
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
        self.end_receiving(count, has_buffered_input);
        if driver.protocol().partial_packet().len() >= count.max(1) {
            // These bytes have completed no request, so they have cost no more than a copy.
            self.has_more_input = false;
        }
        if let Some(room) = &mut self.paused_room {
            *room = room.saturating_sub(count);
        }
        self.reception.on_received(&mut self.memory, driver, count);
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
        self.end_receiving(bytes.map_or(0, <[u8]>::len), false);
        match bytes {
            None => self.reception.on_end_of_input(),
            Some([]) => {}
            Some(bytes) => {
                let piece_bytes = driver.protocol().flow_limits.input_bytes;
                self.reception.defer(bytes, piece_bytes);
                self.activity.on_received(driver);
            }
        }
    }

    #[inline]
    fn end_receiving(&mut self, count: usize, has_buffered_input: bool) {
        let Phase::Receiving { limit } = self.phase else {
            panic!("no input was to be received");
        };
        self.phase = Phase::Start;
        self.has_more_input = count >= limit || has_buffered_input;
    }
}

#[inline]
fn receive(limit: usize) -> Transition {
    (
        Phase::Receiving { limit },
        Some(ConnectionAction::Receive(limit)),
    )
}
