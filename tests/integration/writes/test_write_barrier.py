"""The write barrier on real Kafka: clients that read past the sidecar see a write once it is acknowledged.

The same writes without a barrier must leave stale reads at the late broker.
"""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.support import raw_topics
from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka_nightly
from tests.support.raw_client import TIMEOUT_S, PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.workload import KINDS, Depth, Kind, Result
from tests.support.workload.spread import login_settings, merged, run_spread

pytestmark = [pytest.mark.kafka, every_kafka_nightly]

ALICE: Final = PlainLogin.of("alice")
LAG_MS: Final = 400
ROUNDS: Final = 20
COPIES: Final = 5
TOPICS: Final = 5
WAIT_TIMEOUT_MS: Final = int(1000 * (TIMEOUT_S - 2))
"""As long as the clients allow. The guarantee ends where the barrier gives up, and this test is about the guarantee.

How far its burst of writes puts the brokers behind depends on the machine alone: more than 20 s on a busy one.
`test_change_then_use.py` tests the default timeout, and that a write is released in time.
"""


@pytest.fixture
def sidecar(kafka: KafkaCluster, tmp_path: Path, depth: Depth) -> Iterator[SidecarProcess]:
    """A sidecar with a barrier."""
    consistency = {"write_barrier": depth.value, "wait_timeout_ms": WAIT_TIMEOUT_MS}
    settings = {**login_settings(ALICE, tmp_path), "consistency": consistency}
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as sidecar:
        yield sidecar


@pytest.mark.parametrize("depth", Depth, ids=lambda depth: depth.value)
async def test_readers_past_the_sidecar_see_every_write(
    kafka: KafkaCluster, sidecar: SidecarProcess, depth: Depth
) -> None:
    kinds = [kind for kind in KINDS if kind.depth is depth]
    await asyncio.to_thread(kafka.lag, LAG_MS)

    tokens = [kind for kind in kinds if kind.name == "create_delegation_token"]
    others = [kind for kind in kinds if kind not in tokens]

    async def write_through(writer: Address, kinds: list[type[Kind]], copies: int = COPIES) -> Result:
        return await run_spread(
            kafka.sasl_brokers, rounds=ROUNDS, copies=copies, kinds=kinds, writer=writer, login=ALICE
        )

    through = sidecar.nodes[1]
    direct = kafka.sasl_brokers[1]
    held, unheld = await asyncio.gather(write_through(through, others), write_through(direct, others))
    if tokens:
        # Every node derives SCRAM keys for each new token. A burst of direct tokens can put the brokers of a busy
        # machine further behind than the clients wait, so those tokens come last.
        held = merged([held, await write_through(through, tokens)])
        unheld = merged([unheld, await write_through(direct, tokens, copies=1)])
        await asyncio.to_thread(kafka.wait_caught_up, effective=True)
    assert not held.write_errors, held.table()
    for kind in kinds:
        total = held.total(kind.name)
        found = total.reads, total.stale, total.errors.total()
        assert found == (ROUNDS * len(kafka.brokers), 0, 0), f"{held.table()}\n{sidecar.log_tail()}"
        assert unheld.total(kind.name, kafka.lagging_broker).stale, unheld.table()


@pytest.mark.ci
def test_new_topic_is_served_at_the_first_request(kafka: KafkaCluster, topic_name: str) -> None:
    late = kafka.brokers[kafka.lagging_broker]
    kafka.lag(LAG_MS)
    with SidecarProcess(kafka.bootstrap, settings={"consistency": {"write_barrier": "effective"}}) as sidecar:
        for number in range(TOPICS):
            topic = f"{topic_name}-{number}"
            raw_topics.create(sidecar.nodes[1], topic, [kafka.lagging_broker])
            partition = raw_topics.partition(late, topic)
            assert partition is not None
            assert raw_topics.serves(late, topic, partition.topic_id)
