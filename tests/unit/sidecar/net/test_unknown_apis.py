"""A request of an API that is newer than the sidecar is forwarded, and logged once."""

import re

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, FETCH, LIST_OFFSETS, METADATA, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame

NEW_API = max(ApiKey) + 1
WARNING = "which this version of Tidegate does not know"


def offer(sidecar, *api_keys):
    """Lets all brokers answer these APIs, with a response that has only the correlation id and no tagged fields."""

    async def respond(asked):
        await asked.send(frame(asked.payload[4:8] + b"\0"))

    for broker in sidecar.brokers.values():
        broker.handlers |= dict.fromkeys(api_keys, respond)


def logged_keys(caplog):
    return [int(key) for key in re.findall(rf"uses API key (\d+), {WARNING}", caplog.text)]


@pytest.mark.logs("which this version of Tidegate does not know")
@in_simulated_time
async def test_each_unknown_api_is_logged_once(network, caplog):
    async with simulated(network) as sidecar:
        offer(sidecar, NEW_API, NEW_API + 1)
        for node_id in (1, 2):
            client = await sidecar.connect(node_id, first=None)
            for api_key, version in ((NEW_API, 0), (NEW_API, 0), (NEW_API, 1), (NEW_API + 1, 0)):
                await client.send(request(api_key, version, 1, None))
            assert len(client.responses) == 4
    assert logged_keys(caplog) == [NEW_API, NEW_API + 1]


@in_simulated_time
async def test_known_apis_are_not_logged(network, caplog):
    async with simulated(network) as sidecar:
        offer(sidecar, ApiKey.HEARTBEAT)
        client = await sidecar.connect(1)
        for data in (METADATA, LIST_OFFSETS, ACKS_ONE, FETCH):
            assert await client.ask(data) is not None
        await client.send(request(ApiKey.HEARTBEAT, 99, 1, None))
        assert len(client.responses) == 6
    assert WARNING not in caplog.text


@in_simulated_time
async def test_a_request_before_the_login_is_not_logged(network, caplog):
    async with simulated(network, **with_logins()) as sidecar:
        offer(sidecar, NEW_API, NEW_API + 1)
        stranger = await sidecar.connect(1)
        assert await stranger.ask(request(NEW_API, 0, 1, None)) is None
        client = await sidecar.connect(1)
        await client.log_in("bob")
        await client.send(request(NEW_API + 1, 0, 1, None))
    assert logged_keys(caplog) == [NEW_API + 1]


@in_simulated_time
async def test_garbage_cannot_fill_the_log(network, caplog):
    api_keys = range(NEW_API, NEW_API + 150)
    async with simulated(network) as sidecar:
        offer(sidecar, *api_keys)
        client = await sidecar.connect(1, first=None)
        for api_key in api_keys:
            await client.send(request(api_key, 0, 1, None))
        assert len(client.responses) == len(api_keys)
    assert logged_keys(caplog) == list(api_keys[:100])
    assert caplog.text.count("further keys are not logged") == 1
