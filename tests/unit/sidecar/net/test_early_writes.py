"""A read on the fast path and its response leave before they are recorded, in one write with those ahead of them."""

from unittest.mock import patch

import pytest

from tests.unit.sidecar.net.clients.scene import connected
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.scripts import finish
from tests.unit.sidecar.net.string_socket import Socket
from tidegate.codec.api_keys import ApiKey

READ = request(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, 7, {})


@pytest.fixture
async def scene():
    with connected(opens=False, checks_bytes=True) as found:
        for _ in range(2):
            await found.sends(READ)
            await finish(found)
        yield found
        found.leaves()


async def in_flight_at_writes(scene, count):
    """Sends reads and their responses; returns for each write to a socket how many were recorded as in flight."""
    seen, write = [], Socket.write

    def noted(socket, data):
        seen.append(scene.client.connection.in_flight)
        write(socket, data)

    responses = len(scene.responses)
    with patch.object(Socket, "write", noted):
        await scene.sends(READ * count)
        assert scene.client.connection.in_flight == count
        await scene.responds(count)
    assert (scene.client.connection.in_flight, len(scene.responses)) == (0, responses + count)
    return seen


@pytest.mark.parametrize("count", [1, 3])
async def test_one_write_each_way_leaves_before_the_last_read_is_recorded(scene, count):
    assert await in_flight_at_writes(scene, count) == [count - 1, 1]


async def test_a_client_that_may_be_closed_is_recorded_first(scene):
    scene.client.relay.watched = True
    assert await in_flight_at_writes(scene, 1) == [1, 0]
