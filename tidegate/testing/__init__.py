"""pytest fixtures for tests of software that uses Kafka.

    # conftest.py
    pytest_plugins = ["tidegate.testing"]

`lagging_kafka` is a cluster whose brokers lag on demand, so that a race between a change and its reader is lost every
time. `sidecar_for` starts a sidecar before any cluster, which ends the race. docs/reference/python.md has an example.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

import pytest

from tidegate.child_sidecar import ChildSidecar

if TYPE_CHECKING:
    from tidegate.testing.embedded_kafka import EmbeddedKafka

NO_RECORDS: Final = "lagging_kafka keeps no records, so producers get an error: use sidecar_for with a real cluster"


@pytest.fixture
def lagging_kafka() -> "Iterator[EmbeddedKafka]":
    """A Kafka cluster with three brokers, at `lagging_kafka.bootstrap`: with topics, configs and ACLs, but no records.

    After `lagging_kafka.lag(500)` every broker shows each change half a second late.
    To produce and consume, use `sidecar_for` with a real cluster.
    """
    from tidegate.testing.embedded_kafka import EmbeddedKafka

    with EmbeddedKafka() as cluster:
        # pytest shows this with a test that fails or times out.
        sys.stderr.write(f"{NO_RECORDS}\n")
        yield cluster


@pytest.fixture
def sidecar_for() -> Iterator[Callable[[str], str]]:
    """A function that starts a sidecar for the brokers at `HOST:PORT,...`, and returns the address for clients."""
    with ExitStack() as sidecars:

        def start(bootstrap: str) -> str:
            sidecar = ChildSidecar(bootstrap)
            sidecars.callback(sidecar.close)
            return sidecar.bootstrap

        yield start
