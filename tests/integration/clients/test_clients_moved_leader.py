"""Partition leaders move while clients produce and consume: clients continue, and connect to the sidecar's ports only.

The same checks run directly, where they must find connections to the brokers and broker addresses in responses. Client
connections are read from the kernel and from the clients' logs.
"""

import asyncio
from collections.abc import Iterable
from typing import Any

import pytest

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.matrix import NEWEST, OLDER
from tests.support.raw_client import RawConnection
from tests.support.raw_records import batch, fetch, fetch_request, produce, produce_request
from tests.support.routes import Route
from tests.support.sockets import ConnectionWatch
from tests.support.steady_work import (
    NEW_GROUPS,
    OLD_GROUPS,
    OTHERS,
    Start,
    SteadyWork,
    build_others,
    go_on,
    librdkafka,
    watched_java,
)

pytestmark = pytest.mark.kafka

MOVES = (2, 3, 1)
RECORDS_BETWEEN_MOVES = 200
CLIENTS = {**OLD_GROUPS, **NEW_GROUPS, **OTHERS}
NIGHTLY = [
    *((NEWEST, client) for client in (*NEW_GROUPS, *OTHERS)),
    *((older, client) for older in OLDER for client in (*OLD_GROUPS, *OTHERS)),
]


def move(kafka: KafkaCluster, topic: str, node_id: int) -> None:
    """Moves the only partition to this broker; returns when every broker knows."""
    raw_topics.reassign(kafka.brokers[1], topic, [node_id])

    def has_moved() -> bool:
        found = [raw_topics.partition(address, topic) for address in kafka.brokers.values()]
        return all(each is not None and (each.leader_id, each.replicas) == (node_id, (node_id,)) for each in found)

    kafka.wait_until(has_moved, f"{topic} has not moved to broker {node_id}")


def work_through_moves(kafka: KafkaCluster, route: Route, topic: str, start: Start) -> tuple[dict[str, Any], set[int]]:
    """Runs a client while its partition moves; returns its report and the ports to which it was connected."""
    raw_topics.create(kafka.brokers[1], topic, [1])
    kafka.wait_caught_up()
    with SteadyWork(start(kafka, route, topic)) as work:
        with ConnectionWatch(work.process.pid) as watch:
            go_on(work)
            for node_id in MOVES:
                move(kafka, topic, node_id)
                go_on(work, records=RECORDS_BETWEEN_MOVES)
            watch.look()
        return work.finish(), watch.ports


@pytest.mark.row("1")
@pytest.mark.parametrize("start", [librdkafka, watched_java], ids=["librdkafka", "java"])
def test_clients_follow_a_moved_leader_through_the_sidecar(
    kafka: KafkaCluster, routes: Iterable[Route], topic_name: str, start: Start
) -> None:
    direct, through = routes
    real = {address.port for address in kafka.brokers.values()}
    own = {address.port for address in through.nodes.values()} | {int(through.bootstrap.rpartition(":")[2])}

    result, ports = work_through_moves(kafka, direct, f"{topic_name}-{direct.name}", start)
    assert (result["errors"], result["lost"], result["out_of_order"]) == ([], 0, 0)
    assert ports == set(result["connects"]) == real

    result, ports = work_through_moves(kafka, through, f"{topic_name}-{through.name}", start)
    assert (result["errors"], result["lost"], result["out_of_order"]) == ([], 0, 0)
    assert result["consumed"] > len(MOVES) * RECORDS_BETWEEN_MOVES
    assert ports <= set(result["connects"]) <= own
    assert {address.port for address in through.nodes.values()} <= ports


@pytest.mark.nightly
@pytest.mark.parametrize(("kafka", "client"), NIGHTLY, indirect=["kafka"])
def test_other_clients_follow_a_moved_leader(
    kafka: KafkaCluster, routes: Iterable[Route], topic_name: str, client: str
) -> None:
    build_others()
    found = {}
    for route in routes:
        result, ports = work_through_moves(kafka, route, f"{topic_name}-{route.name}", CLIENTS[client])
        own = {address.port for address in route.nodes.values()}
        bootstrap = {int(address.rpartition(":")[2]) for address in route.bootstrap.split(",")}
        found[route.name] = (result["errors"], result["lost"], ports - own - bootstrap, own - ports)
    assert found == {route.name: ([], 0, set(), set()) for route in routes}


@pytest.mark.parametrize("version", [10, 11, 12, 13])
async def test_produce_response_has_the_address_of_the_new_leader(
    kafka: KafkaCluster, routes: Iterable[Route], topic_name: str, version: int
) -> None:
    found = await asyncio.to_thread(_moved_topic, kafka, topic_name)
    for route in routes:
        async with await RawConnection.open(route.nodes[1]) as connection:
            request = produce_request(version, topic_name, found.topic_id, batch([b"value"]))
            response = await produce(connection, version, request)
        (partition,) = response.responses[0].partition_responses
        assert partition.error_code.name == "not_leader_or_follower"
        assert partition.current_leader.leader_id == 2
        assert [(e.node_id, (e.host, e.port)) for e in response.node_endpoints] == [(2, route.nodes[2])]


@pytest.mark.parametrize("version", [16, 17, 18])
async def test_fetch_response_has_the_address_of_the_new_leader(
    kafka: KafkaCluster, routes: Iterable[Route], topic_name: str, version: int
) -> None:
    found = await asyncio.to_thread(_moved_topic, kafka, topic_name)
    for route in routes:
        async with await RawConnection.open(route.nodes[1]) as connection:
            response = await fetch(connection, version, fetch_request(version, topic_name, found.topic_id))
        (partition,) = response.responses[0].partitions
        assert partition.error_code.name == "not_leader_or_follower"
        assert partition.current_leader.leader_id == 2
        assert [(e.node_id, (e.host, e.port)) for e in response.node_endpoints] == [(2, route.nodes[2])]


def _moved_topic(kafka: KafkaCluster, topic: str) -> raw_topics.Partition:
    """Creates a topic whose leader has moved from broker 1 to broker 2."""
    raw_topics.create(kafka.brokers[1], topic, [1])
    kafka.wait_caught_up()
    move(kafka, topic, 2)
    found = raw_topics.partition(kafka.brokers[1], topic)
    assert found is not None
    topic_id = found.topic_id
    kafka.wait_until(lambda: not raw_topics.serves(kafka.brokers[1], topic, topic_id), f"broker 1 still leads {topic}")
    return found
