"""Public complaints about stale metadata: each happens without Tidegate, and does not with it.

Directly, no broker gets the change before the script has ended, so it fails whichever broker it asks, on any machine.
With Tidegate, every broker is late: once with default settings, once with the least that is needed.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest

from tests.support.backend import BackendThread
from tests.support.complaints.scripts import Access, create
from tests.support.complaints.table import AFTER_RESTART, COMPLAINTS, Complaint, Remedy
from tests.support.kafka import KafkaCluster
from tests.support.kafka.ports import free_ports
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.sidecar import NO_BARRIER, SidecarProcess
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import BrokerNode, embedded

pytestmark = [*KAFKA_PYTHON]

LAG_MS: Final = 300

Sidecars = Mapping[Remedy, SidecarProcess]


@pytest.fixture(scope="module")
def sidecars(kafka: KafkaCluster) -> Iterator[Sidecars]:
    """A sidecar for each remedy."""
    with ExitStack() as stack:
        started = {}
        for remedy in Remedy:
            settings = {"consistency": {"write_barrier": remedy.value}}
            sidecar = SidecarProcess(kafka.bootstrap, settings=settings, wait=False)
            started[remedy] = stack.enter_context(sidecar)
        for sidecar in started.values():
            sidecar.wait_ready()
        yield started


@pytest.fixture(scope="module")
def by_default(kafka):
    with SidecarProcess(kafka.bootstrap) as sidecar:
        yield str(sidecar.bootstrap)


@pytest.mark.kafka
@pytest.mark.parametrize("complaint", [each for each in COMPLAINTS if each is not AFTER_RESTART], ids=lambda c: c.name)
def test_complaint(
    kafka: KafkaCluster, sidecars: Sidecars, by_default: str, complaint: Complaint, topic_name: str
) -> None:
    before, after, least = (f"{topic_name}-{suffix}" for suffix in ("before", "after", "least"))
    if complaint.prepare is not None:
        for name in (before, after, least):
            complaint.prepare(kafka.bootstrap, name)
        kafka.wait_caught_up(effective=True)

    kafka.lag_everywhere(None)
    direct = Access(writer=kafka.bootstrap, reader=kafka.bootstrap, logins=kafka.sasl_bootstrap)
    assert complaint.script(direct, before) == complaint.directly

    kafka.lag_everywhere(LAG_MS)
    assert complaint.script(replace(direct, writer=by_default, reader=by_default), after) is None
    writer = str(sidecars[complaint.remedy].bootstrap)
    reader = writer if complaint.remedy is Remedy.SIDECAR else kafka.bootstrap
    assert complaint.script(replace(direct, writer=writer, reader=reader), least) is None


@pytest.mark.parametrize("consistency", [{}, NO_BARRIER], ids=["default settings", "no barrier"])
@pytest.mark.slow
def test_complaint_after_a_restart(tmp_path: Path, topic_name: str, consistency: Mapping[str, str]) -> None:
    """On the embedded cluster, which restarts within a second."""
    nodes = tuple(BrokerNode(node_id=node_id, port=port) for node_id, port in enumerate(free_ports(3), 1))
    settings = replace(embedded(controllers=1), brokers=nodes, data_dir=tmp_path)

    def pause(backend: Backend, *, paused: bool) -> None:
        for broker in backend.brokers.values():
            broker.paused, broker.replay_delay_ms = paused, LAG_MS

    with ExitStack() as stack:
        with BackendThread(settings) as cluster:
            sidecar = stack.enter_context(SidecarProcess(cluster.bootstrap, settings={"consistency": consistency}))
            create(str(sidecar.bootstrap), topic_name)
        cluster = stack.enter_context(BackendThread(settings))
        cluster.run(lambda backend: pause(backend, paused=True))
        direct = Access(writer=cluster.bootstrap, reader=cluster.bootstrap, logins="")
        assert AFTER_RESTART.script(direct, f"{topic_name}-before") == AFTER_RESTART.directly
        cluster.run(lambda backend: pause(backend, paused=False))
        through = Access(writer=str(sidecar.bootstrap), reader=str(sidecar.bootstrap), logins="")
        assert AFTER_RESTART.script(through, f"{topic_name}-after") is None
