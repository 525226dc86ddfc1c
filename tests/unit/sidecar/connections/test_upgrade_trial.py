"""An upgrade is refused unless the next version gets as far at the brokers as the running one."""

import asyncio

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.issuer import Issuer
from tests.support.kdc import REALM, Kdc, accept_kerberos
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import occupied, running, settings
from tests.unit.sidecar.connections.process import upgraded
from tests.unit.sidecar.net.credentials.logins import is_served
from tidegate.config.values import HostPort
from tidegate.sidecar import trial_connection, upgrade
from tidegate.sidecar.app import StartError
from tidegate.sidecar.trial_connection import Reach, connection_fault, reach_of

REFUSED = "keeps serving: tidegate: the running sidecar is connected, but the installed version cannot connect"


async def started(cluster, section, **listener):
    bootstrap = str(cluster.brokers[1].address)
    return await asyncio.to_thread(SidecarProcess, bootstrap, settings={"cluster": section}, listener=listener)


@pytest.mark.ci
async def test_refused_while_issuer_is_down(tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("alice-secret")
    with Issuer() as issuer:
        issuer.response = token = 200, {"access_token": "t", "expires_in": 3600}
        sasl = {
            "mechanism": "OAUTHBEARER",
            "token_endpoint": issuer.url,
            "client_id": "alice",
            "client_secret_file": str(secret),
            "token_retry_backoff_max_ms": 0,
        }
        section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}
        async with FakeCluster(sasl=FakeSasl(tokens={"t": "alice"})) as cluster:
            with await started(cluster, section, identity="sidecar") as sidecar:
                issuer.response = 503, {}
                assert f"{REFUSED}: {cluster.brokers[1].address}: no OAuth token" in await upgraded(sidecar, "upgrad")
                assert await is_served(sidecar)
                issuer.response = token
                await upgraded(sidecar)
                assert await is_served(sidecar)


@pytest.fixture
def kdc(tmp_path, monkeypatch):
    with Kdc(tmp_path, monkeypatch) as running_kdc:
        yield running_kdc


def with_kerberos(kdc, broker):
    accept_kerberos(broker, kdc.add(f"kafka/127.0.0.1@{REALM}"))
    sasl = {
        "mechanism": "GSSAPI",
        "kerberos_principal": "app",
        "kerberos_keytab_file": str(kdc.add("app")),
        "token_retry_backoff_max_ms": 0,
    }
    return {"bootstrap_servers": [str(broker.address)], "security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}


@pytest.mark.slow
@pytest.mark.ci
async def test_refused_while_kdc_is_down(kdc):
    async with FakeCluster() as cluster:
        with await started(cluster, with_kerberos(kdc, cluster.brokers[1]), identity="sidecar") as sidecar:
            kdc.stop()
            line = await upgraded(sidecar, "upgrad")
            assert REFUSED in line
            assert "the KDC cannot be reached" in line
            assert await is_served(sidecar)
            kdc.start()
            await upgraded(sidecar)
            assert await is_served(sidecar)


@pytest.mark.slow
async def test_kerberos_gets_extra_time(kdc, monkeypatch):
    monkeypatch.setattr(trial_connection, "TIMEOUT_S", 0)
    async with FakeCluster() as cluster:
        broker = cluster.brokers[1]
        assert "no response yet" in await connection_fault(settings(broker.address), Reach.LOGIN, [], None)
        assert await connection_fault(settings(cluster=with_kerberos(kdc, broker)), Reach.LOGIN, [], None) == ""


@pytest.mark.ci
async def test_refused_with_cut_off_properties(tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\n")
    async with FakeCluster(sasl=FakeSasl({"a": "b"})) as cluster:
        with await started(cluster, {"command_config": str(file)}) as sidecar:
            file.write_text("client.id=app\n")
            assert "probably requires SASL" in await upgraded(sidecar, f"upgrading|{REFUSED}")


@pytest.mark.parametrize("needed", Reach)
@pytest.mark.parametrize("reach", Reach)
async def test_must_get_at_least_as_far(reach, needed):
    async with FakeCluster(sasl=FakeSasl() if reach is Reach.BROKER else None) as cluster:
        if reach is Reach.NOTHING:
            await cluster.brokers[1].stop()
        fault = await connection_fault(settings(cluster.brokers[1].address), needed, [], None)
    assert bool(fault) == (list(Reach).index(reach) < list(Reach).index(needed))


async def test_bootstrap_server_is_not_enough():
    async with FakeCluster(2) as cluster:
        await cluster.brokers[2].stop()
        cluster.listed = {2: cluster.brokers[2].address}
        fault = await connection_fault(settings(cluster.brokers[1].address), Reach.LOGIN, [], None)
    assert fault.startswith(f"broker 2 at {cluster.brokers[2].address}: cannot connect")


async def test_known_broker_replaces_bootstrap():
    async with FakeCluster(2) as cluster:
        await cluster.brokers[1].stop()
        config = settings(cluster.brokers[1].address)
        known = [HostPort(*cluster.brokers[2].address)]
        assert await connection_fault(config, Reach.LOGIN, known, "fake") == ""
        assert "leads to cluster 'fake'" in await connection_fault(config, Reach.LOGIN, known, "former")


@pytest.mark.ci
@pytest.mark.parametrize(("sasl", "reach"), [(None, Reach.LOGIN), (FakeSasl(), Reach.BROKER)])
async def test_a_running_sidecar_knows_its_reach(sasl, reach):
    async with FakeCluster(sasl=sasl) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        assert reach_of(sidecar.app.driver.core.cluster) is reach


@pytest.mark.parametrize(("addresses", "reach"), [("127.0.0.1:19092", None), ("19092-19092", "nothing")])
def test_refused_if_the_running_sidecar_is_not_understood(addresses, reach, monkeypatch):
    monkeypatch.setenv("TIDEGATE_UPGRADE_TRIAL", addresses)
    if reach:
        monkeypatch.setenv("TIDEGATE_UPGRADE_REACH", reach)
    with pytest.raises(StartError, match="does not understand the running sidecar; restart it instead"):
        upgrade.run_trial(settings("127.0.0.1:1"))


async def test_accepts_the_variables_of_the_last_release(monkeypatch, capfd):
    config = settings("127.0.0.1:1")
    bind = config.listeners[0].bind
    monkeypatch.setenv("TIDEGATE_UPGRADE_TRIAL", f"[::]:9464,{bind},[fe80::1%lo]:19100")
    monkeypatch.setenv("TIDEGATE_UPGRADE_REACH", "nothing")
    with occupied(bind.port):
        await asyncio.to_thread(upgrade.run_trial, config)
    assert "accepted by tidegate " in capfd.readouterr().out


async def test_the_running_sidecar_is_no_bootstrap_server(monkeypatch):
    async with FakeCluster() as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        monkeypatch.setenv("TIDEGATE_UPGRADE_TRIAL", ",".join(map(str, sidecar.app.addresses())))
        monkeypatch.setenv("TIDEGATE_UPGRADE_REACH", "login")
        with pytest.raises(StartError, match="leads to a port of this sidecar"):
            await asyncio.to_thread(upgrade.run_trial, settings(sidecar.bootstrap))
