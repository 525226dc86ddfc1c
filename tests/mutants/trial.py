"""Runs tests in a fork of a pytest that has collected them, up to the first that fails, hangs or eats memory."""

import contextlib
import importlib
import json
import os
import select
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import psutil
import pytest

from tests.mutants import switch

OPTIONS: Final = ("-q", "--tb=no", "-p", "no:cacheprovider", "-Wignore::pytest.PytestAssertRewriteWarning")
SLOWDOWN_MAX: Final = 3
MEMORY_BYTES_MAX: Final = 2 << 30
COLLECTION_S: Final = 30.0


@dataclass(frozen=True)
class Outcome:
    """How one test has ended.

    Attributes:
        result: ``passed``, ``skipped``, ``failed`` or ``hung``.
        seconds: how long it took, apart from waiting for a processor.
        reached: the mutants that it came by, if none was on.
    """

    test: str
    result: str
    seconds: float
    reached: Sequence[str] = ()


def run(
    items: Mapping[str, pytest.Item] | None, mutant: str, usual_s: Mapping[str, float], patience_s: float
) -> Iterator[Outcome]:
    """Yields the outcomes of tests, in their order.

    Args:
        items: the collected tests; None to import and collect anew, for a mutant that acts during the import.
        mutant: its name; empty for none.
        usual_s: the tests, and how long each takes without a mutant.
        patience_s: a test hangs if it takes this much more than `SLOWDOWN_MAX` times as long.
    """
    reading, writing = os.pipe()
    with tempfile.TemporaryDirectory(prefix="mutant-", ignore_cleanup_errors=True) as scratch:
        if (pid := os.fork()) == 0:
            try:
                _Child(list(usual_s), writing, scratch, mutant).run(items)
            finally:
                os._exit(0)
        os.close(writing)
        child = psutil.Process(pid)
        try:
            with open(reading, "rb", buffering=0) as pipe:
                collection_s = COLLECTION_S if items is None else 0
                for test, seconds in usual_s.items():
                    outcome = _await(child, pipe, test, collection_s + patience_s + SLOWDOWN_MAX * seconds)
                    yield outcome
                    if outcome.result in {"failed", "hung"}:
                        return
                    collection_s = 0
        finally:
            for process in (*child.children(recursive=True), child):
                with contextlib.suppress(psutil.Error):
                    process.kill()
            os.waitpid(pid, 0)


def _await(child: psutil.Process, pipe: Any, test: str, limit_s: float) -> Outcome:
    start = _unhindered_s(child.pid)
    while not select.select([pipe], [], [], 0.2)[0]:
        over_s = _unhindered_s(child.pid) - start - limit_s
        # The test may be waiting for a sidecar that has not had a processor.
        is_late = over_s > 0 and over_s > sum(_hindered_s(each.pid) for each in child.children(recursive=True))
        if is_late or child.memory_info().rss > MEMORY_BYTES_MAX:
            return Outcome(test, "hung", limit_s)
    line = pipe.readline()
    return Outcome(test, *json.loads(line)) if line else Outcome(test, "failed", 0)


def _unhindered_s(pid: int) -> float:
    """A clock that stands still while the process waits for a processor."""
    return time.monotonic() - _hindered_s(pid)


def _hindered_s(pid: int) -> float:
    """How long a process has waited for a processor; only Linux tells."""
    try:
        return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9
    except OSError:
        return 0.0


class _Child:
    """The plugin in the fork. It writes a line for each test."""

    def __init__(self, tests: Sequence[str], pipe: int, scratch: str, mutant: str) -> None:
        self._tests, self._pipe, self._mutant = tests, pipe, mutant
        self._notes = Path(scratch, "reached")
        self._result = "passed"
        os.environ["PYTEST_DEBUG_TEMPROOT"] = scratch
        # Otherwise all forks would take the same ports.
        ports = importlib.import_module("tests.support.kafka.ports")
        ports._own = ports.Ports(ports.process_range())

    def run(self, items: Mapping[str, pytest.Item] | None) -> None:
        switch.turn_on(self._mutant)
        if items is not None:
            items[self._tests[0]].config.pluginmanager.register(self)
            self._run([items[test] for test in self._tests])
            return
        for name in list(sys.modules):
            if name.partition(".")[0] in {"tidegate", "tests"} and not name.startswith(__package__):
                del sys.modules[name]
        pytest.main([*OPTIONS, *{test.partition("::")[0]: None for test in self._tests}], plugins=[self])

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if not session.testsfailed:
            items = {item.nodeid: item for item in session.items}
            # A mutant may change the parameters, and so the name, of a test.
            self._run([items.get(test) for test in self._tests])
        os._exit(0)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self) -> tuple[str, str, str]:
        """No dots between the verdicts."""
        return "", "", ""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            os._exit(0)
        if report.skipped:
            self._result = "skipped"

    def _run(self, items: Sequence[pytest.Item | None]) -> None:
        for at, item in enumerate(items):
            self._notes.write_text("")
            switch.note_in("" if self._mutant else str(self._notes))
            start, self._result = _unhindered_s(os.getpid()), "passed" if item else "skipped"
            if item:
                item.ihook.pytest_runtest_protocol(item=item, nextitem=next(filter(None, items[at + 1 :]), None))
            seconds = round(_unhindered_s(os.getpid()) - start, 4)
            line = json.dumps([self._result, seconds, sorted(set(self._notes.read_text().split()))])
            os.write(self._pipe, line.encode() + b"\n")
