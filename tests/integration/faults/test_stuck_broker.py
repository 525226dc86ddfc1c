"""Java's admin client asks real brokers about themselves, while one is live but its metadata stands still."""

from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.kafka

JAVA = Path(__file__).parents[1] / "java" / "InspectsBrokers.java"
RESULTS = {"first": 3, "next": 3, "configs": 2}
WAIT_TIMEOUT_MS = 3000


def inspect(kafka, bootstrap):
    """Returns the milliseconds of each call, all of which have to work."""
    process = kafka.start_java(JAVA, bootstrap, str(kafka.lagging_broker))
    output, errors = process.communicate(timeout=2 * PATIENCE_S)
    calls = [line.split() for line in output.splitlines()]
    assert {name: int(results) for name, results, _ in calls} == RESULTS, errors
    return {name: int(ms) for name, _, ms in calls}


def test_tool_works_as_it_does_directly(kafka):
    stuck = kafka.lagging_broker
    with SidecarProcess(kafka.bootstrap) as sidecar:
        kafka.pause_feed()
        kafka.wait_until(lambda: kafka.image_offset(1) > kafka.image_offset(stuck) + 1, "the broker is not stuck")
        # The session sees the newer metadata of a prompt broker.
        AdminClient({"bootstrap.servers": str(sidecar.nodes[1])}).list_topics(timeout=PATIENCE_S)
        direct = inspect(kafka, kafka.bootstrap)
        through = inspect(kafka, str(sidecar.bootstrap))
        assert through["first"] >= WAIT_TIMEOUT_MS, (direct, through)
        assert max(through["next"], through["configs"]) < WAIT_TIMEOUT_MS, (direct, through)
        assert "received a possibly stale DescribeLogDirs response" in "".join(sidecar.log)
        assert "request failed" not in "".join(sidecar.log)
