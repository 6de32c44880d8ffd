//! The entry point of the Helm chart's backup job for an ensemble.
//!
//! It generates a member's configuration from the same variables as the server pods, so that
//! `oxkeeper backup` reaches the leader with the same certificates and passwords.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use super::{key_store, server};
use crate::bitnami::ServerPaths;
use crate::environment::Environment;
use crate::failure::{StartupError, io_error_context};
use crate::files;

#[derive(clap::Args)]
pub struct BackupJobArgs {
    /// An empty directory for the generated configuration
    #[arg(long)]
    conf_dir: PathBuf,
    /// The server ID of pod 0
    #[arg(long)]
    first_id: u32,
    /// The arguments of `oxkeeper backup` that follow the source
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with `oxkeeper backup`. Returns only on error.
pub(crate) fn run(
    job: &BackupJobArgs,
    mut environment: Environment,
) -> Result<ExitCode, StartupError> {
    let paths = ServerPaths {
        conf: job.conf_dir.clone(),
        data: job.conf_dir.clone(),
        data_log: None,
    };
    // A member's configuration is valid only with a `myid`. The backup does not use that ID.
    files::write_myid_if_missing(&paths.data, &job.first_id.to_string(), None)?;
    key_store::prepare_pem_key_stores(&mut environment, &paths.conf)?;
    let mut command = server::configured_command("backup", &environment, &paths)?;
    let error = command.args(&job.arguments).exec();
    Err(io_error_context("run", command.get_program().as_ref())(
        error,
    ))
}
