//! Authorization of `snapshot`, `restore` and `shed_connections`.
//!
//! As in ZooKeeper, `enforce.auth`, required SASL and required certificates do not apply to them.
//! Source: `JettyAdminServer`, `CommandAuthProvider`; operations.md 4.3.

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderMap};
use ox_config::{CommandAccess, keys};
use ox_proto::{Acl, Id, path};
use ox_server::service::ServerContext;
use ox_tree::acl::is_superuser;

use super::AdminServer;
use super::command::Command;
use super::error::CommandError;
use crate::caller::RequestCredentials;
use crate::http::RemoteClient;

/// Returns an error unless the `Authorization` header authenticates an identity that may run
/// `command`. That needs all permissions on `/`, and by default a superuser for `snapshot` and
/// `restore`.
pub(super) fn authorize(
    server: &AdminServer,
    command: Command,
    remote_client: &RemoteClient,
    headers: &HeaderMap,
) -> Result<(), CommandError> {
    let context = &server.context;
    let access = match command {
        Command::Snapshot => server.settings.snapshots,
        Command::Restore => server.settings.restores,
        _ => CommandAccess::RootPermissions,
    };
    let name = command.name();
    let credentials = RequestCredentials::from_admin_request(context, remote_client, headers);
    let ids = credentials.authenticate_admin_command(context);
    let is_authorized = if access == CommandAccess::Superuser {
        ids.as_deref().is_some_and(is_superuser) || credentials.has_superuser_password(context)
    } else {
        ids.as_ref()
            .is_some_and(|ids| has_all_permissions(context, ids))
    };
    let (status, error) = match ids {
        _ if is_authorized && access == CommandAccess::Disabled => {
            let error = format!("The {name} command is disabled");
            return Err(CommandError::new(StatusCode::SERVICE_UNAVAILABLE, error));
        }
        _ if is_authorized => return Ok(()),
        Some(_) => (StatusCode::FORBIDDEN, "Not authorized"),
        None if headers.contains_key(AUTHORIZATION) => {
            (StatusCode::UNAUTHORIZED, "Not authenticated")
        }
        None => (
            StatusCode::UNAUTHORIZED,
            "Auth info is missing for the command",
        ),
    };
    let error = if access == CommandAccess::Superuser {
        format!(
            "{error}: {name} needs a superuser by default. Send a superuser's credentials, such as \
             those in {}, or set admin.{name}.enabled=true to allow any identity with all \
             permissions on /",
            keys::SUPER_DIGEST
        )
    } else {
        error.to_owned()
    };
    Err(CommandError::new(status, error))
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
