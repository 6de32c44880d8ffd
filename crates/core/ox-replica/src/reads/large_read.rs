//! Builds the response to a large multiRead, getEphemerals or extended list in steps, so that the
//! database lock is held briefly.
//!
//! Invariant: the response and its watches are those of a single zxid. The driver withholds all
//! inputs from the core between the steps, and a read that finds the tree changed is abandoned.

use std::collections::BTreeSet;

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::clickhouse::{ListFilter, ReadOp};
use ox_proto::{ErrorCode, MultiOp, ReadOperation, ReplyHeader, Request, SessionId, Zxid};
use ox_state::{Database, MultiReadLimits};
use ox_tree::DataTree;

use crate::protocol::reply;
use crate::protocol::reply::MAX_FRAME_BODY_BYTES;
use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::clickhouse::ReadCursor;
use crate::reads::context::{DatabaseAccess, ReadContext, StepBudget};
use crate::reads::encoding::{write_length, write_text};
use crate::reads::multi_read::MultiReadCursor;
use crate::reads::serve::matches_all_paths;

/// The cost of looking up a znode, or of building its path. The unit is one child's name.
const LOOKUP_COST: usize = 8;
/// The cost of reading a child's ACL and stat.
const CHILD_COST: usize = 4;
const DATA_BYTES_PER_COST: usize = 128;

/// The room for headers, stats and the last operation, which may exceed the limit of a response.
const EXTRA_CAPACITY: usize = 16 << 20;

/// What an operation reads in addition to a stat.
pub(crate) enum Extent {
    Nothing,
    Data,
    Names,
    Children { with_data: bool },
    Descendants,
}

/// Returns whether a request must be served by a [`LargeRead`].
#[inline]
pub(crate) fn is_large_read(
    database: &Database,
    session: SessionId,
    request: &ClientRequest,
) -> bool {
    match &request.work {
        RequestPayload::Request(Request::Read(ReadOperation::GetEphemerals(_))) => {
            database.steps.read_cost < LOOKUP_COST * database.tree.session_ephemeral_count(session)
        }
        RequestPayload::Request(Request::Read(ReadOperation::MultiRead(ops))) => {
            let extents = ops.iter().map(|op| (op.path(), extent_of_multi_op(op)));
            is_costly(database, extents)
        }
        RequestPayload::ClickHouseRead(read) => is_costly(
            database,
            read.ops().iter().map(|op| (op.path(), extent_of(op))),
        ),
        _ => false,
    }
}

pub(crate) fn extent_of_multi_op(op: &MultiOp) -> Extent {
    match op {
        MultiOp::GetChildren(_) => Extent::Names,
        _ => Extent::Data,
    }
}

pub(crate) fn extent_of(op: &ReadOp) -> Extent {
    match op {
        ReadOp::Exists(_) => Extent::Nothing,
        ReadOp::GetData(_) => Extent::Data,
        ReadOp::GetChildren(_)
        | ReadOp::GetChildren2(_)
        | ReadOp::FilteredList(_, ListFilter::All) => Extent::Names,
        ReadOp::FilteredList(..) => Extent::Children { with_data: false },
        ReadOp::ListWithDetails(_, _, details) => Extent::Children {
            with_data: details.data,
        },
        ReadOp::ListRecursive(_) => Extent::Descendants,
    }
}

#[inline(never)]
fn is_costly<'a>(
    database: &Database,
    mut ops: impl ExactSizeIterator<Item = (&'a str, Extent)>,
) -> bool {
    let (tree, max_cost) = (&database.tree, database.steps.read_cost);
    let mut cost = LOOKUP_COST * ops.len();
    // Usually no znode is large enough to be worth a second lookup.
    let has_large_data =
        max_cost / 2 < ops.len().saturating_mul(tree.max_data_len()) / DATA_BYTES_PER_COST;
    let child_count = |path| tree.get_node(path).map_or(0, |node| node.child_count());
    let to_usize = |number: i64| usize::try_from(number).unwrap_or(0);
    max_cost < cost
        || ops.any(|(path, extent)| {
            cost += match extent {
                Extent::Data if has_large_data => {
                    let data = tree.get_node(path).and_then(|node| node.data());
                    data.map_or(0, <[u8]>::len) / DATA_BYTES_PER_COST
                }
                Extent::Nothing | Extent::Data => 0,
                Extent::Names => child_count(path),
                Extent::Children { with_data: false } => CHILD_COST * child_count(path),
                Extent::Children { with_data: true } => {
                    let bytes = to_usize(tree.compute_subtree_usage(path).bytes);
                    CHILD_COST * child_count(path) + bytes / DATA_BYTES_PER_COST
                }
                Extent::Descendants => {
                    CHILD_COST * to_usize(tree.compute_subtree_usage(path).count)
                }
            };
            max_cost < cost
        })
}

/// A large read whose response is being built.
#[derive(Debug)]
pub struct LargeRead {
    /// The generation and the zxid of the database that is being read.
    version: (u64, Zxid),
    frame_start: usize,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    MultiRead(MultiReadCursor),
    Ephemerals(EphemeralCursor),
    Extended(ReadCursor),
    /// The body of an extended read is complete, and has this error code.
    Watches(ReadCursor, ErrorCode),
}

/// The result of [`LargeRead::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeReadProgress {
    /// More steps are needed.
    More,
    /// The response is complete.
    Complete,
    /// An extended read exceeds [`ReadContext::max_response_size`]. It has left no output and no watch.
    TooLong,
    /// The tree has changed, and the connection must be closed.
    Changed,
}

impl LargeRead {
    /// Appends the start of the response to `out`. Returns `None` if the request must wait, or is of
    /// a kind for which [`ReadStopReason::LargeRead`](crate::ReadStopReason::LargeRead) is not reported.
    pub fn begin(
        database: &Database,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        out: &mut Vec<u8>,
    ) -> Option<Self> {
        if database.blocks_reads() {
            return None;
        }
        let (frame_start, last_zxid) = (start_frame(out), database.tree.last_zxid());
        let (xid, zxid) = (request.xid, last_zxid);
        ReplyHeader { xid, zxid, err: 0 }.encode(out);
        let (phase, limit) = match &request.work {
            RequestPayload::Request(Request::Read(ReadOperation::GetEphemerals(list))) => {
                let prefix = list.prefix_path.as_deref().unwrap_or_default();
                (Phase::Ephemerals(EphemeralCursor::new(prefix)), 0)
            }
            RequestPayload::Request(Request::Read(ReadOperation::MultiRead(_))) => {
                let cursor = MultiReadCursor::new(out);
                let max_bytes = database.limits.multi_read.max_bytes;
                let limit = max_bytes.unwrap_or(MultiReadLimits::DEFAULT_BYTES);
                let limit = limit.min(reader.max_response_size);
                (Phase::MultiRead(cursor), limit.min(MAX_FRAME_BODY_BYTES))
            }
            RequestPayload::ClickHouseRead(read) => {
                let limit = read.max_response_size().min(reader.max_response_size);
                (Phase::Extended(ReadCursor::new(out)), limit)
            }
            _ => {
                out.truncate(frame_start);
                return None;
            }
        };
        // Growing the buffer later would copy megabytes under the database lock. Untouched pages cost
        // no memory, and if the system refuses them, the buffer grows after all.
        let _ = out.try_reserve_exact(limit + EXTRA_CAPACITY);
        Some(Self {
            version: (database.generation, last_zxid),
            frame_start,
            phase,
        })
    }

    /// Returns whether the remaining steps set watches. They make no progress with shared access.
    pub fn needs_exclusive_access(&self) -> bool {
        matches!(self.phase, Phase::Watches(..))
    }

    /// Continues the response in the buffer in which it began.
    ///
    /// # Panics
    /// May panic unless `request` is the one with which the read began.
    pub fn step(
        &mut self,
        access: DatabaseAccess<'_>,
        reader: ReadContext<'_>,
        request: &ClientRequest,
        out: &mut Vec<u8>,
    ) -> LargeReadProgress {
        let database = match &access {
            DatabaseAccess::Shared(database) => *database,
            DatabaseAccess::Exclusive(database) => &**database,
        };
        let (tree, ids) = (&database.tree, &*request.ids);
        if self.version != (database.generation, tree.last_zxid()) {
            return LargeReadProgress::Changed;
        }
        let budget = &mut StepBudget {
            znodes: database.steps.read_znodes,
            end: out.len() + database.steps.read_bytes,
        };
        let result = match (&mut self.phase, &request.work) {
            (
                Phase::MultiRead(cursor),
                RequestPayload::Request(Request::Read(ReadOperation::MultiRead(ops))),
            ) => {
                let result = cursor.resume(database, (reader.auth, ids), ops, budget, out);
                if reader.max_response_size < out.len() - self.frame_start {
                    out.truncate(self.frame_start);
                    return LargeReadProgress::TooLong;
                }
                result
            }
            (Phase::Ephemerals(cursor), _) => cursor.resume(tree, reader.session, budget, out),
            (Phase::Extended(cursor), RequestPayload::ClickHouseRead(read)) => {
                let result = read.resume(tree, (reader, ids), cursor, budget, out);
                if reader.max_response_size < out.len() - self.frame_start {
                    out.truncate(self.frame_start);
                    return LargeReadProgress::TooLong;
                }
                if let Some(error) = result
                    && cursor.has_watches()
                {
                    self.phase = Phase::Watches(std::mem::take(cursor), error);
                    return LargeReadProgress::More;
                }
                result
            }
            (Phase::Watches(cursor, error), RequestPayload::ClickHouseRead(read)) => {
                let DatabaseAccess::Exclusive(database) = access else {
                    return LargeReadProgress::More;
                };
                match read.add_watches(database, reader, cursor, budget) {
                    Some(Err(error)) => {
                        out.truncate(self.frame_start);
                        let zxid = self.version.1;
                        reply::write_empty_response(out, request.xid, zxid, error);
                        return LargeReadProgress::Complete;
                    }
                    added => added.map(|_| *error),
                }
            }
            _ => panic!("a large read must continue with its own request"),
        };
        let Some(error) = result else {
            return LargeReadProgress::More;
        };
        let (xid, zxid) = (request.xid, self.version.1);
        let (mut header, err) = (Vec::new(), error.code());
        ReplyHeader { xid, zxid, err }.encode(&mut header);
        out[self.frame_start + 4..][..header.len()].copy_from_slice(&header);
        end_frame(out, self.frame_start);
        LargeReadProgress::Complete
    }
}

/// The progress of a getEphemerals, which first sorts the paths and then writes them.
#[derive(Debug)]
struct EphemeralCursor {
    prefix: String,
    /// The position of the next znode to visit, or `None` if all have been visited.
    position: Option<u32>,
    paths: BTreeSet<String>,
    bytes: usize,
}

impl EphemeralCursor {
    fn new(prefix: &str) -> Self {
        Self {
            prefix: if matches_all_paths(prefix) {
                String::new()
            } else {
                prefix.to_owned()
            },
            position: Some(0),
            paths: BTreeSet::new(),
            bytes: 0,
        }
    }

    fn resume(
        &mut self,
        tree: &DataTree,
        session: SessionId,
        budget: &mut StepBudget,
        out: &mut Vec<u8>,
    ) -> Option<ErrorCode> {
        if let Some(position) = self.position {
            self.position = tree.visit_ephemerals(session, position, budget.znodes, |node| {
                let path = node.path();
                if path.starts_with(&self.prefix) {
                    self.bytes += 4 + path.len();
                    self.paths.insert(path);
                }
            });
            if self.position.is_none() {
                write_length(self.paths.len(), out);
                out.reserve(self.bytes);
            }
            return None;
        }
        while budget.take(out.len()) {
            match self.paths.pop_first() {
                Some(path) => write_text(&path, out),
                None => return Some(ErrorCode::Ok),
            }
        }
        None
    }
}
