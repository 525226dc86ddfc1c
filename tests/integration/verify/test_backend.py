"""What `tidegate verify` reports of a cluster with a late broker."""

import pytest

from tests.integration.verify.command import verify
from tests.support.backend import BackendThread

pytestmark = pytest.mark.slow

LAG_MS = 1000


@pytest.fixture
def cluster():
    with BackendThread() as running:
        yield running


@pytest.mark.ci
async def test_finds_the_late_broker(cluster):
    cluster.lag(LAG_MS, broker=3)
    done = await verify(cluster.bootstrap, "--json")
    document = done.document
    assert done.code == 0, done.errors
    assert document["direct"]["stale"] > 0
    assert (document["sidecar"]["reads"], document["sidecar"]["stale"], document["sidecar"]["refused"]) == (9, 0, 0)
    assert document["write_ms_p50"]["sidecar"] >= LAG_MS
    *others, late = (each["shown_ms_p50"] for each in document["brokers"])
    assert max(others) < LAG_MS / 2 < late
    assert "full guarantee" in document["verdict"][0]


async def test_given_up_broker_is_the_reason(cluster):
    cluster.lag(60_000, broker=3)
    done = await verify(cluster.bootstrap)
    assert done.code == 1
    (reason, *_) = [line for line in done.out.splitlines() if "Reason: " in line]
    assert "broker 3" in reason
    assert "over 5000" in done.out
