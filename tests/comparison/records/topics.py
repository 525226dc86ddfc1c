"""The topics of the clients: placed so that an event hits all alike, and read directly afterwards. Blocking."""

import itertools
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from secrets import token_hex
from typing import Final

from confluent_kafka import Consumer, ElectionType, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kio.schema.find_coordinator.v4 import FindCoordinatorRequest, FindCoordinatorResponse
from kio.static.primitive import i8

from tests.comparison.records.cells import TRANSACTIONAL, Cell
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import ask_once
from tests.support.waiting import PATIENCE_S

GROUP_KEY, TRANSACTION_KEY = 0, 1
CANDIDATES: Final = 100


@contextmanager
def topics_for(kafka: KafkaCluster, cells: Sequence[Cell]) -> Iterator[list[str]]:
    """Yields a name for each cell, with a topic of one partition and two replicas.

    The last broker leads it, and coordinates the group or the transactions of that name. Left to chance, an event would
    hit the coordinator of one client and spare that of the client that it is compared with.
    """
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap, "log_level": 0})
    groups, transactions = (_coordinated_by_last(kafka, admin, key_type) for key_type in (GROUP_KEY, TRANSACTION_KEY))
    names = [next(transactions if cell.mode == TRANSACTIONAL else groups) for cell in cells]
    replicas = sorted(kafka.brokers, reverse=True)[:2]
    for created in admin.create_topics([NewTopic(name, 1, replica_assignment=[replicas]) for name in names]).values():
        created.result(PATIENCE_S)
    kafka.wait_caught_up(effective=True)
    yield names
    for deleted in admin.delete_topics(names).values():
        deleted.result(PATIENCE_S)


def read_logs(kafka: KafkaCluster, expected: Mapping[str, set[int]], *, quiet_s: float) -> dict[str, list[int]]:
    """Returns the numbers of the committed records of each topic, in order.

    Args:
        kafka: without faults.
        expected: the acknowledged records of each topic. With `acks=0` they may still be on their way.
        quiet_s: if some are missing, how long no log must have grown.

    Raises:
        TimeoutError: if the end of a topic cannot be read.
    """
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap, "isolation.level": "read_committed", **settings})
    logs: dict[str, list[int]] = {name: [] for name in expected}
    unfinished = set(expected)
    grown_s = time.monotonic()
    try:
        consumer.assign([TopicPartition(name, 0, 0) for name in expected])
        while True:
            for message in consumer.consume(10_000, 0.2):
                grown_s = time.monotonic()
                if message.error() is None:
                    logs[message.topic()].append(int(message.value()))
                    unfinished.add(message.topic())
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.topic())
            still_s = time.monotonic() - grown_s
            if not unfinished and (still_s > quiet_s or all(expected[name] <= set(logs[name]) for name in logs)):
                return logs
            if unfinished and still_s > PATIENCE_S:
                raise TimeoutError(f"no end of {sorted(unfinished)}")
    finally:
        consumer.close()


def _coordinated_by_last(kafka: KafkaCluster, admin: AdminClient, key_type: int) -> Iterator[str]:
    run, numbers = token_hex(3), itertools.count()
    found: list[str] = []

    def find() -> bool:
        keys = tuple(f"records-{run}-{next(numbers)}" for _ in range(CANDIDATES))
        request = FindCoordinatorRequest(key_type=i8(key_type), coordinator_keys=keys)
        response = ask_once(kafka.brokers[kafka.lagging_broker], request, FindCoordinatorResponse)
        found[:] = [each.key for each in response.coordinators if each.node_id == kafka.lagging_broker]
        if not found:
            # The internal topic is new, or an earlier event has moved its leaders away.
            admin.elect_leaders(ElectionType.PREFERRED).result(PATIENCE_S)
        return bool(found)

    while True:
        kafka.wait_until(find, "the last broker coordinates nothing")
        yield from found
