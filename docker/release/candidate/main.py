#!/usr/bin/env python3
"""Runs the suites that have no result for the files committed in this directory."""

import argparse
import fcntl
import shlex
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

import tables
from attempts import Suite
from inputs import RESULTS_PAGE, SCOPES, SUITES, CandidateError, check_committed, check_tracked


def read_suites(directory: Path) -> list[Suite]:
    suites: dict[str, Suite] = {}
    is_required = True
    for number, line in enumerate(SUITES.read_text().splitlines(), 1):
        try:
            words = shlex.split(line, comments=True)
        except ValueError as error:
            raise CandidateError(f"{SUITES}:{number}: {error}") from None
        if words in (["[required]"], ["[optional]"]):
            is_required = words == ["[required]"]
        elif len(words) >= 3 and words[0] not in suites and words[1] in SCOPES:
            name, scope, *arguments = words
            suites[name] = Suite(name, is_required, scope, arguments, directory / name)
        elif words:
            raise CandidateError(f"{SUITES}:{number}: expected a unique name, a scope and a target")
    targets = {suite.arguments[0] for suite in suites.values()}
    for suite in suites.values():
        suite.other_targets = targets - {suite.arguments[0]}
    return list(suites.values())


def history(suite: Suite) -> str:
    """Lists all attempts, with the commit of those whose inputs have changed since."""
    digest, attempts = suite.digest(), suite.attempts()
    verdicts = [
        attempt.verdict + ("" if attempt.digest == digest else f" on {attempt.commit}")
        for attempt in attempts
    ]
    if all(attempt.digest != digest for attempt in attempts):
        verdicts.append("not run")
    return ", then ".join(verdicts)


def report(suites: list[Suite], names: list[str]) -> bool:
    """Prints every attempt, and returns whether the required and the named suites all passed."""
    counts: Counter[str] = Counter()
    print()
    for suite in suites:
        if suite.is_required or suite.name in names or "all" in names:
            result = suite.result()
            skips = tables.skip_lines(suite, result) if result else []
            print(f"{suite.name}: {history(suite)}", *skips, sep="\n")
            counts[result.verdict if result else "unfinished"] += 1
        elif suite.attempts():
            print(f"{suite.name} (optional, not counted): {history(suite)}")
    passed, failed = counts["passed"], counts["failed"]
    print(f"{passed} passed, {failed} failed, {sum(counts.values()) - passed - failed} skipped")
    return 0 < passed == sum(counts.values())


def read_version() -> str:
    return subprocess.check_output(["docker/release/names.sh", "version"], text=True).strip()


def verify(state: Path) -> None:
    """Raises unless every required suite has passed for HEAD. Runs and writes nothing."""
    version = read_version()
    suites = read_suites(state / version)
    if not report(suites, []):
        raise CandidateError(
            "not every required suite has passed for this commit: run 'make release-candidate',"
            " with SUITES=<names> to repeat failed or skipped suites"
        )
    if not tables.is_current(version, suites):
        raise CandidateError(f"{RESULTS_PAGE} is outdated: run 'make release-candidate' and commit")


def run(state: Path, names: list[str]) -> bool:
    version = read_version()
    suites = read_suites(state / version)
    if unknown := set(names) - {"all", *(suite.name for suite in suites)}:
        raise CandidateError(f"{SUITES} has no suite named {', '.join(sorted(unknown))}")
    check_tracked()
    check_committed(SCOPES[-1])
    if tables.END not in RESULTS_PAGE.read_text().partition(tables.BEGIN)[2]:
        raise CandidateError(f"{RESULTS_PAGE} lacks the lines\n{tables.BEGIN}{tables.END}")
    try:
        for suite in suites:
            is_due = "all" in names if names else suite.is_required
            if suite.name in names or (is_due and not suite.result()):
                suite.run()
                print(f"{suite.name}: {history(suite)}", flush=True)
    except KeyboardInterrupt:
        print("interrupted: run the same command to resume")
        report(suites, names)
        return False
    tables.write(version, suites)
    return report(suites, names)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("state", type=Path, help="the directory that keeps the attempts")
    parser.add_argument("suites", nargs="*", help="run only these again; 'all' resumes every suite")
    parser.add_argument("--verify", action="store_true", help="only check the recorded results")
    arguments = parser.parse_args()
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    try:
        if arguments.verify:
            verify(arguments.state)
            return 0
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
