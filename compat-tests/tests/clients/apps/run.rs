//! One run of an application scenario: three servers, the application and its driver, and the steps
//! that all scenarios share.

use std::fs;
use std::time::{Duration, Instant};

use compat_tests::ensemble::Ensemble;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use tempfile::TempDir;

use super::application_table::{Application, Scenario};
use super::driver::{ApplicationDriver, POLL_INTERVAL, WAIT_TIMEOUT};
use super::namespace_setup;
use super::processes::ProcessManager;
use super::servers::{self, SESSION_TIMEOUT_MS, SessionIds};
use super::steps::StepReporter;

pub(crate) struct ScenarioRun {
    pub(crate) application: &'static Application,
    driver: Option<ApplicationDriver>,
    pub(crate) processes: ProcessManager,
    pub(crate) ensemble: Ensemble,
    pub(crate) steps: StepReporter,
    home: TempDir,
}

impl ScenarioRun {
    pub(crate) fn run_scenario(
        scenario: &'static Scenario,
        kind: ServerKind,
    ) -> Result<(), SkipReason> {
        let external_attempts = namespace_setup::count_external_connection_attempts();
        let home = TempDir::with_prefix(format!("{}-", scenario.name))
            .expect("create a temporary directory");
        fs::create_dir(home.path().join("tmp")).expect("create the directory");
        let mut run = Self {
            application: scenario.application,
            driver: None,
            processes: ProcessManager::new(scenario.application, home.path())?,
            ensemble: servers::ensemble_builder(kind).write_configs(home.path()),
            steps: StepReporter::start(scenario, kind),
            home,
        };
        run.processes
            .set_variable("servers", run.ensemble.connect_string());
        run.processes.set_variable("session", SESSION_TIMEOUT_MS);
        run.processes.set_variable("security", "");
        (scenario.script)(&mut run)?;
        assert_eq!(
            namespace_setup::count_external_connection_attempts(),
            external_attempts,
            "attempts to reach another host"
        );
        run.steps.write_results(true);
        Ok(())
    }

    /// Retries a check until it succeeds.
    #[track_caller]
    pub(crate) fn retry_until_ok<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T, String>,
    ) -> T {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            self.processes.restart_exited_process();
            match attempt(self) {
                Ok(found) => return found,
                Err(reason) => assert!(
                    Instant::now() < deadline,
                    "after {WAIT_TIMEOUT:?}: {reason}"
                ),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends a command to the application's test driver and retries until it succeeds, because
    /// commands can fail during startup or a leader election.
    #[track_caller]
    pub(crate) fn retry_command(&mut self, args: &str) -> String {
        self.retry_until_ok(|run| {
            let driver = run.driver.as_mut().expect("the run has begun");
            let response = driver.send_command(&mut run.processes, args);
            response.map_err(|reason| format!("{args}: {reason}"))
        })
    }

    #[track_caller]
    pub(crate) fn wait_for_log(&mut self, name: &str, text: &str) {
        self.retry_until_ok(|run| {
            if run.processes.read_log(name).contains(text) {
                Ok(())
            } else {
                Err(format!("{name} has not logged {text:?}"))
            }
        });
    }

    /// Starts the application and the workload.
    pub(crate) fn start_application(&mut self) -> Result<(), SkipReason> {
        self.start_idle_application()?;
        self.retry_command("begin");
        self.measure_stall();
        self.steps.report_step("the workload is running");
        Ok(())
    }

    /// Starts the application, and creates what the workload needs.
    pub(crate) fn start_idle_application(&mut self) -> Result<(), SkipReason> {
        let class = self.application.driver;
        self.processes.compile_java_source(format!("{class}.java"));
        self.ensemble.start_all()?;
        (self.application.start)(self);
        self.driver = Some(ApplicationDriver::start(&mut self.processes, class));
        self.retry_command("connect");
        self.retry_command("whole");
        self.steps.report_step("the application has started");
        self.retry_command("prepare");
        Ok(())
    }

    /// Waits until the workload makes progress. Returns the longest time without progress since the
    /// previous call.
    #[track_caller]
    pub(crate) fn measure_stall(&mut self) -> Duration {
        let done = self.retry_command("done");
        let stall = self.retry_command(&format!("stall {done}"));
        Duration::from_millis(stall.parse().expect("parse the value"))
    }

    /// Makes the application perform an operation that requires ZooKeeper.
    #[track_caller]
    pub(crate) fn trigger_zookeeper_operation(&mut self) {
        let what = self.retry_command("change");
        self.steps.report_step(&what);
    }

    /// Waits until every session with ephemeral znodes has a connected client, and returns these
    /// sessions.
    #[track_caller]
    pub(crate) fn wait_for_connected_sessions(&mut self) -> SessionIds {
        self.retry_until_ok(|run| {
            let owners = servers::ephemeral_owners(&run.ensemble)?;
            servers::check_sessions_connected(&run.ensemble, &owners).map(|()| owners)
        })
    }

    /// Injects a fault into the ZooKeeper servers and waits for the application to recover. The
    /// application's sessions must survive, unless its processes exit on connection loss. Returns
    /// the longest time for which the workload made no progress.
    pub(crate) fn inject_fault(
        &mut self,
        fault: impl FnOnce(&mut Ensemble) -> Result<(), SkipReason>,
    ) -> Result<Duration, SkipReason> {
        let sessions = self.wait_for_connected_sessions();
        self.measure_stall();
        fault(&mut self.ensemble)?;
        self.wait_for_connected_sessions();
        if !self.processes.auto_restart {
            self.retry_until_ok(|run| servers::check_sessions_connected(&run.ensemble, &sessions));
        }
        self.retry_command("whole");
        Ok(self.measure_stall())
    }

    /// Stops the workload, and verifies that all acknowledged data is present.
    pub(crate) fn stop_and_verify_workload(&mut self) {
        self.steps.work = self.retry_command("verify");
        self.steps
            .report_step(&format!("all data is present after {}", self.steps.work));
    }

    pub(crate) fn check_servers_have_same_data(&mut self) {
        servers::check_same_digest(&self.ensemble);
        self.steps
            .report_step("all three servers have the same data");
    }
}

impl Drop for ScenarioRun {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.steps.write_results(false);
            self.home.disable_cleanup(true);
            print_line(format!(
                "   logs are kept in {}",
                self.home.path().display()
            ));
        }
    }
}
