"""The workload of the real Kafka tests on the embedded cluster: stale reads directly, none through the sidecar.

Delegation tokens need a login, which the embedded cluster does not offer yet: that kind leaves itself out.
"""

from collections.abc import Iterator
from typing import Final

import pytest

from tests.support.backend import BackendThread
from tests.support.sidecar import NO_BARRIER, SidecarProcess
from tests.support.workload import KINDS, run
from tidegate.backend.cluster_settings import embedded

pytestmark = pytest.mark.slow

LATE: Final = 3
LAG_MS: Final = 500
ROUNDS: Final = 20
EXPECTED_KINDS: Final = sorted(kind.name for kind in KINDS if kind.name != "create_delegation_token")


@pytest.fixture(scope="module")
def cluster() -> Iterator[BackendThread]:
    with BackendThread(embedded()) as cluster:
        yield cluster


async def test_direct_reads_from_a_lagging_broker_are_stale(cluster: BackendThread) -> None:
    cluster.lag(LAG_MS, broker=LATE)
    result = await run(cluster.nodes, rounds=ROUNDS, in_parallel=True)
    assert sorted(result.kinds) == EXPECTED_KINDS
    assert not result.write_errors
    for kind in result.kinds:
        tally = result.total(kind, LATE)
        assert (tally.reads, tally.errors.total()) == (ROUNDS, 0), result.table()
        assert tally.stale_by(LAG_MS), result.table()


@pytest.mark.parametrize("lag_ms", [0, LAG_MS])
async def test_reads_through_the_sidecar_are_not_stale(cluster: BackendThread, lag_ms: int) -> None:
    cluster.lag(lag_ms, broker=LATE)
    with SidecarProcess(cluster.bootstrap, settings={"consistency": NO_BARRIER}) as sidecar:
        result = await run(sidecar.nodes, rounds=ROUNDS, in_parallel=True)
    assert sorted(result.kinds) == EXPECTED_KINDS
    assert not result.write_errors
    for kind in result.kinds:
        tally = result.total(kind)
        expected = (ROUNDS * len(sidecar.nodes), 0, 0)
        assert (tally.reads, tally.stale, tally.errors.total()) == expected, result.table()
