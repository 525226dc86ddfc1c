"""Provides pytest fixtures for testing software that uses Kafka.

    # conftest.py
    pytest_plugins = ["tidegate.testing"]

`lagging_kafka` is a cluster whose brokers lag on demand. With it, a read that races with a metadata change gets stale
metadata every time. `sidecar_for` starts a sidecar in front of any cluster, which removes that race.
docs/reference/python.md has an example.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, Final

import pytest

from tidegate.arguments import check_broker_count, check_security
from tidegate.child_sidecar import CLUSTER_START_TIMEOUT_S, ChildSidecar

if TYPE_CHECKING:
    from tidegate.testing.embedded_kafka import EmbeddedKafka

NO_RECORDS: Final = "lagging_kafka keeps no records, so producers get an error: use sidecar_for with a real cluster"
TIMEOUT_S_MAX: Final = 86_400


@pytest.fixture
def lagging_kafka() -> "Iterator[EmbeddedKafka]":
    """Starts a Kafka cluster with three brokers, which supports topics, configs and ACLs, but stores no records.

    Connect your clients to `lagging_kafka.bootstrap`. After `lagging_kafka.lag(500)`, every broker applies each
    metadata change half a second late. To produce and consume, use `sidecar_for` with a real cluster.
    """
    from tidegate.testing.embedded_kafka import EmbeddedKafka

    with EmbeddedKafka() as cluster:
        # pytest shows this message if the test fails or times out.
        sys.stderr.write(f"{NO_RECORDS}\n")
        yield cluster


@pytest.fixture
def sidecar_for() -> Iterator[Callable[..., str]]:
    """Provides a function that starts a sidecar. The function returns the `bootstrap.servers` for the clients.

        sidecar_for("HOST:PORT,...", brokers=None, timeout_s=60, security=None)

    The function waits up to `timeout_s` for a cluster that is still starting. With `brokers`, it waits until that many
    brokers are live, as `tidegate.wait` does. `security` has the sidecar's TLS and login settings, as for `Factory`.

    The sidecars are stopped at the end of the test. The fixture then raises `ConnectionError` if clients have used a
    sidecar that could not log in, because that sidecar has not protected them from stale metadata.
    """
    with ExitStack() as sidecars:

        def start(
            bootstrap: str,
            *,
            brokers: int | None = None,
            timeout_s: float = CLUSTER_START_TIMEOUT_S,
            security: Mapping[str, Any] | None = None,
        ) -> str:
            if brokers is not None:
                check_broker_count(brokers)
            if not 0 < timeout_s <= TIMEOUT_S_MAX:
                raise ValueError(f"timeout_s must be above 0, and at most {TIMEOUT_S_MAX}")
            check_security(security)
            sidecar = ChildSidecar(bootstrap, security, brokers=brokers, timeout_s=timeout_s, checks_login=True)
            sidecars.callback(_stop, sidecar)
            return sidecar.bootstrap

        yield start


def _stop(sidecar: ChildSidecar) -> None:
    sidecar.close()
    if sidecar.why_no_login is not None:
        raise ConnectionError(
            "the clients of this test may have read stale metadata, because the sidecar has never logged in to the "
            f"brokers. Pass a login as sidecar_for(..., security={{...}}). The cause: {sidecar.why_no_login}"
        )
