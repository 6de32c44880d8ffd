//! Buffers a connection's input until it forms complete packets, and enforces their size limits.

use std::sync::Arc;

use ox_jute::{Decoder, FrameError, FrameSplitter, decode};
use ox_proto::{ConnectRequest, OpCode, RequestHeader};

use super::clickhouse::{OversizedPacket, TOO_LARGE};
use super::decoding::AuthCallback;
use super::oversized::request_length_error;
use super::{ConnectionState, ProtocolError, ReceiveStats, malformed_packet_error};
use crate::auth::AuthSettings;
use crate::protocol::request::ClientRequest;

/// The maximum size of a connect request in bytes.
pub const MAX_CONNECT_REQUEST_BYTES: usize = 64 << 10;

/// The size of a packet's length prefix, xid and opcode.
pub(super) const PACKET_HEADER_BYTES: usize = 12;

impl ConnectionState {
    /// Returns the buffered bytes of an incomplete packet.
    pub fn partial_packet(&self) -> &[u8] {
        &self.partial
    }

    /// Returns the memory that the incomplete packet will need if it is a multiRead from ClickHouse
    /// that exceeds [`PacketLimits::packet`](super::PacketLimits::packet), and otherwise 0.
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

    /// Returns how much of the incomplete packet is known to be missing.
    #[inline]
    pub(super) fn missing_bytes(&self) -> usize {
        let prefix = self.partial.first_chunk().copied();
        let length = prefix.and_then(|prefix| usize::try_from(i32::from_be_bytes(prefix)).ok());
        length.map_or(0, |length| (4 + length).saturating_sub(self.partial.len()))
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
        if decoded.bytes > 0 {
            // The accounts count only the length.
            bytes.shrink_to_fit();
        }
        self.partial = bytes;
        Ok(decoded)
    }

    pub(super) fn frames_after_skipped_bytes<'a>(&mut self, bytes: &'a [u8]) -> FrameSplitter<'a> {
        let skipped = self.bytes_to_skip.min(bytes.len());
        self.bytes_to_skip -= skipped;
        FrameSplitter::new(&bytes[skipped..], self.limits.packet)
    }

    /// Queues the packet at the start of `bytes`, which exceeds [`PacketLimits::packet`](super::PacketLimits::packet), or its
    /// refusal, and marks its bytes to be skipped. Returns `false` if more input is needed.
    ///
    /// ClickHouse is told the limit of a multiRead as the limit of all requests, and never resumes a
    /// session, so its oversized writes must not close the connection.
    #[cold]
    pub(super) fn queue_oversized_packet(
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::PacketLimits;

    #[test]
    fn idle_connection_keeps_no_large_buffer() {
        let limits = PacketLimits {
            packet: 1 << 20,
            record: 1 << 20,
        };
        let mut state = ConnectionState::new(limits, false, [].into());
        let ping = |length: i32| [length, -2, 11].map(i32::to_be_bytes).concat();
        let input = [ping(60_008), vec![0; 60_000], ping(8).repeat(200)].concat();
        for piece in input.chunks(8192) {
            let auth = AuthSettings::default();
            let decoded =
                state.decode_received_bytes(piece, 0, &auth, &mut |_, _, _| unreachable!());
            decoded.unwrap();
        }
        assert_eq!(std::iter::from_fn(|| state.pop_request()).count(), 201);
        assert_eq!((state.partial.capacity(), state.waiting.capacity()), (0, 0));
    }
}
