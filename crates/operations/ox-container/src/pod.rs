//! The init process of a Helm chart pod. Runs the server with the membership that the pods have
//! agreed on, and restarts it when that changes (docs/getting-started/kubernetes.md).
//!
//! Invariant: a pod persists a new membership version (a [`VersionedMembership`]), and stops the server that used
//! the previous one, before it reports the new version or serves with it.

pub(super) mod backup;
mod key_store;
mod peers;
mod scaling;
mod server;
mod volume;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::bitnami::{self, ServerPaths};
use super::environment::Environment;
use super::failure::{StartupError, io_error_context};
use super::files;
use scaling::{ScalingReport, VersionedMembership};
use server::ServerProcess;

/// The interval at which peers are polled during a membership change.
const SCALING_POLL_INTERVAL: Duration = Duration::from_millis(250);
const STEADY_POLL_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct PodArgs {
    /// The pod name, ending in its ordinal
    #[arg(long)]
    name: String,
    /// The domain of the headless service
    #[arg(long)]
    domain: String,
    /// A file containing the desired number of members
    #[arg(long)]
    replicas: PathBuf,
    /// The server ID of pod 0
    #[arg(long)]
    first_id: u32,
    /// The quorum and election ports, such as 2888:3888
    #[arg(long)]
    server_ports: String,
    /// The port on which pods exchange their scaling state
    #[arg(long)]
    scaling_port: u16,
    /// The mount point of the data volume
    #[arg(long)]
    volume: PathBuf,
    /// The dataDir, relative to the volume
    #[arg(long)]
    data_dir: PathBuf,
}

struct PodSupervisor<'a> {
    arguments: &'a PodArgs,
    /// The name of the StatefulSet.
    set: &'a str,
    ordinal: u8,
    environment: Environment,
    paths: ServerPaths,
    server: Option<ServerProcess>,
    report: watch::Sender<ScalingReport>,
    /// The last status line logged, to avoid repeating it.
    last_message: String,
}

pub(super) fn run(arguments: &PodArgs, environment: Environment) -> Result<ExitCode, StartupError> {
    let name = &arguments.name;
    let parts = name
        .rsplit_once('-')
        .and_then(|(set, number)| Some((set, number.parse().ok()?)));
    let (set, ordinal) = parts
        .ok_or_else(|| StartupError::Invalid(format!("{name:?} is not a StatefulSet pod name")))?;
    let paths = ServerPaths {
        data: arguments.volume.join(&arguments.data_dir),
        ..ServerPaths::defaults(&environment)?
    };
    let id = u64::from(arguments.first_id) + u64::from(ordinal);
    volume::validate_volume(&arguments.volume, &paths, id)?;
    bitnami::prepare_data_dirs(&environment, &paths, id, ordinal == 0)?;
    bitnami::root_acl::spawn_acl_setup_if_pending(&paths.data)?;
    let report = watch::Sender::new(ScalingReport {
        stage: volume::read_membership(&paths)?,
        ..ScalingReport::default()
    });
    let mut pod = PodSupervisor {
        arguments,
        set,
        ordinal,
        environment,
        paths,
        server: None,
        report,
        last_message: String::new(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(io_error_context("start", Path::new(name)))?;
    let result = runtime.block_on(pod.supervise());
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

impl PodSupervisor<'_> {
    /// Supervises the pod's server until SIGTERM or SIGINT is received, or until the server exits.
    async fn supervise(&mut self) -> Result<ExitCode, StartupError> {
        let listen =
            |kind| signal(kind).map_err(io_error_context("listen for", Path::new("signals")));
        let mut terminate = listen(SignalKind::terminate())?;
        let mut interrupt = listen(SignalKind::interrupt())?;
        let mut child = listen(SignalKind::child())?;
        peers::serve_scaling_report(
            self.arguments.scaling_port,
            &self.pod_host_name(self.ordinal),
            &self.report,
        )?;
        let stores = key_store::prepare_pem_key_stores(&mut self.environment, &self.paths.conf)?;
        loop {
            tokio::select! {
                result = self.reconcile() => result?,
                _ = child.recv() => {}
                _ = terminate.recv() => return Ok(ExitCode::SUCCESS),
                _ = interrupt.recv() => return Ok(ExitCode::SUCCESS),
            }
            if let Some(code) = self.server.as_mut().and_then(ServerProcess::exit_code) {
                return Ok(code);
            }
            for store in &stores {
                store
                    .rewrite_if_changed()
                    .unwrap_or_else(|error| eprintln!("{error}"));
            }
        }
    }

    /// Polls the other pods, applies any membership change, and sleeps until the next poll.
    async fn reconcile(&mut self) -> Result<(), StartupError> {
        let wanted = self.read_desired_size()?;
        let is_serving = match &self.server {
            Some(server) => server.is_serving().await,
            None => false,
        };
        let own = ScalingReport {
            is_serving,
            wanted,
            ..*self.report.borrow()
        };
        self.report.send_replace(own);
        let count = own.stage.map_or(wanted, |stage| stage.size.max(wanted));
        let hosts = (0..count.max(self.ordinal.saturating_add(1)))
            .map(|ordinal| self.pod_host_name(ordinal));
        let mut reports = peers::fetch_reports(hosts, self.arguments.scaling_port).await;
        if let Some(report) = reports.get_mut(usize::from(self.ordinal)) {
            *report = Some(own);
        }
        let has_data = files::has_data(&self.paths.data);
        let next = scaling::select_membership(self.ordinal, own.stage, has_data, wanted, &reports);
        if let Some(stage) = next {
            if next != own.stage {
                self.server = None;
                volume::store_membership(&self.paths, stage)?;
                self.report.send_replace(ScalingReport {
                    stage: next,
                    is_serving: false,
                    wanted,
                });
            }
            if self.server.is_none()
                && scaling::can_start_server(self.ordinal, stage, wanted, &reports)
            {
                self.start_server(stage)?;
            }
        }
        self.log_status(scaling::describe_scaling_state(self.ordinal, next, wanted));
        let is_settled =
            self.report.borrow().is_serving && next.is_some_and(|stage| stage.size == wanted);
        tokio::time::sleep(if is_settled {
            STEADY_POLL_INTERVAL
        } else {
            SCALING_POLL_INTERVAL
        })
        .await;
        Ok(())
    }

    fn read_desired_size(&self) -> Result<u8, StartupError> {
        let file = &self.arguments.replicas;
        let number = files::read_small_file(file)?.trim().parse().ok();
        let refused = || {
            StartupError::Invalid(format!(
                "{} must contain a number from 1 to 255",
                file.display()
            ))
        };
        number.filter(|&number| number > 0).ok_or_else(refused)
    }

    fn pod_host_name(&self, ordinal: u8) -> String {
        format!("{}-{ordinal}.{}", self.set, self.arguments.domain)
    }

    fn start_server(&mut self, membership: VersionedMembership) -> Result<(), StartupError> {
        let member = |ordinal| {
            let id = u64::from(self.arguments.first_id) + u64::from(ordinal);
            format!(
                "{}:{}::{id} ",
                self.pod_host_name(ordinal),
                self.arguments.server_ports
            )
        };
        let members: String = (0..membership.size).map(member).collect();
        self.environment.set("ZOO_SERVERS", &members);
        self.server = Some(ServerProcess::start(&self.environment, &self.paths)?);
        Ok(())
    }

    fn log_status(&mut self, line: String) {
        if line != self.last_message {
            eprintln!("{line}");
            self.last_message = line;
        }
    }
}
