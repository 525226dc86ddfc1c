"""All brokers lag by more than the wait timeout: clients that create a topic still find it.

How reads time out depends on the client (docs/reference/client-libraries.md). Nightly, because Go and npm download the
clients.
"""

from typing import Final

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.routes import both_routes
from tests.support.script import run_script
from tests.support.sidecar import SidecarProcess
from tests.support.steady_work import GO, JS, build_others, start_program

pytestmark = [pytest.mark.kafka, pytest.mark.nightly]

LAG_MS: Final = 1500.0
WAIT_TIMEOUT_MS: Final = 300
CLIENTS: Final = {
    "franz-go": [str(GO / "build" / "clients"), "late-franz-go"],
    "sarama": [str(GO / "build" / "clients"), "late-sarama"],
    "kafkajs": ["node", str(JS / "late.mjs"), "kafkajs"],
    "@platformatic/kafka": ["node", str(JS / "late.mjs"), "platformatic"],
}


@pytest.fixture(scope="module", autouse=True)
def built() -> None:
    """Builds all programs."""
    build_others()


@pytest.mark.parametrize("client", CLIENTS)
def test_new_topic_is_found_after_reads_have_timed_out(kafka: KafkaCluster, topic_name: str, client: str) -> None:
    settings = {"consistency": {"wait_timeout_ms": WAIT_TIMEOUT_MS}, "limits": {"drain_timeout_ms": 3000}}
    with SidecarProcess(kafka.bootstrap, settings=settings) as sidecar:
        _, behind = both_routes(kafka, sidecar)
        process = start_program(*CLIENTS[client], behind.bootstrap, topic_name)
        seen = run_script(process, behind, topic_name, {"late": lambda: kafka.lag_everywhere(LAG_MS)})
        assert seen["partitions"] == "3"
        sidecar.wait_for_line("Metadata request failed")
