//! Previews and performs recursive deletion.
//!
//! Invariants: the walk descends only into znodes that the caller may list, and no znode is deleted
//! that was created after the preview.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use ox_proto::{DeleteRequest, ErrorCode, MultiOp, OpCode, Zxid, path};
use ox_server::service::ServerContext;
use ox_tree::{OwnerKind, owner_kind};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::api::{ApiError, ConsoleState};
use crate::caller::Caller;

/// The time limit for a preview, and for the check that it still applies.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of paths listed in a preview.
const MAX_PREVIEW_PATHS: usize = 20;

/// The maximum number of znodes that one request deletes.
const MAX_BATCH_LEN: usize = 1000;

/// The encoded size of a delete operation apart from its path.
const DELETE_OVERHEAD_BYTES: usize = 17;

#[derive(Default, Serialize)]
pub(super) struct SubtreePreview {
    /// The last zxid before the preview, which the deletion must quote.
    zxid: String,
    znodes: usize,
    bytes: usize,
    ephemerals: usize,
    /// The number of znodes that the caller may not read. Their descendants are not counted.
    unreadable: usize,
    /// The paths that are closest to the root.
    paths: Vec<String>,
    /// False if the time limit was reached, so that the counts are lower bounds.
    is_complete: bool,
}

#[derive(Serialize)]
pub(super) struct DeletionProgress {
    path: String,
    deleted: usize,
    is_complete: bool,
}

/// A znode that the walk has reached.
struct Visited {
    path: String,
    /// The znode's details, unless the caller may not read it.
    details: Option<Details>,
    created: Zxid,
}

struct Details {
    length: usize,
    is_ephemeral: bool,
    modified: Zxid,
}

pub(super) async fn preview_subtree(
    console: &ConsoleState,
    caller: Caller,
    root: String,
) -> Result<SubtreePreview, ApiError> {
    let context = Arc::clone(&console.context);
    let preview = move |token: CancellationToken| {
        let started = Instant::now();
        let mut preview = SubtreePreview {
            zxid: context.storage.database.read().tree.last_zxid().to_string(),
            ..SubtreePreview::default()
        };
        let mut shallowest = BTreeSet::new();
        let flow = walk_children_first(&context, &caller, &root, |znode| {
            preview.znodes += 1;
            match znode.details {
                Some(details) => {
                    preview.bytes += details.length;
                    preview.ephemerals += usize::from(details.is_ephemeral);
                }
                None => preview.unreadable += 1,
            }
            shallowest.insert((znode.path.matches('/').count(), znode.path));
            if shallowest.len() > MAX_PREVIEW_PATHS {
                shallowest.pop_last();
            }
            continue_in_time(started, &token)
        })?;
        preview.is_complete = flow.is_continue();
        preview.paths = shallowest.into_iter().map(|(_, path)| path).collect();
        preview.paths.sort();
        Ok(preview)
    };
    console.run_blocking(preview).await?
}

/// Fails if a znode has been created since the preview with the zxid `previewed`. Otherwise asks for
/// confirmation, with status 428, if a value that the caller may read has or may have changed.
pub(super) async fn require_unchanged(
    console: &ConsoleState,
    caller: Caller,
    root: String,
    previewed: Zxid,
) -> Result<(), ApiError> {
    let context = Arc::clone(&console.context);
    let check = move |token: CancellationToken| {
        let started = Instant::now();
        let (mut created, mut modified, mut modified_count) = (None, None, 0);
        let flow = walk_children_first(&context, &caller, &root, |znode| {
            if znode.created > previewed {
                created = Some(znode.path);
                return ControlFlow::Break(());
            }
            if znode
                .details
                .is_some_and(|details| details.modified > previewed)
            {
                modified = Some(znode.path);
                modified_count += 1;
            }
            continue_in_time(started, &token)
        })?;
        let reason = match (created, modified) {
            (Some(path), _) => return Err(created_after_preview(&path)),
            (None, Some(path)) if modified_count == 1 => {
                format!("A value was changed after the preview: {path}")
            }
            (None, Some(path)) => {
                format!("{modified_count} values were changed after the preview, including {path}")
            }
            (None, None) if flow.is_break() => {
                "The subtree is too large to check for values that changed after the preview"
                    .to_owned()
            }
            (None, None) => return Ok(()),
        };
        Err(ApiError::new(StatusCode::PRECONDITION_REQUIRED, reason))
    };
    console.run_blocking(check).await?
}

fn continue_in_time(started: Instant, token: &CancellationToken) -> ControlFlow<()> {
    if started.elapsed() < PREVIEW_TIMEOUT && !token.is_cancelled() {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}

fn created_after_preview(path: &str) -> ApiError {
    let reason = format!("Znode was created after the preview: {path}");
    ApiError::new(StatusCode::CONFLICT, reason)
}

/// Atomically deletes the next batch of a subtree's znodes. `previewed` is the preview's zxid.
pub(super) async fn delete_next_batch(
    console: &ConsoleState,
    caller: &Caller,
    root: String,
    previewed: Zxid,
) -> Result<DeletionProgress, ApiError> {
    let max_bytes = console.context.config.limits.jute_max_buffer / 2;
    let (mut batch, mut bytes) = (Vec::new(), 0);
    let _ = walk_children_first(&console.context, caller, &root, |znode| {
        bytes += znode.path.len() + DELETE_OVERHEAD_BYTES;
        if !batch.is_empty() && (batch.len() == MAX_BATCH_LEN || bytes > max_bytes) {
            return ControlFlow::Break(());
        }
        batch.push(znode);
        ControlFlow::Continue(())
    })?;
    if let Some(new) = batch.iter().find(|znode| znode.created > previewed) {
        return Err(created_after_preview(&new.path));
    }
    let delete = |znode: &Visited| {
        MultiOp::Delete(DeleteRequest {
            path: znode.path.clone(),
            version: -1,
        })
    };
    let mut record = Vec::new();
    MultiOp::encode_all(&batch.iter().map(delete).collect::<Vec<_>>(), &mut record);
    let response = caller.execute_write(&console.core, OpCode::Multi, record);
    let deleted = match response.await?.check_deletions() {
        Ok(()) => batch.len(),
        // Another client has deleted a znode, so the next request starts over.
        Err((Some(_), ErrorCode::NoNode)) => 0,
        Err((index, error)) => {
            let failed = index.and_then(|index| batch.get(index));
            let path = failed.map_or(&root, |znode| &znode.path);
            return Err(ApiError::from_write(OpCode::Delete, error, path));
        }
    };
    Ok(DeletionProgress {
        is_complete: deleted > 0 && batch.last().is_some_and(|last| last.path == root),
        path: root,
        deleted,
    })
}

/// Visits each znode of a subtree after its children. The database is locked for one znode at a
/// time.
fn walk_children_first(
    context: &ServerContext,
    caller: &Caller,
    root: &str,
    mut visit: impl FnMut(Visited) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, ApiError> {
    if root == path::ROOT_PATH || path::is_reserved(root) {
        let reason = format!("Reserved znode cannot be deleted: {root}");
        return Err(ApiError::bad_request(reason));
    }
    // For each znode from the root to `current`, the number of children that remain to be visited.
    let mut remaining = vec![usize::MAX];
    let mut current = root.to_owned();
    loop {
        let is_root = remaining.len() == 1;
        let Some(rest) = remaining.last_mut() else {
            return Ok(ControlFlow::Continue(()));
        };
        let database = context.storage.database.read();
        let node = database.tree.get_node(&current);
        let is_readable = node
            .as_ref()
            .is_some_and(|it| caller.may_read(context, it.acl()));
        let visited = match node {
            None if is_root => return Err(ApiError::from_code(ErrorCode::NoNode, root)),
            Some(_) if is_root && !is_readable => {
                return Err(ApiError::from_code(ErrorCode::NoAuth, root));
            }
            None => None,
            Some(node) => {
                // Go backwards, because deleting a child moves the last child into its slot.
                let end = node.child_count().min(if is_readable { *rest } else { 0 });
                *rest = end.saturating_sub(1);
                if let Some((name, _)) = node.children_in_range(*rest..end).next() {
                    current = path::join_child(&current, name);
                    remaining.push(usize::MAX);
                    continue;
                }
                let stat = node.stat_persisted();
                let owner = owner_kind(stat.ephemeral_owner, &database.tree.options());
                Some(Visited {
                    path: current.clone(),
                    details: is_readable.then(|| Details {
                        length: node.data().map_or(0, <[u8]>::len),
                        is_ephemeral: matches!(owner, OwnerKind::Ephemeral(_)),
                        modified: Zxid(stat.mzxid),
                    }),
                    created: Zxid(stat.czxid),
                })
            }
        };
        drop(database);
        if visited.is_some_and(|znode| visit(znode).is_break()) {
            return Ok(ControlFlow::Break(()));
        }
        remaining.pop();
        current.truncate(path::parent_path(&current).len());
    }
}
