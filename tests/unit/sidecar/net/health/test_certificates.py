"""The brokers' certificates, with real TLS. A test's certificate is valid for two days."""

import asyncio
import contextlib
import time

import pytest

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.monitoring import scrape
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tests.unit.sidecar.security.secured import METADATA, to_cluster
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

ENDS = 'tidegate_broker_certificate_expiration_timestamp_seconds{node_id="1"}'
ENDING = 'tidegate_broker_certificate_ending{node_id="1"}'
DAY_S = 86_400


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def clock(monkeypatch):
    """Shortens the pauses, and returns a function that sets the wall clock ahead by so many days."""
    monkeypatch.setattr("tidegate.sidecar.core.cluster.certificate_expiry.PAUSE_S_MAX", 0.05)
    return lambda days: monkeypatch.setattr("tidegate.runtime.unpatched.time.time", lambda: time.time() + days * DAY_S)


@contextlib.asynccontextmanager
async def secured(authority, age_days, broker_count=1):
    tls = server_context(Ssl(cert_file=authority.sign("broker", age_days=age_days).both_file), "none")
    async with (
        FakeCluster(broker_count, tls=tls) as cluster,
        serving(str(cluster.brokers[1].address), cluster=to_cluster(authority)) as sidecar,
    ):
        await until(lambda: len(sidecar.app.driver.core.cluster.live) == broker_count)
        await until(lambda: sidecar.app.readiness().guarantee == "full")
        yield cluster, sidecar


def replace(cluster, authority, age_days=0):
    cluster.tls.load_cert_chain(authority.sign("broker", age_days=age_days).both_file)


@pytest.mark.logs("is valid only until")
async def test_client_shows_renewal(authority, caplog):
    began_s = time.time()
    async with secured(authority, 1.9) as (cluster, sidecar):
        (reason,) = sidecar.app.readiness().reasons
        assert reason.startswith("the certificate of broker 1 is valid only until")
        assert caplog.text.count(reason) == 1
        metrics = await asyncio.to_thread(scrape, sidecar.admin)
        assert began_s - 1 <= float(metrics[ENDS]) - DAY_S / 10 <= time.time()
        assert float(metrics[ENDING]) == 1
        replace(cluster, authority)
        async with await StateClient.open(sidecar.nodes[1]) as client:
            await client.ask(*METADATA)
        assert sidecar.app.readiness().reasons == ()
        assert float((await asyncio.to_thread(scrape, sidecar.admin))[ENDING]) == 0


@pytest.mark.ci
async def test_idle_sidecar_warns_and_sees_renewal(authority, clock):
    async with secured(authority, 1) as (cluster, sidecar):
        assert sidecar.app.readiness().reasons == ()
        clock(0.9)
        await until(lambda: "valid only until" in str(sidecar.app.readiness().reasons))
        replace(cluster, authority)
        await until(lambda: not sidecar.app.readiness().reasons)


async def test_unseen_renewal_causes_no_warning(authority, clock, caplog):
    async with secured(authority, 1) as (cluster, sidecar):
        before = sidecar.app.driver.health.report().certificate_ends_s[1]
        replace(cluster, authority)
        clock(0.9)
        await until(lambda: sidecar.app.driver.health.report().certificate_ends_s[1] > before)
    assert "valid only until" not in caplog.text


@pytest.mark.ci
async def test_expiry_is_reported_without_a_client(authority, clock):
    async with secured(authority, 1.9) as (cluster, sidecar):
        replace(cluster, authority, 3)
        await until(lambda: "certificate has expired" in sidecar.app.readiness().reasons[0])


@pytest.mark.ci
async def test_departed_broker(authority):
    async with secured(authority, 1.9, 2) as (cluster, sidecar):
        assert "certificates of brokers 1, 2" in sidecar.app.readiness().reasons[0]
        await cluster.brokers.pop(2).stop()
        cluster.commit()
        await until(lambda: 2 not in sidecar.app.driver.core.cluster.members.addresses)
        metrics = await asyncio.to_thread(scrape, sidecar.admin)
        assert {name for name in metrics if "certificate" in name} == {ENDS, ENDING}
        assert "brokers 1, 2" not in str(sidecar.app.readiness().reasons)
