"""How long single iterations of the event loop of the active controller take, with a million partitions.

    python -m tests.benchmarks.leader_turns [--partitions 1000000]

The controller loads a snapshot, becomes active, processes writes of one client, and writes a snapshot meanwhile. Then
it gets the largest CreateTopics that Kafka accepts, and fences a broker that leads a tenth of the partitions. The times
are CPU times of the loop's thread; the storage has its own. Topics have 1000 partitions with three replicas.
"""

import argparse
import asyncio
import struct
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from tests.benchmarks.quorum import PARTITIONS, topic
from tidegate.backend.metadata.access.client import ANONYMOUS_CLIENT
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    Batch,
    BrokerEndpoint,
    FeatureLevelRecord,
    Record,
    RegisterBrokerRecord,
)
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.controller.controller import Controller, TopicDefaults
from tidegate.backend.net.controller.peers import Network
from tidegate.backend.net.controller.replica_host import ReplicaHost
from tidegate.backend.net.listener.supported_apis import FEATURES
from tidegate.backend.net.quorum.log_batches import snapshot_pieces
from tidegate.backend.raft.batches import SnapshotId
from tidegate.backend.raft.effects import ElectionState
from tidegate.backend.raft.settings import QuorumSettings
from tidegate.backend.storage.files import FileStorage
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.log.batches import with_offset_and_epoch
from tidegate.codec.log.checksum import crc32c
from tidegate.sidecar import memory

CLUSTER: Final = "cluster-a"
NODE: Final = 3001
BROKERS: Final = (1, 2, 3, 4)
FENCED: Final = 4
SNAPSHOT: Final = SnapshotId(end_offset=1 << 40, epoch=1)
TOPICS_MAX: Final = 5000
"""With one partition each, these are the 10 000 records that one request may result in."""
TEMPLATE_ID: Final = bytes(range(100, 116))
WRITES: Final = 200
SESSION_TIMEOUT_MS: Final = 3_600_000


class Loop(asyncio.SelectorEventLoop):
    """Measures its iterations.

    Attributes:
        longest_s: The CPU time of the longest one.
    """

    longest_s = 0.0

    def _run_once(self) -> None:
        began_s = time.thread_time()
        super()._run_once()  # type: ignore[misc]  # not part of the interface
        self.longest_s = max(self.longest_s, time.thread_time() - began_s)


class Phases:
    """Prints the longest iteration of each phase."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, Loop)
        self._loop = loop
        self._began_s = time.process_time()

    def ended(self, name: str) -> None:
        """Ends a phase, and begins the next."""
        cpu_s = time.process_time() - self._began_s
        sys.stdout.write(f"| {name} | {cpu_s:.1f} | {self._loop.longest_s * 1000:.1f} |\n")
        sys.stdout.flush()
        self._loop.longest_s, self._began_s = 0.0, time.process_time()


def pieces(records: Sequence[Record]) -> list[bytes]:
    """Returns the batches of a snapshot with these records."""
    image = Image.empty(CLUSTER).apply(Batch(base_offset=0, leader_epoch=1, records=tuple(records)))
    return list(snapshot_pieces(image, SNAPSHOT, 0))


def snapshot(topics: int) -> Iterator[bytes]:
    """Returns the batches of a snapshot. One topic is encoded, the others are copies with another name and id."""
    brokers = [
        RegisterBrokerRecord(
            broker_id=broker_id,
            incarnation_id=bytes(16),
            broker_epoch=broker_id,
            end_points=(BrokerEndpoint(name="PLAINTEXT", host="127.0.0.1", port=9092),),
            features=FEATURES,
            fenced=False,
            log_dirs=(bytes([1] * 16),),
        )
        for broker_id in BROKERS
    ]
    levels = [FeatureLevelRecord(name=f.name, feature_level=f.max_supported_version) for f in FEATURES]
    header, *first, footer = pieces([*levels, *brokers])
    yield header
    offset = 1
    for batch in first:
        yield with_offset_and_epoch(batch, offset, SNAPSHOT.epoch)
        offset += len(levels) + len(brokers)
    # The broker that will be fenced leads one topic in ten.
    templates = [
        pieces(list(topic("topic-000000", TEMPLATE_ID, (leader, 2, 3), leaders=(leader,))))[1:-1]
        for leader in (FENCED, *[1] * 9)
    ]
    for number in range(topics):
        for index, template in enumerate(templates[number % len(templates)]):
            named = template.replace(TEMPLATE_ID, number.to_bytes(16)).replace(b"topic-000000", b"topic-%06d" % number)
            named = named[:17] + struct.pack(">I", crc32c(named[21:])) + named[21:]
            yield with_offset_and_epoch(named, offset, SNAPSHOT.epoch)
            offset += 100 if index < PARTITIONS // 100 else 1
    yield with_offset_and_epoch(footer, offset, SNAPSHOT.epoch)


def prepare(folder: Path, topics: int) -> None:
    """Writes the directory of a controller that has a snapshot and no log after it."""
    storage = FileStorage(folder, cluster_id=CLUSTER, node_id=NODE, voters=(NODE,))
    storage.write_election_state(ElectionState(leader_epoch=1))
    position = 0
    for piece in snapshot(topics):
        storage.write_snapshot_chunk(SNAPSHOT, position, piece)
        position += len(piece)
    storage.install_snapshot(SNAPSHOT)
    storage.close()


async def write(controller: Controller, api_key: ApiKey, version: int, body: dict[str, Any]) -> None:
    """Sends a write to the controller."""
    request = WriteRequest(api_key=api_key, api_version=version, body=body, client=ANONYMOUS_CLIENT, broker_id=1)
    await controller.write(request)


def new_topics(prefix: str, count: int) -> dict[str, Any]:
    """Returns the body of a CreateTopics."""
    new = {"num_partitions": 1, "replication_factor": 3, "assignments": [], "configs": []}
    return {"topics": [{"name": f"{prefix}-{n}", **new} for n in range(count)], "timeout_ms": 1, "validate_only": False}


async def some_writes(controller: Controller, prefix: str) -> None:
    """Creates topics, alters configurations, and adds partitions to topics with many."""
    for number in range(WRITES // 4):
        await write(controller, ApiKey.CREATE_TOPICS, 7, new_topics(f"{prefix}-{number}", 1))
        name = f"topic-{number % 10:06d}"
        change = {"name": "retention.ms", "config_operation": 0, "value": str(1000 + number)}
        altered = {
            "resources": [{"resource_type": 2, "resource_name": name, "configs": [change]}],
            "validate_only": False,
        }
        await write(controller, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, altered)
        count = len(controller.image.topics.by_name[name].partitions) + 1
        grown = {
            "topics": [{"name": name, "count": count, "assignments": None}],
            "timeout_ms": 1,
            "validate_only": False,
        }
        await write(controller, ApiKey.CREATE_PARTITIONS, 3, grown)


async def measure(folder: Path) -> None:
    """Runs a controller through all phases."""
    phases = Phases()
    failures: list[BaseException] = []
    network = Network(CLUSTER, {NODE: ("127.0.0.1", 0)})
    host = ReplicaHost(
        QuorumSettings(node_id=NODE, voters=(NODE,)),
        network,
        lambda: FileStorage(folder, cluster_id=CLUSTER, node_id=NODE, voters=(NODE,)),
        blocks=True,
        elect_immediately=True,
    )
    log = await host.start(lambda _, error: failures.append(error))
    defaults = TopicDefaults(num_partitions=1, replication_factor=3)
    controller = Controller(
        log, CLUSTER, defaults, FEATURES, noop_interval_ms=500, session_timeout_ms=SESSION_TIMEOUT_MS
    )
    running = asyncio.create_task(controller.run())
    while not controller.is_active:  # noqa: ASYNC110 -- the controller has no event for it
        await asyncio.sleep(0.05)
    phases.ended("load a snapshot")
    await some_writes(controller, "before")
    phases.ended(f"{WRITES} writes")
    await write(controller, ApiKey.CREATE_TOPICS, 7, new_topics("many", TOPICS_MAX))
    phases.ended(f"one CreateTopics of {TOPICS_MAX} topics")
    rounds = 0
    while (await log_snapshot(host)) == SNAPSHOT:
        await some_writes(controller, f"meanwhile-{rounds}")
        rounds += 1
    phases.ended(f"write a snapshot, and {rounds * WRITES} writes")
    await controller.heartbeat(FENCED, FENCED, 0, shutting_down=True)
    phases.ended("fence a broker that leads a tenth")
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    await log.close()
    assert not failures, failures


async def log_snapshot(host: ReplicaHost) -> SnapshotId | None:
    """Returns the latest snapshot of the controller."""
    return await host.driver.storage.run(lambda storage: storage.latest_snapshot)


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.leader_turns", description=main.__doc__)
    parser.add_argument("--partitions", type=int, default=1_000_000)
    partitions = parser.parse_args(arguments).partitions
    memory.release_startup_memory()
    sys.stdout.write(f"| {partitions:,} partitions | CPU s | longest iteration ms |\n|---|---|---|\n")
    with tempfile.TemporaryDirectory() as folder:
        prepare(Path(folder), partitions // PARTITIONS)
        with asyncio.Runner(loop_factory=Loop) as runner:
            runner.run(measure(Path(folder)))


if __name__ == "__main__":
    main()
