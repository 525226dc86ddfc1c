"""franz-go, sarama, kafkajs and @platformatic/kafka, directly and through the sidecar: the same results.

Go and npm download the clients (`go/go.sum`, `js/package.json`). Older versions of Kafka at night.
"""

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka_nightly
from tests.support.routes import Route, both_routes
from tests.support.script import run_script
from tests.support.sidecar import SidecarProcess
from tests.support.steady_work import GO, JS, build_others, start_program

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka_nightly]

LAG_MS = 400.0
RECORDS = 3000
EXPECTED = {
    "nodes": "node 1 node 2 node 3",
    "partitions": "3",
    "end offsets": str(RECORDS),
    "consumed": f"{RECORDS}, {RECORDS} different, value-0 to value-999",
    "group": "Empty",
    "committed transactions": f"{RECORDS + 10}, {RECORDS + 10} different, transaction-true-0 to value-999",
    "altered": "7200000",
    "still listed": "false",
    "done": "yes",
}
CLIENTS = {
    "franz-go": [str(GO / "build" / "clients"), "franz-go"],
    "sarama": [str(GO / "build" / "clients"), "sarama"],
    "kafkajs": ["node", str(JS / "kafkajs.mjs")],
    "@platformatic/kafka": ["node", str(JS / "platformatic.mjs")],
}


@pytest.fixture(scope="module", autouse=True)
def built() -> None:
    """Builds all programs."""
    build_others()


@pytest.mark.parametrize("client", CLIENTS)
def test_results_are_equal_through_the_sidecar(kafka: KafkaCluster, topic_name: str, client: str) -> None:
    """Directly, each read waits until all brokers have caught up; through the sidecar, one broker lags."""

    def saw(route: Route) -> dict[str, str]:
        topic = f"{topic_name}-{route.name}"
        process = start_program(*CLIENTS[client], route.bootstrap, topic)
        # The sidecar delays reads only. A broker that does not know a topic yet rejects its records either
        # way, and the number of retries is random, with kafkajs even of records that were written.
        return run_script(process, route, topic, {"spread": kafka.wait_caught_up})

    with SidecarProcess(kafka.bootstrap, settings={"limits": {"drain_timeout_ms": 3000}}) as sidecar:
        direct_route, sidecar_route = both_routes(kafka, sidecar)
        direct = saw(direct_route)
        kafka.lag(LAG_MS)
        through = saw(sidecar_route)
    assert through == direct
    assert {name: through[name] for name in EXPECTED} == EXPECTED
