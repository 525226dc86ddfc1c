"""`tidegate verify` on real Kafka: its results, a killed broker, and interruptions."""

import asyncio
import itertools
import re
import signal
from collections import defaultdict
from statistics import mean

import pytest
from confluent_kafka.admin import AdminClient

from tests.integration.verify.command import CLIENT_ID, ended, faults, line_with, started, topics_left, verify
from tests.support.gateway import Gateway
from tests.support.kafka.ports import free_ports
from tests.support.matrix import every_kafka
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka

LAG_MS = 500


@pytest.mark.ci
@every_kafka
async def test_late_broker(kafka):
    kafka.lag(LAG_MS)
    done = await verify(kafka.bootstrap, "--json")
    assert (done.code, faults(done, "sidecar")) == (0, 0), done.errors
    assert done.document["direct"]["stale"] > 0
    assert done.document["sidecar"]["uses"] >= 3
    assert topics_left(kafka) == []


@pytest.mark.ci
async def test_sidecar_without_guarantee_fails(kafka):
    kafka.lag(LAG_MS)
    done = await verify(kafka.bootstrap, "--level", "eventual", "--write-barrier", "none")
    assert done.code == 1
    assert "Reason: --level eventual" in done.out
    assert topics_left(kafka) == []


async def test_killed_broker(kafka):
    def is_fenced():
        admin = AdminClient({"bootstrap.servers": str(kafka.brokers[1]), "log_level": 0})
        return 2 not in admin.list_topics(timeout=PATIENCE_S).brokers

    def reads_at(node_id):
        asked = [each.header for each in gateway.requests if each.node_id == node_id]
        return sum((each.client_id, each.api_key) == (CLIENT_ID, ApiKey.DESCRIBE_CONFIGS) for each in asked)

    def wait_for_reads(node_id):
        before = reads_at(node_id)
        kafka.wait_until(lambda: reads_at(node_id) >= before + 6, f"broker {node_id} is not asked")

    def kill_and_restart():
        kafka.kill(2)
        kafka.wait_until(is_fenced, "broker 2 is not fenced")
        wait_for_reads(1)
        kafka.start(2)
        wait_for_reads(2)

    with Gateway(kafka.brokers) as gateway:
        async with started(gateway.bootstrap, "--json", seconds=600) as process:
            await line_with("stale reads", process.stderr)
            await asyncio.to_thread(kill_and_restart)
            process.send_signal(signal.SIGTERM)
            done = await ended(process)
    assert (done.code, faults(done, "sidecar")) == (0, 0), done.errors
    assert done.document["direct"]["failed"] > 0
    assert "broker 2 was down for a part of the run" in done.document["warnings"]
    assert topics_left(kafka) == []


async def test_late_broker_behind_a_dead_tunnel(kafka):
    kafka.lag(LAG_MS)
    dead = [
        f"--map-address={kafka.brokers[node_id]}=127.0.0.1:{port}"
        for node_id, port in zip((2, 3), free_ports(2), strict=True)
    ]
    done = await verify(str(kafka.brokers[1]), *dead)
    assert done.code == 3, done.out
    assert "Not measured: directly, no metadata read succeeded at brokers 2, 3" in done.out
    assert "need no sidecar" not in done.out
    assert topics_left(kafka) == []


@pytest.mark.slow
async def test_write_times_stay_level(kafka):
    kafka.lag(LAG_MS)
    with Gateway(kafka.brokers) as gateway:
        # A long run has few topics, and so the longest series of config changes.
        async with started(gateway.bootstrap, "--json", seconds=600) as process:
            log = ""
            while not re.search(r"^stale reads after ([6-9]\d|\d{3}) s", log, re.MULTILINE):
                log += await line_with("\n", process.stderr)
            process.send_signal(signal.SIGTERM)
            done = await ended(process)
    assert (done.code, faults(done, "sidecar")) == (0, 0), done.errors
    assert faults(done, "direct") > 0
    assert "bulk job" not in log
    assert done.document["write_ms_p50"]["sidecar"] >= LAG_MS
    # Each read follows its write at once, so the gateway sees how long the sidecar has held each response.
    own = [each for each in gateway.requests if each.header.client_id == CLIENT_ID]
    quarters = defaultdict(list)
    for write, read in itertools.pairwise(own):
        if write.header.api_key == ApiKey.INCREMENTAL_ALTER_CONFIGS:
            quarters[(write.at_s - own[0].at_s) // 15].append(read.at_s - write.at_s >= LAG_MS / 1000)
    # About half of the writes are direct, and so are never held.
    assert all(mean(quarters[index]) >= 0.25 for index in range(4)), quarters
    created = sum(each.header.api_key == ApiKey.CREATE_TOPICS for each in own)
    assert 2 * 3 * created <= 100


STEPS = {
    "check of deletion": (ApiKey.DELETE_TOPICS, 1),
    "validation": (ApiKey.CREATE_TOPICS, 1),
    "direct creation": (ApiKey.CREATE_TOPICS, 2),
    "direct use": (ApiKey.LIST_OFFSETS, 1),
    "direct config": (ApiKey.INCREMENTAL_ALTER_CONFIGS, 1),
    "direct read": (ApiKey.DESCRIBE_CONFIGS, 1),
    "direct deletion": (ApiKey.DELETE_TOPICS, 3),
    "held creation": (ApiKey.CREATE_TOPICS, 3),
    "held config": (ApiKey.INCREMENTAL_ALTER_CONFIGS, 2),
    "held deletion": (ApiKey.DELETE_TOPICS, 4),
}
"""The API of each step, and how many of its responses there have been by then."""


async def interrupted(kafka, api_key, number, signum):
    """Sends a signal when Kafka has handled a request, and before the command knows."""
    responses = []

    def on_response(header):
        if (header.client_id, header.api_key) == (CLIENT_ID, api_key):
            responses.append(header)
            if len(responses) == number:
                process.send_signal(signum)

    async with Gateway(kafka.brokers) as gateway, started(gateway.bootstrap, "--json", seconds=60) as process:
        gateway.on_response = on_response
        return await ended(process)


@pytest.mark.parametrize(
    ("step", "signum"),
    [
        *((step, signal.SIGINT) for step in STEPS),
        pytest.param("held creation", signal.SIGTERM, marks=pytest.mark.ci),
        ("direct config", signal.SIGHUP),
    ],
)
async def test_interruption(kafka, step, signum):
    kafka.lag(LAG_MS / 5)
    done = await interrupted(kafka, *STEPS[step], signum)
    assert done.code == (0 if done.document["sidecar"]["reads"] else 3), done.errors
    assert done.document["left_topics"] == []
    assert topics_left(kafka) == []


async def test_creation_overtaken_by_deletion(kafka):
    """The creation times out, and reaches Kafka only after the last regular deletion has found no topic."""
    stalls = []

    def stall_next_creation(header):
        if header.api_key == ApiKey.CREATE_TOPICS and not stalls:
            stalls.append(gateway.stall(CLIENT_ID, ApiKey.CREATE_TOPICS))

    with Gateway(kafka.brokers) as gateway:
        gateway.on_response = stall_next_creation
        async with started(gateway.bootstrap, "--json") as process:
            await line_with("kafka-topics.sh", process.stderr)
            await asyncio.to_thread(stalls[0].end)
            done = await ended(process)
    assert done.document["direct"]["failed"] == 1
    assert done.document["left_topics"] == []
    assert topics_left(kafka) == []
