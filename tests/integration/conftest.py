"""Fixtures for tests with a Kafka cluster: one per process, whose faults are undone after every test.

`tests/conftest.py` groups the tests by Kafka version.
"""

import gc
import os
import re
from collections.abc import Iterator
from pathlib import Path
from zlib import crc32

import pytest

from tests.integration.refused_head import guarded_kafka  # noqa: F401 - a fixture
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import FIXTURES
from tests.support.kafka.slot import SLOT
from tests.support.routes import Route, both_routes
from tests.support.sidecar import SidecarProcess

TOPIC_NAME_MAX = 200


@pytest.fixture
def as_macos(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python processes that the test starts lack what macOS lacks."""
    folder = Path(__file__).parents[1] / "support" / "as_macos"
    monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
    # The sidecar of a `Factory` gets this path instead.
    monkeypatch.syspath_prepend(folder)


@pytest.fixture
def collected_afterwards() -> Iterator[None]:
    """Collects garbage with the test's own warning filters (`tests.support.leftovers`)."""
    yield
    gc.collect()


@pytest.fixture(scope="module")
def kafka(request: pytest.FixtureRequest) -> KafkaCluster:
    """Apache Kafka with 3 controllers and 3 brokers, the last of which can lag.

    The newest tested version, unless the marker `every_kafka` selects another.
    """
    return SLOT.get(getattr(request, "param", FIXTURES["kafka"]))


@pytest.fixture(scope="module")
def kafka_39() -> KafkaCluster:
    """The same with Kafka 3.9."""
    return SLOT.get(FIXTURES["kafka_39"])


@pytest.fixture(scope="module")
def sidecar(kafka: KafkaCluster) -> Iterator[SidecarProcess]:
    """A sidecar for `kafka`, one for each module; it must exit with code 0 and log no error."""
    # The drain is short because a failed test may leave clients open.
    settings = {"limits": {"drain_timeout_ms": 3000}}
    with SidecarProcess(kafka.bootstrap, settings=settings) as process:
        yield process
        process.terminate()
        code = process.wait()
        faults = [line for line in process.log if "ERROR" in line or "Traceback" in line]
        assert (code, faults) == (0, []), process.log_tail()


@pytest.fixture(scope="module")
def routes(kafka: KafkaCluster, sidecar: SidecarProcess) -> tuple[Route, Route]:
    """`kafka`, directly and through `sidecar`."""
    return both_routes(kafka, sidecar)


@pytest.fixture(autouse=True)
def heal_kafka(request: pytest.FixtureRequest) -> Iterator[None]:
    """Undoes the faults of a test: no lag, every node running, every broker caught up."""
    yield
    if not FIXTURES.keys().isdisjoint(request.fixturenames):
        SLOT.heal()


@pytest.fixture
def topic_name(request: pytest.FixtureRequest) -> str:
    """A unique topic name, the same in every run because the coordinator of a group depends on its name."""
    test = re.sub(r"[^a-zA-Z0-9]+", "-", request.node.name)[:TOPIC_NAME_MAX]
    return f"{test}-{crc32(f'{request.module.__name__} {request.node.name}'.encode()):08x}"
