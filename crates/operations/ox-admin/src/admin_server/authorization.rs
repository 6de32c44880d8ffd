//! Authorization of `snapshot`, `restore` and `shed_connections`, which require all permissions on
//! the root znode.
//!
//! As in ZooKeeper, `enforce.auth`, required SASL and required certificates do not apply to them.
//! Source: `JettyAdminServer`, `CommandAuthProvider`; operations.md 4.3.

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderMap};
use ox_proto::{Acl, Id, path};
use ox_server::service::ServerContext;

use super::error::CommandError;
use crate::caller::RequestCredentials;
use crate::http::RemoteClient;

/// Returns an error unless the `Authorization` header authenticates an identity that has all
/// permissions on `/`.
pub(super) fn require_root_permissions(
    context: &ServerContext,
    remote_client: &RemoteClient,
    headers: &HeaderMap,
) -> Result<(), CommandError> {
    let refused = |status, error: &str| CommandError::new(status, error.to_owned());
    if !headers.contains_key(AUTHORIZATION) {
        let error = "Auth info is missing for the command";
        return Err(refused(StatusCode::UNAUTHORIZED, error));
    }
    let Some(ids) = RequestCredentials::from_admin_request(context, remote_client, headers)
        .authenticate_admin_command(context)
    else {
        return Err(refused(StatusCode::UNAUTHORIZED, "Not authenticated"));
    };
    if has_all_permissions(context, &ids) {
        Ok(())
    } else {
        Err(refused(StatusCode::FORBIDDEN, "Not authorized"))
    }
}

fn has_all_permissions(context: &ServerContext, ids: &[Id]) -> bool {
    let database = context.storage.database.read();
    let root = database.tree.get_node(path::ROOT_PATH);
    let all = [Acl::READ, Acl::WRITE, Acl::CREATE, Acl::DELETE, Acl::ADMIN];
    root.is_some_and(|root| {
        let permits = |&one: &i32| context.security.auth.has_permission(root.acl(), one, ids);
        all.iter().all(permits)
    })
}
