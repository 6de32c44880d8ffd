//! Tests Kafka's complete migration from ZooKeeper to KRaft (KIP-866) under load.

use compat_tests::suite::SkipReason;
use serde_json::Value;

use super::app_startup::{KAFKA_BROKERS, ZOOKEEPER_CONNECT_SETTING, kafka_command_line};
use super::run::ScenarioRun;
use super::servers::{self, read_znode_data, with_client};

const QUORUM_SETTINGS: &str = "controller.quorum.voters=3000@127.0.0.1:{{port:controller}} \
                      controller.listener.names=CONTROLLER";
const MIGRATION_SETTING: &str = "zookeeper.metadata.migration.enable=true";

pub(crate) fn run_kraft_migration(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_application()?;
    run.trigger_zookeeper_operation();
    let cluster = znode_json_field(run, "/cluster/id", "id");
    run.processes
        .set_variable("cluster", cluster.as_str().expect("a string"));
    run.processes.run_tool(
        "controller",
        "kafka.tools.StorageTool format --config controller.properties --cluster-id={{cluster}}",
    );
    let line = kafka_command_line(
        "controller",
        &[ZOOKEEPER_CONNECT_SETTING, MIGRATION_SETTING],
    );
    run.processes.start("controller", &line);
    restart_brokers(
        run,
        &[
            ZOOKEEPER_CONNECT_SETTING,
            MIGRATION_SETTING,
            QUORUM_SETTINGS,
            "inter.broker.protocol.version=3.9",
        ],
    );
    run.wait_for_log("controller", "to DUAL_WRITE state");
    assert_eq!(znode_json_field(run, "/controller", "brokerid"), 3000);
    let stall = run.measure_stall();
    run.steps.report_stall(
        "a KRaft controller has copied the metadata, and taken over",
        stall,
    );
    check_dual_write(run);

    let stall = run.inject_fault(servers::kill_leader)?;
    run.steps
        .report_stall("ZooKeeper's leader is killed", stall);
    check_dual_write(run);
    run.ensemble.start_all()?;

    restart_brokers(run, &[QUORUM_SETTINGS, "process.roles=broker"]);
    let registered = with_client(&run.ensemble, |client| client.get_children("/brokers/ids"));
    assert!(registered.is_empty(), "{registered:?}");
    run.steps.report_step("the brokers have left ZooKeeper");
    check_dual_write(run);
    run.check_servers_have_same_data();

    run.processes.stop("controller");
    run.processes
        .start("controller", &kafka_command_line("controller", &[]));
    run.wait_for_log("controller", "Completing the ZK migration");
    run.ensemble.stop_all();
    let stall = run.measure_stall();
    run.steps
        .report_stall("the migration is final, and ZooKeeper is stopped", stall);
    run.trigger_zookeeper_operation();
    run.stop_and_verify_workload();
    Ok(())
}

fn restart_brokers(run: &mut ScenarioRun, settings: &[&str]) {
    for (name, id) in KAFKA_BROKERS {
        run.processes.stop(name);
        run.processes.start(
            name,
            &kafka_command_line("broker", &[settings, &[id]].concat()),
        );
        run.retry_command("whole");
    }
}

/// Checks that the KRaft controller mirrors each metadata change to ZooKeeper. It does so until the
/// migration is finalized, to allow a rollback.
fn check_dual_write(run: &mut ScenarioRun) {
    let topics = |run: &ScenarioRun| {
        with_client(&run.ensemble, |client| {
            client.get_children("/brokers/topics")
        })
    };
    let before = topics(run);
    run.trigger_zookeeper_operation();
    run.retry_until_ok(|run| {
        if before.len() < topics(run).len() {
            Ok(())
        } else {
            Err(format!("ZooKeeper has only the topics {before:?}"))
        }
    });
    run.steps
        .report_step("the controller has written it to ZooKeeper too");
}

#[track_caller]
fn znode_json_field(run: &ScenarioRun, path: &str, name: &str) -> Value {
    let text = read_znode_data(&run.ensemble, path).unwrap_or_else(|| panic!("no {path}"));
    serde_json::from_str::<Value>(&text).expect("parse the JSON")[name].take()
}
