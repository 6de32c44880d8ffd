"""Controls Helm releases and their pods through helm and kubectl."""

import json
import re
import shutil
import socket
import subprocess
import tempfile
import time
from contextlib import contextmanager
from glob import glob
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import urlopen

CHART = Path(__file__).resolve().parent.parent / "chart"
API_PROXY = "http://127.0.0.1:8001"
API_GROUPS = {"statefulsets": "apis/apps/v1", "poddisruptionbudgets": "apis/policy/v1"}
TIMEOUT_SECONDS = 300
# Volumes are not reused, and all scenarios together claim more than 80.
VOLUME_COUNT = 140


class Failure(Exception):
    """A scenario's expectation was not met."""


def expect(condition, message):
    if not condition:
        raise Failure(message)


def run(*command, stdin=None):
    """Runs a command and returns its output. Raises Failure with its messages if it fails."""
    command = [str(word) for word in command]
    result = subprocess.run(command, check=False, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    expect(result.returncode == 0, f"{' '.join(command)}: {result.stderr.strip()}")
    return result.stdout


def wait_until(description, condition):
    """Polls the condition, and returns its first true value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (value := condition()):
        expect(time.monotonic() < deadline, f"timed out waiting until {description}")
        time.sleep(1)
    return value


def create_volumes():
    """Creates the default storage class. Its volumes belong to root, so pods depend on fsGroup."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    items = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
        }
    ]
    node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}]}
    for _ in range(VOLUME_COUNT):
        directory = Path(tempfile.mkdtemp(prefix="volume-", dir="/var/lib"))
        directory.chmod(0o755)
        (directory / "lost+found").mkdir()
        spec = {
            "storageClassName": "local",
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "8Gi"},
            "local": {"path": str(directory)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [node]}},
        }
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"generateName": "v"}, "spec": spec})
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    run("kubectl", "create", "--validate=false", "--filename=-", stdin=manifest)


def server_mode(address):
    """Returns the mode that `srvr` reports, or None if the server is not serving."""
    try:
        with socket.create_connection((address, 2181), timeout=5) as connection:
            connection.sendall(b"srvr")
            mode = re.search(rb"^Mode: (\w+)", connection.makefile("rb").read(), re.MULTILINE)
    except OSError:
        return None
    return mode and mode[1].decode()


def is_listening(address, port):
    try:
        socket.create_connection((address, port), timeout=TIMEOUT_SECONDS).close()
    except ConnectionRefusedError:
        return False
    return True


def is_ready(pod):
    conditions = pod["status"].get("conditions", [])
    has_condition = any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)
    return has_condition and "deletionTimestamp" not in pod["metadata"]


class Namespace:
    """A namespace that enforces the restricted pod security level."""

    def __init__(self, name, logs):
        self.name, self.logs = name, logs
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        run("kubectl", "create", "namespace", name)
        run("kubectl", "label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments, stdin=None):
        return run("kubectl", "--namespace", self.name, *arguments, stdin=stdin)

    def get(self, resource, name="", labels=""):
        """Returns an object, or a list of objects. This is much cheaper than starting kubectl."""
        group = API_GROUPS.get(resource, "api/v1")
        scope = "" if resource == "persistentvolumes" else f"/namespaces/{self.name}"
        url = f"{API_PROXY}/{group}{scope}/{resource}/{name}?{urlencode({'labelSelector': labels})}"
        with urlopen(url, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)

    def bound_volume(self, claim):
        """Returns the directory of the volume that a claim is bound to."""
        volume = self.get("persistentvolumeclaims", claim)["spec"]["volumeName"]
        return Path(self.get("persistentvolumes", volume)["spec"]["local"]["path"])

    def apply(self, kind, name, **fields):
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}
        self.kubectl("apply", "--validate=false", "--filename=-", stdin=json.dumps(manifest))

    @contextmanager
    def pod_limit(self, count):
        """Delays the replacement of deleted pods. Cordoning the node would affect other scenarios."""
        self.apply("ResourceQuota", "pods", spec={"hard": {"pods": str(count)}})
        wait_until("the quota is in effect", lambda: self.get("resourcequotas", "pods")["status"].get("used"))
        yield
        self.kubectl("delete", "resourcequota", "pods")

    def keep_logs(self):
        """Hard-links the containers' logs, which the kubelet deletes with their pods."""
        # Unlike Path.glob, this tolerates directories that disappear.
        for log in map(Path, glob(f"/var/log/pods/{self.name}_*/*/*.log")):
            _, pod, uid = log.parent.parent.name.split("_")
            link = Path("/var/log/kept", self.name, f"{pod}_{uid}_{log.parent.name}_{log.name}")
            link.parent.mkdir(parents=True, exist_ok=True)
            try:
                link.hardlink_to(log)
            except (FileExistsError, FileNotFoundError):
                pass

    def find_logs(self, text: str) -> list[str]:
        """Returns the names of the current and the kept logs that contain the text."""
        self.keep_logs()
        return [log.name for log in Path("/var/log/kept", self.name).glob("*") if text in log.read_text()]

    def pod_log(self, pod):
        """Returns the log of a pod that was running at an earlier call of keep_logs."""
        logs = Path("/var/log/kept", self.name).glob(f"*_{pod['metadata']['uid']}_*")
        return "".join(log.read_text() for log in sorted(logs))

    def delete(self):
        """Saves the logs and events, and starts deleting the namespace."""
        self.keep_logs()
        for log in Path("/var/log/kept", self.name).glob("*"):
            shutil.copy(log, self.logs)
        (self.logs / "events").write_text(self.kubectl("get", "events", "--sort-by=.lastTimestamp"))
        run("kubectl", "delete", "namespace", self.name, "--wait=false")


class Release:
    """A Helm release whose StatefulSet is named `<name>-zookeeper`."""

    def __init__(self, namespace, name="zk"):
        self.namespace, self.name, self.full_name = namespace, name, f"{name}-zookeeper"

    def helm(self, verb, *arguments, stdin=None):
        run("helm", "--namespace", self.namespace.name, verb, self.name, *arguments, stdin=stdin)

    def install(self, chart=CHART, tag="current", **values):
        self.helm("install", chart, "--values=-", f"--set=image.tag={tag}", stdin=json.dumps(values))
        return self.await_ready()

    def upgrade(self, **values):
        self.helm("upgrade", CHART, "--reuse-values", "--values=-", stdin=json.dumps(values))
        return self.await_ready()

    def apply_template(self, only: str | None = None, **values: object) -> None:
        """Renders the chart, or one template, without access to the cluster and applies it, as Argo CD does."""
        selection = [f"--show-only=templates/{only}"] if only else []
        helm = ("helm", "--namespace", self.namespace.name, "template", self.name, CHART, *selection)
        manifests = run(*helm, "--values=-", "--set=image.tag=current", stdin=json.dumps(values))
        options = ("--server-side", "--force-conflicts", "--validate=false")
        self.namespace.kubectl("apply", *options, "--filename=-", stdin=manifests)

    def scale(self, count):
        """Sets replicaCount, and has the kubelet refresh the pods' ConfigMap at once. Does not wait."""
        pods = self.pods()[:count]
        self.helm("upgrade", CHART, "--reuse-values", f"--set=replicaCount={count}")
        self.refresh_volumes(pods)

    def refresh_volumes(self, pods: list[dict]) -> None:
        """Has the kubelet refresh the pods' ConfigMaps and Secrets at once."""
        names = (pod["metadata"]["name"] for pod in pods)
        self.namespace.kubectl("annotate", "--overwrite", "pods", *names, f"refreshed={time.time()}")

    def set_first_ordinal(self, ordinal: int) -> None:
        """Shifts the range of pods. Starting at 1 keeps pod 0 down."""
        patch = json.dumps({"spec": {"ordinals": {"start": ordinal}}})
        self.namespace.kubectl("patch", "statefulset", self.full_name, "--patch", patch)

    def log_of(self, ordinal: int) -> str:
        """Returns the log of the current pod with this ordinal, which is empty if there is none."""
        self.namespace.keep_logs()
        pods = (pod for pod in self.pods() if pod["metadata"]["name"] == f"{self.full_name}-{ordinal}")
        return "".join(map(self.namespace.pod_log, pods))

    def host_name(self, pod_name: str) -> str:
        return f"{pod_name}.{self.full_name}-headless.{self.namespace.name}.svc.cluster.local"

    def service_address(self):
        return self.namespace.get("services", self.full_name)["spec"]["clusterIP"]

    def pods(self):
        labels = f"app.kubernetes.io/instance={self.name},app.kubernetes.io/component=zookeeper"
        return self.namespace.get("pods", labels=labels)["items"]

    def leader(self):
        def find():
            return next((pod for pod in self.pods() if server_mode(pod["status"]["podIP"]) == "leader"), None)

        return wait_until("there is a leader", find)

    def await_ready(self, replaced=()):
        """Waits until all pods are up to date and serving, and `replaced` are gone. Returns the pods."""
        old = {pod["metadata"]["uid"] for pod in replaced}

        def ready_pods():
            self.namespace.keep_logs()
            stateful_set = self.namespace.get("statefulsets", self.full_name)
            status, count = stateful_set["status"], stateful_set["spec"]["replicas"]
            if status.get("observedGeneration") != stateful_set["metadata"]["generation"]:
                return None
            partition = stateful_set["spec"]["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)
            updated = status.get("updatedReplicas", 0) + partition
            if {status.get("replicas"), status.get("readyReplicas"), updated} != {count}:
                return None
            pods = self.pods()
            are_ready = all(is_ready(pod) and pod["metadata"]["uid"] not in old for pod in pods)
            are_serving = are_ready and all(server_mode(pod["status"]["podIP"]) for pod in pods)
            return are_serving and len(pods) == count and pods

        return wait_until(f"all pods of {self.name} are ready", ready_pods)
