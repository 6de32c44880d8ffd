//! The lifecycle of embedded servers.

mod ensemble;
mod large_operations;
mod multi_read;
mod quorum_links;
mod reconfig_access;
mod stuck_core;

use std::fs;
use std::time::Duration;

use ox_client::{Client, ConnectOptions, Creation};
use ox_server::{
    BuildError, ConfigBuilder, FatalError, ServeError, Server, ServerMode, ServerStopped,
};
use ox_txnlog::DirError;
use tokio::net::TcpStream;
use tokio::time::timeout;

use ensemble::{TestResult, connect, read, reserve_port};

/// The time limit after which a hanging test fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn standalone_servers_in_one_process_are_independent() -> TestResult {
    let data = tempfile::tempdir()?;
    let config = |name| ConfigBuilder::new(data.path().join(name)).build();
    let first = Server::start(config("first")?).await?;
    let second = Server::start(config("with spaces, \\, = and \u{e9}")?).await?;
    assert!(
        data.path()
            .join("with spaces, \\, = and \u{e9}/version-2")
            .is_dir()
    );
    assert_eq!(first.wait_until_ready().await, Ok(ServerMode::Standalone));
    assert!(first.client_addr().is_some_and(|it| it.ip().is_loopback()));
    connect(&first)
        .await?
        .create(Creation::new("/a", ""))
        .await?;

    first.shutdown().await?;
    assert_eq!(
        (first.mode(), first.wait_until_ready().await),
        (None, Err(ServerStopped))
    );
    assert_eq!(connect(&second).await?.exists("/a", false).await?, None);
    Ok(second.shutdown().await?)
}

#[tokio::test]
async fn shutdown_releases_the_port_and_the_directory() -> TestResult {
    let (data, port) = (tempfile::tempdir()?, reserve_port()?);
    let builder = ConfigBuilder::new(data.path()).client_addr(port.local_addr()?);
    let config = builder.build()?;
    let server = Server::start(config.clone()).await?;
    let client = connect(&server).await?;
    client.create(Creation::new("/kept", "1")).await?;
    let refused = Server::start(config.clone()).await;
    assert!(
        matches!(refused, Err(ServeError::Dirs(DirError::Locked(_)))),
        "{refused:?}"
    );

    // Neither the open connection nor the old handle may block the restart.
    server.shutdown().await?;
    let restarted = Server::start(config).await?;
    assert_eq!(restarted.client_addr(), Some(port.local_addr()?));
    assert_eq!(read(&restarted, "/kept").await?, b"1");
    Ok(restarted.shutdown().await?)
}

#[tokio::test]
async fn failed_start_releases_the_directory() -> TestResult {
    let (data, taken) = (tempfile::tempdir()?, reserve_port()?.listen(1)?);
    let builder = ConfigBuilder::new(data.path());
    let config = builder.clone().client_addr(taken.local_addr()?).build()?;
    let refused = Server::start(config).await;
    assert!(
        matches!(refused, Err(ServeError::Bind { .. })),
        "{refused:?}"
    );
    Ok(Server::start(builder.build()?).await?.shutdown().await?)
}

#[tokio::test]
async fn log_failure_is_not_acknowledged_and_becomes_the_exit_reason() -> TestResult {
    let (data, port) = (tempfile::tempdir()?, reserve_port()?);
    let (logs, address) = (data.path().join("logs"), port.local_addr()?);
    let builder = ConfigBuilder::new(data.path().join("data")).client_addr(address);
    let config = builder.set_option("dataLogDir", logs.display()).build()?;
    let server = Server::start(config.clone()).await?;
    // The first transaction creates the first log file.
    fs::remove_dir_all(logs.join("version-2"))?;

    let options = ConnectOptions {
        timeout: Duration::from_secs(1),
        ..ConnectOptions::default()
    };
    let session = Client::connect(&address.to_string().parse()?, &options).await;
    assert!(session.is_err(), "a session was acknowledged without a log");
    let error = timeout(TEST_TIMEOUT, server.wait_for_fatal_error()).await?;
    assert!(matches!(error, FatalError::Disk(_)), "{error:?}");
    assert_eq!(error.exit_code(), 1);
    let outcome = timeout(TEST_TIMEOUT, server.wait()).await?;
    assert!(matches!(outcome, Err(FatalError::Disk(_))), "{outcome:?}");
    // The shutdown can overtake a premature response, but not the commit that precedes it.
    let status = server.status_summary();
    assert!(status.contains(" 0 sessions"), "{status}");
    assert!(TcpStream::connect(address).await.is_err());

    let restarted = Server::start(config).await?;
    connect(&restarted).await?.close().await?;
    Ok(restarted.shutdown().await?)
}

#[tokio::test]
async fn snapshot_failure_becomes_the_exit_reason() -> TestResult {
    let data = tempfile::tempdir()?;
    let builder = ConfigBuilder::new(data.path().join("data"))
        .set_option("dataLogDir", data.path().join("logs").display())
        .set_option("snapCount", 10);
    let server = Server::start(builder.build()?).await?;
    let client = connect(&server).await?;
    // Deleting the directory would also fail the log, which keeps a sync marker in it.
    let snapshots = data.path().join("data/version-2");
    for zxid in 1..1000 {
        fs::create_dir(snapshots.join(format!("tmp.snapshot.{zxid:x}")))?;
    }
    let writes = async { while client.set_data("/", None, -1).await.is_ok() {} };
    timeout(TEST_TIMEOUT, writes).await?;
    let error = timeout(TEST_TIMEOUT, server.wait()).await?.unwrap_err();
    assert_eq!(error.exit_code(), 10, "{error:?}");
    Ok(())
}

#[test]
fn builder_rejects_invalid_settings() -> TestResult {
    let data = tempfile::tempdir()?;
    let builder = ConfigBuilder::new(data.path());
    let error = builder
        .clone()
        .set_option("tickTime", "soon")
        .build()
        .unwrap_err();
    assert!(error.to_string().contains("tickTime"), "{error}");
    let reconfig = builder.clone().set_option("reconfigEnabled", true).build();
    assert!(matches!(reconfig, Err(BuildError::Reconfig)));
    builder.clone().server_id(1).build()?;
    let other_id = builder.server_id(2).build();
    assert!(matches!(other_id, Err(BuildError::DataDir { .. })));
    Ok(())
}
