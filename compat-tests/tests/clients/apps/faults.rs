//! The faults applied to every application under load: killing its leader, then ZooKeeper's leader,
//! then all three servers.

use std::net::Ipv4Addr;

use compat_tests::ensemble::HostNamespace;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;

use super::run::ScenarioRun;
use super::servers;

pub(crate) fn run_standard_faults(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run_faults_with_extra_steps(run, |_| {})
}

/// Runs the standard fault injection scenario, followed by the application-specific steps in
/// `extra_steps`.
pub(crate) fn run_faults_with_extra_steps(
    run: &mut ScenarioRun,
    extra_steps: impl FnOnce(&mut ScenarioRun),
) -> Result<(), SkipReason> {
    run.start_application()?;
    let leader = run.retry_command("leader");
    let line = kill_and_await_expiry(run, &leader);
    run.retry_command(&format!("replaced {leader}"));
    let stall = run.measure_stall();
    run.steps.report_stall(
        &format!("{leader} is killed, and another takes over"),
        stall,
    );
    run.trigger_zookeeper_operation();
    restart_process(run, &leader, &line);
    inject_zookeeper_faults(run)?;
    extra_steps(run);
    run.stop_and_verify_workload();
    run.check_servers_have_same_data();
    Ok(())
}

/// Kills ZooKeeper's leader while Flink is connected to a follower. Flink restarts its jobs after any
/// disconnect, which Oxkeeper must avoid.
pub(crate) fn run_flink_on_follower(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.ensemble.start_all()?;
    let follower = run.ensemble.learner_ids()[0];
    run.processes
        .set_variable("servers", run.ensemble.client_address(follower));
    run.start_application()?;
    let leader = run.ensemble.wait_for_leader();
    assert_ne!(leader, follower, "the leader changed during startup");
    let stall = run.inject_fault(servers::kill_leader)?;
    run.steps
        .report_stall("ZooKeeper's leader is killed", stall);
    run.trigger_zookeeper_operation();
    let restarts = run.retry_command("restarts");
    run.steps.report_count("job restarts", &restarts);
    if run.ensemble.server_kind(follower) == ServerKind::Oxkeeper {
        assert_eq!(restarts, "0", "job restarts");
    }
    let checkpoints = run.retry_command("done");
    run.steps.report_count("checkpoints", &checkpoints);
    Ok(())
}

pub(crate) fn run_hbase_faults(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run_faults_with_extra_steps(run, |run| {
        kill_and_await_expiry(run, "regionserver-1");
        run.measure_stall();
        run.steps
            .report_step("a region server is killed, and the other serves its regions");
    })
}

pub(crate) fn run_hdfs_faults(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run_faults_with_extra_steps(run, |run| {
        let active = run.retry_command("leader");
        kill_and_await_expiry(run, &active.replace("namenode", "zkfc"));
        run.retry_command(&format!("replaced {active}"));
        run.measure_stall();
        run.steps.report_step(
            "the controller of the active NameNode is killed, and the other takes over",
        );
    })
}

/// Runs the fault injection scenario for Apache Storm. Each ZooKeeper server gets its own IP
/// address, because Storm has one port setting for all servers. All Nimbus instances also share one
/// port setting, so the test restarts a single Nimbus instead of failing over.
pub(crate) fn run_storm_faults(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    let places = [1, 2, 3]
        .map(|last| Ipv4Addr::new(127, 0, 0, last))
        .map(|host| HostNamespace {
            host,
            second: host,
            enter: Vec::new(),
        });
    let plan =
        servers::ensemble_builder(run.ensemble.server_kind(1)).with_namespaces(places.into());
    run.ensemble = plan.write_configs(&run.processes.path(""));
    run.start_application()?;
    let line = kill_and_await_expiry(run, "nimbus");
    restart_process(run, "nimbus", &line);
    let stall = run.measure_stall();
    run.steps
        .report_stall("the restarted Nimbus recovers the running topology", stall);
    run.trigger_zookeeper_operation();
    inject_zookeeper_faults(run)?;
    run.stop_and_verify_workload();
    run.check_servers_have_same_data();
    Ok(())
}

/// Kills a process and waits until its session expires. Returns its command line.
fn kill_and_await_expiry(run: &mut ScenarioRun, name: &str) -> String {
    let before = run.wait_for_connected_sessions();
    run.measure_stall();
    let line = run.processes.kill(name);
    run.retry_until_ok(|run| {
        if servers::ephemeral_owners(&run.ensemble)?.is_superset(&before) {
            Err(format!("no session of {name} has expired yet"))
        } else {
            Ok(())
        }
    });
    run.wait_for_connected_sessions();
    line
}

fn restart_process(run: &mut ScenarioRun, name: &str, command_line: &str) {
    run.processes.start(name, command_line);
    run.retry_command("whole");
    run.steps.report_step(&format!("{name} is back"));
}

fn inject_zookeeper_faults(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    let stall = run.inject_fault(servers::kill_leader)?;
    run.steps
        .report_stall("ZooKeeper's leader is killed", stall);
    run.trigger_zookeeper_operation();
    run.ensemble.start_all()?;
    let stall = run.inject_fault(servers::kill_and_restart_all)?;
    run.steps
        .report_stall("all three servers are killed and started again", stall);
    run.trigger_zookeeper_operation();
    Ok(())
}
