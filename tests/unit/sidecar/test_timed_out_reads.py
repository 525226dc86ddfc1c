"""How a read ends at `wait_timeout_ms`, in simulated time: a late probe on a real socket would change its outcome."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.conftest import network as network
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, ORDERS, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.consistency_state import STALE_METADATA
from tidegate.sidecar.core.exchanges.recent_words import sentence

SHORT = {"wait_timeout_ms": 300}


@in_simulated_time
async def test_a_read_that_ends_with_a_close_is_told_as_one(network, caplog):
    async with simulated(network, broker_count=1, consistency=SHORT | {"write_barrier": "none"}) as sidecar:
        client = await sidecar.connect(1)
        assert await client.ask(METADATA)
        await sidecar.hold_reads()
        assert await client.ask(METADATA) is None
        latest, *_ = sidecar.app.driver.core.gate.sender.recent.latest()
        assert sentence(latest).endswith("; connection closed")
    assert caplog.messages[-1].endswith("; its connection was closed")


@pytest.mark.parametrize(("on_timeout", "closes"), [("error", True), ("close", True), ("stale", False)])
@in_simulated_time
async def test_read_times_out_if_the_broker_always_rejects_it(network, on_timeout, closes):
    consistency = SHORT | {"on_timeout": on_timeout}
    async with simulated(network, broker_count=1, carries_state=True, consistency=consistency) as sidecar:

        def refuse(ask):
            is_stamped = ask.state is not None and ask.state.consistency_token >= 0
            topic = {"name": "orders", "error_code": STALE_METADATA if is_stamped else 0}
            return sidecar.cluster.metadata() | {"topics": [topic]}

        sidecar.brokers[1].handlers[ApiKey.METADATA] = refuse
        client = await sidecar.connect(1)
        response = await client.ask(request(ApiKey.METADATA, 12, 2, ORDERS))
        if closes:
            assert response is None
        else:
            assert [topic["error_code"] for topic in response["topics"]] == [0]
