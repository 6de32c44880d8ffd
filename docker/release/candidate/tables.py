"""Writes the pages of results from each suite's current result.

Invariant: only the text between markers changes, which is not an input of any suite.
"""

import math
import os
import platform
import shlex
import subprocess
from pathlib import Path

from attempts import Attempt, Suite
from inputs import DETAILS_PAGE, RESULTS_PAGE

BEGIN, END = "<!-- begin release-candidate -->\n", "<!-- end release-candidate -->\n"


def skip_lines(suite: Suite, result: Attempt) -> list[str]:
    """Names what an attempt skipped, without this machine's paths."""
    cache = Path(os.environ.get("OX_CACHE", ".cache")).absolute()
    return [
        f"- `{suite.name}` skipped `{'`, `'.join(names)}`: "
        + reason.replace(str(cache), ".cache").replace(f"{Path.cwd()}/", "")
        for reason, names in result.skips.items()
    ]


def row(version: str, suite: Suite, result: Attempt) -> str:
    command = shlex.join(suite.command(result.seed))
    counts = [str(count) for count in result.totals] or [""] * 3
    details = [str(math.ceil((result.seconds or 0) / 60)), f"`{result.commit}`", version]
    return f"| `{suite.name}` | `{command}` | {' | '.join([result.verdict, *counts, *details])} |"


def earlier_rows(suite: Suite, table: str) -> list[str]:
    """Returns the suite's row in the previous table, if any. It keeps its commit and version."""
    return [line for line in table.splitlines() if line.startswith(f"| `{suite.name}` |")]


def summary(version: str, suites: list[Suite], previous: str) -> str:
    cores = len(os.sched_getaffinity(0))
    lines = [
        f"This table was written for Oxkeeper {version}, on {cores} {platform.machine()} cores.",
        "An optional suite has a row once it has run, and keeps it until it runs again.",
        "The durations include any builds and downloads.",
        "",
        "| Suite | Command | Result | Passed | Failed | Skipped | Minutes | Commit | Oxkeeper |",
        "| --- " * 9 + "|",
    ]
    notes = []
    for suite in suites:
        if result := suite.result():
            lines.append(row(version, suite, result))
            notes += skip_lines(suite, result)
        else:
            lines += earlier_rows(suite, previous)
            if suite.is_required:
                notes.append(f"- `{suite.name}` is required, but has not run on this code.")
    return "\n".join([*lines, "", *notes]).rstrip() + "\n"


def is_current(version: str, suites: list[Suite]) -> bool:
    """Returns whether the page has the current result of every required suite."""
    page = RESULTS_PAGE.read_text()
    required = [(suite, suite.result()) for suite in suites if suite.is_required]
    return all(result and row(version, suite, result) in page for suite, result in required)


def write(version: str, suites: list[Suite]) -> None:
    before, _, rest = RESULTS_PAGE.read_text().partition(BEGIN)
    previous, _, after = rest.partition(END)
    RESULTS_PAGE.write_text(before + BEGIN + summary(version, suites, previous) + END + after)
    for suite in suites:
        # The rows of a short form lack Apache's results.
        result = None if suite.is_required else suite.result()
        if result and (rows := result.directory / "rows").exists():
            command = ["env", "-u", "APACHE", "compat-tests/docs.sh", str(rows), str(DETAILS_PAGE)]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
