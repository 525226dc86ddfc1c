"""The pytest in the mutated copy: learns which tests reach which mutant, then tries each mutant with those."""

import contextlib
import importlib
import multiprocessing
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import pytest

from tests.mutants import switch, trial
from tests.mutants.sample import Sample, line_of

PATIENCE_S: Final = 2.0
CONFIRMING_PATIENCE_S: Final = 10.0
BASELINE_PATIENCE_S: Final = 60.0
TEST_S_MIN: Final = 0.002


class Judge:
    """A plugin that takes the place of pytest's loop over the tests."""

    def __init__(self, sample: Sample, seconds: float, jobs: int) -> None:
        self._sample, self._seconds, self._jobs = sample, seconds, jobs
        self._items: dict[str, pytest.Item] = {}
        self._passed: dict[str, dict[str, Any]] = {}
        self._reached_by_import: set[str] = set()
        self._notes = sample.folder / "reached-by-import"

    def run(self) -> int:
        """Returns the exit code of pytest."""
        # Before pytest starts, because its first conftest files import the sidecar already.
        self._notes.write_text("")
        switch.note_in(str(self._notes))
        return pytest.main([*trial.OPTIONS, *self._sample.tests], [self])

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self) -> Iterator[None]:
        for mutant in self._sample.mutants:
            with contextlib.suppress(ModuleNotFoundError):  # An extra is missing, so its mutants will survive.
                importlib.import_module(f"tidegate.sidecar.{mutant['name'].partition(':')[0]}")
        collected = yield
        self._reached_by_import = set(self._notes.read_text().split())
        switch.note_in("")
        return collected

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("the tests cannot be collected")
        self._items = {item.nodeid: item for item in session.items}
        files: dict[str, list[str]] = {}
        for test in sorted(self._items.keys() - self._sample.baseline().keys()):
            files.setdefault(test.partition("::")[0], []).append(test)
        print(f"\nRunning {sum(map(len, files.values()))} tests without a mutant", flush=True)  # noqa: T201 - progress
        self._spread("learn", list(files.values()))
        self._passed = {test: row for test, row in self._sample.baseline().items() if row["result"] == "passed"}
        self._spread("judge", self._sample.mutants)
        return True

    def learn(self, tests: Sequence[str]) -> None:
        """Runs tests without a mutant. Those that do not pass will not count."""
        while tests:
            outcomes = list(trial.run(self._items, "", dict.fromkeys(tests, 0), BASELINE_PATIENCE_S))
            self._sample.add_to_baseline(map(asdict, outcomes))
            tests = tests[len(outcomes) :]

    def judge(self, mutant: Mapping[str, Any]) -> None:
        """Tries a mutant with the tests that it has not met yet, as far as its time lasts."""
        name = mutant["name"]
        before = self._sample.verdicts().get(name, {"result": "survived", "tried": 0})
        ordered = self._tests_for(mutant)
        tests = within(self._seconds, {test: self._passed[test]["seconds"] for test in ordered})
        if before["result"] != "survived" or 0 < len(tests) <= before["tried"]:
            return
        verdict = {
            "name": name,
            "result": "survived" if ordered else "unreached",
            "tried": len(tests),
            "of": len(ordered),
        }
        left = tests[before["tried"] :]
        while left:
            # A new import collects only the files that it needs, and one file is mostly enough.
            step = left if name not in self._reached_by_import or len(left) < len(tests) else _of_first_file(left)
            outcomes = self._run(name, name, step, PATIENCE_S)
            left = left[len(outcomes) :]
            if outcomes[-1].result in {"failed", "hung"} and (result := self._confirmed(name, outcomes[-1].test)):
                verdict |= {"result": result, "test": outcomes[-1].test, "tried": len(tests) - len(left)}
                break
        self._sample.add_verdict(verdict)
        print(line_of(mutant, verdict), flush=True)  # noqa: T201 - progress

    def _confirmed(self, name: str, test: str) -> str | None:
        """A busy machine kills no mutant: the test must pass without it, and then fail or hang with it once more."""
        if self._run(name, "", [test], PATIENCE_S)[0].result != "passed":
            return None
        result = self._run(name, name, [test], CONFIRMING_PATIENCE_S)[0].result
        return result if result in {"failed", "hung"} else None

    def _run(self, name: str, on: str, tests: Sequence[str], patience_s: float) -> list[trial.Outcome]:
        items = None if name in self._reached_by_import else self._items
        return list(trial.run(items, on, {test: self._passed[test]["seconds"] for test in tests}, patience_s))

    def _tests_for(self, mutant: Mapping[str, Any]) -> list[str]:
        name = mutant["name"]
        module = name.partition(":")[0]
        tests = {test for test, row in self._passed.items() if name in row["reached"]}
        if name in self._reached_by_import:
            # What the import has made of it may be read under any name.
            tests |= {test for test in self._passed if distance(module, test) < 2}
        return in_order(module, {test: self._passed[test]["seconds"] for test in tests})

    def _spread(self, method: str, tasks: Sequence[Any]) -> None:
        global _judge
        _judge = self
        with ProcessPoolExecutor(self._jobs, multiprocessing.get_context("fork")) as pool:
            list(pool.map(_call, [method] * len(tasks), tasks))


_judge: Judge
"""The workers inherit it, because collected tests cannot be pickled."""


def _call(method: str, task: Any) -> None:
    getattr(_judge, method)(task)


def distance(module: str, test: str) -> int:
    """Returns 0 for a test in the module's own file, 1 for one in its package's folder, and 2 for any other."""
    *package, name = module.split(".")
    if not test.startswith("/".join(("tests/unit/sidecar", *package[:2], ""))):
        return 2
    return 0 if f"/test_{name}.py::" in test else 1


def in_order(module: str, seconds: Mapping[str, float]) -> list[str]:
    """Returns the module's own tests, then the others.

    Tests that are alike find the same. So the functions of a file take turns, and so do the files, with the cheapest
    first; a file of the module's package gets more turns.
    """
    turn = {test: max(seconds[test], TEST_S_MIN) for test in sorted(seconds)}
    cost = dict(turn)
    for separator in ("[", "::"):
        spent = Counter[str]()
        for test in sorted(turn, key=turn.__getitem__):
            spent[test.partition(separator)[0]] += cost[test]
            turn[test] = spent[test.partition(separator)[0]]
    return sorted(turn, key=lambda test: (distance(module, test) > 0, turn[test] * 4 ** distance(module, test)))


def within(limit_s: float, seconds: Mapping[str, float]) -> list[str]:
    """Returns the tests that begin within this time."""
    tests = []
    for test, test_s in seconds.items():
        if limit_s <= 0:
            break
        tests.append(test)
        limit_s -= test_s
    return tests


def _of_first_file(tests: Sequence[str]) -> Sequence[str]:
    file = tests[0].partition("::")[0]
    return tests[: next((at for at, test in enumerate(tests) if not test.startswith(file)), len(tests))]


if __name__ == "__main__":
    folder, seconds, jobs = sys.argv[1:]
    sys.exit(Judge(Sample(Path(folder)), float(seconds), int(jobs)).run())
