//! Restricts the top-level znodes of a new ensemble to its users, as Bitnami's image does on first
//! start.
//!
//! Invariant: a marker file in the data directory remains until the ACLs are set, so an interrupted
//! start does not leave the ensemble open. An ACL that was already customized is kept.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use ox_client::sasl::{self, SaslCredentials};
use ox_client::{Client, ConnectOptions, Error, Servers};
use ox_proto::{Acl, ErrorCode, Id};

use super::jaas;
use super::paths::client_port;
use crate::environment::Environment;
use crate::failure::{StartupError, io_error_context};
use crate::files;
use crate::process::current_executable;

const ACL_PENDING_MARKER_FILE: &str = "oxkeeper.root-is-open";
const TOP_LEVEL_ZNODES: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];

/// The initial and maximum retry delay. The delay doubles after each attempt.
const RETRY_DELAY_RANGE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

fn server_users(environment: &Environment) -> Result<Vec<(String, String)>, StartupError> {
    if environment.is_enabled("ZOO_ENABLE_AUTH")? {
        jaas::parse_user_credentials(environment, "ZOO_SERVER")
    } else {
        Ok(Vec::new())
    }
}

/// Returns the credentials of the first of `ZOO_SERVER_USERS`, if there is one.
pub(crate) fn first_user_credentials(
    environment: &Environment,
) -> Result<Option<SaslCredentials>, StartupError> {
    let first = server_users(environment)?.into_iter().next();
    Ok(first.map(|(name, password)| sasl::digest_md5(&name, &password)))
}

/// Creates the marker file that requests restrictive ACLs on the top-level znodes, if any users are
/// configured.
pub(super) fn write_pending_marker(
    environment: &Environment,
    data_dir: &Path,
) -> Result<(), StartupError> {
    if server_users(environment)?.is_empty() {
        Ok(())
    } else {
        files::write_atomic(
            &data_dir.join(ACL_PENDING_MARKER_FILE),
            "",
            files::PUBLIC_FILE_MODE,
        )
    }
}

/// Spawns a process that sets the ACLs of the top-level znodes, if the marker file exists. A
/// separate process is needed because this one may exec the server.
pub(crate) fn spawn_acl_setup_if_pending(data_dir: &Path) -> Result<(), StartupError> {
    if data_dir.join(ACL_PENDING_MARKER_FILE).exists() {
        let program = current_executable()?;
        let mut command = Command::new(&program);
        command.args(["container", "protect-root"]).arg(data_dir);
        command.spawn().map_err(io_error_context("run", &program))?;
    }
    Ok(())
}

/// Sets the ACLs of the top-level znodes. Retries until the server is serving, which in an ensemble
/// requires a quorum.
pub(crate) fn restrict_top_level_znodes(
    environment: &Environment,
    data_dir: &Path,
) -> Result<ExitCode, StartupError> {
    let users = server_users(environment)?;
    let Some(credentials) = first_user_credentials(environment)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let entry = |(name, _): &(String, String)| Acl {
        perms: Acl::ALL,
        id: Id::new("sasl", name),
    };
    let acl: Vec<_> = users.iter().map(entry).collect();
    let Ok(server) = format!("127.0.0.1:{}", client_port(environment)?).parse();
    let (mut pause, mut last_message) = (RETRY_DELAY_RANGE.0, String::new());
    while let Err(error) = try_set_acls(&credentials, &server, &acl) {
        if pause == RETRY_DELAY_RANGE.1 && last_message != error.to_string() {
            last_message = error.to_string();
            eprintln!("cannot restrict / to ZOO_SERVER_USERS yet, retrying: {last_message}");
        }
        std::thread::sleep(pause);
        pause = RETRY_DELAY_RANGE.1.min(pause * 2);
    }
    let marker = data_dir.join(ACL_PENDING_MARKER_FILE);
    fs::remove_file(&marker).map_err(io_error_context("remove", &marker))?;
    eprintln!("restricted the top-level znodes to ZOO_SERVER_USERS");
    Ok(ExitCode::SUCCESS)
}

fn try_set_acls(
    credentials: &SaslCredentials,
    server: &Servers,
    acl: &[Acl],
) -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let (client, _) = Client::connect(server, &ConnectOptions::default()).await?;
        sasl::authenticate(&client, credentials).await?;
        for path in TOP_LEVEL_ZNODES {
            match client.acl(path).await {
                Ok(found) if found.acl == [Acl::world(Acl::ALL)] => {
                    client
                        .set_acl(path, acl.to_vec(), found.stat.aversion)
                        .await?;
                }
                Ok(_) | Err(Error::Server(ErrorCode::NoAuth)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(client.close().await?)
    })
}
