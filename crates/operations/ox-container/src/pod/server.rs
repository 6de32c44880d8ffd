//! Runs a pod's server as a child process.
//!
//! Invariant: the liveness probe expects a response only from when the server has opened its client
//! port until it has exited, so that the kubelet also restarts a server that hangs while it stops.

use std::fs;
use std::net::{Ipv4Addr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};

use ox_command::srvr::{Mode, SrvrResponse};
use ox_config::{Config, ConfigSources, EnvironmentVariables};
use ox_proto::EnsembleConfig;
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;

use super::reconfig::ReconfigClient;
use crate::bitnami::{self, ServerPaths};
use crate::environment::Environment;
use crate::failure::{StartupError, io_error_context};
use crate::files;
use crate::process::current_executable;

pub(super) struct ServerProcess {
    child: Child,
    conf: PathBuf,
    is_standalone: bool,
    is_loaded: bool,
}

impl ServerProcess {
    /// Starts a server that has no quorum or election port.
    pub(super) fn start_standalone(
        environment: &Environment,
        paths: &ServerPaths,
        client: &ReconfigClient,
    ) -> Result<Self, StartupError> {
        Self::spawn(&base_environment(environment, client)?, paths, true)
    }

    /// Starts an ensemble member that only `client` may reconfigure. `own_line` and `members` are
    /// `zoo.cfg` keys and values.
    pub(super) fn start_member(
        environment: &Environment,
        paths: &ServerPaths,
        own_line: &(String, String),
        members: &[(String, String)],
        client: &ReconfigClient,
    ) -> Result<Self, StartupError> {
        let mut environment = base_environment(environment, client)?;
        set_key(&mut environment, "reconfigEnabled", "true");
        set_key(&mut environment, "standaloneEnabled", "false");
        set_key(&mut environment, &own_line.0, &own_line.1);
        // The other members are added afterwards, because loading resolves their names. The server
        // itself reports an invalid configuration.
        let quorum_tls = load_config(&environment, paths)?.and_then(|config| config.tls.quorum);
        // By default, `reconfigEnabled` also admits certificates that name no member.
        if quorum_tls.is_some_and(|tls| tls.accepts_joiners && tls.settings.check_client_host) {
            set_key(&mut environment, "ssl.quorum.hostnameVerification", "true");
        }
        for (key, value) in members {
            set_key(&mut environment, key, value);
        }
        Self::spawn(&environment, paths, false)
    }

    fn spawn(
        environment: &Environment,
        paths: &ServerPaths,
        is_standalone: bool,
    ) -> Result<Self, StartupError> {
        remove_config_files(&paths.conf)?;
        let mut command = configured_command("serve", environment, paths)?;
        let child = command
            .env(EnvironmentVariables::WRITES_MEMBERS, "1")
            .spawn();
        Ok(Self {
            child: child.map_err(io_error_context("run", command.get_program().as_ref()))?,
            conf: paths.conf.clone(),
            is_standalone,
            is_loaded: false,
        })
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.is_standalone
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Arms the liveness probe once the server has opened its client port, even if it never
    /// responds. It loads its data before that.
    pub(super) async fn poll_loading(&mut self, port: u16) -> Result<(), StartupError> {
        if self.is_loaded {
            return Ok(());
        }
        if TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .await
            .is_ok()
        {
            let marker = self.conf.join(bitnami::NOT_LISTENING_FILE);
            fs::remove_file(&marker).map_err(io_error_context("remove", &marker))?;
            self.is_loaded = true;
        }
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) {
        // An error means that the process has exited, which `exit_code` reports.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }

    /// Returns the exit code if the server has exited.
    pub(super) fn exit_code(&mut self) -> Option<ExitCode> {
        let status = self.child.try_wait().ok()??;
        eprintln!("the server exited: {status}");
        let code = status.code().and_then(|code| u8::try_from(code).ok());
        Some(code.map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

/// Returns the variables without those that define the membership, which only `client` may change.
/// A standalone server needs that restriction too: its `/zookeeper/config` is read at a scale-up.
fn base_environment(
    environment: &Environment,
    client: &ReconfigClient,
) -> Result<Environment, StartupError> {
    if environment.is_enabled("ZOO_RECONFIG_ENABLED")? {
        let reason = "ZOO_RECONFIG_ENABLED is not supported by this chart; change the membership \
                      with replicaCount";
        return Err(StartupError::Invalid(reason.to_owned()));
    }
    let mut environment = environment.clone();
    environment.remove("ZOO_SERVERS");
    set_key(&mut environment, "reconfigDigest", &client.digest());
    Ok(environment)
}

/// Returns the response to `srvr`, or `None` if the server cannot be reached.
pub(super) async fn send_srvr(host: String, port: u16) -> Option<String> {
    let send = move || {
        let mut addresses = (host, port).to_socket_addrs().ok()?;
        addresses.find_map(|address| bitnami::send_srvr(address).ok())
    };
    tokio::task::spawn_blocking(send).await.ok()?
}

/// Returns a server's mode, or `None` if it is not serving.
pub(super) async fn serving_mode(host: &str, port: u16) -> Option<Mode> {
    let response = send_srvr(host.to_owned(), port).await?;
    SrvrResponse::parse(&response)
        .mode
        .filter(|mode| mode.is_writable())
}

/// Lists `zoo.cfg` and the files that the server writes next to it.
fn list_config_files(conf: &Path) -> Result<Vec<String>, StartupError> {
    let entries = fs::read_dir(conf).map_err(io_error_context("list", conf))?;
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let is_generated = |name: &String| name == "zoo.cfg" || name.starts_with("zoo.cfg.dynamic.");
    Ok(names.filter(is_generated).collect())
}

fn disarm_liveness_probe(conf: &Path) -> Result<(), StartupError> {
    let marker = conf.join(bitnami::NOT_LISTENING_FILE);
    fs::write(&marker, "").map_err(io_error_context("write", &marker))
}

/// Removes the configuration of an earlier server, which outlives a container restart.
pub(super) fn remove_config_files(conf: &Path) -> Result<(), StartupError> {
    disarm_liveness_probe(conf)?;
    for name in list_config_files(conf)? {
        let file = conf.join(name);
        fs::remove_file(&file).map_err(io_error_context("remove", &file))?;
    }
    Ok(())
}

/// Returns the server's active configuration if its version is greater than `known_version`.
pub(super) fn read_newer_config(
    conf: &Path,
    known_version: i64,
) -> Result<Option<EnsembleConfig>, StartupError> {
    let versions = list_config_files(conf)?.into_iter().filter_map(|name| {
        let version = i64::from_str_radix(name.strip_prefix("zoo.cfg.dynamic.")?, 16).ok()?;
        Some((version, conf.join(name)))
    });
    let Some((version, file)) = versions.max().filter(|(found, _)| *found > known_version) else {
        return Ok(None);
    };
    let config = EnsembleConfig::parse(&files::read_small_file(&file)?)
        .map_err(|error| StartupError::Invalid(format!("{}: {error}", file.display())))?;
    Ok(Some(EnsembleConfig { version, ..config }))
}

fn set_key(environment: &mut Environment, key: &str, value: &str) {
    environment.set(&format!("ZOO_CFG_{}", key.replace('.', "_")), value);
}

/// Returns the configuration that the variables produce, or `None` if it is invalid.
fn load_config(
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<Option<Config>, StartupError> {
    bitnami::write_config_files(environment, paths)?;
    let file = paths.config_file().to_string_lossy().into_owned();
    let variables = read_java_env(environment, paths)?;
    let mut sources = ConfigSources::from_process(Vec::new(), vec![file]);
    sources.jvm_flags = variables.value_or_empty("JVMFLAGS");
    Ok(Config::load(&sources).ok())
}

fn read_java_env(
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<EnvironmentVariables, StartupError> {
    let mut variables = EnvironmentVariables::default()
        .with_variable("JVMFLAGS", &environment.get_string("JVMFLAGS", "")?);
    let read = variables.read(&paths.conf.join("java.env"));
    read.map_err(|problem| StartupError::Invalid(problem.to_string()))?;
    let config = paths.config_file();
    Ok(variables.with_variable(EnvironmentVariables::LOADED_FOR, &config.to_string_lossy()))
}

/// Writes the configuration files, and returns the command `oxkeeper <subcommand> zoo.cfg` with the
/// server's environment.
pub(super) fn configured_command(
    subcommand: &str,
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<Command, StartupError> {
    bitnami::write_config_files(environment, paths)?;
    let variables = read_java_env(environment, paths)?;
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
        if let Ok(None) = self.child.try_wait() {
            self.signal(Signal::TERM);
            let _ = self.child.wait();
        }
        // The next start reports an error.
        let _ = disarm_liveness_probe(&self.conf);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::Stdio;

    use super::*;

    #[tokio::test]
    async fn liveness_probe_is_armed_from_an_open_port_until_the_exit() {
        let conf = tempfile::tempdir().unwrap();
        let marker = conf.path().join(bitnami::NOT_LISTENING_FILE);
        disarm_liveness_probe(conf.path()).unwrap();
        // Waiting for the process closes its input.
        let mut command = Command::new("sh");
        command.args(["-c", "trap '' TERM; echo; read line; ls -A"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut server = ServerProcess {
            child: command.current_dir(&conf).spawn().unwrap(),
            conf: conf.path().into(),
            is_standalone: false,
            is_loaded: false,
        };
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        server.poll_loading(port).await.unwrap();
        assert!(marker.exists());
        let _silent = socket.listen(1).unwrap();
        server.poll_loading(port).await.unwrap();
        assert!(!marker.exists());

        let mut output = server.child.stdout.take().unwrap();
        output.read_exact(&mut [0]).unwrap();
        drop(server);
        assert_eq!(std::io::read_to_string(output).unwrap(), "");
        assert!(marker.exists());
    }
}
