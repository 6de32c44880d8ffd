//! Builds the response to ZooKeeper's form of multiRead, at once or in steps.
//!
//! Invariant: the tree does not change between the steps. Source: `FinalRequestProcessor.java`;
//! client-protocol.md 5.

use ox_jute::Jute as _;
use ox_proto::{Acl, ErrorCode, Id, MultiHeader, MultiOp};
use ox_state::{Database, MultiReadLimits};

use crate::auth::AuthSettings;
use crate::auth::acl::AclPermissionCache;
use crate::protocol::reply;
use crate::protocol::reply::MAX_FRAME_BODY_BYTES;
use crate::reads::context::StepBudget;
use crate::reads::encoding::{resume_children, write_buffer};

/// The size of the length that precedes a list of children.
const LIST_LENGTH_BYTES: usize = 4;

/// The progress of a multiRead.
#[derive(Debug, Default)]
pub(crate) struct MultiReadCursor {
    /// The offset of the response body in the output.
    start: usize,
    op: usize,
    /// The bytes that count against the limit. As in Apache ZooKeeper, these are the data, and each
    /// child's name with its length.
    counted_bytes: usize,
    /// The offset of the current getChildren's first name in the output.
    names_start: usize,
    /// The next child, if the operation is a getChildren that has begun.
    position: Option<usize>,
    acl_cache: AclPermissionCache,
}

impl MultiReadCursor {
    /// Begins a response body at the end of `out`.
    pub(crate) fn new(out: &[u8]) -> Self {
        Self {
            start: out.len(),
            ..Self::default()
        }
    }

    /// Appends the next part of the body. Returns the error code, or `None` if `budget` has run out.
    pub(crate) fn resume(
        &mut self,
        database: &Database,
        (auth, ids): (&AuthSettings, &[Id]),
        ops: &[MultiOp],
        budget: &mut StepBudget,
        out: &mut Vec<u8>,
    ) -> Option<ErrorCode> {
        let limits = database.limits.multi_read;
        if limits.max_ops.is_some_and(|max| max < ops.len()) {
            return Some(self.reject(out));
        }
        // Apache ZooKeeper responds to writes in a multiRead with an error and an empty list.
        if out.len() == self.start && ops.iter().any(|op| !op.is_read()) {
            MultiHeader::TERMINATOR.encode(out);
            return Some(ErrorCode::MarshallingError);
        }
        for op in &ops[self.op..] {
            if !budget.take(out.len()) {
                return None;
            }
            match database.tree.get_node(op.path()) {
                None => reply::write_multi_error(out, ErrorCode::NoNode),
                Some(node)
                    if !(self.acl_cache).has_permission(auth, node.acl(), Acl::READ, ids) =>
                {
                    reply::write_multi_error(out, ErrorCode::NoAuth);
                }
                Some(node) => {
                    if self.position.is_none() {
                        let (r#type, done, err) = (op.op().code(), false, 0);
                        MultiHeader { r#type, done, err }.encode(out);
                        self.names_start = out.len() + LIST_LENGTH_BYTES;
                    }
                    if let MultiOp::GetData(_) = op {
                        let data = node.data();
                        write_buffer(data, out);
                        node.stat().encode(out);
                        self.counted_bytes += data.map_or(0, <[u8]>::len);
                    } else if resume_children(&node, &mut self.position, budget, out) {
                        self.counted_bytes += out.len() - self.names_start;
                    } else {
                        return None;
                    }
                }
            }
            self.op += 1;
            let default = (self.op < ops.len()).then_some(MultiReadLimits::DEFAULT_BYTES);
            let max_bytes = limits.max_bytes.or(default);
            if max_bytes.is_some_and(|max| max < self.counted_bytes)
                || MAX_FRAME_BODY_BYTES < out.len() - self.start
            {
                return Some(self.reject(out));
            }
        }
        MultiHeader::TERMINATOR.encode(out);
        Some(ErrorCode::Ok)
    }

    /// Removes the body from `out`, and returns the error for a multiRead that exceeds a limit.
    fn reject(&self, out: &mut Vec<u8>) -> ErrorCode {
        out.truncate(self.start);
        ErrorCode::BadArguments
    }
}
