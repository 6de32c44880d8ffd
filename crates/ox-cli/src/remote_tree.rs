//! Reads and updates a subtree of a running ensemble.

mod change;
mod chroot;
mod counter_budget;
mod destination;
mod omissions;
mod status_probe;
mod walk;

use std::io::ErrorKind;

use ox_client::{Client, ConnectOptions, Error};
use ox_proto::{Acl, ErrorCode, path};
use ox_toolkit::restore::CurrentZnode;
use ox_toolkit::text::escape_for_display;
use ox_txnlog::CallerError;

use crate::access::{ClientSecurity, SaslOutcome, ServerTarget};

pub(crate) use change::reconcile_subtree;
pub(crate) use chroot::{ignore_chroot, prefixed_path, take_chroot};
pub(crate) use destination::Destination;
pub(crate) use omissions::count_znodes;
pub(crate) use walk::{RemoteTreeWalker, read_znode};

/// Opens a session on one of the target's servers and runs a task with it. The session is kept alive
/// even while the task is blocked on input or output.
pub(crate) fn with_session<T>(
    target: &ServerTarget,
    task: impl AsyncFnOnce(&Client) -> Result<T, CallerError>,
) -> Result<T, CallerError> {
    background_runtime()?.block_on(async {
        let client = open_session(target).await?;
        let done = task(&client).await;
        // A failure to close is harmless, because the session expires anyway.
        let _ = client.close().await;
        done
    })
}

/// Returns a runtime whose tasks keep running while the calling thread blocks.
pub(crate) fn background_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
}

/// Opens and authenticates a session, and waits until its server has caught up with the leader.
pub(crate) async fn open_session(target: &ServerTarget) -> Result<Client, CallerError> {
    let (hosts, chroot) = (target.servers.hosts.join(","), &target.servers.chroot);
    if !chroot.is_empty() {
        return Err(format!("{hosts}{chroot}: expected host:port, without a chroot path").into());
    }
    let client = connect(target).await?;
    for credential in &target.digests {
        let added = client.add_auth("digest", Some(credential.clone())).await;
        added.map_err(|error| format!("{hosts}: digest authentication failed: {error}"))?;
    }
    client.sync(path::ROOT_PATH).await?;
    Ok(client)
}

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

async fn connect(target: &ServerTarget) -> Result<Client, CallerError> {
    let (servers, access) = (
        &target.servers,
        ClientSecurity::from(target.session.clone()),
    );
    let connected = access.connect(servers, &ConnectOptions::default()).await;
    let (client, _, authentication) = connected.map_err(|error| {
        let hosts = servers.hosts.join(",");
        match &error {
            Error::Connect(why) if why.kind() != ErrorKind::TimedOut => {
                format!("{hosts}: {error}: {why}")
            }
            _ => format!(
                "{hosts}: {error}; no ZooKeeper server responded. Check that this is the \
                 client port, and whether it requires TLS"
            ),
        }
    })?;
    match authentication {
        SaslOutcome::None | SaslOutcome::Succeeded => Ok(client),
        SaslOutcome::JaasSectionMissing => {
            let warnings = target.session.warnings.iter();
            let causes = warnings.map(|warning| format!("{warning}\n"));
            Err((causes.collect::<String>() + "no SASL credentials are configured").into())
        }
        SaslOutcome::LoginUnavailable(why) | SaslOutcome::Failed(why) => Err(why.into()),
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
