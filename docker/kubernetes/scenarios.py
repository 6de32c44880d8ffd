"""Tests the Helm chart on the cluster of cluster.sh, with clients writing throughout each scenario.

A scenario fails if an acknowledged write is lost, if a session is lost while a quorum remains, or if a
server raises the restart alarm.
Stalls depend on the machine, so they are only reported.
"""

import argparse
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import images
from cert_manager import CertManager, define_resources
from other_charts import provide_binary, switch_under_another_chart
from release import (
    CHART,
    TIMEOUT_SECONDS,
    Failure,
    Namespace,
    Release,
    create_volumes,
    expect,
    is_listening,
    run,
    server_mode,
    wait_until,
)
from workload import CLIENT_COUNT, Workload, member_count, session

HERE = Path(__file__).resolve().parent
APACHE_JARS = Path(os.environ["OX_CACHE"], "jars-3.9.5")
APACHE_SCRIPTS = Path(os.environ["OX_CACHE"], "apache-scripts/bin")
PREVIOUS_SOURCE = Path("/var/lib/previous")
POD_CONFIG = "/opt/bitnami/zookeeper/conf/zoo.cfg"
TLS_PORTS = {3181: "client", 3888: "quorum"}
# A server logs this when it has joined a quorum.
SERVING = "serving clients in"
# A pod logs this if it has no token, and cannot reach a pod that confirms its membership.
WAITING = "waiting for pod 0 or a running member"


def pod_name(pod):
    return pod["metadata"]["name"]


def await_members(release, count, options=None):
    for pod in release.await_ready():
        wait_until(f"there are {count} members", lambda pod=pod: member_count(pod["status"]["podIP"], options) == count)


def config_version(release):
    with session(release.service_address()) as client:
        return client.exists("/zookeeper/config").mzxid


def expect_refusal(reason, action):
    try:
        action()
    except Failure as refusal:
        expect(reason in str(refusal), str(refusal))
    else:
        raise Failure(f"expected a refusal that mentions {reason!r}")


def expect_no_restarts(release, pods):
    """Checks that neither these pods nor their servers have been restarted, except to leave standalone mode."""
    current = {pod["metadata"]["uid"]: pod for pod in release.pods()}
    for pod in pods:
        pod = current.get(pod["metadata"]["uid"])
        expect(pod and pod["status"]["containerStatuses"][0]["restartCount"] == 0, "a pod was restarted")
        log = release.namespace.pod_log(pod)
        allowed = int("restarted the standalone server" in log)
        expect(log.count("SIGTERM") == allowed, f"{pod_name(pod)} restarted its server")


def await_certificate(pods: list[dict], port: int, secret: Path) -> None:
    """Waits until the pods present the certificate in this directory, which has a TLS Secret's files."""
    context = ssl.create_default_context(cafile=secret / "ca.crt")
    context.check_hostname = False
    context.load_cert_chain(secret / "tls.crt", secret / "tls.key")
    expected = ssl.PEM_cert_to_DER_cert((secret / "tls.crt").read_text())

    def presents_it(pod: dict) -> bool:
        with context.wrap_socket(socket.create_connection((pod["status"]["podIP"], port), timeout=30)) as connection:
            return connection.getpeercert(binary_form=True) == expected

    wait_until(f"port {port} has the new certificate", lambda: all(map(presents_it, pods)))


def install(release, workload):
    """Installs the chart with default values, and uses the shell as the chart's notes suggest."""
    pods = release.install()
    workload.start(release)
    listing = release.namespace.kubectl("exec", pod_name(pods[0]), "--", "zkCli.sh", "ls", "/")
    expect("writes" in listing, f"zkCli.sh printed {listing}")
    expect_tools_work(release)
    expect_no_restarts(release, pods)
    exposed = [port for port in (2181, 2888, 3888, 3889) if is_listening(pods[0]["status"]["podIP"], port)]
    expect(exposed == [2181, 3889], f"a single replica listens on {exposed}")
    with socket.create_connection((pods[0]["status"]["podIP"], 3889), timeout=30) as connection:
        line = connection.makefile().read()
    expect(line == f"oxkeeper pod {release.host_name(pod_name(pods[0]))} trusted 1 ff\n", f"port 3889 sent {line!r}")
    release.namespace.kubectl("delete", "pod", pod_name(pods[0]), "--wait=false")
    release.await_ready(replaced=pods)


def restrictive_settings(release, workload):
    """Scales without the digest scheme and with skipACL, and installs with a client port on loopback only."""
    release.install(jvmFlags="-Dzookeeper.DigestAuthenticationProvider.enabled=false -Dzookeeper.skipACL=yes")
    workload.start(release)
    release.scale(3)
    await_members(release, 3)
    with session(release.service_address()) as client:
        refusal = client.reconfig_async(None, "3", None, -1)
        refusal.wait()
        expect(not refusal.successful(), "a client removed a member")
    local = Release(release.namespace, "local")
    address = "--set=extraEnvVars[0].name=ZOO_CFG_clientPortAddress,extraEnvVars[0].value=127.0.0.1"
    local.helm("install", CHART, "--set=image.tag=current,replicaCount=2", address, "--wait")
    shell = ("exec", f"{local.full_name}-0", "--", "zkCli.sh", "-server", "127.0.0.1", "get", "/zookeeper/config")
    wait_until("it has reconfigured", lambda: re.search(r"version=\w{9}", release.namespace.kubectl(*shell)))


def scaling(release, workload):
    """Scales to 1, 3, 5 and 3 members, and to 5 again with the volumes of the removed pods."""
    pods = release.install()
    workload.start(release)
    durations = []
    for count in (3, 5, 3, 5):
        staying, start = pods[:count], time.monotonic()
        pods = release.upgrade(replicaCount=count)
        await_members(release, count)
        durations.append(f"to {count} in {time.monotonic() - start:.0f} s")
        expect_no_restarts(release, staying)
        workload.await_progress()
    return f"scaled {', '.join(durations)}"


def rolling_restart(release, workload):
    pods = release.install(replicaCount=3)
    workload.start(release)
    leader = release.leader()
    release.namespace.kubectl("rollout", "restart", "statefulset", release.full_name)
    release.await_ready(replaced=pods)
    log = release.namespace.pod_log(leader)
    expect(re.search("SIGTERM.*transferring leadership", log, re.DOTALL | re.IGNORECASE), "no leadership transfer")


def upgrade_and_rollback(release, workload):
    """Upgrades from the previous chart and image, scales, and rolls back with the new size."""
    release.install(PREVIOUS_SOURCE / "docker/chart", tag="previous", replicaCount=3)
    workload.start(release)
    release.upgrade(image={"tag": "current"})
    release.upgrade(replicaCount=4)
    await_members(release, 4)
    release.upgrade(image={"tag": "previous"})
    await_members(release, 4)
    release.helm("rollback", 1)
    await_members(release, 3)


def partial_rollback(release, workload):
    """Rolls back all pods but pod 0, which must then follow a leader of the previous release."""
    release.install(replicaCount=3)
    workload.start(release)
    pods = release.upgrade(image={"tag": "previous"}, updateStrategy={"rollingUpdate": {"partition": 1}})
    release.namespace.kubectl("delete", "pod", pod_name(pods[0]), "--wait=false")
    release.await_ready(replaced=pods[:1])


def upgrade_single_replica(release, workload):
    """Upgrades a single server, rolls back, upgrades again, and scales."""
    release.install(PREVIOUS_SOURCE / "docker/chart", tag="previous")
    workload.start(release)
    release.upgrade(image={"tag": "current"})
    workload.await_progress()
    release.helm("rollback", 1)
    release.await_ready()
    workload.await_progress()
    release.upgrade(image={"tag": "current"})
    release.scale(3)
    await_members(release, 3)


def upgrade_without_persistence(release, workload):
    """Each new pod starts empty, next to servers of the previous release."""
    release.install(PREVIOUS_SOURCE / "docker/chart", tag="previous", replicaCount=3, persistence={"enabled": False})
    workload.start(release)
    release.upgrade(image={"tag": "current"})
    await_members(release, 3)


def without_persistence(release: Release, workload: Workload) -> None:
    """Deletes one pod, each pair of pods, and all pods. Only the last step loses the data."""
    namespace = release.namespace
    pods = release.install(replicaCount=3, persistence={"enabled": False})
    wait_until("the configuration version is a zxid", lambda: config_version(release) >> 32)

    def children(pod: dict) -> set[str]:
        with session(pod["status"]["podIP"]) as client:
            client.sync("/")
            return set(client.get_children("/")) - {"zookeeper"}

    written = set()
    for ordinals in ((0,), (2,), (0, 1), (0, 2), (1, 2)):
        with session(pods[0]["status"]["podIP"]) as client:
            written.add(client.create(f"/{len(written)}").removeprefix("/"))
        # A write that only the deleted pods have could not survive.
        expect(all(children(pod) == written for pod in pods), "a pod lacks a write")
        deleted = [pods[ordinal] for ordinal in ordinals]
        namespace.kubectl("delete", "pods", *map(pod_name, deleted), "--wait=false")
        pods = release.await_ready(replaced=deleted)
        expect(all(children(pod) == written for pod in pods), f"deleting pods {ordinals} lost data")

    # A new pod could otherwise copy the data from one that is still terminating.
    with namespace.pod_limit(0):
        namespace.kubectl("delete", "pods", "--all")
    pods = release.await_ready(replaced=pods)
    expect(not any(map(children, pods)), "the tree is not empty")
    workload.start(release)
    await_members(release, 3)


def lost_volume(release, workload):
    """Replaces the volumes of pod 0, which bootstraps new ensembles, and of another pod."""
    pods = release.install(replicaCount=3)
    workload.start(release)
    # An empty pod 0 could outrank the version with which the ensemble was bootstrapped.
    wait_until("the configuration version is a zxid", lambda: config_version(release) >> 32)
    for pod in (pods[0], pods[2]):
        claim = f"data-{pod_name(pod)}"
        volume = release.namespace.bound_volume(claim)
        release.namespace.kubectl("delete", f"pvc/{claim}", f"pod/{pod_name(pod)}", "--wait=false")
        release.await_ready(replaced=[pod])
        expect(release.namespace.bound_volume(claim) != volume, "the volume was reused")
        workload.await_progress()
    await_members(release, 3)


def stale_volume(release, workload):
    """Gives pod 0 a copy of its volume from when it was the only member."""
    namespace = release.namespace
    (pod,) = release.install()
    data = namespace.bound_volume(f"data-{pod_name(pod)}") / "data"
    copy = data.with_name(".copy")
    run("cp", "--archive", data, copy)
    workload.start(release)
    release.scale(3)
    await_members(release, 3)
    with namespace.pod_limit(2):
        namespace.kubectl("delete", "pod", pod_name(pod))
        shutil.rmtree(data)
        copy.rename(data)
    await_members(release, 3)


def force_deleted_leader(release, workload):
    release.install(replicaCount=3)
    workload.start(release)
    leader = release.leader()
    release.namespace.kubectl("delete", "pod", pod_name(leader), "--force", "--grace-period=0")
    release.await_ready(replaced=[leader])


def all_pods_deleted(release, workload):
    pods = release.install(replicaCount=3)
    workload.start(release)
    release.namespace.kubectl("delete", "pods", "--all", "--wait=false")
    release.await_ready(replaced=pods)


def eviction(release, workload):
    """Evicts the leader, and checks that the disruption budget protects the others until it is back."""
    namespace = release.namespace

    def evict(pod):
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod_name(pod)}}
        path = f"/api/v1/namespaces/{namespace.name}/pods/{pod_name(pod)}/eviction"
        namespace.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(body))

    def allowed_disruptions():
        return namespace.get("poddisruptionbudgets", release.full_name)["status"]["disruptionsAllowed"]

    pods = release.install(replicaCount=3)
    workload.start(release)
    leader = release.leader()
    follower = next(pod for pod in pods if pod_name(pod) != pod_name(leader))
    wait_until("a disruption is allowed", allowed_disruptions)
    with namespace.pod_limit(2):
        evict(leader)
        expect_refusal("disruption budget", lambda: evict(follower))
    release.await_ready(replaced=[leader])
    wait_until("a disruption is allowed", allowed_disruptions)
    evict(follower)
    release.await_ready(replaced=[follower])


def tls_and_sasl(release, workload):
    """Scales with TLS and mandatory SASL from Secrets, and renews the certificate without a restart."""
    namespace, directory = release.namespace, Path(tempfile.mkdtemp(dir="/run"))
    ca, key, certificate = (directory / name for name in ("ca.crt", "tls.key", "tls.crt"))
    generate = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc")
    # Python's default context rejects a CA without this extension.
    usage = ("-addext", "keyUsage=critical,keyCertSign")
    run(*generate, *usage, "-subj", "/CN=authority", "-keyout", directory / "ca.key", "-out", ca)

    def issue_certificate():
        hosts = f"DNS:*.{release.full_name}-headless.{namespace.name}.svc.cluster.local"
        extensions = ("-addext", f"subjectAltName={hosts}", "-addext", "basicConstraints=CA:FALSE")
        issuer = ("-CA", ca, "-CAkey", directory / "ca.key")
        run(*generate, *issuer, *extensions, "-subj", "/CN=zk", "-keyout", key, "-out", certificate)
        namespace.apply("Secret", "tls", stringData={file.name: file.read_text() for file in (ca, key, certificate)})

    issue_certificate()
    passwords = ("server-password", "quorum-server-password", "quorum-learner-password")
    namespace.apply("Secret", "users", stringData=dict.fromkeys(passwords, "secret"))
    tls = {"enabled": True, "existingSecret": "tls", "auth": "need"}
    auth = {"enabled": True, "existingSecret": "users", "serverUsers": "ann"}
    release.install(
        tls={"client": tls, "quorum": tls},
        auth={"client": auth, "quorum": auth | {"learnerUser": "ann"}},
        # The superuser is super:secret.
        jvmFlags="-Dzookeeper.fips-mode=false -Dzookeeper.sessionRequireClientSASLAuth=true "
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
    )
    options = {"use_ssl": True, "ca": str(ca), "certfile": str(certificate), "keyfile": str(key)}
    options["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": "ann", "password": "secret"}
    workload.start(release, **options)
    release.scale(3)
    pods = release.await_ready()
    await_members(release, 3, options)
    with session(release.service_address(), options) as client:
        client.add_auth("digest", "super:secret")
        client.set_acls("/zookeeper/config", client.get_acls("/zookeeper/config")[0])

    issue_certificate()
    for port in TLS_PORTS:
        await_certificate(pods, port, directory)
    expect_no_restarts(release, pods)
    leader = release.leader()
    namespace.kubectl("delete", "pod", pod_name(leader), "--wait=false")
    release.await_ready(replaced=[leader])


def backup_and_restore(release, workload):
    """Restores a scheduled backup of a scaled ensemble into a new release of another size."""
    namespace = release.namespace
    release.install()
    workload.start(release)
    release.scale(3)
    await_members(release, 3)
    backed_up = workload.acknowledged()
    release.upgrade(backup={"enabled": True, "schedule": "* * * * *"})

    def finished_backup():
        pods = namespace.get("pods", labels="app.kubernetes.io/component=backup")["items"]
        return next((pod for pod in pods if pod["status"]["phase"] == "Succeeded"), None)

    job = wait_until("the CronJob has taken a backup", finished_backup)
    file = re.search(r"/backups/\S+\.tar", namespace.kubectl("logs", pod_name(job)))[0]

    copy = Release(namespace, "copy")
    claims = {"backups": f"{release.full_name}-backup", "data": f"data-{copy.full_name}-0"}
    storage = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    namespace.apply("PersistentVolumeClaim", claims["data"], spec=storage)
    container = {key: job["spec"]["containers"][0][key] for key in ("name", "image", "securityContext")}
    container["command"] = ["/oxkeeper", "restore", file, "--to", "/data/data"]
    container["volumeMounts"] = [{"name": name, "mountPath": f"/{name}"} for name in claims]
    spec = {
        "restartPolicy": "Never",
        "securityContext": job["spec"]["securityContext"],
        "containers": [container],
        "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": claim}} for name, claim in claims.items()],
    }
    namespace.apply("Pod", "restore", spec=spec)

    def restore_phase():
        return {namespace.get("pods", "restore")["status"]["phase"]} & {"Succeeded", "Failed"}

    expect(wait_until("the restore has ended", restore_phase) == {"Succeeded"}, namespace.kubectl("logs", "restore"))
    missing = workload.missing_writes(backed_up, copy.install())
    expect(not missing, f"the restored release lacks {len(missing)} of {len(backed_up)} writes")
    copy.scale(2)
    await_members(copy, 2)
    await_members(release, 3)


def restore_with_retained_claim(release, workload):
    """Restores in place, and then scales up with a claim whose membership is newer than the backup's."""
    namespace = release.namespace
    pods = release.install(replicaCount=3)
    volumes = [namespace.bound_volume(f"data-{pod_name(pod)}") for pod in pods]
    wait_until("the configuration version is a zxid", lambda: config_version(release) >> 32)
    await_healthy(release)
    backup = ("/oxkeeper", "backup", "localhost:2181", "/bitnami/zookeeper/backup.tar")
    namespace.kubectl("exec", pod_name(pods[0]), "--", *backup)
    release.scale(4)
    await_members(release, 4)
    release.scale(3)
    await_members(release, 3)
    version = config_version(release)

    namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=0")
    wait_until("the pods are gone", lambda: not release.pods())
    for volume in volumes:
        shutil.rmtree(volume / "data/version-2")
        run("tar", "--extract", "--file", volumes[0] / "backup.tar", "--directory", volume / "data")
        run("chown", "--recursive", "1001", volume / "data")
    namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=3")
    release.await_ready()
    workload.start(release)
    wait_until("the version exceeds that from before the restore", lambda: config_version(release) > version)

    def is_excluded():
        namespace.keep_logs()
        log = "".join(namespace.pod_log(pod) for pod in release.pods()[3:])
        return "members: 3, wanted: 4" in log and "another ensemble" in log

    release.scale(4)
    wait_until("pod 3 has adopted the restored membership, and is fenced", is_excluded)
    extra = release.pods()[3]
    namespace.kubectl("delete", f"pvc/data-{pod_name(extra)}", f"pod/{pod_name(extra)}", "--wait=false")
    await_members(release, 4)


def start_next_to_leftover_claims(release: Release, workload: Workload) -> None:
    """Starts a new single replica. Claims 1 and 2 are from an earlier ensemble, and could form a quorum."""
    namespace = release.namespace
    old = release.install(replicaCount=3)
    wait_until("the configuration version is a zxid", lambda: config_version(release) >> 32)
    namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=0")
    wait_until("the pods are gone", lambda: not release.pods())
    namespace.kubectl("delete", f"pvc/data-{pod_name(old[0])}")
    release.upgrade(replicaCount=1)
    workload.start(release)


def await_leftover_pods(release: Release, text: str, ordinals: tuple[int, ...] = (1, 2)) -> None:
    """Waits until these pods have logged the text, and checks that only pod 0 has ever served."""

    def have_logged() -> bool:
        logs = {ordinal: release.log_of(ordinal) for ordinal in (1, 2)}
        expect(not any(SERVING in log for log in logs.values()), "a pod served the earlier ensemble's data")
        return all(text in logs[ordinal] for ordinal in ordinals)

    wait_until(f"the pods with leftover claims log {text!r}", have_logged)


def replace_leftover_claims(release: Release) -> None:
    names = (f"{kind}{release.full_name}-{ordinal}" for kind in ("pvc/data-", "pod/") for ordinal in (1, 2))
    release.namespace.kubectl("delete", *names, "--wait=false")
    await_members(release, 3)


def leftover_claims(release: Release, workload: Workload) -> None:
    """Scales a new single replica onto leftover claims, as Argo CD does, while pod 0 is being replaced."""
    start_next_to_leftover_claims(release, workload)
    with release.namespace.pod_limit(0):
        release.namespace.kubectl("delete", "pods", "--all")
        release.apply_template(replicaCount=3)
        release.set_first_ordinal(1)
    await_leftover_pods(release, WAITING)
    release.set_first_ordinal(0)
    await_leftover_pods(release, "discarding the stored membership")
    await_leftover_pods(release, "cannot vote for or follow server 1", ordinals=(1,))
    replace_leftover_claims(release)


def restart_without_pod_0(release: Release) -> None:
    """Stops all three pods, and starts only pods 1 and 2. Does not wait for them."""
    release.namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=0")
    wait_until("the pods are gone", lambda: not release.pods())
    release.set_first_ordinal(1)
    release.namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=2")


def cold_start_without_pod_0(release: Release, workload: Workload) -> None:
    """Pods 1 and 2 start at once after `helm install`. Without a lookup, they wait for the chart value."""
    old = release.install(replicaCount=3)
    workload.start(release)
    await_members(release, 3)
    restart_without_pod_0(release)
    release.await_ready(replaced=old)
    expect(not release.namespace.find_logs(WAITING), "a pod waited although the chart had assigned tokens")
    workload.await_progress()

    release.apply_template(only="replicas.yaml", replicaCount=3)
    restart_without_pod_0(release)
    await_leftover_pods(release, WAITING)
    waiting = release.pods()
    value = re.search(r"trustClaim=(\S+)", release.log_of(2))[1]
    release.apply_template(only="replicas.yaml", replicaCount=3, trustClaim=value)
    release.refresh_volumes(waiting)
    release.await_ready()
    expect_no_restarts(release, waiting)
    release.set_first_ordinal(0)
    release.namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=3")
    await_members(release, 3)


def leftover_claims_without_pod_0(release: Release, workload: Workload) -> None:
    """Scales onto leftover claims while pod 0 is down, so that it also restarts during the scale-up."""
    start_next_to_leftover_claims(release, workload)
    release.set_first_ordinal(1)
    await_leftover_pods(release, "because this pod exceeds replicaCount", ordinals=(1,))
    wait_until("pod 0 is gone", lambda: len(release.pods()) == 1)
    release.scale(3)
    await_leftover_pods(release, "it predates the scale-up", ordinals=(2,))
    await_leftover_pods(release, "LOOKING")
    release.set_first_ordinal(0)
    await_leftover_pods(release, "cannot vote for or follow server 1")
    replace_leftover_claims(release)


def reused_address(release: Release, workload: Workload) -> None:
    """Restarts pods 1 and 2 while pod 0 is down, and then resolves pod 0's name to another release."""
    namespace = release.namespace
    release.install()
    workload.start(release)
    release.scale(3)
    await_members(release, 3)
    (stranger,) = Release(namespace, "other").install()
    old = release.pods()
    restart_without_pod_0(release)
    pods = release.await_ready(replaced=old)

    files = [Path("/var/lib/kubelet/pods", pod["metadata"]["uid"], "etc-hosts") for pod in pods]
    originals = {file: file.read_text() for file in files}
    host = release.host_name(f"{release.full_name}-0")
    for file, text in originals.items():
        file.write_text(f"{text}{stranger['status']['podIP']} {host}\n")
    wait_until("both pods ignore it", lambda: all("of another release" in release.log_of(it) for it in (1, 2)))
    workload.await_progress()
    for file, text in originals.items():
        file.write_text(text)
    expect_no_restarts(release, pods)
    release.set_first_ordinal(0)
    namespace.kubectl("scale", "statefulset", release.full_name, "--replicas=3")
    await_members(release, 3)


def too_few_replicas(release: Release, workload: Workload) -> None:
    """Scales from 1 to 3, rolls back to 1, which ends the quorum, and scales onto the same claims again."""
    pods = release.install()
    workload.start(release)
    release.scale(3)
    await_members(release, 3)
    release.helm("rollback", 1)
    release.refresh_volumes(pods)
    wait_until("pod 0 reports the mistake", lambda: "too few pods remain" in release.log_of(0))
    wait_until("the other pods are gone", lambda: len(release.pods()) == 1)
    release.scale(3)
    await_members(release, 3)
    expect_no_restarts(release, pods)


def probes(release: Release, workload: Workload) -> None:
    """Runs the liveness probe during a long load, at the connection limit, and against a hung server."""
    namespace, name = release.namespace, f"{release.full_name}-0"
    limit = [{"name": "ZOO_MAX_CNXNS", "value": "10"}]
    (old,) = release.install(extraEnvVars=limit)

    def probe(kind: str) -> None:
        namespace.kubectl("exec", name, "--", *old["spec"]["containers"][0][kind]["exec"]["command"])

    # The server opens this file while it loads, which blocks if it is a pipe.
    blocker = namespace.bound_volume(f"data-{name}") / "data/version-2/oxkeeper.meta"
    with namespace.pod_limit(0):
        namespace.kubectl("delete", "pod", name)
        blocker.unlink(missing_ok=True)
        run("mkfifo", "--mode=444", blocker)

    def is_running() -> bool:
        return any(pod["status"]["phase"] == "Running" for pod in release.pods())

    wait_until("the server is loading", lambda: is_running() and "members: 1" in release.log_of(0))
    probe("startupProbe")
    probe("livenessProbe")
    (loading,) = release.pods()
    expect(not is_listening(loading["status"]["podIP"], 2181), "the server has finished loading")
    blocker.unlink()
    namespace.kubectl("delete", "pod", name, "--wait=false")
    (pod,) = release.await_ready(replaced=[loading])
    workload.start(release)

    def send_signal(*options: str) -> None:
        run("ctr", "tasks", "kill", *options, pod["status"]["containerStatuses"][0]["containerID"].split("//")[1])

    send_signal("--signal=SIGHUP")
    wait_until("the server has reloaded", lambda: "configuration reloaded" in release.log_of(0))
    send_signal("--signal=SIGSTOP", "--all")
    expect_refusal("port 2181", lambda: probe("livenessProbe"))
    send_signal("--signal=SIGCONT", "--all")
    with ExitStack() as sessions:
        for _ in range(10 - CLIENT_COUNT):
            sessions.enter_context(session(pod["status"]["podIP"]))
        expect(not server_mode(pod["status"]["podIP"]), "the server is not at its connection limit")
        probe("livenessProbe")
    expect_no_restarts(release, [pod])


def run_tool(release: Release, *arguments: str, codes: tuple[int, ...] = (0,)) -> subprocess.CompletedProcess:
    """Runs a command in pod 0, with only the pod's variables."""
    command = ["kubectl", "--namespace", release.namespace.name, "exec", f"{release.full_name}-0", "--", *arguments]
    result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    expect(result.returncode in codes, f"{' '.join(arguments)}: {result.stdout}{result.stderr}")
    return result


def await_healthy(release: Release) -> None:
    """Waits until pod 0 reaches all members. That takes a while, because DNS caches the absence of a name."""
    status = ("/oxkeeper", "cluster", "status", POD_CONFIG)
    wait_until("the ensemble is healthy", lambda: run_tool(release, *status, codes=(0, 3)).returncode == 0)


def expect_tools_work(release: Release) -> None:
    tool, config = partial(run_tool, release), POD_CONFIG
    await_healthy(release)
    tool("oxkeeper", "status", config)
    # The other members must resolve pod 0's name, whose absence DNS may have cached too.
    sessions = ("oxkeeper", "cluster", "sessions", config)
    wait_until("every member lists its sessions", lambda: tool(*sessions, codes=(0, 3)).returncode == 0)
    tool("oxkeeper", "backup", config, "/tmp/backup.tar")
    tool("zkCli.sh", "ls", "/")
    # The exit code also reflects warnings about the node.
    doctor = tool("oxkeeper", "doctor", "check", config, codes=(0, 4))
    rejects_setting = re.search(r"^  .*(no effect|not in effect)", doctor.stdout, re.MULTILINE)
    expect(not rejects_setting, doctor.stdout)


def tools(release: Release, workload: Workload) -> None:
    """Runs the tools through `kubectl exec` with quorum SASL, and with mandatory client SASL."""
    users = {"enabled": True, "serverUsers": "ann", "serverPasswords": "secret"}
    no_fips = "-Dzookeeper.fips-mode=false"
    quorum = users | {"learnerUser": "ann", "learnerPassword": "secret"}
    release.install(replicaCount=2, auth={"quorum": quorum}, jvmFlags=no_fips)
    workload.start(release)
    wait_until("the configuration version is a zxid", lambda: config_version(release) >> 32)
    expect_tools_work(release)
    single = Release(release.namespace, "single")
    client = users | {"clientUser": "ann", "clientPassword": "secret"}
    single.install(auth={"client": client}, jvmFlags=f"{no_fips} -Dzookeeper.sessionRequireClientSASLAuth=true")
    expect_tools_work(single)


def cert_manager(release: Release, workload: Workload) -> None:
    """Installs with the certificates that the chart requests, renews them and their CAs, and replaces the leader."""
    define_resources()
    tls = {"enabled": True, "auth": "need", "certManager": {"enabled": True}}
    values = {"replicaCount": 3, "image": {"tag": "current"}, "tls": {"client": tls, "quorum": tls}}
    release.helm("install", CHART, "--values=-", stdin=json.dumps(values))
    manager = CertManager(release.namespace)
    manager.issue_all()
    pods = release.await_ready()
    secrets = {port: manager.directory / f"{release.full_name}-{side}-crt" for port, side in TLS_PORTS.items()}
    # The clients keep their first certificate and CA.
    first = shutil.copytree(secrets[3181], manager.directory / "first")
    files = {"ca": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
    workload.start(release, use_ssl=True, **{option: str(first / name) for option, name in files.items()})
    expect_tools_work(release)
    manager.issue_all()
    release.refresh_volumes(pods)
    for port, secret in secrets.items():
        await_certificate(pods, port, secret)
    expect_no_restarts(release, pods)
    leader = release.leader()
    release.namespace.kubectl("delete", "pod", pod_name(leader), "--wait=false")
    release.await_ready(replaced=[leader])


def migration_from_apache(release, workload):
    """Takes over a StatefulSet that runs Apache ZooKeeper, and then scales it."""
    pods = release.install(HERE / "apache-chart")
    workload.start(release)
    release.helm("upgrade", CHART, "--set=replicaCount=3,image.tag=current")
    release.await_ready(replaced=pods)
    release.upgrade(replicaCount=4)
    await_members(release, 4)


# The longest come first, so that parallel jobs end together.
SCENARIOS = [
    switch_under_another_chart,
    upgrade_and_rollback,
    scaling,
    tls_and_sasl,
    backup_and_restore,
    restore_with_retained_claim,
    leftover_claims,
    leftover_claims_without_pod_0,
    without_persistence,
    cold_start_without_pod_0,
    reused_address,
    too_few_replicas,
    cert_manager,
    migration_from_apache,
    partial_rollback,
    upgrade_single_replica,
    upgrade_without_persistence,
    lost_volume,
    stale_volume,
    eviction,
    rolling_restart,
    all_pods_deleted,
    force_deleted_leader,
    restrictive_settings,
    probes,
    tools,
    install,
]
WITHOUT_QUORUM = [
    all_pods_deleted,
    cold_start_without_pod_0,
    install,
    leftover_claims,
    leftover_claims_without_pod_0,
    reused_address,
    too_few_replicas,
    upgrade_single_replica,
]
WITH_PREVIOUS_RELEASE = {upgrade_and_rollback, partial_rollback, upgrade_single_replica, upgrade_without_persistence}


def import_previous_release(arguments):
    PREVIOUS_SOURCE.mkdir(exist_ok=True)
    archive = PREVIOUS_SOURCE / "chart.tar"
    # Root may not own the checkout.
    git = ("git", "-c", "safe.directory=*", "-C", HERE.parent.parent)
    run(*git, "archive", f"--output={archive}", arguments.previous_commit, "docker/chart")
    run("tar", "--extract", "--file", archive, "--directory", PREVIOUS_SOURCE)
    images.import_oxkeeper("previous", arguments.previous_binary)


def run_scenario(scenario, arguments):
    """Returns the outcome (ok, FAILED or skipped) and its details."""
    start, workload, namespace = time.monotonic(), Workload(), None
    logs = arguments.logs / scenario.__name__
    try:
        if scenario is migration_from_apache:
            if not (shutil.which("java") and APACHE_JARS.exists()):
                return "skipped", "requires Java and the jars of make fetch"
            images.import_apache(APACHE_JARS)
        if scenario is switch_under_another_chart:
            if not (shutil.which("java") and APACHE_JARS.exists() and APACHE_SCRIPTS.exists()):
                return "skipped", "requires Java, and the jars and scripts of make fetch"
            images.import_launcher(APACHE_JARS, APACHE_SCRIPTS, arguments.binary)
            provide_binary(arguments.binary)
        namespace = Namespace(f"{scenario.__name__.replace('_', '-')}-{os.getpid()}", logs)
        note = scenario(Release(namespace), workload)
        report = workload.verify(may_lose_sessions=scenario in WITHOUT_QUORUM)
        alarmed = namespace.find_logs("restart alarm raised")
        expect(not alarmed, f"the restart alarm was raised in {alarmed}")
        return "ok", "; ".join(filter(None, [report, note, f"took {time.monotonic() - start:.0f} s"]))
    except Exception:  # noqa: BLE001 - any error fails only this scenario
        return "FAILED", f"the logs are in {logs}\n{traceback.format_exc()}"
    finally:
        workload.stop()
        if namespace:
            namespace.delete()


def run_scenarios(scenarios, arguments):
    """Yields each scenario with its outcome and details."""
    if arguments.skip:
        yield from ((scenario, "skipped", arguments.skip) for scenario in scenarios)
        return
    images.import_sandbox()
    images.import_oxkeeper("current", arguments.binary)
    if WITH_PREVIOUS_RELEASE.intersection(scenarios):
        import_previous_release(arguments)
    create_volumes()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        running = {pool.submit(run_scenario, scenario, arguments): scenario for scenario in scenarios}
        for future in as_completed(running):
            yield running[future], *future.result()


def main():
    names = [scenario.__name__ for scenario in SCENARIOS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--previous-binary", type=Path, required=True)
    parser.add_argument("--previous-commit", required=True)
    parser.add_argument("--logs", type=Path, required=True, help="where to keep the pods' logs")
    parser.add_argument("--jobs", type=int, default=1, help="the number of concurrent scenarios")
    parser.add_argument("--skip", metavar="REASON", help="report the scenarios as skipped")
    parser.add_argument("only", nargs="*", help=f"upgrades, or any of {', '.join(names)}")
    arguments = parser.parse_args()
    if arguments.only == ["upgrades"]:
        arguments.only = [scenario.__name__ for scenario in WITH_PREVIOUS_RELEASE]
    if unknown := set(arguments.only) - set(names):
        parser.error(f"unknown scenario {', '.join(unknown)}; choose from {', '.join(names)}")
    selected = [scenario for scenario in SCENARIOS if scenario.__name__ in (arguments.only or names)]
    counts = dict.fromkeys(("ok", "FAILED", "skipped"), 0)
    for scenario, outcome, details in run_scenarios(selected, arguments):
        counts[outcome] += 1
        print(f"kubernetes: {scenario.__name__} ... {outcome}: {details}")
    print("{ok} passed, {FAILED} failed, {skipped} skipped".format_map(counts))
    return counts["FAILED"] > 0


if __name__ == "__main__":
    sys.exit(main())
