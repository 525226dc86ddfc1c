"""A read on the fast path and its response leave before they are recorded, in one write with those ahead of them."""

from unittest.mock import patch

import pytest

from tests.unit.sidecar.net.fakes import Harness
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.scripts import apply, finish, strings
from tests.unit.sidecar.net.string_socket import Socket, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Limits

READ = request(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, 7, {})


@pytest.fixture
async def harness():
    with strings():
        found = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        for _ in range(2):
            await apply(found, ("client_sends", READ))
            await finish(found)
        yield found
        found.leaves()


async def in_flight_at_writes(harness, count):
    """Sends reads and their responses; returns for each write to a socket how many were recorded as in flight."""
    seen, write = [], Socket.write

    def noted(socket, data):
        seen.append(harness.client.connection.in_flight)
        write(socket, data)

    responses = len(harness.responses)
    with patch.object(Socket, "write", noted):
        await apply(harness, ("client_sends", READ * count))
        assert harness.client.connection.in_flight == count
        await apply(harness, ("broker_responds", count))
    assert (harness.client.connection.in_flight, len(harness.responses)) == (0, responses + count)
    return seen


@pytest.mark.parametrize("count", [1, 3])
async def test_one_write_each_way_leaves_before_the_last_read_is_recorded(harness, count):
    assert await in_flight_at_writes(harness, count) == [count - 1, 1]


async def test_a_client_that_may_be_closed_is_recorded_first(harness):
    harness.client.relay.watched = True
    assert await in_flight_at_writes(harness, 1) == [1, 0]
