"""The pages' commands work on real Kafka as they are written; tests/unit/deploy/test_commands.py finds the others."""

import re
from pathlib import Path

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.recipes import PAGES_WITH_KAFKA, ROOT, commands, run_in_shell
from tests.support.sidecar import SidecarProcess

pytestmark = pytest.mark.kafka

THAT_END = ("kafka-topics.sh", "tidegate lag", "tidegate verify", "tidegate wait", "curl")
SIDECAR_PORTS, ADMIN_PORTS = "19092", "9464"


@pytest.mark.parametrize("page", PAGES_WITH_KAFKA)
def test_page_can_be_followed(
    kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, tmp_path: Path, page: str
) -> None:
    lines = "\n".join(line for line in commands(ROOT / page, PAGES_WITH_KAFKA[page]) if line.startswith(THAT_END))
    here = {
        rf"127\.0\.0\.1:({SIDECAR_PORTS})\b": str(sidecar.bootstrap),
        rf"127\.0\.0\.1:({ADMIN_PORTS})\b": str(sidecar.admin),
        r"127\.0\.0\.1:9092\b": kafka.bootstrap,
        # The test has no terminal at which to answer the question.
        r"tidegate verify": "tidegate verify --yes --seconds 1",
        r"--topic \w+": f"--topic {topic_name}",
    }
    for written, actual in here.items():
        lines = re.sub(written, actual, lines)
    assert run_in_shell(lines, kafka, tmp_path)
