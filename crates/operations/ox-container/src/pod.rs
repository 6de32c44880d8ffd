//! The init process of a Helm chart pod. Runs the server, and makes the ensemble follow
//! `replicaCount` through dynamic reconfiguration (docs/getting-started/kubernetes.md).
//!
//! Invariant: the ensemble alone decides its membership. A pod only requests changes, and stores
//! the result for its next start.

mod announcement;
pub(super) mod backup;
mod key_store;
mod membership;
mod reconfig;
mod scale_up;
mod scaling;
mod server;
mod stale_membership;
mod stored_membership;
mod survey;
mod volume;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ox_command::srvr::Mode;
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::bitnami::{self, ServerPaths};
use super::environment::Environment;
use super::failure::{StartupError, io_error_context};
use super::files;
use announcement::Announcement;
use membership::{LOOPBACK, Membership, PodAddresses};
use reconfig::ReconfigClient;
use scale_up::{ScaleUpCheck, VolumeTrust};
use scaling::{ScalingPlanner, StartPlan};
use server::ServerProcess;
use stale_membership::{Pod0Report, StaleMembershipCheck, Verdict};
use stored_membership::MembershipStore;
use survey::{Confirmation, Survey};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The delay after a failed reconfiguration, which doubles up to the maximum. Each attempt costs the
/// ensemble three transactions.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// How long the server keeps running after SIGTERM. Kubernetes removes the pod from its Services
/// concurrently, and a client that is routed to a deleted pod waits for its connect timeout.
const ENDPOINT_REMOVAL_DELAY: Duration = Duration::from_secs(3);

/// How much longer a leader keeps running, so that it does not transfer leadership to a pod that was
/// deleted in the same scale-down.
const LEADER_STOP_DELAY: Duration = Duration::from_secs(2);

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
    /// The port on which pods tell each other their membership
    #[arg(long, default_value_t = 3889, hide = true)]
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
    ordinal: u8,
    addresses: PodAddresses,
    environment: Environment,
    paths: ServerPaths,
    store: MembershipStore,
    scale_up: ScaleUpCheck,
    /// The result of the previous poll, to log the advice only once.
    previous_trust: VolumeTrust,
    stale_check: StaleMembershipCheck,
    planner: ScalingPlanner,
    client: ReconfigClient,
    server: Option<ServerProcess>,
    retry_delay: Duration,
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
    server::remove_config_files(&paths.conf)?;
    bitnami::root_acl::spawn_acl_setup_if_pending(&paths.data)?;
    let store = MembershipStore::open(&paths, ordinal, read_desired_size(&arguments.replicas)?)?;
    let mut scale_up = ScaleUpCheck::new(ordinal, &arguments.replicas, &paths.data);
    // A backup was restored on purpose, and may have a membership that no pod can learn from another.
    if store.membership() == Membership::UNKNOWN || store.is_restored() {
        scale_up.trust();
    }
    let mut pod = PodSupervisor {
        arguments,
        ordinal,
        addresses: PodAddresses {
            set: set.to_owned(),
            domain: arguments.domain.clone(),
            first_id: arguments.first_id,
            server_ports: arguments.server_ports.clone(),
            client_port: bitnami::client_port(&environment)?,
            scaling_port: arguments.scaling_port,
            has_client_address: environment.is_set("ZOO_CFG_clientPortAddress"),
        },
        scale_up,
        previous_trust: VolumeTrust::Trusted,
        stale_check: StaleMembershipCheck::new(ordinal),
        store,
        planner: ScalingPlanner::new(ordinal),
        client: ReconfigClient::new(&environment)?,
        environment,
        paths,
        server: None,
        retry_delay: MIN_RETRY_DELAY,
        last_message: String::new(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(io_error_context("start", Path::new(name)))?;
    let result = runtime.block_on(pod.supervise());
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    pod.stop_server()?;
    result
}

fn read_desired_size(file: &Path) -> Result<u8, StartupError> {
    let number = files::read_small_file(file)?.trim().parse().ok();
    let refused = || {
        StartupError::Invalid(format!(
            "{} must contain a number from 1 to 255",
            file.display()
        ))
    };
    number.filter(|&number| number > 0).ok_or_else(refused)
}

fn describe_stored(membership: Membership) -> String {
    let Membership { version, size } = membership;
    format!("the stored membership ({size} members, version {version:x})")
}

impl PodSupervisor<'_> {
    /// Supervises the pod's server until SIGTERM or SIGINT is received, or until the server exits.
    async fn supervise(&mut self) -> Result<ExitCode, StartupError> {
        let listen =
            |kind| signal(kind).map_err(io_error_context("listen for", Path::new("signals")));
        let mut terminate = listen(SignalKind::terminate())?;
        let mut interrupt = listen(SignalKind::interrupt())?;
        let mut child = listen(SignalKind::child())?;
        let mut hangup = listen(SignalKind::hangup())?;
        let mut quit = listen(SignalKind::quit())?;
        let stores = key_store::prepare_pem_key_stores(&mut self.environment, &self.paths.conf)?;
        let (announced, latest) = watch::channel(self.announcement());
        let port = self.addresses.scaling_port;
        // The server does not need the port, so another container may be using it.
        announcement::listen(port, latest)
            .unwrap_or_else(|error| eprintln!("cannot answer other pods on port {port}: {error}"));
        loop {
            // A new process has no signal handlers yet, so these signals wait until it has loaded.
            let is_loaded = self.server.as_ref().is_some_and(ServerProcess::is_loaded);
            tokio::select! {
                result = self.reconcile(&announced) => result?,
                _ = child.recv() => {}
                _ = hangup.recv(), if is_loaded => self.signal_server(Signal::HUP),
                _ = quit.recv(), if is_loaded => self.signal_server(Signal::QUIT),
                _ = terminate.recv() => break,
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
        if self.server.is_some() {
            tokio::time::sleep(ENDPOINT_REMOVAL_DELAY).await;
            let mode = server::serving_mode(LOOPBACK, self.addresses.client_port).await;
            if mode == Some(Mode::Leader) {
                tokio::time::sleep(LEADER_STOP_DELAY).await;
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn announcement(&self) -> Announcement {
        Announcement {
            host: self.addresses.host_name(self.ordinal),
            membership: self.store.membership(),
            is_trusted: self.scale_up.is_trusted(),
        }
    }

    fn signal_server(&self, signal: Signal) {
        if let Some(server) = self.server.as_ref().filter(|server| server.is_loaded()) {
            server.signal(signal);
        }
    }

    /// Starts the server or requests the next membership change, and sleeps until the next poll.
    async fn reconcile(
        &mut self,
        announced: &watch::Sender<Announcement>,
    ) -> Result<(), StartupError> {
        let wanted = read_desired_size(&self.arguments.replicas)?;
        self.review_membership(wanted).await?;
        announced.send_replace(self.announcement());
        if let Some(server) = &mut self.server {
            server.poll_loading(self.addresses.client_port).await?;
        }
        let stored = self.store.membership();
        let is_alone = scaling::plan_start(self.ordinal, stored, wanted) == StartPlan::Standalone;
        let is_unconfirmed = !self.scale_up.is_trusted() && !self.store.is_suspended();
        let status = match self.server.as_ref().map(ServerProcess::is_standalone) {
            None if is_unconfirmed => format!(
                "waiting for pod 0 or a running member to answer, because this pod's claim could \
                 be left over from an earlier ensemble. {}",
                self.scale_up.describe_override()
            ),
            None => self.start_server(wanted).await?,
            Some(true) if is_alone => scaling::describe_state(self.ordinal, stored, wanted, true),
            Some(true) => {
                self.server = None;
                self.start_member(&self.addresses.member_settings(stored))?;
                "restarted the standalone server as an ensemble of one, to add members".to_owned()
            }
            Some(false) if is_alone => {
                // A member may have been added in the meantime.
                self.stop_server()?;
                self.start_server(wanted).await?
            }
            Some(false) => self.scale(wanted).await?,
        };
        if status != self.last_message {
            eprintln!("{status}");
            self.last_message = status;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }

    /// Suspends, resumes or discards the membership on the volume. Without one, the pod keeps its
    /// data and joins like a new pod.
    async fn review_membership(&mut self, wanted: u8) -> Result<(), StartupError> {
        let trust = self.scale_up.poll(wanted)?;
        let mut doubt = match trust {
            VolumeTrust::Trusted | VolumeTrust::Unconfirmed => None,
            VolumeTrust::PredatesScaleUp => Some("it predates the scale-up that added this pod"),
            VolumeTrust::ExceedsReplicaCount => Some("this pod exceeds replicaCount"),
        };
        let stored = self.store.on_volume();
        let is_suspended = self.store.is_suspended();
        if doubt.is_none() && stored != Membership::UNKNOWN && self.stale_check.is_pending() {
            let report = Pod0Report::query(&self.addresses, &self.client, is_suspended).await;
            match self.stale_check.on_report(&report, stored, &self.addresses) {
                Verdict::Use => {}
                Verdict::Suspend => {
                    doubt = Some("an unidentified standalone server has pod 0's address")
                }
                Verdict::Discard => {
                    return self.discard_membership("pod 0 serves without this pod");
                }
            }
        }
        let survey = Survey {
            addresses: &self.addresses,
            own_ordinal: self.ordinal,
            replicas: wanted,
        };
        // Empty pods could elect each other before they hear from the pod that has the data.
        let may_bootstrap = self.ordinal == 0 && stored.is_new_ensemble();
        if may_bootstrap && (self.server.is_none() || is_suspended) {
            self.store.persist()?;
            let has_ensemble = survey.finds_ensemble().await;
            doubt = has_ensemble.then_some("another pod belongs to an existing ensemble");
        } else if doubt.is_none() && trust == VolumeTrust::Unconfirmed {
            match survey.confirm(stored).await {
                Some(Confirmation::Confirmed) => self.scale_up.trust(),
                Some(Confirmation::Contradicted) => {
                    return self.discard_membership("another pod has a different one");
                }
                None => {}
            }
        }
        if doubt.is_some() != is_suspended {
            let described = describe_stored(stored);
            if let Some(reason) = doubt {
                eprintln!(
                    "not using {described}, because {reason}; waiting to learn the membership \
                     from another pod"
                );
            } else if self.scale_up.is_trusted() {
                eprintln!("using {described} again");
            }
            self.stop_server()?;
            self.store.set_suspended(doubt.is_some());
        }
        if trust == VolumeTrust::PredatesScaleUp && self.previous_trust != trust {
            eprintln!("{}", self.scale_up.describe_override());
        }
        self.previous_trust = trust;
        Ok(())
    }

    fn discard_membership(&mut self, reason: &str) -> Result<(), StartupError> {
        let described = describe_stored(self.store.on_volume());
        eprintln!("discarding {described}, because {reason}");
        self.stop_server()?;
        self.store.store(Membership::UNKNOWN)?;
        self.scale_up.trust();
        Ok(())
    }

    /// Stops the server, and stores any membership that it has activated since the last poll.
    fn stop_server(&mut self) -> Result<(), StartupError> {
        if self.server.take().is_some() {
            self.store_active_membership()?;
        }
        server::remove_config_files(&self.paths.conf)
    }

    /// Starts the server if it may run. Returns the status line.
    async fn start_server(&mut self, wanted: u8) -> Result<String, StartupError> {
        let stored = self.store.membership();
        let status = scaling::describe_state(self.ordinal, stored, wanted, false);
        // Even beyond `replicaCount`, a pod may be a member that the others need for a quorum.
        let wanted = if self.ordinal < self.store.on_volume().size {
            wanted.max(self.ordinal + 1)
        } else {
            wanted
        };
        let settings = match scaling::plan_start(self.ordinal, stored, wanted) {
            StartPlan::Wait => return Ok(status),
            StartPlan::Standalone => {
                self.store.persist()?;
                self.server = Some(ServerProcess::start_standalone(
                    &self.environment,
                    &self.paths,
                    &self.client,
                )?);
                return Ok(status);
            }
            StartPlan::Member(membership) => self.addresses.member_settings(membership),
            StartPlan::Join => {
                // A server that started now would back off for up to a minute between attempts.
                let (host, port) = (self.addresses.host_name(0), self.addresses.client_port);
                if self.ordinal > 0
                    && server::serving_mode(&host, port).await == Some(Mode::Standalone)
                {
                    return Ok("waiting for pod 0 to see the new replicaCount".to_owned());
                }
                self.addresses.joiner_settings(self.ordinal, wanted)
            }
            StartPlan::AfterPod1(membership) => {
                let (host, port) = (self.addresses.host_name(1), self.addresses.client_port);
                if server::send_srvr(host, port).await.is_none() {
                    return Ok(status);
                }
                self.store.store(membership)?;
                self.addresses.member_settings(membership)
            }
        };
        self.store.persist()?;
        self.start_member(&settings)?;
        Ok(status)
    }

    fn start_member(&mut self, settings: &[(String, String)]) -> Result<(), StartupError> {
        let own_line = self.addresses.server_setting(self.ordinal);
        let server = ServerProcess::start_member(
            &self.environment,
            &self.paths,
            &own_line,
            settings,
            &self.client,
        );
        self.server = Some(server?);
        Ok(())
    }

    /// Requests the next membership change, if it is this pod's turn. Returns the status line.
    async fn scale(&mut self, wanted: u8) -> Result<String, StartupError> {
        if !self.store_active_membership()? {
            return Ok(
                "the membership was changed with reconfig and no longer matches the pods; \
                 revert that change, and scale with replicaCount"
                    .to_owned(),
            );
        }
        let active = self.store.membership();
        let next_size = self.planner.next_size(active, wanted, Instant::now());
        // Zxids after a restore exceed all earlier ones, so this gives the membership a version that
        // no volume from before the restore can outrank.
        let next_size = next_size.or(self.store.is_restored().then_some(active.size));
        let port = self.addresses.client_port;
        // Polling a settled server would only add to its connection metrics.
        let is_settled = active.size == wanted && next_size.is_none();
        let is_serving = is_settled || server::serving_mode(LOOPBACK, port).await.is_some();
        let status = scaling::describe_state(self.ordinal, active, wanted, is_serving);
        if !is_serving {
            return Ok(status);
        }
        let result = match next_size {
            Some(size) => {
                let members = self.addresses.member_lines(size).join(",");
                self.client.reconfigure(port, members, active.version).await
            }
            None if active == Membership::UNKNOWN => self.adopt_static_membership().await,
            None => Ok(()),
        };
        Ok(match result {
            Ok(()) => {
                self.retry_delay = MIN_RETRY_DELAY;
                status
            }
            Err(error) => {
                tokio::time::sleep(self.retry_delay).await;
                self.retry_delay = MAX_RETRY_DELAY.min(self.retry_delay * 2);
                format!("{status}; retrying: {error}")
            }
        })
    }

    /// Restarts a joining server as a member of an ensemble that has a static configuration, as
    /// during a migration. The election protocol does not propagate such a configuration.
    async fn adopt_static_membership(&mut self) -> Result<(), Box<dyn std::error::Error>> {
        let (host, port) = (self.addresses.host_name(0), self.addresses.client_port);
        let config = self.client.fetch_config(&host, port).await?;
        let found = self.addresses.membership_of(&config);
        let found = found.filter(|_| self.addresses.names_pod_0(&config));
        if let Some(found) = found.filter(|found| found.version == 0 && self.ordinal < found.size) {
            self.server = None;
            self.adopt(found).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Copies the server's active configuration to the volume. Returns `false` if its members are
    /// not the first pods of the StatefulSet.
    fn store_active_membership(&mut self) -> Result<bool, StartupError> {
        let known_version = self.store.membership().version;
        let Some(config) = server::read_newer_config(&self.paths.conf, known_version)? else {
            return Ok(true);
        };
        let Some(membership) = self.addresses.membership_of(&config) else {
            return Ok(false);
        };
        self.adopt(membership)?;
        Ok(true)
    }

    /// Stores a membership that comes from the ensemble.
    fn adopt(&mut self, membership: Membership) -> Result<(), StartupError> {
        self.store.store(membership)?;
        self.scale_up.trust();
        self.stale_check.on_membership_learned();
        Ok(())
    }
}
