"""A topic is deleted while clients of every library use it, on a cluster that creates missing topics automatically."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from tests.integration.writes.every_library import (
    DIRECT,
    MAY_STOP_AT_DELETION,
    PLAIN,
    ROUTES,
    SIDECAR,
    SURVIVE_DELETION,
    TICK_S,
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

pytestmark = pytest.mark.kafka

LAG_MS = 700
AGE_S = 32
"""A younger producer of librdkafka waits for a missing topic, and an older one fails its records."""
CREATES = ["creates-topics"]
AUTOMATIC = {"auto.create.topics.enable": "true"}
RESETS = 10
RECORDS_PER_RESET = 80
SETTLE_S = 10
SHARE_BY_CHANCE = 0.05
ATTEMPTS_MAX = 4


@pytest.fixture(scope="module", params=[NEWEST, pytest.param(VERSIONS[-1], marks=pytest.mark.nightly)])
def cluster(request):
    with KafkaCluster(version=request.param, controllers=1, brokers=2, overrides=AUTOMATIC) as cluster:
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


def test_every_library_can_poll_until_its_topic_is_gone(kafka, topic_name):
    """This cluster creates no topics automatically. Otherwise most of these calls would create the topic again."""
    with SidecarProcess(kafka.bootstrap) as sidecar, running(kafka) as open_client:
        addresses = entrances(kafka, sidecar)
        clients = {
            case: open_client(case, f"{topic_name}-{case}", addresses[case.route], options=CREATES)
            for case in cases(kinds=[PLAIN])
        }
        create(new_admin(addresses[DIRECT]), topics_of(clients), 1)
        kafka.wait_caught_up(effective=True)
        kafka.lag(LAG_MS)
        for client in clients.values():
            client.library.order(client.name, "poll")
        kafka.wait_caught_up(effective=True)
        assert [str(case) for case, client in clients.items() if client.is_gone] == []
        for route, address in addresses.items():
            admin = new_admin(address)
            results(admin.delete_topics(topics_of(clients, [route])))
        deadline_s = time.monotonic() + TIMEOUT_S
        while polling := {str(case): each.library.log_tail() for case, each in clients.items() if not each.is_gone}:
            assert time.monotonic() < deadline_s, polling
            time.sleep(TICK_S)


def reset(admin, topics, leader):
    """Deletes topics and creates them again, as a test does. Returns the topics that another client created first."""
    new = [NewTopic(name, 1, replica_assignment=[[leader]]) for name in topics]
    results(admin.delete_topics(topics))
    errors = {name: future.exception(TIMEOUT_S) for name, future in admin.create_topics(new).items()}
    assert {error.args[0].name() for error in errors.values() if error} <= {"TOPIC_ALREADY_EXISTS"}
    return {name for name, error in errors.items() if error}


def harm_of_resets(cluster, address, open_client, route, prefix):
    """Resets the topics of a consumer and two producers of every library. Each producer also writes to a topic that is
    left alone. Returns how often each kind of harm has happened to each client.
    """
    producers, consumers = {}, {}
    for case in cases(routes=[route]):
        name = f"{prefix}-{case}"
        producers[case] = open_client(case, name, address, [f"{name}-reset", f"{name}-kept"], CREATES)
        if case.kind == PLAIN:
            consumers[case._replace(kind="consumer")] = open_client(case, f"{name}-consumer", address, options=CREATES)
    clients = producers | consumers
    create(new_admin(cluster.bootstrap), [topic for client in clients.values() for topic in client.topics], 1)
    cluster.wait_caught_up(effective=True)
    with Producer({"bootstrap.servers": cluster.bootstrap}) as producer:
        for consumer in consumers.values():
            producer.produce(consumer.name, "0")
            consumer.library.order(consumer.name, "consume")
    produce_until(producers, lambda case: producers[case].waited_s)
    cluster.wait_until(lambda: all(each.consumed for each in consumers.values()), "no record", TIMEOUT_S)

    harm = {case: Counter() for case in clients}
    if len(cluster.brokers) > 1:
        cluster.lag(LAG_MS)
    for _, leader in zip(range(RESETS), cycle(cluster.brokers)):
        with ThreadPoolExecutor() as pool:
            resetting = pool.submit(reset, new_admin(address), topics_of(clients), leader)
            since = produce_until(producers, lambda _, resetting=resetting: resetting.done())
        produce_until(producers, lambda case, since=since: producers[case].sent > since + RECORDS_PER_RESET)
        cluster.wait_caught_up(effective=True)
        promised = {case: acknowledged(each, each.topics[0], since) for case, each in producers.items()}
        logs = stored(cluster, topics_of(producers))
        for case, client in clients.items():
            harm[case]["creations"] += client.topics[0] in resetting.result()
        for case, numbers in promised.items():
            log = logs[producers[case].topics[0]]
            harm[case].update(lost=len(set(numbers) - set(log)), duplicated=len(log) - len(set(log)))
    cluster.heal()

    deadline_s = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline_s and not all(each.settled for each in producers.values()):
        time.sleep(TICK_S)
    promised = {case: acknowledged(each, each.topics[1]) for case, each in producers.items()}
    logs = stored(cluster, [each.topics[1] for each in producers.values()])
    for case, client in producers.items():
        reset_topic, kept = client.topics
        harm[case]["failed"] = client.sent // 2 - len(acknowledged(client, reset_topic))
        harm[case]["kept failed"] = client.sent // 2 - len(acknowledged(client, kept))
        harm[case]["kept lost"] = len(set(promised[case]) - set(logs[kept]))
        harm[case]["kept duplicated"] = len(logs[kept]) - len(set(logs[kept]))
        # kcat reports its last record only when it is closed.
        harm[case]["hung"] = int(case.library != "kcat" and not client.settled)
        harm[case]["sent"] = client.sent // 2
    return {(case.library, case.kind): +counts for case, counts in harm.items()}


def worse_kinds(library, through, direct):
    """Returns the kinds of harm that were more frequent through the sidecar than chance explains.

    Records are compared by their share, because a reset takes longer through the sidecar, so that more are sent.
    """
    margins = dict.fromkeys(("lost", "kept lost"), 0) | dict.fromkeys(
        ("duplicated", "kept duplicated"), SHARE_BY_CHANCE
    )
    # The idempotent producer of @platformatic/kafka hangs at the first late leader, on both routes.
    if not direct["hung"]:
        margins |= {"hung": 0, "kept failed": SHARE_BY_CHANCE}
        # kafka-go reports errors while its topic is missing, and a deletion takes longer through the sidecar.
        if library not in (*MAY_STOP_AT_DELETION, "kafka-go"):
            margins["failed"] = SHARE_BY_CHANCE
    kinds = [
        kind
        for kind, margin in margins.items()
        if through[kind] and through[kind] / through["sent"] > direct[kind] / direct["sent"] + margin
    ]
    return [*kinds, "creations"] if through["creations"] > direct["creations"] + RESETS // 5 else kinds


@pytest.mark.parametrize("brokers", [1, 2], ids=["one healthy node", "late broker"])
def test_a_topic_is_reset_beside_running_clients(topic_name, brokers):
    harm = {}
    with (
        KafkaCluster(controllers=1, brokers=brokers, combined=brokers == 1, overrides=AUTOMATIC) as cluster,
        SidecarProcess(cluster.bootstrap) as sidecar,
    ):
        # The routes take turns, because any direct write would shorten the sidecar's wait for the next metadata record.
        for route, address in entrances(cluster, sidecar).items():
            with running(cluster) as open_client:
                harm[route] = harm_of_resets(cluster, address, open_client, route, topic_name)
    worse = {
        key: kinds for key in harm[SIDECAR] if (kinds := worse_kinds(key[0], harm[SIDECAR][key], harm[DIRECT][key]))
    }
    assert worse == {}, {key: (harm[SIDECAR][key], harm[DIRECT][key]) for key in worse}


def test_kafka_go_loses_and_repeats_no_record_while_its_topic_is_reset(cluster, addresses, topic_name):
    """kafka-go reports an error for each record of a topic that its latest metadata refresh has lacked. It refreshes at
    random times, so only many writers are certain to meet the deletion.
    """
    (case,) = (each for each in cases(kinds=[PLAIN], routes=[SIDECAR]) if each.library == "kafka-go")
    with running(cluster) as open_client:
        writers = {n: open_client(case, f"{topic_name}-{n}", addresses[SIDECAR], options=CREATES) for n in range(8)}
        topics = [writer.topics[0] for writer in writers.values()]
        create(new_admin(addresses[DIRECT]), topics, 1)
        cluster.wait_caught_up(effective=True)
        produce_until(writers, lambda n: writers[n].waited_s)
        cluster.lag(LAG_MS)
        for _ in range(3):
            with ThreadPoolExecutor() as pool:
                resetting = pool.submit(reset, new_admin(addresses[SIDECAR]), topics, 1)
                since = produce_until(writers, lambda _, resetting=resetting: resetting.done())
            assert resetting.result() == set()
            cluster.wait_caught_up(effective=True)
        produce_until(writers, lambda n: acknowledged(writers[n], topics[n], since))
        finish(writers)
        logs = stored(cluster, topics)
    for writer, topic in zip(writers.values(), topics, strict=True):
        assert not {"lost", "duplicated"} & damage(writer, topic, logs[topic], since).keys(), topic
