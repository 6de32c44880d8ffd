//! The console's write operations: create, set, set ACL, delete and recursive delete.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode};
use ox_jute::Jute;
use ox_proto::{
    CreateMode, CreateRequest, CreateResponse, DeleteRequest, ErrorCode, OpCode, PathRequest,
    SetAclRequest, SetDataRequest, Zxid,
};
use serde::Deserialize;

use super::acl::{AclJson, EditedEntry, resolve_edited_acl};
use super::api::{ApiError, ConsoleState, are_writes_enabled, parse_zxid, to_json};
use super::subtree;
use crate::caller::Caller;
use crate::http::{BodyError, RequestBody};

/// An upper bound on the size of a request apart from its data, in bytes.
const REQUEST_OVERHEAD_BYTES: usize = 64 << 10;

/// A write request. `version` and `czxid` are those that the znode is expected to have, and `data`
/// is Base64-encoded.
#[derive(Deserialize)]
#[serde(tag = "what", rename_all = "lowercase", deny_unknown_fields)]
enum WriteRequest {
    Create {
        path: String,
        data: String,
        kind: ZnodeKind,
        acl: Vec<AclJson>,
    },
    Set {
        path: String,
        /// The new data, which must be present but may be null.
        #[serde(deserialize_with = "Option::deserialize")]
        data: Option<String>,
        version: i32,
        czxid: Option<String>,
    },
    Acl {
        path: String,
        acl: Vec<EditedEntry>,
        /// Whether to refuse an ACL that takes the read or admin permission from the caller.
        #[serde(default)]
        keep_access: bool,
        version: i32,
        czxid: Option<String>,
    },
    /// Deletes the next batch of a subtree. `zxid` is from the subtree's preview.
    DeleteAll {
        path: String,
        zxid: String,
        /// Whether to delete nothing if any part of the subtree has changed since the preview.
        #[serde(default)]
        keep_changed: bool,
    },
    Delete {
        path: String,
        version: i32,
        czxid: Option<String>,
    },
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ZnodeKind {
    Persistent,
    Sequential,
    Container,
}

/// Applies one write and returns the znode's path as JSON.
pub(super) async fn handle_write_request(
    console: &ConsoleState,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<String, ApiError> {
    if !are_writes_enabled(&console.context) {
        let reason =
            "The console is read-only. Set admin.console=write in zoo.cfg to enable editing";
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason));
    }
    // This content type forces a CORS preflight for cross-origin requests.
    let kind = request.headers().get(CONTENT_TYPE);
    if kind.is_none_or(|kind| kind != "application/json") {
        let reason = "Content-Type must be application/json";
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }
    let max_len = console.context.config.limits.jute_max_buffer / 3 * 4 + REQUEST_OVERHEAD_BYTES;
    let body = RequestBody::new(request.into_body(), console.idle_timeout)
        .read_to_end(max_len)
        .await;
    let body = body.map_err(|error| match error {
        BodyError::TooLarge(_) => ApiError::too_large(),
        _ => ApiError::new(error.status(), error.to_string()),
    })?;
    let change = serde_json::from_slice(&body);
    let change = change
        .map_err(|error| ApiError::bad_request(format!("Invalid change request: {error}")))?;
    apply_write(console, caller, change).await
}

async fn apply_write(
    console: &ConsoleState,
    caller: &Caller,
    write_request: WriteRequest,
) -> Result<String, ApiError> {
    let mut record = Vec::new();
    let (op, path) = match write_request {
        WriteRequest::Create {
            path,
            data,
            kind,
            acl,
        } => {
            let acl = acl
                .into_iter()
                .map(|entry| entry.into_acl().map(Into::into));
            let (op, mode) = match kind {
                ZnodeKind::Persistent => (OpCode::Create, CreateMode::Persistent),
                ZnodeKind::Sequential => (OpCode::Create, CreateMode::PersistentSequential),
                ZnodeKind::Container => (OpCode::CreateContainer, CreateMode::Container),
            };
            let request = CreateRequest {
                path: path.clone(),
                data: Some(decode_base64(&data)?),
                acl: Some(acl.collect::<Result<_, _>>()?),
                flags: mode.flags(),
            };
            request.encode(&mut record);
            (op, path)
        }
        WriteRequest::Set {
            path,
            data,
            version,
            czxid,
        } => {
            require_same_znode(console, caller, &path, czxid).await?;
            let request = SetDataRequest {
                path: path.clone(),
                data: data.as_deref().map(decode_base64).transpose()?,
                version,
            };
            request.encode(&mut record);
            (OpCode::SetData, path)
        }
        WriteRequest::Acl {
            path,
            acl,
            keep_access,
            version,
            czxid,
        } => {
            require_same_znode(console, caller, &path, czxid).await?;
            let acl = resolve_edited_acl(&console.context, caller, &path, acl, keep_access)?;
            let request = SetAclRequest {
                path: path.clone(),
                acl: Some(acl.into_iter().map(Into::into).collect()),
                version,
            };
            request.encode(&mut record);
            (OpCode::SetAcl, path)
        }
        WriteRequest::DeleteAll {
            path,
            zxid,
            keep_changed,
        } => {
            let previewed = parse_zxid(&zxid)?;
            if keep_changed {
                catch_up_with_leader(console, caller, &path).await?;
                subtree::require_unchanged(console, caller.clone(), path.clone(), previewed)
                    .await?;
            }
            let progress = subtree::delete_next_batch(console, caller, path, previewed).await?;
            return Ok(to_json(&progress));
        }
        WriteRequest::Delete {
            path,
            version,
            czxid,
        } => {
            require_same_znode(console, caller, &path, czxid).await?;
            let request = DeleteRequest {
                path: path.clone(),
                version,
            };
            request.encode(&mut record);
            (OpCode::Delete, path)
        }
    };
    let response = caller.execute_write(&console.core, op, record).await?;
    let refused = |error| ApiError::from_write(op, error, &path);
    let written = match op {
        OpCode::Create | OpCode::CreateContainer => {
            let created: CreateResponse = response.decode_record().map_err(refused)?;
            created.path
        }
        _ => {
            response.check_error_code().map_err(refused)?;
            path
        }
    };
    Ok(to_json(&serde_json::json!({ "path": written })))
}

/// Fails if the znode's creation is not `czxid`. No request can compare that atomically, so a
/// znode that is recreated between this check and the write is detected only by its version.
async fn require_same_znode(
    console: &ConsoleState,
    caller: &Caller,
    path: &str,
    czxid: Option<String>,
) -> Result<(), ApiError> {
    let Some(expected) = czxid.as_deref().map(parse_zxid).transpose()? else {
        return Ok(());
    };
    let context = &*console.context;
    let refused = |error| ApiError::from_code(error, path);
    catch_up_with_leader(console, caller, path).await?;
    let database = context.storage.database.read();
    match database.tree.get_node(path) {
        None => Err(refused(ErrorCode::NoNode)),
        Some(node) if !caller.may_read(context, node.acl()) => Err(refused(ErrorCode::NoAuth)),
        Some(node) if Zxid(node.stat_persisted().czxid) != expected => {
            let reason = format!("Znode was deleted and recreated by another client: {path}");
            Err(ApiError::new(StatusCode::CONFLICT, reason))
        }
        Some(_) => Ok(()),
    }
}

/// Waits until this member has applied the writes that the leader has committed.
async fn catch_up_with_leader(
    console: &ConsoleState,
    caller: &Caller,
    path: &str,
) -> Result<(), ApiError> {
    if console.context.config.ensemble.is_none() {
        return Ok(());
    }
    let mut record = Vec::new();
    let request = PathRequest {
        path: path.to_owned(),
    };
    request.encode(&mut record);
    let synced = caller.execute_write(&console.core, OpCode::Sync, record);
    let outcome = synced.await?.check_error_code();
    outcome.map_err(|error| ApiError::from_code(error, path))
}

fn decode_base64(data: &str) -> Result<Bytes, ApiError> {
    let bytes = BASE64_STANDARD.decode(data);
    let bytes = bytes
        .map_err(|error| ApiError::bad_request(format!("Data is not valid Base64: {error}")))?;
    Ok(bytes.into())
}
