"""Kafka 4.4 tells the sidecar when the address of one broker leads to another."""

import pytest

from tests.support.sidecar_app import running, settings
from tests.support.waiting import until
from tidegate.sidecar.core.cluster.guarantee import MISDIRECTED
from tidegate.sidecar.net.brokers import connector
from tidegate.sidecar.net.brokers.addresses import node_check
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver

pytestmark = pytest.mark.kafka


@pytest.mark.parametrize("logs_in", [False, True], ids=["plaintext", "sasl"])
async def test_the_guarantee_is_full_only_while_each_address_leads_to_its_broker(kafka, logs_in, tmp_path, monkeypatch):
    brokers = kafka.sasl_brokers if logs_in else kafka.brokers
    mesh, resolve = {brokers[2].port: brokers[1].port}, Resolver.resolve
    monkeypatch.setattr(Resolver, "resolve", lambda self, host, port: resolve(self, host, mesh.get(port, port)))
    monkeypatch.setattr(node_check, "RETRY_S", 0.1)
    monkeypatch.setattr(connector, "CONNECTS_MAX", 1000)
    cluster = {"bootstrap_servers": [str(brokers[1])]}
    if logs_in:
        (tmp_path / "password").write_text("alice-secret")
        sasl = {"mechanism": "PLAIN", "username": "alice", "password_file": str(tmp_path / "password")}
        cluster["security"] = {"protocol": "SASL_PLAINTEXT", "sasl": sasl}
    async with running(settings(cluster=cluster)) as sidecar:
        readiness = sidecar.app.readiness
        await until(lambda: readiness().reasons == (f"broker 2: {MISDIRECTED}",))
        assert (readiness().ready, readiness().guarantee) == (True, "degraded")
        assert not sidecar.app.driver.counters.probe_failures, "the refusal closes no connection"
        mesh.clear()
        await until(lambda: readiness().guarantee == "full" and 2 in sidecar.app.driver.core.cluster.live)
