"""What an operator sees when TLS fails for new clients only: in the log, the reports, the page and Prometheus."""

import asyncio
import shutil
import ssl

import pytest
from click.testing import CliRunner

from tests.integration.prometheus import prometheus
from tests.support.browser import Browser
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.programs import program
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.security.secured import METADATA, to_cluster
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context, server_context

NOTICE = "document.getElementById('notice').innerText"
STATE = "document.getElementById('state').textContent"


async def until_samples(server, expression, count):
    async with asyncio.timeout(PATIENCE_S):
        while len(await server.query(expression)) != count:  # noqa: ASYNC110 - it polls
            await asyncio.sleep(0.2)


async def is_served(address, tls=None):
    try:
        async with await StateClient.open(address, tls) as client:
            # Real clients begin so. Metadata alone may be routed over an old connection before TLS 1.3 has failed.
            await client.ask(ApiKey.API_VERSIONS, 0)
            await client.ask(*METADATA)
    except (ConnectionError, ssl.SSLError, asyncio.IncompleteReadError):
        return False
    return True


def tls_of(identity):
    return server_context(Ssl(cert_file=identity.both_file), "none")


@pytest.mark.kafka
@pytest.mark.parametrize(
    ("key", "cause"),
    [("ca_file", "the certificate is not trusted"), ("cert_file", "the broker rejected the client certificate")],
)
async def test_reload_of_wrong_file(kafka, tmp_path, key, cause):
    other = Authority(tmp_path, "other")
    right = {"ca_file": kafka.authority.ca_file, "cert_file": kafka.authority.sign("tidegate").both_file}
    wrong = {"ca_file": other.ca_file, "cert_file": other.sign("tidegate").both_file}
    files = {name: str(shutil.copy(file, tmp_path / name)) for name, file in right.items()}
    settings = {"cluster": {"security": {"protocol": "SSL", "ssl": files}}}
    host, port = kafka.tls_bootstrap.split(",")[0].split(":")
    alert = 'ALERTS{alertname="TidegateNewConnectionsFail"}'

    async def both_routes():
        return await is_served((host, int(port)), client_context(Ssl(**files))), await is_served(sidecar.nodes[1])

    with SidecarProcess(kafka.tls_bootstrap, settings=settings, listener={"identity": "sidecar"}) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        async with (
            prometheus(tmp_path, str(sidecar.admin)) as server,
            await StateClient.open(sidecar.nodes[1]) as running,
        ):
            await running.ask(*METADATA)
            await until_samples(server, "tidegate_broker_up == 1 or tidegate_guarantee == 1", 4)

            shutil.copy(wrong[key], files[key])
            sidecar.wait_for_line(f"WARNING .*new connections to broker 1 fail, although its probe works: {cause}")
            await until_samples(server, "tidegate_brokers_failing_new_connections == 3", 1)
            await until_samples(server, alert, 1)
            code, readiness = admin.get("/readyz")
            assert code == 200
            (reason,) = [each for each in readiness["reasons"] if cause in each]
            assert "new connections to brokers 1, 2, 3 fail" in reason
            status = CliRunner().invoke(tidegate, ["status", "--admin", str(sidecar.admin)]).stdout
            assert "new connections to brokers 1, 2, 3 fail" in status
            assert cause in " ".join(status.split())
            assert await both_routes() == (False, False)
            await running.ask(*METADATA)

            shutil.copy(right[key], files[key])
            await until_samples(server, alert, 0)
            assert await both_routes() == (True, True)
        assert "max.connections" not in sidecar.log_tail(1000)


@pytest.mark.slow
async def test_certificate_alert(tmp_path):
    authority = Authority(tmp_path)
    alert = 'ALERTS{alertname="TidegateBrokerCertificateEnds", node_id="1"}'
    async with (
        FakeCluster(1, tls=tls_of(authority.sign("broker", age_days=1.9))) as cluster,
        serving(str(cluster.brokers[1].address), cluster=to_cluster(authority)) as sidecar,
        prometheus(tmp_path, str(sidecar.admin)) as server,
    ):
        await until_samples(server, alert, 1)
        cluster.tls.load_cert_chain(authority.sign("broker").both_file)
        assert await is_served(sidecar.nodes[1])
        await until_samples(server, alert, 0)


@pytest.mark.slow
async def test_page(tmp_path):
    program("chromium", "chromium")
    authority = Authority(tmp_path)
    async with (
        FakeCluster(3, tls=tls_of(authority.sign("broker"))) as cluster,
        serving(str(cluster.brokers[1].address), cluster=to_cluster(authority)) as sidecar,
        Browser.start() as browser,
    ):
        await until(lambda: len(sidecar.app.driver.core.cluster.live) == 3)
        await browser.open(f"http://{sidecar.admin}/")
        await cluster.brokers[3].stop()
        await browser.until(f"{NOTICE}.includes('Broker 3 is down: cannot connect: Connection refused')")
        shutil.copy(Authority(tmp_path, "other").ca_file, authority.ca_file)
        await browser.until(f"{STATE} === 'New connections fail'")
        await browser.until(f"{NOTICE}.includes('brokers 1, 2 fail: the certificate is not trusted')")
        assert browser.errors == []
