"""All brokers restart and one is killed while clients work, then the sidecar restarts and is killed.

Each client runs directly and through the sidecar at the same time, with the same restarts: the results through the
sidecar must not be worse. Nightly, because restarts are slow.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from typing import Any, Final

import pytest

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.matrix import Feature, every_kafka, has
from tests.support.routes import Route, both_routes
from tests.support.sidecars import Sidecars
from tests.support.steady_work import NEW_GROUPS, OLD_GROUPS, OTHERS, Start, SteadyWork, build_others, go_on
from tests.support.written import committed_values

pytestmark = [pytest.mark.kafka, pytest.mark.nightly, pytest.mark.timeout(1200), every_kafka]

RECORDS_BETWEEN_RESTARTS: Final = 300
KILLED: Final = 2
READY_TIMEOUT_S: Final = 240.0
NO_HARM: Final[Mapping[str, Any]] = {"errors": [], "lost": 0, "written_twice": 0}

Restart = Callable[[], None]
Runs = Mapping[tuple[str, str], Mapping[str, Any]]
"""The report of each client and route, with the number of records that its topic has `written_twice`."""


@pytest.fixture(scope="module", autouse=True)
def built() -> None:
    """Builds all programs."""
    build_others()


def restart_of(kafka: KafkaCluster, node_id: int, end: Callable[[int], None]) -> Restart:
    def restart() -> None:
        end(node_id)
        kafka.start(node_id)
        kafka.wait_ready(timeout_s=READY_TIMEOUT_S)

    return restart


def work_through(
    kafka: KafkaCluster, routes: Iterable[Route], topic: str, clients: Mapping[str, Start], restarts: list[Restart]
) -> Runs:
    """Runs every client on every route during all restarts."""
    topics = {
        (client, route.name): f"{topic}-{route.name}-{index}"
        for index, client in enumerate(clients)
        for route in routes
    }
    for topic in topics.values():
        raw_topics.create(kafka.brokers[1], topic, [1, 2, 3])
    kafka.wait_caught_up()
    reports = {}
    with ExitStack() as stack:
        works = {
            (client, route.name): stack.enter_context(SteadyWork(start(kafka, route, topics[client, route.name])))
            for client, start in clients.items()
            for route in routes
        }
        go_on(*works.values())
        for restart in restarts:
            restart()
            go_on(*works.values(), records=RECORDS_BETWEEN_RESTARTS)
        for key, work in works.items():
            reports[key] = work.finish()
    for key, topic in topics.items():
        written = committed_values(kafka.bootstrap, topic)
        reports[key]["written_twice"] = len(written) - len(set(written))
    return reports


def harm_of(kafka: KafkaCluster, topic: str, clients: Mapping[str, Start]) -> dict[tuple[str, str], Mapping[str, Any]]:
    """Returns the errors of each client on each route, if any."""
    with Sidecars(kafka.bootstrap) as sidecars:
        restarts = [restart_of(kafka, node_id, kafka.shut_down) for node_id in kafka.brokers]
        restarts += [restart_of(kafka, KILLED, kafka.kill), sidecars.restart, sidecars.kill_and_start]
        reports = work_through(kafka, both_routes(kafka, sidecars.running), topic, clients, restarts)
    found = {key: {name: report[name] for name in NO_HARM} for key, report in reports.items()}
    return {key: harm for key, harm in found.items() if harm != NO_HARM}


def test_restarts_lose_or_duplicate_no_records(kafka: KafkaCluster, topic_name: str) -> None:
    clients = {**OLD_GROUPS, **NEW_GROUPS} if has(kafka, Feature.CONSUMER_PROTOCOL) else OLD_GROUPS
    assert harm_of(kafka, topic_name, clients) == {}


def test_restarts_with_other_clients(kafka: KafkaCluster, topic_name: str) -> None:
    assert harm_of(kafka, topic_name, OTHERS) == {}
