//! Estimates the response to a read that waits in the core for its session's earlier writes.
//!
//! An estimate is no bound, because the znodes can grow before the read is served.

use ox_proto::{ReadOperation, Request, SessionId, WatchChange};
use ox_state::Database;
use ox_tree::{DataTree, NodeRef};

use crate::protocol::request::{ClientRequest, RequestPayload};
use crate::reads::encoding::{RESPONSE_OVERHEAD_BYTES, estimate_name_bytes};
use crate::reads::large_read::{Extent, extent_of, extent_of_multi_op, is_large_read};

/// The assumed size of a path that is not looked up.
const PATH_BYTES: usize = 128;

/// The size of an encoded stat.
const STAT_BYTES: usize = 68;

/// The state from which a session's responses are estimated.
#[derive(Clone, Copy)]
pub struct EstimateSource<'a> {
    /// The current database.
    pub database: &'a Database,
    /// The session that reads.
    pub session: SessionId,
}

/// Returns whether [`estimate_response`] needs a source for this request.
#[inline]
pub(crate) fn depends_on_tree(request: &ClientRequest) -> bool {
    use ReadOperation::{GetAcl, GetChildren, GetChildren2, GetData, GetEphemerals, MultiRead};
    matches!(
        request.work,
        RequestPayload::ClickHouseRead(_)
            | RequestPayload::Request(Request::Read(
                GetData(_)
                    | GetAcl(_)
                    | GetChildren(_)
                    | GetChildren2(_)
                    | GetEphemerals(_)
                    | MultiRead(_)
            ))
    )
}

/// Returns the expected size of a response, or `None` if the connection must serve the read itself.
/// `written_bytes` is the size of the session's earlier writes in flight.
pub(crate) fn estimate_response(
    request: &ClientRequest,
    source: Option<EstimateSource<'_>>,
    written_bytes: usize,
) -> Option<usize> {
    let body = match &request.work {
        RequestPayload::Request(Request::Watch(WatchChange::Set(_))) => return None,
        RequestPayload::Request(Request::Read(ReadOperation::WhoAmI)) => {
            request.ids.iter().map(|id| id.id.len()).sum()
        }
        _ if depends_on_tree(request) => estimate_body(request, source?, written_bytes)?,
        _ => 0,
    };
    Some(RESPONSE_OVERHEAD_BYTES + body)
}

fn estimate_body(
    request: &ClientRequest,
    source: EstimateSource<'_>,
    written_bytes: usize,
) -> Option<usize> {
    let EstimateSource { database, session } = source;
    let has_tree = !database.blocks_reads() && !database.is_discarded();
    if !has_tree || is_large_read(database, session, request) {
        return None;
    }
    let tree = &database.tree;
    let read = match &request.work {
        RequestPayload::Request(Request::Read(read)) => read,
        RequestPayload::ClickHouseRead(read) => {
            let ops = read.ops().iter().map(|op| (op.path(), extent_of(op)));
            return Some(estimate_operations(tree, ops) + written_bytes);
        }
        _ => return Some(0),
    };
    let node = request.work.path().and_then(|path| tree.get_node(path));
    Some(match (read, node) {
        (ReadOperation::GetData(_), Some(node)) => data_bytes(&node),
        (ReadOperation::GetAcl(_), Some(node)) => {
            node.acl().iter().map(|acl| acl.id.id.len()).sum()
        }
        (ReadOperation::GetChildren(_) | ReadOperation::GetChildren2(_), node) => match node {
            Some(node) if node.child_count() > database.steps.listing_children => return None,
            Some(node) => estimate_name_bytes(&node) + written_bytes,
            None => written_bytes,
        },
        (ReadOperation::GetEphemerals(_), _) => {
            PATH_BYTES * tree.session_ephemeral_count(session) + written_bytes
        }
        (ReadOperation::MultiRead(ops), _) => {
            let ops = ops.iter().map(|op| (op.path(), extent_of_multi_op(op)));
            estimate_operations(tree, ops) + written_bytes
        }
        _ => 0,
    })
}

fn estimate_operations<'a>(tree: &DataTree, ops: impl Iterator<Item = (&'a str, Extent)>) -> usize {
    let to_usize = |number: i64| usize::try_from(number).unwrap_or(0);
    let body_bytes = |path: &str, extent: Extent| {
        let node = tree.get_node(path)?;
        let child_bytes = || estimate_name_bytes(&node) + STAT_BYTES * node.child_count();
        Some(match extent {
            Extent::Nothing => 0,
            Extent::Data => data_bytes(&node),
            Extent::Names => estimate_name_bytes(&node),
            Extent::Children { with_data: false } => child_bytes(),
            Extent::Children { with_data: true } => {
                child_bytes() + to_usize(tree.compute_subtree_usage(path).bytes)
            }
            Extent::Descendants => {
                let count = to_usize(tree.compute_subtree_usage(path).count);
                count * (path.len() + PATH_BYTES) + node.descendant_name_bytes()
            }
        })
    };
    ops.map(|(path, extent)| RESPONSE_OVERHEAD_BYTES + body_bytes(path, extent).unwrap_or(0))
        .sum()
}

fn data_bytes(node: &NodeRef<'_>) -> usize {
    node.data().map_or(0, <[u8]>::len)
}
