//! The protocol state of one client connection, without I/O.
//!
//! A driver calls [`ConnectionState::connect_request`] until the handshake has arrived. Once the
//! session is established, a [`ConnectionFlow`](flow::ConnectionFlow) tells it when to feed in received
//! bytes, serve reads from the database, and pass other requests to the [`Core`](crate::Core).
//!
//! [`framing`] divides the input into packets, [`decoding`] turns them into queued requests, and
//! [`serving`] answers the reads among them.
//!
//! Invariant: responses are in request order. A read is served here only while the core
//! has no requests from this client; reads that follow a write are passed on with it.
//! Source: `NIOServerCnxn.java`; client-protocol.md 1, 2 and 12.

mod activity;
mod batching;
mod clickhouse;
pub(crate) mod decoding;
mod deferred;
pub(crate) mod driver;
pub(crate) mod flow;
pub(crate) mod framing;
pub(crate) mod linger;
mod oversized;
mod pings;
pub(crate) mod serving;
mod window;
mod write_scanner;

use std::collections::{VecDeque, vec_deque};
use std::sync::Arc;

use ox_jute::{DecodeError, FrameError};
use ox_proto::Id;

use self::clickhouse::ExtensionDecoder;
use self::framing::MAX_CONNECT_REQUEST_BYTES;
use self::window::RequestsInFlight;
use self::write_scanner::begins_with_write;
use crate::flow_control::limits::FlowLimits;
use crate::protocol::clickhouse::ClickHouseExtensions;
use crate::protocol::failure::RequestFailure;
use crate::protocol::request::ClientRequest;

/// The capacity up to which an empty request queue is freed. With many connections, a new queue is
/// more likely to be in the CPU cache.
const SMALL_QUEUE_CAPACITY: usize = 4;

/// The capacity above which an empty request queue is freed, because no account counts it.
const LARGE_QUEUE_CAPACITY: usize =
    FlowLimits::DEFAULT.free_input_bytes / size_of::<ClientRequest>();

/// Size limits for client packets.
#[derive(Clone, Copy, Debug)]
pub struct PacketLimits {
    /// The maximum packet size in bytes. ClickHouse's multiRead has its own limit.
    pub packet: usize,
    /// The maximum size of a string or buffer within a packet.
    pub record: usize,
}

/// An error that closes the connection immediately.
#[derive(Debug, thiserror::Error)]
pub enum ProtocolError {
    /// A packet has an invalid length.
    #[error("{0}")]
    Length(FrameError),
    /// A request is too long. The failure describes it as far as it has arrived.
    #[error("{0}")]
    RequestLength(FrameError, Box<RequestFailure>),
    /// The connect request is longer than [`MAX_CONNECT_REQUEST_BYTES`].
    #[error("connect request exceeds {MAX_CONNECT_REQUEST_BYTES} bytes")]
    ConnectTooLarge,
    /// A packet cannot be decoded.
    #[error("malformed {packet}: {error}")]
    Packet {
        /// The expected packet type.
        packet: &'static str,
        /// The decoding error.
        error: DecodeError,
    },
    /// The client was rejected for the given reason.
    #[error("{0}")]
    Rejected(String),
}

/// Statistics for the packets decoded in one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiveStats {
    /// The number of packets.
    pub packets: u64,
    /// The number of bytes, including length prefixes.
    pub bytes: usize,
}

/// The protocol state of one client connection.
#[derive(Debug)]
pub struct ConnectionState {
    limits: PacketLimits,
    flow_limits: &'static FlowLimits,
    /// Whether this server may have to forward writes to a leader. If so, the original bytes of
    /// each write request must be kept.
    forwards: bool,
    ids: Arc<[Id]>,
    /// Received bytes that do not form a complete packet yet.
    partial: Vec<u8>,
    /// The number of bytes of a refused packet that have yet to be received and discarded.
    bytes_to_skip: usize,
    /// See [`Self::max_unreserved_response`].
    max_unreserved_response: usize,
    /// Requests that have been neither served nor passed to the core.
    waiting: VecDeque<ClientRequest>,
    in_flight: RequestsInFlight,
    is_refused: bool,
    clickhouse: Option<ExtensionDecoder>,
}

impl ConnectionState {
    /// Creates the state for a new connection with the identities `ids`. Set `forwards` if the
    /// server may need to forward writes to a leader.
    pub fn new(limits: PacketLimits, forwards: bool, ids: Arc<[Id]>) -> Self {
        Self {
            limits,
            flow_limits: &FlowLimits::DEFAULT,
            forwards,
            ids,
            partial: Vec::new(),
            bytes_to_skip: 0,
            max_unreserved_response: usize::MAX,
            waiting: VecDeque::new(),
            in_flight: RequestsInFlight::default(),
            is_refused: false,
            clickhouse: None,
        }
    }

    /// Replaces [`FlowLimits::DEFAULT`].
    pub fn set_flow_limits(&mut self, limits: &'static FlowLimits) {
        self.flow_limits = limits;
    }

    /// Lets the client use ClickHouse's extensions. `extensions` must be a clone of the value in the
    /// core's settings.
    pub fn enable_clickhouse_extensions(&mut self, extensions: ClickHouseExtensions) {
        self.clickhouse = Some(ExtensionDecoder::new(extensions));
    }

    /// Treats the client as ClickHouse even if it does not begin by reading the feature flags.
    pub fn mark_as_clickhouse(&mut self) {
        if let Some(decoder) = &mut self.clickhouse {
            decoder.mark_as_clickhouse();
        }
    }

    /// Returns the client's identities.
    pub fn identities(&self) -> &Arc<[Id]> {
        &self.ids
    }

    /// Returns the size above which memory must be reserved before a response is built. It is
    /// `usize::MAX` until the client sends one of ClickHouse's reads.
    #[inline]
    pub fn max_unreserved_response(&self) -> usize {
        self.max_unreserved_response
    }

    fn limit_unreserved_responses(&mut self) {
        self.max_unreserved_response = self
            .limits
            .packet
            .saturating_add(FlowLimits::DEFAULT.output_bytes);
    }

    /// Returns the memory that the queued requests and the incomplete packet take, apart from the
    /// multiReads that count as large reads.
    #[inline]
    fn buffered_request_bytes(&self) -> usize {
        let is_large_read = self.large_read_bytes() > 0;
        let partial = if is_large_read { 0 } else { self.partial.len() };
        let sizes = self.waiting.iter().map(|request| request.size);
        let packets: usize = sizes.filter(|size| *size <= self.limits.packet).sum();
        partial + packets + self.waiting.len() * size_of::<ClientRequest>()
    }

    /// Returns whether a write is queued, or has begun to arrive.
    fn has_queued_write(&self) -> bool {
        let mut requests = self.waiting.iter();
        begins_with_write(&self.partial) || requests.any(|request| request.work.needs_leader())
    }

    /// Returns the number of queued requests.
    pub fn queued_request_count(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the queued requests, skipping the first `skip_count`. The references are mutable so that
    /// the caller can reject requests.
    pub fn queued_requests_after(
        &mut self,
        skip_count: usize,
    ) -> impl Iterator<Item = &mut ClientRequest> {
        self.waiting.iter_mut().skip(skip_count)
    }

    /// Like [`Self::queued_requests_after`], for reading.
    #[inline]
    pub fn newest_requests(&self, skip_count: usize) -> vec_deque::Iter<'_, ClientRequest> {
        self.waiting.range(skip_count..)
    }

    /// Keeps the first `count` queued requests, and returns the oldest of the removed ones.
    pub fn truncate_requests(&mut self, count: usize) -> Option<ClientRequest> {
        self.waiting.drain(count.min(self.waiting.len())..).next()
    }

    /// Appends a request that [`Self::truncate_requests`] has removed.
    pub fn push_request(&mut self, request: ClientRequest) {
        self.waiting.push_back(request);
    }

    /// Returns whether any requests are queued.
    pub fn has_queued_requests(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the oldest queued request.
    pub fn next_request(&self) -> Option<&ClientRequest> {
        self.waiting.front()
    }

    /// Removes the oldest queued request, which the caller has served.
    pub fn pop_request(&mut self) -> Option<ClientRequest> {
        let request = self.waiting.pop_front();
        self.free_empty_queue();
        request
    }

    fn keeps_empty_queue(&self) -> bool {
        (SMALL_QUEUE_CAPACITY + 1..=LARGE_QUEUE_CAPACITY).contains(&self.waiting.capacity())
    }

    fn free_empty_queue(&mut self) {
        if self.waiting.is_empty() && !self.keeps_empty_queue() {
            self.waiting = VecDeque::new();
        }
    }
}

fn malformed_packet_error(packet: &'static str, error: DecodeError) -> ProtocolError {
    ProtocolError::Packet { packet, error }
}
