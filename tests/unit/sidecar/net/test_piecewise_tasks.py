"""Between two pieces of a long request or response the event loop serves others."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, Final

import pytest

from tests.support.fake_broker import HangUp
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.brokers.routed_reads import routing
from tests.unit.sidecar.net.clients.scene import OneConnection, connected
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.string_socket import at_once
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import FrameReader, frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, peek_request, response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, Pausing
from tidegate.sidecar.net.brokers.connector import WINDOW_S
from tidegate.sidecar.net.piecewise_tasks import PiecewiseTasks, in_pieces
from tidegate.sidecar.net.relay import STREAM_BYTES_MIN

METADATA: Final = ApiKey.METADATA
NAMES: Final = [f"topic-{number}" for number in range(1000)]
READ: Final[dict[str, Any]] = {"topics": [{"name": name} for name in NAMES]}


def response(version: int, correlation_id: int, missing: str = "") -> bytes:
    """Returns a payload with all of `NAMES`."""
    partition = {"error_code": 0, "partition_index": 0, "leader_id": 2, "replica_nodes": [2], "isr_nodes": [2]}
    topics = [
        {"error_code": 3 if name == missing else 0, "name": name, "is_internal": False, "partitions": [partition]}
        for name in NAMES
    ]
    brokers = [{"node_id": 2, "host": "broker-2", "port": 9092, "rack": None}]
    body = {"brokers": brokers, "controller_id": 2, "topics": topics}
    header = encode_response_header(ResponseHeader(correlation_id=correlation_id), METADATA, version)
    return header + encode_response(METADATA, version, body)


@pytest.fixture
async def scene() -> AsyncIterator[OneConnection]:
    with connected(feed=at_once, stream_bytes_min=STREAM_BYTES_MIN) as found:
        yield found


async def turn_until_rest(scene: OneConnection) -> int:
    """Delivers the received data; returns in how many iterations of the event loop it was processed."""
    for socket in (scene.transport, scene.broker_transport):
        socket.pump()
    turns = 0
    while scene.is_reading:
        await asyncio.sleep(0)
        turns += 1
    await scene.settle()
    return turns


async def ask(scene: OneConnection, data: bytes) -> int:
    """Sends requests, and lets the brokers catch up; returns in how many iterations the requests were read."""
    scene.client_sends(data)
    turns = await turn_until_rest(scene)
    await scene.catch_up()
    return turns


def payloads(scene: OneConnection) -> list[bytes]:
    return list(FrameReader(1 << 24).feed(bytes(scene.transport.written)))


async def test_each_turn_of_the_loop_runs_one_piece() -> None:
    piecewise_tasks, done = PiecewiseTasks(), list[str]()

    def work(name: str, pieces: int) -> Pausing[None]:
        for piece in range(pieces):
            done.append(f"{name}{piece}")
            if piece < pieces - 1:
                yield

    piecewise_tasks.start("a", work("a", 3))
    piecewise_tasks.start("b", work("b", 2))
    piecewise_tasks.start("c", work("c", 1))
    piecewise_tasks.run_after("a", lambda: done.append("after a"))
    piecewise_tasks.run_after("c", lambda: done.append("after c"))
    assert done == ["a0", "b0", "c0", "after c"]
    for expected in (["a1"], ["a2", "after a"], ["b1"]):
        done.clear()
        await asyncio.sleep(0)
        assert done == expected
    assert not piecewise_tasks._waiting


@pytest.mark.parametrize("version", [0, 1, 2, 3, 4, 12])
async def test_a_long_response_is_read_in_pieces(scene: OneConnection, version: int) -> None:
    """Metadata refreshes of a client with 10,000 topics once blocked everybody's produce for a second."""
    assert await ask(scene, request(METADATA, version, 7, READ)) >= 1, "the request has many pieces too"
    await ask(scene, request(ApiKey.HEARTBEAT, 4, 8, None))
    read, _ = scene.requests
    _, asked, _ = peek_request(read)
    assert asked == version
    came = response(asked, 7)
    scene.broker_sends(frame(came) + frame(b"\0\0\0\x08\0heartbeat"))
    assert await turn_until_rest(scene) >= len(came) // PAUSE_BYTES - 4
    first, second = payloads(scene)
    assert second == b"\0\0\0\x08\0heartbeat"
    body = decode_response(METADATA, version, first, response_body_offset(first, METADATA, version))
    assert [topic["name"] for topic in body["topics"]] == NAMES
    assert [(broker["host"], broker["port"]) for broker in body["brokers"]] == [("sidecar", 20001)]


async def ask_and_begin_to_read(scene: OneConnection) -> None:
    await ask(scene, request(METADATA, 12, 7, READ))
    scene.broker_sends(frame(response(12, 7)))
    scene.broker_transport.pump()
    assert scene.is_reading


async def test_a_long_response_is_delivered_after_the_broker_closed(scene: OneConnection) -> None:
    await ask_and_begin_to_read(scene)
    scene.broker_ends()
    await turn_until_rest(scene)
    assert len(payloads(scene)) == 1
    assert {load.in_flight for load in scene.driver.core.cluster.loads.values()} == {0}


async def test_a_client_may_close_while_its_response_is_read(scene: OneConnection) -> None:
    faults: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: faults.append(context))
    await ask_and_begin_to_read(scene)
    scene.transport.lose()
    await turn_until_rest(scene)
    assert (faults, payloads(scene)) == ([], [])


@in_simulated_time
async def test_a_channel_that_breaks_while_reading_delivers_one_response(network) -> None:
    async def respond_and_hang_up_once(asked):
        if asked.client_id != "reader":
            return sidecar.cluster.metadata()
        await asked.send(frame(response(12, peek_request(asked.payload)[2])))
        if len(sidecar.reads(1)) == 1:
            raise HangUp
        return None

    async with routing(network) as (sidecar, client):
        sidecar.brokers[1].handlers[METADATA] = respond_and_hang_up_once
        # The sidecar's first connections have used up the rate at which it may open channels.
        await wait(WINDOW_S)
        client.responses.clear()
        await client.send(request(METADATA, 12, 7, READ, about="reader"))
        await wait(1)
        assert len(sidecar.reads(1)) == 2, "the channel broke before the first response had been read to its end"
        assert [payload[:4] for payload in client.responses] == [b"\0\0\0\x07"]
        assert {load.in_flight for load in sidecar.app.driver.core.cluster.loads.values()} == {0}


async def test_a_half_closed_client_gets_its_long_requests_response(scene: OneConnection) -> None:
    scene.client_sends(request(METADATA, 12, 7, READ))
    scene.transport.pump()
    assert scene.is_reading
    scene.transport.protocol.eof_received()
    await turn_until_rest(scene)
    await scene.catch_up()
    assert not scene.client.closing()
    scene.broker_sends(frame(response(12, 7)))
    await turn_until_rest(scene)
    assert len(payloads(scene)) == 1
    assert scene.client.closing()


def pieces(done, *names):
    for name in names[:-1]:
        done.append(name)
        yield
    done.append(names[-1])
    return "result"


@in_simulated_time
async def test_a_coroutine_lets_others_run_between_its_pieces_and_waits_for_no_timer():
    done = []
    asyncio.get_running_loop().call_soon(done.append, "other")
    assert await in_pieces(pieces(done, "first", "second")) == "result"
    assert (done, elapsed_s()) == (["first", "other", "second"], 0)


async def test_a_callback_waits_only_for_the_tasks_of_its_owner():
    tasks, done, owner = PiecewiseTasks(), [], object()
    tasks.start(owner, pieces(done, "a1", "a2", "a3"))
    tasks.start("b", pieces(done, "b1", "b2"))
    tasks.run_after(owner, lambda: done.append("after a"))
    tasks.run_after("c", lambda: done.append("after c"))
    assert done == ["a1", "b1", "after c"]
    for expected in (["a2"], ["a3", "after a"], ["b2"]):
        done.clear()
        await asyncio.sleep(0)
        assert done == expected


async def test_shortest_and_oldest_take_turns():
    tasks = PiecewiseTasks()
    done = []
    for name, size in (("long", 20 << 20), ("same", 19 << 20), ("medium", 200_000), ("short", 9000)):
        tasks.start(name, pieces(done, "first", *[name] * (3 if name == "long" else 1)), size)
    for _ in range(6):
        await asyncio.sleep(0)
    assert done[4:] == ["short", "long", "medium", "long", "long", "same"]


async def test_short_tasks_do_not_starve_a_long_one():
    tasks = PiecewiseTasks()
    done = []
    tasks.start("long", pieces(done, *["long"] * 11), 20 << 20)
    for _ in range(20):
        tasks.start(object(), pieces(done, "short", "short", "short"), 9000)
        await asyncio.sleep(0)
    assert done.count("long") == 11


async def test_a_task_that_fails_does_not_hold_up_the_next(monkeypatch):
    def failing():
        yield
        raise RuntimeError("a bug")

    tasks, done, errors = PiecewiseTasks(), [], []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_exception_handler", errors.append)
    tasks.start("a", failing())
    tasks.start("b", pieces(done, "b1", "b2"))
    for _ in range(2):
        await asyncio.sleep(0)
    assert (done, [str(each["exception"]) for each in errors]) == (["b1", "b2"], ["a bug"])
