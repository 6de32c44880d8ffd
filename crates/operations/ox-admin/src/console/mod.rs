//! The web console: a single-page application and its JSON API.
//!
//! The page is embedded in the binary and loads no external resources.
//!
//! Invariants: a user sees only the znodes that ACLs allow a client with the same identity to see;
//! only a privileged user sees sessions; every write runs in a session with the user's identity; and
//! cross-origin pages can neither read nor write.

mod change;
mod children;
mod files;
mod history;
mod origin;
mod overview;
mod quotas;
mod search;
mod sessions;
mod subtree;
mod znode;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use ox_config::{AdminServerSettings, ConsoleAccess};
use ox_proto::ErrorCode;
use ox_server::service::{CoreHandle, RequestError, ServerContext, ServiceContext};
use serde::Serialize;
use tokio::sync::Semaphore;

use crate::caller::{AdmissionError, Caller, RequestCredentials};
use crate::cluster::ClusterService;
use crate::http::{HttpResponse, RemoteClient, RouteTable};

pub(crate) use files::{console_url, redirect_to_console};

#[derive(Clone, Copy, PartialEq, Eq)]
enum ApiRoute {
    Change,
    Children,
    History,
    Locks,
    Overview,
    Quotas,
    Search,
    Session,
    Sessions,
    Subtree,
    Znode,
}

/// The routes below `/console/api/`.
const API_ROUTES: RouteTable<'static, ApiRoute> = RouteTable(&[
    ("change", ApiRoute::Change),
    ("children", ApiRoute::Children),
    ("history", ApiRoute::History),
    ("locks", ApiRoute::Locks),
    ("overview", ApiRoute::Overview),
    ("quotas", ApiRoute::Quotas),
    ("search", ApiRoute::Search),
    ("session", ApiRoute::Session),
    ("sessions", ApiRoute::Sessions),
    ("subtree", ApiRoute::Subtree),
    ("znode", ApiRoute::Znode),
]);

/// The maximum number of lock contenders in a response.
const MAX_CONTENDERS: usize = 200;

/// The maximum number of concurrent searches, previews and history queries.
const MAX_CONCURRENT_QUERIES: usize = 2;

/// The state that the console's handlers share.
pub(crate) struct ConsoleState {
    context: Arc<ServerContext>,
    core: CoreHandle,
    cluster: Arc<ClusterService>,
    idle_timeout: Duration,
    query_permits: Arc<Semaphore>,
}

impl ConsoleState {
    pub(crate) fn new(
        host: &ServiceContext,
        settings: &AdminServerSettings,
        cluster: Arc<ClusterService>,
    ) -> Self {
        Self {
            context: Arc::clone(&host.context),
            core: host.core.clone(),
            cluster,
            idle_timeout: settings.idle_timeout,
            query_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_QUERIES)),
        }
    }

    /// Runs an expensive query on a blocking thread, or fails if too many are already running.
    async fn run_blocking<T: Send + 'static>(
        &self,
        query: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.query_permits).try_acquire_owned();
        let permit = permit.map_err(|_| {
            let reason = "Too many searches and history queries are running; retry later";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
        })?;
        let working = tokio::task::spawn_blocking(move || {
            let done = query();
            drop(permit);
            done
        });
        Ok(working.await.expect("console queries do not panic"))
    }
}

/// The HTTP status and user-facing message of a failed API request.
#[derive(Debug)]
struct ApiError {
    status: StatusCode,
    reason: String,
}

impl ApiError {
    fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self {
            status,
            reason: reason.into(),
        }
    }

    fn bad_request(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    /// Converts a ZooKeeper error code into an API error about the znode at `path`.
    fn from_code(error: ErrorCode, path: &str) -> Self {
        let (status, reason) = match error {
            ErrorCode::NoNode => (StatusCode::NOT_FOUND, "Znode does not exist"),
            ErrorCode::NoAuth => (StatusCode::FORBIDDEN, "Permission denied by the ACL"),
            ErrorCode::NodeExists => (StatusCode::CONFLICT, "Znode already exists"),
            ErrorCode::NotEmpty => (StatusCode::CONFLICT, "Znode has children"),
            ErrorCode::BadVersion => (
                StatusCode::CONFLICT,
                "Version conflict; the znode was modified by another client",
            ),
            ErrorCode::BadArguments => (
                StatusCode::BAD_REQUEST,
                "Invalid znode path, or the memory limit is reached",
            ),
            ErrorCode::NoChildrenForEphemerals => (
                StatusCode::CONFLICT,
                "Ephemeral znodes cannot have children",
            ),
            ErrorCode::QuotaExceeded => (StatusCode::CONFLICT, "Quota exceeded"),
            ErrorCode::InvalidAcl => (StatusCode::BAD_REQUEST, "Invalid ACL"),
            _ => {
                let reason = format!("Request for {path} failed with ZooKeeper error {error:?}");
                return Self::new(StatusCode::INTERNAL_SERVER_ERROR, reason);
            }
        };
        Self::new(status, format!("{reason}: {path}"))
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let status = match error {
            RequestError::TimedOut => StatusCode::GATEWAY_TIMEOUT,
            RequestError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            RequestError::TooManyConnections
            | RequestError::Stopping
            | RequestError::NoLeader
            | RequestError::LeaderLost => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<AdmissionError> for ApiError {
    fn from(denied: AdmissionError) -> Self {
        Self::new(denied.status(), denied.to_string())
    }
}

/// A URL query string.
struct QueryString<'a>(&'a str);

impl<'a> QueryString<'a> {
    fn get(&self, name: &str) -> Option<Cow<'a, str>> {
        let mut pairs = form_urlencoded::parse(self.0.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value)
    }

    fn path(&self) -> Result<String, ApiError> {
        let path = self.get("path");
        let path = path.ok_or_else(|| ApiError::bad_request("Missing parameter: path"))?;
        Ok(path.into_owned())
    }
}

/// Handles a console request. `subpath` is its path after `/console`.
pub(crate) async fn handle_console_request(
    console: &ConsoleState,
    subpath: &str,
    remote_client: &RemoteClient,
    request: Request<Incoming>,
) -> HttpResponse {
    let Some(name) = subpath.strip_prefix("/api/") else {
        return match *request.method() {
            Method::GET | Method::HEAD => files::serve_static_file(subpath),
            _ => HttpResponse::with_allowed_methods(StatusCode::METHOD_NOT_ALLOWED, "GET, HEAD"),
        };
    };
    let result = match origin::require_same_origin(&console.context, request.headers()) {
        Ok(()) => dispatch_api_request(console, name, remote_client, request).await,
        Err(error) => Err(error),
    };
    match result {
        Ok(text) => json_response(StatusCode::OK, text),
        Err(ApiError { status, reason }) => {
            json_response(status, to_json(&serde_json::json!({ "error": reason })))
        }
    }
}

async fn dispatch_api_request(
    console: &ConsoleState,
    name: &str,
    remote_client: &RemoteClient,
    request: Request<Incoming>,
) -> Result<String, ApiError> {
    let context = &console.context;
    let Some((route, _)) = API_ROUTES.match_path(name) else {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            API_ROUTES.not_found_message(),
        ));
    };
    let credentials =
        RequestCredentials::from_admin_request(context, remote_client, request.headers());
    let caller = Caller::authenticate(context, &credentials);
    match (route, request.method()) {
        (ApiRoute::Change, &Method::POST) => {}
        (ApiRoute::Change, _) => return Err(method_not_allowed()),
        (_, &Method::GET | &Method::HEAD) => {}
        _ => return Err(method_not_allowed()),
    }
    let query = request.uri().query().unwrap_or_default().to_owned();
    let query = QueryString(&query);

    Ok(match route {
        ApiRoute::Change => change::handle_write_request(console, &caller?, request).await?,
        ApiRoute::Children => to_json(&children::list_children(context, &caller?, &query)?),
        ApiRoute::History => to_json(
            &history::handle_history_request(context, console, caller?, query.path()?).await?,
        ),
        ApiRoute::Locks => {
            let (caller, path) = (caller?, query.path()?);
            let queue = console
                .cluster
                .read_lock_queue(&path, MAX_CONTENDERS, Some(&caller));
            to_json(&queue.await.map_err(|it| ApiError::from_code(it, &path))?)
        }
        ApiRoute::Overview => match caller {
            Ok(_) | Err(AdmissionError::MissingCertificate | AdmissionError::NoClientPort) => {
                to_json(
                    &overview::build_server_overview(console, caller.as_ref().ok(), &query).await,
                )
            }
            Err(denied) => return Err(denied.into()),
        },
        ApiRoute::Quotas => to_json(&quotas::list_quotas(context, &caller?)),
        ApiRoute::Search => {
            to_json(&search::handle_search_request(context, console, caller?, &query).await?)
        }
        ApiRoute::Session => {
            to_json(&sessions::get_session_details(console, &caller?, &query).await?)
        }
        ApiRoute::Sessions => to_json(&sessions::list_sessions(console, &caller?, &query).await?),
        ApiRoute::Subtree => {
            to_json(&subtree::preview_subtree(console, caller?, query.path()?).await?)
        }
        ApiRoute::Znode => to_json(&znode::get_znode_details(
            context,
            &caller?,
            &query.path()?,
        )?),
    })
}

fn method_not_allowed() -> ApiError {
    let reason = "Method not allowed";
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, reason)
}

fn are_writes_enabled(context: &ServerContext) -> bool {
    let settings = context.config.admin_server.as_ref();
    settings.is_some_and(|settings| settings.console == ConsoleAccess::Write)
}

fn json_response(status: StatusCode, text: String) -> HttpResponse {
    files::with_security_headers(HttpResponse::new(status, "application/json", text))
        .with_header("cache-control", "no-store")
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("API responses are serializable")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let query = QueryString("a=1&path=%2Fk%C3%A4se%26brot&path=/2&empty=");
        assert_eq!(query.path().unwrap(), "/käse&brot");
        assert_eq!(query.get("a").as_deref(), Some("1"));
        assert_eq!(query.get("empty").as_deref(), Some(""));
        assert_eq!(query.get("b"), None);
        assert_eq!(QueryString("").path().unwrap_err().status, 400);
    }
}
