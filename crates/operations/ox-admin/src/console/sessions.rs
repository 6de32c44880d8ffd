//! Lists sessions with their ephemeral znodes, watches and events.

use hyper::StatusCode;
use ox_proto::path;
use ox_toolkit::client_ids::{parse_client_address, parse_session_id};
use serde::Serialize;

use super::api::{ApiError, ConsoleState, QueryString};
use crate::caller::Caller;
use crate::cluster::{EventQuery, SessionList, SessionSummary, Timeline};

/// The maximum number of sessions per page. It also limits the number of paths listed per session.
const PAGE_SIZE: usize = 200;

/// The maximum number of ephemeral znodes per session that are checked against ACLs. This limits
/// how long the database lock is held.
const MAX_CHECKED_PATHS: usize = 4096;

#[derive(Serialize)]
pub(super) struct SessionDetails {
    #[serde(flatten)]
    session: SessionSummary,
    /// Paths of the session's ephemeral znodes.
    owns: Vec<String>,
    watches: Vec<String>,
    /// The total number of watched paths, which may exceed the number listed.
    watched: usize,
    /// One entry for each of `watches`.
    watch_details: Vec<WatchDetails>,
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

/// Lists the sessions whose ID sorts after `after` and whose ID, address or user contains `part`.
pub(super) async fn list_sessions(
    console: &ConsoleState,
    caller: &Caller,
    query: &QueryString<'_>,
) -> Result<SessionList, ApiError> {
    require_privileged(console, caller)?;
    let part = query.get("part").unwrap_or_default();
    let after = query.get("after").and_then(|id| parse_session_id(&id).ok());
    Ok(console.cluster.list_sessions(&part, after, PAGE_SIZE).await)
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
    let (session, watched) = console.cluster.describe_session(id).await.ok_or_else(|| {
        let reason = format!("Session {id} not found; it may have expired or been closed");
        ApiError::new(StatusCode::NOT_FOUND, reason)
    })?;
    let context = &*console.context;
    let database = context.storage.database.read();
    let is_visible =
        |path: &String| caller.may_discover_path(context, &database.tree, path::ROOT_PATH, path);
    let owns = database.tree.ephemeral_nodes(id).take(MAX_CHECKED_PATHS);
    let mut owns: Vec<_> = owns.map(|node| node.path()).collect();
    owns.sort_unstable();
    let mut kinds = watched.kinds.into_iter();
    let watches = watched.paths.into_iter().map(|path| {
        let (kinds, exists) = (
            kinds.next().unwrap_or_default(),
            database.tree.get_node(&path).is_some(),
        );
        (path, WatchDetails { kinds, exists })
    });
    let (watches, watch_details) = watches
        .filter(|(path, _)| is_visible(path))
        .take(PAGE_SIZE)
        .unzip();
    Ok(SessionDetails {
        session,
        owns: owns
            .into_iter()
            .filter(is_visible)
            .take(PAGE_SIZE)
            .collect(),
        watches,
        watch_details,
        watched: watched.total,
    })
}
