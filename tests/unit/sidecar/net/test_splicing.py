"""Long frames whose middle is moved within the kernel arrive as those that are read, and are counted alike."""

import asyncio
import errno
import os
import socket
from contextlib import suppress
from random import Random
from unittest.mock import patch

import pytest

from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.test_relay import FETCH, wired
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.sidecar.net.relay import Burst
from tidegate.sidecar.net.splicing import open_pipe, splice

pytestmark = pytest.mark.skipif(not hasattr(os, "splice"), reason="only Linux can splice")


@pytest.fixture(autouse=True)
def pipes():
    with patch("tidegate.sidecar.net.splicing._empty_pipes", []) as found:
        yield found
    for pipe in found:
        for end in pipe:
            os.close(end)


@pytest.fixture
def sockets():
    """Sender, source, target and receiver."""
    found = (*socket.socketpair(), *socket.socketpair())
    for each in found:
        each.setblocking(False)
    yield found
    for each in found:
        each.close()


def drained(connection):
    with suppress(BlockingIOError):
        return connection.recv(1 << 22)
    return b""


async def relayed(random, sockets, source_side, target_side, receive, data):
    """Feeds ``data`` in reads, with some of what follows waiting in the socket; returns what arrives."""
    (sender, source, target, receiver), loop = sockets, asyncio.get_running_loop()
    for side, connection in ((source_side, source), (target_side, target)):
        transport, _ = await loop.connect_accepted_socket(asyncio.Protocol, connection.dup())
        transport.pause_reading()
        side.open(transport)
        side.settle(Burst())
        if side is source_side:
            source_transport = transport
    arrived, at, spliced = b"", 0, 0
    while at < len(data):
        chunk = data[at : at + random.choice((1, 5000, 140_000, 140_000))]
        at += len(chunk)
        waiting = sender.send(data[at : at + random.choice((0, 9000, 200_000, 200_000))])
        receive(chunk)
        taken = waiting - len(drained(source))
        at, spliced = at + taken, spliced + taken
        while random.random() < 0.8:
            await asyncio.sleep(0)
            arrived += drained(receiver)
    source_side.end()
    target_side.end()
    for each in (source_transport, transport, target):
        each.close()
    while more := await loop.sock_recv(receiver, 1 << 22):
        arrived += more
    assert spliced
    return arrived


@pytest.mark.parametrize("seed", range(5))
async def test_produces(sockets, seed):
    random = Random(seed)
    topics = [{"name": "t", "partition_data": [{"records": random.randbytes(450_000)}]}]
    data = request(ApiKey.PRODUCE, 12, 7, {"acks": 1, "topic_data": topics}) * 10
    with wired() as wire:
        relay, counters = wire.client.relay, wire.driver.counters
        before = counters.client_bytes_in
        assert await relayed(random, sockets, relay.client, relay.broker, relay.from_client, data) == data
        assert counters.client_bytes_in == counters.broker_bytes_out == before + len(data)
        assert (wire.client.connection.in_flight, relay.request_left) == (10, 0)


@pytest.mark.parametrize("seed", range(5))
async def test_fetches_and_the_leaders_behind_their_records(sockets, seed):
    random = Random(seed)
    partitions = [{"records": random.randbytes(size)} for size in (450_000, 10, 300_000)]
    body = {
        "responses": [{"partitions": [*partitions, {"error_code": 6}]}],
        "node_endpoints": [{"node_id": 2, "host": "broker-2.example", "port": 9092}],
    }
    data = frame(encode_response_header(ResponseHeader(correlation_id=7), *FETCH) + encode_response(*FETCH, body)) * 6
    with wired() as wire:
        relay, counters = wire.client.relay, wire.driver.counters
        for _ in range(12):
            wire.ask(FETCH)
        expected = wire.answer(data, range(100_000, len(data), 100_000))
        assert expected.count(b"sidecar") == 6
        before = counters.broker_bytes_in, counters.client_bytes_out
        assert await relayed(random, sockets, relay.broker, relay.client, relay.from_broker, data) == expected
        assert (counters.broker_bytes_in - len(data), counters.client_bytes_out - len(expected)) == before
        assert wire.client.connection.in_flight == 0


def test_what_a_closed_target_refuses_is_returned_and_reaches_no_other(sockets):
    sender, source, target, receiver = sockets
    sender.send(b"records and more")
    receiver.close()
    open_pipe()
    assert splice(source.fileno(), target.fileno(), 7) == (7, b"records")
    assert splice(source.fileno(), source.fileno(), 100) == (9, b"")
    assert drained(sender) == b" and more"


@pytest.mark.parametrize("call", ["os.pipe", "os.splice"])
def test_nothing_is_taken_if_the_system_refuses(sockets, call):
    sender, source, target, _ = sockets
    sender.send(b"records")
    with patch(call, side_effect=OSError(errno.EPERM, "refused")) as refused:
        open_pipe()
        assert splice(source.fileno(), target.fileno(), 7) == (0, b"")
    assert refused.called
    assert drained(source) == b"records"
