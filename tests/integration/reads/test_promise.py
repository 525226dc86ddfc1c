"""The guarantee on real Kafka: no read through the sidecar is stale, while the same direct reads are.

Every test with a lagging broker runs the same workload directly too, which must find stale reads. If the
sidecar cannot repeat a client's login, the client's reads are held for its own broker. All others are sent to a broker
that has caught up, with the client's principal.
"""

import asyncio
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import NO_BARRIER, PATIENT, SidecarProcess
from tests.support.workload import KINDS, Kind, Result, run
from tests.support.workload.spread import login_settings, merged, run_spread

pytestmark = pytest.mark.kafka

ALICE = PlainLogin.of("alice")
PINNED = PlainLogin.of("alice", pinned=True)
LAG_MS = 500
HELD_ROUNDS = 70
"""Each read through three nodes: 210 reads of each kind."""
ROUTED_ROUNDS = 40
ROUNDS = 20
COPIES = 10
READS_ONLY = {"consistency": {**NO_BARRIER, **PATIENT}}
"""Only routing and holding keep reads fresh. Hundreds of unheld writes can leave brokers many seconds behind."""

ACCESS = ("create_acl", "delete_acl", "alter_scram_credential", "create_delegation_token")
"""After these writes, reads wait until they are effective, so they have a test of their own."""
GROUPS = {
    "access": [kind for kind in KINDS if kind.name in ACCESS],
    "metadata": [kind for kind in KINDS if kind.name not in ACCESS],
}
GROUP_IDS = sorted(GROUPS)


def faults(result: Result, kinds: Sequence[type[Kind]], reads_min: int) -> list[str]:
    """Yields every violation of the guarantee in a result."""
    found = [f"{kind}: a write failed with {cause}, {n} times" for (kind, cause), n in result.write_errors.items()]
    for kind in kinds:
        tally = result.total(kind.name)
        if tally.reads < reads_min:
            found.append(f"{kind.name}: only {tally.reads} reads")
        if tally.stale:
            found.append(f"{kind.name}: {tally.stale} of {tally.reads} reads were stale")
        found += [f"{kind.name}: a read failed with {cause}, {n} times" for cause, n in tally.errors.items()]
    return found


class Promise:
    """The tests for all versions; subclasses provide the cluster."""

    @pytest.fixture
    def sidecar(self, cluster: KafkaCluster) -> Iterator[SidecarProcess]:
        with SidecarProcess(cluster.bootstrap, settings=READS_ONLY) as sidecar:
            yield sidecar

    @pytest.fixture
    def sasl_sidecar(self, cluster: KafkaCluster, tmp_path: Path) -> Iterator[SidecarProcess]:
        with SidecarProcess(cluster.sasl_bootstrap, settings=login_settings(ALICE, tmp_path) | READS_ONLY) as sidecar:
            yield sidecar

    @pytest.mark.ci
    async def test_no_stale_reads_with_a_lagging_broker(self, cluster: KafkaCluster, sidecar: SidecarProcess) -> None:
        await self._compare(cluster, sidecar, GROUPS["metadata"], ROUTED_ROUNDS, login=None)

    async def test_no_stale_reads_with_a_lagging_broker_and_sasl(
        self, cluster: KafkaCluster, sasl_sidecar: SidecarProcess
    ) -> None:
        await self._compare(cluster, sasl_sidecar, GROUPS["access"], ROUTED_ROUNDS, login=ALICE)

    @pytest.mark.parametrize("group", GROUP_IDS)
    async def test_no_stale_reads_pinned_to_the_lagging_broker(
        self, cluster: KafkaCluster, sasl_sidecar: SidecarProcess, group: str
    ) -> None:
        await self._compare(cluster, sasl_sidecar, GROUPS[group], HELD_ROUNDS, login=PINNED)

    async def _compare(
        self,
        cluster: KafkaCluster,
        sidecar: SidecarProcess,
        kinds: Sequence[type[Kind]],
        rounds: int,
        login: PlainLogin | None,
    ) -> None:
        await asyncio.to_thread(cluster.lag, LAG_MS)
        brokers = cluster.sasl_brokers if login else cluster.brokers
        assert sidecar.nodes.keys() == brokers.keys()
        # Every node derives SCRAM keys for each new token. Direct reads do not wait, so the direct tokens come at once,
        # and can put all brokers of a busy machine further behind than the sidecar waits. So those tokens come last.
        tokens = [kind for kind in kinds if kind.name == "create_delegation_token"]
        others = [kind for kind in kinds if kind not in tokens]
        through, past = await asyncio.gather(
            run_spread(sidecar.nodes, rounds=rounds, copies=COPIES, kinds=kinds, login=login),
            run(brokers, rounds=ROUNDS, kinds=others, login=login, in_parallel=True),
        )
        if tokens:
            past = merged([past, await run(brokers, rounds=ROUNDS, kinds=tokens, login=login)])
            await asyncio.to_thread(cluster.wait_caught_up, effective=True)
        assert not faults(through, kinds, rounds * len(brokers)), through.table()
        assert faults(past, kinds, ROUNDS * len(brokers))
        for kind in kinds:
            lagging = past.total(kind.name, cluster.lagging_broker)
            assert (lagging.reads, lagging.errors.total()) == (ROUNDS, 0), past.table()
            assert lagging.stale_by(LAG_MS), past.table()


class TestOnKafka44(Promise):
    @pytest.fixture
    def cluster(self, kafka: KafkaCluster) -> KafkaCluster:
        return kafka


class TestOnKafka39(Promise):
    @pytest.fixture
    def cluster(self, kafka_39: KafkaCluster) -> KafkaCluster:
        return kafka_39
