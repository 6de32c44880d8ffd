//! Opens an authenticated client session for a command.

use std::io::{self, ErrorKind};

use ox_client::{Client, ConnectOptions, Error};
use ox_proto::path;
use ox_txnlog::CallerError;

use crate::access::{ClientSecurity, SaslOutcome, ServerTarget};

/// Opens a session on one of the target's servers and runs a task with it. The session is kept alive
/// even while the task is blocked on input or output.
pub fn with_session<T>(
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
pub fn background_runtime() -> io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
}

/// Runs `future` on this thread, and returns without waiting for pending DNS lookups.
pub fn block_on<T>(future: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let output = runtime.block_on(future);
    runtime.shutdown_background();
    Ok(output)
}

/// Opens and authenticates a session, and waits until its server has caught up with the leader.
pub async fn open_session(target: &ServerTarget) -> Result<Client, CallerError> {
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
