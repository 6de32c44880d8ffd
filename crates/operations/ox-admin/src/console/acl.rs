//! Converts ACLs from and to JSON, and validates the ACL of an edit.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use ox_proto::{Acl, ErrorCode, Id};
use ox_server::service::ServerContext;
use ox_toolkit::acl::{PERMISSION_LETTERS, format_permissions};
use serde::{Deserialize, Serialize};

use super::api::ApiError;
use crate::caller::Caller;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AclJson {
    scheme: String,
    id: String,
    /// The permissions in zkCli notation, such as `cdrwa`.
    permissions: String,
}

impl From<Acl> for AclJson {
    fn from(entry: Acl) -> Self {
        Self {
            permissions: format_permissions(entry.perms),
            scheme: entry.id.scheme,
            id: entry.id.id,
        }
    }
}

impl AclJson {
    pub(super) fn into_acl(self) -> Result<Acl, ApiError> {
        Ok(Acl {
            perms: parse_permissions(&self.permissions)?,
            id: Id::new(self.scheme, self.id),
        })
    }
}

/// Returns the identities that the `auth` scheme stands for, as `scheme:name` without any hash.
pub(super) fn name_identities(caller: &Caller) -> Vec<String> {
    let name = |id: &Id| match id.scheme.as_str() {
        "digest" => Some(format!("digest:{}", id.id.split(':').next()?)),
        "ip" | "super" => None,
        scheme => (!id.id.is_empty()).then(|| format!("{scheme}:{}", id.id)),
    };
    caller.ids().iter().filter_map(name).collect()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EditedEntry {
    scheme: String,
    id: String,
    /// The permissions in zkCli notation, such as `cdrwa`.
    permissions: String,
    /// The password of a `digest` entry whose `id` is only the user's name.
    password: Option<String>,
}

/// Returns the ACL to store. With `keeps_access`, fails if the caller would lose the read or the
/// admin permission.
pub(super) fn resolve_edited_acl(
    context: &ServerContext,
    caller: &Caller,
    path: &str,
    entries: Vec<EditedEntry>,
    keeps_access: bool,
) -> Result<Vec<Acl>, ApiError> {
    let current = {
        let database = context.storage.database.read();
        database.tree.get_node(path).map(|node| node.acl().clone())
    };
    let current = current.ok_or_else(|| ApiError::from_code(ErrorCode::NoNode, path))?;
    let is_granted = |acl: &[Acl], permission| {
        let auth = &context.security.auth;
        auth.has_permission(acl, permission, caller.ids())
    };
    // The errors below would reveal entries of the current ACL.
    if !is_granted(&current, Acl::ADMIN) {
        return Err(ApiError::from_code(ErrorCode::NoAuth, path));
    }
    let resolve = |entry: EditedEntry| {
        let perms = parse_permissions(&entry.permissions)?;
        let id = resolve_id(context, entry, &current)?;
        Ok(Acl { perms, id })
    };
    let acl: Vec<_> = entries
        .into_iter()
        .map(resolve)
        .collect::<Result<_, ApiError>>()?;
    let is_lost = |permission| {
        // The `auth` scheme stands for the caller's own identities.
        let is_own = |entry: &Acl| entry.id.scheme == "auth" && entry.perms & permission != 0;
        is_granted(&current, permission) && !is_granted(&acl, permission) && !acl.iter().any(is_own)
    };
    let lost = match (is_lost(Acl::READ), is_lost(Acl::ADMIN)) {
        (true, true) => "read and admin permissions",
        (true, false) => "read permission",
        (false, true) => "admin permission",
        (false, false) => return Ok(acl),
    };
    if keeps_access {
        let reason = format!("You would lose your own {lost} on {path}");
        return Err(ApiError::new(StatusCode::PRECONDITION_REQUIRED, reason));
    }
    Ok(acl)
}

/// Hashes a `digest` entry's password, and rejects a new entry that nobody could sign in with.
fn resolve_id(
    context: &ServerContext,
    entry: EditedEntry,
    current: &[Acl],
) -> Result<Id, ApiError> {
    let mut id = Id::new(entry.scheme, entry.id);
    if entry.password.is_none() && current.iter().any(|existing| existing.id == id) {
        return Ok(id);
    }
    if id.scheme == "sasl" {
        require_typable("user name", &id.id)?;
    }
    let Some(algorithm) = context
        .security
        .auth
        .digest
        .filter(|_| id.scheme == "digest")
    else {
        return Ok(id);
    };
    let is_hash = |hash: &str| {
        let length = |text: &str| BASE64_STANDARD.decode(text).map(|bytes| bytes.len());
        length(hash) == length(&algorithm.hash_credentials(b""))
    };
    match (id.id.split_once(':'), entry.password) {
        (None, Some(password)) => {
            require_typable("user name", &id.id)?;
            require_typable("password", &password)?;
            let credentials = format!("{}:{password}", id.id);
            let hash = algorithm.hash_credentials(credentials.as_bytes());
            id.id = format!("{}:{hash}", id.id);
            Ok(id)
        }
        (Some((user, hash)), None) if is_hash(hash) => {
            require_typable("user name", user)?;
            let suffix = format!(":{hash}");
            let has_hash =
                |other: &Acl| other.id.scheme == "digest" && other.id.id.ends_with(&suffix);
            if current.iter().any(has_hash) {
                return Err(ApiError::bad_request(format!(
                    "Invalid digest entry: the hash belongs to another user name. Enter \
                     digest:{user} and a password"
                )));
            }
            Ok(id)
        }
        _ => Err(ApiError::bad_request(
            "Invalid digest entry: enter digest:USER and a password, or digest:USER:HASH with a hash \
             of this server's digestAlg",
        )),
    }
}

/// Rejects credentials that are probably mistyped, or that an `Authorization` header cannot carry.
fn require_typable(what: &str, text: &str) -> Result<(), ApiError> {
    let problem = if text.is_empty() {
        "is empty"
    } else if text.trim() != text {
        "starts or ends with whitespace"
    } else if text.contains(char::is_control) {
        "contains a control character"
    } else {
        return Ok(());
    };
    let reason = format!("Invalid ACL entry: the {what} {problem}");
    Err(ApiError::bad_request(reason))
}

fn parse_permissions(letters: &str) -> Result<i32, ApiError> {
    letters.chars().try_fold(0, |perms, letter| {
        let known = PERMISSION_LETTERS.iter().find(|(name, _)| *name == letter);
        let invalid = || ApiError::bad_request(format!("Unknown permission: {letter}"));
        Ok(perms | known.ok_or_else(invalid)?.1)
    })
}
