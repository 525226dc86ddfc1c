"""A broker names no coordinator: it may be late, or its cluster cannot create the offsets topic."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated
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
