"""A broker names no coordinator: it may be late, or its cluster cannot create the offsets topic."""

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import LIST_OFFSETS, METADATA, about, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

FIND = request(ApiKey.FIND_COORDINATOR, 4, 20, {"coordinator_keys": ["app"]})
NOBODY = {"key": "app", "node_id": -1, "error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE}


@pytest.mark.parametrize("broker_count", [1, 2])
@in_simulated_time
async def test_repeats_outlast_the_stall_limit(network, broker_count):
    """A client that polls metadata would otherwise use up its retries before a late broker has the topic."""
    async with simulated(network, broker_count=broker_count) as sidecar:
        sidecar.brokers[1].handlers[ApiKey.FIND_COORDINATOR] = lambda _request: {"coordinators": [NOBODY]}
        client = await sidecar.connect(1, first=METADATA)
        await client.send(FIND)
        await client.send(METADATA)
        await wait(2.88)
        assert len(client.responses) == 1
        await wait(0.04)
        assert [response[:4] for response in client.responses[1:]] == [FIND[8:12], METADATA[8:12]]


@in_simulated_time
async def test_repeats_end_after_half_a_minute(network):
    """A late broker finds no coordinator while the offsets topic is new, so the sidecar repeats the request for 3 s.

    Half a minute after the first repeat, the topic is no longer new. A missing coordinator then means that a broker
    restarts, and the client is told at once.
    """
    async with simulated(network) as sidecar:
        broker = sidecar.brokers[1]
        broker.handlers[ApiKey.FIND_COORDINATOR] = lambda _request: {"coordinators": [NOBODY]}
        client = await sidecar.connect(1)

        response = await client.ask(FIND + LIST_OFFSETS)
        assert (response["coordinators"][0]["node_id"], elapsed_s()) == (-1, about(2.9, late_s=0.1))
        assert len(broker.asked_for(ApiKey.FIND_COORDINATOR)) > 2
        await sleep_until(31)
        assert [payload[:4] for payload in client.responses[1:]] == [FIND[8:12], LIST_OFFSETS[8:12]]

        broker.asked.clear()
        response = await client.ask(FIND)
        assert (response["coordinators"][0]["node_id"], elapsed_s()) == (-1, about(31, late_s=0))
        assert len(broker.asked_for(ApiKey.FIND_COORDINATOR)) == 1
