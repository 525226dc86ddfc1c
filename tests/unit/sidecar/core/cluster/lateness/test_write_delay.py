"""How long a write at offset 11, acknowledged at 1000 ms, takes until all brokers show it."""

import pytest

from tests.unit.sidecar.core.cluster.scripted import level_with_head
from tidegate.sidecar.core.cluster.lateness.write_delay import WriteDelay


def written(*probes, ignored=()):
    """Returns the cluster and the delay after these probes, each with its time, its broker and its position."""
    script = level_with_head(1, 2)
    delay = WriteDelay(script.cluster, script.turn.next_seq(), 1000)
    delay.update(11, script.cluster.view, ignored, 1000)
    for script.now_ms, node_id, offset in probes:
        earlier = script.cluster.view
        script.shows(node_id, offset)
        delay.update(11, earlier, ignored, script.now_ms)
    return script.cluster, delay


@pytest.mark.parametrize(
    ("probes", "ignored", "delay_ms"),
    [
        pytest.param([(1010, 1, 11), (1020, 2, 11)], (), 0, id="none was found without it"),
        pytest.param([(1010, 1, 11), (1020, 2, 10)], (), 500, id="one still lacks it"),
        pytest.param([(1010, 1, 11), (1020, 2, 10), (1030, 2, 11), (1040, 1, 12)], (), 30, id="the last one has it"),
        pytest.param([(1010, 2, 10), (1020, 1, 11)], (2,), 0, id="only an ignored one lacks it"),
        pytest.param([(1010, 1, 10), (1020, 1, 11)], (2,), 20, id="all others have it"),
    ],
)
def test_the_delay_lasts_until_the_last_broker_shows_the_write_if_one_was_found_without_it(probes, ignored, delay_ms):
    _, delay = written(*probes, ignored=ignored)
    assert delay.ms(1500) == delay_ms
