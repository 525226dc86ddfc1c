"""Backend nodes are killed with SIGKILL and restarted, during writes and linearizable reads.

Runs for 20 s, nightly for ten minutes; then it prints how long the cluster had no leader.
"""

import asyncio
import os
import random
import statistics
import time
from pathlib import Path
from typing import Final

import pytest

from tests.support.backend_processes import BackendProcesses
from tests.support.histories.judge import Guarantee, stale_reads
from tests.support.kills import SESSION, Client, History, final_values, kill_and_start, read, write

NIGHTLY: Final = bool(os.environ.get("TIDEGATE_NIGHTLY"))
SECONDS: Final = 600 if NIGHTLY else 18
PAUSE_S: Final = (2.0, 5.0) if NIGHTLY else (1.0, 3.0)
WRITERS: Final = 6
READERS: Final = 4
LEADERS_MIN: Final = 2
WITHOUT_LEADER_S_MAX: Final = 10.0 if NIGHTLY else 30.0
"""Longer than the default, because other tests use the CPU at the same time."""
SETTLE_S: Final = 60
SEED: Final = 20261130


@pytest.mark.slow
@pytest.mark.timeout(SECONDS + 240)
async def test_killed_nodes_lose_no_acknowledged_write_and_stay_linearizable(tmp_path: Path) -> None:
    rng = random.Random(SEED)
    with BackendProcesses(tmp_path, settings={"read_consistency": "linearizable"}) as cluster:
        cluster.start(*cluster.controllers, *cluster.brokers)
        await asyncio.to_thread(cluster.wait_ready, *cluster.controllers, *cluster.brokers)
        history, stop = History(), asyncio.Event()
        addresses = [*cluster.brokers.values()]
        clients = [Client(addresses, number) for number in range(WRITERS + READERS)]
        load = [asyncio.create_task(write(history, clients[n], n, stop)) for n in range(WRITERS)]
        load += [asyncio.create_task(read(history, client, stop)) for client in clients[WRITERS:]]
        end_s = time.monotonic() + SECONDS

        def enough(deaths: list[tuple[float, bool]]) -> bool:
            return time.monotonic() >= end_s and len(history.waits_s(deaths)) >= LEADERS_MIN

        deaths = await kill_and_start(cluster, rng, enough, PAUSE_S)
        await asyncio.to_thread(cluster.wait_ready, *cluster.controllers, *cluster.brokers)
        async with asyncio.timeout(SETTLE_S):
            await history.commit_after(time.monotonic())
            stop.set()
            await asyncio.gather(*load)
            for address in addresses:
                sent_s = time.monotonic()
                history.saw(history.registers, await final_values(address, history.registers), sent_s)
        await asyncio.gather(*(client.close() for client in clients))
        assert not list(stale_reads(history.operations, SESSION, Guarantee.LINEARIZABILITY))
        for node_id in (*cluster.controllers, *cluster.brokers):
            assert "ERROR" not in cluster.log(node_id), cluster.log(node_id)[-4000:]
            assert await asyncio.to_thread(cluster.stop, node_id) == 0
    waits_s = history.waits_s(deaths)
    leaders = sum(led for _, led in deaths)
    print(  # noqa: T201 -- the result of the nightly run
        f"{len(history.commits)} writes acknowledged, {history.unknown} unknown, {history.reads} reads; "
        f"{len(deaths)} nodes killed, {leaders} of them leaders; "
        f"next commit after {statistics.median(waits_s):.2f} s (median), {waits_s[-1]:.2f} s (worst)"
    )
    assert min(len(history.commits), history.reads) > SECONDS
    assert len(waits_s) >= LEADERS_MIN
    assert waits_s[-1] < WITHOUT_LEADER_S_MAX
