//! Gives the top znodes of a new ensemble to its users, as Bitnami's image does at its first start.
//!
//! Invariant: a file beside the data stands for the task until it is done, so that a start that is
//! interrupted does not leave the ensemble open. An acl that somebody has set stays.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use ox_client::{ConnectOptions, Error, Servers};
use ox_proto::{Acl, ErrorCode, Id};
use ox_sasl::{Credentials, Initiator, Service};
use ox_secret::Secret;
use ox_server::config::{ClientConfig, Identity};
use ox_txnlog::CallerError;

use super::{client_port, jaas};
use crate::access::{Access, Authentication};
use crate::container::environment::Environment;
use crate::container::failure::{Failure, step};
use crate::container::files;
use crate::container::process::this_program;

const TASK: &str = "oxkeeper.root-is-open";
const ZNODES: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];

/// The pause between two attempts doubles from the first to the last of these.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

fn users(environment: &Environment) -> Result<Vec<(String, String)>, Failure> {
    match environment.is_on("ZOO_ENABLE_AUTH")? {
        true => jaas::users(environment, "ZOO_SERVER"),
        false => Ok(Vec::new()),
    }
}

/// Notes the task, if there are users.
pub(super) fn order(environment: &Environment, data_dir: &Path) -> Result<(), Failure> {
    match users(environment)?.is_empty() {
        true => Ok(()),
        false => files::write_whole(&data_dir.join(TASK), "", files::PUBLIC),
    }
}

/// Starts a process for the task, if there is one: this process may become the server.
pub(in crate::container) fn begin(data_dir: &Path) -> Result<(), Failure> {
    if data_dir.join(TASK).exists() {
        let program = this_program()?;
        let mut command = Command::new(&program);
        command.args(["container", "protect-root"]).arg(data_dir);
        command.spawn().map_err(step("run", &program))?;
    }
    Ok(())
}

/// Tries until the server serves, which in an ensemble depends on the others.
pub(in crate::container) fn protect(
    environment: &Environment,
    data_dir: &Path,
) -> Result<ExitCode, Failure> {
    let users = users(environment)?;
    let Some((name, password)) = users.first() else {
        return Ok(ExitCode::SUCCESS);
    };
    let first = Initiator::new(Service::CLIENTS, name.clone(), Secret::new(password));
    let access = Access::from(ClientConfig {
        tls: None,
        sasl: Identity::Known(Credentials::Password(first)),
        warnings: Vec::new(),
    });
    let entry = |(name, _): &(String, String)| Acl {
        perms: Acl::ALL,
        id: Id::new("sasl", name),
    };
    let acl: Vec<_> = users.iter().map(entry).collect();
    let Ok(server) = format!("127.0.0.1:{}", client_port(environment)?).parse();
    let (mut pause, mut said) = (PAUSES.0, String::new());
    while let Err(error) = attempt(&access, &server, &acl) {
        if pause == PAUSES.1 && said != error.to_string() {
            said = error.to_string();
            eprintln!("/ is not given to ZOO_SERVER_USERS yet: {said}");
        }
        std::thread::sleep(pause);
        pause = PAUSES.1.min(pause * 2);
    }
    let task = data_dir.join(TASK);
    fs::remove_file(&task).map_err(step("remove", &task))?;
    eprintln!("the top znodes are protected");
    Ok(ExitCode::SUCCESS)
}

fn attempt(access: &Access, server: &Servers, acl: &[Acl]) -> Result<(), CallerError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let (client, _, authentication) =
            access.connect(server, &ConnectOptions::default()).await?;
        if let Authentication::Failed(why) = authentication {
            return Err(why.into());
        }
        for path in ZNODES {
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
