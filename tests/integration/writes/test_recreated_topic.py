"""A topic is deleted and created again while the metadata of its leader stands still, and real producers write to it.

Each producer also writes to a second topic with the same leader, which is not deleted.
"""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import count, product
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.integration.writes.every_library import stored
from tests.support.change_then_use import TIMEOUT_S, results
from tests.support.line_program import line_program
from tests.support.sidecar import SidecarProcess

pytestmark = pytest.mark.kafka

JAVA = Path(__file__).parents[1] / "java" / "SendsNumbers.java"
KINDS = ("plain", "idempotent", "transactional")
BEFORE, AFTER = range(3), range(100, 160)


class Case(NamedTuple):
    route: str
    library: str
    kind: str
    prefix: str

    @property
    def recreated(self):
        return f"{self.prefix}-{self.route}-{self.library}-{self.kind}"

    @property
    def kept(self):
        return f"{self.recreated}-kept"


class Producers:
    """One producer for each case. `send` returns the acknowledged `TOPIC:NUMBER` words, or "failed" and the error."""

    def __init__(self, kafka, bootstraps, stack):
        self._bootstraps = bootstraps
        self._stack = stack
        self._java = stack.enter_context(line_program(kafka.start_java(JAVA)))
        self._librdkafka = {}
        self._lines = count()

    def send(self, case, numbers):
        topics = [case.recreated, case.kept]
        if case.library == "java":
            words = (self._bootstraps[case.route], case.kind, case.recreated, ",".join(topics))
            return self._java(str(next(self._lines)), *words, numbers.start, len(numbers)).result(3 * TIMEOUT_S).split()
        producer = self._librdkafka.get(case) or self._connect(case)
        reports = []
        try:
            if case.kind == "transactional":
                producer.begin_transaction()
            for number, topic in product(numbers, topics):
                producer.produce(topic, str(number), partition=0, on_delivery=lambda *report: reports.append(report))
                producer.poll(0.003)
            assert producer.flush(2 * TIMEOUT_S) == 0, "no acknowledgement"
            if case.kind == "transactional":
                producer.commit_transaction(TIMEOUT_S)
        except (KafkaException, SystemError) as error:
            return ["failed", repr(error)]
        errors = [str(error) for error, _ in reports if error]
        return ["failed", *errors] if errors else [f"{each.topic()}:{each.value().decode()}" for _, each in reports]

    def _connect(self, case):
        settings = {
            "plain": {"acks": 1, "max.in.flight": 1},
            "idempotent": {"enable.idempotence": True},
            "transactional": {"transactional.id": case.recreated},
        }[case.kind]
        producer = Producer({"bootstrap.servers": self._bootstraps[case.route], "log_level": 0, **settings})
        self._librdkafka[case] = producer
        self._stack.callback(self._librdkafka.pop, case)
        if case.kind == "transactional":
            producer.init_transactions(TIMEOUT_S)
        return producer


def has_last_record(kafka, topics):
    return all(AFTER[-1] in numbers for numbers in stored(kafka, topics).values())


@pytest.mark.parametrize("has_sent_before", [True, False])
def test_no_record_is_lost_duplicated_or_reordered(kafka, topic_name, has_sent_before):
    """librdkafka deletes the topics, so the responses have no topic ids. Java's producers send topic ids."""
    with ExitStack() as stack:
        sidecar = stack.enter_context(SidecarProcess(kafka.bootstrap))
        bootstraps = {"direct": str(kafka.brokers[1]), "sidecar": str(sidecar.nodes[1])}
        admins = {route: AdminClient({"bootstrap.servers": address}) for route, address in bootstraps.items()}
        cases = [Case(*each, topic_name) for each in product(bootstraps, ("java", "librdkafka"), KINDS)]
        direct, through = cases[: len(cases) // 2], cases[len(cases) // 2 :]
        topics = [topic for case in cases for topic in (case.recreated, case.kept)]
        pool = stack.enter_context(ThreadPoolExecutor(len(cases)))
        producers = Producers(kafka, bootstraps, stack)

        def create(route, names):
            new = [NewTopic(name, 1, replica_assignment=[[kafka.lagging_broker]]) for name in names]
            results(admins[route].create_topics(new))

        create("direct", topics)
        kafka.wait_caught_up(effective=True)
        before = BEFORE if has_sent_before else range(0)
        for acknowledged in pool.map(lambda case: producers.send(case, before), cases):
            assert "failed" not in acknowledged, acknowledged

        kafka.pause_feed()
        for route, names in (("direct", [c.recreated for c in direct]), ("sidecar", [c.recreated for c in through])):
            results(admins[route].delete_topics(names))
            create(route, names)
        sending = {case: pool.submit(producers.send, case, AFTER) for case in cases}
        wait([sending[case] for case in direct], TIMEOUT_S)
        others = [case.kept for case in through if case.kind != "transactional"]
        kafka.wait_until(lambda: has_last_record(kafka, others), "other topics are held up", TIMEOUT_S)
        kafka.lag(0)

        for case, future in sending.items():
            expected = [f"{topic}:{number}" for topic in (case.recreated, case.kept) for number in AFTER]
            assert sorted(future.result()) == sorted(expected), case
        kafka.wait_caught_up(effective=True)
        # A commit returns before the transaction's markers are in the logs.
        committed = [topic for c in through if c.kind == "transactional" for topic in (c.recreated, c.kept)]
        kafka.wait_until(lambda: has_last_record(kafka, committed), "a committed transaction is lost", TIMEOUT_S)
        logs = stored(kafka, topics)
        assert {case: logs[case.recreated] for case in through} == {case: [*AFTER] for case in through}
        assert {case: logs[case.kept] for case in through} == {case: [*before, *AFTER] for case in through}
        assert {case: logs[case.recreated] for case in direct} == {case: [] for case in direct}
