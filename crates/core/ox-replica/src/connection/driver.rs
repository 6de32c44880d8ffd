//! The contract between a `ConnectionFlow` and the code that performs its I/O.

use std::task::Waker;

use ox_proto::time::MonotonicMs;

use super::ConnectionState;
use super::serving::ReadBatch;
use crate::flow_control::eviction::Eviction;
use crate::flow_control::outbox::Outbox;
use crate::output::PauseReason;
use crate::protocol::request::ClientRequest;
use crate::sessions::lease::SessionLease;

/// The state of a connection that its driver owns or shares with the core. No method waits.
///
/// The core may change that state at any time, and then wakes the connection. It also wakes every
/// connection after a [`CoreOutput::Mode`](crate::CoreOutput::Mode). A wake-up ends one wait: the
/// current one, or else the next.
pub trait ConnectionDriver {
    /// Returns the decoded requests.
    fn protocol(&mut self) -> &mut ConnectionState;

    /// Calls `f` with the unsent output.
    fn with_outbox<T>(&mut self, f: impl FnOnce(&mut Outbox) -> T) -> T;

    /// Returns a waker that wakes the connection as the core does.
    fn waker(&self) -> Waker;

    /// Returns whether the connection must close.
    fn is_closing(&self) -> bool;

    /// Returns the reason in the latest [`CoreOutput::Pause`](crate::CoreOutput::Pause).
    fn pause_reason(&self) -> Option<PauseReason>;

    /// Returns the current time.
    fn now(&self) -> MonotonicMs;

    /// Returns the negotiated session timeout.
    fn session_timeout_ms(&self) -> i32;

    /// Returns the session's lease, if it needs one.
    fn lease(&self) -> Option<SessionLease>;

    /// Returns the number of bytes in the socket's receive queue.
    fn unread_bytes(&self) -> usize;

    /// Returns how many more bytes of requests the transport may hold, after taking them from that queue.
    fn max_buffered_bytes(&self) -> usize {
        0
    }

    /// Returns the number of bytes in the socket's send queue, if the system reports it.
    fn unacknowledged_bytes(&self) -> Option<usize>;

    /// Returns whether a rate limit delays the received requests.
    fn is_rate_limited(&self) -> bool;

    /// Returns [`SessionLease::withholds_output`] for the
    /// latest renewal, or false without a lease.
    fn withholds_output(&self) -> bool;

    /// Returns the number of submitted requests whose responses are not queued yet.
    fn requests_in_flight(&self) -> usize;

    /// Returns whether the last send has left output that waits for the socket.
    fn is_writing(&self) -> bool;

    /// Returns the memory that the current block of input needs if it is large, and otherwise 0. Returns
    /// `None` unless the client uses one of ClickHouse's stream encodings.
    fn encoded_block_bytes(&self) -> Option<usize>;

    /// Records that the session is active now.
    fn renew_session(&mut self);

    /// Makes [`Self::is_closing`] true, and lets no more output be queued.
    fn begin_closing(&mut self);

    /// Like [`Self::begin_closing`], after a [`CoreOutput::Aborted`](crate::CoreOutput::Aborted).
    fn disconnect_silent_client(&mut self);

    /// Like [`Self::begin_closing`], but drops the outbox and resets the connection.
    fn evict(&mut self, eviction: Eviction);
}

/// What a driver must do before it polls its `ConnectionFlow` again. If the connection begins to
/// close during any wait, the driver abandons the action and the flow.
///
/// During every wait, it follows `ConnectionFlow::schedule_check`. While it waits for room in the core, for
/// the rate limit or for the end of a hold, it calls `ConnectionFlow::on_busy_wake_up` after each wake-up and
/// whenever the socket has room, and then sends if `ConnectionFlow::may_send`.
#[derive(Debug)]
pub enum ConnectionAction {
    /// Read and decode at most this many bytes, and call `ConnectionFlow::on_received`.
    Receive(usize),
    /// Read at most this many bytes without decoding them, and call `ConnectionFlow::on_deferred`.
    ReceiveDeferred(usize),
    /// Decode these bytes, which were received earlier.
    Decode(Vec<u8>),
    /// Call [`ConnectionState::serve_reads`] for the outbox, and then `ConnectionFlow::on_reads_served`.
    ServeReads {
        /// The reads to serve.
        batch: ReadBatch,
        /// The maximum size of a response, if the output is at its ceiling.
        size_limit: Option<usize>,
    },
    /// Build a [`ListingResponse`](crate::ListingResponse) for a [gap](Outbox::begin_gap) in the outbox.
    /// Each step renews the session.
    ServeListing,
    /// Append a [`LargeRead`](crate::LargeRead) to the outbox, during which the core must get no input.
    /// Only its last step renews the session. Call `ConnectionFlow::on_large_reads_exhausted` if its
    /// response does not fit without `ConnectionFlow::reserve_large_response`.
    ServeLargeRead,
    /// Pass these requests to the core, as a [`Submission`](crate::Submission). Call
    /// `ConnectionFlow::on_intake_wait` before each wait for one of its parts.
    Submit(Vec<ClientRequest>),
    /// Call `ConnectionFlow::take_requests` with the database, and pass any requests to the core.
    EstimateAndSubmit,
    /// Send as much of the outbox as the socket accepts, and call `ConnectionFlow::on_sent`.
    Send,
    /// Let other connections run. The turn that follows lasts until the next send or wait.
    AwaitTurn,
    /// The same for a large transfer, in a queue of its own, so that a herd of readers delays no backlog
    /// of small requests.
    AwaitTransferTurn,
    /// Wait until output is no longer withheld. This consumes wake-ups.
    AwaitConfirmation,
    /// Wait until the rate limit's delay ends. This consumes wake-ups.
    AwaitRateLimit,
    /// Wait for about a millisecond, during which input wakes nothing. This consumes wake-ups.
    HoldInput,
    /// Wait for a wake-up, or until the socket accepts more of the output that is waiting for it.
    AwaitActivity {
        /// Whether input also ends the wait. Report it with `ConnectionFlow::on_readable`.
        for_input: bool,
    },
    /// Close the connection.
    Close,
}
