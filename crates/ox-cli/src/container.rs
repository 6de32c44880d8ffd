//! What runs first in a container: it makes a configuration of variables and volumes.
//!
//! `official` is all that the minimal image needs. The drop-in image begins in `drop_in`, which
//! chooses between `official` and `bitnami`. A pod of the chart begins in `pod`.

mod bitnami;
mod drop_in;
mod environment;
mod failure;
mod files;
pub(crate) mod official;
mod pod;
mod process;

use std::path::PathBuf;
use std::process::ExitCode;

use environment::Environment;

#[derive(clap::Subcommand)]
pub(crate) enum Step {
    /// Prepares what the official or Bitnami's image would, and runs a command.
    DropIn(drop_in::Arguments),
    /// Runs the server of a pod, and lets its ensemble grow and shrink.
    Pod(pod::Arguments),
    /// Fails if a server is configured by Bitnami's variables and does not answer.
    Alive,
    /// Waits for a new server, and gives its top znodes to ZOO_SERVER_USERS.
    ProtectRoot { data_dir: PathBuf },
}

pub(crate) fn run(step: &Step) -> ExitCode {
    let environment = Environment::of_process();
    failure::report(match step {
        Step::DropIn(arguments) => drop_in::run(arguments, &environment),
        Step::Pod(arguments) => pod::run(arguments, environment),
        Step::Alive => bitnami::alive(&environment),
        Step::ProtectRoot { data_dir } => bitnami::root_acl::protect(&environment, data_dir),
    })
}
