"""Changes that the controller commits in several batches: new topics, and brokers that are fenced or unregistered."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest

from tests.support.controller import Cluster
from tests.support.waiting import until
from tidegate.backend.metadata.writes import registrations, write
from tidegate.backend.net.quorum import turns
from tidegate.backend.raft.interfaces import NotLeader
from tidegate.codec.api_keys import ApiKey


async def begun(cluster: Cluster, change: Coroutine[Any, Any, Any]) -> "asyncio.Task[Any]":
    """Start a change, and return once its first batch is proposed."""
    before = cluster.controller.image.highest_offset
    task = asyncio.create_task(change)
    while cluster.controller.image.highest_offset == before:  # noqa: ASYNC110 - the controller has no event for it
        await asyncio.sleep(0)
    return task


async def test_writes_wait_until_a_broker_is_fenced(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    before = cluster.quorum.log.high_watermark
    stopping = await begun(cluster, cluster.heartbeat(1, shutting_down=True))
    await asyncio.gather(stopping, cluster.create("later"))
    assert await cluster.batches_from(before) == [1, 1, 1, 3]
    assert cluster.leaders("both") == cluster.leaders("later") == [2, 2]


async def test_many_topics_are_created_in_several_turns(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    monkeypatch.setattr(turns, "TURN_S", 0)
    await cluster.open(1)
    before = cluster.quorum.log.high_watermark
    creating = asyncio.create_task(cluster.create("a", "b", "c"))
    names = {frozenset[str]()}
    while not creating.done():
        names.add(frozenset(cluster.controller.image.topics.by_name))
        await asyncio.sleep(0)
    assert names == {frozenset(), frozenset("a"), frozenset("ab"), frozenset("abc")}
    assert await cluster.batches_from(before) == [3, 3, 3]


async def test_topics_are_complete_if_the_leadership_is_lost(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    await cluster.open(1)
    former = cluster.controller._active
    creating = await begun(cluster, cluster.create("a", "b", "c"))
    cluster.quorum.driver.resign()
    with pytest.raises(NotLeader):
        await creating
    await until(lambda: cluster.controller._active not in (None, former))
    assert {len(topic.partitions) for topic in cluster.controller.image.topics.by_name.values()} <= {2}
    assert "c" not in cluster.controller.image.topics.by_name


async def test_broker_is_unregistered_in_several_batches(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    before = cluster.quorum.log.high_watermark
    await cluster.write(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 1})
    assert await cluster.batches_from(before) == [1, 1, 2]
    assert cluster.leaders("both") == [2, 2]


async def test_fencing_continues_after_its_caller_has_given_up(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    stopping = await begun(cluster, cluster.heartbeat(1, shutting_down=True))
    stopping.cancel()
    await asyncio.wait([stopping])
    await cluster.create("later")
    assert cluster.controller.image.cluster.brokers[1].fenced
    assert cluster.leaders("both") == [2, 2]


async def test_next_controller_completes_a_fencing(cluster: Cluster) -> None:
    await cluster.open(1, 2)
    await cluster.create("both", replicas=2)
    (first, *_) = registrations.fence(cluster.controller.image, 1)
    await cluster.controller.append([first])
    former = cluster.controller._active
    cluster.quorum.driver.resign()
    await until(lambda: cluster.controller._active not in (None, former))
    assert cluster.controller.image.cluster.brokers[1].fenced
    cluster.let_session_expire(1)
    await until(lambda: cluster.leaders("both") == [2, 2])


async def test_heartbeat_returns_while_unfencing(cluster, monkeypatch):
    await cluster.open(1, 2)
    await cluster.create(*"abcdefghij", replicas=2)
    await cluster.heartbeat(1, shutting_down=True)
    await cluster.register(1)
    monkeypatch.setattr(write, "RECORDS_PER_BATCH", 1)
    monkeypatch.setattr("tidegate.backend.net.controller.controller.UNFENCE_WAIT_S", 0)
    assert await cluster.heartbeat(1)
    await until(lambda: not cluster.controller.image.cluster.brokers[1].fenced)


async def test_unfencing_pauses_without_records(cluster, monkeypatch):
    await cluster.open(1)
    await cluster.create(*(f"topic-{number}" for number in range(50)))
    await cluster.register(1)
    monkeypatch.setattr(turns, "TURN_S", 0)
    unfencing = asyncio.create_task(cluster.heartbeat(1))
    for _ in range(50):
        await asyncio.sleep(0)
    assert cluster.controller.image.cluster.brokers[1].fenced
    await unfencing
    await until(lambda: not cluster.controller.image.cluster.brokers[1].fenced)
