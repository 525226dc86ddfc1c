"""A group rebalances continuously while a broker, then the sidecar restarts.

Other members join the client's group, get partitions, commit nothing and leave, so the client must read all records
itself. The same runs directly at the same time. A member that leaves while the sidecar is down stays in the group until
its session expires, as behind any proxy; the clients wait longer than that for their last records.
"""

import threading
from collections.abc import Mapping
from contextlib import ExitStack
from types import TracebackType
from typing import Any, Final, Self

import pytest
from confluent_kafka import Consumer as KafkaConsumer
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.matrix import NEWEST
from tests.support.routes import PARTITIONS, assignment, both_routes
from tests.support.sidecars import Sidecars
from tests.support.steady_work import NEW_GROUPS, OLD_GROUPS, Start, SteadyWork, go_on

pytestmark = [pytest.mark.kafka, pytest.mark.nightly, pytest.mark.timeout(600)]

RECORDS_BETWEEN_FAULTS: Final = 300
POLL_S: Final = 0.5
TIMEOUT_S: Final = 60.0
CLIENTS: Final[Mapping[str, Mapping[str, Start]]] = {
    "classic": OLD_GROUPS,
    "consumer": {name: NEW_GROUPS[name] for name in ("librdkafka, KIP-848", "java, KIP-848")},
}


class Guests:
    """One short-lived member after the other, each until it has got a partition.

    Attributes:
        visits: how many have got one.
    """

    def __init__(self, bootstrap: str, topic: str, protocol: str) -> None:
        """Starts the first one, with the protocol `classic` or `consumer`."""
        self.visits = 0
        self._settings = {
            "bootstrap.servers": bootstrap,
            "group.id": f"{topic}-group",
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "log_level": 0,
        }
        self._topic = topic
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"guests in {topic}", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._stopped.is_set():
            guest = KafkaConsumer(self._settings)
            assigned: list[TopicPartition] = []
            guest.subscribe([self._topic], on_assign=lambda _, given, to=assigned: to.extend(given))
            while not assigned and not self._stopped.is_set():
                guest.poll(POLL_S)
            self.visits += bool(assigned)
            guest.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stopped.set()
        self._thread.join(TIMEOUT_S)


@pytest.mark.parametrize(
    ("kafka", "protocol"), [(NEWEST, "consumer"), *((version, "classic") for version in VERSIONS)], indirect=["kafka"]
)
def test_rebalancing_group_loses_no_records(kafka: KafkaCluster, topic_name: str, protocol: str) -> None:
    def restart_broker() -> None:
        kafka.shut_down(2)
        kafka.start(2)
        kafka.wait_ready()

    reports: dict[str, dict[str, Any]] = {}
    visits: dict[str, int] = {}
    with Sidecars(kafka.bootstrap) as sidecars, ExitStack() as stack:
        runs = {
            f"{topic_name}-{route.name}-{index}": (route, start)
            for route in both_routes(kafka, sidecars.running)
            for index, start in enumerate(CLIENTS[protocol].values())
        }
        topics = [NewTopic(topic, PARTITIONS, replica_assignment=list(assignment().values())) for topic in runs]
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        for created in admin.create_topics(topics).values():
            created.result(TIMEOUT_S)
        kafka.wait_caught_up()
        works = {
            topic: stack.enter_context(SteadyWork(start(kafka, route, topic))) for topic, (route, start) in runs.items()
        }
        go_on(*works.values())
        with ExitStack() as visiting:
            guests = {
                topic: visiting.enter_context(Guests(route.bootstrap, topic, protocol))
                for topic, (route, _) in runs.items()
            }
            for fault in (restart_broker, sidecars.restart, sidecars.kill_and_start):
                fault()
                go_on(*works.values(), records=RECORDS_BETWEEN_FAULTS)
        for topic, work in works.items():
            reports[topic], visits[topic] = work.finish(), guests[topic].visits
    assert {topic: (report["errors"], report["lost"]) for topic, report in reports.items()} == dict.fromkeys(
        runs, ([], 0)
    )
    assert min(visits.values()) > 1, visits
