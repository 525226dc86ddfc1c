"""A client whose fake broker responds or hangs."""

import asyncio
import contextlib

from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey

ACKNOWLEDGED = request(ApiKey.PRODUCE, 9, {"acks": 1})


def hang(broker):
    """The broker responds to nothing until the result is set."""
    resumed = asyncio.Event()

    def late(handler):
        async def respond(ask):
            await resumed.wait()
            return handler(ask)

        return respond

    broker.handlers = {key: late(each) for key, each in (broker.handlers | {ApiKey.PRODUCE: lambda ask: {}}).items()}
    return resumed


@contextlib.asynccontextmanager
async def connected(address, *requests):
    reader, writer = await asyncio.open_connection(*address)
    with contextlib.closing(writer):
        writer.write(b"".join(requests))
        yield reader, writer


async def response(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
