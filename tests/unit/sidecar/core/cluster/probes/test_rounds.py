"""The lag and the delay that a core reports, against the world's offsets, and what measuring them costs."""

from collections import Counter
from itertools import pairwise

import pytest

from tests.unit.sidecar.core.cluster.late_cluster import HEAD, MINUTE_MS, LateCluster
from tidegate.sidecar.core.exchanges.events import StateRequested
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.levels import Level

CLUSTERS = {
    "idle": {},
    "kafka-3.9": {"trails": True},
    "busy-log": {"record_ms": 10},
    "no-head": {"head": "refused"},
    "linearizable": {"level": Level.LINEARIZABLE},
    "far": {"trip_ms": 300},
    "every-5s": {"interval_ms": 5000},
}
KINDS = ["idle", *(pytest.param(kind, marks=pytest.mark.slow) for kind in list(CLUSTERS)[1:])]
IDLE_PROBES = 3
"""A minute, to each broker, without rounds and measurements of the delay."""
SCOUT_PROBES = 3 * 6
"""The probes with which one measurement of the delays waits for a record, on average."""


def late(late_ms, *node_ids, **settings):
    """Returns a cluster whose brokers have been late for long enough to be measured."""
    cluster = LateCluster(**settings)
    cluster.run(10_000)
    cluster.late_ms |= dict.fromkeys(node_ids, late_ms)
    cluster.run(70_000 + late_ms)
    return cluster


def is_right(cluster, node_id):
    records, lag_ms = cluster.lag(node_id)
    true_records = cluster.true_records(node_id)
    true_ms = cluster.late_ms[node_id]
    if records is None or abs(records - true_records) > max(2, true_records / 5):
        return False
    return true_ms / 2 <= lag_ms <= max(2 * true_ms, 750 if cluster.trails else 500)


def all_are_right(cluster):
    return all(is_right(cluster, node_id) for node_id in cluster.late_ms)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("late_ms", [2000, 8000, 120_000])
def test_steady_lag_and_recovery(late_ms, kind):
    cluster = late(late_ms, 3, **CLUSTERS[kind])
    assert sum(all_are_right(cluster) for _ in cluster.scrapes(5)) >= 9
    assert late_ms / 3 < cluster.delay_ms(3) <= late_ms
    cluster.late_ms[3] = 0
    cluster.run(2 * MINUTE_MS)
    assert all_are_right(cluster)
    assert not cluster.delay_ms(3)


@pytest.mark.parametrize("seed", range(3))
def test_slow_fetches(seed):
    """Records then arrive in batches, each record between 1.3 and 2.6 s late."""
    cluster = late(1300, 3, seed=seed)
    cluster.batch_ms[3] = 1300
    cluster.run(70_000)
    assert sum(1000 <= cluster.lag(3).ms <= 3900 for _ in cluster.scrapes(15)) >= 27


def test_all_brokers_late():
    cluster = late(15_000, 1, 2, 3)
    for _ in cluster.scrapes(10):
        for node_id in cluster.late_ms:
            assert 10_000 < cluster.lag(node_id).ms <= 15_250
            assert not cluster.delay_ms(node_id)


@pytest.mark.parametrize("node_id", [1, 2, 3])
@pytest.mark.parametrize("head", ["refused", "silent"])
def test_relative_lag(head, node_id):
    cluster = late(0)
    assert not cluster.core.cluster.lag_is_relative
    cluster.head = head
    cluster.run(80_000)
    cluster.late_ms[node_id] = 5000
    cluster.run(75_000)
    assert cluster.core.cluster.lag_is_relative
    assert all_are_right(cluster)


def test_relative_lag_after_restart():
    cluster = late(0)
    cluster.head = "silent"
    cluster.run(80_000)
    cluster.late_ms[1] = 5000
    cluster.restart(1)
    cluster.run(75_000)
    assert all_are_right(cluster)


def test_stuck_broker():
    cluster = late(0)
    since_ms = cluster.now_ms
    cluster.stuck_since_ms[3] = since_ms
    cluster.run(10 * MINUTE_MS)
    assert cluster.lag(3).ms > 0.9 * (cluster.now_ms - since_ms)
    assert cluster.lag(3).records > 0.9 * cluster.true_records(3)
    cluster.stuck_since_ms.clear()
    cluster.run(16_000)
    assert cluster.lag(3) == (0, 0)


@pytest.mark.parametrize("kind", ["idle", "kafka-3.9", "no-head"])
def test_pause_is_not_kept(kind):
    cluster = late(0, **CLUSTERS[kind])
    cluster.stuck_since_ms[3] = cluster.now_ms
    cluster.run(2000)
    cluster(StateRequested())
    cluster.run(10_000)
    assert cluster.lag(3).ms > 5000
    cluster.stuck_since_ms.clear()
    cluster.run(5000)
    assert all_are_right(cluster)
    assert not cluster.delay_ms(3)


@pytest.mark.parametrize("late_ms", [2000, 5000])
@pytest.mark.parametrize("barrier", [Barrier.NONE, pytest.param(Barrier.VISIBLE, marks=pytest.mark.ci)])
def test_large_write_is_not_kept(barrier, late_ms):
    cluster = late(late_ms, 3, write_barrier=barrier)
    client = cluster.client(1)
    during_writes = []
    for _ in range(5):
        cluster.create_topic(client, records=50)
        cluster.run(1500)
        during_writes.append(cluster.lag(3).records)
        cluster.run(2 * late_ms + 2300)
        assert all_are_right(cluster)
    assert max(during_writes) >= 50


def test_write_does_not_outlast_recovery():
    cluster = late(5000, 3, write_barrier=Barrier.VISIBLE)
    cluster.create_topic(cluster.client(1), records=2)
    cluster.run(2 * MINUTE_MS)
    assert cluster.delay_ms(3) > 2500
    cluster.late_ms[3] = 0
    cluster.run(70_000)
    assert not cluster.delay_ms(3)


@pytest.mark.ci
@pytest.mark.parametrize("late_ms", [200, 300, 500, 800])
def test_short_delay(late_ms):
    cluster = late(late_ms, 3)
    cluster.run(10 * MINUTE_MS)
    assert all(100 < (cluster.delay_ms(3) or 0) <= late_ms for _ in cluster.scrapes(15))
    cluster.late_ms[3] = 0
    cluster.run(70_000)
    assert not cluster.delay_ms(3)


def test_look_measures_every_few_seconds():
    cluster = late(0)
    for late_ms in (2000, 0):
        cluster.late_ms[3] = late_ms
        for _ in range(12):
            cluster(StateRequested())
            cluster.run(1000)
        assert all_are_right(cluster)
        assert bool(cluster.delay_ms(3)) == bool(late_ms)


@pytest.mark.parametrize("kind", ["idle", "kafka-3.9", "no-head", "linearizable"])
@pytest.mark.parametrize("brokers", [pytest.param(31, marks=pytest.mark.ci), pytest.param(150, marks=pytest.mark.slow)])
def test_budget_of_healthy_cluster(brokers, kind):
    cluster = late(0, brokers=brokers, **CLUSTERS[kind])
    cluster.sent.clear()
    sent = cluster.run(15 * MINUTE_MS)
    heads = 15 * 60 / (1 if kind == "linearizable" else 45)
    assert sent.total() <= 1.1 * (15 * IDLE_PROBES * brokers + heads) + 5 * SCOUT_PROBES
    assert sent[HEAD] <= 1.02 * heads + 5
    for node_id in (1, brokers):
        times_ms = [at_ms for at_ms, target in cluster.sent if target == node_id]
        assert max(later - earlier for earlier, later in pairwise(times_ms)) <= 30_001
    assert max(Counter(at_ms // 5 for at_ms, _ in cluster.sent).values()) <= 15


@pytest.mark.ci
def test_budget_of_late_brokers():
    cluster = late(0, brokers=31)
    cluster.late_ms |= {1: 300, 2: 2000, 3: 8000, 4: 30_000, 31: 120_000}
    cluster.stuck_since_ms[5] = cluster.now_ms
    sent = cluster.run(10 * MINUTE_MS)
    # Each measurement of the delays follows a very late broker with about 25 probes.
    assert max(sent.values()) <= 5 * 10 * IDLE_PROBES + 25 * sum(cluster.core.cluster.delays.histories[6].counts)
    assert max(sent.values()) <= 10 * 60 / 2
    assert all(is_right(cluster, node_id) for node_id in (2, 3, 4, 30, 31))


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["no-head", "linearizable"])
def test_fleet_stays_spread(kind):
    """docs/reference/cluster-load.md gives the limit of two probes for each sidecar."""
    sidecars, probes = Counter(), Counter()
    for seed in range(40):
        cluster = LateCluster(seed=seed, **CLUSTERS[kind])
        cluster.run(5000)
        cluster.sent.clear()
        cluster.run(50_000)
        seconds = [at_ms // 1000 for at_ms, target in cluster.sent if target == 2]
        sidecars.update(set(seconds))
        probes.update(seconds)
    assert max(sidecars.values()) <= 10
    assert max(probes.values()) <= 2 * 40
