"""The time above which a probe counts as slow."""

from math import inf
from random import Random

import pytest

from tidegate.sidecar.core.cluster.response_times import ResponseTimes


@pytest.mark.parametrize("seed", range(5))
def test_limit_follows_the_quickest_broker(seed):
    random = Random(seed)
    times = ResponseTimes()
    latest_ms = {}
    for now_ms in range(0, 30_000, 100):
        node_id = random.randrange(4)
        if random.random() < 0.2:
            latest_ms.pop(node_id, None)
            times.forget(node_id)
        else:
            latest_ms[node_id] = random.randrange(8)
            times.probe_sent(node_id, now_ms)
            times.probe_answered(node_id, now_ms + latest_ms[node_id])
        assert times.limit_ms == (2 * min(latest_ms.values()) + 10 if len(latest_ms) > 1 else inf)


def test_lowest_time_leaves_with_its_broker():
    times = ResponseTimes()
    for now_ms, node_id, took_ms in [(0, 1, 2), (0, 2, 70), (1000, 1, 300), (1000, 2, 300)]:
        times.probe_sent(node_id, now_ms)
        times.probe_answered(node_id, now_ms + took_ms)
    assert times.lowest_ms == 2
    times.forget(1)
    assert times.lowest_ms == 70
