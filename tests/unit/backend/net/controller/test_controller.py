"""The controller: activation and resignation, write order, validation before the commit, and fencing."""

import asyncio

import pytest

from tests.support.controller import LOG_DIR, TIMEOUT_S, Cluster
from tests.support.waiting import until
from tidegate.backend.metadata.image.errors import ReplayError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    Batch,
    BrokerRegistrationChangeRecord,
    DelegationTokenRecord,
    NoOpRecord,
    Record,
    RemoveDelegationTokenRecord,
    RemoveTopicRecord,
)
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.backend.net.controller import controller as controller_module
from tidegate.backend.net.controller.active_controller import NotRegistered, StaleBrokerEpoch
from tidegate.backend.net.listener.security import Security
from tidegate.backend.net.quorum import snapshots as snapshots_module
from tidegate.backend.raft.interfaces import NotLeader


async def test_log_starts_with_feature_levels(cluster: Cluster) -> None:
    assert dict(cluster.controller.image.features.items()) == {"metadata.version": 33}


async def test_write_is_committed_before_the_response(cluster: Cluster) -> None:
    await cluster.open(1)
    before = cluster.quorum.log.high_watermark
    assert await cluster.create("orders") == 0
    assert len(cluster.leaders("orders")) == 2
    assert cluster.quorum.log.high_watermark == before + 3
    observed = Image.empty("cluster-a")
    for batch in (await cluster.quorum.log.fetch(0, 10_000)).batches:
        observed = observed.apply(
            Batch(base_offset=batch.base_offset, leader_epoch=batch.leader_epoch, records=batch.records)
        )
    assert observed.topics.by_name["orders"] == cluster.controller.image.topics.by_name["orders"]
    assert observed.highest_offset == cluster.controller.image.highest_offset


async def test_write_without_changes_commits_nothing(cluster: Cluster) -> None:
    await cluster.open(1)
    await cluster.create("orders")
    before = cluster.quorum.log.high_watermark
    assert await cluster.create("orders") == 36
    assert await cluster.create("bills", validate_only=True) == 0
    assert cluster.quorum.log.high_watermark == before


async def test_concurrent_writes_are_serialized(cluster: Cluster) -> None:
    await cluster.open(1)
    codes = await asyncio.gather(*(cluster.create("orders") for _ in range(5)))
    assert sorted(codes) == [0, 36, 36, 36, 36]


async def test_invalid_record_is_not_committed(cluster: Cluster) -> None:
    await cluster.open(1)
    before = cluster.quorum.log.high_watermark
    with pytest.raises(ReplayError):
        await cluster.controller.append([RemoveTopicRecord(topic_id=LOG_DIR)])
    assert cluster.quorum.log.high_watermark == before
    assert await cluster.create("orders") == 0


async def test_broker_is_fenced_until_it_replays_its_registration(cluster: Cluster) -> None:
    await cluster.register(1)
    epoch = cluster.epochs[1]
    registered = cluster.controller.image.cluster.brokers[1]
    assert (registered.broker_epoch, registered.fenced) == (epoch, True)
    assert await cluster.create("orders") == 38
    assert await cluster.controller.heartbeat(1, epoch, epoch - 1, shutting_down=False)
    assert not await cluster.controller.heartbeat(1, epoch, epoch, shutting_down=False)
    assert await cluster.create("orders") == 0


async def test_unfencing_is_committed_before_heartbeat_response(cluster: Cluster) -> None:
    await cluster.register(1)
    before = cluster.quorum.log.high_watermark
    await cluster.controller.heartbeat(1, cluster.epochs[1], cluster.epochs[1], shutting_down=False)
    assert cluster.quorum.log.high_watermark == before + 1


async def test_stale_broker_epoch_heartbeat_changes_nothing(cluster: Cluster) -> None:
    await cluster.open(1)
    former = cluster.epochs[1]
    await cluster.register(1)
    before = cluster.quorum.log.high_watermark
    with pytest.raises(StaleBrokerEpoch):
        await cluster.controller.heartbeat(1, former, before, shutting_down=False)
    with pytest.raises(NotRegistered):
        await cluster.controller.heartbeat(2, former, before, shutting_down=False)
    assert cluster.quorum.log.high_watermark == before


async def test_resigned_controller_rejects_writes_until_active_again(cluster: Cluster) -> None:
    await cluster.open(1)
    former = cluster.quorum.log.leader_epoch
    pending = asyncio.create_task(cluster.create("orders"))
    await asyncio.sleep(0)
    cluster.quorum.driver.resign()
    await asyncio.wait([pending])
    was_lost = isinstance(pending.exception(), NotLeader)
    async with asyncio.timeout(TIMEOUT_S):
        await cluster.quorum.log.leadership_lost(former)
        # The controller is notified in the same iteration of the loop.
        await asyncio.sleep(0.001)
        with pytest.raises(NotLeader):
            await cluster.create("bills")
        await cluster.wait_until_active()
    assert cluster.quorum.log.leader_epoch > former
    assert ("orders" in cluster.controller.image.topics.by_name) or was_lost
    assert await cluster.create("bills") == 0
    assert not cluster.controller.image.cluster.brokers[1].fenced


async def test_controlled_shutdown_moves_leaders(cluster: Cluster) -> None:
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    await cluster.create("one", replicas=1)
    only = cluster.leaders("one")
    assert sorted(set(cluster.leaders("both"))) == [1, 2]
    assert await cluster.heartbeat(1, shutting_down=True)
    assert cluster.leaders("both") == [2, 2]
    assert cluster.leaders("one") == [-1 if leader == 1 else leader for leader in only]
    await cluster.register(1)
    await cluster.heartbeat(1)
    assert cluster.leaders("one") == only
    both = cluster.controller.image.topics.by_name["both"].partitions
    assert [sorted(partition.isr) for partition in both] == [[1, 2], [1, 2]]


async def test_late_heartbeat_unfences_no_new_registration(cluster: Cluster) -> None:
    await cluster.open(1)
    former = cluster.epochs[1]
    outcomes = await asyncio.gather(
        cluster.register(1),
        cluster.controller.heartbeat(1, former, former, shutting_down=False),
        return_exceptions=True,
    )
    assert isinstance(outcomes[1], StaleBrokerEpoch)
    assert cluster.controller.image.cluster.brokers[1].fenced


async def test_restart_changes_no_partition(cluster):
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    before = cluster.controller.image
    await cluster.open(1, 2)
    assert cluster.controller.image.highest_offset == before.highest_offset + 4
    assert cluster.controller.image.topics == before.topics
    assert len(cluster.controller.image.cluster.alive()) == 2


async def test_failed_restart_moves_leaders(cluster):
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    await cluster.register(1)
    cluster.let_session_expire(1)
    await until(lambda: cluster.leaders("both") == [2, 2])


async def test_crash_loop_moves_leaders(cluster):
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    await cluster.register(1)
    await cluster.register(1)
    assert cluster.controller.image.cluster.brokers[1].broker_epoch == cluster.epochs[1]
    assert cluster.leaders("both") == [2, 2]


async def test_repeated_registration_keeps_the_broker_epoch(cluster: Cluster) -> None:
    await cluster.register(1, LOG_DIR)
    epoch = cluster.epochs[1]
    await cluster.heartbeat(1)
    await cluster.register(1, LOG_DIR)
    assert cluster.epochs[1] == epoch
    assert not cluster.controller.image.cluster.brokers[1].fenced


async def wait_for_record(cluster: Cluster, kind: type[Record], offset: int | None = None) -> Record:
    """The next committed record of a type, from an offset or from now on."""
    log = cluster.quorum.log
    offset = log.high_watermark if offset is None else offset
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            for batch in (await log.fetch(offset, 100)).batches:
                for record in batch.records:
                    if isinstance(record, kind):
                        return record
                offset = batch.last_offset + 1


async def test_noop_records_are_written_periodically() -> None:
    async with Cluster(noop_interval_ms=1) as cluster:
        assert await wait_for_record(cluster, NoOpRecord) == NoOpRecord()


async def test_only_expired_delegation_tokens_are_removed() -> None:
    tokens = [
        DelegationTokenRecord(
            owner="User:ann",
            requester="User:ann",
            renewers=(),
            issue_timestamp=0,
            max_timestamp=end,
            expiration_timestamp=end,
            token_id=name,
        )
        for name, end in (("over", 1), ("alive", 1 << 62))
    ]
    async with Cluster(security=Security(tokens=TokenSettings(secret="s"))) as cluster:
        written = await cluster.controller.append(tokens)
        removed = await wait_for_record(cluster, RemoveDelegationTokenRecord, written)
        assert removed == RemoveDelegationTokenRecord(token_id="over")
        assert list(cluster.controller.image.tokens.by_id) == ["alive"]


async def test_broker_without_heartbeats_is_fenced(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(controller_module, "SESSION_CHECKS_PER_TIMEOUT", 6000)
    async with Cluster(session_timeout_ms=60_000) as cluster:
        await cluster.open(1, 2)
        active = cluster.controller._active
        assert active is not None
        for broker_id in (1, 2):
            active.last_heartbeat_s[broker_id] -= 3600
        await cluster.heartbeat(1)
        await wait_for_record(cluster, BrokerRegistrationChangeRecord)
        fenced = {broker.broker_id: broker.fenced for broker in cluster.controller.image.cluster.registered()}
    assert fenced == {1: False, 2: True}
    assert caplog.messages == ["broker 2 fenced: no heartbeat for 60000 ms"]


async def test_suspended_process_fences_no_broker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller_module, "SESSION_CHECKS_PER_TIMEOUT", 6000)
    async with Cluster(session_timeout_ms=60_000) as cluster:
        await cluster.open(1)
        loop = asyncio.get_running_loop()
        times: list[float] = []

        def an_hour_later() -> float:
            times.append(loop.time() + 3600)
            return times[-1]

        monkeypatch.setattr(controller_module, "_now_s", an_hour_later)
        await until(lambda: len(times) > 2)
        assert not cluster.controller.image.cluster.brokers[1].fenced


async def test_log_is_truncated_to_a_snapshot(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots_module, "SNAPSHOT_RECORDS", 3)
    await cluster.open(1)
    async with asyncio.timeout(TIMEOUT_S):
        while (fetched := await cluster.quorum.log.fetch(0, 100)).snapshot is None:
            await cluster.heartbeat(1)
            await cluster.controller.append([NoOpRecord()])
    assert fetched.snapshot.content.highest_offset == fetched.snapshot.end_offset - 1
    assert fetched.snapshot.content.cluster.brokers[1].broker_id == 1
