//! Runs a client driver through all steps, and restarts servers when it requests that.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use compat_tests::comparison::{TestOutcome, TestOutcomes};
use compat_tests::ensemble::{Ensemble, EnsembleBuilder};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::ClientProgram;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::Client;

/// The test steps that run against a standalone server. In the `restart` step, the client test
/// program requests a server restart. Its session and ephemeral znode must survive the restart.
const STANDALONE_STEPS: [&str; 9] = [
    "connect",
    "crud",
    "exists_children",
    "data_watch",
    "child_watch",
    "exists_watch",
    "multi",
    "acl",
    "restart",
];

/// The test steps that run against a three-server ensemble. In `idle_events`, the client watches
/// `/idle-1` to `/idle-3`, and then only waits for their creation.
const ENSEMBLE_STEPS: [&str; 2] = ["idle_events", "leader_change"];

/// The session timeout that all drivers ask for.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// A function that creates the command for a client library's test driver program. The caller adds
/// the arguments.
pub(crate) type CommandFactory = Box<dyn Fn() -> Command>;

/// Runs all steps against one server implementation.
pub(crate) fn run_all_steps(
    program: &CommandFactory,
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    let mut outcomes = run_standalone_steps(program, kind, &work_dir.join("standalone"))?;
    outcomes.extend(run_ensemble_steps(
        program,
        kind,
        &work_dir.join("together"),
    )?);
    Ok(outcomes)
}

fn run_standalone_steps(
    program: &CommandFactory,
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    let port = ReservedPort::reserve();
    let setup = ServerSetup::new(kind, work_dir)
        .with_config("clientPort", &port.number().to_string())
        .with_config("clientPortAddress", "127.0.0.1");
    let mut server = Some(setup.start()?);
    let hosts = format!("127.0.0.1:{}", port.number());
    run_driver(
        program(),
        &hosts,
        &STANDALONE_STEPS,
        work_dir,
        &mut |event| {
            assert_eq!(event, "restart", "unexpected driver request");
            server.take().expect("the server is running").terminate();
            server = Some(setup.start()?);
            Ok(())
        },
    )
}

fn run_ensemble_steps(
    program: &CommandFactory,
    kind: ServerKind,
    work_dir: &Path,
) -> Result<TestOutcomes, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[kind; 3]).write_configs(work_dir);
    ensemble.start_all()?;
    let hosts = ensemble.connect_string();
    let mut outcomes = thread::scope(|scope| {
        run_driver(
            program(),
            &hosts,
            &ENSEMBLE_STEPS[..1],
            work_dir,
            &mut |_| {
                scope.spawn(|| send_occasional_events(&ensemble));
                Ok(())
            },
        )
    })?;
    outcomes.extend(run_driver(
        program(),
        &hosts,
        &ENSEMBLE_STEPS[1..],
        work_dir,
        &mut |_| change_leader(&mut ensemble),
    )?);
    Ok(outcomes)
}

/// Spaces the events so that a client which restarts its ping timer on receipt stays silent for more
/// than two thirds of its timeout. It must keep its connection.
fn send_occasional_events(ensemble: &Ensemble) {
    let list_connections = || {
        let members = ensemble.server_ids().into_iter();
        String::from_iter(members.map(|sid| ensemble.send_four_letter_word(sid, "cons")))
    };
    let before = list_connections();
    let line = before.lines().find(|line| line.contains("sid="));
    let (address, _) = line
        .and_then(|line| line.split_once('['))
        .expect("the client is connected");
    let mut writer = Client::connect(ensemble.client_address(1));
    for number in 1..=3 {
        thread::sleep(SESSION_TIMEOUT / 4);
        assert!(
            list_connections().contains(address),
            "the idle client was disconnected"
        );
        writer.create(&format!("/idle-{number}"), b"", 0);
    }
    writer.close();
}

fn change_leader(ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    let old = ensemble.wait_for_leader();
    ensemble.stop(old);
    assert_ne!(ensemble.wait_for_leader(), old);
    ensemble.start(old)?;
    ensemble.wait_until_all_serving();
    Ok(())
}

/// Runs the driver with these arguments, and returns a result for each step. Panics if it hangs or
/// crashes.
fn run_driver(
    mut command: Command,
    hosts: &str,
    steps: &[&str],
    work_dir: &Path,
    on_driver_request: &mut dyn FnMut(&str) -> Result<(), SkipReason>,
) -> Result<TestOutcomes, SkipReason> {
    let errors = work_dir.join("client.log");
    command.arg(hosts).args(steps);
    command.stderr(File::create(&errors).expect("create the file"));
    let (mut program, lines) = ClientProgram::start(&mut command);
    let mut outcomes = TestOutcomes::new();
    let mut printed = Vec::new();
    for line in lines {
        if let Some(event) = line.strip_prefix("please ") {
            on_driver_request(event)?;
            program.send_line("done");
        } else if let Some((name, outcome)) = TestOutcome::parse_line(&line) {
            assert!(steps.contains(&name.as_str()), "no such step: {line}");
            outcomes.insert(name, outcome);
        }
        printed.push(line);
    }
    let status = program.wait();
    let passed = outcomes
        .values()
        .all(|outcome| *outcome == TestOutcome::Passed);
    let complete = outcomes.len() == steps.len();
    if !passed || !complete || !status.success() {
        let errors = fs::read(&errors).expect("read the file");
        let errors = String::from_utf8_lossy(&errors);
        let lines: Vec<&str> = errors.lines().collect();
        let shown = lines[lines.len().saturating_sub(40)..].join("\n");
        let printed = printed.join("\n");
        print_line(format!("---- {command:?}\n{printed}\n{shown}\n----"));
    }
    // A program that cannot start, hangs or dies would fail in the same way on both sides, which
    // proves nothing.
    assert!(
        complete && status.success() == passed,
        "{command:?} reported {} of {} steps: {status}",
        outcomes.len(),
        steps.len()
    );
    Ok(outcomes)
}
