"""How long a start takes with a long metadata log: of a persisted backend, and of `tidegate changes` on real Kafka.

    python -m tests.benchmarks.starts [--quick]

The backend has written ten million NoOpRecords, which takes an idle cluster two months. Kafka's controller has 100 000
partitions; they belong to a broker that is only registered, because a real one would need a directory for each.
"""

import argparse
import asyncio
import os
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final
from unittest.mock import patch

from tests.benchmarks.processes import cpu_s, resident_mb
from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS, missing
from tests.support.state_client import StateClient
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.image.records import NoOpRecord
from tidegate.backend.net.quorum import metadata_log
from tidegate.backend.net.quorum.log_batches import encode_records
from tidegate.codec.api_keys import ApiKey

NOOPS: Final = 10_000_000
BATCH: Final = (NoOpRecord(),) * 10_000
"""Enough records for a snapshot, after which the log before the previous one is deleted."""
SINGLE: Final = 5000
"""The last ones are batches of their own, as in an idle cluster. No more than these are still in the log."""
BROKER_ID: Final = 900
PARTITIONS: Final = 1000
TOPICS: Final = 100
SESSION_TIMEOUT_MS: Final = 3_600_000


async def idle_backend(noops: int) -> str:
    """Returns the row of a controller and a broker in one process."""
    with tempfile.TemporaryDirectory() as folder:
        settings = replace(embedded(controllers=1, brokers=1), data_dir=Path(folder), noop_interval_ms=0)
        # Without a broker, which would decode all of them.
        async with Backend(replace(settings, brokers=())) as backend:
            while not all(node.is_active for node in backend.controllers.values()):  # noqa: ASYNC110 -- the controller has no event for it
                await asyncio.sleep(0.1)
            before_mb, encoded = resident_mb(os.getpid()), encode_records(BATCH, 0)
            with patch.object(metadata_log, "encode_records", return_value=encoded):
                for _ in range(noops // len(BATCH)):
                    await backend.controller.append(BATCH)
            grown_mb = resident_mb(os.getpid()) - before_mb
        async with Backend(settings) as backend:
            for _ in range(SINGLE // 100):
                await asyncio.gather(*(backend.controller.append(BATCH[:1]) for _ in range(100)))
        size_kb = size_of(Path(folder)) / 1000
        began_s, began_cpu_s = time.perf_counter(), time.process_time()
        async with Backend(settings):
            cpu_s, wall_s = time.process_time() - began_cpu_s, time.perf_counter() - began_s
        return f"| {noops:,} NoOpRecords | {size_kb:.0f} | {grown_mb:.1f} | {cpu_s:.2f} | {wall_s:.1f} |"


def size_of(folder: Path) -> int:
    """Returns the bytes in all files of a folder."""
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


async def register_broker(cluster: KafkaCluster, broker_id: int) -> None:
    """Registers and unfences a broker that exists only for the controller."""
    controller = cluster.controllers[cluster.active_controller()]
    async with await StateClient.open(controller) as client:
        versions = await client.ask(
            ApiKey.API_VERSIONS, 4, {"client_software_name": "tidegate", "client_software_version": "1"}
        )
        features = [
            {
                "name": feature["name"],
                "min_supported_version": feature["min_version"],
                "max_supported_version": feature["max_version"],
            }
            for feature in versions.body["supported_features"]
        ]
        registration = {
            "broker_id": broker_id,
            "cluster_id": cluster.cluster_id,
            "incarnation_id": uuid.uuid4().bytes,
            "listeners": [{"name": "PLAINTEXT", "host": "127.0.0.1", "port": 1, "security_protocol": 0}],
            "features": features,
            "rack": None,
            "is_migrating_zk_broker": False,
            "log_dirs": [uuid.uuid4().bytes],
            "previous_broker_epoch": -1,
        }
        epoch = (await client.ask(ApiKey.BROKER_REGISTRATION, 4, registration)).body["broker_epoch"]
        heartbeat = {
            "broker_id": broker_id,
            "broker_epoch": epoch,
            "current_metadata_offset": epoch,
            "want_fence": False,
            "want_shut_down": False,
            "offline_log_dirs": [],
        }
        while (await client.ask(ApiKey.BROKER_HEARTBEAT, 1, heartbeat)).body["is_fenced"]:  # noqa: ASYNC110 -- it takes a second
            await asyncio.sleep(0.1)


async def create_topics(cluster: KafkaCluster, topics: int) -> Address:
    """Creates topics on such a broker; returns the controller's address."""
    await register_broker(cluster, BROKER_ID)
    (controller,) = cluster.controllers.values()
    async with await StateClient.open(controller) as client:
        assignments = [{"partition_index": index, "broker_ids": [BROKER_ID]} for index in range(PARTITIONS)]
        for number in range(topics):
            topic = {
                "name": f"topic-{number}",
                "num_partitions": -1,
                "replication_factor": -1,
                "assignments": assignments,
                "configs": [],
            }
            created = await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 60_000})
            assert created.errors() == {0}, created.body
    return controller


async def alter(controller: Address) -> None:
    """Alters a config, so that there is a change to print."""
    change = {"name": "retention.ms", "config_operation": 0, "value": str(time.time_ns() // 1_000_000)}
    resource = {"resource_type": 2, "resource_name": "topic-0", "configs": [change]}
    async with await StateClient.open(controller) as client:
        assert (await client.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource]})).errors() == {0}


def changes(topics: int) -> str:
    """Returns the row of `tidegate changes`, from its start to the first change that it prints."""
    overrides = {"broker.session.timeout.ms": SESSION_TIMEOUT_MS}
    with KafkaCluster(controllers=1, brokers=1, overrides=overrides) as cluster:
        controller = asyncio.run(create_topics(cluster, topics))
        command = [sys.executable, "-P", "-m", "tidegate", "changes", "--controllers", str(controller)]
        began_s = time.perf_counter()
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            process.stderr.readline()
            asyncio.run(alter(controller))
            assert "retention.ms" in process.stdout.readline()
            started_s, wall_s = cpu_s(process.pid), time.perf_counter() - began_s
            process.send_signal(signal.SIGINT)
        return f"| `tidegate changes`, {topics * PARTITIONS:,} partitions | | | {started_s:.1f} | {wall_s:.1f} |"


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.starts", description=main.__doc__)
    parser.add_argument("--quick", action="store_true", help="a short test run; the figures are not meaningful")
    quick = parser.parse_args(arguments).quick
    sys.stdout.write(
        "| metadata log | directories kB | memory grown MB | start CPU s | start s |\n|---|---|---|---|---|\n"
    )
    for noops in (10_000, 100_000 if quick else NOOPS):
        sys.stdout.write(asyncio.run(idle_backend(noops)) + "\n")
    if missing(VERSIONS[0]) is None:
        sys.stdout.write(changes(2 if quick else TOPICS) + "\n")


if __name__ == "__main__":
    main()
