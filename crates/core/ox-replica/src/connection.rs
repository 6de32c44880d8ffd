//! The protocol state of one client connection, without I/O.
//!
//! A driver calls [`ConnectionState::connect_request`] until the handshake has arrived. Once the
//! session is established, a [`ConnectionFlow`](flow::ConnectionFlow) tells it when to feed in received
//! bytes, serve reads from the database, and pass other requests to the [`Core`](crate::Core).
//!
//! Invariant: responses are in request order. A read is served here only while the core
//! has no requests from this client; reads that follow a write are passed on with it.
//! Source: `NIOServerCnxn.java`; client-protocol.md 1, 2 and 12.

mod activity;
mod clickhouse;
mod deferred;
pub(crate) mod driver;
pub(crate) mod flow;
pub(crate) mod linger;
mod oversized;
mod pings;
mod window;

use std::collections::{VecDeque, vec_deque};
use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, FrameError, FrameSplitter, Jute, decode};
use ox_proto::{
    AuthPacket, ConnectRequest, ErrorCode, Id, OpCode, ReadOperation, Request, RequestHeader,
    SaslRequest, Xid,
};
use ox_state::Database;
use ox_tree::DataTree;

use self::clickhouse::{ExtensionDecoder, OversizedPacket, TOO_LARGE};
use self::oversized::request_length_error;
use self::window::RequestsInFlight;
use crate::auth::AuthSettings;
use crate::flow_control::limits::FlowLimits;
use crate::protocol::clickhouse::ClickHouseExtensions;
use crate::protocol::failure::RequestFailure;
use crate::protocol::request::{ClientRequest, ClosingRejection, RequestPayload, RequestRejection};
use crate::reads::context::{DatabaseAccess, ReadContext};
use crate::reads::large_read::is_large_read;
use crate::reads::listing::ListingResponse;
use crate::reads::serve::closes_connection;
use crate::reads::sharing::{Sharing, SharingOutcome, Splice};

/// The number of reads whose znodes are prefetched together. A batch may be interrupted many times,
/// so prefetching all of it would take quadratic time.
const PREFETCHED_READS: usize = 64;

/// The maximum size of a connect request in bytes.
pub const MAX_CONNECT_REQUEST_BYTES: usize = 64 << 10;

/// The capacity up to which an empty request queue is freed. With many connections, a new queue is
/// more likely to be in the CPU cache.
const SMALL_QUEUE_CAPACITY: usize = 4;

/// The capacity above which an empty request queue is freed, because no budget counts it.
const LARGE_QUEUE_CAPACITY: usize = FlowLimits::DEFAULT.input_bytes / size_of::<ClientRequest>();

/// The size of a packet's length prefix, xid and opcode.
const PACKET_HEADER_BYTES: usize = 12;

/// Size limits for client packets.
#[derive(Clone, Copy, Debug)]
pub struct PacketLimits {
    /// The maximum packet size in bytes. ClickHouse's multiRead has its own limit.
    pub packet: usize,
    /// The maximum size of a string or buffer within a packet.
    pub record: usize,
}

/// An authentication request. It is answered immediately, so its response may be sent before the
/// responses to earlier requests that are still in progress.
#[derive(Clone, Debug)]
pub enum AuthRequest {
    /// An auth packet: a scheme and its credentials.
    Auth(AuthPacket),
    /// One step of a SASL exchange.
    Sasl(SaslRequest),
}

/// The result of an authentication request.
#[derive(Clone, Debug)]
pub enum AuthDecision {
    /// Authentication succeeded. Holds the client's updated list of identities.
    As(Arc<[Id]>),
    /// The client's identities are unchanged.
    Unchanged,
    /// Authentication failed. The connection is closed after the response, and later requests are
    /// discarded.
    Refused,
}

/// A callback that handles an authentication request, given the client's current identities.
pub type AuthCallback<'a> =
    dyn FnMut(Xid, AuthRequest, &Arc<[Id]>) -> Result<AuthDecision, ProtocolError> + 'a;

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

/// A batch of consecutive requests from one client that can be served directly from the local
/// database.
#[derive(Clone, Copy, Debug)]
pub struct ReadBatch {
    count: usize,
    /// Whether any request in the batch adds or removes watches, which requires exclusive database
    /// access.
    pub change_watches: bool,
    /// Whether a large response must wait for [`ReadStopReason::NeedsTurn`] to be handled.
    needs_turn: bool,
    /// The size of the responses after which the batch ends.
    pub max_bytes: usize,
}

/// The reason why [`ConnectionState::serve_reads`] stopped serving reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadStopReason {
    /// All reads were served, or the limit for one call was reached.
    Done,
    /// The next response would exceed [`ReadContext::max_response_size`].
    TooLong,
    /// The next response is large. Repeat the read in a turn for a large transfer.
    NeedsTurn,
    /// The connection must close after the last response.
    Close,
    /// The member is between two leaders or is restoring a snapshot. Try again after the next
    /// [`CoreOutput::Mode`](crate::CoreOutput::Mode).
    Blocked,
    /// The next read lists many children. Serve it with [`ConnectionState::begin_listing`].
    LargeListing,
    /// The next read is any other large one. Serve it with a [`LargeRead`](crate::LargeRead), and then
    /// call [`ConnectionState::pop_request`].
    LargeRead,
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

    /// Returns the buffered bytes of an incomplete packet.
    pub fn partial_packet(&self) -> &[u8] {
        &self.partial
    }

    /// Returns the memory that the incomplete packet will need if it is a multiRead from ClickHouse
    /// that exceeds [`PacketLimits::packet`], and otherwise 0.
    #[inline]
    pub fn large_read_bytes(&self) -> usize {
        // Any other packet of that length is rejected as soon as its header has arrived.
        let Some(&[a, b, c, d, ..]) = self.partial.first_chunk::<PACKET_HEADER_BYTES>() else {
            return 0;
        };
        let length = usize::try_from(i32::from_be_bytes([a, b, c, d])).unwrap_or(0);
        if self.limits.packet < length {
            (self.clickhouse.as_ref()).map_or(0, |decoder| decoder.request_memory(length))
        } else {
            0
        }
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

    /// Returns how much of the incomplete packet is known to be missing.
    #[inline]
    fn missing_bytes(&self) -> usize {
        let prefix = self.partial.first_chunk().copied();
        let length = prefix.and_then(|prefix| usize::try_from(i32::from_be_bytes(prefix)).ok());
        length.map_or(0, |length| (4 + length).saturating_sub(self.partial.len()))
    }

    fn has_queued_write(&self) -> bool {
        self.waiting
            .iter()
            .any(|request| request.work.needs_leader())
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

    /// Buffers bytes received before the session is established.
    pub fn buffer_bytes_before_session(&mut self, bytes: &[u8]) {
        self.partial.extend_from_slice(bytes);
    }

    /// Decodes the connect request from the buffered bytes, or returns `None` if it is incomplete.
    pub fn connect_request(&mut self) -> Result<Option<ConnectRequest>, ProtocolError> {
        let mut frames = FrameSplitter::new(&self.partial, self.limits.packet);
        let Some(frame) = frames.next_frame().map_err(ProtocolError::Length)? else {
            return if MAX_CONNECT_REQUEST_BYTES < self.partial.len() {
                Err(ProtocolError::ConnectTooLarge)
            } else {
                Ok(None)
            };
        };
        let request =
            decode(frame).map_err(|error| malformed_packet_error("connect request", error))?;
        let rest = frames.remaining().len();
        self.partial.drain(..self.partial.len() - rest);
        Ok(Some(request))
    }

    /// Decodes received bytes into requests and buffers any incomplete packet. The `received_at`
    /// timestamp is stored in each request and returned with its response. The `auth_callback` callback
    /// handles authentication requests.
    pub fn decode_received_bytes(
        &mut self,
        input: &[u8],
        received_at: i64,
        auth: &AuthSettings,
        auth_callback: &mut AuthCallback<'_>,
    ) -> Result<ReceiveStats, ProtocolError> {
        if self.partial.is_empty() {
            let decoded = self.decode(input, received_at, auth, auth_callback)?;
            self.partial.extend_from_slice(&input[decoded.bytes..]);
            return Ok(decoded);
        }
        let mut bytes = std::mem::take(&mut self.partial);
        bytes.extend_from_slice(input);
        let decoded = self.decode(&bytes, received_at, auth, auth_callback)?;
        bytes.drain(..decoded.bytes);
        if bytes.len() < MAX_CONNECT_REQUEST_BYTES && MAX_CONNECT_REQUEST_BYTES < bytes.capacity() {
            bytes.shrink_to_fit();
        }
        self.partial = bytes;
        Ok(decoded)
    }

    /// Decodes all complete packets.
    fn decode(
        &mut self,
        bytes: &[u8],
        received_at: i64,
        auth: &AuthSettings,
        auth_callback: &mut AuthCallback<'_>,
    ) -> Result<ReceiveStats, ProtocolError> {
        let mut decoded = ReceiveStats::default();
        let mut frames = self.frames_after_skipped_bytes(bytes);
        // Consecutive packets with data share one copy; `read` is the offset within it.
        let (mut run, mut read) = (Bytes::new(), 0);
        while !self.is_refused {
            let ahead = frames.remaining();
            let packet = match frames.next_frame() {
                Ok(Some(packet)) => packet,
                Ok(None) => break,
                Err(error) => {
                    if !self.queue_oversized_packet(ahead, error, received_at, auth)? {
                        break;
                    }
                    decoded.packets += 1;
                    frames = self.frames_after_skipped_bytes(ahead);
                    continue;
                }
            };
            decoded.packets += 1;
            if read == run.len() && carries_znode_data(packet, self.forwards) {
                (run, read) = (self.copy_leading_packets_with_znode_data(ahead), 0);
            }
            let input = match run.get(read + 4..read + 4 + packet.len()) {
                Some(copy) => {
                    read += 4 + packet.len();
                    Decoder::zero_copy(&run).for_subslice(copy)
                }
                None => Decoder::new(packet),
            };
            let mut input = input.with_limit(self.limits.record);
            let header = RequestHeader::decode(&mut input)
                .map_err(|error| malformed_packet_error("request header", error))?;
            let op = OpCode::from_code(header.r#type);
            if let Some(credentials) = decode_auth_request(op, &mut input)? {
                match auth_callback(header.xid, credentials, &self.ids)? {
                    AuthDecision::As(ids) => self.ids = ids,
                    AuthDecision::Unchanged => {}
                    AuthDecision::Refused => self.is_refused = true,
                }
                continue;
            }
            let request = self.decode_request(header, op, packet, input, received_at, auth);
            self.waiting.push_back(request);
        }
        decoded.bytes = if self.is_refused {
            bytes.len()
        } else {
            bytes.len() - frames.remaining().len()
        };
        Ok(decoded)
    }

    fn frames_after_skipped_bytes<'a>(&mut self, bytes: &'a [u8]) -> FrameSplitter<'a> {
        let skipped = self.bytes_to_skip.min(bytes.len());
        self.bytes_to_skip -= skipped;
        FrameSplitter::new(&bytes[skipped..], self.limits.packet)
    }

    /// Queues the packet at the start of `bytes`, which exceeds [`PacketLimits::packet`], or its
    /// refusal, and marks its bytes to be skipped. Returns `false` if more input is needed.
    ///
    /// ClickHouse is told the limit of a multiRead as the limit of all requests, and never resumes a
    /// session, so its oversized writes must not close the connection.
    #[cold]
    fn queue_oversized_packet(
        &mut self,
        bytes: &[u8],
        error: FrameError,
        received_at: i64,
        auth: &AuthSettings,
    ) -> Result<bool, ProtocolError> {
        let FrameError::Length { length, .. } = error;
        let decoder = (self.clickhouse.as_ref())
            .filter(|decoder| decoder.is_clickhouse() && auth.has_required_identity(&self.ids));
        let (Some(decoder), Ok(length)) = (decoder, usize::try_from(length)) else {
            return Err(request_length_error(bytes, error));
        };
        let Some(header) = bytes.get(4..PACKET_HEADER_BYTES) else {
            return Ok(false);
        };
        let header: RequestHeader =
            decode(header).map_err(|error| malformed_packet_error("request header", error))?;
        let code = header.r#type;
        let (work, size) =
            match decoder.classify_oversized(code, length, self.limits.packet, &self.ids) {
                OversizedPacket::Invalid => return Err(request_length_error(bytes, error)),
                OversizedPacket::Refused => (TOO_LARGE, PACKET_HEADER_BYTES),
                OversizedPacket::Read => {
                    let Some(body) = bytes.get(PACKET_HEADER_BYTES..4 + length) else {
                        return Ok(false);
                    };
                    let mut body = Decoder::new(body).with_limit(self.limits.record);
                    (decoder.decode_large_read(&mut body, &self.ids), length)
                }
            };
        self.waiting.push_back(ClientRequest {
            xid: header.xid,
            op: OpCode::from_code(code).unwrap_or(OpCode::Multi),
            work,
            ids: Arc::clone(&self.ids),
            received: received_at,
            size,
            expected_bytes: 0,
            body: None,
        });
        self.bytes_to_skip = 4 + length;
        self.limit_unreserved_responses();
        Ok(true)
    }

    /// Copies the complete packets in `bytes` that carry znode data into one shared buffer,
    /// including their length prefixes. Other packets are skipped, because a single small write
    /// that references the buffer would keep them all in memory.
    fn copy_leading_packets_with_znode_data(&self, bytes: &[u8]) -> Bytes {
        let mut frames = FrameSplitter::new(bytes, self.limits.packet);
        let packets = std::iter::from_fn(|| frames.next_frame().ok().flatten());
        let run = packets.take_while(|packet| carries_znode_data(packet, self.forwards));
        Bytes::copy_from_slice(&bytes[..run.map(|packet| 4 + packet.len()).sum()])
    }

    fn decode_request(
        &mut self,
        header: RequestHeader,
        op: Option<OpCode>,
        packet: &[u8],
        mut body: Decoder<'_>,
        received_at: i64,
        auth: &AuthSettings,
    ) -> ClientRequest {
        let whole = body.clone();
        let work = match auth.has_required_identity(&self.ids) {
            true if let Some(decoder) = &mut self.clickhouse
                && decoder.may_decode(op, body.remaining())
                && let Some((op, work)) = decoder.decode(header.r#type, body.clone()) =>
            {
                if matches!(work, RequestPayload::ClickHouseRead(_)) {
                    self.limit_unreserved_responses();
                }
                // Even a standalone server retains an extended write, to build its response.
                let is_retained =
                    self.forwards && work.is_write() || work.as_extended_write().is_some();
                return ClientRequest {
                    xid: header.xid,
                    op,
                    work,
                    ids: Arc::clone(&self.ids),
                    received: received_at,
                    size: packet.len(),
                    expected_bytes: 0,
                    body: is_retained.then(|| whole.to_owned_bytes(whole.remaining())),
                };
            }
            true if let Some(op) = op => RequestPayload::decode(op, &mut body),
            true => RequestPayload::unsupported(header.r#type),
            false => RequestPayload::Refused(RequestRejection {
                error: ErrorCode::SessionClosedRequireSaslAuth,
                zxid: Some(0),
                close: Some(ClosingRejection::Unauthenticated),
            }),
        };
        let may_be_forwarded = self.forwards && work.needs_leader();
        ClientRequest {
            xid: header.xid,
            op: op.unwrap_or(OpCode::Error),
            work,
            ids: Arc::clone(&self.ids),
            received: received_at,
            size: packet.len(),
            expected_bytes: 0,
            body: may_be_forwarded.then(|| whole.to_owned_bytes(whole.remaining())),
        }
    }

    /// Returns the batch of reads that can be served now. Returns `None` if this client still has
    /// requests in flight in the core.
    pub fn next_read_batch(&mut self, requests_in_flight: usize) -> Option<ReadBatch> {
        if 0 < requests_in_flight {
            return None;
        }
        let reads = || {
            let requests = self.waiting.iter();
            requests.take_while(|request| !request.work.needs_leader())
        };
        let count = reads().count();
        (0 < count).then(|| ReadBatch {
            count,
            change_watches: reads().any(|request| request.work.changes_watches()),
            needs_turn: false,
            max_bytes: self.flow_limits.output_bytes,
        })
    }

    /// Serves `reads` and appends the responses to `out`. Stops early when they
    /// reach [`ReadBatch::max_bytes`], or when the `should_continue` callback returns false. The
    /// callback receives each request, its response and the tree. Because the caller holds the database lock,
    /// a later response never reflects an older state than an earlier one.
    ///
    /// Large values and child lists are appended to `splices` instead of `out`, and the callback does not
    /// see them.
    pub fn serve_reads(
        &mut self,
        reads: ReadBatch,
        mut database: DatabaseAccess<'_>,
        reader: ReadContext<'_>,
        (out, splices): (&mut Vec<u8>, &mut Vec<Splice>),
        should_continue: &mut dyn FnMut(&ClientRequest, &[u8], &DataTree) -> bool,
    ) -> ReadStopReason {
        if database.as_shared().blocks_reads() {
            return ReadStopReason::Blocked;
        }
        if let Some(decoder) = &mut self.clickhouse {
            decoder.on_serving_reads(&database.as_shared().tree);
        }
        let enough = reads.max_bytes.min(reader.max_response_size);
        let earlier_bytes = out.len();
        let mut sharing = self.sharing(reads, database.as_shared(), reader.max_response_size);
        let mut shared_bytes = 0;
        for served in 0..reads.count {
            if out.len() - earlier_bytes + shared_bytes >= enough {
                break;
            }
            let left = reads.count - served;
            if 1 < left && served.is_multiple_of(PREFETCHED_READS) {
                database.prefetch_znodes(self.waiting.range(..left.min(PREFETCHED_READS)));
            }
            let Some(request) = self.waiting.front() else {
                break;
            };
            if is_large_read(database.as_shared(), reader.session, request) {
                return ReadStopReason::LargeRead;
            }
            let start = out.len();
            database.write_response(reader, request, &mut sharing, out);
            if reader.max_response_size < out.len() - start {
                out.truncate(start);
                out.shrink_to_fit();
                return ReadStopReason::TooLong;
            }
            if sharing.outcome.is_some()
                && let Some(outcome) = sharing.outcome.take()
            {
                match complete_large_response(outcome, start, out, splices) {
                    Ok(bytes) => shared_bytes += bytes,
                    Err(reason) => return reason,
                }
            }
            let should_continue =
                should_continue(request, &out[start..], &database.as_shared().tree);
            if served == 0 && 1 < left {
                // The other responses are probably similar. Growing the buffer for them would copy it.
                out.reserve(enough.min(left.saturating_mul(out.len() - start)));
            }
            let is_last = closes_connection(request);
            self.waiting.pop_front();
            if is_last {
                return ReadStopReason::Close;
            }
            if !should_continue {
                break;
            }
        }
        self.free_empty_queue();
        ReadStopReason::Done
    }

    #[inline]
    fn sharing(&self, reads: ReadBatch, database: &Database, max_response_size: usize) -> Sharing {
        let small_bytes = self.flow_limits.small_message_bytes;
        Sharing {
            max_new_bytes: max_response_size,
            max_bytes_without_turn: if reads.needs_turn {
                small_bytes
            } else {
                usize::MAX
            },
            max_children: database.steps.listing_children,
            ..Sharing::without_waits()
        }
    }

    /// Returns whether the oldest queued request may be answered from a shared copy.
    fn has_shareable_read(&self) -> bool {
        use ReadOperation::{GetChildren, GetChildren2, GetData};
        matches!(
            self.waiting.front().map(|request| &request.work),
            Some(RequestPayload::Request(Request::Read(
                GetData(_) | GetChildren(_) | GetChildren2(_)
            )))
        )
    }

    /// Begins the read at which [`Self::serve_reads`] has stopped with
    /// [`ReadStopReason::LargeListing`], and appends its frame to `out`. Returns
    /// `None` if the database has changed so that `serve_reads` must be called again.
    pub fn begin_listing(
        &mut self,
        database: &mut Database,
        reader: ReadContext<'_>,
        out: &mut Vec<u8>,
    ) -> Option<ListingResponse> {
        let request = self.waiting.front()?;
        if database.blocks_reads() {
            return None;
        }
        let response = ListingResponse::begin(database, reader, request, out)?;
        self.pop_request();
        Some(response)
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

/// Completes or discards the frame at `start`. Returns the number of its shared bytes.
#[inline(never)]
fn complete_large_response(
    outcome: SharingOutcome,
    start: usize,
    out: &mut Vec<u8>,
    splices: &mut Vec<Splice>,
) -> Result<usize, ReadStopReason> {
    let reason = match outcome {
        // The watch has been refused, and the response has no body.
        SharingOutcome::Spliced(splice) if out.len() < splice.offset => return Ok(0),
        SharingOutcome::Spliced(splice) => {
            let bytes = splice.copy.bytes().len();
            splice.extend_frame(out, start);
            splices.push(splice);
            return Ok(bytes);
        }
        SharingOutcome::NoRoom => ReadStopReason::TooLong,
        SharingOutcome::NoTurn => ReadStopReason::NeedsTurn,
        SharingOutcome::LargeListing => ReadStopReason::LargeListing,
    };
    out.truncate(start);
    Err(reason)
}

impl DatabaseAccess<'_> {
    fn write_response(
        &mut self,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        sharing: &mut Sharing,
        out: &mut Vec<u8>,
    ) {
        match self {
            Self::Shared(database) => {
                reader.write_response_with(database, request, Some(sharing), out)
            }
            Self::Exclusive(database) => {
                reader.respond_and_watch_with(database, request, Some(sharing), out)
            }
        }
    }

    /// Prefetches into the CPU cache the znodes that the given requests access.
    fn prefetch_znodes<'a>(&self, requests: impl Iterator<Item = &'a ClientRequest>) {
        let paths = requests.filter_map(|request| request.work.path());
        self.as_shared().tree.prefetch_paths(paths);
    }

    fn as_shared(&self) -> &Database {
        match self {
            Self::Shared(database) => database,
            Self::Exclusive(database) => database,
        }
    }
}

/// Returns whether a packet is one of the common write requests that carry znode data. The result
/// affects only how the packet is buffered. If `is_retained`, the whole packet is kept in any case.
fn carries_znode_data(packet: &[u8], is_retained: bool) -> bool {
    /// The maximum size in bytes of a packet that shares a buffer with other packets. Larger
    /// packets are excluded because they may consist mostly of padding, which should not be kept in
    /// memory.
    const MAX_SHARED_PACKET_BYTES: usize = 16 << 10;
    let usual = [
        OpCode::SetData,
        OpCode::Create,
        OpCode::Create2,
        OpCode::Multi,
    ];
    let code = packet.get(4..).and_then(<[u8]>::first_chunk);
    (is_retained || packet.len() <= MAX_SHARED_PACKET_BYTES)
        && code.is_some_and(|code| usual.iter().any(|op| op.code().to_be_bytes() == *code))
}

fn decode_auth_request(
    op: Option<OpCode>,
    input: &mut Decoder<'_>,
) -> Result<Option<AuthRequest>, ProtocolError> {
    Ok(match op {
        Some(OpCode::Auth) => {
            let packet = AuthPacket::decode(input)
                .map_err(|error| malformed_packet_error("auth packet", error))?;
            Some(AuthRequest::Auth(packet))
        }
        Some(OpCode::Sasl) => {
            let packet = SaslRequest::decode(input)
                .map_err(|error| malformed_packet_error("SASL packet", error))?;
            Some(AuthRequest::Sasl(packet))
        }
        _ => None,
    })
}

fn malformed_packet_error(packet: &'static str, error: DecodeError) -> ProtocolError {
    ProtocolError::Packet { packet, error }
}
