"""Which tests run, where and when: those with real Kafka first, and not at all where it cannot be had.

They mostly wait, so each process has a cluster of its own. It keeps it from test to test: all that want one version
come before those that want the next. Under xdist a module goes to one process, and by day all that want an older
version to the same one. Then the cluster is stopped; what may take long comes, and what is short at the end, so that
all processes end together.

What runs by day tests the same every time: Hypothesis draws the same examples, in every clone and whichever tests run.
New ones are the nightly run's business. No property fails because the machine was slow: nothing is timed.
"""

import gc
import importlib
import logging
import os
import sys
import threading
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.support import slow_machine, stages, watchdog
from tests.support.kafka.jars import FIXTURES, VERSIONS, missing
from tests.support.kafka.slot import SLOT
from tidegate.sidecar import descriptors

REQUIRE = "TIDEGATE_REQUIRE_KAFKA"
NIGHTLY = "TIDEGATE_NIGHTLY"
SLOW = "TIDEGATE_SLOW_MACHINE"
NAMED_BY_MAX = 500

watchdog.end_with_me()
descriptors.raise_limit()
if os.environ.get(SLOW):
    # Simulated time must not inherit the slow selector, so its module is loaded first.
    importlib.import_module("tests.support.simulated_time")
    slow_machine.install()

by_day = not os.environ.get(NIGHTLY)
settings.register_profile(
    "tidegate", deadline=None, derandomize=by_day, print_blob=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("tidegate")
if by_day:
    # Hypothesis also draws the numbers and strings in the modules that happen to be imported: those of other tests, and
    # none at all in a clone below a folder called "test".
    providers._get_local_constants = lambda: providers._local_constants


def pytest_addoption(parser: pytest.Parser) -> None:
    every = ",".join(stages.STAGES)
    parser.addoption("--stages", type=stages.parse_stages, default=every, help=f"run only some of {every}")
    parser.addoption("--part", type=stages.parse_part, default="1/1", help="run only one part, such as 3/12")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Each process imports every module, which takes seconds for those of the slow tests."""
    if config.getoption("stages") == {stages.QUICK} and collection_path.match("test_*.py"):
        return None if stages.may_have_quick_tests(collection_path.read_text(encoding="utf-8")) else True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and tests live to the end. Each full garbage collection would visit them, for half a second."""
    gc.disable()
    try:
        return (yield)
    finally:
        # Constant tuples that are frozen while tracked would keep every tuple tracked that contains them.
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """No test is called by a megabyte of input: names go from process to process, into the environment and the log."""
    return f"{argname} of {len(val)}" if isinstance(val, str | bytes) and len(val) > NAMED_BY_MAX else None


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("logs"):
        item.fixturenames.append("logs_as_marked")
    # Not later: xdist reads the groups before any conftest may modify what was collected.
    if item.get_closest_marker("kafka"):
        item.add_marker(pytest.mark.xdist_group(_group(item)))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """After Hypothesis has marked its tests, and after `-m` and `-k`, so that a part divides what they leave."""
    wanted = config.getoption("stages") - ({stages.NIGHTLY} if by_day else set())
    names = stages.names_in(config.getoption("part"), (item.nodeid for item in items if _stage(item) in wanted))
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in names])
    items[:] = sorted((item for item in items if item.nodeid in names), key=_order)


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Without coverage, simulations take a third of the time.

    pytest-cov measures twice in the processes of pytest-xdist, and its marker `no_cover` ends only one of both.
    """
    if not item.get_closest_marker("no_cover"):
        return (yield)
    own, of_threads = sys.gettrace(), threading.gettrace()
    sys.settrace(None)
    threading.settrace(None)
    try:
        return (yield)
    finally:
        sys.settrace(own)
        threading.settrace(of_threads)


@pytest.fixture(autouse=True)
def _restore_logging() -> Generator[None]:
    """A command or a reload configures the logging of this process, which would change what later tests capture."""
    root, ours = logging.getLogger(), logging.getLogger("tidegate")
    before = root.handlers[:], root.level, ours.level, logging.raiseExceptions
    yield
    root.handlers[:] = before[0]
    root.setLevel(before[1])
    ours.setLevel(before[2])
    logging.raiseExceptions = before[3]


@pytest.fixture
def logs_as_marked(request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture) -> Generator[None]:
    """Fails a test with the marker `logs` that has not logged its text."""
    yield
    records = (*caplog.get_records("setup"), *caplog.get_records("call"))
    logged = "\n".join(record.getMessage() for record in records if record.levelno >= logging.WARNING)
    for marker in request.node.iter_markers("logs"):
        assert marker.args[0] in logged


def pytest_runtest_setup(item: pytest.Item) -> None:
    slow_machine.begin(f"{os.environ.get(SLOW)} {item.nodeid}")
    if not item.get_closest_marker("kafka"):
        # Six nodes take a seventh of a processor even when idle.
        SLOT.close()
        return
    for version in _versions(item) or VERSIONS[:1]:
        reason = missing(version)
        if reason and os.environ.get(REQUIRE) == "1":
            pytest.fail(f"{reason}, and {REQUIRE}=1 insists on it", pytrace=False)
        elif reason:
            pytest.skip(reason)


def _stage(item: pytest.Item) -> str:
    return stages.stage_of({marker.name for marker in item.iter_markers()}, older_kafka=_wants_older_kafka(item))


def _wants_older_kafka(item: pytest.Item) -> bool:
    return not set(_versions(item)) <= {VERSIONS[0]}


def _group(item: pytest.Item) -> str:
    if by_day and _wants_older_kafka(item):
        # They are few, and a second cluster takes half a minute of processor time to start.
        return "older versions"
    return "-".join((item.path.stem, *_versions(item)))


def _order(item: pytest.Item) -> int:
    if item.get_closest_marker("kafka"):
        return max((VERSIONS.index(version) for version in _versions(item)), default=0)
    # What may take long says so with a timeout of its own.
    return len(VERSIONS) if item.get_closest_marker("timeout") else len(VERSIONS) + 1


def _versions(item: pytest.Item) -> list[str]:
    if not isinstance(item, pytest.Function):
        return []
    named = item.callspec.params if hasattr(item, "callspec") else {}
    return [str(named.get(fixture, version)) for fixture, version in FIXTURES.items() if fixture in item.fixturenames]
