"""No client library fares worse through the sidecar than directly: by day a few cells, at night the whole table.

`make compare COMPARE=records` runs the same, and prints the figures.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from tests.comparison.records.cells import ACKS_ALL, TLS_LISTENER, TLS_TO_BROKERS, TRANSACTIONAL, Cell, cells
from tests.comparison.records.counts import HARMS
from tests.comparison.records.events import EVENTS, Event
from tests.comparison.records.run import judge, small_cluster
from tests.comparison.records.table import findings, tables
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import FIXTURES
from tests.support.kafka.slot import SLOT
from tests.support.steady_work import build_others

pytestmark = pytest.mark.kafka

BY_DAY = {
    "client-closes": cells(modes=[ACKS_ALL, TRANSACTIONAL], tls=[TLS_LISTENER]),
    "broker-stops": cells(["librdkafka", "java"], [ACKS_ALL, TRANSACTIONAL], [TLS_TO_BROKERS]),
}


def assert_holds(kafka: KafkaCluster, name: str, event: Event, selected: Sequence[Cell]) -> None:
    build_others()
    verdict = judge(kafka, event, selected)
    report = "\n".join((tables({name: verdict}), *findings(verdict)))
    print(report)  # noqa: T201 -- the result of the nightly run
    assert not verdict.worse, report
    assert not verdict.failures, report


@pytest.fixture
def kafka() -> KafkaCluster:
    """The shared cluster, asked for by each test: `own_kafka` may have stopped it since the last one."""
    return SLOT.get(FIXTURES["kafka"])


@pytest.mark.parametrize("name", BY_DAY)
@pytest.mark.ci
def test_a_few_cells(kafka: KafkaCluster, name: str) -> None:
    # On a machine that pauses, any harm may come by chance.
    assert_holds(kafka, name, replace(EVENTS[name], by_chance=HARMS), BY_DAY[name])


@pytest.fixture
def own_kafka() -> Iterator[KafkaCluster]:
    SLOT.close()
    with small_cluster() as kafka:
        yield kafka


@pytest.mark.nightly
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", EVENTS)
def test_every_cell(own_kafka: KafkaCluster, name: str) -> None:
    assert_holds(own_kafka, name, EVENTS[name], EVENTS[name].cells())
