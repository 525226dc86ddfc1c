"""A failure to connect names the broker, the cause and the remedy; no address leads clients to another cluster."""

import asyncio

import pytest

import tidegate
from tests.support.address import Address
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.sidecar_app import running, serving, settings
from tests.support.state_client import StateClient
from tests.support.waiting import end_at_first_pause, until
from tests.unit.sidecar.net.brokers.network import amend
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

pytestmark = pytest.mark.usefixtures("patient")

BOTH_IDS = "the address leads to cluster 'local', but the bootstrap servers led to cluster 'remote'"
CREATE = (ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": "orders"}]})


@pytest.fixture
async def local():
    async with FakeCluster(cluster_id="local") as cluster:
        yield cluster.brokers[1]


@pytest.fixture
async def remote():
    async with FakeCluster(2, cluster_id="remote") as cluster:
        yield cluster


@pytest.fixture
def wait_fails(monkeypatch):
    end_at_first_pause(monkeypatch)

    async def message(cluster, **options):
        with pytest.raises((TimeoutError, ConnectionError)) as caught:
            await tidegate.wait_async(str(cluster.brokers[1].address), **options)
        return str(caught.value)

    return message


async def assert_closed(address):
    with pytest.raises((OSError, asyncio.IncompleteReadError)):
        async with await StateClient.open(address) as client:
            await client.ask(*CREATE)


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
async def test_wait_names_unreachable_address(remote, local, wait_fails, host):
    await local.stop()
    advertised = Address(host, local.address.port)
    remote.listed = {1: advertised}
    message = await wait_fails(remote)
    assert f"broker 1 at {advertised}: cannot connect" in message
    assert f"--map-address {advertised}=HOST:PORT" in message


async def test_wait_names_both_clusters(remote, local, wait_fails):
    remote.listed = {1: local.address}
    message = await wait_fails(remote)
    assert f"broker 1 at {local.address}: {BOTH_IDS}" in message
    assert f"--map-address {local.address}=HOST:PORT" in message
    tunnel = remote.brokers[1].address
    caught_up = await tidegate.wait_async(str(tunnel), address_map=[f"{local.address}={tunnel}"], effective=False)
    assert caught_up.brokers == (1,)


@pytest.mark.ci
@pytest.mark.logs("the address leads to cluster")
async def test_not_ready_with_another_cluster(remote, local):
    remote.listed = {1: local.address}
    async with running(settings(remote.brokers[1].address)) as sidecar:
        await sidecar.app.discovery.described.wait()
        await assert_closed(sidecar.bootstrap)
        await until(lambda: sidecar.app.discovery.finished_attempts > 2)
        status, report = await sidecar.get("/readyz")
        assert (status, sidecar.lines.empty()) == (503, True)
        assert report["reasons"][-1].startswith(f"broker 1 at {local.address}: {BOTH_IDS}")
    assert local.asked_for(ApiKey.CREATE_TOPICS) == []


@pytest.mark.ci
async def test_only_the_foreign_broker_is_down(remote):
    async with FakeCluster(cluster_id="local") as other:
        local = other.brokers[1]
        remote.listed = other.listed = {1: remote.brokers[1].address, 2: local.address}
        async with running(settings(remote.brokers[1].address)) as sidecar:
            await sidecar.ready()
            cluster = sidecar.app.driver.core.cluster
            port = sidecar.bootstrap._replace(port=sidecar.first_port + 1)
            await assert_closed(port)
            assert (cluster.live, local.asked_for(ApiKey.CREATE_TOPICS)) == ([1], [])
            other.cluster_id = "remote"
            await until(lambda: cluster.live == [1, 2])
            async with await StateClient.open(port) as client:
                assert (await client.ask(ApiKey.API_VERSIONS, 0, {})).body["error_code"] == 0


@pytest.mark.ci
async def test_formatted_cluster_is_followed(remote):
    """The bootstrap server is no advertised address, as with a load balancer."""
    remote.listed = {2: remote.brokers[2].address}
    async with serving(str(remote.brokers[1].address)) as sidecar:
        await remote.brokers[2].stop()
        remote.cluster_id = "new"
        await remote.brokers[2].start()
        cluster = sidecar.app.driver.core.cluster
        await until(lambda: cluster.members.cluster_id == "new" and cluster.live == [2])
        async with await StateClient.open(sidecar.bootstrap) as client:
            assert (await client.ask(ApiKey.METADATA, 12, {"topics": []})).body["cluster_id"] == "new"


@pytest.mark.parametrize("cluster_id", [None, "virtual"])
async def test_gateway_may_rename_the_cluster(remote, cluster_id):
    for broker in remote.brokers.values():
        amend(broker, ApiKey.METADATA, cluster_id=cluster_id)
    assert (await tidegate.wait_async(str(remote.brokers[1].address), effective=False)).brokers == (1, 2)


@pytest.mark.ci
@pytest.mark.logs("has not logged in, so")
@pytest.mark.parametrize("sidecar_logs_in", [True, False])
async def test_client_without_login(tmp_path, caplog, sidecar_logs_in):
    (tmp_path / "password").write_text("b")
    sasl = {"mechanism": "PLAIN", "username": "a", "password_file": str(tmp_path / "password")}
    section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}} if sidecar_logs_in else {}
    async with FakeCluster(sasl=FakeSasl({"a": "b"})) as cluster:
        section["bootstrap_servers"] = [str(cluster.brokers[1].address)]
        async with running(settings(cluster=section)) as sidecar:
            await sidecar.ready()
            async with await StateClient.open(sidecar.bootstrap) as client:
                await client.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
                await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"\0a\0b"})
                await client.ask(ApiKey.DESCRIBE_GROUPS, 5, {"groups": []})
            assert "with identity: sidecar" not in caplog.text
            await assert_closed(sidecar.bootstrap)
            assert "with identity: sidecar" in caplog.text


@pytest.mark.parametrize(
    ("age_days", "words"),
    [
        (1000, "certificate has expired; renew the certificate of the broker"),
        (-1, "; check the clock"),
        (0, "certificate revoked; give the broker a new certificate"),
    ],
)
async def test_remedy_fits_the_certificate(tmp_path, wait_fails, age_days, words):
    authority = Authority(tmp_path)
    own = authority.sign("broker", age_days=age_days)
    files = {"ca_file": authority.ca_file, "crl_file": None if age_days else authority.revoke(own)}
    async with FakeCluster(tls=server_context(Ssl(cert_file=own.both_file), "none")) as cluster:
        message = await wait_fails(cluster, security={"protocol": "SSL", "ssl": files})
    assert words in message
    assert "add the certificate of its CA" not in message
