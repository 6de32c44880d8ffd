//! Turns complete packets into queued requests, and passes authentication requests to the driver.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{Decoder, FrameSplitter, Jute};
use ox_proto::{AuthPacket, ErrorCode, Id, OpCode, RequestHeader, SaslRequest, Xid};

use super::{ConnectionState, ProtocolError, ReceiveStats, malformed_packet_error};
use crate::auth::AuthSettings;
use crate::protocol::request::{ClientRequest, ClosingRejection, RequestPayload, RequestRejection};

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

impl ConnectionState {
    /// Decodes all complete packets.
    pub(super) fn decode(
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
