//! The contract between a `ConnectionFlow` and the code that performs its I/O.

use ox_proto::time::MonotonicMs;

use super::{ConnectionState, ReadBatch};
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

    /// Returns whether a rate limit delays the received requests.
    fn is_rate_limited(&self) -> bool;

    /// Returns [`SessionLease::withholds_output`] for the
    /// latest renewal, or false without a lease.
    fn withholds_output(&self) -> bool;

    /// Returns the number of submitted requests whose responses are not queued yet.
    fn requests_in_flight(&self) -> usize;

    /// Returns the size of the output that has not reached the send buffer.
    fn queued_bytes(&self) -> usize;

    /// Returns the number of unsent bytes in the send buffer.
    fn buffered_bytes(&self) -> usize;

    /// Returns whether output is waiting for the socket.
    fn is_writing(&self) -> bool;

    /// Returns whether the transport needs a reservation to decode more input.
    fn has_large_block(&self) -> bool;

    /// Returns whether the transport encrypts or encodes output, and so buffers a part of a shared copy.
    fn transforms_output(&self) -> bool;

    /// Returns whether there is memory for a large response.
    fn has_response_memory(&self) -> bool;

    /// Returns how much all windows together may still grow.
    fn free_window_bytes(&self) -> usize;

    /// Reserves memory for the partly received request. Returns false if it must wait.
    fn reserve_request_memory(&mut self) -> bool;

    /// Records that the session is active now.
    fn renew_session(&mut self);

    /// Makes [`Self::is_closing`] true, and lets no more output be queued.
    fn begin_closing(&mut self);

    /// Like [`Self::begin_closing`], after a [`CoreOutput::Aborted`](crate::CoreOutput::Aborted).
    fn disconnect_silent_client(&mut self);
}

/// What a driver must do before it polls its `ConnectionFlow` again. If the connection begins to
/// close during any wait, the driver abandons the action and the flow.
///
/// During every wait, including one for room in the core, it follows `ConnectionFlow::schedule_check`.
#[derive(Debug)]
pub enum ConnectionAction {
    /// Read and decode at most this many bytes, and call `ConnectionFlow::on_received`.
    Receive(usize),
    /// Call [`ConnectionState::serve_reads`] for the output queue, and then
    /// `ConnectionFlow::on_reads_served`. The send buffer is empty, and may take output that has splices.
    ServeReads {
        /// The reads to serve.
        batch: ReadBatch,
        /// The maximum size of a response, if memory is exhausted.
        size_limit: Option<usize>,
    },
    /// Move the queued output to the send buffer, and append a [`ListingResponse`](crate::ListingResponse).
    /// Each step renews the session.
    ServeListing,
    /// The same for a [`LargeRead`](crate::LargeRead), during which the core must get no input. Only its
    /// last step renews the session. Call `ConnectionFlow::on_memory_exhausted` if its response does not fit.
    ServeLargeRead,
    /// Pass these requests to the core.
    Submit(Vec<ClientRequest>),
    /// Call `ConnectionFlow::take_requests` with the database, and pass any requests to the core.
    EstimateAndSubmit,
    /// Refill the send buffer if it is empty, send what the socket accepts, and call
    /// `ConnectionFlow::on_sent`.
    Send,
    /// Let other connections run. The turn that follows lasts until the next send or wait.
    AwaitTurn,
    /// The same for a large transfer, in a queue of its own, so that a herd of readers delays no backlog
    /// of small requests.
    AwaitTransferTurn,
    /// Wait until output is no longer withheld. This consumes wake-ups.
    AwaitConfirmation,
    /// Wait until the rate limit's delay ends, or a wake-up has come and output is not withheld.
    AwaitRateLimit,
    /// Wait for a wake-up, or until the socket accepts more of the output that is waiting for it.
    AwaitActivity {
        /// Whether input also ends the wait. Report it with `ConnectionFlow::on_readable`.
        for_input: bool,
        /// Whether available memory also ends the wait, which must then end periodically.
        for_memory: bool,
    },
    /// Close the connection.
    Close,
}
