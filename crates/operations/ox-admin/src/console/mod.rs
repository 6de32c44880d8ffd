//! The web console: a single-page application and its JSON API.
//!
//! The page is embedded in the binary and loads no external resources.
//!
//! Invariants: a user sees only the znodes that ACLs allow a client with the same identity to see;
//! only a privileged user sees sessions; every write runs in a session with the user's identity; and
//! cross-origin pages can neither read nor write.

mod acl;
mod api;
mod change;
mod children;
mod files;
mod history;
mod locks;
mod origin;
mod overview;
mod quotas;
mod search;
mod sessions;
mod subtree;
mod znode;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};

use crate::caller::{AdmissionError, Caller, RequestCredentials};
use crate::http::{HttpResponse, RemoteClient, RouteTable};
use api::{ApiError, QueryString, to_json};

pub(crate) use api::ConsoleState;
pub(crate) use files::redirect_to_console;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ApiRoute {
    Change,
    Children,
    Events,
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
    ("events", ApiRoute::Events),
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
    // A script may close its side of the connection and still read the response, unlike the page.
    let query = QueryString(request.uri().query().unwrap_or_default());
    let is_cancellable = query.get("cancel_on_close").is_some() && request.method() == Method::GET;
    let result = match origin::require_same_origin(&console.context, request.headers()) {
        Ok(()) => tokio::select! {
            result = dispatch_api_request(console, name, remote_client, request) => result,
            () = remote_client.wait_for_close(), if is_cancellable => {
                Err(ApiError::bad_request("The client has cancelled the request"))
            }
        },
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
        ApiRoute::Events => to_json(&sessions::list_events(console, &caller?, &query).await?),
        ApiRoute::History => {
            to_json(&history::handle_history_request(console, caller?, &query).await?)
        }
        ApiRoute::Locks => {
            to_json(&locks::list_contenders(console, &caller?, &query.path()?).await?)
        }
        ApiRoute::Overview => match caller {
            Ok(_) | Err(AdmissionError::MissingCertificate | AdmissionError::NoClientPort) => {
                to_json(
                    &overview::build_server_overview(console, caller.as_ref().ok(), &query).await,
                )
            }
            Err(denied) => return Err(denied.into()),
        },
        ApiRoute::Quotas => to_json(&quotas::list_quotas(console, &caller?).await),
        ApiRoute::Search => {
            to_json(&search::handle_search_request(console, caller?, &query).await?)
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

fn json_response(status: StatusCode, text: String) -> HttpResponse {
    files::with_security_headers(HttpResponse::new(status, "application/json", text))
        .with_header("cache-control", "no-store")
}
