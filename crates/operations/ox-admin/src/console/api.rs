//! The state, errors and parameters that the console's API handlers share.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ox_config::{AdminServerSettings, ConsoleAccess};
use ox_proto::{ErrorCode, OpCode, Zxid, path};
use ox_server::service::{CoreHandle, RequestError, ServerContext, ServiceContext};
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::caller::AdmissionError;
use crate::cluster::ClusterService;
use crate::paging::{Cursor, PageKey};

/// The maximum number of concurrent searches, previews and history queries.
const MAX_CONCURRENT_QUERIES: usize = 2;

/// The state that the console's handlers share.
pub(crate) struct ConsoleState {
    pub(super) context: Arc<ServerContext>,
    pub(super) core: CoreHandle,
    pub(super) cluster: Arc<ClusterService>,
    pub(super) idle_timeout: Duration,
    pub(super) query_permits: Arc<Semaphore>,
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
    /// The query's token is cancelled when this future is dropped.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        query: impl FnOnce(CancellationToken) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.query_permits).try_acquire_owned();
        let permit = permit.map_err(|_| {
            let reason = "Too many searches and history queries are running; retry later";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
        })?;
        let token = CancellationToken::new();
        let _cancel_on_drop = token.clone().drop_guard();
        let working = tokio::task::spawn_blocking(move || {
            let done = query(token);
            drop(permit);
            done
        });
        Ok(working.await.expect("console queries do not panic"))
    }
}

/// The HTTP status and user-facing message of a failed API request.
#[derive(Debug)]
pub(super) struct ApiError {
    pub(super) status: StatusCode,
    pub(super) reason: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self {
            status,
            reason: reason.into(),
        }
    }

    pub(super) fn bad_request(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(super) fn too_large() -> Self {
        let reason = "The value or ACL is too large: a request must fit within jute.maxbuffer";
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    }

    /// Like [`Self::from_code`] for a write, but names the parent if that causes the error.
    pub(super) fn from_write(op: OpCode, error: ErrorCode, path: &str) -> Self {
        let is_about_parent = match op {
            OpCode::Create | OpCode::CreateContainer => matches!(
                error,
                ErrorCode::NoAuth | ErrorCode::NoNode | ErrorCode::NoChildrenForEphemerals
            ),
            OpCode::Delete => error == ErrorCode::NoAuth,
            _ => false,
        };
        if is_about_parent {
            Self::from_code(error, path::parent_path(path))
        } else {
            Self::from_code(error, path)
        }
    }

    /// Converts a ZooKeeper error code into an API error about the znode at `path`.
    pub(super) fn from_code(error: ErrorCode, path: &str) -> Self {
        let (status, reason) = match error {
            ErrorCode::NoNode => (StatusCode::NOT_FOUND, "Znode does not exist"),
            ErrorCode::NoAuth => (StatusCode::FORBIDDEN, "Permission denied by the ACL"),
            ErrorCode::NodeExists => (StatusCode::CONFLICT, "Znode already exists"),
            ErrorCode::NotEmpty => (StatusCode::CONFLICT, "Znode has children"),
            ErrorCode::BadVersion => (
                StatusCode::CONFLICT,
                "Version conflict; the znode was modified by another client",
            ),
            ErrorCode::BadArguments if !path::is_valid(path) => (
                StatusCode::BAD_REQUEST,
                "Invalid znode path. A name cannot be empty, . or .., or contain control characters, \
                 private-use characters or those from U+FFF0, which include most emoji",
            ),
            ErrorCode::BadArguments if path::is_reserved(path) => {
                (StatusCode::BAD_REQUEST, "Znode is reserved")
            }
            ErrorCode::BadArguments if path.starts_with(path::QUOTA_PATH) => (
                StatusCode::BAD_REQUEST,
                "Invalid quota, or the memory limit is reached",
            ),
            ErrorCode::BadArguments => (StatusCode::BAD_REQUEST, "The memory limit is reached"),
            ErrorCode::NoChildrenForEphemerals => (
                StatusCode::CONFLICT,
                "Ephemeral znodes cannot have children",
            ),
            ErrorCode::QuotaExceeded => (StatusCode::CONFLICT, "Quota exceeded"),
            ErrorCode::InvalidAcl => (
                StatusCode::BAD_REQUEST,
                "Invalid ACL. It needs at least one entry, each with a scheme that this server \
                 supports and a valid ID. An entry for your own user needs you to sign in",
            ),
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
        // Status 504 means that the change may have been applied, and 503 that it was not.
        match error {
            RequestError::TooLarge(_) => Self::too_large(),
            RequestError::TimedOut | RequestError::LeaderLost => {
                Self::new(StatusCode::GATEWAY_TIMEOUT, error.to_string())
            }
            RequestError::Stopping => {
                let reason = format!("{error}. The change may still be applied");
                Self::new(StatusCode::GATEWAY_TIMEOUT, reason)
            }
            RequestError::TooManyConnections | RequestError::NoLeader => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
            }
        }
    }
}

impl From<AdmissionError> for ApiError {
    fn from(denied: AdmissionError) -> Self {
        Self::new(denied.status(), denied.to_string())
    }
}

/// A URL query string.
pub(super) struct QueryString<'a>(pub(super) &'a str);

impl<'a> QueryString<'a> {
    pub(super) fn get(&self, name: &str) -> Option<Cow<'a, str>> {
        let mut pairs = form_urlencoded::parse(self.0.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value)
    }

    pub(super) fn path(&self) -> Result<String, ApiError> {
        let path = self.get("path");
        let path = path.ok_or_else(|| ApiError::bad_request("Missing parameter: path"))?;
        Ok(path.into_owned())
    }

    /// Returns the page that the parameter `after` or `before` selects. Their empty values select the
    /// first and the last page. If a response has several lists, `prefix` precedes both names.
    pub(super) fn cursor<K: PageKey>(&self, prefix: &str) -> Result<Cursor<K>, ApiError> {
        let [after, before] = ["after", "before"].map(|name| self.get(&format!("{prefix}{name}")));
        let parse = |text: &str| {
            K::parse(text).ok_or_else(|| ApiError::bad_request(format!("Invalid cursor: {text}")))
        };
        match (after.as_deref(), before.as_deref()) {
            (None | Some(""), None) => Ok(Cursor::First),
            (None, Some("")) => Ok(Cursor::Last),
            (Some(key), None) => parse(key).map(Cursor::After),
            (None, Some(key)) => parse(key).map(Cursor::Before),
            (Some(_), Some(_)) => Err(ApiError::bad_request(format!(
                "Use either {prefix}after or {prefix}before, not both"
            ))),
        }
    }
}

pub(super) fn parse_zxid(text: &str) -> Result<Zxid, ApiError> {
    let zxid = ox_toolkit::filter::parse_zxid(text);
    zxid.map_err(|reason| ApiError::bad_request(format!("Invalid zxid: {reason}")))
}

pub(super) fn are_writes_enabled(context: &ServerContext) -> bool {
    let settings = context.config.admin_server.as_ref();
    settings.is_some_and(|settings| settings.console == ConsoleAccess::Write)
}

pub(super) fn to_json(value: &impl Serialize) -> String {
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
