"""Debian's kcat, with an old librdkafka, directly and through the sidecar: the same commands, the same output.

SASL and older versions of Kafka at night.
"""

import re
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka_nightly
from tests.support.programs import program
from tests.support.raw_client import PlainLogin
from tests.support.routes import Route, both_routes
from tests.support.sidecar import SidecarProcess
from tests.support.workload.spread import login_settings

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka_nightly]

TIMEOUT_S = 120.0
RECORDS = 3000
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "alice",
    "sasl.password": "alice-secret",
}


def kcat(route: Route, *args: str, stdin: str = "", settings: dict[str, str]) -> str:
    """Returns the output of kcat, with placeholders for the expected addresses; others stay readable."""
    properties = [word for name, value in settings.items() for word in ("-X", f"{name}={value}")]
    done = subprocess.run(
        [program("kcat", "kcat"), "-b", route.bootstrap, *properties, *args],
        input=stdin,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return re.sub(r"broker (\d+) at ([^:\s]+):(\d+)", lambda m: route.place(int(m[1]), m[2], int(m[3])), done.stdout)


def through_kcat(kafka: KafkaCluster, route: Route, topic: str, settings: dict[str, str]) -> dict[str, object]:
    """Produces with several codecs, lists, queries, consumes by offset and in a group, reads committed offsets."""
    raw_topics.create(kafka.brokers[1], topic, [1, 2])
    kafka.wait_caught_up()
    lines = [f"value-{number}" for number in range(RECORDS)]
    seen: dict[str, object] = {}
    idempotent = settings | {"enable.idempotence": "true"}
    for index, codec in enumerate(CODECS):
        part = "".join(f"{line}\n" for line in lines[index :: len(CODECS)])
        seen[f"produce {codec}"] = kcat(route, "-P", "-t", topic, "-z", codec, stdin=part, settings=idempotent)
    listed = kcat(route, "-L", "-t", topic, settings=settings).replace(topic, "TOPIC")
    # The broker that responded and the reported controller are random.
    rows = re.sub(r"Metadata for .*|, +\(controller\)| \(controller\)", "", listed).splitlines()
    seen["list"] = sorted(row.strip() for row in rows)
    seen["query"] = kcat(route, "-Q", "-t", f"{topic}:0:-1", settings=settings).replace(topic, "TOPIC")
    form = ("-f", "%o %s\n", "-q", "-e")
    seen["records"] = kcat(route, "-C", "-t", topic, "-o", "beginning", *form, settings=settings).splitlines()
    earliest = settings | {"auto.offset.reset": "earliest"}
    group = f"{topic}-group"
    consumed = kcat(route, "-q", "-c", str(RECORDS), "-f", "%o %s\n", "-G", group, topic, settings=earliest)
    seen["consumed"] = consumed.splitlines()
    seen["committed"] = committed(kafka, group)
    return seen


def committed(kafka: KafkaCluster, group: str) -> dict[int, int]:
    """Returns the committed offsets of a group, from Kafka directly."""
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    (found,) = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]).values()
    return {each.partition: each.offset for each in found.result(TIMEOUT_S).topic_partitions}


def check(seen: Iterable[dict[str, object]]) -> None:
    """Checks that both outputs are equal and have the produced records."""
    direct, through = seen
    assert through == direct
    lines = [f"value-{number}" for index in range(len(CODECS)) for number in range(index, RECORDS, len(CODECS))]
    assert through["records"] == through["consumed"] == [f"{offset} {line}" for offset, line in enumerate(lines)]
    assert through["query"] == f"TOPIC [0] offset {RECORDS}\n"
    assert through["committed"] == {0: RECORDS}
    assert {"node 1", "node 2", "node 3"} <= set(through["list"]) if isinstance(through["list"], list) else False


def test_kcat(kafka: KafkaCluster, routes: Iterable[Route], topic_name: str) -> None:
    check(through_kcat(kafka, route, f"{topic_name}-{route.name}", {}) for route in routes)


@pytest.fixture
def sasl_routes(kafka: KafkaCluster, tmp_path: Path) -> Iterator[tuple[Route, Route]]:
    """As `routes`, with the SASL listener."""
    with SidecarProcess(kafka.sasl_bootstrap, settings=login_settings(PlainLogin.of("alice"), tmp_path)) as sidecar:
        direct, through = both_routes(kafka, sidecar)
        yield replace(direct, bootstrap=kafka.sasl_bootstrap, nodes=kafka.sasl_brokers), through


@pytest.mark.nightly
def test_kcat_with_sasl(kafka: KafkaCluster, sasl_routes: Iterable[Route], topic_name: str) -> None:
    check(through_kcat(kafka, route, f"{topic_name}-{route.name}", LOGIN) for route in sasl_routes)
