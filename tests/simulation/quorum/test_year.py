"""A cluster that is idle for a year starts as fast as on the first day."""

import os
from typing import Final

import pytest

from tests.simulation.quorum.bugs import BUGS, Bug
from tests.simulation.quorum.year import NOOPS_A_DAY, IdleCluster
from tests.simulation.trace import Violation

DAYS: Final = 365 if os.environ.get("TIDEGATE_NIGHTLY") else 14


# The year takes a minute or two, and the machine may be slow.
pytestmark = [pytest.mark.timeout(900), pytest.mark.no_cover]


@pytest.mark.slow
async def test_starts_of_an_idle_cluster_stay_short() -> None:
    cluster = IdleCluster()
    await cluster.run(DAYS)
    assert cluster.noops >= DAYS * NOOPS_A_DAY


@pytest.mark.parametrize("bug", [bug for bug in BUGS if bug.idle], ids=lambda bug: bug.title)
async def test_idle_cluster_detects_every_bug(bug: Bug, monkeypatch: pytest.MonkeyPatch) -> None:
    bug.bring_back(monkeypatch)
    with pytest.raises(Violation, match="starts_stay_short"):
        await IdleCluster().run(14)
