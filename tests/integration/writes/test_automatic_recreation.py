"""A topic is deleted while clients of every library use it, on a cluster that creates missing topics automatically."""

import time
from collections import Counter

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import NewTopic

from tests.integration.writes.every_library import (
    DIRECT,
    LIBRARIES,
    MAY_STOP_AT_DELETION,
    PLAIN,
    ROUTES,
    SIDECAR,
    SOFTWARE,
    SURVIVE_DELETION,
    acknowledged,
    cases,
    create,
    damage,
    entrances,
    finish,
    new_admin,
    produce_until,
    running,
    stored,
)
from tests.support.change_then_use import TIMEOUT_S, results
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.matrix import NEWEST
from tests.support.sidecar import SidecarProcess
from tidegate.sidecar.core.exchanges.libraries import ONLY_CONSUMER_OUTLASTS, OUTLASTS_MISSING_TOPIC

pytestmark = pytest.mark.kafka

LAG_MS = 700
AGE_S = 32
"""A younger producer of librdkafka waits for a missing topic, and an older one fails its records."""
CREATES = ["creates-topics"]
RACES = 12
ATTEMPTS_MAX = 4
CONSUMERS = [name for name in LIBRARIES if SOFTWARE[name] in OUTLASTS_MISSING_TOPIC | ONLY_CONSUMER_OUTLASTS]


@pytest.fixture(scope="module", params=[NEWEST, pytest.param(VERSIONS[-1], marks=pytest.mark.nightly)])
def cluster(request):
    overrides = {"auto.create.topics.enable": "true"}
    with KafkaCluster(version=request.param, controllers=1, brokers=2, overrides=overrides) as cluster:
        yield cluster


@pytest.fixture
def addresses(cluster):
    with SidecarProcess(cluster.bootstrap) as sidecar:
        yield entrances(cluster, sidecar)
    cluster.heal()


def open_producers(open_client, addresses, prefix, suffix=""):
    return {
        case: open_client(case, f"{prefix}-{case}{suffix}", addresses[case.route], [f"{prefix}-{case}-topic"], CREATES)
        for case in cases()
    }


def topics_of(clients, routes=ROUTES):
    return [client.topics[0] for case, client in clients.items() if case.route in routes]


@pytest.mark.parametrize("leader", [1, 2], ids=["prompt leader", "late leader"])
def test_a_running_producer_survives_as_it_does_directly(cluster, addresses, topic_name, leader):
    """librdkafka, sarama and kafka-go report errors for some records on both routes, and then go on."""
    with running(cluster) as open_client:
        clients = open_producers(open_client, addresses, topic_name)
        admins = {route: new_admin(address) for route, address in addresses.items()}
        create(admins[DIRECT], topics_of(clients), leader)
        cluster.wait_caught_up(effective=True)
        produce_until(clients, lambda case: clients[case].waited_s)
        aged_s = time.monotonic() + AGE_S
        produce_until(clients, lambda _: time.monotonic() > aged_s)

        cluster.lag(LAG_MS)
        deletions = {route: admin.delete_topics(topics_of(clients, [route])) for route, admin in admins.items()}
        produce_until(clients, lambda case: all(each.done() for each in deletions[case.route].values()))
        for futures in deletions.values():
            results(futures)
        cluster.wait_caught_up(effective=True)
        deleted = produce_until(clients, lambda _: True)
        go_on = {case: client for case, client in clients.items() if case.library not in MAY_STOP_AT_DELETION}
        produce_until(
            clients, lambda case: case not in go_on or acknowledged(go_on[case], *go_on[case].topics, deleted)
        )
        finish(clients)
        cluster.wait_caught_up(effective=True)
        logs = stored(cluster, topics_of(go_on))

    errors = {
        str(case): set(each.errors.values()) for case, each in clients.items() if case.library in SURVIVE_DELETION
    }
    assert {case: texts for case, texts in errors.items() if texts} == {}
    for case, client in clients.items():
        (topic,) = client.topics
        if case.route == SIDECAR and case in go_on:
            assert not {"lost", "duplicated"} & damage(client, topic, logs[topic], deleted).keys(), case
        elif case.route == DIRECT and case not in go_on:
            assert client.errors, case


@pytest.mark.parametrize("is_new", [False, True], ids=["running producer", "new producer"])
def test_a_record_after_the_deletion_creates_the_topic(cluster, addresses, topic_name, is_new):
    """The application sends a failed record again, because kafka-go's first attempts fail on both routes."""
    with running(cluster) as open_client:
        clients = open_producers(open_client, addresses, topic_name)
        topics = topics_of(clients)
        create(new_admin(addresses[DIRECT]), topics, 1)
        cluster.wait_caught_up(effective=True)
        for client in clients.values():
            client.send(1, 1)
        cluster.wait_until(lambda: all(stored(cluster, topics).values()), "a producer does not start", TIMEOUT_S)
        if is_new:
            finish(clients)
            clients = open_producers(open_client, addresses, topic_name, "-new")

        for route, address in addresses.items():
            admin = new_admin(address)
            results(admin.delete_topics(topics_of(clients, [route])))
            if route == DIRECT:
                cluster.wait_caught_up(effective=True)
            for case, client in clients.items():
                if case.route == route:
                    client.send(1, 1)
        judged = {case: each for case, each in clients.items() if is_new or case.library not in MAY_STOP_AT_DELETION}
        # kcat reports its last record only when it is closed.
        finish({case: client for case, client in judged.items() if case.library == "kcat"})
        for _ in range(ATTEMPTS_MAX):
            cluster.wait_until(lambda: all(each.settled for each in judged.values()), "a record waits", TIMEOUT_S)
            cluster.wait_caught_up(effective=True)
            for client in judged.values():
                if client.sent - 1 in client.errors:
                    client.send(1, 1)
        finish(judged)
        logs = stored(cluster, topics_of(judged, [SIDECAR]))

    for case, client in judged.items():
        if case.route == SIDECAR:
            assert logs[client.topics[0]] == [client.sent - 1], case
            # On both routes, kafka-go fails once or twice, because it refreshes its metadata at random times.
            allowed = 2 if case.library == "kafka-go" else len(judged[case._replace(route=DIRECT)].errors)
            assert len(client.errors) <= allowed, (case, client.errors)


@pytest.mark.parametrize("library", CONSUMERS)
def test_a_running_consumer_does_not_create_the_topic_first(cluster, addresses, topic_name, library):
    """A consumer can also win this race directly, by chance. So the comparison allows a margin."""
    lost_races = Counter()
    with running(cluster, [library]) as open_client:
        consumers = {}
        for case in cases([library], [PLAIN]):
            for number in range(RACES):
                name = f"{topic_name}-{case}-{number}"
                consumers[name] = case.route, open_client(case, name, addresses[case.route], options=CREATES)
        create(new_admin(addresses[DIRECT]), list(consumers), 1)
        cluster.wait_caught_up(effective=True)
        with Producer({"bootstrap.servers": cluster.bootstrap}) as producer:
            for name, (_, consumer) in consumers.items():
                producer.produce(name, "0")
                consumer.library.order(name, "consume")
        cluster.wait_until(lambda: all(each.consumed for _, each in consumers.values()), "no record", TIMEOUT_S)

        for name, (route, _) in consumers.items():
            admin = new_admin(addresses[route])
            results(admin.delete_topics([name]))
            try:
                results(admin.create_topics([NewTopic(name, 3, 1)]))
            except KafkaException as error:
                if error.args[0].name() != "TOPIC_ALREADY_EXISTS":
                    raise
                lost_races[route] += 1
    assert lost_races[SIDECAR] <= min(lost_races[DIRECT] + RACES // 4, RACES // 2), lost_races
