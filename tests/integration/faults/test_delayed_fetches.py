"""A deposed controller that gets its followers' last fetches late makes no read stale at level `linearizable`."""

import asyncio
from contextlib import suppress

import pytest
from kio.schema.describe_quorum.v1 import DescribeQuorumResponse
from kio.schema.errors import ErrorCode

from tests.support.kafka.offsets import DESCRIBE_QUORUM
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.workload.exchange import FRESH, STALE
from tests.support.workload.topics import read_topics, write_topics

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(600)]

DELAYS_MS = (2100, 2250)
"""Of what each follower sends to the leader: just above ``controller.quorum.fetch.timeout.ms``."""
ELECTIONS_MAX = 15
DECEPTIONS = 3
"""In so many elections the deposed leader has to show recent fetches after its successor's write."""
RECENT_MS = 800
POLL_S = 0.02


async def test_no_read_misses_the_successors_write(kafka, topic_name):
    settings = {"consistency": {"level": "linearizable"}}
    deceptions = 0
    with await asyncio.to_thread(SidecarProcess, kafka.bootstrap, settings=settings) as sidecar:
        for number in range(ELECTIONS_MAX):
            deceives, direct, proxied = await election(kafka, sidecar, f"{topic_name}-{number}")
            assert STALE not in proxied
            deceptions += deceives and STALE in direct
            if deceptions == DECEPTIONS:
                return
    pytest.fail(f"only {deceptions} of {ELECTIONS_MAX} deposed leaders seemed to be followed")


async def election(kafka, sidecar, topic):
    """Deposes the leader, and creates a topic at its successor.

    Returns:
        Whether the deposed leader then seemed to be followed, and the judgements of the reads since the write: the
        direct ones, and those through the sidecar.
    """
    await asyncio.to_thread(kafka.heal)
    head = await asyncio.to_thread(kafka.head)
    followers = [node_id for node_id in kafka.controllers if node_id != head.leader_id]
    written = asyncio.Event()
    addresses = [kafka.brokers[1], sidecar.nodes[1]]
    async with asyncio.TaskGroup() as tasks:
        # Two readers for each address, because a read that was held before the write would miss the moment.
        readers = [tasks.create_task(judgements(address, topic, written)) for address in addresses]
        latecomers = [tasks.create_task(after(written, judgements(address, topic, written))) for address in addresses]
        for follower, delay_ms in zip(followers, DELAYS_MS, strict=True):
            kafka.delay_between(follower, head.leader_id, delay_ms)
        await create_at_successor([kafka.controllers[node_id] for node_id in followers], topic)
        written.set()
        deceives = await seems_followed(kafka.brokers[2], head.leader_epoch)
        await asyncio.to_thread(kafka.heal)
    direct, proxied = (first.result() + second.result() for first, second in zip(readers, latecomers, strict=True))
    return deceives, direct, proxied


async def after(event, work):
    await event.wait()
    return await work


async def create_at_successor(controllers, topic):
    """Asks the controllers themselves, because the brokers stay with the deposed leader."""
    write = write_topics([topic])
    while True:
        for address in controllers:
            async with await RawConnection.open(address) as connection:
                (error,) = write.errors(await connection.ask(write.request, write.response_type))
            if error in (ErrorCode.none, ErrorCode.topic_already_exists):
                return
        await asyncio.sleep(POLL_S)


async def seems_followed(broker, leader_epoch):
    """Returns whether the leader of this epoch reports a recent fetch at any time before it steps down."""
    found = False
    with suppress(OSError, RawClientError):
        async with await RawConnection.open(broker) as connection:
            while True:
                response = await connection.ask(DESCRIBE_QUORUM, DescribeQuorumResponse)
                quorum = response.topics[0].partitions[0] if response.topics else None
                if quorum is None or quorum.error_code is not ErrorCode.none or quorum.leader_epoch != leader_epoch:
                    break
                voters = {voter.replica_id: voter for voter in quorum.current_voters}
                now_ms = voters.pop(quorum.leader_id).last_caught_up_timestamp
                found |= any(now_ms - voter.last_fetch_timestamp < RECENT_MS for voter in voters.values())
                await asyncio.sleep(POLL_S)
    return found


async def judgements(address, topic, written):
    """Reads until the topic is there; returns the judgements of the reads that were sent after the write."""
    read = read_topics([topic])
    found = []
    while FRESH not in found:
        with suppress(OSError, RawClientError):
            async with await RawConnection.open(address) as connection:
                while FRESH not in found:
                    counts = written.is_set()
                    judgement = read.judge(await connection.ask(read.request, read.response_type))
                    if counts:
                        found.append(judgement)
                    await asyncio.sleep(POLL_S)
    return found
