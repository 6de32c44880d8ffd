"""Tests the runner's verdicts, with scripted results instead of JVMs."""

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import patch

import pytest

from excuses import APACHE_ATTEMPTS, EXCUSES, REPEATS
from run import MIN_PACKETS, MIN_PASSED, Result, Suite, parse_results

KAFKA = "AclAuthorizerWithZkSaslTest.testAclUpdateWithAuthFailure()"
YARN = "TestZKRMStateStore.testZKRMStateStoreRealZK"


def report(status: str, name: str, message: str) -> str:
    """Returns what RunSuite.java prints for a test."""
    return f"{message}\n@result\t{status}\t{MIN_PACKETS}\tid\t{name}\t{message}\n"


def judge(test: str, oxkeeper: Sequence[str], apache: Sequence[str] = ()) -> str:
    """Returns the verdict on a test, and checks that exactly the given runs were made."""
    label, name = test.split(".")
    runs = {"oxkeeper": list(oxkeeper), "apache": list(apache)}

    def run_jvm(server: str, *_: str) -> list[Result]:
        outcome = runs[server].pop(0)
        status = {"pass": "SUCCESSFUL", "crash": "CRASHED"}.get(outcome, "FAILED")
        output = EXCUSES[test].symptom if outcome == "known" else outcome
        return parse_results(report(status, name, output))

    suite = Suite("any", Path())
    with patch.object(suite, "run_jvm", run_jvm):
        verdict, _ = suite.judge(label, run_jvm("oxkeeper")[0])
    assert not any(runs.values())
    return verdict


@pytest.mark.parametrize("flakes", [[], ["pass"], ["other"], ["crash", "pass"]])
def test_apache_flake_is_tolerated(flakes: list[str]) -> None:
    assert judge(YARN, ["known"], apache=[*flakes, "known"]) == "failed"


@pytest.mark.parametrize("outcome", ["pass", "other", "crash"])
def test_oxkeeper_only_failure_is_an_error(outcome: str) -> None:
    assert judge(YARN, ["known"], apache=[outcome] * APACHE_ATTEMPTS) == "error"


@pytest.mark.parametrize("test", [*EXCUSES, "Unexcused.test"])
def test_unknown_failure_is_an_error_without_a_retry(test: str) -> None:
    assert judge(test, ["other"], apache=["other"]) == "error"


@pytest.mark.parametrize(("excess", "verdict"), [(0, "failed"), (1, "error")])
def test_race_is_an_error_above_its_limit(excess: int, verdict: str) -> None:
    lost = EXCUSES[KAFKA].limit() + excess
    assert judge(KAFKA, ["known"] * (1 + lost) + ["pass"] * (REPEATS - lost)) == verdict


@pytest.mark.parametrize("outcome", ["other", "crash"])
def test_different_failure_in_a_repeat_is_an_error(outcome: str) -> None:
    assert judge(KAFKA, ["known", outcome] + ["pass"] * (REPEATS - 1)) == "error"


def test_symptom_of_another_test_is_no_excuse() -> None:
    excuse = EXCUSES[KAFKA]
    printed = "".join(report("FAILED", "test", text) for text in ("a", excuse.symptom, "b"))
    assert [result.matches(excuse) for result in parse_results(printed)] == [False, True, False]


@pytest.mark.parametrize(("per_class", "errors"), [(1, 1), (MIN_PASSED["hbase"], 0)])
def test_too_few_tests_are_an_error(per_class: int, errors: int, tmp_path: Path) -> None:
    suite = Suite("hbase", tmp_path)
    results = [Result("SUCCESSFUL", MIN_PACKETS, "", "test", "", "")] * per_class
    with patch("subprocess.run"), patch.object(suite, "run_jvm", return_value=results):
        assert suite.run(1, tmp_path)["error"] == errors
