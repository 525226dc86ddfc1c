"""Where a direct client works, a client of the sidecar works: Kafka rejects or throttles the sidecar's own login."""

import asyncio

import pytest
from confluent_kafka import Producer
from kio.schema.alter_client_quotas.v1 import AlterClientQuotasRequest, AlterClientQuotasResponse
from kio.schema.alter_client_quotas.v1.request import EntityData, EntryData, OpData

from tests.integration.secured_clients import issue
from tests.support.raw_client import PlainLogin, RawConnection, ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tests.support.workload.exchange import FRESH
from tests.support.workload.spread import login_settings
from tests.support.workload.topics import read_topics, write_topics

pytestmark = pytest.mark.kafka

BOB = PlainLogin.of("bob")
AS_BOB = {"sasl.mechanism": "PLAIN", "sasl.username": BOB.username, "sasl.password": BOB.password}
CANNOT_LOG_IN = "the guarantee is now none: the sidecar cannot log in"


@pytest.fixture
def topic(kafka, topic_name):
    write = write_topics([topic_name])
    ask_once(kafka.brokers[1], write.request, write.response_type)
    kafka.wait_caught_up(effective=True)
    return topic_name


def new_producer_delivers(bootstrap, topic, config=None):
    outcomes = []
    producer = Producer(
        {"bootstrap.servers": str(bootstrap), "security.protocol": "SASL_PLAINTEXT", **AS_BOB, **(config or {})}
    )
    producer.produce(topic, b"value", on_delivery=lambda error, _: outcomes.append(error))
    producer.flush(PATIENCE_S)
    return outcomes == [None]


def wait_for_guarantee(sidecar, guarantee):
    admin = SidecarAdmin(sidecar.admin)

    def holds():
        status, report = admin.get("/readyz")
        assert status == 200, sidecar.log_tail()
        return report["guarantee"] == guarantee

    admin.wait_until(holds, f"the guarantee is not {guarantee}")


def warnings(sidecar):
    return [line for line in sidecar.log if "WARNING" in line or "ERROR" in line]


def test_a_wrong_password(kafka, topic, tmp_path):
    settings = login_settings(PlainLogin(username="alice", password="wrong"), tmp_path)
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as sidecar:
        assert new_producer_delivers(kafka.sasl_bootstrap, topic)
        assert new_producer_delivers(sidecar.bootstrap, topic)
        sidecar.wait_for_line(f"{CANNOT_LOG_IN}: SASL PLAIN login as 'alice' failed")
        assert len(warnings(sidecar)) == 1, sidecar.log_tail()
        assert [row["node_id"] for row in SidecarAdmin(sidecar.admin).rows("/brokers")] == list(kafka.brokers)
        login_settings(PlainLogin.of("alice"), tmp_path)
        wait_for_guarantee(sidecar, "full")
        assert new_producer_delivers(sidecar.bootstrap, topic)


def test_no_password(kafka, topic):
    with SidecarProcess(kafka.sasl_bootstrap) as sidecar:
        assert new_producer_delivers(kafka.sasl_bootstrap, topic)
        assert new_producer_delivers(sidecar.bootstrap, topic)
        sidecar.wait_for_line(f"{CANNOT_LOG_IN}: .* requires SASL")
        assert len(warnings(sidecar)) == 1, sidecar.log_tail()
        wait_for_guarantee(sidecar, "none")


def test_a_token_that_expires(kafka, topic, tmp_path):
    file, ca_file = tmp_path / "token", str(kafka.authority.ca_file)
    sasl = {"mechanism": "OAUTHBEARER", "token_file": str(file)}
    settings = {"cluster": {"security": {"protocol": "SASL_SSL", "sasl": sasl, "ssl": {"ca_file": ca_file}}}}
    issue(file, 6)
    with SidecarProcess(kafka.sasl_tls_bootstrap, settings=settings) as sidecar:
        wait_for_guarantee(sidecar, "none")
        tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": ca_file}
        assert new_producer_delivers(kafka.sasl_tls_bootstrap, topic, tls)
        assert new_producer_delivers(sidecar.bootstrap, topic)
        sidecar.wait_for_line("the sidecar cannot log in")
        issue(file, 3600)
        wait_for_guarantee(sidecar, "full")


@pytest.fixture
def throttled_bob(kafka):
    def change(remove):
        # So small that the probes alone exceed it, as busy producers do with 1.
        entry = EntryData(
            entity=(EntityData(entity_type="user", entity_name="bob"),),
            ops=(OpData(key="request_percentage", value=0.001, remove=remove),),
        )
        request = AlterClientQuotasRequest(entries=(entry,), validate_only=False)
        ask_once(kafka.brokers[1], request, AlterClientQuotasResponse)
        kafka.wait_caught_up(effective=True)

    change(remove=False)
    yield
    change(remove=True)


@pytest.mark.usefixtures("throttled_bob")
async def test_a_quota_shared_with_the_clients(kafka, topic, tmp_path):
    async def write_and_read(address):
        write, read = write_topics([f"{topic}-{address.port}"]), read_topics([topic])
        async with await RawConnection.open(address, login=BOB) as client:
            await client.ask(write.request, write.response_type)
            return [read.judge(await client.ask(read.request, read.response_type)) for _ in range(4)]

    with SidecarProcess(kafka.sasl_bootstrap, settings=login_settings(BOB, tmp_path)) as sidecar:
        # The looks make it probe often enough to exceed the quota.
        admin = SidecarAdmin(sidecar.admin)
        admin.wait_until(
            lambda: admin.rows("/brokers") and any("probes are throttled" in line for line in sidecar.log),
            "the log does not say that probes are throttled",
        )
        routes = [*kafka.sasl_brokers.values(), *sidecar.nodes.values()]
        results = await asyncio.gather(*map(write_and_read, routes), return_exceptions=True)
        assert results == [[FRESH] * 4] * 6, sidecar.log_tail()
        wait_for_guarantee(sidecar, "degraded")
        assert not [line for line in sidecar.log if "not ready" in line or "request failed" in line]
