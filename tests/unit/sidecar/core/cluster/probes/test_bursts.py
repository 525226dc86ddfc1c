"""Bursts of probes find a late broker on an idle cluster, without the help of other probes."""

import random
from heapq import heappop, heappush

import pytest

from tidegate.sidecar.core.cluster.lateness.delays import LATE_MS, Delays
from tidegate.sidecar.core.cluster.probes.bursts import BROKERS_MAX, PERIOD_MS, QUIET_MS, Bursts
from tidegate.sidecar.core.cluster.probes.position_probes import PositionProbes
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.cluster.view import Broker

NOOP_MS = 500


def idle(late_ms, seed, duration_ms=PERIOD_MS):
    """Returns the delays of brokers that are this late, the time at the end, and when the first one was probed."""
    rng = random.Random(seed)
    probes, delays = PositionProbes(ProbeSettings(idle_interval_ms=10**9, start=seed, bursts=True)), Delays()
    now_ms = started_ms = rng.uniform(10**6, 10**9)
    responses, sent_ms = [], []
    for node_id in range(len(late_ms)):
        probes.opened(node_id)
    while now_ms < started_ms + duration_ms:
        while responses and responses[0][0] <= now_ms:
            _, node_id, offset = heappop(responses)
            assert probes.answered(node_id, 1)
            probes.found(node_id, offset)
            delays.position(Broker(node_id=node_id, visible=offset), probes.sent_ms(node_id), now_ms)
        for node_id in probes.due(now_ms, 1):
            sent_ms += [now_ms - started_ms] * (node_id == 0)
            heappush(responses, (now_ms + rng.uniform(0.2, 10), node_id, int((now_ms - late_ms[node_id]) // NOOP_MS)))
        now_ms = min([probes.wakeup_ms(), *(at_ms for at_ms, *_ in responses)])
    return delays, started_ms + duration_ms, sent_ms


@pytest.mark.parametrize("seed", range(40))
def test_a_late_broker_stands_out_after_ten_idle_minutes(seed):
    delays, now_ms, _ = idle([0, 3, 200], seed)
    first, second, late = (delays.of(node_id).typical_ms(now_ms) for node_id in range(3))
    assert max(first, second) <= 3
    assert LATE_MS < late <= 200


@pytest.mark.parametrize("seed", range(5))
def test_any_ten_minutes_have_at_most_50_probes_and_the_first_minute_one(seed):
    *_, sent_ms = idle([0, 10**7], seed, 3 * PERIOD_MS)
    assert sent_ms[1] >= QUIET_MS
    assert 48 <= max(sum(begin <= at_ms < begin + PERIOD_MS for at_ms in sent_ms) for begin in sent_ms) <= 50


def test_a_burst_ends_once_all_brokers_show_a_new_record():
    probes = [len(idle([0, 3, 5], seed)[2]) for seed in range(20)]
    assert max(probes) <= 1 + 3 * 12
    assert sum(probes) / len(probes) < 25


def test_a_large_cluster_gets_no_bursts():
    assert idle([0] * (BROKERS_MAX + 1), seed=1)[2] == [0]


def test_sidecars_that_start_together_spread_their_bursts():
    seconds = {Bursts(seed, 0).next_round_ms(0) // 1000 for seed in range(1000)}
    assert len(seconds) > 170
