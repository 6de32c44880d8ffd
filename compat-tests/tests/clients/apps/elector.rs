//! Tests Hadoop's ActiveStandbyElector, which selects the active one of two services. It stores a
//! breadcrumb znode, so that a new active service can fence a predecessor that may still be
//! running.

use std::sync::mpsc::Receiver;
use std::time::Instant;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, Ensemble, wait_for};
use compat_tests::programs::{ClientProgram, driver_source_path};
use compat_tests::suite::SkipReason;
use rustix::process::Signal;

use super::processes::ProcessManager;
use super::run::ScenarioRun;
use super::servers::{self, SESSION_TIMEOUT_MS, creation_zxid, read_znode_data};

const ELECTION_PARENT_PATH: &str = "/hadoop-ha/cluster";
const LOCK_PATH: &str = "/hadoop-ha/cluster/ActiveStandbyElectorLock";
const BREADCRUMB_PATH: &str = "/hadoop-ha/cluster/ActiveBreadCrumb";

/// A service process that takes part in a Hadoop active/standby election.
struct ElectionCandidate {
    name: &'static str,
    program: ClientProgram,
    lines: Receiver<String>,
}

impl ElectionCandidate {
    fn join_election(processes: &mut ProcessManager, name: &'static str) -> Self {
        let mut command = processes.java_command(name, "ElectorMember {{servers}}");
        command.args([SESSION_TIMEOUT_MS, ELECTION_PARENT_PATH, name]);
        let (mut program, lines) = ClientProgram::start(&mut command);
        program.send_line("join");
        Self {
            name,
            program,
            lines,
        }
    }

    /// Waits until the service prints the expected line. Returns the preceding lines.
    #[track_caller]
    fn wait_for_line(&self, expected: &str) -> Vec<String> {
        let deadline = Instant::now() + ENSEMBLE_TIMEOUT;
        let mut before = Vec::new();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let line = self.lines.recv_timeout(left);
            let line = line.unwrap_or_else(|error| {
                panic!(
                    "{} printed {before:?}, expected {expected}: {error}",
                    self.name
                )
            });
            if line == expected {
                return before;
            }
            before.push(line);
        }
    }

    /// Returns the output lines that have not been consumed.
    fn unread_lines(&self) -> Vec<String> {
        self.lines.try_iter().collect()
    }

    /// Kills the process with SIGKILL and waits for it.
    fn kill(self) {
        self.program.send_signal(Signal::KILL);
    }
}

/// Asserts that the named service is the active one in Hadoop's active/standby election. The active
/// service holds the lock znode until its session ends. Its name stays in Hadoop's breadcrumb znode
/// until another service takes over.
#[track_caller]
fn assert_candidate_is_active(ensemble: &Ensemble, name: &str) {
    for path in [LOCK_PATH, BREADCRUMB_PATH] {
        wait_for(path, || {
            (read_znode_data(ensemble, path)? == name).then_some(())
        });
    }
}

pub(crate) fn run(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    let ScenarioRun {
        processes,
        ensemble,
        steps,
        ..
    } = run;
    processes.compile_java_source(driver_source_path("java/src/ElectorMember.java"));
    ensemble.start_all()?;

    let first = ElectionCandidate::join_election(processes, "first");
    assert!(first.wait_for_line("ACTIVE").is_empty());
    assert_candidate_is_active(ensemble, "first");
    steps
        .report_step("the first service becomes active without fencing, and writes its breadcrumb");

    let second = ElectionCandidate::join_election(processes, "second");
    second.wait_for_line("STANDBY");
    steps.report_step("the second service is standby");

    let killed = Instant::now();
    first.kill();
    assert_eq!(second.wait_for_line("ACTIVE"), ["FENCES first"]);
    let stall = killed.elapsed();
    assert_candidate_is_active(ensemble, "second");
    steps.report_stall(
        "the first service is killed; the second fences it and becomes active",
        stall,
    );

    let mut first = ElectionCandidate::join_election(processes, "first");
    first.wait_for_line("STANDBY");
    steps.report_step("the first service restarts as standby");

    let lock = creation_zxid(ensemble, LOCK_PATH);
    let mut outlives = |what: &str, fault: fn(&mut Ensemble) -> Result<(), SkipReason>| {
        let address = servers::owner_address(ensemble, LOCK_PATH);
        let killed = Instant::now();
        fault(ensemble)?;
        ensemble.wait_until_all_serving();
        if servers::owner_address(ensemble, LOCK_PATH) == address {
            let lines = second.unread_lines();
            assert!(lines.is_empty(), "the connection was kept: {lines:?}");
        } else {
            // The active service has reconnected and finds that it still holds the lock.
            assert_eq!(second.wait_for_line("ACTIVE"), ["NEUTRAL"]);
        }
        let stall = killed.elapsed();
        assert_candidate_is_active(ensemble, "second");
        assert_eq!(
            creation_zxid(ensemble, LOCK_PATH),
            lock,
            "no other election was held"
        );
        steps.report_stall(
            &format!("{what}, and the second one is still active"),
            stall,
        );
        ensemble.start_all()
    };
    outlives("ZooKeeper's leader is killed", servers::kill_leader)?;
    outlives(
        "all three servers are restarted",
        servers::kill_and_restart_all,
    )?;

    second.program.send_signal(Signal::STOP);
    let before = first.wait_for_line("ACTIVE");
    assert_eq!(before.last().map(String::as_str), Some("FENCES second"));
    assert_candidate_is_active(ensemble, "first");
    steps.report_step(
        "the second service is paused beyond its session timeout; the first fences it",
    );

    second.unread_lines();
    second.program.send_signal(Signal::CONT);
    let before = second.wait_for_line("STANDBY");
    assert!(!before.iter().any(|line| line == "ACTIVE"), "{before:?}");
    steps.report_step("the second service resumes and becomes standby");

    first.program.send_line("quit");
    let before = second.wait_for_line("ACTIVE");
    assert!(before.is_empty(), "unexpected fencing: {before:?}");
    assert_candidate_is_active(ensemble, "second");
    steps.report_step(
        "the first service shuts down cleanly; the second becomes active without fencing",
    );

    first.kill();
    second.kill();
    ensemble.assert_members_consistent();
    steps.report_step("all three servers have the same data");
    Ok(())
}
