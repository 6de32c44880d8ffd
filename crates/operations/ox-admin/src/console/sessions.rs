//! Lists sessions with their ephemeral znodes, watches and events.

use hyper::StatusCode;
use ox_proto::{SessionId, path};
use ox_server::service::ServerContext;
use ox_toolkit::client_ids::{parse_client_address, parse_session_id};
use serde::Serialize;

use super::api::{ApiError, ConsoleState, QueryString};
use crate::caller::Caller;
use crate::cluster::{EventQuery, SessionList, SessionSummary, Timeline};
use crate::paging::{PAGE_LEN, PageBuilder, PagePosition};

/// The number of ephemeral znodes scanned per acquisition of the database lock.
const SCAN_BATCH_SIZE: usize = 1024;

#[derive(Serialize)]
pub(super) struct SessionsPage {
    #[serde(flatten)]
    list: SessionList,
    page: PagePosition,
}

#[derive(Serialize)]
pub(super) struct SessionDetails {
    #[serde(flatten)]
    session: SessionSummary,
    /// Paths of the session's ephemeral znodes.
    owns: Vec<String>,
    owns_page: PagePosition,
    watches: Vec<String>,
    watches_page: PagePosition,
    /// The number of watched paths, including hidden ones, or `None` if the watches are unknown.
    watched: Option<usize>,
    /// One entry for each of `watches`.
    watch_details: Vec<WatchDetails>,
    /// Why the watches are unknown.
    missing: Vec<String>,
}

#[derive(Serialize)]
struct WatchDetails {
    kinds: Vec<String>,
    exists: bool,
}

/// Returns the timeline, optionally of one `session` or `client`. Only a superuser also gets their
/// recent requests, whose paths are not checked against ACLs.
pub(super) async fn list_events(
    console: &ConsoleState,
    caller: &Caller,
    query: &QueryString<'_>,
) -> Result<Timeline, ApiError> {
    require_privileged(console, caller)?;
    let mut filters = EventQuery::default();
    if let Some(text) = query.get("session") {
        let invalid = |reason| ApiError::bad_request(format!("Invalid session: {reason}"));
        filters.session = Some(parse_session_id(&text).map_err(invalid)?.0);
    }
    if let Some(text) = query.get("client") {
        let invalid = |reason| ApiError::bad_request(format!("Invalid client: {reason}"));
        filters.client = Some(parse_client_address(&text).map_err(invalid)?);
    }
    Ok(if caller.is_superuser() {
        console.cluster.collect_events_with_details(filters).await
    } else {
        console.cluster.collect_events(filters).await
    })
}

/// Lists one page of the sessions whose ID, address or user contains `part`.
pub(super) async fn list_sessions(
    console: &ConsoleState,
    caller: &Caller,
    query: &QueryString<'_>,
) -> Result<SessionsPage, ApiError> {
    require_privileged(console, caller)?;
    let part = query.get("part").unwrap_or_default();
    let cursor = query.cursor("")?;
    let listed = console
        .cluster
        .list_sessions(part.trim(), &cursor, PAGE_LEN);
    let (list, page) = listed.await;
    Ok(SessionsPage { list, page })
}

fn require_privileged(console: &ConsoleState, caller: &Caller) -> Result<(), ApiError> {
    let reason = "Only a superuser may see sessions, unless admin.consolePublicDetails=true";
    if caller.is_privileged(&console.context) {
        Ok(())
    } else {
        Err(ApiError::new(StatusCode::FORBIDDEN, reason))
    }
}

/// Returns the details of one session. Includes only the znode paths that ACLs would let the caller
/// discover by listing children.
pub(super) async fn get_session_details(
    console: &ConsoleState,
    caller: &Caller,
    query: &QueryString<'_>,
) -> Result<SessionDetails, ApiError> {
    require_privileged(console, caller)?;
    let id = query.get("id").and_then(|id| parse_session_id(&id).ok());
    let id = id.ok_or_else(|| ApiError::bad_request("Missing or invalid parameter: id"))?;
    let (owns_cursor, watches_cursor) = (query.cursor("owns_")?, query.cursor("watches_")?);
    let described = console.cluster.describe_session(id, caller, watches_cursor);
    let (mut session, watches) = described.await.ok_or_else(|| {
        let reason = format!("Session {id} not found; it may have expired or been closed");
        ApiError::new(StatusCode::NOT_FOUND, reason)
    })?;
    let context = &*console.context;
    let mut owns = PageBuilder::new(&owns_cursor);
    session.ephemerals = scan_ephemerals(context, caller, id, &mut owns).await;
    let (owns, owns_page) = owns.finish();
    let ((watches, watches_page), missing) = match watches {
        Ok(page) => (page, Vec::new()),
        Err(missing) => (Default::default(), missing),
    };
    let tree = &context.storage.database.read().tree;
    let describe = |(path, kinds): (&String, _)| WatchDetails {
        kinds,
        exists: tree.get_node(path).is_some(),
    };
    Ok(SessionDetails {
        session,
        owns: owns.into_iter().map(|(path, ())| path).collect(),
        owns_page,
        watched: missing.is_empty().then_some(watches.total),
        watch_details: watches
            .paths
            .iter()
            .zip(watches.kinds)
            .map(describe)
            .collect(),
        watches: watches.paths.into_iter().collect(),
        watches_page,
        missing,
    })
}

/// Offers the ephemeral znodes that the caller may discover to `page`. Returns the number of all.
async fn scan_ephemerals(
    context: &ServerContext,
    caller: &Caller,
    session: SessionId,
    page: &mut PageBuilder<'_, String>,
) -> usize {
    let mut count = 0;
    let mut scan_batch = |start| {
        let tree = &context.storage.database.read().tree;
        tree.visit_ephemerals(session, start, SCAN_BATCH_SIZE, |node| {
            count += 1;
            let path = node.path();
            if caller.may_discover_path(context, tree, path::ROOT_PATH, &path) {
                page.offer(&path, || ());
            }
        })
    };
    let mut start = 0;
    while let Some(next) = scan_batch(start) {
        start = next;
        tokio::task::yield_now().await;
    }
    count
}
