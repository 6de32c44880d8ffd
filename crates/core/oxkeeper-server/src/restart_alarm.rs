//! Repeats the preflight while the server runs, and raises an alarm if the next start would fail.
//!
//! Invariants: the check has a thread of its own, so a hung file delays nothing else, and it uses no
//! network. Readers of the alarm only see the last result. The alarm changes nothing else.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_config::{
    Config, ConfigErrors, EnvironmentVariables, FileStamps, HostLookups, Launch, ProblemKind,
    read_my_id,
};
use parking_lot::Mutex;
use tracing::Level;

use crate::context::ServerContext;
use crate::events::{Event, EventKind};
use crate::monitor_thread::MonitorThread;
use crate::preflight::check_files;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// How long a failure must last. A renewal may replace two files a few seconds apart.
const GRACE_PERIOD: Duration = Duration::from_secs(15);

/// The result of the latest checks.
#[derive(Default)]
pub struct RestartAlarm(Mutex<AlarmState>);

#[derive(Default)]
struct AlarmState {
    problem: Option<String>,
    /// When the running check began.
    checking_since: Option<Instant>,
    /// The problem that was last logged.
    reported: Option<String>,
    /// Why the server does not use the TLS stores that the next start would load.
    rejected_renewal: Option<String>,
}

impl RestartAlarm {
    /// Records whether a renewal is being rejected, which the next check takes into account.
    pub(crate) fn set_rejected_renewal(&self, rejection: Option<String>) {
        self.0.lock().rejected_renewal = rejection;
    }

    /// Returns why the alarm is raised, if it is. The text names files.
    pub fn problem(&self) -> Option<String> {
        let state = self.0.lock();
        let is_hung = |since: Instant| since.elapsed() >= GRACE_PERIOD;
        if state.checking_since.is_some_and(is_hung) {
            let seconds = GRACE_PERIOD.as_secs();
            return Some(format!(
                "reading the files that the next start needs has taken over {seconds} s"
            ));
        }
        state.problem.clone()
    }
}

/// Updates the metric, and logs a change. Another thread calls this, because the check may hang.
pub(crate) fn publish(context: &ServerContext) {
    let problem = context.restart_alarm.problem();
    let gauge = &context.metrics.ext_restart_alarm;
    gauge.set(Some(problem.is_some().into()));
    let reported = std::mem::replace(
        &mut context.restart_alarm.0.lock().reported,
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
        launch,
        next: Ok(context.config.clone()),
        loaded_at: Instant::now(),
        passed_with: None,
        failing_since: None,
    };
    MonitorThread::spawn("Preflight", context, move |context| {
        let state = &context.restart_alarm.0;
        state.lock().checking_since = Some(Instant::now());
        let outcome = monitor.check(context);
        // Without a free descriptor, a failure says nothing about the files.
        let is_conclusive = outcome.is_ok() || File::open("/dev/null").is_ok();
        let mut state = state.lock();
        state.checking_since = None;
        if is_conclusive {
            state.problem = monitor.confirm(outcome);
        }
        CHECK_INTERVAL
    })
}

struct PreflightMonitor {
    launch: Option<WatchedLaunch>,
    /// The configuration of the next start, or why it cannot be loaded.
    next: Result<Config, String>,
    loaded_at: Instant,
    /// The files with which the last check has passed.
    passed_with: Option<FileStamps>,
    failing_since: Option<Instant>,
}

impl PreflightMonitor {
    /// Repeats the parts of the preflight whose files have changed, or that have failed.
    fn check(&mut self, context: &ServerContext) -> Result<(), String> {
        // Opening a key store can take a second, so a failure is retried rarely.
        let is_retry_due = self.next.is_err() && self.loaded_at.elapsed() >= GRACE_PERIOD;
        if let Some(watched) = &mut self.launch
            && (is_retry_due || watched.files.has_changed())
        {
            self.loaded_at = Instant::now();
            self.next = watched.load(&context.config);
            self.passed_with = None;
        }
        let next = self.next.as_ref().map_err(String::clone)?;
        compare_with_running(context, next)?;
        if self
            .passed_with
            .as_ref()
            .is_none_or(FileStamps::has_changed)
        {
            self.passed_with = None;
            let mut files = FileStamps::default();
            check_files(next, &mut files).map_err(|error| {
                format!("the next start would fail: {}", error.describe_cause())
            })?;
            self.passed_with = Some(files);
        }
        match &context.restart_alarm.0.lock().rejected_renewal {
            Some(rejection) => Err(format!("the next start would load {rejection}")),
            None => Ok(()),
        }
    }

    /// Returns the problem of a check if the checks have been failing for the grace period.
    fn confirm(&mut self, outcome: Result<(), String>) -> Option<String> {
        let Err(problem) = outcome else {
            self.failing_since = None;
            return None;
        };
        let since = self.failing_since.get_or_insert_with(Instant::now);
        (since.elapsed() >= GRACE_PERIOD).then_some(problem)
    }
}

impl WatchedLaunch {
    fn load(&mut self, running: &Config) -> Result<Config, String> {
        let launch = self.launch.repeat();
        let (loaded, files) = launch.load_with_stamps(HostLookups::Disabled);
        self.files = files;
        if let Err(errors) = &loaded
            && is_only_unlisted(errors, running)
            && std::env::var_os(EnvironmentVariables::WRITES_MEMBERS).is_some()
        {
            return Ok(running.clone());
        }
        loaded.map_err(|errors| {
            let problem = &errors.problems[0];
            let caveat = if launch.has_option_for(problem) {
                ". This check uses the options and environment that the server was started with, \
                 so a restart with new options may work"
            } else {
                ""
            };
            format!("the next start would fail: {problem}{caveat}")
        })
    }
}

/// Returns whether the only error is that no server line has the running member's ID. A reconfiguration
/// writes such a file while the member is joining or leaving.
fn is_only_unlisted(errors: &ConfigErrors, running: &Config) -> bool {
    let mut problems = errors.problems.iter();
    let own = running.ensemble.as_ref().map(|ensemble| ensemble.id);
    problems.all(|problem| problem.kind == ProblemKind::MyId)
        && own.is_some_and(|own| read_my_id(&running.data_dir) == Some(own))
}

/// Checks that the next start continues with this server's data and identity.
fn compare_with_running(context: &ServerContext, next: &Config) -> Result<(), String> {
    let running = &context.config;
    for (key, running, next) in [
        ("dataDir", &running.data_dir, &next.data_dir),
        ("dataLogDir", &running.data_log_dir, &next.data_log_dir),
    ] {
        if running != next && !is_same_dir(running, next) {
            let (running, next) = (running.display(), next.display());
            return Err(format!(
                "the next start would use another {key}: {next} instead of {running}"
            ));
        }
    }
    let id = |config: &Config| config.ensemble.as_ref().map(|ensemble| ensemble.id.0);
    match (id(running), id(next)) {
        (Some(own), None) => Err(format!(
            "the next start would be standalone instead of member {own}: the configuration lists no ensemble"
        )),
        (Some(own), Some(other)) if own != other => Err(format!(
            "the next start would use another myid: {} has {other} instead of {own}",
            next.data_dir.join("myid").display()
        )),
        _ if running.tree.extended_types && !next.tree.extended_types && has_ttl_nodes(context) => {
            let cause = "there are TTL nodes, but extendedTypesEnabled is no longer true";
            Err(format!("the next start would fail: {cause}"))
        }
        _ => Ok(()),
    }
}

fn has_ttl_nodes(context: &ServerContext) -> bool {
    let database = context.storage.database.read();
    database.tree.ttl_nodes(0).next().is_some()
}

fn is_same_dir(first: &Path, second: &Path) -> bool {
    let id = |dir: &Path| dir.metadata().ok().map(|dir| (dir.dev(), dir.ino()));
    id(first).is_some_and(|first| Some(first) == id(second))
}
