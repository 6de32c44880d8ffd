//! Finds the running Oxkeeper server of a configuration, and asks it about its next start.
//!
//! Invariant: the port and the token come from the process if it can be inspected, because the
//! configuration may have been edited.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use ox_admin::cluster::{AdminToken, ClusterStatus, Command, MemberStatus};
use ox_cluster::lost_files::own_member;
use ox_cluster::target::Target;
use ox_command::layout::{VERSION_DIR_NAME, is_locked};
use ox_command::session::block_on;
use ox_config::{ClientConfig, ClientSources, Config, ConnectionPurpose, Launch, ServerEndpoint};
use ox_proto::Endpoint;
use ox_server::preflight::{DataDirectory, RunningState};
use ox_server::service::NextStartReport;
use ox_toolkit::oxkeeper_process::OxkeeperProcess;
use tokio::time::timeout;

use super::access::config_file;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct RunningServer {
    /// `None` if this user may not inspect the process.
    pub(super) process: Option<OxkeeperProcess>,
    pub(super) answer: Answer,
    /// Where the server has answered.
    target: Option<Target>,
}

pub(super) enum Answer {
    Report(Box<NextStartReport>),
    /// The alarms of release 0.8, or what a caller without the token may see.
    Alarms(Box<MemberStatus>),
    /// Why the server has not answered.
    Silent(String),
}

impl RunningServer {
    /// Asks `process`, which was started with the file of `launch`, or else the server that runs on
    /// `data_dir`. Returns `None` if there is no such server.
    pub(super) fn ask(
        process: Option<OxkeeperProcess>,
        launch: &Launch,
        data_dir: Option<&Path>,
    ) -> Option<Self> {
        let process = process.or_else(|| OxkeeperProcess::find_on(data_dir?));
        let is_running = process.is_some()
            || data_dir.is_some_and(|dir| is_locked(&dir.join(VERSION_DIR_NAME)))
            || config_file(launch).is_some_and(OxkeeperProcess::is_hidden);
        if !is_running {
            return None;
        }
        let targets = list_targets(process.as_ref(), launch, data_dir);
        let (answer, target) = match within_timeout(ask_first(targets)) {
            Ok((answer, target)) => (answer, Some(target)),
            Err(reason) => (Answer::Silent(reason), None),
        };
        Some(Self {
            process,
            answer,
            target,
        })
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref()?.pid()
    }

    /// Returns the server's state. What neither its answer nor its process shows is taken from `next`.
    pub(super) fn state(&self, next: &Config) -> RunningState {
        let mut state = RunningState::assumed_from(next);
        match &self.answer {
            Answer::Report(report) => return report.state.clone(),
            Answer::Alarms(own) => state.id = own.id,
            Answer::Silent(_) => {}
        }
        if let Some(process) = &self.process
            && let Some((first, last)) = process
                .locked_dirs()
                .next()
                .zip(process.locked_dirs().last())
        {
            state.data_dir = DataDirectory::of_version_dir(first);
            state.data_log_dir = DataDirectory::of_version_dir(last);
        }
        state
    }

    /// Returns what has raised the files alarm.
    pub(super) fn files_alarm(&self) -> Option<String> {
        match &self.answer {
            Answer::Report(report) => report.lost_file.clone(),
            Answer::Alarms(own) => own.lost_file().map(str::to_owned),
            Answer::Silent(_) => None,
        }
    }

    pub(super) fn fetch_status(&self) -> Option<ClusterStatus> {
        let target = self.target.as_ref()?;
        let mut status = within_timeout(target.execute(&Command::Status)).ok()?;
        own_member(&mut status)?.address = Some(target.endpoint().to_string());
        Some(status)
    }
}

fn within_timeout<T>(call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let outcome = block_on(async { timeout(ANSWER_TIMEOUT, call).await });
    let outcome = outcome.map_err(|error| error.to_string())?;
    outcome.map_err(|_| format!("no response within {} s", ANSWER_TIMEOUT.as_secs()))?
}

/// Returns the answer of the first target that gives one, or else the first failure.
async fn ask_first(targets: Vec<Target>) -> Result<(Answer, Target), String> {
    let mut failure = None;
    for target in targets {
        if let Ok(report) = target.execute(&Command::NextStart).await {
            return Ok((Answer::Report(report), target));
        }
        match target.execute(&Command::Status).await {
            Ok(mut status) => {
                if let Some(own) = own_member(&mut status) {
                    return Ok((Answer::Alarms(Box::new(own.clone())), target));
                }
            }
            Err(reason) => failure = failure.or(Some(reason)),
        }
    }
    Err(failure.unwrap_or_else(|| "it has no client port that this command can reach".to_owned()))
}

/// Returns the ways in which the server's client port may be reached, the most likely one first.
fn list_targets(
    process: Option<&OxkeeperProcess>,
    launch: &Launch,
    data_dir: Option<&Path>,
) -> Vec<Target> {
    let named =
        config_file(launch).and_then(|_| ServerEndpoint::from_sources(&launch.sources).ok());
    let tls = named.as_ref().and_then(|named| load_tls(named, launch));
    let mut ports = Vec::new();
    if let Some(process) = process {
        let listening = list_addresses(process);
        let mut addresses = listening.iter();
        let unchanged = addresses.find(|address| {
            named
                .as_ref()
                .is_some_and(|named| named.port == address.port())
        });
        // A server binds its client ports before the others.
        if let Some(address) = unchanged.or(listening.first()) {
            let endpoint = Endpoint::new(address.ip().to_string(), address.port());
            ports.extend(tls.map(|tls| (endpoint.clone(), tls)));
            ports.push((endpoint, ClientConfig::default()));
        }
    } else if let Some(named) = named {
        let client = if named.secure {
            tls
        } else {
            Some(ClientConfig::default())
        };
        ports.extend(client.map(|client| (Endpoint::new(named.host, named.port), client)));
    }
    let dirs = process
        .map(OxkeeperProcess::data_dir_candidates)
        .unwrap_or_default();
    let mut dirs = dirs.iter().map(AsRef::as_ref).chain(data_dir);
    let token = dirs.find_map(|dir: &Path| AdminToken::read(&dir.join(AdminToken::FILE_NAME)).ok());
    let to_target = |(endpoint, client)| Target::new(endpoint, client, Vec::new(), token.clone());
    ports.into_iter().map(to_target).collect()
}

/// Returns the addresses at which this process reaches the server's ports, in the order of their
/// descriptors.
fn list_addresses(process: &OxkeeperProcess) -> Vec<SocketAddr> {
    let platform = ox_platform::current();
    let listening = process
        .pid()
        .and_then(|pid| platform.listening_addresses(pid));
    let mut addresses = listening.unwrap_or_default();
    for address in &mut addresses {
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
    }
    if process.has_other_network() {
        addresses.retain(|address| !address.ip().is_loopback());
    }
    addresses
}

/// Returns the settings for a port that requires TLS, with the server's own certificate.
fn load_tls(named: &ServerEndpoint, launch: &Launch) -> Option<ClientConfig> {
    if !named.secure {
        return None;
    }
    let sources = ClientSources {
        secure: Some(true),
        server_stores: named.server_stores.clone(),
        ..launch.sources.to_client_sources()
    };
    ClientConfig::load(&sources, ConnectionPurpose::FourLetterWord, None).ok()
}
