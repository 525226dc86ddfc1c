"""A cluster that cannot create its offsets topic, as with one broker and the default replication factor."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import LIST_OFFSETS, METADATA, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

FIND = request(ApiKey.FIND_COORDINATOR, 4, 20, {"coordinator_keys": ["app"]})
FIND_OTHER = request(ApiKey.FIND_COORDINATOR, 4, 21, {"coordinator_keys": ["other"]})
NOBODY = {"key": "app", "node_id": -1, "error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE}


@pytest.mark.parametrize(
    ("behind", "after_s", "settings", "expected_s"),
    [
        pytest.param(METADATA, 0, {}, 0.1, id="metadata"),
        pytest.param(LIST_OFFSETS, 0.55, {}, 0.1, id="offsets, in a pause"),
        pytest.param(METADATA, 0, {"consistency": {"stall_limit_ms": 450}}, 0.45, id="longer limit"),
        pytest.param(METADATA, 0, {"consistency": {"stall_limit_ms": None}}, 2.9, id="no limit"),
        pytest.param(FIND_OTHER, 0, {}, 2.9, id="only another search"),
        pytest.param(METADATA, 0, {"broker_count": 2}, 2.9, id="a broker that may be late"),
    ],
)
@in_simulated_time
async def test_repeats_end_at_the_stall_limit(network, behind, after_s, settings, expected_s):
    async with simulated(network, **{"broker_count": 1} | settings) as sidecar:
        handlers = sidecar.brokers[1].handlers
        handlers[ApiKey.FIND_COORDINATOR] = lambda _request: {"coordinators": [NOBODY]}
        handlers[ApiKey.LIST_OFFSETS] = lambda _request: {}
        client = await sidecar.connect(1, first=METADATA)
        await client.send(FIND)
        await wait(after_s)
        await client.send(behind)
        await wait(expected_s - 0.02)
        assert len(client.responses) == 1
        await wait(0.04)
        assert [response[:4] for response in client.responses[1:]] == [FIND[8:12], behind[8:12]]
