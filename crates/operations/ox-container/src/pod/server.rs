//! Runs a pod's server as a child process.
//!
//! Invariant: dropping the handle stops the server and removes its `zoo.cfg`, which signals to the
//! liveness probe that no server is expected.

use std::path::PathBuf;
use std::process::{Child, Command, ExitCode};

use ox_config::EnvironmentVariables;
use rustix::process::{Pid, Signal, kill_process};

use crate::bitnami::{self, ServerPaths};
use crate::environment::Environment;
use crate::failure::{StartupError, io_error_context};
use crate::process::current_executable;

pub(super) struct ServerProcess {
    child: Child,
    port: u16,
    config: PathBuf,
}

impl ServerProcess {
    pub(super) fn start(
        environment: &Environment,
        paths: &ServerPaths,
    ) -> Result<Self, StartupError> {
        if environment.is_enabled("ZOO_RECONFIG_ENABLED")? {
            let reason = "ZOO_RECONFIG_ENABLED is not supported by this chart; change the membership \
             with replicaCount";
            return Err(StartupError::Invalid(reason.to_owned()));
        }
        let mut command = configured_command("serve", environment, paths)?;
        let port = bitnami::client_port(environment)?;
        let child = command.spawn();
        Ok(Self {
            child: child.map_err(io_error_context("run", command.get_program().as_ref()))?,
            port,
            config: paths.config_file(),
        })
    }

    /// Returns whether the server accepts writes, which implies that it has all committed
    /// transactions.
    pub(super) async fn is_serving(&self) -> bool {
        let port = self.port;
        let response = tokio::task::spawn_blocking(move || bitnami::send_srvr(port)).await;
        let is_mode =
            |line: &str| matches!(line, "Mode: standalone" | "Mode: leader" | "Mode: follower");
        matches!(response, Ok(Ok(text)) if text.lines().any(is_mode))
    }

    /// Returns the exit code if the server has exited.
    pub(super) fn exit_code(&mut self) -> Option<ExitCode> {
        let status = self.child.try_wait().ok()??;
        eprintln!("the server exited: {status}");
        let code = status.code().and_then(|code| u8::try_from(code).ok());
        Some(code.map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

/// Writes the configuration files, and returns the command `oxkeeper <subcommand> zoo.cfg` with the
/// server's environment.
pub(super) fn configured_command(
    subcommand: &str,
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<Command, StartupError> {
    bitnami::write_config_files(environment, paths)?;
    let mut variables = EnvironmentVariables::default()
        .with_variable("JVMFLAGS", &environment.get_string("JVMFLAGS", "")?);
    let read = variables.read(&paths.conf.join("java.env"));
    read.map_err(|problem| StartupError::Invalid(problem.to_string()))?;
    let mut command = Command::new(current_executable()?);
    command
        .arg(subcommand)
        .arg(paths.config_file())
        .envs(bitnami::exported_variables(environment, paths)?)
        .envs(variables.overrides());
    Ok(command)
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Errors here mean that the process or the file is already gone.
        if let Ok(None) = self.child.try_wait() {
            let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
            let _ = self.child.wait();
        }
        let _ = std::fs::remove_file(&self.config);
    }
}
