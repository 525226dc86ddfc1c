"""The reported lag is at least the delay of a late broker, until an observation contradicts that delay."""

import pytest

from tests.unit.sidecar.core.cluster.late_cluster import MINUTE_MS, LateCluster
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.net.admin.reports import broker_rows

pytestmark = pytest.mark.ci


def row(cluster, node_id=3):
    return broker_rows(cluster.core, {}, cluster.now_ms)[node_id - 1]


def write(cluster, count):
    for _ in range(count):
        cluster.create_topic(cluster.client(1), 2)
        cluster.run(2100)


def late(late_ms):
    """Returns a cluster that has had some writes, and whose delays have been measured."""
    cluster = LateCluster(write_barrier=Barrier.VISIBLE)
    cluster.late_ms[3] = late_ms
    cluster.run(12_000)
    write(cluster, 3)
    return cluster


@pytest.mark.parametrize("late_ms", [300, 700])
@pytest.mark.parametrize("head", ["answered", "refused"])
def test_steady_broker(late_ms, head):
    cluster = late(late_ms)
    cluster.head = head
    for _ in cluster.scrapes(10):
        found = row(cluster)
        assert 100 < found["delay_ms"] <= found["lag_ms"] <= late_ms + 250
        assert row(cluster, 1)["lag_ms"] < 100


@pytest.mark.parametrize("late_ms", [200, 300])
def test_the_next_measurement_ends_the_lag(late_ms):
    cluster = late(late_ms)
    cluster.late_ms[3] = 0
    assert row(cluster)["lag_ms"] > 100
    cluster.watch(5)
    assert row(cluster)["lag_ms"] == 0


@pytest.mark.parametrize("record_ms", [10, 500], ids=["busy", "idle"])
@pytest.mark.parametrize("then_ms", [0, 1000])
def test_old_delay_is_not_reported_as_lag(record_ms, then_ms):
    cluster = LateCluster(record_ms=record_ms)
    cluster.late_ms[3] = 8000
    cluster.run(3 * MINUTE_MS)
    assert row(cluster)["delay_ms"] > 4000
    cluster.late_ms[3] = then_ms
    for _ in cluster.scrapes(2, every_ms=100):
        if cluster.lag(3).ms < 2000:
            break
    assert max(row(cluster)["lag_ms"] for _ in cluster.scrapes(2, every_ms=100)) < 2000


@pytest.mark.parametrize("batch_ms", [470, 1300])
def test_slow_fetches(batch_ms):
    cluster = LateCluster(write_barrier=Barrier.VISIBLE)
    cluster.late_ms[3] = batch_ms
    cluster.batch_ms[3] = batch_ms
    cluster.run(10_000)
    write(cluster, 5)
    for _ in cluster.scrapes(10):
        assert 100 < row(cluster)["delay_ms"] <= row(cluster)["lag_ms"]


def test_broker_that_was_prompt_at_the_last_write():
    cluster = late(0)
    cluster.late_ms[3] = 700
    cluster.run(8 * MINUTE_MS)
    for _ in cluster.scrapes(10):
        assert 100 < row(cluster)["delay_ms"] <= row(cluster)["lag_ms"]
