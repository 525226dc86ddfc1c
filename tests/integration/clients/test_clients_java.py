"""Kafka's own Java clients directly and through the sidecar: the same script, the same results.

Every run tests clients and brokers of the same version; nightly runs mix the versions.
"""

import re
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.kafka.java import end_group
from tests.support.matrix import NEWEST, OLDER, Feature, has
from tests.support.routes import Route

pytestmark = [pytest.mark.kafka, pytest.mark.ci]

SCRIPT = Path(__file__).parents[1] / "java" / "ClientScript.java"
NODE = re.compile(r"(\d+)@([^:\s]+):(\d+)")
PAIRS = [
    (NEWEST, NEWEST),
    *((older, older) for older in OLDER),
    *(pytest.param(*pair, marks=pytest.mark.nightly) for older in OLDER for pair in ((NEWEST, older), (older, NEWEST))),
]


def run_script(kafka: KafkaCluster, route: Route, topic: str, version: str) -> dict[str, str]:
    """Returns the output of the script, with placeholders for addresses."""
    seen: dict[str, str] = {}
    process = kafka.start_java(SCRIPT, route.bootstrap, topic, version=version)
    try:
        assert process.stdin is not None
        assert process.stdout is not None
        for line in process.stdout:
            name, is_result, value = line.rstrip("\n").partition(" = ")
            if is_result:
                seen[name] = NODE.sub(lambda m: route.place(int(m[1]), m[2], int(m[3])), value).replace(topic, "TOPIC")
                continue
            assert name in ("settle", "settle access")
            (route.settle if name == "settle" else route.settle_access)()
            process.stdin.write("\n")
            process.stdin.flush()
        _, log = process.communicate(timeout=30)
    finally:
        end_group(process)
    assert (process.returncode, seen.get("done")) == (0, "yes"), log
    return seen


@pytest.mark.parametrize(("kafka", "client_version"), PAIRS, indirect=["kafka"])
def test_results_are_equal_through_the_sidecar(
    kafka: KafkaCluster, routes: Iterable[Route], topic_name: str, client_version: str
) -> None:
    direct, through = (run_script(kafka, route, f"{topic_name}-{route.name}", client_version) for route in routes)
    protocols = ["classic", "consumer"] if has(kafka, Feature.CONSUMER_PROTOCOL) else ["classic"]
    # The coordinator depends on the name of the group, which differs.
    for protocol in protocols:
        for seen in (direct, through):
            assert re.fullmatch(r"node [123]", seen.pop(f"coordinator {protocol} is a node"))
    assert through == direct
    assert through["nodes"] == "[node 1, node 2, node 3]"
    assert through["delivered"] == "[3334, 3333, 3333]"
    assert (through["config"], through["altered"]) == (
        "3600000 DYNAMIC_TOPIC_CONFIG",
        "7200000 DYNAMIC_TOPIC_CONFIG",
    )
    assert (through["granted"], through["revoked"]) == ("1", "0")
    assert (through["read_committed"], through["still listed"]) == ("{first=100, third=100}", "false")
    assert through["committed classic"] == "{0=3334, 1=3333, 2=3333, 3=0}"
    if "consumer" in protocols:
        assert through["group consumer"] == "Empty Consumer"
        assert through["consumed consumer"] == through["consumed classic"]
    else:
        # The message is "The cluster does not support ..." in 4.4, "The version of API is not supported." in 3.9.
        assert "not support" in through["refused consumer"]
