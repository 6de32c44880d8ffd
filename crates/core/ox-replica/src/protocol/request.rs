//! Decoded client requests.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder};
use ox_proto::clickhouse::{ExtendedWrite, WriteOp};
use ox_proto::{
    ErrorCode, Id, MultiOp, OpCode, ReadOperation, Request, WatchChange, WriteOperation, Xid,
};

use crate::protocol::clickhouse::ClickHouseRead;

/// A client request, with the context needed to respond to it.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    /// The client's request ID.
    pub xid: Xid,
    /// The opcode, or `Error` if it is unknown.
    pub op: OpCode,
    /// The decoded operation.
    pub work: RequestPayload,
    /// The ACL identities that the connection had when the request was read.
    pub ids: Arc<[Id]>,
    /// The time at which the request was received, in a unit chosen by the caller. It is returned
    /// with the response.
    pub received: i64,
    /// The packet size in bytes.
    pub size: usize,
    /// For a read that follows a write, the size of the response that its window has admitted.
    pub expected_bytes: u32,
    /// The encoded request body, kept if it may need to be forwarded to a leader.
    pub body: Option<Bytes>,
}

/// The result of decoding a client packet.
#[derive(Clone, Debug)]
pub enum RequestPayload {
    /// A valid request.
    Request(Request),
    /// An invalid write request: a multi that cannot be decoded, or a request with a null path.
    /// Apache ZooKeeper assigns a zxid before it rejects such a request, and this server does the
    /// same for compatibility.
    Undecodable(ErrorCode),
    /// A request that was rejected before it reached the core. Its error response is
    /// still sent in request order.
    Refused(RequestRejection),
    /// A read that uses ClickHouse's extensions.
    ClickHouseRead(Box<ClickHouseRead>),
}

/// A request's access to one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<'a> {
    /// The path as the client has sent it, which may be invalid.
    pub path: &'a str,
    /// Whether the operation deletes znodes.
    pub is_delete: bool,
}

/// The response to a rejected request, which can be built without reading the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestRejection {
    /// The error code.
    pub error: ErrorCode,
    /// The zxid to send in the response header, or `None` to send the last applied zxid.
    pub zxid: Option<i64>,
    /// Why the connection is closed after the response, if it is.
    pub close: Option<ClosingRejection>,
}

/// Why a connection is closed after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosingRejection {
    /// The server does not implement the operation with this code.
    Unsupported(i32),
    /// The client has used none of the required authentication schemes.
    Unauthenticated,
    /// The client has closed its local session.
    SessionClosed,
}

/// Identifies the request that a response belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseInfo {
    /// The request's opcode.
    pub op: OpCode,
    /// The client's request ID.
    pub xid: Xid,
    /// The time at which the request was received. The caller chooses the unit.
    pub received: i64,
    /// Whether the request created a transaction.
    pub write: bool,
}

impl ClientRequest {
    /// Returns the metadata that accompanies the response.
    pub(crate) fn response_info(&self) -> ResponseInfo {
        ResponseInfo {
            op: self.op,
            xid: self.xid,
            received: self.received,
            write: self.work.is_write(),
        }
    }

    /// Moves the request out, leaving one without a payload.
    pub(crate) fn take(&mut self) -> Self {
        let empty = RequestPayload::Undecodable(ErrorCode::MarshallingError);
        Self {
            work: std::mem::replace(&mut self.work, empty),
            ids: Arc::clone(&self.ids),
            body: self.body.take(),
            ..*self
        }
    }

    /// Converts the request into one that fails with `error`. The error response is still sent in
    /// request order.
    pub(crate) fn into_rejected(self, error: ErrorCode) -> Self {
        let refusal = RequestRejection {
            error,
            zxid: None,
            close: None,
        };
        Self {
            work: RequestPayload::Refused(refusal),
            ..self
        }
    }
}

impl RequestPayload {
    /// Decodes a request body for the opcode in its header.
    #[inline]
    pub fn decode(op: OpCode, input: &mut Decoder<'_>) -> Self {
        let Some(decoded) = Request::decode(op, input) else {
            return Self::unsupported(op.code());
        };
        match decoded {
            Ok(request) => Self::Request(request),
            Err(error) => {
                tracing::debug!(%error, "malformed {} request", op.name());
                let malformed = Self::Refused(RequestRejection {
                    error: ErrorCode::MarshallingError,
                    zxid: None,
                    close: None,
                });
                error_for_undecodable_write(op, error).map_or(malformed, Self::Undecodable)
            }
        }
    }

    /// Returns the rejection of an operation that the server does not implement.
    pub(crate) fn unsupported(code: i32) -> Self {
        Self::Refused(RequestRejection {
            error: ErrorCode::Unimplemented,
            zxid: Some(-1),
            close: Some(ClosingRejection::Unsupported(code)),
        })
    }

    /// Returns why the connection is closed after the response, if it is.
    #[inline]
    pub fn closing_rejection(&self) -> Option<ClosingRejection> {
        match self {
            Self::Refused(rejection) => rejection.close,
            Self::Request(_) | Self::Undecodable(_) | Self::ClickHouseRead(_) => None,
        }
    }

    /// Returns the request's path, or `None` if it has no single path.
    #[inline]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Request(request) => request.path(),
            Self::ClickHouseRead(read) => read.path(),
            Self::Undecodable(_) | Self::Refused(_) => None,
        }
    }

    /// Passes each operation that has a path to `visit`: those of a multi or multiRead, or the request
    /// itself.
    pub fn for_each_operation<'a>(&'a self, mut visit: impl FnMut(Operation<'a>)) {
        let mut add = |path, is_delete| visit(Operation { path, is_delete });
        match self {
            Self::Request(
                Request::Write(WriteOperation::Multi(ops))
                | Request::Read(ReadOperation::MultiRead(ops)),
            ) => {
                for op in ops {
                    add(op.path(), matches!(op, MultiOp::Delete(_)));
                }
            }
            Self::Request(Request::Write(WriteOperation::Extended(write))) => {
                for op in write.ops() {
                    let is_delete = matches!(
                        op,
                        WriteOp::Standard(MultiOp::Delete(_))
                            | WriteOp::RemoveRecursive(_)
                            | WriteOp::TryRemove(_)
                    );
                    add(op.path(), is_delete);
                }
            }
            Self::ClickHouseRead(read) => {
                for op in read.request.ops() {
                    add(op.path(), false);
                }
            }
            Self::Request(request) => {
                if let Some(path) = request.path() {
                    add(
                        path,
                        matches!(request, Request::Write(WriteOperation::Delete(_))),
                    );
                }
            }
            Self::Undecodable(_) | Self::Refused(_) => {}
        }
    }

    /// Returns the request if it is a write that uses ClickHouse's extensions.
    #[inline]
    pub(crate) fn as_extended_write(&self) -> Option<&Arc<ExtendedWrite>> {
        match self {
            Self::Request(Request::Write(WriteOperation::Extended(write))) => Some(write),
            _ => None,
        }
    }

    /// Returns whether this is a write whose cost grows with the size of the tree.
    #[inline]
    pub(crate) fn is_recursive_write(&self) -> bool {
        let is_recursive = |op: &WriteOp| matches!(op, WriteOp::RemoveRecursive(_));
        (self.as_extended_write()).is_some_and(|write| write.ops().iter().any(is_recursive))
    }

    /// Returns whether the request creates a transaction, and thus waits for a commit.
    #[inline]
    pub fn is_write(&self) -> bool {
        match self {
            Self::Request(Request::Write(_)) | Self::Undecodable(_) => true,
            Self::Request(Request::Sync(_) | Request::Read(_) | Request::Watch(_))
            | Self::Refused(_)
            | Self::ClickHouseRead(_) => false,
        }
    }

    /// Returns whether the request closes its session.
    pub(crate) fn is_close_session(&self) -> bool {
        matches!(
            self,
            Self::Request(Request::Write(WriteOperation::CloseSession))
        )
    }

    /// Returns whether a learner must forward the request to the leader.
    #[inline]
    pub(crate) fn needs_leader(&self) -> bool {
        matches!(self, Self::Request(Request::Sync(_))) || self.is_write()
    }

    /// Returns whether this is a read whose cost or response size grows with the size of the tree
    /// or of the request.
    pub fn is_unbounded_read(&self) -> bool {
        match self {
            Self::Request(Request::Read(read)) => read.has_unbounded_cost(),
            Self::ClickHouseRead(_) => true,
            Self::Request(Request::Watch(change)) => matches!(change, WatchChange::Set(_)),
            Self::Request(Request::Write(_) | Request::Sync(_))
            | Self::Undecodable(_)
            | Self::Refused(_) => false,
        }
    }

    /// Returns whether the request adds or removes watches, which requires exclusive database
    /// access.
    pub fn changes_watches(&self) -> bool {
        match self {
            Self::Request(Request::Read(read)) => read.watched_path().is_some(),
            Self::ClickHouseRead(read) => read.sets_watches(),
            Self::Request(Request::Watch(_)) => true,
            Self::Request(Request::Write(_) | Request::Sync(_))
            | Self::Undecodable(_)
            | Self::Refused(_) => false,
        }
    }
}

/// Returns the error for an undecodable write that Apache ZooKeeper rejects only after assigning a
/// zxid.
fn error_for_undecodable_write(op: OpCode, error: DecodeError) -> Option<ErrorCode> {
    match (op, error) {
        (OpCode::Multi, _)
        | (
            OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete,
            DecodeError::Null,
        ) => Some(ErrorCode::MarshallingError),
        // These two check their path before anything else.
        (OpCode::SetData | OpCode::SetAcl, DecodeError::Null) => Some(ErrorCode::BadArguments),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks how a request body with a null path is rejected, both when the body is complete and
    /// when its last two bytes are missing.
    #[track_caller]
    fn assert_null_path_error(
        op: OpCode,
        body_after_path: &[u8],
        expected_error: Option<ErrorCode>,
    ) {
        let body = [&[255; 4], body_after_path].concat();
        let undecodable = |body: &[u8]| match RequestPayload::decode(op, &mut Decoder::new(body)) {
            RequestPayload::Undecodable(error) => Some(error),
            RequestPayload::Refused(refusal) => {
                assert_eq!(refusal.error, ErrorCode::MarshallingError, "{op:?}");
                None
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(undecodable(&body), expected_error, "{op:?}");
        // Like any truncated write other than a multi, it gets no zxid.
        assert_eq!(undecodable(&body[..body.len() - 2]), None, "{op:?}");
    }

    #[test]
    fn null_path_is_detected_only_in_a_complete_body() {
        let create = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let marshalling = Some(ErrorCode::MarshallingError);
        for op in [OpCode::Create, OpCode::Create2, OpCode::CreateContainer] {
            assert_null_path_error(op, &create, marshalling);
        }
        let ttl = [&create[..], &[0, 0, 0, 0, 0, 0, 0, 9]].concat();
        assert_null_path_error(OpCode::CreateTtl, &ttl, marshalling);
        assert_null_path_error(OpCode::Delete, &[255; 4], marshalling);
        let bad = Some(ErrorCode::BadArguments);
        assert_null_path_error(OpCode::SetData, &[0, 0, 0, 0, 0, 0, 0, 0], bad);
        assert_null_path_error(OpCode::SetAcl, &[255, 255, 255, 255, 0, 0, 0, 0], bad);
        assert_null_path_error(OpCode::GetData, &[0, 0], None);
    }
}
