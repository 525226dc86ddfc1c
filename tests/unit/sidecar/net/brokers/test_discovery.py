"""The cluster is described more often while a broker is missing."""

from types import SimpleNamespace

import pytest

from tests.unit.sidecar.core.conversation import Conversation
from tidegate.sidecar.net.brokers.discovery import INTERVAL_S, RETRY_S, Discovery


@pytest.mark.parametrize(("up", "pause_s"), [((), RETRY_S), ((1,), RETRY_S), ((1, 2), INTERVAL_S)])
async def test_the_next_round_comes_soon_unless_all_brokers_are_up(up, pause_s):
    async def list_brokers():
        return SimpleNamespace(cluster=SimpleNamespace(cluster_id="c", brokers=()))

    talk = Conversation(brokers=2)
    talk.up(*up, at=10)
    discovery = Discovery(
        SimpleNamespace(cluster=talk.core.cluster, probes=talk.core.probes, owner=SimpleNamespace(log_throttle=None)),
        [],
        timeout_ms=1000,
    )
    discovery.list_brokers = list_brokers
    assert await discovery._round() == pause_s
