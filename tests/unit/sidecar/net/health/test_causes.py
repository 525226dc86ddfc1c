"""Reports name the true cause, and end with it."""

import asyncio

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.issuer import Issuer
from tests.support.monitoring import scrape
from tests.support.sidecar_app import running, serving, settings
from tests.support.waiting import until
from tidegate.cli.group import tidegate

pytestmark = pytest.mark.ci


def with_login(**sasl):
    return {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}


async def test_issuer_outage_is_no_fault_of_the_settings(tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("alice-secret")
    with Issuer() as issuer:
        issuer.response = 503, {}
        login = with_login(
            mechanism="OAUTHBEARER",
            token_endpoint=issuer.url,
            client_id="alice",
            client_secret_file=secret,
            token_retry_backoff_max_ms=100,
        )
        async with (
            FakeCluster(1, sasl=FakeSasl()) as cluster,
            running(settings(cluster={"bootstrap_servers": [str(cluster.brokers[1].address)], **login})) as sidecar,
        ):
            await sidecar.ready()
            (reason,) = sidecar.app.readiness().reasons
    assert "HTTP 503" in reason
    assert "cluster.security" not in reason


async def test_no_series_of_a_former_stand_in(tmp_path):
    password = tmp_path / "password"
    password.write_text("wrong")
    login = with_login(mechanism="PLAIN", username="alice", password_file=password)
    async with (
        FakeCluster(1, sasl=FakeSasl({"alice": "secret"})) as cluster,
        running(settings(cluster={"bootstrap_servers": [str(cluster.brokers[1].address)], **login})) as sidecar,
    ):
        await sidecar.ready()
        failures = 'tidegate_probe_failures_total{cause="login",node_id="-2"}'
        assert failures in await asyncio.to_thread(scrape, sidecar.config.admin.bind)
        password.write_text("secret")
        await until(lambda: 1 in sidecar.app.driver.core.cluster.logged_in)
        assert [name for name in await asyncio.to_thread(scrape, sidecar.config.admin.bind) if '"-2"' in name] == []


async def test_status_says_why_a_broker_is_down(caplog):
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        await cluster.brokers[2].stop()
        await until(lambda: "Connection refused" in caplog.text)
        result = await asyncio.to_thread(CliRunner().invoke, tidegate, ["status", "--admin", str(sidecar.admin)])
    assert "Broker 2 is down: cannot connect: Connection refused" in result.stdout
