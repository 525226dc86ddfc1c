"""Every library writes to a recreated topic and to an untouched one, which have the same leader.

A `Gateway` in front of each route records the requests, to show that they mix the two topics.
"""

import asyncio
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import pytest
from confluent_kafka import KafkaException

from tests.comparison.records.cells import ACKS_0, IDEMPOTENT
from tests.integration.writes.every_library import (
    DIRECT,
    LIBRARIES,
    NEVER_MIX,
    PIPELINED,
    PLAIN,
    SIDECAR,
    SOFTWARE,
    acknowledged,
    cases,
    create,
    damage,
    entrances,
    failed,
    finish,
    new_admin,
    produce_until,
    running,
    stored,
)
from tests.support import raw_topics
from tests.support.address import Address
from tests.support.change_then_use import AS_JAVA, TIMEOUT_S, results
from tests.support.gateway import Gateway
from tests.support.raw_client import RawConnection
from tests.support.raw_records import batch, produce, produce_request
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.produce_topics import produced_topics
from tidegate.codec.software import software_of
from tidegate.sidecar.core.exchanges.libraries import RETRIES_EACH_PARTITION
from tidegate.sidecar.core.routing.writes.bulk_jobs import BULK_MS

pytestmark = pytest.mark.kafka

RECREATED, KEPT = 0, 1
"""The indexes in a client's topics."""
RECREATIONS = 8
PRODUCE_VERSION = 9


class Traffic:
    """The recorded requests of one route."""

    def __init__(self, gateway):
        self.address = str(gateway.nodes[1])
        self._gateway = gateway
        self._mixed = Counter()
        self._read = 0

    def mixed(self, client):
        """Returns how many of the client's Produce requests have had several topics."""
        new = self._gateway.requests[self._read :]
        self._read += len(new)
        produces = (each for each in new if each.header.api_key == ApiKey.PRODUCE)
        self._mixed.update(each.header.client_id for each in produces if len(produced_topics(each.payload)) > 1)
        return self._mixed[client.name]

    def software(self, client):
        """Returns what the client's ApiVersions requests identify it as."""
        own = (each for each in self._gateway.requests[:] if each.header.client_id == client.name)
        return {software_of(each.payload) for each in own if each.header.api_key == ApiKey.API_VERSIONS}


def is_spared(case):
    """Returns whether the sidecar forwards the records of the untouched topic while it refuses the others."""
    return case.library in NEVER_MIX or SOFTWARE[case.library] in RETRIES_EACH_PARTITION


@pytest.mark.parametrize(
    ("libraries", "until_kafkajs_fails"),
    [
        pytest.param(("kafkajs", "aiokafka"), False, marks=pytest.mark.ci, id="brief"),
        pytest.param(LIBRARIES, False, id="short"),
        pytest.param(LIBRARIES, True, id="long"),
    ],
)
def test_both_topics_stay_whole_while_the_leader_is_stuck_and_recovers(
    kafka, topic_name, libraries, until_kafkajs_fails
):
    """When a call of kafkajs fails, its idempotent producer uses that call's sequence numbers again."""
    with ExitStack() as stack:
        sidecar = stack.enter_context(SidecarProcess(kafka.bootstrap))
        addresses = entrances(kafka, sidecar)
        nodes = {DIRECT: kafka.brokers, SIDECAR: sidecar.nodes}
        traffic = {route: Traffic(stack.enter_context(Gateway(each))) for route, each in nodes.items()}
        open_client = stack.enter_context(running(kafka, libraries))
        clients = {}
        for case in cases(libraries, (PLAIN, PIPELINED, IDEMPOTENT)):
            name = f"{topic_name}-{case}"
            is_recorded = case.route == DIRECT or case.library not in NEVER_MIX
            address = traffic[case.route].address if is_recorded else addresses[case.route]
            clients[case] = open_client(case, name, address, [f"{name}-recreated", f"{name}-kept"], ["lingers"])
        direct = {case: client for case, client in clients.items() if case.route == DIRECT}
        through = {case: client for case, client in clients.items() if case.route == SIDECAR}
        topics = [topic for client in clients.values() for topic in client.topics]
        create(new_admin(addresses[DIRECT]), topics, kafka.lagging_broker)
        kafka.wait_caught_up(effective=True)
        for client in clients.values():
            client.send(first := 2, 1)
        kafka.wait_until(lambda: all(stored(kafka, topics).values()), "a producer does not start", TIMEOUT_S)

        def has_acknowledged(case, index, since):
            return bool(acknowledged(clients[case], clients[case].topics[index], since))

        def mixed_requests():
            return {case: traffic[case.route].mixed(client) for case, client in clients.items()}

        def mixes_after(before, case):
            return case.library in NEVER_MIX or traffic[case.route].mixed(clients[case]) > before[case]

        kafka.pause_feed()
        for route, own in ((DIRECT, direct), (SIDECAR, through)):
            admin, names = new_admin(addresses[route]), [client.topics[RECREATED] for client in own.values()]
            results(admin.delete_topics(names))
            create(admin, names, kafka.lagging_broker)
        before = mixed_requests()
        refused = produce_until(clients, lambda case: mixes_after(before, case))
        produce_until(clients, lambda case: case in through or has_acknowledged(case, RECREATED, first))
        produce_until(clients, lambda case: not is_spared(case) or has_acknowledged(case, KEPT, refused))
        if until_kafkajs_fails:
            produce_until(clients, lambda case: case in direct or case.library != "kafkajs" or clients[case].errors)

        before = mixed_requests()
        kafka.lag(0)
        # franz-go never writes to the new topic, because it keeps the old topic id.
        goes_on = [case for case in through if case.library != "franz-go"]
        late = produce_until(clients, lambda case: case not in goes_on or has_acknowledged(case, RECREATED, first))
        produce_until(clients, lambda case: case not in goes_on or has_acknowledged(case, RECREATED, late))
        produce_until(clients, lambda case: case in direct or has_acknowledged(case, KEPT, late))
        produce_until(clients, lambda case: case not in goes_on or mixes_after(before, case))
        finish(clients)
        kafka.wait_caught_up(effective=True)
        logs = stored(kafka, topics)

    harm = {}
    for case, client in through.items():
        recreated, kept = client.topics
        harm[recreated] = damage(client, recreated, logs[recreated], first)
        harm[kept] = damage(client, kept, logs[kept])
        # librdkafka builds its next request before it has read a response, also with one request in flight.
        if case.kind == PIPELINED or (case.kind == PLAIN and case.library in ("librdkafka", "kcat")):
            harm[recreated].pop("reordered", None)
        if is_spared(case) and failed(client, kept):
            harm[kept]["failed"] = len(failed(client, kept))
    assert {topic.removeprefix(topic_name): counts for topic, counts in harm.items() if counts} == {}
    for case, client in direct.items():
        recreated = client.topics[RECREATED]
        assert "lost" in damage(client, recreated, logs[recreated], first), case
        assert traffic[DIRECT].software(client) == {SOFTWARE[case.library]}, case
        assert (traffic[DIRECT].mixed(client) == 0) == (case.library in NEVER_MIX), case


def test_old_libraries_with_their_default_client_id_keep_the_untouched_topic(kafka, topic_name):
    """The connections of these producers send no software name."""
    libraries = ["old-kafka-python", "sarama"]
    with SidecarProcess(kafka.bootstrap) as sidecar, running(kafka, libraries) as open_client:
        addresses, clients = entrances(kafka, sidecar), {}
        for case in cases(libraries, [PLAIN]):
            name = f"{topic_name}-{case}"
            topics = [f"{name}-recreated", f"{name}-kept"]
            create(new_admin(addresses[DIRECT]), topics, kafka.lagging_broker)
            clients[case] = open_client(case, name, addresses[case.route], topics, ["lingers", "old-protocol"])
        kafka.wait_caught_up(effective=True)
        produce_until(clients, lambda case: clients[case].waited_s)
        kafka.wait_until(lambda: all(each.settled for each in clients.values()), "a record waits", TIMEOUT_S)

        kafka.pause_feed()
        for route, address in addresses.items():
            admin, names = (
                new_admin(address),
                [c.topics[RECREATED] for case, c in clients.items() if case.route == route],
            )
            results(admin.delete_topics(names))
            create(admin, names, kafka.lagging_broker)
        first = max(client.sent for client in clients.values())
        produce_until(clients, lambda case: clients[case].sent >= first + 120)
        finish(clients)
        kafka.heal()
        kafka.wait_caught_up(effective=True)
        logs = stored(kafka, [topic for client in clients.values() for topic in client.topics])

    for case, client in clients.items():
        recreated, kept = client.topics
        assert (len(failed(client, kept)), damage(client, kept, logs[kept])) == (0, {}), case
        assert ("lost" in damage(client, recreated, logs[recreated], first)) == (case.route == DIRECT), case


def test_a_distant_idempotent_producer_loses_nothing_when_the_leader_recovers(kafka, topic_name):
    """librdkafka sends more batches until it has read a refusal. If the new log accepts one of them, librdkafka reports
    the refused batch as delivered too. Only some producers hit that moment, so there are many.
    """
    with (
        SidecarProcess(kafka.bootstrap) as sidecar,
        Gateway(sidecar.nodes) as gateway,
        running(kafka, ["librdkafka"]) as open_client,
    ):
        gateway.round_trip_s = 0.3
        addresses = {DIRECT: str(kafka.brokers[1]), SIDECAR: str(gateway.nodes[1])}
        direct, through = cases(["librdkafka"], [IDEMPOTENT])
        named = {f"{topic_name}-{n}-{case}": case for n, case in enumerate([direct, *[through] * 30])}
        clients = {name: open_client(case, name, addresses[case.route]) for name, case in named.items()}
        topics, admin = list(clients), new_admin(str(sidecar.nodes[1]))
        create(admin, topics, kafka.lagging_broker)
        kafka.wait_caught_up(effective=True)
        for client in clients.values():
            client.send(first := 1, 1)
        kafka.wait_until(lambda: all(each.settled for each in clients.values()), "no record arrives", TIMEOUT_S)

        kafka.pause_feed()
        results(admin.delete_topics(topics))
        create(admin, topics, kafka.lagging_broker)
        produce_until(clients, lambda name: named[name] == through or acknowledged(clients[name], name, first + 20))
        kafka.lag(0)
        produce_until(clients, lambda name: acknowledged(clients[name], name, first))
        finish(clients)
        kafka.wait_caught_up(effective=True)
        logs = stored(kafka, topics)
    assert [named[name] for name in topics if damage(clients[name], name, logs[name], first)] == [direct]


def recreate_in_turn(address, topics, leader):
    for _ in range(RECREATIONS):
        admin = new_admin(address)
        results(admin.delete_topics(topics))
        create(admin, topics, leader)


def recreate_from_another_client(address, topics, leader):
    """Creates each topic as soon as Kafka allows it, which is before DeleteTopics returns through the sidecar.

    Every other creation gets the new topic's id in its response, as Java's does, so the sidecar confirms it sooner.
    """
    for number in range(RECREATIONS):
        deleting, creating = new_admin(address), new_admin(address)
        deletions = deleting.delete_topics(topics)
        while True:
            try:
                if number % 2:
                    create(creating, topics, leader)
                else:
                    raw_topics.create(Address.parse(address), *topics, [leader])
                break
            except (KafkaException, raw_topics.RawTopicError) as error:
                if "already exists" not in str(error):
                    raise
        results(deletions)


def recreate_as_bulk_job(address, topics, leader):
    """Writes for so long that the sidecar stops holding the responses."""
    admin = new_admin(address, **AS_JAVA)
    end_s = time.monotonic() + 1.6 * BULK_MS / 1000
    while time.monotonic() < end_s:
        results(admin.delete_topics(topics))
        create(admin, topics, leader)
        time.sleep(0.1)


async def errors_of_kept_topic(address, topics, is_done):
    """Sends mixed requests as an unknown library that never retries. Counts the error codes of the untouched topic."""
    requests = [produce_request(PRODUCE_VERSION, topic, uuid.UUID(int=0), batch([b"0"])) for topic in topics]
    mixed = replace(requests[0], topic_data=tuple(each.topic_data[0] for each in requests))
    codes = Counter()
    async with await RawConnection.open(address) as connection:
        while not is_done():
            response = await produce(connection, PRODUCE_VERSION, mixed)
            (kept,) = (each for each in response.responses if each.name == topics[KEPT])
            codes[kept.partition_responses[0].error_code.name] += 1
            await asyncio.sleep(0.005)
    return codes


@pytest.mark.parametrize("recreate", [recreate_in_turn, recreate_from_another_client, recreate_as_bulk_job])
def test_on_a_healthy_cluster_no_record_of_another_topic_fails(kafka, topic_name, recreate):
    """No producer retries, except aiokafka's, which has no setting for that.

    A call of kafkajs or @platformatic/kafka fails as a whole if one of its topics is missing, also without a sidecar.
    So their calls have only the untouched topic, and a raw client sends the mixed requests instead.
    """
    leader = 1
    with ExitStack() as stack:
        sidecar = stack.enter_context(SidecarProcess(kafka.bootstrap))
        addresses = entrances(kafka, sidecar)
        open_client = stack.enter_context(running(kafka))
        pool = stack.enter_context(ThreadPoolExecutor())
        topics = {route: [f"{topic_name}-{route}-recreated", f"{topic_name}-{route}-kept"] for route in addresses}
        create(new_admin(addresses[DIRECT]), [*topics[DIRECT], *topics[SIDECAR]], leader)
        kafka.wait_caught_up(effective=True)
        clients = {}
        for case in cases(kinds=[PLAIN]):
            own = topics[case.route][KEPT:] if case.library in ("kafkajs", "platformatic") else topics[case.route]
            options = ["lingers", "no-retries"]
            clients[case] = open_client(case, f"{topic_name}-{case}", addresses[case.route], own, options)
        produce_until(clients, lambda case: clients[case].waited_s)

        codes = {}
        # The routes take turns, because any direct write would shorten the sidecar's wait for the next metadata record.
        for route, nodes in ((DIRECT, kafka.brokers), (SIDECAR, sidecar.nodes)):
            writes = pool.submit(recreate, addresses[route], topics[route][:KEPT], leader)
            raw = pool.submit(asyncio.run, errors_of_kept_topic(nodes[leader], topics[route], writes.done))
            own = {case: client for case, client in clients.items() if case.route == route}
            produce_until(own, lambda _, writes=writes: writes.done())
            writes.result()
            codes[route] = raw.result()
        for client in clients.values():
            client.close()

        def unacknowledged(case):
            client = clients[case]
            return client.sent // len(client.topics) - len(acknowledged(client, topics[case.route][KEPT]))

        def failures():
            return {
                f"{case}: {client.errors[number]}"
                for case, client in clients.items()
                for number in failed(client, topics[case.route][KEPT])
            }

        kafka.wait_until(lambda: failures() or not any(map(unacknowledged, clients)), "records wait", TIMEOUT_S)
        assert (failures(), set(codes[DIRECT]), set(codes[SIDECAR])) == (set(), {"none"}, {"none"}), codes


def test_with_acks_zero_only_kafka_closes_the_connection(kafka, topic_name):
    """Kafka closes a connection when a request with `acks=0` has an error, such as a deleted topic. Other topics then
    lose the records that are on their way, on both routes. The sidecar must not add closes or holds of its own.
    """
    with SidecarProcess(kafka.bootstrap) as sidecar, running(kafka, ["java"]) as open_client:
        addresses, metrics = entrances(kafka, sidecar), SidecarAdmin(sidecar.admin)
        admins = {route: new_admin(address) for route, address in addresses.items()}
        clients = {}
        for case in cases(["java"], [ACKS_0]):
            name = f"{topic_name}-{case}"
            clients[case] = open_client(case, name, addresses[case.route], [f"{name}-recreated", f"{name}-kept"])
            create(admins[DIRECT], clients[case].topics, 1)
        kafka.wait_caught_up(effective=True)

        def stores_records_from(first, case):
            return all(log and log[-1] >= first for log in stored(kafka, clients[case].topics).values())

        first = produce_until(clients, partial(stores_records_from, 0))
        for _ in range(3):
            for case, client in clients.items():
                results(admins[case.route].delete_topics(client.topics[:KEPT]))
                create(admins[case.route], client.topics[:KEPT], 1)
            kafka.wait_caught_up(effective=True)
            first = produce_until(clients, partial(stores_records_from, first))

        closes = partial(metrics.metric, "tidegate_connections_closed_total", side="client")
        assert closes(cause="broker_closed") >= 3
        assert closes() == closes(cause="broker_closed") + closes(cause="client_closed")
        assert metrics.holds(api="Produce") == 0
        logs = stored(kafka, [client.topics[KEPT] for client in clients.values()])
        for case, client in clients.items():
            assert damage(client, client.topics[KEPT], logs[client.topics[KEPT]]).keys() <= {"lost"}, case
