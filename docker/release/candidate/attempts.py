"""Runs a suite, and reads its attempts back from their directories.

Invariants: no attempt is overwritten, and one that skipped anything has not passed.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

TOTALS = re.compile(r"^(\d+) passed, (\d+) failed, (\d+) skipped\b", re.MULTILINE)
SKIP = re.compile(r"^(?:\[\d+/\d+\] )?(?:test )?(.+?) \.\.\. skipped: (.*)", re.MULTILINE)
MISSING_DOWNLOAD = re.compile(r"^fetch: .* not available: ", re.MULTILINE)
# These would shorten a suite, test another binary, or turn a skip into a failure.
OVERRIDES = re.compile(
    r"OX_(?!CACHE$|LANES$).*|OXKEEPER_BIN|MAKE(FLAGS|LEVEL|OVERRIDES)|MFLAGS"
    r"|APACHE|APP|BINARY|CI|MODE|ONLY|PART|SEED|SUITES"
)


@dataclass
class Attempt:
    directory: Path
    verdict: str
    # The duration and the date are None if the attempt was interrupted.
    seconds: float | None = None
    date: str | None = None
    # The numbers of passed, failed and skipped tests, if the suite printed any.
    totals: list[int] = field(default_factory=list)
    # The names of what could not run, by reason.
    skips: dict[str, list[str]] = field(default_factory=dict)


@dataclass
class Suite:
    name: str
    arguments: list[str]
    directory: Path
    # A test that asks for one of these make targets runs in another suite.
    other_targets: set[str]

    def attempts(self) -> list[Attempt]:
        directories = sorted(self.directory.glob("[0-9]*"), key=lambda path: int(path.name))
        return [self.read_attempt(directory) for directory in directories]

    def finished(self) -> list[Attempt]:
        return [attempt for attempt in self.attempts() if attempt.date]

    def verdict(self) -> str | None:
        """Returns the verdict of the last attempt, unless it was interrupted."""
        return next((last.verdict for last in self.attempts()[-1:] if last.date), None)

    def read_attempt(self, directory: Path) -> Attempt:
        log, record = directory / "log", directory / "exit.json"
        output = log.read_text(errors="replace") if log.exists() else ""
        if not record.exists():
            has_failed = re.search(r"\bFAILED\b|^  error ", output, re.MULTILINE)
            return Attempt(directory, "interrupted" + (" after a failure" if has_failed else ""))
        code, seconds, date = json.loads(record.read_text())
        totals = [sum(map(int, column)) for column in zip(*TOTALS.findall(output))]
        skips: dict[str, list[str]] = {}
        for name, reason in SKIP.findall(output):
            if self.other_targets.isdisjoint(re.findall(r"\bmake ([a-z-]+)", reason)):
                skips.setdefault(reason, []).append(name)
        if skips and MISSING_DOWNLOAD.search(output):
            verdict = "failed"
        elif totals[:2] == [0, 0]:
            # Most runners exit with an error if they had to skip every test.
            verdict = "skipped" if skips else "failed"
        elif code:
            verdict = "failed"
        else:
            verdict = "partly skipped" if skips else "passed"
        return Attempt(directory, verdict, seconds, date, totals, skips)

    def run(self, check_source: Callable[[], None]) -> None:
        """Adds an attempt, which stays unfinished if `check_source` raises afterwards."""
        numbers = (int(attempt.directory.name) for attempt in self.attempts())
        directory = self.directory / str(max(numbers, default=0) + 1)
        directory.mkdir(parents=True)
        print(f"{self.name}: running, with output in {directory / 'log'}", flush=True)
        env = {name: value for name, value in os.environ.items() if not OVERRIDES.fullmatch(name)}
        env["OX_RESULTS"] = str(directory / "rows")
        start = time.monotonic()
        with (directory / "log").open("w") as log:
            make = subprocess.Popen(
                ["make", *self.arguments],
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            try:
                make.wait()
            finally:
                # A signal to make alone would not reach the commands of a compound recipe.
                with suppress(ProcessLookupError):
                    os.killpg(make.pid, signal.SIGTERM)
                make.wait()
            os.fsync(log)
        if make.returncode < 0:
            raise KeyboardInterrupt
        check_source()
        date = time.strftime("%Y-%m-%d", time.gmtime())
        with (directory / "exit.tmp").open("w") as record:
            json.dump([make.returncode, time.monotonic() - start, date], record)
            record.flush()
            os.fsync(record)
        (directory / "exit.tmp").rename(directory / "exit.json")
