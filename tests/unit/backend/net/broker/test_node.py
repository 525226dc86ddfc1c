"""The lifecycle of a broker: start, lag, two-step publication, snapshots and restart."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import Final

import pytest

from tests.support.state_client import StateClient
from tidegate.backend import cluster as backend_cluster
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Batch, NoOpRecord, UnregisterBrokerRecord
from tidegate.backend.net.broker import node as broker_module
from tidegate.backend.net.broker.replay import Delay
from tidegate.backend.net.controller.active_controller import Registration
from tidegate.backend.net.quorum import snapshots as snapshots_module
from tidegate.backend.storage.storage import DiskStorage
from tidegate.codec.api_keys import ApiKey

TIMEOUT_S: Final = 60


@pytest.fixture
async def cluster() -> AsyncIterator[Backend]:
    """One controller and two brokers, without NoOpRecords."""
    async with Backend(embedded(controllers=1, brokers=2, noop_interval_ms=0)) as backend:
        yield backend


async def commit(cluster: Backend, records: int = 1) -> int:
    """Commit NoOpRecords; returns the offset of the last."""
    return await cluster.controller.append([NoOpRecord()] * records)


async def reach(cluster: Backend, node_id: int, offset: int, *, effect: bool = False) -> None:
    publication = cluster.broker(node_id).publication
    async with asyncio.timeout(TIMEOUT_S):
        await (publication.wait_effective(offset) if effect else publication.wait_published(offset))


def image_of(cluster: Backend, node_id: int) -> Image:
    return cluster.broker(node_id).publication.image


async def test_broker_serves_once_its_image_shows_it_unfenced(cluster: Backend) -> None:
    for node_id in (1, 2):
        image = image_of(cluster, node_id)
        assert cluster.broker(node_id).is_serving
        assert [broker.broker_id for broker in image.cluster.alive()] == [1, 2]
        assert image.cluster.brokers[node_id].end_points[0].port == cluster.broker(node_id).address[1]


async def test_replay_delay_affects_one_broker(cluster: Backend) -> None:
    loop = asyncio.get_running_loop()
    cluster.broker(2).replay_delay_ms = 3_600_000
    began = loop.time()
    offset = await commit(cluster)
    await reach(cluster, 1, offset)
    assert image_of(cluster, 2).highest_offset == offset - 1
    cluster.broker(2).replay_delay_ms = 100
    await reach(cluster, 2, offset)
    assert loop.time() - began >= 0.1


async def test_shorter_delay_applies_to_queued_batches(cluster: Backend) -> None:
    cluster.broker(2).replay_delay_ms = 3_600_000
    offset = await commit(cluster)
    await reach(cluster, 1, offset)
    cluster.broker(2).replay_delay_ms = (1, 2)
    await reach(cluster, 2, offset)
    assert cluster.broker(2).replay_delay_ms == Delay(1, 2)


async def test_paused_broker_replays_nothing_until_resumed(cluster: Backend) -> None:
    cluster.broker(2).paused = True
    before = image_of(cluster, 2).highest_offset
    for _ in range(3):
        offset = await commit(cluster)
    await reach(cluster, 1, offset)
    assert image_of(cluster, 2).highest_offset == before
    cluster.broker(2).paused = False
    assert not cluster.broker(2).paused
    await reach(cluster, 2, offset)


async def test_next_image_waits_until_published_one_is_effective(cluster: Backend) -> None:
    cluster.broker(2).publish_delay_ms = 3_600_000
    first = await commit(cluster)
    await reach(cluster, 2, first)
    second = await commit(cluster)
    await reach(cluster, 1, second, effect=True)
    publication = cluster.broker(2).publication
    assert (publication.offset, publication.effective.highest_offset) == (first, first - 1)
    cluster.broker(2).publish_delay_ms = 0
    await reach(cluster, 2, second, effect=True)
    assert cluster.broker(2).publish_delay_ms == 0


async def test_lagging_broker_pauses_fetch_and_loads_snapshot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(snapshots_module, "SNAPSHOT_RECORDS", 50)
    monkeypatch.setattr(backend_cluster, "DiskStorage", partial(DiskStorage, segment_bytes=1000))
    async with Backend(embedded(controllers=1, brokers=2, noop_interval_ms=0)) as cluster:
        await cluster.broker(2).stop()
        for _ in range(100):
            await reach(cluster, 1, await commit(cluster, 2))
        monkeypatch.setattr(broker_module, "QUEUED_RECORDS_MAX", 5)
        monkeypatch.setattr(broker_module, "FETCH_RECORDS_MAX", 2)
        await cluster.start_broker(2)
        run = cluster.broker(2)._run
        assert run is not None
        assert run.quorum_access is not None
        assert (await run.quorum_access.log.fetch(0, 1)).snapshot is not None
        cluster.broker(2).paused = True
        for _ in range(20):
            offset = await commit(cluster)
            await reach(cluster, 1, offset)
        cluster.broker(2).paused = False
        await reach(cluster, 2, offset)
        assert image_of(cluster, 2) == image_of(cluster, 1)


async def test_restarted_broker_keeps_port_and_gets_new_epoch(cluster: Backend) -> None:
    address = cluster.broker(2).address
    epoch = image_of(cluster, 1).cluster.brokers[2].broker_epoch
    await cluster.broker(2).stop()
    await reach(cluster, 1, cluster.head_offset)
    assert [broker.broker_id for broker in image_of(cluster, 1).cluster.alive()] == [1]
    assert cluster.reasons() == ["broker 2 is not serving"]
    await cluster.start_broker(2)
    assert cluster.broker(2).address == address
    assert image_of(cluster, 2).cluster.brokers[2].broker_epoch > epoch
    assert cluster.reasons() == []


async def test_delays_apply_only_after_startup(cluster: Backend) -> None:
    broker = cluster.broker(2)
    broker.replay_delay_ms = 3_600_000
    await broker.stop()
    async with asyncio.timeout(TIMEOUT_S):
        await cluster.start_broker(2)
    offset = await commit(cluster)
    await reach(cluster, 1, offset)
    assert image_of(cluster, 2).highest_offset < offset


async def test_uncontrolled_stop_does_not_fence_broker(cluster: Backend) -> None:
    await cluster.broker(2).stop(controlled=False)
    assert not cluster.controller.image.cluster.brokers[2].fenced


async def test_broker_sends_heartbeats(cluster: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    heartbeats: asyncio.Queue[int] = asyncio.Queue()
    controller = cluster.controller
    heartbeat = controller.heartbeat

    async def recorded(broker_id: int, broker_epoch: int, image_offset: int, *, shutting_down: bool) -> bool:
        heartbeats.put_nowait(broker_id)
        return await heartbeat(broker_id, broker_epoch, image_offset, shutting_down=shutting_down)

    await cluster.broker(2).stop()
    monkeypatch.setattr(broker_module, "HEARTBEAT_INTERVAL_MS", 1)
    monkeypatch.setattr(controller, "heartbeat", recorded)
    await cluster.start_broker(2)
    while not heartbeats.empty():
        heartbeats.get_nowait()
    assert await asyncio.wait_for(heartbeats.get(), TIMEOUT_S) == 2


async def test_unregistered_broker_registers_again(cluster: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    former = image_of(cluster, 1).cluster.brokers[2].broker_epoch
    await cluster.broker(2).stop()
    monkeypatch.setattr(broker_module, "HEARTBEAT_INTERVAL_MS", 1)
    await cluster.start_broker(2)
    epoch = cluster.controller.image.cluster.brokers[2].broker_epoch
    offset = await cluster.controller.append([UnregisterBrokerRecord(broker_id=2, broker_epoch=epoch)])
    async with asyncio.timeout(TIMEOUT_S):
        while (
            new_registration := image_of(cluster, 1).cluster.brokers.get(2)
        ) is None or new_registration.broker_epoch < offset:
            await reach(cluster, 1, image_of(cluster, 1).highest_offset + 1)
    assert new_registration.broker_epoch > offset > former


async def test_replaced_broker_process_makes_cluster_unready(
    cluster: Backend, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await cluster.broker(2).stop()
    monkeypatch.setattr(broker_module, "HEARTBEAT_INTERVAL_MS", 1)
    await cluster.start_broker(2)
    registration = cluster.controller.image.cluster.brokers[2]
    new_registration = Registration(
        broker_id=2, incarnation_id=bytes(16), end_points=registration.end_points, log_dir=bytes(16), features=()
    )
    await cluster.controller.register(new_registration)
    await asyncio.wait_for(cluster.failed.wait(), TIMEOUT_S)
    assert cluster.reasons() == ["broker 2: heartbeat has failed"]
    assert "another process has registered as broker 2" in caplog.text


async def test_failed_task_is_logged_and_makes_cluster_unready(
    cluster: Backend, caplog: pytest.LogCaptureFixture
) -> None:
    run = cluster.broker(2)._run
    assert run is not None
    run.publication.image = Image.empty("another").apply(
        Batch(base_offset=10_000, leader_epoch=1, records=(NoOpRecord(),))
    )
    await commit(cluster)
    await asyncio.wait(run._tasks, timeout=TIMEOUT_S, return_when=asyncio.FIRST_EXCEPTION)
    await asyncio.sleep(0)
    assert cluster.reasons() == ["broker 2: replay has failed"]
    assert "unexpected, please report: broker 2: replay" in caplog.text


async def test_stopping_broker_stays_fenced(monkeypatch):
    monkeypatch.setattr("tidegate.backend.net.broker.node.HEARTBEAT_INTERVAL_MS", 1)
    monkeypatch.setattr("tidegate.backend.metadata.writes.write.RECORDS_PER_BATCH", 1)
    request = {"topics": [{"name": "orders", "num_partitions": 100, "replication_factor": 2}]}
    async with (
        Backend(embedded(controllers=1, brokers=2)) as backend,
        await StateClient.open(backend.broker(1).address) as client,
    ):
        assert (await client.ask(ApiKey.CREATE_TOPICS, 7, request)).errors() == {0}
        await backend.broker(2).stop()
        # A write waits for all changes of brokers before it.
        await client.ask(ApiKey.CREATE_TOPICS, 7, request)
        assert backend.controller.image.cluster.brokers[2].fenced
