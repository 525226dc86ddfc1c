"""A producer sends and leaves while the sidecar's process gets no processor time."""

import asyncio
import sys
import time

import pytest

from tests.support.waiting import until
from tests.unit.sidecar.connections.delivery import scene
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.ci, pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_INFO")]

REQUESTS = 24
STOPPED_S = 3.0
PRODUCE = request(ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [{"partition_data": [{"records": bytes(10)}]}]})


@pytest.mark.parametrize(
    ("tls", "is_read"), [("", False), ("listener", False), ("", True)], ids=["unread", "unread with TLS", "forwarded"]
)
async def test_only_unread_requests_earn_credit(tmp_path, tls, is_read):
    taken = []

    async def take(ask):
        """Like Kafka, the broker stops when a write has failed."""
        at.number = ask.connection
        if at.broker._writers[ask.connection].transport.is_closing():
            return None
        taken.append(ask)
        await asyncio.sleep(0.1 if is_read else 0.002)
        return {}

    async with scene(tmp_path, tls) as at:
        at.broker.handlers[ApiKey.PRODUCE] = take
        with await asyncio.to_thread(at.connect) as client:
            await asyncio.to_thread(client.sendall, PRODUCE)
            assert await asyncio.to_thread(client.recv, 4096)
            client.sendall(PRODUCE * REQUESTS)
            if is_read:
                await until(lambda: len(taken) > 1)
            time.sleep(STOPPED_S)  # noqa: ASYNC251 - the sidecar runs on this event loop, and has to stand still
        await until(lambda: at.number not in at.broker._writers)
        assert (len(taken) == 1 + REQUESTS) is not is_read
