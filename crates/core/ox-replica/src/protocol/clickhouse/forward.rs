//! Sends extended writes to a leader that may not have the extensions.
//!
//! Apache ZooKeeper never answers a forwarded request with an unknown opcode, and stops committing
//! after a multi that it cannot decode. An extended write is therefore forwarded in an envelope: a
//! setData with an invalid path.
//!
//! Invariant: a leader that does not open the envelope logs `BadArguments` and changes nothing, and
//! one that does never logs that error as the whole transaction.

use std::sync::Arc;

use ox_jute::{Decoder, Jute as _};
use ox_proto::clickhouse::ExtendedWrite;
use ox_proto::{
    ErrorCode, Id, PacketType, QuorumPacket, ServerId, SessionId, SetDataRequest, WriteOperation,
};

/// The scheme of the identity that marks an envelope. No client can authenticate with it, so none
/// can forge an envelope.
const ENVELOPE_SCHEME: &str = "oxkeeper-clickhouse";

/// The error with which a leader without the extensions rejects an envelope.
pub(crate) const UNSUPPORTED: ErrorCode = ErrorCode::BadArguments;

/// The timeout that marks a session revalidation as a query. No client can negotiate it.
const QUERY_TIMEOUT_MS: i32 = i32::MIN;

/// Returns the body and the identities of the setData that carries `write`, whose encoding is `body`.
pub(crate) fn seal(write: &ExtendedWrite, body: &[u8], ids: &[Id]) -> (Vec<u8>, Arc<[Id]>) {
    let mut envelope = Vec::new();
    SetDataRequest {
        path: String::new(),
        data: Some(body.to_vec().into()),
        version: write.code(),
    }
    .encode(&mut envelope);
    let marker = Id::new(ENVELOPE_SCHEME, "");
    (envelope, ids.iter().cloned().chain([marker]).collect())
}

/// Returns the client's own identities if a forwarded request with `ids` is an envelope.
pub(crate) fn envelope_sender(ids: &[Id]) -> Option<&[Id]> {
    let (last, rest) = ids.split_last()?;
    (last.scheme == ENVELOPE_SCHEME).then_some(rest)
}

/// Returns the write in an envelope.
pub(crate) fn open(envelope: &mut Decoder<'_>) -> Result<WriteOperation, ErrorCode> {
    let write = SetDataRequest::decode(envelope).and_then(|request| {
        let body = request.data.unwrap_or_default();
        let mut input = Decoder::zero_copy(&body).with_limit(body.len());
        ExtendedWrite::decode(request.version, &mut input)
    });
    let write = write.map_err(|_| ErrorCode::MarshallingError)?;
    Ok(WriteOperation::Extended(Arc::new(write)))
}

/// Returns the session in the query of `server`. A real ID has a timestamp in its upper bits.
pub(crate) fn query_session(server: ServerId) -> SessionId {
    SessionId(0x4f59 << 16 | server.0 & 0xffff)
}

/// Returns the query whether the leader has the extensions. It revalidates a session that only such
/// a leader reports as valid.
pub(crate) fn query(server: ServerId) -> QuorumPacket {
    let mut data = Vec::new();
    query_session(server).encode(&mut data);
    QUERY_TIMEOUT_MS.encode(&mut data);
    QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
}

/// Returns whether a session revalidation with this timeout is a [`query`].
pub(crate) fn is_query(timeout_ms: i32) -> bool {
    timeout_ms == QUERY_TIMEOUT_MS
}
