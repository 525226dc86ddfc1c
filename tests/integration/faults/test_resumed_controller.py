"""A deposed controller that is resumed after a suspension makes no read stale that has to start at the head."""

import asyncio
from contextlib import suppress

import pytest
from kio.schema.errors import ErrorCode

from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import RawClientError, RawConnection, ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.workload.exchange import FRESH, STALE, Judgement
from tests.support.workload.topics import read_topics, write_topics

pytestmark = pytest.mark.kafka

STARTED = 1
READS = 50
TIMEOUT_S = 5.0
"""Of one attempt: a request that a suspended controller got is never answered."""


@pytest.mark.parametrize(
    "consistency", [{"level": "linearizable"}, {"scope": "connection"}], ids=["linearizable", "new sessions"]
)
async def test_a_broker_that_starts_during_the_suspension_makes_no_read_stale(
    kafka: KafkaCluster, topic_name: str, consistency: dict[str, str]
) -> None:
    """Only the broker that starts finds the new controller; the others stay with the suspended one."""
    settings = {"consistency": consistency}
    with await asyncio.to_thread(SidecarProcess, kafka.bootstrap, settings=settings) as sidecar:
        deposed = await asyncio.to_thread(kafka.active_controller)
        others = [node_id for node_id in kafka.controllers if node_id != deposed]
        await asyncio.to_thread(kafka.kill, STARTED)
        await asyncio.to_thread(kafka.hold, [(b, c) for b in kafka.brokers if b != STARTED for c in others])
        await asyncio.to_thread(kafka.stop, deposed)
        await asyncio.to_thread(kafka.start, STARTED)
        await asyncio.to_thread(
            kafka.wait_until, lambda: creates(kafka.brokers[STARTED], topic_name), "the new controller creates no topic"
        )
        await asyncio.to_thread(kafka.resume, deposed)
        found = await asyncio.gather(*(judgements(address, topic_name) for address in sidecar.nodes.values()))
        assert STALE not in [judgement for each in found for judgement in each]


def creates(address: Address, topic_name: str) -> bool:
    """Whether the topic exists now, according to a controller."""
    write = write_topics([topic_name])
    with suppress(OSError, RawClientError):
        (error,) = write.errors(ask_once(address, write.request, write.response_type, timeout_s=TIMEOUT_S))
        return error in (ErrorCode.none, ErrorCode.topic_already_exists)
    return False


async def judgements(address: Address, topic_name: str) -> list[Judgement]:
    """Of reads through the sidecar, until `READS` of them were fresh; errors in between do not count."""
    read, found = read_topics([topic_name]), list[Judgement]()
    while found.count(FRESH) < READS:
        with suppress(OSError, RawClientError):
            async with await RawConnection.open(address) as connection:
                found.append(read.judge(await connection.ask(read.request, read.response_type)))
    return found
