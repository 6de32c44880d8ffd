#!/usr/bin/env python3
"""Runs the suites that have not finished on the commit that is checked out in this directory."""

import argparse
import fcntl
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

import tables
from attempts import Suite

SUITES = Path("docker/release/candidate/suites.txt")
# The fuzzer saves failing inputs here, which must not prevent resuming.
FINDINGS = "/crates/verification/ox-fuzz/regressions/"


class CandidateError(Exception):
    """The run cannot start or continue."""


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True)


def check_source(commit: str) -> None:
    """Raises unless the tracked files are those of the commit, apart from generated tables."""
    if not git("rev-parse", "HEAD").startswith(commit):
        raise CandidateError(f"HEAD is no longer {commit}")
    for name in git("diff", "--name-only", commit).splitlines():
        if Path(name) in (tables.SUMMARY_PAGE, *tables.ROW_PAGES):
            old, new = git("show", f"{commit}:{name}"), Path(name).read_text()
            if tables.without_tables(old) == tables.without_tables(new):
                continue
        raise CandidateError(f"{name} differs from commit {commit}: commit or restore it")


def read_suites(directory: Path) -> list[Suite]:
    rows: dict[str, list[str]] = {}
    for number, line in enumerate(SUITES.read_text().splitlines(), 1):
        if words := line.partition("#")[0].split():
            if len(words) < 2 or words[0] in rows:
                raise CandidateError(f"{SUITES}:{number}: expected a unique name and a make target")
            rows[words[0]] = words[1:]
    targets = {arguments[0] for arguments in rows.values()}
    return [Suite(name, row, directory / name, targets - {row[0]}) for name, row in rows.items()]


def report(suites: list[Suite]) -> bool:
    """Prints every attempt and the totals, and returns whether the run has succeeded."""
    counts: Counter[str] = Counter()
    print()
    for suite in suites:
        print(f"{suite.name}: {tables.history(suite)}", *tables.skip_lines(suite), sep="\n")
        counts[suite.verdict() or "unfinished"] += 1
    passed, failed = counts["passed"], counts["failed"]
    print(f"{passed} passed, {failed} failed, {len(suites) - passed - failed} skipped")
    return passed > 0 and not failed and not counts["unfinished"]


def run(state: Path, names: list[str]) -> bool:
    commit = git("rev-parse", "HEAD")[:12]
    suites = read_suites(state / commit)
    if unknown := set(names) - {suite.name for suite in suites}:
        raise CandidateError(f"{SUITES} has no suite named {', '.join(sorted(unknown))}")
    if untracked := git("ls-files", "--others", "--exclude-standard", "-x", FINDINGS).splitlines():
        raise CandidateError(f"{untracked[0]} is not in commit {commit}: commit or remove it")
    check_source(commit)
    if tables.END not in tables.SUMMARY_PAGE.read_text().partition(tables.BEGIN)[2]:
        raise CandidateError(f"{tables.SUMMARY_PAGE} lacks the lines\n{tables.BEGIN}{tables.END}")
    try:
        for suite in suites:
            if suite.name in names or not (names or suite.verdict()):
                suite.run(lambda: check_source(commit))
                print(f"{suite.name}: {tables.history(suite)}", flush=True)
    except KeyboardInterrupt:
        print("interrupted: run the same command to resume")
        report(suites)
        return False
    tables.write(commit, suites)
    return report(suites)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("state", type=Path, help="the directory that keeps the attempts")
    parser.add_argument("suites", nargs="*", help="run only these, even if they have finished")
    arguments = parser.parse_args()
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    try:
        arguments.state.mkdir(parents=True, exist_ok=True)
        with (arguments.state / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise CandidateError(f"another run is using {arguments.state}") from None
            return 0 if run(arguments.state.resolve(), arguments.suites) else 1
    except (CandidateError, OSError, subprocess.CalledProcessError) as error:
        print(f"release-candidate: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
