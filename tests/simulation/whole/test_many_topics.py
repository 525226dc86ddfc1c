"""Clients with many topics at a distant cluster, each beside a direct twin. All brokers respond promptly.

Like librdkafka, a client sends one Metadata request for each topic that it begins to use, without waiting for the
responses. The tests look only at the wire: when responses arrive, and what the brokers are asked.
"""

import asyncio
import random

import pytest

from tests.simulation.whole.clients import DIRECT, THROUGH, client_id
from tests.simulation.whole.scene import LATE, scripted
from tests.support.simulated_time import elapsed_s
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

pytestmark = pytest.mark.slow

STALL_LIMIT_S = 0.1
PROMPT = 2
TOPICS = [f"topic-{number}" for number in range(100)]
PRODUCE = ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [{"name": "steady", "partition_data": [{"records": b"r"}]}]}


def metadata(*names):
    return ApiKey.METADATA, 12, {"topics": [{"name": name} for name in names], "allow_auto_topic_creation": True}


async def start(scene, round_trip_s, *, late_s=0, is_patched=False):
    await scene.start_cluster(is_patched=is_patched)
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 3} for name in ("steady", *TOPICS)]
    await scene.admin.ask((ApiKey.CREATE_TOPICS, 7, {"topics": topics, "timeout_ms": 5000}))
    for port in scene.cluster.ports.values():
        port.delay_s = round_trip_s
    await scene.start_sidecar(late_s=late_s)


async def timed(client, requests):
    """Sends the requests together; returns the responses, and how long they took."""
    began_s = elapsed_s()
    sent = [client.send(each) for each in requests]
    return [await client.receive(*each) for each in sent], elapsed_s() - began_s


@pytest.mark.parametrize("is_patched", [False, True], ids=["kafka", "stamped"])
@pytest.mark.parametrize("node_id", [PROMPT, LATE])
@pytest.mark.ci
@scripted
async def test_reads_travel_together(scene, node_id, is_patched):
    await start(scene, 0.05, late_s=1, is_patched=is_patched)
    took_s = {}
    for route in (DIRECT, THROUGH):
        client = await scene.connect("alice", route=route, node_id=node_id)
        responses, took_s[route] = await timed(client, map(metadata, TOPICS))
        assert [each["topics"][0]["name"] for each in responses] == TOPICS
    assert took_s[THROUGH] < took_s[DIRECT] + 10 * 0.05


@pytest.mark.parametrize("is_patched", [False, True], ids=["kafka", "stamped"])
@pytest.mark.ci
@scripted
async def test_missing_topics_are_repeated_once(scene, is_patched):
    await start(scene, 0.05, is_patched=is_patched)
    client = await scene.connect("bob", node_id=PROMPT)
    responses, took_s = await timed(client, [metadata(f"missing-{number}") for number in range(200)])
    assert {each["topics"][0]["error_code"] for each in responses} == {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert scene.cluster.read_counts[client_id(THROUGH, "tested")] <= 2 * 200
    assert took_s < 15 * 0.05


async def slowest_acknowledgement_s(client, dice, requests):
    """Produces every 10 ms for four seconds, and sends the requests in between, some milliseconds apart."""
    in_flight = asyncio.Queue()

    def send(request):
        in_flight.put_nowait((elapsed_s(), client.send(request)))

    async def produce():
        for _ in range(400):
            send(PRODUCE)
            await asyncio.sleep(0.01)

    async def begin_to_use():
        await asyncio.sleep(1 + dice.random())
        pause_s = dice.choice((0.0001, 0.002, 0.01))
        for request in requests:
            send(request)
            await asyncio.sleep(dice.uniform(0, 2 * pause_s))

    async def receive():
        slowest_s = 0
        for _ in range(400 + len(requests)):
            sent_s, sent = await in_flight.get()
            await client.receive(*sent)
            if sent[1] == ApiKey.PRODUCE:
                slowest_s = max(slowest_s, elapsed_s() - sent_s)
        return slowest_s

    await client.ask(metadata("steady"), PRODUCE)
    return (await asyncio.gather(receive(), produce(), begin_to_use()))[0]


@pytest.mark.parametrize("seed", [*(pytest.param(seed, marks=pytest.mark.ci) for seed in range(8)), *range(8, 48)])
@scripted
async def test_running_producer_begins_to_use_topics(scene, seed):
    dice = random.Random(seed)
    round_trip_s = dice.choice((0.002, 0.05, 0.15))
    await start(scene, round_trip_s, late_s=dice.choice((0, 0.5, 2)), is_patched=dice.random() < 0.5)
    # Only alice's reads can be routed. Some topics may be missing, and requests may name all topics so far.
    user = dice.choice(("alice", "bob"))
    node_id = dice.choice((PROMPT, LATE))
    missing_share = dice.choice((0, 0, 0.1, 1))
    names = [f"missing-{name}" if dice.random() < missing_share else name for name in TOPICS]
    width = dice.choice((1, 1, 10))
    requests = [metadata(*names[max(0, end - width) : end]) for end in range(1, len(names) + 1)]
    clients = [await scene.connect(user, route=route, node_id=node_id) for route in (DIRECT, THROUGH)]
    twins = (slowest_acknowledgement_s(client, random.Random(seed), requests) for client in clients)
    direct_s, through_s = await asyncio.gather(*twins)
    # The sidecar has no response sooner than the direct twin has.
    assert through_s <= direct_s + STALL_LIMIT_S + 3 * round_trip_s


@pytest.mark.parametrize("user", ["alice", "bob"])
@pytest.mark.parametrize("node_id", [PROMPT, LATE])
@pytest.mark.ci
@scripted
async def test_backlog_behind_a_first_read(scene, node_id, user):
    """After a reconnect. If no acknowledgement came before its timeout, the producer would repeat all the records."""
    await start(scene, 0.05, late_s=1)
    scene.cluster.produce_s = 0.02

    async def acknowledged_s(route):
        client = await scene.connect(user, route=route, node_id=node_id)
        began_s = elapsed_s()
        sent = [client.send(each) for each in [metadata("steady")] + [PRODUCE] * 300]
        return [elapsed_s() - began_s for each in sent if await client.receive(*each)]

    direct_s, through_s = await asyncio.gather(acknowledged_s(DIRECT), acknowledged_s(THROUGH))
    assert max(through - direct for direct, through in zip(direct_s, through_s, strict=True)) < 1


async def with_proven_route(scene, round_trip_s):
    """Returns twins at the late broker. A write has left that broker behind for long, so the reads are routed."""
    await start(scene, round_trip_s, late_s=20)
    clients = [await scene.connect("alice", route=route) for route in (DIRECT, THROUGH)]
    for client in clients:
        await client.ask(PRODUCE)
        for _ in range(5):
            await client.ask(metadata("steady"))
    return clients


async def latencies_s(client, requests, pause_s):
    """Sends the requests at this pace, without waiting for responses; returns how long each Produce took."""
    in_flight = asyncio.Queue()

    async def send():
        for request in requests:
            in_flight.put_nowait((elapsed_s(), client.send(request)))
            if pause_s:
                await asyncio.sleep(pause_s)

    async def receive():
        took_s = []
        for _ in requests:
            sent_s, sent = await in_flight.get()
            await client.receive(*sent)
            if sent[1] == ApiKey.PRODUCE:
                took_s.append(elapsed_s() - sent_s)
        return took_s

    return (await asyncio.gather(receive(), send()))[0]


@pytest.mark.ci
@scripted
async def test_routed_refreshes_do_not_limit_records(scene):
    """A read is always on its way, and far more than 16 records are sent in a round trip."""
    clients = await with_proven_route(scene, 0.05)
    requests = [metadata("steady"), *[PRODUCE] * 30] * 50
    direct_s, through_s = await asyncio.gather(*(latencies_s(client, requests, 0.001) for client in clients))
    assert any(node_id != LATE for node_id, _ in scene.cluster.reads[client_id(THROUGH, "tested")])
    assert max(through_s) < max(direct_s) + STALL_LIMIT_S


@pytest.mark.parametrize("others_s", [0.3, 30], ids=["slow", "hung"])
@pytest.mark.ci
@scripted
async def test_backlog_behind_a_stuck_routed_read(scene, others_s):
    """Repeated behind the backlog, the read would withhold every acknowledgement until the producer times out."""
    clients = await with_proven_route(scene, 0.05)
    scene.cluster.produce_s = 0.02
    for node_id, port in scene.cluster.ports.items():
        port.delay_s += others_s * (node_id != LATE)
    requests = [metadata("steady"), *[PRODUCE] * 300]
    direct_s, through_s = await asyncio.gather(*(latencies_s(client, requests, 0) for client in clients))
    assert max(through - direct for direct, through in zip(direct_s, through_s, strict=True)) < 1
