"""One client's reads do not delay another client's records."""

import asyncio
import contextlib
from collections import Counter
from unittest.mock import patch

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, ACKS_ZERO, CREATE, METADATA, NO_BARRIER, simulated
from tests.unit.sidecar.net.slow_sidecar import LISTING_BYTES, ask_for_listings, listings, response_to
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import peek_correlation_id
from tidegate.sidecar.net import driver
from tidegate.sidecar.net.brokers.forwarding import responses
from tidegate.sidecar.net.clients import dispatcher

READS = 100
FIRST_ID = 100
PER_ITERATION_MAX = 17
"""The count starts again within an iteration, so one iteration may see two full counts."""


def reads(count=READS):
    """Returns Metadata requests, each for another topic."""
    bodies = ({"topics": [{"name": f"topic-{n}"}], "allow_auto_topic_creation": False} for n in range(count))
    return b"".join(request(ApiKey.METADATA, 12, FIRST_ID + n, body, about="reader") for n, body in enumerate(bodies))


def echo_topics(sidecar):
    """Makes all responses differ, so that none comes from the cache."""
    for broker in sidecar.brokers.values():
        broker.handlers[ApiKey.METADATA] = lambda asked: sidecar.cluster.metadata() | {"topics": asked.body["topics"]}


def ids_from(client, first):
    return [peek_correlation_id(response) for response in client.responses[first:]]


@contextlib.contextmanager
def calls_by_iteration(module, name):
    """Yields how often a function is called in each iteration of the event loop."""
    clock = asyncio.get_running_loop().clock
    calls = Counter()
    function = getattr(module, name)

    def counted(*arguments, **named):
        calls[select.call_count] += 1
        return function(*arguments, **named)

    with patch.object(clock, "select", wraps=clock.select) as select, patch.object(module, name, counted):
        yield calls


@pytest.mark.parametrize("is_routed", [False, True], ids=["own broker", "routed"])
@pytest.mark.parametrize("is_producer", [False, True], ids=["admin", "producer"])
@in_simulated_time
async def test_burst_is_spread_over_iterations(network, is_routed, is_producer):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(2)
        for data in [CREATE] * is_routed + [ACKS_ONE] * is_producer + [METADATA]:
            await client.ask(data)
        first = len(client.responses)
        with (
            calls_by_iteration(dispatcher, "read_request") as requests,
            calls_by_iteration(responses, "read_response") as rewritten,
        ):
            await client.send(reads() + ACKS_ONE * is_producer)
            await wait(0.01)
        assert ids_from(client, first) == [*range(FIRST_ID, FIRST_ID + READS)] + [7] * is_producer
        assert len(sidecar.reads(1 if is_routed else 2)) == READS + 1
        assert min(requests.total(), rewritten.total()) >= READS
        assert max(requests.values()) <= PER_ITERATION_MAX
        assert max(rewritten.values()) <= PER_ITERATION_MAX


@pytest.mark.parametrize("is_routed", [False, True], ids=["own broker", "routed"])
@in_simulated_time
async def test_held_burst_is_spread_over_iterations(network, is_routed):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(2)
        await sidecar.hold_reads()
        await client.send(reads())
        await wait(0.1)
        with calls_by_iteration(driver, "payload_to_send") as sent:
            sidecar.cluster.commit(seen_by=(1,) if is_routed else (1, 2))
            await wait(0.5)
        assert ids_from(client, 1) == [*range(FIRST_ID, FIRST_ID + READS)]
        assert sent.total() == READS
        assert max(sent.values()) <= 2 * PER_ITERATION_MAX


@in_simulated_time
async def test_neighbour_passes_a_burst(network):
    async with simulated(network) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(2)
        producer = await sidecar.connect(1)
        await client.ask(METADATA)
        with calls_by_iteration(dispatcher, "read_request") as requests:
            client.transport.write(reads(500))
            producer.transport.write(ACKS_ONE)
            await response_to(producer, lambda _: len(producer.responses) == 2)
            assert requests.total() < 100
            await wait(0.01)


@pytest.mark.parametrize("how", ["close", "abort", "write_eof"])
@in_simulated_time
async def test_records_behind_a_burst_outlive_their_client(network, how):
    async with simulated(network) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(1)
        await client.ask(METADATA)
        client.transport.write(reads() + ACKS_ZERO * 3)
        getattr(client.transport, how)()
        await wait(1)
        assert sidecar.produced() == 3


@in_simulated_time
async def test_close_waits_for_paced_responses(network):
    async with simulated(network) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(1)
        await client.ask(ACKS_ONE)
        await client.ask(METADATA)
        client.upstream.pause_reading()
        await client.send(reads() + ACKS_ONE)
        client.upstream.peer.close()
        client.upstream.resume_reading()
        await wait(1)
        assert ids_from(client, 3) == [*range(FIRST_ID, FIRST_ID + READS), 7]
        assert client.closed_s is not None


@in_simulated_time
async def test_paced_responses_of_a_lost_channel_are_dropped(network):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        echo_topics(sidecar)
        client = await sidecar.connect(2)
        await client.ask(CREATE)
        await client.ask(METADATA)
        (channel,) = [wire for wire in network.wires if b"reader" in wire.written]
        channel.pause_reading()
        await client.send(reads())
        await wait(0.01)
        channel.peer.close()
        channel.resume_reading()
        await wait(2)
        assert ids_from(client, 3) == [*range(FIRST_ID, FIRST_ID + READS)]
        assert len(sidecar.reads(1)) > READS + 1


@in_simulated_time
async def test_refresh_passes_listings(network, monkeypatch):
    partitions = [
        {"partition_index": n, "leader_id": 2, "replica_nodes": [1, 2], "isr_nodes": [1, 2]} for n in range(9)
    ]
    own_topics = [{"name": f"own-{n}", "partitions": partitions} for n in range(60)]
    async with listings(network, monkeypatch, is_routed=False, room=20) as at:
        producer, *listers = await at.clients(17)
        await producer.ask(ACKS_ONE)
        at.other_topics = own_topics
        refresh = request(ApiKey.METADATA, 12, 2, {"topics": [{"name": "own-0"}]})
        await producer.ask(refresh)
        producer.upstream.pause_reading()
        await producer.send(refresh + ACKS_ONE)
        await wait(0.01)
        ask_for_listings(listers)
        listing = asyncio.create_task(at.run(listers, iteration_s=0.0005))
        while not at.sidecar.app.driver.piecewise_tasks._waiting:  # noqa: ASYNC110 - no event says so
            await asyncio.sleep(0)
        producer.upstream.resume_reading()
        await response_to(producer, lambda _: len(producer.responses) == 5)
        assert at.sidecar.counters.client_bytes_out < len(listers) / 2 * LISTING_BYTES
        await listing
