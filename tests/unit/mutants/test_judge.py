"""Which tests a mutant meets, and when it counts as dead."""

import json

import pytest

from tests.mutants import trial
from tests.mutants.judge import Judge, in_order
from tests.mutants.sample import Sample

NAME = "core.routing.gate:0"
MUTANT = {"name": NAME, "operator": "not", "place": "gate.py:1", "change": "a  ->  not a"}
OWN, NEAR = (f"tests/unit/sidecar/core/routing/test_{name}.py::test" for name in ("gate", "stalls"))
FAR = "tests/unit/cli/test_gate.py::test"


def test_own_tests_come_first_and_many_cases_of_one_test_do_not_crowd_out_the_rest():
    seconds = {f"{NEAR}[1]": 0.01, f"{NEAR}[2]": 0.01, f"{NEAR}_other": 0.015, FAR: 0.1, OWN: 1}
    assert in_order("core.routing.gate", seconds) == [OWN, f"{NEAR}[1]", f"{NEAR}_other", f"{NEAR}[2]", FAR]


@pytest.fixture
def verdict(tmp_path, monkeypatch):
    """Judges the mutant, given the results of the runs in turn, each as `(test, with the mutant, result)`."""
    (tmp_path / "sample.json").write_text(json.dumps({"mutants": [MUTANT], "population": 1, "tests": []}))
    sample = Sample(tmp_path)

    def judged(*runs, seconds=10, reaching=(OWN, NEAR)):
        left = list(runs)

        def run(items, mutant, usual_s, patience_s):
            for test in usual_s:
                expected, is_on, result = left.pop(0)
                assert (test, bool(mutant)) == (expected, is_on)
                yield trial.Outcome(test, result, 1)
                if result != "passed":
                    return

        monkeypatch.setattr(trial, "run", run)
        judge = Judge(sample, seconds, 1)
        judge._passed = {test: {"seconds": 1, "reached": [NAME] * (test in reaching)} for test in (OWN, NEAR, FAR)}
        judge.judge(MUTANT)
        assert left == []
        return sample.verdicts()[NAME]["result"], sample.dead_share()

    return judged


@pytest.mark.parametrize("result", ["failed", "hung"])
def test_a_mutant_dies_of_a_test_that_passes_without_it_and_fails_twice_with_it(verdict, result):
    assert verdict((OWN, True, result), (OWN, False, "passed"), (OWN, True, result)) == (result, 1)


@pytest.mark.parametrize("again", [[(OWN, False, "failed")], [(OWN, False, "passed"), (OWN, True, "passed")]])
def test_a_failure_by_chance_kills_nothing(verdict, again):
    assert verdict((OWN, True, "failed"), *again, (NEAR, True, "passed")) == ("survived", 0)


def test_a_mutant_that_no_test_reaches_is_not_dead(verdict):
    assert verdict(reaching=()) == ("unreached", 0)


def test_with_more_time_a_survivor_meets_only_the_further_tests(verdict):
    assert verdict((OWN, True, "passed"), seconds=1) == verdict(seconds=1) == ("survived", 0)
    assert verdict((NEAR, True, "passed"), seconds=2) == ("survived", 0)
