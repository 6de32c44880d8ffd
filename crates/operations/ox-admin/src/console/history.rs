//! The history of a znode, read from this server's transaction logs.

mod changes;
mod filter;

use std::collections::BTreeSet;
use std::sync::Arc;

use hyper::StatusCode;
use ox_proto::Zxid;
use ox_server::service::ServerContext;
use ox_toolkit::directory::{DataDirListing, DirectoryError};
use ox_toolkit::history::{self, HistoryScope};
use ox_txnlog::CallerError;
use tokio_util::sync::CancellationToken;

use super::api::{ApiError, ConsoleState, QueryString, parse_zxid};
use crate::caller::Caller;
use crate::paging::Cursor;
use changes::{ChangeKey, ZnodeHistory};
use filter::{HistoryAclFilter, INCOMPLETE_HISTORY_MESSAGE, SubtreeTooLarge};

struct HistoryRequest {
    path: String,
    /// The only transaction to list, without descendants and with whole values.
    zxid: Option<Zxid>,
    cursor: Cursor<ChangeKey>,
}

/// Lists one page of the changes to `path`, and to its descendants if it has been deleted.
pub(super) async fn handle_history_request(
    console: &ConsoleState,
    caller: Caller,
    query: &QueryString<'_>,
) -> Result<ZnodeHistory, ApiError> {
    let zxid = query.get("zxid").as_deref().map(parse_zxid).transpose()?;
    let request = HistoryRequest {
        path: query.path()?,
        zxid,
        cursor: query.cursor("")?,
    };
    let context = Arc::clone(&console.context);
    let read = move |token| read_visible_history(&context, &caller, &request, &token);
    let mut history = console.run_blocking(read).await??;
    let sessions: BTreeSet<_> = history
        .changes
        .iter()
        .filter_map(|change| Some(change.session?.0))
        .collect();
    if !sessions.is_empty() && zxid.is_none() {
        let users = console.cluster.collect_session_users(sessions).await;
        for change in &mut history.changes {
            let found = change.session.and_then(|id| users.get(&id.0));
            change.users = found.cloned();
        }
    }
    Ok(history)
}

fn read_visible_history(
    context: &ServerContext,
    caller: &Caller,
    request: &HistoryRequest,
    token: &CancellationToken,
) -> Result<ZnodeHistory, ApiError> {
    let mut filter = HistoryAclFilter::new(context, caller, request, token)?;
    let mut scope = HistoryScope {
        path: request.path.clone(),
        is_recursive: request.zxid.is_none() && filter.may_show_descendants(),
    };
    let mut result = read_logs(context, &scope, &mut filter);
    let is_too_large = result
        .as_ref()
        .is_err_and(|error| error.is::<SubtreeTooLarge>());
    if is_too_large {
        scope.is_recursive = false;
        filter = HistoryAclFilter::new(context, caller, request, token)?;
        result = read_logs(context, &scope, &mut filter);
    }
    let mut history = filter.finish();
    if is_too_large {
        history.add_note(&SubtreeTooLarge.to_string());
    }
    let reason = match result {
        Ok(()) => return Ok(history),
        Err(error) if caller.bypasses_acls(context) => error.to_string(),
        Err(_) => INCOMPLETE_HISTORY_MESSAGE.to_owned(),
    };
    Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, reason))
}

fn read_logs(
    context: &ServerContext,
    scope: &HistoryScope,
    filter: &mut HistoryAclFilter<'_>,
) -> Result<(), CallerError> {
    let dirs = &context.storage.dirs;
    match DataDirListing::open(&dirs.snap, Some(&dirs.log)) {
        Ok(directory) if !directory.logs.is_empty() => {
            history::read_znode_history(&directory, scope, filter).map(drop)
        }
        // A new server has no log until its first write.
        Ok(_) | Err(DirectoryError::Nothing(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
