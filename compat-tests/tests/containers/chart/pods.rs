//! Tests the chart's pods at run time.

use std::fs;
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::cache;
use compat_tests::containers::{Container, DROP_IN_IMAGE, engine, volume_option, wait_until};
use compat_tests::output::Capture as _;
use compat_tests::programs::assert_succeeds;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{self, NO_AUTH, op};
use serde_json::{Value, json};

use super::helm::HelmRelease;
use super::rendered_manifests::values_with_all_features;
use super::stateful_set::StatefulSet;
use super::writers::PodWriters;

fn values_with_replicas(count: usize) -> Value {
    json!({"replicaCount": count, "fourlwCommandsWhitelist": "conf"})
}

pub(crate) fn pods_find_each_other_at_new_addresses() -> Result<(), SkipReason> {
    let tag = concat!(env!("CARGO_PKG_VERSION"), "-minimal");
    let mut set = StatefulSet::install(&json!({"replicaCount": 3, "image": {"tag": tag}}))?;
    let mut writers = PodWriters::default();
    for ordinal in [2, 1, 0] {
        writers.start_for_new_pods(&set);
        set.pods.remove(&ordinal);
        set.reconcile_replicas();
        set.await_ready();
    }
    set.pods.clear();
    set.reconcile_replicas();
    set.await_ready();
    writers.assert_no_writes_lost(&set);
    Ok(())
}

pub(crate) fn scaling_from_1_to_3_to_5_and_back_loses_nothing() -> Result<(), SkipReason> {
    let mut set = StatefulSet::install(&values_with_replicas(1))?;
    let mut writers = PodWriters::default();
    writers.start_for_new_pods(&set);
    // In the last step, pods return with their old volumes.
    for count in [3, 5, 3, 2, 5] {
        set.upgrade(&values_with_replicas(count))?;
        writers.start_for_new_pods(&set);
        set.await_ready();
        for pod in set.pods.values() {
            let knows_all = || {
                pod.send_request(2181, "conf")
                    .matches(":participant")
                    .count()
                    == count
            };
            wait_until("the server knows all members", knows_all);
        }
    }
    writers.assert_no_writes_lost(&set);
    Ok(())
}

pub(crate) fn too_few_pods_and_an_old_volume_lose_nothing() -> Result<(), SkipReason> {
    let mut set = StatefulSet::install(&values_with_replicas(1))?;
    let (data, copy) = (set.volume_dir("data", 0), set.volume_dir("copy", 0));
    set.pods.clear();
    assert_succeeds(Command::new("cp").arg("-aT").args([&data, &copy]));
    set.upgrade(&values_with_replicas(3))?;
    set.await_ready();
    let mut writers = PodWriters::default();
    writers.start_for_new_pods(&set);

    // Simulate `helm rollback`.
    set.upgrade(&values_with_replicas(1))?;
    set.pods[&0].await_log("set replicaCount to 2 or more");
    wait_until("one of three is not ready", || {
        !set.passes_probe(0, "readinessProbe")
    });
    assert!(set.passes_probe(0, "livenessProbe"));
    set.upgrade(&values_with_replicas(3))?;
    set.await_ready();

    // Pod 0 returns with its volume from the single-replica phase, and then with an empty one.
    for volume in [copy, set.volume_dir("empty", 0)] {
        set.pods.remove(&0);
        fs::remove_dir_all(&data)
            .and_then(|()| fs::rename(volume, &data))
            .expect("directories");
        set.reconcile_replicas();
        writers.start_for_new_pods(&set);
        set.await_ready();
    }
    writers.assert_no_writes_lost(&set);
    Ok(())
}

/// A pod logs this while it waits for pod 0. These tests render the chart without a cluster, so it
/// assigns no tokens.
const WAITING: &str = "waiting for pod 0 or a running member";

fn start_pods(set: &mut StatefulSet, ordinals: &[u64]) {
    for &ordinal in ordinals {
        let pod = set.start(ordinal);
        set.pods.insert(ordinal, pod);
    }
}

fn erase_volume(set: &StatefulSet, ordinal: u64) {
    fs::remove_dir_all(set.volume_dir("data", ordinal)).expect("remove the directory");
}

/// Installs three pods, and waits until each has `/kept` and a membership from a leader.
fn install_with_znode(values: &Value) -> Result<StatefulSet, SkipReason> {
    let set = StatefulSet::install(values)?;
    set.pods[&0].connect_client().create("/kept", b"", 0);
    for (&ordinal, pod) in &set.pods {
        let file = set
            .volume_dir("data", ordinal)
            .join("data/version-2/oxkeeper.membership");
        wait_until("pod 0 has confirmed the membership", || {
            fs::read_to_string(&file).is_ok_and(|text| !text.ends_with("version fd\n"))
        });
        await_znode(pod, "/kept");
    }
    Ok(set)
}

#[track_caller]
fn await_znode(pod: &Container, path: &str) {
    wait_until(path, || pod.connect_client().get(path).is_some());
}

pub(crate) fn leftover_claims_are_not_served_while_pod_0_is_replaced() -> Result<(), SkipReason> {
    let mut set = install_with_znode(&values_with_replicas(3))?;
    set.pods.clear();
    erase_volume(&set, 0);
    set.upgrade(&values_with_replicas(1))?;
    set.pods[&0].connect_client().create("/new", b"", 0);
    set.pods.clear();

    set.release = HelmRelease::render(&values_with_replicas(3))?;
    start_pods(&mut set, &[1, 2]);
    set.pods.values().for_each(|pod| pod.await_log(WAITING));
    start_pods(&mut set, &[0]);
    for ordinal in [1, 2] {
        set.pods[&ordinal].await_log("discarding the stored membership");
    }
    set.pods[&1].await_log("cannot vote for or follow server 1");
    for ordinal in [1, 2] {
        let pod = set.pods.remove(&ordinal).expect("a pod");
        assert!(!pod.read_log().contains("serving clients in"));
        drop(pod);
        erase_volume(&set, ordinal);
    }
    set.reconcile_replicas();
    set.await_ready();
    set.pods.values().for_each(|pod| await_znode(pod, "/new"));
    Ok(())
}

pub(crate) fn cold_start_waits_until_pod_0_answers_or_a_claim_is_trusted() -> Result<(), SkipReason>
{
    let mut values = values_with_replicas(3);
    let mut set = install_with_znode(&values)?;
    // A running member answers in place of pod 0, even without a quorum.
    set.pods.retain(|&ordinal, _| ordinal == 1);
    start_pods(&mut set, &[2]);
    await_znode(&set.pods[&2], "/kept");

    set.pods.clear();
    start_pods(&mut set, &[1, 2]);
    set.pods.values().for_each(|pod| pod.await_log(WAITING));
    assert!(set.passes_probe(1, "livenessProbe"));
    let log = set.pods[&2].read_log();
    let (_, advice) = log.split_once("trustClaim=").expect("the value is named");
    values["trustClaim"] = advice.lines().next().into();
    set.release = HelmRelease::render(&values)?;
    set.write_projected_volumes(2);
    set.pods.values().for_each(|pod| await_znode(pod, "/kept"));

    // The value does not end the next wait, but an empty pod 0 does.
    set.pods.clear();
    start_pods(&mut set, &[1, 2]);
    set.pods.values().for_each(|pod| pod.await_log(WAITING));
    erase_volume(&set, 0);
    start_pods(&mut set, &[0]);
    set.pods.values().for_each(|pod| await_znode(pod, "/kept"));
    Ok(())
}

pub(crate) fn pods_without_persistence_keep_the_data_while_one_remains() -> Result<(), SkipReason> {
    let values = json!({"replicaCount": 3, "persistence": {"enabled": false}});
    let mut set = install_with_znode(&values)?;
    for survivor in [0, 1] {
        set.pods.retain(|&ordinal, _| ordinal == survivor);
        set.reconcile_replicas();
        set.await_ready();
        set.pods.values().for_each(|pod| await_znode(pod, "/kept"));
    }

    // The empty majority must wait for the remaining pod's server, however slow that is.
    set.pods.retain(|&ordinal, _| ordinal == 2);
    let signal_server = |set: &StatefulSet, signal: &str| {
        let script = format!("kill -{signal} $(ps -o pid= --ppid 1)");
        set.pods[&2].run_bash(&script).expect_exit(0, &[]);
    };
    signal_server(&set, "STOP");
    set.reconcile_replicas();
    set.pods[&0].await_log("another pod belongs to an existing ensemble");
    for ordinal in [0, 1] {
        set.pods[&ordinal].await_log("LOOKING");
    }
    signal_server(&set, "CONT");
    set.await_ready();
    set.pods.values().for_each(|pod| await_znode(pod, "/kept"));

    set.pods.clear();
    set.reconcile_replicas();
    set.await_ready();
    assert!(set.pods[&0].connect_client().get("/kept").is_none());
    Ok(())
}

pub(crate) fn tls_and_sasl_come_from_secrets() -> Result<(), SkipReason> {
    let mut set = StatefulSet::install(&values_with_all_features())?;
    set.pods[&0].await_log("restricted the top-level znodes");
    let refused = set.pods[&1]
        .connect_client()
        .call(op::CREATE, &wire::create_request_body("/anonymous", b"", 0));
    assert_eq!(refused.error, NO_AUTH);
    let flags = "export CLIENT_JVMFLAGS=\"-Dzookeeper.client.secure=true \
        -Dzookeeper.ssl.trustStore.location=/certs/client/ca.crt -Dzookeeper.ssl.trustStore.type=PEM \
        -Dzookeeper.ssl.keyStore.location=$ZOO_CONF_DIR/client.pem\"";
    let create = format!(
        "{flags}; zkCli.sh -server {}:3181 create /bob",
        set.pod_host_name(2)
    );
    set.pods[&1]
        .run_bash(&create)
        .expect_exit(0, &["Created /bob"]);
    assert!(
        set.pods[&1]
            .send_request(9141, "GET /metrics HTTP/1.0\r\n\r\n")
            .contains("znode_count")
    );
    let logs = fs::read_dir(set.volume_dir("data-log", 2).join("version-2"))
        .expect("the logs' volume is used");
    assert!(logs.count() > 0);

    // Without a cluster to query, Helm generates new CAs, which renews the certificates.
    set.upgrade(&values_with_all_features())?;
    let word = format!(
        "{flags}; oxkeeper four-letter-word {} 3181 srvr true",
        set.pod_host_name(2)
    );
    wait_until("the new certificate is shown", || {
        set.pods[&1].run_bash(&word).text().contains("Mode: ")
    });
    Ok(())
}

/// Starts Apache ZooKeeper on a pod's data volume, using the host's Java installation. The
/// configuration matches Bitnami's Helm chart.
fn start_apache_pod(set: &StatefulSet, ordinal: u64) -> Result<Container, SkipReason> {
    let jars = cache::server_jars(ApacheVersion::V3_9_5)?;
    let settings = Command::new("java")
        .args(["-XshowSettings:properties", "-version"])
        .capture()
        .text();
    let home = settings
        .lines()
        .find_map(|line| line.trim().strip_prefix("java.home = "));
    let home = home.expect("Java reports its home directory");
    let members = [0, 1, 2].map(|ordinal| format!("{}:2888:3888", set.pod_host_name(ordinal)));
    let mut options = vec![
        format!("--volume={home}:{home}:ro"),
        format!("--volume={}:/jars:ro", jars.trim_end_matches("/*")),
        volume_option(&set.volume_dir("data", ordinal), "/bitnami/zookeeper"),
        format!("--env=ZOO_SERVERS={}", members.join(" ")),
        format!("--env=ZOO_SERVER_ID={}", ordinal + 1),
    ];
    // Debian's Java has its settings there.
    let etc = fs::read_dir("/etc")
        .expect("list the directory")
        .flatten()
        .map(|entry| entry.path().display().to_string());
    options.extend(
        etc.filter(|path| path.starts_with("/etc/java"))
            .map(|path| format!("--volume={path}:{path}:ro")),
    );
    let mut options: Vec<_> = options.iter().map(String::as_str).collect();
    options.extend([
        "--user=1001:1001",
        "--env=ALLOW_ANONYMOUS_LOGIN=yes",
        "--env=ZOO_ENABLE_ADMIN_SERVER=no",
    ]);
    let script = format!(
        "/opt/bitnami/scripts/zookeeper/setup.sh; exec {home}/bin/java -Xmx256m -XX:TieredStopAtLevel=1 \
         -Dsun.net.inetaddr.ttl=1 -cp '/jars/*' org.apache.zookeeper.server.quorum.QuorumPeerMain \
         /opt/bitnami/zookeeper/conf/zoo.cfg"
    );
    Ok(engine()?.run(
        &set.pod_host_name(ordinal),
        &options,
        DROP_IN_IMAGE,
        &["bash", "-ec", &script],
    ))
}

pub(crate) fn apache_pods_are_replaced_one_by_one() -> Result<(), SkipReason> {
    let mut set = StatefulSet::new(&values_with_replicas(3))?;
    for ordinal in 0..3 {
        set.pods.insert(ordinal, start_apache_pod(&set, ordinal)?);
    }
    let mut writers = PodWriters::default();
    for ordinal in [2, 1, 0] {
        writers.start_for_new_pods(&set);
        wait_until("all serve", || set.pods.values().all(Container::is_serving));
        assert!(
            set.pods[&ordinal]
                .send_request(2181, "srvr")
                .contains("version: 3.9.5")
        );
        set.pods.remove(&ordinal).map(Container::stop);
        set.reconcile_replicas();
    }
    set.await_ready();
    writers.assert_no_writes_lost(&set);
    Ok(())
}

pub(crate) fn different_volume_layout_is_reported_and_configurable() -> Result<(), SkipReason> {
    let mut values = json!({"persistence": {"name": "datadir", "dataLogDir": {"name": ""}}});
    let mut set = StatefulSet::new(&values)?;
    let mount = volume_option(&set.volume_dir("datadir", 0), "/data");
    let options = [
        &*mount,
        "--user=1001:1001",
        "--env=ZOO_DATA_LOG_DIR=/data/log",
        "--env=ZOO_MY_ID=7",
        "--env=ZOO_SERVERS=server.7=before:2888:3888;2181",
    ];
    engine()?
        .run("before", &options, DROP_IN_IMAGE, &[])
        .connect_client()
        .create("/kept", b"", 0);
    let mut refused = |values: &Value, advice| {
        set.upgrade(values)?;
        set.pods
            .remove(&0)
            .expect("a pod")
            .wait_for_exit()
            .expect_exit(1, &[advice]);
        Ok(())
    };
    refused(&values, "/bitnami/zookeeper contains snapshots or logs")?;
    values["persistence"]["dataDir"] = "".into();
    refused(&values, "set minServerId")?;
    values["minServerId"] = 7.into();
    refused(&values, "/bitnami/zookeeper/log contains snapshots or logs")?;
    values["dataLogDir"] = "/bitnami/zookeeper/log".into();
    set.upgrade(&values)?;
    assert!(set.pods[&0].connect_client().get("/kept").is_some());

    // The pod exits with its server, so that Kubernetes restarts it.
    let pod = set.pods.remove(&0).expect("a pod");
    pod.run_bash("kill -KILL $(ps -o pid= --ppid 1)");
    pod.wait_for_exit().expect_exit(1, &["the server exited"]);
    Ok(())
}
