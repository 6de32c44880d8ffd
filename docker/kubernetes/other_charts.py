"""Follows docs/getting-started/other-charts.md on a chart that starts Apache ZooKeeper with its own scripts."""

import re
import shlex
from contextlib import suppress
from pathlib import Path

from release import Failure, Release, expect, run, wait_until
from workload import Workload

HERE = Path(__file__).resolve().parent
CHART = HERE / "launcher-chart"
PAGE = HERE.parent.parent / "docs/getting-started/other-charts.md"
# The user's working directory, which has the binary.
WORK_DIRECTORY = Path("/run/other-charts")
ORDINALS = (2, 1, 0)


def provide_binary(binary: Path) -> None:
    WORK_DIRECTORY.mkdir()
    (WORK_DIRECTORY / "oxkeeper").symlink_to(binary.resolve())


def find_block(heading: str, fragment: str) -> str:
    """Returns the only code block in a section of the page that contains the fragment."""
    section = PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    (block,) = (block for block in re.findall(r"```\w+\n(.*?)```", section, re.DOTALL) if fragment in block)
    return block


def run_commands(release: Release, block: str, ordinal: int) -> str:
    pod = f"{release.full_name}-{ordinal}"
    variables = {"STS": release.full_name, "POD": pod, "N": ordinal, "CONFIG": "/conf/zoo.cfg"}
    script = (
        f"cd {shlex.quote(str(WORK_DIRECTORY))}\n"
        f'kubectl() {{ command kubectl --namespace {release.namespace.name} "$@"; }}\n{block}'
    )
    return run("env", *(f"{name}={value}" for name, value in variables.items()), "bash", "-ec", script)


def await_server(release: Release, ordinal: int) -> str:
    """Waits until a pod has joined the quorum, and returns the name of its implementation."""
    block = find_block("Switching one member at a time", "srvr")

    def report() -> str:
        with suppress(Failure):
            text = run_commands(release, block, ordinal)
            return text if "Mode: " in text else ""
        return ""

    return "Oxkeeper" if "oxkeeper" in wait_until(f"pod {ordinal} shows a Mode", report) else "Apache"


def roll_out(release: Release, workload: Workload, values: str, old: str, new: str) -> None:
    """Replaces the values one pod at a time, and checks what each pod runs after each step."""
    set_partition = find_block("Switching one member at a time", "partition")
    values = values.replace("REGISTRY/oxkeeper:TAG-minimal", "localhost/oxkeeper:current")
    for ordinal in ORDINALS:
        replaced = [pod for pod in release.pods() if pod["metadata"]["name"].endswith(f"-{ordinal}")]
        run_commands(release, set_partition, ordinal)
        if ordinal == ORDINALS[0]:
            release.helm("upgrade", CHART, "--values=-", stdin=values)
        release.await_ready(replaced=replaced)
        found = {pod: await_server(release, pod) for pod in ORDINALS}
        expected = {pod: new if pod >= ordinal else old for pod in ORDINALS}
        expect(found == expected, f"with partition {ordinal}, the pods run {found}")
        workload.await_progress()


def switch_under_another_chart(release: Release, workload: Workload) -> None:
    """Switches three members through the stand-in, and rolls them back through rollback-check."""
    kubectl = release.namespace.kubectl
    release.install(CHART)
    workload.start(release)
    check = run_commands(release, find_block("Preparation", "trial check"), 0)
    expect(re.search(r"^Java: +/opt/java/openjdk$.*^ready", check, re.MULTILINE | re.DOTALL), check)

    roll_out(release, workload, find_block("Other charts", "java-stand-in"), "Apache", "Oxkeeper")
    for tool in ("java -version", "keytool -help", "oxkeeper status /conf/zoo.cfg"):
        kubectl("exec", f"{release.full_name}-0", "--", "sh", "-c", f"$JAVA_HOME/bin/{tool}")

    roll_out(release, workload, find_block("Other charts", "rollback-check"), "Oxkeeper", "Apache")
    for ordinal in ORDINALS:
        verdict = kubectl("logs", f"{release.full_name}-{ordinal}", "--container=rollback-check")
        expect(re.search(r"^safe: ", verdict, re.MULTILINE), verdict)
