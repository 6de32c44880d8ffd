//! Predicts the next start of a server, for `serve --check-config` and the doctor.
//!
//! This binary checks the configuration. A running Oxkeeper is asked what only it knows, and an error
//! from either side refuses.
//!
//! Invariant: unless the next start has other options than the running server, file access is left to
//! that server, so that the caller's directory and privileges cause no error.

mod access;
mod data;
mod obstacle;
mod peers;
mod running_server;
mod verdict;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use ox_config::{Config, ConfigErrors, Launch, WarningKind};
use ox_server::health::Problem;
use ox_server::preflight::find_port_clash;
use ox_server::service::{NextStartReport, RestartObstacle};
use ox_toolkit::apache_process::{find_apache_log_dir, find_apache_server};
use ox_toolkit::oxkeeper_process::OxkeeperProcess;

use crate::id::Id;
use access::{ROOT, config_file, describe_server_user, find_server_pid};
use running_server::{Answer, RunningServer};

pub(crate) use access::check_dirs_as_owner;
pub use access::{check_as_caller, check_as_server};
pub(crate) use obstacle::EXIT_CONFIG;
pub use obstacle::Obstacle;
pub use peers::{PeerCertificate, has_unknown_host};
pub use verdict::{Caller, Verdict};

/// The settings of the next start, and what keeps it from working.
pub struct NextStart {
    pub launch: Launch,
    /// The errors exclude files that only the caller cannot read, so there may be none.
    pub config: Result<Config, ConfigErrors>,
    /// The running server's working directory, if `launch` was taken from its process.
    pub working_dir: Option<PathBuf>,
    pub verdict: Verdict,
}

/// Checks the next start. Unless `launch` has options or names a draft, those of the running server
/// replace it, and this process is in that server's working directory until the check ends.
pub fn check_next_start(mut launch: Launch, repair_from_peers: bool, caller: Caller) -> NextStart {
    let path = config_file(&launch).and_then(|path| std::path::absolute(path).ok());
    let process = path.as_deref().and_then(OxkeeperProcess::find_started_with);
    let has_no_options =
        path.is_some() && caller != Caller::RestartScript && !launch.has_explicit_options();
    let mut verdict = Verdict::default();
    let mut entered = None;
    if has_no_options && let Some((process, path)) = process.as_ref().zip(path.as_ref()) {
        entered = Some(EnteredDirectory::enter(&process.working_dir()));
        // The environment files are beside the server's own path, of which the caller may name a link.
        let own_path = process
            .config_argument(path)
            .and_then(|word| std::path::absolute(word).ok());
        let path = own_path
            .as_ref()
            .filter(|own| own.is_file())
            .unwrap_or(path);
        match process.to_launch(path.to_string_lossy().into_owned()) {
            Ok(adopted) => {
                launch = adopted;
                // The server has applied its JMX exporter, and has logged any other agent.
                launch
                    .options
                    .retain(|option| !option.text.starts_with("-javaagent:"));
            }
            Err(error) => {
                let what = Launch::describe_error(error).to_string();
                let obstacle = Obstacle::new(Id::Cfg2, what, EXIT_CONFIG);
                verdict.obstacles.push(obstacle);
                launch = Launch::direct(Vec::new(), vec![path.to_string_lossy().into_owned()]);
            }
        }
    }
    let mut config = launch.load();
    let data_dir = match &mut config {
        Ok(config) => {
            config.repair_from_peers = repair_from_peers;
            let clash = find_port_clash(config);
            verdict.obstacles.extend(clash.as_ref().map(Obstacle::from));
            Some(config.data_dir.clone())
        }
        Err(_) => path.as_deref().and_then(ox_config::read_data_dir),
    };
    let server = RunningServer::ask(process, &launch, data_dir.as_deref());
    let is_third_user = |server: &RunningServer| {
        let user = ox_platform::current().file_user();
        let owner = data_dir.as_ref().and_then(|dir| dir.metadata().ok());
        server.process.is_none() && user != ROOT && owner.is_none_or(|dir| dir.uid() != user)
    };
    let has_same_options = has_no_options
        && !launch.has_new_properties()
        && (entered.is_some() || server.as_ref().is_some_and(is_third_user));
    let mut check = Check {
        launch: &launch,
        data_dir: data_dir.as_deref(),
        caller,
        has_same_launcher: entered.is_some(),
        has_same_options,
        verdict,
    };
    match (&server, &config) {
        (Some(server), _) => check.check_running(server, &mut config),
        (None, Ok(config)) => check.check_without_oxkeeper(config),
        (None, Err(_)) => {}
    }
    let verdict = check.verdict;
    NextStart {
        launch,
        config,
        working_dir: entered.as_ref().map(|entered| entered.current.clone()),
        verdict,
    }
}

struct Check<'a> {
    launch: &'a Launch,
    /// The next `dataDir`, which an invalid configuration can name too.
    data_dir: Option<&'a Path>,
    caller: Caller,
    /// Whether the next start has the launcher and the user of the running server.
    has_same_launcher: bool,
    /// Whether the next start has the options and the user of the running server.
    has_same_options: bool,
    verdict: Verdict,
}

impl Check<'_> {
    /// Checks the start of a server that is stopped, or that runs Apache ZooKeeper.
    fn check_without_oxkeeper(&mut self, next: &Config) {
        let is_standalone = next.ensemble.is_none();
        let log_dir = config_file(self.launch).and_then(find_apache_log_dir);
        if let Some(log_dir) = log_dir.filter(|_| is_standalone) {
            data::check_apache(&log_dir, next, &mut self.verdict);
        }
        self.check_access(next);
        // The script starts a stopped server anyway, which then reports its own errors.
        let is_thorough = self.caller == Caller::CheckConfig
            && is_standalone
            && find_apache_server(&next.data_dir).is_none();
        if self.caller != Caller::Doctor && !self.verdict.has_error() {
            let obstacle = data::check_stored(next, is_thorough, &mut self.verdict);
            self.verdict.obstacles.extend(obstacle);
        }
    }

    fn check_running(&mut self, server: &RunningServer, config: &mut Result<Config, ConfigErrors>) {
        self.verdict.is_running = true;
        self.verdict.pid = server.pid();
        let has_answered = !matches!(server.answer, Answer::Silent(_));
        let is_left_to_server = self.has_same_options && has_answered;
        if is_left_to_server && let Err(errors) = config {
            let denied = errors
                .problems
                .extract_if(.., |problem| problem.is_permission_denied());
            self.verdict.unchecked.extend(denied.map(|problem| {
                format!("the configuration was not checked as this user: {problem}")
            }));
        }
        let next = config.as_ref().ok();
        data::check_running(server, next, self.data_dir, self.caller, &mut self.verdict);
        // The doctor reports this with the status.
        if has_answered && self.caller != Caller::Doctor {
            let obstacle = next.and_then(peers::check_certificates);
            self.verdict.obstacles.extend(obstacle);
        }
        let is_invalid = config
            .as_ref()
            .is_err_and(|errors| !errors.problems.is_empty());
        let mut has_unexplained_alarm = false;
        match &server.answer {
            Answer::Report(report) => {
                if !is_left_to_server && let Some(next) = next {
                    self.check_access(next);
                }
                return self.add_own_preflight(report, next, is_invalid);
            }
            Answer::Alarms(own) => {
                let mut problems = own.problems.iter();
                let alarm = problems.find(|problem| matches!(problem, Problem::Restart { .. }));
                if !is_invalid && let Some(alarm) = alarm.map(Problem::describe_facts) {
                    has_unexplained_alarm = true;
                    self.add_from_server(Obstacle::new(Id::Start1, alarm, EXIT_CONFIG));
                }
                // The doctor reports this with the status.
                if self.caller != Caller::Doctor && own.problems.contains(&Problem::Hidden) {
                    has_unexplained_alarm = true;
                    let what = "the server has a problem that only its user or root may see, which can be the restart alarm";
                    self.add_from_server(Obstacle::new(Id::Start1, what, EXIT_CONFIG));
                }
            }
            Answer::Silent(reason) => self.verdict.silence = Some(reason.clone()),
        }
        let Some(next) = next else { return };
        let known = self.verdict.obstacles.len();
        self.check_access(next);
        if is_left_to_server {
            // The alarm follows a change by several seconds, but is the better judge.
            let found = self.verdict.obstacles.split_off(known).into_iter();
            self.verdict
                .obstacles
                .extend(found.map(Obstacle::into_warning));
        }
        let is_decided = self.verdict.has_error() || self.verdict.rescue.is_some();
        if self.caller != Caller::Doctor && !is_decided && check_as_caller(next).is_none() {
            // Only the data shows TTL nodes, and whether a silent server is a member.
            let obstacle = match next.ensemble {
                None if !has_answered => data::check_standalone_start(next, &mut self.verdict),
                None => data::check_stored(next, has_unexplained_alarm, &mut self.verdict),
                Some(_) => data::check_stored(next, false, &mut self.verdict),
            };
            if let Some(obstacle) = obstacle {
                if obstacle.finding.is_data_loss() {
                    self.verdict.rescue = Some(data::GENERAL_RESCUE.to_owned());
                }
                self.verdict.obstacles.push(obstacle);
            }
        }
    }

    /// Adds the result of the server's own preflight, unless this side has judged the same thing.
    fn add_own_preflight(
        &mut self,
        report: &NextStartReport,
        next: Option<&Config>,
        is_invalid: bool,
    ) {
        let Some(found) = &report.obstacle else {
            return;
        };
        let mut obstacle = Obstacle::from(found);
        match found {
            RestartObstacle::InvalidConfig { .. } if is_invalid => return,
            RestartObstacle::PortClash { .. } if next.is_some() => return,
            // New options do not help if they name the rejected certificate too.
            RestartObstacle::RejectedRenewal { .. }
                if next.is_some_and(has_faulty_quorum_certificate) =>
            {
                return self.verdict.obstacles.push(obstacle);
            }
            // The new options are in the file that cannot be read.
            RestartObstacle::UnreadableEnvFile { .. } if self.has_same_launcher => {
                return self.verdict.obstacles.push(obstacle);
            }
            RestartObstacle::InaccessibleData { .. } | RestartObstacle::UnwritableFile { .. } => {
                obstacle.finding.what += &describe_server_user(report.user);
            }
            _ => {}
        }
        self.add_from_server(obstacle);
    }

    /// Adds an obstacle that the server has found with its own options and user.
    fn add_from_server(&mut self, mut obstacle: Obstacle) {
        if self.has_same_options {
            self.verdict.obstacles.push(obstacle);
        } else if !self.verdict.has_error() {
            let what = &mut obstacle.finding.what;
            *what = format!("the running server reports that {what}");
            self.verdict.obstacles.push(obstacle.into_warning());
        }
    }

    /// Checks the files without the server's help.
    fn check_access(&mut self, next: &Config) {
        if self.caller != Caller::Doctor && !self.has_same_options {
            if let Some(obstacle) = check_as_caller(next) {
                return self.verdict.obstacles.push(obstacle);
            }
            if self.caller == Caller::RestartScript || ox_platform::current().file_user() != ROOT {
                return;
            }
            if find_server_pid(self.launch).is_none() {
                let owner = next.data_dir.metadata().map_or(ROOT, |dir| dir.uid());
                self.verdict.assumed_user = Some(owner);
            }
        }
        match check_as_server(self.launch, next) {
            Ok(obstacles) => self.verdict.obstacles.extend(obstacles),
            Err(unchecked) => self.verdict.unchecked.push(unchecked),
        }
    }
}

fn has_faulty_quorum_certificate(config: &Config) -> bool {
    config.warnings.iter().any(|warning| {
        matches!(
            warning.kind,
            WarningKind::Certificate | WarningKind::WrongHost
        ) && warning.key.contains("ssl.quorum.keyStore.")
    })
}

/// Changes the working directory of this process until it is dropped.
struct EnteredDirectory {
    previous: Option<PathBuf>,
    current: PathBuf,
}

impl EnteredDirectory {
    fn enter(dir: &Path) -> Self {
        let previous = std::env::current_dir().ok();
        // A server whose user may not enter its directory has no relative path.
        let _ = std::env::set_current_dir(dir);
        Self {
            previous,
            current: dir.canonicalize().unwrap_or_else(|_| dir.to_owned()),
        }
    }
}

impl Drop for EnteredDirectory {
    fn drop(&mut self) {
        // The same holds for the caller.
        let _ = self.previous.as_ref().map(std::env::set_current_dir);
    }
}
