//! Repeats the preflight while the server runs: periodically for the restart alarm, and on request.
//!
//! Invariants: the check has a thread of its own, so a hung file delays nothing else. It uses no
//! network, and loads no data.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_config::{
    Config, ConfigErrors, EnvironmentVariables, FileStamps, HostLookups, Launch, ProblemKind,
    read_my_id,
};
use ox_txnlog::DirError;
use serde::{Deserialize, Serialize};
use tracing::Level;

use crate::context::ServerContext;
use crate::error::ServeError;
use crate::events::{Event, EventKind};
use crate::monitor_thread::MonitorThread;
use crate::preflight::{RunningState, check_files, find_port_clash};
use crate::restart_alarm::{GRACE_PERIOD, RecordedStart, RestartObstacle, RestartRemedy};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// What a running server knows about its next start. The texts name files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NextStartReport {
    /// What has raised the files alarm, if it is active.
    pub lost_file: Option<String>,
    pub state: RunningState,
    /// How a start with the server's own options would differ from `state`.
    pub changes: Vec<RestartObstacle>,
    /// What else such a start would fail on.
    pub obstacle: Option<RestartObstacle>,
    /// The user as whom the files were checked.
    pub user: u32,
}

impl NextStartReport {
    /// Checks the server's files and runs its preflight now. Blocks on the disk.
    pub fn collect(context: &ServerContext) -> Self {
        let lost_file = context.storage.dirs.inventory().check_until_conclusive();
        let state = read_running_state(context);
        let (changes, checked) = match load_next_config(context).0 {
            Ok(next) => {
                let checked = check_start(context, &next, &mut FileStamps::default());
                let checked = checked.and_then(|()| check_renewal(context));
                (state.compare(&next), checked)
            }
            Err(obstacle) => (Vec::new(), Err(obstacle)),
        };
        Self {
            lost_file: lost_file.map(|fault| fault.to_string()),
            state,
            changes,
            obstacle: checked.err().filter(|_| has_free_descriptor()),
            user: ox_platform::current().file_user(),
        }
    }
}

/// Updates the metric, and logs a change. Another thread calls this, because the check may hang.
pub(crate) fn publish(context: &ServerContext) {
    let problem = context.restart_alarm.problem();
    let gauge = &context.metrics.ext_restart_alarm;
    gauge.set(Some(problem.is_some().into()));
    let reported = std::mem::replace(
        &mut context.restart_alarm.state.lock().reported,
        problem.clone(),
    );
    let (level, message) = match problem {
        _ if problem == reported => return,
        Some(problem) => (
            Level::ERROR,
            format!("restart alarm raised: {problem} (oxkeeper doctor explain START-1)"),
        ),
        None => (Level::INFO, "restart alarm cleared".to_owned()),
    };
    let event = Event::new(EventKind::Alarm, message);
    context.events.emit(level, event);
}

/// How a server was started, and the files that its configuration came from.
pub(crate) struct WatchedLaunch {
    pub(crate) launch: Launch,
    pub(crate) files: FileStamps,
}

/// Starts the checks. Without `launch`, the next start is assumed to have the same configuration.
pub(crate) fn spawn_preflight_monitor(
    context: &Arc<ServerContext>,
    launch: Option<WatchedLaunch>,
) -> io::Result<MonitorThread> {
    let mut monitor = PreflightMonitor {
        loaded_from: FileStamps::default(),
        next: Ok(context.config.clone()),
        loaded_at: Instant::now(),
        passed_with: None,
        failing_since: None,
    };
    if let Some(WatchedLaunch { launch, files }) = launch {
        monitor.loaded_from = files;
        let mut env_files = launch.env_file_candidates();
        env_files.retain(|path| path.is_file() && File::open(path).is_ok());
        let start = &context.restart_alarm.start;
        start.get_or_init(|| RecordedStart { launch, env_files });
    }
    MonitorThread::spawn("Preflight", context, move |context| {
        let state = &context.restart_alarm.state;
        state.lock().checking_since = Some(Instant::now());
        let outcome = monitor.check(context);
        let is_conclusive = outcome.is_ok() || has_free_descriptor();
        let mut state = state.lock();
        state.checking_since = None;
        if is_conclusive {
            state.problem = monitor.confirm(outcome);
        }
        CHECK_INTERVAL
    })
}

struct PreflightMonitor {
    /// The configuration of the next start, or why it cannot be loaded.
    next: Result<Config, RestartObstacle>,
    loaded_from: FileStamps,
    loaded_at: Instant,
    /// The files with which the last check has passed.
    passed_with: Option<FileStamps>,
    failing_since: Option<Instant>,
}

impl PreflightMonitor {
    /// Repeats the parts of the preflight whose files have changed, or that have failed.
    fn check(&mut self, context: &ServerContext) -> Result<(), RestartObstacle> {
        // Opening a key store can take a second, so a failure is retried rarely.
        let is_retry_due = self.next.is_err() && self.loaded_at.elapsed() >= GRACE_PERIOD;
        if is_retry_due || self.loaded_from.has_changed() {
            self.loaded_at = Instant::now();
            (self.next, self.loaded_from) = load_next_config(context);
            self.passed_with = None;
        }
        let next = self.next.as_ref().map_err(RestartObstacle::clone)?;
        let changes = read_running_state(context).compare(next);
        if let Some(change) = changes.into_iter().next() {
            return Err(change);
        }
        if self
            .passed_with
            .as_ref()
            .is_none_or(FileStamps::has_changed)
        {
            self.passed_with = None;
            let mut files = FileStamps::default();
            check_start(context, next, &mut files)?;
            self.passed_with = Some(files);
        }
        check_renewal(context)
    }

    /// Returns the problem of a check if the checks have been failing for the grace period.
    fn confirm(&mut self, outcome: Result<(), RestartObstacle>) -> Option<RestartObstacle> {
        let Err(problem) = outcome else {
            self.failing_since = None;
            return None;
        };
        let since = self.failing_since.get_or_insert_with(Instant::now);
        (since.elapsed() >= GRACE_PERIOD).then_some(problem)
    }
}

/// Without a free descriptor, a failure says nothing about the files.
fn has_free_descriptor() -> bool {
    File::open("/dev/null").is_ok()
}

fn read_running_state(context: &ServerContext) -> RunningState {
    let database = context.storage.database.read();
    let has_ttl_nodes = database.tree.ttl_nodes(0).next().is_some();
    drop(database);
    let members = context.status.lock().members.clone();
    let members = members.as_ref().map(|(config, _)| &**config);
    RunningState::of_server(&context.config, members, has_ttl_nodes)
}

/// Returns the configuration of the next start, and the files on which it depends.
fn load_next_config(context: &ServerContext) -> (Result<Config, RestartObstacle>, FileStamps) {
    let running = &context.config;
    let Some(start) = context.restart_alarm.start.get() else {
        return (Ok(running.clone()), FileStamps::default());
    };
    let launch = start.launch.repeat();
    let (loaded, files) = launch.load_with_stamps(HostLookups::Disabled);
    let loaded = loaded.or_else(|errors| {
        if is_only_unlisted(&errors, running)
            && std::env::var_os(EnvironmentVariables::WRITES_MEMBERS).is_some()
        {
            return Ok(running.clone());
        }
        let problem = &errors.problems[0];
        let remedy = if problem.is_permission_denied() {
            Some(RestartRemedy::NewGroups)
        } else {
            let has_option = launch.has_option_for(problem);
            has_option.then_some(RestartRemedy::NewOptions)
        };
        let cause = problem.to_string();
        Err(RestartObstacle::InvalidConfig { cause, remedy })
    });
    (loaded, files)
}

/// Returns whether the only error is that no server line has the running member's ID. A reconfiguration
/// writes such a file while the member is joining or leaving.
fn is_only_unlisted(errors: &ConfigErrors, running: &Config) -> bool {
    let mut problems = errors.problems.iter();
    let own = running.ensemble.as_ref().map(|ensemble| ensemble.id);
    problems.all(|problem| problem.kind == ProblemKind::MyId)
        && own.is_some_and(|own| read_my_id(&running.data_dir) == Some(own))
}

/// Checks what a start with `next` needs, and adds the files on which the result depends to `stamps`.
fn check_start(
    context: &ServerContext,
    next: &Config,
    stamps: &mut FileStamps,
) -> Result<(), RestartObstacle> {
    let start = context.restart_alarm.start.get();
    for path in start.iter().flat_map(|start| &start.env_files) {
        stamps.record(path);
        // The scripts skip a file that does not exist.
        if path.is_file()
            && let Err(error) = File::open(path)
        {
            return Err(RestartObstacle::UnreadableEnvFile {
                path: path.display().to_string(),
                cause: error.to_string(),
                remedy: find_remedy(&error),
            });
        }
    }
    if let Some(clash) = find_port_clash(next) {
        return Err(clash);
    }
    check_files(next, stamps).map_err(|error| to_obstacle(&error))
}

fn check_renewal(context: &ServerContext) -> Result<(), RestartObstacle> {
    match context.restart_alarm.state.lock().rejected_renewal.clone() {
        Some(rejection) => Err(RestartObstacle::RejectedRenewal { rejection }),
        None => Ok(()),
    }
}

fn to_obstacle(error: &ServeError) -> RestartObstacle {
    let cause = error.describe_cause();
    match error {
        ServeError::AuditLog { source, .. } | ServeError::Backup { source, .. } => {
            let remedy = find_remedy(source);
            RestartObstacle::UnwritableFile { cause, remedy }
        }
        ServeError::Dirs(DirError::Io(failure)) => {
            let remedy = find_remedy(&failure.source);
            RestartObstacle::InaccessibleData { cause, remedy }
        }
        _ => RestartObstacle::InvalidData { cause },
    }
}

fn find_remedy(error: &io::Error) -> Option<RestartRemedy> {
    (error.kind() == ErrorKind::PermissionDenied).then_some(RestartRemedy::NewGroups)
}
