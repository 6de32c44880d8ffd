//! Initializes and starts the processes of each application.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use compat_tests::programs::assert_succeeds;

use super::run::ScenarioRun;

pub(crate) fn start_bookkeeper(run: &mut ScenarioRun) {
    let processes = &mut run.processes;
    processes.set_variable("servers", run.ensemble.connect_string().replace(',', ";"));
    processes.run_tool(
        "shell",
        "org.apache.bookkeeper.bookie.BookieShell -conf bookie.conf initnewcluster",
    );
    processes.start_instances(
        3,
        "bookie",
        "org.apache.bookkeeper.server.Main --conf bookie.conf",
    );
}

pub(crate) fn start_drill(run: &mut ScenarioRun) {
    run.processes
        .environment
        .push(("DRILL_HOST_NAME", "127.0.0.1"));
    run.processes
        .start_instances(2, "drillbit", "org.apache.drill.exec.server.Drillbit");
}

pub(crate) fn start_druid(run: &mut ScenarioRun) {
    let line = |role: &str| {
        format!("-Ddruid.service=druid/{role} org.apache.druid.cli.Main server {role}")
    };
    // Otherwise each coordinator uses an embedded database, which is lost when it is killed.
    run.processes.start(
        "derby",
        "org.apache.derby.drda.NetworkServerControl start -h 127.0.0.1 -p {{port}} -noSecurityManager",
    );
    run.wait_for_log("derby", "ready to accept connections");
    // Two coordinators starting together would race to create the tables.
    run.processes.start("coordinator-1", &line("coordinator"));
    run.wait_for_log("coordinator-1", "Successfully started lifecycle [module]");
    run.processes.start("coordinator-2", &line("coordinator"));
    for role in ["historical", "middleManager", "broker"] {
        run.processes.start(role, &line(role));
    }
}

pub(crate) fn start_dubbo(run: &mut ScenarioRun) {
    run.processes.set_variable(
        "servers",
        run.ensemble.connect_string().replacen(',', "?backup=", 1),
    );
    run.processes
        .start_instances(2, "provider", "DubboDriver$Provider {{name}}");
}

pub(crate) fn start_flink(run: &mut ScenarioRun) {
    run.processes.start_instances(
        2,
        "jobmanager",
        "org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint --configDir .",
    );
    run.processes.start(
        "taskmanager",
        "org.apache.flink.runtime.taskexecutor.TaskManagerRunner --configDir .",
    );
}

pub(crate) fn start_hbase(run: &mut ScenarioRun) {
    let processes = &mut run.processes;
    processes.start_instances(2, "master", "org.apache.hadoop.hbase.master.HMaster start");
    processes.start_instances(
        2,
        "regionserver",
        "org.apache.hadoop.hbase.regionserver.HRegionServer start",
    );
}

pub(crate) fn start_hdfs(run: &mut ScenarioRun) {
    const NAMENODE_COMMAND: &str =
        "org.apache.hadoop.hdfs.server.namenode.NameNode -D dfs.ha.namenode.id={{name}}";
    const ZKFC_CLASS: &str = "org.apache.hadoop.hdfs.tools.DFSZKFailoverController";
    let zkfc = |number: usize| format!("{ZKFC_CLASS} -D dfs.ha.namenode.id=namenode-{number}");
    let processes = &mut run.processes;
    processes.run_tool("namenode-1", &format!("{NAMENODE_COMMAND} -format -force"));
    processes.run_tool("zkfc-1", &format!("{} -formatZK -force", zkfc(1)));
    let dirs = ["namenode-1", "namenode-2"].map(|name| processes.path(name));
    assert_succeeds(Command::new("cp").arg("-r").args(dirs));
    processes.start_instances(2, "namenode", NAMENODE_COMMAND);
    processes.start("zkfc-1", &zkfc(1));
    processes.start("zkfc-2", &zkfc(2));
    processes.start(
        "datanode",
        "org.apache.hadoop.hdfs.server.datanode.DataNode",
    );
}

pub(crate) const KAFKA_BROKERS: [(&str, &str); 2] =
    [("broker-1", "broker.id=1"), ("broker-2", "broker.id=2")];

pub(crate) const ZOOKEEPER_CONNECT_SETTING: &str = "zookeeper.connect={{servers}}";

pub(crate) fn start_kafka(run: &mut ScenarioRun) {
    for (name, id) in KAFKA_BROKERS {
        run.processes.start(
            name,
            &kafka_command_line("broker", &[id, ZOOKEEPER_CONNECT_SETTING]),
        );
    }
}

/// Returns the command line of a Kafka broker or controller, with overrides for its properties
/// file.
pub(crate) fn kafka_command_line(role: &str, settings: &[&str]) -> String {
    let settings = settings.iter().flat_map(|some| some.split(' '));
    settings.fold(format!("kafka.Kafka {role}.properties"), |line, setting| {
        line + " --override " + setting
    })
}

pub(crate) fn start_pulsar(run: &mut ScenarioRun) {
    let processes = &mut run.processes;
    processes.options = [("bookie", "Bookie"), ("client", "Client")]
        .map(|(side, class)| {
            format!(
                "-Dbookkeeper.metadata.{side}.drivers=\
                 org.apache.pulsar.metadata.bookkeeper.PulsarMetadata{class}Driver"
            )
        })
        .into();
    processes.run_tool(
        "setup",
        "org.apache.pulsar.PulsarClusterMetadataSetup --cluster cluster \
         --metadata-store zk:{{servers}} --configuration-metadata-store zk:{{servers}} \
         --web-service-url http://127.0.0.1:{{port:broker-1}},127.0.0.1:{{port:broker-2}}",
    );
    processes.start(
        "bookie",
        "org.apache.bookkeeper.server.Main --conf bookie.conf",
    );
    processes.start_instances(
        2,
        "broker",
        "org.apache.pulsar.PulsarBrokerStarter --broker-conf broker.conf",
    );
}

pub(crate) fn start_pulsar_metadata_clients(run: &mut ScenarioRun) {
    let line = "-Dservers={{servers}} -Dsession={{session}} MetadataDriver$Member {{name}}";
    run.processes.start_instances(2, "member", line);
}

pub(crate) fn start_solr(run: &mut ScenarioRun) {
    run.processes.options.push("-Dsolr.http1=true".to_owned());
    run.processes
        .start_instances(2, "node", "-DzkHost={{servers}} SolrDriver$Node {{port}}");
}

pub(crate) fn start_spark(run: &mut ScenarioRun) {
    let processes = &mut run.processes;
    // The active master exits whenever it loses its connection to ZooKeeper.
    processes.auto_restart = true;
    symlink(processes.get_variable("jars"), processes.path("jars")).expect("create the symlink");
    processes.environment.extend([
        ("SPARK_HOME", "{{home}}"),
        ("SPARK_CONF_DIR", "{{home}}/{{name}}"),
        ("SPARK_SCALA_VERSION", "2.13"),
        ("SPARK_LOCAL_IP", "127.0.0.1"),
    ]);
    processes.start_instances(
        2,
        "master",
        "org.apache.spark.deploy.master.Master --host 127.0.0.1 --port {{port}} --webui-port {{port.web}}",
    );
    processes.start(
        "worker",
        "org.apache.spark.deploy.worker.Worker --host 127.0.0.1 --webui-port {{port.web}} \
         --cores 1 --memory 1g spark://127.0.0.1:{{port:master-1}},127.0.0.1:{{port:master-2}}",
    );
}

pub(crate) fn start_storm(run: &mut ScenarioRun) {
    let processes = &mut run.processes;
    // Workers look for their jars and their configuration in Storm's home.
    symlink(processes.get_variable("jars"), processes.path("lib-worker"))
        .expect("create the symlink");
    processes.create_config("conf");
    fs::create_dir(processes.path("logs")).expect("create the directory");
    processes.options.push("-Dstorm.home={{home}}".to_owned());
    processes.start("nimbus", "org.apache.storm.daemon.nimbus.Nimbus");
    processes.start(
        "supervisor",
        "org.apache.storm.daemon.supervisor.Supervisor",
    );
}

pub(crate) fn start_yarn(run: &mut ScenarioRun) {
    run.processes.start_instances(
        2,
        "manager",
        "org.apache.hadoop.yarn.server.resourcemanager.ResourceManager",
    );
}
