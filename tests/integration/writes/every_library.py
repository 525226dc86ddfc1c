"""Runs a producer of every client library side by side, directly and through a sidecar, and reads what Kafka stored."""

import time
from contextlib import ExitStack, closing, contextmanager
from itertools import count, pairwise
from typing import NamedTuple

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.comparison.records.cells import ACKS_ALL, IDEMPOTENT, MISSING, NO_TLS, Cell
from tests.comparison.records.libraries import Library
from tests.support.change_then_use import TIMEOUT_S, results
from tests.support.programs import program
from tests.support.steady_work import build_others
from tidegate.codec.software import Software

SOFTWARE = {
    "librdkafka": Software.CONFLUENT_KAFKA,
    "kcat": Software.LIBRDKAFKA,
    "java": Software.JAVA,
    "old-java": Software.JAVA,
    "kafka-python": Software.KAFKA_PYTHON,
    "aiokafka": Software.AIOKAFKA,
    "franz-go": Software.FRANZ_GO,
    "sarama": Software.SARAMA,
    "kafka-go": Software.AIOKAFKA,
    "kafkajs": Software.UNNAMED,
    "platformatic": Software.OTHER,
}
"""How the sidecar identifies each library. kafkajs and @platformatic/kafka send ApiVersions on one connection only."""
LIBRARIES = tuple(SOFTWARE)
NEVER_MIX = {"librdkafka", "kcat", "kafka-go"}
"""These libraries send each partition in a Produce request of its own."""
SURVIVE_DELETION = {"java", "old-java", "kafka-python", "aiokafka", "kafkajs", "platformatic"}
"""No record of these libraries fails when their topic is deleted and created again automatically."""
MAY_STOP_AT_DELETION = {"kcat", "franz-go"}
"""These libraries can stop producing to a deleted topic for good, also without a sidecar. kcat often exits, and
franz-go keeps the old topic id.
"""
DIRECT, SIDECAR = ROUTES = ("direct", "sidecar")
PLAIN, PIPELINED = "plain", "pipelined"
"""Neither is idempotent. Only a plain producer keeps the order of its retries, with one request in flight."""
_CAN_LIMIT_REQUESTS = ("librdkafka", "kcat", "java", "old-java", "kafka-python", "sarama")
TICK_S = 0.1
_ADMINS = count()


class Case(NamedTuple):
    library: str
    kind: str
    route: str

    def __str__(self):
        return "-".join(self).replace("=", "")


def cases(libraries=LIBRARIES, kinds=(PLAIN, IDEMPOTENT), routes=ROUTES):
    """Returns the combinations that exist."""
    return [
        Case(library, kind, route)
        for library in libraries
        for kind in kinds
        for route in routes
        if (library, kind) not in MISSING and (kind != PIPELINED or library in _CAN_LIMIT_REQUESTS)
    ]


@contextmanager
def running(kafka, libraries=LIBRARIES):
    """Starts the libraries' processes, and yields a function that returns a new `DrivenClient` for a `Case`."""
    build_others()
    if "kcat" in libraries:
        program("kcat", "kcat")
    with ExitStack() as stack:
        processes = {name: stack.enter_context(Library(kafka, name, has_low_priority=False)) for name in libraries}

        def open_client(case, name, bootstrap, topics=(), options=()):
            mode = ACKS_ALL if case.kind in (PLAIN, PIPELINED) else case.kind
            options = [*options, "one-in-flight"] if case.kind == PLAIN else options
            cell = Cell(case.library, mode, NO_TLS, direct=case.route == DIRECT)
            return processes[case.library].open(cell, name, bootstrap, None, topics=topics, options=options)

        yield open_client


def new_admin(bootstrap, **settings):
    """Returns a connected admin client. It has its own client id, so that its writes do not join a bulk job."""
    common = {"bootstrap.servers": bootstrap, "client.id": f"admin-{next(_ADMINS)}", "log_level": 0}
    admin = AdminClient(common | settings)
    admin.list_topics(timeout=TIMEOUT_S)
    return admin


def entrances(kafka, sidecar):
    """Returns the address of the first broker on each route. That broker is never late."""
    return {DIRECT: str(kafka.brokers[1]), SIDECAR: str(sidecar.nodes[1])}


def create(admin, topics, leader):
    results(admin.create_topics([NewTopic(name, 1, replica_assignment=[[leader]]) for name in topics]))


def produce_until(clients, is_done):
    """Orders two more records for each topic every `TICK_S`, until `is_done` is true for the case of each client.

    Returns:
        The number of each client's next record. All clients have the same number of topics.
    """
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        for client in clients.values():
            client.send(2 * len(client.topics), 1)
        time.sleep(TICK_S)
        if not (waiting := [str(case) for case in clients if not is_done(case)]):
            return max(client.sent for client in clients.values())
        assert time.monotonic() < deadline_s, waiting


def acknowledged(client, topic, since=0):
    """Returns the numbers of the client's acknowledged records for a topic, from the number `since` on."""
    return _of_topic(client, topic, client.waited_s, since)


def failed(client, topic, since=0):
    """Returns the numbers of the client's failed records for a topic, from the number `since` on."""
    return _of_topic(client, topic, client.errors, since)


def _of_topic(client, topic, numbers, since):
    return sorted(n for n in numbers.copy() if n >= since and client.topics[n % len(client.topics)] == topic)


def finish(clients):
    """Closes the producers, and returns when each of their records is acknowledged or has failed."""
    for client in clients.values():
        client.close()
    deadline_s = time.monotonic() + TIMEOUT_S
    while unsettled := [str(case) for case, client in clients.items() if not client.settled]:
        assert time.monotonic() < deadline_s, unsettled
        time.sleep(TICK_S)


def stored(kafka, topics):
    """Returns the committed numbers in each topic, in the order of the log."""
    numbers, unread = {topic: [] for topic in topics}, set(topics)
    settings = {"bootstrap.servers": kafka.bootstrap, "group.id": "unused", "enable.partition.eof": True}
    with closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0) for topic in topics])
        while unread:
            record = consumer.poll(TIMEOUT_S)
            assert record is not None, unread
            if record.error():
                assert record.error().name() == "_PARTITION_EOF", record.error()
                unread.discard(record.topic())
            else:
                numbers[record.topic()].append(int(record.value()))
    return numbers


def damage(client, topic, log, since=0):
    """Returns how many of a topic's records are lost, duplicated and reordered. It leaves out the counts that are 0."""
    first_copies = list(dict.fromkeys(log))
    counts = {
        "lost": len(set(acknowledged(client, topic, since)) - set(log)),
        "duplicated": len(log) - len(first_copies),
        "reordered": sum(later < earlier for earlier, later in pairwise(first_copies)),
    }
    return {name: number for name, number in counts.items() if number}
