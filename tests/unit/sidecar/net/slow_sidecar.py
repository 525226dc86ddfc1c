"""A simulated sidecar whose work takes time, before brokers that send large listings in chunks."""

import asyncio
import contextlib
from functools import cache
from unittest.mock import patch

from tests.unit.sidecar.net.brokers.network import Wire, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import CREATE, NO_BARRIER, simulated
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.sidecar.net import response_budget
from tidegate.sidecar.net.brokers.connector import WINDOW_S

LISTING = request(ApiKey.METADATA, 12, 1, {"topics": None, "allow_auto_topic_creation": False}, about="lister")
LISTING_BYTES = 900_000
"""Roughly; more than a socket pair buffers for a client that does not read."""
CHUNK_BYTES = 65_536
_TOPICS = [{"name": "n" * 9_000}] * (LISTING_BYTES // 9_000)


def _read_one_chunk(wire):
    """Like a socket, a wire delivers a limited amount in each iteration of the event loop."""
    if wire._unread and not (wire.is_paused or wire.ended or getattr(wire, "has_read", False)):
        data = wire._unread.popleft()
        if len(data) > CHUNK_BYTES:
            wire._unread.appendleft(data[CHUNK_BYTES:])
        wire.has_read = True
        asyncio.get_running_loop().call_soon(_read_next_chunk, wire)
        wire.read_bytes = getattr(wire, "read_bytes", 0) + min(len(data), CHUNK_BYTES)
        if data:
            wire.protocol.data_received(data[:CHUNK_BYTES])
        elif not wire.protocol.eof_received():
            wire.close()


def _read_next_chunk(wire):
    wire.has_read = False
    _read_one_chunk(wire)


class Listings:
    """A sidecar with room for a few listings, by default one.

    Attributes:
        hangs_after: by node id, after how many bytes of a listing that broker sends no more of it.
        delay_s: how long a broker needs for a listing.
        other_topics: those in the responses to other Metadata requests.
        peak: the most listings that were in the sidecar at once, by the bytes that it has read and not passed on.
    """

    def __init__(self, network, sidecar):
        self.sidecar = sidecar
        self.hangs_after = {}
        self.delay_s = 0
        self.other_topics = []
        self.peak = 0
        self._network = network
        self._body = cache(
            lambda: encode_response(ApiKey.METADATA, 12, sidecar.cluster.metadata() | {"topics": _TOPICS})
        )
        for broker in sidecar.brokers.values():
            broker.handlers[ApiKey.METADATA] = lambda asked, node_id=broker.node_id: self._respond(node_id, asked)

    async def _respond(self, node_id, asked):
        if asked.client_id != "lister":
            return self.sidecar.cluster.metadata() | {"topics": self.other_topics}
        await asyncio.sleep(self.delay_s)
        await asked.send(frame(asked.payload[4:8] + b"\0" + self._body())[: self.hangs_after.get(node_id)])
        return None

    @property
    def asked(self):
        """How many listings the brokers were asked for."""
        return sum(each.client_id == "lister" for broker in self.sidecar.brokers.values() for each in broker.asked)

    async def clients(self, count):
        """Returns new clients of broker 2."""
        return [await self.sidecar.connect(2) for _ in range(count)]

    async def run(self, clients, *, iteration_s=0.0):
        """Returns once each client has a listing. Each iteration of the event loop that has work takes so long."""
        clock = asyncio.get_running_loop().clock
        select = clock.select

        def select_slowly(timeout):
            self._count_listings()
            ready = select(timeout)
            clock.now_s += iteration_s if timeout == 0 else 0
            return ready

        with patch.object(clock, "select", select_slowly):
            async with asyncio.timeout(600 + 1000 * iteration_s):
                for client in clients:
                    await response_to(client, has_listing)

    def _count_listings(self):
        read_bytes = sum(getattr(wire, "read_bytes", 0) for wire in self._network.wires)
        self.peak = max(self.peak, round((read_bytes - self.sidecar.counters.client_bytes_out) / LISTING_BYTES))


async def response_to(client, has_it):
    """Returns once a client has a response, without waiting for the sidecar to be idle."""
    while not has_it(client):
        client._changed.clear()
        await client._changed.wait()


def has_listing(client):
    return any(len(response) > LISTING_BYTES for response in client.responses)


def ask_for_listings(clients):
    for client in clients:
        client.transport.write(LISTING)


@contextlib.asynccontextmanager
async def listings(network, monkeypatch, *, is_routed, room=1, **sections):
    """Yields `Listings`. If they are routed, broker 2 lacks a write, so that broker 1 answers its clients."""
    monkeypatch.setattr(response_budget, "BYTES_MAX", (room + 0.5) * LISTING_BYTES)
    monkeypatch.setattr(Wire, "_read", _read_one_chunk)
    async with simulated(network, consistency=NO_BARRIER, **sections) as sidecar:
        found = Listings(network, sidecar)
        if is_routed:
            admin = await sidecar.connect(2)
            if sidecar.cluster.sasl:
                await admin.log_in("bob")
            await admin.ask(CREATE)
            admin.close()
        # The sidecar's first connections have used up the rate at which it may open channels.
        await wait(WINDOW_S)
        yield found
