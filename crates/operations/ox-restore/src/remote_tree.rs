//! Reads a subtree of a running ensemble.

mod omissions;
mod walk;

use ox_client::Error;
use ox_command::text::escape_for_display;
use ox_proto::{Acl, ErrorCode, path};
use ox_txnlog::CallerError;

use crate::plan::CurrentZnode;

pub(crate) use omissions::count_znodes;
pub(crate) use walk::{ZnodeReader, read_znode};

/// Rejects paths in the reserved `/zookeeper` subtree.
pub(crate) fn reject_reserved_path(subtree_root: &str) -> Result<(), CallerError> {
    if subtree_root == path::ZOOKEEPER_PATH || subtree_root.starts_with("/zookeeper/") {
        Err("the /zookeeper subtree is reserved for the servers; choose another znode".into())
    } else {
        Ok(())
    }
}

/// Fails if the server masked the password hash in a digest ACL entry.
pub(crate) fn reject_masked_acl(znode: &CurrentZnode) -> Result<(), CallerError> {
    let is_masked = |acl: &Acl| acl.id.scheme == "digest" && acl.id.id.ends_with(":x");
    if znode.acl.iter().any(is_masked) {
        Err(format!(
            "{}: the server masks digest ACL hashes for clients without admin permission; pass \
             credentials that have it with --digest-auth-file, or read from the dataDir instead",
            escape_for_display(&znode.path)
        )
        .into())
    } else {
        Ok(())
    }
}

/// Builds the error for a failed operation on `subject`, which describes a znode or a change.
pub(crate) fn operation_error(subject: &str, error: &Error) -> CallerError {
    match error {
        Error::Server(ErrorCode::NoAuth) => format!(
            "{subject}: denied by an ACL; the credentials (--digest-auth-file, --cert, or a SASL \
             user in CLIENT_JVMFLAGS) are missing, are wrong, or lack the permission"
        ),
        Error::Server(ErrorCode::BadVersion | ErrorCode::NodeExists | ErrorCode::NotEmpty) => {
            format!("{subject}: the znode was modified concurrently")
        }
        error => format!("{subject}: {error}"),
    }
    .into()
}
