//! Describes failed requests for operators. A description holds no znode data or credentials.

use std::hash::BuildHasher as _;

use foldhash::quality::FixedState;
use ox_proto::clickhouse::WriteOp;
use ox_proto::{ErrorCode, Id, MultiOp, OpCode, Request, SessionId, Txn, WriteOperation, Xid};
use ox_tree::{DataTree, OwnerKind, owner_kind};

use crate::protocol::denial::Denial;
use crate::protocol::request::{ClientRequest, ClosingRejection, RequestPayload, ResponseInfo};
use crate::protocol::short_path::ShortPath;

/// A request that has been answered with an error, or has closed its connection.
#[derive(Clone, Copy, Debug)]
pub struct RequestFailure {
    pub xid: Xid,
    pub op: OpCode,
    pub error: ErrorCode,
    /// The index and the type of the operation that failed, if the request is a multi.
    pub multi_op: Option<(u32, OpCode)>,
    /// The path of the failed operation. It is empty if there is none.
    pub path: ShortPath,
    /// Tells apart the paths that are shortened to the same text.
    path_hash: u64,
    pub detail: Option<FailureDetail>,
}

/// What is known about a failure beyond its error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureDetail {
    /// The version in a request that failed with `BadVersion`, and the znode's.
    Version { sent: i32, actual: Option<i32> },
    /// The session that owned the znode on which a create failed with `NodeExists`.
    Owner(SessionId),
    /// The reason for `NoAuth`.
    Denied(Denial),
    /// The length of a request that exceeds the packet limit.
    TooLarge(u32),
    /// The code of an operation that the server does not implement.
    Unsupported(i32),
}

impl RequestFailure {
    /// Returns the error in the header of `frame`, the response to an `op` request, unless it is an
    /// ordinary result.
    #[inline]
    pub fn find_error(op: OpCode, frame: &[u8]) -> Option<ErrorCode> {
        let &[.., a, b, c, d] = frame.first_chunk::<20>()?;
        let code = i32::from_be_bytes([a, b, c, d]);
        let is_absence = op == OpCode::Exists && code == ErrorCode::NoNode.code();
        if code == 0 || is_absence || op == OpCode::Ping {
            return None;
        }
        ErrorCode::from_code(code)
    }

    /// Describes the failure of a request that has created no transaction. `tree` must be in the state in
    /// which it failed.
    pub fn of_request(request: &ClientRequest, error: ErrorCode, tree: Option<&DataTree>) -> Self {
        let path = request.work.path().unwrap_or_default();
        let detail = match (error, request.work.closing_rejection()) {
            (_, Some(ClosingRejection::Unsupported(code))) => {
                Some(FailureDetail::Unsupported(code))
            }
            (ErrorCode::NoAuth, _) => {
                Denial::find(request.op, path, &request.ids, tree).map(FailureDetail::Denied)
            }
            _ => None,
        };
        Self {
            detail,
            ..Self::new(request.xid, request.op, error, path)
        }
    }

    /// Describes a request that closes its connection because of its `length`.
    pub(crate) fn of_oversized(xid: Xid, op: OpCode, path: &str, length: u32) -> Self {
        Self {
            detail: Some(FailureDetail::TooLarge(length)),
            ..Self::new(xid, op, ErrorCode::ConnectionLoss, path)
        }
    }

    /// Describes the failure of a write. `tree` must be in the state in which it failed.
    pub(crate) fn of_write(
        info: ResponseInfo,
        error: ErrorCode,
        write: Option<&FailedWrite>,
        ids: Option<&[Id]>,
        tree: &DataTree,
    ) -> Self {
        let Some(write) = write else {
            return Self::new(info.xid, info.op, error, "");
        };
        let stat = || Some(tree.get_node(&write.path)?.stat_persisted());
        let detail = match (error, write.version) {
            (ErrorCode::BadVersion, Some(sent)) => {
                let actual = stat().map(|stat| match info.op {
                    OpCode::SetAcl => stat.aversion,
                    _ => stat.version,
                });
                // The tree lacks the changes of the multi's earlier operations.
                let actual = actual.filter(|actual| *actual != sent);
                Some(FailureDetail::Version { sent, actual })
            }
            (ErrorCode::NodeExists, _) => {
                match stat().map(|stat| owner_kind(stat.ephemeral_owner, &tree.options())) {
                    Some(OwnerKind::Ephemeral(owner)) => Some(FailureDetail::Owner(owner)),
                    _ => None,
                }
            }
            (ErrorCode::NoAuth, _) => {
                let op = write.multi_op.map_or(info.op, |(_, op)| op);
                ids.and_then(|ids| Denial::find(op, &write.path, ids, Some(tree)))
                    .map(FailureDetail::Denied)
            }
            _ => None,
        };
        Self {
            multi_op: write.multi_op,
            detail,
            ..Self::new(info.xid, info.op, error, &write.path)
        }
    }

    fn new(xid: Xid, op: OpCode, error: ErrorCode, path: &str) -> Self {
        Self {
            xid,
            op,
            error,
            multi_op: None,
            path: ShortPath::new(path),
            path_hash: hash_path(path),
            detail: None,
        }
    }

    /// Returns whether the same operation has failed on the same path with the same error.
    pub fn repeats(&self, earlier: &Self) -> bool {
        let key = |failure: &Self| {
            let multi_op = failure.multi_op.map(|(_, op)| op);
            (failure.path_hash, failure.op, multi_op, failure.error)
        };
        key(self) == key(earlier)
    }

    /// Returns whether the failed operation named this full path.
    pub fn is_on_path(&self, path: &str) -> bool {
        self.path_hash == hash_path(path)
    }

    /// Returns whether the failed operation named `top` or a descendant, as far as a shortened path
    /// shows.
    pub fn is_in_subtree(&self, top: &str) -> bool {
        let prefix = format!("{}/", top.trim_end_matches('/'));
        self.is_on_path(top) || self.path.may_start_with(&prefix)
    }
}

fn hash_path(path: &str) -> u64 {
    FixedState::default().hash_one(path)
}

/// The operation at which a write has failed. An error transaction holds only the code.
#[derive(Debug)]
pub(crate) struct FailedWrite {
    multi_op: Option<(u32, OpCode)>,
    path: String,
    version: Option<i32>,
}

impl FailedWrite {
    /// Returns whether `txn` records a failure. A failed multi always ends with an error.
    #[inline]
    pub(crate) fn is_recorded_by(txn: &Txn) -> bool {
        match txn {
            Txn::Multi(multi) => matches!(multi.txns.last(), Some(Txn::Error(_))),
            _ => matches!(txn, Txn::Error(_)),
        }
    }

    /// Finds the failed operation of a request, given its transaction.
    #[cold]
    pub(crate) fn find(request: &RequestPayload, txn: &Txn) -> Option<Box<Self>> {
        let RequestPayload::Request(Request::Write(write)) = request else {
            return None;
        };
        let index = match txn {
            Txn::Multi(multi) => (multi.txns.iter())
                .position(|part| matches!(part, Txn::Error(error) if error.err < 0)),
            _ => None,
        };
        let (path, version, op) = match write {
            WriteOperation::Multi(ops) => {
                let op = ops.get(index?)?;
                (op.path(), sent_version(op), Some(op.op()))
            }
            WriteOperation::Extended(write) => {
                let op = write.ops().get(index?)?;
                let (code, version) = describe_extended_op(op);
                (op.path(), version, write.path().is_none().then_some(code))
            }
            WriteOperation::Delete(request) => (&*request.path, Some(request.version), None),
            WriteOperation::SetData(request) => (&*request.path, Some(request.version), None),
            WriteOperation::SetAcl(request) => (&*request.path, Some(request.version), None),
            WriteOperation::Create(request) => (&*request.path, None, None),
            WriteOperation::Reconfig(_) | WriteOperation::CloseSession => return None,
        };
        Some(Box::new(Self {
            multi_op: index.and_then(|index| index.try_into().ok()).zip(op),
            path: path.to_owned(),
            version,
        }))
    }
}

fn sent_version(op: &MultiOp) -> Option<i32> {
    match op {
        MultiOp::Delete(request) => Some(request.version),
        MultiOp::SetData(request) => Some(request.version),
        MultiOp::Check(request) => Some(request.version),
        MultiOp::Create(_) | MultiOp::GetData(_) | MultiOp::GetChildren(_) => None,
    }
}

/// Returns the closest standard operation, and the version that was sent.
fn describe_extended_op(op: &WriteOp) -> (OpCode, Option<i32>) {
    match op {
        WriteOp::Standard(op) => (op.op(), sent_version(op)),
        WriteOp::CheckNotExists(_) | WriteOp::CheckStat(_) => (OpCode::Check, None),
        WriteOp::CreateIfNotExists(_) => (OpCode::Create, None),
        WriteOp::RemoveRecursive(_) | WriteOp::TryRemove(_) => (OpCode::Delete, None),
    }
}
