"""Transactions in flight while a broker restarts, and while the sidecar does, with and without time to drain.

The same load runs directly at the same time, with the same restart of the broker.
"""

import threading
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack
from types import TracebackType
from typing import Final, Self

import pytest
from confluent_kafka import KafkaException
from confluent_kafka import Producer as KafkaProducer

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka
from tests.support.routes import both_routes
from tests.support.sidecars import Sidecars
from tests.support.written import committed_values

pytestmark = [pytest.mark.kafka, pytest.mark.nightly, pytest.mark.timeout(600), every_kafka]

RECORDS: Final = 10
PAUSE_S: Final = 0.005
"""Between two records, so that there is always a transaction in progress."""
TIMEOUT_S: Final = 60.0
BETWEEN_FAULTS: Final = 20


class Transactions:
    """Runs one transaction after the other until the block ends.

    Attributes:
        outcomes: of each transaction: `committed`, `aborted`, or `unknown` if its producer failed.
    """

    def __init__(self, bootstrap: str, topic: str) -> None:
        """Start."""
        self.outcomes: list[str] = []
        self._settings = {"bootstrap.servers": bootstrap, "transactional.id": topic, "log_level": 0}
        self._topic = topic
        self._stopped = False
        self._grown = threading.Condition()
        self._thread = threading.Thread(target=self._run, name=f"transactions in {topic}", daemon=True)
        self._thread.start()

    def go_on(self) -> None:
        """Returns after enough further commits that most of them began after this call."""
        with self._grown:
            goal = self.outcomes.count("committed") + BETWEEN_FAULTS
            assert self._grown.wait_for(lambda: self.outcomes.count("committed") >= goal, TIMEOUT_S), self.outcomes

    def _run(self) -> None:
        producer = self._connected()
        while not self._stopped:
            outcome = self._one(producer, len(self.outcomes))
            if outcome == "unknown":
                producer = self._connected()
            with self._grown:
                self.outcomes.append(outcome)
                self._grown.notify_all()

    def _connected(self) -> KafkaProducer:
        producer = KafkaProducer(self._settings)
        producer.init_transactions(TIMEOUT_S)
        return producer

    def _one(self, producer: KafkaProducer, number: int) -> str:
        try:
            producer.begin_transaction()
            for index in range(RECORDS):
                producer.produce(self._topic, f"{number} {index}")
                producer.poll(0)
                time.sleep(PAUSE_S)  # the length of a transaction
            producer.commit_transaction(TIMEOUT_S)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                return "unknown"
            producer.abort_transaction(TIMEOUT_S)
            return "aborted"
        return "committed"

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stopped = True
        self._thread.join(2 * TIMEOUT_S)


def wrong(outcomes: list[str], written: Mapping[int, list[int]]) -> list[str]:
    """Yields each transaction whose records in the log contradict its outcome."""
    whole: list[int] = list(range(RECORDS))
    allowed: dict[str, list[list[int]]] = {"committed": [whole], "aborted": [[]], "unknown": [[], whole]}
    return [
        f"transaction {number} is {outcome} and has {written[number]}"
        for number, outcome in enumerate(outcomes)
        if written[number] not in allowed[outcome]
    ]


def test_transactions_are_atomic_across_restarts(kafka: KafkaCluster, topic_name: str) -> None:
    with Sidecars(kafka.bootstrap) as sidecars:
        routes = both_routes(kafka, sidecars.running)
        topics = {route.name: f"{topic_name}-{route.name}" for route in routes}
        for topic in topics.values():
            raw_topics.create(kafka.brokers[1], topic, [1, 2, 3])
        kafka.wait_caught_up()

        def restart_broker() -> None:
            kafka.shut_down(1)
            kafka.start(1)
            kafka.wait_ready()

        with ExitStack() as stack:
            running = [stack.enter_context(Transactions(route.bootstrap, topics[route.name])) for route in routes]
            for fault in (restart_broker, sidecars.restart, sidecars.kill_and_start):
                for each in running:
                    each.go_on()
                fault()
            for each in running:
                each.go_on()
        for each, topic in zip(running, topics.values(), strict=True):
            written: dict[int, list[int]] = {number: [] for number in range(len(each.outcomes))}
            for value in committed_values(kafka.bootstrap, topic):
                number, index = map(int, value.split())
                written[number].append(index)
            assert wrong(each.outcomes, written) == [], Counter(each.outcomes)
