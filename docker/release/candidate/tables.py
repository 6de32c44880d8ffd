"""Writes the results tables of the manual, from each suite's first finished attempt."""

import math
import os
import platform
import re
import shutil
import subprocess
from pathlib import Path

from attempts import Suite

SUMMARY_PAGE = Path("docs/internals/reliability.md")
ROW_PAGES = [Path("docs/reference/compatibility.md"), Path("docs/getting-started/applications.md")]
BEGIN, END = "<!-- begin release-candidate -->\n", "<!-- end release-candidate -->\n"


def without_tables(page: str) -> str:
    return re.sub(r"(?s)(<!-- begin (\S+) -->).*?<!-- end \2 -->", r"\1", page)


def history(suite: Suite) -> str:
    return ", then ".join(attempt.verdict for attempt in suite.attempts()) or "not run"


def skip_lines(suite: Suite) -> list[str]:
    """Names what the last finished attempt skipped, without this machine's paths."""
    cache = Path(os.environ.get("OX_CACHE", ".cache")).absolute()
    return [
        f"- `{suite.name}` skipped `{'`, `'.join(names)}`: "
        + reason.replace(str(cache), ".cache").replace(f"{Path.cwd()}/", "")
        for attempt in suite.finished()[-1:]
        for reason, names in attempt.skips.items()
    ]


def summary(commit: str, suites: list[Suite]) -> str:
    cores = len(os.sched_getaffinity(0))
    lines = [
        f"`make release-candidate` tested commit `{commit}` on {cores} {platform.machine()} cores.",
        "The counts are those of the first finished attempt.",
        "",
        "| Command | Passed | Failed | Skipped | Minutes | Date | Attempts |",
        "| --- " * 7 + "|",
    ]
    for suite in suites:
        cells: list[object] = [""] * 5
        for first in suite.finished()[:1]:
            cells[: len(first.totals)] = first.totals
            cells[3:] = [math.ceil((first.seconds or 0) / 60), first.date]
        command = " ".join(suite.arguments)
        lines.append(f"| `make {command}` | {' | '.join(map(str, cells))} | {history(suite)} |")
    skips = [line for suite in suites for line in skip_lines(suite)]
    return "\n".join([*lines, "", *skips]).rstrip() + "\n"


def write(commit: str, suites: list[Suite]) -> None:
    before, _, rest = SUMMARY_PAGE.read_text().partition(BEGIN)
    SUMMARY_PAGE.write_text(before + BEGIN + summary(commit, suites) + rest[rest.index(END) :])
    for suite in suites:
        # Each row comes from the first attempt that ran its test.
        rows = suite.directory / "rows"
        for attempt in reversed(suite.finished()):
            if (attempt.directory / "rows").exists():
                shutil.copytree(attempt.directory / "rows", rows, dirs_exist_ok=True)
        if rows.exists():
            for page in ROW_PAGES:
                command = ["env", "-u", "APACHE", "compat-tests/docs.sh", str(rows), str(page)]
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
