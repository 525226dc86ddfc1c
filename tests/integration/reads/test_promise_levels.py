"""Levels and scopes on real Kafka: each guarantees what is documented, and no more.

The login of all readers pins them to the lagging broker, so their reads are fresh only if they are held.
"""

import asyncio
import secrets
import time
from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin, RawConnection
from tests.support.sidecar import NO_BARRIER, PATIENT, SidecarProcess
from tests.support.workload import KINDS, Result, Tally
from tests.support.workload.exchange import Verdict
from tests.support.workload.kinds import CreateTopic
from tests.support.workload.spread import login_settings, run_spread

pytestmark = pytest.mark.kafka

ALICE = PlainLogin.of("alice", pinned=True)
LAG_MS = 1000
ROUNDS = 30
COPIES = 10
SCOPE_ROUNDS = 4
SCOPE_COPIES = 10
SEEN_AT_ONCE = ("create_topic", "alter_topic_config", "alter_client_quota")
KINDS_HERE = [kind for kind in KINDS if kind.name in SEEN_AT_ONCE]


def sidecar_for(cluster: KafkaCluster, folder: Path, **consistency: Any) -> SidecarProcess:
    """Without a barrier, which would hide the level; its bursts of writes can leave a broker many seconds behind."""
    settings = login_settings(ALICE, folder) | {"consistency": {**NO_BARRIER, **PATIENT, **consistency}}
    return SidecarProcess(cluster.sasl_bootstrap, settings=settings)


async def read_at_once(nodes: Mapping[int, Address], writer: Address) -> Result:
    result = await run_spread(
        nodes, rounds=ROUNDS, copies=COPIES, kinds=KINDS_HERE, writer=writer, login=ALICE, client_id="levels"
    )
    assert not result.write_errors
    assert not result.total().errors, result.table()
    return result


def assert_stale(result: Result) -> None:
    for kind in KINDS_HERE:
        tally = result.total(kind.name)
        assert tally.reads == ROUNDS
        assert tally.stale_by(LAG_MS), result.table()


async def test_linearizable_read_shows_direct_writes(kafka: KafkaCluster, tmp_path: Path) -> None:
    await asyncio.to_thread(kafka.lag, LAG_MS)
    with sidecar_for(kafka, tmp_path, level="linearizable") as sidecar:
        result = await read_at_once(sidecar.nodes, kafka.sasl_brokers[1])
    for kind in KINDS_HERE:
        tally = result.total(kind.name)
        assert (tally.reads, tally.stale) == (ROUNDS * len(sidecar.nodes), 0), result.table()


async def test_session_read_may_miss_direct_writes(kafka: KafkaCluster, tmp_path: Path) -> None:
    with sidecar_for(kafka, tmp_path, level="session") as sidecar:
        lagging = {kafka.lagging_broker: sidecar.nodes[kafka.lagging_broker]}
        # A new session waits for the head as of its start, but for no later direct write.
        await read_at_once(lagging, kafka.sasl_brokers[1])
        await asyncio.to_thread(kafka.lag, LAG_MS)
        assert_stale(await read_at_once(lagging, kafka.sasl_brokers[1]))


async def test_eventual_read_is_as_stale_as_its_broker(kafka: KafkaCluster, tmp_path: Path) -> None:
    await asyncio.to_thread(kafka.lag, LAG_MS)
    with sidecar_for(kafka, tmp_path, level="eventual") as sidecar:
        lagging = {kafka.lagging_broker: sidecar.nodes[kafka.lagging_broker]}
        assert_stale(await read_at_once(lagging, sidecar.nodes[1]))


@pytest.mark.parametrize(
    ("scope", "promised"),
    [
        ("connection", {"same connection"}),
        ("client_id", {"same connection", "same client id"}),
        ("service", {"same connection", "same client id", "another client id"}),
    ],
)
async def test_scope_decides_which_clients_see_a_write(
    kafka: KafkaCluster, tmp_path: Path, scope: str, promised: set[str]
) -> None:
    await asyncio.to_thread(kafka.lag, LAG_MS)
    with sidecar_for(kafka, tmp_path, scope=scope) as sidecar:
        node = sidecar.nodes[kafka.lagging_broker]
        found = await asyncio.gather(*(readers_of_a_write(node, copy) for copy in range(SCOPE_COPIES)))
    reads = SCOPE_ROUNDS * SCOPE_COPIES
    for reader in ("same connection", "same client id", "another client id"):
        total = Tally()
        for tallies in found:
            total.add(tallies[reader])
        assert (total.reads, total.errors.total()) == (reads, 0), total.errors
        if reader in promised:
            assert total.stale == 0, reader
        else:
            assert total.stale_by(LAG_MS), reader


async def readers_of_a_write(node: Address, copy: int) -> dict[str, Tally]:
    """Writes on one connection and reads on three at once; returns what each reader saw."""
    client_ids = {
        "same connection": f"writer-{copy}",
        "same client id": f"writer-{copy}",
        "another client id": f"reader-{copy}",
    }
    kind = CreateTopic(f"scope-{copy}-{secrets.token_hex(4)}", SCOPE_ROUNDS, frozenset())
    tallies = {reader: Tally() for reader in client_ids}
    async with AsyncExitStack() as stack:
        connections = {
            reader: await stack.enter_async_context(await RawConnection.open(node, login=ALICE, client_id=client_id))
            for reader, client_id in client_ids.items()
        }

        async def read(reader: str, number: int, written_s: float) -> Verdict:
            asked = kind.read(number)
            judgement = asked.judge(await connections[reader].ask(asked.request, asked.response_type))
            tallies[reader].count(judgement, 0, (time.perf_counter() - written_s) * 1000)
            return judgement.verdict

        # A new session waits for the head as of its start, which the rounds must not measure.
        assert {await read(reader, 0, time.perf_counter()) for reader in connections} == {Verdict.STALE}
        tallies.update({reader: Tally() for reader in client_ids})
        for number in range(SCOPE_ROUNDS):
            write = kind.write(number)
            written_s = time.perf_counter()
            response = await connections["same connection"].ask(write.request, write.response_type)
            assert {code.name for code in write.errors(response)} == {"none"}
            await asyncio.gather(*(read(reader, number, written_s) for reader in connections))
        for cleanup in kind.cleanup():
            await connections["same connection"].ask(cleanup.request, cleanup.response_type)
    return tallies
