//! Decodes the requests of a connection to a server with the extensions.
//!
//! Invariant: a request that Apache ZooKeeper accepts keeps its ordinary meaning, unless it reads
//! `/keeper` or the connection is ClickHouse's.

use std::sync::Arc;

use ox_jute::{Decoder, Jute as _};
use ox_proto::clickhouse::{self as code, ExtendedRead, ExtendedWrite, ReadOp, WriteOp};
use ox_proto::{ErrorCode, Id, MultiHeader, OpCode, Request, WriteOperation};
use ox_tree::DataTree;

use crate::protocol::clickhouse::{
    ClickHouseExtensions, ClickHouseRead, KEEPER_PATH, MAX_READ_KEY, client_address,
    has_keeper_znode,
};
use crate::protocol::request::{RequestPayload, RequestRejection};

/// The extension state of one connection.
#[derive(Debug)]
pub(crate) struct ExtensionDecoder {
    extensions: ClickHouseExtensions,
    client: ClientKind,
}

/// Both kinds of client send the same bytes for a multiRead, but expect different responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientKind {
    /// The client has sent nothing but pings.
    Unknown,
    /// The client's first request, which detects the features, has not been served yet.
    Detecting,
    ClickHouse,
    Ordinary,
}

/// How a packet above `jute.maxbuffer` is handled.
pub(crate) enum OversizedPacket {
    /// It is a multiRead within its own limit, and is received.
    Read,
    /// It is answered with [`TOO_LARGE`] and skipped.
    Refused,
    /// It closes the connection, as on Apache ZooKeeper.
    Invalid,
}

/// The response to a request that exceeds its size limit.
pub(crate) const TOO_LARGE: RequestPayload = RequestPayload::Refused(RequestRejection {
    error: ErrorCode::BadArguments,
    zxid: None,
    close: None,
});

impl ExtensionDecoder {
    pub(crate) fn new(extensions: ClickHouseExtensions) -> Self {
        Self {
            extensions,
            client: ClientKind::Unknown,
        }
    }

    pub(crate) fn mark_as_clickhouse(&mut self) {
        self.client = ClientKind::ClickHouse;
    }

    /// Returns whether the client has identified itself as ClickHouse.
    pub(crate) fn is_clickhouse(&self) -> bool {
        matches!(self.client, ClientKind::Detecting | ClientKind::ClickHouse)
    }

    /// Decides on a packet from ClickHouse whose `length` exceeds `max_packet`, and logs a refusal.
    pub(crate) fn classify_oversized(
        &self,
        code: i32,
        length: usize,
        max_packet: usize,
        ids: &[Id],
    ) -> OversizedPacket {
        let max_read = self.extensions.0.max_request_size;
        let (kind, limit, key) = match (OpCode::from_code(code), code) {
            (Some(OpCode::MultiRead), _) if length <= max_read => return OversizedPacket::Read,
            (Some(OpCode::MultiRead), _) => ("multiRead", max_read, MAX_READ_KEY),
            (Some(OpCode::Multi | OpCode::Create | OpCode::Create2 | OpCode::SetData), _)
            | (_, code::CREATE_IF_NOT_EXISTS) => ("write", max_packet, "jute.maxbuffer"),
            _ => return OversizedPacket::Invalid,
        };
        if let Some(refused) = self.extensions.record_refusal(kind) {
            tracing::warn!(
                client = client_address(ids),
                bytes = length,
                limit,
                refused,
                "refusing a ClickHouse {kind}: the request is too large. Raise {key} on every member"
            );
        }
        OversizedPacket::Refused
    }

    /// Returns the memory to reserve for an [`OversizedPacket::Read`] of `length` bytes.
    #[cold]
    pub(crate) fn request_memory(&self, length: usize) -> usize {
        self.extensions.request_memory(length)
    }

    /// Decodes the body of an [`OversizedPacket::Read`], up to the limit on its operations. A
    /// smaller packet cannot exceed that limit.
    pub(crate) fn decode_large_read(&self, body: &mut Decoder<'_>, ids: &[Id]) -> RequestPayload {
        let (mut ops, mut limit) = (Vec::new(), self.extensions.0.max_ops);
        while ops.len() <= limit {
            let code = match MultiHeader::decode(body) {
                Ok(header) if header.done => return self.read_payload(ExtendedRead::Multi(ops)),
                Ok(header) if header.r#type != OpCode::MultiRead.code() => header.r#type,
                _ => return MALFORMED,
            };
            let Ok(ExtendedRead::Single(op)) = ExtendedRead::decode(code, body) else {
                return MALFORMED;
            };
            if op.sets_watch() {
                limit = self.extensions.0.max_ops_with_watches;
            }
            ops.push(op);
        }
        if let Some(refused) = self.extensions.record_refusal("operations") {
            tracing::warn!(
                client = client_address(ids),
                limit,
                refused,
                "refusing a ClickHouse multiRead: it has too many operations. Raise {MAX_READ_KEY} \
                 on every member"
            );
        }
        TOO_LARGE
    }

    /// Classifies a client whose feature detection is about to be served from `tree`.
    #[inline]
    pub(crate) fn on_serving_reads(&mut self, tree: &DataTree) {
        if self.client == ClientKind::Detecting {
            self.client = if has_keeper_znode(tree) {
                ClientKind::Ordinary
            } else {
                ClientKind::ClickHouse
            };
        }
    }

    /// Returns false for most requests that [`Self::decode`] would not accept.
    #[inline]
    pub(crate) fn may_decode(&self, op: Option<OpCode>, body: &[u8]) -> bool {
        self.client == ClientKind::Unknown
            || matches!(
                op,
                None | Some(OpCode::Multi | OpCode::MultiRead | OpCode::Check)
            )
            || starts_with_keeper_path(body)
    }

    /// Decodes a request that uses the extensions, and returns it with the opcode under which it is
    /// counted. Returns `None` if the request must be decoded as an ordinary one.
    #[inline(never)]
    pub(crate) fn decode(
        &mut self,
        code: i32,
        mut body: Decoder<'_>,
    ) -> Option<(OpCode, RequestPayload)> {
        let op = OpCode::from_code(code);
        let is_first = self.client == ClientKind::Unknown && op != Some(OpCode::Ping);
        if is_first {
            self.client = ClientKind::Ordinary;
        }
        let is_clickhouse = self.client != ClientKind::Ordinary;
        match op {
            Some(OpCode::Multi) => decode_multi(&mut body).map(|work| (OpCode::Multi, work)),
            Some(OpCode::Check) if is_clickhouse => Some(decode_single_write(code, &mut body)),
            Some(OpCode::MultiRead) => {
                let read = ExtendedRead::decode(code, &mut body).ok()?;
                let is_extension = |op: &ReadOp| OpCode::from_code(op.code()).is_none();
                (is_clickhouse || read.ops().iter().any(is_extension))
                    .then(|| (OpCode::MultiRead, self.read_payload(read)))
            }
            Some(
                op
                @ (OpCode::Exists | OpCode::GetData | OpCode::GetChildren | OpCode::GetChildren2),
            ) if starts_with_keeper_path(body.remaining()) => {
                let read = ExtendedRead::decode(code, &mut body).ok()?;
                let detects_features = matches!(
                    read.path(),
                    Some("/keeper/feature_flags" | "/keeper/api_version")
                );
                if is_first && op == OpCode::GetData && detects_features {
                    self.client = ClientKind::Detecting;
                }
                Some((op, self.read_payload(read)))
            }
            Some(_) => None,
            None => match code {
                code::CHECK_NOT_EXISTS..=code::TRY_REMOVE => {
                    Some(decode_single_write(code, &mut body))
                }
                code::FILTERED_LIST | code::LIST_WITH_STATS_AND_DATA | code::LIST_RECURSIVE => {
                    let read = ExtendedRead::decode(code, &mut body);
                    let work = read.map_or(MALFORMED, |read| self.read_payload(read));
                    Some((OpCode::GetChildren2, work))
                }
                _ => None,
            },
        }
    }

    fn read_payload(&self, read: ExtendedRead) -> RequestPayload {
        let read = ClickHouseRead::new(read, self.extensions.clone());
        RequestPayload::ClickHouseRead(Box::new(read))
    }
}

const MALFORMED: RequestPayload = RequestPayload::Refused(RequestRejection {
    error: ErrorCode::MarshallingError,
    zxid: None,
    close: None,
});

/// Returns whether a body that begins with a path may refer to `/keeper` or a znode below it.
#[inline]
fn starts_with_keeper_path(body: &[u8]) -> bool {
    (body.get(4..)).is_some_and(|path| path.starts_with(KEEPER_PATH.as_bytes()))
}

fn decode_single_write(code: i32, body: &mut Decoder<'_>) -> (OpCode, RequestPayload) {
    let work = ExtendedWrite::decode(code, body).map_or(MALFORMED, |write| {
        RequestPayload::Request(Request::Write(WriteOperation::Extended(Arc::new(write))))
    });
    (OpCode::Multi, work)
}

/// Decodes a multi. One without extended operations stays ordinary, so that any leader accepts it.
fn decode_multi(body: &mut Decoder<'_>) -> Option<RequestPayload> {
    let write = match ExtendedWrite::decode(OpCode::Multi.code(), body).ok()? {
        ExtendedWrite::Multi(ops) if ops.iter().all(|op| matches!(op, WriteOp::Standard(_))) => {
            let ops = ops.into_iter().filter_map(|op| match op {
                WriteOp::Standard(op) => Some(op),
                _ => None,
            });
            WriteOperation::Multi(ops.collect())
        }
        write => WriteOperation::Extended(Arc::new(write)),
    };
    Some(RequestPayload::Request(Request::Write(write)))
}
